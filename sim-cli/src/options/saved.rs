//! Adds the options of a command line to those that a results directory has saved.

use clap::{Args as _, FromArgMatches as _};
use lbsim_runner::study::load::parse_override;
use lbsim_runner::sweep::changes::{Changes, SET};
use sim_core::UserError;

use super::{Options, SLO};

/// An option as the user has typed it.
#[derive(PartialEq)]
struct Typed<'a> {
    flag: &'a str,
    text: &'a str,
}

impl Typed<'_> {
    /// Returns what the option sets. It replaces a saved option that sets the same thing.
    fn subject(&self) -> (&str, String) {
        let part = match self.flag {
            SET => parse_override(self.text).unwrap_or_default().0,
            // Limits add up.
            SLO => self.text.to_owned(),
            _ => String::new(),
        };
        (self.flag, part)
    }
}

impl Options {
    /// Returns the options that gave the `saved` changes, together with these options. An option that replaces a
    /// saved one takes its place, so that the axes keep their order.
    ///
    /// # Errors
    /// A saved option is not valid here, such as `--trace` for a log that is gone.
    pub fn add_to_saved(&self, saved: &Changes) -> Result<Self, UserError> {
        let mut options = list_typed(saved);
        let saved_count = options.len();
        let given = self.given().zip(&self.texts);
        options.extend(given.map(|(flag, text)| Typed { flag, text }));

        let mut positions = Vec::new();
        for (index, option) in options.iter().enumerate() {
            let is_same = |other: &Typed<'_>| other.subject() == option.subject();
            let (saved, given) = options.split_at(saved_count);
            if index >= saved_count {
                // The latest limits must win, so they stay at the end.
                let replaced = saved
                    .iter()
                    .position(is_same)
                    .filter(|_| option.flag != SLO);
                positions.push((replaced.unwrap_or(index), index));
            } else if !given.iter().any(is_same) {
                positions.push((index, index));
            }
        }
        positions.sort_unstable();

        let words = positions.iter().map(|&(_, index)| {
            let Typed { flag, text } = options[index];
            format!("{flag}={text}")
        });
        let command = Self::augment_args(clap::Command::new("sweep").no_binary_name(true));
        let parsed = command
            .try_get_matches_from(words)
            .and_then(|matches| Self::from_arg_matches(&matches));
        parsed.map_err(|error| {
            let message = error.to_string();
            let problem = message.lines().next().unwrap_or_default();
            UserError::new("the saved command cannot be repeated here")
                .with_note(problem.trim_start_matches("error: "))
                .with_help("give that option again; a path starts at the working directory")
        })
    }
}

/// Returns the options that gave `changes`.
fn list_typed(changes: &Changes) -> Vec<Typed<'_>> {
    let mut options = Vec::new();
    for change in changes.iter() {
        let flag = &change.option;
        let mut typed: Vec<_> = change
            .arguments
            .iter()
            .map(|text| Typed { flag, text })
            .collect();
        // One option can give several changes.
        typed.retain(|option| !options.contains(option));
        options.append(&mut typed);
    }
    options
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use lbsim_runner::study::Document;
    use lbsim_runner::util::files::embedded_text;

    use super::*;

    fn parse(line: &str) -> Options {
        let command = Options::augment_args(clap::Command::new("sweep").no_binary_name(true));
        Options::from_arg_matches(&command.get_matches_from(line.split(' '))).expect(line)
    }

    fn convert(options: &Options) -> Changes {
        let fleet = Document::parse(embedded_text("fleet.toml"), &[]).expect("TOML");
        options
            .changes(Some(fleet.root()), Path::new(""))
            .expect("valid")
    }

    #[test]
    fn an_option_replaces_the_saved_one_in_its_place() {
        for (saved, given, expected) in [
            (
                "--balancers 2,8 --servers 4,6",
                "--balancers 2,8,16",
                "--balancers 2,8,16 --servers 4,6",
            ),
            (
                "--balancers 2,8 --servers 4,6",
                "--balancers 3",
                "--balancers 3 --servers 4,6",
            ),
            (
                "--servers 4,6",
                "--rate 50%,60%",
                "--servers 4,6 --rate 50%,60%",
            ),
            (
                "--policy random --seed 3",
                "--policy c3,lsq",
                "--policy c3,lsq --seed 3",
            ),
            (
                "--fault crash --fault crash",
                "--seed 3",
                "--fault crash --fault crash --seed 3",
            ),
            ("--fault crash --fault slow", "--fault hang", "--fault hang"),
            (
                "--set seed=1,2 --set cooldown=9s",
                "--set seed=1..3",
                "--set seed=1..3 --set cooldown=9s",
            ),
            (
                "--set balancers.count=1,2",
                "--balancers 1,2,3",
                "--balancers 1,2,3",
            ),
            (
                "--slo p99=1s,errors=2%",
                "--slo p99=2s",
                "--slo p99=1s,errors=2% --slo p99=2s",
            ),
            (
                "--slo p99=1s,errors=2% --slo p99=2s",
                "--slo p99=1s,errors=2%",
                "--slo p99=2s --slo p99=1s,errors=2%",
            ),
        ] {
            let combined = parse(given)
                .add_to_saved(&convert(&parse(saved)))
                .expect(given);
            assert_eq!(
                convert(&combined),
                convert(&parse(expected)),
                "{saved}, {given}"
            );

            // Each shard, and a command that resumes, adds its options to the combined command.
            let repeated = parse(given).add_to_saved(&convert(&combined)).expect(given);
            assert_eq!(convert(&repeated), convert(&combined), "{saved}, {given}");
        }
    }
}
