//! States the smallest fleet or the highest load in a table that meets the SLO, and how an incident ends.

use crate::analysis::comparison::{Capacity, CapacityAxis, Grid, Limit, meets_slo};
use lbsim_runner::results::Point;
use lbsim_runner::study::Expectation;
use sim_core::metrics::{Metric, metric};
use sim_core::util::format::unique;
use sim_core::util::statistics::Interval;

use super::{incident, labels};
use crate::format::metrics;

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
    lines.extend(incident::describe_unmeasured_faults(grid));
    lines.extend(incident::describe_hidden_states(grid));
    let first = &grid.results.points[0].study.slo;
    match &capacity {
        Some(Capacity {
            slo,
            baseline: Some(value),
            ..
        }) => {
            lines.push(format!(
                "SLO: {} (2x the lowest at {value}).",
                describe_bounds(slo)
            ));
        }
        None if (lines.is_empty() || first.is_empty()) && !incident::is_judged(grid.results) => {}
        _ if grid.points().any(|point| point.study.slo != *first) => {}
        _ => lines.push(describe_slo(grid, first, capacity.is_some())),
    }
    lines
}

/// Describes a stated SLO or the default. With an incident, it says when the limits of a verdict apply.
fn describe_slo(grid: &Grid<'_>, slo: &[Expectation], is_capacity: bool) -> String {
    if grid.points().all(|point| point.incident().is_none()) {
        return format!("SLO: {}.", describe_bounds(slo));
    }
    let (limits, costs): (Vec<_>, Vec<_>) =
        slo.iter().cloned().partition(|it| it.limit().is_some());
    let default = incident::describe_default_slo(grid);
    let (when, whole) = ("in the last third of each period", describe_bounds(&costs));
    match (limits.is_empty(), costs.is_empty()) {
        (true, true) if is_capacity => format!("SLO: {default}, {when}."),
        (true, true) => format!("SLO: {default}."),
        (true, false) => format!("SLO: {whole}. Recovery means {default}."),
        (false, true) => format!("SLO: {}, {when}.", describe_bounds(&limits)),
        (false, false) => format!("SLO: {}, {when}; {whole}.", describe_bounds(&limits)),
    }
}

fn describe_bounds(slo: &[Expectation]) -> String {
    slo.iter()
        .map(describe_bound)
        .collect::<Vec<_>>()
        .join(", ")
}

fn describe_capacity(grid: &Grid<'_>, capacity: &Capacity<'_>) -> Vec<String> {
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
    let mut incidents = grid.points().filter_map(Point::incident).peekable();
    let are_permanent = incidents.peek().is_some() && incidents.all(|it| it.periods.is_empty());
    let has_limits = capacity.slo.iter().all(|bound| bound.limit().is_some());
    let when = if has_limits && are_permanent {
        " after recovery"
    } else {
        ""
    };
    let mut lines = vec![format!("{subject} that meets the SLO{when}: {answer}.")];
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
    let misses = |point: &Point| !meets_slo(point, &point.study.slo);
    let may_miss = |point: &Point| point.may_miss(&point.study.slo);
    Some(
        match (
            incident::name_points(grid, misses),
            incident::name_points(grid, may_miss),
        ) {
            (Some(names), _) => incident::state_for("The SLO is missed", &names),
            (None, Some(names)) => incident::state_for("The SLO may be missed", &names),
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

fn describe_bound(bound: &Expectation) -> String {
    let metric = metric(&bound.metric).expect("a valid scenario names only metrics");
    let limit = Interval {
        mean: bound.bound,
        half_width: None,
        is_lower_bound: false,
    };
    format!(
        "{} {} {}",
        metrics::label(metric),
        bound.comparison,
        metrics::format_with_unit(metric, limit)
    )
}

#[cfg(test)]
mod tests;
