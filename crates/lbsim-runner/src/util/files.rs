//! Reads files from disk, and from the copy of `data/` that is embedded in the binary.
//!
//! Paths that start with `lbsim:` refer to embedded files, and [`open`] accepts both embedded files
//! and files on disk. The relative paths in the examples, such as the path from a scenario to its
//! trace, therefore work as they do in the repository. A generated fleet such as `fleet-17` can be
//! opened like an example scenario, but [`examples`] does not list it.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, Read};
use std::path::{Component, Path, PathBuf};

use encoding_rs_io::DecodeReaderBytes;
use serde::Deserialize;
use sim_core::settings::{SourceLayer, parse_file};

/// The embedded files: the path below `data/`, and the content. `build.rs` generates the list.
const EMBEDDED_FILES: &[(&str, &[u8])] = include!(concat!(env!("OUT_DIR"), "/data.rs"));
/// The first component of the paths of embedded files.
const EMBEDDED_PREFIX: &str = "lbsim:";

/// The size limit of a text file that is read into memory. A scenario needs far less, but a user
/// may pass a huge log or an endless device by mistake.
const MAX_TEXT_BYTES: u64 = 1 << 24;

/// The directory in `data/` with the example scenarios.
pub const SCENARIOS: &str = "scenarios";
/// The directory in `data/` with the example sweeps.
pub const SWEEPS: &str = "sweeps";

/// An embedded scenario or sweep file.
#[derive(Clone, Copy, Debug)]
pub struct ExampleFile {
    /// The file name without `.toml`.
    pub name: &'static str,
    /// The content of the file.
    pub text: &'static str,
}

/// Returns the first paragraph of the comment at the top of a scenario or sweep file, on one line.
pub fn introduction(text: &str) -> String {
    let comment = text.lines().map_while(|line| line.strip_prefix('#'));
    let paragraph = comment.map(str::trim).take_while(|line| !line.is_empty());
    paragraph.collect::<Vec<_>>().join(" ")
}

/// Returns the first sentence of the comment at the top of a scenario or sweep file.
pub fn description(text: &str) -> String {
    let comment = introduction(text);
    let end = [". ", "? "]
        .iter()
        .filter_map(|end| comment.find(end))
        .min();
    end.map_or(comment.as_str(), |end| &comment[..=end])
        .to_owned()
}

/// Returns the examples in `directory`, which is [`SCENARIOS`] or [`SWEEPS`], sorted by path.
pub fn examples(directory: &str) -> impl Iterator<Item = ExampleFile> {
    EMBEDDED_FILES.iter().filter_map(move |(path, _)| {
        let name = path
            .strip_prefix(directory)?
            .strip_prefix('/')?
            .strip_suffix(".toml")?;
        Some(ExampleFile {
            name,
            text: embedded_text(path),
        })
    })
}

/// Returns each question in `data/examples.toml`, with the example scenarios that answer it.
pub fn examples_by_question() -> Vec<(String, Vec<ExampleFile>)> {
    #[derive(Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Question {
        text: String,
        examples: Vec<String>,
    }
    let file: BTreeMap<String, Vec<Question>> =
        toml::from_str(embedded_text("examples.toml")).expect("TOML");
    let named = |name: &String| {
        examples(SCENARIOS)
            .find(|example| example.name == name)
            .expect(name)
    };
    let questions = file.into_values().flatten();
    questions
        .map(|question| (question.text, question.examples.iter().map(named).collect()))
        .collect()
}

/// Returns the path that [`open`] accepts for the example `name`, or `None` if `directory` has no
/// such example.
pub fn example_path(directory: &str, name: &str) -> Option<PathBuf> {
    let exists = examples(directory).any(|example| example.name == name)
        || directory == SCENARIOS && lbsim_fleets::seed_of(name).is_some();
    let directory = Path::new(EMBEDDED_PREFIX).join(directory);
    exists.then(|| directory.join(format!("{name}.toml")))
}

