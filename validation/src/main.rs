//! The `selftest` binary: compares the simulator with known results.

use std::process::ExitCode;

use clap::Parser;
use lbsim_validation::selftest::{self, SelftestArgs};

fn main() -> ExitCode {
    if cfg!(debug_assertions) {
        eprintln!("warning: this build is not optimized; use cargo run --release --bin selftest");
    }
    selftest::run(&SelftestArgs::parse()).unwrap_or_else(|error| {
        eprintln!("error: {error}");
        ExitCode::from(2)
    })
}
