//! Runs lbsim's simulations: scenarios, sweeps, films, known results, speed.

pub mod error; // why something could not be simulated, read or written
pub mod execute; // simulations on several threads
pub mod files; // on the disk or inside the program
pub mod film; // what servers do over time, to be played
pub mod fleet; // the workload on which speed is measured
pub mod folder; // tables and what made them
pub mod journal; // finished runs, in a folder
pub mod json; // the same for programs
pub mod memory; // how much memory there is
pub mod runs; // all that are known
pub mod shortage; // ends a run that would fill it
pub mod simulate; // makes those that are missing
pub mod sweep; // what to simulate
pub mod validate;
pub mod warmup; // finds the warm-up of a scenario by a pilot run // compares known results with the simulator
