//! States the smallest fleet or the highest load in a table that meets the SLO, and how an incident ends.

use crate::analysis::comparison::{Capacity, CapacityAxis, Grid, Limit};
use lbsim_runner::results::Point;
use lbsim_runner::slo::{self, LimitKind, SloVerdict};
use sim_core::metrics::{Metric, MetricId, metric};
use sim_core::model::incident::DEFAULT_MAX_P99_FACTOR;
use sim_core::util::format::unique;
use sim_core::util::statistics::Interval;

use super::{incident, labels};
use crate::format::{metrics, number};

/// Returns the conclusion from a table of `metric`. Most tables have none.
pub fn conclude(grid: &Grid<'_>, metric: &Metric) -> Vec<String> {
    let capacity = Capacity::find(grid, metric);
    let mut lines = match &capacity {
        Some(capacity) => describe_capacity(grid, capacity),
        None if grid.points().all(|point| point.mean(metric).is_none()) => {
            return vec![format!("No run has a value for {}.", metric.name)];
        }
        None => describe_misses(grid)
            .into_iter()
            .chain(incident::describe_recovery(grid))
            .collect(),
    };
    lines.extend(incident::describe_earlier_misses(grid));
    lines.extend(incident::describe_hidden_states(grid));
    let is_stated = grid.points().any(|point| !point.study.slo.is_empty());
    if is_stated || capacity.is_some() || incident::is_judged(grid.results) {
        lines.extend(describe_slo(grid));
    }
    lines
}

/// Lists the limits that were applied, in one line for each distinct SLO.
fn describe_slo(grid: &Grid<'_>) -> Vec<String> {
    let describe = |limits: Vec<slo::Limit>| {
        let has_limits = |point: &Point| point.slo_limits() == limits;
        let points = grid.points().filter(|point| has_limits(point));
        let checks: Vec<_> = points.flat_map(|point| point.judge().checks).collect();
        let applied = limits
            .iter()
            .filter(|limit| checks.iter().any(|(it, _)| it == *limit));
        let applied: Vec<String> = applied.map(describe_slo_limit).collect();
        match incident::name_points(grid, has_limits) {
            Some(names) if !names.is_empty() => format!("SLO for {names}: {}.", applied.join(", ")),
            _ => format!("SLO: {}.", applied.join(", ")),
        }
    };
    let distinct = unique(grid.points().map(Point::slo_limits));
    let mut lines: Vec<String> = distinct.into_iter().map(describe).collect();
    if let Some(names) = incident::name_points(grid, |point| point.judge().lacks_baseline) {
        let statement = "Without a baseline before the fault, the p99 latency has no limit";
        lines.push(incident::state_for(statement, &names));
    }
    lines
}

/// Gives the p99 at the limits of the rows that have no incident, if the SLO says nothing about it.
fn describe_unlimited_p99<'r>(grid: &Grid<'r>, capacity: &Capacity<'r>) -> Option<String> {
    let is_unlimited = |point: &&Point| {
        point.incident().is_none() && point.slo_limits().contains(&slo::Limit::BaselineP99)
    };
    let points = capacity
        .answers(grid)
        .map(|(_, point)| point)
        .filter(is_unlimited);
    let mut p99_ms: Vec<f64> = points
        .filter_map(|it| it.mean(MetricId::LatencyMsP99))
        .collect();
    p99_ms.sort_by(f64::total_cmp);
    let ends = [*p99_ms.first()?, *p99_ms.last()?].map(number::millis);
    let range = unique(ends.into_iter()).join(" to ");
    Some(format!(
        "The p99 latency there is {range}. Set a limit with `--slo p99=`."
    ))
}

