//! Formats the raw results as CSV tables and as a histogram log. `points.csv` is not among them,
//! because it contains conclusions of the analysis. The caller writes it with [`Table`].
//!
//! pandas, polars and `DuckDB` infer the type of a column from its first rows. A column that can
//! hold a fraction therefore has a decimal point in every row.

mod axes;
pub mod cost;
pub mod events;
mod league;
pub mod names;
mod writer;

use std::io::{self, Write};
use std::iter::once;

use sim_core::config::Scenario;
use sim_core::metrics::MetricId;
use sim_core::metrics::columns::tables::{
    BASELINE_KEY, CENSORED_SUFFIX, DOWNTIME_SUFFIXES, PAIRED_KEYS, PAIRED_SUFFIXES, POINT_KEY,
    POINT_SUFFIXES, QUANTILE_KEYS, RUN_KEYS,
};
use sim_core::metrics::columns::{
    DETAIL_KEYS, Feature, KeyColumn, Metric, NODE_COLUMNS, PERIOD_COLUMNS, PartColumn, Percentile,
    SERIES_COLUMNS, SERVER_COLUMNS, SERVER_SERIES_COLUMNS,
};
use sim_core::metrics::run_metrics::{MetricIndex, latency_quantiles};
use sim_core::metrics::run_result::RunResult;
use sim_core::util::histogram::{LoggedInterval, write_interval_log};
use sim_core::util::statistics::Interval;
use sim_core::util::time::{Nanos, seconds};

pub use self::axes::Axes;
use self::names::column_name;
use self::writer::CsvWriter;
use crate::results::Results;
use crate::results::censor::{Censor, can_be_censored};

/// The latency quantiles that `quantiles.csv` lists for each point. They get denser toward the
/// tail, to suit a logarithmic axis.
pub const QUANTILES: &[f64] = &[
    0.001, 0.01, 0.02, 0.05, 0.1, 0.15, 0.2, 0.25, 0.3, 0.35, 0.4, 0.45, 0.5, 0.55, 0.6, 0.65, 0.7,
    0.75, 0.8, 0.85, 0.9, 0.93, 0.95, 0.97, 0.98, 0.99, 0.993, 0.995, 0.997, 0.998, 0.999, 0.9995,
    0.9998, 0.9999,
];

/// The columns with the numbers of servers and load balancers, which appear even if the sweep does
/// not vary them.
pub const SIZE_KEYS: [KeyColumn; 2] = [
    KeyColumn {
        name: "servers",
        meaning: "Number of servers in all groups together, without those that a fault adds.",
    },
    KeyColumn {
        name: "balancers",
        meaning: "Number of load balancers in all zones together.",
    },
];

/// The columns that directly follow the axes in `points.csv` and `runs.csv`, if the file has them.
const LEADING_KEYS: [&str; 3] = ["policy", "replication", "slo"];
/// The metrics that follow [`LEADING_KEYS`] and the metrics of the screen. Their intervals come later, because a
/// data frame shows only its first few columns.
const LEADING_METRICS: [MetricId; 5] = [
    MetricId::LatencyMsP99,
    MetricId::LatencyMsMean,
    MetricId::ErrorRate,
    MetricId::Errors,
    MetricId::DowntimeS,
];

/// A CSV file with one row per part of a run. A part is a server, a load balancer or an interval.
#[derive(Clone, Copy)]
struct PartTable {
    file: &'static str,
    columns: &'static [PartColumn],
    /// Whether each row ends with the names of the server's group and zone ([`SERVER_NAME_KEYS`]).
    has_server_names: bool,
    row_count: fn(&RunResult) -> usize,
}

/// The last columns of `servers.csv`.
pub const SERVER_NAME_KEYS: [KeyColumn; 2] = [
    KeyColumn {
        name: "group_name",
        meaning: "The `name` of the server's group; empty if it has none.",
    },
    KeyColumn {
        name: "zone_name",
        meaning: "Name of the server's zone.",
    },
];

/// The tables that are written only if the runs kept their full results: with `--details`, or if
/// only the policy varies.
const PART_TABLES: [PartTable; 3] = [
    PartTable {
        file: "servers.csv",
        columns: SERVER_COLUMNS,
        has_server_names: true,
        row_count: |run| run.servers.len(),
    },
    PartTable {
        file: "balancers.csv",
        columns: NODE_COLUMNS,
        has_server_names: false,
        row_count: |run| run.nodes.len(),
    },
    PartTable {
        file: "timeseries.csv",
        columns: SERIES_COLUMNS,
        has_server_names: false,
        row_count: |run| run.series.len(),
    },
];

