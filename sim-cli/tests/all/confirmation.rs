//! A verdict is confirmed before it passes, its fault is aimed, and a gate that cannot test anything is refused.

use std::fmt::Write;

use crate::support::sandbox::{Sandbox, assert_contains, collapse_whitespace, number};

const FLEET: &str = "--concurrency 1 --service-time 100ms --balancers 1 --heartbeat off";

/// Returns the exit code of `lbsim` and all its output, in one line.
fn run(sandbox: &Sandbox, arguments: &str) -> (i32, String) {
    let (code, stdout, stderr) = sandbox.lbsim(arguments);
    (code, collapse_whitespace(&(stdout + &stderr)))
}

/// The slow server gets 5 req/s and serves 4.5, so its queue reaches 100 after about 200 s. It then rejects 0.5 req/s of 10.
#[test]
fn a_queue_that_fills_slowly_fails_the_gate_unless_the_duration_is_stated() {
    let sandbox = Sandbox::with_files(&[]);
    let gate = format!(
        "run {FLEET} --servers 2 --rate 10 --policy round_robin --set servers.0.backlog=100 \
         --fault slow(factor=2.222) --slo 1%,downtime=off --out a"
    );
    let (code, screen) = run(&sandbox, &gate);
    assert_eq!(code, 1, "{screen}");
    assert_contains(&screen, &["lasting 1200 s each", "missed (error rate)"]);
    let error_rate = number(&sandbox.table("a/points.csv")[0], "afterward_error_rate");
    assert!((error_rate - 0.05).abs() < 0.015, "{error_rate}");

    let (_, screen) = run(&sandbox, &format!("{gate} --duration 30s"));
    assert_contains(&screen, &["lasting 30 s each"]);
}

#[test]
fn a_search_confirms_its_result_and_keeps_comparable_values_however_it_is_run() {
    let sandbox = Sandbox::with_files(&[]);
    let search = "sweep --servers 2,4,5 --concurrency 1 --service-time 100ms --rate 12 --balancers 1 \
                  --policy least_connections --fault crash --replications 3";
    let slo = "--slo downtime=20s";
    let confirmed = "servers=4: verdict confirmed by 3 runs of 1200 s";

    let (_, screen) = run(&sandbox, &format!("{search} {slo} --out whole"));
    assert_contains(&screen, &[confirmed, "meets the SLO: 4."]);
    assert_eq!(run(&sandbox, "sweep whole").1, screen);

    for options in ["--out a --shard 0/2", "--out b --shard 1/2"] {
        sandbox.run_quietly(&format!("{search} {slo} {options}"));
    }
    sandbox.run_quietly("sweep a b");
    assert!(sandbox.results("a") == sandbox.results("whole"));

    sandbox.run_quietly(&format!("{search} --out plain"));
    assert_eq!(
        sandbox.read("plain/runs.csv"),
        sandbox.read("whole/runs.csv")
    );
    let journal = sandbox.journal("plain");
    assert_contains(
        &run(&sandbox, &format!("sweep plain {slo}")).1,
        &[confirmed],
    );
    assert_eq!(sandbox.journal("plain"), journal);
}

/// For 5 s, a request is slow with a probability of (e^-0.189 + 39 e^-9.45) / 40 = 2.1%.
#[test]
fn an_outage_that_each_run_could_have_by_chance_is_found_in_all_runs() {
    let sandbox = Sandbox::with_files(&[]);
    sandbox.lbsim(
        "run --servers 40 --rate 100 --policy round_robin --heartbeat off --fault slow(factor=50,for=5s,at=6s) \
         --slo p99=190ms --out a",
    );
    let downtime_s = number(&sandbox.table("a/points.csv")[0], "downtime_s");
    assert!((downtime_s - 5.0).abs() < 0.6, "{downtime_s}");
}

/// Writes 160 s of requests of 100 ms, which two servers take in turn: 8 req/s, but 16 req/s from 120 s to 140 s.
fn sandbox_with_peak() -> Sandbox {
    let mut log = "start_ms,duration_ms,server,status\n".to_owned();
    let mut time_ms = 0.0;
    for request in 0.. {
        let is_peak = (120e3..140e3).contains(&time_ms);
        writeln!(log, "{time_ms:.0},100,10.0.0.{}:80,200", request % 2).expect("text");
        time_ms += if is_peak { 62.5 } else { 125.0 };
        if time_ms > 160e3 {
            break;
        }
    }
    Sandbox::with_files(&[("log.csv", &log)])
}

