//! The chart of the logged and the predicted latency.

use lbsim_render::html::figures::section;
use lbsim_study::{Evidence, LatencySummary, LoggedPeriod};
use serde::Serialize;
use sim_core::util::time::seconds;

use crate::text::evidence::describe_fit;

#[derive(Serialize)]
struct Backtest {
    /// Says on which period the servers were fitted.
    fit: String,
    /// The fitted period, followed by the predicted ones.
    periods: Vec<BacktestPoint>,
}

#[derive(Serialize)]
struct BacktestPoint {
    /// Requests per second and server.
    load: f64,
    /// The mean and the p99, in milliseconds.
    logged: [f64; 2],
    predicted: [f64; 2],
}

/// Renders the logged and the predicted latency over the load per server. Returns an empty string
/// if there is no backtest.
pub(super) fn figure(evidence: &Evidence) -> String {
    let Some(fitted) = evidence.backtest.first() else {
        return String::new();
    };
    let to_ms = |it: LatencySummary| [it.mean_ns, it.p99_ns].map(|ns| 1e3 * seconds(ns));
    let to_point = |period: &LoggedPeriod| BacktestPoint {
        load: period.per_server_per_s(),
        logged: to_ms(period.logged),
        predicted: to_ms(period.simulated),
    };
    let backtest = Backtest {
        fit: describe_fit(evidence, fitted),
        periods: evidence.backtest.iter().map(to_point).collect(),
    };
    section("backtest", &backtest)
}
