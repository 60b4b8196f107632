//! `lbsim list`: prints the reference of examples, keys, policies, faults and metrics.

use std::process::ExitCode;

use clap::ValueEnum;
use lbsim_report::json::versioned_line;
use serde::Serialize;
use serde_json::json;
use sim_core::UserError;
use sim_core::config::CustomPolicy;
use sim_core::util::format::shell_quote;

use crate::error::CliError;
use crate::list;
use crate::list::search::search;
use crate::list::text::{self, Listed};
use crate::terminal::print;

/// The arguments of `lbsim list`.
#[derive(clap::Args)]
pub struct ListArgs {
    /// What to list. Without a topic, the topics are listed
    topic: Option<Topic>,
    #[command(flatten)]
    selection: Selection,
}

/// Which entries of a topic to print, and how.
#[derive(clap::Args)]
struct Selection {
    /// Search the names, the values and the descriptions for this word or phrase
    #[arg(value_name = "WORD")]
    words: Vec<String>,
    /// Show every entry. Without it, long lists have only the most common ones
    #[arg(long, requires = "topic")]
    all: bool,
    /// Print every entry as JSON
    #[arg(long)]
    json: bool,
}

impl Selection {
    /// Formats the `entries` of a topic, filtered by the search word if the user gave one. Returns
    /// `None` if no entry matches the word.
    fn format<T: Listed + Serialize>(&self, entries: Vec<T>, topic: &str) -> Option<String> {
        let to_json =
            |entries: Vec<T>| versioned_line(&json!({ topic.replace('-', "_"): entries }));
        if self.words.is_empty() {
            return Some(if self.json {
                to_json(entries)
            } else if self.all {
                T::overview(&entries)
            } else {
                text::common_entries(entries, &format!("lbsim list {topic}"))
            });
        }

        let phrase = self.words.join(" ");
        let mut matches = search(entries, &phrase);
        if matches.named.is_empty() && matches.mentioning.is_empty() {
            None
        } else if self.json {
            matches.named.append(&mut matches.mentioning);
            Some(to_json(matches.named))
        } else {
            Some(text::search_results(matches, &phrase))
        }
    }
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
    /// Returns the topic's name on the command line, such as `sweep-keys`.
    fn name(self) -> String {
        let value = self.to_possible_value().expect("no topic is skipped");
        value.get_name().to_owned()
    }

    /// Formats the entries of this topic that `selection` asks for. Returns `None` if no entry
    /// matches the search word.
    fn format(self, selection: &Selection, custom: &[CustomPolicy]) -> Option<String> {
        let name = &self.name();
        match self {
            Self::Examples => selection.format(list::examples(), name),
            Self::Keys => selection.format(list::scenario_keys(custom), name),
            Self::SweepKeys => selection.format(list::sweep_keys(), name),
            Self::Policies => selection.format(list::policies(custom), name),
            Self::Faults => selection.format(list::faults(), name),
            Self::Metrics => selection.format(list::metrics(), name),
            Self::Schema if !selection.words.is_empty() => None,
            Self::Schema => Some(format!("{:#}\n", list::schema::document(custom))),
        }
    }
}

/// Runs `lbsim list`. Fails if nothing in the topic matches the search word.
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
        (topic.name(), description.to_string())
    };
    let topics: Vec<_> = Topic::value_variants().iter().map(describe).collect();
    if !as_json {
        return text::topics(&topics);
    }
    let entry = |(name, description): &_| json!({ "name": name, "description": description });
    versioned_line(&json!({ "topics": topics.iter().map(entry).collect::<Vec<_>>() }))
}

/// Creates the error for a search that found nothing in `topic`. The error suggests the other
/// topics in which the search word has matches.
fn no_match_error(topic: Topic, selection: &Selection, custom: &[CustomPolicy]) -> UserError {
    let word = selection.words.join(" ");
    let others = Topic::value_variants().iter();
    let others = others.filter(|other| other.format(selection, custom).is_some());
    let argument = shell_quote(&word);
    let hints = others.map(|other| format!("try `lbsim list {} {argument}`", other.name()));
    let error = UserError::new(format!(
        "nothing in `lbsim list {}` matches `{word}`",
        topic.name()
    ));
    hints.fold(error, UserError::with_help)
}
