//! Converts nodes into typed values with serde.

use std::fmt;
use std::marker::PhantomData;
use std::ops::Deref;

use serde::de::value::{BorrowedStrDeserializer, MapDeserializer, SeqDeserializer};
use serde::de::{self, Error as _, Expected, IntoDeserializer, Unexpected, Visitor};
use serde::{Deserialize, Deserializer};
use sim_core::UserError;

use super::{Node, is_same_key};
use crate::Location;

/// The type name by which [`Located`] asks the deserializer for a location.
const LOCATED: &str = "$Located";

/// A value and the line of its key, or its own line if it is an item of a sequence.
///
/// Only [`Node::deserialize`] can produce it, and not below `#[serde(flatten)]` or in an untagged
/// or internally tagged enum, because serde buffers those.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Located<T> {
    /// The value.
    pub value: T,
    /// Where the file sets it.
    pub location: Location,
}

impl<T> Deref for Located<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.value
    }
}

impl<'t, T: Deserialize<'t>> Deserialize<'t> for Located<T> {
    fn deserialize<D: Deserializer<'t>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_newtype_struct(LOCATED, LocatedVisitor(PhantomData))
    }
}

struct LocatedVisitor<T>(PhantomData<T>);

impl<'t, T: Deserialize<'t>> Visitor<'t> for LocatedVisitor<T> {
    type Value = Located<T>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a value with a location")
    }

    /// Reads one entry, whose key is the location.
    fn visit_map<A: de::MapAccess<'t>>(self, mut map: A) -> Result<Self::Value, A::Error> {
        let entry = map.next_entry::<(String, String), T>()?;
        let ((file, line), value) = entry.ok_or_else(|| A::Error::missing_field("location"))?;
        let location = Location {
            file: file.into(),
            line: line.parse().map_err(A::Error::custom)?,
        };
        Ok(Located { value, location })
    }
}

impl<'t> Node<'t> {
    /// Converts the node into a `T`.
    ///
    /// A number or a boolean may be quoted, and every scalar can be read as a string. An entry
    /// whose value is null counts as absent. A field `max_surge` also matches the key `maxSurge`.
    ///
    /// # Errors
    ///
    /// The error names the file, the line, the field and the expected type. It quotes no value.
    pub fn deserialize<T: Deserialize<'t>>(self) -> Result<T, UserError> {
        T::deserialize(Reader::new(self)).map_err(|error| {
            let location = error.location.unwrap_or_else(|| self.key_location());
            let field = error.field.map(|field| format!("`{field}`: "));
            location.error(field.unwrap_or_default() + &error.message)
        })
    }
}

#[derive(Debug)]
struct Error {
    message: String,
    location: Option<Location>,
    field: Option<&'static str>,
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for Error {}

/// Serde's default messages quote the value, which can be a secret.
impl de::Error for Error {
    fn custom<T: fmt::Display>(message: T) -> Self {
        Self {
            message: message.to_string(),
            location: None,
            field: None,
        }
    }

    fn invalid_type(_: Unexpected<'_>, expected: &dyn Expected) -> Self {
        let expected = expected.to_string();
        Self::custom(match expected.as_str() {
            "u8" | "u16" | "u32" | "u64" | "usize" => "expected a whole number, 0 or more".into(),
            "i8" | "i16" | "i32" | "i64" => "expected a whole number".into(),
            "f32" | "f64" => "expected a number".into(),
            _ if expected.starts_with("struct ") => "expected a mapping".into(),
            _ => format!("expected {expected}"),
        })
    }

    fn invalid_value(unexpected: Unexpected<'_>, expected: &dyn Expected) -> Self {
        Self::invalid_type(unexpected, expected)
    }

    fn unknown_variant(_: &str, expected: &'static [&'static str]) -> Self {
        Self::custom(format_args!("expected one of {}", expected.join(", ")))
    }

    fn unknown_field(_: &str, expected: &'static [&'static str]) -> Self {
        Self::custom(format_args!("expected only {}", expected.join(", ")))
    }
}

#[derive(Clone, Copy)]
struct Reader<'t> {
    node: Node<'t>,
    /// The struct field that the node is read into.
    field: Option<&'static str>,
}

impl<'t> Reader<'t> {
    const fn new(node: Node<'t>) -> Self {
        Self { node, field: None }
    }

    /// Adds this node's location to an error that has none from a node further in.
    fn locate<T>(self, result: Result<T, Error>) -> Result<T, Error> {
        result.map_err(|error| Error {
            location: error.location.or_else(|| Some(self.node.key_location())),
            field: error.field.or(self.field),
            ..error
        })
    }

