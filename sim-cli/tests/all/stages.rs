//! The later stages of a point give the same results, however a sweep is executed or opened.

use crate::support::sandbox::{SILENT, Sandbox, assert_contains, number, run};

/// At 90% load, these M/M/1 queues need longer runs. The errors of a crash then vary enough to need more runs.
const FLEET: &str = "--servers 3 --concurrency 1 --service-time 100ms --balancers 1 --policy random --heartbeat off";
const AXES: &str = "--rate 20%,90% --fault none,crash(for=1s)";

fn sweep(sandbox: &Sandbox, options: &str) {
    sandbox.run_quietly(&format!("sweep {FLEET} {AXES} {options}"));
}

#[test]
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
