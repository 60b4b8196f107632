//! Formats the results of one scenario, as `lbsim run` prints them.
//!
//! The text contains no wall-clock times, so identical runs print identical output.

use std::fmt::Write;

use crate::analysis::assertions::Assertion;
use crate::analysis::comparison::{Grid, Reading};
use crate::analysis::events::Period;
use crate::analysis::run::{self, FalseAlarms, ServerShares, Warning};
use lbsim_runner::results::{Point, Results};
use lbsim_trace::SkippedLines;
use sim_core::metrics::MetricId;
use sim_core::metrics::columns::{self, ZoneMetrics};
use sim_core::model::result::RunResult;

use super::conclusion::conclude;
use super::results_table::{ResultsTable, describe_run_lengths, status};
use super::sweep::describe_missed_failures;
use super::{assertions, events, lower_bound, scenario, settings};
use crate::format::facts::Facts;
use crate::format::number::{self, format_rounded_duration, percentage};
use crate::format::table::{Column, Table};
use crate::format::{self, chart, join_with_and, max_width, metrics};

/// Maximum number of zones that get their own rows in the table of metrics.
const MAX_ZONES: usize = 6;

/// The ways in which a request can fail, with the words that follow their count.
const FAILURES: [(MetricId, &str); 7] = [
    (MetricId::Full, "rejected by a full server"),
    (MetricId::Rejected, "rejected by a load balancer"),
    (MetricId::TimedOut, "timed out"),
    (MetricId::Refused, "sent to a server that was down"),
    (MetricId::Lost, "lost in a crash"),
    (MetricId::ErrorResponses, "with an error response"),
    (MetricId::InFlight, "unfinished"),
];

/// Everything that the output of `lbsim run` is made from.
pub struct RunScreen<'a> {
    /// The results of the scenario.
    pub results: &'a Results,
    /// The rows of [`notes`], and any others that explain the results.
    pub notes: Facts,
    /// The results of the `[expect]` table.
    pub assertions: &'a [Assertion],
    /// Whether to show the full setup, all metrics and the latency chart.
    pub is_verbose: bool,
    /// The last rows, which name the files that were written and what to do next.
    pub footer: Facts,
}

impl RunScreen<'_> {
    /// Formats the output: what was simulated, the tables, and the notes.
    ///
    /// If several faults divide the run into periods, their table replaces that of the totals, which
    /// would mix them. `--metric` and `--verbose` show both.
    pub fn render(self) -> String {
        let (results, points) = (self.results, &self.results.points);
        let (scenario, shown) = (&points[0].study, metrics::shown(results));
        let all: Vec<&Point> = points.iter().collect();
        let mut setup = if self.is_verbose {
            scenario::summary(scenario).rows("Rate", scenario::describe_measured_rate(&all))
        } else {
            scenario::overview(scenario, &scenario::common_setup(&all))
        };
        let periods = Period::all(scenario);
        let with_faults: Vec<&Period> = periods.iter().filter(|it| !it.faults.is_empty()).collect();
        // The totals of a single incident do not depend on the time before it.
        let has_periods = with_faults.len() > 1;
        if let [only] = &with_faults[..] {
            setup = setup.rows("Fault", events::describe_faults(only, points));
        }
        let mut text = setup.to_string();
        if has_periods {
            let _ = write!(text, "\n{}", events::render(&periods, points));
        }
        let grid = &Grid::new(results);
        let has_totals = !has_periods || self.is_verbose || !results.extra_metrics.is_empty();
        let (mut legend, mut tail) = (Vec::new(), Facts::new());
        if has_totals {
            for totals in ResultsTable::all(grid, &shown, max_width()) {
                let _ = write!(text, "\n{}", totals.table);
                legend = totals.footnotes;
            }
        } else {
            tail = (tail.rows("Status", per_policy(points, |it| Some(status(it)))))
                .rows("SLO", per_policy(points, describe_slo));
        }
        if self.is_verbose {
            let _ = write!(text, "\n{}", metric_table(results));
            legend.push(lower_bound::LEGEND.to_owned());
        }
        text += format::footnotes(&legend).trim_start();
        if self.is_verbose {
            let latencies: Vec<_> = points
                .iter()
                .map(|point| (point.policy.as_str(), point.latency().to_hdr()))
                .collect();
            let _ = write!(text, "\n{}", chart::latencies(&latencies));
        }
        if has_totals {
            tail = tail.append(errors(points));
        }
        let expectations = self.assertions.iter().map(assertions::describe);
        let tail = tail
            .rows("Result", conclude(grid, shown[0]))
            .append(self.notes)
            .rows("Expected", expectations)
            .append(self.footer);
        format!("{text}\n{tail}")
    }
}

/// Returns one line for each policy that has a description. It names the policy if there are several.
fn per_policy(points: &[Point], describe: fn(&Point) -> Option<String>) -> Vec<String> {
    let mut lines = Vec::new();
    for point in points {
        match describe(point) {
            Some(text) if text.is_empty() => {}
            Some(text) if points.len() > 1 => lines.push(format!("{}: {text}", point.policy)),
            text => lines.extend(text),
        }
    }
    lines
}

