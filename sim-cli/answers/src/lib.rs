//! What lbsim answers: which policy is best, what breaks a fleet and what helps, reports, and the page. It needs no terminal, so that
//! browsers and other programs can have it too.

#![warn(
    clippy::print_stderr,
    clippy::print_stdout,
    reason = "the caller prints"
)]

pub mod answer; // results in sentences
pub mod comparison; // which policy is best
pub mod drill; // what breaks a fleet, and what helps
pub mod output; // numbers, metrics and errors
pub mod page; // documents for the browser
pub mod questions; // about a new fleet
pub mod report; // results as a page
pub mod requests;
pub mod scenario; // finds and reads a scenario // what the page asks

use std::sync::OnceLock;

use lbsim_import::trace::Traces;
use sim_core::config::{POLICIES, PolicyConfig};
use sim_core::policy::prelude::CustomPolicy;

/// Policies beside the built-in ones. A program sets them once, when it starts.
pub static CUSTOM_POLICIES: OnceLock<Vec<CustomPolicy>> = OnceLock::new();

pub fn custom_policies() -> &'static [CustomPolicy] {
    CUSTOM_POLICIES.get().map_or(&[], Vec::as_slice)
}

/// Recorded requests that scenarios name. Samples have theirs inside the program.
pub fn traces() -> Traces {
    Traces::new(bench_harness::files::open)
}

/// All policies of this program, with their defaults; presets are not among them.
pub fn policies() -> impl Iterator<Item = PolicyConfig> {
    let custom = custom_policies().iter().cloned().map(PolicyConfig::Custom);
    custom.chain(
        POLICIES
            .iter()
            .filter_map(|(name, _)| PolicyConfig::named(name)),
    )
}
