//! Edits that keep the comments and the layout of a file.
//!
//! New values are given as YAML text, usually in flow style. They are written in block style
//! inside block collections, in flow style inside flow collections, and as JSON inside JSON.
//! Unquoted keys in `snake_case` become `camelCase` if the document mostly uses that.
//!
//! An edit fails with [`EditError::Unsafe`] if it would change an alias, or an anchored node that
//! is used elsewhere. Setting the value that already applies always succeeds and changes nothing.

use std::ops::Range;

use saphyr_parser::ScalarStyle;

use super::style::{Style, double_quote, needs_block};
use super::tree::{Entry, Value, after_colon};
use super::{Node, is_same_key, read};
use crate::proxy::EditError;
use crate::{SourceFile, Splice};

const SHARED: EditError = EditError::Unsafe("the setting is shared through a YAML anchor");
const MALFORMED: EditError = EditError::Unsafe("the edited file would be malformed");

/// Merges `entries`, such as `retries: {attempts: 2}`, into the mapping `node`.
///
/// Mappings are merged, a list of one mapping is merged into the first item, and other values are
/// replaced. A scalar that comes from a merge key (`<<`) is overridden by a new entry.
pub fn merge(node: Node<'_>, entries: &str) -> Result<SourceFile, EditError> {
    edit(node, entries, |editor, new| editor.merge(node, new))
}

/// Sets each of `entries` in the mapping `node`. Unlike [`merge`], it replaces their values as a
/// whole.
pub fn replace(node: Node<'_>, entries: &str) -> Result<SourceFile, EditError> {
    edit(node, entries, |editor, new| {
        editor.update_entries(node, new, Editor::set)
    })
}

/// Replaces `node` with `value`.
pub fn set(node: Node<'_>, value: &str) -> Result<SourceFile, EditError> {
    edit(node, value, |editor, new| editor.set(node, new))
}

/// Adds `item` at the end of the sequence `node`, which must not be empty.
pub fn append_item(node: Node<'_>, item: &str) -> Result<SourceFile, EditError> {
    edit(node, item, |editor, item| {
        check_unshared(node)?;
        let last = node.items("").last().ok_or(EditError::NoPlace)?;
        let style = editor.style;
        if node.is_flow() {
            editor.extend_flow(node, last.span(), |margin| {
                vec![style.format_flow(item, margin)]
            });
        } else {
            let text = style.format_block_item(item, node.column(node.span().start));
            editor.insert_below(node, node.span().end, text);
        }
        Ok(())
    })
}

/// Removes the entry at the dotted `path` below `node`. The keys may contain dots themselves.
/// Nothing changes if there is no such entry. A mapping that loses its last entry becomes `{}`.
pub fn remove(node: Node<'_>, path: &str) -> Result<SourceFile, EditError> {
    let Some((mapping, entry)) = node.find_path(path) else {
        return Ok(node.file.clone());
    };
    let written = mapping.tree.written_entries();
    let has_key = |other: &&Entry| other.key.text() == entry.key.text();
    let mut inherited = written.iter().flat_map(Entry::merged_entries);
    if inherited.any(|other| has_key(&other)) || entry.value.contains_aliased() {
        return Err(SHARED);
    }
    if written.iter().filter(has_key).count() > 1 {
        return Err(EditError::Unsafe("the key appears more than once"));
    }
    let span = |entry: &Entry| entry.key.span.start..entry.value.span.end;
    let spans: Vec<_> = written.iter().map(span).collect();
    remove_child(mapping, &spans, &span(entry), "{}")
}

/// Removes `item` from the sequence `node`. A sequence that loses its last item becomes `[]`.
pub fn remove_item(node: Node<'_>, item: Node<'_>) -> Result<SourceFile, EditError> {
    if item.tree.contains_aliased() {
        return Err(SHARED);
    }
    let span = |item: Node<'_>| {
        let Range { start, end } = item.span();
        let before = node.file.text()[..start].trim_end();
        let dash = before.strip_suffix('-').filter(|_| !node.is_flow());
        dash.map_or(start, str::len)..end
    };
    let spans: Vec<_> = node.items("").map(span).collect();
    remove_child(node, &spans, &span(item), "[]")
}

/// Adds the mapping `document` at the end of `file`, in block style with the file's indentation.
///
/// # Errors
///
/// Fails with [`EditError::NoPlace`] if the file is JSON, which has only one document.
pub fn append_document(file: &SourceFile, document: &str) -> Result<SourceFile, EditError> {
    let append = |documents: &[Node<'_>]| {
        let last = documents.last().ok_or(EditError::NoPlace)?;
        let model = *documents.iter().rfind(|it| !it.is_null()).unwrap_or(last);
        edit(model, document, |editor, new| {
            if editor.style.is_json {
                return Err(EditError::NoPlace);
            }
            let text = file.text();
            let newline = if text.ends_with('\n') { "" } else { "\n" };
            let is_separated = text.trim_end().ends_with("\n---");
            let separator = if is_separated { "" } else { "---\n" };
            let body = editor.style.format_block(new, 0);
            let added = format!("{newline}{separator}{}\n", body.trim_start());
            editor.splices.push(Splice::insert(text.len(), added));
            Ok(())
        })
    };
    read(file, append).map_err(|_| MALFORMED)?
}

