//! Compares the shares of requests under zones, priorities and slow start with those of real Envoy.

use std::collections::BTreeMap;
use std::fmt::Write;

use lbsim_validation::accuracy_page::{SUMMARY, assert_quoted, check_table, simulates_all_runs};
use lbsim_validation::cell_files::{find_wrong_mark, read_cells, read_rows};
use lbsim_validation::recorded_cells::parse_scenario;
use rayon::prelude::*;
use serde::Deserialize;
use sim_core::config::Scenario;
use sim_core::engine::simulation::{Options, simulate};
use sim_core::util::time::SECOND;

/// A cell agrees if no share differs by this many percentage points. A real share of 10,000 requests
/// has a standard error of up to 0.5, and Envoy rounds the shares of priority levels to whole percents.
const MAX_GAP_POINTS: f64 = 2.0;
/// The failed servers crash after 1 s, and all load balancers know of it by this second.
const SETTLED_S: usize = 5;
/// The default tests simulate one of this many cells.
const SAMPLE_STEP: usize = 6;

/// `zones/scenario.toml`, which describes the fields.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Cells {
    window_s: usize,
    steady: BTreeMap<String, Cell>,
    timed: BTreeMap<String, Cell>,
    ramps: BTreeMap<String, Cell>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Cell {
    rule: String,
    groups: Vec<(String, usize, usize, u32)>,
    nodes: Option<toml::Value>,
    nodes_down: Option<String>,
    shares: Option<toml::Value>,
    policy: Option<String>,
    panic: Option<f64>,
    factor: Option<f64>,
    #[serde(default)]
    unmerged: bool,
    #[serde(default)]
    differs: bool,
}

#[derive(Clone, Copy, PartialEq)]
enum Kind {
    Steady,
    Timed,
    /// A slow start of this many seconds.
    Ramp(usize),
}

/// A row of `zones/measured.csv`.
#[derive(Deserialize)]
struct Measurement {
    cell: String,
    group: String,
    has_failed: bool,
    period: usize,
    requests: f64,
}

/// The requests by period, by zone or priority, and by whether their server had failed.
type Counts = BTreeMap<(usize, String, bool), f64>;

/// Returns the scenario of a cell, and the second from which its requests count.
fn build_scenario(cell: &Cell, kind: Kind) -> (Scenario, usize) {
    let (start_s, length_s, per_s) = match kind {
        Kind::Steady => (SETTLED_S, 10, 4_000),
        Kind::Timed => (SETTLED_S, 80, 500),
        // The slow start of the run's first seconds must be over.
        Kind::Ramp(window_s) => (SETTLED_S + window_s, window_s * 5 / 4, 500),
    };
    let nodes = cell
        .nodes
        .clone()
        .unwrap_or_else(|| BTreeMap::from([("a", 2), ("b", 2), ("c", 2)]).into());
    let zones = nodes.as_table().expect("a table").keys();
    let traffic: toml::Table = zones
        .map(|zone| (zone.clone(), i64::from(zone == "a").into()))
        .collect();
    let mut lines = vec![
        format!(
            "duration = '{}s'\nwarmup = '{SETTLED_S}s'",
            start_s + length_s
        ),
        format!("workload.arrivals.poisson.rate = '{per_s}/s'"),
        format!(
            "balancers = {{ count = {nodes}, traffic = {} }}",
            toml::Value::from(traffic)
        ),
    ];
    lines.extend(match (&*cell.rule, &cell.shares) {
        (_, Some(shares)) => Some(format!("zones.shares.a = {shares}")),
        ("priority", _) => None,
        (rule, _) => Some(format!("zones = '{rule}'")),
    });
    lines.extend(
        cell.factor
            .map(|factor| format!("priorities.overprovisioning = {factor}")),
    );
    let mut outage = "at = '1s'".to_owned();
    if let Kind::Ramp(window_s) = kind {
        lines.push(format!("slow_start.window = '{window_s}s'"));
        let _ = write!(outage, "\nfor = '{}s'", start_s - 1);
    }
    let policy = cell.policy.as_deref().unwrap_or("round_robin");
    lines.push(format!("[policy.envoy_{policy}]\nplain = true"));
    lines.push("health_checks = { interval = '250ms', fall = 1, rise = 1 }".to_owned());
    lines.extend(cell.panic.map(|panic| format!("panic_threshold = {panic}")));
    lines.extend(
        cell.unmerged
            .then(|| "discovery.merge_window = 'off'".to_owned()),
    );
    for (index, (place, healthy, failed, weight)) in cell.groups.iter().enumerate() {
        let service_ms = match (kind, &**place) {
            (Kind::Timed, "a") => 100.0,
            (Kind::Timed, _) => 10.0,
            _ => 0.1,
        };
        for (state, count) in [("healthy", healthy), ("failed", failed)] {
            let location = match &*cell.rule {
                _ if *count == 0 => continue,
                "priority" => format!("count.a = {count}\npriority = {place}"),
                _ => format!("count.{place} = {count}"),
            };
            lines.push(format!(
                "[[servers]]\nname = '{state}{index}'\n{location}\nweight = {weight}\n\
                 concurrency = 100\nservice_time.constant.mean = '{service_ms}ms'"
            ));
        }
        if *failed > 0 {
            lines.push(format!(
                "[[faults]]\n{outage}\ncrash.servers = 'failed{index}'"
            ));
        }
    }
    if let Some(zone) = &cell.nodes_down {
        lines.push(format!(
            "[[faults]]\n{outage}\nbalancer_crash.balancers = '{zone}'"
        ));
    }
    (parse_scenario(&lines.join("\n"), &[]), start_s)
}

