//! A benchmark for load balancing policies, which `lbsim sweep fleets` runs.
//!
//! In this crate, a **fleet** is a random scenario with its own servers, traffic and faults, and
//! [`generate`] creates one from a seed. The user's policies compete with built-in policies, the
//! **rivals**. A [`PolicyScore`](score::PolicyScore) is the result of one policy in one fleet, and
//! a [`League`](league::League) ranks the policies over all fleets. This crate simulates nothing.

mod generator;
pub mod league;
pub mod properties;
pub mod score;

use std::ops::Range;

pub use generator::{Fleet, generate};

/// The version of the benchmark. Raise it whenever the generated fleets, the seeds, the rival
/// policies or the scoring change, because only results of the same version are comparable.
pub const VERSION: u32 = 5;

/// The number of fleets that `lbsim sweep fleets` generates by default. Simulating all rival
/// policies on them takes two to three minutes on two cores.
const SIZE: u32 = 150;

/// The seeds of the default fleets, which are meant for tuning a policy. Any other seed below
/// [`REPORTING_SEEDS`] may be used for tuning too.
pub const TUNING_SEEDS: Range<u32> = 0..SIZE;

/// The seeds of the fleets for published results. No policy may be tuned on these fleets.
pub const REPORTING_SEEDS: Range<u32> = 4_100_000..4_100_000 + SIZE;

/// The built-in policies that compete with the user's policies in every fleet. They run with their
/// default settings.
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

/// An additional competitor, as a label and a policy name: `least_connections` with the outlier
/// detection from [`Fleet::ejection`].
///
/// The label contains spaces, so that it is not mistaken for a name that `--policy` accepts.
pub const EJECTING_RIVAL: (&str, &str) = ("least_connections with ejection", "least_connections");

/// The simple policy that selects the less loaded of two random servers. A policy that does clearly
/// worse than this one in a fleet counts as `harmed` there.
pub const HARM_BASELINE: &str = "least_request";

/// The name of a generated fleet is this prefix followed by the seed.
const NAME_PREFIX: &str = "fleet-";

/// Returns the name of the fleet that is generated from `seed`, such as `fleet-17`.
pub fn name_of(seed: u32) -> String {
    format!("{NAME_PREFIX}{seed}")
}

/// Returns the seed in the name of a generated fleet, such as 17 for `fleet-17`. Returns `None` for
/// any other name.
pub fn seed_of(name: &str) -> Option<u32> {
    let seed = name.strip_prefix(NAME_PREFIX)?.parse().ok()?;
    (name_of(seed) == name).then_some(seed)
}
