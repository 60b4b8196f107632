//! Applies the page's edits to the text of a scenario, keeping its layout and comments.

use serde::Deserialize;
use sim_core::config::Design;
use sim_core::settings::overrides::{is_entry_index, shorthand_key, split_key};
use toml_edit::{ArrayOfTables, DocumentMut, InlineTable, Item, Table, Value};

/// One change to a scenario.
///
/// Keys are dotted, with numbers for array elements. Values are TOML. As with `--set`, a value that
/// is not valid TOML is taken as a string.
#[derive(Deserialize)]
#[serde(untagged)]
pub enum Edit {
    /// Sets a key, creating the tables above it if necessary.
    Set {
        /// The key.
        set: String,
        /// The new value.
        to: String,
    },
    /// Appends a table to an array, creating the array if necessary.
    Add {
        /// The key of the array.
        add: String,
        /// The new element, as an inline table.
        to: String,
    },
    /// Removes an array element or a key.
    Remove {
        /// The key.
        remove: String,
    },
    /// Adds a policy to those that the scenario compares, unless it is already there.
    Compare {
        /// The name of the policy.
        policy: String,
    },
}

/// Applies `edits` in order and returns the new text. The error is a message for the user.
pub fn apply_all(toml: &str, edits: &[Edit]) -> Result<String, String> {
    let mut document: DocumentMut = toml.parse().map_err(|_| "the scenario is not valid TOML")?;
    for edit in edits {
        let (Edit::Set { set: key, .. }
        | Edit::Add { add: key, .. }
        | Edit::Remove { remove: key }
        | Edit::Compare { policy: key }) = edit;
        apply(edit, document.as_item_mut()).ok_or_else(|| format!("`{key}` cannot be changed"))?;
        settle_design(&mut document, key);
    }
    Ok(document.to_string())
}

/// Resolves a contradiction between `design` and other keys in favor of the key that has `changed`.
fn settle_design(document: &mut DocumentMut, changed: &str) {
    let Some(design) = document
        .get("design")
        .and_then(Item::as_str)
        .and_then(Design::named)
    else {
        return;
    };
    let settings: toml::Table = document.to_string().parse().unwrap_or_default();
    for conflict in design.conflicts(&(&settings).into()).into_iter().rev() {
        let remove = if changed == "design" {
            conflict
        } else {
            "design"
        }
        .to_owned();
        apply(&Edit::Remove { remove }, document.as_item_mut());
    }
}

/// Writes keys and values as `--set` takes them into the text of a scenario, and returns the new
/// text. The error is a message for the user.
pub fn apply_overrides(toml: &str, overrides: &[(String, String)]) -> Result<String, String> {
    let mut toml = toml.to_owned();
    for (key, value) in overrides {
        toml = apply_override(&toml, key, value)?;
    }
    Ok(toml)
}

/// Sets `key` as `--set` does, and returns the new text. Policies that `value` selects by name keep
/// their parameters. The error is a message for the user.
fn apply_override(toml: &str, key: &str, value: &str) -> Result<String, String> {
    let mut to = value.to_owned();
    let settings: toml::Table = toml.parse().unwrap_or_default();
    if key == "policy"
        && let Some(toml::Value::Table(policies)) = settings.get(key)
    {
        let value = parse_value(value);
        let names = value.as_array().into_iter().flatten().chain([&value]);
        let mut selected = InlineTable::new();
        for name in names.filter_map(Value::as_str) {
            let parameters = policies.get(name).map(ToString::to_string);
            selected.insert(name, parse_value(parameters.as_deref().unwrap_or("{}")));
        }
        if selected.iter().any(|(name, _)| policies.contains_key(name)) {
            to = selected.to_string();
        }
    }
    let set = key.to_owned();
    apply_all(toml, &[Edit::Set { set, to }])
}

