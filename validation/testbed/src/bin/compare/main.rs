//! Compares the library `lbsim-adaptive` with tower's balancer and HAProxy on real sockets, and
//! prints each measurement beside its simulation. Run it with `cargo xtask compare`.
//!
//! Each contender runs as several processes on the loopback interface, in front of its own
//! emulated servers. All of them get the requests of the simulation. Arguments select the cases
//! whose name contains one of them.

use std::error::Error;
use std::net::SocketAddrV4;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};

use lbsim_testbed::ResponseStyle::{NotFound, Streamed, Whole};
use lbsim_testbed::{Program, Proxy, ResponseStyle, Trial, TrialResult, Upstream};
use sim_core::UserError;
use sim_core::config::Scenario;
use sim_core::engine::simulation::{Options, simulate};
use sim_core::metrics::run_result::RunResult;
use sim_core::util::format::group_digits;
use sim_core::util::time::{MILLISECOND, seconds};
use toml::Table;

/// A key of a scenario and its value in TOML.
type Override = (&'static str, &'static str);

/// Leaves room for the capacity that a fault removes.
const LOWER_LOAD: Override = ("workload.arrivals.poisson.rate", "80%");
const TWO_GENERATIONS: &str = "[
    { count = 8, concurrency = 4, backlog = 'off', service_time.exponential.mean = '200ms' },
    { count = 8, concurrency = 4, backlog = 'off', service_time.exponential.mean = '200ms', speed = 0.5 },
]";
const ONE_SLOW: &str = "[{ at = '5s', slow = { servers = '0..1', factor = 5 } }]";
const ONE_FAILING: &str = "[{ at = '5s', fail_fast = { servers = '0..1', checks = 'pass' } }]";
/// Each server has far more threads than its cores can keep busy.
const CPU_LIMITED: [Override; 3] = [
    ("servers.0.concurrency", "200"),
    ("servers.0.cores", "2"),
    ("servers.0.cpu_time", "100ms"),
];

/// The name of a case, and how it differs from the fleet of its experiment.
type Case = (&'static str, &'static [Override], ResponseStyle);

/// The cases of `fleet.toml`.
const CASES: [Case; 7] = [
    ("Equal servers", &[], Whole),
    (
        "One slow server",
        &[LOWER_LOAD, ("faults", ONE_SLOW)],
        Whole,
    ),
    (
        "Two generations, 32 proxies",
        &[("servers", TWO_GENERATIONS), ("balancers.count", "32")],
        Whole,
    ),
    (
        "One server fails fast",
        &[LOWER_LOAD, ("faults", ONE_FAILING)],
        Whole,
    ),
    ("CPU-limited servers", &CPU_LIMITED, Whole),
    ("Streamed bodies", &[], Streamed),
    (
        "One server returns 404",
        &[LOWER_LOAD, ("faults", ONE_FAILING)],
        NotFound,
    ),
];

/// The cases of `small-servers.toml`. They repeat one fleet with different requests.
const SMALL_SERVER_CASES: [Case; 3] = [
    ("Small servers, seed 1", &[("seed", "1")], Whole),
    ("Small servers, seed 2", &[("seed", "2")], Whole),
    ("Small servers, seed 3", &[("seed", "3")], Whole),
];

/// The configuration of HAProxy. After five errors in a row, a server gets no requests for 30 s.
const HAPROXY_LINES: &str = "balance leastconn
option redispatch
http-reuse always
default-server check inter 2s rise 15 observe layer7 error-limit 5 on-error mark-down";

/// The program of a real load balancer.
enum Implementation {
    /// A program of `crates/lbsim-adaptive/example-proxy`, which takes all addresses as arguments
    /// after its options.
    Example {
        path: PathBuf,
        options: &'static [&'static str],
    },
    /// The installed HAProxy, which has this version.
    Haproxy(String),
}

impl Implementation {
    /// Returns the process that listens on `address` and forwards to `servers`.
    fn configure(&self, address: SocketAddrV4, servers: &[SocketAddrV4]) -> Proxy {
        match self {
            Self::Example { path, options } => {
                let mut command = vec![path.display().to_string()];
                command.extend(options.iter().map(ToString::to_string));
                command.push(address.to_string());
                command.extend(servers.iter().map(ToString::to_string));
                Proxy {
                    command,
                    configuration: None,
                }
            }
            Self::Haproxy(_) => {
                let settings = Table::from_iter([("lines".to_owned(), HAPROXY_LINES.into())]);
                let to_upstream = |&address| Upstream {
                    address,
                    weight: 1.0,
                };
                let servers: Vec<Upstream> = servers.iter().map(to_upstream).collect();
                Program::named("haproxy").configure(&settings, address, &servers)
            }
        }
    }
}

