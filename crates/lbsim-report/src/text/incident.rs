//! The sentences that sum up the incidents of a table.

use lbsim_runner::results::{Point, Results};
use lbsim_runner::slo::SloVerdict;
use sim_core::metrics::MetricId;
use sim_core::settings::units::format_duration;

use super::labels;
use super::results_table::ResultsTable;
use crate::analysis::comparison::{Capacity, Grid};
use crate::format::number::{self, percentage};
use crate::format::{join_truncated, metrics};

/// A run that ends too early is repeated with this many times its duration, or at least the default.
const LONGER_RUN_FACTOR: u64 = 3;

/// Returns whether the screen shows a downtime, whose meaning depends on the SLO.
pub(super) fn is_judged(results: &Results) -> bool {
    let mut shown = metrics::shown(results).into_iter();
    shown.any(|metric| metric.id == MetricId::DowntimeS)
}

/// Names the points for which `holds` is true, by the dimensions that decide it. Returns `None` if
/// there are none, and an empty text if it holds for all.
pub(super) fn name_points(grid: &Grid<'_>, holds: impl Fn(&Point) -> bool) -> Option<String> {
    let (chosen, others): (Vec<&Point>, Vec<&Point>) =
        grid.points().partition(|point| holds(point));
    chosen.first()?;
    let mut dimensions: Vec<_> = grid.dimensions().collect();
    for dimension in grid.dimensions() {
        let mut fewer = dimensions.clone();
        fewer.retain(|it| it.key != dimension.key);
        let agree = |a: &Point, b: &Point| fewer.iter().all(|it| it.value_of(a) == it.value_of(b));
        if !chosen.iter().any(|a| others.iter().any(|b| agree(a, b))) {
            dimensions = fewer;
        }
    }
    let name = |point: &&Point| match dimensions.len() {
        0 | 1 => labels::point(grid, &dimensions, point),
        _ => format!("({})", labels::point(grid, &dimensions, point)),
    };
    Some(join_truncated(&sim_core::util::format::unique(
        chosen.iter().map(name),
    )))
}

/// Completes a statement with the points for which it holds, unless it does for all.
pub(super) fn state_for(statement: &str, names: &str) -> String {
    if names.is_empty() {
        format!("{statement}.")
    } else {
        format!("{statement} for {names}.")
    }
}

fn is_unrecovered(point: &Point) -> bool {
    point.downtime().is_some_and(|it| it.is_censored())
}

/// Says which points do not recover, if the table shows the downtime.
pub(super) fn describe_recovery(grid: &Grid<'_>) -> Option<String> {
    if !is_judged(grid.results) {
        return None;
    }
    if let Some(names) = name_points(grid, is_unrecovered) {
        return Some(state_for(
            "The service does not recover within the run",
            &names,
        ));
    }
    let metric = MetricId::DowntimeS.metric();
    let times = grid.points().filter_map(|point| point.estimate(metric));
    let longest = times.max_by(|a, b| a.mean.total_cmp(&b.mean))?;
    let time = metrics::format_with_unit(metric, longest);
    if longest.mean == 0.0 {
        let is_met = |point: &Point| point.judge().verdict == SloVerdict::Met;
        return grid
            .points()
            .all(is_met)
            .then(|| "The service stays within the SLO.".to_owned());
    }
    Some(if grid.results.points.len() == 1 {
        format!("The service recovers, with {time} of downtime.")
    } else {
        format!("Every setting recovers, with at most {time} of downtime.")
    })
}

/// Says which points miss the SLO even without their fault.
pub(super) fn describe_earlier_misses(grid: &Grid<'_>) -> Option<String> {
    if !is_judged(grid.results) && grid.points().all(|point| point.study.slo.is_empty()) {
        return None;
    }
    let names = name_points(grid, Point::misses_slo_before_fault)?;
    Some(state_for(
        "The SLO is already missed before the fault",
        &names,
    ))
}

/// Gives the range of the state during the incident and afterward, where it has no table.
pub(super) fn describe_hidden_states(grid: &Grid<'_>) -> Vec<String> {
    let results = grid.results;
    if !metrics::shows_incident(results) || ResultsTable::is_list(grid) {
        return Vec::new();
    }
    let notable = metrics::notable(results);
    let mut lines = Vec::new();
    for (when, [p99, error_rate]) in [
        ("During the fault", metrics::DURING),
        ("Afterward", metrics::AFTERWARD),
    ] {
        let describe = |name: &str, id: MetricId, format: fn(f64) -> String| {
            if notable.iter().any(|metric| metric.id == id) {
                return None;
            }
            let [low, high] = metrics::range(results, id.metric())?.map(format);
            Some(if low == high {
                format!("{name} {low}")
            } else {
                format!("{name} {low} to {high}")
            })
        };
        let parts = [
            describe("error rate", error_rate, percentage),
            describe("p99", p99, number::millis),
        ];
        let parts: Vec<String> = parts.into_iter().flatten().collect();
        if !parts.is_empty() {
            lines.push(format!("{when}: {}.", parts.join(", ")));
        }
    }
    lines
}

/// Says what the incident costs at the limit of each row.
pub(super) fn describe_costs<'r>(grid: &Grid<'r>, capacity: &Capacity<'r>) -> Vec<String> {
    let describe = |(value, point): (&str, &Point)| {
        let [time, errors] = [MetricId::DowntimeS, MetricId::Errors].map(|id| point.estimate(id));
        let time = metrics::format_with_unit(MetricId::DowntimeS.metric(), time?);
        let mark = if errors?.is_lower_bound { "> " } else { "" };
        let errors = number::count(errors?.mean);
        let noun = if errors == "1" { "request" } else { "requests" };
        let name = match labels::point(grid, &Vec::from_iter(&grid.rows), point) {
            name if name.is_empty() => name,
            name => format!(" for {name}"),
        };
        Some(format!(
            "At {value}{name}, the fault costs {mark}{errors} {noun} and {time} of downtime."
        ))
    };
    capacity.answers(grid).filter_map(describe).collect()
}

/// Suggests a longer run if a fault keeps some point from recovering within its run.
pub fn suggest_longer_run(results: &Results) -> Option<String> {
    let is_open = |point: &&Point| {
        let settles = point.incident().is_some_and(|it| it.whole_run.is_none());
        settles && is_unrecovered(point) && !point.misses_slo_before_fault()
    };
    let points = results.points.iter().filter(is_open);
    let longer_ns = |point: &Point| {
        let study = &point.study;
        let default_ns = study.default_duration_ns(point.policy_index);
        default_ns.max(study.duration_ns.saturating_mul(LONGER_RUN_FACTOR))
    };
    let longer = format_duration(points.map(longer_ns).max()?);
    is_judged(results)
        .then(|| format!("Use `--duration {longer}` to see whether the service recovers later."))
}
