//! Describes scenarios, results and conclusions in English, for the terminal.

pub mod assertions;
mod conclusion;
pub mod events;
pub mod experiments;
pub mod incident;
pub(crate) mod labels;
pub mod league;
pub mod list;
pub(crate) mod lower_bound;
pub mod results_table;
pub mod run;
pub mod scenario;
pub mod settings;
pub mod sweep;
pub mod trace;
