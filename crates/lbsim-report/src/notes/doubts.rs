//! Says why a verdict is unclear, and how to get a clear verdict.

use lbsim_runner::results::Point;
use lbsim_runner::results::judgment::{Check, Doubt, Judgment};
use lbsim_runner::results::slo::SloVerdict;
use lbsim_runner::sweep::Inputs;
use sim_core::settings::units::format_duration;

use super::distrust;
use crate::analysis::report::Row;
use crate::format::checks::describe_check;
use crate::styled::text::{Text, text};

pub(super) const SHORT_RUNS: &str = "the runs are too short. Set a longer `--duration`";
pub(super) const SHORT_LOG: &str = "the log is too short to decide it. Replay a longer log";

/// Lists what to do about each reason for distrust in the `judgment` of `point`, and about its first doubt. The list is empty
/// unless the verdict is unclear.
pub(super) fn list_advice(point: &Point, judgment: &Judgment, inputs: &Inputs) -> Vec<Text> {
    if judgment.verdict() != Some(SloVerdict::Unclear) {
        return Vec::new();
    }
    let doubt = judgment
        .own_causes(SloVerdict::Unclear)
        .filter_map(Check::doubt)
        .min();
    let reasons = judgment
        .distrust
        .iter()
        .map(|it| distrust::describe(*it, point, inputs));
    reasons.chain(doubt.and_then(describe_doubt)).collect()
}

/// Returns the cause of the verdict of `row`, which belongs to `point`. Returns `None` if it meets its SLO or has none.
pub(crate) fn describe_cause(point: &Point, row: &Row, inputs: &Inputs) -> Option<Text> {
    let check = row.slo.find_deciding_check();
    match check.and_then(|check| describe_check(row, check)) {
        Some(sentence) => Some(sentence.into()),
        None => list_advice(point, &row.slo, inputs).into_iter().next(),
    }
}

/// Returns the cause of `doubt` and the advice, as whole sentences. A reason for distrust has its own text.
pub(super) fn describe_doubt(doubt: Doubt) -> Option<Text> {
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

/// Returns the sentence that gives `cause` as the reason for an unclear verdict.
pub(super) fn explain(cause: &str) -> Text {
    text!(
        "The verdict is unclear, because {cause}.",
        cause = Text::from_prose(cause)
    )
}
