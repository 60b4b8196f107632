//! The options that describe a fleet, which `run`, `compare`, `drill`, `import` and `ui` share.
//!
//! For a scenario file, each option overrides a key. For configurations and logs, the options about
//! the load and the size go to the importer, which fits the servers to them.

use std::str::FromStr;

use lbsim_analysis::scenario::POLICY_SEPARATOR;
use lbsim_drill::analysis::DEFAULT_MAX_ERROR_RATE;
use lbsim_import::settings::get;
use lbsim_import::{
    ImportOptions, NamedField, Rate, StatedServiceTime, parse_concurrency, parse_utilization,
};
use sim_core::UserError;
use sim_core::config::{System, TraceConfig};
use sim_core::metrics::MetricId;
use sim_core::metrics::columns::metric;
use sim_core::settings;
use sim_core::settings::units::parse_duration;
use sim_core::util::time::MILLISECOND;
use toml::{Table, Value};

use crate::terminal::print_status;

/// The heading of the options that apply to any input.
pub const FLEET_HEADING: &str = "Options that describe the fleet";
/// The heading of the options that only an import uses.
const IMPORT_HEADING: &str = "Options for configurations and logs";
/// An SLO that allows this error rate or more was meant as a success rate, such as 99.9%.
const MAX_SLO_ERROR_PERCENT: f64 = 50.0;

/// What the user knows about a fleet, or wants to change about it.
#[derive(clap::Args)]
pub struct FleetFlags {
    /// Total request rate, such as 1200/s. A log has its own rate
    #[arg(long, value_name = "RATE", help_heading = FLEET_HEADING)]
    rate: Option<Rate>,
    /// Processing time per request, such as 60ms. It excludes queueing, and applies to all servers.
    /// Give the mean, or two statistics: mean=60ms,p99=300ms. A log has its own times
    #[arg(long, value_name = "TIME", help_heading = FLEET_HEADING)]
    service_time: Option<StatedServiceTime>,
    /// Number of servers. Use it with a scenario, or if the files do not list the servers
    #[arg(long, value_name = "N", value_parser = parse_count, help_heading = FLEET_HEADING)]
    servers: Option<u32>,
    /// Workers or threads per server. Omit it for an event loop, such as Node.js
    #[arg(long, value_name = "N", value_parser = parse_concurrency, help_heading = FLEET_HEADING)]
    concurrency: Option<u32>,
    /// Number of load balancers
    #[arg(long, value_name = "N", value_parser = parse_count, help_heading = FLEET_HEADING)]
    balancers: Option<u32>,
    /// Policies to simulate, such as round_robin,adaptive. See `lbsim list policies`
    #[arg(long = "policy", value_name = "NAMES", help_heading = FLEET_HEADING)]
    #[arg(value_delimiter = POLICY_SEPARATOR)]
    policies: Vec<String>,
    /// Limits for the failure tests, such as errors=0.1%,p99=500ms. A percentage alone is the error
    /// rate, which is 1% unless stated. Latency counts only if it has a limit: mean, p50, p90, p99 or
    /// p999
    #[arg(long, value_name = "LIMITS", help_heading = FLEET_HEADING)]
    slo: Option<Slo>,
    /// Seed of the random numbers
    #[arg(long, value_name = "N", help_heading = FLEET_HEADING)]
    seed: Option<u64>,
    /// Mean CPU utilization of the servers, such as 45%. With --concurrency, the tighter limit
    /// decides
    #[arg(long, value_name = "PERCENT", value_parser = parse_utilization)]
    #[arg(help_heading = IMPORT_HEADING)]
    utilization: Option<f64>,
    /// The backend to use, if the files have several. It can be an upstream, a cluster, a service or
    /// a Deployment
    #[arg(long, value_name = "NAME", help_heading = IMPORT_HEADING)]
    pub backend: Option<String>,
    /// Map a JSON or CSV log field that was not detected. FIELD is time, latency, status, backend,
    /// server, key or method
    #[arg(long = "field", value_name = "FIELD=NAME[:UNIT]", help_heading = IMPORT_HEADING)]
    fields: Vec<NamedField>,
    /// Largest fraction of log lines that may be malformed. They are reported and skipped
    /// [default: 0.01]
    #[arg(long, value_name = "FRACTION", value_parser = parse_share)]
    #[arg(help_heading = IMPORT_HEADING)]
    bad_lines_max: Option<f64>,
}

