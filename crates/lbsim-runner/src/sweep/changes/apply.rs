//! Applies the [`Changes`] to the scenario of one point, and resolves their conflicts.
//!
//! An option may always override the scenario file, and any key that the sweep file sets to a
//! single value. Otherwise, if one change undoes another, these rules decide for each point of the
//! sweep:
//!
//! 1. A later value for the same key wins. If `--set` replaces a whole table, the keys that earlier
//!    changes have set in that table are reported as [`IgnoredKey`]s.
//! 2. An axis wins over a single value. An axis for a table, such as `heartbeat`, wins over an axis
//!    for a key in that table, such as `heartbeat.interval`. The loser is left out of the point and
//!    reported as ignored. It is an error if a change loses in every point.
//! 3. Any other conflict is an error, as it would be in a scenario file.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use sim_core::config::{ConfigError, Design};
use sim_core::settings::overrides::{UNSET, expand_index};
use sim_core::settings::prelude::{OFF, ON};
use sim_core::settings::{Value, join, path_covers};

use super::unused_tables::{find_replaced_proxy, find_stated, is_replaced_by_heirs};
use super::{Change, Changes, SET, is_unset};
use crate::study::audit::IgnoredKey;
use crate::study::leaves::list_leaves;
use crate::study::{DESIGN, Document, POLICY, assign};

impl Changes {
    /// Applies the changes to a copy of `scenario` for one point of the sweep, and resolves their
    /// conflicts.
    ///
    /// For each change, `values` holds the index of the value to apply, or `None` to skip the
    /// change.
    pub(crate) fn apply(&self, scenario: &Document, values: &[Option<usize>]) -> Applied {
        let mut point = PointChanges {
            changes: &self.0,
            values: values.to_vec(),
        };
        let mut left_out = Vec::new();

        // Each pass leaves out the weaker side of one conflict, until the other changes agree.
        loop {
            let Contradiction { undone, cause } = match point.apply(scenario) {
                Ok(mut applied) => {
                    // The point bears the name of the design that was left out, so it must not get the file's design.
                    let is_design = |conflict: &Conflict| self.0[conflict.loser].key == DESIGN;
                    if left_out.iter().any(is_design) && applied.document.has(DESIGN) {
                        applied.document.set([assign(DESIGN, UNSET)]);
                    }
                    applied.left_out.extend(left_out);
                    return applied;
                }
                Err(contradicting) => contradicting,
            };

            let (loser, winner) = if point.strength(undone) > point.strength(cause) {
                (cause, undone)
            } else {
                (undone, cause)
            };
            let conflict = Conflict {
                loser: loser.change,
                winner: point.describe(winner.change),
            };

            // In a tie, only the user can decide which change to omit.
            if point.strength(loser) == point.strength(winner) {
                let error = contradiction(
                    &self.0[loser.change],
                    &point.describe(loser.change),
                    &conflict.winner,
                );
                // Return the unchanged scenario, because partly applied changes may cause misleading errors.
                let mut document = scenario.clone();
                document.errors.push(error);
                return Applied {
                    document,
                    replaced: Vec::new(),
                    left_out,
                };
            }

            point.values[loser.change] = None;
            left_out.push(conflict);
        }
    }

    /// Creates the error for a change that loses a conflict in every point, and so never takes
    /// effect.
    pub(crate) fn error(&self, conflict: &Conflict) -> ConfigError {
        let change = &self.0[conflict.loser];
        let explicit = match &change.values[..] {
            [_] => change.describe(0),
            _ => change.name().to_owned(),
        };
        contradiction(change, &explicit, &conflict.winner)
    }

    /// Converts `conflict` to an `IgnoredKey`, which tells the user which option or key was left
    /// out of a point, and why.
    pub(crate) fn ignored_key(&self, conflict: &Conflict) -> IgnoredKey {
        IgnoredKey::new(self.0[conflict.loser].name(), conflict.winner.clone())
    }
}

