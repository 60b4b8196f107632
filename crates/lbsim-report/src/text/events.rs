//! Formats the table of a scenario with faults: the results of each period between them.

use crate::analysis::comparison::Reading;
use crate::analysis::events::{FaultEvent, Period, PeriodSummary};
use lbsim_runner::results::Point;
use sim_core::config::Scenario;
use sim_core::metrics::MetricId;
use sim_core::util::format::unique;
use sim_core::util::time::Nanos;

use super::results_table::{BEST_SYMBOL, PASSED_OVER_LEGEND, describe_best};
use crate::format::number::{self, EstimateParts, percentage};
use crate::format::table::{Column, Table};
use crate::format::{self, metrics};

/// Formats the `periods` of one scenario, whose policies are `points`, with a legend.
///
/// The policies are columns if that fits and they notice each fault at the same time. Otherwise each
/// has a row in each period.
pub fn render(periods: &[Period], points: &[Point]) -> String {
    let summaries: Vec<_> = periods.iter().map(|it| it.summarize(points)).collect();
    let is_noticed_together =
        |period| unique(points.iter().map(|it| noticed(period, it))).len() == 1;
    let mut table = with_policy_columns(periods, points, &summaries);
    if points.len() > 1 && !(periods.iter().all(is_noticed_together) && table.fits_unwrapped()) {
        table = with_policy_rows(periods, points, &summaries);
    }
    let mut symbols = Vec::new();
    if summaries
        .iter()
        .flatten()
        .any(|it| it.has_best_errors || it.has_best_p99)
    {
        symbols.push(format!("{BEST_SYMBOL} {}", describe_best(points.iter())));
    }
    if points[0].runs.len() > 1 {
        symbols.push("± 95% confidence interval".to_owned());
    }
    symbols.push("P99 in ms".to_owned());
    let mut legend = vec![symbols.join("   ")];
    if summaries.iter().any(|it| is_lowest_p99_passed_over(it)) {
        legend.push(PASSED_OVER_LEGEND.to_owned());
    }
    if summaries.iter().flatten().any(|it| it.downtime.is_some()) {
        legend.push("DOWN: the downtime in s, which is the time outside the SLO".to_owned());
    }
    legend.push(
        "NOTICED: the time until all load balancers had marked the machines as up or down"
            .to_owned(),
    );
    format!("{table}{}", format::footnotes(&legend).trim_start())
}

/// Returns whether some p99 of a period is marked as the best although an unmarked one is lower.
fn is_lowest_p99_passed_over(summaries: &[PeriodSummary]) -> bool {
    let lowest_ms = |is_best: bool| {
        let policies = summaries.iter().filter(|it| it.has_best_p99 == is_best);
        let values = policies.filter_map(|it| Some(it.p99_ms?.estimate.mean));
        values.reduce(f64::min)
    };
    matches!((lowest_ms(false), lowest_ms(true)), (Some(other), Some(best)) if other < best)
}

/// Describes each fault of a period on one line, with the time until the load balancers noticed it.
pub fn describe_faults(period: &Period, points: &[Point]) -> Vec<String> {
    let scenario = &points[0].study;
    let mut lines = Vec::new();
    for fault in &period.faults {
        let text = describe_fault(scenario, period, fault, scenario.window().start);
        let times: Vec<_> = points.iter().map(|it| fault.known_to_all_s(it)).collect();
        if times.iter().all(|it| time(*it) == time(times[0])) {
            lines.push(
                text + &describe_notice(times[0]).map_or(String::new(), |it| format!("; {it}")),
            );
            continue;
        }
        lines.push(text);
        for (point, seconds) in points.iter().zip(times) {
            lines.extend(describe_notice(seconds).map(|it| format!("  {}: {it}", point.policy)));
        }
    }
    lines
}

/// Describes each fault on one line, if all `points` have the same faults. The start of the first is
/// omitted if it differs, as its default can.
pub fn describe_common_faults(points: &[Point]) -> Vec<String> {
    let describe = |point: &Point, omits_start: bool| {
        let mut periods = Period::all(&point.study);
        periods.retain(|period| !period.faults.is_empty());
        let shown_start_ns = match periods.first() {
            Some(first) if omits_start => first.time_ns.start,
            _ => point.study.window().start,
        };
        let mut lines = Vec::new();
        for period in periods {
            let starts = period.faults.iter().filter(|it| !it.event.is_end);
            lines
                .extend(starts.map(|it| describe_fault(&point.study, &period, it, shown_start_ns)));
        }
        lines
    };
    for omits_start in [false, true] {
        let first = describe(&points[0], omits_start);
        if points
            .iter()
            .all(|point| describe(point, omits_start) == first)
        {
            return first;
        }
    }
    Vec::new()
}

fn describe_notice(seconds: Option<f64>) -> Option<String> {
    Some(match seconds? {
        f64::INFINITY => "never noticed by all load balancers".to_owned(),
        _ => format!("noticed after {}", time(seconds)),
    })
}

/// Describes a fault with its length, and with its start unless that is `shown_start_ns`.
fn describe_fault(
    scenario: &Scenario,
    period: &Period,
    start: &FaultEvent,
    shown_start_ns: Nanos,
) -> String {
    let mut text = start.event.describe(scenario);
    let fault = &scenario.faults[start.event.fault];
    if start.event.is_end {
        return format!("{text} at {} s", rounded_seconds(start.event.at_ns));
    }
    if start.event.at_ns != shown_start_ns {
        text = format!("{text} at {} s", rounded_seconds(fault.at_ns));
    }
    match fault.for_ns {
        Some(ns) if start.event.at_ns.saturating_add(ns) != period.time_ns.end => {
            format!("{text} for {} s", rounded_seconds(ns))
        }
        _ => text,
    }
}

