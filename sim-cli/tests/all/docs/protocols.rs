//! Tests of the examples that add protocols, and of the guide based on them.

use crate::docs::extensions::run_example;
use crate::support::sandbox::{Sandbox, assert_contains, number};

const GUIDE: &str = include_str!("../../../../docs/guides/custom-protocol.md");

fn create_sandbox() -> Sandbox {
    Sandbox::with_files(&[
        (
            "tokens.toml",
            include_str!("../../../examples/idle_tokens.toml"),
        ),
        (
            "leader.toml",
            include_str!("../../../examples/leader_weights.toml"),
        ),
    ])
}

/// Sweeps with the example `name`, and returns the `metrics` of the only point.
fn measure<const N: usize>(name: &str, arguments: &str, metrics: [&str; N]) -> [f64; N] {
    let sandbox = create_sandbox();
    run_example(name, &sandbox, &format!("sweep {arguments} --out out"), 0);
    let runs = sandbox.table("out/runs.csv");
    metrics
        .map(|metric| runs.iter().map(|run| number(run, metric)).sum::<f64>() / runs.len() as f64)
}

fn assert_close(actual: f64, expected: f64, tolerance: f64) {
    assert!(
        (actual / expected - 1.0).abs() < tolerance,
        "{actual}, expected {expected}"
    );
}

/// The tokens form a closed product-form network, in which one is away for 21.25 ms: a delay and the service, half a step, and
/// another delay. Mean value analysis gives these shares.
#[test]
#[ignore = "slow"]
fn without_an_exchange_tokens_block_as_in_theory() {
    for (traffic, seconds, blocked) in [("[1,1]", 250, 0.2226), ("[4,1]", 60, 0.6001)] {
        let arguments = format!(
            "tokens.toml --policy idle_first(blocking=true) --set tokens.step=500us --set balancers.traffic={traffic} \
             --duration {seconds}s --replications 2"
        );
        assert_close(
            measure("idle_tokens", &arguments, ["error_rate"])[0],
            blocked,
            0.02,
        );
    }
}

/// Erlang's formula gives 13.8% for one pool of all tokens, which no exchange can beat.
#[test]
fn an_exchange_brings_the_tokens_to_the_busy_load_balancer() {
    let arguments = "tokens.toml --policy idle_first(blocking=true) --set balancers.traffic=[4,1] --set tokens.exchange=2ms \
        --duration 8s --replications 1";
    let [blocked] = measure("idle_tokens", arguments, ["error_rate"]);
    assert!((0.138..0.35).contains(&blocked), "{blocked}");
}

/// At equal utilization, the mean is 8 servers / (600 - 360 req/s), plus a round trip. Each second has 8 reports of 8 bytes and 2
/// pushes of 72 bytes, with 28 bytes of headers each.
#[test]
#[ignore = "slow"]
fn a_leader_equalizes_the_utilization() {
    let metrics = ["latency_ms_mean", "control_bytes_per_s"];
    let [mean_ms, bytes] = measure("leader_weights", "leader.toml --replications 4", metrics);
    assert_close(mean_ms, 33.33 + 1.0, 0.02);
    assert_close(bytes, 8.0 * 36.0 + 2.0 * 100.0, 0.005);
}

/// Under random routing, a server crosses between 1 and 2 requests `2 x 5 req/s x (1 - 0.5) x 0.5` times per second.
#[test]
fn reports_at_a_threshold_have_the_rate_of_its_crossings() {
    let fleet = "--servers 40 --concurrency 1 --service-time 100ms --rate 200 --balancers 2 --heartbeat off --policy random \
        --duration 23s --replications 1 --set thresholds.load=1";
    let metrics = ["control_messages_per_s", "latency_ms_mean"];
    let [messages, blind_ms] = measure(
        "threshold_reports",
        &format!("{fleet} --set thresholds.avoid=false"),
        metrics,
    );
    assert_close(messages, 2.5 * 40.0 * 2.0, 0.1);

    // A request then waits for at most one other, which is there half of the time.
    let [_, mean_ms] = measure("threshold_reports", fleet, metrics);
    assert!(mean_ms < 150.0 && blind_ms > 180.0, "{mean_ms}, {blind_ms}");
}

