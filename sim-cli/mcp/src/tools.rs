//! The tools: what an assistant reads of them, and the command that a call stands for.

use std::io;
use std::path::Path;

use rmcp::model::{JsonObject, ToolAnnotations, object};
use serde_json::{Value, json};

pub const INSTRUCTIONS: &str = "lbsim simulates a fleet of servers behind its load balancer, breaks it in all usual ways, and names \
    the line of configuration that helps. Before you change a file of HAProxy, NGINX, Envoy, Traefik, Caddy, Kubernetes or Istio, \
    call drill_against with the old and the new one, and tell the user what becomes worse. No such file says how many requests come \
    and how busy the servers are: give an access log or `rate`, and `slots`. Ask the user for them, do not guess. Pass on what an \
    answer calls a guess or says it has not read.";

pub struct Tool {
    pub name: &'static str,
    about: &'static str,
    command: &'static [&'static str],
    takes: &'static [&'static str],
    /// Of each of these lists of arguments it needs one.
    needs: &'static [&'static [&'static str]],
    /// It may write a file, and what it says beside its output is part of the answer.
    pub has_notes: bool,
}

pub const TOOLS: [Tool; 4] = [
    Tool {
        name: "drill",
        about: "What breaks a fleet, and which line of its load balancer's configuration helps. Begins with the worst accident and \
            the line to change, how much traffic the fleet carries, and how few servers do; then all accidents. Takes 10 to 60 seconds.",
        command: &["drill"],
        takes: &["files", "text", "rate", "slots", "backend", "set"],
        needs: &[&["files", "text"]],
        has_notes: false,
    },
    Tool {
        name: "drill_against",
        about: "Whether a change of a load balancer's configuration, or of a scenario, makes a fleet fragile: the same accidents \
            before and after it, and which become worse or better. A line that begins with FAIL names those that the fleet survives \
            only before. Call it before you write the change.",
        command: &["drill"],
        takes: &[
            "files", "old", "old_text", "new", "new_text", "rate", "slots", "backend", "set",
        ],
        needs: &[&["old", "old_text"], &["new", "new_text"]],
        has_notes: false,
    },
    Tool {
        name: "import",
        about: "What lbsim reads in access logs and configurations, what it does not read and what it guesses; then the fleet as a \
            scenario (TOML), to edit and to drill. The requests of logs are written to a CSV file, which the scenario names.",
        command: &["import"],
        takes: &["files", "text", "rate", "slots", "backend", "requests"],
        needs: &[&["files", "text"]],
        has_notes: true,
    },
    Tool {
        name: "keys",
        about: "The keys of a scenario, which `set` takes too: default, range and meaning.",
        command: &["list", "keys"],
        takes: &["word"],
        needs: &[&["word"]],
        has_notes: false,
    },
];

/// What a command gets for an argument.
#[derive(Clone, Copy)]
enum Kind {
    Words,
    Word,
    /// The path of a file with this name that has the text.
    Text(&'static str),
    /// The option of the same name.
    Option,
    /// That option once for each key.
    Pairs,
}

#[rustfmt::skip] // One argument a row.
const ARGUMENTS: [(&str, Kind, &str); 12] = [
    ("files", Kind::Words, "Absolute paths of access logs and configurations, which are recognised, or of one scenario. With old and new: what both have, such as logs."),
    ("text", Kind::Text("the text"), "The whole text of a configuration or scenario that is in no file."),
    ("old", Kind::Word, "Absolute path of the configuration or scenario before the change."),
    ("old_text", Kind::Text("the old text"), "Its whole text, instead of a path."),
    ("new", Kind::Word, "Absolute path of the configuration or scenario after the change."),
    ("new_text", Kind::Text("the new text"), "Its whole text, instead of a path: nothing has to be written yet."),
    ("rate", Kind::Option, "Requests of all clients together, where there is no log: \"1200/s\"."),
    ("slots", Kind::Option, "How busy the servers are today: \"45%\". Or the requests that one works on at once, such as its workers: \"8\"."),
    ("backend", Kind::Option, "The backend, upstream, cluster or Deployment, where files have several."),
    ("requests", Kind::Option, "Absolute path for the CSV file of requests; otherwise it is in the folder in which lbsim was started."),
    ("set", Kind::Pairs, "Values that replace those of the scenario, as TOML writes them: {\"nodes.count\": 3, \"workload.timeout\": \"2s\"}. With old and new: of the new one."),
    ("word", Kind::Word, "Only keys with this in their name, or else in their meaning: \"retries\"."),
];

/// A value as on the command line.
fn word(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.clone()),
        Value::Number(_) | Value::Bool(_) => Some(value.to_string()),
        _ => None,
    }
}

