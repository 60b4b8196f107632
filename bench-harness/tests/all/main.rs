//! The integration tests of this crate. They share one binary to save link time.

mod accuracy_page;
mod calibration;
mod instructions;
mod recorded_cells;
mod scale;
mod selftest;
mod serf;
mod service_graph;
mod validation;
mod warmup;
