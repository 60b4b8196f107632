//! Reads `[policy]`: one or more policies to compare.
//!
//! `policy = "random"` and `policy = ["random", "envoy_random"]` work as well as tables, so an override or a
//! sweep axis can name policies. A preset or a system stands wherever a policy may. A table with `of` has a name of its own:
//! so one policy or system can be compared with itself under other settings.

use super::presets::{self, PRESETS, SYSTEMS, System, Variant};
use super::registry::{POLICIES, PolicyConfig, PresetPolicy};
use crate::base::text::lasting;
use crate::document::prelude::*;
use crate::document::reader::enter;

const PRESET: &str = "preset";
/// In a table with a name of its own: the policy, preset or system that it is.
pub const OF: &str = "of";

/// The switch that most policies have, with its documentation.
pub struct Gate;

impl Kind<bool> for Gate {
    fn read(&self, reader: &mut SettingsReader<'_>, item: &Item<'_>) -> Option<bool> {
        Flag.read(reader, item)
    }

    fn write(&self, value: &mut bool) -> Written {
        Flag.write(value)
    }

    fn list(&self, key: Key, keys: &mut Vec<Key>) {
        let meaning = "Skip servers whose estimated load has reached their capacity. \
                       true: fewer refusals, and rejects when all look full.";
        Flag.list(Key { meaning, ..key }, keys);
    }
}

/// The policies in file order; without any, the default one. The file may also name those in `custom`.
pub(crate) fn policies(
    reader: &mut SettingsReader<'_>,
    top: &mut Section<'_>,
    custom: &[PolicyConfig],
) -> Vec<PolicyConfig> {
    let policies = top.read(reader, "policy", |reader, item| match &item.node.value {
        Value::Text(_) => {
            Some(named(reader, item, names(custom), custom)).filter(|policies| !policies.is_empty())
        }
        Value::List(_) => Some(named(reader, item, names(custom), custom)),
        _ => Some(tables(reader, item, custom)),
    });
    policies.unwrap_or_else(|| PolicyConfig::named("lowest_latency").into_iter().collect())
}

fn presets() -> impl Iterator<Item = &'static str> {
    let systems = SYSTEMS.iter().map(|system| system.name);
    PRESETS.iter().map(|preset| preset.name).chain(systems)
}

/// Every policy, every preset without a policy of the same name, and every system.
fn names(custom: &[PolicyConfig]) -> impl Iterator<Item = &'static str> {
    let policies = || POLICIES.iter().map(|(name, _)| *name);
    let presets = presets().filter(move |preset| policies().all(|policy| policy != *preset));
    custom
        .iter()
        .map(PolicyConfig::name)
        .chain(policies())
        .chain(presets)
}

fn called(name: &str, custom: &[PolicyConfig]) -> Option<PolicyConfig> {
    let custom = custom.iter().find(|policy| policy.name() == name);
    custom.cloned().or_else(|| PolicyConfig::called(name))
}

/// A name or a list of names: policies with their defaults.
fn named(
    reader: &mut SettingsReader<'_>,
    item: &Item<'_>,
    names: impl Iterator<Item = &'static str>,
    custom: &[PolicyConfig],
) -> Vec<PolicyConfig> {
    let names: Vec<_> = names.collect();
    let nodes = match &item.node.value {
        Value::List(nodes) => &nodes[..],
        _ => std::slice::from_ref(item.node),
    };
    let items = nodes.iter().map(|node| Item {
        path: item.path.clone(),
        node,
    });
    items
        .filter_map(|item| called(word(reader, &item, names.iter().copied())?, custom))
        .collect()
}