impl Kind {
    fn schema(self) -> Value {
        match self {
            Self::Words => json!({ "type": "array", "items": { "type": "string" } }),
            Self::Pairs => {
                let value = json!({ "type": ["string", "number", "boolean"] });
                json!({ "type": "object", "additionalProperties": value })
            }
            _ => json!({ "type": "string" }),
        }
    }

    /// `None`: the value is of another kind.
    fn words(self, value: &Value) -> Option<Vec<String>> {
        let pair = |(key, value)| Some(format!("{key}={}", word(value)?));
        match self {
            Self::Words => value.as_array()?.iter().map(word).collect(),
            Self::Pairs => value.as_object()?.iter().map(pair).collect(),
            _ => Some(vec![word(value)?]),
        }
    }
}

impl Tool {
    fn taken(&self) -> impl Iterator<Item = (&'static str, Kind, &'static str)> {
        ARGUMENTS
            .into_iter()
            .filter(|(name, ..)| self.takes.contains(name))
    }

    pub fn listed(&self) -> rmcp::model::Tool {
        let properties = self.taken().map(|(name, kind, about)| {
            let mut schema = kind.schema();
            schema["description"] = about.into();
            (name.to_owned(), schema)
        });
        let properties: JsonObject = properties.collect();
        let required: Vec<_> = self
            .needs
            .iter()
            .filter(|any| any.len() == 1)
            .map(|one| one[0])
            .collect();
        let schema = json!({ "type": "object", "properties": properties, "required": required, "additionalProperties": false });
        let hints = ToolAnnotations::new()
            .read_only(!self.has_notes)
            .open_world(false);
        rmcp::model::Tool::new(self.name, self.about, object(schema)).with_annotations(hints)
    }

    /// Those of the program. Texts become files in `folder`.
    pub fn arguments(&self, given: &JsonObject, folder: &Path) -> io::Result<Vec<String>> {
        let wrong = |problem: String| io::Error::other(format!("error: {problem}"));
        if let Some(name) = given
            .keys()
            .find(|name| !self.takes.contains(&name.as_str()))
        {
            return Err(wrong(format!(
                "unknown argument `{name}`; allowed: {}",
                self.takes.join(", ")
            )));
        }
        let (mut options, mut others, mut found) = (Vec::new(), Vec::new(), Vec::new());
        for (name, kind, _) in self.taken() {
            // Some assistants fill in all arguments.
            let is_stated = |value: &&Value| !value.is_null() && *value != "";
            let Some(value) = given.get(name).filter(is_stated) else {
                continue;
            };
            let words = kind.words(value);
            for mut word in
                words.ok_or_else(|| wrong(format!("`{name}` must be {}", kind.schema())))?
            {
                if let Kind::Text(file) = kind {
                    let file = folder.join(file);
                    std::fs::write(&file, word)?;
                    word = file.display().to_string();
                }
                match (name, kind) {
                    ("old" | "old_text", _) => options.push(format!("--against={word}")),
                    (_, Kind::Option | Kind::Pairs) => options.push(format!("--{name}={word}")),
                    _ => others.push(word),
                }
                found.push(name);
            }
        }
        for any in self.needs {
            let count = any.iter().filter(|name| found.contains(name)).count();
            if count == 0 || (count > 1 && !any.contains(&"files")) {
                let both = if count > 1 { ", not both" } else { "" };
                return Err(wrong(format!("give `{}`{both}", any.join("` or `"))));
            }
        }
        let command = self.command.iter().map(|word| (*word).to_owned());
        Ok(command
            .chain(options)
            .chain(["--".to_owned()])
            .chain(others)
            .collect())
    }
}
