//! The table of `lbsim run` and `lbsim sweep`, and the notes below it.

use std::iter::once;

use crate::analysis::comparison::{
    Capacity, CapacityAxis, Dimension, Grid, Reading, best_first, error_rate, exceeds_error_limit,
    find_best_points,
};
use lbsim_runner::results::Point;
use lbsim_runner::slo::SloVerdict;
use sim_core::metrics::stability::Verdict;
use sim_core::metrics::{Metric, MetricId};
use sim_core::settings::units::format_duration;
use sim_core::util::format::unique;

use super::conclusion::{describe_limit, limit_header, needs_limit_column};
use super::{labels, lower_bound};
use crate::format::number::{self, EstimateParts, percentage, pluralize};
use crate::format::table::{Column, Table};
use crate::format::{join_truncated, join_with_and, metrics, style};

/// Marks the best of the policies, variants or designs.
pub const BEST_SYMBOL: &str = "*";
const TOO_SHORT_SYMBOL: &str = "~";
/// Explains the sign before a lower bound.
pub const LOWER_BOUND_LEGEND: &str = "> still growing when the run ends";

/// Explains why a lower latency has no [`BEST_SYMBOL`].
pub const PASSED_OVER_LEGEND: &str = "A latency with clearly more errors is never the best.";

/// Returns whether the runs of a point are too short for their confidence intervals to hold. Queues
/// that grow below capacity may level off in a longer run, but an overload does not.
pub fn is_too_short(point: &Point) -> bool {
    point.verdict() != Some(Verdict::Overloaded) && point.too_short()
}

/// Returns the meaning of [`BEST_SYMBOL`] in a table of `points`.
pub fn describe_best<'p>(mut points: impl Iterator<Item = &'p Point>) -> &'static str {
    if points.any(|point| point.runs.len() > 1) {
        "best, with ties"
    } else {
        "best in a single run"
    }
}

/// Describes a verdict under which the servers do not keep up. Returns `None` for the others.
pub const fn describe_unsteady(verdict: Verdict) -> Option<&'static str> {
    match verdict {
        Verdict::Backlogged => Some("queues keep growing"),
        Verdict::Overloaded => Some("overloaded"),
        Verdict::Stable | Verdict::Failing | Verdict::Refusing => None,
    }
}

/// A grid, formatted.
pub struct ResultsTable {
    /// What the cells show, if the headers do not say it.
    pub title: Option<String>,
    /// The table.
    pub table: Table,
    /// The explanations of its marks and labels.
    pub footnotes: Vec<String>,
    /// Whether it fits its width with all intervals.
    has_room: bool,
}

impl ResultsTable {
    /// Returns whether a grid has one row per point, with room for several metrics.
    pub const fn is_list(grid: &Grid<'_>) -> bool {
        grid.columns.is_none() || grid.rows.is_empty()
    }

    /// Formats the `shown` metrics of all points: as one list, or as one matrix per metric.
    /// Intervals and minor columns are left out if a table would be wider than `width`.
    pub fn all(grid: &Grid<'_>, shown: &[&'static Metric], width: usize) -> Vec<Self> {
        let capacity = Capacity::find(grid, shown[0]);
        let new_builder = || Builder {
            grid,
            capacity: capacity.as_ref(),
            width,
            legend: Vec::new(),
            explained: 0,
        };
        let mut tables = Vec::new();
        if let Some(axis) = &grid.columns
            && !Self::is_list(grid)
        {
            tables = new_builder().matrices(axis, shown);
            // Names are long and few, so they read better as rows than as a table in pieces.
            if axis.is_categorical() && tables.iter().any(|it| !it.has_room) {
                tables.clear();
            }
        }
        if tables.is_empty() {
            let mut list = new_builder().list(shown, true);
            if list.table.width() > width {
                list = new_builder().list(shown, false);
            }
            tables.push(list);
        }
        if let Some(last) = tables.last_mut() {
            last.footnotes.extend(labels::footnotes(grid));
        }
        tables
    }
}

