//! Finds the entries of a reference list that match a word.

use sim_core::config::policy_known_as;

use super::terms::is_known_as;
use super::{Example, Fault, Key, Metric, Policy};

/// An entry that `lbsim list TOPIC WORD` can search, such as a key or a policy.
pub trait Searchable {
    /// Returns the name that users type.
    fn name(&self) -> &str;

    /// Returns the sentences that say what the entry is.
    fn description(&self) -> &str;

    /// Returns further texts to search, such as the allowed values of a key or the paper that a
    /// policy comes from.
    fn other_texts(&self) -> Vec<String> {
        Vec::new()
    }
}

impl Searchable for Key {
    fn name(&self) -> &str {
        self.path
    }

    fn description(&self) -> &str {
        self.description
    }

    fn other_texts(&self) -> Vec<String> {
        vec![self.values()]
    }
}

impl Searchable for Policy {
    fn name(&self) -> &str {
        self.name
    }

    fn description(&self) -> &str {
        &self.description
    }

    fn other_texts(&self) -> Vec<String> {
        Vec::from_iter(self.paper.map(|paper| paper.source.clone()))
    }
}

/// Implements [`Searchable`] for types with a `description` field. An argument such as `Fault.name`
/// gives the type, and the field by which its entries are named.
macro_rules! entries {
    ($($type:ident.$name:ident),+) => {
        $(impl Searchable for $type {
            fn name(&self) -> &str {
                self.$name
            }

            fn description(&self) -> &str {
                &self.description
            }
        })+
    };
}
entries!(Example.name, Fault.name, Metric.name);

/// Searches `entries` for `word`, ignoring case. Returns two lists: the entries whose name matches,
/// and the entries that only mention `word` in their text. In a name, `-` and `_` are equal.
///
/// Aliases count as names, such as `p2c` for the policy `least_request`, or the name that a service
/// registry uses for a key. Names that contain `word` as a whole dotted segment come before other
/// partial matches, so `slo` finds `slo.METRIC` before `discovery.slow_start`.
pub fn search<T: Searchable>(entries: Vec<T>, word: &str) -> [Vec<T>; 2] {
    // Replace list indices with `N`, so that `servers.0.count` finds the key `servers.N.count`.
    let segments = word.split('.').enumerate().map(|(position, segment)| {
        let is_index = position > 0 && segment.parse::<u32>().is_ok();
        if is_index { "N" } else { segment }
    });
    let normalize = |name: &str| name.to_lowercase().replace('-', "_");
    let path = normalize(&segments.collect::<Vec<_>>().join("."));
    let is_meant = |entry: &T| policy_known_as(word) == Some(entry.name());
    let is_in_name = |entry: &T| normalize(entry.name()).contains(&path);
    let (mut named, mut others): (Vec<T>, Vec<T>) = entries
        .into_iter()
        .partition(|entry| is_meant(entry) || is_in_name(entry) || is_known_as(entry.name(), word));
    named.sort_by_key(|entry| {
        let segments = format!(".{}.", normalize(entry.name()));
        let is_segment = segments.contains(&format!(".{path}."));
        [is_meant(entry), is_segment, is_in_name(entry)].map(|holds| !holds)
    });
    others.retain(|entry| find_mention(entry, word).is_some());
    [named, others]
}

/// Returns the first sentence of the entry's description that mentions `word`. If no sentence does,
/// returns the first of [`Searchable::other_texts`] that mentions `word`.
pub fn find_mention(entry: &impl Searchable, word: &str) -> Option<String> {
    let sentences = entry.description().split_inclusive(". ").map(str::to_owned);
    let mut texts = sentences.chain(entry.other_texts());
    texts.find(|text| mentions(text, word))
}

/// Returns whether a word of `text` starts with `word`. So `eject` finds `ejection`, but not `reject`.
pub fn mentions(text: &str, word: &str) -> bool {
    let text = text.to_lowercase();
    let word = word.to_lowercase();
    text.match_indices(&word)
        .any(|(start, _)| !text[..start].ends_with(char::is_alphanumeric))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::list::terms::TERMS;
    use crate::list::{metrics, policies, scenario_keys};

    #[test]
    fn the_best_match_comes_first() {
        for (word, expected) in [
            ("slo", "slo.METRIC"),
            ("SERVERS.0.backlog", "servers.N.backlog"),
            ("lease-renewal-interval-in-seconds", "heartbeat.interval"),
            ("self-preservation", "panic_threshold"),
            ("protectThreshold", "panic_threshold"),
            ("attempt-timeout", "workload.retries.attempt_timeout"),
            ("preStop", "faults.N.restart.grace"),
        ] {
            assert_eq!(search(scenario_keys(&[]), word)[0][0].path, expected);
        }
        for word in ["p2c", "power_of_two"] {
            assert_eq!(search(policies(&[]), word)[0][0].name, "least_request");
        }
    }

    #[test]
    fn the_source_of_a_policy_is_searched() {
        for (word, expected) in [
            ("Mitzenmacher", "two_choices"),
            ("jsq", "two_choices"),
            ("jiq", "join_idle_queue"),
        ] {
            assert_eq!(search(policies(&[]), word)[1][0].name, expected);
        }
    }

    #[test]
    fn throughput_finds_the_goodput() {
        assert_eq!(search(metrics(), "throughput")[1][0].name, "goodput_per_s");
    }

    #[test]
    fn the_name_of_a_registry_finds_every_key_that_it_has() {
        for (column, system) in TERMS.systems.iter().enumerate() {
            let [matches, _] = search(scenario_keys(&[]), system);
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
