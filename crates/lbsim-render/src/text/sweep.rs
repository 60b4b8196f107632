//! Describes a sweep and its results, as `lbsim check` and `lbsim sweep` print them.

use std::fmt::Write;
use std::iter::once;
use std::path::Path;

use lbsim_analysis::comparison::{
    Alternative, Comparison, POLICY_KEY, RankingMetric, Setting, compare, comparison_key,
};
use lbsim_runner::results::{Point, Results};
use lbsim_runner::sweep::plan::Plan;
use lbsim_study::KEYS;
use sim_core::metrics::stability::MAX_STABLE_ERROR_RATE;
use sim_core::metrics::{LowerBound, Metric, MetricId};
use sim_core::settings::overrides::split_without_entry_index;
use sim_core::util::format::unique;
use sim_core::util::statistics::ranking::Direction;

use super::comparison::{self, Conclusion};
use super::{lower_bound, ranking, scenario};
use crate::format::facts::Facts;
use crate::format::number::{self, group_digits, percentage, pluralize};
use crate::format::table::{Column, Table};
use crate::format::{self, MAX_WIDTH, join_truncated, join_with_and, metrics, style};

/// An axis value that is longer than this, in bytes, is replaced by a number and a footnote.
const MAX_CELL_BYTES: usize = 30;
/// The maximum number of rows in a table. The CSV files have all of them.
const MAX_ROWS: usize = 48;
/// Policies are described only if there are at most this many.
const MAX_DESCRIBED_POLICIES: usize = 6;
/// The metrics that are shown first if the sweep file names none.
const DEFAULT_METRICS: [MetricId; 3] = [
    MetricId::LatencyMsP99,
    MetricId::ErrorRate,
    MetricId::LatencyMsMean,
];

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

/// Formats the results of a sweep whose files are in the directory `out`: the conclusion, the table,
/// and then what was simulated.
///
/// The table has one row per setting and one column per alternative. If that does not fit, or if
/// `is_verbose` is set, it has one row per point and one column per metric instead.
pub fn screen(results: &Results, out: &Path, html: Option<&Path>, is_verbose: bool) -> String {
    let ranked_on = RankingMetric::first_of(&results.metrics);
    let by = comparison_key(results, None).unwrap_or(POLICY_KEY);
    let comparison = compare(results, by, ranked_on).ok();
    let axes = Axes::new(results);
    let grid = (comparison.as_ref())
        .filter(|_| !is_verbose)
        .and_then(|comparison| grid(results, comparison, &axes));
    let (body, mut footnotes) = grid.unwrap_or_else(|| list(results, &axes));
    footnotes.extend(axes.footnotes());
    let mut conclusion = Facts::new();
    if let Some(comparison) = &comparison {
        let Conclusion { result, caveats } = comparison::conclude(comparison);
        let sentences = describe_effect(comparison, &axes)
            .into_iter()
            .chain([result]);
        conclusion = conclusion.rows("Result", sentences).rows("Note", caveats);
    }
    if let failed @ 1.. = results.failed_runs() {
        let runs = results.runs().count();
        let text = format!("{failed} of {runs} runs; see the column `error` of runs.csv");
        conclusion.push("Failed", style::fail(text));
    }
    let next = format!(
        "`lbsim compare {}` ranks the results in detail.",
        out.display()
    );
    let details = setup(results, &axes)
        .row("Wrote", written_files(results, out, html))
        .rows("Next", comparison.is_some().then_some(next));
    let (policies, footnotes) = (describe_policies(results), format::footnotes(&footnotes));
    let gap = if conclusion.iter().next().is_some() {
        "\n"
    } else {
        ""
    };
    format!("{conclusion}{gap}{body}{footnotes}{policies}\n{details}")
}

/// Says which policy the other key of the sweep affects most, and where that policy is the worst.
fn describe_effect(comparison: &Comparison<'_>, axes: &Axes<'_>) -> Vec<String> {
    if comparison.by != POLICY_KEY {
        return Vec::new();
    }
    let Some(effect) = comparison.largest_effect() else {
        return Vec::new();
    };
    let (key, name, metric) = (effect.key, effect.name, comparison.ranked_on.metric);
    let [best, worst] = [effect.best, effect.worst].map(|(value, mut result)| {
        result.half_width = None;
        let result = metrics::format_with_unit(metric, result);
        format!("{result} at {}", axes.cell(key, value))
    });
    let label = metrics::label(metric);
    let mut sentences = vec![
        format!("{name} is the most sensitive to {key}."),
        format!("Its {label} is {best}, and {worst}."),
    ];
    if !effect.last_at.is_empty() {
        let values = effect.last_at.iter().map(|value| axes.cell(key, value));
        let values = join_with_and(&values.collect::<Vec<_>>());
        sentences.push(format!("At {values}, it is worse than every other policy."));
    }
    sentences
}

