//! The fault `network`: which messages it affects, and what happens to them.
//!
//! A fault acts on a message if it is active when the message would arrive. The sender is not
//! notified. A fault that loses all its messages is a *cut*.
//!
//! | Messages | A cut | Loss of a share |
//! |---|---|---|
//! | Heartbeats and gossip, which are datagrams | They are lost. | They are lost. |
//! | Requests and health checks, which use TCP | The host is unreachable (`node/connecting.rs`). | They are retransmitted. |
//! | A node's polls, and the updates of a registry | They are lost. | No effect. |
//!
//! Faults begin and end on quantum boundaries. They only add to a delay, so a message still arrives
//! in a later tick.
//!
//! `params/network.rs` computes the arrival time of a message from these rules.

use std::ops::Range;

use super::selector::{NODES, SERVERS, Selector, Side};
use super::{ONE, Targets};
use crate::config::Scenario;
use crate::config::fleet::zones::ranges;
use crate::messages::{Dispatch, REGISTRY_ID, ServerMessage};
use crate::settings::prelude::*;
use crate::settings::units::MAX_DURATION_NS;
use crate::util::ids::{NodeId, ServerId};
use crate::util::rng::{SimRng, draw_bool};
use crate::util::time::Nanos;

settings! {
    /// The keys of the fault `network`.
    pub struct NetworkFault {
        /// Load balancers whose messages are affected.
        "balancers" => nodes: Option<Targets> = None, optional(NODES);
        /// Servers whose messages are affected. They are on the same side as `balancers`. For the paths from
        /// `balancers` to some servers, use `remote.servers`.
        "servers" => servers: Option<Targets> = nodes.is_none().then_some(ONE), optional(SERVERS),
            "1, unless `balancers` is set";
        /// The other end of the messages. Only the default includes the registry.
        "remote" => remote: Remote = Remote::default(), Table, "everything else";
        /// Whether only messages to the other end are affected.
        "one_way" => one_way: bool = false, Flag;
        /// The messages that are affected. `requests` includes responses and probes, `heartbeats` includes
        /// the updates of a registry, and `gossip` includes membership. `control` is everything but `requests`.
        "traffic" => channel: Channel = Channel::All, OneOf;
        /// Probability that a message is affected. Below 1, TCP retransmits a lost request or response
        /// after 200 ms, 400 ms, 800 ms and so on, and the SYN of a new connection after 1 s. Both rules also
        /// apply to health checks.
        "share" => share: f64 = 1.0, above(0.0).to(1.0), "1";
        /// Extra one-way delay. The affected messages arrive this much later, and are not lost. For a path
        /// that is both slow and lossy, use two faults.
        "delay" => delay_ns: Option<Nanos> = None, optional(POSITIVE_TIME), "they are lost";
    }

    /// The other end of the messages that a `network` fault affects.
    pub struct Remote {
        /// Load balancers at the other end.
        "balancers" => nodes: Option<Targets> = None, optional(NODES);
        /// Servers at the other end.
        "servers" => servers: Option<Targets> = None, optional(SERVERS);
    }

    /// A class of messages. The first two are sets of the others.
    #[derive(Copy, Eq)]
    pub enum Channel {
        /// Every message.
        "all" => All;
        /// Every message but `requests`.
        "control" => Control;
        /// Attempts, responses, cancellations, probes and load signals.
        "requests" => Requests;
        /// Heartbeats, polls and the updates of a registry.
        "heartbeats" => Heartbeats;
        /// Gossip and membership messages.
        "gossip" => Gossip;
        /// Health checks and their responses.
        "health_checks" => HealthChecks;
    }
}

impl NetworkFault {
    /// Returns whether the fault affects the messages of `channel`.
    pub const fn affects(&self, channel: Channel) -> bool {
        match self.channel {
            Channel::All => true,
            Channel::Control => !matches!(channel, Channel::Requests),
            only => only as u8 == channel as u8,
        }
    }

    /// Returns whether the fault affects messages that use TCP.
    pub(crate) const fn affects_tcp(&self) -> bool {
        self.affects(Channel::Requests) || self.affects(Channel::HealthChecks)
    }

    /// Returns whether all affected messages are lost.
    pub const fn is_cut(&self) -> bool {
        self.share >= 1.0 && self.delay_ns.is_none()
    }

    /// Returns whether no request gets through.
    pub const fn is_partition(&self) -> bool {
        self.is_cut() && self.affects(Channel::Requests)
    }

