//! The inputs that all sections of the report of a run share.

use lbsim_runner::results::Results;
use lbsim_runner::study::Study;
use sim_core::metrics::{Metric, MetricId};

/// The metrics that every report shows, in addition to the ranking metric.
const BASIC_METRICS: [MetricId; 3] = [
    MetricId::ErrorRate,
    MetricId::LatencyMsP99,
    MetricId::LatencyMsP50,
];

/// The metrics that a report also shows if the fleet has zones.
const ZONE_METRICS: [MetricId; 2] = [MetricId::CrossZoneShare, MetricId::ZoneUtilizationMax];

/// The results that a report presents, and how they are ranked.
pub(super) struct ReportContext<'r> {
    /// The results of a scenario.
    pub results: &'r Results,
    /// The metric on which the alternatives are ranked.
    pub ranked_on: &'static Metric,
}

impl<'r> ReportContext<'r> {
    /// Returns the metrics that are shown unless the user chooses others.
    pub fn default_metrics(&self) -> Vec<&'static Metric> {
        let has_zones = self
            .study()
            .is_some_and(|study| !study.zone_names().is_empty());
        let zone_metrics = ZONE_METRICS.into_iter().filter(|_| has_zones);
        BASIC_METRICS
            .into_iter()
            .chain(zone_metrics)
            .map(MetricId::metric)
            .collect()
    }

    /// Returns the scenario, or `None` for a sweep.
    pub fn study(&self) -> Option<&'r Study> {
        self.results.study().map(|study| &**study)
    }
}
