//! Lets a policy without a table of its own inherit the table of a related policy.
//!
//! `haproxy_leastconn` inherits `[policy.haproxy]`, and the variant `two_choices(choices=3)` inherits
//! `[policy.two_choices]`. The tables are inherited after all overrides, so it makes no difference
//! whether `--policy`, `--set` or a sweep file has selected the policy or changed the table.

use sim_core::config::{PolicyConfig, System};
use sim_core::settings::overrides::UNSET;
use sim_core::settings::toml_tree::format_key;
use sim_core::settings::{Override, TomlNode, Value, join, split_key};

use super::{Change, SET};
use crate::study::{Document, POLICY};

/// What the scenario file and the overrides of one point say about the tables in `[policy]`.
pub(super) struct PolicyTables<'a> {
    /// The value of `policy` in the file, or the last table that has replaced it. A list of names
    /// only selects among its tables.
    stated: Option<&'a TomlNode>,
    /// The override that has set `stated`, or `None` if the file has.
    replacement: Option<&'a Override>,
    /// The names in the last value of `policy`.
    selected: Vec<&'a str>,
    /// The later overrides of the tables in `stated`, in order.
    edits: Vec<Edit<'a>>,
}

/// An override of one policy's table, or of a key in it.
struct Edit<'a> {
    policy: String,
    setting: &'a Override,
    /// Whether the override is in the parentheses of `--policy`, which configure only that policy.
    is_private: bool,
}

impl<'a> PolicyTables<'a> {
    /// `overrides` holds all overrides that apply to `scenario`, in order, each with its change.
    pub fn new(scenario: &'a Document, overrides: &[(&'a Change, &'a Override)]) -> Self {
        let stated = scenario.root().get(POLICY);
        let mut tables = Self {
            stated,
            replacement: None,
            selected: list_names(stated),
            edits: Vec::new(),
        };

        for &(change, setting) in overrides {
            match &split_key(&setting.key).unwrap_or_default()[..] {
                [key] if key == POLICY => {
                    let value = &setting.value;
                    tables.selected = list_names(Some(value));
                    if matches!(value.value, Value::Table(_)) || value.as_str() == Some(UNSET) {
                        tables.stated = Some(value);
                        tables.replacement = Some(setting);
                        tables.edits.clear();
                    }
                }
                [key, policy, ..] if key == POLICY => tables.edits.push(Edit {
                    policy: policy.clone(),
                    setting,
                    is_private: change.option != SET,
                }),
                _ => {}
            }
        }
        tables
    }

    /// Returns whether `setting` sets a key in a table that a selected policy inherits, and whose own
    /// policy is not selected. Such an override must not add that policy to the scenario.
    pub fn is_only_inherited(&self, setting: &Override) -> bool {
        let segments = split_key(&setting.key).unwrap_or_default();
        let [key, policy, _, ..] = &segments[..] else {
            return false;
        };
        let inherits = |name: &&str| self.list_sources(name).contains(&policy.as_str());
        key == POLICY
            && !self.selected.contains(&policy.as_str())
            && self.selected.iter().any(inherits)
    }

    /// Gives each policy of `document` its inherited table. All overrides must already be applied.
    pub fn inherit(&self, document: &mut Document) {
        let Some(policies) = document.root().get(POLICY).cloned() else {
            return;
        };

        for name in list_names(Some(&policies)) {
            let current = policies.get(name).map(|node| node.value.clone());
            if let Some(table) = self.build_table(name, document)
                && table.value != current.unwrap_or_default()
            {
                let key = join(POLICY, &format_key(name));
                document.apply(&Override::located(key, policies.location.clone(), table));
            }
        }
    }

    /// Lists the policies whose tables make up the table of `name`, starting with `name` itself. Each
    /// inherits from the next, and only the last can have a stated table.
    fn list_sources<'n>(&'n self, name: &'n str) -> Vec<&'n str> {
        // Only `--policy` names variants. Elsewhere, the parentheses are a part of the name.
        let is_from_option = |edit: &Edit<'_>| edit.is_private && edit.policy == name;
        let base = match name.split_once('(') {
            Some((base, _)) if self.edits.iter().any(is_from_option) => base.trim(),
            _ => name,
        };

        let mut sources = vec![name, base];
        if let Some(proxy) = System::for_policy(base)
            && PolicyConfig::resolve(base).is_some()
        {
            let configures_proxy = |other: &&str| {
                System::for_policy(other).is_some_and(|system| system.name == proxy.name)
                    && !self.find_stated(other).is_some_and(defines_algorithm)
            };
            // A file's only table describes the proxy, whichever of its algorithms the table names.
            let only_table = match self.stated.map(|stated| stated.entries()) {
                Some([only]) => Some(only.key.as_str()),
                _ => None,
            };
            let candidates = [proxy.name].into_iter().chain(only_table);
            sources.extend(candidates.filter(configures_proxy));
        }

        sources.dedup();
        let has_table = |source: &&str| self.find_stated(source).is_some();
        if let Some(index) = sources.iter().position(has_table) {
            sources.truncate(index + 1);
        }
        sources
    }

    fn find_stated(&self, name: &str) -> Option<&'a TomlNode> {
        self.stated?.get(name)
    }

    /// Builds the table of `name` from the tables of its sources. `document` records the overrides, so
    /// that errors can quote them.
    fn build_table(&self, name: &str, document: &mut Document) -> Option<TomlNode> {
        let mut root = TomlNode::from(Value::default());
        if let Some(replacement) = self.replacement {
            document.apply_to(&mut root, replacement);
        } else if let Some(stated) = self.stated {
            root.insert(POLICY, stated.value.clone());
        }

        let sources = self.list_sources(name);
        let mut table = root
            .get(POLICY)
            .and_then(|tables| tables.get(sources[sources.len() - 1]))
            .cloned();
        for source in sources.iter().rev() {
            let has_algorithm = table.as_ref().is_some_and(defines_algorithm);
            let inherited = table.map(|table| (source, table.value));
            root.insert(POLICY, Value::table(inherited));

            for edit in self.edits.iter().filter(|edit| edit.policy == *source) {
                // `--policy` gives a variant of `mine` the key `of = "mine"`, but `mine` may itself be
                // a user's name for another algorithm.
                let Override { key, value, .. } = edit.setting;
                let is_of = key.rsplit('.').next() == Some("of");
                let is_implied = is_of && value.as_str() == sources.get(1).copied();
                if !edit.is_private || *source == name && !(is_implied && has_algorithm) {
                    document.apply_to(&mut root, edit.setting);
                }
            }
            table = root.get(POLICY)?.get(source).cloned();
        }
        table
    }
}

fn defines_algorithm(table: &TomlNode) -> bool {
    table.has("of") || table.has("lowest")
}

/// Lists the policies in a value of `policy`, which is a name, a list of names or a table.
fn list_names(policies: Option<&TomlNode>) -> Vec<&str> {
    let Some(policies) = policies else {
        return Vec::new();
    };
    match &policies.value {
        Value::Table(entries) => entries.iter().map(|entry| entry.key.as_str()).collect(),
        Value::List(items) => items.iter().filter_map(|item| item.as_str()).collect(),
        value => Vec::from_iter(value.as_str()),
    }
}
