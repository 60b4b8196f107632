//! Compares lbsim with measurements of real proxies.
//!
//! The runs of the experiments `latency_and_failures` and `failure_tests` are replayed with the same
//! arrivals and service times. A **cell** is one proxy with one configuration.
//!
//! Each check takes an optional [`RealProxy`]. Without one, it simulates the cells.
//! `cargo xtask calibrate haproxy` runs the installed proxy in place of lbsim, to check or renew the
//! recordings.

mod failure_tests;
mod latency_and_failures;
mod schedule;

use sim_core::config::Scenario;
use sim_core::model::arrivals::TraceRecord;

pub use self::failure_tests::check_failure_tests;
pub use self::latency_and_failures::{check_failure_counts, check_latencies};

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
