//! `[[faults]]`: scheduled failures of servers, load balancers and links.

use std::ops::Range;

use super::fleet::SERVERS_MAX;
use super::targets::{NODES, SERVERS};
use super::zones::{Parts, Total};
use super::{ByZone, Scenario, ServerGroup, Targets};
use crate::base::time::{MILLISECOND, Nanos, SECOND};
use crate::document::prelude::*;

settings! {
    pub struct Fault {
        /// When it breaks, on the next quantum.
        "at" => at_ns: Nanos = 8 * SECOND, Within("below duration", TIME), "required";
        /// How long.
        "for" => for_ns: Option<Nanos> = None, optional(INTERVAL), "to the end";
        kind: FaultKind = FaultKind::Crash { servers: Targets::Ids(0..5), silent: false, vanish: false };
    }

    /// [`Fault::describe`] uses the first sentence about each kind.
    pub enum FaultKind {
        /// Servers crash. They lose all their requests, and come back empty.
        "crash" => Crash {
            "servers" => servers: Targets = Targets::Ids(0..5), SERVERS, "required";
            /// Connections hang instead of being reset. true: only timeouts and missing heartbeats tell.
            "silent" => silent: bool = false, Flag;
            /// The whole machine is gone, and nobody accepts connections. true: load balancers wait for their
            /// connect timeout.
            "vanish" => vanish: bool = false, Flag;
        };
        /// Servers slow down. Requests that start service take longer.
        "slow" => Slow {
            "servers" => servers: Targets = Targets::Ids(0..5), SERVERS, "required";
            slowdown: Slowdown = Slowdown::Factor(10.0);
        };
        /// Servers answer with errors at once.
        "fail_fast" => FailFast {
            "servers" => servers: Targets = Targets::Ids(0..5), SERVERS, "required";
            /// Chance that an attempt is answered with an error at once. Higher: a deeper sinkhole: the server looks
            /// idle and fast.
            "share" => share: f64 = 1.0, above(0.0).to(1.0), "1";
            /// Whether health checks fail as requests do. pass: they ask for a path that needs nothing of what is broken, as
            /// most do.
            "checks" => passes_checks: bool = false, Words(&[("fail", false), ("pass", true)]);
        };
        /// Servers refuse bad requests. A client asks again and again with a prompt that is too long, and gets status 400. No metric counts these
        /// requests; see outlier_ejection.client_errors.
        "bad_requests" => BadRequests {
            "servers" => servers: Targets = Targets::Ids(0..5), SERVERS, "required";
            /// So many in a row, through each load balancer. More: more circuit breakers open.
            "count" => requests: u32 = 10, count(1..=10_000).of("requests");
        };
        /// Servers flap. They crash and come back repeatedly.
        "flap" => Flap {
            "servers" => servers: Targets = Targets::Ids(0..5), SERVERS, "required";
            /// From one crash to the next; the first comes at once. Shorter: more changes, and views lag them all.
            "period" => period_ns: Nanos = 2 * SECOND,
                Within("up and down for a quantum at least", POSITIVE_TIME), "required";
            /// Share of a period that the server is up. Higher: shorter crashes.
            "up" => up: f64 = 0.5, above(0.0).below(1.0);
            /// Connections hang instead of being reset. true: only timeouts and missing heartbeats tell.
            "silent" => silent: bool = false, Flag;
        };
        /// Servers get another number of slots.
        "capacity" => Capacity {
            "servers" => servers: Targets = Targets::Ids(0..5), SERVERS, "required";
            /// Service slots; what is in service goes on. Fewer: less capacity, until the fault ends.
            "slots" => slots: u32 = 1, count(1..=65_535).of("requests"), "required";
        };
        /// Servers are added. Their ids follow all others.
        "add" => Add {
            group: ServerGroup = ServerGroup::default(), added;
        };
        /// Servers drain. They announce it, and serve requests that still arrive.
        "drain" => Drain {
            "servers" => servers: Targets = Targets::Ids(0..5), SERVERS, "required";
        };
        /// Servers are removed. They drain, then refuse new requests and finish the others.
        "remove" => Remove {
            "servers" => servers: Targets = Targets::Ids(0..5), SERVERS, "required";
            /// How long after the announcement they are killed. 0s: what they have is lost. By default they finish it, unless
            /// nobody tells the load balancers.
            "grace" => grace_ns: Option<Nanos> = None, optional(TIME), "until the nodes know";
        };
        /// Servers restart one after the other. Each drains, stops, and comes back, as in a deployment. Several zones take turns.
        "restart" => Restart {
            "servers" => servers: Targets = Targets::Ids(0..5), SERVERS, "required";
            /// From the restart of one server to that of the next. Shorter: more servers are away at once.
            "every" => every_ns: Nanos = 10 * SECOND, POSITIVE_TIME;
            /// How long after the announcement a server is killed. 0s: what it has is lost. By default it finishes that,
            /// unless nobody tells the load balancers.
            "grace" => grace_ns: Option<Nanos> = None, optional(TIME), "until the nodes know";
            /// How long a server is away. Longer: less capacity for longer.
            "down" => down_ns: Nanos = 5 * SECOND, INTERVAL;
            /// A deployment that starts new servers first (maxSurge in Kubernetes): so many are added, the others restart
            /// from `every` later on, and as many are removed at the end. More: more capacity meanwhile.
            "surge" => surge: Option<u32> = None, optional(count(1..=1_000_000).of("servers"));
        };
        /// Servers lose heartbeats. Drawn for each heartbeat and load balancer, as in the kinds below.
        "heartbeat_loss" => HeartbeatLoss {
            "servers" => servers: Targets = Targets::Ids(0..5), SERVERS, "required";
            /// Chance that one heartbeat to one node is lost. Higher: older views, false alarms.
            "share" => share: f64 = 1.0, above(0.0).to(1.0), "1";
        };
        /// Servers send heartbeats that arrive late.
        "heartbeat_delay" => HeartbeatDelay {
            "servers" => servers: Targets = Targets::Ids(0..5), SERVERS, "required";
            /// How much longer heartbeats take. Higher: older views; from the failure timeout on, false alarms.
            "by" => by_ns: Nanos = 300 * MILLISECOND, POSITIVE_TIME, "required";
        };
        /// Servers report a false load and latency. The values are possible.
        "lie" => Lie {
            "servers" => servers: Targets = Targets::Ids(0..5), SERVERS, "required";
            /// Factor of the load reported. Lower: draws traffic in.
            "load" => load: f64 = 1.0, at_least(0.0).to(1e6), "1";
            /// Factor of the mean latency reported. Lower: draws traffic in.
            "latency" => latency: f64 = 1.0, at_least(0.0).to(1e6), "1";
        };
        /// Servers report impossible values.
        "inconsistent" => Inconsistent {
            "servers" => servers: Targets = Targets::Ids(0..5), SERVERS, "required";
            /// What is wrong: values, versions that fall, or one version with several payloads.
            "what" => what: Inconsistency = Inconsistency::Impossible, OneOf, "required";
            /// Share of the heartbeats that are so. Higher: fewer reports that can be believed.
            "share" => share: f64 = 1.0, above(0.0).to(1.0), "1";
        };
        /// Load balancers crash. They lose all their requests, and come back with an empty view.
        "node_crash" => NodeCrash {
            "nodes" => nodes: Targets = Targets::Ids(0..2), NODES, "required";
        };
        /// Load balancers leave. They tell the others; after `for` they join again.
        "node_leave" => NodeLeave {
            "nodes" => nodes: Targets = Targets::Ids(0..2), NODES, "required";
        };
        /// Load balancers join. They are absent before.
        "node_join" => NodeJoin {
            "nodes" => nodes: Targets = Targets::Ids(0..2), NODES, "required";
        };
        /// All connections are closed. So they are after a break in the network, or when a proxy in front restarts.
        "reconnect" => Reconnect {
            /// Clients that come back at once, each with a request beside workload.arrivals. More: a higher wave, above all where
            /// servers have a handshake.
            "clients" => clients: u32 = 1_000, count(..=10_000_000).of("clients"), "required";
            /// They come evenly over this time, as if each waited for a random part of it. Longer: a lower wave.
            "within" => within_ns: Nanos = SECOND, TIME;
        };
        /// Messages between two sides are lost.
        "partition" => Partition {
            "a" => a: Side = Side::default(), Table, "required";
            "b" => b: Side = Side::default(), Reworded(&[("one side", "the other side")], Table), "required";
            /// Only what goes from a to b is cut. true: half of the conversation still works.
            "one_way" => one_way: bool = false, Flag;
        };
    }

    /// One side of a partition: load balancers, servers or both.
    pub struct Side {
        /// LB nodes on one side.
        "nodes" => nodes: Option<Targets> = None, optional(NODES);
        /// Servers on one side.
        "servers" => servers: Option<Targets> = None, optional(SERVERS);
        => Self::check;
    }

    #[derive(Copy)]
    pub enum Slowdown {
        /// Service times are multiplied by this; or service. Higher: slower.
        "factor" => Factor(factor: f64 = 10.0, above(0.0).to(1e6), "none");
        /// Every service takes exactly this long; or factor. Higher: slower.
        "service" => Fixed(service_ns: Nanos = 2 * SECOND, POSITIVE_TIME, "none");
    }

    #[derive(Copy, Eq)]
    pub enum Inconsistency {
        /// In turn: no slots, more requests in service than slots, a negative latency, a latency that is NaN.
        "impossible" => Impossible;
        /// The version decreases by one with each heartbeat.
        "backwards" => Backwards;
        /// All have the version of the first such heartbeat.
        "conflicting" => Conflicting;
    }
}

