//! The `[dependency.NAME]` tables: dependencies that servers call in a multi-tier system.
//!
//! Each dependency is a [`Scenario`] of its own, built from its table and the keys that apply to
//! the whole file. The fleets form a directed acyclic graph that starts at the front tier.
//!
//! Reading takes two passes. [`discover`] estimates the cost of calling each dependency, which the
//! front tier needs for its capacity. [`read`] then derives each dependency's load from its callers.

use std::collections::BTreeMap;

use super::call_order;
use crate::config::balancer::proxy_profiles::{self, is_in_tables};
use crate::config::faults::{Fault, FaultKind};
use crate::config::scenario::{STUDY_KEYS, Scenario, check_name};
use crate::config::traffic::load::lookahead_ns;
use crate::config::traffic::requests::ALL_PPM;
use crate::config::{CustomPolicy, PolicyConfig};
use crate::messages::load_signal::SignalTrigger;
use crate::settings::error::ConfigError;
use crate::settings::overrides::expand_shorthand;
use crate::settings::prelude::*;
use crate::settings::toml_tree::{self, quoted};
use crate::util::rng::mix;
use crate::util::time::Nanos;

/// Top-level keys that every dependency inherits.
const INHERITED_KEYS: [&str; 7] = [
    "duration", "warmup", "drain", "seed", "engine", "trust", "view",
];
/// Defaults for a group that sets `calls` but no capacity or service time, and so acts as a proxy.
const PROXY_DEFAULTS: &str = "concurrency = 10000\nservice_time.constant.mean = '100us'";
/// Defaults for each entry of `calls` in a group that acts as a proxy.
const PROXY_CALL_DEFAULTS: &str = "passes_errors = true";

/// The name of the front tier, which receives the clients' requests.
pub const FRONT: &str = "front";

/// A fleet that the servers of other fleets call.
#[derive(Clone, Debug, PartialEq, serde::Serialize)]
pub struct Dependency {
    /// The `NAME` in `[dependency.NAME]`.
    pub name: String,
    /// The dependency's settings. Its arrival rate is the expected rate of calls.
    pub scenario: Scenario,
    /// The calling services in ascending order: 0 for the front tier, or `n` for
    /// [`Scenario::dependencies`]`[n - 1]`. There is at least one, and all precede this dependency.
    pub callers: Vec<usize>,
}

impl Dependency {
    /// Returns the dependency's table, without the derived arrival rate and the keys that it
    /// inherits from `front`.
    pub(crate) fn to_value(&self, front: &Scenario) -> Value {
        let mut table = self.scenario.to_value();
        table.retain(|key| match key {
            "network" => self.scenario.network != front.network,
            key => !INHERITED_KEYS.contains(&key),
        });
        if let Some(workload) = table.entry_mut("workload") {
            workload.node.retain(|key| key != "arrivals");
        }
        table
    }
}

/// A dependency that has been discovered but not yet read into a [`Dependency`].
pub(crate) struct DependencyTable {
    name: String,
    name_location: toml_tree::Location,
    /// Its table merged with the defaults and the inherited keys.
    tree: TomlNode,
    /// Numbered as in [`Dependency::callers`].
    callers: Vec<usize>,
    has_zones: bool,
    /// Whether its table has a `network` key.
    sets_network: bool,
}

impl DependencyTable {
    fn new(
        root: &TomlNode,
        Entry {
            key,
            key_location,
            node,
        }: &Entry,
        callers: Vec<usize>,
    ) -> Self {
        // Default to round robin, because callers usually know nothing of a dependency's load.
        // The rate is a placeholder that `complete` replaces.
        let text = "policy = 'round_robin'\nworkload.arrivals.poisson.rate = '1/s'";
        let mut tree = TomlNode::built_in(text);
        tree.merge_keys(root, &|key| INHERITED_KEYS.contains(&key));
        tree.merge_keys(root, &|key| key == "network");
        if let Some((inherited, network)) = tree.entry_mut("network").zip(node.get("network")) {
            remove_replaced_delays(&mut inherited.node, network);
        }
        tree.merge(node);
        Self {
            name: key.clone(),
            name_location: key_location.clone(),
            tree,
            callers,
            has_zones: false,
            sets_network: node.has("network"),
        }
    }

    fn path(&self) -> String {
        join("dependency", &toml_tree::format_key(&self.name))
    }

