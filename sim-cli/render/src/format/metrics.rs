//! Which metrics are shown: some always, others only for the features that a scenario uses.

use sim_core::config::Scenario;
use sim_core::report::results::Place;
use sim_core::report::{METRICS, Metric, metric};

/// Shown for every scenario.
const ALWAYS: &str =
    "success_rate latency_ms_mean latency_ms_p50 latency_ms_p99 latency_ms_p999 utilisation";

/// Shown if they happened.
const EVENTS: &str = "full refused rejected timed_out lost failed in_flight queued_total least_bad_total panics_total";

type Feature = fn(&Scenario) -> bool;

/// Features of a scenario, and the metrics that are about them.
const FEATURES: [(Feature, &str); 16] = [
    (|s| !s.is_calm(), "detection_ms_mean false_failures_total"),
    (|s| s.health.outlier_ejection.is_some(), "ejections_total"),
    (|s| s.reports.trust.is_some(), "quarantines_total"),
    (
        |s| s.workload.attempts.retries.max > 0,
        "retried_total retries_denied_total amplification",
    ),
    (
        |s| s.workload.attempts.hedge.is_some(),
        "hedged_total hedges_denied_total",
    ),
    (
        |s| !s.zone_names().is_empty(),
        "cross_zone_share cross_zone_price_month zone_utilisation_max",
    ),
    (Scenario::nodes_talk, "control_bytes_per_s"),
    (
        |s| s.membership.is_some(),
        "members_known_ms_mean false_deaths_total",
    ),
    (
        Scenario::is_scaled,
        "servers_mean servers_max short_of_servers_s",
    ),
    (|s| s.subset.is_some(), "connections_cv"),
    (|s| s.workload.sessions.is_some(), "moved_share"),
    (Scenario::has_memory, "hit_share"),
    (
        |s| s.workload.tokens.is_some(),
        "first_token_ms_p50 first_token_ms_p99 token_gap_ms_p50 output_tokens_per_s",
    ),
    (|s| s.workload.goals.is_some(), "goodput_per_s"),
    (
        |s| s.workload.attempts.connections.is_some(),
        "idle_servers connections_opened_total",
    ),
    (
        |s| s.has_handshakes() && s.workload.attempts.connections.is_none(),
        "connections_opened_total",
    ),
];

fn all(names: &str) -> impl Iterator<Item = &'static Metric> {
    names.split(' ').map(|name| metric(name).expect("a metric"))
}

/// The metrics of a run in a table. `mean` is the largest one over the policies; `None` if none has a value.
pub fn of_run(scenario: &Scenario, mean: impl Fn(&Metric) -> Option<f64>) -> Vec<&'static Metric> {
    let happened = all(EVENTS).filter(|metric| mean(metric).is_some_and(|mean| mean > 0.0));
    let about = of_features(scenario).filter(|metric| mean(metric).is_some());
    // Servers of language models have more slots than they can use.
    let counts_tokens = scenario.workload.tokens.is_some();
    let always = all(ALWAYS).filter(|metric| metric.name != "utilisation" || !counts_tokens);
    always.chain(happened).chain(about).collect()
}

/// The metrics that are about what the scenario uses.
pub fn of_features(scenario: &Scenario) -> impl Iterator<Item = &'static Metric> {
    let kinds: Vec<_> = (0..scenario.policies.len())
        .map(|p| scenario.under(p))
        .collect();
    let used = FEATURES
        .iter()
        .filter(move |(is_used, _)| kinds.iter().any(|s| is_used(s)));
    let of_kinds = match scenario.workload.tokens {
        Some(_) => ["goodput_per_s", "first_token_ms_p50", "first_token_ms_p99"],
        None => ["success_rate", "latency_ms_p50", "latency_ms_p99"],
    };
    let of_kind = move |kind| of_kinds.map(|own| metric(&format!("{kind}.{own}")));
    used.flat_map(|(_, names)| all(names))
        .chain(scenario.kind_names().flat_map(of_kind).flatten())
}

/// The metric that a user names.
pub fn named(name: &str, scenario: &Scenario) -> Result<&'static Metric, String> {
    let is_known = |name: &str| Place::of(scenario, name).is_some();
    if let Some(metric) = metric(name).filter(|metric| is_known(metric.name)) {
        return Ok(metric);
    }
    let names = METRICS.iter().map(|metric| metric.name.to_owned());
    let similar: Vec<String> = match name.rsplit_once('.') {
        Some((_, own)) => {
            let names = scenario
                .behind
                .iter()
                .map(|fleet| &*fleet.name)
                .chain(scenario.kind_names());
            let names = names.map(|whose| format!("{whose}.{own}"));
            names.filter(|name| is_known(name)).collect()
        }
        None => names.filter(|known| known.contains(name)).collect(),
    };
    let similar = match &similar[..] {
        [] => "`lbsim list metrics` lists all metrics".to_owned(),
        similar => format!("do you mean {}?", similar.join(", ")),
    };
    Err(format!("there is no metric `{name}`; {similar}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_table_shows_what_the_scenario_is_about() {
        let plain = "name = 'x'\nduration = '1s'\nservers = [{ capacity = 1, service.constant = { mean = '1ms' } }]\n\
                     workload.arrivals.poisson = { rate = '50%' }\n";
        for (feature, expected) in [
            ("", ""),
            ("outlier_ejection = {}\n", "ejections_total"),
            (
                "workload.retries = { max = 1 }\n",
                "retried_total retries_denied_total amplification",
            ),
            (
                "workload.hedge = { after = '1ms' }\n",
                "hedged_total hedges_denied_total",
            ),
            (
                "nodes.count = 2\ngossip.interval = '1s'\n",
                "control_bytes_per_s",
            ),
            (
                "[[faults]]\nat = '500ms'\ncrash = { servers = '0..1' }\n",
                "detection_ms_mean false_failures_total",
            ),
        ] {
            let text = format!("{plain}{feature}");
            let scenario = Scenario::parse(&text, &[], &|_| Err(String::new())).expect(feature);
            let names =
                |shown: Vec<&Metric>| shown.iter().map(|m| m.name).collect::<Vec<_>>().join(" ");
            assert_eq!(names(of_features(&scenario).collect()), expected);
            let expected = format!("{ALWAYS} {expected}");
            assert_eq!(names(of_run(&scenario, |_| Some(0.0))), expected.trim_end());
        }
        // Every name is that of a metric.
        assert!(
            all(EVENTS).count() > 0 && FEATURES.iter().all(|(_, names)| all(names).count() > 0)
        );
    }
}
