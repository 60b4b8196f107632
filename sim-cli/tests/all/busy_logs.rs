//! Tests how the commands treat the real log of a busy fleet: four gunicorn servers with four workers each.

use std::fs;

use lbsim_validation::cell_files::locate;

use crate::support::sandbox::{Sandbox, assert_contains, collapse_whitespace, number};

const REPLAY: &str = "--trace a.gz --balancers 1 --policy haproxy_roundrobin --replications 1";

fn sandbox_with_log() -> Sandbox {
    let sandbox = Sandbox::with_files(&[]);
    let log = locate("applications/busy/gunicorn-4-workers.log.gz");
    fs::copy(log, sandbox.path("a.gz")).expect("copied");
    sandbox
}

fn screen(sandbox: &Sandbox, arguments: &str) -> String {
    collapse_whitespace(&sandbox.stdout(arguments))
}

#[test]
fn a_log_supplies_the_number_of_servers_unless_the_user_states_it() {
    let sandbox = sandbox_with_log();
    sandbox.stdout("new stated.toml --servers 7");
    sandbox.stdout("new logged.toml --trace a.gz");

    for (arguments, expected) in [
        ("--trace a.gz", 4),
        ("--trace a.gz --service-time 10ms", 4),
        ("logged.toml", 4),
        ("--trace a.gz --servers 5", 5),
        ("--trace a.gz --set servers.N.count=6", 6),
        ("--trace a.gz stated.toml", 7),
    ] {
        let text = sandbox.stdout(&format!("check --json {arguments}"));
        let json: serde_json::Value = serde_json::from_str(&text).expect("JSON");
        assert_eq!(json["servers"], expected, "{arguments}");
    }
}

#[test]
fn the_heading_describes_the_log_even_after_the_log_is_gone() {
    let sandbox = sandbox_with_log();
    let first = screen(
        &sandbox,
        &format!("sweep {REPLAY} --concurrency 3,4 --out out"),
    );
    fs::remove_file(sandbox.path("a.gz")).expect("removed");

    for text in [first, screen(&sandbox, "sweep out")] {
        let expected = [
            "Servers 4 (from the log) with 3 to 4 workers;",
            "minus the queueing for 4 workers per server, mean 209 ms",
            "Log 4 servers, mean latency 428 ms, p99 1.63 s",
            "use `--concurrency 4`",
        ];
        assert_contains(&text, &expected);
    }

    // The waits are those of the logged workers, so three workers are overloaded.
    let points = sandbox.table("out/points.csv");
    assert!(number(&points[0], "latency_ms_mean") > 2_000.0);
    assert!((385.0..470.0).contains(&number(&points[1], "latency_ms_mean")));
}

#[test]
fn both_checks_warn_if_the_queueing_stays_in_the_times() {
    let sandbox = sandbox_with_log();
    let removed = screen(&sandbox, &format!("run {REPLAY} --servers 4"));
    assert!(!removed.contains("Warning") && !removed.contains("from the log"));
    assert_contains(&removed, &["4 with 4 workers (assumed"]);

    let off = "--set workload.arrivals.trace.workers=off";
    let kept = screen(&sandbox, &format!("run {REPLAY} {off}"));
    let warnings = ["but the log has 428 ms", "longer while the fleet is busier"];
    assert_contains(&kept, &warnings);

    let unused = "--set workload.arrivals.trace.workers=4 --service-time 10ms";
    sandbox.assert_rejects(&format!("run {REPLAY} {unused}"), "`workers` needs");
}

#[test]
fn the_default_workers_get_a_warning_if_the_log_shows_fewer() {
    let sandbox = Sandbox::with_files(&[]);
    let log = locate("applications/busy/node-pool.log.gz");
    fs::copy(log, sandbox.path("a.gz")).expect("copied");

    let advice = "shows 2 workers per server, but the simulated servers have the default of 4";
    let assumed = screen(&sandbox, &format!("run {REPLAY} --servers 3"));
    assert_contains(&assumed, &["Warning", advice]);

    let stated = format!("run {REPLAY} --servers 3 --concurrency 4");
    assert!(!screen(&sandbox, &stated).contains(advice));
}

#[test]
fn the_fleet_in_the_readme_needs_six_servers_to_survive_a_crash() {
    let question = "--servers 5,6 --concurrency 4 --slo p99=1400ms --fault crash";
    let command = format!("sweep {REPLAY} {question} --replications 5");
    let text = screen(&sandbox_with_log(), &command);

    assert_contains(&text, &["Smallest tested size that meets the SLO: 6."]);
    let claim = "To survive `--fault crash`, the fleet needs six.";
    assert_contains(include_str!("../../../README.md"), &[claim]);
}
