//! Writes a changed [`Document`] back into the text of its scenario, and keeps the layout and the comments.

use sim_core::config::Design;
use sim_core::settings::overrides::{remove, split_key};
use sim_core::settings::{self, Entry, SourceLayer, parse_file};
use toml_edit::{ArrayOfTables, DocumentMut, Item, Table, Value};

use super::leaves::{canonical_text, list_leaves};
use super::{DESIGN, Document, Expectation, POLICY, array_layout};

/// Returns the text of `document` with its overrides written into it. Only the values that have changed are rewritten.
///
/// # Errors
/// Returns a message for the user if an override could not be applied, or if no file can describe the document.
pub fn rewrite(document: &Document) -> Result<String, String> {
    if let Some(error) = document.list_errors().first() {
        return Err(error.to_string());
    }
    let mut new = document.restate().ok_or(
        "these policies cannot be written to a file, in which they would inherit from each other; \
         give them other names, as in `mine(of=haproxy)`",
    )?;

    let old = parse_keys(document.text()).ok_or("the scenario is not valid TOML")?;
    if let Some(expanded) = Document::from(old.clone()).restate() {
        remove_replaced_limits(&mut new);
        keep_short_forms(&old, &expanded, &mut new);
    }
    write(document.text(), &old, &new).ok_or_else(|| "a value cannot be written as TOML".to_owned())
}

/// Returns the scenario `text` with the inline `table` at the end of the list at the dotted `key`. Returns `None` if
/// the key has another value than a list.
pub fn append_table(text: &str, key: &str, table: &str) -> Option<String> {
    let path = split_key(key)?;
    let mut toml = expand_top_level_key(text, &path[0])?;
    let table = table.parse().ok().filter(Value::is_inline_table)?;
    push(item_at(toml.as_item_mut(), &path)?, table)?;
    Some(toml.to_string())
}

/// Returns the scenario `text` without the dotted `key`, which can be an element of a list. Returns `None` if the text
/// lacks that key.
pub fn remove_key(text: &str, key: &str) -> Option<String> {
    let path = split_key(key)?;
    let mut toml = expand_top_level_key(text, &path[0])?;
    remove_at(toml.as_item_mut(), &path)?;
    Some(toml.to_string())
}

/// Returns the scenario `text` with another `comment` behind the value of the dotted `key`. Returns `None` if the text lacks
/// that key.
pub fn set_comment(text: &str, key: &str, comment: &str) -> Option<String> {
    let mut toml: DocumentMut = text.parse().ok()?;
    let value = item_at(toml.as_item_mut(), &split_key(key)?)?.as_value_mut()?;
    value.decor_mut().set_suffix(format!(" # {comment}"));
    Some(toml.to_string())
}

/// Returns the scenario `text` without its `design`, if another key contradicts that design.
pub fn remove_contradicted_design(text: String) -> String {
    if list_design_conflicts(&text).is_empty() {
        return text;
    }
    remove_key(&text, DESIGN).unwrap_or(text)
}

fn parse_keys(text: &str) -> Option<settings::Value> {
    Some(parse_file(text, SourceLayer::File).ok()?.value)
}

/// Parses `text`, and writes out the short forms in `key`, such as `faults = "crash"`. Paths refer to the full form.
fn expand_top_level_key(text: &str, key: &str) -> Option<DocumentMut> {
    let mut toml: DocumentMut = text.parse().ok()?;
    let short = parse_keys(text)?;
    let full = Document::from(short.clone()).restate()?;
    if let (Some(short), Some(full)) = (short.get(key), full.get(key)) {
        write_changes(toml.get_mut(key)?, short, full, Depth::Nested)?;
    }
    Some(toml)
}

/// Removes each limit in `root` that a later one replaces under another name, as `latency_ms_p99` replaces `p99`.
fn remove_replaced_limits(root: &mut settings::Value) {
    for table in ["slo", "expect"] {
        let Some(limits) = root.at_mut(table) else {
            continue;
        };

        let mut all = Vec::new();
        for (key, value) in list_leaves("", limits) {
            let path = split_key(&key).unwrap_or_default();
            let node = path.iter().try_fold(&*limits, |node, key| node.get(key));
            let limit = Expectation::parse(&path.join("."), &canonical_text(value));
            if let (Some(node), Ok(limit)) = (node, limit) {
                all.push((limit.key(), node.location.layer, path));
            }
        }
        for (metric, layer, path) in &all {
            if all
                .iter()
                .any(|later| later.0 == *metric && later.1 > *layer)
            {
                remove(limits, path);
            }
        }
    }
}

