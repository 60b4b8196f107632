//! The options that describe a fleet, which `run`, `sweep`, `drill`, `import` and `ui` share.
//!
//! For a scenario file, each option overrides a key. For configurations and logs, the options about
//! the load and the size go to the importer, which fits the servers to them.

use std::fmt::Display;
use std::str::FromStr;

use lbsim_analysis::comparison::DEFAULT_MAX_ERROR_RATE;
use lbsim_import::settings::get;
use lbsim_import::{
    ImportOptions, NamedField, Rate, StatedServiceTime, parse_concurrency, parse_utilization,
};
use lbsim_runner::sweep::options::{OptionAxis, OptionValue};
use lbsim_runner::sweep::values::parse_list;
use lbsim_study::Expectation;
use sim_core::UserError;
use sim_core::config::{System, TraceConfig};
use sim_core::metrics::MetricId;
use sim_core::metrics::columns::metric;
use sim_core::settings;
use sim_core::settings::units::parse_duration;
use sim_core::settings::{RawRate, parse_rate, path_covers};
use sim_core::util::time::MILLISECOND;
use toml::{Table, Value};

use super::policy_option::{self, NamedPolicy, PolicyList};
use crate::terminal::print_status;

/// The heading of the options that apply to any input.
pub const FLEET_HEADING: &str = "Options that describe the fleet";
/// The heading of the options that only an import uses.
const IMPORT_HEADING: &str = "Options for configurations and logs";
/// An SLO that allows this error rate or more was meant as a success rate, such as 99.9%.
const MAX_SLO_ERROR_PERCENT: f64 = 50.0;

/// The load of a fleet without a file or `--rate`. Unlike an absolute rate, it suits any size.
const ASSUMED_RATE: &str = "70%";

/// The one or more values of an option, each with its text.
#[derive(Clone, Debug)]
pub struct Values<T>(Vec<(String, T)>);

impl<T: Clone> Values<T> {
    /// Returns the texts of the values.
    pub fn texts(&self) -> Vec<String> {
        self.0.iter().map(|(text, _)| text.clone()).collect()
    }

    /// Iterates over the values.
    pub fn iter(&self) -> impl Iterator<Item = &T> {
        self.0.iter().map(|(_, value)| value)
    }

    fn first(&self) -> T {
        self.0[0].1.clone()
    }

    fn first_text(&self) -> String {
        self.0[0].0.clone()
    }

    /// Returns the value, unless there are several.
    fn single(&self) -> Option<T> {
        (self.0.len() == 1).then(|| self.first())
    }
}

/// Returns a parser for a value that `parse` accepts, or else for a list or a range of them.
pub fn list_of<T, E: Display>(
    parse: fn(&str) -> Result<T, E>,
) -> impl Fn(&str) -> Result<Values<T>, String> + Clone {
    move |text| {
        // One value can have commas too: `mean=60ms,p99=300ms`.
        let texts = if text.contains('=') {
            vec![text.to_owned()]
        } else {
            parse_list(text)?
        };
        if texts.iter().skip(1).any(|part| part.starts_with("00")) {
            return Err(THOUSANDS_HELP.to_owned());
        }
        let values = texts
            .into_iter()
            .map(|text| parse(&text).map(|value| (text, value)));
        values
            .collect::<Result<_, _>>()
            .map(Values)
            .map_err(|error| error.to_string())
    }
}

const THOUSANDS_HELP: &str =
    "a comma separates values; write thousands without one, and a unit after each value";

