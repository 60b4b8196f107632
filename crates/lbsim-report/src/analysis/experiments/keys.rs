//! Lists the keys that a table of a scenario contains, each with the path under which it is declared.

use lbsim_runner::study::KEYS;
use sim_core::settings::prelude::{KeyDoc, Shape};
use sim_core::settings::toml_tree::format_key;
use sim_core::settings::{Entry, Value, join};

/// A key that the scenario sets explicitly, with its value.
pub(super) struct ExplicitKey<'a> {
    /// The path of the key in the scenario, such as `servers.0.backlog`.
    pub path: String,
    /// The path under which the key is declared, with `N` in place of an index, such as
    /// `servers.N.backlog`.
    pub declared: String,
    pub value: &'a Value,
}

impl ExplicitKey<'_> {
    /// Returns the documentation of the key, or `None` if no key is declared under that path.
    pub(super) fn doc(&self) -> Option<&'static KeyDoc> {
        KEYS.iter().find(|key| key.path == self.declared)
    }
}

/// Lists the keys in `table` and in all tables below it. A table comes before its keys.
///
/// `path` is the path of `table` in the scenario. The declared paths are relative to `table`.
pub(super) fn list_keys<'a>(table: &'a Value, path: &str) -> Vec<ExplicitKey<'a>> {
    let mut keys = Vec::new();
    append_keys(table, path, "", &mut keys);
    keys
}

fn append_keys<'a>(table: &'a Value, path: &str, declared: &str, keys: &mut Vec<ExplicitKey<'a>>) {
    for Entry { key, node, .. } in table.entries() {
        let path = join(path, &format_key(key));
        let declared = join(declared, key);
        let explicit = ExplicitKey {
            path: path.clone(),
            declared: declared.clone(),
            value: node,
        };
        let is_indexed = explicit.doc().is_some_and(|doc| doc.shape == Shape::Tables);
        keys.push(explicit);
        append_keys(node, &path, &declared, keys);
        for (index, item) in node.items().iter().enumerate() {
            let declared = join(&declared, if is_indexed { "N" } else { "" });
            append_keys(item, &format!("{path}.{index}"), &declared, keys);
        }
    }
}
