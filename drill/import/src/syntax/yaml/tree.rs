//! Builds the tree of each document from the events of the parser.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::rc::Rc;

use saphyr_parser::{Event, Parser, ScalarStyle};
use sim_core::UserError;

use crate::SourceFile;

/// Maximum nesting depth of mappings and sequences, including expanded aliases. Deeper trees could
/// overflow the stack.
pub(super) const MAX_DEPTH: usize = 100;
/// Maximum size of one file with its aliases expanded. Without a limit, a few lines of aliases
/// could exhaust the memory of whatever walks the tree.
const MAX_BYTES: usize = 64 << 20;
/// The estimated memory of a node, excluding its text.
const NODE_BYTES: usize = 128;

/// A node as it is written in the file.
pub(super) struct Tree {
    pub value: Value,
    /// The bytes of the node, without its anchor and its tag.
    pub span: Range<usize>,
    /// Whether an alias refers to this node.
    pub is_aliased: Cell<bool>,
    /// The estimated memory with all aliases expanded.
    bytes: usize,
    /// The nesting depth with all aliases expanded. It is 0 for a scalar.
    depth: usize,
}

pub(super) enum Value {
    Scalar(String, ScalarStyle),
    Sequence(Vec<Rc<Tree>>),
    Mapping {
        /// The entries in the file, including merge keys and duplicates.
        written: Vec<Entry>,
        /// The entries that apply. The last of duplicate keys wins, and merge keys are expanded.
        effective: Vec<Entry>,
    },
    Alias(Rc<Tree>),
}

#[derive(Clone)]
pub(super) struct Entry {
    pub key: Rc<Tree>,
    pub value: Rc<Tree>,
    /// Whether the entry comes from a merge key (`<<`).
    pub is_inherited: bool,
}

impl Tree {
    /// Returns the node that an alias refers to, or the node itself.
    pub fn resolve(&self) -> &Self {
        match &self.value {
            Value::Alias(target) => target,
            _ => self,
        }
    }

    pub fn text(&self) -> &str {
        match &self.resolve().value {
            Value::Scalar(text, _) => text,
            _ => "",
        }
    }

    pub fn items(&self) -> &[Rc<Self>] {
        match &self.resolve().value {
            Value::Sequence(items) => items,
            _ => &[],
        }
    }

    pub fn entries(&self) -> &[Entry] {
        match &self.resolve().value {
            Value::Mapping { effective, .. } => effective,
            _ => &[],
        }
    }

    pub fn written_entries(&self) -> &[Entry] {
        match &self.value {
            Value::Mapping { written, .. } => written,
            _ => &[],
        }
    }

    /// Returns whether an alias refers to this node or to a part of it.
    pub fn contains_aliased(&self) -> bool {
        self.is_aliased.get()
            || match &self.value {
                Value::Sequence(items) => items.iter().any(|item| item.contains_aliased()),
                Value::Mapping { written, .. } => written
                    .iter()
                    .any(|entry| entry.key.contains_aliased() || entry.value.contains_aliased()),
                Value::Scalar(..) | Value::Alias(_) => false,
            }
    }

    fn leaf(value: Value, span: Range<usize>) -> Self {
        let (bytes, depth) = match &value {
            Value::Alias(target) => (target.bytes, target.depth),
            Value::Scalar(text, _) => (text.len(), 0),
            _ => (0, 0),
        };
        Self {
            value,
            span,
            is_aliased: Cell::new(false),
            bytes: bytes + NODE_BYTES,
            depth,
        }
    }
}

/// A collection whose end the parser has not reached.
struct OpenCollection {
    /// The ID of its anchor, or 0.
    anchor: usize,
    start: usize,
    /// The items, or alternating keys and values.
    children: Vec<Rc<Tree>>,
}

impl OpenCollection {
    /// `end` is the offset of the token that ends the collection.
    fn close(self, is_mapping: bool, end: usize, text: &str) -> Tree {
        let Self {
            mut start,
            children,
            ..
        } = self;
        let end = if text[start..].starts_with(['{', '[']) && text[end..].starts_with(['}', ']']) {
            end + 1
        } else {
            children.last().map_or(start, |last| last.span.end)
        };
        // The parser places a sequence that is not indented after its first dash.
        if !is_mapping && !text[start..].starts_with(['-', '[']) {
            start = text[..start].rfind('-').unwrap_or(start);
        }
        Tree {
            span: start.min(end)..end,
            is_aliased: Cell::new(false),
            bytes: NODE_BYTES + children.iter().map(|child| child.bytes).sum::<usize>(),
            depth: 1 + children.iter().map(|child| child.depth).max().unwrap_or(0),
            value: if is_mapping {
                build_mapping(&children)
            } else {
                Value::Sequence(children)
            },
        }
    }
}

