//! Formats the numbers and names that all parts of a drill's output use.

use crate::analysis::scenario::FailureTest;
use lbsim_report::format::number::{distinct_percentages, millis, percentage, pluralize};
use lbsim_runner::study::Expectation;
use sim_core::metrics::{MetricId, MetricRef};
use sim_core::util::time::{Nanos, seconds};

use crate::analysis::{DrillReport, Measurement, Slo, SloSource, TestId};

/// An error rate this close to its limit, as a fraction of the limit, could be rounded to it.
const NEAR_LIMIT_FRACTION: f64 = 0.05;

/// Formats a time in whole seconds, rounded up.
pub fn whole_seconds(ns: Nanos) -> String {
    format!("{:.0} s", seconds(ns).ceil())
}

/// Formats the p99 latency, or `-` if no request completed.
pub fn p99(measurement: &Measurement) -> String {
    measurement.p99_ms.map_or_else(|| "-".to_owned(), millis)
}

/// Formats the error rate of a whole test.
pub fn error_rate(measurement: &Measurement, slo: &Slo) -> String {
    rate_near_limit(measurement.error_rate, slo.max_error_rate())
}

/// Formats an error rate. Just above `limit`, it has enough digits to show that.
pub fn rate_near_limit(rate: f64, limit: f64) -> String {
    if rate > limit && rate <= (1.0 + NEAR_LIMIT_FRACTION) * limit {
        let [text, _] = distinct_percentages([rate, limit]);
        text
    } else {
        percentage(rate)
    }
}

/// Formats the error rate and the p99 latency: `30% errors, p99 403 ms`.
pub fn errors_and_p99(measurement: &Measurement) -> String {
    let rate = percentage(measurement.error_rate);
    format!("{rate} errors, p99 {}", p99(measurement))
}

/// Lists the bounds of an SLO: `error rate <= 1%, p99 latency <= 810 ms`.
pub fn slo_bounds(slo: &Slo) -> String {
    let describe = |expectation: &Expectation| {
        let (name, bound) = (&*expectation.metric, expectation.bound);
        let metric = MetricRef::parse(name);
        let is = |id: MetricId| metric == Some(id.into());
        let (name, bound) = if is(MetricId::ErrorRate) {
            ("error rate", percentage(bound))
        } else if is(MetricId::SuccessRate) {
            ("success rate", percentage(bound))
        } else if is(MetricId::LatencyMsP99) {
            ("p99 latency", millis(bound))
        } else {
            (name, bound.to_string())
        };
        format!("{name} {} {bound}", expectation.comparison)
    };
    let bounds: Vec<String> = slo.bounds.iter().map(describe).collect();
    bounds.join(", ")
}

/// Lists the bounds of an SLO, and says whether they are a default.
pub fn slo_with_source(slo: &Slo) -> String {
    match slo.source {
        SloSource::Configured => slo_bounds(slo),
        SloSource::Baseline => slo_bounds(slo) + " (default)",
    }
}

/// Says where a default SLO comes from, and how to replace it. Returns `None` for the user's SLO.
pub fn slo_origin(slo: &Slo) -> Option<String> {
    let origin = "The default allows twice the normal p99. Set `slo.error_rate` and a limit such as \
                  `slo.latency_ms_p99` to use your own.";
    (slo.source == SloSource::Baseline).then(|| origin.to_owned())
}

/// Warns if the SLO has no limit on the error rate.
pub fn slo_warning(slo: &Slo) -> Option<&'static str> {
    (!slo.limits_error_rate()).then_some(
        "This SLO does not limit the error rate, so a test can pass although requests fail.\n\
         Set `slo.error_rate` too, for example to `<= 1%`.",
    )
}

/// Returns the description of a test, or its ID if it has none.
pub fn id_or_description(test: &FailureTest) -> &str {
    if test.description.is_empty() {
        &test.id
    } else {
        &test.description
    }
}

/// Counts tests and adds the predicate that agrees with the count: `1 test passes`, `2 tests pass`.
pub fn count_tests(count: usize, singular: &str, plural: &str) -> String {
    let predicate = if count == 1 { singular } else { plural };
    format!("{} {predicate}", pluralize(count as u64, "test"))
}

/// Joins test IDs with commas.
pub fn list_ids<'a>(ids: impl IntoIterator<Item = &'a str>) -> String {
    Vec::from_iter(ids).join(", ")
}

/// Returns the IDs that users know `tests` by.
pub fn test_ids<'a>(report: &'a DrillReport, tests: &[TestId]) -> Vec<&'a str> {
    tests.iter().map(|id| &*report.tests[*id].test.id).collect()
}

/// Converts the first character to uppercase.
pub fn capitalize(text: &str) -> String {
    let mut chars = text.chars();
    let first = chars.next().into_iter().flat_map(char::to_uppercase);
    first.chain(chars).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rate_above_the_limit_is_not_rounded_to_it() {
        let rates = [0.0099, 0.01002, 0.0104, 0.0106].map(|it| rate_near_limit(it, 0.01));
        assert_eq!(rates, ["1.0%", "1.002%", "1.04%", "1.1%"]);
    }
}
