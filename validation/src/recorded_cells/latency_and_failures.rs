//! Compares latencies and the counts of failures with those of the experiment `latency_and_failures`.
//!
//! By default only the cells listed under `quick` in the scenario file run. They are the most sensitive
//! to a modeling error: HAProxy's order of weighted servers (6% of the mean latency), its uneven
//! hash ring (5%), its attempts on a crashed server under `leastconn` (40%), Envoy's deadlines with
//! slow start (10%), and the timing of Envoy's outlier detection. They also cover Envoy's retries,
//! its panic mode and other failures.
//!
//! `LBSIM_COMPLETE=1` runs all cells.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use rayon::prelude::*;
use sim_core::config::Scenario;
use sim_core::engine::simulation::{Options, simulate};
use sim_core::metrics::columns::metric;
use sim_core::model::arrivals::TraceSource;

use super::schedule::Schedule;
use super::{Cell, RealProxy, scenario};
use crate::accuracy_page::{SUMMARY, check_table, check_value, simulates_all_runs};
use crate::cell_files::{read_cells, read_rows};

/// The mean service time of the recorded runs.
const SERVICE_MS: f64 = 40.0;
/// The seeds of the recorded runs of each cell.
const SEEDS: [u32; 4] = [1, 2, 3, 4];
/// The latency metrics that are compared, each with its multiple of the tolerance in `steady.csv`.
const LATENCIES: [(&str, f64); 4] = [
    ("latency_ms_mean", 1.0),
    ("latency_ms_p50", 3.0),
    ("latency_ms_p90", 3.0),
    ("latency_ms_p99", 3.0),
];

/// `RESULTS.md` lists the cells whose mean latency deviates by more than this, which is the
/// smallest tolerance in `steady.csv`.
const LISTED_DEVIATION_PERCENT: f64 = 1.0;

/// A CSV row, by column name.
type Row = BTreeMap<String, String>;

static CELLS: LazyLock<toml::Table> =
    LazyLock::new(|| read_cells("latency_and_failures/scenario.toml"));

/// One cell at one load.
struct Replay {
    /// The cell and the load, as the table in `RESULTS.md` names them.
    name: String,
    /// The recorded rows.
    rows: Vec<Row>,
    /// The mean of each metric in the new runs, of lbsim or of the installed proxy.
    means: Vec<f64>,
}

/// Runs a cell with each seed and returns the mean of each metric.
fn measure_cell(proxy: Option<&RealProxy>, cell: &str, load: f64, metrics: &[&str]) -> Vec<f64> {
    let scenario = scenario(&CELLS, &[&CELLS["cells"][cell]["lbsim"]]);
    let slots = scenario
        .servers
        .iter()
        .map(|group| f64::from(group.count * scenario.effective_concurrency(group)) * group.speed);
    let rate_per_s = load * slots.sum::<f64>() / (SERVICE_MS / 1e3);

    let run = |seed: u32| {
        let scenario = Scenario {
            seed: seed.into(),
            ..scenario.clone()
        };
        let schedule = Schedule::new(seed, rate_per_s, SERVICE_MS, scenario.duration_ns);
        let Some(proxy) = proxy else {
            return simulate_run(&scenario, schedule, metrics);
        };

        let label = format!("{cell},{load},{seed}");
        let cell = Cell {
            file: &CELLS,
            settings: &CELLS["cells"][cell],
            label: &label,
        };
        (proxy.measure)(cell, &scenario, &schedule.all(), metrics)
    };
    let runs: Vec<Vec<f64>> = SEEDS.into_par_iter().map(run).collect();

    let mean = |i: usize| runs.iter().map(|run| run[i]).sum::<f64>() / runs.len() as f64;
    (0..metrics.len()).map(mean).collect()
}

/// Simulates the requests of `schedule`, and returns the named metrics. An unknown metric is 0.
fn simulate_run(scenario: &Scenario, schedule: Schedule, metrics: &[&str]) -> Vec<f64> {
    let trace: Option<Box<dyn TraceSource>> = Some(Box::new(schedule));
    let options = Options {
        trace,
        ..Options::default()
    };
    let result = simulate(scenario, 0, options, &|_| {}).expect("a trace without errors");

    let value = |name: &&str| metric(name).expect(name).compute(scenario, &result);
    metrics
        .iter()
        .map(|name| value(name).unwrap_or(0.0))
        .collect()
}