impl Side {
    fn check(&self, checker: &mut Checker) {
        let is_somebody = self.nodes.is_some() || self.servers.is_some();
        checker.check(
            is_somebody,
            "",
            &[],
            "is empty; allowed: nodes, servers, or both",
        );
    }
}

/// A restart with a surge means three faults: servers are added, the others restart, and as many are removed.
pub(super) fn spell_out_surges(scenario: &mut Scenario) {
    let count = |group: &ServerGroup| u64::from(group.count);
    for number in 0..scenario.faults.len() {
        let mut fault = scenario.faults[number].clone();
        let FaultKind::Restart {
            surge,
            every_ns,
            grace_ns,
            down_ns,
            ..
        } = &mut fault.kind
        else {
            continue;
        };
        let (every_ns, grace_ns, down_ns) = (*every_ns, *grace_ns, *down_ns);
        let Some(surge) = surge.take() else { continue };
        // The checks refuse larger fleets.
        if scenario.all_groups().map(count).sum::<u64>() + u64::from(surge) > SERVERS_MAX {
            return;
        }
        let hit = fault.hit(scenario, number);
        let first = hit.first().map_or(0, |ids| ids.start);
        let like = scenario
            .groups_by_id()
            .find(|(ids, _)| ids.contains(&first));
        let Some(mut group) = like.map(|(_, group)| group.clone()) else {
            continue;
        };
        let zones = group.by_zone.len() as u32;
        for ((_, count), place) in group.by_zone.iter_mut().zip(0..) {
            *count = (surge + zones - 1 - place) / zones;
        }
        let servers = scenario.planned_count();
        let added = ServerGroup {
            name: None,
            count: surge,
            autoscale: None,
            ..group
        };
        let last_ns = hit.iter().map(Range::len).sum::<usize>() as Nanos * every_ns;
        let add = FaultKind::Add { group: added };
        scenario.faults.push(Fault {
            at_ns: fault.at_ns,
            for_ns: None,
            kind: add,
        });
        fault.at_ns += every_ns;
        let end_ns = fault.at_ns.saturating_add(last_ns).saturating_add(down_ns);
        if end_ns < scenario.duration_ns {
            let remove = FaultKind::Remove {
                servers: Targets::Ids(servers..servers + surge),
                grace_ns,
            };
            scenario.faults.push(Fault {
                at_ns: end_ns,
                for_ns: None,
                kind: remove,
            });
        }
        scenario.faults[number] = fault;
    }
}

