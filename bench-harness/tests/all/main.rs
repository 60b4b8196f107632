//! The integration tests of this crate. They share one binary to save link time.

mod calibration;
mod error_handling;
mod instructions;
mod real;
mod scale;
mod selftest;
mod serf;
mod service_graph;
mod validation;
mod warmup;
