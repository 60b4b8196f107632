//! Repeats the recordings in `validation/experiments` on the installed proxy that `LBSIM_REAL` names,
//! and compares the results. `cargo xtask calibrate haproxy` runs it.
//!
//! The tests of `lbsim-validation` make the same comparisons with lbsim.

use std::net::SocketAddrV4;

use lbsim_testbed::{Program, Proxy, Trial, TrialResult, Upstream};
use lbsim_validation::cell_files::{find_usual, is_named};
use lbsim_validation::error_handling;
use lbsim_validation::recorded_cells::{self, Cell, RealProxy};
use sim_core::config::Scenario;
use sim_core::config::fault_schedule::ServerChange;
use sim_core::model::arrivals::TraceRecord;
use sim_core::model::failure::RequestOutcome;
use sim_core::params::RunParams;
use sim_core::util::time::{MILLISECOND, Nanos};
use toml::{Table, Value};

const INSTALLED_PROXY: RealProxy = RealProxy {
    is_selected,
    measure,
};

fn find_program(settings: &Value) -> &'static Program {
    Program::named(settings["proxy"].as_str().expect("a name"))
}

/// Returns whether a cell uses the proxy that `LBSIM_REAL` names, and [`is_named`].
fn is_selected(name: &str, cell: &Value) -> bool {
    let Ok(real) = std::env::var("LBSIM_REAL") else {
        return false;
    };
    cell["proxy"].as_str() == Some(&real) && is_named(name)
}

/// Returns the process of a cell that listens on `address` and forwards to `servers`.
fn configure(cell: Cell<'_>, address: SocketAddrV4, servers: &[Upstream]) -> Proxy {
    let mut merged = Table::new();
    for layer in find_usual(cell.file, cell.settings)
        .into_iter()
        .chain([cell.settings])
    {
        merged.extend(layer.as_table().expect("a table").clone());
    }
    find_program(cell.settings).configure(&merged, address, servers)
}

/// Runs a cell once on the real proxy, prints the metrics as a CSV row, and returns them. A metric
/// that cannot be measured is NaN.
fn measure(
    cell: Cell<'_>,
    scenario: &Scenario,
    trace: &[TraceRecord],
    metrics: &[&str],
) -> Vec<f64> {
    let label = cell.label;
    let program = find_program(cell.settings);
    let is_distorted = |name: &&str| name.starts_with("latency") && program.adds_latency;
    if metrics.iter().all(is_distorted) {
        println!("{label}: latencies cannot be measured");
        return vec![f64::NAN; metrics.len()];
    }
    let mut scenario = scenario.clone();
    // The scenario models each thread of the proxy as a load balancer, but only one process runs.
    if cell.settings.get("threads").is_some() {
        scenario.nodes.count = 1;
    }
    let launch = |address, addresses: &[SocketAddrV4]| {
        let groups = scenario.servers.iter();
        let weights = groups.flat_map(|group| (0..group.count).map(|_| group.weight));
        let servers: Vec<Upstream> = std::iter::zip(addresses, weights)
            .map(|(&address, weight)| Upstream { address, weight })
            .collect();
        configure(cell, address, &servers)
    };
    let trial = Trial::new(&scenario, trace, Box::new(launch));
    let run = lbsim_testbed::run(&[trial]).expect(label).remove(0);
    let params = RunParams::new(&scenario, 0);
    let compute = |name: &&str| {
        if is_distorted(name) {
            f64::NAN
        } else {
            metric(name, &run, program, &params)
        }
    };
    let values: Vec<f64> = metrics.iter().map(compute).collect();
    let round = |value: &f64| ((value * 1e3).round() / 1e3).to_string();
    let row: Vec<String> = values.iter().map(round).collect();
    println!(
        "{label},{},{} {}  # requests came {:.1} ms late",
        row.join(","),
        program.title(),
        program.query_version().expect(label),
        run.send_lag_p99_ms()
    );
    values
}