/// The keys that have more than one value, including the policy.
struct Axes<'r>(Vec<Axis<'r>>);

struct Axis<'r> {
    key: &'r str,
    /// The value in each point of the results.
    by_point: Vec<&'r str>,
    /// The distinct values, in the order of the points.
    values: Vec<&'r str>,
}

impl<'r> Axes<'r> {
    fn new(results: &'r Results) -> Self {
        let keys = results.axes.iter().map(String::as_str).chain([POLICY_KEY]);
        let axis = |(index, key): (usize, &'r str)| {
            let value = |point: &'r Point| &**point.axis_values.get(index).unwrap_or(&point.policy);
            let by_point: Vec<&str> = results.points.iter().map(value).collect();
            Axis {
                key,
                values: unique(by_point.iter().copied()),
                by_point,
            }
        };
        let axes = keys.enumerate().map(axis);
        Self(axes.filter(|axis| axis.values.len() > 1).collect())
    }

    /// Formats a value for a table. A long value becomes its number, such as `#2`.
    fn cell(&self, key: &str, value: &str) -> String {
        let axis = self.0.iter().find(|axis| axis.key == key);
        let index = axis
            .filter(|_| value.len() > MAX_CELL_BYTES)
            .and_then(|axis| axis.values.iter().position(|other| *other == value));
        index.map_or_else(|| value.to_owned(), |index| format!("#{}", index + 1))
    }

    /// Spells out the values that tables show as numbers.
    fn footnotes(&self) -> impl Iterator<Item = String> {
        self.0.iter().flat_map(|axis| {
            let values = (1..).zip(&axis.values);
            let long = values.filter(|(_, value)| value.len() > MAX_CELL_BYTES);
            long.map(|(number, value)| format!("{} #{number} is {value}", axis.key))
        })
    }
}

/// Describes what was simulated and what was varied.
fn setup(results: &Results, axes: &Axes<'_>) -> Facts {
    let points = &results.points;
    let counts = || points.iter().map(|point| point.runs.len());
    let replications = match (counts().min().unwrap_or(0), counts().max().unwrap_or(0)) {
        (min, max) if min == max => pluralize(max as u64, "replication"),
        (min, max) => format!("{min} to {max} replications"),
    };
    let size = format!(
        "{}: {} x {replications} = {}",
        results.name,
        pluralize(points.len() as u64, "combination"),
        pluralize(results.runs().count() as u64, "simulation run")
    );
    let varied = axes.0.iter().map(|Axis { key, values, .. }| {
        let values = pluralize(values.len() as u64, "value");
        match key_meaning(key).filter(|_| *key != POLICY_KEY) {
            Some(meaning) => format!("{key} ({values}): {meaning}"),
            None => format!("{key} ({values})"),
        }
    });
    let scenarios: Vec<_> = points.iter().map(|point| &point.scenario.model).collect();
    Facts::new()
        .row("Sweep", size)
        .row("Scenario", scenario::common_setup(&scenarios))
        .rows("Servers", scenario::common_groups(&scenarios))
        .rows("Faults", scenario::common_faults(&scenarios))
        .rows("Varied", varied)
}

/// Returns the first sentence of the documentation of a scenario key.
fn key_meaning(key: &str) -> Option<&'static str> {
    let is_index = |part: &str| part.parse::<usize>().is_ok();
    let parts = split_without_entry_index(key)
        .into_iter()
        .map(|part| if is_index(part) { "N" } else { part });
    let path = parts.collect::<Vec<_>>().join(".");
    let documented = KEYS.iter().find(|documented| documented.path == path)?;
    Some(first_sentence(documented.meaning))
}

fn first_sentence(text: &str) -> &str {
    text.split_inclusive(". ").next().unwrap_or(text).trim_end()
}

/// Formats a table of the policies and what they do, after an empty line. Returns an empty string
/// if there are too many.
fn describe_policies(results: &Results) -> String {
    let points = results.points.iter();
    let policies = unique(points.map(|point| [&*point.policy, point.config().description()]));
    if policies.len() > MAX_DESCRIBED_POLICIES {
        return String::new();
    }
    // The description of a real proxy is its name and version.
    let has_proxy = (results.points.iter()).any(|point| point.config().system().is_some());
    let header = if has_proxy {
        "DESCRIPTION"
    } else {
        "HOW A LOAD BALANCER CHOOSES A SERVER"
    };
    format!("\n{}", Table::new(["POLICY", header]).rows(policies))
}

