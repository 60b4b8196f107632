//! All tests of the crate in one binary: one link instead of many.

mod calibration;
mod instructions;
mod real;
mod scale;
mod validation;
mod warmup;
