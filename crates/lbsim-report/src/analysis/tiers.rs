//! The results of each service and of the calls between services.

use std::iter::once;

use lbsim_runner::results::Point;
use sim_core::config::Edge;
use sim_core::metrics::MetricId;
use sim_core::metrics::edges::EdgeMetric;
use sim_core::util::statistics::Interval;

/// The results of one tier under one policy.
pub struct Tier {
    /// Name of the service.
    pub name: String,
    /// The tier's own scenario and metrics.
    pub point: Point,
    /// Attempts that the tier's servers receive per client request.
    pub attempts_per_request: f64,
}

impl Tier {
    /// Lists the tiers of `point` from the front. The list is empty if there are no dependencies.
    pub fn all(point: &Point) -> Vec<Self> {
        if point.study.dependencies.is_empty() {
            return Vec::new();
        }
        let client_requests = point.mean(MetricId::Arrived).unwrap_or(0.0).max(1.0);
        let tier = |(service, tier): (usize, Point)| {
            let attempts = tier.mean(MetricId::Picks).unwrap_or(0.0);
            Self {
                name: point.study.service_name(service).to_owned(),
                point: tier,
                attempts_per_request: attempts / client_requests,
            }
        };
        let points = once(point.clone()).chain(point.dependencies());
        points.enumerate().map(tier).collect()
    }
}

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
        let edges = point.study.edges().into_iter().enumerate();
        let calls = |(index, edge)| Self { edge, point, index };
        edges.map(calls).collect()
    }

    /// Returns the name of the calling service.
    pub fn caller(&self) -> &'p str {
        self.point.study.service_name(self.edge.caller)
    }

    /// Returns the name of the called service.
    pub fn callee(&self) -> &'p str {
        self.point.study.service_name(self.edge.callee)
    }

    /// Returns the mean of a metric with its confidence interval, or `None` if it is unknown.
    pub fn estimate(&self, metric: EdgeMetric) -> Option<Interval> {
        self.point.edge_estimate(self.index, metric)
    }
}