/// Keys of [`FaultKind::Add`]: those of a group, or the name of a `[[servers]]` group.
fn added(group: &mut ServerGroup, keys: &mut Keys<'_, '_, '_>) {
    match keys {
        // `keys.toml` documents them.
        Keys::List(..) => {}
        Keys::Read(reader, section) => match section.get(reader, "group") {
            Some(like) => {
                let name = section.read(reader, "name", text);
                let counts = section.need(reader, "count", "5", |reader, item| {
                    let count = Total(count(..)).read(reader, item)?;
                    Some((count, Parts.read(reader, item).unwrap_or_default()))
                });
                let (count, by_zone) = counts.unwrap_or((1, ByZone::new()));
                let like = named(reader, &like).unwrap_or_default();
                *group = ServerGroup {
                    name,
                    count,
                    by_zone,
                    ..like
                };
            }
            None => group.keys(keys),
        },
        _ => group.keys(keys),
    }
    if group.autoscale.take().is_some() {
        let allowed = "a group without autoscale; or a higher autoscale.max instead of this fault";
        keys.refuse(
            "an autoscaler adds servers when the load asks for them",
            allowed,
        );
    }
}

fn named(reader: &mut SettingsReader<'_>, item: &Item<'_>) -> Option<ServerGroup> {
    let name = text(reader, item)?;
    if let Some(node) = reader.named.get(&name).cloned() {
        // Errors of the group were reported where it is declared.
        let (errors, invalid) = (reader.errors.len(), reader.invalid.len());
        let group = Table.read(
            reader,
            &Item {
                path: item.path.clone(),
                node: &node,
            },
        );
        reader.errors.truncate(errors);
        reader.invalid.truncate(invalid);
        return group;
    }
    let known: Vec<_> = reader.named.keys().map(String::as_str).collect();
    let allowed = match &known[..] {
        [] => "the name of a [[servers]] group; none of them has one".into(),
        known => known.join(", "),
    };
    let fix =
        did_you_mean(&name, &known).unwrap_or_else(|| format!("give a group name = \"{name}\""));
    let error = reader.refuse(item, "there is no such group");
    (error.allowed, error.fix) = (Some(allowed), Some(fix));
    None
}

