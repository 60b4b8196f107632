//! Parses the command line and dispatches to the commands, each of which has its own module.

mod check;
mod completions;
mod drill;
mod experiment;
mod flags;
mod fleet;
mod import;
mod list;
mod new;
mod run;
mod scenario_config;
mod sweep;
mod ui;
mod verify;

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::io::ErrorKind;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::process::ExitCode;

use clap::error::ErrorKind::{InvalidSubcommand, UnknownArgument};
use clap::error::{ContextKind, ContextValue};
use clap::{CommandFactory, FromArgMatches, Parser};
use lbsim_render::error::{CliError, EXIT_BAD_INPUT, EXIT_CODES, EXIT_INTERNAL, EXIT_TEMPORARY};
use lbsim_render::format::{max_width, set_terminal_width, wrap_after};
use serde::Deserialize;
use sim_core::config::CustomPolicy;

use crate::terminal::{print_status, report_error};

/// A simulator of distributed load balancers: compare policies, sweep parameters, test failures
#[derive(Parser)]
#[command(name = "lbsim", version, max_term_width = 100)]
enum Command {
    /// Simulate a grid of settings, and write CSV and a figure
    Sweep(sweep::SweepArgs),
    /// Simulate one scenario and compare its policies
    Run(run::RunArgs),
    /// Explore a scenario in the browser: change the load, crash a server
    Ui(ui::UiArgs),
    /// Simulate failure tests and recommend a configuration change
    Drill(drill::DrillArgs),
    /// Repeat a failure test on a local copy of your proxy, with emulated servers
    Verify(verify::VerifyArgs),
    /// Create a scenario file from options or from an example
    New(new::NewArgs),
    /// Create a scenario file from proxy configurations, access logs or metrics
    Import(import::ImportArgs),
    /// Check a scenario or sweep file without running it
    Check(check::CheckArgs),
    /// List the examples, failure tests, scenario keys, policies, faults or metrics
    List(list::ListArgs),
    /// Print a shell completion script
    Completions(completions::CompletionsArgs),
}

/// Runs the command that the process arguments name, and returns its exit code. Scenarios may name
/// the policies in `custom`.
pub fn run(custom: &[CustomPolicy]) -> ExitCode {
    // The panic hook has already printed the message.
    catch_unwind(AssertUnwindSafe(|| dispatch(custom))).unwrap_or(ExitCode::from(EXIT_INTERNAL))
}

fn dispatch(custom: &[CustomPolicy]) -> ExitCode {
    set_terminal_width(crate::terminal::width());
    let matches = command().term_width(max_width()).try_get_matches();
    let args = matches.and_then(|matches| {
        Command::from_arg_matches(&matches).map_err(|usage| usage.format(&mut command()))
    });
    let args = match args {
        Ok(args) => args,
        Err(usage) => return print_usage(&with_option_tip(usage)),
    };
    let result = match args {
        Command::New(args) => new::new(&args, custom),
        Command::Import(args) => import::import(&args, custom),
        Command::Run(args) => run::run(&args, custom),
        Command::Drill(mut args) => {
            args.custom_policies = custom.to_vec();
            drill::drill(&args)
        }
        Command::Verify(args) => verify::verify(&args, custom),
        Command::Ui(args) => ui::ui(&args, custom),
        Command::Sweep(args) => sweep::sweep(&args, custom),
        Command::Check(args) => check::check(&args, custom),
        Command::List(args) => list::list(&args, custom),
        Command::Completions(args) => completions::completions(&args),
    };

    result.unwrap_or_else(|error| {
        record_error(&error);
        print_json_error(&error.json);
        report_error(error)
    })
}

/// The environment variable that names a file for the error that ends a command. The Python module
/// sets it, because standard error also carries notes and progress.
///
/// The file gets a JSON object with the printed `text`, and with the output of `--json` as `json`.
const ERROR_FILE_VARIABLE: &str = "LBSIM_ERROR_FILE";

/// Passes `error` to the Python module, if it started this process.
fn record_error(error: &CliError) {
    if let Some(file) = std::env::var_os(ERROR_FILE_VARIABLE) {
        let text = lbsim_render::format::style::plain(&error.text);
        let recorded = serde_json::json!({ "text": text, "json": error.json });
        // If this fails, the caller falls back to standard error.
        let _ = std::fs::write(file, recorded.to_string());
    }
}

