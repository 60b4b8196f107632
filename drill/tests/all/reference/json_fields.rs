//! Describes the fields of JSON documents, from the doc comments of the structs behind them.

use std::collections::BTreeMap;

use schemars::generate::SchemaSettings;
use schemars::{JsonSchema, SchemaGenerator};
use serde_json::Value;

use crate::markdown::{code, heading, link_to_heading, table};

/// Formats one table of fields per document. A struct that occurs again is described only once.
pub struct JsonFields {
    generator: SchemaGenerator,
    /// The command and the path of the field at which each struct is described, by its `$ref`.
    described: BTreeMap<String, (&'static str, String)>,
    /// The command whose output is being described.
    command: &'static str,
    /// The rows of that command's table: path, type and meaning.
    rows: Vec<[String; 3]>,
}

impl JsonFields {
    pub fn new() -> Self {
        Self {
            generator: SchemaSettings::default().for_serialize().into_generator(),
            described: BTreeMap::new(),
            command: "",
            rows: Vec::new(),
        }
    }

    /// Formats the section for a command that prints `T`.
    pub fn section<T: JsonSchema>(&mut self, command: &'static str) -> String {
        self.command = command;
        let schema = self.generator.subschema_for::<T>().to_value();
        self.describe(&schema, "");
        heading(2, &code(command)) + &table(["Field", "Type", "Meaning"], self.rows.drain(..))
    }

    /// Adds rows for the fields inside the value at `path`. Returns the type of the value, and
    /// sentences to add to its meaning.
    fn describe(&mut self, schema: &Value, path: &str) -> (String, String) {
        if let Some(reference) = schema["$ref"].as_str() {
            return self.describe_definition(reference, path);
        }
        if let Some([value, _null]) = schema["anyOf"].as_array().map(Vec::as_slice) {
            let (name, notes) = self.describe(value, path);
            return (format!("{name} or null"), notes);
        }
        if schema["items"].is_object() {
            let (name, notes) = self.describe(&schema["items"], &format!("{path}[]"));
            return (format!("array of {name}s"), notes);
        }
        let name = match &schema["type"] {
            Value::Array(names) => names.iter().map(text).collect::<Vec<_>>().join(" or "),
            name => text(name).to_owned(),
        };
        (name, String::new())
    }

    /// Implements [`Self::describe`] for a named struct or enum.
    fn describe_definition(&mut self, reference: &str, path: &str) -> (String, String) {
        let name = reference.rsplit('/').next().unwrap_or_default();
        let definition = self.generator.definitions()[name].clone();
        if let Some(variants) = definition["oneOf"].as_array() {
            let variant =
                |v: &Value| format!(" `{}`: {}", text(&v["const"]), text(&v["description"]));
            return ("string".to_owned(), variants.iter().map(variant).collect());
        }
        if let Some((command, first)) = self.described.get(reference) {
            let place = match (first.as_str(), *command == self.command) {
                ("", _) => link_to_heading(command),
                (first, true) => code(first),
                (first, false) => format!("`{first}` of {}", link_to_heading(command)),
            };
            return ("object".to_owned(), format!(" Same fields as {place}."));
        }
        self.described
            .insert(reference.to_owned(), (self.command, path.to_owned()));
        // Unlike `properties`, `required` is in the order of declaration.
        let fields = definition["required"].as_array().expect("a struct");
        let properties = definition["properties"].as_object().expect("a struct");
        assert_eq!(fields.len(), properties.len(), "{name} may omit fields");
        for field in fields.iter().map(text) {
            let (schema, row) = (&properties[field], self.rows.len());
            let path = sim_core::settings::join(path, field);
            let (name, notes) = self.describe(schema, &path);
            let meaning = format!("{}{notes}", text(&schema["description"]));
            self.rows.insert(row, [code(&path), name, meaning]);
        }
        ("object".to_owned(), String::new())
    }
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}
