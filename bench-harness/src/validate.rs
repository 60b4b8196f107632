//! Known results against the simulator: rows of the tables in `data/oracles` run as ordinary scenarios.
//!
//! A case runs in 20 replications. A separate first run shows how long they must be: if the measured runs
//! decided that themselves, they would stop where chance makes them look alike. What misses is run again
//! with fresh seeds and at least four times the length, and only that counts. A correct simulator misses a
//! target twice with probability 10^-4.
//!
//! To add a table: a CSV file and an entry in `data/oracles/tables.toml`, and its name in `table.rs`.

pub mod execute; // runs cases
mod experiment; // a scenario without its length, and a finished run
mod formula; // formulas in tables.toml
mod invariants; // what holds in every run
mod measure; // what is measured for a column
pub mod record;
pub mod rule; // when a value agrees
pub mod table; // from a row to a case // results and their file