/// The value that an option gives to a scenario key.
#[derive(Debug)]
pub struct FlagOverride {
    /// The option, such as `--rate`.
    pub flag: &'static str,
    /// The dotted key.
    pub key: String,
    /// The value.
    pub value: settings::Value,
}

impl FlagOverride {
    fn new(flag: &'static str, key: impl Into<String>, value: impl Into<settings::Value>) -> Self {
        Self {
            flag,
            key: key.into(),
            value: value.into(),
        }
    }
}

impl FleetFlags {
    /// Returns the options of the importer.
    pub fn import_options(&self) -> ImportOptions {
        ImportOptions {
            fields: self.fields.clone(),
            concurrency: self.concurrency,
            utilization: self.utilization,
            rate: self.rate,
            service_time: self.service_time.clone(),
            servers: self.servers,
            balancers: self.balancers,
            bad_lines_max: (self.bad_lines_max).unwrap_or(TraceConfig::default().bad_lines_max),
            backend: self.backend.clone(),
        }
    }

    /// Returns the names of the options that were given.
    pub fn given(&self) -> impl Iterator<Item = &'static str> {
        let flags = [
            ("--rate", self.rate.is_some()),
            ("--service-time", self.service_time.is_some()),
            ("--servers", self.servers.is_some()),
            ("--concurrency", self.concurrency.is_some()),
            ("--balancers", self.balancers.is_some()),
            ("--policy", !self.policies.is_empty()),
            ("--slo", self.slo.is_some()),
            ("--seed", self.seed.is_some()),
        ];
        let given = flags.into_iter().filter(|(_, is_given)| *is_given);
        given.map(|(flag, _)| flag).chain(self.given_for_import())
    }

    /// Returns the names of the given options that only an import uses.
    fn given_for_import(&self) -> impl Iterator<Item = &'static str> + use<> {
        let flags = [
            ("--utilization", self.utilization.is_some()),
            ("--backend", self.backend.is_some()),
            ("--field", !self.fields.is_empty()),
            ("--bad-lines-max", self.bad_lines_max.is_some()),
        ];
        let given = flags.into_iter().filter(|(_, is_given)| *is_given);
        given.map(|(flag, _)| flag)
    }

    /// Fails if `--slo` was given, for a command that runs no failure tests.
    pub fn reject_slo(&self, command: &str) -> Result<(), UserError> {
        if self.slo.is_none() {
            return Ok(());
        }
        Err(UserError::new(format!(
            "--slo sets the limits of failure tests, and `lbsim {command}` runs none"
        ))
        .with_help("use `lbsim drill`"))
    }

    /// Returns the names that `--policy` gives.
    pub fn policies(&self) -> &[String] {
        &self.policies
    }

    /// Warns if `--policy` replaces the proxy of the `imported` configuration with another system.
    pub fn warn_about_other_systems(&self, imported: &Table) {
        let Some((system, _)) = configured_proxy(imported) else {
            return;
        };
        for name in self.policies.iter().filter(|it| !is_of(system, it)) {
            print_status(format_args!(
                "warning: `{name}` does not get the timeouts, retries and checks of your {} files",
                system.title
            ));
        }
    }

    /// Returns the value of `policy`, if `--policy` was given. Another algorithm of the same proxy
    /// keeps the proxy's settings, so that only the algorithm differs.
    fn policy_value(&self, scenario: &Table) -> Option<settings::Value> {
        let names = &self.policies;
        if let Some((system, configured)) = configured_proxy(scenario)
            && names.iter().any(|name| is_of(system, name))
        {
            let empty = Table::new();
            let settings_of = |name| {
                if is_of(system, name) {
                    configured
                } else {
                    &empty
                }
            };
            return Some(settings::Value::table(
                names.iter().map(|name| (name, settings_of(name))),
            ));
        }
        match &names[..] {
            [] => None,
            [name] => Some(name.as_str().into()),
            _ => Some(settings::Value::list(
                names.iter().map(|it| it.as_str().into()),
            )),
        }
    }

    /// Returns the overrides of `--policy`, `--slo` and `--seed`, which the importer does not handle.
    /// The limits of `--slo` extend those of `scenario`.
    pub fn overrides_besides_load(&self, scenario: &Table) -> Vec<FlagOverride> {
        let policy = self.policy_value(scenario);
        let mut overrides =
            Vec::from_iter(policy.map(|it| FlagOverride::new("--policy", "policy", it)));
        let has_slo = scenario.contains_key("slo");
        let mut limits = self.slo.clone().map_or_else(Vec::new, |slo| slo.0);
        let errors = MetricId::ErrorRate.name();
        // Any limit replaces the default SLO, and with a latency alone, an outage would pass.
        if self.slo.is_some() && !has_slo && limits.iter().all(|(metric, _)| metric != errors) {
            limits.insert(0, (errors.to_owned(), DEFAULT_MAX_ERROR_RATE.to_string()));
        }
        for (metric, limit) in limits {
            let bound = format!("<= {limit}");
            overrides.push(FlagOverride::new("--slo", format!("slo.{metric}"), bound));
        }
        overrides.extend((self.seed).map(|seed| FlagOverride::new("--seed", "seed", seed)));
        overrides
    }

    /// Returns the overrides of all options for the scenario file `scenario`. Fails if an option has
    /// no single key in it, so that the option would be ambiguous or have no effect.
    pub fn overrides_for(&self, scenario: &Table) -> Result<Vec<FlagOverride>, UserError> {
        if let Some(flag) = self.given_for_import().next() {
            return Err(UserError::new(format!(
                "{flag} applies to configurations and logs, not to a scenario"
            ))
            .with_help("change the load of a scenario with --rate, --service-time or --servers"));
        }
        let groups = scenario.get("servers").and_then(Value::as_array);
        let groups = groups.map_or(&[][..], Vec::as_slice);
        let mut overrides = Vec::new();
        if let Some(Rate(rate)) = self.rate {
            let rate = format!("{rate}/s");
            overrides.push(FlagOverride::new("--rate", rate_key(scenario)?, rate));
        }
        if let Some(time) = &self.service_time {
            check_has_one_service_time(scenario)?;
            let time = time.to_value();
            overrides.extend(for_all_groups(
                "--service-time",
                "service_time",
                &time,
                groups,
            )?);
        }
        if let Some(count) = self.servers {
            let key = "servers.0.count";
            match groups {
                [group] if !group.get("count").is_some_and(Value::is_table) => {}
                [_] => return Err(ambiguous("--servers", "servers in several zones", key)),
                _ => return Err(ambiguous("--servers", "several groups of servers", key)),
            }
            overrides.push(FlagOverride::new("--servers", key, count));
        }
        if let Some(workers) = self.concurrency {
            let workers = workers.into();
            overrides.extend(for_all_groups(
                "--concurrency",
                "concurrency",
                &workers,
                groups,
            )?);
        }
        if let Some(count) = self.balancers {
            let key = "nodes.count";
            if get(scenario, key).is_some_and(Value::is_table) {
                return Err(ambiguous(
                    "--balancers",
                    "load balancers in several zones",
                    key,
                ));
            }
            overrides.push(FlagOverride::new("--balancers", key, count));
        }
        overrides.extend(self.overrides_besides_load(scenario));
        Ok(overrides)
    }
}

