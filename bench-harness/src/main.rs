//! The `bench-harness` binary: measures the speed of the engine.

mod cpu_time;
mod criterion;
mod fault_axis;
mod grid;
mod instructions;
mod measure;
mod scale;
mod speed;
mod stages;

use std::process::ExitCode;

use clap::Parser;

/// Measures the speed of the lbsim engine.
#[derive(Debug, Parser)]
#[command(version, max_term_width = 100)]
enum Command {
    /// Record scalability curves: time per request, throughput, memory, speedup and time per system
    Scale(scale::ScaleArgs),
    /// Run each cell of a grid once and print the raw measurements, for profiling and quick checks
    Speed(speed::SpeedArgs),
    /// Collect the results of `cargo bench` in one CSV file
    Criterion(criterion::CriterionArgs),
    /// Compare instructions per request with the recorded ones; exit 1 if they rose, 77 if skipped
    Instructions(instructions::InstructionsArgs),
}

/// Any error that ends a command.
type Failure = Box<dyn std::error::Error + Send + Sync>;

fn main() -> ExitCode {
    if cfg!(debug_assertions) {
        eprintln!("warning: this build is not optimized; use cargo run --release -p bench-harness");
    }
    let result: Result<ExitCode, Failure> = match Command::parse() {
        Command::Scale(args) => scale::run(&args),
        Command::Speed(args) => speed::run(&args).map(|()| ExitCode::SUCCESS),
        Command::Criterion(args) => criterion::run(&args).map(|()| ExitCode::SUCCESS),
        Command::Instructions(args) => instructions::run(&args),
    };
    result.unwrap_or_else(|error| {
        eprintln!("error: {error}");
        ExitCode::from(2)
    })
}
