//! The sentences that only the web page shows. It displays one test at a time, and updates while
//! the drill runs.

use lbsim_analysis::drill::{DrillReport, Recommendation, TestId, TestResult};

use super::changes::{fixed_count, hazard, risk, why_no_change};
use super::format::{id_and_description, slo_bounds};
use super::summary::user_impact;
use crate::format::number::pluralize;

/// Replaces the headroom and the minimum server count if the load is only assumed.
pub const LOAD_ASSUMED: &str = "Capacity estimates need measured values. Import an access log.";
/// The status message while the drill searches for a change.
pub const SEARCHING_FOR_CHANGE: &str = "Trying configuration changes";
/// The status message while the drill searches for the headroom and the minimum server count.
pub const SEARCHING_FOR_HEADROOM: &str = "Estimating the capacity";

/// Returns the status message while the tests are first simulated.
pub fn tests_done(done: usize, total: usize) -> String {
    format!("Simulated {done} of {}", pluralize(total as u64, "test"))
}

/// Names a test and says what users notice with the current configuration.
pub fn test_title(report: &DrillReport, result: &TestResult) -> String {
    let impact = user_impact(report, &result.current);
    format!("{}: {impact}.", id_and_description(&result.test))
}

/// States the SLO and the test that comes `closest` to violating it, for a drill in which all tests
/// pass.
pub fn all_tests_pass(report: &DrillReport, closest: &TestResult) -> String {
    format!(
        "The SLO is {}. The closest call is {}",
        slo_bounds(&report.slo),
        test_title(report, closest)
    )
}

/// Says what the best recommendation does in one test and overall, and which changes were excluded.
pub fn test_outcome(report: &DrillReport, test: TestId) -> String {
    let result = &report.tests[test];
    let mut sentences = Vec::new();
    if let Some((best, changed)) = report.best().zip(result.with_best_change()) {
        sentences.push(if result.fails() && best.effect_on(test).is_none() {
            "The change does not help in this test.".to_owned()
        } else {
            format!("With the change, {}.", user_impact(report, changed))
        });
        sentences.push(format!("It fixes {}.", fixed_count(report, best)));
    } else {
        sentences.push(why_no_change(report));
    }
    sentences.extend(report.hazards.iter().map(|why| hazard(*why).to_owned()));
    sentences.join(" ")
}

/// Returns the warnings that must be shown wherever the change is. Empty if there are none.
pub fn caveats(recommendation: &Recommendation) -> String {
    let count = recommendation.regressed.len() as u64;
    let regressions =
        (count > 0).then(|| format!("It makes {} worse.", pluralize(count, "other test")));
    let risks = recommendation.change.risks.iter().map(risk);
    Vec::from_iter(regressions.into_iter().chain(risks)).join("\n")
}
