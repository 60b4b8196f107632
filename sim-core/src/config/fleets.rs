//! `[fleet.NAME]`: fleets behind fleets.
//!
//! Each fleet is a scenario of its own: what its table says, and what the file says for all. So far they are a tree, whose root
//! is the fleet in front: each is called by one other.

use std::collections::BTreeMap;

use super::faults::{Fault, FaultKind};
use super::fleet::ServerGroup;
use super::scenario::{Scenario, Source, one_word_for_policy};
use super::systems::{self, is_below, lay};
use crate::base::rng::mix;
use crate::base::time::Nanos;
use crate::document::error::ConfigError;
use crate::document::overrides::spell_out;
use crate::document::prelude::*;
use crate::document::toml_tree::{self, quoted};

/// Keys that a fleet behind has from the file.
const OF_ALL: [&str; 8] = [
    "duration", "warmup", "drain", "seed", "network", "engine", "trust", "view",
];
/// Others that a fleet cannot have.
#[rustfmt::skip] // One row.
const OF_FILE: [&str; 9] =
    ["name", "replications", "replications_max", "target", "expect", "objective", "drill", "guessed", "fleet"];
/// What a group is that calls, and says neither what it can do nor how long it takes.
const PROXY: &str = "capacity = 10000\nservice.constant.mean = '100us'\ncalls.passes_errors = true";

/// What the fleet that clients use is called among others.
pub const FRONT: &str = "front";

/// A fleet that servers of another one call.
#[derive(Clone, Debug, PartialEq)]
pub struct FleetBehind {
    pub name: String,
    /// Its arrivals are those that are to be expected from the servers in front.
    pub scenario: Scenario,
    /// Whose servers call it: 0 is the fleet in front, and `n` the one at `n - 1` in [`Scenario::behind`].
    pub caller: usize,
}

impl FleetBehind {
    /// Its part of the file, without what it has from the rest and from its callers.
    pub fn to_toml(&self) -> String {
        let mut pairs = Keys::written(|keys| self.scenario.clone().keys(keys));
        pairs.retain(|(key, _)| !OF_ALL.contains(&&**key) && !OF_FILE.contains(&&**key));
        for (key, value) in &mut pairs {
            if let ("workload", Written::Table(pairs)) = (&**key, value) {
                pairs.retain(|(key, _)| key != "arrivals");
            }
        }
        let path = join("fleet", &toml_tree::name(&self.name));
        format!(
            "\n[{path}]\n{}",
            self.scenario.sections(&(path.clone() + "."), pairs)
        )
    }
}

/// A [`FleetBehind`] as the file has it.
pub struct Table {
    name: String,
    tree: Node,
    caller: usize,
    has_zones: bool,
}

impl Table {
    fn new(
        root: &Node,
        Entry {
            key,
            key_place,
            node,
        }: &Entry,
        caller: usize,
    ) -> Self {
        // Callers of a database hear nothing of its load.
        let text = "policy = 'round_robin'\nworkload.arrivals.poisson.rate = '1/s'";
        let mut tree = Node::built_in(text);
        let name = Node {
            value: Value::Text(key.clone()),
            place: key_place.clone(),
        };
        let name = Entry {
            key: "name".to_owned(),
            key_place: key_place.clone(),
            node: name,
        };
        lay(
            &mut tree,
            &Node {
                value: Value::Table(vec![name]),
                ..node.clone()
            },
            &|_| true,
        );
        lay(&mut tree, root, &|key| OF_ALL.contains(&key));
        lay(&mut tree, node, &|_| true);
        complete_groups(&mut tree);
        Self {
            name: key.clone(),
            tree,
            caller,
            has_zones: false,
        }
    }

    fn path(&self) -> String {
        join("fleet", &toml_tree::name(&self.name))
    }

