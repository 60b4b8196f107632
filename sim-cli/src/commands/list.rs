//! `lbsim list`: prints the reference of examples, tests, rules, keys, policies, faults and metrics.

use std::process::ExitCode;

use clap::ValueEnum;
use lbsim_render::error::CliError;
use lbsim_render::json::{scenario_schema, versioned_line};
use lbsim_render::reference::{self, search::search};
use lbsim_render::text::list::{self as text, Listed};
use serde::Serialize;
use serde_json::json;
use sim_core::UserError;
use sim_core::config::CustomPolicy;

use crate::terminal::print;

/// The arguments of `lbsim list`.
#[derive(clap::Args)]
pub struct ListArgs {
    /// What to list. Without a topic, the topics are listed
    topic: Option<Topic>,
    /// Search the names for this word, or the descriptions if no name has it
    word: Option<String>,
    /// Show every entry. Without it, long lists have only the most common ones
    #[arg(long, requires = "topic")]
    all: bool,
    /// Print every entry as JSON
    #[arg(long)]
    json: bool,
}

#[derive(Clone, Copy, ValueEnum)]
enum Topic {
    /// Built-in scenarios and sweeps that you can run by name
    Examples,
    /// The failure tests of `lbsim drill`
    Tests,
    /// The rules by which `lbsim drill` recommends a change
    Rules,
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

/// How a list is printed. A search always covers every entry.
#[derive(Clone, Copy)]
enum Layout {
    Common,
    All,
    Json,
}

impl Topic {
    /// Returns the name on the command line and the description.
    fn name_and_description(self) -> (String, String) {
        let value = self.to_possible_value().expect("no topic is skipped");
        let description = value.get_help().map(ToString::to_string);
        (value.get_name().to_owned(), description.unwrap_or_default())
    }

    /// Formats the entries that match `word`, or all of them. Returns `None` if none matches.
    fn format(self, word: Option<&str>, layout: Layout, custom: &[CustomPolicy]) -> Option<String> {
        let (name, _) = self.name_and_description();
        match self {
            Self::Examples => format_entries(reference::examples(), &name, word, layout),
            Self::Tests => format_entries(reference::tests(), &name, word, layout),
            Self::Rules => format_entries(lbsim_drill::text::rules::rules(), &name, word, layout),
            Self::Keys => format_entries(reference::scenario_keys(custom), &name, word, layout),
            Self::SweepKeys => format_entries(reference::sweep_keys(), &name, word, layout),
            Self::Policies => format_entries(reference::policies(custom), &name, word, layout),
            Self::Faults => format_entries(reference::faults(), &name, word, layout),
            Self::Metrics => format_entries(reference::metrics(), &name, word, layout),
            Self::Schema => {
                (word.is_none()).then(|| format!("{:#}\n", scenario_schema::document(custom)))
            }
        }
    }
}

/// Runs `lbsim list`.
pub fn list(args: &ListArgs, custom: &[CustomPolicy]) -> Result<ExitCode, CliError> {
    let Some(topic) = args.topic else {
        return print(&format_topics(args.json));
    };
    let word = args.word.as_deref();
    let layout = match (args.json, args.all) {
        (true, _) => Layout::Json,
        (false, true) => Layout::All,
        (false, false) => Layout::Common,
    };
    match topic.format(word, layout, custom) {
        Some(text) => print(&text),
        None => Err(no_match_error(topic, word.unwrap_or_default(), custom).into()),
    }
}

fn format_topics(as_json: bool) -> String {
    let topics = Topic::value_variants().iter();
    let topics: Vec<_> = topics.map(|topic| topic.name_and_description()).collect();
    if !as_json {
        return text::topics(&topics);
    }
    let entry = |(name, description): &_| json!({ "name": name, "description": description });
    json_document("topics", &topics.iter().map(entry).collect::<Vec<_>>())
}

/// Formats the entries of `topic` that match `word`, or all of them. Returns `None` if none matches.
fn format_entries<T: Listed + Serialize>(
    entries: Vec<T>,
    topic: &str,
    word: Option<&str>,
    layout: Layout,
) -> Option<String> {
    let entries = match word {
        Some(word) => search(entries, word),
        None => entries,
    };
    (!entries.is_empty()).then(|| match (layout, word) {
        (Layout::Json, _) => json_document(&topic.replace('-', "_"), &entries),
        (_, Some(word)) => text::search_results(&entries, word),
        (Layout::All, None) => T::overview(&entries),
        (Layout::Common, None) => text::common_entries(entries, topic),
    })
}

fn json_document(field: &str, entries: &[impl Serialize]) -> String {
    versioned_line(&json!({ field: entries }))
}

/// Says that a search found nothing, and names the other topics in which it would.
fn no_match_error(topic: Topic, word: &str, custom: &[CustomPolicy]) -> UserError {
    let name = |topic: &Topic| topic.name_and_description().0;
    let others = Topic::value_variants().iter();
    let others = others.filter(|other| other.format(Some(word), Layout::All, custom).is_some());
    let hints = others.map(|other| format!("try `lbsim list {} {word}`", name(other)));
    let problem = format!("nothing in `lbsim list {}` matches `{word}`", name(&topic));
    hints.fold(problem.into(), UserError::with_help)
}
