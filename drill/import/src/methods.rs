//! Measures the fraction of idempotent requests from their HTTP methods.

use std::iter::Sum;

use lbsim_trace::methods::is_idempotent;

use crate::settings::{get, set};
use crate::{Assumption, Diagnostic, DiagnosticKind, IDEMPOTENT_KEY, ImportedScenario};

/// The fraction of idempotent requests if no file has request methods.
const ASSUMED_FRACTION: f64 = 0.8;
const HINT: &str = "pass an access log with request methods, or set the fraction of requests \
    that are not POST or PATCH";

/// The number of requests whose method is known, and of the idempotent ones among them.
#[derive(Clone, Copy, Debug, Default)]
pub struct MethodCounts {
    idempotent: f64,
    total: f64,
}

impl MethodCounts {
    /// Adds `requests` that have the method in `text`, unless it is not an HTTP method.
    pub fn add(&mut self, text: &str, requests: f64) {
        if let Some(is_idempotent) = is_idempotent(text) {
            self.total += requests;
            self.idempotent += if is_idempotent { requests } else { 0.0 };
        }
    }

    /// Returns the fraction of idempotent requests, rounded to 4 digits. Returns `None` if no
    /// method is known.
    pub fn fraction(self) -> Option<f64> {
        (self.total > 0.0).then(|| (1e4 * self.idempotent / self.total).round() / 1e4)
    }
}

impl Sum for MethodCounts {
    fn sum<I: Iterator<Item = Self>>(counts: I) -> Self {
        counts.fold(Self::default(), |a, b| Self {
            idempotent: a.idempotent + b.idempotent,
            total: a.total + b.total,
        })
    }
}

impl ImportedScenario {
    /// Sets the fraction of idempotent requests if it was measured, and adds a note on it.
    pub(crate) fn with_idempotent(mut self, measured: Option<f64>) -> Self {
        if let Some(fraction) = measured {
            set(&mut self.settings, IDEMPOTENT_KEY, fraction);
            let percent = 100.0 * fraction;
            let note = format!("Methods: {percent:.1}% of the requests are idempotent");
            self.notes.push(Diagnostic::new(DiagnosticKind::Note, note));
        }
        self
    }

    /// Assumes the fraction of idempotent requests, unless a file has provided it.
    pub(crate) fn assume_idempotent(&mut self) {
        if get(&self.settings, IDEMPOTENT_KEY).is_none() {
            set(&mut self.settings, IDEMPOTENT_KEY, ASSUMED_FRACTION);
            self.assumptions.push(Assumption::new(IDEMPOTENT_KEY, HINT));
        }
    }
}
