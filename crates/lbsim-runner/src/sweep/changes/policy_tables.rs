//! Lets a policy without a table of its own inherit the table of a related policy.
//!
//! `haproxy_leastconn` inherits everything in `[policy.haproxy]` except the algorithm. The variant
//! `two_choices(choices=3)` inherits `[policy.two_choices]`, as does a table with `of = "two_choices"`.
//! The tables are inherited after all overrides, so it makes no difference
//! whether `--policy`, `--set` or a sweep file has selected the policy or changed the table.

use sim_core::config::short_forms::policies::NamedPolicy;
use sim_core::config::variants::{
    adapt_to_algorithm, base_name, configures_proxy, defines_algorithm, find_proxy,
    inherit_from_bases, list_bases,
};
use sim_core::config::{ConfigError, Origin};
use sim_core::settings::overrides::UNSET;
use sim_core::settings::toml_tree::format_key;
use sim_core::settings::{Entry, Override, TomlNode, Value, join, split_key};

use super::{Change, SET, is_unset};
use crate::study::audit::IgnoredKey;
use crate::study::leaves::find;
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
    /// The names in `selected`. If an axis has selected them, also the names in its other values.
    compared: Vec<&'a str>,
    /// The later overrides of the tables in `stated`, in order.
    edits: Vec<Edit>,
}

/// An override of one policy's table, or of a key in it.
struct Edit {
    policy: String,
    setting: Override,
    /// Whether the override is in the parentheses of `--policy`, which configure only that policy.
    is_private: bool,
}

impl Edit {
    /// Returns the key without `policy` and the name of the policy.
    fn path_in_table(&self) -> String {
        let segments = split_key(&self.setting.key).unwrap_or_default();
        segments.get(2..).unwrap_or_default().join(".")
    }
}

impl<'a> PolicyTables<'a> {
    /// `overrides` holds all overrides that apply to `scenario`, in order, each with its change.
    pub fn new(scenario: &'a Document, overrides: &[(&'a Change, &'a Override)]) -> Self {
        let stated = scenario.root().get(POLICY);
        let mut tables = Self {
            stated,
            replacement: None,
            selected: list_names(stated),
            compared: list_names(stated),
            edits: Vec::new(),
        };

        let mut selection = None;
        for &(change, setting) in overrides {
            match &split_key(&setting.key).unwrap_or_default()[..] {
                [key] if key == POLICY => {
                    let value = &setting.value;
                    tables.selected = list_names(Some(value));
                    selection = Some((change, setting));
                    if matches!(value.value, Value::Table(_)) || value.as_str() == Some(UNSET) {
                        tables.stated = Some(value);
                        tables.replacement = Some(setting);
                        tables.edits.clear();
                    }
                }
                [key, policy, ..] if key == POLICY => tables.edits.push(Edit {
                    policy: policy.clone(),
                    setting: setting.clone(),
                    is_private: change.option != SET,
                }),
                _ => {}
            }
        }

        if let Some((change, setting)) = selection {
            let values = change.values.iter();
            tables.compared = values
                .flat_map(|value| list_names(Some(value.value())))
                .collect();
            tables.add_variant_settings(change, setting);
        }
        tables
    }

    /// Adds the settings in each compared name such as `two_choices(choices=3)`, if `--set` or a sweep file
    /// has selected the policies with `selection`. The name of a stated table is only a name.
    fn add_variant_settings(&mut self, change: &Change, selection: &Override) {
        let mut edits = Vec::new();
        for name in &self.compared {
            if change.option != SET || self.find_stated(name).is_some() {
                continue;
            }
            let variant = NamedPolicy::parse_variant(name);
            for (key, value) in variant.iter().flat_map(NamedPolicy::overrides) {
                let setting = if change.is_in_file() {
                    let location = selection.value.location.clone();
                    let mut node = TomlNode { location, value };
                    node.locate_built_in_parts();
                    Override::located(key, node.location.clone(), node)
                } else {
                    Override::new(SET, key, value)
                };
                edits.push(Edit {
                    policy: (*name).to_owned(),
                    setting,
                    is_private: true,
                });
            }
        }
        self.edits.splice(..0, edits);
    }

    /// Returns whether `setting` sets a key in a table that a selected policy inherits, and whose own
    /// policy is not selected. Such an override must not add that policy to the scenario.
    pub fn is_only_inherited(&self, setting: &Override) -> bool {
        let segments = split_key(&setting.key).unwrap_or_default();
        let [key, policy, _, ..] = &segments[..] else {
            return false;
        };
        key == POLICY
            && !self.selected.contains(&policy.as_str())
            && self.selected.iter().any(|name| self.inherits(name, policy))
    }

