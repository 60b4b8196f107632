//! The later stages of a point give the same results, however a sweep is executed or opened.

use sim_core::settings::units::format_duration;
use sim_core::util::time::SECOND;

use crate::support::sandbox::{SILENT, Sandbox, assert_contains, number, run};

/// At 90% load, these M/M/1 queues need longer runs. The errors of a crash then vary enough to need more runs.
const FLEET: &str = "--servers 3 --concurrency 1 --service-time 100ms --balancers 1 --policy random --heartbeat off";
const AXES: &str = "--rate 20%,90% --fault none,crash(for=1s)";

fn sweep(sandbox: &Sandbox, options: &str) {
    sandbox.run_quietly(&format!("sweep {FLEET} {AXES} {options}"));
}

#[test]
#[ignore = "slow"]
fn shards_workers_and_threads_reach_the_same_stages() {
    let sandbox = Sandbox::with_files(&[]);
    sweep(&sandbox, "--out whole --threads 1");
    let points = sandbox.table("whole/points.csv");
    assert!(
        points
            .iter()
            .any(|point| number(point, "duration_s") > 1_000.0)
    );
    assert!(
        points
            .iter()
            .any(|point| number(point, "replications") > 5.0)
    );

    sweep(&sandbox, "--out first --shard 0/2 --threads 3");
    sweep(&sandbox, "--out second --shard 1/2");
    sandbox.run_quietly("sweep first second");
    assert!(sandbox.results("first") == sandbox.results("whole"));

    let mut command = sandbox.command(&format!("sweep {FLEET} {AXES} --quiet --out far"));
    command.env("LBSIM", env!("CARGO_BIN_EXE_lbsim"));
    let via = "\"$LBSIM\" work | tee -a returned";
    assert_eq!(run(command.args(["--via", via])), SILENT);
    assert!(sandbox.results("far") == sandbox.results("whole"));
    let runs = sandbox.journal("whole").len();
    assert_eq!(sandbox.read("returned").lines().count(), runs);

    // Neither repeating the command nor opening its results simulates anything.
    let screen = sandbox.stdout(&format!("sweep {FLEET} {AXES} --out whole"));
    assert_eq!(sandbox.stdout("sweep whole"), screen);
    assert_eq!(sandbox.journal("whole").len(), runs);
}

/// The p99 of an M/M/1 queue is ln(100) × 100 ms / (1 - 0.9) = 4,605 ms.
#[test]
fn a_default_run_reaches_the_exact_latency_and_its_times_repeat_it() {
    let sandbox = Sandbox::with_files(&[]);
    let command = format!("run {FLEET} --rate 90%");
    let screen = sandbox.stdout(&format!("{command} --out default --log default.csv"));
    let point = sandbox.table("default/points.csv").remove(0);
    assert!((number(&point, "latency_ms_p99") / 4_605.0 - 1.0).abs() < 0.1);
    assert_eq!(point["too_short"], "false");

    let [warmup, duration] = ["warmup_s", "duration_s"].map(|column| number(&point, column));
    let times = format!("lasting {duration} s each, including a warm-up of {warmup} s");
    assert_contains(&screen, &[&times]);
    sandbox.run_quietly(&format!(
        "{command} --warmup {warmup}s --duration {duration}s --out stated"
    ));
    assert_eq!(
        sandbox.read("stated/runs.csv"),
        sandbox.read("default/runs.csv")
    );

    sandbox.stdout(&format!("{command} --replications 1 --log first.csv"));
    assert_eq!(sandbox.read("default.csv"), sandbox.read("first.csv"));
}

#[test]
fn combining_shards_gives_growing_errors_one_length() {
    let sandbox = Sandbox::with_files(&[]);
    let command = "sweep --servers 3 --concurrency 1 --balancers 1 --heartbeat off --rate 60% --policy random \
                   --fault crash --service-time 100ms,300ms";
    for options in ["--out whole", "--out a --shard 0/2", "--out b --shard 1/2"] {
        sandbox.run_quietly(&format!("{command} {options}"));
    }
    sandbox.run_quietly("sweep a b");
    assert!(sandbox.results("a") == sandbox.results("whole"));

    let warning = "The measurements last from";
    let screen = |options| sandbox.lbsim(&format!("{command} --out c {options}"));
    assert!(!format!("{:?}", screen("")).contains(warning));
    assert_contains(&format!("{:?}", screen("--replications 1")), &[warning]);
}

