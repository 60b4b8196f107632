//! The event loop: runs a small fleet without the schedules.
//!
//! A small fleet has so few events in a tick that running a schedule would cost more than the
//! events. The event loop uses the same world, borrows all of it once for many steps, and calls the
//! same functions as the systems:
//!
//! * [`EventLoopFleet::run_control`] calls the bodies of the control systems in schedule order.
//! * [`requests`] passes one event after the other to the same servers and nodes, up to the next
//!   control step.
//!
//! The results are identical to those of the schedules. Tests run each scenario both ways.

mod requests;

use std::collections::VecDeque;

use bevy_ecs::prelude::*;
use bevy_ecs::system::SystemParam;

use super::columns::columns;
use super::components::*;
use super::resources::*;
use super::systems::selection::single_event::NodeEvent;
use super::systems::{
    gossip, health, heartbeat, merge, node_faults, oracle, registry, sampling, server_faults,
    sessions, trace,
};
use crate::config::{MAX_TICK_NS, Model};
use crate::messages::Dispatch;
use crate::node::traffic::Arrival;
use crate::policy::view::Freshness;
use crate::util::time::{Nanos, seconds};
use crate::util::time_grid::TimeGrid;

/// A fleet with at least this many arrivals per tick on average uses the schedules. They process a
/// tick in batches, which then outweighs their fixed cost.
const MAX_ARRIVALS_PER_TICK: f64 = 8.0;
/// The maximum number of nodes in the general loop, which scans them after every wakeup.
const MAX_NODES: u32 = 128;
/// The maximum number of nodes on the fast path, which scans them for every request.
const MAX_NODES_FAST_PATH: u32 = 16;
/// The mean number of arrivals in one slot of the timing wheels on the fast path. Longer slots are
/// opened less often but take longer to sort.
const ARRIVALS_PER_SLOT_FAST_PATH: f64 = 8.0;
/// The mean number of arrivals in one slot in the general loop, where a request has more messages.
const ARRIVALS_PER_SLOT: f64 = 5.0;

/// Returns whether the fleet is small enough for the event loop and uses only features that it
/// supports.
pub(crate) fn supports(scenario: &Model, params: &RunParams) -> bool {
    params.plan.nodes.is_empty()
        && params.plan.links.is_empty()
        && !trace::is_needed(params)
        && params.nodes <= MAX_NODES
        && scenario.arrivals_per_s() * seconds(params.ticks.tick_ns) < MAX_ARRIVALS_PER_TICK
}

/// Returns whether the event loop can use its fast path, provided that the request rules allow it.
/// Attempts must arrive in the order of sending, at servers that have no events of their own.
pub(crate) fn supports_fast_path(scenario: &Model, params: &RunParams) -> bool {
    !params.all_servers_need_event_model
        && !scenario.needs_event_model(&params.policy)
        && params.node_server.constant_ns().is_some()
        && params.nodes <= MAX_NODES_FAST_PATH
}

/// The state of the event loop between its steps.
#[derive(Resource, Debug)]
pub(crate) struct EventLoop {
    /// A lower bound for the time of the next event or control step.
    pub(crate) next_ns: Nanos,
    /// On the fast path, the attempts that arrive after the next control step, as `(arrival time,
    /// attempt)` in order of arrival.
    pub(crate) sent: VecDeque<(Nanos, Dispatch)>,
    /// The slot of the timing wheels after the one that is open.
    next_slot: u64,
    /// The shortest network delay.
    min_delay_ns: Nanos,
    /// How far the servers may run ahead of the nodes.
    lookahead_ns: Nanos,
    /// The earliest wakeup time of any node, and that node.
    next_wakeup: (Nanos, u32),
    /// Requests from the calling tier in order of arrival, each with its node.
    calls: VecDeque<(Arrival, u32)>,
    freshness: Freshness,
}

impl EventLoop {
    /// Creates the event loop, and changes `params.ticks` to the slot length of the timing wheels.
    /// A slot holds several requests, so a message can arrive in the slot in which it was sent.
    pub(crate) fn new(scenario: &Model, params: &mut RunParams) -> Self {
        let arrivals = if params.needs_general_loop {
            ARRIVALS_PER_SLOT
        } else {
            ARRIVALS_PER_SLOT_FAST_PATH
        };
        let slot_ns = (arrivals * 1e9 / scenario.arrivals_per_s()) as Nanos;
        params.context.ticks =
            TimeGrid::new(slot_ns.clamp(1, MAX_TICK_NS), params.ticks.quantum_ns);
        let min_delay_ns = scenario.engine.tick_ns;
        Self {
            next_ns: 0,
            sent: VecDeque::new(),
            next_slot: 0,
            min_delay_ns,
            // An overload crash triggers a control step, and no server may be past it by then.
            lookahead_ns: if params.can_crash_from_overload() {
                0
            } else {
                min_delay_ns
            },
            next_wakeup: (0, 0),
            calls: VecDeque::new(),
            freshness: Freshness::on_boundary(params, 0),
        }
    }

