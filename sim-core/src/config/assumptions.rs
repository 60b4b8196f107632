//! The `[[assumptions]]` tables: values that are assumed rather than known. `lbsim import` writes
//! them when its input leaves a setting open.

use std::fmt;

use super::Scenario;
use super::drill::raw_toml;
use crate::settings::prelude::*;
use crate::settings::toml_tree;

settings! {
    /// A scenario key whose value is assumed.
    pub struct Assumption {
        /// Key whose value is assumed. Changing it in the file or setting it with `--set` removes
        /// the assumption. Does not affect results.
        "key" => key: String = "servers.0.concurrency".to_owned(),
            NonEmptyText("a key of the scenario"), "required";
        /// The assumed value.
        "value" => value: String = "16".to_owned(), raw_toml("any value"), "required";
        /// Hint that tells the user what to find out and how to set it.
        "hint" => hint: String = "How busy are your servers?".to_owned(),
            NonEmptyText("a question"), "required";
    }
}

impl fmt::Display for Assumption {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "`{}` = {}", self.key, self.value)
    }
}

/// Removes the assumptions that the user has overridden: those whose key has a different value or
/// was set outside the file.
pub(crate) fn remove_overridden_assumptions(root: &mut TomlNode) {
    let is_still_assumed = |row: &TomlNode| {
        let (Some(key), Some(value)) = (row.get("key"), row.get("value")) else {
            return true;
        };
        let Value::Text(key) = &key.value else {
            return true;
        };
        root.at(key).is_some_and(|actual| {
            actual.location.layer == toml_tree::SourceLayer::File
                && actual.value.to_string() == value.value.to_string()
        })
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

impl Scenario {
    /// Returns the assumptions that affect server utilization, without consecutive duplicates of a
    /// hint. Headroom and minimum size cannot be determined while there are any.
    pub fn load_assumptions(&self) -> Vec<&Assumption> {
        let affects_load = |assumption: &&Assumption| {
            ["servers.", "workload.arrivals"]
                .iter()
                .any(|part| assumption.key.contains(part))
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
            let scenario =
                Scenario::parse(text, &owned.collect::<Vec<_>>(), &|_| Err(String::new()));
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