/// Formats the ranking metric with one row per setting and one column per alternative, and returns
/// it with its footnotes. Returns `None` if there is only one setting, or if the table is too wide.
fn grid(
    results: &Results,
    comparison: &Comparison<'_>,
    axes: &Axes<'_>,
) -> Option<(String, Vec<String>)> {
    let RankingMetric { metric, better } = comparison.ranked_on;
    let all = &comparison.settings;
    let settings = &all[..all.len().min(MAX_ROWS)];
    // A comparison leaves out the points that have nothing to be compared with.
    let compared: usize = all.iter().map(|setting| setting.alternatives.len()).sum();
    if all.len() < 2 || compared < results.points.len() {
        return None;
    }
    let keys = all[0].keys.iter().enumerate().map(|(index, (key, _))| {
        let value = |setting: &Setting<'_>| axes.cell(key, &setting.keys[index].1);
        Column::text(ranking::key_header(key), settings.iter().map(value))
    });
    let names = comparison.names_best_first().into_iter();
    let values = names.map(|name| {
        let header = axes.cell(&comparison.by, name);
        Column::numbers(header + "  ", grid_cells(settings, name, metric))
    });
    let mut columns: Vec<Column> = keys.chain(values).collect();
    if Column::total_width(&columns) > MAX_WIDTH {
        return None;
    }
    let bound = |setting| lower_bound::for_setting(setting, &comparison.by, metric);
    let bounds: Vec<_> = settings.iter().map(bound).collect();
    let position = columns.len();
    let bound_note = insert_lower_bounds(&mut columns, position, &bounds, metric);
    let direction = match better {
        Direction::Less => "lower",
        Direction::More => "higher",
    };
    let label = metrics::label_with_unit(metric);
    let title = format!("{label} for each {} ({direction} is better)", comparison.by);
    let mut footnotes = ranking::explain_marks(settings, "*");
    footnotes.extend(ranking::legend(results.points.iter(), &[metric]));
    footnotes.extend(bound_note);
    footnotes.extend(omitted_rows(all.len()));
    let table = Table::from_columns(columns);
    Some((format!("{}\n{table}", style::heading(title)), footnotes))
}

/// Inserts a column with the bound of each row, if there is any and the table has room. Returns the
/// footnote.
fn insert_lower_bounds(
    columns: &mut Vec<Column>,
    position: usize,
    bounds: &[Option<LowerBound>],
    metric: &Metric,
) -> Option<String> {
    let known = bounds.iter().flatten().copied();
    let legend = lower_bound::legend(known.filter(|bound| bound.value_ms(metric).is_some()))?;
    let cells = bounds
        .iter()
        .map(|bound| lower_bound::cell(*bound, metric).mean);
    let column = Column::numbers(lower_bound::LABEL, cells);
    if Column::total_width(columns.iter().chain([&column])) > MAX_WIDTH {
        return None;
    }
    columns.insert(position, column);
    Some(legend)
}

