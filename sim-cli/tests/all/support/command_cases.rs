//! Runs the cases in the `tests/commands.toml` of a package, and compares their output with one
//! snapshot per command.

use std::collections::BTreeMap;
use std::fmt::Write;

use regex::Regex;
use serde::Deserialize;

use crate::support::sandbox::{SMALL, SWEEP, Sandbox};

/// The maximum width of the output, in columns.
const MAX_WIDTH: usize = 100;
/// Matches a line that quotes a file or a command and therefore must not be wrapped: a line of a
/// diff, an excerpt in an error message, or a command line to copy.
const VERBATIM_LINE: &str = r"^ *([-+]|[0-9]* \||lbsim[ -])";

/// The content of `commands.toml`, which documents the fields.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Cases {
    files: BTreeMap<String, String>,
    command: Vec<Case>,
}

#[derive(Deserialize, Default)]
#[serde(default, deny_unknown_fields)]
struct Case {
    run: String,
    group: Option<String>,
    code: i32,
    setup: Option<String>,
    hide: Option<String>,
    grep: Option<String>,
    wide: bool,
}

impl Case {
    /// Returns the name of the case's snapshot: its `group`, its subcommand, or `help` if it only
    /// prints help.
    fn group(&self) -> &str {
        if let Some(group) = &self.group {
            return group;
        }
        let mut words = self.run.split_whitespace();
        let is_help = words.clone().any(|word| word == "--help" || word == "-h");
        words.next().filter(|_| !is_help).unwrap_or("help")
    }

    /// Runs the case and appends its output to `transcript`. Returns the problems that a snapshot
    /// must not accept: a wrong exit code, and lines that are too wide.
    fn record(&self, sandbox: &Sandbox, transcript: &mut String) -> Vec<String> {
        if let Some(setup) = &self.setup {
            sandbox.stdout(setup);
        }
        let (code, mut stdout, stderr) = sandbox.lbsim(&self.run);
        let verbatim = regex(VERBATIM_LINE);
        let lines = stdout.lines().filter(|_| !self.wide).chain(stderr.lines());
        let mut problems: Vec<String> = lines
            .filter(|line| line.chars().count() > MAX_WIDTH && !verbatim.is_match(line))
            .map(|line| format!("wider than {MAX_WIDTH} columns: {line}"))
            .collect();
        if code != self.code {
            problems.push(format!("exit code {code}, not {}: {}", self.code, self.run));
        }
        if let Some(pattern) = self.grep.as_deref().map(regex) {
            let lines = stdout.split_inclusive('\n');
            stdout = lines.filter(|line| pattern.is_match(line)).collect();
        }
        let mut output = stdout;
        if !stderr.is_empty() {
            output = format!("{output}[stderr]\n{stderr}");
        }
        if let Some(pattern) = self.hide.as_deref().map(regex) {
            output = pattern.replace_all(&output, "[varies]").into_owned();
        }
        writeln!(transcript, "$ lbsim {}\n{output}[exit {code}]\n", self.run).expect("a string");
        problems
    }
}

fn regex(pattern: &str) -> Regex {
    Regex::new(pattern).expect("a regular expression")
}

fn cases() -> Cases {
    let text = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/commands.toml"));
    toml::from_str(&text.expect("a file")).expect("commands.toml is valid")
}

/// Asserts that every case belongs to one of `groups`.
pub fn assert_grouped(groups: &[&str]) {
    for case in cases().command {
        assert!(groups.contains(&case.group()), "{}", case.run);
    }
}

/// Runs the cases of a group. Returns their output, and the problems that a snapshot must not accept.
pub fn record(group: &str) -> (String, Vec<String>) {
    let Cases { files, command } = cases();
    let sandbox = Sandbox::new(SWEEP);
    sandbox.write("small.toml", SMALL);
    for (name, text) in &files {
        sandbox.write(name, text);
    }
    let mut transcript = String::new();
    let selected = command.iter().filter(|case| case.group() == group);
    let problems: Vec<String> = selected
        .flat_map(|case| case.record(&sandbox, &mut transcript))
        .collect();
    (transcript, problems)
}

/// Declares one test per group, so that they run in parallel and can be selected by name.
macro_rules! groups {
    ($($(#[$attribute:meta])* $name:ident),*) => {
        $(
            #[test]
            $(#[$attribute])*
            fn $name() {
                let (transcript, problems) = $crate::support::command_cases::record(stringify!($name));
                insta::assert_snapshot!(stringify!($name), transcript);
                assert!(problems.is_empty(), "{}", problems.join("\n"));
            }
        )*

        #[test]
        fn every_case_belongs_to_a_test() {
            $crate::support::command_cases::assert_grouped(&[$(stringify!($name)),*]);
        }
    };
}
pub(crate) use groups;