    /// Adds the settings that are derived from other fleets: the warm-up, the engine's time steps,
    /// the arrival rate, and the defaults of the idempotent requests and the load balancers.
    fn complete(&mut self, front: &Scenario) {
        let callers = || self.callers.iter().map(|&caller| front.service(caller));
        let rate = format!("{:?}/s", front.calls_per_s(&self.name, &self.callers));
        let warmup = format!("{}ns", front.warmup_ns);
        self.tree.merge(&Value::nested("warmup", warmup));
        self.tree
            .merge(&Value::nested("engine", to_value(&front.engine)));
        self.tree
            .merge(&Value::nested("workload.arrivals.poisson.rate", rate));
        if !self.tree.has("workload.idempotent") {
            // With several callers, the lowest share assumes the fewest safe retries.
            let ppm = callers().map(|caller| caller.workload.idempotent_ppm).min();
            let share = f64::from(ppm.unwrap_or(ALL_PPM)) / f64::from(ALL_PPM);
            self.tree
                .merge(&Value::nested("workload.idempotent", share));
        }
        if !self.tree.has("nodes.count") {
            // By default each calling server has its own load balancer, in the same zone.
            let servers: u64 = callers()
                .map(|caller| u64::from(caller.server_count()))
                .sum();
            let mut zones = Vec::new();
            if self.has_zones {
                zones.extend(callers().flat_map(Scenario::server_zones));
            }
            if (zones.len() as u64) < servers {
                zones.clear();
            }
            let mut by_zone: BTreeMap<&str, u32> = BTreeMap::new();
            for zone in zones {
                *by_zone.entry(zone).or_default() += 1;
            }
            let count = if by_zone.is_empty() {
                servers.into()
            } else {
                Value::table(by_zone)
            };
            self.tree.merge(&Value::nested("nodes.count", count));
        }
    }
}

/// Removes the keys from the `inherited` network table that a dependency's `network` replaces.
///
/// `node_server` is the default of the other delays inside a zone, so it replaces them too.
fn remove_replaced_delays(inherited: &mut TomlNode, network: &TomlNode) {
    if let Value::Table(entries) = &mut inherited.value {
        entries.retain(|Entry { key, .. }| {
            let has_new_default =
                ["server_node", "node_node"].contains(&&**key) && network.has("node_server");
            !network.has(key) && !has_new_default
        });
    }
}

/// Returns the elements of the list at `key` in `tree`.
fn elements<'t>(tree: &'t mut TomlNode, key: &str) -> &'t mut [TomlNode] {
    match tree.entry_mut(key).map(|entry| &mut entry.node.value) {
        Some(Value::List(elements)) => elements,
        _ => &mut [],
    }
}

/// Expands the `calls` shorthand in each group, and gives proxy groups their defaults.
fn complete_groups(tree: &mut TomlNode) {
    elements(tree, "servers")
        .iter_mut()
        .for_each(complete_group);
    let faults = elements(tree, "faults").iter_mut();
    for added in faults.filter_map(|fault| fault.entry_mut("add")) {
        if !added.node.has("group") {
            complete_group(&mut added.node);
        }
    }
}

fn complete_group(group: &mut TomlNode) {
    let with_defaults = |node: &mut TomlNode, defaults: &str| {
        let mut completed = TomlNode::built_in(defaults);
        completed.merge(node);
        node.value = completed.value;
    };
    let is_proxy = !["concurrency", "service_time"]
        .iter()
        .any(|key| group.has(key));
    let Some(calls) = group.entry_mut("calls") else {
        return;
    };
    expand_shorthand(calls);
    if is_proxy {
        match &mut calls.node.value {
            Value::List(entries) if entries.is_empty() => return,
            Value::List(entries) => {
                for entry in entries {
                    with_defaults(entry, PROXY_CALL_DEFAULTS);
                }
            }
            _ => with_defaults(&mut calls.node, PROXY_CALL_DEFAULTS),
        }
        with_defaults(group, PROXY_DEFAULTS);
    }
}

/// Removes `keys` from the table at `path` and records an error for each one that was set.
fn remove_forbidden_keys(
    reader: &mut SettingsReader<'_>,
    path: &str,
    table: &mut TomlNode,
    keys: &[&str],
    Rejection { problem, fix }: &Rejection,
) {
    let Value::Table(entries) = &mut table.value else {
        return;
    };
    entries.retain(
        |Entry {
             key, key_location, ..
         }| {
            let is_forbidden = keys.contains(&&**key);
            if is_forbidden {
                let error = reader.reject_at(&join(path, key), Some(key_location), problem);
                error.fix = Some(fix.clone());
            }
            !is_forbidden
        },
    );
}

