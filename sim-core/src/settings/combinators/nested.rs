//! Value types for tables and lists, whose elements are values of their own.

use super::list_inner;
use crate::settings::checker::Checker;
use crate::settings::reader::{Item, Section, SettingsReader, enter, join, list};
use crate::settings::schema::{KeyDoc, KeyVisitor, Settings};
use crate::settings::shape::Shape;
use crate::settings::toml_tree::Value;
use crate::settings::value_types::ValueType;

/// A nested table that is read into a [`Settings`] struct.
pub struct Table;

impl<T: Settings + Default> ValueType<T> for Table {
    fn read(&self, reader: &mut SettingsReader<'_>, item: &Item<'_>) -> Option<T> {
        TableFrom(T::default).read(reader, item)
    }

    fn write(&self, value: &mut T) -> Option<Value> {
        TableFrom(T::default).write(value)
    }

    fn check(&self, value: &mut T, checker: &mut Checker) {
        TableFrom(T::default).check(value, checker);
    }

    fn list(&self, key: KeyDoc, keys: &mut Vec<KeyDoc>) {
        TableFrom(T::default).list(key, keys);
    }
}

/// A [`Table`] for a type without a `Default`. The function creates the default value.
pub(crate) struct TableFrom<F>(pub F);

impl<T: Settings, F: Fn() -> T> ValueType<T> for TableFrom<F> {
    fn read(&self, reader: &mut SettingsReader<'_>, item: &Item<'_>) -> Option<T> {
        let Self(new_default) = self;
        let mut value = new_default();
        let mut section = Section::open(reader, item);
        value.keys(&mut KeyVisitor::Read(reader, &mut section));
        section.close(reader);
        Some(value)
    }

    fn write(&self, value: &mut T) -> Option<Value> {
        Some(Value::table(KeyVisitor::serialize(|keys| value.keys(keys))))
    }

    fn check(&self, value: &mut T, checker: &mut Checker) {
        value.keys(&mut KeyVisitor::Check(checker));
    }

    fn list(&self, key: KeyDoc, keys: &mut Vec<KeyDoc>) {
        keys.push(KeyDoc {
            shape: Shape::Table,
            ..key
        });
        let Self(new_default) = self;
        new_default().keys(&mut KeyVisitor::List(keys, key.path));
    }
}

/// An array of tables, each read into a [`Settings`] struct.
pub(crate) struct Tables;

impl<T: Settings + Default> ValueType<Vec<T>> for Tables {
    fn read(&self, reader: &mut SettingsReader<'_>, item: &Item<'_>) -> Option<Vec<T>> {
        let items = list(reader, item)?;
        items.iter().map(|item| Table.read(reader, item)).collect()
    }

    fn write(&self, tables: &mut Vec<T>) -> Option<Value> {
        if tables.is_empty() {
            return None;
        }
        Some(Value::list(
            tables.iter_mut().filter_map(|table| Table.write(table)),
        ))
    }

    fn check(&self, tables: &mut Vec<T>, checker: &mut Checker) {
        for (index, table) in tables.iter_mut().enumerate() {
            checker.within(&index.to_string(), |checker| Table.check(table, checker));
        }
    }

    fn list(&self, key: KeyDoc, keys: &mut Vec<KeyDoc>) {
        keys.push(KeyDoc {
            shape: Shape::Tables,
            ..key
        });
        T::default().keys(&mut KeyVisitor::List(keys, &join(key.path, "N")));
    }
}

/// A table with user-chosen keys whose values all have the wrapped type.
pub(crate) struct ByName<K>(pub K);

impl<T, K: ValueType<T>> ValueType<Vec<(String, T)>> for ByName<K> {
    fn read(&self, reader: &mut SettingsReader<'_>, item: &Item<'_>) -> Option<Vec<(String, T)>> {
        let Value::Table(entries) = &item.node.value else {
            reader.reject_type(item, "a table").fix = Some("for example, { a = 2, b = 1 }".into());
            return None;
        };
        let named = entries.iter().map(|entry| {
            let inner = enter(reader, join(&item.path, &entry.key), entry);
            Some((entry.key.clone(), self.0.read(reader, &inner)?))
        });
        named.collect()
    }

    fn write(&self, named: &mut Vec<(String, T)>) -> Option<Value> {
        if named.is_empty() {
            return None;
        }
        let written = named
            .iter_mut()
            .filter_map(|(key, value)| Some((&*key, self.0.write(value)?)));
        Some(Value::table(written))
    }

    fn check(&self, named: &mut Vec<(String, T)>, checker: &mut Checker) {
        for (name, value) in named {
            checker.within(name, |checker| self.0.check(value, checker));
        }
    }

    fn list(&self, key: KeyDoc, keys: &mut Vec<KeyDoc>) {
        let entry = list_inner(&self.0, key, keys);
        let shape = Shape::Map(entry.shape.leak());
        *entry = KeyDoc {
            range: "{ NAME = number }",
            shape,
            ..key
        };
    }
}

/// An array whose elements all have the wrapped type.
pub(crate) struct ListOf<K>(pub K);

impl<T, K: ValueType<T>> ValueType<Vec<T>> for ListOf<K> {
    fn read(&self, reader: &mut SettingsReader<'_>, item: &Item<'_>) -> Option<Vec<T>> {
        let Value::List(nodes) = &item.node.value else {
            reader.reject_type(item, "a list of strings").fix =
                Some("put the values in square brackets".into());
            return None;
        };

        let mut elements = Vec::new();
        for node in nodes {
            let path = item.path.clone();
            elements.push(self.0.read(reader, &Item { path, node })?);
        }
        Some(elements)
    }

    fn write(&self, values: &mut Vec<T>) -> Option<Value> {
        Some(Value::list(
            values.iter_mut().filter_map(|value| self.0.write(value)),
        ))
    }

    fn list(&self, key: KeyDoc, keys: &mut Vec<KeyDoc>) {
        let entry = list_inner(&self.0, key, keys);
        entry.shape = Shape::List(entry.shape.leak());
    }
}
