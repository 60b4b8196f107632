//! A scenario file as a whole: the model, and what to do with its runs.
//!
//! `sim-core` reads a [`Model`](sim_core::Model), which holds only what affects a run. A [`Study`]
//! adds the rest of the file:
//!
//! | Keys | Types |
//! |---|---|
//! | `name`, `replications`, `target` | [`Study`] |
//! | `expect`, `slo` | [`Expectation`] |
//! | `drill`, `protocol`, `keep` | [`DrillConfig`], [`FailureTest`], [`ServiceSettings`] |
//! | `assumptions` | [`Assumption`] |
//!
//! A [`Document`] holds the keys that a file states. To derive a scenario from another, change its
//! document and resolve that again, so that derived values and validation follow the change.

mod assertions;
mod assumptions;
mod document;
mod drill;
mod keys;
mod study;

pub use assertions::Expectation;
pub use assumptions::Assumption;
pub use document::{Assignment, Document, assign};
pub use drill::*;
pub use keys::{KEYS, is_declared};
pub use study::{ExtraCheck, ServiceSettings, Study};
