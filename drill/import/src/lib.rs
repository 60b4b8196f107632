//! Builds lbsim scenarios from access logs, metrics and load balancer configurations.
//!
//! Start with [`Inputs`]. All inputs are passed as readers.
//!
//! A *slot* is one unit of a server's concurrency: a server with 8 slots processes 8 requests at
//! the same time and queues the rest.

mod diagnostic;
mod external_sort;
mod from_logs;
#[cfg(test)]
mod fuzz;
mod inputs;
mod load_fit;
mod logs;
mod methods;
mod metrics;
pub mod proxy;
mod queries;
mod scenario_file;
mod server_count;
mod server_fit;
mod server_model;
mod service_time;
pub mod settings;
mod source;
pub mod syntax;
mod templates;
mod time_range;

pub use diagnostic::{Diagnostic, DiagnosticKind, Mechanism, Translation};
pub use from_logs::Requests;
pub use inputs::{BackendVersions, ConfigComparison, Import, ImportOptions, Input, Inputs};
pub use lbsim_trace::log::NamedField;
pub use load_fit::{Rate, StatedServiceTime};
pub use queries::queries;
pub use server_model::{ServerModel, StatedLimits};
pub use sim_core::util::error::Location;
pub use source::{SourceFile, Splice};
pub use templates::check_is_rendered;

use serde::Serialize;
use sim_core::UserError;
use sim_core::settings::units::{RawRate, parse_rate};
use sim_core::util::format::pluralize;
use toml::{Table, Value};

use crate::settings::{get, merge_into, remove, set};

/// Returns `workers`, or fails if a scenario does not allow that concurrency.
pub fn check_concurrency(workers: u32) -> Result<u32, UserError> {
    match workers {
        1..=65_535 => Ok(workers),
        _ => Err("expected a whole number from 1 to 65535".into()),
    }
}

/// Parses the value of `--utilization`, such as `45%`, into a fraction.
///
/// # Errors
///
/// Fails unless `text` is a percentage above 0 and up to 100.
pub fn parse_utilization(text: &str) -> Result<f64, UserError> {
    match parse_rate(text) {
        Ok(RawRate::Percent(percent)) => utilization_from_percent(percent),
        _ if text.trim().parse::<f64>().is_ok() => Err("the % is missing, as in 45%".into()),
        _ => Err(EXPECTED_UTILIZATION.into()),
    }
}

/// Converts a utilization to a fraction. Fails unless `percent` is above 0 and up to 100.
pub fn utilization_from_percent(percent: f64) -> Result<f64, UserError> {
    if percent > 0.0 && percent <= 100.0 {
        Ok(percent / 100.0)
    } else {
        Err(EXPECTED_UTILIZATION.into())
    }
}

const EXPECTED_UTILIZATION: &str = "expected a percentage up to 100%";
/// The hint for an assumed concurrency if the utilization would determine it.
const UTILIZATION_HINT: &str = "pass the CPU utilization (--utilization 45%), the workers per \
    server (--concurrency 12), or both";
/// The hint for an assumed number of cores.
pub const CORES_HINT: &str = "the capacity is the same with more cores, but requests queue less; to \
    change the number, multiply `cpu_time` by the same factor";
/// The hint for an assumed concurrency if the logs have no response times.
const CONCURRENCY_HINT: &str = "pass the workers or threads per server, such as --concurrency 12";
/// The hint for an assumed load-balancing policy.
const POLICY_HINT: &str = "also pass the configuration file of the load balancer";
/// The scenario key for a server's concurrency. `N` stands for every server group.
const CAPACITY_KEY: &str = "servers.N.concurrency";
/// The scenario key for a server's cores.
const CORES_KEY: &str = "servers.N.cores";
/// The scenario key for the number of servers.
const COUNT_KEY: &str = "servers.N.count";
/// The scenario key for the request rate.
const RATE_KEY: &str = "workload.arrivals.poisson.rate";
/// The scenario key for the mean service time if no file provides a distribution.
const SERVICE_KEY: &str = "servers.N.service_time.exponential.mean";
/// The scenario key for the mean service time in a scenario that was derived from logs.
const LOGNORMAL_SERVICE_KEY: &str = "servers.N.service_time.lognormal.mean";
/// The scenario key for the fraction of idempotent requests.
const IDEMPOTENT_KEY: &str = "workload.idempotent";
/// The scenario key for the load-balancing policy.
const POLICY_KEY: &str = "policy";
/// The utilization that is assumed if neither the user nor a file provides one.
const DEFAULT_UTILIZATION: f64 = 0.6;
/// The scenario key for the number of load balancers.
const NODES_KEY: &str = "nodes.count";
/// The number of connections that each client of a Kubernetes Service keeps open.
const CONNECTIONS_KEY: &str = "policy.kubernetes.workload.connections.per_node";
/// The assumed number of HTTP/2 clients for each pod. Each selects a pod at random, and with this
/// many, only one pod in a million gets twice its share.
const HTTP2_CLIENTS_PER_POD: i64 = 32;

