//! Compares alternatives, such as policies, on the results of a scenario or a sweep.

mod curve; // how much load is too much, how few servers too few
mod ranking; // the best alternative in each setting
mod rule; // which alternative is best
#[cfg(test)]
pub(crate) mod tests;
mod text; // rankings for people

pub use curve::Amount;
pub use ranking::{Alternative, Comparison, POLICY, Setting, compare, key, tabulate};
#[cfg(test)]
pub use rule::judge;
pub use rule::{FIRST_TOKEN, Judge, METRIC, judge_named, judge_of, usual};
pub use text::LEGEND;

/// A goal is kept if a smaller share of the requests misses it.
pub const LATE_MOST: f64 = 0.01;

/// The axis of `lbsim compare --traffic`: so many times the usual load.
pub const TRAFFIC: &str = "traffic";