/// Returns the content of an embedded text file, given its path below `data/`.
///
/// # Panics
/// If the file is not embedded or is not UTF-8.
pub fn embedded_text(path: &str) -> &'static str {
    let (_, bytes) = EMBEDDED_FILES
        .iter()
        .find(|(embedded_path, _)| *embedded_path == path)
        .expect("a file of data/");
    str::from_utf8(bytes).expect("a text")
}

/// Returns whether a path refers to an embedded file.
pub fn is_embedded(path: &Path) -> bool {
    path.starts_with(EMBEDDED_PREFIX)
}

/// Opens an embedded file or a file on disk.
///
/// # Errors
/// The file does not exist or cannot be opened.
pub fn open(path: &Path) -> io::Result<Box<dyn Read + Send + Sync>> {
    let Ok(relative) = path.strip_prefix(EMBEDDED_PREFIX) else {
        let file = File::open(path)?;
        // Decode UTF-16, which PowerShell writes. The WebAssembly build omits the decoder to stay
        // small.
        return Ok(if cfg!(target_family = "wasm") {
            Box::new(file)
        } else {
            Box::new(DecodeReaderBytes::new(file))
        });
    };
    // Resolve `..`, as in `scenarios/../traces/x.csv`.
    let mut resolved = PathBuf::new();
    for part in relative.components() {
        if part == Component::ParentDir {
            resolved.pop();
        } else {
            resolved.push(part);
        }
    }
    let name = resolved.file_stem().unwrap_or_default();
    if let Some(seed) = lbsim_fleets::seed_of(&name.to_string_lossy()) {
        return Ok(Box::new(io::Cursor::new(lbsim_fleets::generate(seed).text)));
    }
    let entry = EMBEDDED_FILES
        .iter()
        .find(|(embedded_path, _)| Path::new(embedded_path) == resolved);
    Ok(Box::new(entry.ok_or(io::ErrorKind::NotFound)?.1))
}

/// Reads an embedded file or a file on disk as text. Fails if [`open`] or [`read_text`] fails.
pub fn read(path: &Path) -> io::Result<String> {
    read_text(open(path)?)
}

/// Reads a scenario or sweep file, and removes the `[expect]` tables if the file is a bundled
/// example. Fails if [`read`] fails.
///
/// An example's `[expect]` tables hold assertions about its results, which serve as tests of lbsim.
/// They could fail once a user changes the seed or another setting.
pub fn read_scenario(path: &Path) -> io::Result<String> {
    let text = read(path)?;
    if !is_embedded(path) {
        return Ok(text);
    }

    let mut kept: Vec<&str> = Vec::new();
    let mut is_expectation = false;
    for line in text.lines() {
        if line.starts_with('[') {
            is_expectation = line.starts_with("[expect");
            // Also remove the comment lines directly above an `[expect]` table.
            while is_expectation && kept.last().is_some_and(|above| above.starts_with('#')) {
                kept.pop();
            }
        }
        if !is_expectation {
            kept.push(line);
        }
    }

    Ok(kept.join("\n").trim_end().to_owned() + "\n")
}

/// Parses a scenario or a sweep file without validating it. Returns an empty table if the text has a
/// syntax error.
///
/// Unlike `str::parse`, this function accepts a seed of 2^63 or more, which it returns as a string.
pub fn parse_table(text: &str) -> toml::Table {
    match parse_file(text, SourceLayer::File).map(|root| toml::Value::from(&root.value)) {
        Ok(toml::Value::Table(table)) => table,
        _ => toml::Table::new(),
    }
}

