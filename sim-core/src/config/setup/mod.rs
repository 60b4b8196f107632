//! Everything about a run that never changes, computed once from the scenario.

pub mod conduct; // how servers serve
pub mod work; // kinds of requests, and handshakes
pub mod zones; // zones, priority levels, shares of the traffic

use std::ops::{Deref, Range};

use bevy_ecs::prelude::Resource;

use super::fault_schedule::Plan;
use super::membership_rules::Rules;
use super::{
    Fanout, GossipConfig, HealthConfig, HeartbeatConfig, Reports, ScaledGroup, Scenario, Slowdown,
    StickyConfig, SubsetConfig, WorkloadConfig,
};
use crate::base::ids::{NodeId, ServerId};
use crate::base::rng::{Purpose, Rng, Stream, mix, stream};
use crate::base::server_columns::Places;
use crate::base::time::{Nanos, rounded};
use crate::base::time_grid::Ticks;
use crate::model::distribution::{DelaySampler, ServiceSampler};
use crate::model::hashing::{Hasher, SharedTable};
use crate::model::key_popularity::KeySampler;
use crate::model::session::Session;
use crate::model::split::Split;
use crate::policy::fleet::Fleet;
use crate::policy::{Growth, Needs};

use conduct::ConductSetup;
use work::KindSetup;

#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
#[derive(Clone, Debug, Resource)]
pub struct Setup {
    /// What load balancers know of the fleet. `Setup` dereferences to it.
    pub fleet: Fleet,
    pub seed: u64,
    pub replication: u32,
    /// Measurement starts here: a multiple of the quantum, like the two times below.
    pub window_start_ns: Nanos,
    /// Measurement ends here. Requests arrive until the run ends.
    pub window_end_ns: Nanos,
    /// The run ends here at the latest.
    pub limit_ns: Nanos,
    pub failover_delay_ns: Nanos,
    /// Which load balancer gets a request.
    pub split: Split,
    pub groups: Vec<GroupSetup>,
    /// Those with an autoscaler.
    pub scaled: Vec<ScaledGroup>,
    /// Delays are drawn by [`Setup::to_server_ns`] and the functions after it.
    pub node_server: DelaySampler,
    pub server_node: DelaySampler,
    pub node_node: DelaySampler,
    pub subset: Option<SubsetConfig>,
    pub sticky: Option<StickyConfig>,
    /// Servers with lower ids only read prompts.
    pub prefill_servers: u32,
    /// Policies hash the session of a request, not its key.
    pub hashes_sessions: bool,
    /// Requests are about something that has a key.
    asks_for_keys: bool,
    /// `None` also if a trace has the keys.
    pub keys: Option<KeySampler>,
    /// Servers remember keys: the upper half of the demand bits of a request is its key.
    pub has_memory: bool,
    /// Servers get service times [ns] in place of demand bits.
    pub demand_is_service: bool,
    /// See [`Scenario::nodes_state_work`].
    nodes_state_work: bool,
    pub kinds: Vec<KindSetup>,
    pub membership: Option<Rules>,
    /// Load balancers send each other messages.
    pub nodes_talk: bool,
    pub gossip: Option<GossipConfig>,
    pub heartbeat: HeartbeatConfig,
    pub health: HealthConfig,
    pub reports: Reports,
    /// Quanta between two measurements of herding.
    pub herd_quanta: u64,
    /// Quanta between two samples of the time series.
    pub sample_quanta: u64,
    pub workload: WorkloadConfig,
    /// See [`WorkloadConfig::has_active_clients`].
    pub has_active_clients: bool,
    /// Heartbeats that load balancers receive per request; NaN if the rate of requests is unknown.
    heartbeats_per_request: f64,
    pub needs: Needs,
    /// See `Scenario::knows_clients`.
    pub knows_clients: bool,
    /// Load balancers look at where sessions or prompts went, or answers come token by token.
    pub has_affinity: bool,
    /// See [`Scenario::needs_general_loop`].
    pub needs_general_loop: bool,
    /// See [`Scenario::all_need_events`].
    pub all_need_events: bool,
    pub plan: Plan,
    pub callers: Option<Callers>,
}

/// Servers of another fleet that are the clients.
#[derive(Clone, Copy, Debug)]
pub struct Callers {
    count: u32,
    /// Whether they may go before they have an answer.
    pub hang_up: bool,
}

/// Where demand bits have the key, if servers remember keys.
const KEY_BITS: u64 = !0 << 32;

