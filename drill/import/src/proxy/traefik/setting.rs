//! One tree for Traefik's settings, whether they come from YAML, TOML, labels or flags.

use std::ops::Range;

use sim_core::UserError;
use toml_edit::{Item, TableLike, Value};

use crate::proxy::Directive;
use crate::syntax::yaml::{self, Node};
use crate::{Location, SourceFile};

/// Maximum number of parts in a label or a flag. Real ones have up to 9, and far more could
/// overflow the stack.
const MAX_PATH_LENGTH: usize = 20;

/// A key with its value.
#[derive(Clone, Debug, Default)]
pub struct Setting {
    /// The key as it is written. It is empty for an item of a list.
    pub key: String,
    /// The line of the key.
    pub location: Location,
    /// The entries of a table or the items of a list.
    pub children: Vec<Self>,
    pub(super) kind: Kind,
    pub(super) text: String,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Kind {
    #[default]
    Table,
    List,
    Text,
    /// A number or a boolean.
    Literal,
}

/// Returns whether `file` is TOML rather than YAML or JSON.
pub(super) fn is_toml(file: &SourceFile) -> bool {
    let is_header = |line: &str| {
        let name = line.trim_start().strip_prefix('[').unwrap_or_default();
        let name = name.trim_start_matches('[').split(['.', ']']).next();
        name.is_some_and(|name| ["http", "entryPoints"].contains(&name))
    };
    let extension = file.name().rsplit_once('.').map(|(_, extension)| extension);
    extension == Some("toml") || file.content().lines().any(is_header)
}

impl Setting {
    /// Parses a YAML or TOML file. Like Traefik, it reads only the first YAML document.
    pub(super) fn parse(file: &SourceFile) -> Result<Self, UserError> {
        if !is_toml(file) {
            let first = |all: &[Node<'_>]| all.first().map(|it| Self::from_yaml("", *it));
            return yaml::read(file, first).map(Option::unwrap_or_default);
        }
        let document = toml_edit::Document::parse(file.content()).map_err(|error| {
            let location = locate(file, error.span()).unwrap_or_else(|| file.line(1));
            location.error(error.message())
        })?;
        Ok(Self::from_table(document.as_table(), file, file.line(1)))
    }

    pub(super) fn from_yaml(key: &str, node: Node<'_>) -> Self {
        let entries = node.entries("").filter(|(_, value)| !value.is_null());
        let children = entries.chain(node.items("").map(|item| ("", item)));
        Self {
            key: key.to_owned(),
            location: node.key_location(),
            children: children.map(|(key, it)| Self::from_yaml(key, it)).collect(),
            kind: match node {
                _ if node.is_mapping() => Kind::Table,
                _ if node.is_sequence() => Kind::List,
                _ if node.is_literal() => Kind::Literal,
                _ => Kind::Text,
            },
            text: node.text().to_owned(),
        }
    }

    fn from_table(table: &dyn TableLike, file: &SourceFile, location: Location) -> Self {
        let children = table.iter().map(|(name, item)| {
            let span = table.key(name).and_then(toml_edit::Key::span);
            let location = locate(file, span).unwrap_or_else(|| location.clone());
            Self::from_item(item, file, location).named(name)
        });
        Self {
            children: children.collect(),
            location,
            ..Self::default()
        }
    }

    fn from_item(item: &Item, file: &SourceFile, location: Location) -> Self {
        let at = |span| locate(file, span).unwrap_or_else(|| location.clone());
        match item {
            Item::Table(table) => Self::from_table(table, file, location),
            Item::ArrayOfTables(tables) => {
                let items = tables
                    .iter()
                    .map(|it| Self::from_table(it, file, at(it.span())));
                Self::list(items.collect(), location)
            }
            Item::Value(value) => Self::from_value(value, file, location),
            Item::None => Self::default(),
        }
    }

    fn from_value(value: &Value, file: &SourceFile, location: Location) -> Self {
        let at = |span| locate(file, span).unwrap_or_else(|| location.clone());
        match value {
            Value::InlineTable(table) => Self::from_table(table, file, location),
            Value::Array(items) => {
                let items = items
                    .iter()
                    .map(|it| Self::from_value(it, file, at(it.span())));
                Self::list(items.collect(), location)
            }
            Value::String(text) => Self::scalar(text.value(), location),
            _ => Self {
                kind: Kind::Literal,
                ..Self::scalar(&value.clone().decorated("", "").to_string(), location)
            },
        }
    }

    pub(super) fn scalar(text: &str, location: Location) -> Self {
        Self {
            location,
            kind: Kind::Text,
            text: text.to_owned(),
            ..Self::default()
        }
    }

    pub(super) fn list(children: Vec<Self>, location: Location) -> Self {
        Self {
            location,
            children,
            kind: Kind::List,
            ..Self::default()
        }
    }

    pub(super) fn named(self, key: &str) -> Self {
        let key = key.to_owned();
        Self { key, ..self }
    }

    /// Returns a table that has this value at `path`.
    pub(super) fn nest<'p>(self, path: impl DoubleEndedIterator<Item = &'p str>) -> Self {
        path.rev().fold(self, |inner, key| Self {
            location: inner.location.clone(),
            children: vec![inner.named(key)],
            ..Self::default()
        })
    }

