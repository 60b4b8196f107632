//! Saves runs and results in a directory, and reads them back.
//!
//! A [`ResultsDir`] appends each finished run to a [`journal`], so that an interrupted command can
//! resume. At the end, [`write()`] adds the [`tables`] and the final manifest, from which [`read()`] plans
//! the sweep again.
//!
//! Apart from `cost.csv` and the journals, the files are byte-identical regardless of which
//! processes executed the runs, and in which order. Every file is written atomically.
//!
//! The directory may come from someone else, so lbsim never follows a symbolic link in the
//! directory when it writes or deletes a file.

mod directory;
pub mod journal;
mod lock;
mod manifest;
mod read;
mod saved_runs;
pub mod tables;
mod write;

pub use self::directory::{Access, ResultsDir};
pub use self::lock::Lock;
pub use self::manifest::{
    ORIGINAL_REPORT, OriginalReport, check_inputs_unchanged, find_original_report,
    forget_original_report, has_manifest, is_finished, is_result_file,
};
pub use self::read::read;
pub(crate) use self::saved_runs::StoredRun;
pub use self::saved_runs::{ExecuteOrSaveError, SavedRuns, describe_other_engines};
pub use self::write::{write, write_reports};
