//! `lbsim completions`: what a shell needs to complete commands and options.

use std::process::ExitCode;

use clap_complete::{Shell, generate};

use crate::terminal::print;
use lbsim_render::error::CliError;

#[derive(clap::Args)]
pub struct CompletionsArgs {
    #[arg(value_name = "SHELL")]
    shell: Shell,
}

pub fn completions(args: &CompletionsArgs) -> Result<ExitCode, CliError> {
    let mut script = Vec::new();
    generate(args.shell, &mut super::command(), "lbsim", &mut script);
    print(&String::from_utf8_lossy(&script))
}
