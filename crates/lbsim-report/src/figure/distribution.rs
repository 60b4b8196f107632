//! Builds the chart of the latency distributions.

use super::chart::{Chart, Figure};
use super::lines::{LineChart, LineKind, Sample};
use super::overlay::{MAX_PLOTS, Overlay, find_compared};
use super::scale::Scale;
use crate::analysis::report::Report;

/// Latency distributions count as the same if they differ by less than this factor at every
/// quantile from the median to the p99.9.
const SAME_LATENCY_FACTOR: f64 = 1.5;

/// Returns a chart of the percentage of requests that exceed each latency. Returns `None` if the
/// chart would need too many plots, or if the latency distributions are missing or nearly the same.
pub(super) fn chart_distributions(report: &Report) -> Option<Figure> {
    let overlay = Overlay::new(
        report,
        find_compared(report).or(Some(report.grid.innermost())),
    );
    let groups = overlay.groups();
    let are_alike = report.rows.len() > 1 && !distributions_differ(report);
    if groups.len() > MAX_PLOTS || are_alike {
        return None;
    }

    let quantiles = || report.rows.iter().flat_map(|row| &row.distribution);
    let latencies_ms = || quantiles().map(|(_, latency_ms)| *latency_ms);
    let low_ms = latencies_ms().reduce(f64::min)?;
    let high_ms = latencies_ms().reduce(f64::max)?;
    let percent_slower = |quantile: f64| 100.0 * (1.0 - quantile);
    let rarest = quantiles()
        .map(|(quantile, _)| percent_slower(*quantile))
        .reduce(f64::min)?;

    let line = |point: usize| {
        let distribution = report.rows[point].distribution.iter();
        let samples =
            distribution.map(|(quantile, ms)| Sample::new(*ms, Some(percent_slower(*quantile))));
        overlay.line(point, LineKind::Plain, samples.collect())
    };
    let chart = LineChart {
        title: "latency distribution".to_owned(),
        x: Scale::for_results("latency in ms", low_ms, high_ms),
        y: Scale::for_results("slower requests (%)", rarest, 100.0),
        facets: overlay.facets(&groups, |points| {
            (points.iter().copied().map(line).collect(), Vec::new())
        }),
    };
    let caption = "A request that timed out counts with the time that its client waited. Other failed requests have no latency.";
    Some(Figure::new(Chart::Lines(chart), vec![caption.to_owned()]))
}

/// Returns whether two points clearly differ in a latency percentile between the p50 and the p99.9.
fn distributions_differ(report: &Report) -> bool {
    let quantiles = || report.rows.iter().flat_map(|row| &row.distribution);
    quantiles()
        .filter(|(quantile, _)| (0.5..=0.999).contains(quantile))
        .any(|(quantile, ms)| {
            quantiles().any(|(other_quantile, other_ms)| {
                other_quantile.total_cmp(quantile).is_eq() && *other_ms > SAME_LATENCY_FACTOR * ms
            })
        })
}
