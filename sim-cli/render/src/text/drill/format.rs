//! Formats the numbers, names and paragraphs that all parts of a drill's output use.

use lbsim_analysis::comparison::default_latency_metric;
use lbsim_analysis::drill::{DrillReport, Measurement, Slo, SloStatus, TestId};
use sim_core::config::Expectation;
use sim_core::metrics::MetricId;
use sim_core::util::time::{MILLISECOND, Nanos, seconds};

use crate::format::number;

/// The most tests that a list names.
const MAX_LISTED_TESTS: usize = 4;
/// The width at which paragraphs are wrapped, in bytes.
const WRAP_WIDTH: usize = 110;

/// Formats a fraction as a percentage with up to two significant digits: `19 %`, `0.02 %`.
pub fn percent(fraction: f64) -> String {
    match 100.0 * fraction {
        _ if rounds_to_zero_percent(fraction) => "0 %".to_owned(),
        percent if percent >= 10.0 || percent.fract() < 1e-6 => format!("{percent:.0} %"),
        percent if percent >= 0.1 => format!("{percent:.1} %"),
        percent => format!("{percent:.2} %"),
    }
}

/// Returns whether [`percent`] formats this fraction as zero.
pub fn rounds_to_zero_percent(fraction: f64) -> bool {
    100.0 * fraction < 5e-3
}

/// Formats a time in milliseconds with three significant digits and a suitable unit.
pub fn millis(ms: f64) -> String {
    number::format_rounded_duration(ms * MILLISECOND as f64)
}

/// Formats a time in whole seconds, rounded up.
pub fn whole_seconds(ns: Nanos) -> String {
    format!("{:.0} s", seconds(ns).ceil())
}

/// Formats the p99 latency, or `-` if no request completed.
pub fn p99(measurement: &Measurement) -> String {
    measurement.p99_ms.map_or_else(|| "-".to_owned(), millis)
}

/// Returns whether the p99 of `measurement` is that of the time to first token.
pub fn is_first_token_latency(measurement: &Measurement) -> bool {
    default_latency_metric(&measurement.point.scenario).id == MetricId::TtftMsP99
}

/// Formats the error rate and the p99 latency: `30 % fail, p99 403 ms`.
pub fn errors_and_p99(measurement: &Measurement) -> String {
    let errors = percent(measurement.error_rate);
    format!("{errors} fail, p99 {}", p99(measurement))
}

/// Returns the symbol that marks a status in tables.
pub const fn status_symbol(status: SloStatus) -> &'static str {
    match status {
        SloStatus::Met => "✓",
        SloStatus::TransientViolation => "~",
        SloStatus::Violated => "✗",
    }
}

/// Returns the word for a status in JSON output and in CSS classes.
pub const fn status_word(status: SloStatus) -> &'static str {
    match status {
        SloStatus::Met => "holds",
        SloStatus::TransientViolation => "briefly",
        SloStatus::Violated => "breaks",
    }
}

/// Lists the bounds of an SLO: `at most 1 % of the requests fail, p99 at most 810 ms`.
pub fn slo_bounds(slo: &Slo) -> String {
    let describe = |expectation: &Expectation| {
        let (metric, bound) = (&expectation.metric, expectation.bound);
        if metric == MetricId::ErrorRate.name() {
            format!("at most {} of the requests fail", percent(bound))
        } else if metric == MetricId::LatencyMsP99.name() {
            format!("p99 at most {}", millis(bound))
        } else if metric.strip_prefix("default.").unwrap_or(metric) == MetricId::TtftMsP99.name() {
            format!("p99 to the first token at most {}", millis(bound))
        } else {
            format!("{metric} {} {bound}", expectation.comparison)
        }
    };
    let bounds: Vec<String> = slo.bounds.iter().map(describe).collect();
    bounds.join(", ")
}

/// Returns the letter that stands for the recommendation with this index: `A` for the best.
pub fn letter(index: usize) -> char {
    char::from(b'A' + index as u8)
}

/// Lists the names of the first few of `tests`, and counts the rest.
pub fn test_names(report: &DrillReport, tests: &[TestId]) -> String {
    let listed = tests.iter().take(MAX_LISTED_TESTS);
    let names: Vec<&str> = listed.map(|id| &*report.tests[*id].test.id).collect();
    match tests.len() - names.len() {
        0 => names.join("; "),
        more => format!("{}; and {more} more", names.join("; ")),
    }
}

/// Converts the first character to uppercase.
pub fn capitalize(text: &str) -> String {
    let mut chars = text.chars();
    let first = chars.next().into_iter().flat_map(char::to_uppercase);
    first.chain(chars).collect()
}

/// Wraps a paragraph for the terminal and ends it with a newline. It never breaks a line inside
/// backticks or after a digit, which keeps a number together with its unit.
pub fn wrap(text: &str) -> String {
    let (mut wrapped, mut line, mut unbreakable) = (String::new(), String::new(), String::new());
    let mut words = text.split(' ').peekable();
    while let Some(word) = words.next() {
        unbreakable += word;
        let is_inside_code = unbreakable.matches('`').count() % 2 == 1;
        let is_number = word.ends_with(|c: char| c.is_ascii_digit());
        if (is_inside_code || is_number) && words.peek().is_some() {
            unbreakable.push(' ');
            continue;
        }
        if !line.is_empty() && line.len() + unbreakable.len() > WRAP_WIDTH {
            wrapped.extend([line.trim_end(), "\n"]);
            line.clear();
        }
        line.extend([&unbreakable, " "]);
        unbreakable.clear();
    }
    wrapped + line.trim_end() + "\n"
}