/// Returns the metric that shows the errors beside other metrics. The error rate of a run with an
/// incident would depend on its length.
fn error_metric(grid: &Grid<'_>) -> &'static Metric {
    if grid.points().any(|point| point.incident().is_some()) {
        MetricId::Errors.metric()
    } else {
        MetricId::ErrorRate.metric()
    }
}

/// Returns whether a latency is among the best of its comparison although a lower one is not.
fn is_lower_passed_over(grid: &Grid<'_>, metric: &Metric) -> bool {
    let is_passed_over = |all: &Vec<&Point>| {
        let best = find_best_points(all, metric);
        let highest = best
            .iter()
            .filter_map(|it| it.mean(metric))
            .reduce(f64::max);
        let means = all.iter().filter_map(|it| it.mean(metric));
        means.filter(|mean| Some(*mean) <= highest).count() > best.len()
    };
    metric.id.error_rate_of_latency().is_some() && grid.comparisons().iter().any(is_passed_over)
}

/// Returns the warnings about the length of the runs of `points`.
pub fn describe_run_lengths<'p>(
    points: impl Iterator<Item = &'p Point>,
    shown: &[&Metric],
) -> Vec<String> {
    let points: Vec<&Point> = points.collect();
    [
        describe_short_runs(&points),
        describe_unequal_runs(&points, shown),
    ]
    .into_iter()
    .flatten()
    .collect()
}

/// Says how long the runs should be, if [`is_too_short`] holds for any of `points`.
fn describe_short_runs(points: &[&Point]) -> Option<String> {
    let mut marked = points.to_vec();
    marked.retain(|point| is_too_short(point));
    let is_at_capacity = |point: &&Point| {
        let study = &point.study;
        study.offered_per_s() >= Some(study.capacity_per_s())
    };
    if !marked.is_empty() && marked.iter().all(is_at_capacity) {
        return Some(format!(
            "{TOO_SHORT_SYMBOL} marks a load of 100% of the capacity or more, where latencies depend \
             on the length of the run."
        ));
    }
    let duration_ns = marked
        .iter()
        .filter_map(|point| point.suggested_duration_ns())
        .max()?;
    // The scenario may state a warm-up, which would not grow with the duration.
    let warmup_ns = marked
        .iter()
        .map(|point| point.study.warmup_ns)
        .max()?
        .max(duration_ns / 10);
    let [duration, warmup] = [duration_ns, warmup_ns].map(format_duration);
    let meaning = if marked.iter().any(|point| point.is_steady()) {
        "runs that are too short to trust"
    } else {
        "queues that may or may not level off"
    };
    Some(format!(
        "{TOO_SHORT_SYMBOL} marks {meaning}. Try `--duration {duration} --warmup {warmup}`."
    ))
}

/// Warns if the runs differ in length, and that changes one of the `shown` metrics.
fn describe_unequal_runs(points: &[&Point], shown: &[&Metric]) -> Option<String> {
    let durations_ns = points.iter().map(|point| point.study.duration_ns);
    let [shortest, longest] =
        [durations_ns.clone().min()?, durations_ns.max()?].map(number::duration);
    let depends = |metric: &&&Metric| {
        points
            .iter()
            .any(|it| metrics::depends_on_duration(metric, it))
    };
    let names: Vec<String> = shown
        .iter()
        .filter(depends)
        .map(|it| metrics::label(it))
        .collect();
    (shortest != longest && !names.is_empty()).then(|| {
        format!(
            "The runs last from {shortest} to {longest}, which affects the {}. Set one `--duration`.",
            join_with_and(&names)
        )
    })
}

struct Builder<'a> {
    grid: &'a Grid<'a>,
    /// The question about capacity.
    capacity: Option<&'a Capacity<'a>>,
    /// The width that the table should not exceed.
    width: usize,
    /// The symbols that the cells use, with their meanings.
    legend: Vec<String>,
    /// How many entries of the legend are below earlier tables.
    explained: usize,
}