/// Returns the real proxy of a scenario that has no other policy, and the settings of that proxy.
fn configured_proxy(scenario: &Table) -> Option<(&'static System, &Table)> {
    let policies = scenario.get("policy")?.as_table()?;
    let (name, settings) = policies.iter().next()?;
    let settings = settings.as_table()?;
    let is_plain = policies.len() == 1 && !settings.contains_key("use");
    is_plain.then_some((System::for_policy(name)?, settings))
}

fn is_of(system: &System, policy: &str) -> bool {
    System::for_policy(policy).is_some_and(|it| it.name == system.name)
}

/// Creates the error for an option that cannot stand for one key of a scenario.
fn ambiguous(flag: &str, feature: &str, key: &str) -> UserError {
    UserError::new(format!(
        "{flag} does not apply, because the scenario has {feature}"
    ))
    .with_help(format!(
        "override one key with --set; see `lbsim list keys {key}`"
    ))
}

/// Returns the key of the request rate, if the scenario has exactly one.
fn rate_key(scenario: &Table) -> Result<&'static str, UserError> {
    let mut keys = [
        "workload.arrivals.poisson.rate",
        "workload.arrivals.constant.rate",
    ]
    .into_iter();
    keys.find(|key| get(scenario, key).is_some())
        .ok_or_else(|| {
            ambiguous("--rate", "no constant request rate", "workload.arrivals")
                .with_help("to scale any traffic, use `lbsim compare --traffic 2x`")
        })
}