/// The hint for a utilization that the traffic cannot explain.
const BACKGROUND_LOAD_HINT: &str = "the traffic is too low to explain the utilization; pass the \
    workers or threads per server instead, such as --concurrency 12";

/// A scenario value that no input file provides.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Assumption {
    /// The scenario key. `servers.N` stands for every server group.
    pub key: &'static str,
    /// How the user can supply the real value.
    pub hint: String,
}

/// What an assumed value stands for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Quantity {
    /// The total request rate.
    Rate,
    /// The mean time that a server needs per request.
    ServiceTime,
    /// The number of requests that a server processes concurrently.
    Concurrency,
    /// The number of CPU cores of a server.
    Cores,
    /// The number of servers.
    Servers,
    /// The number of load balancers.
    LoadBalancers,
    /// The load-balancing policy.
    Policy,
    /// The fraction of requests that are safe to repeat.
    Idempotent,
}

/// One assumed value of the finished scenario.
#[derive(Clone, Debug, Serialize)]
pub struct AssumedValue {
    /// What the value stands for.
    pub quantity: Quantity,
    /// The scenario key, as `--set` accepts it.
    pub key: String,
    /// The assumed value.
    pub value: Value,
    /// How the user can supply the real value.
    pub hint: String,
}

impl Assumption {
    fn quantity(&self) -> Quantity {
        match self.key {
            RATE_KEY => Quantity::Rate,
            SERVICE_KEY | LOGNORMAL_SERVICE_KEY => Quantity::ServiceTime,
            CAPACITY_KEY => Quantity::Concurrency,
            CORES_KEY => Quantity::Cores,
            COUNT_KEY => Quantity::Servers,
            NODES_KEY => Quantity::LoadBalancers,
            POLICY_KEY => Quantity::Policy,
            IDEMPOTENT_KEY => Quantity::Idempotent,
            other => unreachable!("an import never assumes {other}"),
        }
    }

    fn new(key: &'static str, hint: impl Into<String>) -> Self {
        let hint = hint.into();
        Self { key, hint }
    }
}

/// The result of an import: a scenario, and what the user should know about it.
#[derive(Clone, Debug, Default)]
pub struct ImportedScenario {
    /// The scenario as a TOML table, with assumed values but without the `[[drill.assumptions]]` list.
    pub settings: Table,
    /// What was read from the files, one sentence each.
    pub notes: Vec<Diagnostic>,
    /// What lbsim does not model or what looks wrong.
    pub warnings: Vec<Diagnostic>,
    /// The values that had to be assumed.
    pub assumptions: Vec<Assumption>,
    fitted: Option<load_fit::FittedServer>,
}

/// Returns the number of servers in all groups of a scenario.
fn server_count(settings: &Table) -> i64 {
    let groups = settings
        .get("servers")
        .and_then(Value::as_array)
        .into_iter()
        .flatten();
    groups.filter_map(Value::as_table).map(group_size).sum()
}

/// Returns the groups of a scenario that receive requests. Backup servers receive none.
fn groups_in_use(settings: &Table) -> impl Iterator<Item = &Table> {
    let groups = settings.get("servers").and_then(Value::as_array);
    let groups = groups.into_iter().flatten().filter_map(Value::as_table);
    groups.filter(|group| !group.contains_key("priority"))
}

/// Returns the number of servers that receive requests, and at least 1.
fn servers_in_use(settings: &Table) -> usize {
    let count: i64 = groups_in_use(settings).map(group_size).sum();
    count.max(1) as usize
}

/// Returns the number of servers in a group. Its `count` is a number, or a table of numbers by
/// zone.
fn group_size(group: &Table) -> i64 {
    match group.get("count") {
        Some(Value::Table(zones)) => zones.values().filter_map(Value::as_integer).sum(),
        count => count.and_then(Value::as_integer).unwrap_or(1),
    }
}

const fn is_name_char(c: char) -> bool {
    c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.')
}

/// Converts `text` into a valid name for a scenario or a file.
pub fn sanitize_name(text: &str) -> String {
    let name = text
        .chars()
        .take(100)
        .map(|c| if is_name_char(c) { c } else { '-' });
    let name: String = name.skip_while(|c| *c == '.').collect();
    if name.is_empty() {
        "fleet".to_owned()
    } else {
        name
    }
}

fn server_groups(settings: &mut Table) -> impl Iterator<Item = &mut Table> {
    let groups = settings.get_mut("servers").and_then(Value::as_array_mut);
    groups.into_iter().flatten().filter_map(Value::as_table_mut)
}

