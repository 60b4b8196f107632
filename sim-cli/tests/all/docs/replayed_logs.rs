//! Replays the logs of real application servers with `--trace`, as a user would, and checks the
//! documented errors of these forecasts.

use lbsim_validation::accuracy_page::{SUMMARY, check_table, check_value};
use lbsim_validation::cell_files::{locate, read_cells, read_rows};
use rayon::prelude::*;
use serde::Deserialize;

use crate::support::sandbox::lbsim;

/// A forecast misses if it is off by more than this fraction, as for the fitted scenarios.
const TOLERANCE: f64 = 0.1;
/// The `--concurrency` of an event loop, which has no limit on its workers.
const EVENT_LOOP_WORKERS: &str = "10000";

/// A row of `measured.csv`.
#[derive(Deserialize)]
struct Measurement {
    fleet: String,
    phase: String,
    backends: u32,
    mean_ms: f64,
    p99_ms: f64,
}

/// A measured latency and its forecast.
struct Forecast {
    real_ms: f64,
    simulated_ms: f64,
}

impl Forecast {
    /// Returns the fraction by which the forecast is too low.
    fn shortfall(&self) -> f64 {
        1.0 - self.simulated_ms / self.real_ms
    }

    fn is_miss(&self) -> bool {
        self.shortfall().abs() > TOLERANCE
    }

    /// Formats the real value with the forecast in parentheses, in bold if it is a miss.
    fn to_cell(&self) -> String {
        let bold = if self.is_miss() { "**" } else { "" };
        format!("{bold}{:.0} ({:.0}){bold}", self.real_ms, self.simulated_ms)
    }
}

fn read_measurements(phase: &str) -> Vec<Measurement> {
    let mut rows: Vec<Measurement> = read_rows("applications/measured.csv");
    rows.retain(|row| row.phase == phase);
    rows
}

/// Returns the value to which a cell of `fleets.toml` sets `key`.
fn find_setting<'c>(cell: &'c toml::Value, key: &str) -> Option<&'c str> {
    let prefix = format!("{key}=");
    let settings = cell["lbsim"].as_array().expect("a list");
    settings
        .iter()
        .find_map(|setting| setting.as_str()?.strip_prefix(&prefix))
}

/// Replays a fleet's log with `options`, and returns the forecasts of the mean and of the p99.
fn replay(real: &Measurement, options: &str) -> [Forecast; 2] {
    let servers = real.backends;
    let command =
        format!("run --trace x1.log.gz --balancers 1 --servers {servers} {options} --json");
    let (code, stdout, stderr) = lbsim(locate("applications").join(&real.fleet), &command);
    assert_eq!(code, 0, "{command}: {stdout}{stderr}");

    let result: serde_json::Value = serde_json::from_str(&stdout).expect("JSON");
    let metrics = &result["points"][0]["metrics"];
    let forecast = |real_ms, name: &str| Forecast {
        real_ms,
        simulated_ms: metrics[name]["mean"].as_f64().expect(name),
    };
    [
        forecast(real.mean_ms, "latency_ms_mean"),
        forecast(real.p99_ms, "latency_ms_p99"),
    ]
}

/// Replays a fleet's log at 1.6 times its rate. It takes only the policy and the number of workers
/// from `cell`, because a user does not know the fitted values.
fn replay_faster(real: &Measurement, cell: &toml::Value) -> [Forecast; 2] {
    let policy = find_setting(cell, "policy").expect("a policy");
    let workers = find_setting(cell, "servers.0.concurrency").unwrap_or(EVENT_LOOP_WORKERS);
    let options = format!(
        "--set workload.arrivals.trace.scale_rate=1.6 --policy {policy} --concurrency {workers}"
    );
    replay(real, &options)
}

#[test]
fn faster_replays_are_as_accurate_as_documented() {
    let file = read_cells("applications/fleets.toml");
    let cells = &file["cells"];
    let fleets = read_measurements("x1.6");
    let forecasts: Vec<_> = fleets
        .par_iter()
        .map(|real| replay_faster(real, &cells[&real.fleet]))
        .collect();

    let mut lines = vec![
        "| Fleet | Mean at 1.6x | p99 at 1.6x |".to_owned(),
        "|---|--:|--:|".to_owned(),
    ];
    let mut agreeing = 0;
    for (real, [mean, p99]) in fleets.iter().zip(&forecasts) {
        let title = cells[&real.fleet]["title"].as_str().expect("a text");
        lines.push(format!(
            "| {title} | {} | {} |",
            mean.to_cell(),
            p99.to_cell()
        ));
        agreeing += usize::from(!mean.is_miss() && !p99.is_miss());
    }
    check_table("replays", &lines);

    let mut largest_shortfall = 0.0_f64;
    for shortfall in forecasts.iter().flatten().map(Forecast::shortfall) {
        assert!(shortfall >= -TOLERANCE, "the page calls every miss too low");
        largest_shortfall = largest_shortfall.max(shortfall);
    }

    let total = format!("{agreeing} of {}", fleets.len());
    check_value(SUMMARY, "replays", &total);
    let worst = format!("{:.0}%", 100.0 * largest_shortfall);
    check_value(SUMMARY, "replays-worst", &worst);
}

#[test]
fn the_log_of_busy_servers_overstates_the_p99_as_documented() {
    let fleets = read_measurements("x1");
    let cpu_bound = fleets
        .iter()
        .find(|real| real.fleet == "threads")
        .expect("a fleet");
    let [_, p99] = replay(cpu_bound, "--policy haproxy_roundrobin --concurrency 1");

    let factor = format!("{:.0}", p99.simulated_ms / p99.real_ms);
    check_value(SUMMARY, "cpu-bound", &factor);
}
