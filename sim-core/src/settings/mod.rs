//! Reads, validates, writes and documents TOML settings files such as scenarios and sweeps.
//!
//! Every value keeps its location in the source text, unknown keys are errors, and all errors in a
//! file are reported together.
//!
//! The [`settings!`](crate::settings!) macro generates the reader, writer, range checks and key
//! reference from one declaration, in which each key has one of the [`value_types`].

// `parse_file` turns text into a tree of `TomlNode`s. A `Section` reads the values of one table from
// that tree, and a `SettingsReader` collects the errors.

#[doc(hidden)]
pub mod assumed;
pub(crate) mod checker;
mod combinators;
pub mod error;
#[doc(hidden)]
pub mod one_of;
#[doc(hidden)]
pub mod option_syntax;
#[doc(hidden)]
pub mod overrides;
#[doc(hidden)]
pub mod prelude;
mod prerequisite;
#[doc(hidden)]
pub mod reader;
#[doc(hidden)]
pub mod schema;
pub(crate) mod shape;
#[doc(hidden)]
pub mod suggest;
#[doc(hidden)]
pub mod tables;
#[doc(hidden)]
pub mod toml_tree;
mod toml_value;
#[doc(hidden)]
pub mod units;
pub mod value_types;
pub(crate) mod values;

#[doc(hidden)]
pub use overrides::{Override, split_key};
#[doc(hidden)]
pub use reader::{Item, Section, SettingsReader, SourceTexts, join, list, path_covers};
#[doc(hidden)]
pub use schema::KeyDeclaration;
#[doc(hidden)]
pub use serde;
#[doc(hidden)]
pub use suggest::{did_you_mean, nearest};
pub(crate) use suggest::{did_you_mean_any, did_you_mean_one_of};
#[doc(hidden)]
pub use toml_tree::{Entry, Location, SourceLayer, TomlNode, Value, parse_file};
#[doc(hidden)]
pub use toml_value::BUILT_IN;
#[doc(hidden)]
pub use units::{RawRate, parse_rate};
#[doc(hidden)]
pub use values::text;
