//! Defines the MCP tools and translates a tool call into a command line.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use rmcp::model::{JsonObject, ToolAnnotations, object};
use serde::Serialize;
use serde_json::Value;

/// The instructions that the server gives to an AI agent when it connects.
pub const INSTRUCTIONS: &str = "lbsim simulates a fleet of servers behind its load balancer, breaks it in all usual ways, and names \
    the line of configuration that helps. Before you change a file of HAProxy, NGINX, Envoy, Traefik, Caddy, Kubernetes or Istio, \
    call drill_against with the old and the new one, and tell the user what becomes worse. No such file says how many requests come \
    and how busy the servers are: give an access log or `rate`, and `slots`. Ask the user for them, do not guess. Pass on what an \
    answer calls a guess or says it has not read.";

/// An lbsim command that is offered as a tool.
pub struct Tool {
    /// The name in the protocol.
    pub name: &'static str,
    description: &'static str,
    command: &'static [&'static str],
    /// The names of the entries of [`ARGUMENTS`] that the tool accepts.
    parameters: &'static [&'static str],
    /// Groups of alternative arguments. A call must provide one of each group.
    required: &'static [&'static [&'static str]],
    /// Whether standard error is part of the result. Such a tool may also write a file, so it is
    /// not declared read-only.
    pub has_notes: bool,
}

/// All tools that the server offers.
pub const TOOLS: [Tool; 4] = [
    Tool {
        name: "drill",
        description: "What breaks a fleet, and which line of its load balancer's configuration helps. Begins with the worst accident and \
            the line to change, how much traffic the fleet carries, and how few servers do; then all accidents. Takes 10 to 60 seconds.",
        command: &["drill"],
        parameters: &["files", "text", "rate", "slots", "backend", "set"],
        required: &[&["files", "text"]],
        has_notes: false,
    },
    Tool {
        name: "drill_against",
        description: "Whether a change of a load balancer's configuration, or of a scenario, makes a fleet fragile: the same accidents \
            before and after it, and which become worse or better. A line that begins with FAIL names those that the fleet survives \
            only before. Call it before you write the change.",
        command: &["drill"],
        parameters: &[
            "files", "old", "old_text", "new", "new_text", "rate", "slots", "backend", "set",
        ],
        required: &[&["old", "old_text"], &["new", "new_text"]],
        has_notes: false,
    },
    Tool {
        name: "import",
        description: "What lbsim reads in access logs and configurations, what it does not read and what it guesses; then the fleet as a \
            scenario (TOML), to edit and to drill. The requests of logs are written to a CSV file, which the scenario names.",
        command: &["import"],
        parameters: &["files", "text", "rate", "slots", "backend", "requests"],
        required: &[&["files", "text"]],
        has_notes: true,
    },
    Tool {
        name: "keys",
        description: "The keys of a scenario, which `set` takes too: default, range and meaning.",
        command: &["list", "keys"],
        parameters: &["word"],
        required: &[&["word"]],
        has_notes: false,
    },
];

/// How a tool argument is passed on the command line.
#[derive(Clone, Copy)]
enum Kind {
    /// An array of positional arguments.
    Positionals,
    /// One positional argument.
    Positional,
    /// A text that is written to a temporary file with this name, whose path is passed.
    Text(&'static str),
    /// The value of the option with the same name.
    Option,
    /// An object. The option with the same name is repeated with each `key=value`.
    KeyValues,
}

/// The name, the kind and the description of every tool argument.
#[rustfmt::skip] // One row per argument.
const ARGUMENTS: [(&str, Kind, &str); 12] = [
    ("files", Kind::Positionals, "Absolute paths of access logs and configurations, which are recognised, or of one scenario. With old and new: what both have, such as logs."),
    ("text", Kind::Text("the text"), "The whole text of a configuration or scenario that is in no file."),
    ("old", Kind::Positional, "Absolute path of the configuration or scenario before the change."),
    ("old_text", Kind::Text("the old text"), "Its whole text, instead of a path."),
    ("new", Kind::Positional, "Absolute path of the configuration or scenario after the change."),
    ("new_text", Kind::Text("the new text"), "Its whole text, instead of a path: nothing has to be written yet."),
    ("rate", Kind::Option, "Requests of all clients together, where there is no log: \"1200/s\"."),
    ("slots", Kind::Option, "How busy the servers are today: \"45%\". Or the requests that one works on at once, such as its workers: \"8\"."),
    ("backend", Kind::Option, "The backend, upstream, cluster or Deployment, where files have several."),
    ("requests", Kind::Option, "Absolute path for the CSV file of requests; otherwise it is in the folder in which lbsim was started."),
    ("set", Kind::KeyValues, "Values that replace those of the scenario, as TOML writes them: {\"nodes.count\": 3, \"workload.timeout\": \"2s\"}. With old and new: of the new one."),
    ("word", Kind::Positional, "Only keys with this in their name, or else in their meaning: \"retries\"."),
];

/// Formats a scalar as a command-line argument. Returns `None` for any other value.
fn word(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.clone()),
        Value::Number(_) | Value::Bool(_) => Some(value.to_string()),
        _ => None,
    }
}

