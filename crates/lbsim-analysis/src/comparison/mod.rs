//! Compares alternatives, such as policies, on the results of a scenario or a sweep.
//!
//! [`compare`] groups the points of the results into [`Setting`]s, within which they differ in one
//! key only. It then ranks the [`Alternative`]s of each setting on a [`RankingMetric`]. The
//! alternative with the best mean wins, unless it violates a [`Guardrail`], for example by failing
//! more requests than the others. Each other alternative gets a [`Standing`], from which all output
//! takes the words "best", "tied" and "uncertain".
//!
//! If the key is the load or the size of the fleet, there is no winner to find, because less load
//! is always better. [`Setting::capacity_curve`] then tells how far the key can be pushed.

mod curve;
mod effect;
#[doc(hidden)]
pub mod fixtures;
mod metric;
mod ranking;
mod standings;
mod winner;

pub use curve::{CapacityAxis, CapacityCurve, PLATEAU_TOLERANCE};
pub use effect::Effect;
pub use metric::{RankingMetric, TIE_MARGIN};
pub use ranking::{
    Alternative, ArrivalRate, CompareError, Comparison, Setting, Standing, compare, comparison_key,
    rank_all_settings,
};
pub use standings::{Grade, Wins};
pub use winner::{Guardrail, GuardrailViolation};

/// The key that is compared by default.
pub const POLICY_KEY: &str = "policy";

/// The axis of `lbsim compare --traffic`. Its values are multiples of the scenario's load.
pub const TRAFFIC_KEY: &str = "traffic";

#[cfg(test)]
mod tests;
