//! The one text of each reason for distrust. It serves as its warning, as the cause of a verdict, and as the advice.

use lbsim_runner::results::Point;
use lbsim_runner::results::judgment::{Distrust, Overload, find_equal_timeouts};
use lbsim_runner::results::slo::SloVerdict;
use lbsim_runner::sweep::changes::TRACE;
use lbsim_runner::sweep::{Inputs, Source};
use lbsim_trace::Summary;
use sim_core::config::Scenario;
use sim_core::settings::units::format_duration;
use sim_core::util::format::shell_quote;
use sim_core::util::time::Nanos;

use super::Notes;
use super::doubts::{SHORT_LOG, SHORT_RUNS, describe_doubt, explain};
use super::log_check::describe_difference;
use super::logged_times::{SET_SERVER, SET_WORKERS, describe_slowdown};
use crate::analysis::report::{NoteKind, Report, Row};
use crate::format::checks::describe_check;
use crate::format::join_with_and;
use crate::format::number::{duration, format_rounded_duration, percentage};
use crate::styled::style;
use crate::styled::text::{Text, text};

/// Warns about the reasons to distrust the values of `point`, even if it has no limits.
pub(super) fn warn(notes: &mut Notes, point: &Point, inputs: &Inputs) {
    for distrust in point.list_distrust(&[]) {
        let kind = match distrust {
            Distrust::SeveralBackends => NoteKind::SeveralBackends,
            Distrust::StreamedResponses => NoteKind::StreamedResponses,
            Distrust::TooFewWorkers => NoteKind::TooFewWorkers,
            Distrust::AssumedWorkers(_) => NoteKind::UnknownWorkers,
            Distrust::DiffersFromLog(_) => NoteKind::DiffersFromLog,
            Distrust::Omitted(_) => NoteKind::BalancerOverloaded,
            Distrust::EqualTimeouts => NoteKind::EqualTimeouts,
            Distrust::OverloadedBaseline if !point.scenario.is_at_capacity() => {
                NoteKind::OverloadedBaseline
            }
            // A rule with a wider condition has the same text, or the reason matters only to a verdict.
            _ => continue,
        };
        notes.add(kind, describe(distrust, point, inputs));
    }
}

/// Warns if a limit of `point` holds only with its assumed backlog, or if no run has tried a longer queue. Without a limit,
/// a note would only repeat the row `Events`.
pub(super) fn check_backlog(notes: &mut Notes, point: &Point, row: &Row, report: &Report) {
    let assertions = || {
        report
            .assertions
            .iter()
            .filter(|it| it.policy == row.policy)
    };
    let applies = if point.without_backlog.is_some() {
        let distrust = Distrust::AssumedBacklog;
        row.slo.distrust.contains(&distrust) || assertions().any(|it| it.distrust == Some(distrust))
    } else {
        let passes = row.slo.verdict() == Some(SloVerdict::Met) || assertions().any(|it| it.pass);
        passes && point.has_filled_assumed_backlog()
    };
    if applies {
        notes.add(NoteKind::AssumedBacklog, describe_backlog(point));
    }
}

