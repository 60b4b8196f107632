//! `lbsim completions`: prints a shell completion script.

use std::process::ExitCode;

use clap_complete::{Shell, generate};

use crate::error::CliError;
use crate::terminal::print;

#[derive(clap::Args)]
pub struct CompletionsArgs {
    /// The shell for which to print the script
    #[arg(value_name = "SHELL")]
    shell: Shell,
}

/// Runs `lbsim completions`. Fails if the script cannot be written to standard output.
pub fn completions(args: &CompletionsArgs) -> Result<ExitCode, CliError> {
    let mut script = Vec::new();
    generate(
        args.shell,
        &mut crate::program::command(),
        "lbsim",
        &mut script,
    );
    print(&String::from_utf8_lossy(&script))
}
