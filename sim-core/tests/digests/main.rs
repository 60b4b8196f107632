//! Compares the result of each test scenario with `sim-core/digests.tsv`, to prove that a code change
//! alters no result. `cargo xtask bless` records the file again.
//!
//! Each line holds the scenario, the policy, a few metrics, and a digest of the whole `RunResult`.
//! The digest detects any change, and the metrics show a reviewer what has changed.
//!
//! The digests cover every scenario in `data/scenarios` and `sim-core/tests/scenarios` with its
//! policies, every policy and preset on `hot-keys` and `faulty`, and the non-default distributions,
//! arrivals and policies of `options`. A run with an incident has its baseline, as in `lbsim run`.

#[path = "../../src/tests/scope.rs"]
mod scope;

use std::fs;
use std::path::{Path, PathBuf};

use rayon::prelude::*;
use sim_core::config::{Arrivals, POLICIES, PRESETS, PolicyConfig, Scenario};
use sim_core::engine::simulation::{Options, simulate};
use sim_core::metrics::incident::run_with_baseline;
use sim_core::metrics::run_metrics::RunMetrics;
use sim_core::metrics::run_result::RunResult;
use sim_core::model::arrivals::{TraceRecord, TraceSource};
use sim_core::util::time::{MILLISECOND, SECOND};
use sim_core::{MetricId, UserError};

use self::scope::{is_campaign, is_sampled, is_update};

const FAULTY: &str = include_str!("faulty.toml");
const OPTIONS: &str = include_str!("options.toml");

/// The metrics beside each digest, with their names.
const METRICS: [(&str, MetricId); 5] = [
    ("errors", MetricId::Errors),
    ("dispatched_total", MetricId::DispatchedTotal),
    ("latency_ms_mean", MetricId::LatencyMsMean),
    ("control_bytes_per_s", MetricId::ControlBytesPerS),
    ("downtime_s", MetricId::DowntimeS),
];

/// The pairs of a scenario and a policy that every test run checks.
const SAMPLE: [(&str, &str); 11] = [
    ("options", "least_request"),
    ("gossip", "lowest_latency"),
    ("faulty", "adaptive"),
    ("hedging", "two_choices"),
    ("hot-keys", "maglev"),
    ("metastable-retries", "budget"),
    ("balancer-crash", "lowest_latency"),
    ("no-server-queue", "lowest_latency"),
    ("quickstart", "round_robin"),
    ("trace-functions", "random"),
    ("faulty", "prequal"),
];

#[test]
fn results_are_those_recorded() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/digests.tsv");
    let runs_all = is_update() || !is_sampled();

    let metrics = METRICS.map(|(name, _)| name).join("\t");
    let mut lines = vec![format!("scenario\tpolicy\t{metrics}\tdigest")];
    lines.par_extend(cells(runs_all).map(|(name, scenario)| summarize(&name, &scenario)));
    if is_update() {
        return fs::write(path, lines.join("\n") + "\n").expect(path);
    }

    let recorded = fs::read_to_string(path).expect(path);
    let has_same_length = !runs_all || lines.len() == recorded.lines().count();
    lines.retain(|line| recorded.lines().all(|recorded| recorded != line));
    assert!(
        lines.is_empty() && has_same_length,
        "Results differ from sim-core/digests.tsv. If they should, run `cargo xtask bless`.\n{}",
        lines.join("\n")
    );
}

#[test]
fn shortcuts_and_threads_change_no_result() {
    cells(is_campaign()).for_each(|(name, scenario)| {
        let without_shortcuts = || Options {
            force_server_events: true,
            force_stored_requests: true,
            ..Options::default()
        };
        let four_threads = || Options {
            threads: 4,
            always_parallel: true,
            ..Options::default()
        };

        let [expected, without_shortcuts, four_threads] =
            [Options::default, without_shortcuts, four_threads]
                .map(|options| digest(&run(&scenario, options)));
        let cell = format!("{name} with {}", scenario.policy.name());
        assert_eq!(without_shortcuts, expected, "{cell}, without shortcuts");
        assert_eq!(four_threads, expected, "{cell}, on four threads");
    });
}

/// Returns each scenario with each of its policies, or only the pairs in [`SAMPLE`], with the scenario's name.
fn cells(wants_all: bool) -> impl ParallelIterator<Item = (String, Scenario)> {
    let mut cells = Vec::new();
    for (name, scenarios) in scenarios() {
        for scenario in scenarios {
            if wants_all || SAMPLE.contains(&(&name, scenario.policy.name())) {
                cells.push((name.clone(), scenario));
            }
        }
    }
    // Parallelize across runs, because splitting each short tick among threads is ten times slower.
    cells.into_par_iter().with_max_len(1)
}

/// The folder of the example scenarios. The paths in all scenarios are relative to it.
const EXAMPLES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../data/scenarios");
/// The folder of the scenarios that only tests use.
const FIXTURES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/scenarios");

