//! Says why a verdict is unclear, and how to get a clear verdict.

use lbsim_runner::results::judgment::{Check, Distrust, Doubt, Judgment, Overload};
use sim_core::settings::units::format_duration;

use crate::styled::text::{Text, text};

const SHORT_RUNS: &str = "the runs are too short. Set a longer `--duration`";
const SHORT_LOG: &str = "the log is too short to decide it. Replay a longer log";

/// Lists the causes of an unclear `judgment` with their advice, in the order in which the user should address them.
pub(crate) fn list_advice(judgment: &Judgment) -> Vec<Text> {
    let mut doubts: Vec<Doubt> = judgment.checks.iter().filter_map(Check::doubt).collect();
    doubts.sort_unstable();

    let reasons = judgment
        .distrust
        .iter()
        .map(|it| explain(describe_distrust(*it)));
    reasons
        .chain(doubts.into_iter().filter_map(describe_doubt))
        .collect()
}

/// Returns the cause of `doubt` and the advice, as whole sentences. A reason for distrust has its own text.
fn describe_doubt(doubt: Doubt) -> Option<Text> {
    let cause = match doubt {
        Doubt::Distrusted => return None,
        Doubt::Overload => {
            "the servers are overloaded, and a longer run would give worse results. Add servers, \
            or lower `--rate`"
        }
        Doubt::GrowingErrors { can_end: true } => {
            "the fault never ends, so the errors can grow with the length of the run. End the fault when \
            it would be repaired, as with `for=2m`, or limit `error_rate` instead"
        }
        Doubt::GrowingErrors { can_end: false } => {
            "the fault never ends, so the errors can grow with the length of the run. Limit `error_rate` instead"
        }
        Doubt::Unconfirmed { duration_ns } => &format!(
            "the outage may go on or recur. Set `--duration {}`",
            format_duration(duration_ns)
        ),
        Doubt::NotRecovered => {
            "the service has not recovered when the run ends. Compare with `--fault none` to see \
            whether the fault is the cause"
        }
        Doubt::NoResponse => {
            "the latency includes requests without a response. Set `--timeout` above the limit"
        }
        Doubt::NoValue => "no run has a value for a limited metric. Remove that limit",
        Doubt::ShortRuns => SHORT_RUNS,
        Doubt::ShortLog => SHORT_LOG,
        Doubt::Noise { runs, times_ns } => {
            let mut options = format!("--replications {runs}");
            if let Some([length, warmup]) = times_ns.map(|times| times.map(format_duration)) {
                options = format!("{options} --duration {length} --warmup {warmup}");
            }
            return Some(text!("The verdict is unclear. Try `{options}`.", options));
        }
    };
    Some(explain(cause))
}

fn explain(cause: &str) -> Text {
    text!(
        "The verdict is unclear, because {cause}.",
        cause = Text::from_prose(cause)
    )
}

/// Returns the cause and the advice without a final period. Most causes also have a warning with the details.
const fn describe_distrust(distrust: Distrust) -> &'static str {
    match distrust {
        Distrust::QueueInLog => {
            "the logged times include queueing. Set `workload.arrivals.trace.workers` if one server wrote the log, \
             and otherwise `server`"
        }
        Distrust::SeveralBackends => {
            "the log has several backends. Replay each with its own `--trace`"
        }
        Distrust::StreamedResponses => {
            "the logged times end before the responses do. Set `workload.arrivals.trace.service_time`"
        }
        Distrust::ErrorEvents => {
            "the incomplete lines with a 5xx status could be failed requests. If they repeat a logged request or describe \
            an outgoing call, remove them. Otherwise, give all requests the same fields for their status and duration"
        }
        Distrust::TooFewWorkers => {
            "the log contradicts `workload.arrivals.trace.workers`. Raise or remove that key"
        }
        Distrust::AssumedWorkers(_) => {
            "the workers of a server are assumed. State them with `--concurrency`"
        }
        Distrust::UnconfirmedWorkers => {
            "the scenario has more workers per server than the log shows. Correct its `concurrency`, or confirm it \
            with `--concurrency`"
        }
        Distrust::DiffersFromLog(_) => {
            "no replay reproduces the log. Include your current `--policy` and `--balancers`, or describe the \
            servers with `--service-time` and `--concurrency`"
        }
        Distrust::SharedBottleneck(..) => {
            "the requests of one route slow each other down. Replay a log or a load test at this traffic, or \
            state its times with `--service-time`"
        }
        Distrust::Omitted(Overload::Cores) => {
            "a load balancer needs 80% of its cores or more. Raise `--balancers` or `balancers.cpu.cores`"
        }
        Distrust::Omitted(Overload::ListenQueue) => {
            "the listen queue overflows. Raise `max_connections`, or set `max_pending`"
        }
        Distrust::Omitted(Overload::SlowStart) => {
            "lbsim does not ramp up `maxconn`. Start at most half of the servers at a time"
        }
        Distrust::UnusedTarget => {
            "the fault has hit only unused servers. Name its servers, as with `servers=0..1`"
        }
        Distrust::EqualTimeouts => {
            "two equal timeouts can expire in either order. Make `--timeout` 5% shorter or longer"
        }
        Distrust::OverloadedBaseline => {
            "the queues already grow before the fault. Add servers, or lower `--rate`"
        }
        Distrust::AssumedBacklog => {
            "the limits hold only with the assumed backlog. State `servers.N.backlog`"
        }
        Distrust::UnsettledQueues => SHORT_RUNS,
        Distrust::FewRequests { is_log: true } => SHORT_LOG,
        Distrust::FewRequests { is_log: false } => {
            "there are too few requests for a limited percentile. Raise `--replications`"
        }
    }
}
