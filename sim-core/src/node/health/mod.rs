//! How a node judges the health of servers beyond their heartbeats: active health checks, outlier
//! detection, slow start and panic mode.
//!
//! [`HealthMonitor`] combines these mechanisms. Its result is a set of reasons to exclude each
//! server from selection, which it stores in the node's view.

pub mod checks;
pub mod detection;
pub mod monitor;
pub mod outlier_detection;
pub mod pacing;
pub mod slow_start;
pub mod update_batching;

pub use monitor::{Blame, HealthMonitor};
