//! Describes whether the assertions in a scenario's `[expect]` table passed.

use lbsim_runner::results::censor::NoResponse;
use sim_core::metrics::MetricId;

use crate::analysis::assertions::Assertion;
use crate::format::number;
use crate::styled::style;
use crate::styled::text::Text;

/// Formats an assertion as one line: `PASS  random: success_rate >= 0.99 (actual: 0.9990)`. The
/// values are in the unit of the scenario file, so a ratio is not shown as a percentage.
pub fn describe(assertion: &Assertion) -> Text {
    let Assertion {
        policy,
        metric,
        comparison,
        bound,
        mean,
        is_censored,
        no_response,
        distrust,
        logged_error_rate,
        pass,
    } = assertion;
    let mean = mean.map_or("unknown".to_owned(), number::plain);
    let is_success_rate = metric.id == MetricId::SuccessRate;
    let remark = match no_response {
        Some(NoResponse::MostFailed) => ", but most requests failed",
        Some(_) => ", which is the timeout",
        None if *is_censored && is_success_rate => " and still falling",
        None if *is_censored => " and may grow in a longer run",
        None => "",
    };
    let doubt = distrust.map(|distrust| format!(", but unreliable: {}", distrust.name()));
    let remark = match (logged_error_rate, &doubt) {
        (Some(rate), _) => &format!(", plus {} errors in the log", number::percentage(*rate)),
        (_, Some(doubt)) if no_response.is_none() => doubt,
        _ => remark,
    };
    let result = if *pass {
        style::pass("PASS")
    } else {
        style::fail("FAIL")
    };
    let name = metric.name;
    let outcome = format!("{name} {comparison} {bound} (actual: {mean}{remark})");
    result + "  " + style::name(policy) + ": " + outcome
}
