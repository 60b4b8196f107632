//! Value types that read, write and check a key exactly as the type that they wrap does. They change only
//! the key's [`KeyDoc`].
//!
//! [`WithRangeText`] and [`Like`] change the text of `lbsim list keys`. [`Assumed`], [`ActsOnlyIf`] and
//! [`MainAssumption`] tell the report which defaults may have decided a result. [`Requires`] says when
//! another setting turns a key off.

use super::list_inner;
use crate::settings::assumed::{ActsOn, Condition};
use crate::settings::checker::Checker;
use crate::settings::prerequisite::Prerequisite;
use crate::settings::reader::{Item, SettingsReader};
use crate::settings::schema::KeyDoc;
use crate::settings::shape::Shape;
use crate::settings::toml_tree::Value;
use crate::settings::value_types::ValueType;

/// Forwards `read`, `write` and `check` to the value type in the given field.
macro_rules! forward_to_inner {
    ($inner:tt) => {
        fn read(&self, reader: &mut SettingsReader<'_>, item: &Item<'_>) -> Option<T> {
            self.$inner.read(reader, item)
        }

        fn write(&self, value: &mut T) -> Option<Value> {
            self.$inner.write(value)
        }

        fn check(&self, value: &mut T, checker: &mut Checker) {
            self.$inner.check(value, checker);
        }
    };
}

/// Wraps a value type and replaces its description of the allowed values with the first field.
pub struct WithRangeText<K>(pub &'static str, pub K);

impl<T, K: ValueType<T>> ValueType<T> for WithRangeText<K> {
    forward_to_inner!(1);

    fn list(&self, key: KeyDoc, keys: &mut Vec<KeyDoc>) {
        let Self(range, inner) = self;
        list_inner(inner, key, keys).range = range;
    }
}

/// Wraps a value type whose nested keys are documented under the dotted path in the first field.
/// The reference has a single entry that points there.
pub(crate) struct Like<K>(pub &'static str, pub K);

impl<T, K: ValueType<T>> ValueType<T> for Like<K> {
    forward_to_inner!(1);

    fn allowed(&self) -> (&'static str, String) {
        ("", format!("as for `{}`", self.0))
    }

    fn shape(&self) -> Shape {
        Shape::Like(self.0)
    }
}

/// Wraps the value type of a key whose default, or that of a design or a real proxy, is an assumption about
/// the user's system. See [`assumed`](crate::settings::assumed).
pub(crate) struct Assumed<K>(pub ActsOn, pub K);

impl<T, K: ValueType<T>> ValueType<T> for Assumed<K> {
    forward_to_inner!(1);

    fn list(&self, key: KeyDoc, keys: &mut Vec<KeyDoc>) {
        let Self(acts_on, inner) = self;
        list_inner(inner, key, keys).acts_on = acts_on;
    }
}

/// Wraps the value type of an [`Assumed`] key that acts on its events only under a condition.
pub(crate) struct ActsOnlyIf<K>(pub Condition, pub K);

impl<T, K: ValueType<T>> ValueType<T> for ActsOnlyIf<K> {
    forward_to_inner!(1);

    fn list(&self, key: KeyDoc, keys: &mut Vec<KeyDoc>) {
        let Self(condition, inner) = self;
        list_inner(inner, key, keys).condition = Some(*condition);
    }
}

/// Wraps the value type of the [`Assumed`] key that matters most for a
/// [routine](crate::settings::assumed::Counter::is_routine) event. Brief results name only that key.
pub(crate) struct MainAssumption<K>(pub K);

impl<T, K: ValueType<T>> ValueType<T> for MainAssumption<K> {
    forward_to_inner!(0);

    fn list(&self, key: KeyDoc, keys: &mut Vec<KeyDoc>) {
        let Self(inner) = self;
        list_inner(inner, key, keys).is_main_assumption = true;
    }
}

/// Wraps the value type of a key or a table that has no effect unless all prerequisites are met.
pub(crate) struct Requires<K>(pub &'static [Prerequisite], pub K);

impl<T, K: ValueType<T>> ValueType<T> for Requires<K> {
    forward_to_inner!(1);

    fn list(&self, key: KeyDoc, keys: &mut Vec<KeyDoc>) {
        let Self(needs, inner) = self;
        list_inner(inner, key, keys).needs = needs;
    }
}
