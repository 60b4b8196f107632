//! Changes of a scenario's text that leave the rest of it as it is, with its comments.

use serde::Deserialize;
use sim_core::document::overrides::{SYSTEM, key_of_text, segments};
use toml_edit::{ArrayOfTables, DocumentMut, InlineTable, Item, Table, Value};

/// Keys are dotted, with numbers for elements of lists. Values are TOML; a text that is not stands for itself, as in `--set`.
#[derive(Deserialize)]
#[serde(untagged)]
pub enum Edit {
    Set {
        set: String,
        to: String,
    },
    /// A table for the end of a list.
    Add {
        add: String,
        to: String,
    },
    /// An element of a list, or the key of a table.
    Remove {
        remove: String,
    },
    /// A policy that the scenario compares too.
    Compare {
        policy: String,
    },
}

pub fn edited(toml: &str, edits: &[Edit]) -> Result<String, String> {
    let mut document: DocumentMut = toml.parse().map_err(|_| "the scenario is not TOML")?;
    for edit in edits {
        let (Edit::Set { set: key, .. }
        | Edit::Add { add: key, .. }
        | Edit::Remove { remove: key }
        | Edit::Compare { policy: key }) = edit;
        apply(edit, document.as_item_mut()).ok_or_else(|| format!("`{key}` cannot be changed"))?;
    }
    Ok(document.to_string())
}

/// `None` if it is impossible.
fn apply(edit: &Edit, root: &mut Item) -> Option<()> {
    match edit {
        // A section for each: so the user can add another one.
        Edit::Set { set, to }
            if set == "policy"
                && let Value::InlineTable(all) = value(to) =>
        {
            let section = |(name, own)| {
                (
                    name,
                    Item::Value(own)
                        .into_table()
                        .map_or_else(|own| own, Item::Table),
                )
            };
            let mut sections: Table = all.into_iter().map(section).collect();
            sections.set_implicit(true);
            root.as_table_mut()?.insert(set, sections.into());
        }
        Edit::Set { set, to } => {
            replace(at(root, &segments(set)?)?, value(to));
        }
        Edit::Add { add, to } => {
            let Value::InlineTable(table) = value(to) else {
                return None;
            };
            match at(root, &segments(add)?)? {
                Item::Value(Value::Array(list)) => list.push(table),
                list => {
                    if list.is_none() {
                        *list = ArrayOfTables::new().into();
                    }
                    let mut table = table.into_table();
                    table.decor_mut().set_prefix("\n");
                    list.as_array_of_tables_mut()?.push(table);
                }
            }
        }
        Edit::Remove { remove } => {
            let segments = segments(remove)?;
            let (last, path) = segments.split_last()?;
            let parent = at(root, path)?;
            if let Some(table) = parent.as_table_like_mut() {
                table.remove(last)?;
                return Some(());
            }
            let index: usize = last.parse().ok()?;
            let is_there = parent.get(index).is_some();
            match parent {
                Item::ArrayOfTables(list) if is_there => _ = list.remove(index),
                Item::Value(Value::Array(list)) if is_there => _ = list.remove(index),
                _ => return None,
            }
        }
        Edit::Compare { policy } => {
            let key = if root.get(SYSTEM).is_some() {
                SYSTEM
            } else {
                "policy"
            };
            compare(root.get_mut(key)?, policy)?;
        }
    }
    Some(())
}

/// Adds a name to the policies of a scenario, if it is not there: to one name, a list of names, or a table for each.
fn compare(policies: &mut Item, name: &str) -> Option<()> {
    let is_named = |names: &Item| {
        let mut names = names
            .as_array()
            .into_iter()
            .flatten()
            .chain(names.as_value());
        names.any(|each| each.as_str() == Some(name))
    };
    match policies {
        _ if is_named(policies) => {}
        Item::Value(Value::Array(names)) => names.push(name),
        Item::None | Item::Value(Value::String(_)) => {
            let names = policies.as_str().into_iter().chain([name]).collect();
            replace(policies, names);
        }
        tables => {
            let tables = tables.as_table_like_mut()?;
            if tables.contains_key(name) || tables.get("preset").is_some_and(is_named) {
                return Some(());
            }
            let is_section = |table: &Table| !table.is_dotted();
            let has_sections = tables
                .iter()
                .any(|(_, item)| item.as_table().is_some_and(is_section));
            let section = has_sections.then(|| Item::Table(Table::new()));
            tables.insert(name, section.unwrap_or_else(|| InlineTable::new().into()));
        }
    }
    Some(())
}

/// Comments and spaces around the old value stay.
fn replace(item: &mut Item, mut value: Value) {
    if let Some(old) = item.as_value() {
        *value.decor_mut() = old.decor().clone();
    }
    *item = Item::Value(value);
}

fn value(text: &str) -> Value {
    text.parse().unwrap_or_else(|_| Value::from(text))
}

/// The item at a path. What is missing on the way is created.
fn at<'a>(root: &'a mut Item, path: &[String]) -> Option<&'a mut Item> {
    path.iter()
        .enumerate()
        .try_fold(root, |item, (depth, segment)| {
            if let Some(long) = depth
                .checked_sub(1)
                .and_then(|before| key_of_text(&path[before]))
                && let Some(text) = item.as_str()
            {
                let table: InlineTable = [(long, text)].into_iter().collect();
                replace(item, table.into());
            }
            match segment.parse::<usize>() {
                Ok(index) => item.get_mut(index),
                Err(_) => item.get_mut(segment),
            }
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn edits_give_what_is_stated() {
        let cases: toml::Table = include_str!("edit.toml").parse().expect("TOML");
        for case in cases["case"].as_array().expect("a list") {
            let text = case["text"].as_str().expect("a text");
            let edits = Vec::<Edit>::deserialize(case["edits"].clone()).expect("edits");
            let found = edited(text, &edits).ok();
            assert_eq!(
                found.as_deref(),
                case.get("gives").and_then(toml::Value::as_str),
                "{case}"
            );
            // Policies that are there are not added again.
            if let (Some(found), [Edit::Compare { .. }, ..]) = (found, &edits[..]) {
                assert_eq!(edited(&found, &edits), Ok(found));
            }
        }
    }
}