impl ImportedScenario {
    /// Iterates over the warnings that the real system differs from the simulated one. Show all of
    /// them before any result.
    pub fn differences(&self) -> impl Iterator<Item = &Diagnostic> {
        self.warnings.iter().filter(|it| it.is_difference())
    }

    /// Removes the warning about the backends that were skipped, for a caller that examines them.
    pub fn remove_skipped_backends(&mut self) {
        self.warnings.retain(|it| !it.is_about(proxy::BACKEND_KEY));
    }

    fn is_assumed(&self, key: &str) -> bool {
        self.assumptions
            .iter()
            .any(|assumption| assumption.key == key)
    }

    fn remove_assumption(&mut self, key: &str) {
        self.assumptions.retain(|assumption| assumption.key != key);
    }

    /// Sets the dotted `key` to a value that the user has stated, so that it is no longer assumed.
    pub fn set(&mut self, key: &str, value: Value) {
        set(&mut self.settings, key, value);
        self.remove_assumption(key);
    }

    /// Assumes enough HTTP/2 clients for the pods behind a Service, unless their number is known. A
    /// Service keeps no state per client, so one load balancer holds the connections of all.
    fn assume_http2_clients(&mut self) {
        if self.is_assumed(NODES_KEY) && get(&self.settings, CONNECTIONS_KEY).is_some() {
            let clients = HTTP2_CLIENTS_PER_POD * server_count(&self.settings);
            let clients = clients.min(u16::MAX.into());
            set(&mut self.settings, CONNECTIONS_KEY, clients);
            let message = format!(
                "assumed {clients} HTTP/2 clients; with few clients, some pods get no requests"
            );
            let warning = Diagnostic::new(DiagnosticKind::Approximated, message);
            self.warnings.push(warning.about([NODES_KEY]));
        }
    }

    /// Sets the number of servers if it is only assumed, and if they are one group.
    fn replace_assumed_server_count(&mut self, count: u32) {
        let is_assumed = self.is_assumed(COUNT_KEY);
        let mut groups: Vec<&mut Table> = server_groups(&mut self.settings).collect();
        if is_assumed && let [group] = &mut groups[..] {
            group.insert("count".to_owned(), i64::from(count).into());
        }
    }

    /// Marks the number of servers as known. Fails if the files give another one than `count`.
    fn confirm_server_count(&mut self, count: u32) -> Result<(), UserError> {
        let imported = server_count(&self.settings);
        if imported != i64::from(count) {
            let servers = pluralize(imported.unsigned_abs(), "server");
            let message = format!("--servers {count} conflicts with the {servers} in the files");
            let help = "omit --servers; to try another number, use `lbsim sweep FILE --set \
                        servers.0.count=20,30`";
            return Err(UserError::new(message).with_help(help));
        }
        self.remove_assumption(COUNT_KEY);
        Ok(())
    }

    /// Records the number of cores as an assumption, unless `stated` has it or `model` has no CPU.
    /// Adds a note if the model has fewer cores than the CPU limit.
    fn explain_cores(&mut self, model: ServerModel, stated: StatedLimits) {
        match (model.cpu, stated.cores) {
            (Some(_), None) => self
                .assumptions
                .push(Assumption::new(CORES_KEY, CORES_HINT)),
            (Some(cpu), Some(limit)) if cpu.cores < limit => {
                self.notes.push(Diagnostic::note(format!(
                    "Simulating {} of the {limit} cores of the CPU limit, with the same \
                     utilization, because the requests cannot keep more busy",
                    cpu.cores
                )));
            }
            _ => {}
        }
    }

    /// Sets the concurrency of all servers and marks it as known.
    fn set_slots(&mut self, slots: u32) {
        for group in server_groups(&mut self.settings) {
            group.insert("concurrency".to_owned(), i64::from(slots).into());
        }
        self.remove_assumption(CAPACITY_KEY);
    }