/// Puts each value of the file `old` back into `new`, if `new` still has the value that it has `expanded` to.
fn keep_short_forms(old: &settings::Value, expanded: &settings::Value, new: &mut settings::Value) {
    // Compare the texts, because the order of the keys matters.
    if expanded.to_string() == new.to_string() {
        return new.clone_from(old);
    }

    let children: Vec<_> = match new {
        settings::Value::Table(entries) => {
            let entries = entries.iter_mut();
            entries
                .map(|entry| (entry.key.clone(), &mut entry.node))
                .collect()
        }
        settings::Value::List(items) => {
            let items = items.iter_mut().enumerate();
            items
                .map(|(index, item)| (index.to_string(), item))
                .collect()
        }
        _ => Vec::new(),
    };
    // `none` in a list of faults expands to nothing, which shifts the later elements.
    if old.items().len() != expanded.items().len() {
        return;
    }
    for (key, child) in children {
        if let (Some(old), Some(expanded)) = (old.child(&key), expanded.child(&key)) {
            keep_short_forms(old, expanded, child);
        }
    }
}

/// Returns `text`, whose keys are `old`, with the keys `new`.
fn write(text: &str, old: &settings::Value, new: &settings::Value) -> Option<String> {
    let mut toml: DocumentMut = text.parse().ok()?;
    write_table_changes(toml.as_item_mut(), old, new, Depth::Root)?;
    if old
        .get(POLICY)
        .is_none_or(|policies| policies.entries().is_empty())
    {
        write_policies_as_sections(&mut toml);
    }

    // If an override sets `design`, remove the keys that contradict the new design. If the file
    // itself sets `design`, such keys stay, and validation reports them.
    if let Some(design) = new.get(DESIGN)
        && design.location.layer != SourceLayer::File
    {
        for key in list_design_conflicts(&toml.to_string()).into_iter().rev() {
            let path: Vec<_> = key.split('.').collect();
            remove_at(toml.as_item_mut(), &path);
        }
    }
    Some(toml.to_string())
}

/// Rewrites an inline table of policies as `[policy.NAME]` sections, so that the user can easily add
/// another policy.
fn write_policies_as_sections(document: &mut DocumentMut) {
    if let Some(policies) = document.get(POLICY).and_then(Item::as_inline_table) {
        let mut sections: Table = policies
            .iter()
            .map(|(name, table)| (name, section(table.clone())))
            .collect();
        sections.set_implicit(!sections.is_empty());
        document.insert(POLICY, sections.into());
    }
}

/// Returns the keys in the scenario `text` that contradict its `design`. A table is listed before the keys inside it.
fn list_design_conflicts(text: &str) -> Vec<&'static str> {
    let root = parse_keys(text).unwrap_or_default();
    let design = root
        .get(DESIGN)
        .and_then(|node| Design::named(node.as_str()?));
    design.map_or_else(Vec::new, |design| design.conflicts(&root))
}

/// Whether a TOML item is the whole document or a value inside it.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Depth {
    Root,
    Nested,
}

/// Updates the TOML `item` from the value `old` to the value `new`. Unchanged parts keep their
/// layout. Returns `None` if TOML cannot express a value.
fn write_changes(
    item: &mut Item,
    old: &settings::Value,
    new: &settings::Value,
    depth: Depth,
) -> Option<()> {
    use settings::Value::{List, Table};

    // Compare the texts, because `==` ignores the order of keys. That order matters, since it
    // determines the order of the policies and of the zones.
    if old.to_string() == new.to_string() {
        return Some(());
    }

    let is_table = |value: &settings::Value| matches!(value, Table(_));
    match (old, new) {
        (Table(_), Table(entries)) if !entries.is_empty() => {
            write_table_changes(item, old, new, depth)?;
            if !keeps_order(old, new) {
                reorder(item, new)?;
            }
        }
        // A list is updated in place unless it has shrunk, or sections such as `[[servers]]` must hold other values.
        (List(old), List(new))
            if old.len() <= new.len()
                && (item.is_array() || new.iter().all(|element| is_table(element))) =>
        {
            for (index, node) in new.iter().enumerate() {
                match old.get(index) {
                    Some(old) => write_changes(item.get_mut(index)?, old, node, Depth::Nested)?,
                    None => push(item, to_toml(node)?)?,
                }
            }

            // An element that was replaced as a whole is now an inline table, which cannot stand
            // among `[[sections]]`. In that case, write the whole array inline.
            if let Item::ArrayOfTables(list) = item
                && list.iter().count() < new.len()
            {
                *item = Item::Value(to_toml(&List(new.clone()))?);
            }
        }
        _ => replace(item, to_toml(new)?),
    }
    Some(())
}

/// Like [`write_changes`], for two tables. Updates `item` key by key, and appends the new keys.
fn write_table_changes(
    item: &mut Item,
    old: &settings::Value,
    new: &settings::Value,
    depth: Depth,
) -> Option<()> {
    // TOML puts `key = value` lines before a table's `[sections]`. If the table has
    // sections, a new key must therefore be a section too, or it would not come last. At
    // the top level, the order does not matter.
    let table = item.as_table_like_mut()?;
    let has_sections = depth == Depth::Nested && table.iter().any(|(_, item)| is_section(item));

    for Entry { key, .. } in old.entries() {
        if new.get(key).is_none() {
            table.remove(key);
        }
    }
    for Entry { key, node, .. } in new.entries() {
        match old.get(key) {
            Some(old) => write_changes(table.get_mut(key)?, old, node, Depth::Nested)?,
            None if has_sections => _ = table.insert(key, section(to_toml(node)?)),
            None if depth == Depth::Root => _ = table.insert(key, dotted(to_toml(node)?)),
            None => _ = table.insert(key, Item::Value(to_toml(node)?)),
        }
    }
    Some(())
}