    /// Sets the value at a dotted `path`, as a label or a flag does.
    pub(super) fn insert(&mut self, path: &str, text: &str, location: &Location) {
        let path: Vec<&str> = path.splitn(MAX_PATH_LENGTH, '.').collect();
        self.merge(&Self::scalar(text, location.clone()).nest(path.into_iter()));
    }

    /// Merges tables, and replaces other values with those of `other`.
    pub(super) fn merge(&mut self, other: &Self) {
        if other.kind != Kind::Table {
            // A label such as `sticky.cookie=true` only switches a table on.
            if self.kind != Kind::Table || self.children.is_empty() {
                *self = other.clone().named(&self.key);
            }
            return;
        }
        self.kind = Kind::Table;
        for new in &other.children {
            let mut children = self.children.iter_mut();
            match children.find(|old| old.key.eq_ignore_ascii_case(&new.key)) {
                Some(old) => old.merge(new),
                None => self.children.push(new.clone()),
            }
        }
    }

    /// Returns whether merging `other` would change nothing.
    pub(super) fn contains(&self, other: &Self) -> bool {
        match other.kind {
            Kind::Table => (other.children.iter())
                .all(|new| self.child(&new.key).is_some_and(|old| old.contains(new))),
            _ => self.words().eq(other.words()),
        }
    }

    /// Returns the entry called `key`. Traefik ignores the case of keys.
    pub(super) fn child(&self, key: &str) -> Option<&Self> {
        let mut children = self.children.iter();
        children.find(|child| child.key.eq_ignore_ascii_case(key))
    }

    /// Returns the setting at a dotted path, ignoring case.
    pub fn get(&self, path: &str) -> Option<&Self> {
        path.split('.').try_fold(self, Self::child)
    }

    /// Returns the text at `path`, or an empty string if there is none.
    pub fn text_at(&self, path: &str) -> &str {
        self.get(path).map_or("", |setting| &setting.text)
    }

    /// Returns the children of the setting at `path`, or nothing if there is none.
    pub(super) fn children_at(&self, path: &str) -> &[Self] {
        self.get(path).map_or(&[], |setting| &setting.children)
    }

    /// Iterates over the items of a list, which a label separates with commas.
    pub(super) fn words(&self) -> impl Iterator<Item = &str> {
        let items = self.children.iter().map(|item| item.text.as_str());
        let words = items.chain(self.text.split(',')).map(str::trim);
        words.filter(|word| !word.is_empty())
    }

    /// Iterates over the items of the list at `path`.
    pub(super) fn words_at<'s>(&'s self, path: &str) -> impl Iterator<Item = &'s str> + use<'s> {
        self.get(path).into_iter().flat_map(Self::words)
    }

    /// Formats the value on one line in YAML flow style, omitting the keys in `without`.
    pub fn to_flow_style(&self, without: &[&str]) -> String {
        let is_kept = |it: &&Self| !without.iter().any(|key| it.key.eq_ignore_ascii_case(key));
        let children = self.children.iter().filter(is_kept).map(|child| {
            let value = child.to_flow_style(without);
            match self.kind {
                Kind::Table => format!("{}: {value}", format_text(&child.key)),
                _ => value,
            }
        });
        let children = children.collect::<Vec<_>>().join(", ");
        match self.kind {
            Kind::Table => format!("{{{children}}}"),
            Kind::List => format!("[{children}]"),
            Kind::Literal => self.text.clone(),
            Kind::Text => format_text(&self.text),
        }
    }

    /// Flattens the setting into directives of the form `name.key value`. A table gets a directive
    /// too, because an empty one can switch a feature on.
    pub(super) fn to_directives(&self, name: &str) -> Vec<Directive> {
        let directive = (self.kind != Kind::List)
            .then(|| Directive::new(self.location.clone(), format!("{name} {:.200}", self.text)));
        let inner = self.children.iter().flat_map(|child| match self.kind {
            Kind::List => child.to_directives(name),
            _ => child.to_directives(&format!("{name}.{:.100}", child.key)),
        });
        directive.into_iter().chain(inner).collect()
    }
}

fn locate(file: &SourceFile, span: Option<Range<usize>>) -> Option<Location> {
    span.map(|span| file.locate(span.start + file.content_start()))
}

/// Formats a YAML string. It has no quotes if it is a word, a path or a duration.
pub(super) fn format_text(text: &str) -> String {
    let is_plain = text
        .chars()
        .all(|c| c.is_ascii_alphanumeric() || "/.-@".contains(c))
        && text.starts_with(|c: char| c.is_ascii_alphanumeric() || c == '/')
        && text.contains(|c: char| c.is_ascii_alphabetic() || c == '/')
        && !["true", "false", "null"].contains(&text);
    if is_plain {
        text.to_owned()
    } else {
        serde_json::Value::from(text).to_string()
    }
}
