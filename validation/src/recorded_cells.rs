//! Compares lbsim with measurements of real proxies.
//!
//! The runs of the experiments `latency_and_failures` and `failure_tests` are replayed with the same
//! arrivals and service times. A **cell** is one proxy with one configuration.
//!
//! By default only the cells listed under `quick` in the scenario file run. They are the most sensitive
//! to a modeling error: HAProxy's order of weighted servers (6% of the mean latency), its uneven
//! hash ring (5%), its attempts on a crashed server under `leastconn` (40%), Envoy's deadlines with
//! slow start (10%), and the timing of Envoy's outlier detection. They also cover Envoy's retries,
//! its panic mode and other failures.
//!
//! `LBSIM_COMPLETE=1` runs all cells. `cargo xtask calibrate haproxy` runs the installed proxy
//! in place of lbsim, to check or renew the recordings.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use rand_mt::Mt;
use rayon::prelude::*;
use serde::Deserialize;
use sim_core::UserError;
use sim_core::config::Scenario;
use sim_core::engine::simulation::{Options, simulate};
use sim_core::metrics::columns::metric;
use sim_core::model::arrivals::{TraceRecord, TraceSource};
use sim_core::util::time::{MICROSECOND, Nanos};

use crate::accuracy_page::{RECORD, SUMMARY, assert_quoted, check_table, simulates_all_runs};
use crate::cell_files::{find_wrong_mark, read_cells, read_rows};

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

/// The most runs with which a failure test is simulated. Some error rates depend on the timing of a
/// single health check, so they vary widely.
const MAX_FAILURE_RUNS: u32 = 16;
/// The seeds with which a real proxy repeats a failure test.
const REAL_FAILURE_SEEDS: [u64; 2] = [2, 3];

/// One cell of a scenario file.
#[derive(Clone, Copy)]
pub struct Cell<'a> {
    /// The whole scenario file.
    pub file: &'a toml::Table,
    /// The cell's entry in the file.
    pub settings: &'a toml::Value,
    /// The first columns of the CSV row that is printed for the cell.
    pub label: &'a str,
}

/// Runs cells on an installed proxy, in place of lbsim.
pub struct RealProxy {
    /// Returns whether the cell with this name and these settings should run.
    pub is_selected: fn(&str, &toml::Value) -> bool,
    /// Runs a cell once with these requests, and returns the named metrics.
    pub measure: fn(Cell<'_>, &Scenario, &[TraceRecord], &[&str]) -> Vec<f64>,
}

/// A CSV row, by column name.
type Row = BTreeMap<String, String>;

static CELLS: LazyLock<toml::Table> =
    LazyLock::new(|| read_cells("latency_and_failures/scenario.toml"));

/// Generates the requests of the recorded runs. They used Python's `random.Random(seed)`, which is
/// the Mersenne Twister MT19937.
#[derive(Clone)]
struct Schedule {
    twister: Mt,
    rate_per_s: f64,
    service_ms: f64,
    at_s: f64,
    /// The number of requests so far. The recorded client sent them to the proxies in turn.
    count: u32,
    end_ns: Nanos,
}

impl Schedule {
    fn new(seed: u32, rate_per_s: f64, service_ms: f64, end_ns: Nanos) -> Self {
        Self {
            twister: Mt::new_with_key([seed]),
            rate_per_s,
            service_ms,
            at_s: 0.0,
            count: 0,
            end_ns,
        }
    }

    /// Returns a uniform number in [0, 1), like Python's `random()`.
    fn random(&mut self) -> f64 {
        let [high, low] = [5, 6].map(|shift| f64::from(self.twister.next_u32() >> shift));
        (high * 67_108_864.0 + low) / 9_007_199_254_740_992.0
    }

    fn exponential(&mut self, mean: f64) -> f64 {
        -libm::log(1.0 - self.random()) * mean
    }