#[test]
#[ignore = "slow"]
fn lengthened_results_move_aside_for_options_that_change_their_stages() {
    let command = format!("sweep {FLEET} --rate 50% --timeout 1s");
    for options in ["--warmup 3s", "--replications 20"] {
        let sandbox = Sandbox::with_files(&[]);
        sandbox.run_quietly(&format!("{command} --replications 5 --out a"));
        let lengthened = sandbox.read("a/points.csv");
        sandbox.lbsim(&format!("sweep a {options}"));
        assert_eq!(sandbox.read("a/previous-1/points.csv"), lengthened);

        sandbox.run_quietly(&format!("{command} --out fresh {options}"));
        assert_eq!(
            sandbox.read("a/points.csv"),
            sandbox.read("fresh/points.csv")
        );
    }
}

#[test]
fn a_stated_cold_start_stays_in_the_measurement() {
    let sandbox = Sandbox::with_files(&[]);
    let cold = "--set servers.0.cold_start.factor=5 --set servers.0.cold_start.decay=20s \
                --set servers.0.cold_start.initial=cold";
    let (code, ..) = sandbox.lbsim(&format!("run {FLEET} --rate 60% {cold} --slo p99=2s"));
    assert_eq!(code, 1);
}

#[test]
fn the_advice_on_an_unclear_verdict_keeps_the_length_of_the_runs() {
    let sandbox = Sandbox::with_files(&[]);
    sandbox.run_quietly(&format!("sweep {FLEET} --rate 50% --out a"));
    let point = &sandbox.table("a/points.csv")[0];
    let (p99_ms, duration_s) = (number(point, "latency_ms_p99"), number(point, "duration_s"));

    let output = sandbox.lbsim(&format!("run {FLEET} --rate 50% --slo p99={p99_ms:.0}ms"));
    let length = format_duration(duration_s as u64 * SECOND);
    let advice = format!("--replications 20 --duration {length} --warmup");
    assert_contains(&format!("{}{}", output.1, output.2), &[&advice]);
}

/// The crash raises the load of the other servers from 84% to 96%.
#[test]
fn a_fleet_that_is_nearly_full_after_a_fault_runs_longer() {
    let sandbox = Sandbox::with_files(&[]);
    let fleet = "--servers 8 --concurrency 4 --service-time 200ms --rate 84% --policy round_robin --fault crash";
    let [fixed, open] = ["--replications 5", ""].map(|options| {
        sandbox.run_quietly(&format!("sweep {fleet} {options} --out a"));
        sandbox.table("a/points.csv").remove(0)
    });

    assert_eq!(fixed["too_short"], "true");
    assert!(number(&open, "duration_s") >= 4.0 * number(&fixed, "duration_s"));
    assert_eq!(open["warmup_s"], fixed["warmup_s"]);
}

/// A crash hits the herd of these load balancers in some runs and not in others, so it needs more runs.
#[test]
fn runs_without_a_baseline_of_their_own_are_saved_and_sent_to_workers() {
    let command =
        "sweep --servers 12 --balancers 16 --policy lowest_latency --fault crash --duration 12s";
    let sandbox = Sandbox::with_files(&[]);
    let screen = sandbox.stdout(&format!("{command} --out whole"));
    let runs = sandbox.table("whole/runs.csv");
    let compared = runs.iter().filter(|run| !run["baseline_errors"].is_empty());
    assert!((5..=runs.len() / 2).contains(&compared.count()), "{screen}");
    assert_eq!(sandbox.stdout("sweep whole"), screen);

    let mut far = sandbox.command(&format!("{command} --quiet --out far"));
    far.env("LBSIM", env!("CARGO_BIN_EXE_lbsim"));
    assert_eq!(run(far.args(["--via", "\"$LBSIM\" work"])), SILENT);
    assert!(sandbox.results("far") == sandbox.results("whole"));
}
