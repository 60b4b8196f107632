//! Enums of settings. One copy of the code serves all of them: a copy for each would be a tenth of the program.

use super::checker::Checker;
use super::kinds::Kind;
use super::reader::{Item, Section, SettingsReader};
use super::settings::{Key, Keys, Written};
use super::toml_tree::Value;
use super::values;

/// An enum of settings. A file names one variant.
pub trait Alternatives {
    /// The first variant with its defaults.
    fn first() -> Self
    where
        Self: Sized;

    /// The names of all variants.
    fn words(&self) -> &'static [&'static str];

    /// Changes to the variant with this name and its defaults.
    fn choose(&mut self, name: &str);

    fn word(&self) -> &'static str;

    /// The documentation of this variant.
    fn about(&self) -> &'static str;

    /// Visits the key of this variant, if it has a value.
    fn chosen(&mut self, keys: &mut Keys<'_, '_, '_>);
}

/// Visits all variants with their defaults. `value` is then the same variant as before, with its defaults.
pub fn for_each_variant(
    value: &mut dyn Alternatives,
    visit: &mut dyn FnMut(&mut dyn Alternatives),
) {
    let present = value.word();
    for word in value.words() {
        value.choose(word);
        visit(value);
    }
    value.choose(present);
}

/// An enum of settings: a word, or a table with one key.
pub struct OneOf;

impl<T: Alternatives> Kind<T> for OneOf {
    fn read(&self, reader: &mut SettingsReader<'_>, item: &Item<'_>) -> Option<T> {
        let mut value = T::first();
        read_one(&mut value, reader, item).then_some(value)
    }

    fn write(&self, value: &mut T) -> Written {
        write_one(value)
    }

    fn check(&self, value: &mut T, checker: &mut Checker) {
        value.chosen(&mut Keys::Check(checker));
    }

    fn list(&self, key: Key, keys: &mut Vec<Key>) {
        list_one(&mut T::first(), key, keys);
    }
}

/// The variants that a file has as a single word.
fn single_words(value: &mut dyn Alternatives) -> Vec<&'static str> {
    let mut words = Vec::new();
    for_each_variant(value, &mut |variant| {
        if matches!(write_one(variant), Written::Value(_)) {
            words.push(variant.word());
        }
    });
    words
}

/// Returns whether there was no error.
fn read_one(
    value: &mut dyn Alternatives,
    reader: &mut SettingsReader<'_>,
    item: &Item<'_>,
) -> bool {
    let words = value.words();
    if matches!(item.node.value, Value::Text(_)) || single_words(value).len() == words.len() {
        let Some(word) = values::word(reader, item, words.iter().copied()) else {
            return false;
        };
        value.choose(word);
        value.chosen(&mut Keys::Read(reader, &mut Section::empty(item)));
    } else {
        let mut section = Section::open(reader, item);
        Keys::Read(reader, &mut section).one_of(value);
        section.close(reader);
    }
    true
}

fn write_one(value: &mut dyn Alternatives) -> Written {
    let keys = Keys::written(|keys| value.chosen(keys));
    let is_empty = |(_, table): &(String, Written)| *table == Written::Table(Vec::new());
    match value.word() {
        "" => Written::Nothing,
        word if keys.iter().all(is_empty) => Written::text(word),
        _ => Written::Table(keys),
    }
}

fn list_one(value: &mut dyn Alternatives, key: Key, keys: &mut Vec<Key>) {
    let words = single_words(value);
    if !words.is_empty() {
        let more = match value.words().len() - words.len() {
            0 => "",
            1 => ", or the following",
            _ => ", or one of the following",
        };
        keys.push(Key {
            range: format!("{}{more}", words.join(", ")).leak(),
            ..key
        });
    }
    Keys::List(keys, key.path).one_of(value);
}

impl Keys<'_, '_, '_> {
    /// Visits an enum whose words are keys of this table.
    pub fn one_of(&mut self, value: &mut dyn Alternatives) {
        match self {
            Self::Read(reader, section) => {
                // The variant without a name has no key.
                let (words, unnamed): (Vec<_>, Vec<_>) = value
                    .words()
                    .iter()
                    .copied()
                    .partition(|word| !word.is_empty());
                let mut chosen = words.clone();
                chosen.retain(|word| section.get(reader, word).is_some());
                if chosen.is_empty() {
                    chosen = unnamed;
                }
                let allowed = format!("exactly one of {}", words.join(", "));
                match chosen[..] {
                    [""] => value.choose(""),
                    [word] => {
                        value.choose(word);
                        let is_word = Keys::written(|keys| value.chosen(keys)).is_empty();
                        if let (true, Some(item)) = (is_word, section.get(reader, word)) {
                            Section::open(reader, &item).close(reader);
                        }
                        value.chosen(self);
                    }
                    // The unknown key may be a misspelt word.
                    [] if section.unknown().next().is_some() => {}
                    [] => self.refuse("nothing is chosen: it is not clear what holds", &allowed),
                    _ => self.refuse(
                        "says two things: with a second choice it is not clear what holds",
                        &allowed,
                    ),
                }
            }
            Self::List(..) => for_each_variant(value, &mut |variant| variant.chosen(self)),
            _ => value.chosen(self),
        }
    }
}
