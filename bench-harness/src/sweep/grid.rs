//! Combinations of the axes, and the rules that select points from them.
//!
//! Combinations are numbered; the value of the last axis changes fastest. Points are in this order.

use std::collections::{BTreeMap, BTreeSet};

use sim_core::base::text::unique;
use sim_core::config::{ConfigError, ErrorMessage, Origin};
use sim_core::document::{Node, did_you_mean, with_policy};

use super::file::{Keyed, POLICY, Rule, SweepFile, overlap, sweep_error};
use super::plan::{Checked, PlannedPoint};

/// More combinations than this are a mistake.
const COMBINATIONS_MAX: u64 = 1_000_000;
/// Most points that an error names.
const SHOWN_MAX: usize = 5;
/// Most errors of points that are reported.
const ERRORS_MAX: usize = 50;

impl SweepFile {
    pub(super) fn combinations(&self) -> Checked<u64> {
        let lengths = self
            .axes
            .iter()
            .map(|axis| axis.keys[0].values.len() as u64);
        let product = lengths.clone().try_fold(1_u64, u64::checked_mul);
        product
            .filter(|product| *product <= COMBINATIONS_MAX)
            .ok_or_else(|| {
                let lengths: Vec<String> = lengths.map(|length| length.to_string()).collect();
                let message =
                    ErrorMessage::new(format!("{} combinations are too many", lengths.join(" x ")))
                        .allowed(format!("up to {COMBINATIONS_MAX}"))
                        .help("let keys move together with [[zip]], or make several sweeps");
                let place = self.keys().next().map(|key| &key.key_place);
                vec![sweep_error("axes", place, message)]
            })
    }

    /// The number of the value on each axis.
    pub fn values(&self, combination: u64) -> Vec<usize> {
        let mut rest = combination as usize;
        let mut values = vec![0; self.axes.len()];
        for (value, axis) in values.iter_mut().zip(&self.axes).rev() {
            let length = axis.keys[0].values.len();
            (*value, rest) = (rest % length, rest / length);
        }
        values
    }

    /// Each key of the axes with the text of its value.
    pub fn coordinates(&self, combination: u64) -> impl Iterator<Item = (&str, &str)> {
        self.axes
            .iter()
            .zip(self.values(combination))
            .flat_map(|(axis, value)| {
                axis.keys
                    .iter()
                    .map(move |key| (key.key.as_str(), key.texts[value].as_str()))
            })
    }

    /// The labels of the policies of a combination, if there is an axis `policy`.
    pub(super) fn policies(&self, values: &[usize]) -> Option<&[String]> {
        let mut axes = self.axes.iter().zip(values);
        axes.find_map(|(axis, value)| axis.policies.as_ref()?.get(*value).map(Vec::as_slice))
    }

    /// Whether a rule selects a point. `unknown` answers for its policy if that is not known yet.
    fn selects(&self, rule: &Rule, values: &[usize], policy: Option<&str>, unknown: bool) -> bool {
        rule.conditions.iter().all(|Keyed { key, texts, .. }| {
            let has = |text: &str| texts.iter().any(|wanted| wanted == text);
            let mut axes = self.axes.iter().zip(values);
            axes.any(|(axis, value)| {
                axis.keys
                    .iter()
                    .any(|k| k.key == *key && has(&k.texts[*value]))
            }) || key == POLICY && policy.map_or(unknown, has)
        })
    }

    /// Whether the rules leave a point; without a policy, whether they may leave any of the combination.
    pub(super) fn keeps(&self, values: &[usize], policy: Option<&str>) -> bool {
        let any = |rules: &[Rule], unknown| {
            rules
                .iter()
                .any(|rule| self.selects(rule, values, policy, unknown))
        };
        (self.include.is_empty() || any(&self.include, true)) && !any(&self.exclude, false)
    }

    /// Sets, for each point, the point that it is compared with: equal in everything that `baseline` does not name.
    pub(super) fn set_baselines(&self, points: &mut [PlannedPoint]) -> Checked<()> {
        let Some(rule) = &self.baseline else {
            return Ok(());
        };
        let names = |key: &str| {
            rule.conditions
                .iter()
                .find(|condition| condition.key == key)
        };
        let by_label = names(POLICY)
            .is_some_and(|condition| points.iter().any(|p| condition.texts.contains(&p.label)));
        let rest = |point: &PlannedPoint| {
            let axes = self.axes.iter().zip(self.values(point.combination));
            let free = axes.filter(|(axis, _)| axis.keys.iter().all(|k| names(&k.key).is_none()));
            let free: Vec<usize> = free.map(|(_, value)| value).collect();
            (free, (!by_label).then_some(point.policy))
        };
        let mut baselines = BTreeMap::new();
        for (number, point) in (0..).zip(points.iter()) {
            let values = self.values(point.combination);
            if self.selects(rule, &values, Some(&point.label), false)
                && baselines.insert(rest(point), number).is_some()
            {
                let message = ErrorMessage::new("fits several points")
                    .help("name the other keys of its [[zip]] too");
                return Err(vec![sweep_error("baseline", Some(&rule.place), message)]);
            }
        }
        if baselines.is_empty() {
            let named = |point: &PlannedPoint| {
                let axes = self
                    .coordinates(point.combination)
                    .filter(|(key, _)| *key != POLICY);
                let all = axes
                    .chain([(POLICY, &*point.label)])
                    .filter(|(key, _)| names(key).is_some());
                all.map(|(key, text)| format!("{key} = {text}"))
                    .collect::<Vec<_>>()
                    .join(" and ")
            };
            let there: BTreeSet<String> = points.iter().map(named).collect();
            let there: Vec<String> = there.into_iter().take(SHOWN_MAX).collect();
            let message = ErrorMessage::new("matches no point")
                .allowed(format!("for example {}", there.join(", or ")));
            return Err(vec![sweep_error("baseline", Some(&rule.place), message)]);
        }
        for point in points {
            point.baseline = baselines.get(&rest(point)).copied();
        }
        Ok(())
    }
}

