//! Tells the policies that the user has chosen from those that come with a built-in scenario.

use lbsim_runner::study::POLICY;
use lbsim_runner::sweep::Inputs;
use lbsim_runner::util::files;
use sim_core::settings::path_covers;

/// Returns whether the policies are those of the built-in fleet or of an example, and neither an option nor a sweep
/// file names any.
pub fn are_policies_default(inputs: &Inputs) -> bool {
    let is_built_in = inputs.scenario == files::embedded_text("fleet.toml")
        || inputs.source.path().is_some_and(files::is_embedded);
    let mut changed_keys = inputs.changes.iter().map(|change| &change.key);
    let sweep = files::parse_table(inputs.sweep.as_deref().unwrap_or_default());
    is_built_in && !changed_keys.any(|key| path_covers(POLICY, key)) && !names_policy(&sweep.into())
}

/// Returns whether any table within `value` has the key `policy`.
fn names_policy(value: &toml::Value) -> bool {
    match value {
        toml::Value::Table(table) => table
            .iter()
            .any(|(key, inner)| path_covers(POLICY, key) || names_policy(inner)),
        toml::Value::Array(items) => items.iter().any(names_policy),
        _ => false,
    }
}