/// The table `server_series.csv`. Only `--details` asks for it, because it can take longer to record and to
/// write than the runs take to simulate.
const SERVER_SERIES_TABLE: PartTable = PartTable {
    file: "server_series.csv",
    columns: SERVER_SERIES_COLUMNS,
    has_server_names: false,
    row_count: |run| run.frames.len() * run.servers.len(),
};

/// The table `periods.csv`, which splits each run into periods at the start of each fault.
const PERIOD_TABLE: PartTable = PartTable {
    file: "periods.csv",
    columns: PERIOD_COLUMNS,
    has_server_names: false,
    row_count: |run| run.periods.len(),
};

/// A function that writes the content of one file.
pub(crate) type WriteFile = Box<dyn Fn(&Results, &mut dyn Write) -> io::Result<()>>;

/// Returns the name of each file that `results` has data for, and the function that writes the
/// file.
pub(crate) fn files(results: &Results) -> Vec<(&'static str, WriteFile)> {
    let mut files: Vec<(_, WriteFile)> = vec![
        ("runs.csv", Box::new(write_runs_csv)),
        ("cost.csv", Box::new(cost::write_csv)),
        ("quantiles.csv", Box::new(write_quantiles_csv)),
        ("latency.hlog", Box::new(write_histogram_log)),
    ];

    if results.points.iter().any(|point| point.baseline.is_some()) {
        files.push(("paired.csv", Box::new(write_paired_csv)));
    }
    if results.kind.is_league() {
        files.extend(league::files());
    }
    if events::are_recorded(results) {
        files.push(("events.csv", Box::new(events::write_csv)));
        files.push((
            PERIOD_TABLE.file,
            Box::new(|results, out| write_parts_csv(results, PERIOD_TABLE, out)),
        ));
    }
    if results.runs().any(|run| run.details.is_some()) {
        let server_series = results.inputs.details.then_some(SERVER_SERIES_TABLE);
        for table in PART_TABLES.into_iter().chain(server_series) {
            files.push((
                table.file,
                Box::new(move |results, out| write_parts_csv(results, table, out)),
            ));
        }
    }

    files
}

/// A CSV table in which each row starts with the number of a point, followed by that point's value
/// for each key that the sweep varies.
pub struct Table<'w> {
    csv: CsvWriter<'w>,
    /// The columns that follow the number of the point, in the order of the file.
    columns: Vec<Source>,
    /// The number of cells that the caller passes for each row.
    cell_count: usize,
}

/// Where the cells of a column come from.
enum Source {
    /// An axis, with one cell per point.
    Axis(Vec<String>),
    /// The cell with this index among those that the caller passes for a row.
    Cell(usize),
}

impl<'w> Table<'w> {
    /// Starts a table by writing its header. `names` are the columns that follow the swept keys.
    fn new(results: &Results, names: &[String], out: &'w mut dyn Write) -> io::Result<Self> {
        Self::start(Axes::of(results), &[], names, out)
    }

    /// Starts a table in which the policy and the main results directly follow the axes. `names`
    /// are all columns but the axes, in the order in which [`Self::write_row`] gets their cells. The
    /// `shown` metrics lead the results.
    ///
    /// # Errors
    /// Fails if writing to `out` fails.
    pub fn with_results_first(
        axes: Axes,
        shown: &[&Metric],
        names: &[String],
        out: &'w mut dyn Write,
    ) -> io::Result<Self> {
        let shown_names: Vec<_> = shown
            .iter()
            .map(|metric| column_name(metric.name))
            .collect();
        let mut leading = LEADING_KEYS.to_vec();
        leading.extend(shown_names.iter().map(String::as_str));
        leading.extend(LEADING_METRICS.map(MetricId::name));
        Self::start(axes, &leading, names, out)
    }

    /// Writes the header: the axes, then those of `names` that are in `leading`, and then the rest.
    fn start(
        axes: Axes,
        leading: &[&str],
        names: &[String],
        out: &'w mut dyn Write,
    ) -> io::Result<Self> {
        let find = |name: &str| names.iter().position(|other| other == name);
        let mut header = vec![POINT_KEY.name.to_owned()];
        let mut columns = Vec::new();

        for axis in axes.columns {
            let name = axis.header();
            // A sweep can vary `seed` or `balancers`, which some tables always have as a column.
            columns.push(match find(&name) {
                Some(index) => Source::Cell(index),
                None => Source::Axis(axis.cells),
            });
            header.push(name);
        }

        let leading_indices = leading.iter().copied().filter_map(find);
        for index in leading_indices.chain(0..names.len()) {
            if !header.contains(&names[index]) {
                header.push(names[index].clone());
                columns.push(Source::Cell(index));
            }
        }

        let mut csv = CsvWriter::new(out);
        csv.write_record(header)?;
        Ok(Self {
            csv,
            columns,
            cell_count: names.len(),
        })
    }

