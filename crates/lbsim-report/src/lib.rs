//! Draws conclusions from the results of a simulation, and formats both for people and for other
//! programs.
//!
//! - [`analysis`] makes every decision, and uses none of the other modules.
//! - [`text`] writes for the terminal, [`json`] writes the documents of `--json`, and [`html`]
//!   writes the reports.
//! - [`figure`] draws the SVG figure of a sweep.
//! - [`mod@format`] has the number formats and tables that they share.
//! - [`mod@reference`] has the lists of `lbsim list`, from which `docs/reference` is generated.
//!
//! Nothing here prints or needs a terminal, so the crate also runs in a browser.

#![warn(
    clippy::print_stderr,
    clippy::print_stdout,
    reason = "the caller prints"
)]

pub mod analysis;
pub mod error;
pub mod figure;
pub mod format;
pub mod html;
pub mod json;
pub mod reference;
pub mod text;
