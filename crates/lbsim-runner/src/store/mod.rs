//! Saves runs and results in a directory, and reads them back.

mod directory;
pub mod journal;
pub mod saved_runs;
pub mod tables;

pub use self::directory::*;
