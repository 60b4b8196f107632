//! Labels the policies of an axis, so that variants of one policy can be told apart.

use sim_core::settings::{TomlNode, Value};
use sim_core::util::format::disambiguate;

use crate::study::POLICY;
use crate::sweep::changes::Change;
use crate::sweep::values::flatten_settings;

/// One policy in a value of the `policy` axis, such as `{ two_choices = { choices = 3 } }`.
struct PolicyVariant<'f> {
    name: &'f str,
    /// The settings that the axis value gives this policy, each as `dotted.key=value`.
    settings: Vec<String>,
}

/// Returns, for each value of an axis, the labels of the policies that the value selects. Returns
/// `None` if `keys` does not include `policy`.
///
/// If several policies have the same name, their labels show the settings in which they differ:
/// `two_choices(choices=3)`. If two points would still look the same, the later label gets a
/// number: `random-2`.
pub(super) fn policy_labels(keys: &[Change]) -> Option<Vec<Vec<String>>> {
    let axis = keys.iter().find(|key| key.key == POLICY)?;
    let variants_by_value: Vec<_> = axis
        .values
        .iter()
        .map(|value| policy_variants(value.value()))
        .collect();
    let all_variants: Vec<_> = variants_by_value.iter().flatten().collect();
    let zipped_labels = |index: usize| {
        keys.iter()
            .filter(|key| key.key != POLICY)
            .map(move |key| &key.values[index].label)
    };

    let mut labels_by_value = Vec::new();
    for (index, variants) in variants_by_value.iter().enumerate() {
        // An earlier value can look the same only if no zipped key tells the two apart.
        let labels: Vec<String> = (0..=index)
            .filter(|earlier| zipped_labels(*earlier).eq(zipped_labels(index)))
            .flat_map(|earlier| &variants_by_value[earlier])
            .map(|variant| label_variant(variant, &all_variants))
            .collect();

        let mut numbered = disambiguate(labels.iter().map(String::as_str));
        let earlier_count = labels.len() - variants.len();
        labels_by_value.push(numbered.split_off(earlier_count));
    }
    Some(labels_by_value)
}

/// Returns the name of a policy, with the settings that tell it from other policies of that name.
fn label_variant(variant: &PolicyVariant<'_>, all_variants: &[&PolicyVariant<'_>]) -> String {
    let mut settings = variant.settings.clone();
    settings.retain(|setting| {
        all_variants
            .iter()
            .any(|other| other.name == variant.name && !other.settings.contains(setting))
    });

    if settings.is_empty() {
        variant.name.to_owned()
    } else {
        format!("{}({})", variant.name, settings.join(",").replace('"', ""))
    }
}

/// Returns the policies that one value of the `policy` axis selects.
fn policy_variants(node: &TomlNode) -> Vec<PolicyVariant<'_>> {
    match &node.value {
        Value::Text(name) => vec![PolicyVariant {
            name,
            settings: Vec::new(),
        }],
        Value::List(nodes) => nodes.iter().flat_map(policy_variants).collect(),
        Value::Table(entries) => entries
            .iter()
            .map(|entry| PolicyVariant {
                name: &entry.key,
                settings: flatten_settings("", &entry.node),
            })
            .collect(),
        _ => Vec::new(),
    }
}
