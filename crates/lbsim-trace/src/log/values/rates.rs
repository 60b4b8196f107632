//! Parses the values of a series, also in the forms that Grafana displays, such as `1.2K req/s`.

use sim_core::util::time::{Nanos, SECOND};

use super::{MINUTE, is_placeholder};

/// What Grafana's units `short` and `requests/sec` append to a large number.
const MULTIPLES: [(&str, f64); 4] = [("K", 1e3), ("k", 1e3), ("M", 1e6), ("Mil", 1e6)];

/// The units of throughput that can count requests, as Grafana and its older versions write them.
const PER_SECOND: [&str; 8] = ["req/s", "ops/s", "c/s", "/s", "reqps", "rps", "ops", "cps"];
const PER_MINUTE: [&str; 8] = [
    "req/m", "ops/m", "c/m", "req/min", "/min", "rpm", "opm", "cpm",
];

/// One value of a series.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Rate {
    /// The number of requests. It is finite, but can be negative.
    pub requests: f64,
    /// The time in which they arrive, if the value shows it.
    pub per_ns: Option<Nanos>,
}

/// Returns whether `text` is what an export writes for a time without a value.
pub fn is_missing_rate(text: &str) -> bool {
    is_placeholder(text) || matches!(text, "NaN" | "nan" | "N/A" | "undefined")
}

/// Splits a value such as `62 ms` into its number and its unit, which can be empty.
pub fn split_quantity(text: &str) -> Option<(f64, &str)> {
    let number = text.trim_end_matches(|c: char| !c.is_ascii_digit());
    let value: f64 = number.parse().ok()?;
    value
        .is_finite()
        .then(|| (value, text[number.len()..].trim_start()))
}

/// Parses a value such as `150`, `1.2 K` or `150 req/s`. Returns `None` if it is no number, or has another unit.
pub fn parse_rate(text: &str) -> Option<Rate> {
    let (mut requests, mut unit) = split_quantity(text)?;

    let (first_word, rest) = unit.split_once(' ').unwrap_or((unit, ""));
    if let Some((_, factor)) = MULTIPLES.iter().find(|(word, _)| *word == first_word) {
        // The product of 8.11 and 1,000 is not whole until it is rounded.
        requests = (requests * factor * 1e6).round() / 1e6;
        unit = rest;
    }

    let per_ns = match unit {
        "" => None,
        _ if PER_SECOND.contains(&unit) => Some(SECOND),
        _ if PER_MINUTE.contains(&unit) => Some(MINUTE),
        _ => return None,
    };
    Some(Rate { requests, per_ns })
}
