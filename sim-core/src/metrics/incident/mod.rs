//! Measures what faults do to a service.
//!
//! * The **incident** consists of the changes that faults make in the measurement window, from which the
//!   service must recover. A run without such a change has no incident, and no downtime.
//! * The **baseline** is a simulation of the same requests without the faults of the incident. It shows which
//!   requests would be bad anyway, and it sets the default limit on the p99.
//! * An **outage** is a span of time in which too many of the arriving requests are *bad*: they fail, or they are
//!   slower than a limit.
//! * The **downtime** is the total length of the outages.
//!
//! Read the files in this order:
//!
//! | File | Job |
//! |---|---|
//! | `plan.rs` | Derives the incident and the scenario of the baseline from the faults. |
//! | `aim.rs` | Finds the busiest servers of a run, which a fault with a count hits. |
//! | `baseline.rs` | Simulates the baseline first, and passes its measurements to the run with the faults. |
//! | `bins.rs` | Divides the time of a run into bins, and defines the spans of time that consist of bins. |
//! | `counts.rs` | Counts the requests of each bin during the run, and sums the bins at its end. |
//! | `outages.rs` | Finds the outages in these sums. |
//! | `result.rs` | Holds what one run reports. |
//! | `pooled.rs` | Finds the outages that only several runs together show. |
//! | `downtime.rs` | Combines several runs, and decides whether the service has recovered. |
//!
//! A `Scenario` needs two parts, which are therefore in lower layers: the times of the faults
//! (`config/faults/times.rs`) and the limits (`model/slo_limit.rs`).

mod aim;
mod baseline;
pub(crate) mod bins;
pub(crate) mod counts;
pub mod downtime;
mod outages;
mod plan;
mod pooled;
mod result;

pub use aim::aim_faults;
pub use baseline::{Baseline, BaselineRole, BaselineTotals, SharedBaseline, run_with_baseline};
pub use outages::ends_outage;
pub use pooled::{LimitCounts, StepCounts, StepRequests, find_pooled_outages_ns};
pub use result::{IncidentResult, Requests, Timeline};
