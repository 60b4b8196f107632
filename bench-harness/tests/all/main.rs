//! The integration tests of this crate. They share one binary to save link time.

mod accuracy_page;
mod calibration;
mod error_handling;
mod instructions;
mod proxies;
mod real;
mod scale;
mod selftest;
mod serf;
mod service_graph;
mod validation;
mod warmup;
