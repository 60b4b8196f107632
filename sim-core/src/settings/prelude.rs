//! Imports for modules that declare settings.

pub use super::checker::{Checker, SERVER_COUNT_KEYS};
// `whole` is an alias of `count` for structs in which a field named `count` shadows the function.
pub use super::assumed::{
    Alternative::{Times, To, Untried},
    Condition, Counter,
};
pub use super::error::ErrorMessage;
pub use super::one_of::SettingsEnum;
pub use super::prerequisite::Prerequisite;
pub use super::reader::{Item, Section, SettingsReader, join, path_covers};
pub use super::schema::{KeyDoc, KeyVisitor, Settings, keys_of, rows, settings, to_value};
pub use super::shape::Shape;
pub use super::suggest::{did_you_mean, nearest};
pub use super::toml_tree::{Entry, TomlNode, Value};
pub(crate) use super::units::parse_ids;
pub use super::units::{format_duration, parse_duration};
pub use super::value_types::{count as whole, *};
pub use super::values::text;
pub(crate) use super::values::{reject_ids, word};
