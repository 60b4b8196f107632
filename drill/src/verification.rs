//! The result of `lbsim-drill verify`, which `--json` prints and [`crate::text::verify`] describes.

use schemars::JsonSchema;
use serde::Serialize;

/// The results of failure tests on a real proxy, next to the simulated ones.
#[derive(Debug, JsonSchema, Serialize)]
pub struct Verification {
    /// The name and the version of the proxy, such as `HAProxy 2.6.12`.
    pub proxy: String,
    /// The part of the user's configuration that the proxy ran with.
    pub config: ConfigCopy,
    /// The directives that the change recommended by `lbsim-drill` writes.
    pub change: Vec<String>,
    /// The names of the directives that it removes. Both lists are empty if no change is
    /// recommended.
    pub removed: Vec<String>,
    /// Whether the change was searched for the installed version of the proxy, because that is too
    /// old for the change that `lbsim-drill` recommends.
    pub is_for_installed_version: bool,
    /// The number of runs of each test with each configuration.
    pub runs: usize,
    /// How far a real error rate may be from the simulated one and still agree with it.
    pub tolerance: Tolerance,
    /// The tests that were run.
    pub tests: Vec<VerifiedTest>,
    /// The tests that the emulated clients and servers cannot reproduce.
    pub skipped: Vec<SkippedTest>,
    /// The reduced fleet that was run, if this machine cannot emulate the whole one.
    pub scaled_down: Option<ScaledDown>,
    /// How late requests were sent (p99 of the worst run), in milliseconds.
    pub send_lag_ms: f64,
}

/// The copy of a configuration file that the proxy ran with.
#[derive(Debug, JsonSchema, Serialize)]
pub struct ConfigCopy {
    /// The name of the original file.
    pub file: String,
    /// The proxy's term for a group of servers, such as `backend` or `upstream`.
    pub kind: String,
    /// The name of the only group of servers that was copied.
    pub name: String,
    /// The directives of that group that the copy omits.
    pub omitted: Vec<String>,
}

/// The largest difference between a real and a simulated error rate that counts as agreement.
#[derive(Clone, Copy, Debug, JsonSchema, Serialize)]
pub struct Tolerance {
    /// The fixed part, as a fraction of all requests.
    pub absolute: f64,
    /// The additional part, as a fraction of the simulated error rate.
    pub relative: f64,
}

/// One failure test with the current configuration and with the recommended change.
#[derive(Debug, JsonSchema, Serialize)]
pub struct VerifiedTest {
    /// The ID of the test, as in `lbsim-drill list tests`.
    pub id: String,
    /// The fault that the test injects.
    pub description: String,
    /// The results with the current configuration.
    pub current: Comparison,
    /// The results with the recommended change, if there is one.
    pub with_change: Option<Comparison>,
}

/// The real and the simulated results of one test with one configuration.
#[derive(Debug, JsonSchema, Serialize)]
pub struct Comparison {
    /// The results of the real proxy.
    pub real: Metrics<Spread>,
    /// The results of the simulation, with the same requests.
    pub simulated: Metrics<f64>,
    /// Whether the two error rates are within the tolerance of each other.
    pub agrees: bool,
}

/// The metrics that are compared.
#[derive(Debug, JsonSchema, Serialize)]
pub struct Metrics<T> {
    /// The fraction of requests that failed, from 0 to 1.
    pub error_rate: T,
    /// The 99th percentile latency in milliseconds, unless all requests failed.
    pub latency_ms_p99: Option<T>,
}

/// A metric over several runs.
#[derive(Clone, Copy, Debug, JsonSchema, Serialize)]
pub struct Spread {
    /// The mean of the runs.
    pub mean: f64,
    /// The lowest value of any run.
    pub min: f64,
    /// The highest value of any run.
    pub max: f64,
}

impl Spread {
    /// Summarizes the value of each run. There must be at least one.
    pub fn new(values: impl Iterator<Item = f64>) -> Self {
        let values: Vec<f64> = values.collect();
        Self {
            mean: values.iter().sum::<f64>() / values.len() as f64,
            min: values.iter().copied().fold(f64::INFINITY, f64::min),
            max: values.iter().copied().fold(f64::NEG_INFINITY, f64::max),
        }
    }
}

/// A failure test that can only be simulated.
#[derive(Debug, JsonSchema, Serialize)]
pub struct SkippedTest {
    /// The ID of the test.
    pub id: String,
    /// What the emulation lacks.
    pub reason: &'static str,
}

/// A fleet that was reduced at the same utilization, for both the real and the simulated runs.
#[derive(Clone, Copy, Debug, JsonSchema, Serialize)]
pub struct ScaledDown {
    /// The size in the scenario.
    pub from: FleetSize,
    /// The size that was run.
    pub to: FleetSize,
}

/// The size of a fleet.
#[derive(Clone, Copy, Debug, JsonSchema, Serialize)]
pub struct FleetSize {
    /// The number of load balancers.
    pub load_balancers: u32,
    /// The number of servers.
    pub servers: u32,
    /// The total request rate.
    pub requests_per_s: f64,
}
