//! Reads, writes and documents enums declared with `settings!`.
//!
//! The functions take `dyn Alternatives`, because one copy per enum would make up about a tenth of
//! the binary.

use super::checker::Checker;
use super::reader::{Item, Section, SettingsReader, join};
use super::schema::{KeyDoc, KeyVisitor};
use super::shape::Shape;
use super::toml_tree::Value;
use super::value_types::ValueType;
use super::values;

/// An enum of which a settings file selects one variant by name.
pub trait SettingsEnum {
    /// Returns the first variant with its default values.
    fn first() -> Self
    where
        Self: Sized;

    /// Returns the names of all variants.
    fn words(&self) -> &'static [&'static str];

    /// Replaces `self` with the variant called `name`, with its default values.
    fn choose(&mut self, name: &str);

    /// Returns the name of the current variant.
    fn word(&self) -> &'static str;

    /// Returns the doc comment of the current variant.
    fn about(&self) -> &'static str;

    /// Visits the keys of the current variant. A plain word has none.
    fn chosen(&mut self, keys: &mut KeyVisitor<'_, '_, '_>);
}

/// Calls `visit` with each variant and its default values.
///
/// Afterwards `value` is the original variant, but its fields are reset to their defaults.
pub(crate) fn for_each_variant(
    value: &mut dyn SettingsEnum,
    visit: &mut dyn FnMut(&mut dyn SettingsEnum),
) {
    let original = value.word();
    for word in value.words() {
        value.choose(word);
        visit(value);
    }
    value.choose(original);
}

/// The value type of an enum, written as a word or as a table with exactly one key.
pub struct OneOf;

impl<T: SettingsEnum> ValueType<T> for OneOf {
    fn read(&self, reader: &mut SettingsReader<'_>, item: &Item<'_>) -> Option<T> {
        let mut value = T::first();
        read_variant(&mut value, reader, item).then_some(value)
    }

    fn write(&self, value: &mut T) -> Option<Value> {
        write_variant(value)
    }

    fn check(&self, value: &mut T, checker: &mut Checker) {
        value.chosen(&mut KeyVisitor::Check(checker));
    }

    fn list(&self, key: KeyDoc, keys: &mut Vec<KeyDoc>) {
        list_variants(&mut T::first(), key, keys);
    }
}

/// Returns the names of the variants that can be written as a plain word.
fn single_words(value: &mut dyn SettingsEnum) -> Vec<&'static str> {
    let mut words = Vec::new();
    for_each_variant(value, &mut |variant| {
        if matches!(write_variant(variant), Some(Value::Text(_))) {
            words.push(variant.word());
        }
    });
    words
}

/// Reads the variant that `item` selects into `value`. Returns `false` for an unknown word.
fn read_variant(
    value: &mut dyn SettingsEnum,
    reader: &mut SettingsReader<'_>,
    item: &Item<'_>,
) -> bool {
    let words = value.words();
    if matches!(item.node.value, Value::Text(_)) || single_words(value).len() == words.len() {
        let Some(word) = values::word(reader, item, words.iter().copied()) else {
            return false;
        };
        value.choose(word);
        value.chosen(&mut KeyVisitor::Read(reader, &mut Section::empty(item)));
    } else {
        let mut section = Section::open(reader, item);
        KeyVisitor::Read(reader, &mut section).one_of(value);
        section.close(reader);
    }
    true
}

fn write_variant(value: &mut dyn SettingsEnum) -> Option<Value> {
    let keys = KeyVisitor::serialize(|keys| value.chosen(keys));
    let is_empty = |(_, table): &(String, Value)| *table == Value::default();
    match value.word() {
        "" => None,
        word if keys.iter().all(is_empty) => Some(word.into()),
        _ => Some(Value::table(keys)),
    }
}