fn simulate_counts(cell: &Cell, kind: Kind) -> Counts {
    let (scenario, start_s) = build_scenario(cell, kind);
    let options = Options {
        frame_ns: Some(SECOND),
        ..Options::default()
    };
    let run = simulate(&scenario, 0, options, &|_| {}).expect("no trace");
    let mut counts = Counts::new();
    let frames = &run.frames[start_s..(scenario.duration_ns / SECOND) as usize];
    for (second, frame) in frames.iter().enumerate() {
        let period = match kind {
            Kind::Ramp(window_s) => second * 4 / window_s,
            _ => 0,
        };
        let groups = cell.groups.iter().flat_map(|(place, healthy, failed, _)| {
            (0..healthy + failed).map(move |index| (period, place.clone(), index >= *healthy))
        });
        for (key, server) in groups.zip(&frame.servers) {
            *counts.entry(key).or_default() += f64::from(server.picks);
        }
    }
    counts
}

/// Returns the largest difference of two shares in any period, in percentage points.
fn largest_gap(real: &Counts, simulated: &Counts) -> f64 {
    let percent = |counts: &Counts, key: &(usize, String, bool)| {
        let in_period = counts.iter().filter(|(other, _)| other.0 == key.0);
        100.0 * counts.get(key).unwrap_or(&0.0) / in_period.map(|(_, count)| count).sum::<f64>()
    };
    let gaps = simulated
        .keys()
        .map(|key| (percent(real, key) - percent(simulated, key)).abs());
    gaps.max_by(f64::total_cmp).expect("a server")
}

#[test]
fn shares_of_zones_and_priorities_match_real_envoy() {
    let file: Cells = read_cells("zones/scenario.toml")
        .try_into()
        .expect("valid cells");
    let measurements: Vec<Measurement> = read_rows("zones/measured.csv");
    let kinds = [
        (&file.steady, Kind::Steady),
        (&file.timed, Kind::Timed),
        (&file.ramps, Kind::Ramp(file.window_s)),
    ];
    let cells = kinds
        .iter()
        .flat_map(|(cells, kind)| cells.iter().map(|cell| (cell, *kind)));
    let step = if simulates_all_runs() { 1 } else { SAMPLE_STEP };
    let cells: Vec<_> = cells.step_by(step).collect();
    let compare = |&((name, cell), kind): &((&String, &Cell), Kind)| {
        let rows = measurements.iter().filter(|row| row.cell == *name);
        let real = rows.map(|row| {
            (
                (row.period, row.group.clone(), row.has_failed),
                row.requests,
            )
        });
        let gap = largest_gap(&real.collect(), &simulate_counts(cell, kind));
        let case = format!("{name} is {gap:.1} points off");
        let problem = find_wrong_mark(&case, gap < MAX_GAP_POINTS, cell.differs);
        assert_eq!(problem, None);
        cell.differs.then(|| format!("| `{name}` | {gap:.1} |"))
    };
    let differing: Vec<String> = cells.par_iter().filter_map(compare).collect();
    if simulates_all_runs() {
        let agreeing = cells.len() - differing.len();
        let all = cells.len();
        let claim = format!("{agreeing} of {all} configurations");
        assert_quoted(&claim, &[SUMMARY]);
    }
    let header = [
        "| Cell | Largest difference of a share (percentage points) |",
        "|---|--:|",
    ];
    check_table(
        "zones",
        &[header.map(str::to_owned).into(), differing].concat(),
    );
}
