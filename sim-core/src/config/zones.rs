//! Zones: how many servers and load balancers are in each, and where requests enter.

use std::ops::Range;

use super::{FaultKind, NodesConfig, Scenario, ServerGroup};
use crate::base::text::unique;
use crate::base::time::{Nanos, SECOND};
use crate::document::prelude::*;
use crate::policy::view::sets::{ZoneRule, ZoneWeights};

/// Most zones.
const ZONES_MAX: usize = 100;

/// How many are in each zone; empty without zones.
pub type ByZone = Vec<(String, u32)>;

/// A number, or a table with the number in each zone: this kind is their sum, and [`Parts`] the numbers.
pub(super) struct Total<K>(pub K);

impl<K: Kind<u32>> Kind<u32> for Total<K> {
    fn read(&self, reader: &mut SettingsReader<'_>, item: &Item<'_>) -> Option<u32> {
        let Value::Table(_) = item.node.value else {
            return self.0.read(reader, item);
        };
        let counts = ByName(count(..)).read(reader, item)?;
        Some(
            counts
                .iter()
                .fold(0, |sum: u32, (_, count)| sum.saturating_add(*count)),
        )
    }

    fn write(&self, value: &mut u32) -> Written {
        self.0.write(value)
    }

    fn check(&self, value: &mut u32, checker: &mut Checker) {
        self.0.check(value, checker);
    }

    fn allowed(&self) -> (&'static str, String) {
        self.0.allowed()
    }
}

pub(super) struct Parts;

impl Kind<ByZone> for Parts {
    /// [`Total`] has reported what cannot be read.
    fn read(&self, _: &mut SettingsReader<'_>, item: &Item<'_>) -> Option<ByZone> {
        let Value::Table(entries) = &item.node.value else {
            return None;
        };
        let counts = entries.iter().map(|entry| match entry.node.value {
            Value::Whole(Some(count)) => Some((entry.key.clone(), count.try_into().ok()?)),
            _ => None,
        });
        counts.collect()
    }

    fn write(&self, counts: &mut ByZone) -> Written {
        ByName(count(..)).write(counts)
    }

    fn list(&self, _: Key, _: &mut Vec<Key>) {}
}

/// Weights of zones or of single load balancers.
#[derive(Clone, Debug, PartialEq)]
pub enum TrafficWeights {
    ByZone(ZoneWeights),
    ByNode(Vec<f64>),
}

settings! {
    /// Other shares from a moment on.
    pub struct TrafficShift {
        /// When the shares change.
        "at" => at_ns: Nanos = 10 * SECOND, TIME, "required";
        /// The shares from then on, as nodes.traffic.
        "traffic" => traffic: TrafficWeights = TrafficWeights::ByZone(vec![("a".to_owned(), 2.0), ("b".to_owned(), 1.0)]), Weights, "required";
    }
}

pub(super) struct Weights;

impl Kind<TrafficWeights> for Weights {
    fn read(&self, reader: &mut SettingsReader<'_>, item: &Item<'_>) -> Option<TrafficWeights> {
        match item.node.value {
            Value::List(_) => Several(at_least(0.0))
                .read(reader, item)
                .map(TrafficWeights::ByNode),
            Value::Table(_) => ByName(at_least(0.0))
                .read(reader, item)
                .map(TrafficWeights::ByZone),
            _ => {
                let error = reader.refuse(item, "says not which load balancers get how much");
                error.allowed = Some("weights by zone, or a number for each load balancer".into());
                error.fix = Some("write { a = 2, b = 1 } or [2, 1, 1], say".into());
                None
            }
        }
    }

    fn write(&self, weights: &mut TrafficWeights) -> Written {
        match weights {
            TrafficWeights::ByZone(weights) => ByName(at_least(0.0)).write(weights),
            TrafficWeights::ByNode(weights) => Several(at_least(0.0)).write(weights),
        }
    }

    fn check(&self, weights: &mut TrafficWeights, checker: &mut Checker) {
        let weights = match weights {
            TrafficWeights::ByZone(weights) => weights.iter().map(|(_, weight)| *weight).collect(),
            TrafficWeights::ByNode(weights) => weights.clone(),
        };
        let fine = weights.iter().all(|&weight| weight >= 0.0) && weights.iter().sum::<f64>() > 0.0;
        checker.check(
            fine,
            "",
            &[],
            "must be weights of 0 or more, and one above 0",
        );
    }

