//! Results and scenarios as sentences.

pub mod expect; // checks of the results of a run
pub mod fleet; // what a scenario simulates
pub mod json; // for programs
pub mod layers; // fleets behind fleets
mod limits; // what a run refused or cut off, and why
pub mod summary; // the summary of a run