/// Parses `text`, lets `change` collect the splices, and applies them to the file of `node`.
fn edit(
    node: Node<'_>,
    text: &str,
    change: impl FnOnce(&mut Editor, Node<'_>) -> Result<(), EditError>,
) -> Result<SourceFile, EditError> {
    let mut editor = Editor::new(node);
    let apply = |new: &[Node<'_>]| change(&mut editor, *new.first().ok_or(MALFORMED)?);
    read(&SourceFile::new("edit", text), apply).map_err(|_| MALFORMED)??;
    editor.finish(node.file)
}

/// Removes the entry or item at `removed` from `collection`, whose children are at `spans`.
fn remove_child(
    collection: Node<'_>,
    spans: &[Range<usize>],
    removed: &Range<usize>,
    empty: &str,
) -> Result<SourceFile, EditError> {
    check_unshared(collection)?;
    let index = spans.iter().position(|span| span == removed);
    let index = index.ok_or(EditError::NoPlace)?;
    let file = collection.file;
    let lines = file.line_range(removed.start).start..file.line_range(removed.end).end;
    let starts_line = file.text()[lines.start..removed.start].trim().is_empty();
    let rest_of_line = file.text()[removed.end..lines.end].trim_start();
    let after_comma = rest_of_line.strip_prefix(',').map(str::trim_start);
    let ends_line = after_comma.is_some_and(|rest| rest.is_empty() || rest.starts_with('#'));
    let range = match (spans[..index].last(), spans.get(index + 1)) {
        (None, None) => return set(collection, empty),
        _ if starts_line && (ends_line || !collection.is_flow()) => lines,
        (_, Some(next)) => removed.start..next.start,
        (Some(previous), None) => previous.end..removed.end,
    };
    let mut editor = Editor::new(collection);
    editor.splices.push(Splice::replace(range, ""));
    editor.finish(file)
}

const fn check_unshared(node: Node<'_>) -> Result<(), EditError> {
    if node.is_shared { Err(SHARED) } else { Ok(()) }
}

/// Returns whether both nodes have the same content.
fn is_equal(old: Node<'_>, new: Node<'_>) -> bool {
    let (old_tree, new_tree) = (old.tree, new.tree);
    (old.is_mapping(), old.is_sequence()) == (new.is_mapping(), new.is_sequence())
        && old.text() == new.text()
        && old_tree.items().len() == new_tree.items().len()
        && old_tree.entries().len() == new_tree.entries().len()
        && (old.items("").zip(new.items(""))).all(|(old, new)| is_equal(old, new))
        && new.entries("").all(|(key, new)| {
            let entry = old.find_entry(key);
            entry.is_some_and(|entry| is_equal(old.value_of(entry), new))
        })
}

/// Returns the offset at which the line that contains `offset` ends, before its line ending.
fn line_end(file: &SourceFile, offset: usize) -> usize {
    let line = file.line_range(offset);
    let text = file.text()[line.clone()].trim_end_matches(['\r', '\n']);
    line.start + text.len()
}

/// Collects the splices of one edit.
struct Editor {
    style: Style,
    splices: Vec<Splice>,
}

impl Editor {
    fn new(node: Node<'_>) -> Self {
        Self {
            style: Style::of(node),
            splices: Vec::new(),
        }
    }

    fn finish(self, file: &SourceFile) -> Result<SourceFile, EditError> {
        let edited = file.with_splices(self.splices);
        read(&edited, |_| ()).map_err(|_| MALFORMED)?;
        Ok(edited)
    }

    fn merge(&mut self, old: Node<'_>, new: Node<'_>) -> Result<(), EditError> {
        if old.is_mapping() && new.is_mapping() {
            return self.update_entries(old, new, Self::merge);
        }
        match (old.items("").next(), &new.items("").collect::<Vec<_>>()[..]) {
            (Some(first), [only]) if first.is_mapping() && only.is_mapping() => {
                self.merge(first, *only)
            }
            _ => self.set(old, new),
        }
    }

    /// Calls `update` for the entries of `new` that `old` has, and adds the others.
    fn update_entries(
        &mut self,
        old: Node<'_>,
        new: Node<'_>,
        update: fn(&mut Self, Node<'_>, Node<'_>) -> Result<(), EditError>,
    ) -> Result<(), EditError> {
        let Some(last) = old.tree.resolve().written_entries().last() else {
            return self.set(old, new);
        };
        let mut added = Vec::new();
        for entry in new.tree.entries() {
            let (key, value) = (new.child(&entry.key), new.value_of(entry));
            let is_match = |other: &&Entry| {
                let other = other.key.text();
                other == key.text() || (key.is_unquoted() && is_same_key(other, key.text()))
            };
            let is_scalar = !value.is_mapping() && !value.is_sequence();
            match old.find_entry(key.text()).filter(is_match) {
                Some(it) if it.is_inherited && is_scalar && !is_equal(old.value_of(it), value) => {
                    added.push(entry);
                }
                Some(existing) => update(self, old.value_of(existing), value)?,
                None => added.push(entry),
            }
        }
        if added.is_empty() {
            return Ok(());
        }
        check_unshared(old)?;
        let style = self.style;
        if old.is_flow() {
            self.extend_flow(old, last.key.span.start..last.value.span.end, |margin| {
                let format = |entry| style.format_flow_entry(new, entry, margin);
                added.into_iter().map(format).collect()
            });
        } else {
            let column = old.column(old.span().start);
            let format = |entry| style.format_block_entry(new, entry, column);
            self.insert_below(old, old.span().end, added.into_iter().map(format).collect());
        }
        Ok(())
    }

    /// Inserts `text` after the comment, if any, on the line that contains `offset`.
    fn insert_below(&mut self, node: Node<'_>, offset: usize, text: String) {
        let end = line_end(node.file, offset);
        self.splices.push(Splice::insert(end, text));
    }

    /// Adds children after `last` in a flow collection. `format` gets their indentation if each
    /// child has a line of its own.
    fn extend_flow(
        &mut self,
        collection: Node<'_>,
        last: Range<usize>,
        format: impl FnOnce(Option<&str>) -> Vec<String>,
    ) {
        let file = collection.file;
        let margin = file.indentation(last.start);
        let has_lines = collection.column(last.start) == margin.len();
        let separator = if has_lines {
            format!(",\n{margin}")
        } else {
            ", ".to_owned()
        };
        let text = format(has_lines.then_some(margin)).join(&separator);
        let rest_of_line = file.text()[last.end..line_end(file, last.end)].trim_start();
        if has_lines && rest_of_line.starts_with('#') {
            self.splices.push(Splice::insert(last.end, ","));
            self.insert_below(collection, last.end, format!("\n{margin}{text}"));
        } else {
            let splice = Splice::insert(last.end, separator + &text);
            self.splices.push(splice);
        }
    }

    fn set(&mut self, old: Node<'_>, new: Node<'_>) -> Result<(), EditError> {
        if is_equal(old, new) {
            return Ok(());
        }
        check_unshared(old)?;
        if old.tree.contains_aliased() {
            return Err(SHARED);
        }
        let (file, span) = (old.file, old.span());
        let is_scalar = |node: Node<'_>| matches!(node.value(), Value::Scalar(..));
        let is_text = is_scalar(new) && !new.is_literal();
        let in_flow = old.parent.is_some_and(|it| old.child(it).is_flow());
        let is_block = !in_flow && !self.style.is_json;
        let text = match old.value() {
            Value::Scalar(_, ScalarStyle::DoubleQuoted) if is_text => double_quote(new.text()),
            Value::Scalar(_, ScalarStyle::SingleQuoted) if is_text => {
                format!("'{}'", new.text().replace('\'', "''"))
            }
            Value::Scalar(_, ScalarStyle::Plain) if is_scalar(new) && !span.is_empty() => {
                self.style.format_inline(new)
            }
            // A flow collection that has content keeps its style.
            _ if old.is_flow() && needs_block(old) && is_block => self.style.format_inline(new),
            _ if is_block && old.key.is_some() => return self.set_block_value(old, new),
            _ if is_block && needs_block(new) => {
                let text = self.style.format_block(new, old.column(span.start));
                text.trim_start().to_owned()
            }
            _ => {
                let margin = file.indentation(span.start);
                let margin = Some(margin).filter(|it| !it.is_empty());
                let space = if span.is_empty() { " " } else { "" };
                space.to_owned() + &self.style.format_flow(new, margin)
            }
        };
        self.splices.push(Splice::replace(span, text));
        Ok(())
    }

    /// Replaces the value of an entry in a block mapping. A comment after the key stays there.
    fn set_block_value(&mut self, old: Node<'_>, new: Node<'_>) -> Result<(), EditError> {
        let (file, key) = (old.file, old.key.ok_or(EditError::NoPlace)?);
        let colon = after_colon(file.text(), key.span.end).ok_or(MALFORMED)?;
        let (end, key_line_end) = (old.span().end, line_end(file, colon));
        let text = (self.style).format_block_value(new, old.column(key.span.start));
        if !needs_block(new) {
            self.splices.push(Splice::replace(colon..end, text));
        } else if end <= key_line_end {
            self.splices.push(Splice::replace(colon..end, ""));
            self.insert_below(old, colon, text);
        } else {
            let has_comment = file.text()[colon..].trim_start().starts_with('#');
            let start = if has_comment { key_line_end } else { colon };
            self.splices.push(Splice::replace(start..end, text));
        }
        Ok(())
    }
}
