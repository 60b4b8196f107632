//! Runs the command-line test cases in `tests/commands.toml`.

use toml::{Table, Value};

use crate::sandbox::{SMALL, SWEEP, Sandbox};

#[test]
fn commands_print_the_expected_output() {
    let cases: Table = include_str!("../commands.toml").parse().expect("TOML");
    let sandbox = Sandbox::new(SWEEP);
    sandbox.write("small.toml", SMALL);
    for (name, text) in cases["files"].as_table().expect("a table") {
        sandbox.write(name, text.as_str().expect("a text"));
    }
    let filter = std::env::var("LBSIM_CASE").unwrap_or_default();
    let mut cases = cases["command"].as_array().expect("a list").clone();
    cases.retain(|case| case["run"].as_str().expect("a text").contains(&filter));
    assert!(!cases.is_empty(), "no command has `{filter}` in it");
    for case in cases {
        let arguments = case["run"].as_str().expect("a text");
        let code = case.get("code").and_then(Value::as_integer).unwrap_or(0);
        let (actual_code, stdout, stderr) = sandbox.lbsim(arguments);
        let (text, other) = if code == 0 {
            (stdout, stderr)
        } else {
            (stderr, stdout)
        };
        let notes = case.get("notes");
        assert!(
            i64::from(actual_code) == code && other.is_empty() == notes.is_none(),
            "{arguments}: {text}{other}"
        );
        for (parts, text) in [(case.get("says"), text), (notes, other)] {
            let parts = parts.and_then(Value::as_array).into_iter().flatten();
            for part in parts.filter_map(Value::as_str) {
                let is_present = text.contains(part.trim_start_matches('!'));
                assert_eq!(
                    is_present,
                    !part.starts_with('!'),
                    "{arguments}: `{part}`\n{text}"
                );
            }
        }
    }
}