impl FaultKind {
    pub fn name(&self) -> &'static str {
        self.word()
    }

    /// For kinds that last to the end of the run: what undoes them.
    pub const fn undone_by(&self) -> Option<&'static str> {
        Some(match self {
            Self::Add { .. } => "take what was added away with a remove fault",
            Self::Remove { .. } => "for a while, use drain",
            Self::Restart { .. } => "it is over when the last server is back",
            Self::NodeJoin { .. } => "take the node away with a node_leave fault",
            Self::BadRequests { .. } => "they come at once; `count` says how many",
            Self::Reconnect { .. } => "`within` says how long clients take to come back",
            _ => return None,
        })
    }

    pub fn hits_nodes(&self) -> bool {
        self.changes().is_some_and(|(aspect, _)| aspect == "node")
    }

    pub(super) fn hits_servers(&self) -> bool {
        self.changes().is_some_and(|(aspect, _)| aspect != "node")
    }

    /// Whether it changes how servers serve, or which there are.
    pub(super) fn changes_service(&self) -> bool {
        matches!(self, Self::Add { .. }) || self.hits_servers() && !self.is_of_heartbeats()
    }

    /// Whether it changes nothing but heartbeats.
    pub fn is_of_heartbeats(&self) -> bool {
        matches!(
            self.changes(),
            Some(("loss" | "delay" | "truth" | "sense", _))
        )
    }

    /// Whether it decides when servers take requests.
    pub(super) fn sets_stage(&self) -> bool {
        self.changes().is_some_and(|(aspect, _)| aspect == "stage")
    }

    /// What the fault changes, and of which targets. Two faults may not change the same of one target at the same time:
    /// the end of one would end the other. Partitions may overlap.
    const fn changes(&self) -> Option<(&'static str, &Targets)> {
        Some(match self {
            Self::Crash { servers, .. } | Self::Flap { servers, .. } => ("up", servers),
            Self::Slow { servers, .. } => ("speed", servers),
            Self::FailFast { servers, .. } => ("responses", servers),
            Self::BadRequests { servers, .. } => ("requests", servers),
            Self::Capacity { servers, .. } => ("slots", servers),
            Self::Drain { servers }
            | Self::Remove { servers, .. }
            | Self::Restart { servers, .. } => ("stage", servers),
            Self::HeartbeatLoss { servers, .. } => ("loss", servers),
            Self::HeartbeatDelay { servers, .. } => ("delay", servers),
            Self::Lie { servers, .. } => ("truth", servers),
            Self::Inconsistent { servers, .. } => ("sense", servers),
            Self::NodeCrash { nodes } | Self::NodeLeave { nodes } | Self::NodeJoin { nodes } => {
                ("node", nodes)
            }
            Self::Add { .. } | Self::Reconnect { .. } | Self::Partition { .. } => return None,
        })
    }
}

