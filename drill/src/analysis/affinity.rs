//! Finds the tests in which sessions or cached data are lost. Such losses do not count against the
//! SLO, but users notice them.

use lbsim_report::analysis::run::MIN_NOTABLE_CHANGE;
use serde::Serialize;
use sim_core::config::FaultKind;
use sim_core::metrics::MetricId;

use super::measurement::{Measurement, TestResult};
use super::scenario_builder::has_restart;

/// What a test does to sessions and caches with the current configuration.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct AffinityLoss {
    /// Whether the test restarts servers that hold the state of sticky sessions.
    pub restarts_lose_sessions: bool,
    /// How much more often than at baseline a sticky session moves to another server, on average.
    /// `None` if the increase is negligible.
    pub extra_moves_per_session: Option<f64>,
    /// The cache hit ratio, if it is noticeably lower than at baseline.
    pub lower_cache_hit_ratio: Option<f64>,
    /// Whether a server that the test adds receives no requests.
    pub is_new_server_idle: bool,
}

impl AffinityLoss {
    /// Compares `result` with the `baseline`. Returns `None` if nothing is lost.
    pub fn find(result: &TestResult, baseline: &Measurement) -> Option<Self> {
        let point = &result.current.point;
        let is_sticky = point.scenario.sticky.is_some();
        let baseline_moves = baseline
            .point
            .mean(MetricId::MovesPerSession)
            .unwrap_or(0.0);
        let max_hit_ratio = baseline_cache_hit_ratio(baseline) - MIN_NOTABLE_CHANGE;
        let adds_server = result
            .test
            .kinds()
            .any(|kind| matches!(kind, FaultKind::Add { .. }));
        let loss = Self {
            restarts_lose_sessions: is_sticky && has_restart(&result.test),
            extra_moves_per_session: point
                .mean(MetricId::MovesPerSession)
                .map(|moves| moves - baseline_moves)
                .filter(|extra_moves| is_sticky && *extra_moves >= MIN_NOTABLE_CHANGE),
            lower_cache_hit_ratio: point
                .mean(MetricId::CacheHitRatio)
                .filter(|hit_ratio| *hit_ratio <= max_hit_ratio),
            is_new_server_idle: adds_server
                && point
                    .mean(MetricId::IdleServers)
                    .is_some_and(|idle| idle >= 1.0),
        };
        (loss != Self::default()).then_some(loss)
    }
}

/// Returns the cache hit ratio at `baseline`, or 0 if the servers have no cache.
pub fn baseline_cache_hit_ratio(baseline: &Measurement) -> f64 {
    baseline.point.mean(MetricId::CacheHitRatio).unwrap_or(0.0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::analysis::fixtures::{Metrics, default_slo, test_result};

    #[test]
    fn a_drop_in_the_cache_hit_ratio_is_reported_from_one_percentage_point_on() {
        let with_hit_ratio = |ratio| {
            let metrics = Metrics {
                cache_hit_ratio: Some(ratio),
                ..Metrics::default()
            };
            default_slo().evaluate(metrics.point_in(&[]))
        };
        for (ratio, expected) in [(0.891, None), (0.889, Some(0.889))] {
            let result = test_result(with_hit_ratio(ratio));
            let loss = AffinityLoss::find(&result, &with_hit_ratio(0.9));
            assert_eq!(loss.and_then(|loss| loss.lower_cache_hit_ratio), expected);
        }
    }
}
