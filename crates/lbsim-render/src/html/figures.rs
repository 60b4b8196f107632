//! The data of the charts in an HTML report. It is embedded as JSON, and `report.js` draws it.

use std::collections::BTreeMap;

use lbsim_analysis::comparison::{Alternative, Comparison, POLICY_KEY};
use lbsim_runner::results::Point;
use serde::Serialize;
use sim_core::config::Model;
use sim_core::metrics::stability::Verdict;
use sim_core::metrics::worst_period::Period;
use sim_core::metrics::{LowerBound, Metric, MetricId};
use sim_core::util::time::{MILLISECOND, Nanos, seconds};

use super::context::ReportContext;
use crate::format::{chart, number};

/// The most estimates in a line chart. Further metrics are omitted to keep the file small.
const MAX_ESTIMATES: usize = 10_000;

/// The number of buckets of a latency distribution.
const LATENCY_BUCKETS: usize = 94;

/// The most tiles in one row of the timeline.
const MAX_TILES: usize = 60;

/// The most faults that the timeline shows, each on its own line.
const MAX_FAULTS: usize = 8;

/// Renders a section that holds `data`. `class` tells the script which chart to draw. The section
/// is hidden until then, so that it leaves no gap in a browser without scripts.
pub fn section(class: &str, data: &impl Serialize) -> String {
    let json = serde_json::to_string(data).expect("chart data has only string keys");
    // Without `<`, no text from a scenario can close the element.
    let json = json.replace('<', "\\u003c");
    format!(
        "<section class=\"{class}\" hidden><script type=\"application/json\">{json}</script></section>\n"
    )
}

#[derive(Serialize)]
struct LineChart<'c> {
    /// The keys that distinguish the settings, followed by the compared key.
    keys: Vec<&'c str>,
    /// The names of the alternatives.
    best_first: Vec<&'c str>,
    /// The name and unit of each metric.
    metrics: Vec<(&'static str, &'static str)>,
    points: Vec<LinePoint<'c>>,
}

#[derive(Serialize)]
struct LinePoint<'c> {
    /// The value of each key.
    values: Vec<&'c str>,
    /// The mean and half-width of each metric, if it is known.
    estimates: Vec<Option<(f64, Option<f64>)>>,
    /// The lower bound of each metric that has one, by name.
    lower_bound: BTreeMap<&'static str, f64>,
    is_stable: bool,
}

/// Renders a chart of metrics over the axes of a sweep, with one line per alternative. Returns an
/// empty string if only the policy varies.
pub(super) fn line_chart(context: &ReportContext<'_>, comparison: &Comparison<'_>) -> String {
    let setting_keys = &comparison.settings[0].keys;
    if setting_keys.is_empty() && comparison.by == POLICY_KEY {
        return String::new();
    }
    let mut metrics = context.chart_metrics();
    metrics.truncate((MAX_ESTIMATES / context.results.points.len()).max(1));
    let mut points = Vec::new();
    for setting in &comparison.settings {
        for Alternative { name, point, .. } in &setting.alternatives {
            let values = setting.keys.iter().map(|(_, value)| value).chain([name]);
            let estimate = |metric: &&Metric| {
                let estimate = point.estimate(*metric)?;
                Some((estimate.mean, estimate.half_width))
            };
            let bound = point.lower_bound();
            let bounded = |metric: &&Metric| Some((metric.name, bound?.value_ms(metric)?));
            points.push(LinePoint {
                lower_bound: metrics.iter().filter_map(bounded).collect(),
                values: values.map(String::as_str).collect(),
                estimates: metrics.iter().map(estimate).collect(),
                is_stable: point.verdict() == Some(Verdict::Stable),
            });
        }
    }
    let keys = setting_keys
        .iter()
        .map(|(key, _)| key)
        .chain([&comparison.by]);
    let chart = LineChart {
        keys: keys.map(String::as_str).collect(),
        best_first: comparison.names_best_first(),
        metrics: metrics
            .iter()
            .map(|metric| (metric.name, metric.unit))
            .collect(),
        points,
    };
    section("lines", &chart)
}

/// Positions on the latency axis run from 0 to 1.
#[derive(Serialize)]
struct Distributions {
    /// The position and label of each tick.
    marks: Vec<(f64, String)>,
    rows: Vec<Distribution>,
    /// The position of the lower bound of the 99th percentile.
    lower_bound: Option<f64>,
}

#[derive(Serialize)]
struct Distribution {
    /// The height of each bucket, from 0 to 1.
    heights: Vec<f64>,
    /// The position of the median.
    p50: Option<f64>,
    /// The position of the 99th percentile.
    p99: Option<f64>,
    /// The error rate in whole percent.
    failed: Option<f64>,
}