/// Appends the reference entries of an enum that is the value of `key`.
fn list_variants(value: &mut dyn SettingsEnum, key: KeyDoc, keys: &mut Vec<KeyDoc>) {
    let words = single_words(value);
    let mut tables = value.words().to_vec();
    tables.retain(|word| !word.is_empty() && !words.contains(word));

    let words_text = words.join(", ");
    let tables_text = tables.join(", ");
    let range = match (&words[..], &tables[..]) {
        (_, []) => words_text,
        ([], _) => format!("a table with one of the keys {tables_text}"),
        (_, [table]) => format!("{words_text}, or a table with the key {table}"),
        _ => format!("{words_text}, or a table with one of the keys {tables_text}"),
    };
    let shape = if tables.is_empty() {
        Shape::Words(value.words())
    } else {
        Shape::Choice(value.words())
    };

    keys.push(KeyDoc {
        range: range.leak(),
        shape,
        ..key
    });
    KeyVisitor::List(keys, key.path).one_of(value);
}

/// Appends the reference entries of one variant, which is a key of the table at `path`.
fn list_variant(variant: &mut dyn SettingsEnum, path: &str, keys: &mut Vec<KeyDoc>) {
    let first = keys.len();
    variant.chosen(&mut KeyVisitor::List(keys, path));
    let table = KeyDoc::table(join(path, variant.word()).leak(), variant.about().trim());
    match keys.get_mut(first) {
        Some(entry) if entry.path == table.path => entry.meaning = table.meaning,
        Some(_) => keys.insert(first, table),
        None => return,
    }
    keys[first].alternatives = variant.words();
}

/// Visits an enum whose variant names are keys of the current table. If the table has none of them,
/// `value` keeps its default.
pub(crate) fn or_default<T: SettingsEnum>(value: &mut T, keys: &mut KeyVisitor<'_, '_, '_>) {
    if let KeyVisitor::Read(_, section) = keys
        && !value.words().iter().any(|word| section.has(word))
    {
        return section.allow(value.words().iter().copied());
    }
    keys.one_of(value);
}

/// If the chosen variant `word` of `value` has no settings, reports every key in its table.
fn reject_keys_of_plain_variant(
    reader: &mut SettingsReader<'_>,
    section: &mut Section<'_>,
    word: &'static str,
    value: &mut dyn SettingsEnum,
) {
    let has_no_settings = KeyVisitor::serialize(|keys| value.chosen(keys)).is_empty();
    if let Some(item) = section.get(reader, word)
        && has_no_settings
    {
        // Closing the table unread reports every key in it as unknown.
        Section::open(reader, &item).close(reader);
    }
}

impl KeyVisitor<'_, '_, '_> {
    /// Visits an enum whose variant names are keys of the current table.
    ///
    /// A file must state exactly one of these keys, or none if the enum has a variant without a name.
    pub fn one_of(&mut self, value: &mut dyn SettingsEnum) {
        match self {
            Self::Read(reader, section) => {
                // The variant without a name has no key.
                let mut words = value.words().to_vec();
                let has_unnamed_variant = words.contains(&"");
                words.retain(|word| !word.is_empty());

                let mut stated = words.clone();
                stated.retain(|word| section.get(reader, word).is_some());

                let allowed = format!("exactly one of {}", words.join(", "));
                match stated[..] {
                    [] if has_unnamed_variant => value.choose(""),
                    [word] => {
                        value.choose(word);
                        reject_keys_of_plain_variant(reader, section, word, value);
                        value.chosen(self);
                    }
                    // An unknown key may be a misspelled variant name, and is reported separately.
                    [] if section.unknown().next().is_some() => {
                        // The default variant is only a placeholder, so it must not be validated.
                        reader.invalid.push(join(&section.path, value.word()));
                    }
                    [] => {
                        self.reject_table("is empty, but needs one of the allowed keys", &allowed);
                    }
                    _ => self.reject_table("has several keys that exclude each other", &allowed),
                }
            }
            Self::List(keys, path) => {
                for_each_variant(value, &mut |variant| list_variant(variant, path, keys));
            }
            _ => value.chosen(self),
        }
    }
}