    fn all(mut self) -> Vec<TraceRecord> {
        std::iter::from_fn(|| self.next().expect("no error")).collect()
    }
}

impl TraceSource for Schedule {
    fn next(&mut self) -> Result<Option<TraceRecord>, UserError> {
        self.at_s += self.exponential(1.0 / self.rate_per_s);
        let service_us = (self.exponential(self.service_ms) * 1e3).max(1.0) as u64;
        let record = TraceRecord {
            at_ns: (self.at_s * 1e6) as u64 * MICROSECOND,
            service_ns: Some(service_us * MICROSECOND),
            key: None,
            turn: Some(self.count),
        };
        self.count += 1;
        Ok((record.at_ns < self.end_ns).then_some(record))
    }
}

/// Parses the scenario of a scenario file, as [`parse_scenario`] does.
fn scenario(file: &toml::Table, settings: &[&toml::Value]) -> Scenario {
    parse_scenario(file["scenario"].as_str().expect("a text"), settings)
}

/// Parses a scenario with lists of overrides such as `duration='60s'`.
pub fn parse_scenario(text: &str, settings: &[&toml::Value]) -> Scenario {
    let settings = settings
        .iter()
        .flat_map(|list| list.as_array().expect("a list"));
    let settings = settings.filter_map(|setting| setting.as_str()?.split_once('='));
    let settings: Vec<_> = settings
        .map(|(key, value)| (key.into(), value.into()))
        .collect();
    Scenario::parse(text, &settings, &|_| Err(String::new())).expect("a scenario")
}

/// Runs a cell with each seed and returns the mean of each metric.
fn measure_cell(proxy: Option<&RealProxy>, cell: &str, load: f64, metrics: &[&str]) -> Vec<f64> {
    let scenario = scenario(&CELLS, &[&CELLS["cells"][cell]["lbsim"]]);
    let slots = scenario
        .servers
        .iter()
        .map(|group| f64::from(group.count * scenario.effective_concurrency(group)) * group.speed);
    let rate_per_s = load * slots.sum::<f64>() / 0.04;
    let run = |seed: u32| {
        let scenario = Scenario {
            seed: seed.into(),
            ..scenario.clone()
        };
        let schedule = Schedule::new(seed, rate_per_s, 40.0, scenario.duration_ns);
        if let Some(proxy) = proxy {
            let label = format!("{cell},{load},{seed}");
            let cell = Cell {
                file: &CELLS,
                settings: &CELLS["cells"][cell],
                label: &label,
            };
            return (proxy.measure)(cell, &scenario, &schedule.all(), metrics);
        }
        let trace: Option<Box<dyn TraceSource>> = Some(Box::new(schedule));
        let options = Options {
            trace,
            ..Options::default()
        };
        let result = simulate(&scenario, 0, options, &|_| {}).expect("a trace without errors");
        let value = |name: &&str| metric(name).expect(name).compute(&scenario, &result);
        metrics
            .iter()
            .map(|name| value(name).unwrap_or(0.0))
            .collect::<Vec<f64>>()
    };
    mean(SEEDS.into_par_iter().map(run).collect())
}

fn mean(runs: Vec<Vec<f64>>) -> Vec<f64> {
    let mean = |i: usize| runs.iter().map(|run| run[i]).sum::<f64>() / runs.len() as f64;
    (0..runs[0].len()).map(mean).collect()
}

/// Runs the selected cells of a CSV file. Returns, for each cell and load, its name, its recorded
/// rows and the means that were measured now.
fn replay_cells(
    proxy: Option<&RealProxy>,
    file: &str,
    metrics: &[&str],
) -> Vec<(String, Vec<Row>, Vec<f64>)> {
    let quick = CELLS["quick"].as_array().expect("a list");
    let mut cells = BTreeMap::<_, Vec<Row>>::new();
    for row in read_rows::<Row>(file) {
        let cell = (row["cell"].clone(), row["load"].clone());
        let name = format!("{} {}", cell.0, cell.1);
        let is_selected = match proxy {
            Some(proxy) => (proxy.is_selected)(&name, &CELLS["cells"][&cell.0]),
            None => simulates_all_runs() || quick.contains(&name.into()),
        };
        if is_selected {
            cells.entry(cell).or_default().push(row);
        }
    }
    let replay = |((cell, load), rows): ((String, String), _)| {
        let load: f64 = load.parse().expect("a load");
        (
            format!("{cell} at {:.0}%", 100.0 * load),
            rows,
            measure_cell(proxy, &cell, load, metrics),
        )
    };
    cells.into_par_iter().map(replay).collect()
}

/// Compares the latencies of the cells without a failure.
pub fn check_latencies(proxy: Option<&RealProxy>) {
    let mut mismatches = Vec::new();
    let file = "latency_and_failures/steady.csv";
    let cells = replay_cells(proxy, file, &LATENCIES.map(|(name, _)| name));
    let mut deviations = Vec::new();
    for (cell, rows, measured) in &cells {
        let number = |name: &str| rows[0][name].parse::<f64>().expect(name);
        for ((name, factor), measured) in LATENCIES.into_iter().zip(measured) {
            let real = number(name);
            if (measured / real - 1.0).abs() * 100.0 > number("tolerance_percent") * factor {
                mismatches.push(format!("{cell}: {name} is {measured:.2}, really {real}"));
            }
        }
        let real_ms = number("latency_ms_mean");
        deviations.push((cell, real_ms, (measured[0] / real_ms - 1.0) * 100.0));
    }
    assert!(mismatches.is_empty(), "{mismatches:#?}");
    if proxy.is_some() {
        return;
    }
    let mut lines = vec![
        "| Configuration and utilization | Real mean latency | lbsim |".to_owned(),
        "|---|--:|--:|".to_owned(),
    ];
    let mut largest_percent = 0.0_f64;
    for (cell, real_ms, percent) in deviations {
        largest_percent = largest_percent.max(percent.abs());
        if percent.abs() > LISTED_DEVIATION_PERCENT {
            lines.push(format!("| {cell} | {real_ms:.1} ms | {percent:+.1}% |"));
        }
    }
    check_table("steady", &lines);
    if simulates_all_runs() {
        let all = cells.len();
        let close = cells.len() - (lines.len() - 2);
        let claim = format!("within {LISTED_DEVIATION_PERCENT}% in {close} of {all} cases");
        assert_quoted(&claim, &[RECORD]);
        let claim = format!("{claim}, and at most {largest_percent:.1}% off");
        assert_quoted(&claim, &[SUMMARY]);
    }
}

/// The simulated mean must lie within the range of the real runs, widened by 1% and one request.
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
    let mut mismatches = Vec::new();
    let file = "latency_and_failures/failures.csv";
    let cells = replay_cells(proxy, file, &metrics);
    if simulates_all_runs() && proxy.is_none() {
        assert_quoted(&format!("all {} cases", cells.len()), &[RECORD, SUMMARY]);
    }
    for (cell, rows, measured) in cells {
        let measured = metrics.into_iter().zip(measured);
        // Some real proxies do not report every metric, but lbsim must.
        let is_reported = |measured: f64| proxy.is_none() || !measured.is_nan();
        for (name, measured) in
            measured.filter(|(name, measured)| rows[0][*name] != "?" && is_reported(*measured))
        {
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

/// One run of a real proxy, with the requests of seed 1: a row of `failure_tests/measured.csv`.
#[derive(Deserialize)]
struct FailureTest {
    cell: String,
    test: String,
    failed_percent: f64,
    /// Why the simulation is known to differ.
    otherwise: Option<String>,
}

impl FailureTest {
    /// Returns by how many percentage points an error rate may differ from the recorded rate.
    fn tolerance(&self) -> f64 {
        0.3 + 0.15 * self.failed_percent
    }

    /// Repeats the test in lbsim or on `proxy`, and returns the error rate of each run in percent.
    fn measure(&self, proxy: Option<&RealProxy>, file: &toml::Table) -> Vec<f64> {
        let settings = &file["cells"][&self.cell];
        let mut scenario = scenario(file, &[&file["tests"][&self.test], &settings["lbsim"]]);
        let schedule = Schedule::new(1, 240.0, 200.0, scenario.duration_ns);
        let Some(proxy) = proxy else {
            return self.simulate_runs(&scenario, &schedule);
        };

        let requests = schedule.all();
        let cell = Cell {
            file,
            settings,
            label: &format!("{},{}", self.cell, self.test),
        };
        let mut percents = Vec::new();
        for seed in REAL_FAILURE_SEEDS {
            scenario.seed = seed;
            percents.extend((proxy.measure)(
                cell,
                &scenario,
                &requests,
                &["failed_percent"],
            ));
        }
        percents
    }

    /// Returns the error rate of each simulated run in percent.
    fn simulate_runs(&self, scenario: &Scenario, schedule: &Schedule) -> Vec<f64> {
        let mut percents = Vec::new();
        for replication in 0..MAX_FAILURE_RUNS {
            let options = Options {
                trace: Some(Box::new(schedule.clone())),
                ..Options::default()
            };
            let result = simulate(scenario, replication, options, &|_| {}).expect("a valid trace");
            percents.push(100.0 * result.measured.error_rate());

            // Noise matters only near the tolerance, and in the table of the known differences.
            let gap = (average(&percents) - self.failed_percent).abs();
            if self.otherwise.is_none() && gap <= self.tolerance() / 2.0 {
                break;
            }
        }
        percents
    }
}

fn average(values: &[f64]) -> f64 {
    values.iter().sum::<f64>() / values.len() as f64
}

/// Compares the error rates in `failure_tests/measured.csv`, and checks the table of the known differences.
pub fn check_failure_tests(proxy: Option<&RealProxy>) {
    let file = read_cells("failure_tests/scenario.toml");
    let mut rows: Vec<FailureTest> = read_rows("failure_tests/measured.csv");
    let agreeing = rows.iter().filter(|row| row.otherwise.is_none()).count();
    let claim = format!("{agreeing} of {} runs", rows.len());
    assert_quoted(&claim, &[RECORD, SUMMARY]);

    if let Some(proxy) = proxy {
        // Most known differences depend on how or when the fault ended, which a new run does not repeat.
        rows.retain(|row| row.otherwise.is_none());
        rows.retain(|FailureTest { cell, test, .. }| {
            (proxy.is_selected)(&format!("{cell} {test}"), &file["cells"][cell])
        });
    } else if !simulates_all_runs() {
        rows = rows.into_iter().step_by(5).collect();
    }
    let runs: Vec<_> = rows
        .par_iter()
        .map(|row| row.measure(proxy, &file))
        .collect();

    let mut lines = vec![
        "| Cell | Test | Error rate | Range of the simulated runs | Likely cause |".to_owned(),
        "|---|---|--:|--:|---|".to_owned(),
    ];
    let mut problems = Vec::new();
    for (row, percents) in rows.iter().zip(runs) {
        let mean = average(&percents);
        let lowest = percents.iter().copied().fold(f64::MAX, f64::min);
        let highest = percents.iter().copied().fold(0.0, f64::max);
        let case = format!(
            "`{}` | `{}` | {:.2}% ({mean:.2}%) | {lowest:.2}% to {highest:.2}%",
            row.cell, row.test, row.failed_percent
        );

        let agrees = (mean - row.failed_percent).abs() <= row.tolerance();
        problems.extend(find_wrong_mark(&case, agrees, row.otherwise.is_some()));
        if let Some(cause) = &row.otherwise {
            lines.push(format!("| {case} | {cause} |"));
        }
    }

    assert!(problems.is_empty(), "{problems:#?}");
    if proxy.is_none() {
        check_table("failure_tests", &lines);
    }
}

#[cfg(test)]
mod tests {
    use sim_core::util::time::SECOND;

    use super::*;

    /// The expected values are from the recorded run of ten servers at 50% load with seed 1.
    #[test]
    fn generated_requests_match_the_recorded_runs() {
        let requests = Schedule::new(1, 250.0, 40.0, 30 * SECOND).all().into_iter();
        let requests = requests.map(|request| {
            (
                request.at_ns / MICROSECOND,
                request.service_ns.map(|ns| ns / MICROSECOND),
            )
        });
        let requests: Vec<_> = requests.collect();
        assert_eq!(requests[..2], [(577, Some(75_206)), (6_349, Some(11_778))]);
        assert_eq!(
            (requests.len(), requests[7_435]),
            (7_436, (29_998_786, Some(3_896)))
        );
    }
}