/// Computes a metric of a real run, as lbsim or the calibration files define it.
fn metric(name: &str, run: &TrialResult, program: &Program, params: &RunParams) -> f64 {
    let ms = |ns: Nanos| ns as f64 / MILLISECOND as f64;
    let count = |outcome| run.counts.count(outcome) as f64;
    if let Some(percent) = name.strip_prefix("latency_ms_p") {
        return ms(
            run.latencies_ns[run.latencies_ns.len() * percent.parse::<usize>().expect(name) / 100]
        );
    }
    match name {
        "latency_ms_mean" => ms(run.latencies_ns.iter().sum()) / run.latencies_ns.len() as f64,
        "lost" => count(RequestOutcome::Lost),
        "refused" => count(RequestOutcome::Refused),
        "timed_out" => count(RequestOutcome::TimedOut),
        "error_responses" => count(RequestOutcome::Failed),
        "failed_percent" => 100.0 * run.counts.error_rate(),
        "requests" => run.served as f64 / run.counts.arrived as f64,
        "extra_percent" => 100.0 * (run.served as f64 / run.counts.arrived as f64 - 1.0),
        "duplicate_percent" => 100.0 * run.duplicates as f64 / run.counts.arrived as f64,
        "retries_total" => run
            .log
            .iter()
            .filter_map(|(_, line)| retries(line))
            .sum::<usize>() as f64,
        "detection_ms_p99" => ms(detection_time_ns(run, &program.out, params, |change| {
            matches!(change, ServerChange::Crash(_))
        })),
        "discovery_ms_max" => ms(detection_time_ns(run, &program.back, params, |change| {
            change == ServerChange::Recover
        })),
        _ => panic!("{name} cannot be measured"),
    }
}

/// Returns the number of retries of a request from its log line in HAProxy, Envoy or NGINX.
fn retries(line: &str) -> Option<usize> {
    match line.split_once(' ')? {
        ("retries", count) => count.parse().ok(),
        ("attempts", count) => count.parse::<usize>().ok()?.checked_sub(1),
        ("tried", servers) => Some(servers.matches(',').count()),
        _ => None,
    }
}

/// Returns the longest time that the proxy took to notice a selected change of a server. A change
/// counts as noticed at the first log line about that server that contains one of `words`.
fn detection_time_ns(
    run: &TrialResult,
    words: &[String],
    params: &RunParams,
    is_selected: fn(ServerChange) -> bool,
) -> Nanos {
    let lines = run
        .log
        .iter()
        .filter(|(_, line)| words.iter().any(|word| line.contains(word)));
    let notices = lines.filter_map(|(at_ns, line)| {
        let (_, rest) = line.split_once("127.77.0.")?;
        let number: u32 = rest
            .split(|c: char| !c.is_ascii_digit())
            .next()?
            .parse()
            .ok()?;
        Some((number - 1, *at_ns))
    });
    let notices: Vec<(u32, Nanos)> = notices.collect();
    let changes = params
        .fault_schedule
        .servers
        .iter()
        .filter(|event| is_selected(event.change));
    let changes = changes.flat_map(|event| {
        (event.first..event.end).map(|id| (id, event.quantum * params.context.ticks.quantum_ns))
    });
    let after = |(id, at_ns)| {
        notices
            .iter()
            .filter(|(server, _)| *server == id)
            .find_map(|(_, logged_ns)| logged_ns.checked_sub(at_ns))
    };
    changes.filter_map(after).max().unwrap_or(0)
}

#[test]
#[ignore = "needs the proxy that LBSIM_REAL names"]
fn latencies_match_the_installed_proxy() {
    recorded_cells::check_latencies(Some(&INSTALLED_PROXY));
}

#[test]
#[ignore = "needs the proxy that LBSIM_REAL names"]
fn failure_counts_match_the_installed_proxy() {
    recorded_cells::check_failure_counts(Some(&INSTALLED_PROXY));
}

#[test]
#[ignore = "needs the proxy that LBSIM_REAL names"]
fn failure_tests_match_the_installed_proxy() {
    recorded_cells::check_failure_tests(Some(&INSTALLED_PROXY));
}

#[test]
#[ignore = "needs the proxy that LBSIM_REAL names"]
fn retries_and_ejections_match_the_installed_proxy() {
    error_handling::check_experiment(Some(&INSTALLED_PROXY), "error_handling");
}

#[test]
#[ignore = "needs the proxy that LBSIM_REAL names"]
fn bad_urls_match_the_installed_proxy() {
    error_handling::check_experiment(Some(&INSTALLED_PROXY), "bad_url");
}

#[test]
#[ignore = "needs the proxy that LBSIM_REAL names"]
fn affinity_runs_match_the_installed_proxy() {
    error_handling::check_experiment(Some(&INSTALLED_PROXY), "affinity");
}
