//! Leads from an unknown scenario key to the key that the user probably meant.

use std::cmp::Reverse;

use crate::settings::error::{ConfigError, ErrorKind};
use crate::settings::prelude::*;
use crate::settings::suggest::{did_you_mean_one_of, split_words};
use crate::util::format::unique;

/// Keys that users try in a `[[faults]]` table, each as the end of its path, with what to write instead.
const FAULT_HINTS: [(&str, &str); 8] = [
    (".duration", "the duration of a fault is `for`"),
    (
        ".partition",
        "use the fault `network`, as in network = { balancers = 1, remote.servers = 1 }; the second side is `remote`",
    ),
    (
        ".heartbeat_loss",
        "use the fault `network`, as in network = { servers = 1, traffic = \"heartbeats\" }",
    ),
    (
        ".heartbeat_delay",
        "use the fault `network`, as in network = { servers = 1, traffic = \"heartbeats\", delay = \"1s\" }",
    ),
    (
        ".network.a",
        "select the first side with `balancers` or `servers`; without `remote`, it is cut off from everything",
    ),
    (
        ".network.b",
        "select the second side with `remote.balancers` or `remote.servers`",
    ),
    (
        ".network.loss",
        "`share` is the share that is lost; to delay messages too, add a second fault",
    ),
    (".network.by", "the extra delay is `delay`"),
];

/// Keys that users try in a table that exists but lacks them, each as the end of its path, with what to
/// write instead.
const TABLE_HINTS: [(&str, &str); 4] = [
    (
        "clients.retries.per_try_timeout",
        "the timeout of one try is `clients.timeout`",
    ),
    (
        "retries.per_try_timeout",
        "the timeout of one attempt is `timeouts.attempt`",
    ),
    (
        "clients.count",
        "the number of clients is `workload.arrivals.closed_loop.clients`",
    ),
    (
        "clients.think_time",
        "the think time of clients is `workload.arrivals.closed_loop.think`",
    ),
];

/// Adds advice to the errors for unknown keys. `keys` is the reference of all keys.
///
/// A key may be in the wrong table or have another name. In a file, a top-level key may also stand below a
/// section header, where TOML assigns it to that section.
pub fn explain_misplaced(errors: &mut Vec<ConfigError>, keys: &[KeyDoc]) {
    let mut misplaced = Vec::new();
    for error in errors.iter_mut() {
        if error.kind != ErrorKind::UnknownKey {
            continue;
        }
        let name = last_segment(&error.key);
        let is_top_level = keys
            .iter()
            .any(|key| key.path == name && !key.shape.is_table());

        let fix = if let Some(hint) = find_fixed_hint(&error.key) {
            hint.to_owned()
        } else if is_top_level && !error.origin.is_option() {
            misplaced.push(name.to_owned());
            format!(
                "`{name}` is a top-level key; if you mean that key, move it above the first [section]"
            )
        } else if let Some(key) = find_key_outside_of_policies(error, keys) {
            format!(
                "`{key}` cannot be set in the table of this policy; set it for the whole scenario"
            )
        } else if let Some(hint) = suggest_similar_keys(error, keys) {
            error.lists_similar_keys = true;
            hint
        } else {
            continue;
        };
        error.fix = Some(fix);
        error.quick_fixes.clear();
    }

    // A misplaced key is not also reported as missing.
    errors.retain(|error| !misplaced.contains(&error.key));
}

/// Returns the entry of [`FAULT_HINTS`] or [`TABLE_HINTS`] for the unknown `key`.
fn find_fixed_hint(key: &str) -> Option<&'static str> {
    let hints = if path_covers("faults", key) {
        &FAULT_HINTS[..]
    } else {
        &TABLE_HINTS[..]
    };
    let (_, hint) = hints.iter().find(|(end, _)| key.ends_with(end))?;
    Some(hint)
}

/// Returns the key that `error` found in the table of a policy, if that key is valid outside of `[policy]`.
fn find_key_outside_of_policies(error: &ConfigError, keys: &[KeyDoc]) -> Option<&'static str> {
    let written = policy_parameter(error.whole_key.as_deref()?)?;
    let key = keys.iter().find(|key| key.path == written)?;
    Some(key.path)
}

/// Formats a "did you mean" hint with the keys that resemble the unknown key in `error`. Returns `None` if
/// no key does, or if the error already has better advice.
fn suggest_similar_keys(error: &ConfigError, keys: &[KeyDoc]) -> Option<String> {
    let written = error.whole_key.as_deref()?;
    // The list of allowed keys is short and complete for a fault.
    if path_covers("faults", written) {
        return None;
    }

    // A name that is valid in another table is misplaced rather than misspelled.
    let name = last_segment(&error.key);
    let is_known_name = keys.iter().any(|key| last_segment(key.path) == name);
    let has_other_advice = error.fix.is_some() && error.quick_fixes.is_empty();
    let is_typo = !error.quick_fixes.is_empty() && !is_known_name;
    if has_other_advice || is_typo {
        return None;
    }

    did_you_mean_one_of(&rank_by_shared_words(written, keys))
}

