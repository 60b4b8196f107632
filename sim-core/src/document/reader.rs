//! Takes tables out of the tree, and collects the errors of the file.
//!
//! A value that cannot be read is replaced by a placeholder, so that the rest of the file is still read.
//! [`SettingsReader::invalid`] lists the keys of placeholders: no check reports them.

use std::collections::BTreeMap;
use std::iter::successors;

use super::error::{ConfigError, Origin};
use super::suggest::nearest;
use super::toml_tree::{Entry, Node, Place, Text, Value};

/// Longest piece of the text quoted in an error [characters].
const FOUND_CHARS_MAX: usize = 60;

/// The problem of a key that does not exist where it stands.
pub const UNKNOWN_KEY: &str = "unknown key";

/// Returns the text of a file that a scenario names.
pub type ReadFile<'a> = dyn Fn(&str) -> Result<String, String> + 'a;

#[derive(Default)]
pub struct SettingsReader<'a> {
    /// `None`: no file may be named.
    pub read: Option<&'a ReadFile<'a>>,
    pub errors: Vec<ConfigError>,
    /// Keys whose value is a placeholder.
    pub invalid: Vec<String>,
    /// Where each key and its value are written.
    places: BTreeMap<String, (Place, Place)>,
    texts: Texts<'a>,
    /// What 100 % of a rate stands for [1/s]; `None`: it depends on what servers remember.
    pub capacity_per_s: Option<f64>,
    /// Metrics that the file may name; `None`: any.
    pub metrics: Option<&'a [&'a str]>,
    /// Keys that a table of a policy may hold for its load balancers.
    pub of_balancers: &'a [&'static str],
    /// Tables that others may refer to by name.
    pub named: BTreeMap<String, Node>,
    /// What calls of each fleet behind cost.
    pub calls: BTreeMap<String, [f64; 2]>,
    /// Names of the kinds of requests.
    pub kinds: Vec<String>,
}

/// The texts that places are in.
#[derive(Clone, Copy, Debug, Default)]
pub struct Texts<'a> {
    pub file: &'a str,
    pub overlay: &'a str,
    /// As `key=value`.
    pub overrides: &'a [String],
}

#[derive(Clone, Debug)]
pub struct Item<'t> {
    /// Dotted path.
    pub path: String,
    pub node: &'t Node,
}

impl<'a> SettingsReader<'a> {
    pub fn new(read: Option<&'a ReadFile<'a>>, texts: Texts<'a>) -> Self {
        Self {
            read,
            texts,
            capacity_per_s: Some(0.0),
            ..Self::default()
        }
    }

    /// A new one for another view of the same file.
    #[must_use]
    pub fn again(&self) -> Self {
        let Self {
            read,
            texts,
            of_balancers,
            ..
        } = *self;
        Self {
            of_balancers,
            calls: self.calls.clone(),
            ..Self::new(read, texts)
        }
    }

    /// Adds an error: the value of `item` cannot be used.
    pub fn refuse(&mut self, item: &Item<'_>, problem: impl Into<String>) -> &mut ConfigError {
        self.refuse_at(&item.path, Some(&item.node.place), problem)
    }

    /// The same for the value of `key`, pointing at `place`.
    pub fn refuse_at(
        &mut self,
        key: &str,
        place: Option<&Place>,
        problem: impl Into<String>,
    ) -> &mut ConfigError {
        let mut error = ConfigError::new(key, problem);
        if let Some(place) = place {
            self.put(&mut error, place);
        }
        self.invalid.push(key.to_owned());
        self.errors.push(error);
        self.errors.last_mut().expect("just pushed")
    }

    /// The same for a value of the wrong type.
    pub fn refuse_type(&mut self, item: &Item<'_>, expected: &str) -> &mut ConfigError {
        let found = match &item.node.value {
            Value::Text(_) => "a text",
            Value::Whole(_) => "a whole number",
            Value::Float(_) => "a number",
            Value::Flag(_) => "true or false",
            Value::Other => "a date",
            Value::List(_) => "a list",
            Value::Table(_) => "a table",
        };
        self.refuse(item, format!("must be {expected}, not {found}"))
    }