fn describe_capacity<'r>(grid: &Grid<'r>, capacity: &Capacity<'r>) -> Vec<String> {
    let subject = match capacity.axis {
        CapacityAxis::Load => "Highest tested load",
        CapacityAxis::Servers => "Smallest tested size",
    };
    let limits: Vec<String> = capacity.limits.iter().map(describe_limit).collect();
    let dimensions = grid.deciding_rows(&capacity.limits);
    let names = grid
        .row_points()
        .map(|it| labels::point(grid, &dimensions, it));
    let rows: Vec<(&String, String)> = unique(limits.iter().zip(names));
    let describe = |limit: &String| {
        let names = rows.iter().filter(|(other, _)| *other == limit);
        let names: Vec<&str> = names.map(|(_, name)| name.as_str()).collect();
        format!("{limit} for {}", names.join(", "))
    };
    let distinct = unique(limits.iter()).into_iter();
    let answer = if dimensions.is_empty() {
        limits[0].clone()
    } else if needs_limit_column(grid, capacity) {
        format!("it differs by row; see {}", limit_header(capacity))
    } else {
        distinct.map(describe).collect::<Vec<_>>().join("; ")
    };
    let mut lines = vec![format!("{subject} that meets the SLO: {answer}.")];
    lines.extend(describe_unlimited_p99(grid, capacity));
    // A long table has these costs in its cells.
    if grid.rows.len() <= 1 {
        lines.extend(incident::describe_costs(grid, capacity));
    }
    lines
}

/// Returns whether the limits depend on several axes, so that a sentence could not name their rows.
pub(super) fn needs_limit_column(grid: &Grid<'_>, capacity: &Capacity<'_>) -> bool {
    grid.deciding_rows(&capacity.limits).len() > 1
}

/// Returns the header of the column that has the limit of each row.
pub(super) const fn limit_header(capacity: &Capacity<'_>) -> &'static str {
    match capacity.axis {
        CapacityAxis::Load => "HIGHEST LOAD",
        CapacityAxis::Servers => "SMALLEST SIZE",
    }
}

/// Says which points of a sweep miss the SLO, if they all state one.
fn describe_misses(grid: &Grid<'_>) -> Option<String> {
    if !grid.results.is_grid || grid.points().any(|point| point.study.slo.is_empty()) {
        return None;
    }
    let name = |verdict| incident::name_points(grid, |point| point.judge().verdict == verdict);
    Some(
        match (name(SloVerdict::Missed), name(SloVerdict::Unclear)) {
            (Some(names), _) => incident::state_for("The SLO is missed", &names),
            (None, Some(names)) => incident::state_for("The verdict on the SLO is unclear", &names),
            (None, None) => "Every setting meets the SLO.".to_owned(),
        },
    )
}

pub(super) fn describe_limit(limit: &Limit<'_>) -> String {
    match limit {
        Limit::At(value) => (*value).to_owned(),
        Limit::Uncertain { at: None, possibly } => format!("possibly {possibly}"),
        Limit::Uncertain {
            at: Some(at),
            possibly,
        } => format!("{at} (possibly {possibly})"),
        Limit::None => "none".to_owned(),
        Limit::Irregular => "no clear limit".to_owned(),
    }
}

fn describe_slo_limit(limit: &slo::Limit) -> String {
    let bound = match limit {
        slo::Limit::Bound(bound) => bound,
        slo::Limit::BaselineP99 => {
            let factor = number::multiple(DEFAULT_MAX_P99_FACTOR);
            return format!("p99 <= {factor} that before the fault");
        }
        slo::Limit::SteadyQueues => return "steady queues".to_owned(),
    };
    let metric = metric(&bound.metric).expect("a valid scenario names only metrics");
    let value = if LimitKind::of(bound) == Some(LimitKind::Downtime) {
        format!("{} s", number::exact(bound.bound))
    } else {
        let estimate = Interval {
            mean: bound.bound,
            half_width: None,
            is_lower_bound: false,
        };
        metrics::format_with_unit(metric, estimate)
    };
    format!("{} {} {value}", metrics::label(metric), bound.comparison)
}

#[cfg(test)]
mod tests;
