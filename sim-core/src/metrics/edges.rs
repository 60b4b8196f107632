//! The metrics of the calls from one service to another.

use serde::{Deserialize, Serialize};

use crate::config::Scenario;
use crate::model::result::{CallResult, RunResult};
use crate::util::packed_histogram::PackedHistogram;
use crate::util::statistics::pooled::PooledRuns;
use crate::util::statistics::{CONFIDENCE, Interval, mean_interval};
use crate::util::time::MILLISECOND;

/// A metric of one edge of the call graph. It covers the calls that start in the measurement
/// window.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EdgeMetric {
    /// Number of calls.
    Calls,
    /// Calls per request that arrived at the calling service. Retries of those requests raise it.
    CallsPerRequest,
    /// Share of the calls that did not succeed. They failed, were rejected by the pool, were
    /// canceled or had not ended by the end of the run.
    ErrorRate,
    /// Share of the calls that failed because the caller's pool was full.
    PoolRejectedRate,
    /// Share of the calls whose request was canceled or lost in a crash.
    CanceledRate,
    /// Mean time in milliseconds that the calling server waited for a call, whatever its outcome.
    /// It includes the wait for the pool and all retries.
    LatencyMsMean,
    /// The 99th percentile of the times in [`Self::LatencyMsMean`].
    LatencyMsP99,
    /// Mean time in milliseconds that a call waited for the pool.
    PoolWaitMsMean,
    /// Attempts per call that was sent to a server.
    AttemptsPerCall,
    /// This edge's share of all attempts at the called service.
    LoadShare,
    /// The share of all attempts at the called service that are retries or hedges on this edge.
    RetryLoadShare,
}

impl EdgeMetric {
    /// All metrics, in the order of their declaration.
    pub const ALL: [Self; 11] = [
        Self::Calls,
        Self::CallsPerRequest,
        Self::ErrorRate,
        Self::PoolRejectedRate,
        Self::CanceledRate,
        Self::LatencyMsMean,
        Self::LatencyMsP99,
        Self::PoolWaitMsMean,
        Self::AttemptsPerCall,
        Self::LoadShare,
        Self::RetryLoadShare,
    ];

    /// Returns whether the metric is a share, and so at most 1.
    pub const fn is_share(self) -> bool {
        matches!(
            self,
            Self::ErrorRate
                | Self::PoolRejectedRate
                | Self::CanceledRate
                | Self::LoadShare
                | Self::RetryLoadShare
        )
    }

    /// Estimates the metric with its 95% confidence interval. The percentile is that of all `runs`
    /// together, and any other metric is their mean. Returns `None` if no run has a value.
    pub fn estimate(self, runs: &[&EdgeMetrics]) -> Option<Interval> {
        if self == Self::LatencyMsP99
            && let Some(pooled) = PooledRuns::new(runs.iter().map(|run| &run.latency))
        {
            return Some(pooled.quantile(0.99).interval());
        }
        let values: Vec<f64> = runs.iter().filter_map(|run| run.value(self)).collect();
        mean_interval(&values, CONFIDENCE)
    }

    /// Returns the metric's name in JSON and CSV output.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Calls => "calls",
            Self::CallsPerRequest => "calls_per_request",
            Self::ErrorRate => "error_rate",
            Self::PoolRejectedRate => "pool_rejected_rate",
            Self::CanceledRate => "canceled_rate",
            Self::LatencyMsMean => "latency_ms_mean",
            Self::LatencyMsP99 => "latency_ms_p99",
            Self::PoolWaitMsMean => "pool_wait_ms_mean",
            Self::AttemptsPerCall => "attempts_per_call",
            Self::LoadShare => "load_share",
            Self::RetryLoadShare => "retry_load_share",
        }
    }
}

/// The metrics of one edge in one run.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct EdgeMetrics {
    values: [Option<f64>; EdgeMetric::ALL.len()],
    latency: PackedHistogram,
}

impl EdgeMetrics {
    /// Computes the metrics of each edge, in the order of [`Scenario::edges`].
    pub(super) fn from_result(scenario: &Scenario, front: &RunResult) -> Vec<Self> {
        let dependencies = front.dependencies.iter().map(|result| &**result);
        let mut edges = Vec::new();
        for (caller, result) in std::iter::once(front).chain(dependencies).enumerate() {
            for (callee, calls) in scenario.callees(caller).into_iter().zip(&result.callees) {
                let callers = &scenario.dependencies[callee - 1].callers;
                let position = callers.partition_point(|&other| other < caller);
                let callee = &front.dependencies[callee - 1];
                edges.push(Self::new(result, calls, callee, position));
            }
        }
        edges
    }

    /// `position` is the index of `caller` among the callers of `callee`.
    fn new(caller: &RunResult, calls: &CallResult, callee: &RunResult, position: usize) -> Self {
        let ratio = |part: u64, whole: u64| (whole > 0).then(|| part as f64 / whole as f64);
        let milliseconds = |ns: u128| ns as f64 / MILLISECOND as f64;
        let mean_ms = |sum_ns| (calls.calls > 0).then(|| milliseconds(sum_ns) / calls.calls as f64);
        let sent = callee.callers.get(position).copied().unwrap_or_default();
        let all_attempts = callee.callers.iter().map(|caller| caller.attempts).sum();
        let values = EdgeMetric::ALL.map(|metric| match metric {
            EdgeMetric::Calls => Some(calls.calls as f64),
            EdgeMetric::CallsPerRequest => ratio(calls.calls, caller.measured.arrived),
            EdgeMetric::ErrorRate => ratio(calls.calls - calls.succeeded, calls.calls),
            EdgeMetric::PoolRejectedRate => ratio(calls.rejected, calls.calls),
            EdgeMetric::CanceledRate => ratio(calls.canceled, calls.calls),
            EdgeMetric::LatencyMsMean => mean_ms(calls.latency_sum_ns),
            EdgeMetric::LatencyMsP99 => {
                let p99_ns = calls.latency.quantile_ns(0.99);
                p99_ns.map(|ns| milliseconds(ns.into()))
            }
            EdgeMetric::PoolWaitMsMean => mean_ms(calls.pool_wait_sum_ns),
            EdgeMetric::AttemptsPerCall => ratio(sent.attempts, sent.first_attempts),
            EdgeMetric::LoadShare => ratio(sent.attempts, all_attempts),
            EdgeMetric::RetryLoadShare => ratio(sent.attempts - sent.first_attempts, all_attempts),
        });
        Self {
            values,
            latency: (&calls.latency).into(),
        }
    }

    /// Creates the metrics of an invented edge, for tests. All other metrics are unknown.
    pub fn from_values(values: impl IntoIterator<Item = (EdgeMetric, f64)>) -> Self {
        let mut metrics = Self::default();
        for (metric, value) in values {
            metrics.values[metric as usize] = Some(value);
        }
        metrics
    }

    /// Returns the value of a metric, or `None` if it is unknown, as it is without any call.
    pub const fn value(&self, metric: EdgeMetric) -> Option<f64> {
        self.values[metric as usize]
    }
}
