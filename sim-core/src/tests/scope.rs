//! How many cases the slow tests run. `lbsim-validation` includes this file too, for the other crates.

#![allow(unreachable_pub, reason = "`lbsim-validation` exports these functions")]

fn is_set(name: &str) -> bool {
    std::env::var_os(name).is_some()
}

/// Returns whether statistical tests run at full size, as in `cargo xtask campaign`.
pub fn is_campaign() -> bool {
    is_set("LBSIM_CAMPAIGN")
}

/// Returns whether slow tests run all their cases, as in `cargo xtask test` and in a campaign.
pub fn is_complete() -> bool {
    is_set("LBSIM_COMPLETE") || is_campaign()
}

/// Returns whether slow tests run only a sample of their cases. `LBSIM_CASE` chooses among all of them.
pub fn is_sampled() -> bool {
    !is_complete() && !is_set("LBSIM_CASE")
}

/// Returns whether tests rewrite the files with which they compare, as in `cargo xtask bless`.
#[allow(dead_code, reason = "the unit tests of sim-core rewrite no file")]
pub fn is_update() -> bool {
    is_set("LBSIM_UPDATE")
}
