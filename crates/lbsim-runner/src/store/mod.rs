//! Saves runs and results in a directory, and reads them back.
//!
//! A [`ResultsDir`] appends each finished run to a [`journal`], so that an interrupted command can
//! resume. At the end, it writes the [`tables`] and the [`manifest`], from which [`read()`] plans the
//! sweep again.

mod directory;
pub mod journal;
mod manifest;
mod read;
mod saved_runs;
pub mod tables;

pub use self::directory::{Access, Lock, ResultsDir, write_missing_tables, write_reports};
pub use self::manifest::{
    ORIGINAL_REPORT, OriginalReport, find_original_report, forget_original_report, has_manifest,
    is_result_file,
};
pub use self::read::read;
pub(crate) use self::saved_runs::StoredRun;
pub use self::saved_runs::{ExecuteOrSaveError, SavedRuns, describe_other_engines};
