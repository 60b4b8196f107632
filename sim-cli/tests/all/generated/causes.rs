//! An oracle for the cause of a verdict.

use rand::RngExt;
use regex::Regex;
use serde_json::Value;

use super::case::{Case, OracleResult, items, require};

/// The words with which a warning says that the real results are worse.
const TOO_GOOD: [&str; 3] = ["too low", "are higher", "can prolong"];
/// The screen rounds a value to about this share.
const ROUNDING: f64 = 0.06;

/// Draws a small fleet near its limits, which is sometimes distrusted.
fn draw_gate(case: &mut Case) -> String {
    let seed = case.stream.random_range(0..1000);
    let load = case.pick("--rate=40% --rate=70% --rate=90% --rate=110% --rate=40/s");
    let policy = case.pick("round_robin random least_connections haproxy nginx");
    let fault = case.pick("none none crash hang(for=5s) slow(for=10s) fail_fast(share=0.1) spike(factor=4,for=20s) add");
    let limits = case.pick(
        "1% 0.1%,downtime=off p99=1s p99=1500ms,downtime=20s mean=300ms errors=20 downtime=300s",
    );
    let other = case.pick(
        "clients.timeout=2s clients.timeout=off balancers.cpu={cores=0.002} servers.0.backlog=off heartbeat.interval=1s",
    );
    format!(
        "--servers 3 --service-time 200ms --balancers 1 {load} --policy {policy} --fault {fault} --slo {limits} \
         --set {other} --seed {seed} --replications 3"
    )
}

/// `met` never stands beside a warning that calls the result too good. Any other verdict has a cause, and the numbers in
/// that cause support it.
pub fn supported_cause(case: &mut Case) -> OracleResult<()> {
    let options = draw_gate(case);
    let result = case.sweep_json(&options)?;
    let point = &result["points"][0];
    let verdict = point["slo"].as_str().expect("a verdict");

    for warning in items(&result["warnings"]).iter().filter_map(Value::as_str) {
        let is_too_good = TOO_GOOD.iter().any(|words| warning.contains(words));
        require!(!is_too_good || verdict != "met", "met beside: {warning}");
        require!(
            !is_too_good || !warning.contains("too high"),
            "both directions: {warning}"
        );
    }

    let cause = point["slo_cause"].as_str().unwrap_or_default();
    require!(
        cause.is_empty() == (verdict == "met"),
        "{verdict} has the cause `{cause}`"
    );
    let has_advice = items(&result["notes"])
        .iter()
        .any(|note| note["kind"] == "unclear");
    require!(
        has_advice == (verdict == "unclear"),
        "{verdict} has no fitting advice"
    );

    if let Some([shown_s, allowed_s]) =
        read_numbers(r"for (?:up to )?(#) s\. The SLO allows (#) s", cause)
    {
        let longest_s = point["downtime_range_s"][1].as_f64().expect("an incident");
        require!(
            shown_s > allowed_s && (shown_s / longest_s - 1.0).abs() < ROUNDING,
            "{longest_s} s, but: {cause}"
        );
    } else if verdict == "missed"
        && let Some(numbers) = read_value_and_limit(r"is (?:> )?(#)", cause)
    {
        require!(numbers[0] >= numbers[1], "missed, but: {cause}");
    } else if verdict == "unclear"
        && let Some([value, limit]) = read_value_and_limit("is (#)", cause)
    {
        // The whole run is only a reason for doubt, if the limit holds after the incident.
        let width = read_numbers("± (#)", cause).map_or(f64::INFINITY, |[width]| width);
        let is_near = (value - limit).abs() <= width + ROUNDING * limit;
        require!(
            is_near || cause.starts_with("Over the whole run"),
            "unclear, but: {cause}"
        );
    }
    Ok(())
}

/// Reads the value that `pattern` finds in `cause`, and the limit in the same unit.
fn read_value_and_limit(pattern: &str, cause: &str) -> Option<[f64; 2]> {
    let [value, limit] = read_numbers(&format!("{pattern}.*, and the limit is (#)"), cause)?;
    let is_in_seconds = cause.contains(" ms,") && cause.ends_with(" s.");
    Some([value, if is_in_seconds { 1e3 * limit } else { limit }])
}

/// Returns the numbers at each `(#)` of `pattern` in `text`.
fn read_numbers<const N: usize>(pattern: &str, text: &str) -> Option<[f64; N]> {
    let pattern = Regex::new(&pattern.replace('#', r"[\d,]+(?:\.\d+)?")).expect("a valid pattern");
    let (_, numbers) = pattern.captures(text)?.extract::<N>();
    Some(numbers.map(|number| number.replace(',', "").parse().expect("a number")))
}
