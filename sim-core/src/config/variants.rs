//! Lets a variant, which is a table in `[policy]` with the key `of`, start from the table of its base.

use super::keys::MODEL_KEYS;
use super::{PolicyConfig, System};
use crate::policy::settings::OF;
use crate::settings::prelude::*;

/// Gives each variant in `policies`, the value of `policy`, the keys of its bases that it does not set.
/// A second call changes nothing.
pub fn inherit_from_bases(policies: &mut Value) {
    let stated = policies.clone();
    let Value::Table(entries) = policies else {
        return;
    };

    for entry in entries {
        let bases = list_bases(&stated, &entry.key);
        let mut inherited = Value::default();
        for base in bases.iter().rev().filter_map(|name| stated.get(name)) {
            inherited = derive(inherited, base);
        }
        if !bases.is_empty() {
            entry.node.value = derive(inherited, &entry.node);
        }
    }
}

/// Lists the tables in `policies` from which the table `name` inherits, the nearest first. The list is
/// empty if they form a cycle.
pub fn list_bases<'t>(policies: &'t Value, name: &str) -> Vec<&'t str> {
    let mut bases = Vec::new();
    let mut variant = name;
    while let Some(base) = find_base(policies, variant) {
        if bases.contains(&base) {
            return Vec::new();
        }
        bases.push(base);
        variant = base;
    }
    bases
}

/// Returns the table that `of` names in the table `variant`. A proxy's algorithm without a table of its own
/// has the table of that proxy, as `haproxy_leastconn` has `[policy.haproxy]`.
fn find_base<'t>(policies: &'t Value, variant: &str) -> Option<&'t str> {
    let name = policies.get(variant)?.get(OF)?.as_str()?;
    if policies.get(name).is_some() {
        return (name != variant).then_some(name);
    }

    PolicyConfig::resolve(name)?;
    let proxy = System::for_policy(name)?.name;
    (!defines_algorithm(policies.get(proxy)?)).then_some(proxy)
}

/// Returns whether the table of a policy selects its algorithm itself, and not through its name.
pub fn defines_algorithm(table: &Value) -> bool {
    table.has(OF) || table.has("lowest")
}

/// Returns the table `base` with the keys of `variant`.
fn derive(mut base: Value, variant: &Value) -> Value {
    // The variant's `of` is then only the user's name for the base.
    let keeps_algorithm = defines_algorithm(&base);
    remove_other_alternatives(&mut base, variant, "");
    base.merge_keys(variant, &|key| key != OF || !keeps_algorithm);
    base
}

/// Removes the keys of `base` that a key of `variant` excludes, as `zones.failover` excludes
/// `zones.proportional`. Both are the tables at `path`.
fn remove_other_alternatives(base: &mut Value, variant: &Value, path: &str) {
    for entry in variant.entries() {
        let key = join(path, &entry.key);
        if let Some(doc) = MODEL_KEYS.iter().find(|doc| doc.path == key) {
            base.retain(|other| other == entry.key || !doc.alternatives.contains(&other));
        }
        if let Some(shared) = base.entry_mut(&entry.key) {
            remove_other_alternatives(&mut shared.node, &entry.node, &key);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_variant_has_the_keys_of_its_bases_that_it_does_not_set() {
        for (others, variant, expected) in [
            ("random.a = 1", "of = 'random'", "of = 'random', a = 1"),
            ("random.a = 1", "of = 'c3'", "of = 'c3'"),
            (
                "nginx.retries = { max = 1, budget = 2 }",
                "of = 'nginx', retries.max = 3",
                "of = 'nginx', retries = { max = 3, budget = 2 }",
            ),
            (
                "envoy.zones.failover = {}",
                "of = 'envoy', zones.proportional = {}",
                "of = 'envoy', zones.proportional = {}",
            ),
            (
                "random = { a = 1, b = 1 }\nmine = { of = 'random', b = 2 }",
                "of = 'mine'",
                "of = 'random', a = 1, b = 2",
            ),
            (
                "mine.lowest = 'x'",
                "of = 'mine', a = 1",
                "lowest = 'x', a = 1",
            ),
            (
                "haproxy.a = 1",
                "of = 'haproxy_first'",
                "of = 'haproxy_first', a = 1",
            ),
            (
                "haproxy.a = 1\nhaproxy_first = {}",
                "of = 'haproxy_first'",
                "of = 'haproxy_first'",
            ),
            (
                "haproxy_random.a = 1",
                "of = 'haproxy_first'",
                "of = 'haproxy_first'",
            ),
            (
                "mine = { of = 'variant', a = 1 }",
                "of = 'mine'",
                "of = 'mine'",
            ),
        ] {
            let mut policies = TomlNode::built_in(&format!("variant = {{ {variant} }}\n{others}"));
            let expected = TomlNode::built_in(&format!("variant = {{ {expected} }}"));
            for _ in 0..2 {
                inherit_from_bases(&mut policies);
                let [actual, expected] =
                    [&policies, &expected].map(|tables| &tables.entries()[0].node.value);
                assert_eq!(actual, expected, "{others}");
            }
        }
    }
}
