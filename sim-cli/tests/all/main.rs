//! The integration tests of `lbsim`. They form one binary, so that only one has to be linked.

#[path = "../../../bench-harness/tests/all/accuracy_page.rs"]
mod accuracy_page;
mod adaptive;
mod applications;
#[cfg(unix)]
mod browser;
mod causes;
mod check;
mod commands;
mod config_files;
mod docs_paths;
mod drill;
mod drill_graph;
mod errors;
mod estimates;
mod events;
mod fleets;
mod gate;
mod grid;
mod html_report;
mod import;
mod incidents;
mod list;
#[cfg(target_os = "linux")]
mod memory;
mod my_policy;
mod odd_inputs;
#[cfg(target_os = "linux")]
mod processes;
mod readme;
mod recommendations;
mod recordings;
mod reference;
mod run;
mod safety;
mod sandbox;
mod secrets;
mod start;
mod style;
mod sweep;
mod sweep_faults;
mod tables;
mod trace;
mod ui;
