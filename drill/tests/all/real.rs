//! Runs the cells of `data/calibration` on a real proxy, with the emulated clients and servers of
//! `lbsim-drill verify`. `cargo xtask calibrate haproxy` selects this mode.

use std::path::Path;
use std::sync::LazyLock;
use std::sync::atomic::AtomicBool;

use lbsim_import::SourceFile;
use lbsim_import::proxy::Upstream;
use lbsim_verify::{
    Experiment, Proxy, ProxyKind, RewriteTarget, RewrittenConfig, SourceConfig, Trial, TrialResult,
    system, version,
};
use sim_core::UserError;
use sim_core::config::Model;
use sim_core::config::fault_schedule::ServerChange;
use sim_core::config::params::RunParams;
use sim_core::model::arrivals::TraceRecord;
use sim_core::model::result::Outcome;
use sim_core::util::time::{MILLISECOND, Nanos};
use toml::{Table, Value};

use crate::accuracy_page::is_complete;
use crate::recorded_cells::{self, Cell, RealProxy};

/// The name of the real proxy that runs in place of lbsim, if any.
pub static REAL: LazyLock<Option<String>> = LazyLock::new(|| std::env::var("LBSIM_REAL").ok());

static PROGRAMS: LazyLock<Table> = LazyLock::new(|| {
    include_str!("../../../data/calibration/programs.toml")
        .parse()
        .expect("TOML")
});

/// The address on which the second proxy of a chain listens.
const SECOND_PROXY_HOST: &str = "127.77.254.1";

/// Returns whether a cell uses the real proxy and [`is_named`].
pub fn is_selected(name: &str, cell: &Value) -> bool {
    let mut proxies = [Some(cell), cell.get("front")].into_iter().flatten();
    proxies.any(|proxy| proxy["proxy"].as_str() == REAL.as_deref()) && is_named(name)
}

/// Returns whether `name` contains one of the comma-separated words in `LBSIM_CASE`, if that is set.
pub fn is_named(name: &str) -> bool {
    let words = std::env::var("LBSIM_CASE").unwrap_or_default();
    words.split(',').any(|word| name.contains(word))
}

/// Runs a cell once on the real proxy, prints the metrics as a CSV row, and returns them. A metric
/// that cannot be measured is NaN.
pub fn measure(
    cell: Cell<'_>,
    scenario: &Model,
    trace: &[TraceRecord],
    metrics: &[&str],
) -> Vec<f64> {
    let Cell {
        file,
        settings: cell,
        label,
    } = cell;
    let proxy = &PROGRAMS[text(cell, "proxy")];
    let is_distorted =
        |name: &&str| name.starts_with("latency") && proxy.get("adds_latency").is_some();
    if metrics.iter().all(is_distorted) {
        println!("{label}: latencies cannot be measured");
        return vec![f64::NAN; metrics.len()];
    }
    let mut scenario = scenario.clone();
    if let Some(behind) = scenario.dependencies.pop() {
        (scenario.servers, scenario.faults) = (behind.scenario.servers, behind.scenario.faults);
    }
    // The scenario models each thread of the proxy as a load balancer, but only one process runs.
    if cell.get("threads").is_some() || cell.get("front").is_some() {
        scenario.nodes.count = 1;
    }
    let params = RunParams::new(&scenario.resolved_for(0), 0, 0);
    let weights = scenario
        .servers
        .iter()
        .flat_map(|group| (0..group.count).map(|_| group.weight));
    let servers = weights
        .enumerate()
        .map(|(i, weight)| (format!("<{i}>"), "<theirs>", weight));
    let mut proxies = vec![program(file, cell, &servers.collect::<Vec<_>>())];
    if let Some(front) = cell.get("front") {
        proxies[0].1 = proxies[0].1.replace("<host>", SECOND_PROXY_HOST);
        proxies.push(program(
            file,
            front,
            &[(SECOND_PROXY_HOST.to_owned(), "<port>", 1.0)],
        ));
    }
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("../data/calibration");
    let path = proxy
        .get("path")
        .map(|_| directory.join(text(proxy, "path")));
    let (path, fleet) = (path.as_deref(), &Upstream::default());
    let files: Vec<[SourceFile; 1]> = proxies
        .iter()
        .map(|(_, text)| [SourceFile::new("config", text)])
        .collect();
    let programs = proxies
        .iter()
        .zip(&files)
        .map(|((system, _), files)| Proxy {
            system,
            path,
            file: SourceConfig {
                files,
                upstream: fleet,
            },
        });
    let experiment = Experiment {
        trials: vec![Trial::new(&scenario, 0, trace, programs.collect())],
        stop: &AtomicBool::new(false),
        on_progress: &|_| {},
    };
    let run = lbsim_verify::run(&experiment).expect(label).remove(0);
    let values: Vec<f64> = metrics
        .iter()
        .map(|name| {
            if is_distorted(name) {
                f64::NAN
            } else {
                metric(name, &run, proxy, &params)
            }
        })
        .collect();
    let row = values
        .iter()
        .map(|value| ((value * 1e3).round() / 1e3).to_string());
    let versions = proxies.iter().map(|(system, _)| {
        format!(
            "{} {}",
            system.title,
            version(system, path).expect("a version")
        )
    });
    let [row, versions] = [
        row.collect::<Vec<_>>().join(","),
        versions.collect::<Vec<_>>().join(" behind "),
    ];
    println!(
        "{label},{row},{versions}  # requests came {:.1} ms late",
        run.send_lag_p99_ms()
    );
    values
}

