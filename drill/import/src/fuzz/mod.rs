//! Fuzz tests of the parsers and the edits. The inputs are the files of the other tests with random
//! damage, and random text.
//!
//! For a longer run, set the number of cases: `PROPTEST_CASES=20000 cargo test --workspace fuzz`.

mod corpus;
mod edits;
mod lossless;
mod mutation;

use std::io::Cursor;

use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use sim_core::UserError;

use self::corpus::Files;
use self::mutation::{CANARY, arbitrary_text, damaged, with_canaries};
use crate::{ImportOptions, Input, Inputs};

/// Returns the settings of a test with `cases` cases. They are the same in every run, so that CI
/// does not fail at random. With `PROPTEST_CASES`, each run has new ones.
fn config(cases: u32) -> ProptestConfig {
    let config = ProptestConfig {
        failure_persistence: None,
        ..ProptestConfig::default()
    };
    if std::env::var_os("PROPTEST_CASES").is_some() {
        return config;
    }
    ProptestConfig {
        cases,
        rng_seed: RngSeed::Fixed(1),
        ..config
    }
}

fn open(files: &Files) -> Result<Inputs, UserError> {
    let mut inputs = Inputs::default();
    for (name, text) in files.clone() {
        let bytes = Box::new(Cursor::new(text));
        inputs.add(Input { name, bytes })?;
    }
    Ok(inputs)
}

/// Imports `files`, and returns the scenario with its comments, or else the error.
fn import(files: &Files) -> String {
    let options = ImportOptions {
        bad_lines_max: 0.5,
        ..ImportOptions::default()
    };
    let import = open(files).and_then(|inputs| inputs.import(&options, None));
    import.map_or_else(
        |error| error.to_string(),
        |import| import.scenario.to_toml(),
    )
}

/// Returns whether the canary has become a part of the name of a backend, a server or another
/// object. Such names are printed.
fn is_canary_in_name(files: &Files, output: &str) -> bool {
    let config = open(files).and_then(|inputs| inputs.parse_config());
    let names = config.map(|config| format!("{:?}", config.allow_list()));
    // Logs name backends too.
    let mut lines = output.lines().filter(|line| line.contains(CANARY));
    names.is_ok_and(|names| names.contains(CANARY))
        || lines.all(|line| line.contains("the logs cover") || line.contains("no backend is named"))
}

/// A malformed first line once made the whole file count as one document, which never unwraps.
#[test]
fn a_container_log_with_a_malformed_first_line_is_imported() {
    let line = |second| {
        let request = r#"\"GET / HTTP/1.1\" 200 5"#;
        format!(r#"{{"log": "192.0.2.7 - - [24/Nov/2026:10:00:0{second} +0000] {request}"}}"#)
    };
    let lines: Vec<String> = (0..5).map(line).collect();
    let text = format!("{{\"log\": \"192\n{}\n", lines.join("\n"));
    let output = import(&vec![("file".to_owned(), text)]);
    assert!(output.contains("Imported 5 requests"), "{output}");
}

proptest! {
    #![proptest_config(config(300))]

    #[test]
    fn no_damaged_file_makes_the_import_panic(files in damaged(corpus::all())) {
        import(&files);
    }

    #[test]
    fn no_text_makes_the_import_panic(text in arbitrary_text()) {
        import(&vec![("file".to_owned(), text)]);
    }

    #[test]
    fn no_message_quotes_a_canary(files in with_canaries(corpus::all())) {
        let output = import(&files);
        let leaks: Vec<&str> = output.lines().filter(|line| line.contains(CANARY)).collect();
        prop_assert!(leaks.is_empty() || is_canary_in_name(&files, &output), "{leaks:#?}");
    }
}