    /// Returns whether the fault finds any message to act on under the design and the policy of
    /// `scenario`. `index` is the fault's position in the scenario.
    pub fn has_effect(&self, scenario: &Scenario, index: usize) -> bool {
        let sides = self.sides(scenario, index);

        // Requests and checks get responses, so `one_way` makes no difference to them.
        let affects_requests = self.affects(Channel::Requests) && sides.separate_node_from_server();
        let affects_checks = self.affects(Channel::HealthChecks)
            && scenario.health.health_checks.is_some()
            && self
                .check_sides(scenario, index)
                .separate_node_from_server();
        let affects_heartbeats = self.affects(Channel::Heartbeats)
            && scenario.heartbeat.is_on
            && self.is_on_heartbeat_path(scenario, &sides);
        let affects_gossip = self.peers(scenario, index).is_some() && scenario.has_peer_messages();
        let affects_protocol = self.affects(Channel::Heartbeats)
            && scenario.has_protocol()
            && sides.separate_node_from_server();

        affects_requests
            || affects_checks
            || affects_heartbeats
            || affects_gossip
            || affects_protocol
    }

    /// Returns whether heartbeats, polls or a registry's updates cross the fault.
    fn is_on_heartbeat_path(&self, scenario: &Scenario, sides: &Sides) -> bool {
        let Sides { local, remote } = sides;
        if scenario.has_registry() {
            // All of these messages then start or end at the registry, which is never local.
            return remote.has_registry;
        }
        if local.serves(remote) {
            return true;
        }

        // The heartbeats of remote servers travel against the direction of a one-way fault. The polls
        // for them travel in its direction, but only a cut acts on a poll.
        let cuts_polls = scenario.heartbeat.is_polled() && self.is_cut();
        remote.serves(local) && (!self.one_way || cuts_polls)
    }

    /// Resolves the local and the remote side. `index` is the fault's position in the scenario.
    pub(super) fn sides(&self, scenario: &Scenario, index: usize) -> Sides {
        let local = self.select_hosts(scenario, index, Side::Local);
        let remote = if self.remote == Remote::default() {
            local.complement(scenario)
        } else {
            self.select_hosts(scenario, index, Side::Remote)
        };
        Sides { local, remote }
    }

    /// Returns the hosts that the keys of `side` select.
    fn select_hosts(&self, scenario: &Scenario, index: usize, side: Side) -> Hosts {
        let select = |selector| match self.targets(side, selector) {
            Some(targets) => targets.ids(scenario, index, side, selector),
            None => Vec::new(),
        };
        Hosts {
            nodes: select(NODES),
            servers: select(SERVERS),
            has_registry: false,
        }
    }

    /// Returns the number of servers or load balancers that `side` selects by count.
    pub(super) fn counted(&self, side: Side, selector: Selector) -> u64 {
        self.targets(side, selector).map_or(0, Targets::count)
    }

    /// Returns the value of the key `balancers` or `servers` of `side`.
    const fn targets(&self, side: Side, selector: Selector) -> Option<&Targets> {
        match (side, selector) {
            (Side::Local, Selector::Nodes) => self.nodes.as_ref(),
            (Side::Local, Selector::Servers) => self.servers.as_ref(),
            (Side::Remote, Selector::Nodes) => self.remote.nodes.as_ref(),
            (Side::Remote, Selector::Servers) => self.remote.servers.as_ref(),
        }
    }

    /// Like [`Self::sides`], but for health checks.
    ///
    /// A kubelet probes a server on the server's own host, and reports to the control plane, which is
    /// on the side of the registry. Only the servers that are cut off from that side are then affected,
    /// unless the fault names the health checks as its traffic.
    pub(super) fn check_sides(&self, scenario: &Scenario, index: usize) -> Sides {
        let Sides { mut local, remote } = self.sides(scenario, index);
        let has_kubelet = scenario.has_pods();
        if has_kubelet && self.channel != Channel::HealthChecks {
            local.nodes.clear();
            if !remote.has_registry {
                local.servers.clear();
            }
        }
        Sides { local, remote }
    }

    /// Returns the load balancers and the servers between which messages are affected.
    pub(super) fn ends(&self, scenario: &Scenario, index: usize) -> [Vec<Range<u32>>; 2] {
        let Sides { local, remote } = self.sides(scenario, index);
        let mut nodes = Vec::new();
        let mut servers = Vec::new();
        for (one, other) in [(&remote, &local), (&local, &remote)] {
            if self.channel != Channel::Gossip && other.serves(one) {
                nodes.extend_from_slice(&one.nodes);
                servers.extend_from_slice(&other.servers);
            }
        }
        [nodes, servers]
    }

    /// Returns the load balancers of both sides, if the messages between them are affected.
    pub(super) fn peers(&self, scenario: &Scenario, index: usize) -> Option<[Vec<Range<u32>>; 2]> {
        let Sides { local, remote } = self.sides(scenario, index);
        let nodes = [local.nodes, remote.nodes];
        (self.affects(Channel::Gossip) && !nodes.iter().any(Vec::is_empty)).then_some(nodes)
    }
}

/// The hosts between which a fault acts. A `one_way` fault acts only from `local` to `remote`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Sides {
    pub(super) local: Hosts,
    pub(super) remote: Hosts,
}