    /// Gives an error of a checked scenario the place of its key, or else of the nearest table around it.
    pub fn locate(&self, mut error: ConfigError) -> ConfigError {
        let mut paths = successors(Some(&*error.key), |path| Some(path.rsplit_once('.')?.0));
        let place = paths.find_map(|path| Some((path == error.key, &self.places.get(path)?.1)));
        if let Some((is_exact, place)) = place {
            let found = error.found.take();
            self.put(&mut error, place);
            if !is_exact {
                error.found = found;
            }
        }
        error
    }

    /// Whether the value of `key` comes from an override or a sweep.
    pub fn is_overridden(&self, key: &str) -> bool {
        self.places
            .get(key)
            .is_some_and(|(_, value)| value.text != Text::File)
    }

    /// Where `key` itself is written.
    pub fn key_place(&self, key: &str) -> Option<Place> {
        self.places.get(key).map(|(key, _)| key.clone())
    }

    /// Writes the place and the text there into an error.
    fn put(&self, error: &mut ConfigError, place: &Place) {
        let text = match place.text {
            Text::File => self.texts.file,
            Text::Overlay => {
                error.origin = Origin::Overlay;
                self.texts.overlay
            }
            Text::Override(number) => {
                let text = self.texts.overrides.get(number).map_or("", String::as_str);
                error.origin = Origin::Override(text.to_owned());
                text
            }
            Text::BuiltIn => return,
        };
        error.span = Some(place.span.clone());
        let found = text.get(place.span.clone()).unwrap_or_default();
        let line = found.lines().next().unwrap_or_default();
        let short: String = line.chars().take(FOUND_CHARS_MAX).collect();
        error.found = Some(if short.len() < found.len() {
            format!("{short} ...")
        } else {
            short
        });
    }
}

/// A table being read. It remembers which keys were read, and reports the others as unknown.
#[derive(Default)]
pub struct Section<'t> {
    pub(super) path: String,
    pub(super) place: Option<Place>,
    entries: &'t [Entry],
    known: Vec<&'static str>,
    /// The file has a single word in place of the table.
    is_word: bool,
}

impl<'t> Section<'t> {
    /// The table at the top of the file.
    pub fn root(node: &'t Node) -> Self {
        Self {
            entries: node.entries(),
            ..Self::default()
        }
    }

    /// A table that is not in the file.
    pub fn absent(path: String) -> Self {
        Self {
            path,
            ..Self::default()
        }
    }

    /// The table in `item`; anything else is an error, and is read as an empty table.
    pub fn open(reader: &mut SettingsReader<'_>, item: &Item<'t>) -> Self {
        if !matches!(item.node.value, Value::Table(_)) {
            reader.refuse_type(item, "a table");
        }
        Self {
            entries: item.node.entries(),
            is_word: false,
            ..Self::empty(item)
        }
    }

    /// The table that `item` would be, without any key.
    pub fn empty(item: &Item<'_>) -> Self {
        let is_word = matches!(item.node.value, Value::Text(_));
        Self {
            place: Some(item.node.place.clone()),
            is_word,
            ..Self::absent(item.path.clone())
        }
    }

