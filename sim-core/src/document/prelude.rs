//! Imports for modules that declare settings.

pub use super::checker::{Checker, SERVER_COUNTS};
// `whole` is an alias of `count` for structs in which a field named `count` shadows the function.
pub use super::error::ErrorMessage;
pub use super::kinds::{count as whole, *};
pub use super::one_of::Alternatives;
pub use super::reader::{Item, Section, SettingsReader, covers, join};
pub use super::settings::{Key, Keys, Settings, Written, keys_of, rows, settings};
pub use super::suggest::{did_you_mean, nearest};
pub use super::toml_tree::{Entry, Node, Value};
pub(crate) use super::units::parse_ids;
pub use super::units::{format_duration, parse_duration};
pub use super::values::{refuse_ids, text, word};