/// Renders the latency distribution of each alternative, all on the same scale. `alternatives` must
/// be in the order of the table's rows. Returns an empty string if no latency was recorded.
pub(super) fn latency_distributions(
    alternatives: &[&Alternative<'_>],
    bound: Option<LowerBound>,
) -> String {
    let histograms: Vec<_> = alternatives
        .iter()
        .map(|alternative| alternative.point.latency().to_hdr())
        .collect();
    let Some(axis) = chart::axis(histograms.iter()) else {
        return String::new();
    };
    let shares: Vec<Vec<f64>> = histograms
        .iter()
        .map(|histogram| chart::shares(histogram, &axis, LATENCY_BUCKETS))
        .collect();
    let highest = chart::full_height_share(&shares);
    // The square root keeps a bucket with 1% of the requests visible.
    let height = |share: &f64| (1e3 * (share / highest).min(1.0).sqrt()).round() / 1e3;
    let row = |(Alternative { point, .. }, shares): (&Alternative<'_>, &Vec<f64>)| {
        let position = |id: MetricId| Some(axis.position(point.mean(id)? * MILLISECOND as f64));
        let success_rate = point.mean(MetricId::SuccessRate);
        Distribution {
            heights: shares.iter().map(height).collect(),
            p50: position(MetricId::LatencyMsP50),
            p99: position(MetricId::LatencyMsP99),
            failed: success_rate.map(|rate| (100.0 * (1.0 - rate)).round()),
        }
    };
    let tick = |tick_ns| (axis.position(tick_ns), number::duration(tick_ns as Nanos));
    let lowest_ms = bound.and_then(|bound| bound.value_ms(MetricId::LatencyMsP99.metric()));
    let distributions = Distributions {
        lower_bound: lowest_ms.map(|ms| axis.position(ms * MILLISECOND as f64)),
        marks: axis.labeled_marks().map(tick).collect(),
        rows: alternatives.iter().copied().zip(&shares).map(row).collect(),
    };
    section("shapes", &distributions)
}

#[derive(Serialize)]
struct Timeline<'c> {
    rows: Vec<TimelineRow<'c>>,
    faults: Vec<FaultLabel>,
    /// The time that one tile covers.
    tile_s: f64,
    end_s: f64,
    warmup_s: f64,
    /// Whether the fleet is autoscaled, so that the number of servers is worth showing.
    is_scaled: bool,
}

#[derive(Serialize)]
struct TimelineRow<'c> {
    policy: &'c str,
    tiles: Vec<Tile>,
}

/// One stretch of time, over all replications.
#[derive(Serialize)]
struct Tile {
    p99_ms: f64,
    /// The error rate, from 0 to 1.
    failed: f64,
    /// The highest number of servers.
    servers: Option<u64>,
}

#[derive(Serialize)]
#[serde(untagged)]
enum FaultLabel {
    Scheduled {
        text: String,
        from_s: f64,
        /// `None` if the fault lasts until the end.
        for_s: Option<f64>,
    },
    Random {
        text: String,
    },
}

/// Renders a timeline that shows when requests were slow or failed, with one row of tiles per
/// alternative. Returns an empty string if the runs have no time series.
pub(super) fn timeline(context: &ReportContext<'_>, alternatives: &[&Alternative<'_>]) -> String {
    let Some(scenario) = context.scenario() else {
        return String::new();
    };
    let runs = alternatives
        .iter()
        .flat_map(|alternative| alternative.point.details());
    let bins = runs.map(|run| run.series.len()).max().unwrap_or(0);
    if bins == 0 {
        return String::new();
    }
    let bins_per_tile = bins.div_ceil(MAX_TILES);
    let rows = alternatives.iter().map(|alternative| TimelineRow {
        policy: &alternative.name,
        tiles: (0..bins)
            .step_by(bins_per_tile)
            .map(|first_bin| tile(alternative.point, first_bin, bins_per_tile))
            .collect(),
    });
    let bin_s = seconds(scenario.engine.sample_interval_ns);
    let timeline = Timeline {
        rows: rows.collect(),
        faults: fault_labels(scenario),
        tile_s: bins_per_tile as f64 * bin_s,
        end_s: bins as f64 * bin_s,
        warmup_s: seconds(scenario.warmup_ns),
        is_scaled: scenario.is_autoscaled(),
    };
    section("time", &timeline)
}

fn tile(point: &Point, first_bin: usize, bin_count: usize) -> Tile {
    let bins = || {
        let runs = point.details();
        runs.flat_map(|run| run.series.iter().skip(first_bin).take(bin_count))
    };
    let summary = Period::new(bins());
    Tile {
        p99_ms: summary.p99_ns / MILLISECOND as f64,
        failed: summary.counts.error_rate(),
        servers: bins().map(|bin| bin.servers).max(),
    }
}

fn fault_labels(scenario: &Model) -> Vec<FaultLabel> {
    // The text omits the start time, because the axis shows it.
    let scheduled = scenario.faults.iter().enumerate();
    let scheduled = scheduled.map(|(index, fault)| FaultLabel::Scheduled {
        text: fault.describe_effect(scenario, index),
        from_s: seconds(fault.at_ns),
        for_s: fault.for_ns.map(seconds),
    });
    // The description of random faults follows those of the scheduled ones.
    let random = scenario
        .describe_faults()
        .into_iter()
        .skip(scenario.faults.len());
    let random = random.map(|text| FaultLabel::Random { text });
    scheduled.chain(random).take(MAX_FAULTS).collect()
}
