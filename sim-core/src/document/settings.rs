//! One declaration of settings gives the struct, its defaults, its reader, writer and checks, and the list of keys.

use std::fmt;

use serde::Deserialize;

use super::checker::Checker;
use super::kinds::Kind;
use super::reader::{Item, Section, SettingsReader, join};
use super::toml_tree::quoted;
use crate::base::text::unique;

/// One key, as `lbsim list keys` shows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Key {
    /// Dotted path; `N` stands for the number of a list's element.
    pub path: &'static str,
    /// Empty for names, switches and pure numbers.
    pub unit: &'static str,
    /// A value, `required`, or `none`.
    pub default: &'static str,
    pub range: &'static str,
    /// With what raising, lowering or switching it does.
    pub meaning: &'static str,
}

/// The documentation of a key that `settings!` does not declare, as a `keys.toml` file has it.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct KeyDescription {
    /// The path of the key that follows this one in the list. `None` puts it last.
    pub before: Option<String>,
    path: String,
    #[serde(default)]
    unit: String,
    #[serde(default)]
    default: String,
    #[serde(default)]
    range: String,
    meaning: String,
}

impl KeyDescription {
    /// Returns the key as the list of keys shows it.
    pub fn key(&'static self) -> Key {
        let Self {
            path,
            unit,
            default,
            range,
            meaning,
            ..
        } = self;
        Key {
            path,
            unit,
            default,
            range,
            meaning,
        }
    }
}

