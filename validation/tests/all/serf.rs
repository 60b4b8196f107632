//! Simulates the recorded runs of real Serf clusters in `validation/experiments/serf/measured.csv`, with the
//! defaults of `[membership]`.

use std::ops::RangeInclusive;

use lbsim_report::format::number::count;
use lbsim_validation::accuracy_page::{check_table, simulates_all_runs};
use sim_core::{MetricId, Simulation};

/// Returns the mean of a recorded metric.
fn real(members: u32, setting: &str, metric: &str) -> f64 {
    let file = include_str!("../../experiments/serf/measured.csv").as_bytes();
    let rows = csv::Reader::from_reader(file).into_deserialize();
    let values: Vec<f64> = rows
        .map(|row| row.expect("a valid row"))
        .filter(|row: &(u32, String, String, String, String, f64)| {
            (row.0, &*row.3, &*row.4) == (members, setting, metric)
        })
        .map(|row| row.5)
        .collect();
    values.iter().sum::<f64>() / values.len() as f64
}

/// Returns each of `metrics` in each of `runs` runs of `seconds`. `settings` are further keys.
fn simulate<const N: usize>(
    members: u32,
    (runs, seconds): (u32, u32),
    settings: &str,
    metrics: [MetricId; N],
) -> Vec<[f64; N]> {
    let scenario = format!(
        "duration = '{seconds}s'\nwarmup = '10s'\npolicy = 'round_robin'\nheartbeat = 'off'
         balancers.count = {members}\nnetwork.latency.constant.mean = '2ms'
         engine.sample_interval = '1s'\nworkload.arrivals.poisson.rate = '2/s'
         servers = [{{ count = 1, concurrency = 64, service_time.constant.mean = '1ms' }}]
         membership.seeds = '0..1'\n{settings}"
    );
    let run = |replication| {
        let run = Simulation::builder(&scenario)
            .replication(replication)
            .run();
        let values = run.expect("a valid scenario").metrics();
        metrics.map(|metric| values.value(metric).expect("a known metric"))
    };
    (0..runs).map(run).collect()
}

fn mean<const N: usize>(runs: &[[f64; N]], index: usize) -> f64 {
    runs.iter().map(|run| run[index]).sum::<f64>() / runs.len() as f64
}

#[test]
fn membership_matches_real_serf() {
    use MetricId::{
        FalseDeathsTotal, FalseSuspicionsTotal, FirstSuspicionMsMax, MemberBytesPerS,
        MemberMessagesPerS, MembersKnownMsMax,
    };

    let mut lines = vec![
        "| Members | Kill to first suspicion (ms) | Kill until all know (ms) | Join until all know (ms) \
         | Idle packets/s | Idle bytes/s | False suspicions per minute at 25% packet loss |"
            .to_owned(),
        "|--:|--:|--:|--:|--:|--:|--:|".to_owned(),
    ];
    for members in [8, 16, 32, 64]
        .into_iter()
        .take(if simulates_all_runs() { 4 } else { 1 })
    {
        // Returns the cell of the table.
        let compare = |setting: &str, metric: &str, simulated: f64, ratios: RangeInclusive<f64>| {
            let real = real(members, setting, metric);
            let cell = format!("{} ({})", count(real.round()), count(simulated.round()));
            let agrees = (ratios.start() * real..=ratios.end() * real).contains(&simulated);
            assert!(agrees, "{members} members, {metric} {setting}: {cell}");
            cell
        };
        let mut cells = Vec::new();
        let fault = |keys: &str| format!("faults = [{{ at = '10s', {keys}.balancers = '3..4' }}]");

        let kills = simulate(
            members,
            (30, 30),
            &fault("balancer_crash"),
            [FirstSuspicionMsMax, MembersKnownMsMax],
        );
        cells.push(compare(
            "",
            "first_suspicion_ms",
            mean(&kills, 0),
            0.85..=1.15,
        ));
        cells.push(compare("", "death_known_ms", mean(&kills, 1), 0.93..=1.07));

        let joins = simulate(
            members,
            (30, 14),
            &fault("balancer_join"),
            [MembersKnownMsMax],
        );
        cells.push(compare("", "join_known_ms", mean(&joins, 0), 0.7..=1.0));

        let idle = simulate(members, (2, 70), "", [MemberMessagesPerS, MemberBytesPerS]);
        cells.push(compare("", "packets_per_s", mean(&idle, 0), 0.92..=1.08));
        // A known difference, which the documentation states: Serf's messages are larger.
        cells.push(compare(
            "",
            "bytes_per_s",
            mean(&idle, 1),
            1.0 / 2.8..=1.0 / 1.9,
        ));

        for seconds in [3, 12] {
            let pause = fault(&format!("for = '{seconds}s', pause"));
            let runs = simulate(members, (5, 13 + seconds), &pause, [FalseDeathsTotal]);
            let died: Vec<_> = runs.iter().map(|[deaths]| [deaths.min(1.0)]).collect();
            compare(
                &format!("{seconds}s"),
                "declared_dead",
                mean(&died, 0),
                1.0..=1.0,
            );
        }

        // Packet loss was not recorded for the largest cluster.
        if members < 64 {
            let lossy = simulate(
                members,
                (10, 60),
                "membership.loss = 0.25",
                [FalseSuspicionsTotal],
            );
            cells.push(compare(
                "25%",
                "false_suspicions_per_min",
                mean(&lossy, 0),
                0.9..=1.6,
            ));
        } else {
            cells.push("not run".to_owned());
        }
        lines.push(format!("| {members} | {} |", cells.join(" | ")));
    }
    check_table("serf", &lines);
}
