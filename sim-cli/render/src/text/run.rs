//! Formats the results of one scenario, as `lbsim run` prints them.
//!
//! The text contains no wall-clock times, so identical runs print identical output.

use std::fmt::Write;
use std::iter::once;

use comfy_table::{LineStyle, Table, TableStyle};
use lbsim_analysis::assertions::Assertion;
use lbsim_analysis::comparison::{POLICY_KEY, RankingMetric, compare};
use lbsim_analysis::diagnosis::ScalingLimit;
use lbsim_analysis::run::{self, BadPeriod, GoalResult, Problem, Scaling, ScalingOutcome, Warning};
use lbsim_import::trace::SkippedLines;
use sim_core::config::{Arrivals, TraceConfig};
use sim_core::metrics::columns::{self, ZoneMetrics};
use sim_core::metrics::{METRICS, Metric, MetricId, Point, Results};
use sim_core::model::result::RunResult;
use sim_core::util::statistics::Interval;

use super::{assertions, comparison, diagnosis, limits, scenario, tiers};
use crate::format::{self, chart, metrics, number};

/// Follows a comparison without faults, because the ranking may be different in an outage.
pub const NO_FAULTS_NOTE: &str =
    "all this holds while nothing breaks: `lbsim drill` tries what may\n";
/// Maximum number of zones that get their own rows in the table.
const MAX_ZONES: usize = 6;

/// Selects the rows of the table of metrics.
#[derive(Clone, Copy, Debug)]
pub enum MetricSelection<'a> {
    /// The metrics that are relevant to the scenario.
    Relevant,
    /// All metrics that have a value.
    All,
    /// The metrics that the user named.
    Named(&'a [&'static Metric]),
}

/// Formats the first lines of the output: which policy is best, or how well the only one performs.
pub fn headline(results: &Results, ranking_metric: RankingMetric) -> String {
    let goals = describe_goals(&results.points).unwrap_or_default();
    if let [point] = &results.points[..] {
        let performance = describe_performance(point, ranking_metric.metric);
        return format!("{goals}{}: {performance}\n", point.policy);
    }
    goals
        + &match compare(results, POLICY_KEY, ranking_metric) {
            Ok(comparison) => comparison::summary(&comparison, 1),
            Err(error) => comparison::describe_error(&error),
        }
}

/// Formats everything that follows the headline: findings, the scenario, the table of metrics, the
/// latency chart and the assertions.
pub fn details(
    results: &Results,
    assertions: &[Assertion],
    skipped: &[SkippedLines],
    selection: MetricSelection<'_>,
) -> String {
    let points = &results.points;
    let mut text = describe_findings(results);
    text.extend(compare_with_trace(points));
    text += &describe_warnings(results);
    let _ = write!(text, "\n{}", scenario::summary(&points[0].scenario));
    let _ = writeln!(text, "\n{}", metrics_table(points, selection).trim_fmt());
    text += &tiers::tables(results);
    if results.replications() > 1 {
        text.push_str("± is the half-width of the 95 % confidence interval of the mean.\n");
    }
    if points.iter().any(|point| !point.is_steady()) {
        text.push_str(
            "Values in parentheses are not from a steady state. backlogged: they grow with the \
             duration.\n\
             overloaded: they leave out the requests that were refused.\n",
        );
    }
    text += &limits::describe(results, skipped);
    let latencies: Vec<_> = (points.iter())
        .map(|point| (point.policy.as_str(), point.latency().to_hdr()))
        .collect();
    let _ = write!(text, "\n{}", chart::latencies(&latencies));
    if !assertions.is_empty() {
        text.push_str("\nexpected:\n");
    }
    for assertion in assertions {
        let _ = writeln!(text, "  {}", assertions::describe(assertion));
    }
    text
}

/// Formats the findings, the warnings and the limits that were hit, without any table.
pub fn notes(results: &Results, skipped: &[SkippedLines]) -> String {
    describe_findings(results) + &describe_warnings(results) + &limits::describe(results, skipped)
}

/// Says whether the current policy, which is the first, meets `workload.goals`, and how the others
/// compare. Returns `None` if the scenario has no goals.
fn describe_goals(points: &[Point]) -> Option<String> {
    let (current, others) = points.split_first()?;
    let goal = GoalResult::for_point(current)?;
    let percent = |goal: GoalResult| format!("{:.1} %", 100.0 * goal.on_time_share);
    let (mut meeting, mut missing) = (Vec::new(), Vec::new());
    for other in others {
        if let Some(goal) = GoalResult::for_point(other) {
            let list = if goal.is_met {
                &mut meeting
            } else {
                &mut missing
            };
            list.push(format!("{} ({})", other.policy, percent(goal)));
        }
    }
    let (verb, introduction, listed) = if goal.is_met {
        ("keeps", "it is missed by", missing)
    } else if meeting.is_empty() {
        ("misses", "so do", missing)
    } else {
        ("misses", "it is kept by", meeting)
    };
    let others = if listed.is_empty() {
        String::new()
    } else {
        format!("; {introduction} {}", listed.join(", "))
    };
    Some(format!(
        "{} {verb} the goal: {} of the requests are answered in time{others}\n",
        current.policy,
        percent(goal)
    ))
}