#[derive(Clone, Debug)]
pub struct GroupSetup {
    /// Id of the first server.
    pub first: u32,
    pub count: u32,
    pub capacity: u32,
    /// Most requests in service and waiting; `u32::MAX` is unbounded.
    pub room: u32,
    pub service: ServiceSampler,
    /// Factor of service times.
    pub inverse_speed: f64,
    handshake_ns: Nanos,
    /// `None`: first in, first out at one speed.
    pub conduct: Option<Box<ConductSetup>>,
}

impl GroupSetup {
    fn prefill_ns(&self) -> Option<f64> {
        Some(self.conduct.as_ref()?.tokens?.prefill_ns)
    }

    /// Most requests in service and waiting while a server has `slots` slots.
    #[inline]
    pub const fn room_with(&self, slots: u32) -> u32 {
        if self.room == u32::MAX {
            u32::MAX
        } else {
            (self.room - self.capacity).saturating_add(slots)
        }
    }

    /// Service time of a request on a server of this group [ns], at least 1.
    #[inline]
    pub fn service_ns(
        &self,
        demand: u64,
        demand_is_service: bool,
        slow: Option<Slowdown>,
    ) -> Nanos {
        let at_speed_1 = if demand_is_service {
            demand as f64
        } else {
            self.service.sample_ns(demand)
        };
        let healthy = at_speed_1 * self.inverse_speed;
        let service = match slow {
            None => healthy,
            Some(Slowdown::Factor(factor)) => healthy * factor,
            Some(Slowdown::Fixed(ns)) => return ns,
        };
        rounded(service).unwrap_or(service as u64).max(1)
    }
}

fn heartbeats_per_request(scenario: &Scenario) -> f64 {
    if !scenario.heartbeat.is_on {
        return 0.0;
    }
    scenario.heartbeats_received_per_s() / scenario.arrivals_per_s()
}

impl Deref for Setup {
    type Target = Fleet;

    fn deref(&self) -> &Fleet {
        &self.fleet
    }
}

impl Setup {
    /// Requests that arrive in it are measured.
    #[inline]
    pub const fn window(&self) -> Range<Nanos> {
        self.window_start_ns..self.window_end_ns
    }

    /// Events from here on never happen: the run has ended.
    pub fn over_ns(&self) -> Nanos {
        self.limit_ns.saturating_add(self.ticks.quantum_ns)
    }

    /// Whether a heartbeat reaches all load balancers at the same moment, without random numbers.
    pub fn is_broadcast(&self) -> bool {
        self.heartbeat.fanout == Fanout::All
            && self.heartbeat.loss == 0.0
            && self.server_node.constant_ns().is_some()
    }

    /// Whether columns of servers are in the order of heartbeat phases. This is faster if load balancers receive more
    /// heartbeats than requests, and do not scan all servers for a selection.
    pub fn is_by_phase(&self) -> bool {
        self.heartbeats_per_request > 1.0 && self.policy.growth() == Growth::Small
    }

