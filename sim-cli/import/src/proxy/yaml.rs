//! YAML, and with it JSON, as trees that know their lines.

use std::collections::BTreeMap;

use saphyr::{MarkedYaml, YamlData, YamlLoader};
use saphyr_parser::{Event, Parser, ScalarStyle, SpannedEventReceiver};

use super::{Directive, rest};

/// Tables and lists within each other.
const DEPTH_MAX: usize = 100;
/// Memory for a file, with the copies of what has an anchor: a few lines of them could fill any [bytes].
const SIZE_MAX: usize = 64 << 20;
/// Of a value besides its text [bytes].
const NODE: usize = 128;

#[derive(Clone, Copy, Debug)]
pub struct Node<'t>(&'t MarkedYaml<'t>);

/// What `read` makes of the documents of a text.
pub fn read<T>(text: &str, read: impl FnOnce(&[Node<'_>]) -> T) -> Result<T, String> {
    let (mut loader, mut size) = (YamlLoader::default(), 0);
    loader.early_parse(false);
    loader.allow_duplicate_keys(true);
    // Lists and tables that are not read to their end, and all values with an anchor: its number, and their sizes.
    let (mut open, mut anchored) = (Vec::new(), BTreeMap::new());
    for event in Parser::new_from_str(text) {
        let (event, span) =
            event.map_err(|error| format!("line {}: {}", error.marker().line(), error.info()))?;
        let before = size;
        size += NODE;
        match &event {
            Event::SequenceStart(anchor, _) | Event::MappingStart(anchor, _) => {
                open.push((*anchor, before));
            }
            Event::SequenceEnd | Event::MappingEnd => {
                anchored.extend(open.pop().map(|(anchor, before)| (anchor, size - before)));
            }
            Event::Alias(anchor) => size += anchored.get(anchor).copied().unwrap_or(0),
            Event::Scalar(text, _, anchor, _) => {
                size += text.len();
                anchored.insert(*anchor, size - before);
            }
            _ => {}
        }
        // The loader keeps a copy of each.
        size += open.iter().filter(|(anchor, _)| *anchor > 0).count() * (size - before);
        let line = span.start.line();
        loader.on_event(event, span);
        // Its only error left is that aliases stand for too much.
        if open.len() > DEPTH_MAX || size > SIZE_MAX || loader.error().is_some() {
            return Err(format!(
                "line {line}: too much to read: leave only the fleet in the file"
            ));
        }
    }
    let documents = loader.into_documents();
    Ok(read(&documents.iter().map(Node).collect::<Vec<_>>()))
}

/// Whether a text needs no quotes.
fn is_plain(text: &str) -> bool {
    text.chars()
        .all(|c| c.is_ascii_alphanumeric() || "._-+/".contains(c))
}

/// Keys and their values in one line.
pub(super) fn table<'k>(entries: impl Iterator<Item = (&'k str, String)>) -> String {
    let entry = |(key, value)| {
        if is_plain(key) {
            format!("{key}: {value}")
        } else {
            format!("{key:?}: {value}")
        }
    };
    format!("{{{}}}", entries.map(entry).collect::<Vec<_>>().join(", "))
}

impl<'t> Node<'t> {
    pub fn line(self) -> usize {
        self.0.span.start.line()
    }

    /// Whether both are the same place of the file.
    pub fn is(self, other: Self) -> bool {
        std::ptr::eq(self.0, other.0)
    }

    fn data(self) -> &'t YamlData<'t, MarkedYaml<'t>> {
        if let YamlData::Tagged(_, value) = &self.0.data {
            &value.data
        } else {
            &self.0.data
        }
    }

    /// The value of a dotted key; of none itself. Keys may be written as in `lb_policy` or `lbPolicy`.
    pub fn get(self, path: &str) -> Option<Self> {
        if path.is_empty() {
            return Some(self);
        }
        let (first, inner) = path.split_once('.').unwrap_or((path, ""));
        self.entries("")
            .find(|(key, _)| rest(key, first) == Some(""))?
            .1
            .get(inner)
    }

    /// Empty for lists and tables.
    pub fn text(self) -> &'t str {
        if let YamlData::Representation(text, ..) = self.data() {
            text
        } else {
            ""
        }
    }

    pub fn text_of(self, path: &str) -> &'t str {
        self.get(path).map_or("", Self::text)
    }

    pub fn entries(self, path: &str) -> impl Iterator<Item = (&'t str, Self)> {
        let table = self.get(path).and_then(|node| node.data().as_mapping());
        table
            .into_iter()
            .flatten()
            .map(|(key, value)| (Node(key).text(), Node(value)))
    }

    pub fn items(self, path: &str) -> impl Iterator<Item = Self> {
        let list = self.get(path).and_then(|node| node.data().as_sequence());
        list.into_iter().flatten().map(Node)
    }

    /// All of it in one line of YAML, without keys that are among these.
    pub fn flow(self, without: &[&str]) -> String {
        let is_kept = |key: &str| without.iter().all(|own| rest(key, own) != Some(""));
        match self.data() {
            YamlData::Mapping(_) => {
                let entries = self.entries("").filter(|(key, _)| is_kept(key));
                table(entries.map(|(key, value)| (key, value.flow(without))))
            }
            YamlData::Sequence(_) => {
                let items = self.items("").map(|item| item.flow(without));
                format!("[{}]", items.collect::<Vec<_>>().join(", "))
            }
            // Numbers and truth values have no quotes.
            YamlData::Representation(text, ScalarStyle::Plain, _) if is_plain(text) => {
                text.to_string()
            }
            _ => format!("{:?}", self.text()),
        }
    }

    /// All tables with one of these dotted keys, but for those inside such a table.
    pub fn with(self, paths: &[&str]) -> Vec<Self> {
        if paths.iter().any(|path| self.get(path).is_some()) {
            return vec![self];
        }
        let inner = self.items("").chain(self.entries("").map(|(_, node)| node));
        inner.flat_map(|node| node.with(paths)).collect()
    }

    /// Everything in it as `name.key value`. Tables are named too: an empty one can mean something.
    pub fn told(self, name: &str) -> Vec<Directive> {
        let items = self.items("").flat_map(|item| item.told(name));
        let entries = self
            .entries("")
            .flat_map(|(key, node)| node.told(&format!("{name}.{key:.100}")));
        let inner = items.chain(entries).collect();
        if matches!(self.data(), YamlData::Sequence(_)) {
            return inner;
        }
        // Aliases can repeat a long text many times.
        let own = Directive {
            line: self.line(),
            text: format!("{name} {:.200}", self.text()),
        };
        [vec![own], inner].concat()
    }
}
