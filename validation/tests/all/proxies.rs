//! Compares the error rates of five real proxies in failure tests with the simulation.
//!
//! `validation/experiments/proxies` has the configuration and the scenario of each run. Only the complete
//! check simulates more than the [`SHOWN_TESTS`].

use lbsim_report::format::number::percentage;
use lbsim_validation::accuracy_page::{SUMMARY, check_table, check_value, simulates_all_runs};
use lbsim_validation::cell_files::{
    ABSOLUTE_TOLERANCE, build_scenario, read_cells, read_rows, tolerance,
};
use rayon::prelude::*;
use serde::Deserialize;
use sim_core::engine::simulation::{Options, simulate};
use sim_core::util::format::unique;

/// The tests whose error rates `RESULTS.md` shows. Proxies differ most in them.
const SHOWN_TESTS: [&str; 4] = [
    "host-down",
    "server-hang",
    "server-5xx",
    "restart-undrained",
];

/// One run of a real proxy: a row of `runs.csv`.
#[derive(Deserialize)]
struct Recording {
    fleet: String,
    file: String,
    test: String,
    failed_percent: f64,
    version: String,
}

/// A recording, and the error rate of the same requests in the simulation.
struct Comparison {
    real: Recording,
    simulated_percent: f64,
}

impl Recording {
    fn label(&self) -> String {
        format!("{},{},{}", self.fleet, self.file, self.test)
    }

    fn compare(self) -> Comparison {
        let fleet = read_cells(&format!("proxies/{}/fleet.toml", self.fleet));
        let scenario = build_scenario(&fleet, &self.file, &self.test);
        let result = simulate(&scenario, 0, Options::default(), &|_| {}).expect("no trace");
        Comparison {
            real: self,
            simulated_percent: 100.0 * result.measured.error_rate(),
        }
    }
}

impl Comparison {
    fn agrees(&self) -> bool {
        let difference = self.real.failed_percent - self.simulated_percent;
        difference.abs() <= tolerance(self.simulated_percent)
    }

    /// Returns whether an error rate is high enough to disagree with one of 0.
    fn has_errors(&self) -> bool {
        self.real.failed_percent.max(self.simulated_percent) >= ABSOLUTE_TOLERANCE
    }

    /// Formats the real and the simulated error rate, in bold if they disagree.
    fn to_cell(&self) -> String {
        let bold = if self.agrees() { "" } else { "**" };
        let [real, simulated] = [self.real.failed_percent, self.simulated_percent]
            .map(|percent| percentage(percent / 100.0));
        format!("{bold}{real} ({simulated}){bold}")
    }
}

/// How many runs agree with the simulation.
#[derive(Default)]
struct Agreement {
    runs: usize,
    agreeing: usize,
    with_errors: usize,
    agreeing_with_errors: usize,
}

fn count<'c>(runs: impl Iterator<Item = &'c Comparison>) -> Agreement {
    let mut counts = Agreement::default();
    for run in runs {
        counts.runs += 1;
        counts.agreeing += usize::from(run.agrees());
        counts.with_errors += usize::from(run.has_errors());
        counts.agreeing_with_errors += usize::from(run.agrees() && run.has_errors());
    }
    counts
}

fn format_summary(runs: &[Comparison]) -> Vec<String> {
    let mut lines = vec![
        "| Proxy | Runs that agree | Of the runs with at least 0.5% errors |".to_owned(),
        "|---|--:|--:|".to_owned(),
    ];
    for proxy in unique(runs.iter().map(|run| &run.real.version)) {
        let counts = count(runs.iter().filter(|run| run.real.version == *proxy));
        lines.push(format!(
            "| {proxy} | {} of {} | {} of {} |",
            counts.agreeing, counts.runs, counts.agreeing_with_errors, counts.with_errors
        ));
    }
    lines
}

/// Formats one row per configuration, with a column for each of the [`SHOWN_TESTS`].
fn format_error_rates(runs: &[Comparison]) -> Vec<String> {
    let mut lines = vec![
        format!("| Configuration | `{}` |", SHOWN_TESTS.join("` | `")),
        format!("|---|{}", "--:|".repeat(SHOWN_TESTS.len())),
    ];
    let path = |run: &Comparison| format!("{}/{}", run.real.fleet, run.real.file);
    for configuration in runs.chunk_by(|run, next| path(run) == path(next)) {
        let cell = |test: &&str| {
            let run = configuration.iter().find(|run| run.real.test == *test);
            run.map_or_else(|| "not run".to_owned(), Comparison::to_cell)
        };
        let cells: Vec<String> = SHOWN_TESTS.iter().map(cell).collect();
        let path = path(&configuration[0]);
        lines.push(format!("| {path} | {} |", cells.join(" | ")));
    }
    lines
}

#[test]
fn error_rates_match_real_proxies() {
    let is_shown = |recording: &Recording| SHOWN_TESTS.contains(&recording.test.as_str());
    let mut recordings: Vec<Recording> = read_rows("proxies/runs.csv");
    recordings.retain(|recording| simulates_all_runs() || is_shown(recording));
    let runs: Vec<Comparison> = recordings.into_par_iter().map(Recording::compare).collect();
    check_table("error-rates", &format_error_rates(&runs));
    if !simulates_all_runs() {
        return;
    }
    for run in runs.iter().filter(|run| !is_shown(&run.real)) {
        let label = run.real.label();
        let cell = run.to_cell();
        assert!(run.agrees(), "{label} has {cell}, so the page must show it");
    }
    check_table("proxies", &format_summary(&runs));
    let counts = count(runs.iter());
    let total = format!("{} of {}", counts.agreeing_with_errors, counts.with_errors);
    check_value(SUMMARY, "proxies", &total);
}