    /// Of a checked scenario. `policy` is an index.
    pub fn new(scenario: &Scenario, policy: usize, replication: u32) -> Self {
        let ticks = Ticks::new(scenario.engine.tick_ns, scenario.engine.quantum_ns);
        let groups = scenario.groups_by_id().map(|(ids, group)| GroupSetup {
            first: ids.start,
            count: ids.end - ids.start,
            capacity: group.capacity,
            room: group
                .backlog
                .map_or(u32::MAX, |b| group.capacity.saturating_add(b)),
            service: group.service.sampler(),
            inverse_speed: 1.0 / group.speed,
            handshake_ns: group.handshake_ns.unwrap_or(0),
            conduct: ConductSetup::new(group),
        });
        let groups: Vec<_> = groups.collect();
        let window = scenario.window();
        let limit_ns = ticks.round_up(window.end + scenario.drain_ns);
        let health = &scenario.health;
        // Half of the maximum, so that it can be added to any time of a run.
        let silence_ns = if scenario.heartbeat.is_on && !scenario.reports.oracle {
            scenario.heartbeat.failure_timeout_ns
        } else {
            Nanos::MAX / 2
        };
        let by_server = || {
            scenario
                .groups_by_id()
                .flat_map(|(ids, group)| ids.map(move |_| group))
        };
        let memories = by_server().map(|group| group.conduct.memory.as_ref());
        let mut layout = stream(scenario.seed, replication, Purpose::Layout, 0);
        let plan = Plan::new(scenario, &ticks, replication, limit_ns);
        let zones = zones::zones(scenario, &plan.nodes);
        let network = &scenario.network;
        let fleet = Fleet {
            servers: scenario.server_count(),
            planned: scenario.planned_count(),
            configured: scenario.configured_count(),
            nodes: scenario.nodes.count,
            capacities: by_server().map(|group| group.capacity as u16).collect(),
            limits: by_server()
                .map(|group| group.limit.unwrap_or(group.capacity) as u16)
                .collect(),
            rooms: groups
                .iter()
                .flat_map(|group| (0..group.count).map(|_| group.room))
                .collect(),
            weights: by_server().map(|group| group.weight).collect(),
            memories: memories
                .map(|memory| memory.map_or(u64::MAX, |own| own.size))
                .collect(),
            parts: scenario.key_parts(),
            prefill_ns: groups
                .first()
                .and_then(GroupSetup::prefill_ns)
                .unwrap_or_default(),
            sets: zones::sets(scenario, zones.as_ref()),
            zones,
            retry_on: scenario.workload.attempts.retries.on.clone(),
            has_subsets: scenario.subset.is_some(),
            slow_start_ns: health
                .discovery
                .slow_start
                .map(|slow_start| slow_start.window_ns),
            policy: scenario.policies[policy].plain().clone(),
            ticks,
            has_reports: scenario.heartbeat.is_on,
            latency_decay_ns: scenario.heartbeat.latency_decay_ns,
            silence_ns,
            round_trip_ns: network.round_trip_ns(),
            knows_configured: health.discovery.configured,
            trust: scenario.reports.trust,
            places: Places::default(),
            hasher: Hasher::new(layout.next_u64()),
            table: SharedTable::default(),
        };
        Self {
            fleet,
            seed: scenario.seed,
            replication,
            window_start_ns: window.start,
            window_end_ns: window.end,
            limit_ns,
            failover_delay_ns: scenario.nodes.failover_delay_ns,
            groups,
            scaled: ScaledGroup::all(scenario),
            split: zones::split(scenario),
            node_server: zones::link(network, &network.node_server),
            server_node: zones::link(network, &network.server_node),
            node_node: zones::link(network, &network.node_node),
            subset: scenario.subset,
            sticky: scenario.sticky,
            prefill_servers: scenario.prefill_servers,
            hashes_sessions: scenario.workload.hashes_sessions(),
            asks_for_keys: scenario.workload.asks_for_keys(),
            keys: scenario
                .workload
                .keys
                .as_ref()
                .map(|keys| keys.popularity.sampler()),
            has_memory: scenario.has_memory(),
            demand_is_service: scenario.workload.states_service() || scenario.nodes_state_work(),
            nodes_state_work: scenario.nodes_state_work(),
            kinds: work::kinds(scenario),
            membership: scenario
                .membership
                .as_ref()
                .map(|config| Rules::new(config, &ticks)),
            nodes_talk: scenario.nodes_talk(),
            gossip: scenario.gossip.clone(),
            heartbeat: scenario
                .heartbeat
                .or_polls(scenario.policies[policy].needs().poll_ns),
            health: health.clone(),
            reports: scenario.reports,
            herd_quanta: (scenario.heartbeat.interval_ns / ticks.quantum_ns).max(1),
            sample_quanta: scenario.engine.sample_interval_ns / ticks.quantum_ns,
            workload: scenario.workload.clone(),
            has_active_clients: scenario.workload.has_active_clients(),
            needs: scenario.policies[policy].needs(),
            knows_clients: scenario.knows_clients(),
            has_affinity: scenario.workload.sessions.is_some()
                || scenario.workload.tokens.is_some()
                || scenario.policies[policy].needs().prompts,
            needs_general_loop: scenario.needs_general_loop(&scenario.policies[policy]),
            all_need_events: scenario.all_need_events(&scenario.policies[policy]),
            plan,
            heartbeats_per_request: heartbeats_per_request(scenario),
            callers: None,
        }
    }

    /// The same where the servers of another fleet are the clients.
    #[must_use]
    pub fn called_by(self, other: &Self) -> Self {
        let hang_up = other.workload.attempts.can_cancel()
            || !other.plan.servers.is_empty()
            || other.can_break_down();
        let callers = Some(Callers {
            count: other.servers,
            hang_up,
        });
        Self {
            callers,
            needs_general_loop: true,
            ..self
        }
    }

    /// Whether the last measured request calls the control step that ends the run: answers of a language model take thousands of quanta.
    pub const fn calls_its_end(&self) -> bool {
        self.fleet.parts.counts_tokens() && self.callers.is_none()
    }

    /// Whether servers may crash of their load.
    pub fn can_break_down(&self) -> bool {
        let mut conducts = self
            .groups
            .iter()
            .filter_map(|group| group.conduct.as_ref());
        conducts.any(|conduct| conduct.crash.is_some() || conduct.liveness.is_some())
    }

