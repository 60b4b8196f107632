//! Describes the experiments of `--why`, and writes the options and commands that reproduce a result.

use lbsim_fleets::name_of;
use lbsim_runner::study::Assignment;
use lbsim_runner::sweep::league::{Candidate, LeagueEntry};
use sim_core::settings::option_syntax::parse_value;
use sim_core::settings::overrides::UNSET;
use sim_core::util::format::shell_quote;

use crate::analysis::experiments::{Experiment, Group, Intervention};
use crate::format::number;
use crate::styled::text::{Text, text};

/// Returns a short label that says what a `--why` experiment changes. The label includes the
/// affected scenario key.
pub fn describe(
    Experiment {
        group,
        key,
        change,
        assignments,
    }: &Experiment,
) -> Text {
    let words = match change {
        Intervention::Unset(_) if *group == Group::Conditions => {
            return text!("without `{key}`", key);
        }
        Intervention::Unset(Some(UNSET)) => return text!("without `{key}`", key),
        Intervention::Unset(Some(value)) | Intervention::Policy(value) if !value.contains(' ') => {
            return text!("`{key}={value}`", key, value);
        }
        Intervention::Unset(_) | Intervention::Policy(_) => {
            return text!("the default of `{key}`", key);
        }
        Intervention::Reset(value) => {
            return text!(
                "`{setting}` (the default)",
                setting = argument(&(key.clone(), value.clone()))
            );
        }
        Intervention::Set(value) => {
            return text!(
                "`{setting}`",
                setting = argument(&(key.clone(), value.clone()))
            );
        }
        Intervention::WithoutFault {
            kind,
            at_ns,
            moves_others,
            ..
        } => {
            let note = if *moves_others {
                ", and later faults hit other machines"
            } else {
                ""
            };
            &format!("without {kind} at {}{note}", number::duration(*at_ns))
        }
        Intervention::FreshView => "the true server state",
        Intervention::ConstantRate => "traffic at its base rate",
        Intervention::UniformKeys => "no hot keys",
        Intervention::EqualServers => "equal servers, same capacity",
        Intervention::TwiceTheWorkers
            if assignments.iter().any(|(key, _)| key.ends_with("limit")) =>
        {
            "twice the workers and the limit"
        }
        Intervention::TwiceTheWorkers => "twice the workers",
    };
    text!("{words} (`{key}`)", words, key)
}

/// Formats a key and its value as the `KEY=VALUE` argument of `--set`. A string value is quoted
/// unless it is a simple word that `--set` would parse as the same string.
pub fn argument((key, value): &Assignment) -> String {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "_./%".contains(c);
    match value.as_str() {
        Some(text) if text.chars().all(is_plain) && parse_value(text) == *value => {
            format!("{key}={text}")
        }
        _ => format!("{key}={value}"),
    }
}

/// Returns the `lbsim run` command that repeats the runs of the user's policy `candidate` on the
/// fleet that is generated from `seed`.
pub fn command(seed: u32, entry: &LeagueEntry, candidate: &Candidate) -> String {
    let changes = entry.changes.iter();
    let changes = changes.map(|(key, value)| ("--set", format!("{key}={value}")));
    let mut words = vec![format!("lbsim run {}", name_of(seed))];
    for (option, argument) in std::iter::once(candidate.option()).chain(changes) {
        words.extend([option.to_owned(), shell_quote(&argument)]);
    }
    words.join(" ")
}
