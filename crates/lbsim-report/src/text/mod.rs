//! Formats the text that commands print to the terminal.

pub mod experiments;
pub mod league;
pub mod results;