/// Returns the paths of the `keys` that share a word with the path `written`. Paths that share more words
/// come first, then keys before tables, and then the shorter paths. A word of the last segment of `written`
/// counts twice.
fn rank_by_shared_words(written: &str, keys: &[KeyDoc]) -> Vec<String> {
    let all_words = split_words(policy_parameter(written).unwrap_or(written));
    let last_words = split_words(last_segment(written));

    let mut ranked = Vec::new();
    for key in keys {
        // The user is already in the tables that enclose `written`.
        if path_covers("faults", key.path) || path_covers(key.path, written) {
            continue;
        }

        // The name of a policy says nothing about its parameters, which many policies share.
        let (path, words) = match policy_parameter(key.path) {
            Some(parameter) => (format!("policy.NAME.{parameter}"), split_words(parameter)),
            None => (key.path.replace(".N.", ".0."), split_words(key.path)),
        };

        let shared =
            words.intersection(&all_words).count() + words.intersection(&last_words).count();
        if shared > 0 {
            let length = split_words(&path).len();
            let rank = (Reverse(shared), key.shape.is_table(), length);
            ranked.push((rank, path));
        }
    }

    ranked.sort_by_key(|(rank, _)| *rank);
    unique(ranked.into_iter().map(|(_, path)| path))
}

/// Returns the part of `path` that follows `policy.NAME.`, if the path is inside the table of a policy.
fn policy_parameter(path: &str) -> Option<&str> {
    let (_, parameter) = path.strip_prefix("policy.")?.split_once('.')?;
    Some(parameter)
}

fn last_segment(path: &str) -> &str {
    path.rsplit_once('.').map_or(path, |(_, name)| name)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Scenario;
    use crate::config::keys::MODEL_KEYS;

    const FLEET: &str = "workload.arrivals.poisson.rate = '50%'
        [[servers]]
        concurrency = 1
        service_time.constant.mean = '1ms'";

    /// Returns the only error of [`FLEET`] with `lines` at its end and with `key` set.
    fn find_error(lines: &str, key: Option<&str>) -> ConfigError {
        let overrides = Vec::from_iter(key.map(|key| (key.to_owned(), "1".to_owned())));
        let text = format!("{FLEET}\n{lines}");
        let parsed = Scenario::parse(&text, &overrides, &|_| unreachable!());

        let mut errors = parsed.expect_err("an unknown key");
        assert_eq!(errors.len(), 1, "{errors:?}");
        errors.swap_remove(0)
    }

    #[test]
    fn the_last_segment_counts_twice_and_shorter_paths_win_ties() {
        let paths = [
            "retries.max",
            "timeouts",
            "a.b.timeout",
            "a.timeout",
            "retries.a_timeout",
            "retries",
        ];
        let keys = paths.map(|path| KeyDoc::table(path, ""));
        assert_eq!(
            rank_by_shared_words("retries.timeout", &keys),
            [
                "retries.a_timeout",
                "timeouts",
                "a.timeout",
                "a.b.timeout",
                "retries.max"
            ]
        );
    }

    #[test]
    fn a_parameter_of_many_policies_is_suggested_once() {
        let ranked = rank_by_shared_words("capacity_gate", &MODEL_KEYS);
        assert_eq!(ranked[0], "policy.NAME.capacity_gate");
        assert!(!ranked[1..].contains(&ranked[0]));
    }

    #[test]
    fn a_wrong_key_leads_to_the_right_one_and_keeps_the_allowed_keys() {
        for (written, expected) in [
            ("nodes.count", "did you mean `balancers`?"),
            ("heartbeat.intervall", "did you mean `interval`?"),
            ("timeout", "did you mean `clients.timeout`"),
            ("backlog", "did you mean `servers.0.backlog`"),
            (
                "balancers.connect_timeout",
                "did you mean `timeouts.connect`",
            ),
            ("workload.retries.max", "did you mean `retries.max`"),
            ("limits.queue.timeout", "`on_no_server.queue.timeout`"),
            (
                "policy.random.retries.max",
                "`retries.max` cannot be set in the table of this policy",
            ),
            (
                "policy.nginx.workload.idempotent",
                "set it for the whole scenario",
            ),
            ("retries.per_try_timeout", "is `timeouts.attempt`"),
            (
                "clients.count",
                "is `workload.arrivals.closed_loop.clients`",
            ),
            (
                "clients.think_time",
                "is `workload.arrivals.closed_loop.think`",
            ),
        ] {
            let error = find_error("", Some(written));
            let fix = error.fix.unwrap_or_default();
            assert!(fix.contains(expected), "{written}: {fix}");
            assert!(error.allowed.is_some(), "{written}");
        }
    }

    #[test]
    fn a_top_level_key_below_a_header_also_shows_the_keys_of_that_table() {
        let error = find_error("warmup = '10s'", None);
        assert!(error.fix.is_some_and(|fix| fix.contains("move it above")));
        assert!(
            error
                .allowed
                .is_some_and(|keys| keys.contains("cold_start"))
        );
    }
}
