//! Reads, validates, writes and documents TOML settings files such as scenarios and sweeps.
//!
//! Every value keeps its location in the source text, unknown keys are errors, and all errors in a
//! file are reported together.
//!
//! The [`settings!`](crate::settings!) macro generates the reader, writer, range checks and key
//! reference from one declaration, in which each key has one of the [`value_types`].

// `parse_file` turns text into a tree of `TomlNode`s. A `Section` reads the values of one table from
// that tree, and a `SettingsReader` collects the errors.

pub mod assumed;
pub(crate) mod checker;
mod combinators;
pub mod error;
pub mod one_of;
pub mod option_syntax;
pub mod overrides;
pub mod prelude;
mod prerequisite;
pub mod reader;
pub mod schema;
pub(crate) mod shape;
pub mod suggest;
pub mod tables;
pub mod toml_tree;
mod toml_value;
pub mod units;
pub mod value_types;
pub(crate) mod values;

pub use overrides::{Override, split_key};
pub use reader::{Item, Section, SettingsReader, SourceTexts, join, list, path_covers};
pub use schema::KeyDeclaration;
pub use serde;
pub use suggest::{did_you_mean, nearest};
pub(crate) use suggest::{did_you_mean_any, did_you_mean_one_of};
pub use toml_tree::{Entry, Location, SourceLayer, TomlNode, Value, parse_file};
pub use toml_value::BUILT_IN;
pub use units::{RawRate, parse_rate};
pub use values::text;