/// Gives the keys of the table `item` the order that they have in `new`. They keep their comments.
fn reorder(item: &mut Item, new: &settings::Value) -> Option<()> {
    let table = item.as_table_like_mut()?;
    let first_position = table
        .iter()
        .filter_map(|(_, child)| child.as_table()?.position())
        .min();
    for entry in new.entries() {
        let key = table.key(&entry.key)?.clone();
        let mut child = table.remove(&entry.key)?;
        move_sections(&mut child, first_position);
        table.entry_format(&key).or_insert(child);
    }
    Some(())
}

/// Moves `item` and the sections inside it to this `position` in the file. Sections at one position follow their keys.
fn move_sections(item: &mut Item, position: Option<isize>) {
    if let Item::Table(table) = item {
        table.set_position(position);
        for (_, child) in table.iter_mut() {
            move_sections(child, position);
        }
    }
}

/// Returns whether the keys that `old` and `new` share come first in `new`, and in the same order.
/// If so, removing and appending keys is enough to turn `old` into `new`.
fn keeps_order(old: &settings::Value, new: &settings::Value) -> bool {
    let kept = old
        .entries()
        .iter()
        .filter(|entry| new.get(&entry.key).is_some());
    kept.zip(new.entries()).all(|(old, new)| old.key == new.key)
}

fn to_toml(value: &settings::Value) -> Option<Value> {
    value.to_string().parse().ok()
}

/// Turns an inline table into dotted keys, and leaves any other value as it is. Unlike an inline table, dotted
/// keys let the user add another key of that table later.
fn dotted(value: Value) -> Item {
    match value {
        Value::InlineTable(inline) if !inline.is_empty() => {
            let mut table: Table = inline
                .into_iter()
                .map(|(key, value)| (key, dotted(value)))
                .collect();
            table.set_dotted(true);
            Item::Table(table)
        }
        value => Item::Value(value.decorated(" ", "")),
    }
}

/// Turns an inline table into a `[section]`, and leaves any other value as it is.
fn section(value: Value) -> Item {
    let table = Item::Value(value).into_table();
    table.map_or_else(|value| value, Item::Table)
}

/// Appends `element` to the array `list`, and creates the array if it is missing. Returns `None` if `list` is not an
/// array, or if it consists of sections and `element` is not a table.
fn push(list: &mut Item, element: Value) -> Option<()> {
    if let Item::Value(Value::Array(list)) = list {
        array_layout::push(list, element);
        return Some(());
    }
    let Value::InlineTable(table) = element else {
        return None;
    };
    if list.is_none() {
        *list = ArrayOfTables::new().into();
    }
    let mut table = table.into_table();
    table.decor_mut().set_prefix("\n");
    list.as_array_of_tables_mut()?.push(table);
    Some(())
}

/// Removes the key or the array element at `path`. Returns `None` if `path` does not exist.
fn remove_at(root: &mut Item, path: &[impl AsRef<str>]) -> Option<()> {
    let (last, path) = path.split_last()?;
    let parent = item_at(root, path)?;
    if let Some(table) = parent.as_table_like_mut() {
        return table.remove(last.as_ref()).map(drop);
    }
    let index: usize = last.as_ref().parse().ok()?;
    let exists = parent.get(index).is_some();
    match parent {
        Item::ArrayOfTables(list) if exists => _ = list.remove(index),
        Item::Value(Value::Array(list)) if exists => array_layout::remove(list, index),
        _ => return None,
    }
    Some(())
}

/// Returns whether `item` is written as a `[section]`, rather than inline or with dotted keys.
fn is_section(item: &Item) -> bool {
    item.as_table().is_some_and(|table| !table.is_dotted())
}

/// Replaces a value, keeping the whitespace and comments around it.
fn replace(item: &mut Item, mut value: Value) {
    if let Some(old) = item.as_value() {
        *value.decor_mut() = old.decor().clone();
    }
    *item = Item::Value(value);
}

/// Returns the item at `path`, creating missing tables on the way.
fn item_at<'a>(root: &'a mut Item, path: &[impl AsRef<str>]) -> Option<&'a mut Item> {
    let mut segments = path.iter().map(AsRef::as_ref);
    segments.try_fold(root, |item, segment| match segment.parse::<usize>() {
        Ok(index) => item.get_mut(index),
        Err(_) => item.get_mut(segment),
    })
}