/// Returns what `distrust` has found in `point`, and what to do about it.
pub(super) fn describe(distrust: Distrust, point: &Point, inputs: &Inputs) -> Text {
    let of_log = |describe: &dyn Fn(&Summary) -> Text| {
        point
            .study
            .trace_summary
            .as_deref()
            .map_or_default(describe)
    };
    match distrust {
        Distrust::QueueInLog => text!(
            "The logged times include queueing, but the log names no servers. Add `{SET_WORKERS}` if one server wrote \
             it, and otherwise `{SET_SERVER}`.",
            SET_WORKERS,
            SET_SERVER
        ),
        Distrust::SeveralBackends => {
            of_log(&|log| describe_backends(log, inputs).unwrap_or_default())
        }
        Distrust::StreamedResponses => of_log(&|log| describe_streams(log).unwrap_or_default()),
        Distrust::ErrorEvents => text!(
            "Some lines of the log mention status 500, and could be failed requests. If they repeat a logged request or \
             describe an outgoing call, remove them. Otherwise, give all requests the same fields for their status and duration."
        ),
        Distrust::TooFewWorkers => of_log(&|log| {
            text!(
                "Trace {file}: with `workload.arrivals.trace.workers={workers}`, {percent}% of the requests would end before \
                 they start, so lbsim subtracts too much queueing. State the number of requests that a server works on at \
                 the same time, in all its processes.",
                file = style::name(&log.file),
                workers = log.fleet.workers.unwrap_or_default(),
                percent = format!("{:.0}", 100.0 * log.fleet.early_share)
            )
        }),
        Distrust::AssumedWorkers(workers) => text!(
            "How many requests can one server process at a time (its threads, or its database pool)? The results depend on \
             that, and lbsim has assumed {workers}. Add `--concurrency N`.",
            workers = workers.count()
        ),
        Distrust::UnconfirmedWorkers => text!(
            "The scenario has more workers per server than the log shows. Correct its `concurrency`, or confirm it with \
             `--concurrency`."
        ),
        Distrust::DiffersFromLog(comparison) => {
            of_log(&|log| describe_difference(&comparison, log))
        }
        Distrust::SharedBottleneck(_) => {
            of_log(&|log| describe_slowdown(point, log).unwrap_or_default())
        }
        Distrust::Omitted(Overload::Cores) => text!(
            "A load balancer needs 80% of its cores or more, so the real latency and errors are higher. Raise \
             `--balancers` or `balancers.cpu.cores`."
        ),
        Distrust::Omitted(Overload::ListenQueue) => text!(
            "More requests wait for `max_connections` than HAProxy's listen queue holds, so the real latency \
             and errors are higher. Raise that limit, or state the length of the queue with `max_pending`."
        ),
        Distrust::Omitted(Overload::SlowStart) => text!(
            "Most servers start together, and HAProxy's `slowstart` also ramps up their `maxconn`, so the real \
             latency and errors are higher. Start at most half of the servers at a time, or remove `slow_start`."
        ),
        Distrust::UnusedTarget(fault) => describe_unused_target(point, fault),
        Distrust::EqualTimeouts => describe_equal_timeouts(&point.scenario),
        Distrust::OverloadedBaseline => text!(
            "With only the faults at 0 s, the queues keep growing, so latencies depend on when the other faults start. \
             Add servers, or lower `--rate`."
        ),
        Distrust::AssumedBacklog => describe_backlog(point),
        Distrust::FewRequests { is_log: true } => explain(SHORT_LOG),
        Distrust::FewRequests { is_log: false } => {
            explain("there are too few requests for a limit. Raise `--replications`")
        }
        Distrust::UnsettledQueues => explain(SHORT_RUNS),
    }
}

/// Says that the fault at `index` has hit only unused servers.
pub(super) fn describe_unused_target(point: &Point, index: usize) -> Text {
    let mut runs = point.run_metrics();
    let is_in_all_runs = runs.all(|run| run.faults_on_unused_servers.contains(&index));
    text!(
        "The fault at {at} tests nothing{which}, because its servers get no requests. To hit \
         servers that are in use, select more or other servers, as with `servers=0..1`.",
        at = point
            .scenario
            .faults
            .get(index)
            .map_or_default(|fault| duration(fault.at_ns)),
        which = if is_in_all_runs { "" } else { " in some runs" }
    )
}

/// Says that the assumed backlog has filled, and what the repetition without it has shown, if there is one.
fn describe_backlog(point: &Point) -> Text {
    let outcome = match &point.without_backlog {
        None => text!("A longer queue can prolong an outage."),
        Some(repeated) => {
            let row = Row::new(repeated, []);
            let cause = row
                .slo
                .find_deciding_check()
                .and_then(|check| match check.doubt() {
                    Some(doubt) => describe_doubt(doubt),
                    None => describe_check(&row, check).map(Text::from),
                });
            let cause = cause.map_or_default(|cause| text!(" {cause}", cause));
            text!("With `backlog=off`, the runs do not pass.{cause}", cause)
        }
    };
    text!(
        "A server's queue has reached its assumed limit. {outcome} State your limit with `--set servers.N.backlog=LENGTH`. \
         It is `off` for Node.js and Go.",
        outcome
    )
}

