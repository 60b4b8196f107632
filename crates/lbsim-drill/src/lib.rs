//! `lbsim drill`: simulates failure tests against a configuration, and recommends a change.
//!
//! - [`analysis`] makes every decision. A test forbids it to use the other modules or
//!   `lbsim-render`, so a change of wording or of a number format cannot change a decision.
//! - [`text`], [`json`] and [`html`] format the result. They also describe the import before a
//!   drill, and its [`verification`] on a real proxy.

#![warn(
    clippy::print_stderr,
    clippy::print_stdout,
    reason = "the caller prints"
)]

pub mod analysis;
pub mod html;
pub mod json;
pub mod text;
pub mod verification;
