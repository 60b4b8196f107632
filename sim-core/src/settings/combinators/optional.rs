//! Value types for keys that may be missing, or may be a word such as `"off"` in place of a value.

use super::list_inner;
use crate::settings::checker::Checker;
use crate::settings::error::{ConfigError, ErrorKind};
use crate::settings::overrides::UNSET;
use crate::settings::reader::{Item, SettingsReader};
use crate::settings::schema::KeyDoc;
use crate::settings::shape::Shape;
use crate::settings::toml_tree::Value;
use crate::settings::value_types::{Flag, ValueType};

/// The one word for a limit, a timeout or a table that is absent.
pub const OFF: &str = "off";

/// The word for a table that is present, and states none of its keys.
pub const ON: &str = "on";

/// An `Option`. The first field is the word that stands for `None`, such as `"all"`. If it is
/// empty, only a missing key means `None`.
pub struct OrWord<K>(pub &'static str, pub K);

/// Returns the value type for an `Option` that is `None` when the key is missing.
pub(crate) const fn optional<K>(inner: K) -> OrWord<K> {
    OrWord("", inner)
}

/// Returns the value type for an `Option` that is `None` when the key is `"off"`.
pub const fn or_off<K>(inner: K) -> OrWord<K> {
    OrWord(OFF, inner)
}

impl<T, K: ValueType<T>> ValueType<Option<T>> for OrWord<K> {
    fn read(&self, reader: &mut SettingsReader<'_>, item: &Item<'_>) -> Option<Option<T>> {
        let Self(word, inner) = self;
        if word.is_empty() {
            return inner.read(reader, item).map(Some);
        }
        read_or_word(word, reader, item, |reader| {
            inner.read(reader, item).map(Some)
        })
    }

    fn write(&self, value: &mut Option<T>) -> Option<Value> {
        let Self(word, inner) = self;
        match value {
            Some(value) => inner.write(value),
            None if word.is_empty() => None,
            None => Some(Value::from(*word)),
        }
    }

    fn check(&self, value: &mut Option<T>, checker: &mut Checker) {
        let Self(_, inner) = self;
        if let Some(value) = value {
            inner.check(value, checker);
        }
    }

    fn list(&self, key: KeyDoc, keys: &mut Vec<KeyDoc>) {
        let Self(word, inner) = self;
        let entry = list_inner(inner, key, keys);
        if !word.is_empty() {
            add_word_to_reference(word, inner, entry);
        }
    }
}

/// A value that may also be `"off"`. That gives the default of its Rust type, such as 0 or `None`, which
/// must turn its feature off.
pub struct OrOff<K>(pub K);

/// Returns the value type for an `Option` that is `None` when the table is missing or `"off"`.
pub(crate) const fn optional_table<K>(inner: K) -> OrOff<OrWord<K>> {
    OrOff(optional(inner))
}

impl<T: Default, K: ValueType<T>> ValueType<T> for OrOff<K> {
    fn read(&self, reader: &mut SettingsReader<'_>, item: &Item<'_>) -> Option<T> {
        read_or_word(OFF, reader, item, |reader| self.0.read(reader, item))
    }

    fn write(&self, value: &mut T) -> Option<Value> {
        self.0.write(value)
    }

    fn check(&self, value: &mut T, checker: &mut Checker) {
        self.0.check(value, checker);
    }

    fn list(&self, key: KeyDoc, keys: &mut Vec<KeyDoc>) {
        let Self(inner) = self;
        add_word_to_reference(OFF, inner, list_inner(inner, key, keys));
    }
}

/// An enum with three variants, which a file writes as `true`, `false` or this word. The enum converts
/// from and to an `Option<bool>`, in which `None` stands for the word.
pub(crate) struct FlagOrWord(pub(crate) &'static str);

impl<T: Copy + From<Option<bool>> + Into<Option<bool>>> ValueType<T> for FlagOrWord {
    fn read(&self, reader: &mut SettingsReader<'_>, item: &Item<'_>) -> Option<T> {
        OrWord(self.0, Flag).read(reader, item).map(T::from)
    }

    fn write(&self, value: &mut T) -> Option<Value> {
        OrWord(self.0, Flag).write(&mut (*value).into())
    }

    fn list(&self, key: KeyDoc, keys: &mut Vec<KeyDoc>) {
        OrWord(self.0, Flag).list(key, keys);
    }
}

/// Returns the default value if `item` is `word`, and otherwise calls `read`.
fn read_or_word<'r, T: Default>(
    word: &str,
    reader: &mut SettingsReader<'r>,
    item: &Item<'_>,
    read: impl FnOnce(&mut SettingsReader<'r>) -> Option<T>,
) -> Option<T> {
    if item.node.as_str() == Some(word) {
        return Some(T::default());
    }
    let error_count = reader.errors.len();
    let value = read(reader);
    let error = reader.errors.get_mut(error_count);
    add_word_to_error(word, item, error.filter(|error| error.key == item.path));
    value
}

/// Extends an error about `item` to say that `word` is also allowed.
fn add_word_to_error(word: &str, item: &Item<'_>, error: Option<&mut ConfigError>) {
    let Some(error) = error else { return };
    // A list of only `word` would claim that no other value is allowed.
    if let Some(others) = error.allowed.as_ref().or(error.expected_type.as_ref()) {
        error.allowed = Some(format!("\"{word}\", or {others}"));
    }

    // A string is not the wrong type here, because `word` is one.
    if error.kind == ErrorKind::WrongType && matches!(item.node.value, Value::Text(_)) {
        error.problem = "unknown value".into();
    }
}

/// Extends the reference entry of a key of type `inner` to say that `word` is also allowed.
fn add_word_to_reference<T>(word: &'static str, inner: &dyn ValueType<T>, key: &mut KeyDoc) {
    let (others, words) = if !key.shape.is_table() {
        (key.range, vec![word])
    } else if accepts_on(inner) {
        ("a table, on", vec![word, ON])
    } else {
        ("a table", vec![word])
    };
    key.range = format!("{others}, or {word}").leak();
    key.shape = Shape::Either(Shape::Words(words.leak()).leak(), key.shape.leak());
    if key.default == UNSET {
        key.default = word;
    }
}

/// Returns whether `inner` is a table whose keys all have defaults.
fn accepts_on<T>(inner: &dyn ValueType<T>) -> bool {
    let mut reader = SettingsReader::default();
    let item = Item {
        path: "table".to_owned(),
        node: &Value::from(ON).into(),
    };
    inner.read(&mut reader, &item);
    reader.errors.is_empty()
}