/// Returns the entries of the `[dependency]` table without the keys that a dependency may not set.
/// Returns `None` if a value is not a table.
fn tables(root: &TomlNode, reader: &mut SettingsReader<'_>) -> Option<Vec<Entry>> {
    let Some(node) = root.get("dependency") else {
        return Some(Vec::new());
    };
    let Value::Table(mut entries) = node.value.clone() else {
        reader.reject_type(
            &Item {
                path: "dependency".into(),
                node,
            },
            "a table",
        );
        return None;
    };
    for Entry { key, node, .. } in &mut entries {
        let path = join("dependency", &toml_tree::format_key(key));
        if !matches!(node.value, Value::Table(_)) {
            reader.reject_type(&Item { path, node }, "a table");
            return None;
        }
        if key == FRONT {
            let error = reader.reject_at(
                &path,
                Some(&node.location),
                "this name is reserved for the front tier",
            );
            error.fix = Some("choose another name".to_owned());
        }
        let rejection = Rejection {
            problem: "cannot be set per dependency".into(),
            fix: "move it out of [dependency.NAME] to the top level of the file".into(),
        };
        let keys = [&INHERITED_KEYS[..], &STUDY_KEYS, &["dependency"]].concat();
        remove_forbidden_keys(reader, &path, node, &keys, &rejection);
        if let Some(workload) = node.entry_mut("workload") {
            let rejection = Rejection {
                problem: "cannot be set for a dependency, whose requests come from its callers"
                    .into(),
                fix: "remove this key".into(),
            };
            let path = join(&path, "workload");
            let keys = ["arrivals", "sessions"];
            remove_forbidden_keys(reader, &path, &mut workload.node, &keys, &rejection);
        }
        complete_groups(node);
    }
    Some(entries)
}

/// Why a setting is rejected, and how to fix it.
struct Rejection {
    problem: String,
    fix: String,
}

/// Finds all dependencies in topological order, and stores in `reader` what the front tier must
/// know about them.
pub(crate) fn discover(
    root: &mut TomlNode,
    reader: &mut SettingsReader<'_>,
    custom: &[CustomPolicy],
) -> Vec<DependencyTable> {
    complete_groups(root);
    let Some(entries) = tables(root, reader) else {
        return Vec::new();
    };
    let mut discovered: Vec<DependencyTable> = call_order::order(root, &entries, reader)
        .into_iter()
        .map(|(index, callers)| DependencyTable::new(root, &entries[index], callers))
        .collect();
    let is_unused = |entry: &&Entry| discovered.iter().all(|table| table.name != entry.key);
    // Report an unused dependency only if there is no other error, such as a typo in `calls`.
    if let (Some(unused), true) = (entries.iter().find(is_unused), reader.errors.is_empty()) {
        let path = join("dependency", &toml_tree::format_key(&unused.key));
        let error = reader.reject_at(
            &path,
            Some(&unused.key_location),
            "no server calls this dependency",
        );
        let name = quoted(&unused.key);
        error.fix = Some(format!(
            "add calls = {name} to the [[servers]] group that calls it"
        ));
    }
    // Go back to front, because a fleet's cost includes that of its own dependencies.
    for table in discovered.iter_mut().rev() {
        let mut fork = reader.fork();
        let scenario = Scenario::read(&mut fork, &table.tree, custom);
        table.has_zones = !scenario.zone_names().is_empty();
        let is_explicit = table.tree.has("heartbeat") || table.tree.has("design");
        if !is_explicit && !scenario.relies_on_heartbeats() {
            let mut tree = TomlNode::built_in("heartbeat = 'off'");
            tree.merge(&table.tree);
            table.tree = tree;
        }
        let lookahead_ns = lookahead_ns(&scenario.network, scenario.has_peer_messages());
        let shortest_ns = reader.dependency_lookahead_ns.get_or_insert(lookahead_ns);
        *shortest_ns = lookahead_ns.min(*shortest_ns);
        reader.has_load_dependent_calls |= scenario.servers.iter().any(|group| {
            let cache = group.behavior.cache.as_ref();
            group.behavior.calls_on_miss() && cache.is_some_and(|cache| cache.ttl_ns.is_some())
        });
        // The cost is sampled from these tables, which must be valid for that.
        let sampled = ["servers", "network", "requests"];
        let errors = scenario.errors(&mut fork);
        let affects_cost =
            |key: &str| is_in_tables(key, &sampled) || key.starts_with("workload.keys");
        if !errors.iter().any(|error| affects_cost(&error.key)) {
            let cost = scenario.call_cost(&table.name, &reader.call_costs);
            if cost.latency_ns.is_finite() && !cost.latencies_ns.is_empty() {
                reader.call_costs.insert(table.name.clone(), cost);
            }
        }
    }
    discovered
}