impl Sides {
    /// Returns whether a load balancer and a server are on opposite sides.
    const fn separate_node_from_server(&self) -> bool {
        self.local.serves(&self.remote) || self.remote.serves(&self.local)
    }
}

/// The members of one side of a fault, as ascending ranges of IDs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Hosts {
    pub(super) nodes: Vec<Range<u32>>,
    pub(super) servers: Vec<Range<u32>>,
    pub(super) has_registry: bool,
}

impl Hosts {
    /// Returns all other hosts of `scenario`.
    fn complement(&self, scenario: &Scenario) -> Self {
        let nodes = (0..scenario.nodes.count).filter(|&id| !contains(&self.nodes, id));
        let servers = (0..scenario.server_count()).filter(|&id| !contains(&self.servers, id));
        Self {
            nodes: ranges(nodes),
            servers: ranges(servers),
            has_registry: !self.has_registry,
        }
    }

    /// Returns whether this side includes a server, and the `other` side a load balancer.
    const fn serves(&self, other: &Self) -> bool {
        !self.servers.is_empty() && !other.nodes.is_empty()
    }

    fn has(&self, host: Host) -> bool {
        match host {
            Host::Node(REGISTRY_ID) => self.has_registry,
            Host::Node(node) => contains(&self.nodes, node.0),
            Host::Server(server) => contains(&self.servers, server.0),
        }
    }
}

fn contains(ascending: &[Range<u32>], id: u32) -> bool {
    let next = ascending.partition_point(|ids| ids.end <= id);
    ascending.get(next).is_some_and(|ids| ids.start <= id)
}

/// One end of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Host {
    /// A load balancer.
    // The registry is the node `REGISTRY_ID`.
    Node(NodeId),
    /// A server.
    Server(ServerId),
}

impl Host {
    /// Returns a number that no other host has.
    const fn key(self) -> u64 {
        match self {
            Self::Node(node) => node.0 as u64,
            Self::Server(server) => 1 << 32 | server.0 as u64,
        }
    }
}

/// The class, the sender and the receiver of a message.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Route {
    pub(crate) channel: Channel,
    from: Host,
    to: Host,
}

impl Route {
    /// Returns numbers that identify the route, to seed the random stream of a message.
    pub(crate) const fn keys(self) -> [u64; 3] {
        [self.channel as u64, self.from.key(), self.to.key()]
    }
}

impl Channel {
    /// Returns the name of these messages in a sentence, such as `health checks`.
    pub const fn noun(self) -> &'static str {
        match self {
            Self::All => "messages",
            Self::Control => "control messages",
            Self::Requests => "requests",
            Self::Heartbeats => "heartbeats",
            Self::Gossip => "gossip messages",
            Self::HealthChecks => "health checks",
        }
    }

    /// Returns the class of a message to a server, and of its response.
    #[inline]
    pub(crate) fn of(dispatch: &Dispatch) -> Self {
        match dispatch.message() {
            ServerMessage::HealthCheck(_) => Self::HealthChecks,
            _ => Self::Requests,
        }
    }

    pub(crate) const fn route(self, from: Host, to: Host) -> Route {
        Route {
            channel: self,
            from,
            to,
        }
    }

    /// Returns the route from `node` to `server`.
    pub(crate) const fn to_server(self, node: NodeId, server: ServerId) -> Route {
        self.route(Host::Node(node), Host::Server(server))
    }

    /// Returns the route from `server` to `node`.
    pub(crate) const fn to_node(self, server: ServerId, node: NodeId) -> Route {
        self.route(Host::Server(server), Host::Node(node))
    }

    /// Returns the route from one node to another.
    pub(crate) const fn between_nodes(self, from: NodeId, to: NodeId) -> Route {
        self.route(Host::Node(from), Host::Node(to))
    }
}

/// All `network` faults of a run. They are known in advance, so this never changes.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Links(pub(super) Vec<LinkFault>);

/// A `network` fault with its local and its remote side, and its time span.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct LinkFault {
    pub(super) keys: NetworkFault,
    pub(super) sides: Sides,
    /// See [`NetworkFault::check_sides`].
    pub(super) check_sides: Sides,
    pub(super) span_ns: Range<Nanos>,
}

impl LinkFault {
    /// Returns whether the fault acts on `channel` at `at_ns`, in a direction for which `sends` holds.
    fn acts(&self, channel: Channel, at_ns: Nanos, sends: impl Fn(&Hosts, &Hosts) -> bool) -> bool {
        let Sides { local, remote } = match channel {
            Channel::HealthChecks => &self.check_sides,
            _ => &self.sides,
        };
        self.span_ns.contains(&at_ns)
            && self.keys.affects(channel)
            && (sends(local, remote) || !self.keys.one_way && sends(remote, local))
    }
}