/// Says that `log` has several backends, and gives the command that keeps the busiest backend.
fn describe_backends(log: &Summary, inputs: &Inputs) -> Option<Text> {
    // The path of a trace starts at the file that names it.
    let has_option = inputs.changes.iter().any(|change| change.option == TRACE);
    let subject = match inputs.source {
        Source::File(_) if !has_option => "In the directory of the scenario, this command",
        _ => "This command",
    };
    let several = log.several_backends.as_ref()?;
    let (busiest, others) = several.backends.split_first()?;
    let other_conditions: Vec<Text> = others
        .iter()
        .map(|backend| style::code(backend.write_condition()))
        .collect();
    Some(text!(
        "Trace {file}: the requests went to {count} backends, but lbsim replays them on one fleet, which can \
             hide an overloaded backend. Replay each backend separately. {subject} keeps the backend with \
             {share} of the logged time:\n  {filter}\n`{condition}` selects a backend by its first line. For \
             another backend, use {others}.",
        file = style::name(&log.file),
        count = several.backends.len(),
        subject,
        share = percentage(busiest.time_share),
        filter = several.write_filter(&log.file),
        condition = busiest.write_condition(),
        others = Text::join_truncated(&other_conditions)
    ))
}

/// Says that the responses in `log` end long after its service times.
fn describe_streams(log: &Summary) -> Option<Text> {
    let responses = log.long_responses.as_ref()?;
    // A name in a log can have control characters, which a terminal would obey.
    let field = responses.field.escape_debug();
    Some(text!(
        "Trace {file}: the responses may be streamed. Envoy's service times end with the response \
         headers, after a mean of {headers}, but the mean DURATION is {whole}. To use DURATION, \
         which also includes waiting in Envoy, add `--set {setting}`.",
        file = style::name(&log.file),
        headers = format_rounded_duration(responses.mean_headers_ns as f64),
        whole = format_rounded_duration(responses.mean_duration_ns as f64),
        setting = shell_quote(&format!("workload.arrivals.trace.service_time={field}"))
    ))
}

/// Says that the client's timeout equals a timeout of the load balancer. The client's timeout always expires first in lbsim.
///
/// The runs do not record what a request was waiting for when it timed out, so the text states the
/// condition under which the timeouts compete.
fn describe_equal_timeouts(scenario: &Scenario) -> Text {
    /// The suggested timeouts differ from the client's by this fraction, which exceeds the usual jitter of
    /// real timers, but changes little else.
    const OFFSET: f64 = 0.05;

    let timeout_ns = scenario.handling.clients.timeout_ns.unwrap_or_default();
    let [equals_connect_timeout, equals_attempt_timeout] = find_equal_timeouts(scenario);
    let mut names = Vec::new();
    if equals_connect_timeout {
        names.push("the connect timeout".to_owned());
    }
    if equals_attempt_timeout {
        names.push("the attempt timeout".to_owned());
    }

    let names = join_with_and(&names);
    let condition = if equals_attempt_timeout {
        "If an attempt takes that long"
    } else {
        "If an attempt takes that long to connect"
    };
    let [shorter, longer] = [1.0 - OFFSET, 1.0 + OFFSET]
        .map(|factor| format_duration((factor * timeout_ns as f64).round() as Nanos));
    text!(
        "The client's timeout equals {names}. {condition}, either can expire first in a real system, \
         which can change the errors widely. To see both cases, use `lbsim sweep` with \
         `--timeout {shorter},{longer}`.",
        names,
        condition,
        shorter,
        longer
    )
}
