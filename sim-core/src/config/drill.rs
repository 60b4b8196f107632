//! The `[drill]` table and the built-in failure tests that `lbsim drill` runs.

use std::sync::LazyLock;

use toml::Table;

use super::FaultKind;
use crate::settings::prelude::*;
use crate::util::time::{Nanos, SECOND};

settings! {
    /// Custom and required failure tests.
    pub struct DrillConfig {
        /// Names of the failure tests that must meet the SLO. `lbsim drill` fails if one does not.
        /// Does not affect results.
        "must" => required: Vec<String> = Vec::new(),
            Summarized("", "[\"a server dies\"], names of accidents", ListOf(NonEmptyText("a name")));
        /// Custom tests. One with the name of a built-in test replaces it.
        "accidents" => tests: Vec<FailureTest> = Vec::new(), Tables;
    }

    /// A failure test: faults and settings that are applied to a scenario for a limited time.
    pub struct FailureTest {
        /// Name of the test: a short description of what happens.
        "name" => name: String = "a cache dies".to_owned(), NonEmptyText("a few words"), "required";
        /// Duration of the failure. In a longer test, the time until detection has less weight.
        "lasts" => duration_ns: Nanos = 20 * SECOND, POSITIVE_TIME;
        /// Period that is checked against the SLO. `all`: from the start of the failure. `after`:
        /// only the recovery, for the default test duration; use it for outages that no load
        /// balancer can mask.
        "counts" => measures_recovery: bool = false, Words(&[("all", false), ("after", true)]);
        /// Factor applied to the request rate during the test. For sustained load, use `lbsim
        /// compare fleet.toml --traffic 1.5x,2x`.
        "traffic" => traffic: f64 = 1.0, above(0.0).to(1e3);
        /// Dependency whose servers the faults affect.
        "fleet" => fleet: Option<String> = None,
            optional(NonEmptyText("the name of a [fleet.NAME]")), "the one in front";
        /// Faults in the format of `[[faults]]`, except that `at` counts from the start of the test
        /// and both `at` and `for` are optional.
        "faults" => faults: Vec<Table> = Vec::new(), FAULTS, "none";
        /// Other scenario keys to override in this test.
        "set" => settings: Vec<(String, String)> = Vec::new(),
            Summarized("", "{ \"workload.timeout\" = \"1s\" }", ByName(raw_toml(""))), "none";
        => Self::check;
    }

    /// The application protocol between the load balancers and the servers.
    #[derive(Copy, Eq)]
    pub enum Protocol {
        /// The load balancers forward HTTP requests and see the status of each response.
        "http" => Http;
        /// Any other protocol, such as plain TCP, FastCGI or gRPC, or HTTP that the load balancers
        /// do not parse.
        "other" => Other;
    }

    /// A part of the load balancer configuration that a recommendation must not change.
    #[derive(Copy, Eq)]
    pub enum KeptSetting {
        /// The load-balancing policy.
        "policy" => Policy;
        /// Active health checks.
        "health_checks" => HealthChecks;
        /// The retry policy.
        "retries" => Retries;
        /// The timeout of a single attempt.
        "attempt_timeout" => AttemptTimeout;
    }
}

impl FailureTest {
    /// Returns the baseline test, in which nothing fails.
    pub fn baseline(lasts_ns: Nanos) -> Self {
        let (name, faults, settings) = (String::new(), Vec::new(), Vec::new());
        Self {
            name,
            duration_ns: lasts_ns,
            measures_recovery: false,
            traffic: 1.0,
            fleet: None,
            faults,
            settings,
        }
    }

    fn check(&self, checker: &mut Checker) {
        let is_policy = |(key, _): &(String, String)| key.split('.').next() == Some("policy");
        let message = ErrorMessage::new("changes the policy, and a drill tries policies itself")
            .allowed("other keys, such as workload.timeout");
        checker.check(!self.settings.iter().any(is_policy), "set", &[], message);
    }

    /// Returns the kind of each fault in the test. The parameters are defaults, not the test's own.
    pub fn kinds(&self) -> impl Iterator<Item = FaultKind> {
        self.faults
            .iter()
            .flat_map(Table::keys)
            .filter_map(|key| FaultKind::named(key))
    }
}

/// The built-in failure tests. Their `{placeholders}` are filled in for each fleet.
pub static BUILT_IN_TESTS: LazyLock<Vec<FailureTest>> = LazyLock::new(|| {
    let root = TomlNode::built_in(include_str!("failure_tests.toml"));
    let mut reader = SettingsReader::default();
    let read = |reader: &mut SettingsReader<'_>, item: &Item<'_>| Tables.read(reader, item);
    let tests = Section::root(&root).read(&mut reader, "accidents", read);
    tests
        .filter(|_| reader.errors.is_empty())
        .expect("the built-in failure tests are valid")
});

/// A list of faults kept as plain TOML, because times may be missing and placeholders are not
/// filled in yet.
const FAULTS: CustomType<Vec<Table>> = CustomType {
    unit: "",
    range_text: "[{ crash = { servers = \"10%\" } }]",
    read: read_faults,
    write: |all| write_faults(all),
};

fn read_faults(reader: &mut SettingsReader<'_>, item: &Item<'_>) -> Option<Vec<Table>> {
    let faults = item
        .node
        .value
        .to_string()
        .parse::<toml::Value>()
        .ok()?
        .try_into();
    faults
        .map_err(|_| reader.reject(item, "is no list of faults"))
        .ok()
}

fn write_faults(faults: &[Table]) -> Serialized {
    let list = toml::Value::from(faults.to_vec());
    if faults.is_empty() {
        Serialized::Omitted
    } else {
        Serialized::Value(list.to_string())
    }
}

/// Returns a value type that keeps any value as TOML text. The value is validated when it is
/// applied to a scenario.
pub(super) fn raw_toml(range: &'static str) -> CustomType<String> {
    let write = |value: &String| Serialized::Value(value.clone());
    CustomType {
        unit: "",
        range_text: range,
        read: |_, item| Some(item.node.value.to_string()),
        write,
    }
}

#[cfg(test)]
mod tests {
    use crate::tests::base_scenario_with;

    /// A group named `restart` must not be mistaken for a `restart` fault.
    #[test]
    fn kinds_lists_only_the_faults_of_a_test() {
        let faults = "[{ slow = { servers = 'restart', factor = 2 } }]";
        let test = format!("[{{ name = 'x', faults = {faults} }}]");
        let scenario = base_scenario_with(&format!(
            "servers.0.name = 'restart'\ndrill.accidents = {test}"
        ));
        let kinds: Vec<&str> = scenario.drill.tests[0]
            .kinds()
            .map(|kind| kind.name())
            .collect();
        assert_eq!(kinds, ["slow"]);
    }
}
