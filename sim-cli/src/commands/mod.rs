//! Parses the command line and dispatches to the commands, each of which has its own module.

mod check;
mod compare;
mod completions;
mod drill;
mod import;
mod list;
mod mcp;
mod new;
mod run;
mod selftest;
mod sweep;
mod ui;
mod verify;

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::process::ExitCode;

use clap::{CommandFactory, FromArgMatches, Parser};
use lbsim_render::error::{CliError, EXIT_BAD_INPUT, EXIT_CODES, EXIT_INTERNAL, EXIT_TEMPORARY};
use serde::Deserialize;

use crate::terminal::report_error;

/// A simulator of distributed load balancers, each of which selects servers from its own stale view
#[derive(Parser)]
#[command(name = "lbsim", version, max_term_width = 100)]
enum Command {
    /// Simulate failure tests on your fleet and recommend a load balancer configuration change
    Drill(drill::DrillArgs),
    /// Write a scenario file from your access logs and proxy configuration
    Import(import::ImportArgs),
    /// Write a scenario file from a few questions about your fleet
    New(new::NewArgs),
    /// Simulate a scenario with all its policies and replications
    Run(run::RunArgs),
    /// Run a failure test on your real proxy and its configuration, and compare with the simulation
    Verify(verify::VerifyArgs),
    /// Animate a scenario in the browser: change the load, fail a server, compare policies
    Ui(ui::UiArgs),
    /// Simulate many variants of a scenario, or resume a stopped sweep
    Sweep(sweep::args::SweepArgs),
    /// Validate a scenario or sweep file and print what it simulates, without running it
    Check(check::CheckArgs),
    /// Compare policies and print the best one, with confidence intervals
    Compare(compare::CompareArgs),
    /// Compare simulation results with known results
    Selftest(selftest::SelftestArgs),
    /// List what a scenario or sweep file may contain
    List(list::ListArgs),
    /// Serve the drill to AI agents as Model Context Protocol tools, over standard input and output
    Mcp,
    /// Print a shell completion script
    Completions(completions::CompletionsArgs),
}

/// Runs the command that the process arguments name, and returns its exit code.
pub fn run() -> ExitCode {
    // The panic hook has already printed the message.
    std::panic::catch_unwind(dispatch).unwrap_or(ExitCode::from(EXIT_INTERNAL))
}

fn dispatch() -> ExitCode {
    let matches = command().try_get_matches();
    let args = matches.and_then(|matches| {
        Command::from_arg_matches(&matches).map_err(|usage| usage.format(&mut command()))
    });
    let args = match args {
        Ok(args) => args,
        Err(usage) => return print_usage(&usage),
    };
    let result = match args {
        Command::New(args) => new::new(&args),
        Command::Import(args) => import::import(&args),
        Command::Run(args) => run::run(&args),
        Command::Drill(args) => drill::drill(&args),
        Command::Verify(args) => verify::verify(&args),
        Command::Ui(args) => ui::ui(&args),
        Command::Sweep(args) => sweep::sweep(&args),
        Command::Check(args) => check::check(&args),
        Command::Compare(args) => compare::compare(&args),
        Command::Selftest(args) => selftest::selftest(&args),
        Command::List(args) => list::list(&args),
        Command::Mcp => mcp::mcp(),
        Command::Completions(args) => completions::completions(&args),
    };
    #[cfg(feature = "mcp")]
    let result = result.inspect_err(mcp::record_error);
    result.unwrap_or_else(report_error)
}

/// The text below the options in `--help`: the content of `help.toml`.
#[derive(Deserialize)]
struct HelpFooter {
    /// Example command lines, by the name of the command.
    examples: BTreeMap<String, String>,
}

/// Builds the command-line parser, with examples and exit codes in the help of every command.
fn command() -> clap::Command {
    let footer = toml::from_str(include_str!("help.toml")).expect("help.toml is valid");
    with_footer(Command::command(), &footer)
}

/// Adds the examples and the exit codes to the help of a command and of its subcommands.
fn with_footer(command: clap::Command, footer: &HelpFooter) -> clap::Command {
    let command = command.mut_subcommands(|subcommand| with_footer(subcommand, footer));
    let style = *command.get_styles().get_header();
    let section = |title: &str, lines: &str| {
        format!(
            "{style}{title}:{style:#}\n  {}\n",
            lines.trim_end().replace('\n', "\n  ")
        )
    };
    let examples = footer.examples.get(command.get_name());
    let examples = examples
        .map(|lines| section("Examples", lines) + "\n")
        .unwrap_or_default();
    let exit_codes = EXIT_CODES.map(|(code, meaning)| format!("{code:<5}{meaning}"));
    command.after_help(examples + &section("Exit codes", &exit_codes.join("\n")))
}

/// Prints the requested help or the usage error, and returns the exit code.
fn print_usage(usage: &clap::Error) -> ExitCode {
    match usage.print() {
        Err(error) if !usage.use_stderr() && error.kind() != ErrorKind::BrokenPipe => {
            report_error(CliError::new(
                EXIT_TEMPORARY,
                &format!("cannot write to standard output: {error}"),
            ))
        }
        _ => ExitCode::from(u8::try_from(usage.exit_code()).unwrap_or(EXIT_BAD_INPUT)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the example lines in the help of a command and of its subcommands.
    fn examples(command: &clap::Command) -> Vec<String> {
        let help = command
            .get_after_help()
            .map(ToString::to_string)
            .unwrap_or_default();
        let lines: Vec<String> = help
            .lines()
            .filter(|line| line.starts_with("  lbsim "))
            .map(str::to_owned)
            .collect();
        assert!(
            !lines.is_empty() || command.has_subcommands(),
            "{} has no example",
            command.get_name()
        );
        lines
            .into_iter()
            .chain(command.get_subcommands().flat_map(examples))
            .collect()
    }

    #[test]
    fn every_example_in_the_help_parses() {
        for example in examples(&command()) {
            let words = example
                .split(['#', '<', '>'])
                .next()
                .unwrap_or_default()
                .split_whitespace();
            // The argument parser checks that files exist, so use a sample in their place.
            let words = words.map(|word| match word.trim_matches('\'') {
                "fleet.toml" | "my-sweep.toml" | "out/quickstart" => "quickstart",
                word => word,
            });
            let parsed = Command::try_parse_from(words);
            assert!(parsed.is_ok(), "{example}: {:?}", parsed.err());
        }
    }

    /// `cargo xtask man` runs this test to write the man pages to `target/man`.
    #[test]
    fn man_pages_have_examples_and_exit_codes() {
        let temporary = tempfile::tempdir().expect("a folder");
        let directory =
            std::env::var_os("LBSIM_MAN").map_or(temporary.path().to_owned(), Into::into);
        std::fs::create_dir_all(&directory).expect("made");
        clap_mangen::generate_to(command(), &directory).expect("written");
        for page in ["lbsim.1", "lbsim-run.1", "lbsim-sweep.1"] {
            let text = std::fs::read_to_string(directory.join(page)).expect(page);
            assert!(
                text.contains("Examples:") && text.contains("Exit codes:"),
                "{page}: {text}"
            );
        }
    }
}