/// Applies one edit. Returns `None` if its key or value does not fit the document.
fn apply(edit: &Edit, root: &mut Item) -> Option<()> {
    match edit {
        // Each policy gets its own section, so that the user can easily add another one.
        Edit::Set { set, to }
            if set == "policy"
                && let Value::InlineTable(policies) = parse_value(to) =>
        {
            let section = |(name, settings)| {
                (
                    name,
                    Item::Value(settings)
                        .into_table()
                        .map_or_else(|settings| settings, Item::Table),
                )
            };
            let mut sections: Table = policies.into_iter().map(section).collect();
            sections.set_implicit(true);
            root.as_table_mut()?.insert(set, sections.into());
        }
        Edit::Set { set, to } => {
            replace(item_at(root, &split_key(set)?)?, parse_value(to));
        }
        Edit::Add { add, to } => {
            let Value::InlineTable(table) = parse_value(to) else {
                return None;
            };
            match item_at(root, &split_key(add)?)? {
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
            let segments = split_key(remove)?;
            let (last, path) = segments.split_last()?;
            let parent = item_at(root, path)?;
            if let Some(table) = parent.as_table_like_mut() {
                table.remove(last)?;
                return Some(());
            }
            let index: usize = last.parse().ok()?;
            let exists = parent.get(index).is_some();
            match parent {
                Item::ArrayOfTables(list) if exists => _ = list.remove(index),
                Item::Value(Value::Array(list)) if exists => _ = list.remove(index),
                _ => return None,
            }
        }
        Edit::Compare { policy } => {
            add_policy(root.get_mut("policy")?, policy)?;
        }
    }
    Some(())
}

/// Adds `name` to the policies of a scenario, unless it is already there. The policies may be
/// written as one name, as an array of names, or as one table per policy.
fn add_policy(policies: &mut Item, name: &str) -> Option<()> {
    let is_named = |names: &Item| {
        let mut names = names
            .as_array()
            .into_iter()
            .flatten()
            .chain(names.as_value());
        names.any(|listed| listed.as_str() == Some(name))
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

/// Replaces a value, keeping the whitespace and comments around it.
fn replace(item: &mut Item, mut value: Value) {
    if let Some(old) = item.as_value() {
        *value.decor_mut() = old.decor().clone();
    }
    *item = Item::Value(value);
}

fn parse_value(text: &str) -> Value {
    text.parse().unwrap_or_else(|_| Value::from(text))
}

/// Returns the item at `path`, creating missing tables on the way. A string that is shorthand for a
/// table, such as `calls = "postgres"`, is expanded to that table. As with `--set`, a single entry
/// of `calls` can be addressed with or without its index.
fn item_at<'a>(root: &'a mut Item, path: &[String]) -> Option<&'a mut Item> {
    let mut item = root;
    // The key that a string at `item` stands for.
    let mut inner_key = None;
    for (depth, segment) in path.iter().enumerate() {
        let is_list = item.is_array() || item.is_array_of_tables();
        if is_entry_index(path, depth) {
            if is_list || segment != "0" {
                item = item.get_mut(segment.parse::<usize>().ok()?)?;
            }
            continue;
        }
        if let Some(inner_key) = inner_key {
            if is_list && item.get(1).is_none() {
                item = item.get_mut(0)?;
            }
            if let Some(text) = item.as_str() {
                let table: InlineTable = [(inner_key, text)].into_iter().collect();
                replace(item, table.into());
            }
        }
        inner_key = shorthand_key(segment);
        item = match segment.parse::<usize>() {
            Ok(index) => item.get_mut(index),
            Err(_) => item.get_mut(segment),
        }?;
    }
    Some(item)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_design_and_a_key_that_contradicts_it_replace_each_other() {
        let monitors =
            "[heartbeat]\nloss = 0.1\nfanout.monitors = 2\n[gossip]\npayload = 'status'\n";
        let registry = apply_override(monitors, "design", "registry").unwrap();
        assert_eq!(registry, "design = \"registry\"\n[heartbeat]\nloss = 0.1\n");
        assert!(
            !apply_override(&registry, "heartbeat", "off")
                .unwrap()
                .contains("design")
        );
    }

    #[test]
    fn a_policy_that_an_override_selects_keeps_its_parameters() {
        let text = "[policy.two_choices]\nchoices = 3\n[policy.round_robin]\n";
        let edited = apply_override(text, "policy", r#"["two_choices", "random"]"#);
        let expected = "policy = { two_choices = { choices = 3 }, random = {} }";
        let parse = |text: &str| text.parse::<toml::Table>().expect("TOML");
        assert_eq!(parse(&edited.expect("applicable")), parse(expected));
    }

    #[test]
    fn edits_give_the_expected_text() {
        let cases: toml::Table = include_str!("edit.toml").parse().expect("TOML");
        for case in cases["case"].as_array().expect("a list") {
            let text = case["text"].as_str().expect("a text");
            let edits = Vec::<Edit>::deserialize(case["edits"].clone()).expect("edits");
            let edited = apply_all(text, &edits).ok();
            assert_eq!(
                edited.as_deref(),
                case.get("gives").and_then(toml::Value::as_str),
                "{case}"
            );
            // Adding a policy twice has no further effect.
            if let (Some(edited), [Edit::Compare { .. }, ..]) = (edited, &edits[..]) {
                assert_eq!(apply_all(&edited, &edits), Ok(edited));
            }
        }
    }
}
