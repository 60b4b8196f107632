//! Metrics of a run, the steady-state check, the length of the warm-up, the memory estimate.

pub mod columns; // what is reported of a run, and how each figure is called
pub mod memory;
pub mod results; // all that a command has simulated
pub mod stability; // whether the figures describe a steady state
pub mod status; // the same in words, with causes
pub mod trouble;
pub mod warmup; // how much of the beginning to leave out
pub mod worst; // when a run went worst // how long an accident does harm

pub use columns::{METRICS, Metric, MetricId, MetricRef, metric};
pub use results::{Inputs, Point, Results};
