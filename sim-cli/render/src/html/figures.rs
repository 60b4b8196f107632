//! What the figures of the page show: numbers, names and their order. `report.js` scales and draws them.

use serde_json::{Value, json};
use sim_core::base::time::{MILLISECOND, Nanos, seconds};
use sim_core::report::Metric;
use sim_core::report::worst::Part;

use super::Ordered;
use super::subject::{SHOWN, Subject};
use crate::format::{chart, number};
use lbsim_analysis::comparison::{Alternative, Comparison, POLICY_KEY};

/// Further metrics are left out once a sweep has so many estimates: they would make the page too long.
const ESTIMATES_MAX: usize = 10_000;
/// Parts of the latency axis.
const PARTS: usize = 94;
/// Most tiles of a policy, and most faults with a line each.
const TILES_MAX: usize = 60;
const FAULTS_MAX: usize = 8;

/// A place for a figure, with its numbers. Without a script it would be empty, so it is hidden until it is drawn.
fn figure(name: &str, numbers: &Value) -> String {
    // No text of a file can end the element.
    let numbers = numbers.to_string().replace('<', "\\u003c");
    format!(
        "<section class=\"{name}\" hidden><script type=\"application/json\">{numbers}</script></section>\n"
    )
}

/// Metrics over the axes of a sweep, with a line for each alternative. Empty without an axis.
pub fn lines(subject: &Subject<'_>, comparison: &Comparison<'_>) -> String {
    let keys: Vec<&String> = comparison.settings[0]
        .keys
        .iter()
        .map(|(key, _)| key)
        .collect();
    if keys.is_empty() && comparison.by == POLICY_KEY {
        return String::new();
    }
    let most = (ESTIMATES_MAX / subject.results.points.len()).max(1);
    let metrics: Vec<&Metric> = subject.metrics.iter().copied().take(most).collect();
    let point = |keys: &[(String, String)], alternative: &Alternative<'_>| {
        let estimate = |metric: &&Metric| alternative.point.estimate(*metric);
        let estimates = metrics
            .iter()
            .map(|metric| estimate(metric).map(|e| (e.mean, e.half_width)));
        json!({
            "values": keys.iter().map(|(_, value)| value).chain([&alternative.name]).collect::<Vec<_>>(),
            "estimates": estimates.collect::<Vec<_>>(),
            "is_stable": alternative.point.verdict_word() == "stable",
        })
    };
    let points = comparison.settings.iter().flat_map(|setting| {
        setting
            .alternatives
            .iter()
            .map(|alternative| point(&setting.keys, alternative))
    });
    let numbers = json!({
        "keys": keys.into_iter().chain([&comparison.by]).collect::<Vec<_>>(),
        "best_first": comparison.names_best_first(),
        "metrics": metrics.iter().map(|metric| (metric.name, metric.unit)).collect::<Vec<_>>(),
        "points": points.collect::<Vec<_>>(),
    });
    figure("lines", &numbers)
}

/// The latencies of each policy, all on one axis and one scale of heights. The rows are those of the table.
pub fn shapes(ordered: &Ordered<'_>) -> String {
    let latencies = ordered
        .iter()
        .map(|(policy, _)| policy.point.latency().to_histogram());
    let latencies: Vec<_> = latencies.collect();
    let Some(axis) = chart::axis(latencies.iter()) else {
        return String::new();
    };
    let shares = latencies
        .iter()
        .map(|latency| chart::shares(latency, &axis, PARTS));
    let shares: Vec<Vec<f64>> = shares.collect();
    let highest = chart::highest(&shares);
    let row = |((policy, _), shares): (&(&Alternative<'_>, _), &Vec<f64>)| {
        // Square roots: one request in a hundred can still be seen.
        let height = |share: &f64| (1e3 * (share / highest).min(1.0).sqrt()).round() / 1e3;
        let [answered, p99_ms, p50_ms] = SHOWN.map(|metric| policy.point.mean(metric));
        let [p99, p50] =
            [p99_ms, p50_ms].map(|ms| ms.map(|ms| axis.place(ms * MILLISECOND as f64)));
        let failed = answered.map(|share| (100.0 * (1.0 - share)).round());
        let heights = shares.iter().map(height).collect::<Vec<_>>();
        json!({ "heights": heights, "p50": p50, "p99": p99, "failed": failed })
    };
    let rows = ordered.iter().zip(&shares).map(row).collect::<Vec<_>>();
    let marks = axis
        .labelled()
        .map(|mark| (axis.place(mark), number::duration(mark as Nanos)));
    figure(
        "shapes",
        &json!({ "marks": marks.collect::<Vec<_>>(), "rows": rows }),
    )
}

/// When requests were slow or failed: tiles for parts of the run. Empty without a time series.
pub fn time(subject: &Subject<'_>, ordered: &Ordered<'_>) -> String {
    let Some(scenario) = subject.scenario() else {
        return String::new();
    };
    let runs = ordered
        .iter()
        .flat_map(|(policy, _)| policy.point.details());
    let bins = runs.map(|run| run.series.len()).max().unwrap_or(0);
    if bins == 0 {
        return String::new();
    }
    let together = bins.div_ceil(TILES_MAX);
    let row = |(policy, _): &(&Alternative<'_>, _)| {
        let tile = |first: usize| {
            let runs = || policy.point.details();
            let bins = || runs().flat_map(|run| run.series.iter().skip(first).take(together));
            let (part, servers) = (Part::new(bins()), bins().map(|bin| bin.servers).max());
            let p99_ms = part.p99_ns / MILLISECOND as f64;
            json!({ "p99_ms": p99_ms, "failed": part.counts.failed_share(), "servers": servers })
        };
        let tiles = (0..bins).step_by(together).map(tile).collect::<Vec<_>>();
        json!({ "policy": policy.name, "tiles": tiles })
    };
    let fault = |(number, text): (usize, String)| {
        // The last text is about random faults, which have no times.
        let Some(fault) = scenario.faults.get(number) else {
            return json!({ "text": text });
        };
        let [from_s, for_s] = [Some(fault.at_ns), fault.for_ns].map(|time| time.map(seconds));
        // The axis shows when a fault begins.
        let text = text.split_once(": ").map_or(&*text, |(_, what)| what);
        json!({ "text": text, "from_s": from_s, "for_s": for_s })
    };
    let faults = scenario
        .describe_faults()
        .into_iter()
        .take(FAULTS_MAX)
        .enumerate()
        .map(fault);
    let step_s = seconds(scenario.engine.sample_interval_ns);
    let numbers = json!({
        "rows": ordered.iter().map(row).collect::<Vec<_>>(),
        "faults": faults.collect::<Vec<_>>(),
        "tile_s": together as f64 * step_s,
        "end_s": bins as f64 * step_s,
        "warmup_s": seconds(scenario.warmup_ns),
        "is_scaled": scenario.is_scaled(),
    });
    figure("time", &numbers)
}
