//! Selects the metrics that tables show. Some are always shown, and others only if the scenario
//! uses the feature that they measure.

use sim_core::config::Scenario;
use sim_core::metrics::results::MetricIndex;
use sim_core::metrics::{METRICS, Metric, MetricId, metric};

/// Metrics that are shown for every scenario.
const ALWAYS: [MetricId; 6] = [
    MetricId::SuccessRate,
    MetricId::LatencyMsMean,
    MetricId::LatencyMsP50,
    MetricId::LatencyMsP99,
    MetricId::LatencyMsP999,
    MetricId::Utilization,
];

/// Counters that are shown if they are not zero.
const EVENTS: [MetricId; 10] = [
    MetricId::Full,
    MetricId::Refused,
    MetricId::Rejected,
    MetricId::TimedOut,
    MetricId::Lost,
    MetricId::Failed,
    MetricId::InFlight,
    MetricId::QueuedTotal,
    MetricId::LeastBadTotal,
    MetricId::PanicsTotal,
];

type UsesFeature = fn(&Scenario) -> bool;

/// A test for each feature, and the metrics that are shown if it passes.
const FEATURES: [(UsesFeature, &[MetricId]); 16] = [
    (
        |s| !s.is_fault_free(),
        &[MetricId::DetectionMsMean, MetricId::FalseFailuresTotal],
    ),
    (
        |s| s.health.outlier_detection.is_some(),
        &[MetricId::EjectionsTotal],
    ),
    (|s| s.reports.trust.is_some(), &[MetricId::QuarantinesTotal]),
    (
        |s| s.workload.attempts.retries.max > 0,
        &[
            MetricId::RetriedTotal,
            MetricId::RetriesDeniedTotal,
            MetricId::Amplification,
        ],
    ),
    (
        |s| s.workload.attempts.hedge.is_some(),
        &[MetricId::HedgedTotal, MetricId::HedgesDeniedTotal],
    ),
    (
        |s| !s.zone_names().is_empty(),
        &[
            MetricId::CrossZoneShare,
            MetricId::CrossZonePriceMonth,
            MetricId::ZoneUtilizationMax,
        ],
    ),
    (Scenario::has_peer_messages, &[MetricId::ControlBytesPerS]),
    (
        |s| s.membership.is_some(),
        &[MetricId::MembersKnownMsMean, MetricId::FalseDeathsTotal],
    ),
    (
        Scenario::is_autoscaled,
        &[
            MetricId::ServersMean,
            MetricId::ServersMax,
            MetricId::OverloadedS,
        ],
    ),
    (|s| s.subset.is_some(), &[MetricId::ConnectionsCv]),
    (|s| s.workload.sessions.is_some(), &[MetricId::MovedShare]),
    (Scenario::has_cache, &[MetricId::CacheHitRatio]),
    (
        |s| s.workload.tokens.is_some(),
        &[
            MetricId::TtftMsP50,
            MetricId::TtftMsP99,
            MetricId::TpotMsP50,
            MetricId::OutputTokensPerS,
        ],
    ),
    (|s| s.workload.goals.is_some(), &[MetricId::GoodputPerS]),
    (
        |s| s.workload.attempts.connections.is_some(),
        &[MetricId::IdleServers, MetricId::ConnectionsOpenedTotal],
    ),
    (
        |s| s.has_handshakes() && s.workload.attempts.connections.is_none(),
        &[MetricId::ConnectionsOpenedTotal],
    ),
];

/// Returns the rows of a run's table. `largest_mean` returns a metric's largest mean over all
/// policies, or `None` if no policy has a value.
pub fn for_run(
    scenario: &Scenario,
    largest_mean: impl Fn(&Metric) -> Option<f64>,
) -> Vec<&'static Metric> {
    // LLM servers have more slots than they can use, so their slot utilization would mislead.
    let is_llm = scenario.workload.tokens.is_some();
    let always = ALWAYS
        .into_iter()
        .filter(|id| *id != MetricId::Utilization || !is_llm);
    let events = EVENTS
        .into_iter()
        .filter(|id| largest_mean(id.metric()) > Some(0.0));
    let features = for_features(scenario).filter(|metric| largest_mean(metric).is_some());
    always
        .chain(events)
        .map(MetricId::metric)
        .chain(features)
        .collect()
}

/// Lists the metrics for the features that any policy of the scenario uses, followed by the main
/// metrics of each request kind.
pub fn for_features(scenario: &Scenario) -> impl Iterator<Item = &'static Metric> {
    let per_policy: Vec<_> = (0..scenario.policies.len())
        .map(|policy| scenario.resolved_for(policy))
        .collect();
    let features = FEATURES
        .iter()
        .filter(move |(uses_feature, _)| per_policy.iter().any(|scenario| uses_feature(scenario)))
        .flat_map(|(_, ids)| ids.iter().map(|id| id.metric()));
    let per_kind = match scenario.workload.tokens {
        Some(_) => [
            MetricId::GoodputPerS,
            MetricId::TtftMsP50,
            MetricId::TtftMsP99,
        ],
        None => [
            MetricId::SuccessRate,
            MetricId::LatencyMsP50,
            MetricId::LatencyMsP99,
        ],
    };
    let kinds = scenario
        .kind_names()
        .flat_map(move |kind| per_kind.map(|id| id.in_scope(kind).metric()));
    features.chain(kinds)
}

/// Resolves a metric name that a user typed. The error message suggests similar names.
pub fn resolve(name: &str, scenario: &Scenario) -> Result<&'static Metric, String> {
    let is_known = |name: &str| MetricIndex::from_name(scenario, name).is_some();
    if let Some(metric) = metric(name).filter(|metric| is_known(metric.name)) {
        return Ok(metric);
    }
    let similar: Vec<String> = if let Some((_, unscoped)) = name.rsplit_once('.') {
        let dependencies = scenario
            .dependencies
            .iter()
            .map(|dependency| &*dependency.name);
        dependencies
            .chain(scenario.kind_names())
            .map(|scope| format!("{scope}.{unscoped}"))
            .filter(|name| is_known(name))
            .collect()
    } else {
        let similar = METRICS.iter().filter(|metric| metric.name.contains(name));
        similar.map(|metric| metric.name.to_owned()).collect()
    };
    let hint = if similar.is_empty() {
        "`lbsim list metrics` lists all metrics".to_owned()
    } else {
        format!("do you mean {}?", similar.join(", "))
    };
    Err(format!("there is no metric `{name}`; {hint}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tables_show_the_metrics_of_the_features_in_use() {
        let plain = "name = 'x'\nduration = '1s'\nservers = [{ concurrency = 1, service_time.constant = { mean = '1ms' } }]\n\
                     workload.arrivals.poisson = { rate = '50%' }\n";
        for (feature, expected) in [
            ("", ""),
            ("outlier_detection = {}\n", "ejections_total"),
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
            assert_eq!(names(for_features(&scenario).collect()), expected);
            let expected = format!("{} {expected}", ALWAYS.map(MetricId::name).join(" "));
            assert_eq!(
                names(for_run(&scenario, |_| Some(0.0))),
                expected.trim_end()
            );
        }
    }
}
