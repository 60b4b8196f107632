//! Collects values that can be read but are impossible.
//!
//! Each check names the keys that it depends on. If one of them could not be read or is wrong already, the check is
//! skipped, so that one mistake gives one error.

use std::fmt;

use super::error::ConfigError;
use super::reader::join;
use crate::base::time::Nanos;

#[derive(Default)]
pub struct Checker {
    invalid: Vec<String>,
    pub errors: Vec<ConfigError>,
    /// The table or key being checked.
    path: String,
    pub limits: Limits,
    /// Names that stand for servers: of groups, and of zones that have some.
    pub names_of_servers: Vec<String>,
    /// The same for load balancers: of zones.
    pub names_of_nodes: Vec<String>,
}

/// Numbers of the whole scenario that ranges of single keys depend on.
#[derive(Clone, Copy, Debug, Default)]
pub struct Limits {
    /// Intervals are at least this long [ns].
    pub quantum_ns: Nanos,
    /// Largest rate of requests [1/s].
    pub rate_max: f64,
    pub nodes: u32,
    /// Servers at the start.
    pub servers: u64,
    /// With those that faults add.
    pub servers_ever: u64,
}

/// Keys that the number of servers depends on.
pub const SERVER_COUNTS: [&str; 3] = [
    "servers.N.count",
    "faults.N.add.count",
    "faults.N.add.group",
];

impl Checker {
    /// Skips checks that depend on the keys in `invalid`.
    pub fn new(invalid: Vec<String>, limits: Limits) -> Self {
        Self {
            invalid,
            limits,
            ..Self::default()
        }
    }

    /// Runs `check` with paths below `key`.
    pub fn below(&mut self, key: &str, check: impl FnOnce(&mut Self)) {
        let length = self.path.len();
        self.path = join(&self.path, key);
        check(self);
        self.path.truncate(length);
    }

    /// Whether this key of the table, or a key above or below it, is wrong.
    pub fn is_invalid(&self, key: &str) -> bool {
        self.is_wrong(&join(&self.path, key))
    }

    /// The same for a whole path.
    fn is_wrong(&self, path: &str) -> bool {
        self.invalid
            .iter()
            .any(|invalid| path.is_empty() || related(invalid, path))
    }

    /// Adds an error of a key of the table (`""`: of the table itself) unless the check holds. `rests_on` names the
    /// keys it depends on, in this table or with their whole path. For the message see [`ConfigError::from_message`].
    pub fn check(&mut self, holds: bool, key: &str, rests_on: &[&str], message: impl fmt::Display) {
        let is_wrong = |key: &&str| self.is_invalid(key) || self.is_wrong(key);
        if holds || self.is_invalid(key) || rests_on.iter().any(is_wrong) {
            return;
        }
        let path = join(&self.path, key);
        self.errors
            .push(ConfigError::from_message(&path, &message.to_string()));
        self.invalid.push(path);
    }
}

/// Whether one of two dotted paths is the other or leads to it; `N` stands for any element of a list.
fn related(a: &str, b: &str) -> bool {
    a.split('.')
        .zip(b.split('.'))
        .all(|(a, b)| a == b || a == "N" || b == "N")
}