fn tables(
    reader: &mut SettingsReader<'_>,
    item: &Item<'_>,
    custom: &[PolicyConfig],
) -> Vec<PolicyConfig> {
    let mut section = Section::open(reader, item);
    for name in POLICIES.iter().map(|(name, _)| *name).chain([PRESET]) {
        section.get(reader, name);
    }
    section.allow(names(custom));
    let entries = item.node.entries();
    let renamed = entries
        .iter()
        .filter(|entry| entry.node.get(OF).is_some() || is_expression(entry, custom));
    section.allow(renamed.map(|entry| lasting(&entry.key)));
    section.close(reader);
    let mut policies = Vec::new();
    for entry in entries {
        let inner = enter(reader, join(&item.path, &entry.key), entry);
        if entry.key == PRESET {
            // A table of its own says what differs from the preset.
            let has_table = |policy: &PolicyConfig| entries.iter().any(|e| e.key == policy.name());
            let presets = named(reader, &inner, presets(), custom);
            policies.extend(presets.into_iter().filter(|policy| !has_table(policy)));
            continue;
        }
        let mut section = Section::open(reader, &inner);
        let of = section.read(reader, OF, |reader, item| word(reader, item, names(custom)));
        let of = of.or_else(|| is_expression(entry, custom).then_some("expression"));
        let name = of.unwrap_or(&entry.key);
        if let Some(mut policy) = called(name, custom) {
            let variant = System::of(name).map(|system| variant(system, reader, &mut section));
            if variant.is_some() {
                policy = presets::called(name, variant.clone(), &[]).expect("it was found");
            }
            policy.keys(&mut Keys::Read(reader, &mut section));
            section.close(reader);
            // Reading has given the keys that are left out the defaults of the policy, not those of the preset.
            if let PolicyConfig::Preset(_) = policy {
                policy =
                    presets::called(name, variant, entry.node.entries()).expect("it was found");
            }
            let is_renamed = entry.key != policy.name() && of.is_some();
            policies.push(if is_renamed {
                policy.renamed(lasting(&entry.key))
            } else {
                policy
            });
        }
    }
    policies
}

/// A table of any name with the key `lowest`, however it is misspelt, needs no [`OF`].
fn is_expression(entry: &Entry, custom: &[PolicyConfig]) -> bool {
    let is_lowest = |inner: &Entry| nearest(&inner.key, &["lowest"]).is_some();
    entry.node.entries().iter().any(is_lowest) && called(&entry.key, custom).is_none()
}

/// Reads which version and configuration of a system is meant.
fn variant(system: &System, reader: &mut SettingsReader<'_>, section: &mut Section<'_>) -> Variant {
    section.allow(reader.of_balancers.iter().copied());
    let version = section.read(reader, "version", |reader, item| {
        let version = text(reader, item)?;
        let is_version = version.split('.').all(|number| {
            number.bytes().all(|byte| byte.is_ascii_digit()) && number.parse::<u32>().is_ok()
        });
        if !is_version {
            let fix = format!("write version = \"{}\", say", system.version);
            reader.refuse(item, "is no version").fix = Some(fix);
        }
        is_version.then_some(version)
    });
    let is_plain = section.read(reader, "plain", |reader, item| Flag.read(reader, item));
    Variant {
        version: version.unwrap_or_else(|| system.version.to_owned()),
        is_plain: is_plain.unwrap_or_default(),
    }
}

impl PolicyConfig {
    /// The documentation of its parameters.
    pub fn listed(&self) -> Vec<Key> {
        let mut keys = Vec::new();
        let path = format!("policy.{}", self.name());
        self.clone().keys(&mut Keys::List(&mut keys, &path));
        keys
    }

    pub(crate) fn written(&self) -> Vec<(String, Written)> {
        let mut pairs = Keys::written(|keys| self.clone().keys(keys));
        let Self::Preset(PresetPolicy {
            name, of, variant, ..
        }) = self
        else {
            return pairs;
        };
        if name != of {
            pairs.insert(0, (OF.to_owned(), Written::text(of)));
        }
        if let Some(variant) = variant {
            pairs.push(("version".to_owned(), Written::text(&variant.version)));
            pairs.push((
                "plain".to_owned(),
                Written::Value(variant.is_plain.to_string()),
            ));
        }
        pairs
    }

    /// The parameters as `key=value` joined by `;`.
    pub fn params(&self) -> String {
        self.param_list().join(";")
    }

    /// Returns each parameter as `key=value`, without quotes.
    pub fn param_list(&self) -> Vec<String> {
        let pairs = self.written().into_iter();
        let pairs = pairs.map(|(key, value)| format!("{key}={value}").replace('"', ""));
        pairs.collect()
    }
}