/// Runs the selected cells of a CSV file at each of their loads.
fn replay_cells(proxy: Option<&RealProxy>, file: &str, metrics: &[&str]) -> Vec<Replay> {
    let quick = CELLS["quick"].as_array().expect("a list");
    let mut cells = BTreeMap::<_, Vec<Row>>::new();
    for row in read_rows::<Row>(file) {
        let cell = row["cell"].clone();
        let load = row["load"].clone();
        let name = format!("{cell} {load}");
        let is_selected = match proxy {
            Some(proxy) => (proxy.is_selected)(&name, &CELLS["cells"][&cell]),
            None => simulates_all_runs() || quick.contains(&name.into()),
        };
        if is_selected {
            cells.entry((cell, load)).or_default().push(row);
        }
    }

    let replay = |((cell, load), rows): ((String, String), _)| {
        let load: f64 = load.parse().expect("a load");
        Replay {
            name: format!("{cell} at {:.0}%", 100.0 * load),
            rows,
            means: measure_cell(proxy, &cell, load, metrics),
        }
    };
    cells.into_par_iter().map(replay).collect()
}

/// Compares the latencies of the cells without a failure.
pub fn check_latencies(proxy: Option<&RealProxy>) {
    let file = "latency_and_failures/steady.csv";
    let replays = replay_cells(proxy, file, &LATENCIES.map(|(name, _)| name));

    let mut mismatches = Vec::new();
    for Replay {
        name: cell,
        rows,
        means,
    } in &replays
    {
        let number = |name: &str| rows[0][name].parse::<f64>().expect(name);
        for ((name, factor), measured) in LATENCIES.into_iter().zip(means) {
            let real = number(name);
            if (measured / real - 1.0).abs() * 100.0 > number("tolerance_percent") * factor {
                mismatches.push(format!("{cell}: {name} is {measured:.2}, really {real}"));
            }
        }
    }
    assert!(mismatches.is_empty(), "{mismatches:#?}");

    if proxy.is_none() {
        check_documented_latencies(&replays);
    }
}

/// Checks the table of the cells whose mean latency deviates, and the statements about all cells.
fn check_documented_latencies(replays: &[Replay]) {
    let mut lines = vec![
        "| Configuration and utilization | Real mean latency | lbsim |".to_owned(),
        "|---|--:|--:|".to_owned(),
    ];
    let mut largest_percent = 0.0_f64;
    let mut close = 0;
    for Replay { name, rows, means } in replays {
        // The mean is the first of the `LATENCIES`.
        let real_ms: f64 = rows[0]["latency_ms_mean"].parse().expect("a latency");
        let percent = (means[0] / real_ms - 1.0) * 100.0;
        largest_percent = largest_percent.max(percent.abs());
        if percent.abs() > LISTED_DEVIATION_PERCENT {
            lines.push(format!("| {name} | {real_ms:.1} ms | {percent:+.1}% |"));
        } else {
            close += 1;
        }
    }
    check_table("steady", &lines);

    if simulates_all_runs() {
        check_value(SUMMARY, "steady", &format!("{close} of {}", replays.len()));
        check_value(SUMMARY, "steady-worst", &format!("{largest_percent:.1}%"));
    }
}

/// Compares the counts of failures of the cells with a fault. The mean of the new runs must lie within
/// the range of the recorded runs, widened by 1% and one request.
pub fn check_failure_counts(proxy: Option<&RealProxy>) {
    let metrics = [
        "lost",
        "refused",
        "timed_out",
        "error_responses",
        "retries_total",
        // A log has only the detected failures, and their p99 is the slowest of so few.
        "detection_ms_p99",
        "discovery_ms_max",
        "latency_ms_mean",
    ];
    let file = "latency_and_failures/failures.csv";
    let replays = replay_cells(proxy, file, &metrics);
    if simulates_all_runs() && proxy.is_none() {
        check_value(SUMMARY, "detection", &replays.len().to_string());
    }

    let mut mismatches = Vec::new();
    for Replay {
        name: cell,
        rows,
        means,
    } in replays
    {
        for (name, measured) in metrics.into_iter().zip(means) {
            // Some real proxies do not report every metric, but lbsim must.
            let is_unreported = proxy.is_some() && measured.is_nan();
            if rows[0][name] == "?" || is_unreported {
                continue;
            }

            let real = rows.iter().map(|row| row[name].parse().unwrap_or(0.0));
            let low = real.clone().fold(f64::MAX, f64::min);
            let high = real.fold(0.0, f64::max);
            if !(low * 0.99 - 1.0..=high * 1.01 + 1.0).contains(&measured) {
                mismatches.push(format!(
                    "{cell}: {name} is {measured}, really {low} to {high}"
                ));
            }
        }
    }
    assert!(mismatches.is_empty(), "{mismatches:#?}");
}
