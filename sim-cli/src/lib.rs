//! lbsim: a simulator of distributed load balancers.

#![warn(
    clippy::print_stderr,
    clippy::print_stdout,
    reason = "they panic: see `terminal`"
)]

mod commands;
mod input;
mod kubernetes;
mod server;
mod simulate;
mod terminal;

pub use sim_core::policy::prelude as policy;

use std::process::ExitCode;

use lbsim_analysis::CUSTOM_POLICIES;
use policy::CustomPolicy;

/// The program `lbsim` with more policies, which scenario and sweep files name like the built-in ones. Returns its exit code.
/// The guide is `docs/custom-policy.md`.
///
/// # Panics
/// If two policies have the same name.
pub fn main_with(policies: impl IntoIterator<Item = CustomPolicy>) -> ExitCode {
    let policies = CUSTOM_POLICIES.get_or_init(|| policies.into_iter().collect());
    for (i, CustomPolicy { name, .. }) in policies.iter().enumerate() {
        let is_new = policies[..i].iter().all(|earlier| earlier.name != *name);
        assert!(is_new, "two policies have the name `{name}`");
    }
    commands::run()
}
