//! The opening paragraphs of a drill's output: the worst test and its fix, the traffic headroom,
//! and the minimum server count.

use std::fmt::Write;

use lbsim_analysis::drill::{
    Assumption, DrillReport, InsufficientFleet, Measurement, MinServers, Sizing, SizingUnavailable,
    Stress, WorstTestRemedy,
};
use lbsim_import::proxy::patch::ConfigFile;
use sim_core::metrics::MetricId;

use super::assumptions::describe;
use super::changes::{Label, verdict};
use super::format::{
    capitalize, errors_and_p99, is_first_token_latency, letter, millis, p99, percent, wrap,
};
use super::steps::{reload_instructions, steps};
use crate::format::number::count;
use crate::text::diagnosis;

/// The ordinal numbers from 2 to 10.
const ORDINALS: [&str; 9] = [
    "second", "third", "fourth", "fifth", "sixth", "seventh", "eighth", "ninth", "tenth",
];

/// Formats all opening paragraphs for the terminal.
pub fn summary(report: &DrillReport, file: Option<&ConfigFile>) -> String {
    let mut text = worst_test_and_fix(report, file);
    let paragraphs = [traffic_headroom(report), min_servers(report)];
    for paragraph in paragraphs.into_iter().flatten() {
        text.extend(["\n", &wrap(&paragraph)]);
    }
    text
}

/// Formats the worst test, the steps of the best recommendation, and what it achieves.
pub fn worst_test_and_fix(report: &DrillReport, file: Option<&ConfigFile>) -> String {
    let mut text = wrap(&headline(report));
    if let Some(note) = unfixed_note(report) {
        text += &wrap(&format!("{note} For other accidents:"));
    }
    if let Some(best) = report.best() {
        text.extend(steps(&best.change, file).iter().map(|step| step.format("")));
    }
    let closing = [outcome(report), reload_instructions(report, file)];
    text.extend(closing.iter().flatten().map(|paragraph| wrap(paragraph)));
    text
}

/// Names the worst test: `Your worst accident: a server hangs. Every fourth request fails.` Says
/// instead if the baseline is unhealthy or if all tests pass.
pub fn headline(report: &DrillReport) -> String {
    let baseline = report.baseline();
    if !baseline.is_healthy() {
        let symptom = if baseline.point.is_steady() {
            errors_and_p99(baseline)
        } else {
            diagnosis::status(&baseline.point)
        };
        return format!("The fleet does badly while nothing happens ({symptom}).");
    }
    match report.worst_failing() {
        Some(worst) => format!(
            "Your worst accident: {}. {}.",
            worst.test.id,
            capitalize(&user_impact(report, &worst.current))
        ),
        None => format!(
            "None of {} accidents breaks the objective.",
            report.tests.count()
        ),
    }
}

/// Says what the best recommendation achieves in the worst test and overall. Returns `None` if all
/// tests pass.
pub fn outcome(report: &DrillReport) -> Option<String> {
    let worst = report.worst_failing()?;
    let verdict = verdict(report, Label::Letter);
    Some(
        match (report.worst_test_remedy(), worst.with_best_change()) {
            (Some(WorstTestRemedy::Best), Some(changed)) => {
                let impact = user_impact(report, changed);
                format!("With this change, {impact} in the simulation. {verdict}")
            }
            _ => verdict,
        },
    )
}

/// Returns a warning if the best recommendation does not help in the worst test.
pub fn unfixed_note(report: &DrillReport) -> Option<String> {
    match report.worst_test_remedy()? {
        WorstTestRemedy::Best => None,
        WorstTestRemedy::Other(index) => Some(format!(
            "Change {} helps there, the best line does not.",
            letter(index)
        )),
        WorstTestRemedy::NotFound => {
            Some("No change was found that helps there and is safe elsewhere.".to_owned())
        }
    }
}

