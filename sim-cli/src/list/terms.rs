//! The names that service registries, such as Eureka and Consul, use for lbsim's scenario keys.

use std::sync::LazyLock;

use lbsim_report::format::concepts::to_letters;
use serde::Deserialize;

/// The content of `terms.toml`.
pub static TERMS: LazyLock<Terms> =
    LazyLock::new(|| toml::from_str(include_str!("terms.toml")).expect("terms.toml is valid"));

/// The number of service registries in `terms.toml`.
const SYSTEMS: usize = 4;

/// A table of equivalent setting names, with one row per scenario key and one column per service
/// registry.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Terms {
    /// The names of the service registries, such as `Eureka`, in the order of the columns.
    pub systems: [String; SYSTEMS],
    /// The rows of the table, each of which translates one scenario key.
    #[serde(rename = "term")]
    pub rows: Vec<Term>,
}

/// The names that the service registries use for one scenario key.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Term {
    /// The dotted path of the key.
    pub key: String,
    /// Set if the row translates one value of the key instead of the key itself, as for
    /// `heartbeat.fanout = "registry"`. Holds that value in TOML syntax.
    pub value: Option<String>,
    /// The name that each registry uses, in the order of [`Terms::systems`]. A name is empty if
    /// that registry has no such setting.
    pub names: [String; SYSTEMS],
}

/// Returns each service registry that has an equivalent of the scenario key `key`, paired with the
/// registry's name for that setting.
pub fn names_of(key: &str) -> impl Iterator<Item = (&'static str, &'static str)> {
    let rows = TERMS.rows.iter().filter(move |term| term.key == key);
    rows.flat_map(|term| TERMS.systems.iter().zip(&term.names))
        .filter(|(_, name)| !name.is_empty())
        .map(|(system, name)| (system.as_str(), name.as_str()))
}

/// Returns whether `word` is part of a service registry's name for the scenario key `key`, or part
/// of the name of a registry that has such a setting, such as `Eureka`.
///
/// Case and punctuation are ignored, so `lease-renewal`, as Spring spells it, matches Eureka's
/// `leaseRenewalIntervalInSeconds`.
pub(super) fn is_known_as(key: &str, word: &str) -> bool {
    let word = to_letters(word);
    !word.is_empty()
        && names_of(key)
            .any(|(system, name)| to_letters(&format!("{system}{name}")).contains(&word))
}
