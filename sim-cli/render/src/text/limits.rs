//! What was refused, denied or cut off in a run, and the key that did it.

use std::collections::BTreeSet;

use lbsim_import::trace::SkippedLines;
use serde::Deserialize;
use sim_core::base::time::seconds;
use sim_core::config::{Arrivals, Scenario};
use sim_core::document::tables::built_in;
use sim_core::report::MetricId;
use sim_core::report::{Point, Results};
use toml::Value;

use crate::format::{listed, number};

/// Share of the run without a request at its end that is no chance.
const SILENCE_LEAST: f64 = 0.05;

/// An entry of `limits.toml`, which describes the fields.
#[derive(Deserialize)]
struct Limit {
    metric: String,
    description: String,
    keys: Vec<String>,
}

/// A line for each limit that was met.
pub fn text(results: &Results, skipped: &[SkippedLines]) -> String {
    let points = &results.points;
    let scenario = &*points[0].scenario;
    let settings: Value = scenario
        .to_toml()
        .parse::<toml::Table>()
        .unwrap_or_default()
        .into();
    let runs = match results.replications() {
        1 => String::new(),
        runs => format!(" (mean of {runs} runs)"),
    };
    let mut lines = Vec::new();
    for Limit {
        metric,
        description,
        keys,
    } in &built_in(include_str!("limits.toml"), "limit")
    {
        let mean = |point: &Point| {
            point
                .mean(MetricId::from_name(metric).expect("a metric"))
                .unwrap_or(0.0)
        };
        let most = points.iter().map(mean).fold(0.0, f64::max);
        if most > 0.0 {
            let affected = points.iter().filter(|point| mean(point) > 0.0);
            let keys = affected.flat_map(|point| {
                let policy = point.config();
                keys_of(&settings, policy.name(), policy.system().is_some(), keys)
            });
            let keys: BTreeSet<String> = keys.collect();
            let keys = listed(&keys.into_iter().collect::<Vec<_>>());
            let colon = if keys.is_empty() { "" } else { ": " };
            let (up_to, most) = (
                if points.len() > 1 { "up to " } else { "" },
                number::count(most),
            );
            lines.push(format!("{up_to}{most} {description}{runs}{colon}{keys}\n"));
        }
    }
    lines.extend(end_of_trace(&points[0]));
    lines.extend(cold_chats(scenario));
    let skipped = skipped.iter().filter(|trace| trace.is_news());
    lines.extend(skipped.map(|trace| format!("trace {trace}\n")));
    lines.concat()
}

/// Chats are under way when a run begins, and no server knows them yet.
fn cold_chats(scenario: &Scenario) -> Option<String> {
    scenario
        .workload
        .sessions
        .filter(|sessions| sessions.history)?;
    let fills_s = (3.0 * scenario.session_count() / scenario.arrivals_per_s()).ceil();
    (seconds(scenario.warmup_ns) < fills_s).then(|| {
        format!("these figures are too bad: servers begin without the chats. Set warmup = \"{fills_s}s\", and a duration beyond it\n")
    })
}

/// The values of `keys` that hold under a policy.
fn keys_of(settings: &Value, policy: &str, is_system: bool, keys: &[String]) -> Vec<String> {
    let own = settings
        .get("policy")
        .and_then(|policies| policies.get(policy));
    let of_key = |key: &str| {
        let own = own.map_or_else(Vec::new, |own| values(own, key));
        let own: Vec<_> = own
            .iter()
            .map(|value| format!("policy.{policy}.{value}"))
            .collect();
        if own.is_empty() {
            values(settings, key)
        } else {
            own
        }
    };
    // Real systems have this setting only if they queue requests.
    let is_had = |key: &String| !(is_system && key.ends_with("on_no_server = \"reject\""));
    // A proxy passes on what the servers behind it refuse: their limits count, not its own.
    let is_meant = |key: &&str| settings.get("fleet").is_none() || !key.starts_with("servers.");
    keys.iter()
        .map(String::as_str)
        .filter(is_meant)
        .flat_map(of_key)
        .filter(is_had)
        .collect()
}

