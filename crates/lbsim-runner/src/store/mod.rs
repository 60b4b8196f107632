//! Saves runs and results in a directory, and reads them back in this and every later release.
//!
//! A [`ResultsDir`] first writes the manifest, which says what is simulated. It then appends each
//! finished run to a [`journal`], so that an interrupted command can resume. At the end, it adds the
//! [`tables`]. [`read()`] needs only the manifest and the journals, and plans nothing again, so it does not
//! depend on the defaults or the engine of this build.
//!
//! Apart from `cost.csv` and the journals, the files are byte-identical regardless of which
//! processes executed the runs, and in which order. Every file is written atomically.
//!
//! The directory may come from someone else, so lbsim never follows a symbolic link in the
//! directory when it writes or deletes a file.

mod directory;
mod guard;
pub mod journal;
mod lock;
mod manifest;
mod migration;
pub mod originals;
mod previous;
mod read;
mod reuse;
mod saved_runs;
mod stored_plan;
mod stored_run;
pub mod tables;
mod write;

pub use self::directory::ResultsDir;
pub use self::guard::{Access, Target};
pub use self::lock::LOCK_FILE;
pub use self::manifest::{has_manifest, is_result_file};
pub use self::previous::MovedResults;
pub use self::read::{SavedCommand, SavedResults, read, read_command};
pub use self::saved_runs::{ExecuteOrSaveError, SavedRuns};
pub(crate) use self::stored_run::StoredRun;
pub use self::write::{Reports, write_reports};

/// The version of the format of the manifest and the journals. The release 0.1.0 stored no number, which
/// counts as 0. CONTRIBUTING.md says when to raise this number.
pub const FORMAT: u32 = 2;
