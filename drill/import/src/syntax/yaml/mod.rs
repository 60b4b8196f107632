//! The syntax tree of YAML, and therefore of JSON.
//!
//! [`read`] gives a [`Node`] for each document. Aliases and merge keys (`<<`) are resolved. A node
//! can be navigated, or converted with [`Node::deserialize`]. [`merge`] and the other edits return
//! a copy of the file in which only the affected bytes differ.

mod deserialize;
mod edit;
mod style;
#[cfg(test)]
mod tests;
mod tree;

use std::fmt;
use std::ops::Range;

use saphyr_parser::ScalarStyle;
use sim_core::UserError;

pub use self::deserialize::Located;
pub use self::edit::{append_document, append_item, merge, remove, remove_item, replace, set};
use self::tree::{Entry, Tree, Value};
use crate::proxy::Directive;
use crate::{Location, SourceFile};

/// A scalar, sequence or mapping in a YAML document.
#[derive(Clone, Copy)]
pub struct Node<'t> {
    /// The node as it is written, which can be an alias.
    tree: &'t Tree,
    /// The key of the node, if it is a value in a mapping.
    key: Option<&'t Tree>,
    /// The collection that the node is in.
    parent: Option<&'t Tree>,
    document: &'t Tree,
    file: &'t SourceFile,
    /// Whether an alias makes the same bytes apply in more than one place.
    is_shared: bool,
}

/// Parses `file` and passes its documents to `read`.
///
/// # Errors
///
/// Fails if the text is malformed, too deeply nested or too large.
pub fn read<T>(file: &SourceFile, read: impl FnOnce(&[Node<'_>]) -> T) -> Result<T, UserError> {
    read_all(std::slice::from_ref(file), read)
}

/// Parses `files` and passes the documents of all of them to `read`.
pub fn read_all<T>(
    files: &[SourceFile],
    read: impl FnOnce(&[Node<'_>]) -> T,
) -> Result<T, UserError> {
    let loaded: Vec<_> = files.iter().map(tree::load).collect::<Result<_, _>>()?;
    let documents = loaded.iter().zip(files).flat_map(|(documents, file)| {
        documents.iter().map(move |document| Node {
            tree: document,
            key: None,
            parent: None,
            document,
            file,
            is_shared: false,
        })
    });
    Ok(read(&documents.collect::<Vec<_>>()))
}

/// Returns whether two keys differ at most in case, `_` and `-`, as `lb_policy` and `lbPolicy` do.
pub fn is_same_key(left: &str, right: &str) -> bool {
    fn letters(key: &str) -> impl Iterator<Item = u8> {
        let letters = key.bytes().filter(|byte| !matches!(byte, b'_' | b'-'));
        letters.map(|byte| byte.to_ascii_lowercase())
    }
    letters(left).eq(letters(right))
}

/// Returns whether `text` can be written without quotes.
fn is_plain(text: &str) -> bool {
    text.chars()
        .all(|c| c.is_ascii_alphanumeric() || "._-+/".contains(c))
}

/// Formats `entries` as a mapping on one line.
fn table<'k>(entries: impl Iterator<Item = (&'k str, String)>) -> String {
    let entry = |(key, value)| {
        if is_plain(key) {
            format!("{key}: {value}")
        } else {
            format!("{key:?}: {value}")
        }
    };
    format!("{{{}}}", entries.map(entry).collect::<Vec<_>>().join(", "))
}

impl fmt::Debug for Node<'_> {
    /// Shows only the location, because the text can contain secrets.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Node({})", self.location())
    }
}