/// Prints an error document to standard output if the command line has `--json`. This looks at the
/// raw arguments, because it must also work if they cannot be parsed.
fn print_json_error(document: &serde_json::Value) {
    if std::env::args_os().any(|argument| argument == "--json") {
        // The error also goes to standard error, so a failure to write it here is not reported.
        let _ = crate::terminal::write(&format!("{document}\n"));
    }
}

/// The content of `help.toml`.
#[derive(Deserialize)]
struct HelpTexts {
    groups: Vec<CommandGroup>,
    /// Example command lines, by the name of the command.
    examples: BTreeMap<String, String>,
    /// The options that `-h` shows, by the name of the command. Other commands show all.
    short: BTreeMap<String, String>,
    /// What to use in place of a command or an option that does not exist, by its names.
    tips: BTreeMap<String, String>,
}

/// Commands that `lbsim --help` lists under one heading.
#[derive(Deserialize)]
struct CommandGroup {
    title: String,
    commands: Vec<String>,
}

fn help_texts() -> HelpTexts {
    toml::from_str(include_str!("help.toml")).expect("help.toml is valid")
}

/// Builds the command-line parser, with a short help for `-h` and a complete one for `--help`.
pub fn command() -> clap::Command {
    let texts = help_texts();
    let command = Command::command().mut_subcommands(|it| with_help(it, &texts));
    let examples = section(&command, "Examples", &texts.examples[command.get_name()]);
    let exit_codes = EXIT_CODES.map(|(code, meaning)| format!("{code:<5}{meaning}"));
    let exit_codes = section(&command, "Exit codes", &exit_codes.join("\n"));
    let command = command
        .after_long_help(format!("{examples}\n{exit_codes}"))
        .after_help(examples);
    let template = grouped_help_template(&command, &texts.groups);
    command.help_template(template)
}

/// Builds a help template that lists the commands in groups, which clap cannot do by itself.
fn grouped_help_template(command: &clap::Command, groups: &[CommandGroup]) -> String {
    let styles = command.get_styles();
    let (header, literal) = (styles.get_header(), styles.get_literal());
    let mut template = "{about-with-newline}\n{usage-heading} {usage}\n".to_owned();
    for CommandGroup { title, commands } in groups {
        let _ = writeln!(template, "\n{header}{title}:{header:#}");
        for name in commands {
            let about = command
                .find_subcommand(name)
                .and_then(clap::Command::get_about);
            let about = about.expect("help.toml lists only documented commands");
            template += &wrap_after(
                &format!("  {literal}{name:<13}{literal:#}"),
                &about.to_string(),
            );
        }
    }
    format!(
        "{template}\nRun `lbsim COMMAND -h` for the main options, and `--help` for all.\n\n\
         {header}Options:{header:#}\n{{options}}{{after-help}}"
    )
}

/// Formats a heading and the indented lines below it.
fn section(command: &clap::Command, title: &str, lines: &str) -> String {
    let style = command.get_styles().get_header();
    let indent = |line| format!("  {line}").trim_end().to_owned() + "\n";
    let lines: String = lines.lines().map(indent).collect();
    format!("{style}{title}:{style:#}\n{lines}")
}

/// Adds the examples to the help of a command, and shortens its `-h` to the first example and the
/// first sentence of each main option.
fn with_help(command: clap::Command, texts: &HelpTexts) -> clap::Command {
    let examples = &texts.examples[command.get_name()];
    let first_example = examples.split("\n\n").next().unwrap_or_default();
    let [short, long] = [first_example, examples].map(|it| section(&command, "Examples", it));
    let Some(main_options) = texts.short.get(command.get_name()) else {
        return command.after_help(long);
    };
    let shorten = |option: clap::Arg| {
        let help = option.get_help().map(ToString::to_string);
        let help = help.expect("every option has a doc comment");
        let first_sentence = help.split(". ").next().unwrap_or_default().to_owned();
        let is_main = |name| main_options.split_whitespace().any(|main| main == name);
        let is_hidden = option.get_long().is_some_and(|name| !is_main(name));
        (option.help(first_sentence).long_help(help)).hide_short_help(is_hidden)
    };
    let command = command.mut_args(shorten);
    command.after_help(short).after_long_help(long)
}