/// Makes all attempts of a request do the same work in each service whose requests differ in the
/// calls that they cause, unless `is_stated` for that service. A retry would otherwise draw its
/// calls again, and could succeed without the dependency that its request needs.
fn repeat_calls_on_retries(front: &mut Scenario, is_stated: &[bool]) {
    let mut calls_differ = vec![false; front.service_count()];
    // Callees have higher numbers, so their edges come first in this order.
    for edge in front.edges().iter().rev() {
        let mut entries = edge.entries.iter().map(|entry| &entry.config);
        calls_differ[edge.caller] |= calls_differ[edge.callee]
            || entries.any(|calls| calls.on_miss || calls.each.fract() > 0.0);
    }
    for service in (0..calls_differ.len()).filter(|it| calls_differ[*it] && !is_stated[*it]) {
        let workload = match service.checked_sub(1) {
            Some(index) => &mut front.dependencies[index].scenario.workload,
            None => &mut front.workload,
        };
        workload.fixed_ppm = ALL_PPM;
    }
}

/// Reads the dependencies into `front` and returns their errors. `reader` must have read the front
/// tier.
pub(crate) fn read(
    tables: Vec<DependencyTable>,
    front: &mut Scenario,
    root: &TomlNode,
    reader: &SettingsReader<'_>,
    custom: &[CustomPolicy],
) -> Vec<ConfigError> {
    let (mut errors, mut tick_errors) = (Vec::new(), Vec::new());
    let trees = std::iter::once(root).chain(tables.iter().map(|table| &table.tree));
    let states_fixed_service: Vec<bool> = trees
        .map(|tree| tree.has("workload.fixed_service"))
        .collect();
    for mut table in tables {
        table.complete(front);
        let mut reader = reader.fork();
        let mut scenario = Scenario::read(&mut reader, &table.tree, custom);
        let mut fleet_errors = proxy_profiles::errors(&mut scenario, &table.tree, &mut reader);
        let mut checker = Checker::default();
        check_name(&table.name, &mut checker);
        for mut error in checker.errors {
            reader.set_location(&mut error, &table.name_location);
            fleet_errors.push(error);
        }
        if fleet_errors.is_empty() && scenario.policies.len() > 1 {
            let problem = "a dependency can have only one policy";
            let fix = "to compare policies, sweep this key or run each one with --set";
            fleet_errors.push(reader.locate(ConfigError::new("policy", problem).fix(fix)));
        }
        let has_reconnecting_clients =
            |fault: &Fault| matches!(fault.kind, FaultKind::Reconnect { clients: 1.., .. });
        let clients = [
            (
                "requests",
                scenario
                    .requests
                    .iter()
                    .position(|kind| kind.closed_loop.is_some()),
            ),
            (
                "faults",
                scenario.faults.iter().position(has_reconnecting_clients),
            ),
        ];
        fleet_errors.extend(clients.into_iter().filter_map(|(key, index)| {
            let error = ConfigError::new(
                format!("{key}.{}", index?),
                "a dependency cannot have closed-loop clients",
            );
            Some(reader.locate(error.fix("move the clients to the front tier")))
        }));
        let is_spike = |fault: &Fault| matches!(fault.kind, FaultKind::Spike { .. });
        if let Some(index) = scenario.faults.iter().position(is_spike) {
            let problem = "a dependency gets its requests from its callers";
            let error = ConfigError::new(format!("faults.{index}"), problem);
            fleet_errors.push(reader.locate(error.fix("move the spike to the front tier")));
        }
        // Errors in inherited or derived keys are already reported for the front tier.
        let is_local = |key: &str| {
            !is_in_tables(key, &INHERITED_KEYS)
                && !key.starts_with("workload.arrivals")
                && (table.sets_network || !is_in_tables(key, &["network"]))
        };
        fleet_errors.retain(|error| is_local(&error.key));
        let path = table.path();
        for error in &mut fleet_errors {
            error.key = join(&path, &error.key);
            let fix = error.fix.take();
            let fix = fix.map(|fix| fix.replace("section [[", &format!("section [[{path}.")));
            error.fix = fix.map(|fix| fix.replace("[workload]", &format!("[{path}.workload]")));
        }
        if fleet_errors.is_empty() {
            tick_errors.extend(check_tick(front, &scenario, &path));
        }
        errors.append(&mut fleet_errors);
        let DependencyTable { name, callers, .. } = table;
        front.dependencies.push(Dependency {
            name,
            scenario,
            callers,
        });
    }
    repeat_calls_on_retries(front, &states_fixed_service);
    errors.extend(tick_errors.into_iter().map(|error| reader.locate(error)));
    // Both kinds of names are prefixes of metrics.
    for (index, kind) in front.requests.iter().enumerate() {
        if front.dependency_index(&kind.name).is_some() {
            let key = format!("requests.{index}.name");
            let error = ConfigError::new(key, "is also the name of a dependency");
            errors.push(reader.locate(error.fix("rename the request class or the dependency")));
        }
    }
    errors
}