    /// Adds what follows from the servers that call.
    fn complete(&mut self, front: &Scenario, calling: &Scenario) {
        let engine = Written::Table(Keys::written(|keys| front.engine.clone().keys(keys)));
        let rate = calling.calls_per_s(&self.name);
        let follows = format!("engine = {engine}\nworkload.arrivals.poisson.rate = '{rate:?}/s'");
        lay(&mut self.tree, &Node::built_in(&follows), &|_| true);
        if !self.tree.has("nodes.count") {
            // Each caller has a load balancer of its own, in its zone.
            let zones = if self.has_zones {
                calling.server_zones()
            } else {
                Vec::new()
            };
            let mut by_zone: BTreeMap<&str, u32> = BTreeMap::new();
            for zone in zones {
                *by_zone.entry(zone).or_default() += 1;
            }
            let pair = |(name, count)| format!("{} = {count}", toml_tree::name(name));
            let count = match &by_zone.into_iter().map(pair).collect::<Vec<_>>()[..] {
                [] => calling.server_count().to_string(),
                by_zone => format!("{{ {} }}", by_zone.join(", ")),
            };
            lay(
                &mut self.tree,
                &Node::built_in(&format!("nodes.count = {count}")),
                &|_| true,
            );
        }
    }
}

/// The elements of `servers`.
fn groups(tree: &mut Node) -> &mut [Node] {
    match tree.entry_mut("servers").map(|entry| &mut entry.node.value) {
        Some(Value::List(groups)) => groups,
        _ => &mut [],
    }
}

/// A group that only calls is a proxy.
fn complete_groups(tree: &mut Node) {
    for group in groups(tree) {
        let Some(calls) = group.entry_mut("calls") else {
            continue;
        };
        spell_out(calls);
        if !["capacity", "service", "tokens"]
            .iter()
            .any(|key| group.has(key))
        {
            let mut proxy = Node::built_in(PROXY);
            lay(&mut proxy, group, &|_| true);
            *group = proxy;
        }
    }
}

/// Refuses these keys of a table, and leaves them out.
fn refuse(
    reader: &mut SettingsReader<'_>,
    table: (&str, &mut Node),
    keys: &[&str],
    why: [&str; 2],
) {
    let (
        path,
        Node {
            value: Value::Table(entries),
            ..
        },
    ) = table
    else {
        return;
    };
    entries.retain(|Entry { key, key_place, .. }| {
        let is_out = keys.contains(&&**key);
        if is_out {
            let error = reader.refuse_at(&join(path, key), Some(key_place), why[0]);
            error.fix = Some(why[1].to_owned());
        }
        !is_out
    });
}

/// The tables of the file, without keys that no fleet behind has.
fn tables(root: &Node, reader: &mut SettingsReader<'_>) -> Option<Vec<Entry>> {
    let Some(fleet) = root.get("fleet") else {
        return Some(Vec::new());
    };
    let Value::Table(mut entries) = fleet.value.clone() else {
        reader.refuse_type(
            &Item {
                path: "fleet".into(),
                node: fleet,
            },
            "a table",
        );
        return None;
    };
    for Entry { key, node, .. } in &mut entries {
        let path = join("fleet", &toml_tree::name(key));
        if !matches!(node.value, Value::Table(_)) {
            reader.refuse_type(&Item { path, node }, "a table");
            return None;
        }
        if key == FRONT {
            let error = reader.refuse_at(
                &path,
                Some(&node.place),
                "is the name of the fleet in front",
            );
            error.fix = Some("choose another name".to_owned());
        }
        reader.errors.extend(one_word_for_policy(node));
        let of_all = [
            "is the same for all fleets",
            "write it for the whole file, outside of [fleet]",
        ];
        refuse(
            reader,
            (&path, node),
            &[&OF_ALL[..], &OF_FILE].concat(),
            of_all,
        );
        if let Some(workload) = node.entry_mut("workload") {
            let called = [
                "is not for a fleet that others call: their requests are its arrivals",
                "leave it out",
            ];
            let path = join(&path, "workload");
            refuse(
                reader,
                (&path, &mut workload.node),
                &["arrivals", "sessions"],
                called,
            );
        }
    }
    Some(entries)
}