    fn allowed(&self) -> (&'static str, String) {
        ("", "{ ZONE = weight } or [weights of the nodes]".into())
    }
}

/// The zone of the server or load balancer `index` of those whose numbers by zone are `parts`; `None` without zones.
fn zone_at(parts: &ByZone, index: u32) -> Option<&str> {
    let mut left = index;
    for (zone, count) in parts {
        match left.checked_sub(*count) {
            None => return Some(zone),
            Some(rest) => left = rest,
        }
    }
    // Code may raise the total alone: what it adds is spread evenly.
    let (zone, _) = parts.get(left as usize % parts.len().max(1))?;
    Some(zone)
}

impl Scenario {
    /// Names of the zones that have servers or load balancers, in the order of the file.
    pub fn zone_names(&self) -> Vec<&str> {
        let groups = self.all_groups().map(|group| &group.by_zone);
        unique(
            groups
                .chain([&self.nodes.by_zone])
                .flatten()
                .map(|(zone, _)| zone.as_str()),
        )
    }

    /// Names of the zones that have servers, or may get some from an autoscaler.
    pub(super) fn zones_with_servers(&self) -> Vec<&str> {
        unique(self.all_groups().flat_map(|group| {
            let filled = group
                .by_zone
                .iter()
                .filter(|(_, n)| *n > 0 || group.autoscale.is_some());
            filled.map(|(zone, _)| zone.as_str())
        }))
    }

    /// The zone of each server, by id; empty without zones.
    pub fn server_zones<'a>(&'a self) -> Vec<&'a str> {
        let zones = |(ids, group): (Range<u32>, &'a ServerGroup)| {
            let first = self.place_in_group(&ids, group);
            ids.enumerate()
                .filter_map(move |(i, _)| zone_at(&group.by_zone, first + i as u32))
        };
        self.groups_by_id().flat_map(zones).collect()
    }

    /// The place in its group of the first of these servers: those that autoscalers add follow the others.
    fn place_in_group(&self, ids: &Range<u32>, group: &ServerGroup) -> u32 {
        if ids.start >= self.planned_count() {
            group.count
        } else {
            0
        }
    }

    /// The same of the load balancers.
    pub fn node_zones(&self) -> Vec<&str> {
        let NodesConfig { count, by_zone, .. } = &self.nodes;
        (0..*count)
            .filter_map(|index| zone_at(by_zone, index))
            .collect()
    }

    /// Number of a server's zone in [`Self::zone_names`].
    pub fn zone_of_server(&self, server: u32) -> Option<usize> {
        let (ids, group) = self.groups_by_id().find(|(ids, _)| ids.contains(&server))?;
        let place = self.place_in_group(&ids, group) + server - ids.start;
        self.zone_number(zone_at(&group.by_zone, place)?)
    }

    /// Number of a load balancer's zone.
    pub fn zone_of_node(&self, node: u32) -> Option<usize> {
        self.zone_number(zone_at(&self.nodes.by_zone, node)?)
    }

    fn zone_number(&self, zone: &str) -> Option<usize> {
        self.zone_names().iter().position(|name| *name == zone)
    }

    /// Where requests stay in the zone that they enter: each zone with servers, its share of the requests and of the servers.
    pub fn zone_shares(&self) -> Vec<(&str, f64, f64)> {
        if !matches!(self.zones, ZoneRule::Own | ZoneRule::Failover { .. }) {
            return Vec::new();
        }
        let even = || vec![1.0; self.nodes.count as usize];
        let traffic = self.nodes.traffic.as_ref();
        let weights = traffic.map_or_else(even, |traffic| self.node_weights(traffic));
        let (nodes, servers) = (self.node_zones(), self.server_zones());
        let share = |zone: &str| {
            let entered = nodes.iter().zip(&weights).filter(|(own, _)| **own == zone);
            let entered: f64 = entered.map(|(_, weight)| weight).sum();
            let own = servers.iter().filter(|own| **own == zone).count();
            (
                entered / weights.iter().sum::<f64>(),
                own as f64 / servers.len() as f64,
            )
        };
        let zones = self.zones_with_servers().into_iter();
        zones
            .map(|zone| (zone, share(zone).0, share(zone).1))
            .collect()
    }

    /// Weights of the load balancers. Those of a zone share its traffic.
    pub(super) fn node_weights(&self, traffic: &TrafficWeights) -> Vec<f64> {
        let weights = match traffic {
            TrafficWeights::ByNode(weights) => return weights.clone(),
            TrafficWeights::ByZone(weights) => weights,
        };
        let zones = self.node_zones();
        let weight = |zone: &&str| {
            let weight = weights
                .iter()
                .find(|(name, _)| name == zone)
                .map_or(0.0, |(_, w)| *w);
            weight / zones.iter().filter(|other| *other == zone).count() as f64
        };
        zones.iter().map(weight).collect()
    }
}