/// Describes a result as users experience it: `every fourth request fails, 6 300 in all`.
pub fn user_impact(report: &DrillReport, measurement: &Measurement) -> String {
    let mut symptoms = Vec::new();
    if measurement.has_errors() {
        let mut errors = error_rate_in_words(measurement.error_rate);
        let requests = measurement.point.mean(MetricId::Arrived).unwrap_or(0.0);
        let failed_requests = measurement.error_rate * requests;
        if measurement.violation_ns > 0 && failed_requests >= 1.0 {
            let _ = write!(errors, ", {} in all", rough_count(failed_requests));
        }
        symptoms.push(errors);
    }
    if measurement.is_slower_than(report.baseline()) {
        let subject = if symptoms.is_empty() {
            "one request"
        } else {
            "one"
        };
        let waits_for = if is_first_token_latency(measurement) {
            " for its first token"
        } else {
            ""
        };
        symptoms.push(format!(
            "{subject} in 100 waits over {}{waits_for} instead of {}",
            p99(measurement),
            p99(report.baseline())
        ));
    }
    if symptoms.is_empty() {
        "no request fails".to_owned()
    } else {
        symptoms.join(", and ")
    }
}

/// Puts an error rate into everyday words. An ordinal is used if it is accurate to within 10%.
fn error_rate_in_words(error_rate: f64) -> String {
    if error_rate >= 0.95 {
        return "nearly all requests fail".to_owned();
    }
    let one_in = 1.0 / error_rate;
    let is_near_whole = (one_in - one_in.round()).abs() <= 0.1 * one_in;
    let ordinal_index = (one_in.round() as usize).checked_sub(2);
    match ordinal_index.and_then(|index| ORDINALS.get(index)) {
        Some(ordinal) if is_near_whole => format!("every {ordinal} request fails"),
        _ if one_in < 10.0 => format!("{:.0} in 10 requests fail", 10.0 * error_rate),
        _ => format!("one request in {} fails", rough_count(one_in)),
    }
}

/// Formats a number as an integer with at most two significant digits.
fn rough_count(number: f64) -> String {
    let step = 10_f64.powi(number.max(1.0).log10().floor() as i32 - 1);
    count(((number / step).round() * step).round())
}

/// States the traffic headroom: `You carry 2.2 times today's 500 requests/s for hours.` Returns
/// `None` if it is unknown or if the baseline is unhealthy.
pub fn traffic_headroom(report: &DrillReport) -> Option<String> {
    let baseline = report.baseline();
    let headroom = report
        .traffic_headroom()
        .filter(|_| baseline.is_healthy())?;
    let scenario = &baseline.point.scenario;
    let traffic = match (&scenario.workload.closed_loop, scenario.offered_per_s()) {
        (Some(closed_loop), _) => format!("today's {} clients", count(closed_loop.clients.into())),
        (None, Some(rate)) => format!("today's {} requests/s", count(rate)),
        (None, None) => "today's traffic".to_owned(),
    };
    let period = if headroom.axis.stress == Stress::TrafficBeforeScaling {
        "before new servers are there"
    } else {
        "for hours"
    };
    if headroom.current.max_passing <= 0.0 {
        return Some(format!("You carry no more than {traffic} {period}."));
    }

    let factor = |increase_percent: f64| (100.0 + increase_percent) / 100.0;
    let at_least = if headroom.is_lower_bound(&headroom.current) {
        "at least "
    } else {
        ""
    };
    let with_change = headroom
        .reduced_by_change()
        .map(|level| format!("; with that change {} times", factor(level)));
    Some(format!(
        "You carry {at_least}{} times {traffic} {period}{}.",
        factor(headroom.current.max_passing),
        with_change.unwrap_or_default()
    ))
}

/// States the minimum server count, which includes the best recommendation if there is one. Returns
/// `None` if there is nothing to say or if the baseline is unhealthy.
pub fn min_servers(report: &DrillReport) -> Option<String> {
    let sizing = report.min_servers.as_ref()?;
    let clause = sizing_clause(sizing).filter(|_| report.baseline().is_healthy())?;
    Some(if report.best().is_some() && sizing.is_ok() {
        format!("With that change {clause}.")
    } else {
        format!("{}.", capitalize(&clause))
    })
}