impl Builder<'_> {
    /// Builds one row per point, and one column per metric. The state during an incident and afterward
    /// has confidence intervals if `has_state_intervals`.
    fn list(mut self, shown: &[&'static Metric], has_state_intervals: bool) -> ResultsTable {
        let grid = self.grid;
        let is_one_scenario = grid.columns.is_none() && grid.has_policy_rows();
        let is_ranking = grid.comparisons().len() == 1;
        let is_incident = metrics::shows_incident(grid.results);
        let points = &if is_ranking && is_incident {
            // Each later metric breaks the ties of those before it.
            shown
                .iter()
                .rfold(grid.points().collect(), |points: Vec<_>, it| {
                    best_first(points, it)
                })
        } else if is_ranking {
            best_first(grid.points(), shown[0])
        } else {
            grid.groups_along(grid.innermost()).concat()
        };
        let has_bound = is_one_scenario && lower_bound::cell(points, shown[0]).is_some();
        let bound = |metric| {
            if has_bound {
                lower_bound::cell(points, metric)
            } else {
                None
            }
        };
        let mut columns = self.label_columns(grid.dimensions(), points, has_bound);
        let label_count = columns.len();
        let cells: Vec<_> = points.iter().copied().map(Some).collect();
        let mut groups = Vec::new();
        for (index, metric) in shown.iter().enumerate() {
            let mut header = metrics::header(metric);
            let state = [
                ("DURING", metrics::DURING),
                ("AFTERWARD", metrics::AFTERWARD),
            ]
            .into_iter()
            .find(|(_, ids)| is_incident && ids.contains(&metric.id));
            if let Some((title, [p99, _])) = state {
                let id = if metric.id == p99 {
                    MetricId::LatencyMsP99
                } else {
                    MetricId::ErrorRate
                };
                header = metrics::header(id.metric());
                if groups.last().is_none_or(|(_, last)| *last != title) {
                    groups.push((columns.len(), title));
                }
            } else if !groups.is_empty() {
                groups.push((columns.len(), "WHOLE RUN"));
            }
            let style = CellStyle {
                metric,
                best: &grid.best(metric),
                has_intervals: has_state_intervals || state.is_none(),
                marks_short_runs: index == 0,
            };
            columns.push(self.column(&header, &style, &cells, bound(metric)));
            if index == 0 && is_ranking && !is_incident {
                columns.extend(difference_column(points, &style));
            }
        }
        let is_new = |metric: &Metric| shown.iter().all(|other| other.name != metric.name);
        for metric in metrics::secondary(points[0]) {
            if is_new(metric) {
                let cells = points.iter().map(|point| metrics::mean_cell(point, metric));
                let column = Column::numbers(metrics::header(metric), cells.chain(bound(metric)));
                columns.push(column.optional());
            }
        }
        let varies_capacity = grid
            .dimensions()
            .any(|it| CapacityAxis::from_key(it.key).is_some());
        if varies_capacity && !is_incident && is_new(MetricId::Utilization.metric()) {
            let cells = points.iter().map(|point| {
                point
                    .mean(MetricId::Utilization)
                    .map_or_else(String::new, percentage)
            });
            columns.push(Column::numbers("UTILIZATION", cells));
        }
        let errors = error_metric(grid);
        if is_new(errors) {
            let style = CellStyle::plain(errors);
            columns.push(self.column(&metrics::header(errors), &style, &cells, None));
        }
        let verdict = |point: &&Point| self.judge(point).map_or_else(String::new, format_verdict);
        columns.extend(text_column("SLO", points.iter().map(verdict)));
        columns.extend(text_column("STATUS", points.iter().map(|it| status(it))));
        let mut with_intervals = shown.iter().chain([&errors]);
        if with_intervals.any(|metric| self.has_intervals(metric)) {
            self.explain("± 95% confidence interval".to_owned());
        }
        let mut table = Table::fitting(columns, self.width).labels(label_count);
        for (column, title) in groups {
            table = table.group(column, title);
        }
        self.finish(table, shown)
    }

    /// Builds one matrix per metric. A latency can be low because requests fail, so the errors are
    /// always shown: in a column while they are within the SLO, and otherwise in a matrix.
    fn matrices(mut self, axis: &Dimension<'_>, shown: &[&Metric]) -> Vec<ResultsTable> {
        let lacks_errors = !shown.iter().any(|it| metrics::counts_errors(it));
        let is_harmed = |point: &Point| match point.incident() {
            Some(_) => error_rate(point) > 0.0,
            None => exceeds_error_limit(point),
        };
        let adds_errors = lacks_errors && self.grid.points().any(is_harmed);
        let mut summary = self.summarize_rows(axis, lacks_errors && !adds_errors);
        let mut tables = Vec::new();
        for metric in shown {
            let style = CellStyle {
                best: &self.grid.best(metric),
                marks_short_runs: tables.is_empty(),
                ..CellStyle::plain(metric)
            };
            tables.push(self.matrix(axis, style, &std::mem::take(&mut summary)));
        }
        if adds_errors {
            tables.push(self.matrix(axis, CellStyle::plain(error_metric(self.grid)), &[]));
        }
        tables
    }

    /// Builds one column per value of `axis`, followed by those of `summary`.
    fn matrix(
        &mut self,
        axis: &Dimension<'_>,
        style: CellStyle<'_>,
        summary: &[Column],
    ) -> ResultsTable {
        let metric = style.metric;
        let grid = self.grid;
        let bounds = lower_bound::by_column(grid, metric);
        let rows: Vec<_> = grid.row_points().collect();
        let names = self.label_columns(grid.rows.iter(), &rows, bounds.is_some());
        let mut build = |has_intervals| {
            let style = CellStyle {
                has_intervals,
                ..style
            };
            let mut columns = names.clone();
            for (index, value) in axis.values.iter().enumerate() {
                let points: Vec<_> = grid.cells.iter().map(|row| row[index]).collect();
                let bound = bounds.as_ref().map(|it| lower_bound::format(it[index]));
                columns.push(self.column(
                    &labels::value(grid, axis, value),
                    &style,
                    &points,
                    bound,
                ));
            }
            columns.extend_from_slice(summary);
            Table::fitting(columns, self.width)
                .labels(names.len())
                .group(names.len(), labels::axis(axis.key, grid))
        };
        let [mut table, without_intervals] = [true, false].map(&mut build);
        let has_room = table.width() <= self.width;
        let mut title = metrics::label_with_unit(metric);
        if !has_room {
            table = without_intervals;
        } else if metric.id == MetricId::DowntimeS {
            title += self.downtime_statistic();
        } else if self.has_intervals(metric) {
            title += " ± 95% confidence interval";
        }
        ResultsTable {
            title: Some(title),
            has_room,
            ..self.finish(table, &[metric])
        }
    }

    /// Builds the columns that say what the cells of a matrix cannot: the errors of each row if
    /// `shows_errors`, and the values of `axis` at which it misses the SLO or has a status.
    fn summarize_rows(&self, axis: &Dimension<'_>, shows_errors: bool) -> Vec<Column> {
        let grid = self.grid;
        let rows = || {
            grid.cells
                .iter()
                .map(|row| row.iter().flatten().copied().collect::<Vec<_>>())
        };
        // Says where in a row `text` holds, unless it does everywhere.
        let locate = |text: &str, row: &[&Point], holds: &dyn Fn(&Point) -> bool| {
            let values: Vec<String> = row
                .iter()
                .filter(|point| holds(point))
                .map(|point| labels::value(grid, axis, axis.value_of(point)))
                .collect();
            if values.len() == row.len() {
                text.to_owned()
            } else {
                format!("{text} at {}", join_truncated(&values))
            }
        };
        let verdict = |row: Vec<&Point>| {
            let mut verdicts = unique(row.iter().filter_map(|point| self.judge(point)));
            if verdicts.len() > 1 {
                verdicts.retain(|verdict| *verdict != SloVerdict::Met);
            }
            let located = verdicts.into_iter().map(|verdict| {
                locate(&format_verdict(verdict), &row, &|it| {
                    self.judge(it) == Some(verdict)
                })
            });
            located.collect::<Vec<_>>().join("; ")
        };
        let statuses = |row: Vec<&Point>| {
            let texts = unique(
                row.iter()
                    .map(|point| status(point))
                    .filter(|it| !it.is_empty()),
            );
            let located = texts
                .iter()
                .map(|text| locate(text, &row, &|it| status(it) == *text));
            located.collect::<Vec<_>>().join("; ")
        };
        let mut columns = Vec::new();
        if shows_errors && grid.points().any(|point| error_rate(point) > 0.0) {
            let highest = |row: Vec<&Point>| row.into_iter().map(error_rate).fold(0.0, f64::max);
            columns.push(Column::numbers(
                "MAX ERROR RATE",
                rows().map(highest).map(percentage),
            ));
        }
        match self.capacity {
            Some(capacity) if needs_limit_column(grid, capacity) => {
                let limits = capacity.limits.iter().map(describe_limit);
                columns.push(Column::text(limit_header(capacity), limits));
            }
            _ => columns.extend(text_column("SLO", rows().map(verdict))),
        }
        columns.extend(text_column("STATUS", rows().map(statuses)));
        columns
    }

    /// Builds the columns that name `points`: one per dimension, and one per key that follows it. A
    /// value is left out while it and those before it are the same as in the row above.
    fn label_columns<'d>(
        &'d self,
        dimensions: impl Iterator<Item = &'d Dimension<'d>>,
        points: &[&Point],
        has_bound: bool,
    ) -> Vec<Column> {
        let grid = self.grid;
        let mut repeats: Vec<bool> = (0..points.len()).map(|row| row > 0).collect();
        let mut columns = Vec::new();
        for dimension in dimensions {
            for (repeats, [above, point]) in repeats[1..].iter_mut().zip(points.array_windows()) {
                *repeats &= dimension.value_of(above) == dimension.value_of(point);
            }
            for shown in once(dimension).chain(grid.followers(dimension)) {
                let names = points.iter().zip(&repeats).map(|(point, repeats)| {
                    if *repeats {
                        String::new()
                    } else {
                        labels::value(grid, shown, shown.value_of(point))
                    }
                });
                let header = if shown.is_policy() {
                    "POLICY"
                } else {
                    labels::axis(shown.key, grid)
                };
                let bound = has_bound.then(|| style::dim(lower_bound::LABEL));
                columns.push(Column::text(header, names.chain(bound)));
            }
        }
        columns
    }

    /// Returns `None` if there is neither a stated SLO nor a question about capacity.
    fn judge(&self, point: &Point) -> Option<SloVerdict> {
        (self.capacity.is_some() || !point.study.slo.is_empty()).then(|| point.judge().verdict)
    }

    /// Names the statistic of the downtime, if there are several runs.
    fn downtime_statistic(&self) -> &'static str {
        if self.grid.points().any(|point| point.runs.len() > 1) {
            ": median (range)"
        } else {
            ""
        }
    }

    fn has_intervals(&self, metric: &Metric) -> bool {
        let mut cells = self.grid.points().map(|point| metrics::cell(point, metric));
        cells.any(|cell| cell.half_width.is_some())
    }

    /// Formats a metric of each point with its marks, followed by `bound`.
    fn column(
        &mut self,
        header: &str,
        style: &CellStyle<'_>,
        points: &[Option<&Point>],
        bound: Option<String>,
    ) -> Column {
        let without_interval = |mean| EstimateParts {
            mean,
            half_width: None,
        };
        let estimates = points.iter().map(|point| match point {
            Some(point) if style.has_intervals => metrics::cell(point, style.metric),
            Some(point) => without_interval(metrics::mean_cell(point, style.metric)),
            None => EstimateParts::default(),
        });
        let estimates = number::align(estimates.chain(bound.map(without_interval)));
        let symbols: Vec<String> = points
            .iter()
            .map(|point| point.map_or_else(String::new, |point| self.symbols(point, style)))
            .collect();
        let Some(width @ 1..) = symbols.iter().map(String::len).max() else {
            return Column::numbers(header, estimates);
        };
        let cells = estimates
            .iter()
            .zip(symbols.into_iter().chain(once(String::new())));
        let cells = cells.map(|(estimate, symbols)| {
            format!("{estimate} {}", style::warn(format!("{symbols:width$}")))
        });
        Column::numbers(format!("{header} {:width$}", ""), cells)
    }

    /// Returns the symbols that follow the value of a point, and adds its marks to the legend.
    fn symbols(&mut self, point: &Point, style: &CellStyle<'_>) -> String {
        let reading = Reading::new(point, style.metric);
        if reading.is_some_and(|it| it.estimate.is_lower_bound && !it.is_timeout) {
            self.explain(LOWER_BOUND_LEGEND.to_owned());
        }
        let mut symbols = String::new();
        if style.is_best(point) {
            symbols += BEST_SYMBOL;
            let meaning = describe_best(self.grid.points());
            self.explain(format!("{BEST_SYMBOL} {meaning}"));
        }
        if style.marks_short_runs && is_too_short(point) {
            symbols += TOO_SHORT_SYMBOL;
        }
        symbols
    }

    fn explain(&mut self, entry: String) {
        if !self.legend.contains(&entry) {
            self.legend.push(entry);
        }
    }

    /// Adds the notes to a table of `shown`. Each symbol is explained below the first table that has it.
    fn finish(&mut self, table: Table, shown: &[&Metric]) -> ResultsTable {
        let mut entries = self.legend[self.explained..].to_vec();
        self.explained = self.legend.len();
        entries.sort();
        let mut footnotes = Vec::from_iter((!entries.is_empty()).then(|| entries.join("   ")));
        if shown.iter().any(|it| it.id == MetricId::DowntimeS) {
            let statistic = if shown.len() > 1 {
                self.downtime_statistic()
            } else {
                ""
            };
            footnotes.push(format!(
                "Downtime is the total time outside the SLO{statistic}"
            ));
        }
        if shown.iter().any(|it| is_lower_passed_over(self.grid, it)) {
            footnotes.push(PASSED_OVER_LEGEND.to_owned());
        }
        ResultsTable {
            title: None,
            table,
            footnotes,
            has_room: true,
        }
    }
}

