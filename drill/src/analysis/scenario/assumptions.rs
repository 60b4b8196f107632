//! The `[[drill.assumptions]]` tables: values that are assumed rather than known. `lbsim-drill import` writes
//! them when its input leaves a setting open.

use std::fmt;

use lbsim_runner::study::is_declared;
use sim_core::settings::SourceLayer;
use sim_core::settings::prelude::*;

use super::Scenario;
use super::table::any_value;

settings! {
    /// A scenario key whose value is assumed.
    pub struct Assumption {
        /// Key whose value is assumed. Changing it in the file or setting it with `--set` removes
        /// the assumption.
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

impl Assumption {
    /// Returns whether the scenario file with the keys `root` still has the assumed value. A value
    /// from the command line is known, even if it is the same.
    pub(super) fn is_in_effect(&self, root: &Value) -> bool {
        let actual = root.at(&self.key);
        actual.is_some_and(|it| it.location.layer == SourceLayer::File && it.value == self.value)
    }

    /// Returns whether the key is one that a scenario can have. The user may have removed it.
    pub(super) fn has_known_key(&self, root: &Value) -> bool {
        root.has(&self.key) || is_declared(&self.key)
    }
}

impl Scenario {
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
            self.drill.assumptions.iter().filter(affects_load).collect();
        assumptions.dedup_by(|a, b| a.hint == b.hint);
        assumptions
    }
}

#[cfg(test)]
mod tests {
    use lbsim_runner::error::ConfigResult;
    use lbsim_runner::study::Document;

    use super::*;

    fn parse(text: &str, overrides: &[(String, String)]) -> ConfigResult<Scenario> {
        Scenario::from_document(&Document::parse(text, overrides)?)
    }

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
                 drill.assumptions = [{{ key = '{key}', value = 16, hint = 'How many?' }}]"
            );
            let errors = parse(&text, &[]).err();
            let keys: Vec<String> = errors.into_iter().flatten().map(|e| e.key).collect();
            let expected = if is_known {
                ""
            } else {
                "drill.assumptions.0.key"
            };
            assert_eq!(keys.concat(), expected, "{key}");
        }
    }

    #[test]
    fn setting_a_key_removes_its_assumption() {
        let file = "name = 'x'\nduration = '1s'\nworkload.arrivals.poisson.rate = '60%'\n\
                    [[servers]]\nconcurrency = 16\nservice_time.exponential.mean = '50ms'\n";
        let assumption = |key: &str, value: &str| {
            format!("[[drill.assumptions]]\nkey = '{key}'\nvalue = {value}\nhint = '{key}?'\n")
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
            let scenario = parse(text, &owned.collect::<Vec<_>>());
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
