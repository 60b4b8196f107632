//! Selects the metrics that tables show, names them, and formats their values.
//!
//! Some metrics are always shown, and others only if the scenario uses the feature that they
//! measure.

use lbsim_runner::results::Point;
use sim_core::UserError;
use sim_core::config::Model;
use sim_core::metrics::results::MetricIndex;
use sim_core::metrics::{METRICS, Metric, MetricId, metric};
use sim_core::util::statistics::Interval;

use super::number::{self, EstimateParts};

/// Metrics that are shown for every scenario.
const ALWAYS: [MetricId; 6] = [
    MetricId::ErrorRate,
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
    MetricId::ErrorResponses,
    MetricId::InFlight,
    MetricId::QueuedTotal,
    MetricId::LeastBadTotal,
    MetricId::PanicsTotal,
];

type UsesFeature = fn(&Model) -> bool;

/// A test for each feature, and the metrics that are shown if it passes.
const FEATURES: [(UsesFeature, &[MetricId]); 15] = [
    (
        |s| s.servers.iter().any(|group| group.behavior.cores.is_some()),
        &[MetricId::CpuUtilization, MetricId::WorkerUtilization],
    ),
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
    (Model::has_peer_messages, &[MetricId::ControlBytesPerS]),
    (
        |s| s.membership.is_some(),
        &[
            MetricId::MembersKnownMsMean,
            MetricId::FalseSuspicionsTotal,
            MetricId::FalseDeathsTotal,
        ],
    ),
    (
        Model::is_autoscaled,
        &[
            MetricId::ServersMean,
            MetricId::ServersMax,
            MetricId::OverloadedS,
        ],
    ),
    (|s| s.subset.is_some(), &[MetricId::ConnectionsCv]),
    (|s| s.workload.sessions.is_some(), &[MetricId::MovedShare]),
    (Model::has_cache, &[MetricId::CacheHitRatio]),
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
    scenario: &Model,
    largest_mean: impl Fn(&Metric) -> Option<f64>,
) -> Vec<&'static Metric> {
    let events = EVENTS
        .into_iter()
        .filter(|id| largest_mean(id.metric()) > Some(0.0));
    let features = for_features(scenario).filter(|metric| largest_mean(metric).is_some());
    ALWAYS
        .into_iter()
        .chain(events)
        .map(MetricId::metric)
        .chain(features)
        .collect()
}

/// Lists the metrics for the features that any policy of the scenario uses, followed by the main
/// metrics of each request kind.
pub fn for_features(scenario: &Model) -> impl Iterator<Item = &'static Metric> {
    let per_policy: Vec<_> = (0..scenario.policies.len())
        .map(|policy| scenario.resolved_for(policy))
        .collect();
    let features = FEATURES
        .iter()
        .filter(move |(uses_feature, _)| per_policy.iter().any(|scenario| uses_feature(scenario)))
        .flat_map(|(_, ids)| ids.iter().map(|id| id.metric()));
    let per_kind = [
        MetricId::ErrorRate,
        MetricId::LatencyMsP50,
        MetricId::LatencyMsP99,
    ];
    let kinds = scenario
        .kind_names()
        .flat_map(move |kind| per_kind.map(|id| id.in_scope(kind).metric()));
    features.chain(kinds)
}

/// Returns the metrics that the short table of a run shows next to the ranking metric.
pub fn secondary(scenario: &Model) -> Vec<&'static Metric> {
    let cache = scenario.has_cache().then_some(MetricId::CacheHitRatio);
    let zones = (!scenario.zone_names().is_empty()).then_some(MetricId::CrossZoneShare);
    let ids = [MetricId::LatencyMsMean]
        .into_iter()
        .chain(cache)
        .chain(zones);
    ids.map(MetricId::metric).collect()
}

/// Returns the name in a sentence and the column header of a common metric.
fn display_names(metric: &Metric) -> Option<(String, String)> {
    if metric.scope.is_some() {
        return None;
    }
    let (label, header) = match metric.id {
        MetricId::ErrorRate => ("error rate", "ERRORS"),
        MetricId::SuccessRate => ("success rate", "SUCCESS"),
        MetricId::LatencyMsMean => ("mean latency", "MEAN"),
        MetricId::LatencyMsP50 => ("median latency", "P50"),
        MetricId::Utilization => ("utilization", "UTILIZATION"),
        MetricId::CacheHitRatio => ("cache hit ratio", "CACHE HITS"),
        MetricId::CrossZoneShare => ("cross-zone traffic", "CROSS-ZONE"),
        MetricId::ZoneUtilizationMax => ("highest zone utilization", "MAX ZONE UTILIZATION"),
        MetricId::DetectionMsMean => ("mean detection time", "DETECTION"),
        id => {
            let rank = id.latency_percentile()?.to_string();
            return Some((format!("{rank} latency"), rank.to_uppercase()));
        }
    };
    Some((label.to_owned(), header.to_owned()))
}

