//! Simulates the recorded runs of real Serf clusters in `validation/experiments/serf/measured.csv`, with the
//! defaults of `[membership]`.

use std::ops::RangeInclusive;

use lbsim_report::format::number::count;
use lbsim_validation::accuracy_page::{check_table, simulates_all_runs};
use lbsim_validation::cell_files::read_rows;
use serde::Deserialize;
use sim_core::{MetricId, Metrics, Simulation};

/// The numbers of members of the recorded clusters.
const SIZES: [u32; 4] = [8, 16, 32, 64];

/// A row of `serf/measured.csv`.
#[derive(Deserialize)]
struct Measurement {
    members: u32,
    /// The length of a pause or the packet loss, if the run had one.
    setting: String,
    metric: String,
    value: f64,
}

/// One size of a cluster, with its recorded measurements.
struct Cluster<'a> {
    members: u32,
    measurements: &'a [Measurement],
}

impl Cluster<'_> {
    /// Simulates `runs` runs of `duration_s`. `settings` are further keys of the scenario.
    fn simulate(&self, settings: &str, runs: u32, duration_s: u32) -> Vec<Metrics> {
        let members = self.members;
        let scenario = format!(
            "duration = '{duration_s}s'\nwarmup = '10s'\npolicy = 'round_robin'\nheartbeat = 'off'
             balancers.count = {members}\nnetwork.latency.constant.mean = '2ms'
             engine.sample_interval = '1s'\nworkload.arrivals.poisson.rate = '2/s'
             servers = [{{ count = 1, concurrency = 64, service_time.constant.mean = '1ms' }}]
             membership.seeds = '0..1'\n{settings}"
        );

        let mut metrics = Vec::new();
        for replication in 0..runs {
            // Without a limit on the p99, no baseline is simulated.
            let run = Simulation::builder(&scenario)
                .set("slo.p99", "off")
                .replication(replication)
                .run();
            metrics.push(run.expect("a valid scenario").metrics());
        }
        metrics
    }

    /// Asserts that the ratio of `simulated` to the mean of a recorded metric is within `ratios`. Returns
    /// both values as a cell of the table.
    fn compare(
        &self,
        setting: &str,
        metric: &str,
        simulated: f64,
        ratios: RangeInclusive<f64>,
    ) -> String {
        let members = self.members;
        let rows = self.measurements.iter();
        let rows = rows
            .filter(|row| row.members == members && row.setting == setting && row.metric == metric);
        let real = mean(rows.map(|row| row.value));

        let cell = format!("{} ({})", count(real.round()), count(simulated.round()));
        let agrees = (ratios.start() * real..=ratios.end() * real).contains(&simulated);
        assert!(agrees, "{members} members, {metric} {setting}: {cell}");
        cell
    }

    /// Compares the times until the first member suspects a killed member, and until all know of its death.
    fn compare_kill(&self) -> [String; 2] {
        let runs = self.simulate(&fault("balancer_crash"), 30, 30);
        let suspicion_ms = mean(values(&runs, MetricId::FirstSuspicionMsMax));
        let known_ms = mean(values(&runs, MetricId::MembersKnownMsMax));
        [
            self.compare("", "first_suspicion_ms", suspicion_ms, 0.85..=1.15),
            self.compare("", "death_known_ms", known_ms, 0.93..=1.07),
        ]
    }

    /// Compares the time until all members know a new member.
    fn compare_join(&self) -> String {
        let runs = self.simulate(&fault("balancer_join"), 30, 14);
        let known_ms = mean(values(&runs, MetricId::MembersKnownMsMax));
        self.compare("", "join_known_ms", known_ms, 0.7..=1.0)
    }

    /// Compares the packets and the bytes per second without a fault.
    fn compare_idle_traffic(&self) -> [String; 2] {
        let runs = self.simulate("", 2, 70);
        let packets_per_s = mean(values(&runs, MetricId::MemberMessagesPerS));
        let bytes_per_s = mean(values(&runs, MetricId::MemberBytesPerS));
        [
            self.compare("", "packets_per_s", packets_per_s, 0.92..=1.08),
            // A known difference, which the documentation states: Serf's messages are larger.
            self.compare("", "bytes_per_s", bytes_per_s, 1.0 / 2.8..=1.0 / 1.9),
        ]
    }

    /// Asserts that a member that pauses for `pause_s` is declared dead exactly if it is in Serf.
    fn check_pause(&self, pause_s: u32) {
        let pause = fault(&format!("for = '{pause_s}s', pause"));
        let runs = self.simulate(&pause, 5, 13 + pause_s);
        let deaths = values(&runs, MetricId::FalseDeathsTotal);
        let dead_share = mean(deaths.map(|deaths| deaths.min(1.0)));
        self.compare(
            &format!("{pause_s}s"),
            "declared_dead",
            dead_share,
            1.0..=1.0,
        );
    }

    /// Compares the false suspicions per minute at a packet loss of 25%.
    fn compare_packet_loss(&self) -> String {
        // Packet loss was not recorded for the largest cluster.
        if self.members == 64 {
            return "not run".to_owned();
        }

        let runs = self.simulate("membership.loss = 0.25", 10, 60);
        let suspicions = mean(values(&runs, MetricId::FalseSuspicionsTotal));
        self.compare("25%", "false_suspicions_per_min", suspicions, 0.9..=1.6)
    }
}

/// Returns the key of a fault of one member at the end of the warm-up. `keys` end with the kind of fault.
fn fault(keys: &str) -> String {
    format!("faults = [{{ at = '10s', {keys}.balancers = '3..4' }}]")
}

fn values(runs: &[Metrics], metric: MetricId) -> impl Iterator<Item = f64> {
    runs.iter()
        .map(move |run| run.value(metric).expect("a known metric"))
}

fn mean(values: impl Iterator<Item = f64>) -> f64 {
    let values: Vec<f64> = values.collect();
    values.iter().sum::<f64>() / values.len() as f64
}

#[test]
fn membership_matches_real_serf() {
    let measurements: Vec<Measurement> = read_rows("serf/measured.csv");
    let sizes = if simulates_all_runs() {
        &SIZES[..]
    } else {
        &SIZES[..1]
    };

    let mut lines = vec![
        "| Members | Kill to first suspicion (ms) | Kill until all know (ms) | Join until all know (ms) \
         | Idle packets/s | Idle bytes/s | False suspicions per minute at 25% packet loss |"
            .to_owned(),
        "|--:|--:|--:|--:|--:|--:|--:|".to_owned(),
    ];
    for &members in sizes {
        let cluster = Cluster {
            members,
            measurements: &measurements,
        };
        let mut cells = Vec::new();
        cells.extend(cluster.compare_kill());
        cells.push(cluster.compare_join());
        cells.extend(cluster.compare_idle_traffic());
        cells.push(cluster.compare_packet_loss());
        lines.push(format!("| {members} | {} |", cells.join(" | ")));

        cluster.check_pause(3);
        cluster.check_pause(12);
    }
    check_table("serf", &lines);
}
