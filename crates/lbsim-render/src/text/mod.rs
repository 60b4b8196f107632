//! Describes scenarios, results and conclusions in English, for the terminal.

pub mod assertions;
pub mod comparison;
pub mod diagnosis;
mod limits;
pub mod list;
pub(crate) mod lower_bound;
pub(crate) mod ranking;
pub mod run;
pub mod scenario;
pub mod services;
pub mod sweep;
pub mod tiers;