    /// Iterates over the entries that are not null, with keys spelled as in `fields`.
    fn entries(
        self,
        fields: &'static [&'static str],
    ) -> impl Iterator<Item = (BorrowedStrDeserializer<'t, Error>, Self)> {
        let entries = self.node.entries("").filter(|(_, node)| !node.is_null());
        entries.map(move |(key, node)| {
            let field = fields.iter().copied().find(|field| is_same_key(key, field));
            let key = BorrowedStrDeserializer::new(field.unwrap_or(key));
            (key, Self { node, field })
        })
    }

    /// Visits a scalar as the boolean or the number that it spells, or else as a string.
    fn visit_parsed<V: Visitor<'t>>(self, visitor: V) -> Result<V::Value, Error> {
        let text = self.node.text();
        self.locate(if let Ok(flag) = text.to_ascii_lowercase().parse() {
            visitor.visit_bool(flag)
        } else if let Ok(number) = text.parse::<u64>() {
            visitor.visit_u64(number)
        } else if let Ok(number) = text.parse::<i64>() {
            visitor.visit_i64(number)
        } else if let Some(number) = text.parse().ok().filter(|it: &f64| it.is_finite()) {
            visitor.visit_f64(number)
        } else {
            visitor.visit_borrowed_str(text)
        })
    }

    fn mismatch<T>(self, expected: &str) -> Result<T, Error> {
        self.locate(Err(Error::custom(format_args!("expected {expected}"))))
    }
}

impl<'t> IntoDeserializer<'t, Error> for Reader<'t> {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}

/// Implements methods of `Deserializer` by calling `$target`.
macro_rules! forward {
    ($target:ident: $($method:ident)*) => {$(
        fn $method<V: Visitor<'t>>(self, visitor: V) -> Result<V::Value, Error> {
            self.$target(visitor)
        }
    )*};
}

impl<'t> Deserializer<'t> for Reader<'t> {
    type Error = Error;

    fn deserialize_any<V: Visitor<'t>>(self, visitor: V) -> Result<V::Value, Error> {
        if self.node.is_mapping() {
            self.deserialize_map(visitor)
        } else if self.node.is_sequence() {
            self.deserialize_seq(visitor)
        } else if self.node.is_null() {
            self.locate(visitor.visit_unit())
        } else if self.node.is_unquoted() {
            self.visit_parsed(visitor)
        } else {
            self.deserialize_str(visitor)
        }
    }

    fn deserialize_str<V: Visitor<'t>>(self, visitor: V) -> Result<V::Value, Error> {
        if self.node.is_mapping() || self.node.is_sequence() {
            return self.mismatch("a single value");
        }
        self.locate(visitor.visit_borrowed_str(self.node.text()))
    }

    fn deserialize_option<V: Visitor<'t>>(self, visitor: V) -> Result<V::Value, Error> {
        self.locate(if self.node.is_null() {
            visitor.visit_none()
        } else {
            visitor.visit_some(self)
        })
    }

    fn deserialize_seq<V: Visitor<'t>>(self, visitor: V) -> Result<V::Value, Error> {
        if !self.node.is_sequence() && !self.node.is_null() {
            return self.mismatch("a list");
        }
        let items = SeqDeserializer::new(self.node.items("").map(Self::new));
        self.locate(items.deserialize_any(visitor))
    }

    fn deserialize_map<V: Visitor<'t>>(self, visitor: V) -> Result<V::Value, Error> {
        self.deserialize_struct("", &[], visitor)
    }

    fn deserialize_struct<V: Visitor<'t>>(
        self,
        _: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        if !self.node.is_mapping() && !self.node.is_null() {
            return self.mismatch("a mapping");
        }
        self.locate(visitor.visit_map(MapDeserializer::new(self.entries(fields))))
    }

    fn deserialize_newtype_struct<V: Visitor<'t>>(
        self,
        name: &'static str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.locate(if name == LOCATED {
            let Location { file, line } = self.node.key_location();
            let entry = (vec![file.to_string(), line.to_string()], self);
            visitor.visit_map(MapDeserializer::new(std::iter::once(entry)))
        } else {
            visitor.visit_newtype_struct(self)
        })
    }

    fn deserialize_enum<V: Visitor<'t>>(
        self,
        _: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.locate(if self.node.is_mapping() {
            let entries = MapDeserializer::new(self.entries(variants));
            visitor.visit_enum(de::value::MapAccessDeserializer::new(entries))
        } else {
            visitor.visit_enum(BorrowedStrDeserializer::new(self.node.text()))
        })
    }

    fn deserialize_ignored_any<V: Visitor<'t>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_unit()
    }

    forward!(deserialize_str: deserialize_string deserialize_char deserialize_identifier);
    forward!(visit_parsed: deserialize_bool deserialize_f32 deserialize_f64
        deserialize_i8 deserialize_i16 deserialize_i32 deserialize_i64
        deserialize_u8 deserialize_u16 deserialize_u32 deserialize_u64);

    serde::forward_to_deserialize_any! {
        <V: Visitor<'t>> bytes byte_buf unit unit_struct tuple tuple_struct
    }
}
