//! States what a table shows, in at most two sentences.

use crate::analysis::comparison::{
    Capacity, CapacityAxis, Dimension, Leader, Limit, Margin, Slice, error_rate,
};
use lbsim_runner::results::Point;
use lbsim_runner::study::Expectation;
use sim_core::metrics::{Metric, MetricId, metric};
use sim_core::util::format::unique;
use sim_core::util::statistics::Direction;
use sim_core::util::statistics::Interval;

use super::labels;
use crate::format::metrics;
use crate::format::number::{distinct_percentages, percentage};

/// A sentence with more parts than this is harder to read than the table, and is left out.
const MAX_CLAIMS: usize = 4;

/// Returns the conclusions from a table of `metric`. A table may have none.
pub fn conclude(slice: &Slice<'_>, metric: &Metric) -> Vec<String> {
    if let Some(capacity) = Capacity::find(slice, metric) {
        return describe_capacity(slice, &capacity);
    }
    if let [point] = slice.points().collect::<Vec<_>>()[..] {
        return vec![describe_point(point, metric)];
    }
    if slice.points().all(|point| point.mean(metric).is_none()) {
        return vec![format!("No run has a value for {}.", metric.name)];
    }
    if !slice.rows.is_categorical() {
        return Vec::new();
    }
    let leaders: Vec<_> = slice
        .points_by_column()
        .map(|points| Leader::find(&points, metric))
        .collect();
    let superlative = match (metric.better, metrics::is_count(metric)) {
        (Some(Direction::More), true) => "Most",
        (Some(Direction::More), false) => "Highest",
        (_, true) => "Fewest",
        (_, false) => "Lowest",
    };
    let title = format!("{superlative} {}", metrics::label(metric));
    match (&slice.columns, leaders[0]) {
        (Some(columns), _) => describe_leaders(&title, metric, &slice.rows, columns, &leaders),
        (None, Some(leader)) if leader.may_owe_latency_to_errors(metric) => {
            describe_biased_leader(&slice.rows, leader, metric)
        }
        (None, Some(leader)) => describe_leader(&title, &slice.rows, leader),
        (None, None)
            if metric.better.is_some() && slice.points().all(|point| !point.is_steady()) =>
        {
            vec!["None reaches a steady state.".to_owned()]
        }
        (None, None) => Vec::new(),
    }
}

/// Summarizes one policy: `random has 1.8% errors; its p99 latency is 304 ms.`
fn describe_point(point: &Point, metric: &Metric) -> String {
    let errors = point.mean(MetricId::ErrorRate).map(percentage);
    let errors = errors.map_or("no finished requests".to_owned(), |rate| {
        format!("{rate} errors")
    });
    let (policy, label) = (&point.policy, metrics::label(metric));
    let verb = if metrics::is_count(metric) {
        "are"
    } else {
        "is"
    };
    match point.estimate(metric) {
        _ if !point.is_steady() => format!("{policy} has {errors} and reaches no steady state."),
        Some(estimate) if !metrics::counts_errors(metric) => {
            format!(
                "{policy} has {errors}; its {label} {verb} {}.",
                metrics::format_with_unit(metric, estimate)
            )
        }
        _ => format!("{policy} has {errors}."),
    }
}

fn name(rows: &Dimension<'_>, point: &Point) -> String {
    labels::value(rows, rows.value_of(point))
}

/// Describes a leader whose latency leaves out more failed requests than that of another point.
fn describe_biased_leader(
    rows: &Dimension<'_>,
    leader: Leader<'_>,
    metric: &Metric,
) -> Vec<String> {
    let points = [leader.point, leader.most_reliable];
    let [more, fewer] = distinct_percentages(points.map(error_rate));
    let [first, other] = points.map(|point| name(rows, point));
    let label = metrics::label(metric);
    vec![
        format!("No clear winner. Fewest errors: {other} ({fewer} against {more})."),
        format!("Lowest {label}: {first}, but its extra errors do not count in the latency."),
    ]
}

fn describe_leader(title: &str, rows: &Dimension<'_>, leader: Leader<'_>) -> Vec<String> {
    let [first, next] = [leader.point, leader.next].map(|point| name(rows, point));
    let mut lines = vec![match leader.margin {
        Margin::Clear => format!("{title}: {first}."),
        Margin::Indistinct => format!("{title}: {first} and {next} cannot be told apart."),
        Margin::Unknown => format!("{title} in a single run: {first}."),
    }];
    let mut best = leader.best_points();
    best.retain(|point| leader.has_more_errors(point));
    let comparisons = best.into_iter().map(|point| {
        let [more, fewer] = distinct_percentages([point, leader.most_reliable].map(error_rate));
        let [name, other] = [point, leader.most_reliable].map(|point| name(rows, point));
        format!("{name} has more errors than {other}: {more} against {fewer}.")
    });
    let comparisons: Vec<_> = comparisons.collect();
    if !comparisons.is_empty() {
        lines.push(comparisons.join(" "));
    }
    lines
}

