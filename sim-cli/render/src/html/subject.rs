//! What the page is about.

use sim_core::base::time::MILLISECOND;
use sim_core::config::Scenario;
use sim_core::report::MetricId;
use sim_core::report::{Metric, Point, Results};

use lbsim_analysis::comparison::RankingMetric;

/// Metrics of every report, besides the judge.
pub const SHOWN: [MetricId; 3] = [
    MetricId::SuccessRate,
    MetricId::LatencyMsP99,
    MetricId::LatencyMsP50,
];

/// And of those about a fleet in zones.
const OF_ZONES: [MetricId; 2] = [MetricId::CrossZoneShare, MetricId::ZoneUtilizationMax];

pub struct Subject<'r> {
    pub results: &'r Results,
    /// Warnings, and limits that were met.
    pub notes: &'r str,
    pub judge: RankingMetric,
    /// The metric of the judge, then those that a sweep names, or else the usual ones.
    pub metrics: Vec<&'static Metric>,
}

impl<'r> Subject<'r> {
    pub fn new(results: &'r Results, notes: &'r str, judge: RankingMetric) -> Self {
        let mut subject = Self {
            results,
            notes,
            judge,
            metrics: vec![judge.metric],
        };
        let usual = Some(subject.usual()).filter(|_| results.metrics.is_empty());
        let others = usual.unwrap_or_else(|| results.metrics.clone());
        subject.metrics.extend(
            others
                .into_iter()
                .filter(|metric| metric.name != judge.metric.name),
        );
        subject
    }

    /// Metrics of every table, besides that of the judge.
    pub fn usual(&self) -> Vec<&'static Metric> {
        let has_zones = self
            .scenario()
            .is_some_and(|all| !all.zone_names().is_empty());
        let of_zones = OF_ZONES.into_iter().filter(|_| has_zones);
        SHOWN
            .into_iter()
            .chain(of_zones)
            .map(MetricId::metric)
            .collect()
    }

    /// The scenario; `None` for a sweep.
    pub fn scenario(&self) -> Option<&'r Scenario> {
        self.results.scenario().map(|scenario| &**scenario)
    }

    /// What a policy does, or the system that it comes from; of several of a kind, how they differ.
    pub fn about(&self, policy: &str) -> String {
        let differences = self.differences(policy);
        let point = self
            .results
            .points
            .iter()
            .find(|point| point.policy == policy);
        let about = point.map_or("", |point| point.config().about());
        if differences.is_empty() {
            about.to_owned()
        } else {
            differences
        }
    }

    /// The parameters in which a policy differs from others of its kind.
    pub fn differences(&self, policy: &str) -> String {
        let points = &self.results.points;
        let Some(own) = points.iter().find(|point| point.policy == policy) else {
            return String::new();
        };
        let params = |point: &Point| {
            point
                .params()
                .split(';')
                .map(str::to_owned)
                .collect::<Vec<_>>()
        };
        let in_setting = points.iter().filter(|other| other.values == own.values);
        let alike = in_setting.filter(|other| other.config().name() == own.config().name());
        let alike: Vec<Vec<String>> = alike.map(params).collect();
        let differs = |param: &String| alike.iter().any(|other| !other.contains(param));
        let own = params(own).into_iter().filter(differs).collect::<Vec<_>>();
        own.join(", ").replace('=', " = ")
    }

    /// How long clients wait at most [ms].
    pub fn timeout_ms(&self) -> Option<f64> {
        Some(self.scenario()?.workload.attempts.deadline_ns()? as f64 / MILLISECOND as f64)
    }
}