impl<'t> Node<'t> {
    /// Returns the file that contains the node.
    pub const fn file(self) -> &'t SourceFile {
        self.file
    }

    /// Returns the bytes of the node in its file, including quotes but not an anchor or a tag. For
    /// an alias, they are those of the alias.
    pub fn span(self) -> Range<usize> {
        self.tree.span.clone()
    }

    /// Returns the line on which the node starts.
    pub fn location(self) -> Location {
        self.file.locate(self.tree.span.start)
    }

    /// Returns the line of the node's key, or of the node itself if it has no key.
    pub fn key_location(self) -> Location {
        self.file.locate(self.key.unwrap_or(self.tree).span.start)
    }

    /// Returns the tag between the node's key and its value, such as `!reset`.
    pub fn tag(self) -> Option<&'t str> {
        let between = self
            .file
            .text()
            .get(self.key?.span.end..self.tree.span.start)?;
        let mut words = between
            .split_whitespace()
            .take_while(|word| !word.starts_with('#'));
        words.find(|word| word.starts_with('!'))
    }

    /// Returns whether both are the same node of the document, not merely equal.
    pub fn is(self, other: Self) -> bool {
        std::ptr::eq(self.tree, other.tree)
    }

    /// Returns whether the node is a mapping.
    pub fn is_mapping(self) -> bool {
        matches!(self.value(), Value::Mapping { .. })
    }

    /// Returns whether the node is a sequence.
    pub fn is_sequence(self) -> bool {
        matches!(self.value(), Value::Sequence(_))
    }

    /// Returns whether the node is `null`, `~` or left out.
    pub fn is_null(self) -> bool {
        self.is_unquoted() && matches!(self.text(), "" | "~" | "null" | "Null" | "NULL")
    }

    fn is_unquoted(self) -> bool {
        matches!(self.value(), Value::Scalar(_, ScalarStyle::Plain))
    }

    fn value(self) -> &'t Value {
        &self.tree.resolve().value
    }

    fn child(self, tree: &'t Tree) -> Self {
        Self {
            tree,
            key: None,
            parent: Some(self.tree.resolve()),
            is_shared: self.is_shared || tree.resolve().is_aliased.get(),
            ..self
        }
    }

    fn value_of(self, entry: &'t Entry) -> Self {
        let child = self.child(&entry.value);
        Self {
            key: Some(&entry.key),
            is_shared: child.is_shared || entry.is_inherited,
            ..child
        }
    }

    /// Returns the entry whose key is `key`, or else one that is spelled differently.
    fn find_entry(self, key: &str) -> Option<&'t Entry> {
        let entries = || self.tree.entries().iter();
        let exact = entries().find(|entry| entry.key.text() == key);
        exact.or_else(|| entries().find(|entry| is_same_key(entry.key.text(), key)))
    }

    /// Returns the entry at a dotted path, and the mapping that contains it.
    fn find_path(self, path: &str) -> Option<(Self, &'t Entry)> {
        let nested = || {
            path.match_indices('.').find_map(|(dot, _)| {
                let inner = self.value_of(self.find_entry(&path[..dot])?);
                inner.find_path(&path[dot + 1..])
            })
        };
        let direct = self.find_entry(path).map(|entry| (self, entry));
        direct.or_else(nested)
    }

    /// Returns the node at a dotted path, or this node if the path is empty. `lb_policy` also
    /// matches `lbPolicy`. The keys may contain dots themselves.
    pub fn get(self, path: &str) -> Option<Self> {
        if path.is_empty() {
            return Some(self);
        }
        let (mapping, entry) = self.find_path(path)?;
        Some(mapping.value_of(entry))
    }

    /// Returns the text of a scalar, or an empty string for a collection.
    pub fn text(self) -> &'t str {
        self.tree.text()
    }

    /// Returns the text of the scalar at `path`, or an empty string if there is none.
    pub fn text_at(self, path: &str) -> &'t str {
        self.get(path).map_or("", Self::text)
    }

    /// Returns the entries of the mapping at `path`, or nothing if there is none.
    pub fn entries(self, path: &str) -> impl Iterator<Item = (&'t str, Self)> + use<'t> {
        self.get(path).into_iter().flat_map(|mapping| {
            let entries = mapping.tree.entries().iter();
            entries.map(move |entry| (entry.key.text(), mapping.value_of(entry)))
        })
    }

    /// Returns the items of the sequence at `path`, or nothing if there is none.
    pub fn items(self, path: &str) -> impl Iterator<Item = Self> + use<'t> {
        self.get(path).into_iter().flat_map(|sequence| {
            let items = sequence.tree.items().iter();
            items.map(move |item| sequence.child(item))
        })
    }

    /// Returns the items of a repeated Protobuf field. Envoy accepts a single mapping in place of a
    /// sequence.
    pub fn repeated(self, path: &str) -> impl Iterator<Item = Self> + use<'t> {
        let single = self.get(path).filter(|it| it.is_mapping());
        single.into_iter().chain(self.items(path))
    }

    /// Formats the node on one line in YAML flow style, omitting the keys in `without` at any
    /// depth.
    pub fn to_flow_style(self, without: &[&str]) -> String {
        let is_kept = |key: &str| !without.iter().any(|omitted| is_same_key(key, omitted));
        match self.value() {
            Value::Mapping { .. } => {
                let entries = self.entries("").filter(|(key, _)| is_kept(key));
                table(entries.map(|(key, value)| (key, value.to_flow_style(without))))
            }
            Value::Sequence(_) => {
                let items = self.items("").map(|item| item.to_flow_style(without));
                format!("[{}]", items.collect::<Vec<_>>().join(", "))
            }
            // Numbers and booleans must stay unquoted.
            Value::Scalar(text, ScalarStyle::Plain) if is_plain(text) => text.clone(),
            _ => format!("{:?}", self.text()),
        }
    }

    /// Returns the outermost mappings at or below this node that have one of `paths`.
    pub fn find_with_keys(self, paths: &[&str]) -> Vec<Self> {
        if paths.iter().any(|path| self.get(path).is_some()) {
            return vec![self];
        }
        let inner = self.items("").chain(self.entries("").map(|(_, node)| node));
        inner.flat_map(|node| node.find_with_keys(paths)).collect()
    }

    /// Flattens the node into directives of the form `name.key value`. A mapping gets a directive
    /// too, because an empty one can switch a feature on.
    pub fn to_directives(self, name: &str) -> Vec<Directive> {
        let items = self.items("").flat_map(|item| item.to_directives(name));
        let entries = self
            .entries("")
            .flat_map(|(key, node)| node.to_directives(&format!("{name}.{key:.100}")));
        let inner = items.chain(entries).collect();
        if self.is_sequence() {
            return inner;
        }
        // Truncate the value, because aliases can repeat a long text many times.
        let directive = Directive::new(self.location(), format!("{name} {:.200}", self.text()));
        [vec![directive], inner].concat()
    }
}
