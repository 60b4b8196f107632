//! The reference of scenario keys that `lbsim list keys` prints.

use std::sync::LazyLock;

use super::Scenario;
use crate::settings::prelude::*;
use crate::settings::schema::KeyDescription;
use crate::settings::tables::built_in;

pub use super::key_hints::explain_misplaced;
pub use super::key_names::is_other_name;
pub use crate::settings::schema::KeyDoc;

/// Top-level keys in listing order. A key that matches none stays after the key declared before it.
const ORDER: &str = "name replications balancers servers workload requests clients timeouts retries hedge keepalive network priorities \
    zones subset policy design heartbeat discovery gossip membership faults engine";

/// Keys that are read by hand-written code and therefore documented in `keys.toml`.
static UNDECLARED: LazyLock<Vec<KeyDescription>> =
    LazyLock::new(|| built_in(include_str!("keys.toml"), "key"));

/// Every key of a [`Scenario`], in listing order.
pub(crate) static MODEL_KEYS: LazyLock<Vec<KeyDoc>> = LazyLock::new(reference::<Scenario>);

/// Returns the keys of `T`, which is a [`Scenario`] or contains one, in listing order. It leaks their
/// texts, so call it once.
pub fn reference<T: Settings + Default>() -> Vec<KeyDoc> {
    let mut declared = Vec::new();
    T::default().keys(&mut KeyVisitor::List(&mut declared, ""));

    let mut ranked = Vec::new();
    let mut previous_rank = None;
    for key in declared {
        let own_rank = ORDER
            .split_whitespace()
            .position(|prefix| path_covers(prefix, key.path));
        let rank = own_rank.or(previous_rank);
        ranked.push((rank, key));
        previous_rank = rank;
    }
    ranked.sort_by_key(|(rank, _)| *rank);

    let mut keys: Vec<KeyDoc> = ranked.into_iter().map(|(_, key)| key).collect();
    for description in UNDECLARED.iter() {
        let next_path = description.before.as_deref();
        let position = keys
            .iter()
            .position(|key| Some(key.path) == next_path)
            .unwrap_or(keys.len());
        keys.insert(position, description.key());
    }
    keys
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::STUDY_KEYS;

    #[test]
    fn the_listing_order_names_only_declared_keys() {
        let declared = keys_of::<Scenario>();
        for name in ORDER.split_whitespace() {
            assert!(
                declared.contains(&name) || STUDY_KEYS.contains(&name),
                "{name}"
            );
        }
    }
}