/// A real load balancer, and the policy of the fleet that simulates it.
struct Contender {
    title: String,
    policy: &'static str,
    /// Whether `policy` behaves like this load balancer. If not, only the measurement is shown.
    has_model: bool,
    implementation: Implementation,
}

/// A fleet, its cases, and the load balancers that run in each case.
struct Experiment {
    /// The text of the scenario.
    fleet: &'static str,
    cases: Vec<Case>,
    contenders: Vec<Contender>,
}

/// The results of one contender in one case.
struct Comparison {
    measured: TrialResult,
    simulated: RunResult,
}

/// Builds the example proxies with a Cargo `profile`, and returns their directory.
fn build_examples(profile: &str) -> Result<PathBuf, Box<dyn Error>> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let target = root.join("target/example-proxy");
    let output = Command::new(env!("CARGO"))
        .args(["build", "--locked", "--profile", profile, "--target-dir"])
        .arg(&target)
        .current_dir(root.join("crates/lbsim-adaptive/example-proxy"))
        .output()?;
    if !output.status.success() {
        return Err(String::from_utf8_lossy(&output.stderr).into());
    }

    Ok(target.join(if profile == "dev" { "debug" } else { profile }))
}

/// Returns the experiment without load reports, and the one with a report in each response.
/// `programs` is the directory of the example proxies. HAProxy takes part if its version is given.
fn list_experiments(programs: &Path, haproxy_version: Option<String>) -> [Experiment; 2] {
    let example = |title: &str, policy, program, options| Contender {
        title: title.to_owned(),
        policy,
        has_model: true,
        implementation: Implementation::Example {
            path: programs.join(program),
            options,
        },
    };
    let library = |title, options| example(title, "adaptive", "example-proxy", options);

    let mut without_reports = Experiment {
        fleet: include_str!("fleet.toml"),
        cases: CASES.to_vec(),
        contenders: vec![
            library("`lbsim-adaptive`", &[]),
            example("tower p2c, Peak EWMA", "peak_ewma", "tower-p2c-proxy", &[]),
        ],
    };
    if let Some(version) = haproxy_version {
        without_reports.contenders.push(Contender {
            title: format!("HAProxy {version} `leastconn`"),
            policy: "haproxy_leastconn",
            has_model: true,
            implementation: Implementation::Haproxy(version),
        });
    }

    let with_reports = Experiment {
        fleet: include_str!("small-servers.toml"),
        cases: SMALL_SERVER_CASES.to_vec(),
        contenders: vec![
            // The simulated policy always trusts the load in a response, unlike the library's default.
            Contender {
                has_model: false,
                ..library("`lbsim-adaptive`", &[])
            },
            library("The same, `response_load`", &["--response-load"]),
            example(
                "tower p2c, least request",
                "least_request",
                "tower-least-request-proxy",
                &[],
            ),
        ],
    };
    [without_reports, with_reports]
}

/// Returns `fleet` with `overrides`, and with only the policy of `contender`.
fn build_scenario(fleet: &str, overrides: &[Override], contender: &Contender) -> Scenario {
    let mut overrides: Vec<(String, String)> = overrides
        .iter()
        .map(|&(key, value)| (key.into(), value.into()))
        .collect();
    if let Implementation::Haproxy(version) = &contender.implementation {
        let key = format!("policy.{}.version", contender.policy);
        overrides.push((key, format!("'{version}'")));
    }

    let no_files = |name: &str| Err(format!("cannot read {name}"));
    Scenario::parse_all(fleet, &overrides, &no_files, &[])
        .expect("every case is valid")
        .into_iter()
        .find(|scenario| scenario.policy.name() == contender.policy)
        .expect("the fleet has the policy of every contender")
}

/// Runs all contenders at the same time, and then simulates them.
fn compare(
    experiment: &Experiment,
    overrides: &[Override],
    style: ResponseStyle,
) -> Result<Vec<Comparison>, Box<dyn Error>> {
    let contenders = &experiment.contenders;
    let scenarios: Vec<Scenario> = contenders
        .iter()
        .map(|contender| build_scenario(experiment.fleet, overrides, contender))
        .collect();

    let mut trials = Vec::new();
    for (contender, scenario) in contenders.iter().zip(&scenarios) {
        let launch = |address, servers: &[_]| contender.implementation.configure(address, servers);
        let mut trial = Trial::new(scenario, &[], Box::new(launch));
        trial.style = style;
        trials.push(trial);
    }
    let results = lbsim_testbed::run(&trials)?;

    let mut comparisons = Vec::new();
    for (measured, scenario) in results.into_iter().zip(&scenarios) {
        comparisons.push(Comparison {
            simulated: simulate(scenario, 0, Options::default(), &|_| {})?,
            measured,
        });
    }
    Ok(comparisons)
}

