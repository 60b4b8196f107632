//! Writes new values in the style of the document that they are added to.

use saphyr_parser::ScalarStyle;

use super::Node;
use super::tree::{Entry, Value};

/// The conventions of a document.
#[derive(Clone, Copy)]
pub(super) struct Style {
    pub is_json: bool,
    is_camel_case: bool,
    /// The columns by which a mapping is indented from its key.
    mapping_indent: usize,
    /// The columns by which the dashes of a sequence are indented from its key.
    sequence_indent: usize,
}

impl Node<'_> {
    /// Returns the text of the node in its file.
    pub(super) fn source(&self) -> &str {
        &self.file.text()[self.span()]
    }

    /// Returns whether the node is a collection in brackets or braces.
    pub(super) fn is_flow(self) -> bool {
        self.source().starts_with(['{', '['])
    }

    /// Returns the number of characters before `offset` in its line.
    pub(super) fn column(self, offset: usize) -> usize {
        let before = &self.file.text()[self.file.line_range(offset).start..offset];
        before.trim_start_matches('\u{feff}').chars().count()
    }

    /// Returns whether the node is a number, a boolean or null.
    pub fn is_literal(self) -> bool {
        let json = serde_json::from_str::<serde_json::Value>(self.text());
        self.is_unquoted() && json.is_ok()
    }

    /// Appends this node and all that are written below it to `nodes`.
    fn collect_into(self, nodes: &mut Vec<Self>) {
        nodes.push(self);
        if !matches!(self.tree.value, Value::Alias(_)) {
            let values = self.tree.written_entries().iter();
            for child in values.map(|it| self.value_of(it)).chain(self.items("")) {
                child.collect_into(nodes);
            }
        }
    }
}

fn is_snake_case(key: &str) -> bool {
    let is_allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '_';
    key.contains('_') && key.chars().all(is_allowed)
}

fn is_camel_case(key: &str) -> bool {
    key.starts_with(|c: char| c.is_ascii_lowercase())
        && key.contains(|c: char| c.is_ascii_uppercase())
        && key.chars().all(|c| c.is_ascii_alphanumeric())
}

fn to_camel_case(key: &str) -> String {
    let capitalize = |(index, word): (usize, &str)| match word.split_at_checked(1) {
        Some((first, rest)) if index > 0 => first.to_ascii_uppercase() + rest,
        _ => word.to_owned(),
    };
    key.split('_').enumerate().map(capitalize).collect()
}

pub(super) fn double_quote(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}

impl Style {
    /// Detects the style of the document that contains `node`.
    pub fn of(node: Node<'_>) -> Self {
        let document = Node {
            tree: node.document,
            key: None,
            ..node
        };
        let mut nodes = Vec::new();
        document.collect_into(&mut nodes);
        let keys = || nodes.iter().filter_map(|node| node.key);
        let count = |is_match: fn(&str) -> bool| keys().filter(|key| is_match(key.text())).count();
        let indent = |is_kind: &dyn Fn(Node<'_>) -> bool| {
            nodes.iter().filter(|it| is_kind(**it)).find_map(|it| {
                let (key, start) = (it.key?.span.start, it.span().start);
                let columns = |at| it.file.indentation(at).len();
                let below_key = it.key_location() != it.location();
                if document.is_flow() {
                    let first = it.tree.written_entries().first()?.key.span.start;
                    columns(first).checked_sub(columns(key)).filter(|n| *n > 0)
                } else {
                    it.column(start)
                        .checked_sub(it.column(key))
                        .filter(|_| below_key)
                }
            })
        };
        let mapping_indent = indent(&|node| node.is_mapping()).unwrap_or(2).max(1);
        let is_quoted =
            |value: &Value| matches!(value, Value::Scalar(_, ScalarStyle::DoubleQuoted));
        Self {
            is_json: document.is_flow() && keys().all(|key| is_quoted(&key.value)),
            is_camel_case: count(is_camel_case) > count(is_snake_case),
            mapping_indent,
            sequence_indent: indent(&|node| node.is_sequence()).unwrap_or(mapping_indent),
        }
    }