/// Loads all scenarios and their variations with their names, and shortens the expensive ones.
fn scenarios() -> Vec<(String, Vec<Scenario>)> {
    let unchanged = toml::Table::new();
    let mut scenarios = Vec::new();
    for file in list_scenario_files() {
        let text = fs::read_to_string(file).expect("a text");
        scenarios.push(parse(&text, &unchanged));
    }
    scenarios.extend([FAULTY, OPTIONS].map(|text| parse(text, &unchanged)));

    let variations: toml::Table = include_str!("variations.toml").parse().expect("TOML");
    for (base, text) in [("faulty", FAULTY), ("options", OPTIONS)] {
        for changes in variations[base].as_array().expect("a list") {
            scenarios.push(parse(text, changes.as_table().expect("a table")));
        }
    }

    for (name, scenarios) in &mut scenarios {
        if name == "hot-keys" || name == "faulty" {
            add_missing_policies(scenarios);
        }
        for scenario in scenarios {
            shorten(name, scenario);
        }
    }
    scenarios
}

/// Returns the scenario files in [`EXAMPLES`] and [`FIXTURES`], sorted by name.
fn list_scenario_files() -> Vec<PathBuf> {
    let mut files = Vec::new();
    for folder in [EXAMPLES, FIXTURES] {
        let entries = fs::read_dir(folder).expect(folder);
        files.extend(entries.map(|entry| entry.expect("a file").path()));
    }

    // Editors and the Finder leave other files, such as `.DS_Store`.
    files.retain(|file| {
        let name = file.file_name().expect("a name").to_string_lossy();
        file.extension() == Some("toml".as_ref()) && !name.starts_with('.')
    });
    files.sort_by(|a, b| a.file_name().cmp(&b.file_name()));
    files
}

/// Parses a scenario file with the overrides in `changes`. Returns its name, and a scenario per policy.
fn parse(text: &str, changes: &toml::Table) -> (String, Vec<Scenario>) {
    let file: toml::Table = text.parse().expect("TOML");
    let name = changes.get("name").unwrap_or(&file["name"]).as_str();
    let name = name.expect("a name").to_owned();

    let overrides: Vec<_> = changes
        .iter()
        .map(|(key, value)| (key.clone(), value.to_string()))
        .collect();
    let read = |name: &str| {
        fs::read_to_string(Path::new(EXAMPLES).join(name)).map_err(|error| error.to_string())
    };
    let scenarios = Scenario::parse_all(text, &overrides, &read, &[]);
    (name, scenarios.expect("a valid scenario"))
}

/// Adds a copy of the first scenario for each policy and each preset that `scenarios` lack.
fn add_missing_policies(scenarios: &mut Vec<Scenario>) {
    let algorithms = POLICIES
        .iter()
        .filter_map(|(name, _)| PolicyConfig::named(name));
    let presets = PRESETS
        .iter()
        .filter_map(|preset| PolicyConfig::resolve(preset.name));

    for policy in algorithms.chain(presets) {
        if scenarios
            .iter()
            .any(|other| other.policy.name() == policy.name())
        {
            continue;
        }
        // A preset gets no defaults of its proxy, so only the algorithm differs.
        let mut scenario = scenarios[0].clone();
        // Validation refuses idle signals if a load balancer is down.
        if policy.requirements().idle_signals {
            scenario.faults.retain(|fault| !fault.kind.targets_nodes());
        }
        scenarios.push(Scenario { policy, ..scenario });
    }
}

/// Shortens a scenario of the file `name`, if that file is expensive to simulate.
fn shorten(name: &str, scenario: &mut Scenario) {
    match name {
        // This scenario has 3 million requests per second.
        "large" => {
            scenario.warmup_ns = 100 * MILLISECOND;
            scenario.duration_ns = 300 * MILLISECOND;
        }
        // This scenario compares nine proxies, and its fault starts after 20 s.
        "server-dies" => {
            scenario.warmup_ns = 20 * SECOND;
            scenario.duration_ns = 22 * SECOND;
            scenario.cooldown_ns = SECOND;
        }
        _ => {}
    }
}

/// Simulates the first replication of a scenario, and its baseline if it needs one.
fn run(scenario: &Scenario, create_options: fn() -> Options) -> RunResult {
    let result = run_with_baseline(scenario, |role| {
        let mut options = create_options();
        options.baseline = role;
        if matches!(scenario.workload.arrivals, Arrivals::Trace(_)) {
            options.trace = Some(Box::new(SyntheticTrace { requests: 0 }));
        }
        simulate(scenario, 0, options, &|_| {})
    });
    result.expect("a trace without errors")
}

/// Simulates a scenario, and returns its line of `digests.tsv`.
fn summarize(name: &str, scenario: &Scenario) -> String {
    let result = run(scenario, Options::default);
    let metrics = RunMetrics::from_result(scenario, &result);
    let values = METRICS.map(|(_, id)| metrics.value(id).map_or(String::new(), |v| v.to_string()));
    format!(
        "{name}\t{}\t{}\t{:016x}",
        scenario.policy.name(),
        values.join("\t"),
        digest(&result)
    )
}

/// Returns the FNV-1a hash of all values in a result. Renaming a field does not change the hash.
fn digest(result: &RunResult) -> u64 {
    let bytes = postcard::to_vec(result).expect("a result is serializable");
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, |hash, &byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)
    })
}

/// A synthetic trace, used because `sim-core` does not read trace files.
struct SyntheticTrace {
    /// The number of requests so far.
    requests: u64,
}

impl TraceSource for SyntheticTrace {
    fn next(&mut self) -> Result<Option<TraceRecord>, UserError> {
        self.requests += 1;
        Ok(Some(TraceRecord {
            at_ns: self.requests * 25 * MILLISECOND,
            service_ns: Some(self.requests * 37 % 90 * MILLISECOND),
            key: Some(self.requests % 7),
            ..TraceRecord::default()
        }))
    }
}
