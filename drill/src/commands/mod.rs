//! Declares the commands of `lbsim-drill`, each of which has its own module.

mod drill;
mod flags;
mod fleet;
mod folders;
mod import;
mod includes;
mod list;
mod scenario_config;
mod verify;

use std::process::ExitCode;

use clap::Parser;
use lbsim_report::error::CliError;
use sim_core::config::CustomPolicy;

/// The parts of the help that clap does not derive.
pub const HELP: &str = include_str!("help.toml");

/// Simulate failure tests on a proxy configuration, and recommend a change
#[derive(Parser)]
#[command(name = "lbsim-drill", version, max_term_width = 100)]
#[command(args_conflicts_with_subcommands = true, disable_help_subcommand = true)]
pub struct Arguments {
    #[command(subcommand)]
    command: Option<Command>,
    #[command(flatten)]
    drill: drill::DrillArgs,
}

#[derive(clap::Subcommand)]
enum Command {
    /// Create a scenario file from proxy configurations, access logs or metrics
    Import(import::ImportArgs),
    /// Repeat a failure test on a local copy of your proxy, with emulated servers
    Verify(verify::VerifyArgs),
    /// List the failure tests, the rules or the keys of the drill
    List(list::ListArgs),
}

/// Runs a command, or else a drill. Scenarios may name the policies in `custom`.
pub fn dispatch(arguments: Arguments, custom: &[CustomPolicy]) -> Result<ExitCode, CliError> {
    match arguments.command {
        Some(Command::Import(args)) => import::import(&args, custom),
        Some(Command::Verify(args)) => verify::verify(&args, custom),
        Some(Command::List(args)) => list::list(&args),
        None => {
            let mut args = arguments.drill;
            args.custom_policies = custom.to_vec();
            drill::drill(&args)
        }
    }
}

/// Builds the command-line parser of `lbsim-drill`, with its help.
pub fn command() -> clap::Command {
    lbsim_cli::program::command::<Arguments>(HELP)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_example_in_the_help_parses() {
        let examples: Vec<&str> = HELP
            .lines()
            .filter(|it| it.starts_with("lbsim-drill "))
            .collect();
        assert!(examples.len() > 10, "{examples:?}");
        for example in examples.into_iter().filter(|it| !it.contains(" = ")) {
            let command = example.split(['#', '>']).next().expect("a command");
            let words = command.split_whitespace().map(|it| it.trim_matches('\''));
            let parsed = Arguments::try_parse_from(words);
            assert!(parsed.is_ok(), "{example}: {:?}", parsed.err());
        }
    }
}
