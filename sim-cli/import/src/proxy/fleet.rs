//! A fleet as a scenario: all that its load balancer does, as far as it differs from the system's defaults.

use std::collections::{BTreeMap, BTreeSet};

use sim_core::base::text::{counted, listed};
use sim_core::config::{FOR_ALL, KeptSetting, OF_BALANCERS, Preset, Setting, System, Variant};
use sim_core::document::tables::{at, lay, set, take};
use toml::{Table, Value};

use super::directives::{Directives, Effect, apply};
use super::keep::{Reliance, reliances};
use super::notes::Notes;
use super::{Fleet, Server};
use crate::{
    CAPACITY, COUNT, HOW_BUSY, HOW_SELECTED, Imported, NODES, RATE, SERVICE, is_of_name,
    usable_name,
};

/// Keys that each server has for itself, or that follow from those.
const OF_SERVERS: [&str; 4] = ["servers", "priorities", "capacity_gate", "on_no_server"];
/// Values for what is off have no effect: without the second key, or if that is false, the first one goes.
const NEEDS: [(&str, &str); 6] = [
    ("max_pending", "max_connections"),
    ("sticky", "sticky.by"),
    ("health_checks", "health_checks.new_servers"),
    ("outlier_ejection", "outlier_ejection.max_ejected"),
    ("on_no_server", "capacity_gate"),
    (RETRIES, "workload.retries.max"),
];
const RETRIES: &str = "workload.retries";

/// No configuration says this. The texts are for people.
const GUESSED: &str = "duration = '60s'\nworkload.arrivals.poisson.rate = '60%'";
const GUESSED_OF_SERVERS: &str =
    "capacity = 16\nbacklog = 'unbounded'\nservice.exponential.mean = '50ms'";
const GUESSES: [(&str, &str); 4] = [
    (
        RATE,
        "How many requests come? Import a log too, or `--rate 1200/s`",
    ),
    (
        SERVICE,
        "How long does a server work on a request? Import a log too",
    ),
    (CAPACITY, HOW_BUSY),
    (
        NODES,
        "How many load balancers share the work (of sidecars: how many pods call)? Import the logs of all",
    ),
];

/// A scenario of which no configuration is known.
pub fn guessed() -> Imported {
    let text = format!(
        "name = 'fleet'\npolicy = 'round_robin'\n{GUESSED}\n[[servers]]\ncount = 1\n{GUESSED_OF_SERVERS}"
    );
    let more = [
        (
            COUNT,
            "How many servers are there? Import the configuration of their load balancer too",
        ),
        ("policy", HOW_SELECTED),
    ];
    let guessed = [&GUESSES[..], &more].concat();
    Imported {
        settings: text.parse().expect("TOML"),
        guessed: asked(&guessed),
        ..Imported::default()
    }
}

fn asked(guesses: &[(&'static str, &str)]) -> Vec<(&'static str, String)> {
    guesses
        .iter()
        .map(|(key, ask)| (*key, (*ask).to_owned()))
        .collect()
}

/// The fleet with this name, or else the one with the most servers, the first one among equals.
pub fn chosen<'f>(fleets: &'f [Fleet], name: Option<&str>) -> Option<&'f Fleet> {
    let is_named = |fleet: &Fleet| fleet.size() > 0 && name == Some(&fleet.name);
    fleets
        .iter()
        .rev()
        .max_by_key(|fleet| (is_named(fleet), fleet.size()))
}

/// The proxies in front of the one that [`imported`] returns.
pub fn in_front(fleets: &[Fleet], name: Option<&str>) -> Result<Option<Imported>, String> {
    chosen(fleets, name).map_or(Ok(None), Fleet::in_front)
}

pub fn imported(fleets: &[Fleet], name: Option<&str>) -> Result<Imported, String> {
    let fleet = chosen(fleets, name).ok_or("the file lists no servers: add the part that does")?;
    let mut imported = fleet.imported()?;
    let others = fleets
        .iter()
        .filter(|other| other.line != fleet.line && other.size() > 0);
    let others = others.map(|other| format!("{} (line {})", other.name, other.line));
    let others: Vec<String> = others.collect();
    if let Some(name) = name.filter(|name| !name.is_empty() && *name != fleet.name) {
        imported.open.push(format!(
            "none is called {name}, so this is the largest, {}",
            fleet.name
        ));
    }
    if !others.is_empty() {
        let others = listed(&others);
        imported.open.push(format!(
            "left out: {others}; for another one: --backend NAME"
        ));
    }
    Ok(imported)
}