fn describe_slo(point: &Point) -> Option<String> {
    (!point.study.slo.is_empty()).then(|| point.judge().verdict.to_string())
}

/// Returns the row that counts the errors of each policy by outcome.
pub fn errors(points: &[Point]) -> Facts {
    Facts::new().rows("Errors", per_policy(points, describe_errors))
}

/// Counts the failed requests of a run by outcome, the most frequent first. Returns `None` if there are
/// none.
pub fn describe_errors(point: &Point) -> Option<String> {
    let mut counts = Vec::from(FAILURES.map(|(id, words)| (point.mean(id).unwrap_or(0.0), words)));
    counts.retain(|(count, _)| *count > 0.0);
    counts.sort_by(|(a, _), (b, _)| b.total_cmp(a));
    let describe = |(count, words): &(f64, &str)| format!("{} {words}", number::count(*count));
    let parts: Vec<String> = counts.iter().map(describe).collect();
    let unit = if point.runs.len() > 1 {
        " (per run)"
    } else {
        ""
    };
    (!parts.is_empty()).then(|| parts.join(", ") + unit)
}

/// Lists the side effects of the policies, and the warnings.
pub fn notes(results: &Results, skipped: &[SkippedLines]) -> Facts {
    let points = &results.points;
    let health = [describe_false_failures, describe_healthy_ejections];
    Facts::new()
        .rows("Shares", per_policy(points, describe_shares))
        .rows("Health", health.map(|it| per_policy(points, it)).concat())
        .rows("Members", per_policy(points, describe_false_suspicions))
        .rows("Sessions", per_policy(points, describe_sticky_sessions))
        .rows("Warning", describe_warnings(results, skipped))
        .append(settings::notes(results, false))
}

fn describe_shares(point: &Point) -> Option<String> {
    let ServerShares { highest, lowest } = ServerShares::for_point(point)?;
    let [highest, lowest] = [highest, lowest].map(percentage);
    Some(format!(
        "the most loaded server gets {highest} of requests, the least loaded {lowest}."
    ))
}

fn describe_healthy_ejections(point: &Point) -> Option<String> {
    let ejections = describe_mean_count(run::healthy_ejections(point)?, "ejection");
    Some(format!("{ejections} of healthy servers per run."))
}

fn describe_false_failures(point: &Point) -> Option<String> {
    let alarms = FalseAlarms::for_point(point);
    (alarms.failures > 0.0).then(|| {
        format!(
            "{} per run. On average, {} of the servers were healthy but marked as down.",
            describe_mean_count(alarms.failures, "false failure"),
            percentage(alarms.failure_share)
        )
    })
}

fn describe_false_suspicions(point: &Point) -> Option<String> {
    let alarms = FalseAlarms::for_point(point);
    (alarms.suspicions > 0.0 || alarms.deaths > 0.0).then(|| {
        format!(
            "{} and {} of live load balancers per run.",
            describe_mean_count(alarms.suspicions, "false suspicion"),
            describe_mean_count(alarms.deaths, "false death")
        )
    })
}

/// Formats a mean count, which may be fractional, with its noun.
fn describe_mean_count(mean: f64, noun: &str) -> String {
    let plural = if (mean - 1.0).abs() < f64::EPSILON {
        ""
    } else {
        "s"
    };
    format!("{} {noun}{plural}", number::count(mean))
}

fn describe_sticky_sessions(point: &Point) -> Option<String> {
    let moves = describe_session_moves(run::sticky_session_moves(point)?)?;
    Some(format!("{moves}. State on the old server is lost."))
}

/// Describes how often a session moved to another server. Returns `None` below
/// [`run::MIN_NOTABLE_CHANGE`].
pub fn describe_session_moves(per_session: f64) -> Option<String> {
    (per_session >= run::MIN_NOTABLE_CHANGE).then(|| {
        if per_session < 1.0 {
            format!(
                "{} of sessions move to another server",
                percentage(per_session)
            )
        } else {
            format!("each session moves to another server {per_session:.1} times on average")
        }
    })
}

/// Describes everything that makes the results less trustworthy.
pub fn describe_warnings(results: &Results, skipped: &[SkippedLines]) -> Vec<String> {
    let mut lines: Vec<String> = run::warnings(results)
        .iter()
        .map(describe_warning)
        .collect();
    lines.extend(describe_run_lengths(
        results.points.iter(),
        &metrics::shown(results),
    ));
    lines.extend(describe_missed_failures(results, &metrics::shown(results)));
    let skipped = skipped.iter().filter(|trace| trace.is_worth_reporting());
    lines.extend(skipped.map(|trace| format!("Trace {trace}")));
    lines
}