    /// Queues a request from the calling tier for `node`.
    pub(crate) fn push_call(&mut self, node: u32, call: Arrival) {
        let order = |call: &Arrival| (call.at_ns, call.origin, call.work);
        if self
            .calls
            .back()
            .is_none_or(|(last, _)| order(last) < order(&call))
        {
            return self.calls.push_back((call, node));
        }
        let position = self
            .calls
            .partition_point(|(other, _)| order(other) < order(&call));
        self.calls.insert(position, (call, node));
    }

    /// Records that `node` has work to do at `at_ns`.
    pub(crate) fn wake_node(&mut self, node: u32, at_ns: Nanos) {
        if at_ns < self.next_wakeup.0 {
            self.next_wakeup = (at_ns, node);
        }
    }

    /// Takes the wakeup or the call that is due at `at_ns`, and returns it with its node.
    #[inline]
    fn take_wakeup_or_call(&mut self, at_ns: Nanos) -> (u32, NodeEvent<'static>) {
        match self.calls.pop_front_if(|_| at_ns < self.next_wakeup.0) {
            Some((call, node)) => (node, NodeEvent::Call(call)),
            None => (self.next_wakeup.1, NodeEvent::Wakeup),
        }
    }
}

type ShardData = (
    &'static mut Servers,
    &'static mut Responses,
    &'static mut Heartbeats,
);
type RequestData = (
    &'static mut NextWakeup,
    &'static mut View,
    &'static mut PolicyState,
    &'static mut Traffic,
    &'static mut InFlight,
    &'static mut HealthMonitor,
    &'static mut NodeStreams,
    &'static mut NodeCounters,
);
type PeerData = (
    &'static mut GossipState,
    &'static mut ClusterView,
    &'static mut PeerInbox,
    &'static mut PeerOutbox,
);

/// Everything that the event loop fetches from the world.
#[derive(SystemParam)]
pub(crate) struct EventLoopParams<'w, 's> {
    params: ResMut<'w, RunParams>,
    clock: ResMut<'w, Clock>,
    event_loop: ResMut<'w, EventLoop>,
    workers: ResMut<'w, Workers>,
    links: Res<'w, Links>,
    statuses: ResMut<'w, NodeStatuses>,
    subscriptions: ResMut<'w, Subscriptions>,
    actual: ResMut<'w, ActualState>,
    registry: ResMut<'w, Registry>,
    faults: ResMut<'w, ServerFaults>,
    cookies: ResMut<'w, LastServers>,
    oracle: ResMut<'w, OracleState>,
    recorders: ResMut<'w, Recorders>,
    shards: Query<'w, 's, ShardData>,
    nodes: Query<'w, 's, (RequestData, PeerData)>,
}

/// A fleet that the event loop has borrowed: its resources, and its components as slices.
pub(crate) struct EventLoopFleet<'w> {
    /// The parameters of the run.
    pub(crate) params: &'w mut RunParams,
    /// The current tick, and when the next control step is due.
    pub(crate) clock: &'w mut Clock,
    /// The state that the event loop keeps between steps.
    pub(crate) event_loop: &'w mut EventLoop,
    /// The buffers of the only task.
    pub(crate) workers: &'w mut Workers,
    links: &'w Links,
    statuses: &'w mut NodeStatuses,
    subscriptions: &'w mut Subscriptions,
    actual: &'w mut ActualState,
    registry: &'w mut Registry,
    faults: &'w mut ServerFaults,
    cookies: &'w mut LastServers,
    oracle: &'w mut OracleState,
    recorders: &'w mut Recorders,

    /// The servers, in a single shard.
    pub(crate) servers: &'w mut [Servers],
    responses: &'w mut [Responses],
    heartbeats: &'w mut [Heartbeats],

    /// When each node next has work to do.
    pub(crate) wakeups: &'w mut [NextWakeup],
    views: &'w mut [View],
    policy_states: &'w mut [PolicyState],
    /// The request source of each node.
    pub(crate) traffic: &'w mut [Traffic],
    /// The open requests of each node.
    pub(crate) in_flight: &'w mut [InFlight],
    health: &'w mut [HealthMonitor],
    streams: &'w mut [NodeStreams],
    counters: &'w mut [NodeCounters],
    gossip: &'w mut [GossipState],
    clusters: &'w mut [ClusterView],
    inboxes: &'w mut [PeerInbox],
    outboxes: &'w mut [PeerOutbox],
}

