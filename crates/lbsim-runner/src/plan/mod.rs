//! Identifies the runs, and estimates their cost.

pub mod identity;
mod job;
pub mod periodic_work;
mod run_size;

pub use self::job::{Job, series_interval_ns};