    /// Returns whether the table of `name` starts from that of `base`, or is that table.
    fn inherits(&self, name: &str, base: &str) -> bool {
        let mut sources = self.list_sources(name);
        if let Some(stated) = self.stated {
            let last = sources[sources.len() - 1];
            sources.extend(list_bases(stated, last));
            sources.extend(self.find_stated(last).and_then(|table| base_name(table)));
        }
        sources.contains(&base)
    }

    /// Returns whether `edit` changes an inherited table, but no compared policy uses the new value,
    /// because each one that inherits the table sets the same key itself.
    fn is_overridden_everywhere(&self, edit: &Edit) -> bool {
        let path = edit.path_in_table();
        let sets_key = |name: &str| {
            let is_own = |other: &Edit| other.policy == name && other.path_in_table() == path;
            let stated = self.find_stated(name);
            self.edits.iter().any(is_own)
                || self.is_algorithm_replaced(name, edit)
                || stated.is_some_and(|table| find(table, &path).is_some())
        };
        let uses_value = |&name: &&str| {
            name == edit.policy || self.inherits(name, &edit.policy) && !sets_key(name)
        };

        let is_single_value = !matches!(edit.setting.value.value, Value::Table(_));
        is_single_value
            && self.is_only_inherited(&edit.setting)
            && !self.compared.iter().any(uses_value)
    }

    /// Returns whether `edit` sets the algorithm of a proxy, but the policy `name` is itself an algorithm.
    fn is_algorithm_replaced(&self, name: &str, edit: &Edit) -> bool {
        edit.path_in_table() == "of" && self.find_replacing_algorithm(name, &edit.policy).is_some()
    }

    /// Returns the table of the user's proxy, if it is the only stated table and only plain algorithms are compared.
    /// A plain algorithm detects failures through heartbeats, so it can meet an SLO that the proxy misses.
    pub fn find_replaced_proxy(&self) -> Option<IgnoredKey> {
        let [table] = self.stated?.entries() else {
            return None;
        };
        let is_proxy = find_proxy(base_name(&table.node).unwrap_or(&table.key)).is_some();
        let selects_proxy = |name: &&str| {
            let mut sources = self.list_sources(name).into_iter();
            self.inherits(name, &table.key) || sources.any(|source| find_proxy(source).is_some())
        };
        if !is_proxy || self.compared.iter().any(selects_proxy) {
            return None;
        }

        let key = join(POLICY, &format_key(&table.key));
        let cause = format!("{POLICY}={}", self.compared.join(","));
        Some(IgnoredKey::new(&key, cause))
    }

    /// Gives each policy of `document` its inherited table. All overrides must already be applied.
    pub fn inherit(&self, document: &mut Document) {
        let Some(policies) = document.root().get(POLICY).cloned() else {
            return;
        };

        let names = list_names(Some(&policies));
        let own_tables = self.build_tables(&names, document);
        let mut tables = own_tables.clone();
        inherit_from_bases(&mut tables);

        for name in names {
            document.errors.extend(self.refuse_ambiguous_proxy(name));

            let current = policies.get(name).map(|node| node.value.clone());
            if let Some(table) = tables.get(name)
                && table.value != current.unwrap_or_default()
            {
                let key = join(POLICY, &format_key(name));
                document.apply(&Override::located(
                    key,
                    policies.location.clone(),
                    table.clone(),
                ));
            }
        }

        for edit in &self.edits {
            if !edit.is_private && self.is_overridden_everywhere(edit) {
                let problem =
                    "has no effect, because each variant of this policy sets the key itself";
                let error = ConfigError {
                    origin: Origin::Option(SET.to_owned()),
                    ..ConfigError::new(&edit.setting.key, problem)
                };
                document
                    .errors
                    .push(error.fix("set the key in the variant"));
            }
        }

        // No table can say that it lacks a key of its base.
        for Edit { setting, .. } in self.edits.iter().filter(|edit| is_unset(&edit.setting)) {
            let path = setting.key.split_once('.').map_or("", |(_, path)| path);
            if find(&own_tables, path).is_none() && find(&tables, path).is_some() {
                let error = ConfigError {
                    origin: Origin::Option(SET.to_owned()),
                    ..ConfigError::new(
                        &setting.key,
                        "cannot be unset, because the variant inherits it",
                    )
                };
                document.errors.push(error.fix("give the key a value"));
            }
        }
    }

    /// Builds the tables of the policies `names`, and of the policies that their key `of` names.
    fn build_tables(&self, names: &[&str], document: &mut Document) -> Value {
        let mut pending: Vec<String> = names.iter().rev().map(|&name| name.to_owned()).collect();
        let mut entries: Vec<Entry> = Vec::new();
        while let Some(name) = pending.pop() {
            if entries.iter().all(|entry| entry.key != name)
                && let Some(node) = self.build_table(&name, document)
            {
                // A base that only inherits this table would give the table back its own keys.
                if let Some(base) = base_name(&node)
                    && (!self.list_sources(base).contains(&&*name)
                        || self.edits.iter().any(|edit| edit.policy == base))
                {
                    pending.push(base.to_owned());
                }
                entries.push(Entry {
                    key: name,
                    key_location: node.location.clone(),
                    node,
                });
            }
        }
        Value::Table(entries)
    }

