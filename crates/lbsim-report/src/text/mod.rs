//! The screens of the terminal.

pub mod experiments;
pub mod league;
pub mod list;
pub mod results;
