//! `bench-harness speed`: runs each cell of a grid once and prints the raw measurements as CSV.
//!
//! It keeps no state, so it suits profiling and before-and-after comparisons. [`crate::scale`]
//! builds repeats and curves on top of it.

use std::fs::File;
use std::io::{self, Write};
use std::path::PathBuf;

use bench_harness::bench_workload::Workload;
use clap::Args;
use lbsim_runner::util::error::io_error;

use crate::Failure;
use crate::grid::{AxisArgs, Defaults, describe};

#[derive(Debug, Args)]
#[command(after_help = format!("Default grid:\n{}", describe(&[default_grid()])))]
pub struct SpeedArgs {
    #[command(flatten)]
    grid: AxisArgs,
    /// Also time each core system, which slows the run a little
    #[arg(long, conflicts_with = "instructions")]
    systems: bool,
    /// Also count instructions with valgrind; about fifty times slower
    #[arg(long)]
    instructions: bool,
    /// Write to this file instead of the standard output
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
}

fn default_grid() -> Defaults {
    Defaults {
        workload: Workload::Uniform,
        servers: &[10, 100, 1_000, 10_000],
        nodes: &[1, 8, 100],
        policies: &["two_choices", "lowest_latency", "random"],
        threads: vec![1],
    }
}

/// Runs `bench-harness speed`.
pub fn run(args: &SpeedArgs) -> Result<(), Failure> {
    let cells = args.grid.cells(&[default_grid()])?;
    let is_single = cells.len() == 1;
    let out: Box<dyn Write> = match &args.out {
        Some(file) => Box::new(File::create(file).map_err(io_error("write", file))?),
        None => Box::new(io::stdout()),
    };
    let mut table = csv::Writer::from_writer(out);
    for mut cell in cells {
        cell.times_systems = args.systems;
        let mut row = if is_single {
            cell.measure()?
        } else {
            cell.measure_in_new_process()
                .map_err(|error| format!("{cell}: {error}"))?
        };
        if args.instructions {
            row.instructions_per_request = Some(cell.count_instructions_per_request()?);
        }
        table.serialize(row)?;
        table.flush()?;
    }
    Ok(())
}
