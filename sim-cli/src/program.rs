//! The code that all commands share: parsing the arguments, printing the help, suggesting
//! replacements for unknown options, and turning errors into exit codes.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::process::ExitCode;

use clap::error::ErrorKind::{InvalidSubcommand, UnknownArgument};
use clap::error::{ContextKind, ContextValue};
use clap::{CommandFactory, FromArgMatches};
use lbsim_report::exit_codes::{EXIT_BAD_INPUT, EXIT_CODES, EXIT_INTERNAL, EXIT_TEMPORARY};
use lbsim_report::format::concepts::advise_on_option;
use lbsim_report::format::{break_line, max_width, set_terminal_width};
use lbsim_runner::study::find_key;
use serde::Deserialize;
use sim_core::UserError;
use sim_core::config::CustomPolicy;
use sim_core::engine::prelude::CustomExtension;
use sim_core::settings::suggest::did_you_mean_one_of;

use crate::commands::{Command, HELP, dispatch};
use crate::error::CliError;
use crate::options::intended::{find_intended_keys, find_intended_option};
use crate::python;
use crate::terminal::{print_status, report_error};

/// What clap prints before a tip.
const TIP_LABEL: &str = "  tip: ";

/// Parses the command line of this process, runs the command, and returns the exit code.
///
/// # Panics
/// If two of the custom `policies` have the same name.
pub fn run(policies: &[CustomPolicy], extensions: Vec<CustomExtension>) -> ExitCode {
    for (i, CustomPolicy { name, .. }) in policies.iter().enumerate() {
        let is_new = policies[..i].iter().all(|earlier| earlier.name != *name);
        assert!(is_new, "two policies have the name `{name}`");
    }
    let fail = |error: CliError| {
        record_error(&error);
        print_json_error(&error.json);
        report_error(error)
    };
    let execute = || {
        set_terminal_width(crate::terminal::width());
        if let Err(error) = crate::names::check(&extensions) {
            return fail(error.into());
        }
        CustomExtension::register(extensions);
        let arguments = match parse_arguments() {
            Ok(arguments) => arguments,
            Err(usage) => {
                return match explain_to_python(&usage) {
                    Some(error) => fail(error.into()),
                    None => print_usage(&with_option_tip(usage)),
                };
            }
        };
        dispatch(arguments, policies).unwrap_or_else(fail)
    };
    // After a panic, only the exit code is left to set: the panic hook has printed the message.
    catch_unwind(AssertUnwindSafe(execute)).unwrap_or(ExitCode::from(EXIT_INTERNAL))
}

fn parse_arguments() -> Result<Command, clap::Error> {
    let mut command = command().term_width(max_width());
    let matches = command.try_get_matches_from_mut(std::env::args_os())?;
    Command::from_arg_matches(&matches).map_err(|usage| usage.format(&mut command))
}

/// The environment variable that names a file to which a failing command writes its error.
///
/// lbsim's Python package runs this program and sets the variable. It needs the error alone, while
/// standard error also carries notes and progress.
///
/// The file contains a JSON object with two fields: `text` is the printed message, and `json` is
/// the error as `--json` prints it.
const ERROR_FILE_VARIABLE: &str = "LBSIM_ERROR_FILE";

/// Writes `error` to the file in which the Python package expects it. Does nothing unless
/// `LBSIM_ERROR_FILE` is set.
fn record_error(error: &CliError) {
    if let Some(file) = std::env::var_os(ERROR_FILE_VARIABLE) {
        let text = lbsim_report::styled::style::plain(&error.text);
        let recorded = serde_json::json!({ "text": text, "json": error.json });
        // If the write fails, the Python package reads the error from standard error instead.
        let _ = std::fs::write(file, recorded.to_string());
    }
}

/// Words the error `usage` for a user of the Python package, who has passed a keyword argument rather
/// than an option. Returns `None` if Python is not the caller, or if `usage` is not about an unknown option.
fn explain_to_python(usage: &clap::Error) -> Option<UserError> {
    if std::env::var_os(ERROR_FILE_VARIABLE).is_none() || usage.kind() != UnknownArgument {
        return None;
    }
    let Some(ContextValue::String(option)) = usage.get(ContextKind::InvalidArg) else {
        return None;
    };

    let texts = HelpTexts::load();
    let similar_option = match usage.get(ContextKind::SuggestedArg) {
        Some(ContextValue::String(similar)) if find_intended_keys(option).is_empty() => {
            Some(similar.as_str())
        }
        _ => None,
    };
    let intended_option = texts
        .find_synonym(option)
        .or_else(|| find_intended_option(option))
        .or(similar_option);
    let command = std::env::args_os().nth(1).unwrap_or_default();
    Some(python::explain_unknown_argument(
        &command.to_string_lossy(),
        option,
        intended_option,
    ))
}

