//! Every key of a scenario, as `lbsim list keys` prints it.

use std::sync::LazyLock;

use super::Scenario;
use crate::document::error::ConfigError;
use crate::document::prelude::*;
use crate::document::reader::UNKNOWN_KEY;
use crate::document::settings::KeyDescription;
use crate::document::tables::built_in;

pub use crate::document::settings::Key;

/// Beginnings of paths, in the order of the list. A key that is not named stays behind the one that is declared before it.
const ORDER: &str = "name replications target engine network nodes.count servers.N.name nodes servers workload.arrivals requests workload.keys \
     workload.timeout workload.proxy_timeout workload.cancel_on_timeout workload.retries.max workload.retries.budget workload.retries.on \
     workload.retries.avoid workload priorities zones subset policy heartbeat discovery gossip membership faults";

static UNDECLARED: LazyLock<Vec<KeyDescription>> =
    LazyLock::new(|| built_in(include_str!("keys.toml"), "key"));

pub static KEYS: LazyLock<Vec<Key>> = LazyLock::new(|| {
    let (mut keys, mut place) = (Vec::new(), None);
    Scenario::default().keys(&mut Keys::List(&mut keys, ""));
    let placed = keys.into_iter().map(|key| {
        place = ORDER
            .split_whitespace()
            .position(|start| covers(start, key.path))
            .or(place);
        (place, key)
    });
    let mut placed: Vec<_> = placed.collect();
    placed.sort_by_key(|(place, _)| *place);
    let mut keys: Vec<Key> = placed.into_iter().map(|(_, key)| key).collect();
    for description in UNDECLARED.iter() {
        let is_next = |key: &Key| description.before.as_deref() == Some(key.path);
        let position = keys.iter().position(is_next).unwrap_or(keys.len());
        keys.insert(position, description.key());
    }
    keys
});

/// In TOML, a key below the header of a section belongs to that section. Says so of keys of the whole file.
pub(super) fn explain_misplaced(errors: &mut Vec<ConfigError>) {
    let mut misplaced = Vec::new();
    for error in errors
        .iter_mut()
        .filter(|error| error.problem == UNKNOWN_KEY)
    {
        let Some((_, key)) = error.key.rsplit_once('.') else {
            continue;
        };
        if KEYS.iter().any(|known| known.path == key) {
            misplaced.push(key.to_owned());
            error.allowed = None;
            error.fix = Some(format!(
                "move it above the first [section]: {key} is for the whole file"
            ));
        }
    }
    // It is not missing.
    errors.retain(|error| !misplaced.contains(&error.key));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_key_is_listed_twice() {
        let paths: std::collections::BTreeSet<_> = KEYS.iter().map(|key| key.path).collect();
        assert_eq!(paths.len(), KEYS.len());
    }

    /// So a new key of a load balancer needs no place in [`ORDER`].
    #[test]
    fn keys_that_the_order_does_not_name_stay_with_their_table() {
        let firsts = KEYS.iter().filter_map(|key| key.path.split('.').next());
        let firsts = crate::base::text::unique(firsts);
        let of_health = keys_of::<crate::config::HealthConfig>();
        assert!(
            firsts
                .windows(of_health.len())
                .any(|keys| keys == of_health),
            "{firsts:?}"
        );
        assert_eq!(firsts[0], "name");
    }
}
