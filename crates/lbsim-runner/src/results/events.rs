//! Counts the events in the measurement window of a point, as means over its runs.

use sim_core::metrics::MetricId;
use sim_core::model::failure::RequestOutcome;
use sim_core::settings::assumed::Counter;

use super::Point;
use crate::study::is_rounding_error;

impl Point {
    /// Returns the mean of [`RunMetrics::event_counts`](sim_core::metrics::run_metrics::RunMetrics::event_counts).
    pub fn count_events(&self, counter: Counter) -> f64 {
        let runs = self.run_metrics();
        self.divide_by_runs(runs.map(|run| run.event_counts[counter]).sum())
    }

    /// Returns the tries with this `outcome`. Its metric `id` counts only the last try of each request.
    pub fn count_tries(&self, id: MetricId, outcome: RequestOutcome) -> f64 {
        let retried = self.run_metrics().filter_map(|run| run.retried_tries);
        self.observed(id) + self.divide_by_runs(retried.map(|tries| tries.count(outcome)).sum())
    }

    /// Returns the tries that a load balancer has rejected because it had no server for them.
    pub fn count_tries_without_server(&self) -> f64 {
        let rejected = self.count_tries(MetricId::Rejected, RequestOutcome::Rejected);
        let others = rejected - self.count_events(Counter::OverLimit);
        if is_rounding_error(others, rejected) {
            0.0
        } else {
            others.max(0.0)
        }
    }

    fn divide_by_runs(&self, total: u64) -> f64 {
        total as f64 / self.run_metrics().count().max(1) as f64
    }
}
