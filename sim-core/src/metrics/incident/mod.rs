//! Measures an incident, and derives its downtime.

pub(crate) mod bins;
pub(crate) mod counts;
#[doc(hidden)]
pub mod downtime;
mod outages;
mod plan;

pub use outages::{Baseline, BaselineRole, BaselineTotals, IncidentResult, Requests, Timeline};
