//! The `[[assumptions]]` tables: values that are assumed rather than known. `lbsim-drill import` writes
//! them when its input leaves a setting open.

use std::fmt;

use sim_core::settings::error::ConfigError;
use sim_core::settings::prelude::*;
use sim_core::settings::toml_tree;

use crate::study::Study;
use crate::study::drill::any_value;
use crate::study::keys::is_known_key;

settings! {
    /// A scenario key whose value is assumed.
    pub struct Assumption {
        /// Key whose value is assumed. Changing it in the file or setting it with `--set` removes
        /// the assumption. Does not affect results.
        "key" => key: String = "servers.0.concurrency".to_owned(),
            NonEmptyText("a key of the scenario"), "required";
        /// The assumed value.
        "value" => value: Value = Value::from(16), any_value("any value"), "required";
        /// Hint that tells the user what to find out and how to set it.
        "hint" => hint: String = "How busy are your servers?".to_owned(),
            NonEmptyText("a question"), "required";
    }
}

impl fmt::Display for Assumption {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "`{}` = {:#}", self.key, self.value)
    }
}

/// Removes the assumptions that the user has overridden: those whose key has a different value or
/// was set outside the file. Those with an unknown key stay, so that they are reported.
pub(crate) fn remove_overridden_assumptions(root: &mut TomlNode) {
    let is_still_assumed = |row: &TomlNode| {
        let (Some(key), Some(value)) = (row.get("key"), row.get("value")) else {
            return true;
        };
        let Value::Text(key) = &key.value else {
            return true;
        };
        let Some(actual) = root.at(key) else {
            return !is_known_key(&key.split('.').collect::<Vec<_>>());
        };
        actual.location.layer == toml_tree::SourceLayer::File && actual.value == value.value
    };
    let Some(Value::List(rows)) = root.get("assumptions").map(|rows| &rows.value) else {
        return;
    };
    let remaining = rows
        .iter()
        .filter(|row| is_still_assumed(row))
        .cloned()
        .collect();
    root.entry_mut("assumptions")
        .expect("the key was found above")
        .node
        .value = Value::List(remaining);
}

/// Returns an error for each assumption whose key is not in the file. Call it after
/// [`remove_overridden_assumptions`].
pub(crate) fn unknown_key_errors(root: &TomlNode) -> Vec<ConfigError> {
    let Some(Value::List(rows)) = root.get("assumptions").map(|rows| &rows.value) else {
        return Vec::new();
    };
    let is_unknown = |row: &TomlNode| {
        row.get("key")
            .is_some_and(|key| matches!(&key.value, Value::Text(key) if !root.has(key)))
    };
    let unknown = rows.iter().enumerate().filter(|(_, row)| is_unknown(row));
    let error = |(index, _)| {
        ConfigError::new(format!("assumptions.{index}.key"), "is not a scenario key")
            .fix("correct the key or remove the assumption; `lbsim list keys` shows all keys")
    };
    unknown.map(error).collect()
}

impl Study {
    /// Returns the assumptions that affect server utilization, without consecutive duplicates of a
    /// hint. The capacity cannot be determined while there are any.
    pub fn load_assumptions(&self) -> Vec<&Assumption> {
        let affects_load = |assumption: &&Assumption| {
            let key = &assumption.key;
            let parts = ["servers.", "workload.arrivals"];
            // An import derives `cpu_time` from the assumed `cores`, so their ratio is known.
            parts.iter().any(|part| key.contains(part)) && key.rsplit('.').next() != Some("cores")
        };
        let mut assumptions: Vec<&Assumption> =
            self.assumptions.iter().filter(affects_load).collect();
        assumptions.dedup_by(|a, b| a.hint == b.hint);
        assumptions
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_assumption_with_an_unknown_key_is_an_error() {
        for (key, is_known) in [
            ("servers.0.concurency", false),
            ("servers.first.concurrency", false),
            ("dependency.db.servers.0.sped", false),
            ("timeout", false),
            // These keys are not in the file, so the user has removed them.
            ("servers.0.backlog", true),
            ("servers.0.calls.1.limit", true),
            ("servers.0.service_time.constant.mean", true),
            ("dependency.db.requests.0.service_time.constant.mean", true),
        ] {
            let text = format!(
                "name = 'x'\nduration = '1s'\nworkload.arrivals.poisson.rate = '60%'\n\
                 servers = [{{ concurrency = 16, service_time.exponential.mean = '50ms' }}]\n\
                 assumptions = [{{ key = '{key}', value = 16, hint = 'How many?' }}]"
            );
            let errors = Study::parse(&text, &[], &|_| Err(String::new())).err();
            let keys: Vec<String> = errors.into_iter().flatten().map(|e| e.key).collect();
            let expected = if is_known { "" } else { "assumptions.0.key" };
            assert_eq!(keys.concat(), expected, "{key}");
        }
    }

    #[test]
    fn setting_a_key_removes_its_assumption() {
        let file = "name = 'x'\nduration = '1s'\nworkload.arrivals.poisson.rate = '60%'\n\
                    [[servers]]\nconcurrency = 16\nservice_time.exponential.mean = '50ms'\n";
        let assumption = |key: &str, value: &str| {
            format!("[[assumptions]]\nkey = '{key}'\nvalue = {value}\nhint = '{key}?'\n")
        };
        let assumptions = [
            assumption("servers.0.concurrency", "16"),
            assumption("servers.0.service_time.exponential.mean", "'50ms'"),
            assumption("workload.arrivals.poisson.rate", "'60%'"),
        ];
        let text = file.to_owned() + &assumptions.concat();
        let remaining = |text: &str, overrides: &[(&str, &str)]| {
            let owned = overrides
                .iter()
                .map(|(key, value)| (key.to_string(), value.to_string()));
            let scenario = Study::parse(text, &owned.collect::<Vec<_>>(), &|_| Err(String::new()));
            let scenario = scenario.expect("valid");
            scenario
                .load_assumptions()
                .iter()
                .map(|assumption| assumption.key.clone())
                .collect::<Vec<_>>()
        };
        let [capacity, service, rate] = [
            "servers.0.concurrency",
            "servers.0.service_time.exponential.mean",
            "workload.arrivals.poisson.rate",
        ];
        assert_eq!(remaining(&text, &[]), [capacity, service, rate]);
        assert_eq!(
            remaining(
                &text.replace("\nconcurrency = 16", "\nconcurrency = 8"),
                &[]
            ),
            [service, rate]
        );
        // An override confirms the value even if it equals the assumed one.
        assert_eq!(
            remaining(&text, &[(capacity, "16"), (rate, "900/s")]),
            [service]
        );
        assert_eq!(
            remaining(
                &text,
                &[("servers.0.service_time", "{ constant = { mean = '9ms' } }")]
            ),
            [capacity, rate]
        );
    }
}
