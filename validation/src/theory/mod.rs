//! Compares the simulator with known results, mostly from queueing theory.
//!
//! Each row of the tables in `validation/theory` becomes an ordinary scenario, called a **case**. Each
//! known value in the row is a **target**. Times are measured in mean service times.
//!
//! A case runs in 20 replications. A separate pilot run determines their length: if the measured
//! runs decided when to stop, they would tend to stop when they agree by chance. A target that is
//! missed is measured again with new seeds and at least four times the length, and only that
//! measurement counts. A correct simulator misses a target twice with probability 10^-4.
//!
//! To add a table, add a CSV file to `computed` or `recorded` there, and an entry to `tables.toml`.

pub mod coverage;
pub mod execute;
pub(crate) mod files;
mod formula;
mod invariants;
mod measure;
pub mod record;
pub mod rule;
pub mod table;
mod template;