impl Fleet {
    fn size(&self) -> u64 {
        self.servers
            .iter()
            .map(|server| u64::from(server.count))
            .sum()
    }

    /// Whether a log means one of its servers: names may lack the port.
    pub fn has(&self, server: &str) -> bool {
        let is_port = |rest: &str| rest.is_empty() || rest.starts_with(':');
        let names = self
            .servers
            .iter()
            .map(|one| &*one.name)
            .filter(|name| !name.is_empty());
        names
            .filter_map(|name| server.strip_prefix(name))
            .any(is_port)
    }

    pub(super) fn imported(&self) -> Result<Imported, String> {
        let Self {
            system,
            kind,
            name,
            line,
            directives,
            beside,
            servers,
            ..
        } = self;
        let system = System::of(system).expect("a system");
        let (mut notes, mut open, mut guessed) = (Notes::default(), Vec::new(), asked(&GUESSES));
        let mut meanings = Directives::of(system.name, defaults(system, false, None));
        if self.is_behind_ingress() {
            let pods = System::of("kubernetes").expect("a system");
            meanings.add(Directives::of(pods.name, defaults(pods, false, None)));
        }
        let of_fleet = meanings.effects(directives, &mut notes);
        meanings.explain(beside, false, &mut notes);
        let mut servers: Vec<(&Server, Vec<Effect>)> = servers
            .iter()
            .map(|server| (server, meanings.effects(&server.directives, &mut notes)))
            .collect();
        let is_off = |said: &[Effect]| said.iter().any(|effect| effect.key == "off");
        servers.retain(|(server, said)| server.count > 0 && !is_off(said));
        if servers.is_empty() {
            let help = match system.name {
                "envoy" => "add its endpoints, which /config_dump?include_eds has",
                _ => "add some, or enable those that are off",
            };
            return Err(format!("line {line}: {kind} {name} has no servers: {help}"));
        }
        open.extend(differences(&servers));
        // HAProxy takes the first address of a name, others take all.
        if let [(server, _)] = &servers[..]
            && server.is_name()
            && system.name != "haproxy"
        {
            guessed.push((
                COUNT,
                format!("How many servers does `{}` stand for?", server.name),
            ));
        }

        let mut settings: Table = GUESSED.parse().expect("TOML");
        settings.insert("name".to_owned(), usable_name(name).into());
        if let Some(reason) = self.not_http {
            settings.insert("protocol".to_owned(), "other".into());
            open.push(format!("line {line}: {}", reason.warning()));
        }
        let mut keep = BTreeSet::new();
        for Reliance {
            line,
            settings,
            reason,
        } in reliances(self)
        {
            keep.extend(
                settings
                    .iter()
                    .map(|setting| KeptSetting::WORDS[*setting as usize]),
            );
            open.push(format!("line {line}: {reason}"));
        }
        if !keep.is_empty() {
            settings.insert("keep".to_owned(), Vec::from_iter(keep).into());
        }
        let mut holding = of_servers(&servers, &of_fleet);
        settings.insert("servers".to_owned(), groups(&servers, &holding).into());
        // An autoscaler adds servers before they are busier than that.
        if let Some(target) = at(&settings, "servers.0.autoscale.target").map(Value::to_string)
            && target
                .trim_matches(['"', '%'])
                .parse()
                .is_ok_and(|percent: u32| percent < 60)
        {
            set(&mut settings, RATE, &target);
        }
        // What the first server says wins.
        let said = servers
            .iter()
            .rev()
            .flat_map(|(_, said)| said.iter().cloned());
        let mut all: Vec<Effect> = said.chain(of_fleet).collect();
        let zones: BTreeMap<&str, u32> = servers.iter().map(|(one, _)| (&*one.zone, 1)).collect();
        let is_of_zones = |effect: &Effect| effect.key.starts_with("zones");
        if !zones.contains_key("") {
            settings.insert("nodes".to_owned(), Table::from_iter([count(&zones)]).into());
        } else if all.iter().any(is_of_zones) {
            all.retain(|effect| !is_of_zones(effect));
            open.push(
                "zones: the file does not say which server is in which zone; write servers.N.count and nodes.count by zone, \
                 as in { a = 4, b = 4 }"
                    .to_owned(),
            );
        }
        let mut own = defaults(system, true, None);
        apply(&mut own, all.clone());
        own.remove("servers");
        for (table, key) in NEEDS {
            if matches!(at(&own, key), None | Some(Value::Boolean(false))) {
                take(&mut own, table);
            }
        }
        for key in FOR_ALL.iter() {
            if let Some(value) = take(&mut own, key) {
                set(&mut settings, key, &value.to_string());
            }
        }
        let policy = add_policy(system, &mut own, &mut settings);
        holding.dedup();
        holding.extend([own, settings.clone()]);
        // The first of equal directives is named.
        all.iter()
            .rev()
            .for_each(|effect| effect.announce(&holding, &mut notes));
        let servers = counted(crate::servers(&settings) as u64, "server");
        let found = format!(
            "{}: {kind} {name} has {servers} under {policy}",
            system.title
        );
        let mut notes = Imported::from(notes);
        notes.found.insert(0, found);
        notes.open.append(&mut open);
        Ok(Imported {
            settings,
            guessed,
            ..notes
        })
    }
}

