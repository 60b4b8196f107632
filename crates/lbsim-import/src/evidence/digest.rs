//! Identifies the fleet that a log describes, so that a later change to it can be detected.

use lbsim_study::Document;
use lbsim_trace::hash;
use sim_core::config::STUDY_KEYS;
use sim_core::settings::{Entry, Value};

/// The keys of a model that do not change the rate at which the fleet saturates. Any other may.
const UNRELATED_KEYS: [&str; 8] = [
    "duration", "warmup", "drain", "seed", "engine", "network", "faults", "chaos",
];
/// The same for the keys of `[workload]`.
const UNRELATED_WORKLOAD_KEYS: [&str; 2] = ["arrivals", "idempotent"];

/// Returns a digest of the settings in `scenario` that describe the fleet. It does not depend on
/// the layout of the file.
pub fn fleet_digest(scenario: &Document) -> String {
    let mut settings = scenario.root().clone();
    settings.retain(|key| !STUDY_KEYS.contains(&key) && !UNRELATED_KEYS.contains(&key));
    if let Some(Entry { node, .. }) = settings.entry_mut("workload") {
        node.retain(|key| !UNRELATED_WORKLOAD_KEYS.contains(&key));
    }
    let mut lines = Vec::new();
    flatten("", &settings, &mut lines);
    lines.sort_unstable();
    format!("{:016x}", hash(lines.join("\n").as_bytes()))
}

/// Appends one `path=value` line for each scalar in `value`.
fn flatten(path: &str, value: &Value, lines: &mut Vec<String>) {
    match value {
        Value::Table(entries) if entries.is_empty() => lines.push(format!("{path}={{}}")),
        Value::Table(entries) => {
            for Entry { key, node, .. } in entries {
                flatten(&format!("{path}.{key}"), node, lines);
            }
        }
        Value::List(items) => {
            for (index, node) in items.iter().enumerate() {
                flatten(&format!("{path}.{index}"), node, lines);
            }
        }
        Value::Text(text) => lines.push(format!("{path}={text}")),
        other => lines.push(format!("{path}={other:#}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_digest_changes_with_the_fleet_and_not_with_the_traffic_or_the_layout() {
        let file = "policy = 'haproxy'\nworkload.arrivals.poisson.rate = '9/s'\n\
                    [[servers]]\ncount = 6\nconcurrency = 4\n";
        let digest = |text, key: &str, value: &str| {
            fleet_digest(
                &Document::parse(text, &[(key.to_owned(), value.to_owned())]).expect("TOML"),
            )
        };
        let original = digest(file, "seed", "1");
        for (key, value, is_same) in [
            ("servers.0.count", "6", true),
            ("servers.0.count", "5", false),
            ("servers.0.speed", "0.5", false),
            ("policy", "random", false),
            ("nodes.count", "2", false),
            ("workload.arrivals.poisson.rate", "20/s", true),
            ("workload.idempotent", "0.5", true),
            ("drill.health_check_path", "/up", true),
        ] {
            assert_eq!(digest(file, key, value) == original, is_same, "{key}");
        }
        let rewritten = "servers = [{ concurrency = 4, count = 6 }] # six\npolicy = \"haproxy\"\n\
                         [workload]\narrivals.poisson = { rate = '9/s' }";
        assert_eq!(digest(rewritten, "seed", "1"), original);
    }

    /// Users' files hold digests, so a change would silently void their evidence.
    #[test]
    fn the_digest_is_the_recorded_one() {
        let file = "name = 'x'
            workload = { arrivals.poisson.rate = '9/s', retries = { on = ['refused'], budget = 0.2 } }
            requests = []
            [policy.haproxy]
            plain = true
            outlier_detection = {}
            [[servers]]
            count = 6
            speed = 1.0
            cores = 1e-7
            [dependency.'a.b']
            keep = ['policy']";
        assert_eq!(
            fleet_digest(&Document::parse(file, &[]).expect("TOML")),
            "716a319267087269"
        );
    }
}