/// If `usage` rejects an unknown option or command, says what to use. Clap would otherwise advise
/// passing the option as a file name.
fn with_option_tip(mut usage: clap::Error) -> clap::Error {
    let Some(ContextValue::String(option)) = usage
        .get(ContextKind::InvalidArg)
        .or(usage.get(ContextKind::InvalidSubcommand))
    else {
        return usage;
    };
    let has_option = |command: &&clap::Command| {
        let visible = command.get_arguments().filter(|it| !it.is_hide_set());
        let mut names = visible.filter_map(clap::Arg::get_long);
        names.any(|name| option.strip_prefix("--") == Some(name))
    };
    let lbsim = Command::command();
    let commands = lbsim.get_subcommands().filter(has_option);
    let names: Vec<&str> = commands.map(clap::Command::get_name).collect();
    let known = help_texts()
        .tips
        .into_iter()
        .find(|(names, _)| names.split(' ').any(|name| name == option));
    let tip = match (usage.kind(), known) {
        (UnknownArgument, _) if !names.is_empty() => {
            format!("{option} is an option of: {}", names.join(", "))
        }
        (UnknownArgument | InvalidSubcommand, Some((_, tip))) => tip,
        (UnknownArgument, None)
            if option.starts_with("--") && usage.get(ContextKind::SuggestedArg).is_none() =>
        {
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
        ContextValue::StyledStrs(vec![tip.into()]),
    );
    usage
}

/// Prints the requested help or the usage error, and returns the exit code.
fn print_usage(usage: &clap::Error) -> ExitCode {
    if usage.use_stderr() {
        print_json_error(&lbsim_render::json::errors::single(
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

#[cfg(test)]
mod tests {
    use lbsim_render::format::{MAX_WIDTH, style};

    use super::*;

    #[test]
    fn the_groups_list_every_command_in_order() {
        let texts: HelpTexts = toml::from_str(include_str!("help.toml")).expect("valid");
        let grouped = texts.groups.iter().flat_map(|group| &group.commands);
        let command = Command::command();
        assert!(
            command
                .get_subcommands()
                .map(clap::Command::get_name)
                .eq(grouped)
        );
    }

    /// Returns the example lines in the help of a command and of its subcommands.
    fn examples(command: &clap::Command) -> Vec<String> {
        let help = command
            .get_after_long_help()
            .or(command.get_after_help())
            .map(ToString::to_string)
            .unwrap_or_default();
        let is_wrapped = |line: &&str| style::width(line) > MAX_WIDTH;
        assert_eq!(help.lines().find(is_wrapped), None);
        let lines: Vec<String> = help
            .lines()
            .filter(|line| line.starts_with("  lbsim "))
            .map(str::to_owned)
            .collect();
        assert!(
            !lines.is_empty() || command.has_subcommands(),
            "{} has no example",
            command.get_name()
        );
        lines
            .into_iter()
            .chain(command.get_subcommands().flat_map(examples))
            .collect()
    }

    #[test]
    fn every_example_in_the_help_parses() {
        for example in examples(&command()) {
            let words = example
                .split(['#', '<', '>'])
                .next()
                .unwrap_or_default()
                .split_whitespace();
            // The argument parser checks that files exist, so use a sample in their place.
            let words = words.map(|word| match word.trim_matches('\'') {
                "fleet.toml" | "my-sweep.toml" | "out/quickstart" => "quickstart",
                word => word,
            });
            let parsed = Command::try_parse_from(words);
            assert!(parsed.is_ok(), "{example}: {:?}", parsed.err());
        }
    }

    #[test]
    fn the_short_help_fits_a_screen_and_names_only_real_options() {
        let texts: HelpTexts = toml::from_str(include_str!("help.toml")).expect("valid");
        let mut lbsim = command().term_width(MAX_WIDTH);
        lbsim.build();
        for command in lbsim.get_subcommands_mut() {
            let help = command.render_help().to_string();
            assert!(help.lines().count() <= 36, "{help}");
            let names = texts.short.get(command.get_name());
            for name in names.iter().flat_map(|names| names.split_whitespace()) {
                assert!(help.contains(&format!("--{name}")), "{name}: {help}");
            }
        }
    }

    /// `cargo xtask man` runs this test to write the man pages to `target/man`.
    #[test]
    fn man_pages_have_examples_and_exit_codes() {
        let temporary = tempfile::tempdir().expect("a folder");
        let directory =
            std::env::var_os("LBSIM_MAN").map_or(temporary.path().to_owned(), Into::into);
        std::fs::create_dir_all(&directory).expect("made");
        clap_mangen::generate_to(command(), &directory).expect("written");
        for page in ["lbsim.1", "lbsim-run.1", "lbsim-sweep.1"] {
            let text = std::fs::read_to_string(directory.join(page)).expect(page);
            assert!(
                text.contains("Examples:") && text.contains("Exit codes:") == (page == "lbsim.1"),
                "{page}: {text}"
            );
        }
    }
}