/// Why servers of a fleet cannot call the one with this name; `None` if they can.
fn problem(name: &str, caller: usize, known: &[Table], all: &[Entry]) -> Option<[String; 2]> {
    let names: Vec<&str> = all.iter().map(|entry| &*entry.key).collect();
    if !names.contains(&name) {
        let meant = nearest(name, &names).map(|meant| format!("did you mean `{meant}`?"));
        let fix =
            meant.unwrap_or_else(|| format!("add a section [fleet.{}]", toml_tree::name(name)));
        return Some(["there is no such fleet".to_owned(), fix]);
    }
    let other = known.iter().position(|table| table.name == name)?;
    let mut way = std::iter::successors(Some(caller), |at| Some(known[at.checked_sub(1)?].caller));
    if way.any(|at| at == other + 1) {
        let fix = "take out one of the calls of the circle".to_owned();
        return Some([format!("`{name}` would wait for itself"), fix]);
    }
    let by = known[other].caller;
    (by != caller).then(|| {
        let by = by
            .checked_sub(1)
            .map_or("the fleet in front".to_owned(), |by| {
                format!("`{}`", known[by].name)
            });
        let fix =
            format!("write a second fleet that is like `{name}`, with its share of the servers");
        [
            format!("{by} calls `{name}` too, and that is not possible yet"),
            fix,
        ]
    })
}

/// Finds the fleets behind, from the front to the back, and tells the reader what their calls cost.
pub fn find(root: &mut Node, reader: &mut SettingsReader<'_>, source: &Source<'_>) -> Vec<Table> {
    complete_groups(root);
    let Some(entries) = tables(root, reader) else {
        return Vec::new();
    };
    let mut found: Vec<Table> = Vec::new();
    let mut caller = 0;
    while caller <= found.len() {
        let called = called(root, &mut found, &entries, caller, reader);
        found.extend(
            called
                .into_iter()
                .map(|entry| Table::new(root, entry, caller)),
        );
        caller += 1;
    }
    let is_idle = |entry: &&Entry| found.iter().all(|table| table.name != entry.key);
    // Its name may be misspelt where it is called.
    if let (Some(idle), true) = (entries.iter().find(is_idle), reader.errors.is_empty()) {
        let path = join("fleet", &toml_tree::name(&idle.key));
        let error = reader.refuse_at(&path, Some(&idle.key_place), "nobody calls this fleet");
        let name = quoted(&idle.key);
        error.fix = Some(format!(
            "add calls = {name} to the [[servers]] that need it"
        ));
    }
    for table in found.iter_mut().rev() {
        let scenario = Scenario::read(&mut reader.again(), &table.tree, source.custom);
        table.has_zones = !scenario.zone_names().is_empty();
        let costs = scenario.cost_of_calls();
        if costs.iter().all(|cost| cost.is_finite() && *cost > 0.0) {
            reader.calls.insert(table.name.clone(), costs);
        }
    }
    found
}

/// The fleets that the servers of one call, as far as they are not among the `known`.
fn called<'e>(
    root: &mut Node,
    known: &mut [Table],
    entries: &'e [Entry],
    caller: usize,
    reader: &mut SettingsReader<'_>,
) -> Vec<&'e Entry> {
    let table = caller.checked_sub(1).map(|place| &mut known[place]);
    let path = table.as_ref().map_or(String::new(), |table| table.path());
    let groups = groups(table.map_or(root, |table| &mut table.tree)).to_vec();
    let mut new: Vec<&Entry> = Vec::new();
    for (number, group) in groups.iter().enumerate() {
        let Some(node) = group.at("calls.fleet") else {
            continue;
        };
        let Value::Text(name) = &node.value else {
            continue;
        };
        if let Some([problem, fix]) = problem(name, caller, known, entries) {
            let path = join(&path, &format!("servers.{number}.calls.fleet"));
            reader.refuse(&Item { path, node }, problem).fix = Some(fix);
        } else if !known.iter().any(|table| table.name == *name)
            && !new.iter().any(|entry| entry.key == *name)
        {
            new.extend(entries.iter().find(|entry| entry.key == *name));
        }
    }
    new
}

