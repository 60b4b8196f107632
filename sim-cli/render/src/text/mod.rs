//! Describes scenarios, results and conclusions in English, for the terminal.

pub mod assertions;
mod limits;
pub mod run;
pub mod scenario;
pub mod tiers;
