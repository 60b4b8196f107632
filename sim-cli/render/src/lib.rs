//! What lbsim answers: which policy is best, what breaks a fleet and what helps, reports, and the page. It needs no terminal, so that
//! browsers and other programs can have it too.

#![warn(
    clippy::print_stderr,
    clippy::print_stdout,
    reason = "the caller prints"
)]

pub mod drill; // what breaks a fleet, and what helps
pub mod error;
pub mod format;
pub mod html;
pub mod json;
pub mod questions;
pub mod text; // about a new fleet
