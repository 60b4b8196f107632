//! Formats the results of a finished sweep as a table for the terminal, or as JSON.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::path::Path;

use bench_harness::json::to_line;
use bench_harness::runs::{FailedRun, Runs};
use bench_harness::sweep::plan::Plan;
use comfy_table::Table;
use lbsim_analysis::comparison::{POLICY_KEY, RankingMetric, compare, comparison_key};
use lbsim_render::format::{metrics, number, table};
use lbsim_render::json::point::PointJson;
use lbsim_render::text::comparison;
use lbsim_render::text::diagnosis;
use serde::Serialize;
use sim_core::metrics::MetricId;
use sim_core::metrics::{Metric, Point, Results};

use crate::terminal::print_status;

/// An axis value that is longer than this, in bytes, is replaced by a number and a legend.
const MAX_CELL_BYTES: usize = 30;
/// The maximum number of points in the table. The CSV files have all of them.
const MAX_ROWS: usize = 48;
/// The maximum number of settings for which the best policy is named.
const MAX_SETTINGS: usize = 12;
/// The metrics that are shown first if the sweep file names none.
const DEFAULT_METRICS: [MetricId; 3] = [
    MetricId::LatencyMsP99,
    MetricId::SuccessRate,
    MetricId::LatencyMsMean,
];
/// The maximum width of the table, in characters, if the output is not a terminal.
const DEFAULT_WIDTH: usize = 120;
/// The maximum number of failed runs that are listed.
const MAX_FAILURES: usize = 5;

/// The output of `lbsim sweep --json`.
#[derive(Serialize)]
struct SweepSummary<'a> {
    name: &'a str,
    /// The results directory.
    out: String,
    runs: usize,
    failed: usize,
    points: Vec<SweepPoint<'a>>,
}

/// One point of a [`SweepSummary`].
#[derive(Serialize)]
struct SweepPoint<'a> {
    point: usize,
    /// The value of each axis, by its key.
    axes: BTreeMap<&'a String, &'a String>,
    policy: &'a str,
    replications: usize,
    failed: usize,
    #[serde(flatten)]
    summary: PointJson,
}

/// Prints the errors of the first few failed runs to standard error.
pub fn print_failures(plan: &Plan, runs: &Runs) {
    for FailedRun {
        point,
        replication,
        error,
    } in runs.failures(plan).take(MAX_FAILURES)
    {
        let point = plan.describe(point);
        print_status(format_args!(
            "failed: {point}, replication {replication}: {error}"
        ));
    }
    let more = runs.failures(plan).count().saturating_sub(MAX_FAILURES);
    if more > 0 {
        print_status(format_args!(
            "failed: {more} more; column `error` of runs.csv has them all"
        ));
    }
}

/// Returns the metrics to show: those that the sweep file names, or else the defaults followed by
/// those for the features that the scenario uses.
fn metrics(results: &Results) -> Vec<&'static Metric> {
    if !results.metrics.is_empty() {
        return results.metrics.clone();
    }
    let feature_metrics = results
        .points
        .iter()
        .take(1)
        .flat_map(|p| metrics::for_features(&p.scenario));
    DEFAULT_METRICS
        .iter()
        .map(|id| id.metric())
        .chain(feature_metrics)
        .collect()
}

/// Formats an axis value for the table. A long value becomes its number, such as `#2`.
fn cell(plan: &Plan, key: &str, text: &str) -> String {
    let number = plan
        .file
        .keys()
        .find(|axis| axis.key == key)
        .and_then(|axis| {
            axis.texts
                .iter()
                .position(|value| value == text)
                .filter(|_| text.len() > MAX_CELL_BYTES)
        });
    number.map_or_else(|| text.to_owned(), |number| format!("#{}", number + 1))
}

/// Lists the long axis values that the table shows as numbers.
fn legend(plan: &Plan) -> String {
    let long = plan
        .file
        .keys()
        .filter(|axis| axis.key != POLICY_KEY)
        .flat_map(|axis| {
            let texts = (1..)
                .zip(&axis.texts)
                .filter(|(_, text)| text.len() > MAX_CELL_BYTES);
            texts.map(|(number, text)| format!("{} #{number}: {text}\n", axis.key))
        });
    long.collect::<Vec<_>>().concat()
}

