//! The event loop system: moves the requests of a small fleet, one event at a time.
//!
//! A small fleet has so few events in a tick that running [`super::completion`] and
//! [`super::selection`] would cost more than the events. The event loop replaces both. It passes
//! the events to the same servers and nodes in time order, up to the next control step.
//!
//! [`crate::config::params::engine_choice`] decides which fleets use it. The results are identical.
//! Tests run each scenario both ways.

mod requests;

use std::collections::VecDeque;

use bevy_ecs::prelude::Resource;
use bevy_ecs::system::SystemParam;

use super::prelude::*;
use super::selection::single_event::NodeEvent;
use super::selection::{NodeColumns, NodeData};
use crate::config::{MAX_TICK_NS, Scenario};
use crate::node::traffic::Arrival;
use crate::policy::view::Freshness;
use crate::util::time::Nanos;
use crate::util::time_grid::TimeGrid;

/// The mean number of arrivals in one slot of the timing wheels on the fast path. Longer slots are
/// opened less often but take longer to sort.
const ARRIVALS_PER_SLOT_FAST_PATH: f64 = 8.0;
/// The mean number of arrivals in one slot in the general loop, where a request has more messages.
const ARRIVALS_PER_SLOT: f64 = 5.0;

/// The state of the event loop between its steps.
#[derive(Resource, Debug)]
pub(crate) struct EventLoop {
    /// A lower bound for the time of the next event or control step.
    pub(crate) next_ns: Nanos,
    /// Whether the fleet is one of several tiers, whose events [`crate::engine::tiers`] interleaves.
    pub(crate) is_tier: bool,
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
    pub(crate) fn new(scenario: &Scenario, params: &mut RunParams) -> Self {
        let arrivals = if params.request_loop.is_fast_path {
            ARRIVALS_PER_SLOT_FAST_PATH
        } else {
            ARRIVALS_PER_SLOT
        };
        let slot_ns = (arrivals * 1e9 / scenario.arrivals_per_s()) as Nanos;
        params.context.ticks =
            TimeGrid::new(slot_ns.clamp(1, MAX_TICK_NS), params.ticks.quantum_ns);
        let min_delay_ns = scenario.engine.tick_ns;
        Self {
            next_ns: 0,
            is_tier: false,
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

/// Processes the request events up to the next control step.
pub(crate) fn event_loop(fetched: EventLoopParams<'_, '_>) {
    let mut fleet = EventLoopFleet::new(fetched);
    // The other tiers must first see the effects of the control step. Running until time 0 only
    // finds the next event.
    let until_ns = if fleet.event_loop.is_tier {
        0
    } else {
        Nanos::MAX
    };
    fleet.run_requests(until_ns);
}

/// Everything that the event loop reads and writes.
#[derive(SystemParam)]
pub(crate) struct EventLoopParams<'w, 's> {
    params: Res<'w, RunParams>,
    clock: ResMut<'w, Clock>,
    event_loop: ResMut<'w, EventLoop>,
    workers: ResMut<'w, Workers>,
    links: Res<'w, Links>,
    cookies: Res<'w, LastServers>,
    shards: Query<'w, 's, (&'static mut Servers, &'static mut Responses)>,
    nodes: Query<'w, 's, NodeData>,
}

/// [`EventLoopParams`] as plain references and slices.
pub(in crate::engine) struct EventLoopFleet<'w> {
    /// The parameters of the run.
    pub(crate) params: &'w RunParams,
    /// The current tick, and when the next control step is due.
    pub(crate) clock: &'w mut Clock,
    /// The state that the event loop keeps between steps.
    pub(crate) event_loop: &'w mut EventLoop,
    /// The buffers of the only task.
    pub(crate) workers: &'w mut Workers,
    links: &'w Links,
    cookies: &'w LastServers,
    /// The servers, in a single shard.
    pub(crate) servers: &'w mut [Servers],
    responses: &'w mut [Responses],
    /// The components of the nodes.
    pub(crate) nodes: NodeColumns<'w>,
}

impl<'w> EventLoopFleet<'w> {
    /// Unwraps the system parameters.
    #[inline]
    pub(crate) fn new(fetched: EventLoopParams<'w, '_>) -> Self {
        let (servers, responses) = columns(fetched.shards);
        Self {
            params: fetched.params.into_inner(),
            clock: fetched.clock.into_inner(),
            event_loop: fetched.event_loop.into_inner(),
            workers: fetched.workers.into_inner(),
            links: fetched.links.into_inner(),
            cookies: fetched.cookies.into_inner(),
            servers,
            responses,
            nodes: NodeColumns::new(fetched.nodes),
        }
    }
}
