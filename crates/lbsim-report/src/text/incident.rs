//! The sentences that sum up the incidents of a table.

use lbsim_runner::results::{Point, Results};
use sim_core::metrics::MetricId;
use sim_core::metrics::incident::SloVerdict;
use sim_core::model::incident::{DEFAULT_MAX_ERROR_RATE, DEFAULT_MAX_P99_FACTOR};
use sim_core::settings::units::format_duration;

use super::labels;
use super::results_table::ResultsTable;
use crate::analysis::comparison::{Capacity, Grid};
use crate::format::number::{self, percentage};
use crate::format::{join_truncated, metrics};

/// A run that ends too early is repeated with this many times its duration, or at least the default.
const LONGER_RUN_FACTOR: u64 = 3;

/// Returns whether the screen shows a time to recovery, whose meaning depends on the SLO.
pub(super) fn is_judged(results: &Results) -> bool {
    let mut shown = metrics::shown(results).into_iter();
    shown.any(|metric| metric.id == MetricId::TimeToRecoveryS)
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
    point.recovery().is_some_and(|it| it.is_censored())
}

/// Says which points do not recover, if the table shows the time to recovery.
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
    let metric = MetricId::TimeToRecoveryS.metric();
    let times = grid.points().filter_map(|point| point.estimate(metric));
    let longest = times.max_by(|a, b| a.mean.total_cmp(&b.mean))?;
    let time = metrics::format_with_unit(metric, longest);
    let has_several =
        |point: &Point| point.study.events().iter().filter(|it| !it.is_end).count() > 1;
    let (how, fault) = if grid.points().any(has_several) {
        (" for good", "first fault")
    } else {
        ("", "fault")
    };
    if longest.mean == 0.0 {
        let is_met = |point: &Point| point.slo_verdict().is_none_or(|it| it == SloVerdict::Met);
        return grid
            .points()
            .all(is_met)
            .then(|| "The service stays within the SLO.".to_owned());
    }
    Some(if grid.results.points.len() == 1 {
        format!("The service recovers{how} {time} after the start of the {fault}.")
    } else {
        format!("Every setting recovers{how}, at most {time} after the start of the {fault}.")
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

/// Says that a stated warm-up hides the start of a fault. One at 0 s is a part of the setup.
pub(super) fn describe_unmeasured_faults(grid: &Grid<'_>) -> Option<String> {
    let names = name_points(grid, |point| {
        let study = &point.study;
        let mut faults = study.faults.iter();
        faults.any(|fault| (1..study.warmup_ns).contains(&fault.at_ns))
    })?;
    Some(state_for(
        "The start of a fault is in the warm-up, and is not measured",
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
pub(super) fn describe_costs(grid: &Grid<'_>, capacity: &Capacity<'_>) -> Vec<String> {
    let describe = |row: &[Option<&Point>], value: &str| {
        let columns = grid.columns.as_ref()?;
        let point = row
            .iter()
            .flatten()
            .find(|point| columns.value_of(point) == value)?;
        let [time, errors] =
            [MetricId::TimeToRecoveryS, MetricId::Errors].map(|id| point.estimate(id));
        let time = metrics::format_with_unit(MetricId::TimeToRecoveryS.metric(), time?);
        let mark = if errors?.is_lower_bound { "> " } else { "" };
        let errors = number::count(errors?.mean);
        let noun = if errors == "1" { "request" } else { "requests" };
        let name = match labels::point(grid, &Vec::from_iter(&grid.rows), point) {
            name if name.is_empty() => name,
            name => format!(" for {name}"),
        };
        Some(format!(
            "At {value}{name}, the fault costs {mark}{errors} {noun}, and recovery takes {time}."
        ))
    };
    let rows = grid.cells.iter().zip(&capacity.limits);
    rows.filter_map(|(row, limit)| describe(row, limit.value()?))
        .collect()
}

/// Describes the SLO of an incident that states none. A fault near the start has no limit on the latency.
pub(super) fn describe_default_slo(grid: &Grid<'_>) -> String {
    let errors = format!("error rate <= {}", percentage(DEFAULT_MAX_ERROR_RATE));
    if grid
        .points()
        .filter_map(Point::incident)
        .all(|it| it.limits.len() == 1)
    {
        return errors;
    }
    let factor = number::multiple(DEFAULT_MAX_P99_FACTOR);
    format!("{errors}, p99 latency <= {factor} that before the fault")
}

/// Suggests a longer run if a fault keeps some point from recovering within its run.
pub fn suggest_longer_run(results: &Results) -> Option<String> {
    let is_open = |point: &&Point| {
        is_unrecovered(point) && point.slo_verdict() != Some(SloVerdict::MissedBefore)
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