/// Returns whether `text` looks like a scenario or a sweep file, even if it has syntax errors.
///
/// Error messages quote lines of scenarios and sweeps. Any other file may contain secrets, so the
/// caller must reject such a file without quoting it, unless the user has passed it as `*.toml`.
pub fn is_scenario_or_sweep(text: &str) -> bool {
    // A file of another format may contain one typical key by chance, so require two. Also accept
    // an empty file, and a sweep file that sets only `base`.
    count_typical_keys(text) >= 2
        || text.trim().is_empty()
        || parse_table(text)
            .get("base")
            .is_some_and(toml::Value::is_str)
}

/// Counts the distinct top-level keys and tables in `text` that are typical of a scenario or a sweep.
/// Reads line by line, because `text` may not be valid TOML.
fn count_typical_keys(text: &str) -> usize {
    /// The top-level keys that mark a scenario or a sweep. `name` and `duration` are not listed,
    /// because many other formats use them too.
    const TYPICAL_KEYS: [&str; 7] = [
        "servers", "workload", "policy", "base", "axes", "zip", "set",
    ];

    let mut typical_keys = BTreeSet::new();
    let mut is_top_level = true;
    for line in text.lines() {
        let line = line.trim_start_matches([' ', '\t', '\u{feff}']);
        let is_header = line.starts_with('[');
        // After the first `[header]`, every `key = value` belongs to a table.
        is_top_level &= !is_header;

        let key = match line.split_once(['=', '.', ']']) {
            Some((key, _)) if is_header || is_top_level => key,
            None if is_header => line,
            _ => continue,
        };
        let key = key.trim_matches([' ', '\t', '[', '"', '\'']);
        if TYPICAL_KEYS.contains(&key) {
            typical_keys.insert(key);
        }
    }
    typical_keys.len()
}

/// Reads all of a small text, such as a scenario or a sweep file.
///
/// # Errors
/// Fails with `FileTooLarge` if the text exceeds 16 MiB, and with `InvalidData` if it is not UTF-8.
pub fn read_text(source: impl Read) -> io::Result<String> {
    let mut source = source.take(MAX_TEXT_BYTES + 1);
    let text = io::read_to_string(&mut source);
    if source.limit() == 0 {
        let problem = format!(
            "it is larger than the limit of {} MiB",
            MAX_TEXT_BYTES >> 20
        );
        return Err(io::Error::new(io::ErrorKind::FileTooLarge, problem));
    }
    text
}

/// Formats the message for a file that cannot be read.
pub fn read_error_message(path: &Path, error: &io::Error) -> String {
    format!("cannot read {}: {error}", path.display())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_scenario_is_recognized_despite_syntax_errors() {
        for text in [
            "policy = 'x\n[[servers",
            "",
            "  workload.idempotent 3\nservers = [",
            "\"base\"=\n[axes]",
            "base = 'herd'",
            "base = 'herd'\nseed = 9223372036854775808",
        ] {
            assert!(is_scenario_or_sweep(text), "{text}");
        }
        for text in [
            "backend app\n  server a 10.0.0.1",
            "policy: a.b",
            "servers {",
            "[servers.a]\n[servers.b]",
            "base.url=https://a",
            "name = 'db'\npassword = 'x'",
            "[ldap]\nbase = 'dc=shop'\npolicy = 'a'",
            "duration=37ms token=x",
        ] {
            assert!(!is_scenario_or_sweep(text), "{text}");
        }
    }

    #[test]
    fn an_example_loses_only_its_expectations() {
        for ExampleFile { name, text } in examples(SCENARIOS) {
            let mut expected: toml::Table = text.parse().expect(name);
            expected.remove("expect");
            let actual = read_scenario(&example_path(SCENARIOS, name).expect(name)).expect(name);
            assert_eq!(actual.parse(), Ok(expected), "{name}");
        }
    }

    #[test]
    fn the_size_of_a_text_is_limited() {
        assert!(read_text(io::repeat(b' ').take(MAX_TEXT_BYTES)).is_ok());
        let error = read_text(io::repeat(b' ')).expect_err("an endless text");
        assert_eq!(error.kind(), io::ErrorKind::FileTooLarge);
    }
}
