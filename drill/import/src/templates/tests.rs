//! Tests that templates get the command that renders them, and that rendered files do not.

use serde::Deserialize;
use sim_core::settings::tables::built_in;

use super::*;
use crate::{ImportOptions, Input, Inputs};

/// An entry of `tests.toml`, which describes the fields.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Case {
    name: String,
    text: String,
    command: Option<String>,
    error: Option<String>,
}

#[test]
fn only_templates_get_a_render_command() {
    for Case {
        name,
        text,
        command,
        error,
    } in built_in(include_str!("tests.toml"), "file")
    {
        let (mut inputs, bytes) = (Inputs::default(), Box::new(Cursor::new(text)));
        let result = inputs.add(Input {
            name: name.clone(),
            bytes,
        });
        let result = result.and_then(|()| inputs.import(&ImportOptions::default(), None));
        let message = result.map_or_else(|error| error.to_string(), |_| String::new());
        assert_eq!(
            message.is_empty(),
            command.is_none() && error.is_none(),
            "{name}: {message}"
        );
        assert_eq!(
            message.contains("render it"),
            command.is_some(),
            "{name}: {message}"
        );
        for expected in command.iter().chain(&error) {
            assert!(message.contains(expected), "{name}: {message}");
        }
    }
}