/// Reads them, and returns everything that is wrong with them. `reader` has read the fleet in front.
pub fn read(
    tables: Vec<Table>,
    front: &mut Scenario,
    reader: &SettingsReader<'_>,
    source: &Source<'_>,
) -> Vec<ConfigError> {
    let mut errors = Vec::new();
    for mut table in tables {
        let calling = table
            .caller
            .checked_sub(1)
            .map(|place| &front.behind[place].scenario);
        table.complete(front, calling.unwrap_or(front));
        let mut reader = reader.again();
        let mut scenario = Scenario::read(&mut reader, &table.tree, source.custom);
        let mut found = systems::errors(&mut scenario, &table.tree, &mut reader);
        if found.is_empty() && scenario.policies.len() > 1 {
            let problem = "names several policies, and a fleet behind has one so far";
            let fix = "compare them by a sweep over this key, or one by one with --set";
            found.push(reader.locate(ConfigError::new("policy", problem).fix(fix)));
        }
        let comes_back =
            |fault: &Fault| matches!(fault.kind, FaultKind::Reconnect { clients: 1.., .. });
        let clients = [
            (
                "requests",
                scenario
                    .requests
                    .iter()
                    .position(|kind| kind.closed_loop.is_some()),
            ),
            ("faults", scenario.faults.iter().position(comes_back)),
        ];
        found.extend(clients.into_iter().filter_map(|(key, number)| {
            let error = ConfigError::new(
                format!("{key}.{}", number?),
                "has clients, and only servers call this fleet",
            );
            Some(reader.locate(error.fix("move it to the fleet in front")))
        }));
        // They are those of the file, or follow from it.
        let is_own = |key: &str| !is_below(key, &OF_ALL) && !key.starts_with("workload.arrivals");
        found.retain(|error| is_own(&error.key));
        let path = table.path();
        for error in &mut found {
            error.key = join(&path, &error.key);
            let fix = error.fix.take();
            let fix = fix.map(|fix| fix.replace("section [[", &format!("section [[{path}.")));
            error.fix = fix.map(|fix| fix.replace("[workload]", &format!("[{path}.workload]")));
        }
        errors.append(&mut found);
        let Table { name, caller, .. } = table;
        front.behind.push(FleetBehind {
            name,
            scenario,
            caller,
        });
    }
    errors
}

/// The row of `[fleet]`. [`Scenario::to_toml`] writes it, and [`read`] reads it.
pub fn fleet_key(behind: &mut Vec<FleetBehind>, keys: &mut Keys<'_, '_, '_>) {
    match keys {
        Keys::Read(reader, section) => drop(section.get(reader, "fleet")),
        // `keys.toml` explains it.
        Keys::Write(_) | Keys::List(..) => {}
        Keys::Check(checker) => {
            for FleetBehind { name, scenario, .. } in behind {
                let errors = scenario.validate().err().into_iter().flatten();
                let path = join("fleet", name);
                checker.errors.extend(errors.map(|error| ConfigError {
                    key: join(&path, &error.key),
                    ..error
                }));
            }
        }
    }
}

impl Scenario {
    /// What is simulated of a fleet in [`Self::behind`]: the rules of its system, the times of this scenario, and random numbers
    /// that no other fleet has.
    #[must_use]
    pub fn to_run(&self, place: usize) -> Self {
        let Self {
            duration_ns,
            warmup_ns,
            drain_ns,
            seed,
            network,
            engine,
            ..
        } = self;
        Self {
            duration_ns: *duration_ns,
            warmup_ns: *warmup_ns,
            drain_ns: *drain_ns,
            seed: mix(seed ^ (place as u64 + 1)),
            network: network.clone(),
            engine: engine.clone(),
            ..self.behind[place].scenario.under(0).into_owned()
        }
    }

    /// The place of a fleet in [`Self::behind`].
    pub fn place_of(&self, fleet: &str) -> Option<usize> {
        self.behind.iter().position(|own| own.name == fleet)
    }

    /// For each fleet, from the front to the back, the number of the one that each group of its servers calls; 0: none.
    pub fn called_by_group(&self) -> Vec<Vec<usize>> {
        let fleets = std::iter::once(self).chain(self.behind.iter().map(|fleet| &fleet.scenario));
        let number = |(_, group): (_, &ServerGroup)| {
            Some(self.place_of(&group.conduct.calls.as_ref()?.fleet)? + 1)
        };
        let called = |fleet: &Self| {
            fleet
                .groups_by_id()
                .map(number)
                .map(Option::unwrap_or_default)
                .collect()
        };
        fleets.map(called).collect()
    }

    /// How long the end of a call takes to its server [ns]: a load balancer behind is near it, but not a part of it.
    pub fn hop_ns(&self) -> Nanos {
        self.network.server_node.min_ns()
    }
}
