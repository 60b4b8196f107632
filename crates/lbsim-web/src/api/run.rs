//! The response to `POST /run`: a comparison of the policies of a scenario.

use lbsim_report::format::number::{millis, percentage};
use lbsim_report::format::style;
use lbsim_report::text::run::headline;
use lbsim_runner::results::{Point, Results};
use serde::Serialize;
use sim_core::metrics::MetricId;

/// The results of all replications, formatted for the page.
#[derive(Serialize)]
pub(super) struct PolicyComparison<'a> {
    /// Which policy is best, as `lbsim run` says it.
    text: String,
    replications: usize,
    rows: Vec<PolicyRow<'a>>,
}

#[derive(Serialize)]
struct PolicyRow<'a> {
    policy: &'a str,
    error_rate: String,
    p99: String,
}

impl<'a> PolicyComparison<'a> {
    pub(super) fn new(results: &'a Results) -> Self {
        let headline = headline(results, MetricId::LatencyMsP99.metric());
        Self {
            text: style::plain(headline.trim_end()),
            replications: results.replications(),
            rows: results.points.iter().map(PolicyRow::new).collect(),
        }
    }
}

impl<'a> PolicyRow<'a> {
    fn new(point: &'a Point) -> Self {
        let unknown = || "-".to_owned();
        let success_rate = point.mean(MetricId::SuccessRate);
        Self {
            policy: &point.policy,
            error_rate: success_rate.map_or_else(unknown, |rate| percentage(1.0 - rate)),
            p99: point
                .mean(MetricId::LatencyMsP99)
                .map_or_else(unknown, millis),
        }
    }
}