/// Ascending ids as ranges with gaps between them.
pub(super) fn ranges(ids: impl Iterator<Item = u32>) -> Vec<Range<u32>> {
    let mut ranges: Vec<Range<u32>> = Vec::new();
    for id in ids {
        match ranges.last_mut() {
            Some(range) if range.end == id => range.end = id + 1,
            _ => ranges.push(id..id + 1),
        }
    }
    ranges
}

/// Checks of zones that need the whole scenario.
pub(super) fn check(scenario: &Scenario, checker: &mut Checker) {
    let Scenario { network, zones, .. } = scenario;
    let names = scenario.zone_names();
    let message = "needs zones, and there are none; \
                   help: write count = { a = 2, b = 2 }, say, in [nodes] and in each [[servers]]";
    for (key, is_used) in [
        ("zones", *zones != ZoneRule::All),
        ("network.between_zones", network.between_zones.is_some()),
        ("network.zone_price", network.zone_price.is_some()),
    ] {
        checker.check(
            !is_used || !names.is_empty(),
            key,
            &["servers", "nodes.count"],
            message,
        );
    }
    if !names.is_empty() {
        counts(scenario, &names, checker);
        each_zone(scenario, &names, checker);
        heartbeats(scenario, checker);
        let message = "says which servers are used, and so does servers.N.priority; \
                       help: write zones = \"all\", or take the priorities out";
        let is_one = *zones == ZoneRule::All || !scenario.has_tiers();
        checker.check(is_one, "zones", &["servers"], message);
        shares(scenario, &names, checker);
    }
    traffic(scenario, checker);
}

/// Checks that all counts are by zone.
fn counts(scenario: &Scenario, names: &[&str], checker: &mut Checker) {
    let nodes = &scenario.nodes;
    let groups = scenario.servers.iter().enumerate();
    let groups = groups.map(|(index, group)| (format!("servers.{index}.count"), group));
    let added = scenario
        .faults
        .iter()
        .enumerate()
        .filter_map(|(index, fault)| match &fault.kind {
            FaultKind::Add { group } => Some((format!("faults.{index}.add.count"), group)),
            _ => None,
        });
    let servers = groups
        .chain(added)
        .map(|(key, group)| (key, &group.by_zone, group.count));
    for (key, by_zone, count) in
        servers.chain([("nodes.count".to_owned(), &nodes.by_zone, nodes.count)])
    {
        let (first, second) = (names[0], names.get(1).unwrap_or(&"b"));
        let message = format_args!(
            "does not say in which zones they are, and other counts do; \
             help: write {{ {first} = {}, {second} = {} }}, say",
            count.div_ceil(2),
            count / 2
        );
        checker.check(!by_zone.is_empty() || count == 0, &key, &[], message);
    }
    let message = format_args!(
        "in {} zones are too many; allowed: {ZONES_MAX} zones",
        names.len()
    );
    checker.check(
        names.len() <= ZONES_MAX,
        "nodes.count",
        &["servers"],
        message,
    );
}

/// Checks the zones that [`ZoneRule::Shares`] and [`ZoneRule::Weights`] name.
fn shares(scenario: &Scenario, names: &[&str], checker: &mut Checker) {
    let shares = match &scenario.zones {
        ZoneRule::Shares(shares) => {
            let key = |from| format!("zones.shares.{from}");
            for (from, _) in shares {
                known(names, from, &key(from), checker);
            }
            shares.iter().map(|(from, to)| (key(from), to)).collect()
        }
        ZoneRule::Weights(to) => vec![("zones.weights".to_owned(), to)],
        _ => return,
    };
    let filled = scenario.zones_with_servers();
    for (key, to) in shares {
        for (zone, _) in to {
            known(names, zone, &join(&key, zone), checker);
        }
        let is_empty = |zone| names.contains(&zone) && !filled.contains(&zone);
        let is_served = to
            .iter()
            .any(|(zone, weight)| *weight > 0.0 && !is_empty(zone));
        let message = "sends requests nowhere; allowed: a weight above 0 for a zone with servers";
        checker.check(is_served, &key, &["servers"], message);
    }
}