impl Links {
    /// Iterates over the times at which a cut begins or ends.
    pub(crate) fn cut_times_ns(&self) -> impl Iterator<Item = Nanos> {
        let cuts = self.0.iter().filter(|fault| fault.keys.is_cut());
        let times_ns = cuts.flat_map(|fault| [fault.span_ns.start, fault.span_ns.end]);
        times_ns.filter(|&at_ns| at_ns < Nanos::MAX)
    }

    /// Returns whether the run has no `network` fault.
    #[inline]
    pub(crate) const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns whether any cut is active at `at_ns`.
    #[inline]
    pub(crate) fn has_cut(&self, at_ns: Nanos) -> bool {
        let mut faults = self.0.iter();
        faults.any(|fault| fault.span_ns.contains(&at_ns) && fault.keys.is_cut())
    }

    /// Returns whether a fault can affect a heartbeat of `server` that would arrive at `at_ns`.
    #[inline(never)]
    pub(crate) fn affects_heartbeats(&self, server: ServerId, at_ns: Nanos) -> bool {
        let sends =
            |from: &Hosts, to: &Hosts| from.has(Host::Server(server)) && !to.nodes.is_empty();
        self.0
            .iter()
            .any(|fault| fault.acts(Channel::Heartbeats, at_ns, sends))
    }

    /// Iterates over the faults that act on a message that would arrive at `at_ns`.
    fn on(&self, route: Route, at_ns: Nanos) -> impl Iterator<Item = &LinkFault> {
        let sends = move |from: &Hosts, to: &Hosts| from.has(route.from) && to.has(route.to);
        self.0
            .iter()
            .filter(move |fault| fault.acts(route.channel, at_ns, sends))
    }

    /// Returns whether any fault acts on a message that would arrive at `at_ns`.
    pub(crate) fn affects(&self, route: Route, at_ns: Nanos) -> bool {
        self.on(route, at_ns).next().is_some()
    }

    /// Returns the end of a cut of `route` at `at_ns`, if there is one.
    #[cold]
    #[inline(never)]
    fn cut_end_ns(&self, route: Route, at_ns: Nanos) -> Option<Nanos> {
        let cut = self.on(route, at_ns).find(|fault| fault.keys.is_cut());
        cut.map(|fault| fault.span_ns.end)
    }

    /// Returns whether all messages on `route` that arrive at `at_ns` are lost.
    #[inline]
    pub(crate) fn is_cut(&self, route: Route, at_ns: Nanos) -> bool {
        !self.is_empty() && self.cut_end_ns(route, at_ns).is_some()
    }

    /// Returns since when all kinds of traffic have been cut in either direction of `route`, if they are at `at_ns`.
    pub(super) fn partition_start_ns(&self, route: Route, at_ns: Nanos) -> Option<Nanos> {
        let reverse = route.channel.route(route.to, route.from);
        let faults = self.on(route, at_ns).chain(self.on(reverse, at_ns));
        let partitions = faults.filter(|fault| fault.keys.is_partition());
        partitions.map(|fault| fault.span_ns.start).min()
    }

    /// Returns the end of a cut in either direction of `route`. A connection needs both.
    #[inline]
    pub(crate) fn outage_end_ns(&self, route: Route, at_ns: Nanos) -> Option<Nanos> {
        if self.is_empty() {
            return None;
        }
        let reverse = route.channel.route(route.to, route.from);
        self.cut_end_ns(route, at_ns)
            .or_else(|| self.cut_end_ns(reverse, at_ns))
    }

    /// Draws the extra delay of one packet that would arrive at `at_ns`. Returns `None` if the packet is
    /// among the share that a fault loses. Cuts are left to the caller.
    pub(crate) fn transmit(
        &self,
        route: Route,
        at_ns: Nanos,
        stream: &mut SimRng,
    ) -> Option<Nanos> {
        let extra_ns = self.draw_delay_ns(route, at_ns, stream);
        let loses_packet = |LinkFault { keys, .. }: &LinkFault| {
            keys.delay_ns.is_none() && !keys.is_cut() && draw_bool(stream, keys.share)
        };
        (!self.on(route, at_ns + extra_ns).any(loses_packet)).then_some(extra_ns)
    }

    /// Draws the extra delay of one packet that would arrive at `at_ns`, and that is not lost.
    pub(crate) fn draw_delay_ns(&self, route: Route, at_ns: Nanos, stream: &mut SimRng) -> Nanos {
        let mut extra_ns = 0;
        for LinkFault { keys, .. } in self.on(route, at_ns) {
            if let Some(delay_ns) = keys.delay_ns
                && draw_bool(stream, keys.share)
            {
                extra_ns = (extra_ns + delay_ns).min(MAX_DURATION_NS);
            }
        }
        extra_ns
    }
}

#[cfg(test)]
mod tests;
