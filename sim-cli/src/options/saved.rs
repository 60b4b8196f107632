//! Adds the options of a command line to those that a results directory has saved.

use std::path::Path;

use clap::{Args as _, FromArgMatches as _};
use lbsim_runner::sweep::changes::{Change, Changes, SET, TRAFFIC};
use sim_core::UserError;
use sim_core::settings::Value;

use super::shorthand::is_multiple;
use super::{Argument, Options, SLO};

impl Argument {
    /// Returns whether this option, with the value `text`, takes the place of the option that gave the `saved` change.
    fn replaces_saved(&self, text: &str, saved: &Change) -> bool {
        saved.option == self.flag()
            && match self {
                Self::Set(change) => change.key == saved.key,
                // Limits add up.
                Self::Slo(_) => saved.arguments == [text],
                Self::Shorthand(_, choices) if is_multiple(choices) => saved.key == TRAFFIC,
                _ => true,
            }
    }
}

impl Options {
    /// Returns the options that gave the `saved` changes of `scenario`, together with these options. An option that replaces
    /// a saved one takes its place, so that the axes keep their order. It also drops a saved `--set` of a key that it spells out.
    ///
    /// # Errors
    /// A saved option is not valid here, such as `--trace` for a log that is gone.
    pub fn add_to_saved(
        &self,
        saved: &Changes,
        scenario: Option<&Value>,
    ) -> Result<Self, UserError> {
        // The combined command reports any option that does not fit the scenario.
        let scenario = scenario.map(|scenario| saved.preview(scenario));
        let new_changes = self
            .changes(scenario.as_ref(), Path::new(""))
            .unwrap_or_default();
        let is_spelled_out = |old: &Change| {
            let mut options = new_changes.iter().filter(|new| new.option != SET);
            old.option == SET && options.any(|new| new.spells_out(old))
        };

        let mut given: Vec<_> = self.arguments.iter().zip(&self.texts).collect();
        let format = |(argument, text): (&Argument, &String)| format!("{}={text}", argument.flag());
        let mut words = Vec::new();
        for (old, old_text) in saved.list_typed() {
            let replaces =
                |(argument, text): &(&Argument, &String)| argument.replaces_saved(text, old);
            if !self
                .arguments
                .iter()
                .zip(&self.texts)
                .any(|it| replaces(&it))
            {
                words.extend((!is_spelled_out(old)).then(|| format!("{}={old_text}", old.option)));
            } else if old.option != SLO {
                // The latest limits must win, so they stay at the end.
                words.extend(given.extract_if(.., |it| replaces(it)).map(format));
            }
        }
        words.extend(given.into_iter().map(format));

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

#[cfg(test)]
mod tests {
    use lbsim_runner::study::Document;
    use lbsim_runner::util::files::embedded_text;

    use super::*;

    fn parse(line: &str) -> Options {
        let command = Options::augment_args(clap::Command::new("sweep").no_binary_name(true));
        Options::from_arg_matches(&command.get_matches_from(line.split(' '))).expect(line)
    }

    fn read_fleet() -> Value {
        let fleet = Document::parse(embedded_text("fleet.toml"), &[]).expect("TOML");
        fleet.root().clone()
    }

    fn convert(options: &Options) -> Changes {
        options
            .changes(Some(&read_fleet()), Path::new(""))
            .expect("valid")
    }

    #[test]
    fn a_multiple_scales_the_rate_before_it() {
        for (line, expected) in [
            ("--rate 80 --rate 2x", &["80", "2x"][..]),
            ("--rate 80 --rate 3x --rate 2x", &["80", "2x"]),
            ("--rate 70 --rate 2x --rate 80", &["80"]),
        ] {
            assert_eq!(parse(line).texts, expected);
        }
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
            (
                "--rate 290 --seed 3",
                "--rate 1x,2x",
                "--rate 290 --seed 3 --rate 1x,2x",
            ),
            ("--rate 290 --rate 3x", "--rate 2x", "--rate 290 --rate 2x"),
            ("--rate 290 --rate 3x", "--rate 80", "--rate 80"),
            (
                "--rate 3x --seed 3",
                "--rate 80 --rate 2x",
                "--rate 80 --rate 2x --seed 3",
            ),
            (
                "--fault slow --set faults.0.slow.factor=2,3 --set faults.0.at=8s",
                "--fault slow(factor=10)",
                "--fault slow(factor=10) --set faults.0.at=8s",
            ),
            (
                "--policy two_choices --set policy.two_choices.choices=2,4",
                "--policy two_choices(choices=3),random",
                "--policy two_choices(choices=3),random",
            ),
            (
                "--policy two_choices --set policy.two_choices.choices=4",
                "--policy two_choices,random",
                "--policy two_choices,random --set policy.two_choices.choices=4",
            ),
            (
                "--service-time 9ms --set servers.N.service_time.exponential.mean=8ms",
                "--service-time 7ms",
                "--service-time 7ms",
            ),
            (
                "--set heartbeat={loss=0.1}",
                "--heartbeat 1s",
                "--set heartbeat={loss=0.1} --heartbeat 1s",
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
                .add_to_saved(&convert(&parse(saved)), Some(&read_fleet()))
                .expect(given);
            assert_eq!(
                convert(&combined),
                convert(&parse(expected)),
                "{saved}, {given}"
            );

            // Each shard, and a command that resumes, adds its options to the combined command.
            let repeated = parse(given)
                .add_to_saved(&convert(&combined), Some(&read_fleet()))
                .expect(given);
            assert_eq!(convert(&repeated), convert(&combined), "{saved}, {given}");
        }
    }
}
