//! Saves runs and results in a directory, and reads them back.

mod directory;
pub mod journal;
mod manifest;
mod read;
pub mod saved_runs;
pub mod tables;

pub use self::directory::{Access, Lock, open, write, write_missing_tables, write_reports};
pub use self::manifest::{
    ORIGINAL_REPORT, OriginalReport, find_original_report, forget_original_report, has_manifest,
    is_result_file,
};
pub use self::read::read;
