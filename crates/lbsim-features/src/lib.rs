//! A "workspace hack" crate, as cargo-hakari would generate: it is empty, and lets all documented
//! commands share one compiled engine.
//!
//! Cargo chooses the features of a dependency for each command, and compiles everything above it
//! again when they differ. The programs of the workspace therefore depend on this crate, whose
//! manifest enables each feature that only some commands need. `xtask/tests/dependencies.rs` names
//! any feature that is missing.
