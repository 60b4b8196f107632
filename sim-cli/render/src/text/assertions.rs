//! Describes the results of the `[expect]` table.

use lbsim_analysis::assertions::Assertion;

use crate::format::number;

/// Formats an assertion as one line: `pass  random: success_rate >= 0.99, found 0.9990`.
pub fn describe(assertion: &Assertion) -> String {
    let Assertion {
        policy,
        metric,
        comparison,
        bound,
        mean,
        pass,
    } = assertion;
    let mean = mean.map_or("unknown".to_owned(), |mean| number::plain(mean, "share"));
    let result = if *pass { "pass" } else { "FAIL" };
    format!("{result}  {policy}: {metric} {comparison} {bound}, found {mean}")
}