    /// Merges in the scenario that was derived from logs or metrics.
    ///
    /// The measurements provide the arrivals and the service times. The configuration, which is
    /// `self`, keeps its name, its policy and its server groups.
    pub fn merge_measured(&mut self, mut measured: Self) {
        self.notes.append(&mut measured.notes);
        if self.settings.is_empty() {
            self.warnings.append(&mut measured.warnings);
            (self.settings, self.assumptions) = (measured.settings, measured.assumptions);
            return;
        }
        let [configured, named] = [&self.settings, &measured.settings].map(server_count);
        if !measured.is_assumed(COUNT_KEY) && configured != named {
            if self.is_assumed(COUNT_KEY) {
                for group in server_groups(&mut self.settings) {
                    group.insert("count".to_owned(), named.into());
                }
                self.remove_assumption(COUNT_KEY);
            } else {
                let warning = Diagnostic::new(
                    DiagnosticKind::Suspicious,
                    format!(
                        "the configuration has {}, but the logs name {named}",
                        pluralize(configured.unsigned_abs(), "server")
                    ),
                );
                self.warnings
                    .push(warning.with_help("check that the files describe the same backend"));
            }
        }
        let mut measured_group = server_groups(&mut measured.settings)
            .next()
            .cloned()
            .unwrap_or_default();
        for key in ["count", "backlog"] {
            measured_group.remove(key);
        }
        // A server model replaces an earlier one as a whole.
        if measured_group.contains_key("concurrency") {
            for group in server_groups(&mut self.settings) {
                group.retain(|key, _| !server_model::MODEL_KEYS.contains(&key) && key != "speed");
            }
            self.remove_assumption(CORES_KEY);
        }
        let mut measured_keys: Vec<String> = measured_group
            .keys()
            .map(|key| format!("servers.N.{key}"))
            .collect();
        // A trace replaces the arrivals and also the request keys.
        for (key, replaced) in [("arrivals", "arrivals"), ("arrivals.trace", "keys")] {
            if get(&measured.settings, &format!("workload.{key}")).is_some() {
                remove(&mut self.settings, &format!("workload.{replaced}"));
                measured_keys.push(format!("workload.{replaced}"));
            }
        }
        // Warnings and assumptions about a value are obsolete once it is measured.
        self.warnings
            .retain(|warning| !measured_keys.iter().any(|key| warning.is_about(key)));
        self.assumptions.retain(|assumption| {
            !measured_keys
                .iter()
                .any(|key| assumption.key.starts_with(key))
        });
        // The configuration provides the policy and the server count.
        measured.remove_assumption(POLICY_KEY);
        measured.remove_assumption(COUNT_KEY);
        self.warnings.append(&mut measured.warnings);
        self.assumptions.append(&mut measured.assumptions);
        for group in server_groups(&mut self.settings) {
            group.extend(measured_group.clone());
        }
        let nodes = self.settings.remove("nodes");
        let logged = get(&measured.settings, "nodes.count").and_then(Value::as_integer);
        if nodes.is_none() && logged > Some(1) {
            self.remove_assumption(NODES_KEY);
        }
        measured
            .settings
            .retain(|key, _| !matches!(key, "name" | "policy" | "servers"));
        merge_into(&mut self.settings, measured.settings);
        self.settings
            .extend(nodes.map(|nodes| ("nodes".to_owned(), nodes)));
    }

    /// Returns the settings, with the number of load balancers spelled out if it is assumed.
    fn explicit_settings(&self) -> Table {
        let mut settings = self.settings.clone();
        if self.is_assumed(NODES_KEY) && get(&settings, NODES_KEY).is_none() {
            set(&mut settings, NODES_KEY, 1);
        }
        settings
    }

    /// Returns the assumed values: one per assumption and server group.
    pub fn assumed_values(&self) -> Vec<AssumedValue> {
        let settings = &self.explicit_settings();
        let values = self.assumptions.iter().flat_map(|assumption| {
            let key = self.full_key(assumption.key);
            let groups = key
                .split_once(".N.")
                .and_then(|(groups, _)| get(settings, groups));
            let groups = groups.and_then(Value::as_array).map_or(1, Vec::len);
            (0..groups).filter_map(move |number| {
                let key = key.replace(".N.", &format!(".{number}."));
                Some(AssumedValue {
                    quantity: assumption.quantity(),
                    value: get(settings, &key)?.clone(),
                    hint: assumption.hint.clone(),
                    key,
                })
            })
        });
        values.collect()
    }

    /// Formats the scenario as a TOML file. The notes and warnings are comments at the top, and the
    /// `[[drill.assumptions]]` come last.
    pub fn to_toml(&self) -> String {
        let mut settings = self.explicit_settings();
        let row = |AssumedValue {
                       key, value, hint, ..
                   }| {
            let row = [("key", key.into()), ("value", value), ("hint", hint.into())];
            Table::from_iter(row.map(|(key, value)| (key.to_owned(), value)))
        };
        let rows: Vec<Table> = self.assumed_values().into_iter().map(row).collect();
        if !rows.is_empty() {
            set(&mut settings, "drill.assumptions", rows);
        }
        let notes = self.notes.iter().map(|note| format!("# {note}\n"));
        let warnings = self
            .warnings
            .iter()
            .map(|warning| format!("# warning: {warning}\n"));
        let comments: String = notes.chain(warnings).collect();
        let settings = scenario_file::format(&settings);
        format!("{comments}\n{settings}")
    }
}

#[cfg(test)]
mod tests;
