//! Validation of settings that were read successfully but are out of range or inconsistent.
//!
//! Each check names the keys that it depends on. It is skipped if one of them is already invalid,
//! so that one mistake produces one error.

use super::error::{ConfigError, ErrorMessage};
use super::reader::join;
use crate::util::time::Nanos;

/// Collects validation errors while it descends through the tables of a scenario.
#[derive(Default)]
pub struct Checker {
    /// Paths of the keys that could not be read or have failed a check.
    invalid: Vec<String>,
    /// The errors recorded so far.
    #[doc(hidden)]
    pub errors: Vec<ConfigError>,
    /// Dotted path of the table or key being checked.
    path: String,
    /// Scenario-wide values that range checks need.
    pub(crate) limits: Limits,
    /// Names that select servers: those of server groups and of zones that have servers.
    pub(crate) server_selectors: Vec<String>,
    /// Names that select load balancers: those of zones that have load balancers.
    pub(crate) node_selectors: Vec<String>,
}

/// Scenario-wide values on which the ranges of individual keys depend.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Limits {
    /// The control quantum, which is the shortest allowed interval.
    pub(crate) quantum_ns: Nanos,
    /// Highest allowed request rate, per second.
    pub(crate) max_rate: f64,
    /// Number of load balancers.
    pub(crate) nodes: u32,
    /// Number of servers at the start of the run.
    pub(crate) servers: u64,
    /// Number of servers including those that faults add.
    pub(crate) max_servers: u64,
}

/// Keys that the number of servers depends on.
pub const SERVER_COUNT_KEYS: [&str; 3] = [
    "servers.N.count",
    "faults.N.add.count",
    "faults.N.add.group",
];

impl Checker {
    /// Creates a checker that skips every check that depends on a path in `invalid`.
    pub(crate) fn new(invalid: Vec<String>, limits: Limits) -> Self {
        Self {
            invalid,
            limits,
            ..Self::default()
        }
    }

    /// Runs `check` with `key` appended to the current path.
    pub(crate) fn within(&mut self, key: &str, check: impl FnOnce(&mut Self)) {
        let length = self.path.len();
        self.path = join(&self.path, key);
        check(self);
        self.path.truncate(length);
    }

    /// Returns whether `key`, one of its parents or one of its children is invalid. `key` is
    /// relative to the current path.
    pub(crate) fn is_invalid(&self, key: &str) -> bool {
        self.is_path_invalid(&join(&self.path, key))
    }

    /// Returns whether the absolute `path`, one of its parents or one of its children is invalid.
    fn is_path_invalid(&self, path: &str) -> bool {
        self.invalid
            .iter()
            .any(|invalid| path.is_empty() || paths_overlap(invalid, path))
    }

    /// Records an error for `key` unless `is_valid` is true.
    ///
    /// `key` is relative to the current path, and `""` means the current path itself. The check is
    /// skipped if `key` or any key in `depends_on` is already invalid. Keys in `depends_on` can be
    /// relative or absolute.
    pub fn check(&mut self, is_valid: bool, key: &str, depends_on: &[&str], message: ErrorMessage) {
        let is_invalid = |key: &&str| self.is_invalid(key) || self.is_path_invalid(key);
        if is_valid || self.is_invalid(key) || depends_on.iter().any(is_invalid) {
            return;
        }
        let path = join(&self.path, key);
        self.errors.push(ConfigError::from_message(&path, message));
        self.invalid.push(path);
    }
}

/// Returns whether one dotted path is a prefix of the other. `N` matches any list index.
fn paths_overlap(a: &str, b: &str) -> bool {
    a.split('.')
        .zip(b.split('.'))
        .all(|(a, b)| a == b || a == "N" || b == "N")
}