/// Names the best points in the order of the rows, so that equal claims about several columns merge.
fn name_best_points(rows: &Dimension<'_>, leader: &Leader<'_>, metric: &Metric) -> String {
    let mut best = leader.best_points();
    best.sort_by_key(|point| rows.position(point));
    let names = best.into_iter().map(|point| {
        if leader.has_more_errors(point) && !metrics::counts_errors(metric) {
            format!("{} (with more errors)", name(rows, point))
        } else {
            name(rows, point)
        }
    });
    names.collect::<Vec<_>>().join(" and ")
}

fn describe_leaders(
    title: &str,
    metric: &Metric,
    rows: &Dimension<'_>,
    columns: &Dimension<'_>,
    leaders: &[Option<Leader<'_>>],
) -> Vec<String> {
    let describe = |qualifier: &str, is_tie: bool| {
        let claims = leaders.iter().map(|leader| match leader {
            Some(leader) if (leader.margin == Margin::Indistinct) == is_tie => {
                Some(name_best_points(rows, leader, metric))
            }
            _ => None,
        });
        let claims: Vec<_> = claims.collect();
        let parts = unique(claims.iter().flatten()).into_iter().map(|claim| {
            let values = list_values(columns, |column| claims[column].as_ref() == Some(claim));
            format!("{claim} at {values}")
        });
        let parts: Vec<_> = parts.collect();
        (1..=MAX_CLAIMS)
            .contains(&parts.len())
            .then(|| format!("{title}{qualifier}: {}.", parts.join("; ")))
    };
    let is_single = (leaders.iter().flatten()).any(|leader| leader.margin == Margin::Unknown);
    let wins = describe(if is_single { " in a single run" } else { "" }, false);
    let ties = describe(", too close to tell apart", true);
    wins.into_iter().chain(ties).collect()
}

/// Lists the values of the selected columns. Three or more adjacent numbers become `1 to 16`.
fn list_values(columns: &Dimension<'_>, is_selected: impl Fn(usize) -> bool) -> String {
    let selected: Vec<usize> = (0..columns.values.len())
        .filter(|column| is_selected(*column))
        .collect();
    let label = |column: &usize| labels::value(columns, columns.values[*column]);
    let parts = selected
        .chunk_by(|a, b| a + 1 == *b)
        .flat_map(|adjacent| match adjacent {
            [first, _, .., last] if columns.numbers.is_some() => {
                vec![format!("{} to {}", label(first), label(last))]
            }
            _ => adjacent.iter().map(label).collect(),
        });
    parts.collect::<Vec<_>>().join(", ")
}

fn describe_capacity(slice: &Slice<'_>, capacity: &Capacity<'_>) -> Vec<String> {
    let limits = unique(capacity.limits.iter());
    let describe = |limit: &&Limit<'_>| {
        let value = match limit {
            Limit::At(value) => *value,
            Limit::Uncertain { at: None, possibly } => &format!("possibly {possibly}"),
            Limit::Uncertain {
                at: Some(at),
                possibly,
            } => &format!("{at} (possibly {possibly})"),
            Limit::None => "none",
            Limit::Irregular => "no clear limit",
        };
        if limits.len() == 1 {
            return value.to_owned();
        }
        let rows = slice.rows.values.iter().zip(&capacity.limits);
        let names = rows
            .filter(|(_, other)| other == limit)
            .map(|(row, _)| labels::row(slice, row));
        format!("{value} for {}", names.collect::<Vec<_>>().join(", "))
    };
    let subject = match capacity.axis {
        CapacityAxis::Load => "Highest tested load",
        CapacityAxis::Servers => "Smallest tested size",
    };
    let source = capacity
        .baseline
        .map(|value| format!(" (2x the lowest at {value})"));
    let bounds: Vec<_> = capacity.slo.iter().map(describe_bound).collect();
    vec![
        format!(
            "{subject} that meets the SLO: {}.",
            limits.iter().map(describe).collect::<Vec<_>>().join("; ")
        ),
        format!("SLO: {}{}.", bounds.join(", "), source.unwrap_or_default()),
    ]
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
