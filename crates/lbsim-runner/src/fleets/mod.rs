//! A benchmark for load balancing policies, which `lbsim sweep fleets` runs.
//!
//! [`generate`] turns a seed into a scenario file. A [`PolicyScore`](score::PolicyScore) is the result of one
//! policy in one fleet, and a [`League`](league::League) ranks the policies over all fleets. This
//! module simulates nothing.

mod generator;
pub mod league;
pub mod score;
pub mod traits;

use std::ops::Range;

pub use generator::{Fleet, generate};

/// The version of the suite: its fleets, seeds, rivals and scoring. Only results of the same version
/// are comparable, so a change to any of them needs a new one.
pub const VERSION: u32 = 4;

/// The number of fleets in a standard run. With all rivals, they take two to three minutes on two cores.
const SIZE: u32 = 150;

/// The fleets on which a policy is tuned by default. Any seed below [`REPORTING_SEEDS`] will do.
pub const TUNING_SEEDS: Range<u32> = 0..SIZE;

/// The fleets whose results are published. No policy may be tuned on them.
pub const REPORTING_SEEDS: Range<u32> = 100_000..100_000 + SIZE;

/// The built-in policies that run in every fleet, with their default settings.
pub const RIVALS: [&str; 11] = [
    "adaptive",
    "lsq",
    "prequal",
    "c3",
    "least_connections",
    "peak_ewma",
    "least_request",
    "two_choices",
    "lowest_latency",
    "round_robin",
    "random",
];

/// The label and the policy of one more rival, which runs with [`Fleet::ejection`]. The label
/// has spaces, because it is no name that `--policy` takes.
pub const EJECTING_RIVAL: (&str, &str) = ("least_connections with ejection", "least_connections");

/// The rival against which harm is measured: the less loaded of two random servers.
pub const HARM_BASELINE: &str = "least_request";

/// The start of the name of a fleet. Its seed follows.
const NAME_PREFIX: &str = "fleet-";

/// Returns the name of the fleet of a seed, such as `fleet-17`.
pub fn name_of(seed: u32) -> String {
    format!("{NAME_PREFIX}{seed}")
}

/// Returns the seed of the fleet with this name, or `None` if no fleet has it.
pub fn seed_of(name: &str) -> Option<u32> {
    let seed = name.strip_prefix(NAME_PREFIX)?.parse().ok()?;
    (name_of(seed) == name).then_some(seed)
}
