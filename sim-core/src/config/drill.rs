//! `[drill]`: accidents besides the usual ones, and those that must do no harm. `lbsim drill` simulates them.

use std::sync::LazyLock;

use toml::Table;

use super::FaultKind;
use crate::base::time::{Nanos, SECOND};
use crate::document::prelude::*;

settings! {
    pub struct DrillConfig {
        /// Accidents by name: `lbsim drill` fails if one of them breaks the objective. No effect on results.
        "must" => must: Vec<String> = Vec::new(), Brief("", "[\"a server dies\"], names of accidents", Several(Text("a name")));
        "accidents" => accidents: Vec<Accident> = Vec::new(), Tables;
    }

    /// What happens to a fleet, as settings that are laid over its scenario.
    pub struct Accident {
        /// What happens, in a few words.
        "name" => name: String = "a cache dies".to_owned(), Text("a few words"), "required";
        /// How long it lasts. Longer: what has been noticed counts for less.
        "lasts" => lasts_ns: Nanos = 20 * SECOND, POSITIVE_TIME;
        /// What the objective judges. after: only what comes after it, for as long as an accident usually lasts, because nothing
        /// helps before: something fails that all servers need.
        "counts" => counts_after: bool = false, Words(&[("all", false), ("after", true)]);
        /// So many times the usual requests arrive meanwhile. For hours: `lbsim compare fleet.toml --traffic 1.5x,2x`.
        "traffic" => traffic: f64 = 1.0, above(0.0).to(1e3);
        /// The fleet whose servers the faults hit.
        "fleet" => fleet: Option<String> = None, optional(Text("the name of a [fleet.NAME]")), "the one in front";
        /// The same as `[[faults]]`, but for the times: `at` counts from the beginning of the accident, and both it and
        /// `for` may be left out.
        "faults" => faults: Vec<Table> = Vec::new(), FAULTS, "none";
        /// Other keys of the scenario, and their values meanwhile.
        "set" => settings: Vec<(String, String)> = Vec::new(),
            Brief("", "{ \"workload.timeout\" = \"1s\" }", ByName(as_written(""))), "none";
        => Self::check;
    }

    /// The application protocol between the load balancers and the servers.
    #[derive(Copy, Eq)]
    pub enum Protocol {
        /// The load balancers forward HTTP requests and see the status of each response.
        "http" => Http;
        /// Any other protocol, such as plain TCP, FastCGI or gRPC, or HTTP that the load balancers do not parse.
        "other" => Other;
    }

    /// A part of the load balancer configuration that a recommendation must leave as it is.
    #[derive(Copy, Eq)]
    pub enum KeptSetting {
        "policy" => Policy;
        "health_checks" => HealthChecks;
        "retries" => Retries;
        "attempt_timeout" => AttemptTimeout;
    }
}

impl Accident {
    /// Nothing happens.
    pub fn calm(lasts_ns: Nanos) -> Self {
        let (name, faults, settings) = (String::new(), Vec::new(), Vec::new());
        Self {
            name,
            lasts_ns,
            counts_after: false,
            traffic: 1.0,
            fleet: None,
            faults,
            settings,
        }
    }

    fn check(&self, checker: &mut Checker) {
        let is_policy = |(key, _): &(String, String)| key.split('.').next() == Some("policy");
        let message = "changes the policy, and a drill tries policies itself; allowed: other keys, such as workload.timeout";
        checker.check(!self.settings.iter().any(is_policy), "set", &[], message);
    }

    /// The kinds of its faults, with the parameters of an example.
    pub fn kinds(&self) -> impl Iterator<Item = FaultKind> {
        self.faults
            .iter()
            .flat_map(Table::keys)
            .filter_map(|key| FaultKind::named(key))
    }
}

/// The usual accidents. In braces stands what depends on the fleet.
pub static ACCIDENTS: LazyLock<Vec<Accident>> = LazyLock::new(|| {
    let root = Node::built_in(include_str!("accidents.toml"));
    let mut reader = SettingsReader::default();
    let read = |reader: &mut SettingsReader<'_>, item: &Item<'_>| Tables.read(reader, item);
    let accidents = Section::root(&root).read(&mut reader, "accidents", read);
    accidents
        .filter(|_| reader.errors.is_empty())
        .expect("accidents")
});

/// Faults as they are written: their times may be missing, and words in braces stand for parts of the fleet.
const FAULTS: Special<Vec<Table>> = Special(
    "",
    "[{ crash = { servers = \"10%\" } }]",
    read_faults,
    |all| write_faults(all),
);

fn read_faults(reader: &mut SettingsReader<'_>, item: &Item<'_>) -> Option<Vec<Table>> {
    let faults = item
        .node
        .value
        .to_string()
        .parse::<toml::Value>()
        .ok()?
        .try_into();
    faults
        .map_err(|_| reader.refuse(item, "is no list of faults"))
        .ok()
}

fn write_faults(faults: &[Table]) -> Written {
    let list = toml::Value::from(faults.to_vec());
    if faults.is_empty() {
        Written::Nothing
    } else {
        Written::Value(list.to_string())
    }
}

/// Any value, as TOML. What it is laid over says whether it is right.
pub(super) fn as_written(range: &'static str) -> Special<String> {
    let write = |value: &String| Written::Value(value.clone());
    Special(
        "",
        range,
        |_, item| Some(item.node.value.to_string()),
        write,
    )
}

#[cfg(test)]
mod tests {
    use crate::tests::fleet;

    /// A group may be called after a fault.
    #[test]
    fn an_accident_has_the_kinds_of_its_faults() {
        let faults = "[{ slow = { servers = 'restart', factor = 2 } }]";
        let accident = format!("[{{ name = 'x', faults = {faults} }}]");
        let scenario = fleet(&format!(
            "servers.0.name = 'restart'\ndrill.accidents = {accident}"
        ));
        let kinds: Vec<&str> = scenario.drill.accidents[0]
            .kinds()
            .map(|kind| kind.name())
            .collect();
        assert_eq!(kinds, ["slow"]);
    }
}