/// Names a metric in a sentence: `p99 latency`. An uncommon metric keeps its identifier.
pub fn label(metric: &Metric) -> String {
    display_names(metric).map_or_else(|| metric.name.to_owned(), |(label, _)| label)
}

/// Returns the [`label`] with the unit of the metric's cells: `p99 latency in ms`.
pub fn label_with_unit(metric: &Metric) -> String {
    match label(metric) {
        label if label != metric.name && metric.unit == "ms" => format!("{label} in ms"),
        label => label,
    }
}

/// Returns the header of a metric's column: `P99 (ms)`. An uncommon metric keeps its identifier.
pub fn header(metric: &Metric) -> String {
    match display_names(metric) {
        Some((_, header)) if metric.unit == "ms" => format!("{header} (ms)"),
        Some((_, header)) => header,
        None => metric.name.to_owned(),
    }
}

/// Returns whether the values of a metric are fractions, which are shown as percentages.
pub fn is_fraction(metric: &Metric) -> bool {
    metric.unit == MetricId::ErrorRate.metric().unit
}

/// Formats an estimate of a metric. Only a percentage includes its unit.
pub fn format_estimate(metric: &Metric, estimate: Interval) -> EstimateParts {
    if !is_fraction(metric) {
        return number::estimate(estimate);
    }
    let Some(half_width) = estimate.half_width.filter(|half_width| *half_width > 1e-12) else {
        return EstimateParts {
            mean: number::percentage(estimate.mean),
            half_width: None,
        };
    };
    let EstimateParts { mean, half_width } = number::estimate(Interval {
        mean: 100.0 * estimate.mean,
        half_width: Some(100.0 * half_width),
        ..estimate
    });
    EstimateParts {
        mean: mean + "%",
        half_width: half_width.map(|half_width| half_width + "%"),
    }
}

/// Formats the mean of an estimate for a sentence: `7.37 s`, `4.4%`.
pub fn format_with_unit(metric: &Metric, estimate: Interval) -> String {
    if metric.unit == "ms" && !estimate.is_lower_bound {
        number::millis(estimate.mean)
    } else {
        format_estimate(metric, without_interval(estimate)).mean
    }
}

/// Formats a point's estimate of a metric for a table.
pub fn cell(point: &Point, metric: &Metric) -> EstimateParts {
    cell_with(point, metric, point.estimate(metric))
}

/// Formats a point's mean of a metric for a table, without its confidence interval.
pub fn mean_cell(point: &Point, metric: &Metric) -> String {
    cell_with(point, metric, point.estimate(metric).map(without_interval)).mean
}

/// Formats an estimate that belongs to `point` for a table. An unknown value is `-`, and a value
/// that needs a steady state and has none is put in parentheses.
pub fn cell_with(point: &Point, metric: &Metric, estimate: Option<Interval>) -> EstimateParts {
    let mean = match estimate {
        Some(estimate) if point.is_steady() || !metric.id.needs_steady_state() => {
            return format_estimate(metric, estimate);
        }
        Some(estimate) => format!(
            "({})",
            format_estimate(metric, without_interval(estimate)).mean
        ),
        None => "-".to_owned(),
    };
    EstimateParts {
        mean,
        half_width: None,
    }
}

const fn without_interval(estimate: Interval) -> Interval {
    Interval {
        half_width: None,
        ..estimate
    }
}

/// Resolves a metric name that a user typed, or a short one such as `p99`.
/// The error message suggests similar names.
pub fn resolve(name: &str, scenario: &Model) -> Result<&'static Metric, UserError> {
    let is_known = |name: &str| MetricIndex::from_name(scenario, name).is_some();
    let short = || metric(&format!("latency_ms_{name}"));
    if let Some(metric) = metric(name)
        .or_else(short)
        .filter(|metric| is_known(metric.name))
    {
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
        "`lbsim list metrics` shows all metrics".to_owned()
    } else {
        format!("did you mean `{}`?", similar.join("`, `"))
    };
    Err(UserError::new(format!("unknown metric `{name}`")).with_help(hint))
}

#[cfg(test)]
mod tests {
    use lbsim_runner::study::Study;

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
            let scenario = Study::parse(&text, &[], &|_| Err(String::new())).expect(feature);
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