/// Prints an error as JSON to standard output if the command line contains `--json`. Looks for that
/// flag in the unparsed arguments, because parsing them may have failed.
fn print_json_error(document: &serde_json::Value) {
    if std::env::args_os().any(|argument| argument == "--json") {
        // The error also goes to standard error, so a failure to write it here is not reported.
        let _ = crate::terminal::write(&format!("{document}\n"));
    }
}

/// The content of `help.toml`.
#[derive(Deserialize)]
struct HelpTexts {
    /// Example command lines, by the name of the command.
    examples: BTreeMap<String, String>,
    /// The options that `-h` shows for each command, separated by spaces. A command that is not
    /// listed here shows all its options.
    short: BTreeMap<String, String>,
    /// Maps commands and options that do not exist to advice for users who try them. One map key
    /// can hold several names, separated by spaces, as in `--csv --output --format`.
    tips: BTreeMap<String, String>,
    /// Maps a real option to the names that users may try instead, separated by spaces. For
    /// example, `--set` maps to `--by --vary`.
    synonyms: BTreeMap<String, String>,
}

impl HelpTexts {
    fn load() -> Self {
        toml::from_str(HELP).expect("help.toml is valid")
    }

    /// Returns the real option that a user probably means by `name`, such as `--set` for `--vary`.
    fn find_synonym(&self, name: &str) -> Option<&str> {
        let mut synonyms = self.synonyms.iter();
        let (option, _) =
            synonyms.find(|(_, names)| names.split(' ').any(|alias| alias == name))?;
        Some(option)
    }

    /// Returns advice for a user who typed the unknown command or option `name`, or `None` if
    /// `help.toml` does not list that name.
    fn tip(&self, name: &str) -> Option<String> {
        let mut tips = self.tips.iter();
        match tips.find(|(names, _)| names.split(' ').any(|alias| alias == name)) {
            Some((_, tip)) => Some(tip.clone()),
            None => Some(format!("the option is {}", self.find_synonym(name)?)),
        }
    }
}

/// Builds the command-line parser of `lbsim`, with a short help for `-h` and a complete one for `--help`.
pub fn command() -> clap::Command {
    let texts = HelpTexts::load();
    let command = Command::command().mut_subcommands(|subcommand| with_help(subcommand, &texts));
    let examples = section(&command, "Examples", &texts.examples[command.get_name()]);
    let exit_codes = EXIT_CODES.map(|(code, meaning)| format!("{code:<5}{meaning}"));
    let exit_codes = section(&command, "Exit codes", &exit_codes.join("\n"));
    with_help(command, &texts).after_long_help(format!("{examples}\n{exit_codes}"))
}

/// Formats a heading and the indented lines below it.
fn section(command: &clap::Command, title: &str, lines: &str) -> String {
    let style = command.get_styles().get_header();
    let indent = |line| format!("  {line}").trim_end().to_owned() + "\n";
    let lines: String = lines.lines().map(indent).collect();
    format!("{style}{title}:{style:#}\n{lines}")
}

/// Adds the examples to the help of a command. If `help.toml` lists the command's main options,
/// `-h` shows only those options, with one sentence each, and only the first example.
fn with_help(command: clap::Command, texts: &HelpTexts) -> clap::Command {
    let examples = &texts.examples[command.get_name()];
    let long = section(&command, "Examples", examples);
    let Some(main_options) = texts.short.get(command.get_name()) else {
        return command.after_help(long);
    };

    let first_example = examples.split("\n\n").next().unwrap_or_default();
    let short = section(&command, "Examples", first_example);
    command
        .mut_args(|option| with_short_help(option, main_options))
        .after_help(short)
        .after_long_help(long)
}

