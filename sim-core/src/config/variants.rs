//! Lets a variant, which is a table in `[policy]` with the key `of`, start from the table of its base.

use super::keys::MODEL_KEYS;
use super::{PRESETS, PolicyConfig, System};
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
        if bases.is_empty() {
            continue;
        }

        let mut inherited = Value::default();
        let tables = bases.iter().rev().filter_map(|name| stated.get(name));
        for table in tables.chain([&entry.node]) {
            if let Some(algorithm) = base_name(table)
                && stated.get(algorithm).is_none()
            {
                adapt_to_algorithm(&mut inherited, algorithm);
            }
            inherited = derive(inherited, table);
        }
        entry.node.value = inherited;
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
    let name = base_name(policies.get(variant)?)?;
    if policies.get(name).is_some() {
        return (name != variant).then_some(name);
    }

    let proxy = find_proxy(name)?;
    (proxy != variant && configures_proxy(proxy, policies.get(proxy)?, proxy)).then_some(proxy)
}

/// Returns the value of `of` in the table of a policy.
pub fn base_name(table: &Value) -> Option<&str> {
    table.get(OF)?.as_str()
}

/// Returns the name of the real proxy that `policy` is, or of which `policy` is an algorithm.
pub fn find_proxy(policy: &str) -> Option<&'static str> {
    let system = System::for_policy(policy)?;
    PolicyConfig::resolve(policy).map(|_| system.name)
}

/// Returns whether `table`, which has this `name` in `[policy]`, runs an algorithm of `proxy`.
pub fn configures_proxy(name: &str, table: &Value, proxy: &str) -> bool {
    !table.has("lowest") && find_proxy(base_name(table).unwrap_or(name)) == Some(proxy)
}

/// Prepares the `table` of a real proxy for another `algorithm` of that proxy. Removes `of`, and the parameters
/// that only the proxy's other algorithms have. Does nothing if `algorithm` belongs to no proxy.
pub fn adapt_to_algorithm(table: &mut Value, algorithm: &str) {
    let Some((system, policy)) =
        System::for_policy(algorithm).zip(PolicyConfig::resolve(algorithm))
    else {
        return;
    };

    let own_parameters = policy.underlying().to_key_values();
    let mut removed = vec![OF];
    for preset in PRESETS.iter() {
        if System::for_policy(preset.name).is_some_and(|other| other.name == system.name) {
            removed.extend(preset.settings.iter().map(|setting| setting.key));
        }
    }
    removed.retain(|key| own_parameters.iter().all(|(own, _)| own != key));
    table.retain(|key| !removed.contains(&key));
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
                "haproxy = { of = 'haproxy_random', draws = 3, a = 1 }",
                "of = 'haproxy_first'",
                "of = 'haproxy_first', a = 1",
            ),
            (
                "haproxy = { of = 'haproxy_random', draws = 3 }",
                "of = 'haproxy'",
                "of = 'haproxy_random', draws = 3",
            ),
            (
                "haproxy = { of = 'nginx', a = 1 }",
                "of = 'haproxy_first'",
                "of = 'haproxy_first'",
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