#[test]
fn a_partition_stops_the_tokens() {
    let arguments = "tokens.toml --policy idle_first(blocking=true) --duration 6s --replications 1 \
        --fault network(servers=100%,traffic=heartbeats,at=4s)";
    let [errors] = measure("idle_tokens", arguments, ["errors"]);
    // A quarter of the 1,800 requests before the partition find no token, and all of the 1,800 after it.
    assert_close(errors, 2_250.0, 0.08);
}

/// One server is busy for 5 ms per request, plus up to 3 ms until its token is back. A request that waits for the queue's
/// own period instead would take far longer.
#[test]
fn a_token_wakes_a_waiting_request() {
    let arguments = "tokens.toml --policy idle_first(blocking=true) --servers 1 --balancers 1 --rate 60 --duration 12s \
        --set servers.0.service_time={constant.mean=\"5ms\"} --set on_no_server.queue.timeout=60s --replications 1";
    let [mean_ms, errors] = measure("idle_tokens", arguments, ["latency_ms_mean", "errors"]);
    assert!(mean_ms < 11.0 && errors == 0.0, "{mean_ms}, {errors}");
}

#[test]
fn a_protocol_has_the_same_results_on_any_number_of_threads() {
    let sandbox = create_sandbox();
    for threads in [1, 4] {
        let arguments = format!(
            "sweep tokens.toml --servers 600 --balancers 8 --rate 80% --duration 400ms --warmup 100ms --replications 1 \
             --set tokens.exchange=5ms --set network.latency={{uniform={{min=\"400us\",max=\"3ms\"}}}} --threads {threads} --out {threads}"
        );
        run_example("idle_tokens", &sandbox, &arguments, 0);
    }
    assert_eq!(sandbox.read("1/runs.csv"), sandbox.read("4/runs.csv"));
}

#[test]
fn a_protocol_reaches_its_policy_in_slow_start_and_refuses_several_policies() {
    let arguments = "tokens.toml --set slow_start=on --fault add --duration 5s --replications 1";
    assert!(measure("idle_tokens", arguments, ["control_messages_per_s"])[0] > 100.0);

    for (options, cause) in [
        (
            "--set servers.1.count=2 --set servers.1.priority=1",
            "one policy per priority",
        ),
        (
            "--set servers.0.count={a=9,b=9} --set balancers.count={a=1,b=1} --set zones=own",
            "one policy per zone",
        ),
    ] {
        let text = run_example(
            "idle_tokens",
            &create_sandbox(),
            &format!("check tokens.toml {options}"),
            2,
        );
        assert_contains(&text, &[cause]);
    }
}

#[test]
#[ignore = "slow"]
fn the_guide_prints_what_it_shows() {
    let sandbox = create_sandbox();
    let source = include_str!("../../../examples/idle_tokens.rs");
    let mut output = String::new();
    for block in GUIDE.split("```").skip(1).step_by(2) {
        let (language, text) = block.split_once('\n').expect("a language");
        let mut lines = text.lines().map(str::trim).filter(|line| *line != "...");
        match language {
            "rust" => lines.for_each(|line| assert_contains(source, &[line])),
            "text" => lines.for_each(|line| assert_contains(&output, &[line])),
            "toml" => sandbox.write(&lines.next().expect("a name")[2..], text),
            _ => {
                for arguments in
                    lines.filter_map(|line| line.strip_prefix("$ target/release/my-protocol "))
                {
                    output = run_example("idle_tokens", &sandbox, arguments, 0);
                }
            }
        }
    }
    assert_contains(&output, &["report.html"]);
}
