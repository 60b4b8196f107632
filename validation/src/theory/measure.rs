//! The measurements that columns of the tables are compared with.
//!
//! Times are in mean service times unless the name of the measurement has a unit.

use sim_core::metrics::MetricId;
use sim_core::metrics::run_result::ServerResult;
use sim_core::model::failure::RequestOutcome;
use sim_core::util::time::{SECOND, seconds};

use super::template::{RunView, SERVICE_NS};

const UNIT: f64 = SERVICE_NS as f64;
const UNIT_MS: f64 = UNIT / 1e6;

/// Extracts one value from a run, or NaN if the run has none. The second argument is the `at`
/// parameter of the column, such as a quantile.
pub type Measure = fn(&RunView<'_>, f64) -> f64;

/// All measurements, by the names that `validation/theory/tables.toml` uses.
pub const MEASURES: &[(&str, Measure)] = &[
    // Requests
    ("mean_latency", |run, _| {
        run.metric(MetricId::LatencyMsMean) / UNIT_MS
    }),
    ("mean_sojourn", |run, _| {
        run.metric(MetricId::LatencyMsMean) / UNIT_MS - run.round_trip_time()
    }),
    ("sd_sojourn", |run, _| {
        run.result.latency.to_hdr().stdev() / UNIT
    }),
    ("sojourn_p50", |run, _| sojourn(run, 0.5)),
    ("sojourn_p90", |run, _| sojourn(run, 0.9)),
    ("sojourn_p99", |run, _| sojourn(run, 0.99)),
    ("sojourn_p999", |run, _| sojourn(run, 0.999)),
    ("mean_wait", |run, _| {
        run.result.wait_sum_ns as f64 / run.result.served as f64 / UNIT
    }),
    ("waited", |run, _| {
        run.result.waited as f64 / run.result.served as f64
    }),
    ("succeeded", |run, _| run.fraction(RequestOutcome::Ok)),
    ("failed", |run, _| 1.0 - run.fraction(RequestOutcome::Ok)),
    ("succeeded_within", succeeded_within_s),
    ("refused", |run, _| refused(run)),
    ("accounted", |run, _| {
        run.fraction(RequestOutcome::Ok) + refused(run)
    }),
    ("throughput", |run, _| throughput(run)),
    // Servers. These are averages of samples, so they are not derived from the sojourn times by
    // Little's law.
    ("in_system", |run, _| {
        run.sample_mean(|bin| (bin.active + bin.waiting) as f64)
    }),
    ("waiting", |run, _| {
        run.sample_mean(|bin| bin.waiting as f64)
    }),
    // Poisson arrivals see time averages. If requests wait only when all slots are in use, this is
    // therefore the probability of waiting.
    ("all_busy", |run, _| {
        run.sample_mean(|bin| f64::from(bin.active >= run.scenario.slots()))
    }),
    ("busy", |run, _| busy(run)),
    // Slots in use as the load balancer counts them: from the selection to the response.
    ("taken", |run, _| {
        busy(run) + throughput(run) * run.round_trip_time()
    }),
    // `taken` for a single server. Servers are numbered from 1.
    ("taken_of", |run, server| {
        let busy_ns = run.result.servers[server as usize - 1].busy_ns as f64;
        busy_ns / UNIT / run.window() * (1.0 / (1.0 - run.round_trip_time()))
    }),
    ("share_away", |run, _| {
        sum(run, |server| server.paused_ns + server.slowed_ns) / UNIT / run.window()
    }),
    ("utilization_of_busiest", utilization_of_busiest),
    // The fraction of attempts that found the server up. Poisson arrivals see time averages.
    ("availability", |run, _| {
        let alive = sum(run, |server| server.admitted + server.full);
        alive / (alive + sum(run, |server| server.arrived_dead))
    }),
    ("survival", |run, _| {
        sum(run, |server| server.completed) / sum(run, |server| server.admitted)
    }),
    // Subsets
    ("connections_cv", |run, _| {
        run.metric(MetricId::ConnectionsCv)
    }),
    ("connections_max", |run, _| {
        let connections = run.result.servers.iter().map(|server| server.connections);
        connections.max().unwrap_or(0) as f64
    }),
    // Failure detection
    ("false_suspicions_per_s", |run, _| false_failures_per_s(run)),
    ("frac_time_suspected", |run, _| {
        run.metric(MetricId::FalseFailureShare)
    }),
    ("mean_false_suspicion_s", |run, _| {
        run.metric(MetricId::FalseFailureShare) / false_failures_per_s(run)
    }),
    // Samples are taken on a grid of quanta, just after heartbeats are received. That overstates
    // the age by half a quantum on average.
    ("mean_age_s", |run, _| {
        let samples: u64 = run.bins().iter().map(|bin| bin.view_age_samples).sum();
        let sum_ns: u128 = run.bins().iter().map(|bin| bin.view_age_sum_ns).sum();
        sum_ns as f64 / 1e9 / samples as f64 - seconds(run.scenario.engine.quantum_ns) / 2.0
    }),
    ("detection_mean", |run, _| mean(&detections_s(run))),
    ("p_already_suspected", |run, _| {
        share(&detections_s(run), |time| time == 0.0)
    }),
    ("detection", |run, quantile| {
        let times = detections_s(run);
        let index = (quantile * times.len() as f64).ceil() - 1.0;
        times.get(index as usize).copied().unwrap_or(f64::NAN)
    }),
    ("suspicion_mean", |run, _| mean(&periods_to_suspicion(run))),
    ("suspicion_in_first", |run, _| {
        share(&periods_to_suspicion(run), |periods| periods < 1.5)
    }),
    // Gossip
    ("convergence_mean", |run, _| {
        run.result.consistency.convergence.to_hdr().mean() / UNIT
    }),
    ("convergence_sd", |run, _| {
        run.result.consistency.convergence.to_hdr().stdev() / UNIT
    }),
    ("mean_rounds", |run, _| mean_of_rounds(run, |rounds| rounds)),
    ("sd_rounds", |run, _| {
        let mean = mean_of_rounds(run, |rounds| rounds);
        mean_of_rounds(run, |rounds| (rounds - mean).powi(2)).sqrt()
    }),
    ("all_informed_after", |run, round| {
        mean_of_rounds(run, |rounds| f64::from(rounds <= round))
    }),
    ("informed_after", informed_after),
];

/// Returns a quantile of the time at the server: the midpoint of the bucket that contains it.
fn sojourn(run: &RunView<'_>, quantile: f64) -> f64 {
    let Some(highest_ns) = run.result.latency.quantile_ns(quantile) else {
        return f64::NAN;
    };
    let (first_ns, last_ns) = run.result.latency.bucket(highest_ns).into_inner();
    f64::midpoint(first_ns.saturating_sub(1) as f64, last_ns as f64) / UNIT - run.round_trip_time()
}

/// Returns the fraction of the measured requests that got a response within `limit_s` seconds.
fn succeeded_within_s(run: &RunView<'_>, limit_s: f64) -> f64 {
    let limit_ns = (limit_s * SECOND as f64) as u64;
    let histogram = run.result.latency.to_hdr();
    let within = histogram
        .iter_recorded()
        .take_while(|step| step.value_iterated_to() <= limit_ns);
    let count: u64 = within.map(|step| step.count_since_last_iteration()).sum();
    count as f64 / run.result.measured.arrived as f64
}

/// Returns the fraction of requests that were refused, either by a full server or by a load
/// balancer that considers all servers full.
fn refused(run: &RunView<'_>) -> f64 {
    run.fraction(RequestOutcome::Full) + run.fraction(RequestOutcome::Rejected)
}

fn throughput(run: &RunView<'_>) -> f64 {
    run.result.measured.count(RequestOutcome::Ok) as f64 / run.window()
}

fn sum(run: &RunView<'_>, count: impl Fn(&ServerResult) -> u64) -> f64 {
    run.result.servers.iter().map(count).sum::<u64>() as f64
}

/// Returns the mean number of slots in use, over all servers.
fn busy(run: &RunView<'_>) -> f64 {
    let busy_ns: u128 = run.result.servers.iter().map(|server| server.busy_ns).sum();
    busy_ns as f64 / UNIT / run.window()
}

/// Returns the utilization of the servers with the highest planned utilization. Taking the highest
/// measured utilization instead would be biased upward.
fn utilization_of_busiest(run: &RunView<'_>, _: f64) -> f64 {
    let groups = run.scenario.servers.iter();
    let planned: Vec<f64> = groups.map(|group| group.weight / group.speed).collect();
    let highest = planned.iter().copied().fold(0.0, f64::max);
    let servers = planned.iter().zip(&run.result.servers);
    let busiest = servers.filter(|&(&planned, _)| planned > highest * (1.0 - 1e-6));
    mean(
        &busiest
            .map(|(_, server)| server.busy_ns as f64)
            .collect::<Vec<_>>(),
    ) / UNIT
        / run.window()
}

/// Returns how often one load balancer wrongly marks one server as down, per second.
fn false_failures_per_s(run: &RunView<'_>) -> f64 {
    let pairs = run.result.servers.len() * run.result.nodes.len();
    run.metric(MetricId::FalseFailuresTotal) / pairs as f64 / seconds(run.result.end_ns)
}

/// Returns the sorted times from a crash to its detection, in seconds. The time is 0 if the server
/// was already suspected.
fn detections_s(run: &RunView<'_>) -> Vec<f64> {
    let nodes = || run.result.nodes.iter().map(|node| &node.detection);
    let mut times = vec![
        0.0;
        nodes()
            .map(|detection| detection.crashed_unused as usize)
            .sum()
    ];
    times.extend(
        nodes()
            .flat_map(|detection| &detection.detection_ns)
            .map(|&ns| seconds(ns)),
    );
    times.sort_by(f64::total_cmp);
    times
}

/// Returns the time from each crash of a member to the first failed probe, in whole probe
/// intervals starting at 1. The suspicion follows one interval after that probe.
fn periods_to_suspicion(run: &RunView<'_>) -> Vec<f64> {
    let times_ns = run.result.membership.first_suspicion_ns.iter();
    times_ns
        .map(|&ns| (ns.div_ceil(SERVICE_NS).max(2) - 1) as f64)
        .collect()
}

fn mean(values: &[f64]) -> f64 {
    values.iter().sum::<f64>() / values.len() as f64
}

fn share(values: &[f64], is_counted: impl Fn(f64) -> bool) -> f64 {
    values.iter().filter(|&&value| is_counted(value)).count() as f64 / values.len() as f64
}

/// Returns the mean, over all heartbeats, of a function of the number of gossip rounds that the
/// heartbeat needed to reach all load balancers.
///
/// The first load balancer receives a heartbeat one quantum after a round has begun. What it then
/// pushes arrives a whole number of rounds later. A load balancer that pulls in that round has the
/// heartbeat one quantum later.
fn mean_of_rounds(run: &RunView<'_>, value: impl Fn(f64) -> f64) -> f64 {
    let round_in_quanta = (SERVICE_NS / run.scenario.engine.quantum_ns) as f64;
    let histogram = run.result.consistency.convergence.to_hdr();
    let mut sum = 0.0;
    let mut count = 0.0;
    for step in histogram.iter_recorded() {
        // Times are whole quanta, but bucket boundaries are not, so round.
        let quanta = step.value_iterated_to() as f64 / run.scenario.engine.quantum_ns as f64;
        let times = step.count_since_last_iteration() as f64;
        sum += value((quanta.round() / round_in_quanta).ceil()) * times;
        count += times;
    }
    sum / count
}

/// Returns the mean fraction of load balancers that have a heartbeat at the `round`-th sample after
/// it was sent.
///
/// The fraction follows from the mean age of the views. A view that has the heartbeat is as old as
/// the heartbeat, and any other view is older by one heartbeat interval.
fn informed_after(run: &RunView<'_>, round: f64) -> f64 {
    let nodes = run.result.nodes.len() as f64;
    let servers = run.result.servers.len() as u64;
    let sample_ns = u128::from(run.scenario.engine.sample_interval_ns);
    let interval_ns = u128::from(run.scenario.heartbeat.interval_ns);
    let warmup_bins = u128::from(run.scenario.warmup_ns) / sample_ns;

    let mut shares = Vec::new();
    for (index, bin) in run.bins().iter().enumerate() {
        let sampled_at_ns = (warmup_bins + index as u128 + 1) * sample_ns;
        let age_ns = sampled_at_ns % interval_ns;
        if age_ns != round as u128 * sample_ns {
            continue;
        }

        let samples = u128::from(bin.view_age_samples);
        let stale_views = (bin.view_age_sum_ns - samples * age_ns) / interval_ns;
        // Every `stride`-th view is sampled, starting with the first. The first views received the
        // heartbeats directly.
        let stride = (nodes * servers as f64 / samples as f64).ceil() as u64;
        let direct_views = u128::from(servers.div_ceil(stride));

        // One load balancer has each heartbeat from the start, and the others depend on gossip.
        let informed_by_gossip = samples as f64 - (stale_views + direct_views) as f64;
        let share_of_others = informed_by_gossip / (samples - direct_views) as f64;
        shares.push((1.0 + (nodes - 1.0) * share_of_others) / nodes);
    }
    mean(&shares)
}