impl<'w> EventLoopFleet<'w> {
    /// Turns the system parameters into plain references and slices.
    pub(crate) fn new(fetched: EventLoopParams<'w, '_>) -> Self {
        let (servers, responses, heartbeats) = columns(fetched.shards);
        let (
            (wakeups, views, policy_states, traffic, in_flight, health, streams, counters),
            (gossip, clusters, inboxes, outboxes),
        ) = columns(fetched.nodes);
        Self {
            params: fetched.params.into_inner(),
            clock: fetched.clock.into_inner(),
            event_loop: fetched.event_loop.into_inner(),
            workers: fetched.workers.into_inner(),
            links: fetched.links.into_inner(),
            statuses: fetched.statuses.into_inner(),
            subscriptions: fetched.subscriptions.into_inner(),
            actual: fetched.actual.into_inner(),
            registry: fetched.registry.into_inner(),
            faults: fetched.faults.into_inner(),
            cookies: fetched.cookies.into_inner(),
            oracle: fetched.oracle.into_inner(),
            recorders: fetched.recorders.into_inner(),
            servers,
            responses,
            heartbeats,
            wakeups,
            views,
            policy_states,
            traffic,
            in_flight,
            health,
            streams,
            counters,
            gossip,
            clusters,
            inboxes,
            outboxes,
        }
    }

    /// Runs the equivalent of the control schedule, if it is due.
    pub(crate) fn run_control(&mut self) {
        if !self.clock.control_is_due {
            return;
        }
        let (quantum, serial) = (self.clock.quantum, &Parallelism::SINGLE_THREAD);
        if server_faults::is_needed(self.params) {
            let shards = (
                &mut *self.servers,
                &mut *self.responses,
                &mut *self.heartbeats,
            );
            let next = server_faults::change_servers(self.params, quantum, self.faults, shards);
            self.clock.control_at(next);
        }
        let (params, clock, links) = (&*self.params, &mut *self.clock, self.links);
        if sessions::is_needed(params) {
            sessions::update_cookies(params, self.cookies, (self.in_flight, self.counters));
        }
        if node_faults::is_needed(params) {
            let nodes = (&mut *self.views, &mut *self.health, &mut *self.wakeups);
            node_faults::update_subsets(params, quantum, self.subscriptions, nodes);
        }
        let next = heartbeat::send_heartbeats(
            params,
            quantum,
            serial,
            self.subscriptions,
            (self.servers, self.responses, self.heartbeats),
        );
        clock.control_at(next);
        let next = merge::merge_heartbeats(
            params,
            clock,
            links,
            self.statuses,
            self.heartbeats,
            (self.views, self.policy_states, self.gossip, self.counters),
        );
        clock.control_at(next);
        if registry::is_needed(params) {
            let next = registry::push_changes(
                params,
                quantum,
                self.statuses,
                self.registry,
                self.recorders,
                self.heartbeats,
                (self.views, self.policy_states, self.counters),
            );
            clock.control_at(next);
        }
        if gossip::is_needed(params) {
            let next = gossip::exchange_messages(
                params,
                quantum,
                links,
                self.statuses,
                serial,
                self.subscriptions,
                (
                    self.views,
                    self.policy_states,
                    self.gossip,
                    self.clusters,
                    self.inboxes,
                    self.outboxes,
                    self.counters,
                ),
            );
            clock.gossip_at(next);
        }
        if oracle::is_needed(params) {
            let next = oracle::reveal_servers(
                params,
                quantum,
                serial,
                self.oracle,
                self.servers,
                (self.views, self.policy_states),
            );
            clock.control_at(next);
        }
        let next = health::apply_health_rules(
            params,
            quantum,
            links,
            serial,
            self.actual,
            self.workers,
            self.servers,
            (
                self.health,
                self.views,
                self.policy_states,
                self.in_flight,
                self.wakeups,
            ),
        );
        clock.control_at(next);
        if let Some(cluster) = &mut self.recorders.cluster {
            let network = (links, &*self.statuses);
            cluster.observe(params, quantum, network, self.heartbeats, self.inboxes);
        }
        let next = sampling::record_samples(
            params,
            clock,
            Some(self.event_loop),
            self.statuses,
            self.workers,
            self.recorders,
            (self.servers, self.responses),
            (
                self.views,
                self.policy_states,
                self.in_flight,
                self.health,
                self.clusters,
                self.counters,
            ),
        );
        clock.control_at(next);
    }

    /// Moves the clock to the next control step. Returns false if the run has ended.
    pub(crate) fn advance_clock(&mut self) -> bool {
        self.clock.advance(self.params, self.counters);
        !self.clock.is_finished
    }
}
