//! What commands say, as `tests/commands.toml` states it.

use toml::{Table, Value};

use crate::room::{Room, SMALL, SWEEP};

#[test]
fn commands_say_what_is_stated() {
    let cases: Table = include_str!("../commands.toml").parse().expect("TOML");
    let room = Room::new(SWEEP);
    room.write("small.toml", SMALL);
    for (name, text) in cases["files"].as_table().expect("a table") {
        room.write(name, text.as_str().expect("a text"));
    }
    let wanted = std::env::var("LBSIM_CASE").unwrap_or_default();
    let mut cases = cases["command"].as_array().expect("a list").clone();
    cases.retain(|case| case["run"].as_str().expect("a text").contains(&wanted));
    assert!(!cases.is_empty(), "no command has `{wanted}` in it");
    for case in cases {
        let arguments = case["run"].as_str().expect("a text");
        let code = case.get("code").and_then(Value::as_integer).unwrap_or(0);
        let (found, stdout, stderr) = room.lbsim(arguments);
        let (text, other) = if code == 0 {
            (stdout, stderr)
        } else {
            (stderr, stdout)
        };
        let notes = case.get("notes");
        assert!(
            i64::from(found) == code && other.is_empty() == notes.is_none(),
            "{arguments}: {text}{other}"
        );
        for (parts, text) in [(case.get("says"), text), (notes, other)] {
            let parts = parts.and_then(Value::as_array).into_iter().flatten();
            for part in parts.filter_map(Value::as_str) {
                let is_there = text.contains(part.trim_start_matches('!'));
                assert_eq!(
                    is_there,
                    !part.starts_with('!'),
                    "{arguments}: `{part}`\n{text}"
                );
            }
        }
    }
}