/// Fails if some requests do not take their service time from the servers.
fn check_has_one_service_time(scenario: &Table) -> Result<(), UserError> {
    let kinds = scenario.get("requests").and_then(Value::as_array);
    let mut kinds = kinds.into_iter().flatten();
    let (feature, key) = if get(scenario, "workload.arrivals.trace").is_some() {
        ("a trace", "scale_service_time")
    } else if scenario.contains_key("dependency") {
        ("several tiers", "service_time")
    } else if kinds.any(|kind| kind.get("service_time").is_some()) {
        ("several kinds of requests", "requests")
    } else {
        return Ok(());
    };
    Err(ambiguous("--service-time", feature, key))
}

/// Sets `key` in every server group. Fails if that would erase a difference between the groups.
fn for_all_groups(
    flag: &'static str,
    key: &str,
    value: &settings::Value,
    groups: &[Value],
) -> Result<Vec<FlagOverride>, UserError> {
    if groups.iter().any(|it| it.get(key) != groups[0].get(key)) {
        let feature = format!("groups of servers that differ in `{key}`");
        return Err(ambiguous(flag, &feature, &format!("servers.0.{key}")));
    }
    let for_group =
        |index| FlagOverride::new(flag, format!("servers.{index}.{key}"), value.clone());
    Ok((0..groups.len()).map(for_group).collect())
}

/// The value of `--slo`: metrics and their upper limits, as the table `[slo]` has them.
#[derive(Clone, Debug, PartialEq)]
struct Slo(Vec<(String, String)>);

impl FromStr for Slo {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut limits: Vec<(String, String)> = Vec::new();
        for part in text.split(',') {
            let (name, limit) = part.split_once('=').unwrap_or(("errors", part));
            let limit = parse_limit(name.trim(), limit.trim())?;
            if limits.iter().any(|(metric, _)| *metric == limit.0) {
                return Err(format!("{name} has two limits"));
            }
            limits.push(limit);
        }
        Ok(Self(limits))
    }
}

/// Converts one part of `--slo`, such as `p99` and `0.5s`, to a metric and a limit in its unit.
fn parse_limit(name: &str, limit: &str) -> Result<(String, String), String> {
    const EXPECTED: &str = "expected limits such as 0.1%, p99=500ms or errors=0.1%,p99=500ms";
    if name != "errors" {
        let latency = metric(&format!("latency_ms_{name}")).ok_or(EXPECTED)?;
        let limit_ms = parse_duration(limit).map_err(|_| EXPECTED)? as f64 / MILLISECOND as f64;
        return Ok((latency.name.to_owned(), limit_ms.to_string()));
    }
    let percent = limit.strip_suffix('%').ok_or(EXPECTED)?;
    match percent.parse::<f64>() {
        Ok(percent) if (0.0..MAX_SLO_ERROR_PERCENT).contains(&percent) => {
            Ok((MetricId::ErrorRate.name().to_owned(), limit.to_owned()))
        }
        Ok(MAX_SLO_ERROR_PERCENT..=100.0) => {
            Err("give the allowed error rate: for 99.9% availability, that is 0.1%".to_owned())
        }
        _ => Err(EXPECTED.to_owned()),
    }
}

fn parse_count(text: &str) -> Result<u32, String> {
    match text.parse() {
        Ok(count @ 1..) => Ok(count),
        _ => Err("expected a whole number above 0".to_owned()),
    }
}