/// Formats the p99 of a simulated run in whole milliseconds.
fn format_simulated_p99(simulated: &RunResult) -> String {
    let p99_ns = simulated.latency.quantile_ns(0.99).unwrap_or(0);
    group_digits((p99_ns + MILLISECOND / 2) / MILLISECOND)
}

impl Comparison {
    /// Returns the cells of a row: requests, p99, error rate and the client's lateness. The
    /// simulated values appear only if the simulation models the case and the contender.
    fn format_cells(&self, is_modeled: bool) -> [String; 4] {
        let Self {
            measured,
            simulated,
        } = self;
        let side_by_side = |measured: String, simulated: String| {
            if is_modeled {
                format!("{measured} ({simulated})")
            } else {
                measured
            }
        };

        let requests = group_digits(measured.counts.arrived);

        let measured_p99_ms = measured.p99_ms().round() as u64;
        let p99 = side_by_side(
            group_digits(measured_p99_ms),
            format_simulated_p99(simulated),
        );

        let error_rate = side_by_side(
            format!("{:.2}%", 100.0 * measured.counts.error_rate()),
            format!("{:.2}%", 100.0 * simulated.measured.error_rate()),
        );

        let mut lateness = format!("{:.1}", measured.send_lag_p99_ms());
        if !measured.is_on_schedule() {
            lateness.push_str(" VOID");
        }

        [requests, p99, error_rate, lateness]
    }
}

fn print_row(case: &str, title: &str, cells: &[impl std::fmt::Display; 4]) {
    let [requests, p99, errors, lateness] = cells;
    println!(
        "| {case:27} | {title:26} | {requests:>8} | {p99:>13} | {errors:>15} | {lateness:>13} |"
    );
}

/// Prints the head of a Markdown table, with the column widths of [`print_row`].
fn print_header() {
    let header = ["Requests", "p99 (ms)", "Error rate", "Send lag (ms)"];
    print_row("Case", "Load balancer", &header);
    println!(
        "|{:-<29}|{:-<28}|{:->10}|{:->15}|{:->17}|{:->15}|",
        "", "", ":", ":", ":", ":"
    );
}

/// Measures the cases of `experiment`, and prints their table. Returns whether the clients kept their
/// schedule in all of them.
fn measure_experiment(experiment: &Experiment) -> Result<bool, Box<dyn Error>> {
    let contenders = &experiment.contenders;
    let duration_s = seconds(build_scenario(experiment.fleet, &[], &contenders[0]).duration_ns);
    eprintln!("\nEach case sends requests for {duration_s} s. Keep the machine idle.\n");

    println!("Measured values. The simulated ones are in parentheses.\n");
    print_header();
    let mut is_on_schedule = true;
    for &(name, overrides, style) in &experiment.cases {
        let comparisons = compare(experiment, overrides, style)?;
        for (row, (contender, comparison)) in contenders.iter().zip(comparisons).enumerate() {
            let label = if row == 0 { name } else { "" };
            let cells = comparison.format_cells(style == Whole && contender.has_model);
            print_row(label, &contender.title, &cells);
            is_on_schedule &= comparison.measured.is_on_schedule();
        }
    }
    Ok(is_on_schedule)
}

/// Compares the contenders in each case whose name contains one of the arguments, or in all cases.
fn run() -> Result<(), Box<dyn Error>> {
    let words: Vec<String> = std::env::args().skip(1).collect();
    let is_selected = |name: &str| words.is_empty() || words.iter().any(|word| name.contains(word));
    let all_cases = CASES.iter().chain(&SMALL_SERVER_CASES);
    let names: Vec<&str> = all_cases.map(|(name, ..)| *name).collect();
    if !names.iter().any(|name| is_selected(name)) {
        return Err(UserError::new("no case has such a name")
            .with_help(format!("the cases are: {}", names.join("; ")))
            .into());
    }

    eprintln!("Building the example proxy.");
    let programs = build_examples("release")?;
    let haproxy_version = Program::named("haproxy").query_version().ok();
    if haproxy_version.is_none() {
        eprintln!("HAProxy is left out, because it is not installed.");
    }

    let mut is_on_schedule = true;
    for mut experiment in list_experiments(&programs, haproxy_version) {
        experiment.cases.retain(|(name, ..)| is_selected(name));
        if !experiment.cases.is_empty() {
            is_on_schedule &= measure_experiment(&experiment)?;
        }
    }

    if !is_on_schedule {
        let error =
            UserError::new("in the rows marked VOID, the clients sent their requests too late")
                .with_help("stop other programs, and repeat those cases");
        return Err(error.into());
    }
    Ok(())
}

