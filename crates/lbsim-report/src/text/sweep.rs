//! Describes a sweep and its results, as `lbsim check` and `lbsim sweep` print them.

use std::fmt::Write;

use crate::analysis::comparison::Grid;
use lbsim_runner::results::{Point, Results};
use lbsim_runner::sweep::plan::Plan;
use sim_core::metrics::{Metric, MetricId};
use sim_core::util::format::unique;

use super::conclusion::conclude;
use super::results_table::{ResultsTable, describe_run_lengths};
use super::{events, labels, lower_bound, run, scenario, settings};
use crate::format::facts::Facts;
use crate::format::number::pluralize;
use crate::format::table::Table;
use crate::format::{footnotes, join_truncated, max_width, metrics, style, wrap};

/// The caveat of a grid that [`Grid::has_unequal_load`].
pub(crate) const UNEQUAL_LOAD: &str =
    "The request rate is a percentage of the capacity, so it changes with it.";

/// Describes what a sweep will simulate.
pub fn plan_summary(plan: &Plan) -> Facts {
    let size = format!(
        "{}: {}, {}",
        plan.file.name,
        pluralize(plan.points.len() as u64, "combination"),
        pluralize(plan.run_count(), "run")
    );
    let axes = plan.file.shown_keys();
    let axes = axes.map(|axis| format!("{} = {}", axis.key, join_truncated(&axis.texts)));
    Facts::new().row("Sweep", size).rows("Varies", axes)
}

/// Formats the results of a sweep: the setup, the tables, the conclusions and `footer`. With
/// `is_verbose`, it has more metrics and describes the policies.
pub fn screen(grid: &Grid<'_>, is_verbose: bool, footer: Facts) -> String {
    let metrics = &select_metrics(grid, is_verbose);
    let mut text = wrap(&setup(grid));
    let points = &grid.results.points;
    if is_verbose {
        let scenarios: Vec<_> = points.iter().map(|point| &point.study.scenario).collect();
        let details = Facts::new()
            .rows("Servers", scenario::common_groups(&scenarios))
            .rows("Faults", scenario::common_faults(&scenarios));
        let policies = unique(
            points
                .iter()
                .map(|point| [&*point.policy, point.config().description()]),
        );
        let policies = Table::new(["POLICY", "DESCRIPTION"]).rows(policies);
        let _ = write!(
            text,
            "{details}\n{policies}{}",
            footnotes(&[lower_bound::LEGEND.to_owned()])
        );
    } else {
        text += &Facts::new()
            .rows("Fault", events::describe_common_faults(points))
            .to_string();
    }
    for results in ResultsTable::all(grid, metrics, max_width()) {
        text.push('\n');
        text.extend(results.title.map(|title| wrap(&title)));
        let notes = footnotes(&results.footnotes);
        let _ = write!(text, "{}{}", results.table, notes.trim_start());
    }
    let facts = findings(grid, metrics).append(settings::notes(grid.results, is_verbose));
    format!("{text}\n{}", facts.append(footer))
}

/// Returns the metrics of the screen. A sweep file names metrics for its CSV files, so only the first
/// is shown if each would need a table.
pub fn select_metrics(grid: &Grid<'_>, is_verbose: bool) -> Vec<&'static Metric> {
    let results = grid.results;
    if is_verbose {
        return metrics::shown_in_detail(results);
    }
    let mut shown = if ResultsTable::is_list(grid) {
        metrics::shown(results)
    } else {
        metrics::notable(results)
    };
    let are_from_file = results.extra_metrics.is_empty() && !results.metrics.is_empty();
    if are_from_file && grid.columns.is_some() {
        shown.truncate(1);
    }
    shown
}

/// Describes in one line what all points have in common.
pub fn setup(grid: &Grid<'_>) -> String {
    format!(
        "{}: {}",
        grid.results.name,
        describe_points(&grid.results.points.iter().collect::<Vec<_>>())
    )
}

/// Lists the policy, the fleet, the load and the runs, as far as the points agree on them.
pub fn describe_points(points: &[&Point]) -> String {
    let setup = scenario::common_setup(points);
    match unique(points.iter().map(|point| &point.policy))[..] {
        [policy] => format!("{policy}, {setup}"),
        _ => setup,
    }
}

/// Returns the conclusion about the first of `metrics`, and what the reader must know about the sweep.
pub fn findings(grid: &Grid<'_>, metrics: &[&Metric]) -> Facts {
    let mut notes = Vec::new();
    if grid.has_unequal_load() {
        notes.push(UNEQUAL_LOAD.to_owned());
    }
    if let (Some(axis), false) = (&grid.columns, ResultsTable::is_list(grid)) {
        for follower in grid.followers(axis) {
            let columns = grid.points_by_column();
            let values = columns.map(|it| labels::value(grid, follower, follower.value_of(it[0])));
            notes.push(format!(
                "`{}` varies with the columns: {}.",
                follower.key,
                values.collect::<Vec<_>>().join(", ")
            ));
        }
    }
    let failed = grid.results.failed_runs();
    let failed = (failed > 0).then(|| {
        style::fail(format!(
            "{failed} of {} runs; see the column `error` of runs.csv",
            grid.results.runs().count()
        ))
    });
    Facts::new()
        .rows("Result", conclude(grid, metrics[0]))
        .rows("Warning", warnings(grid, metrics))
        .rows("Note", notes)
        .rows("Failed", failed)
}

/// Describes everything that makes a table of `metrics` less trustworthy.
pub fn warnings(grid: &Grid<'_>, metrics: &[&Metric]) -> Vec<String> {
    let mut lines = describe_run_lengths(grid.points(), metrics);
    lines.extend(describe_missed_failures(grid.results, metrics));
    let warnings = crate::analysis::run::warnings(grid.results);
    lines.extend(warnings.iter().map(run::describe_warning));
    for key in grid.ineffective_axes(metrics) {
        // A key that is not read already has a warning.
        if grid.results.effects.unread.iter().all(|it| it.key != key) {
            lines.push(format!(
                "`{key}` has no effect here: all of its values give the same results."
            ));
        }
    }
    lines
}

/// Warns that detection times look better where failures were never detected.
pub(super) fn describe_missed_failures(results: &Results, metrics: &[&Metric]) -> Option<String> {
    let shows = |id| metrics.iter().any(|metric| metric.id == id);
    let has_missed = |point: &Point| point.mean(MetricId::MissedFailuresTotal) > Some(0.0);
    let omits_them = shows(MetricId::DetectionMsMean) || shows(MetricId::DetectionMsP99);
    (omits_them && results.points.iter().any(has_missed)).then(|| {
        "The detection times leave out failures that were never detected. `missed_failures` counts them.".to_owned()
    })
}

#[cfg(test)]
mod tests {
    use crate::analysis::comparison::fixtures::results_from_csv;

    use super::*;

    #[test]
    fn detection_times_get_a_warning_if_they_leave_out_missed_failures() {
        for (missed, metric, has_warning) in [
            (1, MetricId::DetectionMsMean, true),
            (1, MetricId::DetectionMsP99, true),
            (0, MetricId::DetectionMsMean, false),
            // The maximum includes them.
            (1, MetricId::DetectionMsMax, false),
        ] {
            let csv = format!("x,policy,missed_failures_total\n1,a,0\n2,a,{missed}");
            let results = results_from_csv(&csv);
            let shown = [MetricId::Errors, metric].map(MetricId::metric);
            let text = warnings(&Grid::new(&results), &shown).concat();
            assert_eq!(text.contains("never detected"), has_warning, "{text}");
        }
    }
}
