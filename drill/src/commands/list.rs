//! `lbsim-drill list`: prints the reference of the failure tests, the rules and the keys of `[drill]`.

use std::process::ExitCode;

use clap::ValueEnum;
use lbsim_cli::listing::{Selection, name_of};
use lbsim_cli::terminal::print;
use lbsim_report::error::CliError;

use crate::text;

/// The arguments of `lbsim-drill list`.
#[derive(clap::Args)]
pub struct ListArgs {
    /// What to list
    topic: Topic,
    #[command(flatten)]
    selection: Selection,
}

#[derive(Clone, Copy, ValueEnum)]
enum Topic {
    /// The failure tests
    Tests,
    /// The rules by which a drill recommends a change
    Rules,
    /// The keys of the table `drill` in a scenario file
    Keys,
}

/// Runs `lbsim-drill list`.
pub fn list(args: &ListArgs) -> Result<ExitCode, CliError> {
    let (topic, selection) = (&name_of(&args.topic), &args.selection);
    let text = match args.topic {
        Topic::Tests => selection.format(text::reference::tests(), "lbsim-drill", topic),
        Topic::Rules => selection.format(text::rules::rules(), "lbsim-drill", topic),
        Topic::Keys => selection.format(text::reference::keys(), "lbsim-drill", topic),
    };
    print(&text.ok_or_else(|| selection.no_match_error("lbsim-drill", topic))?)
}
