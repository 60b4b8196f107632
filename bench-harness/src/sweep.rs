//! What to simulate: a scenario, or the many variants of one that a sweep file describes.

pub mod file; // what a sweep file says
pub mod grid; // combinations of the axes, and the rules that select points
pub mod identity;
pub mod plan; // all points, and the runs that they need
pub mod replications; // how many, and in which shard // ids of runs
