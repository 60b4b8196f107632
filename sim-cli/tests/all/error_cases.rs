//! With `--json`, an error has its file, its line and its fix in fields of their own.

use serde::Deserialize;
use serde_json::Value;

use crate::support::sandbox::Sandbox;

/// An entry of the package's `tests/errors.toml`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Case {
    command: String,
    files: Vec<(String, String)>,
    file: Option<String>,
    line: Option<u64>,
    fix: Option<String>,
}

#[test]
fn errors_have_their_position_and_their_fix() {
    let cases: Vec<Case> = sim_core::settings::tables::built_in(
        include_str!(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/errors.toml")),
        "case",
    );

    let mut failures = Vec::new();
    for case in cases {
        let files: Vec<(&str, &str)> = case
            .files
            .iter()
            .map(|(name, text)| (&**name, &**text))
            .collect();
        let command = format!("{} --json", case.command);
        let (code, output, _) = Sandbox::with_files(&files).lbsim(&command);
        let document: Value = serde_json::from_str(&output).expect(&command);

        let error = &document["errors"][0];
        let has_fix = match (error["fix"].as_str(), &case.fix) {
            (Some(fix), Some(expected)) => fix.contains(expected),
            (fix, expected) => fix.is_none() && expected.is_none(),
        };
        let is_expected = code == 2
            && error["file"].as_str() == case.file.as_deref()
            && error["line"].as_u64() == case.line
            && error["message"]
                .as_str()
                .is_some_and(|message| !message.contains('\n'))
            && has_fix;
        if !is_expected {
            failures.push(format!("{command}: {error}"));
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}
