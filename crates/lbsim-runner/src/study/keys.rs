//! The reference of all scenario keys, which `lbsim list keys` prints.

use std::sync::LazyLock;

use sim_core::config::POLICIES;
use sim_core::config::keys::reference;
use sim_core::settings::overrides::{is_entry_index, split_key};
use sim_core::settings::prelude::*;

use crate::study::Study;

/// Every scenario key, in listing order.
pub static KEYS: LazyLock<Vec<KeyDoc>> = LazyLock::new(reference::<Study>);

/// Returns whether a scenario can have a key with the segments of a path such as `servers.0.speed`.
///
/// Any path is accepted below a key whose children are not listed in [`KEYS`].
fn is_known_key(segments: &[&str]) -> bool {
    let kept = (0..segments.len()).filter(|&depth| !is_entry_index(segments, depth));
    let parts: Vec<&str> = kept.map(|depth| segments[depth]).collect();
    let parts = match &parts[..] {
        ["dependency", _, rest @ ..] => rest,
        all => all,
    };
    let matches = |(part, listed): (&&str, &str)| {
        *part == listed || listed == "NAME" || listed == "N" && part.parse::<usize>().is_ok()
    };
    let has_children = |key: &KeyDoc| {
        let mut others = KEYS.iter().filter(|other| other.path != key.path);
        others.any(|other| path_covers(key.path, other.path))
    };
    let first = parts.first().unwrap_or(&"");
    KEYS.iter().any(|key| {
        key.path.starts_with(first)
            && parts.iter().zip(key.path.split('.')).all(matches)
            && (parts.len() <= key.path.split('.').count() || !has_children(key))
    })
}

/// Returns whether `settings!` declares the dotted `path`, whose segments may be quoted. A policy
/// of any name has the parameters of all policies, and the keys of a load balancer. A fault that
/// adds servers has the keys of a server group.
pub fn is_declared(path: &str) -> bool {
    let Some(segments) = split_key(path) else {
        return false;
    };
    let segments: Vec<&str> = segments.iter().map(String::as_str).collect();
    let in_service = match &segments[..] {
        ["dependency", _, rest @ ..] => rest,
        all => all,
    };
    match in_service {
        ["policy", _, key @ ..] => {
            let has_key = |(name, _): &(&str, _)| is_known_key(&[&["policy", name], key].concat());
            is_known_key(key) || POLICIES.iter().any(has_key)
        }
        ["faults", _, "add", key @ ..] if is_known_key(&[&["servers", "0"], key].concat()) => true,
        // The keys of these tables are names of metrics.
        ["target" | "expect" | "slo", ..] => true,
        _ => is_known_key(in_service),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_key_is_listed_twice() {
        let paths: std::collections::BTreeSet<_> = KEYS.iter().map(|key| key.path).collect();
        assert_eq!(paths.len(), KEYS.len());
    }

    /// Ensures that a new load balancer key needs no entry in the listing order.
    #[test]
    fn keys_missing_from_order_stay_with_their_table() {
        let top_level = KEYS.iter().filter_map(|key| key.path.split('.').next());
        let top_level = sim_core::util::format::unique(top_level);
        let health_keys = keys_of::<sim_core::config::HealthConfig>();
        assert!(
            top_level
                .windows(health_keys.len())
                .any(|keys| keys == health_keys),
            "{top_level:?}"
        );
        assert_eq!(top_level[0], "name");
    }
}
