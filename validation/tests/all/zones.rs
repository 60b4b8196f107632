//! Compares the shares of requests under zones, priorities and slow start with those of real Envoy.

use std::collections::BTreeMap;

use lbsim_validation::accuracy_page::{SUMMARY, check_table, check_value, simulates_all_runs};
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
    groups: Vec<Group>,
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

/// Servers that differ only in whether they fail. The file has these fields as a list.
#[derive(Deserialize)]
struct Group {
    /// The zone of the servers, or their priority under the rule `priority`.
    place: String,
    healthy: usize,
    failed: usize,
    weight: u32,
}

/// The table of the file that a cell is in.
#[derive(Clone, Copy, PartialEq)]
enum Kind {
    /// The servers respond at once.
    Steady,
    /// The servers of zone a take ten times as long as the others.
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

/// The requests that are counted together.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Bucket {
    /// The quarter of the slow start, or 0 in a cell without one.
    period: usize,
    /// The zone or the priority of the servers.
    place: String,
    has_failed: bool,
}

type Counts = BTreeMap<Bucket, f64>;

/// Returns the scenario of a cell, and the second from which its requests count.
fn build_scenario(cell: &Cell, kind: Kind) -> (Scenario, usize) {
    let (start_s, length_s, per_s) = match kind {
        Kind::Steady => (SETTLED_S, 10, 4_000),
        Kind::Timed => (SETTLED_S, 80, 500),
        // The slow start of the run's first seconds must be over.
        Kind::Ramp(window_s) => (SETTLED_S + window_s, window_s * 5 / 4, 500),
    };

    let mut lines = vec![
        format!(
            "duration = '{}s'\nwarmup = '{SETTLED_S}s'",
            start_s + length_s
        ),
        format!("workload.arrivals.poisson.rate = '{per_s}/s'"),
        format_load_balancers(cell),
    ];
    lines.extend(format_routing(cell));
    if let Kind::Ramp(window_s) = kind {
        lines.push(format!("slow_start.window = '{window_s}s'"));
    }
    lines.extend(format_policy(cell));
    for (index, group) in cell.groups.iter().enumerate() {
        lines.extend(format_servers(cell, kind, group, index));
    }

    // The slow start begins when the outage ends.
    let outage = match kind {
        Kind::Ramp(_) => format!("at = '1s'\nfor = '{}s'", start_s - 1),
        Kind::Steady | Kind::Timed => "at = '1s'".to_owned(),
    };
    lines.extend(format_faults(cell, &outage));

    (parse_scenario(&lines.join("\n"), &[]), start_s)
}

/// Formats the load balancers of a cell. Only those in zone a get requests.
fn format_load_balancers(cell: &Cell) -> String {
    let nodes = cell
        .nodes
        .clone()
        .unwrap_or_else(|| BTreeMap::from([("a", 2), ("b", 2), ("c", 2)]).into());
    let zones = nodes.as_table().expect("a table").keys();
    let traffic: toml::Table = zones
        .map(|zone| (zone.clone(), i64::from(zone == "a").into()))
        .collect();
    format!(
        "balancers = {{ count = {nodes}, traffic = {} }}",
        toml::Value::from(traffic)
    )
}

/// Formats the top-level keys that divide the requests among zones and priorities.
fn format_routing(cell: &Cell) -> Vec<String> {
    let mut lines = Vec::new();
    if let Some(shares) = &cell.shares {
        lines.push(format!("zones.shares.a = {shares}"));
    } else if cell.rule != "priority" {
        lines.push(format!("zones = '{}'", cell.rule));
    }
    if let Some(factor) = cell.factor {
        lines.push(format!("priorities.overprovisioning = {factor}"));
    }
    lines
}

/// Formats the table of the policy, which has Envoy's settings.
fn format_policy(cell: &Cell) -> Vec<String> {
    let policy = cell.policy.as_deref().unwrap_or("round_robin");
    let mut lines = vec![
        format!("[policy.envoy_{policy}]\nplain = true"),
        "health_checks = { interval = '250ms', fall = 1, rise = 1 }".to_owned(),
    ];
    if let Some(panic) = cell.panic {
        lines.push(format!("panic_threshold = {panic}"));
    }
    if cell.unmerged {
        lines.push("discovery.merge_window = 'off'".to_owned());
    }
    lines
}

