//! `lbsim list`: prints the reference of examples, keys, policies, faults and metrics.

use std::process::ExitCode;

use clap::ValueEnum;
use lbsim_report::error::CliError;
use lbsim_report::json::{scenario_schema, versioned_line};
use lbsim_report::reference;
use lbsim_report::text::list as text;
use serde_json::json;
use sim_core::UserError;
use sim_core::config::CustomPolicy;

use crate::listing::{Selection, name_of};
use crate::terminal::print;

const PROGRAM: &str = "lbsim";

/// The arguments of `lbsim list`.
#[derive(clap::Args)]
pub struct ListArgs {
    /// What to list. Without a topic, the topics are listed
    topic: Option<Topic>,
    #[command(flatten)]
    selection: Selection,
}

#[derive(Clone, Copy, ValueEnum)]
enum Topic {
    /// Built-in scenarios and sweeps that you can run by name
    Examples,
    /// The keys of a scenario file, with defaults and allowed values
    Keys,
    /// The keys of a sweep file, with defaults and allowed values
    SweepKeys,
    /// Load-balancing algorithms, and real proxies with their defaults
    Policies,
    /// The faults that a scenario can inject
    Faults,
    /// The metrics in reports, CSV files and JSON
    Metrics,
    /// The JSON Schema of scenario files, for completion in editors
    Schema,
}

impl Topic {
    /// Formats the selected entries. Returns `None` if none matches.
    fn format(self, selection: &Selection, custom: &[CustomPolicy]) -> Option<String> {
        let name = &name_of(&self);
        match self {
            Self::Examples => selection.format(reference::examples(), PROGRAM, name),
            Self::Keys => selection.format(reference::scenario_keys(custom), PROGRAM, name),
            Self::SweepKeys => selection.format(reference::sweep_keys(), PROGRAM, name),
            Self::Policies => selection.format(reference::policies(custom), PROGRAM, name),
            Self::Faults => selection.format(reference::faults(), PROGRAM, name),
            Self::Metrics => selection.format(reference::metrics(), PROGRAM, name),
            Self::Schema if selection.word.is_some() => None,
            Self::Schema => Some(format!("{:#}\n", scenario_schema::document(custom))),
        }
    }
}

/// Runs `lbsim list`.
pub fn list(args: &ListArgs, custom: &[CustomPolicy]) -> Result<ExitCode, CliError> {
    let selection = &args.selection;
    let Some(topic) = args.topic else {
        return print(&format_topics(selection.json));
    };
    match topic.format(selection, custom) {
        Some(text) => print(&text),
        None => Err(no_match_error(topic, selection, custom).into()),
    }
}

fn format_topics(as_json: bool) -> String {
    let describe = |topic: &Topic| {
        let value = topic.to_possible_value().expect("no topic is skipped");
        let description = value.get_help().expect("every topic has a doc comment");
        (name_of(topic), description.to_string())
    };
    let topics: Vec<_> = Topic::value_variants().iter().map(describe).collect();
    if !as_json {
        return text::topics(&topics);
    }
    let entry = |(name, description): &_| json!({ "name": name, "description": description });
    versioned_line(&json!({ "topics": topics.iter().map(entry).collect::<Vec<_>>() }))
}

/// Says that a search found nothing, and names the other topics in which it would.
fn no_match_error(topic: Topic, selection: &Selection, custom: &[CustomPolicy]) -> UserError {
    let word = selection.word.as_deref().unwrap_or_default();
    let others = Topic::value_variants().iter();
    let others = others.filter(|other| other.format(selection, custom).is_some());
    let hints = others.map(|other| format!("try `lbsim list {} {word}`", name_of(other)));
    let error = selection.no_match_error(PROGRAM, &name_of(&topic));
    hints.fold(error, UserError::with_help)
}