/// Checks the names of zones.
fn each_zone(scenario: &Scenario, names: &[&str], checker: &mut Checker) {
    let is_of = |by_zone: &ByZone, name: &str| by_zone.iter().any(|(zone, _)| zone == name);
    for name in names {
        let key = if is_of(&scenario.nodes.by_zone, name) {
            format!("nodes.count.{name}")
        } else {
            let index = scenario
                .servers
                .iter()
                .position(|group| is_of(&group.by_zone, name));
            format!("servers.{}.count.{name}", index.unwrap_or_default())
        };
        let usable = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_');
        let fine = name.starts_with(|c: char| c.is_ascii_alphabetic()) && name.chars().all(usable);
        let message = "cannot name a zone; allowed: letters, digits, `-` and `_`, a letter first";
        checker.check(fine, &key, &[], message);
        let is_group = |group: &ServerGroup| group.name.as_deref() == Some(name);
        let message = "is also the name of a group of servers; \
                       help: a fault must know which is meant: give one of them another name";
        checker.check(!scenario.all_groups().any(is_group), &key, &[], message);
    }
}

fn known(names: &[&str], name: &str, key: &str, checker: &mut Checker) {
    let help = did_you_mean(name, names).map_or_else(String::new, |fix| format!("; help: {fix}"));
    let message = format_args!("there is no such zone; allowed: {}{help}", names.join(", "));
    checker.check(
        names.contains(&name),
        key,
        &["servers", "nodes.count"],
        message,
    );
}

/// Heartbeats from other zones must not be too old when the next ones come.
fn heartbeats(scenario: &Scenario, checker: &mut Checker) {
    let delay = scenario.network.between_zones.as_ref();
    let Some(oldest_ns) = delay.and_then(|delay| scenario.too_old_ns(delay)) else {
        return;
    };
    let message = format_args!(
        "servers of other zones would look failed between two of their heartbeats; \
         help: write a heartbeat.failure_timeout above {}",
        format_duration(oldest_ns)
    );
    checker.check(false, "network.between_zones", &["heartbeat"], message);
}

/// Checks whom `nodes.traffic` and `nodes.shift` name.
fn traffic(scenario: &Scenario, checker: &mut Checker) {
    let nodes = &scenario.nodes;
    let first = nodes
        .traffic
        .as_ref()
        .map(|traffic| ("nodes.traffic", traffic));
    let later = nodes
        .shift
        .as_ref()
        .map(|shift| ("nodes.shift.traffic", &shift.traffic));
    let is_in_time = nodes
        .shift
        .as_ref()
        .is_none_or(|shift| shift.at_ns < scenario.duration_ns);
    let end = format_duration(scenario.duration_ns);
    let message = format_args!("the run has ended by then; allowed: 0s to below {end}");
    checker.check(is_in_time, "nodes.shift.at", &["duration"], message);
    for (key, traffic) in first.into_iter().chain(later) {
        match traffic {
            TrafficWeights::ByNode(weights) => {
                let (found, expected) = (weights.len(), nodes.count);
                let message =
                    format_args!("has {found} weights; allowed: one for each of {expected} nodes");
                checker.check(found == expected as usize, key, &["nodes.count"], message);
            }
            TrafficWeights::ByZone(weights) => {
                let names = scenario.zone_names();
                let message = "is by zone, and there are no zones; \
                               help: write a list with a weight for each node, or nodes.count by zone";
                checker.check(!names.is_empty(), key, &["nodes.count"], message);
                for (zone, weight) in weights.iter().filter(|_| !names.is_empty()) {
                    let key = join(key, zone);
                    known(&names, zone, &key, checker);
                    let has_node = nodes.by_zone.iter().any(|(name, n)| name == zone && *n > 0);
                    let message = "requests would enter where no load balancer is; \
                                   help: add one to nodes.count, or take this out";
                    checker.check(has_node || *weight <= 0.0, &key, &["nodes.count"], message);
                }
            }
        }
    }
}
