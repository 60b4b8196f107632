//! A sweep with `base = "fleets"`, which ranks policies on generated scenarios.
//!
//! Each value of the axis `fleet` is the seed of one generated scenario. Every such scenario runs
//! with the user's policies (the **candidates**), and with a fixed list of built-in policies (the
//! **rivals**).

use std::collections::{BTreeMap, BTreeSet};

use lbsim_fleets::{EJECTING_RIVAL, Fleet, RIVALS, TUNING_SEEDS, VERSION};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use sim_core::config::ConfigError;
use sim_core::settings::option_syntax::parse_value;
use sim_core::settings::toml_tree::format_key;
use sim_core::settings::{Value, path_covers};

use super::changes::VARIANT;
use super::draft::{Base, Draft};
use super::expand::Expander;
use super::file::{Axis, SweepFile};
use super::values::flatten_settings;
use crate::plan::PlannedPoint;
use crate::study::{Document, POLICY, assign};
use crate::util::error::ConfigResult;

/// The key of the axis whose values are the seeds of the fleets. It is not a scenario key.
pub const FLEET: &str = "fleet";

/// What the user contributes to a ranking of policies on the generated fleets: the policies to
/// rank, and the settings that apply to every fleet.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct LeagueEntry {
    /// The [`VERSION`] of the generated fleets.
    pub suite_version: u32,
    /// The policies that the user wants to compare with the built-in rivals.
    pub candidates: Vec<Candidate>,
    /// The keys outside `policy` that the user sets in every fleet, as pairs of a key and a value
    /// in the syntax of `--set`.
    pub changes: Vec<(String, String)>,
}

/// A policy that the user wants to rank on the generated fleets, with the user's settings for it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Candidate {
    /// The name of the policy.
    pub name: String,
    /// The policy's table in the scenario, which holds only the settings that the user has set.
    #[serde(serialize_with = "write_toml", deserialize_with = "read_toml")]
    pub table: Value,
    /// The policy's label in the results. If another policy has the same name, the label shows the
    /// settings that differ: `two_choices(choices=3)`.
    pub label: String,
}

fn write_toml<S: Serializer>(value: &Value, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_str(value)
}

fn read_toml<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Value, D::Error> {
    Ok(parse_value(&String::deserialize(deserializer)?))
}

/// Returns the points of the combinations in `only`, or else of all. Each combination has the
/// candidates first, and then the rivals.
///
/// Stops at the first fleet whose scenario has an error. That fleet remains the base scenario of
/// `draft`, so that error messages can quote it.
pub(super) fn expand(
    draft: &mut Draft,
    only: Option<&BTreeSet<u64>>,
) -> ConfigResult<(LeagueEntry, Vec<PlannedPoint>)> {
    draft.file.add_fleet_axis();
    draft.add_options();
    let (fleet_axis, seeds) = draft.file.fleet_seeds()?;
    draft.file.drop_fleet_change();
    let combinations = draft.select_combinations(only)?;

    let sweep_text = draft.inputs.sweep.clone().unwrap_or_default();
    let mut entry = LeagueEntry::new(&draft.file);
    let mut expander = Expander::new(draft);
    let mut points = Vec::new();
    let mut candidate_by_point = BTreeMap::new();
    for combination in combinations {
        let values = expander.file.value_indices(combination);
        let fleet = lbsim_fleets::generate(seeds[values[fleet_axis]]);
        *expander.base = Base::generated(&fleet, &sweep_text);

        let document = expander.apply(&values).document;
        let mut candidates = Vec::new();
        for point in expander.expand(combination) {
            let candidate = Candidate::new(point.scenario().policy.name(), &document);
            candidate_by_point.insert(points.len(), entry.add(candidate.clone()));
            candidates.push(candidate);
            points.push(point);
        }
        if !candidates.is_empty() {
            let rivals = rival_documents(&fleet, &document);
            points.extend(expand_rivals(
                &mut expander,
                combination,
                rivals,
                &candidates,
            ));
        }
        if expander.errors.has_scenario_errors() {
            break;
        }
    }
    let errors = expander.into_errors(points.len());
    draft.errors.extend(errors);

    // A label shows how a candidate differs from the others, so it needs all of them.
    entry.label_candidates();
    for (point, candidate) in candidate_by_point {
        points[point]
            .label
            .clone_from(&entry.candidates[candidate].label);
    }
    Ok((entry, points))
}

/// Returns a point for each of `rivals`, which come from [`rival_documents`]. A candidate that
/// equals a rival takes that rival's place.
fn expand_rivals(
    expander: &mut Expander<'_>,
    combination: u64,
    rivals: [(Document, Vec<String>); 2],
    candidates: &[Candidate],
) -> Vec<PlannedPoint> {
    let mut points = Vec::new();
    for (document, labels) in rivals {
        match expander.resolve(&document) {
            Ok(study) => points.extend(expander.place(combination, study, labels)),
            Err(errors) => expander.errors.visit(combination, errors),
        }
    }
    points.retain(|rival| !candidates.iter().any(|own| own.equals_rival(&rival.label)));
    points
}

impl Candidate {
    /// Creates the candidate for the policy `name`, with the settings that `document` gives that
    /// policy.
    fn new(name: &str, document: &Document) -> Self {
        let table = document
            .root()
            .get(POLICY)
            .and_then(|policies| policies.get(name));
        Self {
            name: name.to_owned(),
            table: table.map_or_else(Value::default, |table| table.value.clone()),
            label: name.to_owned(),
        }
    }

