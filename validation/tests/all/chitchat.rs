//! Simulates the recorded runs of the library chitchat in `validation/experiments/chitchat/measured.csv`.
//!
//! A member of chitchat is one load balancer, and one server that sends its heartbeats only to it.
//! The failure timeout is lbsim's default.

use std::ops::RangeInclusive;

use lbsim_report::format::number::{count, percentage};
use lbsim_validation::accuracy_page::{check_table, simulates_all_runs};
use lbsim_validation::cell_files::read_rows;
use rayon::prelude::*;
use serde::Deserialize;
use sim_core::{MetricId, Metrics, Simulation};

/// The time until every load balancer has heard of every server, in seconds.
const WARMUP_S: u32 = 5;
/// The time in which the recorder measures updates, bytes and false failures, in seconds.
const WINDOW_S: u32 = 20;
/// The time that a run continues after members stop, in seconds. It suffices for every detection.
const DETECTION_S: u32 = 9;

/// The allowed ratios of the simulated to the real times at one loss rate.
///
/// Each covers the known difference, which `RESULTS.md` explains, and about 6% more on either
/// side. That is three standard errors of a typical ratio.
struct Bounds {
    median: RangeInclusive<f64>,
    p99: RangeInclusive<f64>,
    detection: RangeInclusive<f64>,
}

/// chitchat passes an update on within a round, which matters most if no message is lost.
const WITHOUT_LOSS: Bounds = Bounds {
    median: 1.19..=1.36,
    p99: 1.06..=1.26,
    detection: 0.83..=1.0,
};
/// Here, lbsim's default timeout happens to equal the one that chitchat adapts to.
const AT_MODERATE_LOSS: Bounds = Bounds {
    median: 1.06..=1.2,
    p99: 1.0..=1.18,
    detection: 0.93..=1.07,
};
/// lbsim's default timeout grows faster with the loss than chitchat's.
const AT_HEAVY_LOSS: Bounds = Bounds {
    median: 0.93..=1.13,
    p99: 0.92..=1.11,
    detection: 1.32..=1.61,
};
/// The allowed ratios of the simulated to the real bytes. chitchat lists every member in two of
/// the three messages of an exchange, and lbsim sends only the differences.
const BYTES_RATIOS: RangeInclusive<f64> = 1.0 / 2.9..=1.0 / 1.9;
/// The allowed mean number of false failures in a run. One late heartbeat can cause a few, but a
/// timeout that is too short causes them in every run.
const MAX_FALSE_FAILURES: f64 = 1.0;

/// One run of a real cluster. The recorder describes the columns.
#[derive(Deserialize)]
struct Recording {
    members: u32,
    loss: f64,
    convergence_ms_p50: f64,
    convergence_ms_p99: f64,
    peer_bytes_per_s: f64,
    false_failures_total: f64,
    stopped: u32,
    detection_ms_mean: f64,
}

/// The means of a metric over the recorded and over the simulated runs.
#[derive(Clone, Copy)]
struct Means {
    real: f64,
    simulated: f64,
}

impl Means {
    /// Returns the simulated value divided by the real one.
    fn ratio(self) -> f64 {
        self.simulated / self.real
    }

    /// Formats the cell of the table, after multiplying both values by `factor`.
    fn format(self, factor: f64) -> String {
        format!(
            "{} ({})",
            count(self.real * factor),
            count(self.simulated * factor)
        )
    }
}

/// The results for one cluster size and loss rate.
struct Comparison {
    members: u32,
    loss: f64,
    median_ms: Means,
    p99_ms: Means,
    detection_ms: Means,
    bytes_per_s: Means,
    false_failures: Means,
}

/// Simulates the cluster of `recording` `runs` times, for `seconds` after the warm-up.
fn simulate(recording: &Recording, runs: u32, seconds: u32, faults: &str) -> Vec<Metrics> {
    let Recording { members, loss, .. } = recording;
    let duration_s = WARMUP_S + seconds;
    // chitchat's in-memory transport has no delay, and lbsim needs one. A sample follows two updates.
    let scenario = format!(
        "warmup = '{WARMUP_S}s'\nduration = '{duration_s}s'\nfaults = [{faults}]
         policy = 'round_robin'\nbalancers.count = {members}\nworkload.arrivals.poisson.rate = '1/s'
         servers = [{{ count = {members}, concurrency = 1, service_time.constant.mean = '1ms' }}]
         network.latency.constant.mean = '1ms'\nengine.sample_interval = '70ms'
         heartbeat = {{ interval = '300ms', fanout.home = 1 }}
         gossip = {{ interval = '300ms', fanout = 3, loss = {loss} }}"
    );
    let run = |replication| {
        // Without a limit on the p99, no baseline is simulated.
        let run = Simulation::builder(&scenario)
            .set("slo.p99", "off")
            .replication(replication)
            .run();
        run.expect("a valid scenario").metrics()
    };
    (0..runs).into_par_iter().map(run).collect()
}