/// Converts a time to seconds, rounded to milliseconds.
fn rounded_seconds(ns: Nanos) -> f64 {
    (ns as f64 / 1e6).round() / 1e3
}

/// Returns the cells that name a period.
fn label(period: &Period, scenario: &Scenario) -> [String; 2] {
    let faults = period.faults.iter();
    let mut lines: Vec<_> = faults
        .map(|it| describe_fault(scenario, period, it, period.time_ns.start))
        .collect();
    if lines.is_empty() {
        lines.push("none yet".to_owned());
    }
    let [start, end] = [period.time_ns.start, period.time_ns.end].map(rounded_seconds);
    [format!("{start}-{end} s"), lines.join("\n")]
}

/// Returns the time until the load balancers had noticed the last of the faults of a period.
fn noticed(period: &Period, point: &Point) -> String {
    let times = period.faults.iter();
    time(
        times
            .filter_map(|it| it.known_to_all_s(point))
            .reduce(f64::max),
    )
}

fn time(seconds: Option<f64>) -> String {
    match seconds {
        None => "-".to_owned(),
        Some(f64::INFINITY) => "never".to_owned(),
        Some(seconds @ ..0.1) => format!("{:.0} ms", (seconds * 1e3).ceil()),
        Some(seconds) => format!("{seconds:.1} s"),
    }
}

/// Builds the columns of the results. A row without a summary stays empty.
fn result_columns(rows: &[Option<&PeriodSummary>]) -> [Column; 3] {
    let column =
        |header: &str, id: MetricId, get: fn(&PeriodSummary) -> (Option<Reading>, bool)| {
            let to_cell = |row: Option<&PeriodSummary>| match row.map(get) {
                None => EstimateParts::default(),
                Some((reading, is_best)) => {
                    let mut parts = metrics::format_reading(id.metric(), reading);
                    // In front, the mark needs no room in a column of short numbers.
                    parts
                        .mean
                        .insert_str(0, if is_best { BEST_SYMBOL } else { "" });
                    parts
                }
            };
            Column::numbers(header, number::align(rows.iter().copied().map(to_cell)))
        };
    // The error rate of an incident would depend on the length of its period.
    let has_downtime = rows.iter().flatten().any(|it| it.downtime.is_some());
    let downtime_or_rate =
        |row: Option<&PeriodSummary>| match row.map(|it| (it.downtime, it.error_rate)) {
            None => String::new(),
            Some((Some(downtime), _)) => {
                metrics::format_estimate(MetricId::DowntimeS.metric(), downtime.median()).mean
            }
            Some((None, _)) if has_downtime => "-".to_owned(),
            Some((None, error_rate)) => percentage(error_rate),
        };
    [
        column("ERRORS", MetricId::Errors, |it| {
            (it.errors, it.has_best_errors)
        }),
        Column::numbers(
            if has_downtime { "DOWN" } else { "RATE" },
            rows.iter().copied().map(downtime_or_rate),
        ),
        column("P99", MetricId::LatencyMsP99, |it| {
            (it.p99_ms, it.has_best_p99)
        }),
    ]
}

/// Builds the columns that precede the results, from the period, the fault and the time of each row.
fn label_columns(rows: &[[String; 3]]) -> Vec<Column> {
    let cells = |column: usize| rows.iter().map(move |row| &row[column]);
    vec![
        Column::numbers("PERIOD", cells(0)),
        Column::text("FAULT AT ITS START", cells(1)),
        Column::numbers("NOTICED", cells(2)),
    ]
}

/// Builds a table with one row per period. `summaries` are by period and policy.
fn with_policy_columns(
    periods: &[Period],
    points: &[Point],
    summaries: &[Vec<PeriodSummary>],
) -> Table {
    let to_row = |period| {
        let [time, faults] = label(period, &points[0].study);
        [time, faults, noticed(period, &points[0])]
    };
    let mut columns = label_columns(&periods.iter().map(to_row).collect::<Vec<_>>());
    let mut starts = Vec::new();
    for policy in 0..points.len() {
        starts.push(columns.len());
        let rows: Vec<_> = summaries.iter().map(|it| it.get(policy)).collect();
        columns.extend(result_columns(&rows));
    }
    let groups = starts.into_iter().zip(points);
    groups.fold(Table::from_columns(columns), |table, (start, point)| {
        table.group(start, &point.policy)
    })
}

/// Builds a table in which each policy has a row below each period.
fn with_policy_rows(
    periods: &[Period],
    points: &[Point],
    summaries: &[Vec<PeriodSummary>],
) -> Table {
    let (mut labels, mut rows) = (Vec::new(), Vec::new());
    for (period, summaries) in periods.iter().zip(summaries) {
        let [time, faults] = label(period, &points[0].study);
        labels.push([time, faults, String::new()]);
        rows.push(None);
        for (point, summary) in points.iter().zip(summaries) {
            let policy = format!("  {}", point.policy);
            labels.push([String::new(), policy, noticed(period, point)]);
            rows.push(Some(summary));
        }
    }
    let mut columns = label_columns(&labels);
    columns.extend(result_columns(&rows));
    Table::from_columns(columns)
}