/// The subset of JSON Schema that describes tool arguments.
#[derive(Serialize)]
#[serde(
    tag = "type",
    rename_all = "lowercase",
    rename_all_fields = "camelCase"
)]
enum Schema {
    String,
    Array {
        items: Box<Self>,
    },
    /// An object with arbitrary keys.
    #[serde(rename = "object")]
    Map {
        additional_properties: AnyOfTypes,
    },
    /// An object with named properties.
    Object {
        properties: BTreeMap<&'static str, Property>,
        required: Vec<&'static str>,
        additional_properties: bool,
    },
}

/// A schema that allows several primitive types.
#[derive(Serialize)]
struct AnyOfTypes {
    r#type: &'static [&'static str],
}

/// The schema of one tool argument.
#[derive(Serialize)]
struct Property {
    #[serde(flatten)]
    schema: Schema,
    description: &'static str,
}

impl Schema {
    fn to_json(&self) -> Value {
        serde_json::to_value(self).expect("a schema has only string keys")
    }
}

impl Kind {
    fn schema(self) -> Schema {
        match self {
            Self::Positionals => Schema::Array {
                items: Box::new(Schema::String),
            },
            Self::KeyValues => Schema::Map {
                additional_properties: AnyOfTypes {
                    r#type: &["string", "number", "boolean"],
                },
            },
            _ => Schema::String,
        }
    }

    /// Converts `value` into command-line arguments. Returns `None` if it has the wrong type.
    fn words(self, value: &Value) -> Option<Vec<String>> {
        let pair = |(key, value)| Some(format!("{key}={}", word(value)?));
        match self {
            Self::Positionals => value.as_array()?.iter().map(word).collect(),
            Self::KeyValues => value.as_object()?.iter().map(pair).collect(),
            _ => Some(vec![word(value)?]),
        }
    }
}

impl Tool {
    fn accepted(&self) -> impl Iterator<Item = (&'static str, Kind, &'static str)> {
        ARGUMENTS
            .into_iter()
            .filter(|(name, ..)| self.parameters.contains(name))
    }

    /// Returns the tool's entry in the response to `tools/list`.
    pub fn definition(&self) -> rmcp::model::Tool {
        let properties = self.accepted().map(|(name, kind, description)| {
            let schema = kind.schema();
            (
                name,
                Property {
                    schema,
                    description,
                },
            )
        });
        // Groups with several alternatives are checked when the tool is called.
        let required = self
            .required
            .iter()
            .filter_map(|alternatives| match alternatives {
                [name] => Some(*name),
                _ => None,
            });
        let schema = Schema::Object {
            properties: properties.collect(),
            required: required.collect(),
            additional_properties: false,
        };
        let hints = ToolAnnotations::new()
            .read_only(!self.has_notes)
            .open_world(false);
        rmcp::model::Tool::new(self.name, self.description, object(schema.to_json()))
            .with_annotations(hints)
    }

    /// Validates the arguments of a call and returns the command line. Inline texts are written to
    /// files in `folder`.
    pub fn arguments(&self, given: &JsonObject, folder: &Path) -> io::Result<Vec<String>> {
        let invalid = |problem: String| io::Error::other(format!("error: {problem}"));
        if let Some(name) = given
            .keys()
            .find(|name| !self.parameters.contains(&name.as_str()))
        {
            return Err(invalid(format!(
                "unknown argument `{name}`; allowed: {}",
                self.parameters.join(", ")
            )));
        }
        let (mut options, mut positionals, mut provided) = (Vec::new(), Vec::new(), Vec::new());
        for (name, kind, _) in self.accepted() {
            // Some agents send every argument, with null or an empty string for the unused ones.
            let is_stated = |value: &&Value| !value.is_null() && *value != "";
            let Some(value) = given.get(name).filter(is_stated) else {
                continue;
            };
            let words = kind.words(value);
            for mut word in words
                .ok_or_else(|| invalid(format!("`{name}` must be {}", kind.schema().to_json())))?
            {
                if let Kind::Text(file) = kind {
                    let file = folder.join(file);
                    std::fs::write(&file, word)?;
                    word = file.display().to_string();
                }
                match (name, kind) {
                    ("old" | "old_text", _) => options.push(format!("--against={word}")),
                    (_, Kind::Option | Kind::KeyValues) => options.push(format!("--{name}={word}")),
                    _ => positionals.push(word),
                }
                provided.push(name);
            }
        }
        for alternatives in self.required {
            let count = alternatives
                .iter()
                .filter(|name| provided.contains(name))
                .count();
            if count == 0 || (count > 1 && !alternatives.contains(&"files")) {
                let both = if count > 1 { ", not both" } else { "" };
                return Err(invalid(format!(
                    "give `{}`{both}",
                    alternatives.join("` or `")
                )));
            }
        }
        let command = self.command.iter().map(|word| (*word).to_owned());
        Ok(command
            .chain(options)
            .chain(["--".to_owned()])
            .chain(positionals)
            .collect())
    }
}