    /// Writes a row for the point with the number `point`. `cells` must have one cell for each of
    /// the names with which the table was started.
    ///
    /// # Errors
    /// Fails if the row cannot be written.
    pub fn write_row(&mut self, point: usize, cells: &[String]) -> io::Result<()> {
        assert_eq!(cells.len(), self.cell_count, "one cell per name");
        let number = point.to_string();
        let ordered = self.columns.iter().map(|source| match source {
            Source::Axis(values) => &values[point],
            Source::Cell(index) => &cells[*index],
        });
        self.csv.write_record(once(&number).chain(ordered))
    }

    /// Writes the rows that are still buffered.
    ///
    /// # Errors
    /// Fails if the rows cannot be written.
    pub fn finish(self) -> io::Result<()> {
        self.csv.finish()
    }
}

/// Returns the column names of a table: first `keys`, and then one column for each metric and
/// suffix.
///
/// A metric whose true value may be worse than the simulated one (see [censored](crate::results::censor))
/// gets one more column, with [`CENSORED_SUFFIX`].
pub fn column_names(
    keys: &[KeyColumn],
    metrics: &[&Metric],
    suffixes: &[KeyColumn],
) -> Vec<String> {
    let mut names: Vec<String> = keys.iter().map(|key| key.name.to_owned()).collect();
    for metric in metrics {
        let censored = can_be_censored(metric.id).then_some(&CENSORED_SUFFIX);
        let is_median = metric.id == MetricId::DowntimeS && suffixes == POINT_SUFFIXES;
        let suffixes = if is_median {
            &DOWNTIME_SUFFIXES
        } else {
            suffixes
        };
        let suffixes = suffixes.iter().chain(censored);
        names.extend(suffixes.map(|suffix| column_name(metric.name) + suffix.name));
    }
    names
}

/// Returns the cells of the columns `servers` and `balancers`.
fn size_cells(scenario: &Scenario) -> Vec<String> {
    vec![
        scenario.configured_count().to_string(),
        scenario.nodes.count.to_string(),
    ]
}

/// Returns the cells of the columns `servers`, `balancers`, `name`, `policy`, `policy_params` and
/// `seed`. `name` is the name of the study, and `label` is the label of the policy.
pub fn identifying_cells(name: &str, scenario: &Scenario, label: &str) -> Vec<String> {
    let mut cells = size_cells(scenario);
    cells.extend([
        name.to_owned(),
        label.to_owned(),
        scenario.policy.params(),
        scenario.seed.to_string(),
    ]);
    cells
}

/// Writes `runs.csv`: one row per run.
fn write_runs_csv(results: &Results, out: &mut dyn Write) -> io::Result<()> {
    let metrics = results.without_unused(results.all_metrics());
    let keys = [&SIZE_KEYS[..], &RUN_KEYS].concat();
    let names = column_names(&keys, &metrics, &POINT_SUFFIXES[..1]);
    let mut table = Table::with_results_first(Axes::of(results), &[], &names, out)?;

    for (number, point) in results.points.iter().enumerate() {
        let point_cells = identifying_cells(&point.study.name, &point.scenario, &point.policy);
        let verdict = point
            .verdict()
            .map_or_else(String::new, |verdict| verdict.to_string());
        let is_unsettled = point.is_unsettled();
        let mut censor = Censor::new(point);

        for run in &point.runs {
            let values = run.outcome.as_ref().ok();
            censor.select_run(values);

            let (status, error, warmup) = match &run.outcome {
                Ok(_) => ("ok", String::new(), seconds_cell(point.scenario.warmup_ns)),
                Err(error) => ("failed", error.clone(), String::new()),
            };
            let mut cells = point_cells.clone();
            // These cells follow the order of `RUN_KEYS`.
            cells.extend([
                run.replication.to_string(),
                status.to_owned(),
                error,
                seconds_cell(point.scenario.duration_ns),
                warmup,
                verdict.clone(),
                is_unsettled.to_string(),
            ]);

            for &metric in &metrics {
                let index = MetricIndex::resolve(&point.scenario, metric.into());
                let value = values.and_then(|values| index?.estimate_of_run(values));
                let mean = value.map(|value| value.mean);
                cells.push(number_cell(mean, metric.is_integer));
                if can_be_censored(metric.id) {
                    let is_censored =
                        value.is_some_and(|value| censor.read(metric, value).is_censored());
                    cells.push(is_censored.to_string());
                }
            }
            table.write_row(number, &cells)?;
        }
    }

    table.finish()
}

