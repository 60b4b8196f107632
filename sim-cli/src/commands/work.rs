//! `lbsim work`: reads batches of runs from standard input, and prints their journals.

use std::fs::File;
use std::io;
use std::process::ExitCode;

use lbsim_runner::execute::Executor;
use lbsim_runner::remote::Batch;
use lbsim_runner::store::journal;
use sim_core::config::CustomPolicy;

use crate::error::CliError;

#[derive(clap::Args)]
pub struct WorkArgs {
    /// Number of threads; it does not change the results
    #[arg(long, value_name = "T", default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..=1024))]
    threads: u16,
}

/// Runs `lbsim work`. Fails if a line of the input is not a batch that this build can execute.
pub fn work(args: &WorkArgs, custom: &[CustomPolicy]) -> Result<ExitCode, CliError> {
    let executor = Executor::new(Some(args.threads.into()));
    for line in io::stdin().lines() {
        let directory = tempfile::tempdir()?;
        Batch::parse(&line?)?.execute(custom, &executor, directory.path())?;
        for path in journal::list(directory.path())? {
            io::copy(&mut File::open(path)?, &mut io::stdout())?;
        }
    }
    Ok(ExitCode::SUCCESS)
}
