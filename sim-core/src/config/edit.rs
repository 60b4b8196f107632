//! Applies overrides to a parsed scenario file, and keeps its values in their full form.
//!
//! `--set`, sweeps and the web UI all edit a file through this module, so no other code sees a short form such
//! as `service_time = "20ms"`.

use super::short_forms::{expand_policy, expand_values};
use super::variants::inherit_from_bases;
use crate::settings::Override;
use crate::settings::error::ConfigError;
use crate::settings::prelude::*;

/// Expands the short forms of the parsed file `root`, and applies pairs of a dotted key and a value as
/// `--set` takes it, in order. Returns the overrides, and an error for each pair that cannot be applied.
/// `keys` is the reference of all keys.
pub fn apply_overrides(
    root: &mut TomlNode,
    pairs: &[(String, String)],
    keys: &[KeyDoc],
) -> (Vec<Override>, Vec<ConfigError>) {
    expand_policy(root);
    expand_values(root, keys);

    let mut overrides = Vec::new();
    let mut errors = Vec::new();
    for (key, value) in pairs {
        match Override::parse(key, value) {
            Ok(parsed) => {
                errors.extend(apply_override(root, &parsed, overrides.len(), keys));
                overrides.push(parsed);
            }
            Err(error) => errors.push(*error),
        }
    }
    (overrides, errors)
}

/// Like [`Override::apply`], but also expands a short form, and keeps what a selected variant inherits.
pub fn apply_override(
    root: &mut TomlNode,
    change: &Override,
    index: usize,
    keys: &[KeyDoc],
) -> Option<ConfigError> {
    // The override can select a variant without its base, whose table is then gone.
    if change.key == "policy"
        && let Some(policies) = root.at_mut("policy")
    {
        inherit_from_bases(policies);
    }

    let error = change.apply(root, index, keys);
    expand_values(root, keys);
    error
}