fn main() -> ExitCode {
    match run() {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error}");
            ExitCode::FAILURE
        }
    }
}

#[cfg(test)]
mod tests {
    use sim_core::model::failure::RequestOutcome;

    use super::*;

    /// Returns the experiments with the version of HAProxy that was recorded.
    fn recorded_experiments() -> [Experiment; 2] {
        list_experiments(Path::new(""), Some("2.6.12".into()))
    }

    #[test]
    fn every_case_is_a_scenario_with_the_policy_of_each_contender() {
        for experiment in recorded_experiments() {
            for contender in &experiment.contenders {
                for (name, overrides, _) in &experiment.cases {
                    let scenario = build_scenario(experiment.fleet, overrides, contender);
                    assert_eq!(scenario.policy.name(), contender.policy, "{name}");
                }
            }
        }
    }

    /// `cargo xtask bless` must not rewrite these values, because a change to `adaptive` also makes
    /// the real runs stale.
    #[test]
    fn the_recorded_table_has_the_p99_that_is_simulated_now() {
        let record = include_str!("../../../../RESULTS.md");
        for experiment in recorded_experiments() {
            let simulated_cases = experiment
                .cases
                .iter()
                .filter(|(.., style)| *style == Whole);
            for (name, overrides, _) in simulated_cases {
                let (_, rows) = record.split_once(&format!("\n| {name} ")).expect(name);
                for (contender, row) in experiment.contenders.iter().zip(rows.lines()) {
                    if !contender.has_model {
                        continue;
                    }
                    let scenario = build_scenario(experiment.fleet, overrides, contender);
                    let run =
                        simulate(&scenario, 0, Options::default(), &|_| {}).expect("no trace");
                    let p99 = format_simulated_p99(&run);
                    assert!(
                        row.contains(&format!("({p99})")),
                        "{name}: the simulated p99 is now {p99} ms. Copy the table of \
                     `cargo xtask compare` to validation/RESULTS.md, which has:\n{row}"
                    );
                }
            }
        }
    }

    /// The servers are almost idle and the timeout is long, so a busy machine changes nothing.
    #[test]
    #[ignore = "needs haproxy"]
    fn real_proxies_serve_every_request_and_adaptive_avoids_a_failing_server() {
        let short = [
            ("duration", "3s"),
            ("warmup", "0s"),
            ("balancers.count", "2"),
            ("servers.0.count", "4"),
            ("servers.0.cores", "64"),
            ("servers.0.concurrency", "200"),
            ("servers.0.cpu_time", "5ms"),
            ("servers.0.service_time.exponential.mean", "10ms"),
            ("workload.arrivals.poisson.rate", "200/s"),
            ("clients.timeout", "60s"),
            ("cooldown", "60s"),
            (
                "faults",
                "[{ at = '0s', fail_fast = { servers = '0..1', checks = 'pass' } }]",
            ),
        ];

        let programs = build_examples("dev").expect("the proxies build");
        let version = Program::named("haproxy").query_version();
        let [experiment, _] =
            list_experiments(&programs, Some(version.expect("HAProxy is installed")));
        let comparisons = compare(&experiment, &short, Streamed).expect("a run");

        for (contender, comparison) in experiment.contenders.iter().zip(&comparisons) {
            let counts = &comparison.measured.counts;
            let title = &contender.title;
            let succeeded = counts.count(RequestOutcome::Ok);
            let failed = counts.count(RequestOutcome::Failed);
            assert!(succeeded > 0 && failed > 0, "{title}: {counts:?}");
            assert_eq!(succeeded + failed, counts.arrived, "{title}: {counts:?}");
            assert_eq!(counts.arrived, comparison.simulated.measured.arrived);
        }

        // Random selection would send a quarter of the requests to the failing server.
        let error_rate = comparisons[0].measured.counts.error_rate();
        assert!(error_rate < 0.15, "{error_rate}");
    }
}