/// Summarizes one policy: `answers 98.2 % of the requests, latency_ms_p99 304 ± 13 ms`.
fn describe_performance(point: &Point, metric: &Metric) -> String {
    let mut text = String::new();
    if let Some(status) = diagnosis::unhealthy_status(point) {
        let _ = write!(text, "{status}; ");
    }
    if let Some(success) = point.estimate(MetricId::SuccessRate) {
        let half_width = success.half_width.filter(|half_width| *half_width > 0.0);
        let percent = number::percent(success.mean, half_width.unwrap_or(1.0 - success.mean));
        let _ = write!(text, "answers {percent} of the requests");
    }
    if let Some(estimate) = point.estimate(metric) {
        // A lower bound is formatted with its unit.
        let unit = if metric.unit == "ms" && !estimate.is_lower_bound {
            " ms"
        } else {
            ""
        };
        let value = number::estimate(&estimate, metric.unit);
        let _ = write!(text, ", {} {value}{unit}", metric.name);
    }
    text
}

/// Describes problems, idle servers, session moves and autoscaling, each for all policies.
fn describe_findings(results: &Results) -> String {
    let points = &results.points;
    let per_policy = |describe: fn(&Point) -> Option<String>| {
        let line = |point: &Point| Some(format!("{}: {}\n", point.policy, describe(point)?));
        points.iter().filter_map(line).collect::<String>()
    };
    per_policy(describe_problem)
        + &describe_idle_servers(points).unwrap_or_default()
        + &per_policy(describe_sticky_sessions)
        + &per_policy(describe_scaling)
}

fn describe_problem(point: &Point) -> Option<String> {
    Some(match Problem::for_point(point)? {
        Problem::InTier(diagnosis) => tiers::describe(&diagnosis),
        Problem::Local {
            worst_period,
            diagnosis,
        } => {
            let when = worst_period.iter().map(describe_period);
            let why = diagnosis.iter().map(diagnosis::describe);
            when.chain(why).collect::<Vec<_>>().join("\n  ")
        }
    })
}

fn describe_period(period: &BadPeriod) -> String {
    let BadPeriod {
        time_ns,
        error_rate,
        p99_ns,
    } = period;
    let [from, to] =
        [time_ns.start, time_ns.end].map(|ns| number::format_rounded_duration(ns as f64));
    let symptom = if *error_rate > 0.0 {
        format!(
            "{} of the requests fail",
            number::percent(*error_rate, *error_rate)
        )
    } else {
        format!("p99 is {}", number::format_rounded_duration(*p99_ns))
    };
    format!("{symptom} from {from} to {to}")
}

fn describe_idle_servers(points: &[Point]) -> Option<String> {
    let count = |point: &Point| {
        Some(format!(
            "{:.0} under {}",
            run::idle_llm_servers(point)?,
            point.policy
        ))
    };
    let counts: Vec<String> = points.iter().filter_map(count).collect();
    (!counts.is_empty()).then(|| {
        format!(
            "servers that get no request, since prompts with the same beginning go to the same \
             one: {}\n",
            counts.join(", ")
        )
    })
}

fn describe_sticky_sessions(point: &Point) -> Option<String> {
    let moves = describe_session_moves(run::sticky_session_moves(point)?)?;
    Some(format!(
        "{moves}; what the old one kept, such as a cart, is lost"
    ))
}

/// Describes how often a session moved to another server. Returns `None` below
/// [`run::MIN_NOTABLE_CHANGE`].
pub fn describe_session_moves(per_session: f64) -> Option<String> {
    (per_session >= run::MIN_NOTABLE_CHANGE).then(|| {
        if per_session < 1.0 {
            let share = number::percent(per_session, per_session);
            format!("{share} of the sessions come to another server")
        } else {
            format!("each session comes to another server {per_session:.1} times on average")
        }
    })
}

fn describe_scaling(point: &Point) -> Option<String> {
    let Scaling {
        peak_servers,
        outcome,
    } = Scaling::for_point(point)?;
    let servers = number::count(peak_servers);
    let text = match outcome {
        ScalingOutcome::Sufficient => format!("sees no shortage: {servers} servers at most"),
        ScalingOutcome::FullZone => format!(
            "adds no servers to a full zone: it knows only the mean of all ({servers} at most)"
        ),
        ScalingOutcome::Shortage { duration_s, limit } => {
            let duration = number::format_rounded_duration(duration_s * 1e9);
            let advice = match limit {
                ScalingLimit::TooSlow => "a lower `target` or a higher `min` leaves more room",
                ScalingLimit::AtMaximum => "all that `max` permits were there",
            };
            format!("is too slow: too few servers for {duration} ({servers} at most; {advice})")
        }
    };
    Some(format!("the autoscaler {text}"))
}