/// `servers.0.backlog = 16`, for each value of the settings that the path leads to.
fn values(settings: &Value, path: &str) -> Vec<String> {
    let Some((key, rest)) = path.split_once('.') else {
        let is_limit = |value: &&Value| {
            !matches!(value.as_str(), Some("unbounded" | "unlimited" | "never"))
                && value.as_table().is_none_or(|table| !table.is_empty())
        };
        let mut value = settings.get(path).filter(is_limit).cloned();
        if let Some(Value::Table(table)) = &mut value {
            table.retain(|_, value| value.as_bool() != Some(false));
        }
        return value
            .map(|value| format!("{path} = {value}"))
            .into_iter()
            .collect();
    };
    let below: Vec<(String, &Value)> = match settings {
        Value::Array(items) if key == "N" => items
            .iter()
            .enumerate()
            .map(|(i, item)| (i.to_string(), item))
            .collect(),
        _ => settings
            .get(key)
            .map(|item| (key.to_owned(), item))
            .into_iter()
            .collect(),
    };
    let all = below.iter().flat_map(|(key, item)| {
        values(item, rest)
            .into_iter()
            .map(move |value| format!("{key}.{value}"))
    });
    all.collect()
}

/// Says that a trace was shorter than the run.
fn end_of_trace(point: &Point) -> Option<String> {
    let Scenario {
        duration_ns,
        engine,
        workload,
        ..
    } = &*point.scenario;
    if !matches!(workload.arrivals, Arrivals::Trace(_)) {
        return None;
    }
    let last = point
        .details()
        .next()?
        .series
        .iter()
        .rposition(|bin| bin.counts.arrived > 0)? as u64;
    let end_ns = (last + 1) * engine.sample_interval_ns;
    let silence = 1.0 - end_ns as f64 / *duration_ns as f64;
    let [end, duration] = [end_ns, *duration_ns].map(number::duration);
    let text =
        format!("no request after {end} of {duration}: workload.arrivals.trace.loop = false\n");
    (silence >= SILENCE_LEAST).then_some(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_a_system_has_is_named() {
        let settings = "on_no_server = 'reject'\n[policy]\nnginx = { max_fails = 1, on_no_server = 'reject' }\n\
                        linkerd.on_no_server.queue.limit = 9\nrandom = {}\n";
        let settings: Value = settings.parse::<toml::Table>().expect("TOML").into();
        for (policy, is_system, expected) in [
            ("nginx", true, "policy.nginx.max_fails = 1"),
            (
                "linkerd",
                true,
                "policy.linkerd.on_no_server = { queue = { limit = 9 } }",
            ),
            ("random", false, "on_no_server = \"reject\""),
        ] {
            let found = keys_of(
                &settings,
                policy,
                is_system,
                &["max_fails", "on_no_server"].map(String::from),
            );
            assert_eq!(found.join(", "), expected);
        }
    }

    #[test]
    fn a_path_leads_to_all_its_values() {
        let settings = "drain = '10s'\nshed = {}\n[workload]\ntimeout = 'never'\nretries = { max = 1, budget = 0.2 }\n\
                        [[servers]]\nbacklog = 16\n[[servers]]\nbacklog = 'unbounded'\n[[servers]]\nbacklog = 2\n";
        let settings: Value = settings.parse::<toml::Table>().expect("TOML").into();
        for (path, expected) in [
            ("drain", "drain = \"10s\""),
            ("workload.retries.budget", "workload.retries.budget = 0.2"),
            (
                "servers.N.backlog",
                "servers.0.backlog = 16, servers.2.backlog = 2",
            ),
            ("faults.N.add.backlog", ""),
            ("shed", ""),
            // What sets no limit is no cause.
            ("workload.timeout", ""),
        ] {
            assert_eq!(values(&settings, path).join(", "), expected);
        }
    }
}