/// Formats the summary: a table of the first points, the best policy, and the results directory.
pub fn text(results: &Results, plan: &Plan, out: &Path) -> String {
    let metrics = metrics(results);
    // Drop metrics from the right until the table fits.
    let candidates = (1..=metrics.len()).rev();
    let candidates =
        candidates.map(|count| (count, points_table(results, plan, &metrics[..count])));
    let width = |table: &Table| {
        table
            .lines()
            .map(|line| line.trim_end().chars().count())
            .max()
    };
    let mut fitting = candidates.filter(|(count, table)| {
        let max_width = table.width().map_or(DEFAULT_WIDTH, usize::from);
        *count == 1 || width(table).is_none_or(|width| width <= max_width)
    });
    let (count, table) = fitting.next().expect("a metric");
    let (total, runs) = (results.points.len(), results.runs().count());
    let mut text = format!(
        "{}: {}, {} of {}, 95 % intervals\n\n{}\n",
        results.name,
        number::pluralize(total as u64, "point"),
        number::pluralize(runs as u64, "run"),
        results.points[0].scenario.name,
        table.trim_fmt(),
    );
    text += &legend(plan);
    if total > MAX_ROWS {
        let _ = writeln!(text, "... and {} more in points.csv", total - MAX_ROWS);
    }
    if count < metrics.len() {
        let omitted = metrics[count..]
            .iter()
            .map(|metric| metric.name)
            .collect::<Vec<_>>();
        let _ = writeln!(
            text,
            "no room here, but in points.csv: {}",
            omitted.join(", ")
        );
    }
    let failed = results.failed_runs();
    if failed > 0 {
        let _ = writeln!(
            text,
            "\n{failed} of {runs} runs failed: column `error` of runs.csv says why"
        );
    }
    let by = comparison_key(results, None).unwrap_or(POLICY_KEY);
    if let Ok(best) = compare(
        results,
        by,
        RankingMetric::for_results(results, &results.metrics),
    ) {
        let _ = write!(text, "\n{}", comparison::summary(&best, MAX_SETTINGS));
    }
    let out = out.display();
    text + &format!("\nfiles are in {out}; more on who wins where: lbsim compare {out}\n")
}

/// Builds the table of the first points.
fn points_table(results: &Results, plan: &Plan, metrics: &[&Metric]) -> Table {
    // Only axes with more than one value get a column.
    let varied = |axis: &usize| {
        plan.file
            .keys()
            .any(|key| key.key == results.axes[*axis] && key.values.len() > 1)
    };
    let axes: Vec<usize> = (0..results.axes.len()).filter(varied).collect();
    let rows = results.points.iter().take(MAX_ROWS).map(|point| {
        let row = axes
            .iter()
            .map(|axis| cell(plan, &results.axes[*axis], &point.axis_values[*axis]));
        let estimates = metrics
            .iter()
            .map(|m| number::estimate_or_dash(point.estimate(*m), m.unit));
        row.chain([point.policy.clone()])
            .chain(estimates)
            .chain([remark(point)])
    });
    let mut table = table(rows, axes.len() + 1..axes.len() + 1 + metrics.len());
    let header = axes
        .iter()
        .map(|axis| results.axes[*axis].as_str())
        .chain([POLICY_KEY]);
    table.set_header(
        header
            .chain(metrics.iter().map(|metric| metric.name))
            .chain([""]),
    );
    table
}

/// Formats the results as one line of JSON.
pub fn json(results: &Results, out: &Path) -> String {
    let metrics = results.reported_metrics();
    let points = results
        .points
        .iter()
        .enumerate()
        .map(|(index, point)| SweepPoint {
            point: index,
            axes: results.axes.iter().zip(&point.axis_values).collect(),
            policy: &point.policy,
            replications: point.runs.len(),
            failed: point.failed_runs(),
            summary: PointJson::new(point, &metrics),
        });
    to_line(&SweepSummary {
        name: &results.name,
        out: out.display().to_string(),
        runs: results.runs().count(),
        failed: results.failed_runs(),
        points: points.collect(),
    })
}

/// Returns the last cell of a row: the number of failed runs, and the status unless it is stable.
fn remark(point: &Point) -> String {
    let status = diagnosis::unhealthy_status(point).unwrap_or_default();
    match point.failed_runs() as u64 {
        0 => status,
        failed => format!("{} failed {status}", number::pluralize(failed, "run"))
            .trim()
            .to_owned(),
    }
}
