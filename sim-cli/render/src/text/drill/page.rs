//! The sentences that only the web page shows. It displays one test at a time, and updates while
//! the drill runs.

use lbsim_analysis::drill::{DrillReport, Recommendation, TestId, TestResult};

use super::changes::{Label, hazard, risks, verdict};
use super::format::{capitalize, slo_bounds};
use super::summary::user_impact;
use crate::format::number::pluralize;

/// Replaces the headroom and the minimum server count if the load is only assumed.
pub const LOAD_ASSUMED: &str = "How much more traffic you carry, and how few servers do, nobody can \
                                tell from guesses. An access log settles them.";
/// The status message while the drill searches for a change.
pub const SEARCHING_FOR_CHANGE: &str = "Searching for the line that helps most";
/// The status message while the drill searches for the headroom and the minimum server count.
pub const SEARCHING_FOR_HEADROOM: &str = "Working out your reserve";

/// Returns the status message while the tests are first simulated.
pub fn tests_done(done: usize, total: usize) -> String {
    format!("{done} of {} tried", pluralize(total as u64, "accident"))
}

/// Names a test and says what users notice with the current configuration.
pub fn test_title(report: &DrillReport, result: &TestResult) -> String {
    let impact = user_impact(report, &result.current);
    format!("{}. {}.", capitalize(&result.test.id), capitalize(&impact))
}

/// States the SLO and the test that comes `closest` to violating it, for a drill in which all tests
/// pass.
pub fn all_tests_pass(report: &DrillReport, closest: &TestResult) -> String {
    format!(
        "That is: {}. This one comes closest: {}",
        slo_bounds(&report.slo),
        test_title(report, closest)
    )
}

/// Says what the best recommendation does in one test and overall, and which changes were excluded.
pub fn test_outcome(report: &DrillReport, test: TestId) -> String {
    let result = &report.tests[test];
    let mut text = match report.best().zip(result.with_best_change()) {
        None => String::new(),
        Some((best, _)) if result.fails() && best.effect_on(test).is_none() => {
            "The change is for other accidents, and does little here. ".to_owned()
        }
        Some((_, changed)) => format!("With the change {}. ", user_impact(report, changed)),
    };
    text += &verdict(report, Label::Omitted);
    for reason in &report.hazards {
        text.extend([" ", hazard(*reason)]);
    }
    text
}

/// Returns the warnings that must be shown wherever the change is. Empty if there are none.
pub fn caveats(recommendation: &Recommendation) -> String {
    let regressions = match recommendation.regressed.len() as u64 {
        0 => String::new(),
        count => format!("It makes {} worse.", pluralize(count, "other accident")),
    };
    let text = regressions + &risks(&recommendation.change);
    text.trim_start().to_owned()
}
