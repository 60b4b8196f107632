//! Describes a sweep and its results, as `lbsim check` and `lbsim sweep` print them.

use std::fmt::Write;

use crate::analysis::comparison::{Capacity, Grid, Slice};
use crate::analysis::dependencies::has_faults;
use lbsim_runner::results::Point;
use lbsim_runner::sweep::plan::Plan;
use sim_core::config::is_in_tables;
use sim_core::metrics::{Metric, MetricId};
use sim_core::util::format::unique;

use super::conclusion::conclude;
use super::results_table::{ResultsTable, describe_run_lengths};
use super::{labels, lower_bound, run, scenario};
use crate::format::facts::Facts;
use crate::format::number::{self, pluralize};
use crate::format::table::Table;
use crate::format::{footnotes, join_truncated, max_width, metrics, style, wrap};

/// Describes what a sweep will simulate and how long that takes.
pub fn plan_summary(plan: &Plan) -> Facts {
    let at_least = if plan.replications.targets.is_empty() {
        ""
    } else {
        "at least "
    };
    let size = format!(
        "{}: {}, {at_least}{}",
        plan.file.name,
        pluralize(plan.points.len() as u64, "combination"),
        pluralize(plan.run_count(), "run")
    );
    let axes = plan.file.shown_keys();
    let axes = axes.map(|axis| format!("{} = {}", axis.key, join_truncated(&axis.texts)));
    let time = number::rough_duration(plan.estimated_time_s());
    Facts::new()
        .row("Sweep", size)
        .rows("Varies", axes)
        .row("Run time", format!("about {time} on one core (estimate)"))
}

/// Formats the results of a sweep: the setup, the first slice with its conclusions, and `footer`.
/// With `is_verbose`, it has all slices and describes the policies.
pub fn screen(grid: &Grid<'_>, is_verbose: bool, footer: Facts) -> String {
    let metrics = &select_metrics(grid, is_verbose);
    let mut text = wrap(&setup(grid));
    let points = &grid.results.points;
    let slices = if is_verbose {
        &grid.slices[..]
    } else {
        &grid.slices[..1]
    };
    if is_verbose {
        let scenarios: Vec<_> = points.iter().map(|point| &point.scenario.model).collect();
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
    }
    let mut closing = notes(grid, metrics)
        .append(super::settings::notes(grid.results, is_verbose))
        .append(footer);
    for (number, slice) in (1..).zip(slices) {
        text.push('\n');
        if grid.slices.len() > 1 {
            let others = if is_verbose {
                ""
            } else {
                " (--verbose shows all)"
            };
            text += &wrap(&format!(
                "Slice {number} of {}: {}{others}",
                grid.slices.len(),
                labels::slice(slice)
            ));
        }
        let per_table = if ResultsTable::is_list(slice) {
            metrics.len()
        } else {
            1
        };
        let mut explained = Vec::new();
        for shown in metrics.chunks(per_table) {
            let mut results = ResultsTable::new(slice, shown, max_width());
            results.footnotes.retain(|note| !explained.contains(note));
            explained.extend(results.footnotes.iter().cloned());
            text.extend(results.title.map(|title| wrap(&title)));
            let _ = writeln!(
                text,
                "{}{}",
                results.table,
                footnotes(&results.footnotes).trim_start()
            );
        }
        let mut facts = findings(slice, metrics[0]);
        if number == slices.len() {
            facts = facts.append(std::mem::take(&mut closing));
        }
        let _ = write!(text, "{facts}");
    }
    text
}

/// Returns the metrics of the screen. A sweep file names metrics for its CSV files, so only the first
/// is shown if each would need a table.
fn select_metrics(grid: &Grid<'_>, is_verbose: bool) -> Vec<&'static Metric> {
    let results = grid.results;
    if is_verbose {
        return metrics::shown_in_detail(results);
    }
    let mut shown = metrics::shown(results);
    let are_from_file = results.extra_metrics.is_empty() && !results.metrics.is_empty();
    if are_from_file && grid.slices[0].columns.is_some() {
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

/// Returns the conclusion from a table of `metric`, and its caveats.
pub fn findings(slice: &Slice<'_>, metric: &Metric) -> Facts {
    let mut notes = Vec::new();
    if slice.has_unequal_load() {
        notes.push(
            "The request rate changes with the capacity. For a fixed rate, add `--rate N/s`.",
        );
    }
    if Capacity::find(slice, metric).is_some()
        && !slice.points().any(|point| has_faults(&point.scenario))
    {
        notes.push("Set the limits with --slo.");
    }
    Facts::new()
        .rows("Result", conclude(slice, metric))
        .rows("Warning", describe_run_lengths(slice.points()))
        .rows("Warning", describe_missed_failures(slice, metric))
        .rows("Note", notes)
}

/// Warns that a table of detection times looks better where failures were never detected.
fn describe_missed_failures(slice: &Slice<'_>, metric: &Metric) -> Option<String> {
    let omits_them = matches!(
        metric.id,
        MetricId::DetectionMsMean | MetricId::DetectionMsP99
    );
    let has_missed = |point: &Point| point.mean(MetricId::MissedFailuresTotal) > Some(0.0);
    (omits_them && slice.points().any(has_missed)).then(|| {
        "These times leave out failures that were never detected. See `--metric missed_failures_total`.".to_owned()
    })
}

/// Returns what the reader must know about the sweep as a whole.
pub fn notes(grid: &Grid<'_>, metrics: &[&Metric]) -> Facts {
    let results = grid.results;
    let are_proxies = results
        .points
        .iter()
        .all(|point| point.config().system().is_some());
    let ineffective = grid.ineffective_axes(metrics).into_iter().map(|key| {
        let reason = if are_proxies && is_in_tables(key, &["heartbeat", "gossip", "design"]) {
            "real proxies do not use heartbeats. Try `--policy adaptive`"
        } else {
            "all of its values give the same results"
        };
        format!("`{key}` has no effect here: {reason}.")
    });
    let adds_load =
        |key: &String| key.contains("workload.retries") || key.contains("workload.hedge");
    let overload = (results.axes.iter().any(adds_load)
        && results.points.iter().all(Point::is_steady))
    .then(|| {
        "Retries and hedges can make an overload worse. Test one with `--rate 1x,2x`.".to_owned()
    });
    let linked = grid
        .linked
        .iter()
        .map(|(key, other)| format!("`{key}` varies together with `{other}`."));
    let failed = results.failed_runs();
    let failed = (failed > 0).then(|| {
        style::fail(format!(
            "{failed} of {} runs; see the column `error` of runs.csv",
            results.runs().count()
        ))
    });
    let warnings = crate::analysis::run::warnings(results);
    let warnings = warnings.iter().map(run::describe_warning);
    Facts::new()
        .rows("Warning", warnings.chain(ineffective))
        .rows("Note", linked.chain(overload))
        .rows("Failed", failed)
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
            let slice = &Grid::new(&results).slices[0];
            let text = findings(slice, metric.metric()).to_string();
            assert_eq!(text.contains("never detected"), has_warning, "{text}");
        }
    }
}