    /// Whether clients may use any load balancer. Otherwise each is a server that has its own.
    pub fn callers_share(&self) -> bool {
        self.callers
            .is_none_or(|callers| self.fleet.nodes < callers.count)
    }

    /// The key of a call follows from its demand.
    pub fn key_of_call(&self, demand: u64) -> u64 {
        let stream = || stream(self.seed ^ demand, self.replication, Purpose::Keys, 0);
        self.keys
            .as_ref()
            .map_or(0, |keys| keys.draw(&mut stream()))
    }

    /// Whether a load balancer and a server are in different zones.
    #[inline]
    pub fn crosses(&self, node: u32, server: u32) -> bool {
        self.zones
            .as_ref()
            .is_some_and(|zones| zones.of_nodes[node as usize] != zones.of_servers[server as usize])
    }

    /// One-way delay of a message from a load balancer to a server [ns].
    #[inline]
    pub fn to_server_ns(&self, node: u32, server: u32, stream: &mut Stream) -> Nanos {
        let constant_ns = self.node_server.constant_ns();
        constant_ns.unwrap_or_else(|| self.draw_link_ns(&self.node_server, node, server, stream))
    }

    /// One-way delay of a message from a server to a load balancer [ns].
    #[inline]
    pub fn to_node_ns(&self, server: u32, node: u32, stream: &mut Stream) -> Nanos {
        let constant_ns = self.server_node.constant_ns();
        constant_ns.unwrap_or_else(|| self.draw_link_ns(&self.server_node, node, server, stream))
    }

    /// Not inlined, so that a constant delay costs no more than without zones.
    #[inline(never)]
    fn draw_link_ns(
        &self,
        link: &DelaySampler,
        node: u32,
        server: u32,
        stream: &mut Stream,
    ) -> Nanos {
        link.sample_link_ns(self.crosses(node, server), stream)
    }

    /// One-way delay of a message from one load balancer to another [ns].
    pub fn between_nodes_ns(&self, nodes: [u32; 2], stream: &mut Stream) -> Nanos {
        let zones = self.zones.as_ref();
        let [one, other] = nodes.map(|node| zones.map(|zones| zones.of_nodes[node as usize]));
        self.node_node.sample_link_ns(one != other, stream)
    }

    /// What a policy knows of what a request asks for: demand bits for its [`Fleet::parts`].
    pub const fn prompt(&self, demand: u64, key: u64) -> u64 {
        if self.has_memory { demand } else { key << 32 }
    }

    /// The demand bits of a request with a key.
    pub fn demand_of(&self, demand: u64, key: u64, session: Session, client: Option<u32>) -> u64 {
        if !self.has_memory {
            return demand;
        }
        // Two of a million sessions may look the same.
        let key = if self.asks_for_keys {
            key
        } else {
            mix(session.id()) >> 32
        };
        let demand = key << 32 | demand >> 32;
        if self.parts.kinds.is_empty() {
            return demand;
        }
        let drawn = || work::drawn(&self.kinds, self.parts.conversation(demand));
        self.parts
            .as_kind(demand, self.kind_of_client(client).unwrap_or_else(drawn))
    }

    /// The demand of an attempt. `earlier`: attempts of the same request. The first one has that of the request, so
    /// that further attempts change no other's.
    pub fn attempt_demand(&self, request: u64, earlier: usize) -> u64 {
        let is_fixed = || mix(!request) % 1_000_000 < u64::from(self.workload.fixed_ppm);
        // A prompt stays as long.
        if earlier == 0
            || self.workload.states_service()
            || self.parts.counts_tokens()
            || is_fixed()
        {
            return request;
        }
        let other = mix(request ^ earlier as u64);
        if self.has_memory {
            request & KEY_BITS | other & !KEY_BITS
        } else {
            other
        }
    }

    /// Whether an attempt that was sent at `sent_ns` has no connection until its `connect_timeout` ends it.
    pub fn is_connecting(&self, server: ServerId, sent_ns: Nanos) -> bool {
        self.workload.attempts.retries.connect_timeout_ns.is_some()
            && self
                .plan
                .has_vanished(server.0, sent_ns / self.ticks.quantum_ns)
    }

    pub fn node_stream(&self, purpose: Purpose, node: NodeId) -> Stream {
        stream(self.seed, self.replication, purpose, node.0)
    }

    pub fn server_stream(&self, purpose: Purpose, server: ServerId) -> Stream {
        stream(self.seed, self.replication, purpose, server.0)
    }

    /// An index into `groups`.
    pub fn group_of(&self, server: ServerId) -> usize {
        self.groups.partition_point(|group| group.first <= server.0) - 1
    }
}
