//! The calculations behind `lbsim new`, which derives a scenario from a few answers.
//!
//! The questions and the generated scenario files are in the `wizard` module of `lbsim-render`.

pub mod dependency;
pub mod gpu_roofline;
pub mod run_length;

use serde::Serialize;

/// Smallest concurrency that still rounds to one request at a time.
const MIN_CONCURRENCY: f64 = 0.5;

/// The load is too light to explain the utilization that the user reported.
#[derive(Debug, PartialEq, Serialize)]
pub struct LoadTooLight {
    /// The mean number of requests in flight at one server.
    pub in_flight: f64,
}

/// Returns the concurrency with which a server that has `in_flight` requests on average runs at
/// `utilization`, a fraction between 0 and 1. The result is not rounded.
pub fn concurrency_from_utilization(in_flight: f64, utilization: f64) -> Result<f64, LoadTooLight> {
    let concurrency = in_flight / utilization;
    if concurrency < MIN_CONCURRENCY {
        return Err(LoadTooLight { in_flight });
    }
    Ok(concurrency)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_concurrency_that_would_round_to_zero_is_rejected() {
        assert_eq!(concurrency_from_utilization(3.0, 0.5), Ok(6.0));
        assert_eq!(concurrency_from_utilization(0.25, 0.5), Ok(0.5));
        assert_eq!(
            concurrency_from_utilization(0.24, 0.5),
            Err(LoadTooLight { in_flight: 0.24 })
        );
    }
}