impl Fault {
    /// When it no longer collides with others. Without `for` a fault never ends, but a join and bad requests are over at once.
    fn end_ns(&self) -> Nanos {
        match (&self.kind, self.for_ns) {
            (FaultKind::NodeJoin { .. } | FaultKind::BadRequests { .. }, _) => {
                self.at_ns.saturating_add(1)
            }
            (_, for_ns) => for_ns.map_or(Nanos::MAX, |ns| self.at_ns.saturating_add(ns)),
        }
    }

    /// Ids of the servers or load balancers that it hits or adds; `number` is its index in the scenario.
    pub(super) fn hit(&self, scenario: &Scenario, number: usize) -> Vec<Range<u32>> {
        if let FaultKind::Add { .. } = self.kind {
            let is_added = |fault: &&Self| matches!(fault.kind, FaultKind::Add { .. });
            let earlier = scenario.faults[..number].iter().filter(is_added).count();
            let ids = scenario
                .groups_by_id()
                .nth(scenario.servers.len() + earlier);
            return ids.into_iter().map(|(ids, _)| ids).collect();
        }
        let Some((_, targets)) = self.kind.changes() else {
            return Vec::new();
        };
        let total = if self.kind.hits_nodes() {
            scenario.nodes.count
        } else {
            scenario.configured_count()
        };
        targets.ids(scenario, number, total)
    }

    /// Whether both change the same of one target at the same time.
    pub(super) fn collides(
        &self,
        hit: &[Range<u32>],
        other: &Self,
        other_hit: &[Range<u32>],
    ) -> bool {
        let aspect = |fault: &Self| fault.kind.changes().map(|(aspect, _)| aspect);
        aspect(self).is_some()
            && aspect(self) == aspect(other)
            && self.at_ns < other.end_ns()
            && other.at_ns < self.end_ns()
            && overlap(hit, other_hit)
    }
}

pub(super) fn overlap(some: &[Range<u32>], others: &[Range<u32>]) -> bool {
    some.iter()
        .any(|a| others.iter().any(|b| a.start < b.end && b.start < a.end))
}
