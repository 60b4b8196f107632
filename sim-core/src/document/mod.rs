//! Reads settings files. Every value knows its place in the text, unknown keys are errors, and all errors are reported
//! at once.
//!
//! [`parse_file`] makes a tree of [`Node`]s. A [`SettingsReader`] collects errors while [`Section`]s take values out of
//! the tree. [`settings`] declares settings, so that reading, writing and checking follow from one place.

pub mod checker; // values that are impossible
pub mod compounds; // kinds made of kinds
pub mod error; // what is wrong, and where
pub mod kinds; // values by kind
pub mod one_of; // enums
pub mod overrides; // --set key=value
pub mod prelude;
pub mod reader; // tables out of the tree
pub mod settings; // all of it from one declaration
pub mod suggest; // did you mean
pub mod tables; // dotted keys in plain tables
pub mod toml_tree; // what is written, and where
pub mod units; // texts with a unit
pub mod values; // values out of the tree // what declarations need

pub use overrides::{Overlay, segments, with_policy};
pub use reader::{Item, Section, SettingsReader, Texts, covers, join, list};
pub use suggest::{did_you_mean, nearest};
pub use toml_tree::{Entry, Node, Place, Text, Value, parse_file};
pub use units::{RawRate, parse_rate};
pub use values::text;
