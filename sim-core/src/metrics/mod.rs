//! The raw result of a run, and the metrics, confidence intervals and verdicts derived from it.
//!
//! The engine counts into the types of [`run_result`], [`events`], [`control_traffic`] and
//! [`node_frame`]. [`columns`] declares every built-in metric, and [`run_metrics`] holds the values
//! of the metrics for one run. The other modules analyze the time series of a run, or estimate its
//! memory use and its lowest possible latency before it starts.

pub mod columns;
pub mod control_traffic;
pub(crate) mod custom;
pub mod event_counts;
pub mod events;
pub(crate) mod finished_run;
pub mod incident;
mod lower_bound;
pub mod memory;
pub mod node_frame;
pub mod run_length;
pub mod run_metrics;
pub mod run_result;
pub mod stability;
mod unused_targets;

pub use columns::{METRICS, Metric, MetricId, MetricRef, declared_metrics, metric};
pub use lower_bound::LowerBound;