/// Formats the column of one alternative. Errors and failed runs get a line below the value.
fn grid_cells(settings: &[Setting<'_>], name: &str, metric: &Metric) -> Vec<String> {
    let is_named = |alternative: &&Alternative<'_>| alternative.name == name;
    let points = || {
        let alternatives = settings
            .iter()
            .map(|setting| setting.alternatives.iter().find(is_named));
        alternatives.map(|alternative| Some(alternative?.point))
    };
    let estimate = |point: Option<&Point>| point.map(|point| metrics::cell(point, metric));
    let estimates = number::align(points().map(|point| estimate(point).unwrap_or_default()));
    let cell = |((estimate, point), setting): ((String, Option<&Point>), &Setting<'_>)| {
        let mut cell = if setting.leaders().iter().any(is_named) {
            style::pass(estimate + " *")
        } else if setting.uncertain().iter().any(is_named) {
            format!("{estimate} {}", ranking::UNCERTAIN_MARK)
        } else {
            estimate + "  "
        };
        let errors = (point.and_then(|point| point.mean(MetricId::ErrorRate)))
            .filter(|rate| *rate > MAX_STABLE_ERROR_RATE && metric.id != MetricId::ErrorRate)
            .map(|rate| style::warn(format!("{} errors", percentage(rate))));
        for remark in errors
            .into_iter()
            .chain(point.and_then(ranking::failed_runs))
        {
            let _ = write!(cell, "\n{remark}  ");
        }
        cell
    };
    let rows = estimates.into_iter().zip(points()).zip(settings);
    rows.map(cell).collect()
}

/// Formats one row per point, and returns it with its footnotes. Metrics that do not fit continue in
/// another table if the sweep file names them, and are left out otherwise.
fn list(results: &Results, axes: &Axes<'_>) -> (String, Vec<String>) {
    let points = &results.points[..results.points.len().min(MAX_ROWS)];
    let metrics = listed_metrics(results);
    let bounds: Vec<_> = points.iter().map(Point::lower_bound).collect();
    let (mut tables, mut shown, mut bound_footnote) = (Vec::new(), 0, None);
    let mut status = Some(Column::text("STATUS", points.iter().map(ranking::status)));
    while status.is_some() || (shown < metrics.len() && !results.metrics.is_empty()) {
        let keys = axes.0.iter().map(|axis| {
            let values = axis.by_point[..points.len()].iter();
            let cells = values.map(|value| axes.cell(axis.key, value));
            Column::text(ranking::key_header(axis.key), cells)
        });
        let mut columns: Vec<Column> = keys.collect();
        for (index, metric) in metrics[shown..].iter().enumerate() {
            let cells = number::align(points.iter().map(|point| metrics::cell(point, metric)));
            let column = Column::numbers(metrics::header(metric), cells);
            let width = Column::total_width(columns.iter().chain([&column]).chain(&status));
            if index > 0 && width > MAX_WIDTH {
                break;
            }
            columns.push(column);
            if shown == 0 {
                let position = columns.len();
                bound_footnote = insert_lower_bounds(&mut columns, position, &bounds, metric);
            }
            shown += 1;
        }
        columns.extend(status.take());
        tables.push(Table::from_columns(columns).to_string());
    }
    let mut footnotes = ranking::legend(points.iter(), &metrics[..shown]);
    footnotes.extend(bound_footnote);
    footnotes.extend(omitted_rows(results.points.len()));
    if shown < metrics.len() {
        let omitted: Vec<&str> = metrics[shown..].iter().map(|metric| metric.name).collect();
        footnotes.push(format!("points.csv also has {}.", omitted.join(", ")));
    }
    (tables.join("\n"), footnotes)
}

fn omitted_rows(total: usize) -> Option<String> {
    let total_text = group_digits(total as u64);
    (total > MAX_ROWS).then(|| {
        format!("These are the first {MAX_ROWS} of {total_text} rows; points.csv has all.")
    })
}

/// Returns the metrics that the sweep file names and the one that the result is ranked on. If the
/// file names none, returns the defaults followed by those for the features that the scenario uses.
fn listed_metrics(results: &Results) -> Vec<&'static Metric> {
    if !results.metrics.is_empty() {
        let mut named = results.metrics.clone();
        let ranked_on = RankingMetric::first_of(&named).metric;
        if named.iter().all(|metric| metric.name != ranked_on.name) {
            named.push(ranked_on);
        }
        return named;
    }
    let defaults = DEFAULT_METRICS.into_iter().map(MetricId::metric);
    let features = metrics::for_features(&results.points[0].scenario);
    defaults.chain(features).collect()
}

/// Lists the files of a sweep with what they contain.
fn written_files(results: &Results, out: &Path, html: Option<&Path>) -> Table {
    let baselines = results.points.iter().filter_map(|point| point.baseline);
    let baseline_policies = unique(baselines.map(|index| &results.points[index].policy));
    let has_baseline = !baseline_policies.is_empty();
    // A baseline is its own baseline.
    let compares_policies = |(index, point): (usize, &Point)| {
        point.baseline.is_none_or(|baseline| {
            baseline == index || results.points[baseline].policy != point.policy
        })
    };
    let differences = match baseline_policies[..] {
        [policy] if results.points.iter().enumerate().all(compares_policies) => {
            format!("each policy's difference from {policy}")
        }
        _ => "differences from the `baseline` in the sweep file".to_owned(),
    };
    let paired = (out.join("paired.csv"), differences.as_str());
    let files = once((
        out.join("points.csv"),
        "one row per combination: means and intervals",
    ))
    .chain([(out.join("runs.csv"), "one row per run: all metrics")])
    .chain(has_baseline.then_some(paired))
    .chain(html.map(|html| (html.to_owned(), "report with charts")));
    let rows = files.map(|(path, content)| [path.display().to_string(), content.to_owned()]);
    Table::new(["", ""]).rows(rows)
}
