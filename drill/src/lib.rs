//! `lbsim-drill`: simulates failure tests against a configuration, and recommends a change.
//!
//! - [`analysis`] makes every decision. A test forbids it to use the other modules or
//!   the formatting of `lbsim-report`, so a change of wording or of a number format cannot change a decision.
//! - [`text`], [`json`] and [`html`] format the result. They also describe the import before a
//!   drill, and its [`verification`] on a real proxy.
//! - `commands` reads the command line and the files, and prints.

#![warn(
    clippy::print_stderr,
    clippy::print_stdout,
    reason = "these macros panic on a closed pipe; use `lbsim_cli::terminal`"
)]

pub mod analysis;
mod commands;
pub mod html;
pub mod json;
pub mod text;
pub mod verification;

pub use commands::command;

use std::process::ExitCode;

use sim_core::config::CustomPolicy;

/// Runs the `lbsim-drill` command line with additional policies, and returns its exit code.
///
/// # Panics
/// If two policies have the same name.
pub fn main_with(policies: impl IntoIterator<Item = CustomPolicy>) -> ExitCode {
    lbsim_report::format::declare_keys(text::reference::keys());
    lbsim_cli::program::run(commands::HELP, policies, commands::dispatch, |_| None)
}