/// What the user knows about a fleet, or wants to change about it. Only a sweep accepts several
/// values for an option other than `--policy`.
#[derive(Clone, Default, clap::Args)]
pub struct FleetFlags {
    /// Total request rate, such as 1200/s, or 70% of the capacity. A log has its own rate
    #[arg(long, value_name = "RATE", value_parser = parse_rates, help_heading = FLEET_HEADING)]
    rate: Option<Values<RawRate>>,
    /// Processing time per request, such as 60ms. It excludes queueing, and applies to all servers.
    /// Give the mean, or two statistics: mean=60ms,p99=300ms. A log has its own times
    #[arg(long, value_name = "TIME", value_parser = list_of(StatedServiceTime::from_str), help_heading = FLEET_HEADING)]
    service_time: Option<Values<StatedServiceTime>>,
    /// Number of servers. Use it with a scenario, or if the files do not list the servers
    #[arg(long, value_name = "N", value_parser = list_of(parse_count), help_heading = FLEET_HEADING)]
    servers: Option<Values<u32>>,
    /// Workers or threads per server. Omit it for an event loop, such as Node.js
    #[arg(long, value_name = "N", value_parser = list_of(parse_concurrency), help_heading = FLEET_HEADING)]
    concurrency: Option<Values<u32>>,
    /// Number of load balancers
    #[arg(long, value_name = "N", value_parser = list_of(parse_count), help_heading = FLEET_HEADING)]
    balancers: Option<Values<u32>>,
    /// Policies to simulate, such as round_robin,adaptive. See `lbsim list policies`. Settings
    /// go in parentheses: 'two_choices(choices=3)', or 'mine(lowest=active/weight)' for a formula
    #[arg(long = "policy", value_name = "NAMES", help_heading = FLEET_HEADING)]
    #[arg(value_parser = PolicyList::parse)]
    pub policy_lists: Vec<PolicyList>,
    /// Limits to meet, such as errors=0.1%,p99=500ms. A percentage alone is the error
    /// rate, which is 1% unless stated. Latency counts only if it has a limit: the mean or
    /// any percentile
    #[arg(long, value_name = "LIMITS", help_heading = FLEET_HEADING)]
    pub slo: Option<Slo>,
    /// Seed of the random numbers
    #[arg(long, value_name = "N", value_parser = list_of(u64::from_str), help_heading = FLEET_HEADING)]
    seed: Option<Values<u64>>,
    /// Mean CPU utilization of the servers, such as 45%. With --concurrency, the tighter limit
    /// decides. In a sweep, it refers to the first value of each other option
    #[arg(long, value_name = "PERCENT", value_parser = list_of(parse_utilization))]
    #[arg(help_heading = FLEET_HEADING)]
    utilization: Option<Values<f64>>,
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
    /// Creates the override of `key` by the option `flag`.
    pub fn new(
        flag: &'static str,
        key: impl Into<String>,
        value: impl Into<settings::Value>,
    ) -> Self {
        Self {
            flag,
            key: key.into(),
            value: value.into(),
        }
    }
}

impl FleetFlags {
    /// Returns the policies of `--policy`.
    pub fn policies(&self) -> Vec<NamedPolicy> {
        policy_option::resolve(&self.policy_lists)
    }

    /// Returns the options of the importer. It fits the servers to the first value of a list.
    pub fn import_options(&self) -> Result<ImportOptions, UserError> {
        let rate = match self.rate.as_ref().map(Values::first) {
            Some(RawRate::PerSecond(rate)) => Some(Rate(rate)),
            Some(RawRate::Percent(_)) => {
                return Err(
                    UserError::new("a configuration needs a rate such as --rate 1200/s")
                        .with_help("state how busy the servers are with --utilization"),
                );
            }
            None => None,
        };
        Ok(ImportOptions {
            fields: self.fields.clone(),
            concurrency: self.concurrency.as_ref().map(Values::first),
            utilization: self.utilization.as_ref().map(Values::first),
            rate,
            service_time: self.service_time.as_ref().map(Values::first),
            // The files may state the current counts, which a list varies.
            servers: self.servers.as_ref().and_then(Values::single),
            balancers: self.balancers.as_ref().and_then(Values::single),
            bad_lines_max: (self.bad_lines_max).unwrap_or(TraceConfig::default().bad_lines_max),
            backend: self.backend.clone(),
        })
    }

    /// Returns the options of `lbsim new` that describe a fleet, each with its key and first value.
    fn wizard_options(&self) -> [(&'static str, &'static str, Option<String>); 5] {
        let limits = [
            self.concurrency.as_ref().map(Values::first_text),
            self.utilization.as_ref().map(Values::first_text),
        ];
        [
            (
                "--balancers",
                "nodes.count",
                self.balancers.as_ref().map(Values::first_text),
            ),
            (
                "--servers",
                "servers.0.count",
                self.servers.as_ref().map(Values::first_text),
            ),
            (
                "--rate",
                "workload.arrivals",
                self.rate.as_ref().map(Values::first_text),
            ),
            (
                "--service-time",
                "servers.0.service_time",
                self.service_time.as_ref().map(Values::first_text),
            ),
            (
                "--concurrency",
                "servers.0.concurrency",
                limits
                    .into_iter()
                    .flatten()
                    .reduce(|a, b| format!("{a},{b}")),
            ),
        ]
    }

    /// Answers the questions of `lbsim new` with the options, and with assumed values for the rest.
    pub fn wizard_inputs(&self) -> Result<lbsim_wizard::Inputs, UserError> {
        if let Some(flag) = self
            .given_for_import()
            .find(|flag| *flag != "--utilization")
        {
            return Err(
                format!("{flag} applies to configurations and logs, and no file is given").into(),
            );
        }
        Ok(lbsim_wizard::questions().map(|question| {
            let given = self
                .wizard_options()
                .into_iter()
                .find(|(option, ..)| *option == question.option);
            given
                .and_then(|(.., value)| value)
                .unwrap_or_else(|| assumed_value(&question.option))
        }))
    }