/// What a system does, and the parameters of a policy.
fn defaults(system: &System, is_plain: bool, policy: Option<&str>) -> Table {
    let (_, settings) = system.settings(&Variant {
        is_plain,
        ..system.variant()
    });
    let parameters = policy
        .and_then(Preset::named)
        .into_iter()
        .flat_map(|preset| preset.settings.iter().copied());
    let settings = settings
        .into_iter()
        .chain(parameters.filter(|own| own.since.is_empty()));
    let lines = settings.map(|Setting { key, value, .. }| format!("{key} = {value}\n"));
    lines
        .collect::<String>()
        .parse()
        .expect("defaults are TOML")
}

/// Adds the policy that stands for all that a load balancer does, and returns its name. What it has no use for is taken out
/// of `own`.
fn add_policy(system: &System, own: &mut Table, settings: &mut Table) -> String {
    let named = own
        .remove("policy")
        .and_then(|name| name.as_str().map(str::to_owned));
    let usual = defaults(system, false, None);
    let lacks = |table: &&str| usual.contains_key(*table) && !own.contains_key(*table);
    let is_plain = ["health_checks", "outlier_ejection"].iter().any(lacks);
    let parameters = named
        .as_deref()
        .unwrap_or(system.settings(&system.variant()).0);
    let defaults = defaults(system, is_plain, Some(parameters));
    own.retain(|key, _| OF_BALANCERS.contains(&key) || defaults.contains_key(key));
    let mut own = own.clone();
    undo_retries(&mut own, &defaults);
    leave_out(&defaults, &mut own);
    if is_plain {
        own.insert("plain".to_owned(), true.into());
    }
    let name = named.unwrap_or_else(|| system.name.to_owned());
    let value = if own.is_empty() {
        Value::from(name.clone())
    } else {
        Table::from_iter([(name.clone(), own.into())]).into()
    };
    settings.insert("policy".to_owned(), value);
    name
}

/// Retries that are on by default can only be changed, not left out.
fn undo_retries(own: &mut Table, defaults: &Table) {
    let (waits, timeout) = (
        "workload.retries.backoff",
        "workload.retries.attempt_timeout",
    );
    match (at(own, RETRIES), at(defaults, RETRIES)) {
        (None, Some(_)) => set(own, "workload.retries.max", "0"),
        (Some(_), _) if at(own, waits).is_none() && at(defaults, waits).is_some() => {
            set(own, "workload.retries.backoff.base", "'1us'");
        }
        _ => {}
    }
    // A scenario may name timeouts of attempts only where they have one.
    if at(own, timeout).is_none()
        && let Some(Value::Array(mut on)) = take(own, "workload.retries.on")
    {
        on.retain(|kind| kind.as_str() != Some("timed_out"));
        set(own, "workload.retries.on", &Value::from(on).to_string());
    }
}