fn parse_share(text: &str) -> Result<f64, String> {
    match text.parse::<f64>() {
        Ok(share @ 0.0..=1.0) => Ok(share),
        _ => Err("expected a number from 0 to 1".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use clap::{CommandFactory, Parser};

    use super::*;

    const ONE_GROUP: &str = "workload.arrivals.constant.rate = '70%'\n[[servers]]\ncount = 4\n";

    #[derive(Parser)]
    struct Command {
        #[command(flatten)]
        flags: FleetFlags,
    }

    fn flags(arguments: &str) -> FleetFlags {
        let words = ["lbsim"].into_iter().chain(arguments.split(' '));
        Command::try_parse_from(words).expect(arguments).flags
    }

    fn overrides(arguments: &str, scenario: &str) -> Result<String, UserError> {
        let overrides = flags(arguments).overrides_for(&scenario.parse().expect("TOML"))?;
        let texts = overrides
            .iter()
            .map(|it| format!("{}={}", it.key, it.value));
        Ok(texts.collect::<Vec<_>>().join(" "))
    }

    #[test]
    fn another_algorithm_of_the_same_proxy_keeps_its_settings() {
        let scenario = format!("policy.nginx.max_fails = 7\n{ONE_GROUP}");
        for (names, count) in [("nginx,nginx_least_conn,envoy", 2), ("envoy", 0)] {
            let text = overrides(&format!("--policy {names}"), &scenario).expect(names);
            assert_eq!(text.matches("max_fails = 7").count(), count, "{text}");
        }
    }

    #[test]
    fn every_option_changes_a_scenario_or_is_rejected() {
        for option in Command::command().get_arguments() {
            let flag = format!("--{}", option.get_long().expect("a name"));
            let value = match &*flag {
                "--service-time" => "5ms",
                "--slo" | "--utilization" => "5%",
                "--field" => "server=pod",
                _ => "1",
            };
            let arguments = format!("{flag} {value}");
            assert_eq!(flags(&arguments).given().collect::<Vec<_>>(), [&flag]);
            assert_ne!(
                overrides(&arguments, ONE_GROUP),
                Ok(String::new()),
                "{flag}"
            );
        }
    }

    #[test]
    fn options_name_the_keys_that_the_scenario_has() {
        let two_groups = format!("{ONE_GROUP}[[servers]]\nspeed = 2\n");
        assert_eq!(
            overrides("--rate 600/min --concurrency 3 --policy a,b", &two_groups).as_deref(),
            Ok(
                "workload.arrivals.constant.rate=\"10/s\" servers.0.concurrency=3 \
                servers.1.concurrency=3 policy=[\"a\", \"b\"]"
            )
        );
    }

    #[test]
    fn an_option_without_a_single_key_is_rejected() {
        for (arguments, scenario) in [
            ("--rate 5", "workload.arrivals.burst.rate = '1/s'"),
            ("--servers 5", "servers = [{}, {}]"),
            ("--servers 5", "servers = [{ count = { a = 1, b = 1 } }]"),
            ("--balancers 5", "nodes.count = { a = 1, b = 1 }"),
            ("--concurrency 5", "servers = [{ concurrency = 1 }, {}]"),
            ("--service-time 5ms", "workload.arrivals.trace.file = 'a'"),
            ("--service-time 5ms", "requests = [{ service_time = {} }]"),
        ] {
            let error = overrides(arguments, scenario).expect_err(scenario);
            assert!(error.message().contains("does not apply"), "{error}");
        }
    }

    #[test]
    fn a_latency_limit_keeps_the_limit_on_errors() {
        let latency = "slo.latency_ms_p99=\"<= 500\"";
        assert_eq!(
            overrides("--slo p99=500ms", ONE_GROUP),
            Ok(format!("slo.error_rate=\"<= 0.01\" {latency}"))
        );
        let with_slo = format!("slo.error_rate = '<= 0.1%'\n{ONE_GROUP}");
        assert_eq!(
            overrides("--slo p99=500ms", &with_slo).as_deref(),
            Ok(latency)
        );
    }

    #[test]
    fn an_slo_has_an_error_rate_and_latencies() {
        assert_eq!(
            overrides("--slo 49.9%,p99=0.5s", ONE_GROUP).as_deref(),
            Ok("slo.error_rate=\"<= 49.9%\" slo.latency_ms_p99=\"<= 500\"")
        );
        for invalid in [
            "50%", "-1%", "0.1", "500ms", "p100=1s", "p99=500", "1%,2%", "",
        ] {
            assert!(invalid.parse::<Slo>().is_err(), "{invalid}");
        }
    }
}
