//! Finds a valid command line that is close to an invalid one.
//!
//! It tries small edits, and validates each result as the command would. So a suggestion never fails
//! for its options.

use std::path::Path;

use clap::Parser;
use clap::error::{ContextKind, ContextValue, ErrorKind};
use lbsim_report::error::CliError;
use lbsim_report::format::shell_quote;
use lbsim_runner::sweep::changes::SET;
use sim_core::config::{ConfigError, CustomPolicy, Origin, policy_known_as};
use sim_core::settings::error::{ErrorKind as KeyErrorKind, QuickFix};

use super::Command;
use crate::options::SHORTHANDS;
use crate::program::HelpTexts;

/// The most mistakes that are corrected in one command line.
const MAX_EDITS: usize = 4;

/// The words of a command line. Each option and its value are two words.
type Words = Vec<String>;

/// Why a command line is invalid.
enum Mistake {
    /// An unknown option, or a value that cannot be parsed.
    Usage(clap::Error),
    /// The options do not fit the scenario or the command.
    Input(CliError),
}

/// Describes a valid command line in place of that of this process. Returns `None` if that is valid or
/// no edit helps.
pub fn suggest(custom: &[CustomPolicy]) -> Option<String> {
    let mut words = vec!["lbsim".to_owned()];
    for argument in std::env::args_os().skip(1) {
        let argument = argument.into_string().ok()?;
        match argument.split_once('=') {
            Some((option, value)) if option.starts_with("--") => {
                words.extend([option, value].map(str::to_owned));
            }
            _ => words.push(argument),
        }
    }
    // Standard input and pipes cannot be read again.
    let is_stream = |word: &String| {
        word == "-"
            || Path::new(word)
                .metadata()
                .is_ok_and(|it| !it.is_file() && !it.is_dir())
    };
    // A URL can hold a password.
    if words
        .iter()
        .any(|word| is_stream(word) || word.contains('@'))
    {
        return None;
    }
    let mistake = validate(&words, custom).err()?;
    let words = correct(&words, &mistake, MAX_EDITS, custom)?;
    let quoted: Vec<String> = words.iter().map(|word| shell_quote(word)).collect();
    Some(format!("This command is valid:\n    {}", quoted.join(" ")))
}

/// Does what a command does before it simulates or writes anything.
fn validate(words: &Words, custom: &[CustomPolicy]) -> Result<(), Mistake> {
    let loaded = match Command::try_parse_from(words).map_err(Mistake::Usage)? {
        Command::Sweep(args) => args.load(custom).map(drop),
        Command::Run(args) => args.load(custom).map(drop),
        Command::Check(args) => args.load(custom).map(drop),
        Command::Ui(args) => args.load(custom).map(drop),
        Command::New(args) => args.load(custom).and_then(|it| it.overrides()).map(drop),
        Command::List(_) | Command::Completions(_) => Ok(()),
    };
    loaded.map_err(Mistake::Input)
}

/// Returns a valid command line that is at most `edits` edits from `words`. No edit leaves out an
/// option, because the command would then ask another question.
fn correct(
    words: &Words,
    mistake: &Mistake,
    edits: usize,
    custom: &[CustomPolicy],
) -> Option<Words> {
    let repaired = match mistake {
        Mistake::Usage(error) => repair_usage(words, error),
        Mistake::Input(error) => error.causes.iter().find_map(|it| apply_fix(words, it)),
    };
    if let Some(repaired) = repaired {
        let corrected = match validate(&repaired, custom) {
            Ok(()) => Some(repaired),
            Err(next) if edits > 1 => correct(&repaired, &next, edits - 1, custom),
            Err(_) => None,
        };
        if corrected.is_some() {
            return corrected;
        }
    }
    // `lbsim sweep` accepts the axes and the options that these commands reject.
    if words
        .get(1)
        .is_some_and(|command| ["run", "ui"].contains(&&**command))
    {
        let words = replace(words, 1, 1, &["sweep"]);
        if validate(&words, custom).is_ok() {
            return Some(words);
        }
    }
    None
}

/// Returns `words` with `new` in place of `count` words from `index`.
fn replace(words: &Words, index: usize, count: usize, new: &[&str]) -> Words {
    let mut words = words.clone();
    words.splice(index..index + count, new.iter().map(|it| (*it).to_owned()));
    words
}

