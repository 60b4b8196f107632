//! Tests `--trace` with a series of request rates, and its guide.

use std::fmt::Write;
use std::path::Path;

use crate::support::documented_commands::{Excerpts, follow};
use crate::support::repository::ROOT;
use crate::support::sandbox::{Sandbox, assert_contains, collapse_whitespace, number};
use crate::support::scope::is_update;

/// Replays `rates.csv` on servers that handle 100 req/s each.
const FLEET: &str =
    "--trace rates.csv --service-time 40ms --concurrency 4 --balancers 1 --policy round_robin";

/// Returns a sandbox whose `rates.csv` has one of `rates` per minute, in the field `name`.
fn sandbox_with(name: &str, rates: &[u32]) -> Sandbox {
    let mut text = format!("\"Time\",{name}\n");
    for (minute, rate) in rates.iter().enumerate() {
        let _ = writeln!(text, "2027-01-04 19:{minute:02}:00,{rate}");
    }
    Sandbox::with_files(&[("rates.csv", &text)])
}

/// The series has 6,000 requests, so 1.5 times as many have a standard deviation of 95.
#[test]
fn a_factor_multiplies_the_rates_of_a_series_and_each_run_draws_its_own_requests() {
    let sandbox = sandbox_with("rps", &[10, 80, 10]);
    let run = |threads: u32| {
        let screen = sandbox.stdout(&format!(
            "run {FLEET} --servers 2 --rate 1.5x --threads {threads} --out out{threads}"
        ));
        let runs = sandbox.table(&format!("out{threads}/runs.csv"));
        let arrived: Vec<f64> = runs.iter().map(|run| number(run, "arrived")).collect();
        (collapse_whitespace(&screen), arrived)
    };

    let (screen, arrived) = run(1);
    assert_eq!(arrived, run(2).1);
    assert!(
        arrived.iter().all(|count| (count - 9_000.0).abs() < 380.0),
        "{arrived:?}"
    );
    assert!(
        arrived
            .iter()
            .any(|count| (count - arrived[0]).abs() > 10.0),
        "{arrived:?}"
    );

    assert_contains(&screen, &["lasting 180 s each"]);
    assert_contains(
        &screen,
        &["120 req/s (60% of capacity) at 60 s", "at 1.5x its rates"],
    );
    assert!(
        !["log", "replay", "Also set"]
            .iter()
            .any(|word| screen.contains(word)),
        "{screen}"
    );
}

/// The mean of 90 req/s fits on one server, but the peak of 250 req/s needs three.
#[test]
fn a_search_sizes_the_fleet_for_the_peak_of_a_series() {
    let sandbox = sandbox_with("rps", &[10, 250, 10]);
    let screen = sandbox.stdout(&format!("sweep {FLEET} --servers 1..4 --slo p99=1s"));
    assert_contains(&collapse_whitespace(&screen), &["meets the SLO: 3."]);
}

/// Without an SLO, the fault follows the first 300 requests of the file, which take 30 s. With an SLO, it moves to the
/// peak, whose 140 req/s overload the remaining server. The factor changes neither time.
#[test]
fn a_fault_starts_in_the_traffic_of_a_series() {
    let sandbox = sandbox_with("rps", &[0, 10, 10, 10, 10, 10, 10, 10, 10, 70, 10]);
    for (options, start) in [("", "at 90 s"), ("--slo p99=1s", "at 540 s")] {
        let screen = sandbox.stdout(&format!(
            "sweep {FLEET} --servers 2 --rate 2x --fault hang(for=20s) {options}"
        ));
        assert_contains(&collapse_whitespace(&screen), &[&format!("hangs {start}")]);
    }
}

/// Each run has 300,000 requests, and 500,000 are enough.
#[test]
fn a_long_series_gets_few_runs() {
    let sandbox = sandbox_with("rps", &[100; 50]);
    sandbox.stdout(&format!("run {FLEET} --servers 2 --out out"));
    assert_eq!(sandbox.table("out/runs.csv").len(), 2);
}

#[test]
fn check_refuses_a_rate_that_no_run_can_have() {
    let sandbox = sandbox_with("rps", &[2_000_000_000; 3]);
    sandbox.assert_rejects(&format!("check {FLEET}"), "one request per nanosecond");
}

#[test]
fn the_refusal_of_a_series_names_the_option_that_resolves_it() {
    const OPTION: &str = r#"workload.arrivals.trace.series={job="api",zone="a"}/row"#;

    let sandbox = sandbox_with(r#""{job=""api"",zone=""a""}""#, &[5, 7, 6]);
    sandbox.assert_rejects(&format!("check {FLEET}"), OPTION);
    sandbox.assert_rejects(
        &format!("check --trace rates.csv --set '{OPTION}'"),
        "no service times",
    );
    let screen = sandbox.stdout(&format!("check {FLEET} --set '{OPTION}'"));
    assert_contains(&collapse_whitespace(&screen), &["in requests per row"]);
}

#[test]
#[ignore = "slow"]
fn the_guide_to_series_prints_what_it_shows() {
    // In an update, `documented_commands_work` rewrites the excerpts of all pages.
    let excerpts = if is_update() {
        Excerpts::Ignore
    } else {
        Excerpts::Compare
    };
    let guide = Path::new(ROOT).join("docs/guides/metrics.md");
    assert_eq!(follow(&guide, |_, _| None, excerpts), 2);
}
