//! Forecasts the real runs of busy fleets from their logs, and checks the documented errors of these forecasts.

use lbsim_report::format::number::count;
use lbsim_validation::accuracy_page::{SUMMARY, check_table, check_value};
use lbsim_validation::cell_files::{locate, read_cells, read_rows};
use rayon::prelude::*;
use serde::Deserialize;
use serde_json::Value;

use crate::support::sandbox::lbsim;

/// A forecast misses if it is off by more than this fraction. Near saturation, two real runs already differ
/// by about 15%.
const TOLERANCE: f64 = 0.25;
/// The `--concurrency` of a server without a limit on its workers.
const AMPLE_WORKERS: i64 = 10_000;
/// The warnings about the logged times.
const LOG_WARNINGS: [&str; 3] = ["differs_from_log", "slowdown", "logged_times"];

const GUIDE: &str = "docs/guides/logs.md";
/// The fleet that ran for ten minutes, and whose log is the example of [`GUIDE`].
const LONG_FLEET: &str = "ten-minutes";

/// A row of `measured.csv`.
#[derive(Deserialize)]
struct RealRun {
    fleet: String,
    phase: String,
    servers: u32,
    traffic: f64,
    mean_ms: f64,
    p99_ms: f64,
}

/// The replay of a fleet's busy log with the servers and the traffic of a [`RealRun`].
struct Forecast {
    mean_ms: f64,
    p99_ms: f64,
    found_workers: Option<u64>,
    warnings: Vec<&'static str>,
}

impl Forecast {
    /// Replays the log as a user would, with only the policy and the workers of the `fleet`.
    fn simulate(real: &RealRun, fleet: &toml::Value) -> Self {
        let policy = fleet["policy"].as_str().expect("a policy");
        let workers = match fleet["workers"].as_integer().expect("a number") {
            0 => AMPLE_WORKERS,
            workers => workers,
        };
        let command = format!(
            "run --trace {}.log.gz --servers {} --set workload.arrivals.trace.scale_rate={} \
             --concurrency {workers} --policy {policy} --balancers 1 --replications 1 --json",
            real.fleet, real.servers, real.traffic
        );
        let (code, stdout, stderr) = lbsim(locate("applications/busy"), &command);
        assert_eq!(code, 0, "{command}: {stdout}{stderr}");

        let result: Value = serde_json::from_str(&stdout).expect("JSON");
        let metrics = &result["points"][0]["metrics"];
        let notes = result["notes"].as_array().expect("a list");
        let mut warnings = LOG_WARNINGS.to_vec();
        warnings.retain(|kind| notes.iter().any(|note| note["kind"] == *kind));
        Self {
            mean_ms: metrics["latency_ms_mean"]["mean"].as_f64().expect("a mean"),
            p99_ms: metrics["latency_ms_p99"]["mean"].as_f64().expect("a p99"),
            found_workers: result["traces"][0]["fleet"]["workers"].as_u64(),
            warnings,
        }
    }

    fn misses(&self, real: &RealRun) -> bool {
        is_miss(real.mean_ms, self.mean_ms) || is_miss(real.p99_ms, self.p99_ms)
    }
}

fn is_miss(real_ms: f64, simulated_ms: f64) -> bool {
    (simulated_ms / real_ms - 1.0).abs() > TOLERANCE
}

/// Formats the real value with the forecast in parentheses, in bold if it is a miss.
fn format_cell(real_ms: f64, simulated_ms: f64) -> String {
    let bold = if is_miss(real_ms, simulated_ms) {
        "**"
    } else {
        ""
    };
    format!("{bold}{real_ms:.0} ({simulated_ms:.0}){bold}")
}

/// Formats a row of the table. Only the row of the logged run describes the fleet.
fn format_row(real: &RealRun, forecast: &Forecast, fleet: &toml::Value) -> String {
    let mut title = String::new();
    let mut found = String::new();
    if real.phase == "busy" {
        title += fleet["title"].as_str().expect("a text");
        if fleet.get("held_out").is_some() {
            title += " (held out)";
        }
        found = forecast
            .found_workers
            .map_or("none".to_owned(), |workers| workers.to_string());
    }

    let warnings: Vec<String> = forecast
        .warnings
        .iter()
        .map(|kind| format!("`{kind}`"))
        .collect();
    format!(
        "| {title} | {found} | {} | {}x | {} | {} | {} |",
        real.servers,
        real.traffic,
        format_cell(real.mean_ms, forecast.mean_ms),
        format_cell(real.p99_ms, forecast.p99_ms),
        warnings.join(", ")
    )
}

#[test]
fn forecasts_from_busy_logs_are_as_accurate_as_documented() {
    let fleets = read_cells("applications/busy/fleets.toml");
    let runs: Vec<RealRun> = read_rows("applications/busy/measured.csv");
    let forecasts: Vec<Forecast> = runs
        .par_iter()
        .map(|real| Forecast::simulate(real, &fleets[&real.fleet]))
        .collect();

    let mut lines = vec![
        "| Fleet | Workers found | Servers | Traffic | Mean | p99 | Warnings |".to_owned(),
        "|---|--:|--:|--:|--:|--:|---|".to_owned(),
    ];
    let mut agreeing = 0;
    for (real, forecast) in runs.iter().zip(&forecasts) {
        lines.push(format_row(real, forecast, &fleets[&real.fleet]));
        agreeing += usize::from(!forecast.misses(real));
    }
    check_table("busy", &lines);

    check_value(SUMMARY, "busy", &format!("{agreeing} of {}", runs.len()));

    let is_in_guide = |real: &RealRun| real.fleet == LONG_FLEET && real.servers == 5;
    let index = runs.iter().position(is_in_guide).expect("a run");
    check_value(GUIDE, "forecast", &count(forecasts[index].p99_ms));
    check_value(GUIDE, "real", &count(runs[index].p99_ms));
}

/// Replays one `minute` of the log of [`LONG_FLEET`] with the servers of `real`, and returns the ends of the
/// confidence interval of the p99, in ms.
fn replay_minute(real: &RealRun, minute: u32) -> [f64; 2] {
    let command = format!(
        "run --trace {LONG_FLEET}.log.gz --set workload.arrivals.trace.window={minute}m..{}m --servers {} \
         --policy haproxy_roundrobin --balancers 1 --json",
        minute + 1,
        real.servers
    );
    let (code, stdout, stderr) = lbsim(locate("applications/busy"), &command);
    assert_eq!(code, 0, "{command}: {stdout}{stderr}");

    let result: Value = serde_json::from_str(&stdout).expect("JSON");
    let p99 = &result["points"][0]["metrics"]["latency_ms_p99"];
    ["ci_low", "ci_high"].map(|field| p99[field].as_f64().expect("a number"))
}

#[test]
fn the_interval_of_one_minute_covers_the_whole_run_as_often_as_documented() {
    let mut runs: Vec<RealRun> = read_rows("applications/busy/measured.csv");
    runs.retain(|real| real.fleet == LONG_FLEET);

    for real in &runs {
        let minutes = (0..10)
            .into_par_iter()
            .map(|minute| replay_minute(real, minute));
        let covers = |[low, high]: &[f64; 2]| (*low..=*high).contains(&real.p99_ms);
        let covered = format!("{} of 10", minutes.filter(covers).count());
        check_value(SUMMARY, &format!("minutes-{}", real.phase), &covered);
    }
}
