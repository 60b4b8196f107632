//! Finds the entries of a reference list that match a word.

use sim_core::config::policy_known_as;

use super::terms::is_known_as;
use super::{Example, Fault, Key, Metric, Policy};

/// An entry of a reference list.
pub trait Entry {
    /// Returns the name that users type.
    fn name(&self) -> &str;

    /// Returns the text that is searched if no name matches.
    fn description(&self) -> &str;

    /// Returns whether the entry groups others, so that its description names a whole feature.
    fn is_table(&self) -> bool {
        false
    }
}

impl Entry for Key {
    fn name(&self) -> &str {
        self.path
    }

    fn description(&self) -> &str {
        self.description
    }

    fn is_table(&self) -> bool {
        self.shape.is_table()
    }
}

/// Implements [`Entry`] for types with a `description` field, given the field that is the name.
macro_rules! entries {
    ($($type:ident.$name:ident),+) => {
        $(impl Entry for $type {
            fn name(&self) -> &str {
                self.$name
            }

            fn description(&self) -> &str {
                &self.description
            }
        })+
    };
}
entries!(Example.name, Policy.name, Fault.name, Metric.name);

/// Returns the entries whose name contains `word`, ignoring case. If there are none, returns those
/// whose description contains it, or that a service registry calls so.
///
/// Names that have `word` as a whole dotted segment come first, so that `slo` finds `slo.METRIC`
/// before `discovery.slow_start`. So does a policy that has `word` as another name. If there is no such
/// name, the tables whose description has the word come first: `ejection` finds `outlier_detection`.
pub fn search<T: Entry>(mut entries: Vec<T>, word: &str) -> Vec<T> {
    // A user's `servers.0.count` is listed as `servers.N.count`.
    let segments = word.split('.').enumerate().map(|(position, segment)| {
        let is_index = position > 0 && segment.parse::<u32>().is_ok();
        if is_index { "N" } else { segment }
    });
    let path = segments.collect::<Vec<_>>().join(".").to_lowercase();
    let is_meant = |entry: &T| policy_known_as(word) == Some(entry.name());
    let is_in_name = |entry: &T| is_meant(entry) || entry.name().to_lowercase().contains(&path);
    if entries.iter().any(is_in_name) {
        let whole = format!(".{path}.");
        let is_segment = |entry: &T| format!(".{}.", entry.name().to_lowercase()).contains(&whole);
        let has_segment = entries.iter().any(is_segment);
        let is_feature = |entry: &T| {
            let mut words = entry.description().split(|c: char| !c.is_alphanumeric());
            !has_segment && entry.is_table() && words.any(|other| other.eq_ignore_ascii_case(word))
        };
        entries.retain(|entry| is_in_name(entry) || is_feature(entry));
        entries.sort_by_key(|entry| !is_segment(entry) && !is_feature(entry));
        entries.sort_by_key(|entry| !is_meant(entry));
    } else {
        let word = word.to_lowercase();
        entries.retain(|entry| {
            entry.description().to_lowercase().contains(&word) || is_known_as(entry.name(), &word)
        });
    }
    entries
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::reference::terms::TERMS;
    use crate::reference::{policies, scenario_keys};

    #[test]
    fn the_best_match_comes_first() {
        for (word, expected) in [
            ("slo", "slo.METRIC"),
            ("SERVERS.0.backlog", "servers.N.backlog"),
            ("ejection", "outlier_detection"),
            ("lease-renewal-interval-in-seconds", "heartbeat.interval"),
            ("self-preservation", "panic_threshold"),
            ("protectThreshold", "panic_threshold"),
        ] {
            assert_eq!(search(scenario_keys(&[]), word)[0].path, expected);
        }
        for word in ["p2c", "power_of_two"] {
            assert_eq!(search(policies(&[]), word)[0].name, "least_request");
        }
    }

    #[test]
    fn the_name_of_a_registry_finds_every_key_that_it_has() {
        for (column, system) in TERMS.systems.iter().enumerate() {
            let matches = search(scenario_keys(&[]), system);
            for term in TERMS
                .rows
                .iter()
                .filter(|term| !term.names[column].is_empty())
            {
                let is_listed = matches.iter().any(|key| key.path == term.key);
                assert!(is_listed, "{system}: {}", term.key);
            }
        }
    }
}