    /// Formats the key of an entry of `mapping`. A quoted key is a name and keeps its spelling.
    fn format_key(self, mapping: Node<'_>, entry: &Entry) -> String {
        let key = mapping.child(&entry.key);
        let text = if self.is_camel_case && key.is_unquoted() && is_snake_case(key.text()) {
            to_camel_case(key.text())
        } else {
            key.text().to_owned()
        };
        let is_word = text.starts_with(char::is_alphabetic) && super::is_plain(&text);
        if self.is_json || !(is_word || key.is_unquoted()) {
            double_quote(&text)
        } else {
            text
        }
    }

    /// Formats `value` on one line.
    pub fn format_inline(self, value: Node<'_>) -> String {
        self.format_flow(value, None)
    }

    /// Formats `value` in flow style. JSON is spread over lines if there is a `margin`, which is
    /// the indentation of the line on which the value starts.
    pub fn format_flow(self, value: Node<'_>, margin: Option<&str>) -> String {
        let margin = margin.filter(|_| self.is_json && needs_block(value));
        let inner = margin.map(|margin| {
            let unit = if margin.starts_with('\t') { "\t" } else { " " };
            margin.to_owned() + &unit.repeat(self.mapping_indent)
        });
        let (open, parts, close): (_, Vec<_>, _) = if value.is_mapping() {
            let entries = value.tree.entries().iter();
            let format = |entry| self.format_flow_entry(value, entry, inner.as_deref());
            ('{', entries.map(format).collect(), '}')
        } else if value.is_sequence() {
            let format = |item| self.format_flow(item, inner.as_deref());
            ('[', value.items("").map(format).collect(), ']')
        } else if (self.is_json && !value.is_literal()) || value.text().contains('\n') {
            return double_quote(value.text());
        } else {
            return value.source().to_owned();
        };
        match margin.zip(inner) {
            Some((margin, inner)) => {
                let parts = parts.join(&format!(",\n{inner}"));
                format!("{open}\n{inner}{parts}\n{margin}{close}")
            }
            None => format!("{open}{}{close}", parts.join(", ")),
        }
    }

    pub fn format_flow_entry<'t>(
        self,
        mapping: Node<'t>,
        entry: &'t Entry,
        margin: Option<&str>,
    ) -> String {
        let value = self.format_flow(mapping.value_of(entry), margin);
        format!("{}: {value}", self.format_key(mapping, entry))
    }

    /// Formats what follows the colon of a key in `column` of a block mapping.
    pub fn format_block_value(self, value: Node<'_>, column: usize) -> String {
        if !needs_block(value) {
            format!(" {}", self.format_inline(value))
        } else if value.is_mapping() {
            self.format_block(value, column + self.mapping_indent)
        } else {
            self.format_block(value, column + self.sequence_indent)
        }
    }

    /// Formats a collection in block style. A newline precedes each line.
    pub fn format_block(self, value: Node<'_>, column: usize) -> String {
        let entries = value.tree.entries().iter();
        let entries = entries.map(|entry| self.format_block_entry(value, entry, column));
        let items = value.items("").map(|it| self.format_block_item(it, column));
        entries.chain(items).collect()
    }

    pub fn format_block_entry<'t>(
        self,
        mapping: Node<'t>,
        entry: &'t Entry,
        column: usize,
    ) -> String {
        let value = self.format_block_value(mapping.value_of(entry), column);
        format!(
            "\n{:column$}{}:{value}",
            "",
            self.format_key(mapping, entry)
        )
    }

    pub fn format_block_item(self, item: Node<'_>, column: usize) -> String {
        let text = if needs_block(item) {
            self.format_block(item, column + "- ".len())
        } else {
            self.format_inline(item)
        };
        format!("\n{:column$}- {}", "", text.trim_start())
    }
}

/// Returns whether `value` takes several lines. Scalars and lists of scalars take one.
pub(super) fn needs_block(value: Node<'_>) -> bool {
    !value.tree.entries().is_empty() || value.items("").any(Node::is_mapping)
}