/// Says what the warning means, and what to do about it.
pub fn describe_warning(warning: &Warning) -> String {
    match warning {
        Warning::RunEndsEarly {
            required_ns,
            duration_ns,
            is_trace,
        } => format!(
            "The run ends at {}, but {} until {}. Raise `--duration`.",
            number::duration(*duration_ns),
            if *is_trace {
                "the trace lasts"
            } else {
                "the faults and their detection can last"
            },
            format_rounded_duration(*required_ns as f64)
        ),
        Warning::TraceLengthDiffers {
            trace_end_ns,
            length_ns,
        } => format!(
            "`workload.arrivals.trace.length` is {}, but the trace lasts until {}. {}",
            number::duration(*length_ns),
            format_rounded_duration(*trace_end_ns as f64),
            if length_ns < trace_end_ns {
                "That cuts the replay short; remove the key to replay all of it."
            } else {
                "The run ends with the trace."
            }
        ),
        Warning::TraceEndsEarly {
            trace_end_ns,
            duration_ns,
        } => format!(
            "The trace ends at {}, so the run ends there and not at {}. To repeat the trace, set \
             `workload.arrivals.trace.loop=true`.",
            format_rounded_duration(*trace_end_ns as f64),
            number::duration(*duration_ns)
        ),
        Warning::FaultDuringWarmup {
            fault_ns,
            window_start_ns,
        } => format!(
            "The fault at {} ends before the measurement starts at {}. Shorten `warmup`.",
            number::duration(*fault_ns),
            number::duration(*window_start_ns)
        ),
        Warning::WarmupHidesFault {
            fault_ns,
            window_start_ns,
        } => format!(
            "The measurement starts at {}, so it omits requests that the fault at {} meets in flight. \
             Shorten `warmup`, or start the fault later.",
            number::duration(*window_start_ns),
            number::duration(*fault_ns)
        ),
        Warning::NoDowntime => {
            "The limit on the downtime has no effect, because no fault starts or ends during the measurement."
                .to_owned()
        }
        Warning::NoLoadReports { policies } => format!(
            "In a design without load reports, only a load balancer's own requests count for \
             {}. To send the load in responses, set `heartbeat.piggyback=true`.",
            join_with_and(policies)
        ),
        Warning::FormulaWithoutReports { policies } => format!(
            "Servers send no load reports, so in {}, `latency_ms` is 0 and `load` equals `active`. \
             Use `response_ms`, or set `heartbeat.piggyback=true`.",
            join_with_and(policies)
        ),
        Warning::WeightsIgnored { policies } => format!(
            "The servers' weights have no effect on {}. `smooth_weighted_round_robin` uses them.",
            join_with_and(policies)
        ),
        Warning::KeysNotRead { keys, with } => settings::describe_unread(keys, with),
        Warning::NoEjection {
            max_ejected,
            servers,
        } => format!(
            "`outlier_detection.max_ejected={max_ejected}` lets none of {servers} servers be ejected. Raise it."
        ),
        Warning::SubsetHasAllServers { size, servers } => format!(
            "A subset of {size} has all {servers} servers. To make it smaller, see `lbsim list keys subset`."
        ),
        Warning::LimitExceeded { policies, cause } => {
            settings::describe_exceeded_limit(policies, cause)
        }
        Warning::LittlesLawViolated { policy, ratio } => format!(
            "Little's law does not hold for {policy} (little_ratio {ratio:.3}). This is a bug in \
             lbsim; please report it with this scenario."
        ),
    }
}

/// Builds a table with one row per metric that has a value, and one column per policy.
fn metric_table(results: &Results) -> Table {
    type ZoneValue = fn(&ZoneMetrics) -> Option<f64>;
    const ZONE_METRICS: [(MetricId, ZoneValue); 2] = [
        (MetricId::Utilization, |zone| zone.utilization),
        (MetricId::LatencyMsMean, |zone| zone.latency_ms_mean),
    ];
    let points = &results.points;
    let mut selected = results.without_unused(results.all_metrics());
    selected.retain(|metric| points.iter().any(|point| point.mean(*metric).is_some()));
    let zones = points[0].study.zone_names();
    let zone_rows = || {
        let zones = zones.iter().take(MAX_ZONES).enumerate();
        zones.flat_map(|(index, zone)| ZONE_METRICS.map(|(id, get)| (index, zone, id, get)))
    };
    let names = selected
        .iter()
        .map(|metric| metric.name.to_owned())
        .chain(zone_rows().map(|(_, zone, id, _)| format!("{} in {zone}", id.name())));
    let names = Column::text("METRIC", names);
    let column = |point: &Point| {
        let zone_cells = zone_rows().map(|(index, _, id, get)| {
            let value = |run: &RunResult| get(&columns::zones(&point.study, run)[index]);
            let read = |estimate| Reading::from_estimate(point, id.metric(), estimate);
            metrics::format_reading(id.metric(), point.estimate_with(value).map(read))
        });
        let cells = selected.iter().map(|metric| metrics::cell(point, metric));
        Column::numbers(&point.policy, number::align(cells.chain(zone_cells)))
    };
    Table::from_columns(
        [names]
            .into_iter()
            .chain(points.iter().map(column))
            .collect(),
    )
}