/// Formats one table for the healthy servers of the group at `index`, and one for its failed servers.
fn format_servers(cell: &Cell, kind: Kind, group: &Group, index: usize) -> Vec<String> {
    let Group { place, weight, .. } = group;
    let service_ms = match (kind, place.as_str()) {
        (Kind::Timed, "a") => 100.0,
        (Kind::Timed, _) => 10.0,
        _ => 0.1,
    };

    let mut lines = Vec::new();
    for (state, count) in [("healthy", group.healthy), ("failed", group.failed)] {
        if count == 0 {
            continue;
        }
        let location = if cell.rule == "priority" {
            format!("count.a = {count}\npriority = {place}")
        } else {
            format!("count.{place} = {count}")
        };
        lines.push(format!(
            "[[servers]]\nname = '{state}{index}'\n{location}\nweight = {weight}\n\
             concurrency = 100\nservice_time.constant.mean = '{service_ms}ms'"
        ));
    }
    lines
}

/// Formats the crashes of servers and load balancers. `outage` has the keys for their times.
fn format_faults(cell: &Cell, outage: &str) -> Vec<String> {
    let mut lines = Vec::new();
    for (index, group) in cell.groups.iter().enumerate() {
        if group.failed > 0 {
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
    lines
}

/// Simulates a cell, and counts the requests that its servers get.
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

        let mut servers = frame.servers.iter();
        for group in &cell.groups {
            for index in 0..group.healthy + group.failed {
                let bucket = Bucket {
                    period,
                    place: group.place.clone(),
                    has_failed: index >= group.healthy,
                };
                let server = servers.next().expect("a frame has all servers");
                *counts.entry(bucket).or_default() += f64::from(server.picks);
            }
        }
    }
    counts
}

/// Returns the recorded counts of the cell `name`.
fn recorded_counts(measurements: &[Measurement], name: &str) -> Counts {
    let mut counts = Counts::new();
    for row in measurements.iter().filter(|row| row.cell == name) {
        let bucket = Bucket {
            period: row.period,
            place: row.group.clone(),
            has_failed: row.has_failed,
        };
        counts.insert(bucket, row.requests);
    }
    counts
}

/// Returns the largest difference of two shares in any period, in percentage points.
fn largest_gap(real: &Counts, simulated: &Counts) -> f64 {
    let percent = |counts: &Counts, key: &Bucket| {
        let in_period = counts
            .iter()
            .filter(|(other, _)| other.period == key.period);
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

    let mut cells = Vec::new();
    for (table, kind) in [
        (&file.steady, Kind::Steady),
        (&file.timed, Kind::Timed),
        (&file.ramps, Kind::Ramp(file.window_s)),
    ] {
        cells.extend(table.iter().map(|(name, cell)| (name, cell, kind)));
    }
    let step = if simulates_all_runs() { 1 } else { SAMPLE_STEP };
    let cells: Vec<_> = cells.into_iter().step_by(step).collect();

    let gaps: Vec<f64> = cells
        .par_iter()
        .map(|&(name, cell, kind)| {
            largest_gap(
                &recorded_counts(&measurements, name),
                &simulate_counts(cell, kind),
            )
        })
        .collect();

    let mut differing = Vec::new();
    for (&(name, cell, _), gap) in cells.iter().zip(gaps) {
        let case = format!("{name} is {gap:.1} points off");
        let problem = find_wrong_mark(&case, gap < MAX_GAP_POINTS, cell.differs);
        assert_eq!(problem, None);
        if cell.differs {
            differing.push(format!("| `{name}` | {gap:.1} |"));
        }
    }

    if simulates_all_runs() {
        let agreeing = cells.len() - differing.len();
        let all = cells.len();
        check_value(SUMMARY, "zones", &format!("{agreeing} of {all}"));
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
