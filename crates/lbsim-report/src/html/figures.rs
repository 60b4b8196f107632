//! The data of the charts in an HTML report. It is embedded as JSON, and `report.js` draws it.

use lbsim_runner::results::Point;
use serde::Serialize;

use sim_core::metrics::MetricId;
use sim_core::model::result::{Counts, RequestOutcome};
use sim_core::util::time::{MILLISECOND, Nanos, seconds};

use super::context::ReportContext;
use super::events;
use crate::figure::strokes;
use crate::format::{chart, number};
use crate::text::lower_bound;

/// The number of buckets of a latency distribution.
const LATENCY_BUCKETS: usize = 94;

/// The most tiles in one row of the timeline.
const MAX_TILES: usize = 60;

/// Renders a section that holds `data`. `class` tells the script which chart to draw. The section
/// is hidden until then, so that it leaves no gap in a browser without scripts.
fn section(class: &str, data: &impl Serialize) -> String {
    let json = serde_json::to_string(data).expect("chart data has only string keys");
    // Without `<`, no text from a scenario can close the element.
    let json = json.replace('<', "\\u003c");
    format!(
        "<section class=\"{class}\" hidden><script type=\"application/json\">{json}</script></section>\n"
    )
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
    /// The color of the policy.
    color: &'static str,
    /// The height of each bucket, from 0 to 1.
    heights: Vec<f64>,
    /// The position of the median.
    p50: Option<f64>,
    /// The position of the 99th percentile.
    p99: Option<f64>,
    /// The error rate in whole percent.
    failed: Option<f64>,
}

/// Renders the latency distribution of each policy, all on the same scale. `points` must
/// be in the order of the table's rows. Returns an empty string if no latency was recorded.
pub(super) fn latency_distributions(context: &ReportContext<'_>, points: &[&Point]) -> String {
    let histograms: Vec<_> = points
        .iter()
        .map(|point| point.latency().to_hdr())
        .collect();
    let Some(axis) = chart::axis(histograms.iter()) else {
        return String::new();
    };
    let shares: Vec<Vec<f64>> = histograms
        .iter()
        .map(|histogram| chart::shares(histogram, &axis, LATENCY_BUCKETS))
        .collect();
    let strokes = strokes(&context.results.policies());
    let highest = chart::full_height_share(&shares);
    // The square root keeps a bucket with 1% of the requests visible.
    let height = |share: &f64| (1e3 * (share / highest).min(1.0).sqrt()).round() / 1e3;
    let row = |(point, shares): (&Point, &Vec<f64>)| {
        let position = |id: MetricId| Some(axis.position(point.mean(id)? * MILLISECOND as f64));
        let success_rate = point.mean(MetricId::SuccessRate);
        Distribution {
            color: strokes[&*point.policy].color,
            heights: shares.iter().map(height).collect(),
            p50: position(MetricId::LatencyMsP50),
            p99: position(MetricId::LatencyMsP99),
            failed: success_rate.map(|rate| (100.0 * (1.0 - rate)).round()),
        }
    };
    let tick = |tick_ns| (axis.position(tick_ns), number::duration(tick_ns as Nanos));
    let lowest_ms = lower_bound::value_ms(points, MetricId::LatencyMsP99.metric());
    let distributions = Distributions {
        lower_bound: lowest_ms.map(|ms| axis.position(ms * MILLISECOND as f64)),
        marks: axis.labeled_marks().map(tick).collect(),
        rows: points.iter().copied().zip(&shares).map(row).collect(),
    };
    section("shapes", &distributions)
}

#[derive(Serialize)]
struct Timeline<'c> {
    rows: Vec<TimelineRow<'c>>,
    faults: Vec<events::Mark>,
    /// The time that one tile covers.
    tile_s: f64,
    end_s: f64,
    warmup_s: f64,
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
}

/// Renders a timeline that shows when requests were slow or failed, with one row of tiles per
/// policy. Returns an empty string if the runs have no time series, or no common time axis.
pub(super) fn timeline(context: &ReportContext<'_>, points: &[&Point]) -> String {
    let Some(study) = context.study() else {
        return String::new();
    };
    let runs = points.iter().flat_map(|point| point.details());
    let bins = runs.map(|run| run.series.len()).max().unwrap_or(0);
    if bins == 0
        || points
            .iter()
            .any(|point| point.study.duration_ns != study.duration_ns)
    {
        return String::new();
    }
    let bins_per_tile = bins.div_ceil(MAX_TILES);
    let rows = points.iter().map(|point| TimelineRow {
        policy: &point.policy,
        tiles: (0..bins)
            .step_by(bins_per_tile)
            .map(|first_bin| tile(point, first_bin, bins_per_tile))
            .collect(),
    });
    let bin_s = seconds(study.engine.sample_interval_ns);
    let timeline = Timeline {
        rows: rows.collect(),
        faults: events::marks(&context.results.points),
        tile_s: bins_per_tile as f64 * bin_s,
        end_s: bins as f64 * bin_s,
        warmup_s: seconds(study.warmup_ns),
    };
    section("time", &timeline) + &events::section(&context.results.points)
}

fn tile(point: &Point, first_bin: usize, bin_count: usize) -> Tile {
    let bins = || {
        let runs = point.details();
        runs.flat_map(|run| run.series.iter().skip(first_bin).take(bin_count))
    };
    // The exact p99 of the pooled requests is not recorded, so this is a weighted mean.
    let (mut counts, mut p99_sum_ns, mut weight) = (Counts::default(), 0.0, 0.0);
    for bin in bins() {
        counts.add(&bin.counts);
        if bin.latency_p99_ns > 0 {
            let ok = bin.counts.count(RequestOutcome::Ok).max(1) as f64;
            p99_sum_ns += ok * bin.latency_p99_ns as f64;
            weight += ok;
        }
    }
    Tile {
        p99_ms: p99_sum_ns / f64::max(weight, 1.0) / MILLISECOND as f64,
        failed: counts.error_rate(),
    }
}