/// Describes a sizing result without a capital letter or a final period: `34 of your 40 servers
/// survive all that 40 survive today`. Returns `None` for the reasons that need no sentence here.
pub fn sizing_clause(sizing: &Sizing) -> Option<String> {
    match sizing {
        Ok(min_servers) => Some(min_servers_clause(min_servers)),
        Err(
            SizingUnavailable::UtilizationAssumed
            | SizingUnavailable::BaselineUnhealthy
            | SizingUnavailable::ProxyTier,
        ) => None,
        Err(SizingUnavailable::Autoscaled) => {
            Some("your autoscaler decides how many servers you have".to_owned())
        }
        Err(SizingUnavailable::UtilizationTooLow {
            utilization,
            concurrency,
        }) => Some(format!(
            "nobody can tell how few servers are enough: yours are only {} busy if each works on \
             {concurrency} requests at once. Does it, and is this your busiest hour? Check both",
            percent(*utilization)
        )),
    }
}

fn min_servers_clause(min_servers: &MinServers) -> String {
    let current = min_servers.current_count;
    let margin = "with 20 % more everyday traffic";
    let need = match &min_servers.required {
        Some(required) if required.count < current => {
            let mean_latency = match min_servers
                .current_mean_ms
                .zip(required.measurement.mean_ms)
            {
                Some((before, after)) if min_servers.raises_mean_latency() => format!(
                    "goes from {} to {}; stop if it grows more",
                    millis(before),
                    millis(after)
                ),
                Some((_, after)) => format!("stays at {}; stop if it grows", millis(after)),
                None => "should stay; stop if it grows".to_owned(),
            };
            return format!(
                "{} of your {current} servers survive all that {current} survive today, even \
                 {margin}. If this is your busiest hour, go there in steps: the mean response time \
                 {mean_latency}",
                required.count
            );
        }
        Some(required) if required.count == current => format!("you need all {current} servers"),
        Some(required) => format!("it takes {} servers", required.count),
        None => "more servers are not enough".to_owned(),
    };
    let insufficient = min_servers.insufficient.as_ref();
    let reason = insufficient.map(|fleet| format!(" ({})", insufficient_fleet(fleet)));
    format!(
        "{need} to survive, {margin}, all that your {current} survive today{}",
        reason.unwrap_or_default()
    )
}

/// Says why a server count is too low: `with 27: a server hangs: 1.2 % fail, p99 410 ms`.
pub(super) fn insufficient_fleet(insufficient: &InsufficientFleet) -> String {
    let goodput = insufficient.closed_loop_goodput_per_s();
    let goodput = goodput.map(|per_s| format!(", {per_s:.0} answers/s"));
    format!(
        "with {}: {}: {}{}",
        insufficient.fleet.count,
        insufficient.test,
        errors_and_p99(&insufficient.fleet.measurement),
        goodput.unwrap_or_default()
    )
}

/// Warns that the results rest on assumed load, and says what to find out. Returns an empty string
/// if they do not.
pub fn assumptions_warning<'a>(assumptions: impl IntoIterator<Item = &'a Assumption>) -> String {
    let mut questions = String::new();
    for assumption in assumptions {
        if let Assumption::Load { hint, .. } = assumption {
            let _ = writeln!(questions, "  {}: {hint}", describe(assumption).statement);
        }
    }
    if questions.is_empty() {
        return questions;
    }
    format!("All this rests on guesses; `--set KEY=VALUE` sets yours.\n{questions}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn error_rates_are_put_into_everyday_words() {
        for (error_rate, text) in [
            (0.97, "nearly all requests fail"),
            (0.8, "8 in 10 requests fail"),
            (0.52, "every second request fails"),
            (0.4, "4 in 10 requests fail"),
            (0.29, "3 in 10 requests fail"),
            (0.24, "every fourth request fails"),
            (0.096, "every tenth request fails"),
            (0.064, "one request in 16 fails"),
            (0.000_81, "one request in 1 200 fails"),
        ] {
            assert_eq!(error_rate_in_words(error_rate), text);
        }
    }
}