/// Shows the p99 latency recorded in the trace next to the simulated ones. Returns `None` if there
/// is no trace with latencies.
fn compare_with_trace(points: &[Point]) -> Option<String> {
    let Arrivals::Trace(TraceConfig {
        measured_p99_ns, ..
    }) = &points[0].scenario.workload.arrivals
    else {
        return None;
    };
    let measured = number::format_rounded_duration((*measured_p99_ns)? as f64);
    let simulated = points.iter().filter_map(|point| {
        let p99 = number::format_rounded_duration(point.mean(MetricId::LatencyMsP99)? * 1e6);
        Some(format!("{} {p99}", point.policy))
    });
    let simulated = simulated.collect::<Vec<_>>().join(", ");
    Some(format!(
        "p99 of the latency: measured {measured}, without failed requests; simulated {simulated}\n"
    ))
}

fn describe_warnings(results: &Results) -> String {
    let mut text = String::new();
    if results.points[0].is_settled.is_some() {
        text.push_str("note: the warm-up was found by pilot runs\n");
    }
    for warning in run::warnings(results) {
        let _ = writeln!(text, "warning: {}", describe_warning(&warning));
    }
    text
}

fn describe_warning(warning: &Warning) -> String {
    match warning {
        Warning::NoSteadyState { policies } => format!(
            "no steady state for {} in the first half of the run:\n\
             increase `duration`, lower the load, or set `warmup` to a time",
            policies.join(", ")
        ),
        Warning::TargetNotMet { replications } => {
            format!("`[target]` is not met after {replications} replications (`replications_max`)")
        }
        Warning::RestartUnfinished {
            restart_end_ns,
            duration_ns,
        } => format!(
            "the restart takes until {}, and the run ends at {}: set `duration` above that",
            number::duration(*restart_end_ns),
            number::duration(*duration_ns)
        ),
        Warning::FaultDuringWarmup {
            fault_ns,
            window_start_ns,
        } => format!(
            "the fault at {} is over when the measurement starts, at {}: set `warmup` to less",
            number::duration(*fault_ns),
            number::duration(*window_start_ns)
        ),
        Warning::LittlesLawViolated { policy, ratio } => format!(
            "Little's law does not hold for {policy} (little_ratio {ratio:.3}): please report \
             this scenario as an error of lbsim"
        ),
    }
}

/// Builds a table with one column per policy, and rows for the status, the metrics and the zones.
fn metrics_table(points: &[Point], selection: MetricSelection<'_>) -> Table {
    let row = |title: &str, cell: &dyn Fn(&Point) -> String| -> Vec<String> {
        once(title.to_owned())
            .chain(points.iter().map(cell))
            .collect()
    };
    let mut rows = vec![row("verdict", &diagnosis::status)];
    for metric in select_metrics(points, selection) {
        rows.push(row(metric.name, &|point| {
            format_cell(point, metric.id, point.estimate(metric))
        }));
    }
    let zone_names = points[0].scenario.zone_names();
    for (index, name) in zone_names.into_iter().take(MAX_ZONES).enumerate() {
        let zone_row = |id: MetricId, get: fn(&ZoneMetrics) -> Option<f64>| {
            row(&format!("{} in {name}", id.name()), &|point| {
                let value = |run: &RunResult| get(&columns::zones(&point.scenario, run)[index]);
                format_cell(point, id, point.estimate_with(value))
            })
        };
        rows.push(zone_row(MetricId::Utilization, |zone| zone.utilization));
        rows.push(zone_row(MetricId::LatencyMsMean, |zone| {
            zone.latency_ms_mean
        }));
    }
    let mut table = format::table(rows.into_iter(), 1..usize::MAX);
    table.load_style(TableStyle::new().header_separator(LineStyle::none().fill('─').junction('─')));
    table.set_header(row("", &|point| point.policy.clone()));
    table
}

fn select_metrics(points: &[Point], selection: MetricSelection<'_>) -> Vec<&'static Metric> {
    let largest_mean = |metric: &Metric| {
        points
            .iter()
            .filter_map(|point| point.mean(metric))
            .reduce(f64::max)
    };
    match selection {
        MetricSelection::Relevant => metrics::for_run(&points[0].scenario, largest_mean),
        MetricSelection::All => METRICS
            .iter()
            .filter(|metric| largest_mean(metric).is_some())
            .collect(),
        MetricSelection::Named(metrics) => metrics.to_vec(),
    }
}

/// Formats an estimate. A value that needs a steady state and has none is put in parentheses.
fn format_cell(point: &Point, id: MetricId, estimate: Option<Interval>) -> String {
    let unit = id.metric().unit;
    match estimate {
        Some(estimate) if !point.is_steady() && id.needs_steady_state() => {
            let mean = Interval {
                half_width: None,
                ..estimate
            };
            format!("({})", number::estimate(&mean, unit))
        }
        estimate => number::estimate_or_dash(estimate, unit),
    }
}
