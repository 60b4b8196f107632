//! Identifies the runs, and estimates their cost.

pub mod identity;
pub mod periodic_work;