/// Parses the documents of `file`.
pub(super) fn load(file: &SourceFile) -> Result<Vec<Rc<Tree>>, UserError> {
    let text = file.text();
    // The parser counts characters, not bytes.
    let offsets = file.content().char_indices();
    let offsets: Vec<usize> = offsets.map(|(at, _)| at + file.content_start()).collect();
    let offset = |index: usize| offsets.get(index).copied().unwrap_or(text.len());
    let (mut documents, mut open) = (Vec::new(), Vec::<OpenCollection>::new());
    let (mut anchored, mut bytes) = (BTreeMap::<usize, Rc<Tree>>::new(), 0);
    for event in Parser::new_from_iter(file.content().chars()) {
        let (event, marks) =
            event.map_err(|error| file.line(error.marker().line()).error(error.info()))?;
        let span = offset(marks.start.index())..offset(marks.end.index());
        let invalid = |message: &str| file.line(marks.start.line()).error(message);
        let too_large =
            || invalid("the YAML is too large; keep only the parts that describe the backend");
        let (tree, anchor) = match event {
            Event::SequenceStart(anchor, _) | Event::MappingStart(anchor, _) => {
                open.push(OpenCollection {
                    anchor,
                    start: skip_properties(text, span),
                    children: Vec::new(),
                });
                if open.len() > MAX_DEPTH {
                    return Err(too_large());
                }
                continue;
            }
            Event::SequenceEnd | Event::MappingEnd => {
                let Some(collection) = open.pop() else {
                    continue;
                };
                let (anchor, is_mapping) = (collection.anchor, event == Event::MappingEnd);
                (collection.close(is_mapping, span.start, text), anchor)
            }
            Event::Alias(anchor) => {
                let target = anchored.get(&anchor);
                let target = target.ok_or_else(|| invalid("the alias is inside its own anchor"))?;
                target.is_aliased.set(true);
                (Tree::leaf(Value::Alias(Rc::clone(target)), span), 0)
            }
            Event::Scalar(value, style, anchor, _) => {
                let previous = open.last().and_then(|parent| parent.children.last());
                let span = scalar_span(text, span, &value, style, previous.map(Rc::as_ref));
                let value = Value::Scalar(value.into_owned(), style);
                (Tree::leaf(value, span), anchor)
            }
            _ => continue,
        };
        bytes += match tree.value {
            Value::Scalar(..) | Value::Alias(_) => tree.bytes,
            _ => NODE_BYTES,
        };
        if bytes > MAX_BYTES || open.len() + tree.depth > MAX_DEPTH {
            return Err(too_large());
        }
        let tree = Rc::new(tree);
        if anchor > 0 {
            anchored.insert(anchor, Rc::clone(&tree));
        }
        let parent = open.last_mut().map(|parent| &mut parent.children);
        parent.unwrap_or(&mut documents).push(tree);
    }
    Ok(documents)
}

/// Returns the offset in `span` that follows the anchor and the tag, and any comments after them.
fn skip_properties(text: &str, span: Range<usize>) -> usize {
    let mut rest = &text[span.start..];
    while text.len() - rest.len() < span.end && rest.starts_with(['&', '!', '#']) {
        let is_comment = rest.starts_with('#');
        let is_end = |c: char| c == '\n' || (!is_comment && c.is_ascii_whitespace());
        rest = rest[rest.find(is_end).unwrap_or(rest.len())..].trim_ascii_start();
    }
    (text.len() - rest.len()).min(span.end.max(span.start))
}

/// Returns the exact bytes of a scalar. The parser's span can include the comment that follows.
/// `previous` is the node before the scalar in the same collection.
fn scalar_span(
    text: &str,
    span: Range<usize>,
    value: &str,
    style: ScalarStyle,
    previous: Option<&Tree>,
) -> Range<usize> {
    let start = skip_properties(text, span.clone());
    let source = &text[start..span.end.max(start)];
    let is_omitted = value.is_empty() || (value == "~" && !source.starts_with('~'));
    match style {
        ScalarStyle::Plain if is_omitted => {
            let after_key = previous.and_then(|key| after_colon(text, key.span.end));
            let at = after_key.unwrap_or_else(|| text[..start].trim_ascii_end().len());
            at..at
        }
        ScalarStyle::SingleQuoted | ScalarStyle::DoubleQuoted => {
            start..start + quoted_length(source)
        }
        _ => start..start + source.trim_ascii_end().len(),
    }
}

/// Returns the offset after the colon that follows the key that ends at `key_end`.
pub(super) fn after_colon(text: &str, key_end: usize) -> Option<usize> {
    let rest = text[key_end..].trim_ascii_start().strip_prefix(':')?;
    Some(text.len() - rest.len())
}

/// Returns the length of the quoted scalar that `source` starts with.
fn quoted_length(source: &str) -> usize {
    let (bytes, mut at) = (source.as_bytes(), 1);
    while at < bytes.len() {
        match (bytes[0], &bytes[at..]) {
            (b'"', [b'\\', ..]) | (b'\'', [b'\'', b'\'', ..]) => at += 2,
            (quote, [next, ..]) if quote == *next => return at + 1,
            _ => at += 1,
        }
    }
    bytes.len()
}

fn build_mapping(children: &[Rc<Tree>]) -> Value {
    let written = children.chunks_exact(2).map(|pair| Entry {
        key: Rc::clone(&pair[0]),
        value: Rc::clone(&pair[1]),
        is_inherited: false,
    });
    let written: Vec<Entry> = written.collect();
    let mut keys = BTreeSet::new();
    let mut effective: Vec<Entry> = (written.iter().rev())
        .filter(|entry| !entry.is_merge_key() && keys.insert(entry.key.text()))
        .cloned()
        .collect();
    effective.reverse();
    for entry in written.iter().flat_map(Entry::merged_entries) {
        if keys.insert(entry.key.text()) {
            effective.push(Entry {
                is_inherited: true,
                ..entry.clone()
            });
        }
    }
    Value::Mapping { written, effective }
}

impl Entry {
    fn is_merge_key(&self) -> bool {
        matches!(&self.key.value, Value::Scalar(text, ScalarStyle::Plain) if text == "<<")
    }

    /// Iterates over the entries that a merge key adds. Other entries add none.
    pub fn merged_entries(&self) -> impl Iterator<Item = &Self> {
        let sources = std::iter::once(&self.value).chain(self.value.items());
        let sources = sources.filter(|_| self.is_merge_key());
        sources.flat_map(|source| source.entries())
    }
}