/// Returns the file name and the text of a cell's configuration, with example addresses.
pub fn configuration(file: &Table, cell: &Value, server_count: u32) -> (&'static str, String) {
    let servers = (1..=server_count).map(|number| (format!("192.0.2.{number}"), "8000", 1.0));
    let (system, text) = program(file, cell, &servers.collect::<Vec<_>>());
    let text = text.replace("<host>", "127.0.0.1");
    (system.file, text.replace("<port>", "8080"))
}

fn text<'t>(table: &'t Value, key: &str) -> &'t str {
    table.get(key).and_then(Value::as_str).unwrap_or_default()
}

/// Returns the proxy of a cell and its configuration text. Each server is a host, a port and a
/// weight.
fn program(file: &Table, cell: &Value, servers: &[(String, &str, f64)]) -> (ProxyKind, String) {
    let name = text(cell, "proxy");
    let proxy = &PROGRAMS[name];
    let each = servers.iter().map(|(ip, port, weight)| {
        let each = text(proxy, "each")
            .replace("<ip>", ip)
            .replace("<number>", port);
        each.replace("<weight>", &weight.to_string())
    });
    let each = each.collect::<Vec<_>>().join("\n");
    let defaults = file.get("usual").and_then(|defaults| defaults.get(name));
    let snippets = ["lines", "route", "server", "transport", "usual"].map(|key| {
        let table = defaults.filter(|_| cell.get(key).is_none()).unwrap_or(cell);
        (key, text(table, key))
    });
    let mut configuration = text(proxy, "configuration").to_owned();
    for (key, value) in [("servers", &*each)].into_iter().chain(snippets) {
        let placeholder = format!("<{key}>");
        let line = configuration
            .lines()
            .find(|line| line.contains(&placeholder))
            .unwrap_or_default();
        let indent = format!("\n{}", &line[..line.len() - line.trim_start().len()]);
        configuration = configuration.replace(&placeholder, &value.replace('\n', &indent));
    }
    let grpc = ProxyKind {
        name: "grpc",
        title: "gRPC",
        file: "grpc",
        version: "grpc --version",
        run: "",
        newer_arguments: None,
        max_rate_per_core: f64::INFINITY,
        rewrite: copy,
    };
    let mut system = ProxyKind {
        rewrite: copy,
        ..*system(name).unwrap_or(&grpc)
    };
    if proxy.get("run").is_some() {
        let threads = cell
            .get("threads")
            .map_or_else(|| "1".to_owned(), Value::to_string);
        system.run = text(proxy, "run").replace("<threads>", &threads).leak();
    }
    (system, configuration)
}