fn contradiction(change: &Change, explicit: &str, other: &str) -> ConfigError {
    let error = change.error("", format!("`{explicit}` contradicts `{other}`"));
    error.fix("omit one of them")
}

/// The result of applying the sweep file and the command line to the scenario of one point.
pub(crate) struct Applied {
    pub document: Document,
    /// The keys that were lost because a later option replaced the whole table around them.
    pub replaced: Vec<IgnoredKey>,
    /// The options and sweep keys that were not applied, because they contradict an axis value of
    /// this point.
    pub left_out: Vec<Conflict>,
}

/// An option or sweep key that is left out of one point of a sweep, because it contradicts an axis
/// value of that point. For example, `heartbeat.interval=1s` contradicts `heartbeat=off`.
#[derive(Clone, Debug)]
pub(crate) struct Conflict {
    /// The index in [`Changes`] of the change that is left out.
    pub loser: usize,
    /// The axis value that wins the conflict, as a user would type it: `--design gossip`.
    winner: String,
}

/// Identifies the `Change` that set a value in the scenario, by its index in the list of changes
/// and the key that it set.
#[derive(Clone, Copy)]
struct Source<'a> {
    change: usize,
    key: &'a str,
}

impl<'a> Source<'a> {
    /// Returns the leaves that this source has set in `document`, by assigning `assigned` to each
    /// of `keys`.
    fn list_set_leaves(
        self,
        keys: &[String],
        assigned: &Value,
        document: &Document,
    ) -> Vec<Leaf<'a>> {
        let mut leaves = Vec::new();
        for key in keys {
            for (path, value) in list_leaves(key, assigned) {
                let leaf = self.create_leaf(path, value);
                if leaf.is_still_in(document) {
                    leaves.push(leaf);
                } else if value.as_str() != Some(UNSET) {
                    leaves.extend(self.list_expanded_leaves(&leaf.path, document));
                }
            }
        }
        leaves
    }

    /// Returns the leaves into which a short form at `path`, such as `service_time = "20ms"`, has been
    /// expanded in `document`.
    fn list_expanded_leaves(self, path: &str, document: &Document) -> Vec<Leaf<'a>> {
        if let Some(expanded) = find_stated(document, path) {
            let leaves = list_leaves(path, expanded).into_iter();
            return leaves
                .map(|(path, value)| self.create_leaf(path, value))
                .collect();
        }

        // `heartbeat.interval = "off"` turns its whole table off.
        if let Some((table, _)) = path.rsplit_once('.')
            && let Some(value) = find_stated(document, table)
            && value.as_str() == Some(OFF)
        {
            return vec![self.create_leaf(table.to_owned(), value)];
        }
        Vec::new()
    }

    fn create_leaf(self, path: String, value: &Value) -> Leaf<'a> {
        Leaf {
            source: self,
            path,
            value: value.clone(),
        }
    }
}

/// Two changes that cannot both apply to a point.
struct Contradiction<'a> {
    /// The change whose value is lost or not allowed. If neither change wins, the error points here.
    undone: Source<'a>,
    /// The change that removes or forbids that value.
    cause: Source<'a>,
}

/// A value that a change has set, with its dotted path. A table is split into one leaf per key.
struct Leaf<'a> {
    source: Source<'a>,
    path: String,
    value: Value,
}

/// How an override has undone a [`Leaf`].
enum Undone {
    /// The override gave the leaf's key another value.
    Overwritten,
    /// The override replaced a table around the leaf, and the new value lacks the leaf's key.
    TableReplaced,
    /// The override set neither the leaf's key nor a table around it.
    Indirectly,
}

/// All changes, and which value of each change applies to one point of the sweep.
struct PointChanges<'a> {
    changes: &'a [Change],
    /// For each change, the index of the value to apply, or `None` to skip the change.
    values: Vec<Option<usize>>,
}

