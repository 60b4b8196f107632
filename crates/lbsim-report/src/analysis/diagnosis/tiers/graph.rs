//! Follows errors and delays along the calls between services.

use std::iter::successors;

use lbsim_runner::results::Point;
use sim_core::config::Edge;
use sim_core::metrics::MetricId;
use sim_core::metrics::edges::EdgeMetric;
use sim_core::util::statistics::Interval;
use sim_core::util::time::MILLISECOND;

/// Clients notice failures if the front tier's success rate is below this.
pub(super) const MIN_HEALTHY_SUCCESS_RATE: f64 = 0.999;
/// A call is the origin of its caller's errors or delay if it explains more than this fraction.
pub(super) const MIN_ORIGIN_FRACTION: f64 = 0.5;

/// The measured calls from one service to another, under one policy.
pub struct Calls<'p> {
    /// The services and their settings.
    pub edge: Edge,
    /// The front tier's point.
    point: &'p Point,
    /// The position of `edge` in the scenario's edges.
    index: usize,
}

impl<'p> Calls<'p> {
    /// Lists the edges of the front tier's `point`, ordered by caller.
    pub fn all(point: &'p Point) -> Vec<Self> {
        let edges = point.scenario.edges().into_iter().enumerate();
        let calls = |(index, edge)| Self { edge, point, index };
        edges.map(calls).collect()
    }

    /// Returns the name of the calling service.
    pub fn caller(&self) -> &'p str {
        self.point.scenario.service_name(self.edge.caller)
    }

    /// Returns the name of the called service.
    pub fn callee(&self) -> &'p str {
        self.point.scenario.service_name(self.edge.callee)
    }

    /// Returns the mean of a metric with its confidence interval, or `None` if it is unknown.
    pub fn estimate(&self, metric: EdgeMetric) -> Option<Interval> {
        self.point.edge_estimate(self.index, metric)
    }

    /// Returns the mean of a metric, or 0 if it is unknown.
    pub(super) fn mean(&self, metric: EdgeMetric) -> f64 {
        self.point.edge_mean(self.index, metric).unwrap_or(0.0)
    }

    /// Returns the calls per request of the caller. It is at least the expected number, because a
    /// caller that is blocked on its calls makes only few.
    fn calls_per_request(&self) -> f64 {
        (self.mean(EdgeMetric::CallsPerRequest)).max(self.edge.calls_per_request)
    }

    /// Returns the calls per request of the caller that fail in the callee.
    fn failures_per_request(&self) -> f64 {
        let callee = |id: MetricId| self.point.mean(id.in_scope(self.callee()));
        let error_rate = 1.0 - callee(MetricId::SuccessRate).unwrap_or(1.0);
        let failed_in_callee = error_rate * callee(MetricId::Arrived).unwrap_or(0.0);
        // A call that the pool rejects or holds back fails without reaching the callee.
        let max_error_rate = failed_in_callee / self.mean(EdgeMetric::Calls).max(1.0);
        self.calls_per_request() * self.mean(EdgeMetric::ErrorRate).min(max_error_rate)
    }

    /// Returns the mean latency of a call.
    pub(super) fn latency_ns(&self) -> f64 {
        self.mean(EdgeMetric::LatencyMsMean) * MILLISECOND as f64
    }

    /// Returns the mean latency of a call when nothing is queued.
    pub(super) fn idle_latency_ns(&self) -> f64 {
        self.edge.entries[0].config.latency_ns
    }

    /// Returns how much longer than usual a request of the caller waits for these calls.
    pub(super) fn delay_ns(&self) -> f64 {
        let in_sequence = |calls: f64| {
            if self.edge.is_parallel() {
                calls.min(1.0)
            } else {
                calls
            }
        };
        in_sequence(self.calls_per_request()) * self.latency_ns()
            - in_sequence(self.edge.calls_per_request) * self.idle_latency_ns()
    }
}

/// Returns the outgoing calls of `service` with the highest `score`.
fn highest<'c, 'p>(
    all: &'c [Calls<'p>],
    service: usize,
    score: impl Fn(&Calls<'p>) -> f64,
) -> Option<&'c Calls<'p>> {
    let outgoing = all.iter().filter(|calls| calls.edge.caller == service);
    outgoing.max_by(|a, b| score(a).total_cmp(&score(b)))
}

/// Returns the required calls through which errors reach the clients, from the front tier to the
/// service in which they originate. Returns `None` if clients notice no errors.
pub(super) fn failure_path<'c, 'p>(
    point: &Point,
    all: &'c [Calls<'p>],
) -> Option<Vec<&'c Calls<'p>>> {
    let success_rates = point.mean_by_tier(MetricId::SuccessRate);
    success_rates[0].filter(|rate| *rate < MIN_HEALTHY_SUCCESS_RATE)?;
    let failures = |calls: &Calls<'_>| {
        if calls.edge.is_required() {
            calls.failures_per_request()
        } else {
            0.0
        }
    };
    let origin = |service: usize| {
        let threshold = MIN_ORIGIN_FRACTION * (1.0 - success_rates[service]?);
        highest(all, service, failures).filter(|calls| failures(calls) > threshold)
    };
    Some(successors(origin(0), |calls| origin(calls.edge.callee)).collect())
}

/// Returns the calls that delay `service` most, followed by those that cause most of that delay,
/// and so on. Optional calls count, because a request waits for them.
pub(super) fn delay_path<'c, 'p>(all: &'c [Calls<'p>], service: usize) -> Vec<&'c Calls<'p>> {
    let Some(first) = highest(all, service, Calls::delay_ns) else {
        return Vec::new();
    };
    let origin = |outer: &Calls<'_>| {
        // The wait for a pool is left out, because it is a consequence of the slow calls.
        let pool_wait_ns = outer.mean(EdgeMetric::PoolWaitMsMean) * MILLISECOND as f64;
        let delay_ns = outer.latency_ns() - pool_wait_ns - outer.idle_latency_ns();
        highest(all, outer.edge.callee, Calls::delay_ns)
            .filter(|inner| delay_ns > 0.0 && inner.delay_ns() > MIN_ORIGIN_FRACTION * delay_ns)
    };
    successors(Some(first), |calls| origin(calls)).collect()
}