    /// Returns the option and the argument that select this policy on a command line.
    pub fn option(&self) -> (&'static str, String) {
        if format_key(&self.name) == self.name {
            ("--policy", self.name_with(&self.settings()))
        } else {
            let table = Value::table([(&self.name, self.table.clone())]);
            ("--set", format!("{POLICY}={table}"))
        }
    }

    fn equals_rival(&self, label: &str) -> bool {
        self.name == label && self.table.entries().is_empty()
    }

    fn name_with(&self, settings: &[String]) -> String {
        if settings.is_empty() {
            self.name.clone()
        } else {
            format!("{}({})", self.name, settings.join(","))
        }
    }

    fn settings(&self) -> Vec<String> {
        flatten_settings("", &self.table)
    }
}

/// Returns whether `label` names a rival: a built-in policy that runs in every generated fleet.
fn is_rival(label: &str) -> bool {
    RIVALS.contains(&label) || label == EJECTING_RIVAL.0
}

impl LeagueEntry {
    /// Collects the keys that `file` sets in every fleet. The candidates are added later.
    fn new(file: &SweepFile) -> Self {
        let mut changes: Vec<(String, String)> =
            file.changes.fixed().cloned().map(Into::into).collect();
        changes.retain(|(key, _)| key != FLEET && !path_covers(POLICY, key));
        Self {
            suite_version: VERSION,
            candidates: Vec::new(),
            changes,
        }
    }

    /// Returns the index of `candidate` in `candidates`, and first adds it if it is not listed yet.
    fn add(&mut self, candidate: Candidate) -> usize {
        let known = self.candidates.iter().position(|known| *known == candidate);
        known.unwrap_or_else(|| {
            self.candidates.push(candidate);
            self.candidates.len() - 1
        })
    }

    /// Labels each candidate with the settings that distinguish it from other policies of the same
    /// name.
    ///
    /// If a built-in rival has that name, the label shows all settings that the user has set,
    /// because the rival runs with the defaults.
    fn label_candidates(&mut self) {
        let all = self.candidates.clone();
        for candidate in &mut self.candidates {
            let namesakes = || all.iter().filter(|other| other.name == candidate.name);
            let mut settings = candidate.settings();
            if !is_rival(&candidate.name) {
                settings
                    .retain(|setting| namesakes().any(|other| !other.settings().contains(setting)));
            }
            candidate.label = candidate.name_with(&settings);
        }
    }
}

/// Returns the two scenarios in which the rival policies run on `fleet`, each with the labels of
/// its policies. The second scenario adds outlier detection.
///
/// Both are copies of `document`, the scenario with the user's policies.
fn rival_documents(fleet: &Fleet, document: &Document) -> [(Document, Vec<String>); 2] {
    // Assign an empty table to each rival. Assigning only a list of names would keep the settings
    // that the user gave a policy of the same name.
    let policies = |names: &[&str]| {
        let tables = names.iter().map(|name| (name, Value::default()));
        assign(POLICY, Value::table(tables))
    };

    let mut plain = document.clone();
    plain.set([policies(&RIVALS)]);

    let (label, policy) = EJECTING_RIVAL;
    let mut ejecting = document.clone();
    ejecting.set([
        policies(&[policy]),
        assign("outlier_detection", fleet.ejection()),
    ]);

    [
        (plain, RIVALS.map(str::to_owned).to_vec()),
        (ejecting, vec![label.to_owned()]),
    ]
}

impl SweepFile {
    /// Adds the axis [`FLEET`] if the sweep has no such axis. Its default values are the seeds of
    /// the fleets that are meant for tuning a policy.
    fn add_fleet_axis(&mut self) {
        if self.keys().all(|axis| axis.key != FLEET) {
            let seeds = TUNING_SEEDS.map(Value::from);
            self.axes.insert(0, Axis::from_values(FLEET, seeds));
        }
    }

    /// Keeps [`FLEET`] from being applied like a scenario key. In `[set]`, it remains an unknown key.
    fn drop_fleet_change(&mut self) {
        let changes = &mut self.changes.0;
        changes.retain(|change| change.key != FLEET || change.is_in_file() && !change.is_axis);
    }

    /// Returns the index of the axis [`FLEET`] and its seeds.
    ///
    /// # Errors
    /// A value of the axis is not a seed, or another axis varies something other than the policy.
    /// All policies must be ranked on the same fleets.
    fn fleet_seeds(&self) -> ConfigResult<(usize, Vec<u32>)> {
        let mut fleet_axis = 0;
        let mut seeds = Vec::new();
        let mut errors: Vec<ConfigError> = Vec::new();

        for (position, axis) in self.axes.iter().enumerate() {
            for key in &axis.keys {
                if key.key == FLEET && axis.keys.len() == 1 {
                    let parsed = key.values.iter().map(|value| value.label.parse());
                    match parsed.collect::<Result<Vec<u32>, _>>() {
                        Ok(values) => {
                            fleet_axis = position;
                            seeds = values;
                        }
                        Err(_) => errors.push(
                            key.error(FLEET, "expected seeds such as 0..29")
                                .allowed(format!("whole numbers from 0 to {}", u32::MAX)),
                        ),
                    }
                } else if key.key != VARIANT && !path_covers(POLICY, &key.key) {
                    let error = key.error(&key.key, "cannot vary on the generated fleets");
                    errors.push(error.fix(
                        "vary only `fleet` and the keys of `policy`, or sweep one fleet, such as fleet-17",
                    ));
                }
            }
        }

        if errors.is_empty() {
            Ok((fleet_axis, seeds))
        } else {
            Err(errors)
        }
    }
}