/// Overrides of the command line that an axis would undo.
pub(super) fn undone(file: &SweepFile, overrides: &[(String, String)]) -> Vec<ConfigError> {
    let clash = |(key, value): &(String, String)| {
        let axis = file
            .keys()
            .find(|axis| overlap(&axis.key, &with_policy(key)))?;
        let problem = format!("the axis `{}` varies it", axis.key);
        let (origin, span) = (
            Origin::Override(format!("{key}={value}")),
            Some(0..key.len()),
        );
        let error = ConfigError {
            origin,
            span,
            ..ConfigError::new(key, problem)
        };
        Some(error.fix("leave it out, or write it into the values of the axis"))
    };
    overrides.iter().filter_map(clash).collect()
}

/// Errors of rules and points, gathered while all combinations are visited.
pub(super) struct ErrorList<'f> {
    file: &'f SweepFile,
    /// The rules name only keys and values that exist. Otherwise they are not applied, to find the errors of all points.
    are_rules_sound: bool,
    /// Labels of all policies, of excluded points too.
    policies: BTreeSet<String>,
    /// For each `include`, then each `exclude`, whether it selects a point.
    used: Vec<bool>,
    /// Combinations whose scenario was made.
    visited: Vec<u64>,
    /// Each error once, with the number of combinations that have it and the first of them.
    found: Vec<(ConfigError, usize, u64)>,
}

impl<'f> ErrorList<'f> {
    pub fn new(file: &'f SweepFile) -> Self {
        let mut errors = Self {
            file,
            are_rules_sound: false,
            policies: BTreeSet::new(),
            used: vec![false; file.include.len() + file.exclude.len()],
            visited: Vec::new(),
            found: Vec::new(),
        };
        let conditions = file
            .include
            .iter()
            .chain(&file.exclude)
            .flat_map(|r| &r.conditions);
        let mut known = conditions.filter(|condition| condition.key != POLICY);
        errors.are_rules_sound = known.all(|c| errors.check_condition("", c).is_empty());
        errors
    }

    /// Whether the rules leave a point. Notes which of them select it.
    pub fn keeps(&mut self, values: &[usize], policy: Option<&str>) -> bool {
        let rules = self.file.include.iter().chain(&self.file.exclude);
        for (used, rule) in self.used.iter_mut().zip(rules) {
            *used |= self.file.selects(rule, values, policy, false);
        }
        self.policies.extend(policy.map(str::to_owned));
        !self.are_rules_sound || self.file.keeps(values, policy)
    }

    pub fn visit(&mut self, combination: u64, errors: Vec<ConfigError>) {
        self.visited.push(combination);
        for error in errors {
            let is_same = |(known, ..): &&mut (ConfigError, usize, u64)| {
                known.origin == error.origin
                    && known.key == error.key
                    && (known.span == error.span || error.span.is_none())
            };
            if let Some((_, count, _)) = self.found.iter_mut().find(is_same) {
                *count += 1;
            } else if self.found.len() < ERRORS_MAX {
                self.found.push((error, 1, combination));
            }
        }
    }

    /// All errors of rules and points. `points` is the number of points.
    pub fn errors(self, points: usize) -> Vec<ConfigError> {
        let found = self.found.iter();
        let mut errors: Vec<ConfigError> = found
            .map(|(error, count, first)| self.named(error, *count, *first))
            .collect();
        let SweepFile {
            include,
            exclude,
            baseline,
            ..
        } = self.file;
        for (rule, used) in include.iter().chain(exclude).zip(&self.used) {
            let conditions = rule.conditions.iter();
            let wrong = conditions.flat_map(|c| self.check_condition(&rule.path, c));
            let wrong: Vec<ConfigError> = wrong.collect();
            if wrong.is_empty() && !used {
                let message = ErrorMessage::new("matches no point")
                    .help("each value exists, but no point has all of them: leave the rule out");
                errors.push(sweep_error(&rule.path, Some(&rule.place), message));
            }
            errors.extend(wrong);
        }
        for condition in baseline.iter().flat_map(|rule| &rule.conditions) {
            errors.extend(self.check_condition("baseline", condition));
            if condition.values.len() > 1 {
                let message = ErrorMessage::new("names several points").allowed("one value a key");
                errors.push(sweep_error("baseline", Some(&condition.key_place), message));
            }
        }
        if errors.is_empty() && points == 0 {
            let rule = include.first().or(exclude.first());
            // `exclude` instead of `exclude.0`.
            let key = rule.map_or("axes", |r| {
                r.path.trim_end_matches(|c: char| !c.is_alphabetic())
            });
            let message =
                ErrorMessage::new("the rules leave no point").help("exclude less, or include more");
            errors.push(sweep_error(key, rule.map(|rule| &rule.place), message));
        }
        errors
    }