/// Renames an unknown option, or completes or replaces a value that cannot be parsed.
fn repair_usage(words: &Words, error: &clap::Error) -> Option<Words> {
    let text = |kind| match error.get(kind) {
        Some(ContextValue::String(text)) => Some(text.as_str()),
        _ => None,
    };
    // For an invalid value, clap names the option as `--rate <RATE>`.
    let option = text(ContextKind::InvalidArg).and_then(|it| it.split(' ').next());
    let index = words.iter().position(|word| Some(&**word) == option)?;
    let option = &*words[index];
    if error.kind() == ErrorKind::UnknownArgument {
        let help = HelpTexts::load();
        let intended = help
            .intended_option(option)
            .or(text(ContextKind::SuggestedArg));
        let mut renamed = replace(words, index, 1, &[intended?]);
        // Without a unit, `--rate` would take a factor for requests per second.
        if option == "--traffic" {
            renamed[index + 1] = with_unit(words.get(index + 1)?, "x");
        }
        return Some(renamed);
    }
    let is_invalid =
        |pair: &[String]| pair[0] == option && Some(&*pair[1]) == text(ContextKind::InvalidValue);
    let index = words.windows(2).position(is_invalid)?;
    let value = match SHORTHANDS.iter().find(|it| it.flag == option) {
        Some(shorthand) => {
            let unit = shorthand.example.trim_start_matches(char::is_numeric);
            let completed = with_unit(&words[index + 1], unit);
            match (shorthand.parse)(&completed) {
                Ok(_) => completed,
                Err(_) => shorthand.example.to_owned(),
            }
        }
        None if option == "--out" => "out".to_owned(),
        // The name before the settings.
        None => words[index + 1].split_once('(')?.0.to_owned(),
    };
    Some(replace(words, index + 1, 1, &[&value]))
}

/// Appends `unit` to each plain number in a list.
fn with_unit(list: &str, unit: &str) -> String {
    let complete = |part: &str| match part.parse::<f64>() {
        Ok(_) => format!("{part}{unit}"),
        Err(_) => part.to_owned(),
    };
    list.split(',').map(complete).collect::<Vec<_>>().join(",")
}

/// Returns the command line with one error in an option corrected, if a correction is known.
fn apply_fix(words: &Words, error: &ConfigError) -> Option<Words> {
    let written = match &error.origin {
        Origin::Override(written) => written,
        Origin::Option(_) => "",
        Origin::File | Origin::Overlay => return None,
    };
    // `--set servers=30` means `--servers 30`.
    let flag = format!("--{}", error.key.replace('_', "-"));
    if let Some(index) = words
        .windows(2)
        .position(|it| it[0] == SET && it[1] == written)
        && SHORTHANDS.iter().any(|it| it.flag == flag)
        && error.kind != KeyErrorKind::Other
    {
        return Some(replace(
            words,
            index,
            2,
            &[&flag, written.split_once('=')?.1],
        ));
    }
    let value = error
        .value_text
        .as_deref()
        .unwrap_or_default()
        .trim_matches('"');
    let known_as = policy_known_as(value).map(|name| QuickFix::Replace(name.to_owned()));
    let (old, new) = match known_as.as_ref().or(error.quick_fixes.first())? {
        QuickFix::Replace(new) if error.kind == KeyErrorKind::UnknownKey => {
            (error.key.rsplit('.').next()?, new)
        }
        QuickFix::Replace(new) => (value, new),
        QuickFix::AddLine(line) => {
            let argument = format!(
                "{}={}",
                error.key,
                line.split_once('=')?.1.trim().trim_matches('"')
            );
            return Some(replace(words, words.len(), 0, &[SET, &argument]));
        }
    };
    let [old, new] = [old, &**new].map(|text| text.trim_matches('"'));
    (2..words.len()).rev().find_map(|index| {
        let word = replace_token(&words[index], old, new)?;
        Some(replace(words, index, 1, &[&word]))
    })
}

/// Replaces `old` in the value of an option, where it is a whole name or value.
fn replace_token(word: &str, old: &str, new: &str) -> Option<String> {
    let is_in_token = |it: char| it.is_alphanumeric() || "_-".contains(it);
    let (start, _) = word.match_indices(old).find(|(start, _)| {
        !word[..*start].ends_with(is_in_token)
            && !word[start + old.len()..].starts_with(is_in_token)
    })?;
    Some(format!(
        "{}{new}{}",
        &word[..start],
        &word[start + old.len()..]
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mistake_gets_a_valid_command_line() {
        for (typed, expected) in [
            ("run --balancers 1,2", "sweep --balancers 1,2"),
            ("ui --fault crash,hang", "sweep --fault crash,hang"),
            ("sweep herd --by seed=1,2", "sweep herd --set seed=1,2"),
            (
                "run herd --traffic 1x,2x --all",
                "sweep herd --rate 1x,2x --verbose",
            ),
            ("run herd --html a.html", "run herd --out out"),
            ("run --heartbaet 50,2s", "sweep --heartbeat 50ms,2s"),
            ("run --traffic 1.5", "run --rate 1.5x"),
            (
                "run --policy p2c,random",
                "run --policy least_request,random",
            ),
            ("run --fault crash(3)", "run --fault crash"),
            ("run --fault crsh", "run --fault crash"),
            ("run --fault slow(factr=5)", "run --fault slow(factor=5)"),
            (
                "run --design gosip --policy randm",
                "run --design gossip --policy random",
            ),
            (
                "run --set heartbeat.intervall=1s,2s",
                "sweep --set heartbeat.interval=1s,2s",
            ),
            ("run --set servers=30", "run --servers 30"),
        ] {
            let words: Words = format!("lbsim {typed}")
                .split(' ')
                .map(str::to_owned)
                .collect();
            let mistake = validate(&words, &[]).expect_err(typed);
            let corrected = correct(&words, &mistake, MAX_EDITS, &[]).expect(typed);
            assert_eq!(corrected[1..].join(" "), expected);
        }
    }
}
