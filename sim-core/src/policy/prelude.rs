//! Everything that a policy needs: `use sim_core::policy::prelude::*`.
//!
//! * Declare the policy's settings with [`settings!`](crate::settings!).
//! * Implement [`Parameters`] for the settings. [`Parameters::build`] receives a [`PolicyContext`]
//!   and returns the policy, wrapped by [`boxed`].
//! * Implement [`Policy`] for the policy's state. [`Policy::choose`] reads [`Candidates`] and draws
//!   random numbers from a [`SimRng`].
//! * Give the policy a name with [`CustomPolicy::new`].
//!
//! [`Policy`] has a short example, and `sim-cli/examples/policy_api.rs` a long one.
//!
//! # Value types
//!
//! Each key in [`settings!`](crate::settings!) has a value type, which says how the key is parsed and validated.
//!
//! | For | Use | Type of the field |
//! |---|---|---|
//! | whole numbers | [`count`] | `u32` or `u64` |
//! | other numbers | [`at_least`], [`above`] | `f64` |
//! | durations | [`TIME`], [`POSITIVE_TIME`] | [`Nanos`] |
//! | `true` or `false` | [`Flag`] | `bool` |
//! | the key `capacity_gate` | [`CapacityGate`] | [`Gate`] |
//! | one of several words | [`OneOf`], [`Words`] | an `enum`, which for `OneOf` is declared in `settings!` |
//! | a value or a word | [`OrWord`], [`or_off`] | an `Option`, which is `None` for the word |
//!
//! To skip servers that look full, declare `"capacity_gate" => capacity_gate: Gate = Gate::On, CapacityGate;`, and
//! pass its value to [`Candidates::is_eligible`] and [`Candidates::draw_eligible`]. By default, requests then wait
//! at the load balancer while all servers are full. Without that key, they are rejected if the policy selects none.

#[doc(no_inline)]
pub use rand::{Rng, RngExt};

pub use super::common::lazy_min_heap::LazyMinHeap;
pub use super::context::PolicyContext;
pub use super::interface::{Policy, PolicyState, boxed};
pub use super::registry::{CustomPolicy, Parameters, Requirements, SelectionCost, SlowStartRule};
pub use super::settings::CapacityGate;
pub use super::view::sets::Zones;
pub use super::view::{Candidates, Gate, MAX_RANDOM_DRAWS, ServerState};
pub use crate::messages::attempt_result::{AttemptResult, Status};
pub use crate::messages::load_signal::{ServerTotals, SignalKind, SignalMessage};
pub use crate::model::failure::FailureKind;
pub use crate::settings::checker::Checker;
pub use crate::settings::error::ErrorMessage;
pub use crate::settings::schema::Settings;
#[doc(no_inline)]
pub use crate::settings::schema::settings;
pub use crate::settings::value_types::{
    Count, Flag, Number, OneOf, OrOff, OrWord, POSITIVE_TIME, TIME, Time, WithRangeText, Words,
    above, at_least, count, or_off,
};
pub use crate::util::ids::{NodeId, ServerId};
pub use crate::util::rng::{SimRng, uniform_below};
pub use crate::util::time::{MICROSECOND, MILLISECOND, Nanos, SECOND};
