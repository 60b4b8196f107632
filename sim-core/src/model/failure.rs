//! The kinds of failed attempts, which retries, outlier detection and metrics distinguish.

use super::result::Outcome;
use crate::messages::Status;
use crate::settings::schema::settings;

settings! {
    /// The way in which an attempt failed.
    #[derive(Copy, Eq)]
    pub enum FailureKind {
        /// The connection was refused because the server was down. Nothing was sent.
        "refused" => Refused;
        /// The server crashed while it held the request.
        "lost" => Lost;
        /// The server returned an error.
        "failed" => Failed;
        /// No response arrived in time.
        "timed_out" => TimedOut;
        /// The server rejected the request because it was full.
        "full" => Full;
    }
}

impl FailureKind {
    /// Number of variants.
    pub(crate) const COUNT: usize = Self::WORDS.len();

    /// Returns the kind of failure that a status represents, or `None` for success.
    pub(crate) const fn from_status(status: Status) -> Option<Self> {
        match status {
            Status::Ok => None,
            Status::Full => Some(Self::Full),
            Status::Refused => Some(Self::Refused),
            Status::Lost => Some(Self::Lost),
            Status::Failed => Some(Self::Failed),
            Status::TimedOut => Some(Self::TimedOut),
        }
    }

    /// Returns the outcome of a request whose last attempt failed in this way.
    pub(crate) const fn outcome(self) -> Outcome {
        match self {
            Self::Refused => Outcome::Refused,
            Self::Lost => Outcome::Lost,
            Self::Failed => Outcome::Failed,
            Self::TimedOut => Outcome::TimedOut,
            Self::Full => Outcome::Full,
        }
    }
}
