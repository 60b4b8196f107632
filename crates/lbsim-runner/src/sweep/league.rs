//! A sweep with `base = "fleets"`, which ranks policies on generated scenarios.
//!
//! Each value of the axis `fleet` is the seed of one generated scenario. Every such scenario runs
//! with the user's policies (the **candidates**), and with a fixed list of built-in policies (the
//! **rivals**).

use lbsim_fleets::{EJECTING_RIVAL, Fleet, RIVALS, TUNING_SEEDS};

use sim_core::config::ConfigError;
use sim_core::settings::toml_tree::format_key;
use sim_core::settings::{Value, path_covers};

use super::changes::VARIANT;
use super::file::{Axis, SweepFile};
use super::values::flatten_settings;
use crate::study::{Document, POLICY, assign};
use crate::util::error::ConfigResult;

/// The value of `base` in a sweep file that selects the generated fleets instead of a scenario
/// file.
pub const BASE: &str = "fleets";

/// The key of the axis whose values are the seeds of the fleets. It is not a scenario key.
pub const FLEET: &str = "fleet";

/// What the user contributes to a ranking of policies on the generated fleets: the policies to
/// rank, and the settings that apply to every fleet.
#[derive(Clone, Debug, Default)]
pub struct LeagueEntry {
    /// The policies that the user wants to compare with the built-in rivals.
    pub candidates: Vec<Candidate>,
    /// The keys outside `policy` that the user sets in every fleet, as pairs of a key and a value
    /// in the syntax of `--set`.
    pub changes: Vec<(String, String)>,
}

/// A policy that the user wants to rank on the generated fleets, with the user's settings for it.
#[derive(Clone, Debug, PartialEq)]
pub struct Candidate {
    /// The name of the policy.
    pub name: String,
    /// The policy's table in the scenario, which holds only the settings that the user has set.
    pub table: Value,
    /// The policy's label in the results. If another policy has the same name, the label shows the
    /// settings that differ: `two_choices(choices=3)`.
    pub label: String,
}

impl Candidate {
    /// Creates the candidate for the policy `name`, with the settings that `document` gives that
    /// policy.
    pub(super) fn new(name: &str, document: &Document) -> Self {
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
pub(super) fn is_rival(label: &str) -> bool {
    RIVALS.contains(&label) || label == EJECTING_RIVAL.0
}

impl LeagueEntry {
    /// Collects the keys that `file` sets in every fleet. The candidates are added later.
    pub(super) fn new(file: &SweepFile) -> Self {
        let mut changes: Vec<(String, String)> =
            file.changes.fixed().cloned().map(Into::into).collect();
        changes.retain(|(key, _)| key != FLEET && !path_covers(POLICY, key));
        Self {
            candidates: Vec::new(),
            changes,
        }
    }

    /// Returns the index of `candidate` in `candidates`, and first adds it if it is not listed yet.
    pub(super) fn add(&mut self, candidate: Candidate) -> usize {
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
    pub(super) fn label_candidates(&mut self) {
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
pub(super) fn rival_documents(fleet: &Fleet, document: &Document) -> [(Document, Vec<String>); 2] {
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
    pub(super) fn add_fleet_axis(&mut self) {
        if self.keys().all(|axis| axis.key != FLEET) {
            let seeds = TUNING_SEEDS.map(Value::from);
            self.axes.insert(0, Axis::from_values(FLEET, seeds));
        }
    }

    /// Returns the index of the axis [`FLEET`] and its seeds.
    ///
    /// # Errors
    /// A value of the axis is not a seed, or another axis varies something other than the policy.
    /// All policies must be ranked on the same fleets.
    pub(super) fn fleet_seeds(&self) -> ConfigResult<(usize, Vec<u32>)> {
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
