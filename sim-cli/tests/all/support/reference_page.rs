//! Generates parts of reference pages, and fails if a page is out of date.
//!
//! Each page starts with an introduction, and only the text below [`MARKER`] is generated.
//! `cargo xtask bless` runs the tests with `LBSIM_UPDATE` set, which rewrites the files.

use std::fs;

use lbsim_cli::list::Key;
use sim_core::settings::prelude::Shape;
use sim_core::util::format::unique;

use crate::support::markdown::{code, code_block, heading, link_to_heading, paragraph, table};
use crate::support::repository::ROOT;
use crate::support::scope::is_update;

const MARKER: &str =
    "<!-- `cargo xtask bless` generates the rest of this page. Do not edit it. -->\n";

/// Asserts that a file of the repository has the `expected` content, or writes it if `LBSIM_UPDATE` is set.
pub fn assert_file(name: &str, expected: &str) {
    let path = format!("{ROOT}/{name}");
    if fs::read_to_string(&path).is_ok_and(|actual| actual == expected) {
        return;
    }

    assert!(
        is_update(),
        "{name} is out of date. Run `cargo xtask bless` to update it."
    );
    fs::write(path, expected).expect("the file is writable");
}

/// Asserts that a page ends with the `generated` text.
pub fn assert_page(name: &str, generated: &str) {
    let page = fs::read_to_string(format!("{ROOT}/{name}")).expect("the page exists");
    let (introduction, _) = page.split_once(MARKER).expect("the page has the marker");
    assert_file(name, &format!("{introduction}{MARKER}{generated}"));
}

/// Formats the commands, the exit codes and the complete help of a program. An option that several
/// commands share is printed once, after the commands.
pub fn command_help(program: clap::Command) -> String {
    let mut program = program.term_width(100);
    program.build();
    let has_files = program.get_positionals().next().is_some();
    let subcommands = program
        .get_subcommands()
        .filter(|command| command.get_name() != "help");
    let commands: Vec<_> = has_files
        .then_some(&program)
        .into_iter()
        .chain(subcommands)
        .collect();
    let summaries = commands.iter().map(|command| {
        let about = command.get_about().map(ToString::to_string);
        [link_to_heading(&title(command)), about.unwrap_or_default()]
    });
    let mut page = heading(2, "Commands") + &table(["Command", "Purpose"], summaries);
    page += &heading(2, "Exit codes");
    let codes = lbsim_report::exit_codes::EXIT_CODES.into_iter();
    let codes = codes.map(|(code, meaning)| [code.to_string(), meaning.to_owned()]);
    page += &table(["Code", "Meaning"], codes);

    let mut shared_sections = Vec::new();
    for command in &commands {
        let own_help = render_help(command, |option| find_owners(option, &commands).len() < 2);
        page += &heading(2, &code(&title(command)));
        page += &code_block("text", &own_help);

        let mut groups = unique(
            command
                .get_arguments()
                .map(|option| find_owners(option, &commands)),
        );
        groups.retain(|owners| owners.len() > 1);
        let mut links = Vec::new();
        for owners in groups {
            let (last, others) = owners.split_last().expect("several commands");
            let names = format!("{} and {last}", others.join(", "));
            let anchor = names.replace([',', '`'], "").replace(' ', "-");
            links.push(format!("the [options of {names}](#options-of-{anchor})"));

            let options_only = (*command).clone().help_template("{options}");
            let help = render_help(&options_only, |option| {
                find_owners(option, &commands) == owners
            });
            if owners[0] == code(command.get_name()) {
                shared_sections
                    .push(heading(2, &format!("Options of {names}")) + &code_block("text", &help));
            }
        }
        if !links.is_empty() {
            page += &paragraph(&format!(
                "This command also takes {}.",
                links.join(", and ")
            ));
        }
    }
    page + &shared_sections.concat()
}

/// Returns the words that start a command, such as `lbsim run`.
fn title(command: &clap::Command) -> String {
    command
        .get_bin_name()
        .unwrap_or(command.get_name())
        .to_owned()
}

/// Returns the names, as inline code, of the `commands` that have `option` with the same help.
/// Returns no names for `--help` and for positional or hidden arguments, which are never shared.
fn find_owners(option: &clap::Arg, commands: &[&clap::Command]) -> Vec<String> {
    if option.is_hide_set() || matches!(option.get_long(), None | Some("help")) {
        return Vec::new();
    }

    let is_same = |other: &clap::Arg| {
        !other.is_hide_set()
            && other.get_long() == option.get_long()
            && other.get_help() == option.get_help()
            && other.get_long_help() == option.get_long_help()
    };
    commands
        .iter()
        .filter(|command| command.get_arguments().any(is_same))
        .map(|command| code(command.get_name()))
        .collect()
}

/// Renders the `--help` of a command with only the arguments for which `is_shown` holds.
fn render_help(command: &clap::Command, is_shown: impl Fn(&clap::Arg) -> bool) -> String {
    let hide_others = |option: clap::Arg| {
        if is_shown(&option) {
            option
        } else {
            option.hide(true)
        }
    };
    command
        .clone()
        .mut_args(hide_others)
        .render_long_help()
        .to_string()
}

/// Formats keys as a table.
pub fn key_table<'a>(keys: impl Iterator<Item = &'a Key>) -> String {
    let row = |key: &Key| {
        let values = match key.shape {
            Shape::Table => "a table".to_owned(),
            Shape::Tables => "a list of tables".to_owned(),
            _ => key.values(),
        };
        [
            code(key.path),
            default(key),
            values,
            key.description.to_owned(),
        ]
    };
    table(["Key", "Default", "Values", "Meaning"], keys.map(row))
}

/// Returns the default of a key, or says that it is required.
pub fn default(key: &Key) -> String {
    let default = if key.required {
        Some("required")
    } else {
        key.default
    };
    default.unwrap_or_default().to_owned()
}