    /// Adds the values of other axes to an error that not all combinations with the value at its place have.
    fn named(&self, error: &ConfigError, count: usize, first: u64) -> ConfigError {
        let mut error = error.clone();
        let axes = || self.file.axes.iter().enumerate();
        let span = error
            .span
            .clone()
            .filter(|_| error.origin == Origin::Overlay);
        let place = span.and_then(|span| {
            axes().find_map(|(i, axis)| {
                let within = |value: &usize| {
                    let mut places = axis.keys.iter().map(|key| &key.values[*value].place.span);
                    places.any(|place| place.start <= span.start && span.end <= place.end)
                };
                Some((i, (0..axis.keys[0].values.len()).find(within)?))
            })
        });
        let has_value = |combination: &&u64| {
            place.is_none_or(|(axis, value)| self.file.values(**combination)[axis] == value)
        };
        if count < self.visited.iter().filter(has_value).count() {
            let varied = axes()
                .zip(self.file.values(first))
                .filter(|((i, axis), _)| {
                    place.is_none_or(|(own, _)| own != *i) && axis.keys[0].values.len() > 1
                });
            let named = varied.flat_map(|((_, axis), value)| {
                axis.keys
                    .iter()
                    .map(move |key| format!("{} = {}", key.key, key.texts[value]))
            });
            let named = named.collect::<Vec<_>>().join(", ");
            error.problem = format!("{} (with {named})", error.problem);
        }
        error
    }

    /// Errors of a key or values that no point has.
    fn check_condition(&self, rule: &str, condition: &Keyed) -> Vec<ConfigError> {
        let Keyed {
            key,
            key_place,
            values,
            texts,
        } = condition;
        let path = format!("{rule}.{key}");
        let axis = self.file.keys().find(|axis| axis.key == *key);
        if axis.is_none() && key != POLICY {
            let keys = self
                .file
                .keys()
                .map(|key| key.key.as_str())
                .filter(|key| *key != POLICY);
            let keys: Vec<&str> = keys.chain([POLICY]).collect();
            let error = sweep_error(
                &path,
                Some(key_place),
                ErrorMessage::new("no axis has this key"),
            );
            let error = error.allowed(keys.join(", "));
            return vec![ConfigError {
                fix: did_you_mean(key, &keys),
                ..error
            }];
        }
        let policies = self.policies.iter().filter(|_| key == POLICY);
        let known = axis.iter().flat_map(|axis| &axis.texts).chain(policies);
        let known = unique(known.map(String::as_str));
        // If no scenario can be made, the policies are not known.
        let is_unknown = |text: &str| !known.is_empty() && !known.contains(&text);
        let unknown = texts
            .iter()
            .zip(values)
            .filter(|(text, _)| is_unknown(text));
        let error = |(text, node): (&String, &Node)| {
            let error = sweep_error(
                &path,
                Some(&node.place),
                ErrorMessage::new("no point has this value"),
            );
            let allowed = format!("a value of the axis as written there: {}", known.join(", "));
            ConfigError {
                fix: did_you_mean(text, &known),
                ..error.allowed(allowed)
            }
        };
        unknown.map(error).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn points_are_those_of_nested_loops() {
        let text = "axes.a = [0, 1, 2]\n[[zip]]\nb = [0, 1, 2, 3]\nc = [5, 5, 6, 7]\n\
                    [[include]]\na = [0, 1]\n[[include]]\nb = 3\n\
                    [[exclude]]\na = 1\nc = [5, 7]\n[[exclude]]\na = 0\nb = 2\n";
        let (file, _) = SweepFile::parse(text).expect("TOML");
        let mut expected = Vec::new();
        for a in 0..3_usize {
            for b in 0..4_usize {
                let c = [5, 5, 6, 7][b];
                if (a < 2 || b == 3) && !(a == 1 && c != 6) && !(a == 0 && b == 2) {
                    expected.push(format!("a{a} b{b} c{c}"));
                }
            }
        }
        let found: Vec<String> = (0..file.combinations().expect("few"))
            .filter(|combination| file.keeps(&file.values(*combination), None))
            .map(|combination| {
                let keys = file
                    .coordinates(combination)
                    .map(|(key, text)| format!("{key}{text}"));
                keys.collect::<Vec<_>>().join(" ")
            })
            .collect();
        assert_eq!(found, expected);
    }
}
