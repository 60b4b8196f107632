//! Limits which files the scenarios of the page can read.
//!
//! A scenario can come from a link that anyone may have written. Such a scenario may therefore read
//! a file only if a trusted scenario names that file too. The trusted scenarios are the file passed
//! to `lbsim ui` and the bundled examples.

use std::path::{Path, PathBuf};

use lbsim_runner::study::Document;
use lbsim_runner::util::files::{self, SCENARIOS};

/// The keys whose value can be the name of a file.
const FILE_KEYS: [&str; 2] = ["file", "trace"];

/// Returns the path of the file `name`, or an error if the page may not read that file. `allowed`
/// lists the files that the scenario at `opened` names. The files of the examples are allowed too,
/// and always come from the copy in the binary.
///
/// `name` must equal a trusted name exactly. The decision does not look at the disk, so `..`, an
/// absolute path or a symbolic link cannot reach another file, or reveal that it exists.
pub(super) fn locate(name: &str, opened: &Path, allowed: &[String]) -> Result<PathBuf, String> {
    let has_name = |files: &[String]| files.iter().any(|file| file == name);
    if has_name(allowed) {
        return Ok(opened.with_file_name(name));
    }
    let mut examples = files::examples(SCENARIOS);
    let example = examples.find(|example| has_name(&referenced_files(example.text)));
    match example.and_then(|example| files::example_path(SCENARIOS, example.name)) {
        Some(path) => Ok(path.with_file_name(name)),
        None => Err(format!(
            "cannot read `{name}`: the page can only read files that are named in the scenario \
             passed to `lbsim ui`"
        )),
    }
}

/// Returns the files that a scenario names, even if it has errors that the user will repair in the page.
pub(super) fn referenced_files(toml: &str) -> Vec<String> {
    let parsed = Document::parse(toml, &[]).map_or_default(|document| document.list_files());
    let mut names: Vec<String> = parsed.into_iter().map(|(_, name)| name).collect();

    // A parser can drop the very line that has the error, or the whole table after it.
    for line in toml.lines() {
        let code = line.split_once('#').map_or(line, |(code, _)| code);
        for (position, _) in code.match_indices('=') {
            let before = code[..position].trim_end();
            let key = before.rsplit([' ', '\t', '.', ',', '{']).next();
            if key.is_some_and(|key| FILE_KEYS.contains(&key)) {
                names.extend(read_file_name(&code[position + 1..]).map(str::to_owned));
            }
        }
    }
    names
}

/// Returns the string with which `value` starts. Either of its quotes may be missing.
fn read_file_name(value: &str) -> Option<&str> {
    const QUOTES: [char; 2] = ['"', '\''];

    let value = value.trim_start().trim_start_matches(QUOTES);
    let end = value
        .find(['"', '\'', ',', '{', '}'])
        .unwrap_or(value.len());
    Some(value[..end].trim_end()).filter(|name| !name.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_page_may_read_the_trace_of_the_opened_file_in_either_form() {
        let opened = Path::new("logs/fleet.toml");
        for key in ["trace", "trace.file"] {
            let toml = format!("name = 'other.log'\nworkload.arrivals.{key} = 'mine.log'");
            let allowed = referenced_files(&toml);
            assert_eq!(
                locate("mine.log", opened, &allowed),
                Ok("logs/mine.log".into()),
                "{key}"
            );
            assert!(locate("other.log", opened, &allowed).is_err(), "{key}");
        }
    }

    #[test]
    fn a_file_with_an_error_names_its_trace_and_no_other_file() {
        for line in [
            "workload.arrivals.trace = 'my app.log'\nduration = 5s",
            "[workload\narrivals.trace.file = 'my app.log'",
            "workload.arrivals.trace = { file = 'my app.log', loop = true",
            "workload.arrivals.trace = { file = 'my app.log, format = 'x' }",
            "workload.arrivals.trace = my app.log",
            "workload.arivals.trace = 'my app.log'",
        ] {
            let toml = format!("profile = 'a.log' # file = 'b.log'\n{line}");
            assert_eq!(referenced_files(&toml), ["my app.log"], "{line}");
        }
    }
}