/// Makes `-h` show only the first sentence of an option's help, and only if the option is among
/// `main_options`, which are separated by spaces.
fn with_short_help(option: clap::Arg, main_options: &str) -> clap::Arg {
    let help = option
        .get_help()
        .expect("every option has a doc comment")
        .to_string();
    let first_sentence = help.split(". ").next().unwrap_or_default().to_owned();
    let is_hidden = option
        .get_long()
        .is_some_and(|name| !main_options.split_whitespace().any(|main| main == name));

    option
        .help(first_sentence)
        .long_help(help)
        .hide_short_help(is_hidden)
}

/// If the error `usage` is about an unknown option or command, adds a tip on what to use instead.
/// Clap's own tip would be to pass the unknown option as a file name.
fn with_option_tip(mut usage: clap::Error) -> clap::Error {
    let Some(ContextValue::String(option)) = usage
        .get(ContextKind::InvalidArg)
        .or(usage.get(ContextKind::InvalidSubcommand))
    else {
        return usage;
    };

    let known_tip = match HelpTexts::load().tip(option) {
        None if usage.kind() == UnknownArgument => advise_on_unknown_option(option),
        tip => tip,
    };
    let is_typo = usage.get(ContextKind::SuggestedArg).is_some();
    let tip = match (usage.kind(), known_tip) {
        (UnknownArgument | InvalidSubcommand, Some(tip)) => tip,
        (UnknownArgument, None) if option.starts_with("--") && !is_typo => {
            "a setting without an option is `--set KEY=VALUE`; `lbsim list keys WORD` finds its key"
                .to_owned()
        }
        _ => {
            usage.remove(ContextKind::Suggested);
            return usage;
        }
    };

    usage.remove(ContextKind::SuggestedArg);
    usage.remove(ContextKind::SuggestedSubcommand);
    usage.remove(ContextKind::Usage);
    usage.insert(
        ContextKind::Suggested,
        ContextValue::StyledStrs(vec![wrap_tip(&tip).into()]),
    );
    usage
}

/// Returns what to write instead of the unknown `option`, if it belongs to other commands or names a scenario key.
fn advise_on_unknown_option(option: &str) -> Option<String> {
    option.strip_prefix("--")?;
    let commands = find_commands_with(option);
    if !commands.is_empty() {
        return Some(format!("{option} is an option of: {}", commands.join(", ")));
    }
    if let Some(intended) = find_intended_option(option) {
        return Some(format!("the option is {intended}"));
    }

    if let Some(advice) = advise_on_option(option) {
        return Some(advice);
    }

    let keys = find_intended_keys(option);
    let overrides: Vec<String> = keys
        .iter()
        .map(|key| format!("--set {key}=VALUE"))
        .collect();
    let hint = did_you_mean_one_of(&overrides)?;
    // The key can mean something other than the option, as the one-way latency does for `--rtt`.
    match (&keys[..], find_key(&keys[0])) {
        ([_], Some(key)) => Some(format!(
            "{hint} {}",
            key.meaning.split_inclusive(". ").next()?.trim_end()
        )),
        _ => Some(hint),
    }
}

/// Wraps a tip so that it fits to the right of clap's label.
fn wrap_tip(tip: &str) -> String {
    let indent = " ".repeat(TIP_LABEL.len());
    break_line(tip, max_width() - indent.len()).join(&format!("\n{indent}"))
}

/// Returns the names of the commands whose help shows `option`, such as `--out`.
fn find_commands_with(option: &str) -> Vec<String> {
    let Some(long_name) = option.strip_prefix("--") else {
        return Vec::new();
    };

    let mut names = Vec::new();
    for command in Command::command().get_subcommands() {
        let has_option = command
            .get_arguments()
            .any(|argument| !argument.is_hide_set() && argument.get_long() == Some(long_name));
        if has_option {
            names.push(command.get_name().to_owned());
        }
    }
    names
}

/// Prints the requested help or the usage error, and returns the exit code.
fn print_usage(usage: &clap::Error) -> ExitCode {
    if usage.use_stderr() {
        print_json_error(&lbsim_report::json::errors::single(
            &usage.to_string().into(),
        ));
        print_status(usage.render().ansi().to_string().trim_end());
        return ExitCode::from(EXIT_BAD_INPUT);
    }
    match usage.print() {
        Err(error) if error.kind() != ErrorKind::BrokenPipe => report_error(CliError::new(
            EXIT_TEMPORARY,
            format!("cannot write to standard output: {error}"),
        )),
        _ => ExitCode::SUCCESS,
    }
}