/// Writes `quantiles.csv`: the distribution of each point's latency.
fn write_quantiles_csv(results: &Results, out: &mut dyn Write) -> io::Result<()> {
    let mut table = Table::new(results, &column_names(&QUANTILE_KEYS, &[], &[]), out)?;
    for (number, point) in results.points.iter().enumerate() {
        let estimates = latency_quantiles(&point.run_metrics().collect::<Vec<_>>(), QUANTILES);
        let censor = Censor::new(point);
        for (quantile, mut estimate) in QUANTILES.iter().zip(estimates) {
            let metric = MetricId::LatencyMsAt(Percentile::from_quantile(*quantile));
            estimate.shared_error = point.estimate_log_error(*quantile, None);
            estimate.is_lower_bound = censor.read(metric, estimate).is_censored();
            let mut cells = vec![point.policy.clone(), quantile.to_string()];
            cells.extend(estimate_cells(Some(estimate), false));
            cells.push(estimate.is_lower_bound.to_string());
            table.write_row(number, &cells)?;
        }
    }
    table.finish()
}

/// Writes `paired.csv`: one row for each point that the sweep compares with a `baseline` point. The
/// row shows how much each metric differs between the two points.
fn write_paired_csv(results: &Results, out: &mut dyn Write) -> io::Result<()> {
    let metrics = results.without_unused(results.reported_metrics());
    let keys = [&[BASELINE_KEY][..], &PAIRED_KEYS].concat();
    let names = column_names(&keys, &metrics, &PAIRED_SUFFIXES);
    let mut table = Table::new(results, &names, out)?;

    for (number, point) in results.points.iter().enumerate() {
        let Some(other) = point.baseline.filter(|other| *other != number) else {
            continue;
        };
        let baseline = &results.points[other];
        let mut cells = vec![
            other.to_string(),
            point.policy.clone(),
            point.paired_runs(baseline).len().to_string(),
            (point.is_unsettled() || baseline.is_unsettled()).to_string(),
        ];

        for &metric in &metrics {
            let is_censored = [point, baseline].into_iter().any(|point| {
                point
                    .read(metric)
                    .is_some_and(|reading| reading.is_censored())
            });
            let difference = point
                .difference(baseline, metric)
                .filter(|_| !point.counts_unequal_times(baseline, metric));
            let interval = difference.map(|difference| Interval {
                is_lower_bound: is_censored,
                ..difference.interval
            });
            let variance_reduction =
                difference.and_then(|difference| difference.variance_reduction);

            cells.extend(interval_cells(interval));
            cells.push(float_cell(variance_reduction));
            if can_be_censored(metric.id) {
                cells.push(is_censored.to_string());
            }
        }
        table.write_row(number, &cells)?;
    }

    table.finish()
}

/// Writes a table with one row per part of a run, such as a server or a period. Only runs with details
/// have rows, and the columns that the results do not need are left out.
fn write_parts_csv(results: &Results, parts: PartTable, out: &mut dyn Write) -> io::Result<()> {
    let mut runs = Vec::new();
    for (number, point) in results.points.iter().enumerate() {
        runs.extend(point.details().map(|run| (number, point, run)));
    }
    // The rows are too many to store, so each pass lists them again.
    let rows = || {
        runs.iter().flat_map(|&(number, point, run)| {
            (0..(parts.row_count)(run)).map(move |part| (number, point, run, part))
        })
    };

    let mut columns: Vec<&PartColumn> = Vec::new();
    for column in parts.columns {
        let values = rows().map(|(_, point, run, part)| (column.get)(&point.scenario, run, part));
        if results.needs_column(column.feature, values) {
            columns.push(column);
        }
    }

    let name_count = if parts.has_server_names {
        count_server_names(results)
    } else {
        0
    };
    let mut names = column_names(&DETAIL_KEYS, &[], &[]);
    names.extend(columns.iter().map(|column| column.name.to_owned()));
    names.extend(column_names(&SERVER_NAME_KEYS[..name_count], &[], &[]));

    let mut table = Table::new(results, &names, out)?;

    for (number, point, run, part) in rows() {
        let mut cells = vec![point.policy.clone(), run.replication.to_string()];
        for column in &columns {
            let value = (column.get)(&point.scenario, run, part);
            cells.push(number_cell(value, column.is_integer));
        }
        if parts.has_server_names {
            cells.extend_from_slice(&server_names(&point.scenario, run, part)[..name_count]);
        }
        table.write_row(number, &cells)?;
    }

    table.finish()
}