    /// Lists the values that [`Self::wizard_inputs`] assumes and that none of `set_keys` replaces.
    pub fn describe_assumed(&self, set_keys: &[&String]) -> String {
        let is_set = |key| {
            set_keys
                .iter()
                .any(|set| path_covers(set, key) || path_covers(key, set))
        };
        let missing = self
            .wizard_options()
            .into_iter()
            .filter(|(_, key, value)| value.is_none() && !is_set(*key));
        missing
            .map(|(option, ..)| format!("`{option} {}`", assumed_value(option)))
            .collect::<Vec<_>>()
            .join(" ")
    }

    /// If the option in `field` has several values, returns the text of each, and `base` with it.
    fn split<T: Clone>(
        &self,
        base: &Self,
        field: fn(&mut Self) -> &mut Option<Values<T>>,
    ) -> Vec<(String, Self)> {
        let with_value = |value: (String, T)| {
            let (text, mut flags) = (value.0.clone(), base.clone());
            *field(&mut flags) = Some(Values(vec![value]));
            (text, flags)
        };
        match field(&mut self.clone()).take() {
            Some(Values(values)) if values.len() > 1 => {
                values.into_iter().map(with_value).collect()
            }
            _ => Vec::new(),
        }
    }

    /// For each option that sets scenario keys and has several values, returns each value alone.
    fn lists(&self) -> impl Iterator<Item = Vec<(String, Self)>> {
        let none = &Self::default();
        let all = [
            self.split(none, |it| &mut it.rate),
            self.split(none, |it| &mut it.service_time),
            self.split(none, |it| &mut it.servers),
            self.split(none, |it| &mut it.concurrency),
            self.split(none, |it| &mut it.balancers),
            self.split(none, |it| &mut it.seed),
        ];
        all.into_iter().filter(|values| !values.is_empty())
    }

    /// If `--utilization` has several values, returns the text of each, and all options with it.
    pub fn for_each_utilization(&self) -> Vec<(String, Self)> {
        self.split(self, |it| &mut it.utilization)
    }

    /// Returns an axis for each option that sets keys of `scenario` and has several values.
    pub fn axes(&self, scenario: &Table) -> Result<Vec<OptionAxis>, UserError> {
        let mut axes = Vec::new();
        for list in self.lists() {
            let mut values = Vec::new();
            for (label, flags) in &list {
                let overrides = flags
                    .overrides_for(scenario)?
                    .into_iter()
                    .map(|it| (it.key, it.value.to_string()));
                values.push(OptionValue {
                    label: label.clone(),
                    overrides: overrides.collect(),
                });
            }
            let first = list[0].1.overrides_for(scenario)?.into_iter().next();
            axes.extend(first.map(|it| OptionAxis {
                option: it.flag.to_owned(),
                key: it.key,
                values,
            }));
        }
        Ok(axes)
    }

