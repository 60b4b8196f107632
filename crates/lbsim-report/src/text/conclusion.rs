//! States the smallest fleet or the highest load in a table that meets the SLO.

use crate::analysis::comparison::{Capacity, CapacityAxis, Grid, Limit};
use lbsim_runner::study::Expectation;
use sim_core::metrics::{Metric, metric};
use sim_core::util::format::unique;
use sim_core::util::statistics::Interval;

use super::labels;
use crate::format::metrics;

/// Returns the conclusion from a table of `metric`. Most tables have none.
pub fn conclude(grid: &Grid<'_>, metric: &Metric) -> Vec<String> {
    if let Some(capacity) = Capacity::find(grid, metric) {
        describe_capacity(grid, &capacity)
    } else if grid.points().all(|point| point.mean(metric).is_none()) {
        vec![format!("No run has a value for {}.", metric.name)]
    } else {
        Vec::new()
    }
}

fn describe_capacity(grid: &Grid<'_>, capacity: &Capacity<'_>) -> Vec<String> {
    let subject = match capacity.axis {
        CapacityAxis::Load => "Highest tested load",
        CapacityAxis::Servers => "Smallest tested size",
    };
    let limits: Vec<String> = capacity.limits.iter().map(describe_limit).collect();
    let source = capacity
        .baseline
        .map(|value| format!(" (2x the lowest at {value})"));
    let bounds: Vec<_> = capacity.slo.iter().map(describe_bound).collect();
    let dimensions = grid.deciding_rows(&capacity.limits);
    let names = grid
        .row_points()
        .map(|it| labels::point(grid, &dimensions, it));
    let rows: Vec<(&String, String)> = unique(limits.iter().zip(names));
    let describe = |limit: &String, separator| {
        let names = rows.iter().filter(|(other, _)| *other == limit);
        let names: Vec<&str> = names.map(|(_, name)| name.as_str()).collect();
        format!("{limit} for {}", names.join(separator))
    };
    let distinct = unique(limits.iter()).into_iter();
    let answer = match dimensions.len() {
        0 => format!(" {}.", limits[0]),
        1 => {
            let parts: Vec<_> = distinct.map(|it| describe(it, ", ")).collect();
            format!(" {}.", parts.join("; "))
        }
        _ => {
            let lines: Vec<_> = distinct.map(|it| describe(it, "; ")).collect();
            format!("\n  {}", lines.join("\n  "))
        }
    };
    vec![
        format!("{subject} that meets the SLO:{answer}"),
        format!("SLO: {}{}.", bounds.join(", "), source.unwrap_or_default()),
    ]
}

fn describe_limit(limit: &Limit<'_>) -> String {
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