/// One server serves 10 req/s.
#[test]
fn a_fault_that_ends_is_also_tried_at_the_peak_of_a_log() {
    let sandbox = sandbox_with_peak();
    let replay =
        "run --trace log.csv --concurrency 1 --balancers 1 --policy round_robin --replications 1";
    let slo = "--slo 5%,p90=2s,downtime=2s";
    for (options, is_at_peak) in [
        (format!("--fault crash(for=10s) {slo}"), true),
        (format!("--fault crash(for=10s,at=20s) {slo}"), false),
        (format!("--fault crash {slo}"), false),
        ("--fault crash(for=10s)".to_owned(), false),
    ] {
        let (code, screen) = run(&sandbox, &format!("{replay} {options}"));
        let moves = screen.contains("with the fault at the peak");
        assert_eq!(moves, is_at_peak, "{options}: {screen}");
        assert!(code == 1 || !is_at_peak, "{screen}");
    }
}

/// Under `random`, requests queue at the peak, unlike those of the log.
#[test]
fn a_question_about_another_policy_keeps_its_verdict() {
    let sandbox = sandbox_with_peak();
    let (_, screen) = run(
        &sandbox,
        "run --trace log.csv --servers 2 --concurrency 1 --balancers 1 --policy random --slo p90=10s --out a",
    );
    assert_contains(&screen, &["The SLO is met"]);
    assert!(!screen.contains("the replay has"), "{screen}");
    assert_contains(&run(&sandbox, "sweep a").1, &["The SLO is met"]);
}

#[test]
fn limits_are_refused_if_no_fault_can_act_or_no_bound_applies() {
    let sandbox = Sandbox::with_files(&[]);
    let fleet = "--servers 4 --rate 100 --duration 20s --replications 2";
    let drain = "--fault drain --slo p99=1s";
    for (options, code, message) in [
        (format!("--policy haproxy {drain}"), 2, "discovery.delay=1s"),
        (
            format!("--policy haproxy,random {drain}"),
            0,
            "`drain` has no effect",
        ),
        (
            format!("--policy haproxy --fault slow(factor=1.1) {drain}"),
            0,
            "`drain` has no effect",
        ),
        (
            "--policy haproxy --fault drain".to_owned(),
            0,
            "`drain` has no effect",
        ),
        (
            "--policy haproxy --fault drain --set expect.p99=<1s".to_owned(),
            2,
            "test nothing",
        ),
        (
            "--policy random --slo downtime=1s".to_owned(),
            0,
            "downtime has no effect",
        ),
        (
            "--policy random --set expect.nginx.p99=<1s".to_owned(),
            2,
            "checks nothing",
        ),
    ] {
        let (actual, screen) = run(&sandbox, &format!("run {fleet} {options}"));
        assert_eq!(actual, code, "{options}: {screen}");
        assert_contains(&screen, &[message]);
    }
}

/// The pause of 2 s leaves 200 requests at the load balancer, of which `max_connections` have a connection.
#[test]
fn more_waiting_requests_than_haproxy_can_queue_censor_the_errors() {
    let sandbox = Sandbox::with_files(&[]);
    for (options, expected) in [
        ("--policy haproxy --set max_connections=70", "true"),
        ("--policy haproxy --set max_connections=130", "false"),
        (
            "--policy haproxy --set max_connections=70 --set max_pending=500",
            "false",
        ),
        (
            "--policy round_robin --heartbeat off --set max_connections=70",
            "false",
        ),
    ] {
        sandbox.run_quietly(&format!(
            "sweep --servers 4 --rate 100 --balancers 1 --fault pause(servers=all,for=2s) --replications 1 \
             {options} --out a"
        ));
        let point = &sandbox.table("a/points.csv")[0];
        assert_eq!(point["errors_censored"], expected, "{options}");
    }
}

/// At 83% load, a few of 80 runs have seconds in which over 1% of the requests take 420 ms.
#[test]
fn the_usual_bursts_of_a_fleet_do_not_fail_the_confirmation_of_a_harmless_fault() {
    let (code, screen) = run(
        &Sandbox::with_files(&[]),
        "run --servers 6 --concurrency 4 --service-time 50ms --rate 400 --policy round_robin --fault pause(for=1ms) --slo p99=420ms",
    );
    assert_eq!(code, 0, "{screen}");
    assert_contains(&screen, &["Runs 80, "]);
}