    /// Lists the policies whose tables make up the table of `name`, starting with `name` itself. Each
    /// inherits from the next, and only the last can have a stated table.
    fn list_sources<'n>(&'n self, name: &'n str) -> Vec<&'n str> {
        // In the name of a stated table, the parentheses are a part of the name.
        let has_own_settings = |edit: &Edit| edit.is_private && edit.policy == name;
        let base = match name.split_once('(') {
            Some((base, _)) if self.edits.iter().any(has_own_settings) => base.trim(),
            _ => name,
        };

        let mut sources = vec![name, base];
        if let Some(proxy) = find_proxy(base) {
            let own_table = self.find_stated(proxy);
            if own_table.is_none_or(|table| configures_proxy(proxy, table, proxy)) {
                sources.push(proxy);
            }
            sources.extend(self.find_only_table_of(proxy));
        }

        sources.dedup();
        let has_table = |source: &&str| self.find_stated(source).is_some();
        if let Some(index) = sources.iter().position(has_table) {
            sources.truncate(index + 1);
        }
        sources
    }

    /// Returns the name of the stated table that describes `proxy`, if there is exactly one.
    fn find_only_table_of(&self, proxy: &str) -> Option<&'a str> {
        match self.list_tables_of(proxy)[..] {
            [only] => Some(&only.key),
            _ => None,
        }
    }

    /// Lists the stated tables that describe `proxy`.
    fn list_tables_of(&self, proxy: &str) -> Vec<&'a Entry> {
        let entries = self.stated.map_or(&[][..], |stated| stated.entries());
        let describes = |entry: &&Entry| configures_proxy(&entry.key, &entry.node, proxy);
        entries.iter().filter(describes).collect()
    }

    /// Returns an error if the policy `name` inherits no table, although several tables configure its proxy. The policy
    /// would otherwise get the typical configuration of that proxy, which is none of the user's.
    fn refuse_ambiguous_proxy(&self, name: &str) -> Option<ConfigError> {
        let sources = self.list_sources(name);
        if sources
            .iter()
            .any(|source| self.find_stated(source).is_some())
        {
            return None;
        }

        let proxy = sources.iter().find_map(|source| find_proxy(source))?;
        let tables = self.list_tables_of(proxy);
        let has_settings =
            |table: &&&Entry| table.node.entries().iter().any(|entry| entry.key != "of");
        let first = tables.iter().find(has_settings)?;

        let names: Vec<&str> = tables.iter().map(|table| table.key.as_str()).collect();
        let problem = format!(
            "selects `{name}`, which could start from any of these tables: {}",
            names.join(", ")
        );
        let key = join(POLICY, &format_key(&first.key));
        Some(ConfigError::new(POLICY, problem).fix(format!(
            "change the algorithm of one table, as in --set {key}.of={name}"
        )))
    }

    /// Returns the algorithm of a real proxy that `name` selects, if that algorithm replaces the algorithm in
    /// the table of `source`.
    fn find_replacing_algorithm<'n>(&'n self, name: &'n str, source: &str) -> Option<&'n str> {
        let sources = self.list_sources(name);
        let position = sources.iter().position(|other| *other == source)?;
        let mut heirs = sources[..position].iter().copied();
        heirs.find(|heir| find_proxy(heir).is_some())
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
        let last = sources[sources.len() - 1];
        let mut table = root
            .get(POLICY)
            .and_then(|tables| tables.get(last))
            .cloned();
        if let Some(table) = &mut table
            && let Some(algorithm) = self.find_replacing_algorithm(name, last)
        {
            adapt_to_algorithm(table, algorithm);
        }

        for source in sources.iter().rev() {
            let has_algorithm = table.as_deref().is_some_and(defines_algorithm);
            let inherited = table.map(|table| (source, table.value));
            root.insert(POLICY, Value::table(inherited));

            for edit in self.edits.iter().filter(|edit| edit.policy == *source) {
                // `--policy` gives a variant of `mine` the key `of = "mine"`, but `mine` may itself be
                // a user's name for another algorithm.
                let Override { key, value, .. } = &edit.setting;
                let is_of = key.rsplit('.').next() == Some("of");
                let is_implied = is_of && value.as_str() == sources.get(1).copied();
                let applies = !edit.is_private || *source == name && !(is_implied && has_algorithm);
                if applies && !self.is_algorithm_replaced(name, edit) {
                    document.apply_to(&mut root, &edit.setting);
                }
            }
            table = root.get(POLICY)?.get(source).cloned();
        }
        table
    }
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
