//! Repeats the recordings in `validation/experiments` on the installed proxy that `LBSIM_REAL` names,
//! and compares the results. `cargo xtask calibrate haproxy` runs it.
//!
//! The tests of `lbsim-validation` make the same comparisons with lbsim.

use std::iter;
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
    if let Some(usual) = find_usual(cell.file, cell.settings) {
        merged.extend(usual.as_table().expect("a table").clone());
    }
    merged.extend(cell.settings.as_table().expect("a table").clone());

    find_program(cell.settings).configure(&merged, address, servers)
}

/// Runs a cell once on the real proxy.
fn run_trial(cell: Cell<'_>, scenario: &Scenario, trace: &[TraceRecord]) -> TrialResult {
    let mut weights = Vec::new();
    for group in &scenario.servers {
        weights.extend(iter::repeat_n(group.weight, group.count as usize));
    }

    let launch = |address, server_addresses: &[SocketAddrV4]| {
        let servers: Vec<Upstream> = iter::zip(server_addresses, &weights)
            .map(|(&address, &weight)| Upstream { address, weight })
            .collect();
        configure(cell, address, &servers)
    };
    let trial = Trial::new(scenario, trace, Box::new(launch));
    lbsim_testbed::run(&[trial]).expect(cell.label).remove(0)
}

/// Runs a cell once on the real proxy, prints the metrics as a CSV row, and returns them. A metric
/// that cannot be measured is NaN.
fn measure(
    cell: Cell<'_>,
    scenario: &Scenario,
    trace: &[TraceRecord],
    metrics: &[&str],
) -> Vec<f64> {
    let program = find_program(cell.settings);
    let is_distorted = |name: &&str| name.starts_with("latency") && program.adds_latency;
    if metrics.iter().all(is_distorted) {
        println!("{}: latencies cannot be measured", cell.label);
        return vec![f64::NAN; metrics.len()];
    }

    let mut scenario = scenario.clone();
    // The scenario models each thread of the proxy as a load balancer, but only one process runs.
    if cell.settings.get("threads").is_some() {
        scenario.nodes.count = 1;
    }
    let run = run_trial(cell, &scenario, trace);

    let params = RunParams::new(&scenario, 0);
    let mut values = Vec::new();
    for name in metrics {
        if is_distorted(name) {
            values.push(f64::NAN);
        } else {
            values.push(compute_metric(name, &run, program, &params));
        }
    }

    print_row(cell.label, &values, program, &run);
    values
}

fn print_row(label: &str, values: &[f64], program: &Program, run: &TrialResult) {
    let round = |value: &f64| ((value * 1e3).round() / 1e3).to_string();
    let row: Vec<String> = values.iter().map(round).collect();
    println!(
        "{label},{},{} {}  # requests came {:.1} ms late",
        row.join(","),
        program.title(),
        program.query_version().expect(label),
        run.send_lag_p99_ms()
    );
}

/// Computes a metric of a real run, as lbsim or the recordings define it.
fn compute_metric(name: &str, run: &TrialResult, program: &Program, params: &RunParams) -> f64 {
    let ms = |ns: Nanos| ns as f64 / MILLISECOND as f64;
    let count = |outcome| run.counts.count(outcome) as f64;
    let attempts_per_request = run.served as f64 / run.counts.arrived as f64;
    let is_crash = |change| matches!(change, ServerChange::Crash(_));
    let is_recovery = |change| change == ServerChange::Recover;

    if let Some(percent) = name.strip_prefix("latency_ms_p") {
        let percent: usize = percent.parse().expect(name);
        return ms(run.latencies_ns[run.latencies_ns.len() * percent / 100]);
    }
    match name {
        "latency_ms_mean" => ms(run.latencies_ns.iter().sum()) / run.latencies_ns.len() as f64,
        "lost" => count(RequestOutcome::Lost),
        "refused" => count(RequestOutcome::Refused),
        "timed_out" => count(RequestOutcome::TimedOut),
        "error_responses" => count(RequestOutcome::Failed),
        "failed_percent" => 100.0 * run.counts.error_rate(),
        "extra_percent" => 100.0 * (attempts_per_request - 1.0),
        "duplicate_percent" => 100.0 * run.duplicates as f64 / run.counts.arrived as f64,
        "retries_total" => {
            let retries = run.log.iter().filter_map(|(_, line)| parse_retries(line));
            retries.sum::<usize>() as f64
        }
        "detection_ms_p99" => ms(detection_time_ns(run, &program.out, params, is_crash)),
        "discovery_ms_max" => ms(detection_time_ns(run, &program.back, params, is_recovery)),
        _ => panic!("{name} cannot be measured"),
    }
}

/// Returns the number of retries of a request from its log line in HAProxy, Envoy or NGINX.
fn parse_retries(line: &str) -> Option<usize> {
    match line.split_once(' ')? {
        ("retries", count) => count.parse().ok(),
        ("attempts", count) => count.parse::<usize>().ok()?.checked_sub(1),
        ("tried", servers) => Some(servers.matches(',').count()),
        _ => None,
    }
}

/// Returns the ID of the server whose address is in a log line. Server 0 has the address 127.77.0.1.
fn parse_server(line: &str) -> Option<u32> {
    let (_, rest) = line.split_once("127.77.0.")?;
    let digits = rest.split(|c: char| !c.is_ascii_digit()).next()?;
    digits.parse::<u32>().ok()?.checked_sub(1)
}

/// Returns the longest time that the proxy took to notice a selected change of a server. A change
/// counts as noticed at the first log line about that server that contains one of `words`.
fn detection_time_ns(
    run: &TrialResult,
    words: &[String],
    params: &RunParams,
    is_selected: fn(ServerChange) -> bool,
) -> Nanos {
    let mut notices = Vec::new();
    for (logged_ns, line) in &run.log {
        if words.iter().any(|word| line.contains(word))
            && let Some(server) = parse_server(line)
        {
            notices.push((server, *logged_ns));
        }
    }

    let mut longest_ns = 0;
    for event in &params.fault_schedule.servers {
        if !is_selected(event.change) {
            continue;
        }
        let changed_ns = event.quantum * params.context.ticks.quantum_ns;
        for server in event.first..event.end {
            let first_notice = notices
                .iter()
                .find(|(noticed, logged_ns)| *noticed == server && *logged_ns >= changed_ns);
            if let Some((_, logged_ns)) = first_notice {
                longest_ns = longest_ns.max(logged_ns - changed_ns);
            }
        }
    }
    longest_ns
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
