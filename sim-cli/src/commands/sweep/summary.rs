//! The end of a sweep on the terminal, and as JSON.

use std::fmt::Write;
use std::path::Path;

use bench_harness::json::point_json;
use bench_harness::runs::Runs;
use bench_harness::sweep::plan::Plan;
use comfy_table::Table;
use lbsim_analysis::comparison::{POLICY_KEY, RankingMetric, compare, comparison_key};
use lbsim_render::format::{metrics, number, table};
use lbsim_render::text::comparison;
use serde_json::{Map, Value, json};
use sim_core::report::MetricId;
use sim_core::report::{Metric, Point, Results};

use crate::terminal::say;

/// Longest value of an axis in a table [bytes].
const CELL_MAX: usize = 30;
/// Most points shown on the terminal; the others are in the files.
const ROWS_MAX: usize = 48;
/// Most settings whose best policy is named.
const SETTINGS_MAX: usize = 12;
/// Metrics shown unless the sweep file names its own, before those that are about the scenario.
const DEFAULT: [MetricId; 3] = [
    MetricId::LatencyMsP99,
    MetricId::SuccessRate,
    MetricId::LatencyMsMean,
];
/// Widest table where no terminal says how much room there is [characters].
const WIDTH: usize = 120;
const FAILURES_MAX: usize = 5;

pub fn print_failures(plan: &Plan, runs: &Runs) {
    for (point, replication, error) in runs.failures(plan).take(FAILURES_MAX) {
        let point = plan.describe(point);
        say(format_args!(
            "failed: {point}, replication {replication}: {error}"
        ));
    }
    let more = runs.failures(plan).count().saturating_sub(FAILURES_MAX);
    if more > 0 {
        say(format_args!(
            "failed: {more} more; column `error` of runs.csv has them all"
        ));
    }
}

/// The metrics to show: those that the file names, in its order.
fn metrics(results: &Results) -> Vec<&'static Metric> {
    if !results.metrics.is_empty() {
        return results.metrics.clone();
    }
    let about = results
        .points
        .iter()
        .take(1)
        .flat_map(|p| metrics::of_features(&p.scenario));
    DEFAULT.iter().map(|id| id.metric()).chain(about).collect()
}

/// A value of an axis as the table shows it: its number if it is long.
fn cell(plan: &Plan, key: &str, text: &str) -> String {
    let number = plan
        .file
        .keys()
        .find(|axis| axis.key == key)
        .and_then(|axis| {
            axis.texts
                .iter()
                .position(|known| known == text)
                .filter(|_| text.len() > CELL_MAX)
        });
    number.map_or_else(|| text.to_owned(), |number| format!("#{}", number + 1))
}

/// What the numbers in place of long values stand for.
fn legend(plan: &Plan) -> String {
    let long = plan
        .file
        .keys()
        .filter(|axis| axis.key != POLICY_KEY)
        .flat_map(|axis| {
            let texts = (1..)
                .zip(&axis.texts)
                .filter(|(_, text)| text.len() > CELL_MAX);
            texts.map(|(number, text)| format!("{} #{number}: {text}\n", axis.key))
        });
    long.collect::<Vec<_>>().concat()
}

/// A table of the first points, where the files are, and which policy is best.
pub fn text(results: &Results, plan: &Plan, out: &Path) -> String {
    let metrics = metrics(results);
    let narrower = (1..=metrics.len()).rev();
    let narrower = narrower.map(|count| (count, points(results, plan, &metrics[..count])));
    let width = |table: &Table| {
        table
            .lines()
            .map(|line| line.trim_end().chars().count())
            .max()
    };
    let mut fitting = narrower.filter(|(count, table)| {
        let room = table.width().map_or(WIDTH, usize::from);
        *count == 1 || width(table).is_none_or(|width| width <= room)
    });
    let (count, table) = fitting.next().expect("a metric");
    let (total, runs) = (results.points.len(), results.runs().count());
    let mut text = format!(
        "{}: {}, {} of {}, 95 % intervals\n\n{}\n",
        results.name,
        number::counted(total as u64, "point"),
        number::counted(runs as u64, "run"),
        results.points[0].scenario.name,
        table.trim_fmt(),
    );
    text += &legend(plan);
    if total > ROWS_MAX {
        let _ = writeln!(text, "... and {} more in points.csv", total - ROWS_MAX);
    }
    if count < metrics.len() {
        let left_out = metrics[count..]
            .iter()
            .map(|metric| metric.name)
            .collect::<Vec<_>>();
        let _ = writeln!(
            text,
            "no room here, but in points.csv: {}",
            left_out.join(", ")
        );
    }
    let failed = results.failed();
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
        let _ = write!(text, "\n{}", comparison::summary(&best, SETTINGS_MAX));
    }
    let out = out.display();
    text + &format!("\nfiles are in {out}; more on who wins where: lbsim compare {out}\n")
}

fn points(results: &Results, plan: &Plan, metrics: &[&Metric]) -> Table {
    // Axes with more than one value.
    let varied = |axis: &usize| {
        plan.file
            .keys()
            .any(|key| key.key == results.axes[*axis] && key.values.len() > 1)
    };
    let axes: Vec<usize> = (0..results.axes.len()).filter(varied).collect();
    let rows = results.points.iter().take(ROWS_MAX).map(|point| {
        let row = axes
            .iter()
            .map(|axis| cell(plan, &results.axes[*axis], &point.values[*axis]));
        let figures = metrics
            .iter()
            .map(|m| number::if_known(point.estimate(*m), m.unit));
        row.chain([point.policy.clone()])
            .chain(figures)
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

/// One JSON object on a line of its own.
pub fn json(results: &Results, out: &Path) -> String {
    let asked = results.reported();
    let point = |(number, point): (usize, &Point)| {
        let axes = results
            .axes
            .iter()
            .cloned()
            .zip(point.values.iter().cloned().map(Value::from));
        let mut object = point_json(point, &asked);
        object["point"] = number.into();
        object["axes"] = axes.collect::<Map<String, Value>>().into();
        object["policy"] = point.policy.as_str().into();
        object["replications"] = point.runs.len().into();
        object["failed"] = point.failed().into();
        object
    };
    let object = json!({
        "name": results.name, "out": out.display().to_string(),
        "runs": results.runs().count(),
        "failed": results.failed(),
        "points": results.points.iter().enumerate().map(point).collect::<Vec<Value>>(),
    });
    format!("{object}\n")
}

fn remark(point: &Point) -> String {
    let status = point.status();
    let status = if status == "stable" { "" } else { &status };
    match point.failed() as u64 {
        0 => status.to_owned(),
        failed => format!("{} failed {status}", number::counted(failed, "run"))
            .trim()
            .to_owned(),
    }
}
