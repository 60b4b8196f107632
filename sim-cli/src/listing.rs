//! Selects and formats the entries of one topic of a `list` command.

use clap::ValueEnum;
use lbsim_report::json::versioned_line;
use lbsim_report::reference::search::search;
use lbsim_report::text::list::{self as text, Listed};
use serde::Serialize;
use serde_json::json;
use sim_core::UserError;

/// Which entries of a topic to print, and how. The command must have an argument `topic`.
#[derive(clap::Args)]
pub struct Selection {
    /// Search the names for this word, or the descriptions if no name has it
    pub word: Option<String>,
    /// Show every entry. Without it, long lists have only the most common ones
    #[arg(long, requires = "topic")]
    all: bool,
    /// Print every entry as JSON
    #[arg(long)]
    pub json: bool,
}

impl Selection {
    /// Formats the selected `entries` of `PROGRAM list TOPIC`. Returns `None` if none matches.
    pub fn format<T: Listed + Serialize>(
        &self,
        mut entries: Vec<T>,
        program: &str,
        topic: &str,
    ) -> Option<String> {
        if let Some(word) = &self.word {
            entries = search(entries, word);
        }
        if entries.is_empty() {
            return None;
        }
        Some(match &self.word {
            _ if self.json => versioned_line(&json!({ topic.replace('-', "_"): entries })),
            Some(word) => text::search_results(&entries, word),
            None if self.all => T::overview(&entries),
            None => text::common_entries(entries, &format!("{program} list {topic}")),
        })
    }

    /// Creates the error for a search of `PROGRAM list TOPIC` that matches nothing.
    pub fn no_match_error(&self, program: &str, topic: &str) -> UserError {
        let word = self.word.as_deref().unwrap_or_default();
        format!("nothing in `{program} list {topic}` matches `{word}`").into()
    }
}

/// Returns the name of a topic on the command line.
pub fn name_of(topic: &impl ValueEnum) -> String {
    let value = topic.to_possible_value().expect("no topic is skipped");
    value.get_name().to_owned()
}
