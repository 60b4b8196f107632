//! Adaptive client-side load balancing. Start with [`Balancer`], or with the feature `tower`.
//!
// The README's example needs the feature.
#![cfg_attr(feature = "tower", doc = include_str!("../README.md"))]
#![warn(unreachable_pub, clippy::missing_errors_doc)]

mod balancer;
#[doc(hidden)]
pub mod selector;
#[cfg(feature = "tower")]
pub mod tower;

pub use balancer::{Balancer, LoadReport, ServerStats, Ticket};
/// The version of `rand_core` whose generators [`Balancer::pick`] accepts.
pub use rand_core;
pub use selector::Outcome;