    pub fn get(&mut self, reader: &mut SettingsReader<'_>, key: &'static str) -> Option<Item<'t>> {
        if !self.known.contains(&key) {
            self.known.push(key);
        }
        let entry = self.entries.iter().find(|entry| entry.key == key)?;
        Some(enter(reader, join(&self.path, key), entry))
    }

    /// The value of `key` as `parse` reads it; `None` also if it cannot be read.
    pub fn read<T>(
        &mut self,
        reader: &mut SettingsReader<'_>,
        key: &'static str,
        parse: impl FnOnce(&mut SettingsReader<'_>, &Item<'t>) -> Option<T>,
    ) -> Option<T> {
        let item = self.get(reader, key)?;
        parse(reader, &item)
    }

    /// Like [`Self::read`], but a missing key is an error; `example` is a value for it.
    pub fn need<T>(
        &mut self,
        reader: &mut SettingsReader<'_>,
        key: &'static str,
        example: &str,
        parse: impl FnOnce(&mut SettingsReader<'_>, &Item<'t>) -> Option<T>,
    ) -> Option<T> {
        let item = self.get(reader, key);
        if item.is_none() {
            self.miss(reader, key, example);
        }
        parse(reader, &item?)
    }

    /// Reports that `key` is missing, unless the whole table is; `example` is a value for it.
    pub fn miss(&self, reader: &mut SettingsReader<'_>, key: &str, example: &str) {
        if self.place.is_none() && !self.path.is_empty() {
            return;
        }
        let path = join(&self.path, key);
        // One error is enough for a value that should be a table.
        if !reader.invalid.contains(&self.path) {
            let error = reader.refuse_at(&path, self.place.as_ref(), "is missing");
            error.found = None;
            error.fix = Some(match example {
                "" => format!("add a section [[{key}]]"),
                _ if self.is_word => {
                    let table = self.path.rsplit('.').next().unwrap_or_default();
                    format!("write {table} = {{ {key} = {example} }}")
                }
                _ if !self.path.is_empty() => format!("add {key} = {example}"),
                table if table.starts_with('{') => format!("add a section [{key}]"),
                _ => format!("add {key} = {example} above the first [section]"),
            });
        }
        reader.invalid.push(path);
    }

    /// Makes these keys known without reading them.
    pub fn allow(&mut self, keys: impl Iterator<Item = &'static str>) {
        self.known.extend(
            keys.filter(|key| !self.known.contains(key))
                .collect::<Vec<_>>(),
        );
    }

    pub(super) fn unknown(&self) -> impl Iterator<Item = &'t Entry> {
        self.entries
            .iter()
            .filter(|entry| !self.known.contains(&&*entry.key))
    }

    /// Reports unknown keys.
    pub fn close(self, reader: &mut SettingsReader<'_>) {
        for entry in self.unknown() {
            let path = join(&self.path, &entry.key);
            let error = reader.refuse_at(&path, Some(&entry.key_place), UNKNOWN_KEY);
            error.allowed = Some(self.known.join(", "));
            if let Some(meant) = nearest(&entry.key, &self.known) {
                error.fix = Some(format!("did you mean `{meant}`?"));
                // The key that was meant is not reported as missing.
                reader.invalid.push(join(&self.path, meant));
            }
        }
    }
}

/// Remembers the place of an entry and returns its value.
pub fn enter<'t>(reader: &mut SettingsReader<'_>, path: String, entry: &'t Entry) -> Item<'t> {
    let places = (entry.key_place.clone(), entry.node.place.clone());
    reader.places.insert(path.clone(), places);
    Item {
        path,
        node: &entry.node,
    }
}

/// A list of tables.
pub fn list<'t>(reader: &mut SettingsReader<'_>, item: &Item<'t>) -> Option<Vec<Item<'t>>> {
    let Value::List(nodes) = &item.node.value else {
        let fix = format!("write [[{}]] above each of them", item.path);
        reader.refuse_type(item, "a list of tables").fix = Some(fix);
        return None;
    };
    let items = nodes.iter().enumerate().map(|(index, node)| {
        let path = join(&item.path, &index.to_string());
        reader
            .places
            .insert(path.clone(), (node.place.clone(), node.place.clone()));
        Item { path, node }
    });
    Some(items.collect())
}

/// Appends a key to a dotted path.
pub fn join(path: &str, key: &str) -> String {
    let dot = if path.is_empty() || key.is_empty() {
        ""
    } else {
        "."
    };
    format!("{path}{dot}{key}")
}

/// Whether a dotted path is `outer`, or lies below it.
pub fn covers(outer: &str, inner: &str) -> bool {
    inner
        .strip_prefix(outer)
        .is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
}
