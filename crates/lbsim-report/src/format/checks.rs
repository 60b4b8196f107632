//! Says with which value a point fails a limit.

use lbsim_runner::results::censor::NoResponse;
use lbsim_runner::results::judgment::{Check, Finding, Miss, Span};
use lbsim_runner::results::slo::Limit;
use sim_core::metrics::Metric;
use sim_core::model::slo_limit::SloLimit;
use sim_core::util::time::{MILLISECOND, Nanos, SECOND};

use super::{capitalize, metrics, number};
use crate::analysis::report::{Cell, Row};

const MINUTE: Nanos = 60 * SECOND;

/// Returns a short name for the quantity that `limit` restricts, such as `p99` or `error rate`.
pub fn name_limit(limit: &Limit) -> String {
    match limit.metric() {
        Some(metric)
            if metric.scope.is_none()
                && let Some(rank) = metric.id.latency_percentile() =>
        {
            rank.to_string()
        }
        Some(metric) => metrics::label(metric),
        None => limit.name().to_owned(),
    }
}

/// Formats the value of `metric` with its unit.
pub fn format_value(metric: &Metric, cell: Cell) -> String {
    let value = number::align([metrics::format_cell(metric, Some(cell))]).concat();
    match metrics::unit_of_cell(metric, cell) {
        Some(unit) => format!("{value} {unit}"),
        None => value,
    }
}

/// Returns a sentence with the value of `row` that has decided `check`, which is not met. Returns `None` if the check is
/// unclear, and has no value.
pub fn describe_check(row: &Row, check: &Check) -> Option<String> {
    let Limit::Bound(bound) = &check.limit else {
        let is_missed = check.doubt().is_none();
        return is_missed.then(|| "The queues keep growing.".to_owned());
    };
    let metric = bound.metric;
    let limit = metrics::format_with_unit(metric, bound.bound);
    let name = name_limit(&check.limit);
    let name = if metric.is_count() {
        format!("number of {name}")
    } else {
        name
    };

    let fact = match (check.finding, check.value) {
        (Finding::Missed(Miss::StuckClients), _) => {
            "all clients still wait for a response".to_owned()
        }
        (Finding::Missed(Miss::BeforeIncident), _) => {
            format!("the {name} misses its limit of {limit} before the fault")
        }
        (Finding::Missed(Miss::MostFailed), _)
        | (
            _,
            Some(Cell {
                no_response: Some(NoResponse::MostFailed),
                ..
            }),
        ) => {
            format!("most requests fail, so the {name} meets no limit")
        }
        (_, None) => return None,
        (Finding::Missed(Miss::Downtime { runs, cause }), Some(value)) => {
            let outage = describe_outage(row, runs, cause, value.estimate.mean);
            format!("{outage}. The SLO allows {limit}")
        }
        (Finding::Missed(Miss::LoggedErrors), Some(value)) => format!(
            "{} of the requests have status 500, and the limit on the {name} is {limit}",
            number::percentage(value.estimate.mean)
        ),
        (Finding::Missed(Miss::Cores), Some(value)) => format!(
            "a load balancer needs {} cores, and has {}",
            metrics::format_cell(metric, Some(value)).mean,
            number::exact(bound.bound)
        ),
        (_, Some(value)) if value.no_response.is_some() => {
            let timeout = number::millis(value.estimate.mean);
            format!("the {name} of {timeout} is a timeout, which meets no limit")
        }
        (_, Some(value)) => format!(
            "the {name} is {}, and the limit is {limit}",
            format_value(metric, value)
        ),
    };

    let span = match (check.span, check.finding) {
        (Span::WholeRun | Span::WithoutIncident, _)
        | (_, Finding::Missed(Miss::Downtime { .. })) => String::new(),
        (Span::WorstRun, _) => "in the worst run, ".to_owned(),
        (Span::FirstStage, _) => format!("in runs of {}, ", format_length(row.first_duration_ns)),
        (Span::Afterward, _) if row.scenario.has_lasting_fault() => "at the end, ".to_owned(),
        (Span::Afterward, _) => "after the incident, ".to_owned(),
        (Span::IncludingIncident, _) => "over the whole run, ".to_owned(),
        (Span::Log, _) => "in the log, ".to_owned(),
    };
    Some(capitalize(&format!("{span}{fact}.")))
}

/// Describes the downtime of those `runs` of `row` that miss its limit: `in 1 of 5 runs of 20 minutes, the p99 exceeded
/// 800 ms for 10 s`.
fn describe_outage(row: &Row, runs: usize, cause: Option<SloLimit>, longest_s: f64) -> String {
    let length = format_length(row.scenario.duration_ns);
    let which = match row.runs - row.failed_runs {
        1 => format!("a run of {length}"),
        total => format!("{runs} of {total} runs of {length}"),
    };

    let class = cause.and_then(|limit| row.scenario.kind_names().nth(limit.class()?));
    let of_class = class.map_or_default(|name| format!(" of {name}"));
    let what = match cause.zip(cause.and_then(SloLimit::budget)) {
        Some((SloLimit::Errors { .. }, budget)) => {
            format!(
                "the error rate{of_class} exceeded {}%",
                number::exact(100.0 * budget)
            )
        }
        Some((SloLimit::Percentile { limit_ns, .. }, budget)) => {
            let limit = number::millis(limit_ns as f64 / MILLISECOND as f64);
            format!(
                "the p{}{of_class} exceeded {limit}",
                number::exact(100.0 * (1.0 - budget))
            )
        }
        _ => "too many requests failed or were slow".to_owned(),
    };

    let up_to = if runs > 1 { "up to " } else { "" };
    let longest = metrics::format_downtime(longest_s, false, row.missed_downtime_limit_s());
    format!("in {which}, {what} for {up_to}{longest} s")
}

fn format_length(ns: Nanos) -> String {
    if ns > MINUTE && ns.is_multiple_of(MINUTE) {
        format!("{} minutes", ns / MINUTE)
    } else {
        number::duration(ns)
    }
}
