//! Carries out an operation in the labels of a Compose service.

use super::super::compose::{Label, Service, ordered};
use super::super::setting::{Kind, Setting};
use super::{Change, MALFORMED, Operation};
use crate::SourceFile;
use crate::proxy::EditError;
use crate::syntax::yaml::{self, Node};

type Edited = Result<Option<SourceFile>, EditError>;

pub(super) fn apply(
    files: &mut [SourceFile],
    container: &str,
    operation: &Operation,
) -> Result<(), EditError> {
    let prefix = format!("traefik.http.{}.{}.", operation.section, operation.name);
    match &operation.change {
        Change::Merge(body) => {
            for (path, value) in flatten(body) {
                let value = value.replace('$', "$$");
                edit(files, container, |labels| {
                    set(labels, &prefix, &path, &value)
                })?;
            }
        }
        Change::Remove(path) => {
            while edit(files, container, |labels| remove(labels, &prefix, path))? {}
        }
        Change::Attach {
            reference,
            replaced,
        } => {
            edit(files, container, |labels| {
                let old = find(labels, &prefix, "middlewares");
                let old = old.map_or("", |label| label.written.1);
                let list = attach(old, reference, replaced.as_deref())?;
                set(labels, &prefix, "middlewares", &list)
            })?;
        }
    }
    Ok(())
}

/// Passes the labels of `container` to `change`. Returns whether it has edited a file.
fn edit(
    files: &mut [SourceFile],
    container: &str,
    change: impl FnOnce(&[Label<'_>]) -> Edited,
) -> Result<bool, EditError> {
    let apply = |documents: &[Node<'_>]| {
        let services = Service::merge_all(documents);
        match services.iter().find(|service| service.name == container) {
            Some(service) if service.shares_settings => {
                Err(EditError::Unsafe("the labels are shared through `extends`"))
            }
            Some(service) => change(&service.labels()),
            None => Err(EditError::NoPlace),
        }
    };
    let Some(edited) = yaml::read_all(&ordered(files), apply).map_err(|_| MALFORMED)?? else {
        return Ok(false);
    };
    let file = files.iter_mut().find(|file| file.name() == edited.name());
    let file = file.ok_or(EditError::NoPlace)?;
    Ok(std::mem::replace(file, edited) != *file)
}

/// Returns the dotted paths and the values of the labels that stand for `table`.
fn flatten(table: &Setting) -> Vec<(String, String)> {
    let labels = table.children.iter().flat_map(|child| {
        let key = child.key.to_ascii_lowercase();
        if child.kind != Kind::Table {
            vec![(key, child.words().collect::<Vec<_>>().join(","))]
        } else if child.children.is_empty() {
            vec![(key, "true".to_owned())]
        } else {
            let inner = flatten(child).into_iter();
            (inner.map(|(path, value)| (format!("{key}.{path}"), value))).collect()
        }
    });
    labels.collect()
}

/// Returns the rest of the label's key if it starts with `prefix`, ignoring case.
fn strip<'l>(label: &'l Label<'_>, prefix: &str) -> Option<&'l str> {
    let (start, rest) = label.key.split_at_checked(prefix.len())?;
    start.eq_ignore_ascii_case(prefix).then_some(rest)
}

/// Returns the label that applies for `path` below `prefix`.
fn find<'l, 't>(labels: &'l [Label<'t>], prefix: &str, path: &str) -> Option<&'l Label<'t>> {
    let key = format!("{prefix}{path}");
    labels.iter().rfind(|label| strip(label, &key) == Some(""))
}

fn set(labels: &[Label<'_>], prefix: &str, path: &str, value: &str) -> Edited {
    if let Some(old) = find(labels, prefix, path) {
        return match old.written.0 {
            _ if old.value == value => Ok(None),
            key if old.collection.is_mapping() => write_entry(old, key, value),
            key => yaml::set(old.node, &format_item(old, key, value)).map(Some),
        };
    }
    // The name of the definition is spelled as in its other labels, which may use a variable.
    let sibling = labels.iter().rfind(|label| strip(label, prefix).is_some());
    let written = sibling.and_then(|it| it.written.0.strip_suffix(strip(it, prefix)?));
    let key = format!("{}{path}", written.unwrap_or(prefix));
    let neighbor = sibling.or(labels.last()).ok_or(EditError::NoPlace)?;
    if neighbor.collection.is_mapping() {
        write_entry(neighbor, &key, value)
    } else {
        yaml::append_item(neighbor.collection, &format_item(neighbor, &key, value)).map(Some)
    }
}

/// Sets an entry of the mapping that contains `neighbor`. Label values are strings.
fn write_entry(neighbor: &Label<'_>, key: &str, value: &str) -> Edited {
    let value = super::super::setting::format_text(value);
    yaml::merge(neighbor.collection, &format!("{key:?}: {value}")).map(Some)
}

/// Formats `key=value` with the quotes of `neighbor`.
fn format_item(neighbor: &Label<'_>, key: &str, value: &str) -> String {
    let text = format!("{key}={value}");
    let first_byte = |node: Node<'_>| {
        node.file()
            .text()
            .as_bytes()
            .get(node.span().start)
            .copied()
    };
    let is_plain = first_byte(neighbor.collection) != Some(b'[')
        && !text.contains([' ', '#'])
        && !text.ends_with(':');
    match first_byte(neighbor.node) {
        Some(b'\'') => format!("'{}'", text.replace('\'', "''")),
        Some(first) if first != b'"' && is_plain => text,
        _ => serde_json::Value::from(text).to_string(),
    }
}

/// Removes one label at or below `path`, or returns `None` if there is none.
fn remove(labels: &[Label<'_>], prefix: &str, path: &str) -> Edited {
    let key = format!("{prefix}{path}");
    let is_below = |label: &&Label<'_>| {
        strip(label, &key).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
    };
    let Some(label) = labels.iter().find(is_below) else {
        return Ok(None);
    };
    // Without labels, the service gets another name, which its routers may not use.
    let mut siblings = labels.iter().filter(|label| strip(label, prefix).is_some());
    if siblings.all(|label| is_below(&label)) {
        return Err(EditError::Unsafe("no other label names the service"));
    }
    if label.collection.is_mapping() {
        yaml::remove(label.collection, label.written.0).map(Some)
    } else {
        yaml::remove_item(label.collection, label.node).map(Some)
    }
}

/// Adds `reference` to a list that commas separate, in place of `replaced` or else at the end.
fn attach(list: &str, reference: &str, replaced: Option<&str>) -> Result<String, EditError> {
    let mut names: Vec<&str> = list.split(',').map(str::trim).collect();
    names.retain(|name| !name.is_empty());
    if let Some(replaced) = replaced {
        let old = names.iter_mut().find(|name| **name == replaced);
        *old.ok_or(EditError::Unsafe("a variable names the middleware"))? = reference;
    } else {
        names.push(reference);
    }
    Ok(names.join(if list.contains(", ") { ", " } else { "," }))
}
