//! The programs whose logs lbsim knows. `programs.toml` lists them, and describes the keys.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use serde::Deserialize;
use sim_core::settings::tables::built_in;

use super::Part;
use crate::log::records::Shape;

/// Returns all known programs. If several fit a log, the first is right.
pub fn programs() -> &'static [Program] {
    static PROGRAMS: LazyLock<Vec<Program>> =
        LazyLock::new(|| built_in(include_str!("programs.toml"), "program"));
    &PROGRAMS
}

/// A program that writes logs, and its conventions.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
pub struct Program {
    pub name: String,
    pub stamp: String,
    pub unit: String,
    pub time_unit: String,

    pub directives: Vec<String>,
    pub names_format_first: bool,
    pub syntax: VariableSyntax,
    pub accepts_format: bool,
    pub formats: Vec<String>,
    pub format_header: Option<String>,
    pub duration_advice: Option<String>,
    pub macros: BTreeMap<String, String>,
    pub variables: Vec<KnownVariable>,
    pub shapes: BTreeMap<String, Shape>,

    pub signatures: Vec<Vec<String>>,
    pub fields: BTreeMap<Part, String>,
    pub unnamed_times: Option<UnnamedTimes>,

    pub is_load_generator: bool,
    pub is_application: bool,
    pub truncates_to_ms: bool,
    pub service_ends_with_headers: bool,
    pub latency_includes_client: bool,
    pub websocket_status: Option<String>,
    pub markers: Vec<String>,
    pub grpc_marker: Option<String>,
    pub other_format_marks: Vec<String>,
}

impl Program {
    /// Returns whether a request can have this `text` as its part `marker`.
    pub fn is_marker(&self, text: &str) -> bool {
        let is_or_contains = |marker: &String| {
            text.strip_prefix(marker)
                .is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
        };
        self.markers.is_empty() || self.markers.iter().any(is_or_contains)
    }
}

/// Returns which variable the program with this `name` needs in its format to log the duration of a request.
pub fn find_duration_advice(name: &str) -> Option<&'static str> {
    let program = programs().iter().find(|program| program.name == name)?;
    program.duration_advice.as_deref()
}

/// How a format string writes a variable.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum VariableSyntax {
    /// `$name` or `${name}`.
    #[default]
    Dollar,
    /// `%s`, `%>s` or `%{argument}t`.
    Letter,
    /// `%name`, `%{flags}name` or `%[expression]`.
    Word,
    /// `%NAME%` or `%NAME(argument)%`.
    Enclosed,
}

/// A variable that holds a part of a request.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct KnownVariable {
    pub name: String,
    pub part: Part,
    pub unit: Option<String>,
    pub stamp: Option<String>,
    pub label: Option<String>,
    #[serde(default)]
    pub spaces: usize,
    pub only_with: Option<String>,
    #[serde(default)]
    pub not_with: Vec<String>,
    #[serde(default)]
    pub only_with_text: Vec<String>,
    #[serde(default)]
    pub offsets: Vec<Vec<Part>>,
    #[serde(default)]
    pub vague_with: Vec<String>,
}

/// How a duration without a name is written in a log like that of a web server.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum UnnamedTimes {
    /// With decimals or with a unit.
    Decimals,
    /// As whole numbers.
    Whole,
}