impl<'a> PointChanges<'a> {
    fn describe(&self, change: usize) -> String {
        self.changes[change].describe(self.values[change].expect("it was applied"))
    }

    /// Returns the last change that selects the policies of this point.
    fn find_selection(&self) -> Option<&'a Change> {
        let mut changes = self.changes.iter().zip(&self.values);
        let (selection, _) =
            changes.rfind(|(change, value)| change.key == POLICY && value.is_some())?;
        Some(selection)
    }

    /// Returns the priority of a change in a conflict with another change. The higher priority
    /// wins.
    ///
    /// A change with a single value has the lowest priority. Among axes, the key with fewer
    /// segments wins, so `heartbeat` beats `heartbeat.interval`. With equally many segments,
    /// `design` loses.
    fn strength(&self, source: Source<'_>) -> Option<(Reverse<usize>, bool)> {
        let is_varied = self.changes[source.change].values.len() > 1;
        let is_design = source.key.rsplit('.').next() == Some(DESIGN);
        is_varied.then(|| (Reverse(source.key.split('.').count()), !is_design))
    }

    /// Lists the [`Change::dropped_keys`] that no other change has set again in the scenario `root`.
    fn list_dropped_keys(&self, root: &Value) -> Vec<IgnoredKey> {
        let mut dropped = Vec::new();
        for (change, value) in self.changes.iter().zip(&self.values) {
            let Some(value) = *value else { continue };
            for key in change.dropped_keys.iter().filter(|key| !root.has(key)) {
                dropped.push(IgnoredKey::new(key, change.describe(value)));
            }
        }
        dropped
    }

    /// Applies the changes in order to a copy of `scenario`. Stops as soon as two changes contradict
    /// each other, and returns those two as the error.
    fn apply(&self, scenario: &Document) -> Result<Applied, Contradiction<'a>> {
        let mut document = scenario.clone();
        let mut replaced = Vec::new();
        // The values that the changes have set so far, and that are still in `document`.
        let mut explicit: Vec<Leaf<'a>> = Vec::new();

        for (index, change) in self.changes.iter().enumerate() {
            let Some(value) = self.values[index] else {
                continue;
            };

            for next in &change.values[value].overrides {
                let source = Source {
                    change: index,
                    key: &next.key,
                };
                document.apply_within(next, change.scope());
                let keys = expand_index(document.root(), &next.key);

                // An override can undo an earlier value, for example by replacing its table.
                for undone in explicit.extract_if(.., |leaf| !leaf.is_still_in(&document)) {
                    let earlier = &self.changes[undone.source.change];
                    let may_undo = earlier.yields_to(change)
                        || is_unset(next)
                        || undone.source.change == index;
                    if may_undo {
                        continue;
                    }

                    match undone.find_how_undone(&keys, &document) {
                        Undone::Overwritten => {}
                        Undone::TableReplaced if change.option == SET => {
                            replaced.push(IgnoredKey::new(earlier.name(), self.describe(index)));
                        }
                        Undone::TableReplaced | Undone::Indirectly => {
                            return Err(Contradiction {
                                undone: undone.source,
                                cause: source,
                            });
                        }
                    }
                }

                explicit.extend(source.list_set_leaves(&keys, &next.value, &document));
            }
        }

        check_designs(self.changes, &explicit, &document)?;
        if let Some(selection) = self.find_selection() {
            replaced.extend(find_replaced_proxy(&document, selection));
        }
        replaced.extend(self.list_dropped_keys(document.root()));

        let mut left_out = Vec::new();
        for leaf in explicit.iter().filter(|leaf| leaf.path == leaf.source.key) {
            if is_replaced_by_heirs(&document, &leaf.path) {
                left_out.push(Conflict {
                    loser: leaf.source.change,
                    winner: format!("{POLICY}={}", document.list_policies().join(",")),
                });
            }
        }
        Ok(Applied {
            document,
            replaced,
            left_out,
        })
    }
}

