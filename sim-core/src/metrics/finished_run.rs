//! What a user of the library gets from a run.

use super::MetricId;
use super::run_metrics::{MetricIndex, RunMetrics};
use super::run_result::RunResult;
use crate::config::Scenario;

/// A run that has ended.
#[derive(Clone, Debug)]
pub struct FinishedRun {
    pub(crate) scenario: Scenario,
    pub(crate) result: RunResult,
}

impl FinishedRun {
    /// Computes the metrics of the run.
    pub fn metrics(&self) -> Metrics {
        Metrics {
            scenario: self.scenario.clone(),
            values: RunMetrics::from_result(&self.scenario, &self.result),
        }
    }
}

/// The metrics of one run, as in a row of `runs.csv`. [`MetricId`] describes each metric and its unit.
///
/// # Example
///
/// ```
/// use sim_core::{MetricId, Simulation};
///
/// let scenario = r#"
///     duration = "2s"
///     workload.arrivals.poisson.rate = "100/s"
///     servers = [{ count = 4, concurrency = 2, service_time.constant.mean = "10ms" }]
/// "#;
/// let metrics = Simulation::builder(scenario).run()?.metrics();
/// assert!(metrics.value(MetricId::LatencyMsMean) > Some(10.0));
/// // These servers have no cache, so the metric is unknown.
/// assert_eq!(metrics.value(MetricId::CacheHitRatio), None);
/// # Ok::<(), sim_core::SimulationError>(())
/// ```
#[derive(Clone, Debug)]
pub struct Metrics {
    scenario: Scenario,
    values: RunMetrics,
}

impl Metrics {
    /// Returns the value of a metric, or `None` if it is unknown.
    pub fn value(&self, id: MetricId) -> Option<f64> {
        self.values.value(id)
    }

    /// Returns the value of a metric for the requests of one `kind`, which is a name in the scenario's
    /// `[[requests]]`. Only outcomes and latencies are recorded for each kind.
    ///
    /// Returns `None` if the value is unknown, or if the scenario has no such kind.
    pub fn value_of_kind(&self, kind: &str, id: MetricId) -> Option<f64> {
        let index = MetricIndex::resolve(&self.scenario, id.in_scope(kind))?;
        self.values.value_at(index)
    }
}

/// Metrics are equal if their runs have equal values and equal distributions of the latency.
impl PartialEq for Metrics {
    fn eq(&self, other: &Self) -> bool {
        self.values == other.values
    }
}
