//! Value types that wrap other value types.
//!
//! * [`optional`] lets a key be missing, or be a word such as `"off"`.
//! * [`nested`] reads tables and lists of other values.
//! * [`annotated`] changes only what lbsim says about a key, and not its value.
//!
//! No `write` or `check` changes its value. Both take `&mut T` only because they visit a nested table with
//! [`Settings::keys`](super::schema::Settings::keys), which is also the method that reads the table.

pub(super) mod annotated;
pub(super) mod nested;
pub(super) mod optional;

use super::schema::KeyDoc;
use super::value_types::ValueType;

/// Appends the reference entries of `key`, whose value type is `inner`. Returns the entry of the key
/// itself, which precedes the entries of any nested keys.
fn list_inner<'k, T>(
    inner: &impl ValueType<T>,
    key: KeyDoc,
    keys: &'k mut Vec<KeyDoc>,
) -> &'k mut KeyDoc {
    let first = keys.len();
    inner.list(key, keys);
    &mut keys[first]
}