/// Declares structs and enums of settings.
///
/// A key of a struct: `/// documentation`, `"key" => field: Type = default, kind, "text";`. The default may use the
/// fields above. The text is optional: the list of keys shows it instead of the default. `"required"` and
/// `"required: text"` make the key required; the default is then an example. A field without a key holds settings of
/// the same table; a `fn(&mut Type, &mut Keys)` may stand in place of the kind. At the end, `=> path;` names a
/// `fn(&Self, &mut Checker)` for checks of several keys.
///
/// A variant of an enum is a word (`"all" => All;`), a key with one value (`"random" => Random(nodes: u32 = 1,
/// count(1..));`), or a key with a table (`"queue" => Queue { ... };`). The variant with an empty word is chosen if
/// there is no other.
#[macro_export]
macro_rules! settings {
    ($($(#[$attribute:meta])* pub $item:ident $name:ident { $($body:tt)* })*) => {
        $($crate::document::settings::declaration! {
            $(#[$attribute])* pub $item $name { $($body)* }
        })*
    };
}
pub use settings;

/// One item of [`settings!`].
#[macro_export]
macro_rules! declaration {
    (
        $(#[$attribute:meta])*
        pub struct $name:ident {
            $(
                $(#[doc = $doc:literal])*
                $($key:literal =>)? $(..)? $field:ident: $type:ty = $default:expr
                $(, $kind:expr $(, $text:literal)?)?;
            )*
            $(=> $check:path;)?
        }
    ) => {
        $(#[$attribute])*
        #[derive(Clone, Debug, PartialEq)]
        pub struct $name {
            $($(#[doc = $doc])* pub $field: $type,)*
        }

        impl Default for $name {
            fn default() -> Self {
                $(let $field: &$type = &$default;)*
                Self { $($field: ToOwned::to_owned($field),)* }
            }
        }

        impl $crate::document::settings::Settings for $name {
            fn keys(&mut self, keys: &mut $crate::document::settings::Keys<'_, '_, '_>) {
                let Self { $($field,)* } = self;
                $crate::document::settings::rows! {
                    keys;
                    $($(#[doc = $doc])* $($key =>)? $field = $default $(, $kind $(, $text)?)?;)*
                }
                $(keys.check(|checker| $check(self, checker));)?
            }
        }
    };
    (
        $(#[$attribute:meta])*
        pub enum $name:ident {
            $(
                $(#[doc = $about:literal])*
                $word:literal => $variant:ident
                $((
                    $value:ident: $value_type:ty = $value_default:expr, $value_kind:expr
                    $(, $value_text:literal)?
                ))?
                $({
                    $(
                        $(#[doc = $doc:literal])*
                        $($key:literal =>)? $(..)? $field:ident: $type:ty = $default:expr
                        $(, $kind:expr $(, $text:literal)?)?;
                    )*
                })?;
            )*
            $(=> $check:path;)?
        }
    ) => {
        $(#[$attribute])*
        #[derive(Clone, Debug, PartialEq)]
        #[allow(clippy::large_enum_variant, reason = "settings are few")]
        pub enum $name {
            $(
                $(#[doc = $about])*
                $variant $(($value_type))? $({ $($(#[doc = $doc])* $field: $type,)* })?,
            )*
        }

        impl $name {
            /// The names of the variants.
            pub const WORDS: &'static [&'static str] = &[$($word),*];

            /// A variant with its defaults.
            pub fn named(name: &str) -> Option<Self> {
                match name {
                    $($word => {
                        $($(let $field: &$type = &$default;)*)?
                        Some(
                            Self::$variant $(($value_default))?
                                $({ $($field: ToOwned::to_owned($field),)* })?
                        )
                    })*
                    _ => None,
                }
            }
        }

        impl $crate::document::one_of::Alternatives for $name {
            fn first() -> Self {
                Self::named(Self::WORDS[0]).expect("it is a name")
            }

            fn words(&self) -> &'static [&'static str] {
                Self::WORDS
            }

            fn choose(&mut self, name: &str) {
                *self = Self::named(name).expect("it is a name");
            }

            fn word(&self) -> &'static str {
                match self {
                    $(Self::$variant { .. } => $word,)*
                }
            }

            fn about(&self) -> &'static str {
                match self {
                    $(Self::$variant { .. } => concat!($($about),*),)*
                }
            }

            fn chosen(&mut self, keys: &mut $crate::document::settings::Keys<'_, '_, '_>) {
                let meaning = $crate::document::one_of::Alternatives::about(self);
                let _ = (&keys, meaning);
                match self {
                    $(Self::$variant $(($value))? $({ $($field,)* })? => {
                        $(
                            let about = [$word, meaning, concat!($($value_text)?)];
                            keys.key(about, $value, &$value_kind, &|| $value_default);
                        )?
                        $(keys.table($word, &mut |keys| {
                            let _ = &keys;
                            $crate::document::settings::rows! {
                                keys;
                                $($(#[doc = $doc])* $($key =>)? $field = $default $(, $kind $(, $text)?)?;)*
                            }
                        });)?
                    })*
                }
                $(keys.check(|checker| $check(self, checker));)?
            }
        }

        impl $crate::document::settings::Settings for $name {
            fn keys(&mut self, keys: &mut $crate::document::settings::Keys<'_, '_, '_>) {
                keys.one_of(self);
            }
        }
    };
}
pub use declaration;

/// Visits keys declared as in [`settings!`]; their fields are references of the same names.
#[macro_export]
macro_rules! rows {
    ($keys:ident; $(
        $(#[doc = $doc:literal])*
        $($key:literal =>)? $field:ident = $default:expr $(, $kind:expr $(, $text:literal)?)?;
    )*) => {
        $(
            $crate::document::settings::row!(
                $keys, $field, $default, [$($doc)*] [$($key)?] [$($kind $(, $text)?)?]
            );
            let $field = &*$field;
            let _ = $field;
        )*
    };
}
pub use rows;

/// Part of [`rows!`]: one key, or settings of the same table.
#[macro_export]
macro_rules! row {
    ($keys:ident, $field:ident, $default:expr, [$($doc:literal)*] [] []) => {
        $crate::document::settings::Settings::keys($field, $keys)
    };
    ($keys:ident, $field:ident, $default:expr, [$($doc:literal)*] [] [$function:expr]) => {
        $function($field, $keys)
    };
    (
        $keys:ident, $field:ident, $default:expr,
        [$($doc:literal)*] [$key:literal] [$kind:expr $(, $text:literal)?]
    ) => {
        $keys.key([$key, concat!($($doc),*), concat!($($text)?)], $field, &$kind, &|| $default)
    };
}
pub use row;

/// Settings in one table.
pub trait Settings {
    /// Visits every key once.
    fn keys(&mut self, keys: &mut Keys<'_, '_, '_>);
}

/// The keys of a table, without those below them.
pub fn keys_of<T: Settings + Default>() -> Vec<&'static str> {
    let mut keys = Vec::new();
    T::default().keys(&mut Keys::List(&mut keys, ""));
    unique(keys.iter().filter_map(|key| key.path.split('.').next()))
}

/// A value as a file has it.
#[derive(Clone, Debug, PartialEq)]
pub enum Written {
    /// The key is left out.
    Nothing,
    /// Text, number or switch.
    Value(String),
    Table(Vec<(String, Written)>),
    List(Vec<Written>),
}

impl Written {
    pub fn text(text: &str) -> Self {
        Self::Value(quoted(text))
    }
}

impl fmt::Display for Written {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Nothing => Ok(()),
            Self::Value(value) => f.write_str(value),
            Self::List(values) => {
                let values: Vec<_> = values.iter().map(ToString::to_string).collect();
                write!(f, "[{}]", values.join(", "))
            }
            Self::Table(pairs) if pairs.is_empty() => f.write_str("{}"),
            Self::Table(pairs) => {
                let pairs = pairs.iter().map(|(key, value)| format!("{key} = {value}"));
                write!(f, "{{ {} }}", pairs.collect::<Vec<_>>().join(", "))
            }
        }
    }
}

/// What is done with each key of a table.
pub enum Keys<'a, 'w, 't> {
    Read(&'a mut SettingsReader<'w>, &'a mut Section<'t>),
    Write(&'a mut Vec<(String, Written)>),
    /// Reports values that are out of range.
    Check(&'a mut Checker),
    /// Documents the keys below a path.
    List(&'a mut Vec<Key>, &'a str),
}

impl Keys<'_, '_, '_> {
    /// The keys that `each` visits, and their values.
    pub fn written(each: impl FnOnce(&mut Keys<'_, '_, '_>)) -> Vec<(String, Written)> {
        let mut pairs = Vec::new();
        each(&mut Keys::Write(&mut pairs));
        pairs
    }

    /// Visits one key. `text` is what the list of keys shows as its default: see [`settings!`].
    pub fn key<T: PartialEq>(
        &mut self,
        [key, meaning, text]: [&'static str; 3],
        value: &mut T,
        kind: &dyn Kind<T>,
        default: &dyn Fn() -> T,
    ) {
        self.any_key(
            [key, meaning, text],
            &mut TypedKey {
                value,
                kind,
                default,
            },
        );
    }

    /// The same for all types: a copy for each would be a tenth of the program.
    fn any_key(&mut self, [key, meaning, text]: [&'static str; 3], typed: &mut dyn AnyKey) {
        match self {
            Self::Read(reader, section) => {
                let item = section.get(reader, key);
                if item.is_none() && text.starts_with("required") {
                    section.miss(reader, key, &typed.write_default().to_string());
                }
                typed.read(reader, item);
            }
            Self::Write(pairs) => {
                match (pairs.iter_mut().find(|pair| pair.0 == key), typed.write()) {
                    (_, Written::Nothing) => {}
                    // Two fields may share a key.
                    (Some((_, Written::Table(there))), Written::Table(more)) => there.extend(more),
                    (Some((_, there)), written) => *there = written,
                    (None, written) => pairs.push((key.to_owned(), written)),
                }
            }
            // A default that was computed from a wrong value is no second mistake.
            Self::Check(checker) if checker.is_invalid("") && typed.is_default() => {}
            Self::Check(checker) => {
                let before = checker.errors.len();
                checker.below(key, |checker| typed.check(checker));
                // A default that follows from other keys: the file does not have it.
                let follows = !text.is_empty() && !text.starts_with("required");
                for error in &mut checker.errors[before..] {
                    error.found.get_or_insert_with(|| typed.write().to_string());
                    if follows && error.key.ends_with(key) && typed.is_default() {
                        error.problem = format!("{text} by default, which {}", error.problem);
                    }
                }
            }
            Self::List(keys, path) => {
                let default = match typed.write() {
                    _ if !text.is_empty() => text.trim_start_matches("required: "),
                    Written::Nothing => "none",
                    written => written.to_string().replace('"', "").leak(),
                };
                let path = join(path, key).leak();
                let meaning = meaning.trim();
                typed.list(
                    Key {
                        path,
                        unit: "",
                        default,
                        range: "",
                        meaning,
                    },
                    keys,
                );
            }
        }
    }

    /// Visits a table below this one; `each` visits its keys.
    pub fn table(&mut self, key: &'static str, each: &mut dyn FnMut(&mut Keys<'_, '_, '_>)) {
        match self {
            Self::Read(reader, section) => {
                let mut inner = match section.get(reader, key) {
                    Some(item) => Section::open(reader, &item),
                    None => Section::absent(join(&section.path, key)),
                };
                each(&mut Keys::Read(reader, &mut inner));
                inner.close(reader);
            }
            Self::Write(pairs) => {
                pairs.push((key.to_owned(), Written::Table(Keys::written(each))));
            }
            Self::Check(checker) => checker.below(key, |checker| each(&mut Keys::Check(checker))),
            Self::List(keys, path) => each(&mut Keys::List(keys, &join(path, key))),
        }
    }

    /// A key that has no effect beside others, and is refused.
    pub fn without(&mut self, key: &'static str, problem: &str, help: &str) {
        if let Self::Read(reader, section) = self
            && let Some(item) = section.get(reader, key)
        {
            reader.refuse(&item, problem).fix = Some(help.to_owned());
        }
    }

    /// When reading, reports an error of the table as a whole.
    pub fn refuse(&mut self, problem: &str, allowed: &str) {
        if let Self::Read(reader, section) = self
            && !reader.invalid.contains(&section.path)
        {
            let error = reader.refuse_at(&section.path, section.place.as_ref(), problem);
            error.allowed = Some(allowed.to_owned());
        }
    }

    /// Checks several keys of the table.
    pub fn check(&mut self, check: impl FnOnce(&mut Checker)) {
        if let Self::Check(checker) = self {
            check(checker);
        }
    }
}

struct TypedKey<'a, T> {
    value: &'a mut T,
    kind: &'a dyn Kind<T>,
    default: &'a dyn Fn() -> T,
}

trait AnyKey {
    fn read(&mut self, reader: &mut SettingsReader<'_>, item: Option<Item<'_>>);
    fn write(&mut self) -> Written;
    fn write_default(&self) -> Written;
    fn is_default(&self) -> bool;
    fn check(&mut self, checker: &mut Checker);
    fn list(&self, key: Key, keys: &mut Vec<Key>);
}

impl<T: PartialEq> AnyKey for TypedKey<'_, T> {
    fn read(&mut self, reader: &mut SettingsReader<'_>, item: Option<Item<'_>>) {
        let read = item.and_then(|item| self.kind.read(reader, &item));
        *self.value = read.unwrap_or_else(self.default);
    }

    fn write(&mut self) -> Written {
        self.kind.write(self.value)
    }

    fn write_default(&self) -> Written {
        self.kind.write(&mut (self.default)())
    }

    fn is_default(&self) -> bool {
        *self.value == (self.default)()
    }

    fn check(&mut self, checker: &mut Checker) {
        self.kind.check(self.value, checker);
    }

    fn list(&self, key: Key, keys: &mut Vec<Key>) {
        self.kind.list(key, keys);
    }
}