/// What the cells of a column show.
#[derive(Clone, Copy)]
struct CellStyle<'a> {
    metric: &'a Metric,
    /// The points that get [`BEST_SYMBOL`].
    best: &'a [&'a Point],
    has_intervals: bool,
    marks_short_runs: bool,
}

impl<'a> CellStyle<'a> {
    /// Shows estimates with their intervals, and no marks after them.
    const fn plain(metric: &'a Metric) -> Self {
        Self {
            metric,
            best: &[],
            has_intervals: true,
            marks_short_runs: false,
        }
    }

    fn is_best(&self, point: &Point) -> bool {
        self.best.iter().any(|other| std::ptr::eq(*other, point))
    }
}

/// Formats a verdict on the SLO in its color.
fn format_verdict(verdict: SloVerdict) -> String {
    match verdict {
        SloVerdict::Met => style::pass(verdict),
        _ => style::warn(verdict),
    }
}

/// Returns a left-aligned column, or `None` if all its cells are empty.
fn text_column(header: &str, cells: impl Iterator<Item = String>) -> Option<Column> {
    let cells: Vec<String> = cells.collect();
    let has_text = cells.iter().any(|cell| !cell.is_empty());
    has_text.then(|| Column::text(header, cells))
}

/// Relates each value to that of the first point, which has the lowest. Returns `None` if that is 0 or
/// is not the best.
fn difference_column(points: &[&Point], style: &CellStyle<'_>) -> Option<Column> {
    if !style.is_best(points[0]) {
        return None;
    }
    let exact = |point: &Point| {
        let reading = Reading::new(point, style.metric)?;
        reading.is_final().then_some(reading.estimate.mean)
    };
    let best = exact(points[0]).filter(|best| *best > 0.0)?;
    let cell = |point: &&Point| {
        exact(point).map_or_else(String::new, |mean| {
            number::signed_percent(100.0 * (mean / best - 1.0))
        })
    };
    Some(
        Column::numbers(
            "VS ROW 1",
            once(String::new()).chain(points[1..].iter().map(cell)),
        )
        .optional(),
    )
}

/// Says that the servers of a point do not keep up, and how many of its runs failed. It is otherwise empty.
pub(super) fn status(point: &Point) -> String {
    let is_backlogged = point.incident().is_some() && !point.is_steady();
    let verdict = if is_backlogged {
        Some(Verdict::Backlogged)
    } else {
        point.verdict()
    };
    let verdict = verdict.and_then(describe_unsteady).map(style::warn);
    let failed = point.failed_runs() as u64;
    let failed = (failed > 0).then(|| style::fail(format!("{} failed", pluralize(failed, "run"))));
    verdict
        .into_iter()
        .chain(failed)
        .collect::<Vec<_>>()
        .join(", ")
}
