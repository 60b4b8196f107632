//! The lower bound of the latency in tables and figures.

use crate::analysis::comparison::Grid;
use lbsim_runner::results::Point;
use sim_core::metrics::{LowerBound, Metric};
use sim_core::util::statistics::Interval;

use crate::format::number;

/// The name of its row or line.
pub const LABEL: &str = "lower bound";

/// Says what the bound is.
pub const LEGEND: &str = "The lower bound is the latency of an ideal load balancer on the same \
    servers. It is left out where noise or failed requests put a policy below it.";

/// Returns the bound of `metric` for the policies of one scenario, in milliseconds. Returns `None`
/// if none is known, or if a policy is below it.
pub fn value_ms(points: &[&Point], metric: &Metric) -> Option<f64> {
    let bound_ms =
        LowerBound::common(points.iter().map(|point| point.lower_bound()))?.value_ms(metric)?;
    let mut values = points.iter().filter_map(|point| point.mean(metric));
    values
        .all(|value_ms| value_ms >= bound_ms)
        .then_some(bound_ms)
}

/// Returns the bound of each column, if all have one. Other rows than policies may differ in their
/// servers, so they have none.
pub fn by_column(grid: &Grid<'_>, metric: &Metric) -> Option<Vec<f64>> {
    if !grid.has_policy_rows() {
        return None;
    }
    grid.points_by_column()
        .map(|points| value_ms(&points, metric))
        .collect()
}

/// Formats [`value_ms`].
pub fn cell(points: &[&Point], metric: &Metric) -> Option<String> {
    value_ms(points, metric).map(format)
}

/// Formats a bound with the precision of the other cells.
pub fn format(bound_ms: f64) -> String {
    number::estimate(Interval {
        mean: bound_ms,
        half_width: None,
        is_lower_bound: false,
    })
    .mean
}