/// Fills the actual addresses into a configuration.
#[expect(clippy::unnecessary_wraps, reason = "other copies can fail")]
fn copy(file: SourceConfig<'_>, places: &RewriteTarget<'_>) -> Result<RewrittenConfig, UserError> {
    let mut text = file.files[0]
        .user_text()
        .expose_secrets()
        .replace("<host>", &places.balancer.ip().to_string());
    text = text.replace("<port>", &places.balancer.port().to_string());
    for (i, server) in places.servers.iter().enumerate() {
        text = text.replace(&format!("<{i}>"), &server.ip().to_string());
        text = text.replace("<theirs>", &server.port().to_string());
    }
    Ok(RewrittenConfig {
        text,
        ..RewrittenConfig::default()
    })
}

/// Computes a metric of a real run, as lbsim or the calibration files define it.
fn metric(name: &str, run: &TrialResult, program: &Value, params: &RunParams) -> f64 {
    let ms = |ns: Nanos| ns as f64 / MILLISECOND as f64;
    let count = |outcome| run.counts.count(outcome) as f64;
    if let Some(percent) = name.strip_prefix("latency_ms_p") {
        return ms(
            run.latencies_ns[run.latencies_ns.len() * percent.parse::<usize>().expect(name) / 100]
        );
    }
    match name {
        "latency_ms_mean" => ms(run.latencies_ns.iter().sum()) / run.latencies_ns.len() as f64,
        "lost" => count(Outcome::Lost),
        "refused" => count(Outcome::Refused),
        "timed_out" => count(Outcome::TimedOut),
        "error_responses" => count(Outcome::Failed),
        "failed_percent" => 100.0 * run.error_rate(),
        "requests" => run.served as f64 / run.counts.arrived as f64,
        "extra_percent" => 100.0 * (run.served as f64 / run.counts.arrived as f64 - 1.0),
        "duplicate_percent" => 100.0 * run.duplicates as f64 / run.counts.arrived as f64,
        "retried_total" => run
            .log
            .iter()
            .filter_map(|(_, line)| retries(line))
            .sum::<usize>() as f64,
        "detection_ms_p99" => ms(detection_time_ns(
            run,
            program.get("out"),
            params,
            |change| matches!(change, ServerChange::Crash(_)),
        )),
        "recovery_ms_max" => ms(detection_time_ns(
            run,
            program.get("back"),
            params,
            |change| change == ServerChange::Recover,
        )),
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
    words: Option<&Value>,
    params: &RunParams,
    is_selected: fn(ServerChange) -> bool,
) -> Nanos {
    let words = words
        .and_then(Value::as_array)
        .into_iter()
        .flatten()
        .filter_map(Value::as_str);
    let lines = run
        .log
        .iter()
        .filter(|(_, line)| words.clone().any(|word| line.contains(word)));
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
        .plan
        .servers
        .iter()
        .filter(|event| is_selected(event.change));
    let changes = changes.flat_map(|event| {
        (event.first..event.end).map(|id| (id, event.quantum * params.ticks.quantum_ns))
    });
    let after = |(id, at_ns)| {
        notices
            .iter()
            .filter(|(server, _)| *server == id)
            .find_map(|(_, logged_ns)| logged_ns.checked_sub(at_ns))
    };
    changes.filter_map(after).max().unwrap_or(0)
}

/// Returns every fifth of the recorded runs, or all of them in the complete check and when the
/// environment selects some.
pub fn sample<T>(runs: Vec<T>) -> Vec<T> {
    if is_complete() || REAL.is_some() || std::env::var_os("LBSIM_CASE").is_some() {
        return runs;
    }
    runs.into_iter().step_by(5).collect()
}

/// Passes the proxy that `LBSIM_REAL` names to `check`. Without one, the engine's tests make the
/// same comparison with lbsim.
fn repeat_recording(check: fn(Option<&RealProxy>)) {
    if REAL.is_some() {
        check(Some(&RealProxy {
            is_selected,
            measure,
        }));
    }
}

#[test]
fn recorded_latencies_match_real_proxies() {
    repeat_recording(recorded_cells::check_latencies);
}

#[test]
fn recorded_failure_counts_match_real_proxies() {
    repeat_recording(recorded_cells::check_failure_counts);
}

#[test]
fn recorded_failure_tests_match_real_proxies() {
    repeat_recording(recorded_cells::check_failure_tests);
}

#[test]
fn recorded_proxy_chains_match_real_proxies() {
    repeat_recording(recorded_cells::check_proxy_chains);
}