/// Returns an error if `engine.tick` suits the network of the front tier, but is too long for that
/// of the dependency at `path`.
fn check_tick(front: &Scenario, dependency: &Scenario, path: &str) -> Option<ConfigError> {
    let [front_ns, dependency_ns] =
        [front, dependency].map(|fleet| lookahead_ns(&fleet.network, fleet.has_peer_messages()));
    let tick_ns = front.engine.tick_ns;
    (dependency_ns < tick_ns && tick_ns <= front_ns).then(|| {
        let problem = format!("must not exceed the smallest one-way network delay of [{path}]");
        ConfigError::new("engine.tick", problem)
            .allowed(format!("at most {}", format_duration(dependency_ns)))
            .fix("remove this key")
    })
}

/// Marks the `dependency` key as known and validates the dependencies. [`read`] and
/// [`Scenario::to_value`] do the actual reading and writing.
pub(crate) fn fleet_key(dependencies: &mut Vec<Dependency>, keys: &mut KeyVisitor<'_, '_, '_>) {
    match keys {
        KeyVisitor::Read(reader, section) => drop(section.get(reader, "dependency")),
        KeyVisitor::Write(_) => {}
        KeyVisitor::List(keys, _) => keys.push(KeyDoc {
            range: "the keys of a scenario",
            shape: Shape::Like(""),
            ..KeyDoc::table(
                "dependency.NAME",
                "A service that servers call through `servers.N.calls`. It takes every scenario \
                 key except those that apply to the whole file. By default each calling server \
                 has its own round-robin load balancer. Set `nodes.count` for shared load \
                 balancers, and `policy` for another policy. It has no heartbeats unless its \
                 policy needs them, and it inherits the keys of `network` that it does not set.",
            )
        }),
        KeyVisitor::Check(checker) => {
            for Dependency { name, scenario, .. } in dependencies {
                let errors = scenario.validate().err().into_iter().flatten();
                let path = join("dependency", name);
                checker.errors.extend(errors.map(|error| ConfigError {
                    key: join(&path, &error.key),
                    ..error
                }));
            }
        }
    }
}

/// Returns whether a policy has nothing to select by without heartbeats. One that can count its
/// own requests does not need them.
fn needs_load_reports(policy: &PolicyConfig) -> bool {
    let needs = policy.requirements();
    let uses_only_reports = match policy.underlying() {
        PolicyConfig::LowestLatency(_) => true,
        PolicyConfig::Expression(_) => needs.reported_load,
        _ => needs.reported_load && !policy.corrects_reported_load(),
    };
    let uses_signals = needs.push_signals == Some(SignalTrigger::Heartbeats);
    needs.heartbeats || uses_only_reports || uses_signals
}

impl Scenario {
    /// Returns the scenario to simulate for the dependency at `index`. It has its policy's load
    /// balancer settings, this scenario's timing, and a seed of its own.
    #[must_use]
    pub fn dependency_scenario(&self, index: usize) -> Self {
        let Self {
            duration_ns,
            warmup_ns,
            drain_ns,
            seed,
            engine,
            ..
        } = self;
        Self {
            duration_ns: *duration_ns,
            warmup_ns: *warmup_ns,
            drain_ns: *drain_ns,
            seed: mix(seed ^ (index as u64 + 1)),
            engine: engine.clone(),
            ..self.dependencies[index]
                .scenario
                .resolved_for(0)
                .into_owned()
        }
    }

    /// Returns the index in [`Self::dependencies`] of the dependency with this name.
    pub fn dependency_index(&self, name: &str) -> Option<usize> {
        self.dependencies
            .iter()
            .position(|dependency| dependency.name == name)
    }

    /// Returns whether the settings of this service would be invalid or have no effect without
    /// heartbeats.
    ///
    /// Other dependencies get none by default. Real ones rarely send any, and they would reveal a
    /// hung server that the callers cannot detect.
    fn relies_on_heartbeats(&self) -> bool {
        self.policies.iter().any(needs_load_reports)
            || self.gossip.is_some()
            || !self.health.discovery.starts_configured
            || self.has_faults(FaultKind::affects_only_heartbeats)
    }

    /// Returns the delay from this dependency's load balancer back to the calling server. The two
    /// are close together but simulated separately.
    pub(crate) fn hop_ns(&self) -> Nanos {
        self.network.server_node.min_ns()
    }
}