/// Fails if one change selects a `design` and another sets a key that this design does not allow.
fn check_designs<'a>(
    changes: &[Change],
    explicit: &[Leaf<'a>],
    document: &Document,
) -> Result<(), Contradiction<'a>> {
    for selection in explicit {
        let selecting_change = &changes[selection.source.change];
        for forbidden_key in selection.list_keys_forbidden_by_design(document) {
            let forbidden_leaf = explicit.iter().find(|leaf| {
                let change = &changes[leaf.source.change];
                path_covers(&forbidden_key, &leaf.path) && !change.yields_to(selecting_change)
            });
            if let Some(leaf) = forbidden_leaf {
                return Err(Contradiction {
                    undone: leaf.source,
                    cause: selection.source,
                });
            }
        }
    }
    Ok(())
}

impl Leaf<'_> {
    /// If this leaf selects a design, lists the keys in `document` that the design does not
    /// allow. The list is empty for any other leaf.
    fn list_keys_forbidden_by_design(&self, document: &Document) -> Vec<String> {
        // A design governs the table that it is in, which need not be the top level.
        let (table_path, name) = self.path.rsplit_once('.').unwrap_or(("", &self.path));
        if name != DESIGN {
            return Vec::new();
        }
        let Some(design) = self.value.as_str().and_then(Design::named) else {
            return Vec::new();
        };

        let table = find_stated(document, table_path).unwrap_or(document.root());
        design
            .conflicts(table)
            .into_iter()
            .map(|key| join(table_path, key))
            .collect()
    }

    /// Returns whether `document` still has this value at this path.
    fn is_still_in(&self, document: &Document) -> bool {
        find_stated(document, &self.path).is_some_and(|actual| is_kept(&self.value, actual))
    }

    /// Returns how an override of `keys` has undone this leaf. `document` is the scenario afterward.
    fn find_how_undone(&self, keys: &[String], document: &Document) -> Undone {
        if !keys.iter().any(|key| path_covers(key, &self.path)) {
            Undone::Indirectly
        } else if find_stated(document, &self.path).is_some() {
            Undone::Overwritten
        } else {
            Undone::TableReplaced
        }
    }
}

/// Returns whether `actual`, the value now in the scenario, still expresses the value `explicit`
/// that the user set.
///
/// A shorthand may have been expanded in the meantime. For example, `"on"` or the name of a policy
/// becomes a table when a later change sets a key inside it.
fn is_kept(explicit: &Value, actual: &Value) -> bool {
    match (explicit, actual) {
        _ if explicit == actual => true,
        (Value::Table(_), Value::Table(_)) => true,
        (Value::Text(word), Value::Table(entries)) => {
            word == ON
                || entries
                    .iter()
                    .any(|entry| entry.key == *word || entry.node.value == *explicit)
        }
        (Value::Text(_), Value::List(items)) => items.iter().any(|item| is_kept(explicit, item)),
        (Value::List(names), Value::Table(_)) => names.iter().all(|name| is_kept(name, actual)),
        _ => false,
    }
}

/// Tracks the changes that have been left out of every point so far. Holds `None` until the first
/// point is recorded.
#[derive(Default)]
pub(crate) struct LeftOut(Option<Vec<Conflict>>);

impl LeftOut {
    /// Records the changes that are left out of one more point.
    pub fn record(&mut self, conflicts: &[Conflict]) {
        let losers: BTreeSet<usize> = conflicts.iter().map(|conflict| conflict.loser).collect();
        let always = self.0.get_or_insert_with(|| conflicts.to_vec());
        always.retain(|conflict| losers.contains(&conflict.loser));
    }

    /// Returns an error for each change that was left out of every recorded point.
    pub fn errors(&self, changes: &Changes) -> Vec<ConfigError> {
        self.0
            .iter()
            .flatten()
            .map(|conflict| changes.error(conflict))
            .collect()
    }
}
