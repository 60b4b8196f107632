//! Finds the entries of a reference list that match a word.

use lbsim_report::format::concepts::{Concept, find_spelled_key};
use lbsim_runner::study::KEYS;
use sim_core::config::keys::is_other_name;
use sim_core::config::policies_known_as;
use sim_core::settings::suggest::{mentions, normalize, split_words};

use super::terms::is_known_as;
use super::{Example, FAULT_PATH, Fault, Key, Metric, Policy};

/// The stems of the words, such as "consistency" and "staleness", by which users look for the
/// [`VIEW_METRICS`].
const VIEW_WORD_STEMS: [&str; 3] = ["consisten", "stale", "fresh"];
/// The metrics that show how old and how different the views of the load balancers are.
const VIEW_METRICS: [&str; 5] = [
    "view_age_ms_p50",
    "view_age_ms_p99",
    "view_error_mean",
    "view_divergence_mean",
    "convergence_ms_p50",
];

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

    /// Returns the names of the entries that a user probably means by `word`, the best one first.
    fn meant_by(_word: &str) -> Vec<&'static str> {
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

    fn meant_by(word: &str) -> Vec<&'static str> {
        let mut paths = Vec::from_iter(find_spelled_key(word));

        // Users say "connect timeout" for `timeouts.connect`.
        let normalized = normalize(word);
        let words = split_words(&normalized);
        for key in KEYS.iter() {
            if words.len() > 1 && split_words(key.path) == words {
                paths.push(key.path);
            }
        }

        // `lie.latency` already names a key, whereas `servers.latency` names only a concept.
        let path = to_listed_path(word);
        let is_part_of_key = word.contains('.') && KEYS.iter().any(|key| key.path.contains(&path));
        if !is_part_of_key && let Some(concept) = Concept::find(word) {
            paths.extend(concept.keys.iter().map(String::as_str));
        }
        paths
    }
}

impl Searchable for Fault {
    fn name(&self) -> &str {
        self.name
    }

    fn description(&self) -> &str {
        self.description
    }

    fn meant_by(word: &str) -> Vec<&'static str> {
        Key::meant_by(word)
            .into_iter()
            .filter_map(|path| path.strip_prefix(FAULT_PATH)?.strip_prefix('.'))
            .collect()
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

    fn meant_by(word: &str) -> Vec<&'static str> {
        policies_known_as(word).to_vec()
    }
}

impl Searchable for Example {
    fn name(&self) -> &str {
        self.name
    }

    fn description(&self) -> &str {
        &self.description
    }
}

impl Searchable for Metric {
    fn name(&self) -> &str {
        self.name
    }

    fn description(&self) -> &str {
        self.description
    }

    fn meant_by(word: &str) -> Vec<&'static str> {
        let word = normalize(word);
        if VIEW_WORD_STEMS.iter().any(|stem| word.contains(stem)) {
            VIEW_METRICS.to_vec()
        } else {
            Vec::new()
        }
    }
}

/// The entries that a search has found.
pub struct Matches<T> {
    /// The entries whose name matches, the best one first.
    pub named: Vec<T>,
    /// The entries that only mention the search word in their text.
    pub mentioning: Vec<T>,
}

/// How the name of an entry matches a search word. A better match compares as less.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Rank {
    /// The entry has this position in [`Searchable::meant_by`].
    Meant(usize),
    /// The word is declared as another name for the key, as `workers` is for `servers.N.concurrency`.
    OtherName,
    /// The word is a whole dotted segment, as `slo` is in `slo.METRIC`.
    Segment,
    /// The word is any other part of the name, as `slo` is in `slow_start`.
    Part,
    /// The word is part of a service registry's name for the key.
    RegistryName,
}

/// Searches `entries` for `word`, ignoring case. In a name, `-`, `_` and a space are equal.
///
/// Aliases count as names, such as `p2c` for the policy `least_request`, `capacity` for the key
/// `servers.N.concurrency`, or the name that a service registry uses for a key.
pub fn search<T: Searchable>(entries: Vec<T>, word: &str) -> Matches<T> {
    let meant = T::meant_by(word);
    let path = normalize(&to_listed_path(word));

    let mut ranked = Vec::new();
    let mut mentioning = Vec::new();
    for entry in entries {
        let name = normalize(entry.name());
        if let Some(position) = meant.iter().position(|other| *other == entry.name()) {
            ranked.push((Rank::Meant(position), entry));
        } else if is_other_name(entry.name(), word) {
            ranked.push((Rank::OtherName, entry));
        } else if format!(".{name}.").contains(&format!(".{path}.")) {
            ranked.push((Rank::Segment, entry));
        } else if name.contains(&path) {
            ranked.push((Rank::Part, entry));
        } else if is_known_as(entry.name(), word) {
            ranked.push((Rank::RegistryName, entry));
        } else if find_mention(&entry, word).is_some() {
            mentioning.push(entry);
        }
    }

    ranked.sort_by_key(|(rank, _)| *rank);
    let named = ranked.into_iter().map(|(_, entry)| entry).collect();
    Matches { named, mentioning }
}

/// Returns the text to look for in the listed keys, so that `servers.0.count` finds
/// `servers.N.count`, and `policy.NAME.capacity_gate` finds that parameter of every policy.
fn to_listed_path(word: &str) -> String {
    let path = match word.strip_prefix("policy.NAME") {
        Some("") | None => word,
        Some(parameter) => parameter,
    };
    let mut segments: Vec<&str> = path.split('.').collect();
    for segment in &mut segments[1..] {
        if segment.parse::<u32>().is_ok() {
            *segment = "N";
        }
    }
    segments.join(".")
}

/// Returns the first sentence of the entry's description that mentions `word`. If no sentence does,
/// returns the first of [`Searchable::other_texts`] that mentions `word`.
pub fn find_mention(entry: &impl Searchable, word: &str) -> Option<String> {
    let sentences = entry.description().split_inclusive(". ").map(str::to_owned);
    let mut texts = sentences.chain(entry.other_texts());
    texts.find(|text| mentions(text, word))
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
            ("attempt-timeout", "timeouts.attempt"),
            ("nodes", "balancers.count"),
            ("workers", "servers.N.concurrency"),
            ("preStop", "faults.N.restart.grace"),
        ] {
            assert_eq!(search(scenario_keys(&[]), word).named[0].path, expected);
        }
        for word in ["p2c", "power_of_two"] {
            assert_eq!(search(policies(&[]), word).named[0].name, "least_request");
        }
    }

    #[test]
    fn the_source_of_a_policy_is_searched() {
        for (word, expected) in [
            ("Mitzenmacher", "two_choices"),
            ("jsq", "two_choices"),
            ("jiq", "join_idle_queue"),
        ] {
            assert_eq!(search(policies(&[]), word).mentioning[0].name, expected);
        }
    }

    #[test]
    fn throughput_finds_the_goodput() {
        assert_eq!(
            search(metrics(), "throughput").mentioning[0].name,
            "goodput_per_s"
        );
    }

    #[test]
    fn consistency_and_staleness_find_the_metrics_of_the_views() {
        for word in ["consistency", "inconsistent", "Stale", "staleness"] {
            let matches = search(metrics(), word).named;
            let names: Vec<_> = matches.iter().map(|metric| metric.name).collect();
            assert_eq!(names, VIEW_METRICS, "{word}");
        }
    }

    #[test]
    fn the_name_of_a_registry_finds_every_key_that_it_has() {
        for (column, system) in TERMS.systems.iter().enumerate() {
            let matches = search(scenario_keys(&[]), system).named;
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