    /// Returns the names of the options that were given.
    pub fn given(&self) -> impl Iterator<Item = &'static str> {
        let flags = [
            ("--rate", self.rate.is_some()),
            ("--service-time", self.service_time.is_some()),
            ("--servers", self.servers.is_some()),
            ("--concurrency", self.concurrency.is_some()),
            ("--balancers", self.balancers.is_some()),
            ("--policy", !self.policy_lists.is_empty()),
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

    /// Fails if an option has several values, for a command that handles one fleet.
    pub fn reject_lists(&self) -> Result<(), UserError> {
        let mut values = self
            .lists()
            .flatten()
            .chain(self.split(&Self::default(), |it| &mut it.utilization));
        match values.find_map(|(_, flags)| flags.given().next()) {
            Some(flag) => Err(UserError::new(format!("{flag} has several values"))
                .with_help("give one, or compare them with `lbsim sweep`")),
            None => Ok(()),
        }
    }

    /// Warns if `--policy` replaces the proxy of the `imported` configuration with another system.
    pub fn warn_about_other_systems(&self, imported: &Table) {
        let Some((system, _)) = configured_proxy(imported) else {
            return;
        };
        let names = self.policies().into_iter().map(|policy| policy.name);
        for name in names.filter(|it| !is_of(system, it)) {
            print_status(format_args!(
                "warning: `{name}` does not get the timeouts, retries and checks of your {} files",
                system.title
            ));
        }
    }

    /// Returns the value of `policy`, if `--policy` was given. Another algorithm of the same proxy
    /// keeps the proxy's settings, so that only the algorithm differs.
    fn policy_value(&self, scenario: &Table) -> Option<settings::Value> {
        let names: Vec<String> = self.policies().into_iter().map(|it| it.name).collect();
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
        for (key, value) in self.policies().iter().flat_map(NamedPolicy::overrides) {
            overrides.push(FlagOverride::new("--policy", key, value));
        }
        for (metric, limit) in self
            .slo
            .iter()
            .flat_map(|slo| slo.limits(scenario.contains_key("slo")))
        {
            overrides.push(FlagOverride::new(
                "--slo",
                format!("slo.{metric}"),
                format!("<= {limit}"),
            ));
        }
        overrides.extend(
            self.seed
                .as_ref()
                .and_then(Values::single)
                .map(|seed| FlagOverride::new("--seed", "seed", seed)),
        );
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
        if let Some(rate) = self.rate.as_ref().and_then(Values::single) {
            let rate = format_rate(rate);
            overrides.push(FlagOverride::new("--rate", rate_key(scenario)?, rate));
        }
        if let Some(time) = self.service_time.as_ref().and_then(Values::single) {
            check_has_one_service_time(scenario)?;
            let time = time.to_value();
            overrides.extend(for_all_groups(
                "--service-time",
                "service_time",
                &time,
                groups,
            )?);
        }
        if let Some(count) = self.servers.as_ref().and_then(Values::single) {
            let key = "servers.0.count";
            match groups {
                [group] if !group.get("count").is_some_and(Value::is_table) => {}
                [_] => return Err(ambiguous("--servers", "servers in several zones", key)),
                _ => return Err(ambiguous("--servers", "several groups of servers", key)),
            }
            overrides.push(FlagOverride::new("--servers", key, count));
        }
        if let Some(workers) = self.concurrency.as_ref().and_then(Values::single) {
            let workers = workers.into();
            overrides.extend(for_all_groups(
                "--concurrency",
                "concurrency",
                &workers,
                groups,
            )?);
        }
        if let Some(count) = self.balancers.as_ref().and_then(Values::single) {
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
                .with_help("to scale any traffic, use `lbsim sweep --traffic 2x`")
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
pub struct Slo(Vec<(String, String)>);

impl Slo {
    /// Returns the limits to add to a scenario.
    fn limits(&self, has_slo: bool) -> Vec<(String, String)> {
        let (mut limits, errors) = (self.0.clone(), MetricId::ErrorRate.name());
        // Any limit replaces the default SLO, and with a latency alone, an outage would pass.
        if !has_slo && limits.iter().all(|(metric, _)| metric != errors) {
            limits.insert(0, (errors.to_owned(), DEFAULT_MAX_ERROR_RATE.to_string()));
        }
        limits
    }

    /// Adds the limits to the SLO of a scenario that was already simulated.
    pub fn extend(&self, slo: &mut Vec<Expectation>) {
        for (metric, limit) in self.limits(!slo.is_empty()) {
            let (number, divisor) = limit
                .strip_suffix('%')
                .map_or((&*limit, 1.0), |percent| (percent, 100.0));
            let bound = number.parse::<f64>().expect("the limit was checked") / divisor;
            slo.retain(|other| other.metric != metric);
            slo.push(Expectation {
                policy: None,
                metric,
                comparison: "<=",
                bound,
            });
        }
    }
}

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

/// Returns the value for an option of `lbsim new` that a fleet without a file lacks.
fn assumed_value(option: &str) -> String {
    if option == "--rate" {
        return ASSUMED_RATE.to_owned();
    }
    let mut questions = lbsim_wizard::questions().into_iter();
    questions
        .find(|question| question.option == option)
        .expect("an option of `lbsim new`")
        .example
}

/// Parses the values of `--rate`. A number without a unit is per second.
fn parse_rates(text: &str) -> Result<Values<RawRate>, String> {
    // lbsim itself prints rates such as 4,200 req/s.
    if let Some((thousands, rest)) = text.split_once(',')
        && thousands.parse::<u16>().is_ok_and(|number| number < 1_000)
        && rest.find('/') == Some(3)
    {
        return Err(THOUSANDS_HELP.to_owned());
    }
    let parse = |text: &str| {
        parse_rate(text)
            .or_else(|_| parse_rate(&format!("{text}/s")))
            .map_err(|_| "expected a rate such as 1200/s or 50000/min")
    };
    let rates = list_of(parse)(text)?;
    let is_percent = |rate: &RawRate| matches!(rate, RawRate::Percent(_));
    if rates.iter().any(is_percent) && !rates.iter().all(is_percent) {
        return Err("write % after each value or after none".to_owned());
    }
    Ok(Values(
        rates
            .iter()
            .map(|rate| (format_rate(*rate), *rate))
            .collect(),
    ))
}

fn format_rate(rate: RawRate) -> String {
    match rate {
        RawRate::PerSecond(rate) => format!("{rate}/s"),
        RawRate::Percent(percent) => format!("{percent}%"),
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