/// Returns how many of [`SERVER_NAME_KEYS`] the results need. The last is the server's zone.
fn count_server_names(results: &Results) -> usize {
    if results.uses(Feature::Zones) {
        SERVER_NAME_KEYS.len()
    } else {
        SERVER_NAME_KEYS.len() - 1
    }
}

/// Returns the names of a server's group and zone. A missing name is empty.
fn server_names(scenario: &Scenario, run: &RunResult, server: usize) -> [String; 2] {
    let mut groups = scenario.groups_by_id();
    let group = groups.find(|(ids, _)| ids.contains(&(server as u32)));
    let zone_column = SERVER_COLUMNS.iter().find(|column| column.name == "zone");
    let zone = zone_column.and_then(|column| (column.get)(scenario, run, server));
    [
        group.and_then(|(_, group)| group.name.clone()),
        zone.map(|zone| scenario.zone_names()[zone as usize].to_owned()),
    ]
    .map(Option::unwrap_or_default)
}

/// Writes the latencies of all runs, in nanoseconds, as an `HdrHistogram` interval log. Each run is
/// one interval with a tag such as `point3-replication0`.
fn write_histogram_log(results: &Results, out: &mut dyn Write) -> io::Result<()> {
    let mut intervals = Vec::new();
    for (number, point) in results.points.iter().enumerate() {
        for run in &point.runs {
            let Ok(metrics) = &run.outcome else { continue };
            intervals.push(LoggedInterval {
                tag: format!("point{number}-replication{}", run.replication),
                time_ns: point.scenario.window(),
                histogram: metrics.latency(),
            });
        }
    }

    let description =
        "[Latency of measured requests in ns, as in runs.csv; the interval's maximum in ms]";
    write_interval_log(description, &intervals, out)
}

/// Returns three cells: the estimate, and the low and high ends of its confidence interval.
fn interval_cells(estimate: Option<Interval>) -> [String; 3] {
    estimate
        .map_or([None; 3], |estimate| {
            [Some(estimate.mean), estimate.low(), estimate.high()]
        })
        .map(float_cell)
}

/// Returns three cells: the estimate, and the low and high ends of its confidence interval. The
/// ends are clamped as in [`possible_ends`].
pub fn estimate_cells(estimate: Option<Interval>, is_share: bool) -> [String; 3] {
    let [low, high] = estimate.map_or([None; 2], |estimate| possible_ends(estimate, is_share));
    [estimate.map(|estimate| estimate.mean), low, high].map(float_cell)
}

/// Returns the low and high ends of a confidence interval, clamped to the values that the metric
/// can take.
///
/// No end is below 0. If `is_share` is set, the metric is a fraction, and no end is above 1 unless
/// the estimate itself is.
pub fn possible_ends(estimate: Interval, is_share: bool) -> [Option<f64>; 2] {
    let max = if is_share {
        estimate.mean.max(1.0)
    } else {
        f64::INFINITY
    };
    [estimate.low(), estimate.high()].map(|end| Some(end?.clamp(0.0, max)))
}

/// Formats a time in seconds.
pub fn seconds_cell(ns: Nanos) -> String {
    float_cell(Some(seconds(ns)))
}

/// Formats a number with a decimal point. `None` gives an empty cell.
pub fn float_cell(value: Option<f64>) -> String {
    number_cell(value, false)
}

/// Formats a number as the shortest text that parses back to the same value. Unless `is_integer` is
/// set, a whole number ends in `.0`. `None`, NaN and infinity give an empty cell.
fn number_cell(value: Option<f64>, is_integer: bool) -> String {
    match value {
        Some(value) if value.fract() == 0.0 && !is_integer => format!("{value:.1}"),
        Some(value) if value.is_finite() => value.to_string(),
        _ => String::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_interval_has_only_possible_values() {
        let estimate = Interval {
            mean: 0.5,
            half_width: Some(1.0),
            shared_error: None,
            is_lower_bound: false,
        };
        assert_eq!(estimate_cells(Some(estimate), true), ["0.5", "0.0", "1.0"]);
        assert_eq!(estimate_cells(Some(estimate), false), ["0.5", "0.0", "1.5"]);
    }
}