/// Only differences are written.
fn leave_out(defaults: &Table, own: &mut Table) {
    own.retain(|key, value| {
        let default = defaults.get(key);
        if let (Value::Table(own), Some(Value::Table(defaults))) = (&mut *value, default) {
            leave_out(defaults, own);
        }
        Some(&*value) != default && value.as_table().is_none_or(|table| !table.is_empty())
    });
}

/// The table `servers` of each server. `of_all`: what is said of all servers.
fn of_servers(servers: &[(&Server, Vec<Effect>)], of_all: &[Effect]) -> Vec<Table> {
    let own = |(_, said): &(_, Vec<Effect>)| {
        let mut settings = Table::new();
        let said = of_all
            .iter()
            .chain(said)
            .filter(|effect| effect.key.starts_with("servers."));
        apply(&mut settings, said.cloned().collect());
        settings
    };
    servers.iter().map(own).collect()
}

/// Servers that are alike are a group.
fn groups(servers: &[(&Server, Vec<Effect>)], settings: &[Table]) -> Vec<Table> {
    let mut groups: Vec<(Table, BTreeMap<&str, u32>, &str)> = Vec::new();
    let usual: Table = "servers = { priority = 0, weight = 1 }"
        .parse()
        .expect("TOML");
    for ((server, _), mut settings) in servers.iter().zip(settings.iter().cloned()) {
        leave_out(&usual, &mut settings);
        let group = settings
            .remove("servers")
            .and_then(|group| group.as_table().cloned());
        let group = group.unwrap_or_default();
        let known = groups.iter().position(|(known, ..)| *known == group);
        let number = known.unwrap_or(groups.len());
        if known.is_none() {
            groups.push((group, BTreeMap::new(), group_name(&server.name)));
        }
        let count = groups[number].1.entry(&server.zone).or_default();
        *count = count.saturating_add(server.count);
    }
    let names: BTreeSet<&str> = groups.iter().map(|(.., name)| *name).collect();
    let has_names = groups.len() > 1 && names.len() == groups.len() && !names.contains("");
    let table = |(own, counts, name): (Table, BTreeMap<&str, u32>, &str)| {
        let mut group: Table = GUESSED_OF_SERVERS.parse().expect("TOML");
        lay(&mut group, own);
        // A load balancer that sends fewer would make the guess an overload.
        if let Some(limit) = group
            .get("limit")
            .filter(|limit| limit.as_integer() < group["capacity"].as_integer())
        {
            group.insert("capacity".to_owned(), limit.clone());
        }
        group.extend([count(&counts)]);
        if has_names {
            group.insert("name".to_owned(), name.into());
        }
        group
    };
    groups.into_iter().map(table).collect()
}

/// `count` by zone, or of all if the zone of some is unknown.
fn count(zones: &BTreeMap<&str, u32>) -> (String, Value) {
    let by_zone = zones
        .iter()
        .map(|(zone, count)| (usable_name(zone), i64::from(*count).into()));
    let all = || {
        zones
            .values()
            .map(|count| i64::from(*count))
            .sum::<i64>()
            .into()
    };
    let is_known = !zones.contains_key("");
    (
        "count".to_owned(),
        if is_known {
            by_zone.collect::<Table>().into()
        } else {
            all()
        },
    )
}

/// `web` for `web-1`; empty for addresses.
fn group_name(server: &str) -> &str {
    let name = server.trim_end_matches(|c: char| !c.is_ascii_alphabetic());
    let fits = name.len() <= 100 && name.chars().all(is_of_name);
    if fits && name.starts_with(|c: char| c.is_ascii_alphabetic()) {
        name
    } else {
        ""
    }
}

/// What holds for some servers only, and in lbsim for all.
fn differences(servers: &[(&Server, Vec<Effect>)]) -> Option<String> {
    let (_, first) = servers.first()?;
    let different = servers.iter().flat_map(|(_, other)| {
        let added = other.iter().filter(|one| !first.contains(one));
        added.chain(first.iter().filter(|one| !other.contains(one)))
    });
    let names = different.filter_map(|effect| effect.key.split('.').next());
    let names: BTreeSet<&str> = names.filter(|name| !OF_SERVERS.contains(name)).collect();
    let names: Vec<&str> = names.into_iter().collect();
    let text = "servers differ in it; here the first value in the file holds for all";
    (!names.is_empty()).then(|| format!("{}: {text}", names.join(", ")))
}
