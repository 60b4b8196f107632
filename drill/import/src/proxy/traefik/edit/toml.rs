//! Carries out an operation in a TOML file of the file provider.

use toml_edit::{Array, Decor, DocumentMut, Item, Table, Value};

use super::super::setting::{Kind, Setting};
use super::{Change, MALFORMED, Operation};
use crate::proxy::EditError;
use crate::{Location, SourceFile, Splice};

pub(super) fn apply(file: &SourceFile, operation: &Operation) -> Result<SourceFile, EditError> {
    let mut document: DocumentMut = file.content().parse().map_err(|_| MALFORMED)?;
    let root = document.as_item_mut();
    let path = ["http", operation.section, operation.name.as_str()];
    match &operation.change {
        Change::Merge(body) => {
            merge(
                root,
                &body.clone().nest(path.into_iter()),
                &Indent::default(),
            )?;
        }
        Change::Remove(inner) => {
            let (parents, key) = inner.rsplit_once('.').ok_or(EditError::NoPlace)?;
            let parent = find(root, path.into_iter().chain(parents.split('.')));
            let parent = parent.ok_or(EditError::NoPlace)?;
            let key = spelling(parent, key);
            parent.as_table_like_mut().ok_or(MALFORMED)?.remove(&key);
        }
        Change::Attach {
            reference,
            replaced,
        } => {
            let router = find(root, path.into_iter()).ok_or(EditError::NoPlace)?;
            attach(router, reference, replaced.as_deref())?;
        }
    }
    let text = document.to_string().replace("\r\n", "\n");
    let content = file.content_start()..file.text().len();
    Ok(file.with_splices(vec![Splice::replace(content, text)]))
}

/// The indentation of a table's header and of its keys.
#[derive(Clone, Default)]
struct Indent {
    header: String,
    keys: String,
}

impl Indent {
    /// Returns the indentation of `table`, or of the first table below it that has keys.
    fn of(table: &Table) -> Option<Self> {
        let last_line = |decor: &Decor| {
            let prefix = decor.prefix().and_then(|prefix| prefix.as_str());
            prefix?.rsplit('\n').next().map(str::to_owned)
        };
        let values = table.get_values();
        match values.last().and_then(|(path, _)| path.last()) {
            Some(key) => Some(Self {
                header: last_line(table.decor()).unwrap_or_default(),
                keys: last_line(key.leaf_decor()).unwrap_or_default(),
            }),
            None => Self::below(table),
        }
    }

    /// Returns the indentation of the first table below `table` that has keys.
    fn below(table: &Table) -> Option<Self> {
        table.iter().find_map(|(_, item)| match item {
            Item::Table(inner) if !inner.is_dotted() => Self::of(inner),
            Item::ArrayOfTables(tables) => tables.iter().find_map(Self::of),
            _ => None,
        })
    }
}

/// Returns `key` as `table` spells it. Traefik ignores the case of keys.
fn spelling(table: &Item, key: &str) -> String {
    let keys = || table.as_table_like().into_iter().flat_map(|it| it.iter());
    let exact = keys().find(|(other, _)| *other == key);
    let similar = exact.or_else(|| keys().find(|(other, _)| other.eq_ignore_ascii_case(key)));
    similar.map_or(key, |(other, _)| other).to_owned()
}

fn find<'d, 'p>(
    root: &'d mut Item,
    mut path: impl Iterator<Item = &'p str>,
) -> Option<&'d mut Item> {
    path.try_fold(root, |item, key| {
        let key = spelling(item, key);
        item.as_table_like_mut()?.get_mut(&key)
    })
}

/// Merges the table `new` into `item`. `outer` applies if `item` shows no indentation of its own.
fn merge(item: &mut Item, new: &Setting, outer: &Indent) -> Result<(), EditError> {
    let is_inline = item.is_inline_table();
    let is_dotted = item.as_table().is_some_and(Table::is_dotted);
    let indent = item.as_table().filter(|_| !is_dotted).and_then(Indent::of);
    let indent = indent.unwrap_or_else(|| outer.clone());
    let inner = item.as_table().and_then(Indent::below);
    let inner = inner.unwrap_or_else(|| indent.clone());
    for setting in &new.children {
        let key = spelling(item, &setting.key);
        let table = item.as_table_like_mut().ok_or(MALFORMED)?;
        let is_table = setting.kind == Kind::Table;
        if !table.contains_key(&key) {
            let added = if is_table && !is_inline {
                let mut added = Table::new();
                added.set_implicit(!setting.children.is_empty());
                added.set_dotted(is_dotted);
                added.decor_mut().set_prefix(format!("\n{}", inner.header));
                Item::Table(added)
            } else {
                Item::Value(to_value(setting))
            };
            let is_line = added.is_value() && !is_inline;
            table.insert(&key, added);
            if let Some(mut key) = table.key_mut(&key).filter(|_| is_line) {
                key.leaf_decor_mut().set_prefix(indent.keys.clone());
            }
        }
        match table.get_mut(&key).ok_or(MALFORMED)? {
            old if is_table => merge(old, setting, if is_dotted { &indent } else { &inner })?,
            Item::Value(old) => replace(old, to_value(setting)),
            _ => return Err(MALFORMED),
        }
        if let Some(table) = item.as_inline_table_mut() {
            table.fmt();
        }
    }
    Ok(())
}

/// Replaces a value, and keeps the comment after it.
fn replace(old: &mut Value, mut new: Value) {
    if old.as_str().is_none_or(|text| Some(text) != new.as_str()) {
        new.decor_mut().clone_from(old.decor());
        *old = new;
    }
}

fn attach(router: &mut Item, reference: &str, replaced: Option<&str>) -> Result<(), EditError> {
    let Some(list) = find(router, ["middlewares"].into_iter()) else {
        let items = vec![Setting::scalar(reference, Location::default())];
        let list = Setting::list(items, Location::default());
        return merge(
            router,
            &list.nest(["middlewares"].into_iter()),
            &Indent::default(),
        );
    };
    let list = list.as_array_mut().ok_or(MALFORMED)?;
    let index = list.iter().position(|item| item.as_str() == replaced);
    if let Some(old) = index.and_then(|index| list.get_mut(index)) {
        replace(old, reference.into());
        return Ok(());
    }
    // In a list with one item per line, the new item gets a line too.
    let prefix = list
        .iter()
        .last()
        .and_then(|it| it.decor().prefix()?.as_str());
    match prefix.and_then(|prefix| prefix.rsplit_once('\n')) {
        Some((_, indent)) if list.trailing_comma() => {
            let trailing = list.trailing().as_str().unwrap_or_default();
            let (comment, closing) = trailing.rsplit_once('\n').unwrap_or(("", trailing));
            let (prefix, closing) = (format!("{comment}\n{indent}"), format!("\n{closing}"));
            list.push_formatted(Value::from(reference).decorated(prefix, ""));
            list.set_trailing(closing);
        }
        _ => list.push(reference),
    }
    Ok(())
}

fn to_value(setting: &Setting) -> Value {
    let (children, text) = (setting.children.iter(), setting.text.as_str());
    match setting.kind {
        Kind::Table => children.map(|it| (it.key.as_str(), to_value(it))).collect(),
        Kind::List => children.map(to_value).collect::<Array>().into(),
        Kind::Literal => text.parse().unwrap_or_else(|_| text.into()),
        Kind::Text => text.into(),
    }
}
