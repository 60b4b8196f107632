//! The calculations behind `lbsim new`, which derives a scenario from a few answers.
//!
//! The questions and the generated scenario files are in the `wizard` module of `lbsim-render`.

pub mod dependency;
pub mod run_length;