fn mean(values: impl ExactSizeIterator<Item = f64>) -> f64 {
    let count = values.len() as f64;
    values.sum::<f64>() / count
}

fn simulated_mean(runs: &[Metrics], metric: MetricId) -> f64 {
    mean(runs.iter().map(|run| run.value(metric).expect("a value")))
}

/// Simulates the cluster of `recordings`, which have the same size and loss rate.
fn compare(recordings: &[Recording]) -> Comparison {
    let cluster = &recordings[0];
    let runs = recordings.len() as u32;
    let steady = simulate(cluster, runs, WINDOW_S, "");

    // A server that exits would reset its connections. One that is unreachable only falls silent.
    let stopped = format!(
        "'{}..{}'",
        cluster.members - cluster.stopped,
        cluster.members
    );
    let faults = format!(
        "{{ at = '{WARMUP_S}s', crash = {{ servers = {stopped}, mode = 'unreachable' }} }},
         {{ at = '{WARMUP_S}s', balancer_crash.balancers = {stopped} }}"
    );
    let stops = simulate(cluster, runs, DETECTION_S, &faults);
    let missed = simulated_mean(&stops, MetricId::MissedFailuresTotal);
    assert!(missed <= 0.0, "the runs end before all stops are detected");

    let means = |column: fn(&Recording) -> f64, simulated: &[Metrics], metric| Means {
        real: mean(recordings.iter().map(column)),
        simulated: simulated_mean(simulated, metric),
    };
    Comparison {
        members: cluster.members,
        loss: cluster.loss,
        median_ms: means(
            |run| run.convergence_ms_p50,
            &steady,
            MetricId::ConvergenceMsP50,
        ),
        p99_ms: means(
            |run| run.convergence_ms_p99,
            &steady,
            MetricId::ConvergenceMsP99,
        ),
        detection_ms: means(
            |run| run.detection_ms_mean,
            &stops,
            MetricId::DetectionMsMean,
        ),
        bytes_per_s: means(|run| run.peer_bytes_per_s, &steady, MetricId::PeerBytesPerS),
        false_failures: means(
            |run| run.false_failures_total,
            &steady,
            MetricId::FalseFailuresTotal,
        ),
    }
}

fn assert_within_bounds(row: &Comparison) {
    let bounds = match row.loss {
        0.0 => WITHOUT_LOSS,
        0.25 => AT_MODERATE_LOSS,
        0.5 => AT_HEAVY_LOSS,
        loss => panic!("the loss rate {loss} has no bounds"),
    };
    let cluster = format!("{} members at {} loss", row.members, percentage(row.loss));
    let check = |name: &str, means: Means, ratios: RangeInclusive<f64>| {
        let cell = means.format(1.0);
        assert!(
            ratios.contains(&means.ratio()),
            "{cluster}, {name}: {cell} is outside {ratios:.2?}"
        );
    };
    check("median convergence", row.median_ms, bounds.median);
    check("p99 convergence", row.p99_ms, bounds.p99);
    check("detection", row.detection_ms, bounds.detection);
    check("bytes", row.bytes_per_s, BYTES_RATIOS);
    let Means { real, simulated } = row.false_failures;
    assert!(
        real.max(simulated) <= MAX_FALSE_FAILURES,
        "{cluster}, false failures: {real} ({simulated})"
    );
}

fn format_table(comparisons: &[Comparison]) -> Vec<String> {
    let mut lines = vec![
        "| Members | Packet loss | Median until all know an update (ms) | p99 until all know (ms) \
         | Mean detection time (ms) | kB/s per member | False failures per run |"
            .to_owned(),
        "|--:|--:|--:|--:|--:|--:|--:|".to_owned(),
    ];
    for row in comparisons {
        let cells = [
            row.members.to_string(),
            percentage(row.loss),
            row.median_ms.format(1.0),
            row.p99_ms.format(1.0),
            row.detection_ms.format(1.0),
            row.bytes_per_s.format(1e-3 / f64::from(row.members)),
            row.false_failures.format(1.0),
        ];
        lines.push(format!("| {} |", cells.join(" | ")));
    }
    lines
}

#[test]
fn gossip_matches_real_chitchat() {
    let mut recordings: Vec<Recording> = read_rows("chitchat/measured.csv");
    if !simulates_all_runs() {
        let smallest = recordings[0].members;
        recordings.retain(|recording| recording.members == smallest);
    }
    let comparisons: Vec<Comparison> = recordings
        .chunk_by(|run, next| run.members == next.members && run.loss.total_cmp(&next.loss).is_eq())
        .map(compare)
        .collect();
    comparisons.iter().for_each(assert_within_bounds);
    check_table("chitchat", &format_table(&comparisons));
}
