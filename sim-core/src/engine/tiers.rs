//! Multi-tier runs: the servers of one fleet call the load balancers of another.
//!
//! Each tier is a world of its own, with its own schedules and the same tick length. Tier 0 gets
//! the requests of the clients, and a tier calls only tiers with higher numbers. Within a tick, the
//! tiers run in that order. A call therefore reaches its load balancer without delay, as it does
//! with a client library or a sidecar. A response or a cancellation takes one hop of the called
//! tier's network. That is at least a tick long, so it always belongs to a later tick.
//!
//! With event loops, the tier with the earliest event runs until another tier could affect it. The
//! turns are too short to run a schedule for each, so they borrow the event loops directly.

use bevy_ecs::prelude::*;
use bevy_ecs::system::SystemState;

use super::columns::columns;
use super::components::{InFlight, NextWakeup, Servers, Traffic};
use super::resources::{Clock, RunParams, Workers};
use super::schedule::TickSchedules;
use super::systems::event_loop::{EventLoop, EventLoopFleet, EventLoopParams};
use crate::config::Scenario;
use crate::config::params::zones::nodes_of_callers;
use crate::model::origin::Origin;
use crate::node::counters::EndedCall;
use crate::node::requests::timers::Timer;
use crate::node::traffic::Arrival;
use crate::server::event::calls::Call;
use crate::util::time::Nanos;

/// Runs the tiers in step and carries calls and responses between them. All lists are by tier.
pub(crate) struct Tiers {
    /// The shortest delay of a response or a cancellation between two tiers.
    min_hop_ns: Nanos,
    /// How each tier is connected to the others.
    links: Vec<TierLinks>,
    has_started: bool,
    /// A buffer for the calls of one tier while they are delivered.
    calls: Vec<Call>,
}

/// The connections of one tier.
struct TierLinks {
    /// The delay of a response from this tier, or of a cancellation to it.
    hop_ns: Nanos,
    /// The tiers that call it, in the order of [`RunParams::callers`].
    callers: Vec<usize>,
    /// The node that each calling server uses.
    node_of_caller: Vec<u32>,
    /// The tiers that it calls, indexed by [`Call::callee`], each with the number that this tier's
    /// first server has among the callers there.
    callees: Vec<(usize, u32)>,
}

impl Tiers {
    /// Connects the tiers of `scenario`. `fleets` has the fleet of each tier.
    pub(crate) fn new(scenario: &Scenario, fleets: &mut [TierWorld]) -> Self {
        for fleet in &mut *fleets {
            if let Some(mut event_loop) = fleet.world.get_resource_mut::<EventLoop>() {
                event_loop.is_tier = true;
            }
        }
        let params = |tier: usize| fleets[tier].world.resource::<RunParams>();
        let links = (0..fleets.len()).map(|tier| {
            let callers = scenario.callers(tier);
            let contexts = callers.iter().map(|&caller| &params(caller).context);
            let with_first_id = |callee: usize| {
                let earlier = scenario
                    .callers(callee)
                    .iter()
                    .filter(|&&other| other < tier);
                (callee, earlier.map(|&other| params(other).servers).sum())
            };
            TierLinks {
                hop_ns: scenario.service(tier).hop_ns(),
                callers: callers.to_vec(),
                node_of_caller: nodes_of_callers(
                    params(tier).nodes,
                    params(tier).zones.as_ref(),
                    contexts,
                ),
                callees: scenario
                    .callees(tier)
                    .into_iter()
                    .map(with_first_id)
                    .collect(),
            }
        });
        let links: Vec<TierLinks> = links.collect();
        Self {
            min_hop_ns: links[1..]
                .iter()
                .map(|tier| tier.hop_ns)
                .fold(Nanos::MAX, Nanos::min),
            links,
            has_started: false,
            calls: Vec::new(),
        }
    }

    /// Simulates the next tick in which any tier has work. Returns false if the run has ended.
    pub(crate) fn step(&mut self, tiers: &mut [TierWorld]) -> bool {
        if !std::mem::replace(&mut self.has_started, true) {
            for tier_index in 0..tiers.len() {
                self.run_tick(tier_index, tiers);
            }
        }
        let mut event_loops: Vec<_> = tiers.iter_mut().filter_map(TierWorld::event_loop).collect();
        let now_ns = if event_loops.is_empty() {
            tiers
                .iter()
                .map(TierWorld::next_tick_ns)
                .fold(Nanos::MAX, Nanos::min)
        } else {
            self.run_event_loops(&mut event_loops)
        };
        for tier_index in 0..tiers.len() {
            let tier = &mut tiers[tier_index];
            if tier.next_tick_ns() == now_ns {
                if !tier.schedules.advance_clock(&mut tier.world) && tier_index == 0 {
                    return false;
                }
                self.run_tick(tier_index, tiers);
            }
        }
        true
    }

    /// Runs the current tick of one tier, and delivers its messages to the others.
    fn run_tick(&mut self, tier_index: usize, tiers: &mut [TierWorld]) {
        let tier = &mut tiers[tier_index];
        tier.schedules.run_tick(&mut tier.world);
        self.forward_messages(tier_index, tiers);
    }

    /// Processes the request events before the next tick of any tier, and returns its start.
    fn run_event_loops(&mut self, tiers: &mut [EventLoopFleet<'_>]) -> Nanos {
        loop {
            // The earliest tier may run until a lower-numbered tier can call it, which takes no
            // time, or a higher-numbered tier can respond, which takes one hop.
            let mut earliest = 0;
            let mut now_ns = Nanos::MAX;
            let mut until_ns = Nanos::MAX;
            for (tier_index, tier) in tiers.iter().enumerate() {
                let next_ns = tier.event_loop.next_ns;
                if next_ns < now_ns {
                    (earliest, until_ns, now_ns) = (tier_index, now_ns, next_ns);
                } else {
                    until_ns = until_ns.min(next_ns.saturating_add(self.min_hop_ns));
                }
            }
            if now_ns == tiers[earliest].clock.next_tick_ns() {
                return now_ns;
            }
            tiers[earliest].run_requests(until_ns);
            self.forward_messages(earliest, tiers);
        }
    }

    /// Delivers the calls that a tier has made, and the responses that it has produced.
    #[inline]
    fn forward_messages(&mut self, tier_index: usize, tiers: &mut [impl Tier]) {
        let (callers, rest) = tiers.split_at_mut(tier_index);
        let [tier, callees @ ..] = rest else { return };
        let source = tier.port();

        for calls in source
            .servers
            .iter_mut()
            .filter_map(Servers::outgoing_calls)
        {
            if self.calls.is_empty() {
                std::mem::swap(&mut self.calls, calls);
            } else {
                self.calls.append(calls);
            }
        }
        if !self.calls.is_empty() {
            self.calls.sort_unstable();
            for calls in self.calls.chunk_by(|a, b| a.callee == b.callee) {
                let (callee, first_id) =
                    self.links[tier_index].callees[usize::from(calls[0].callee)];
                let links = &self.links[callee];
                let mut port = callees[callee - tier_index - 1].port();
                for &(mut call) in calls {
                    call.caller.server += first_id;
                    let node = links.node_of_caller[call.caller.server as usize];
                    port.receive_call(&call, node, links.hop_ns);
                }
            }
            self.calls.clear();
        }

        let Some(calling_servers) = &source.params.callers else {
            return;
        };
        let links = &self.links[tier_index];
        let position = |(_, caller, _): &EndedCall| calling_servers.position(caller.server);
        for worker in &mut source.workers.0 {
            for ended in worker
                .ended_calls
                .chunk_by(|a, b| position(a) == position(b))
            {
                let position = position(&ended[0]);
                let mut port = callers[links.callers[position]].port();
                for &(at_ns, mut caller, status) in ended {
                    caller.server -= calling_servers.first_ids[position];
                    let at_ns = at_ns + links.hop_ns;
                    let shard = Servers::shard_of(port.servers, caller.server);
                    port.servers[shard].end_call(port.params, at_ns, caller, status);
                    port.wake_at(at_ns);
                }
            }
            worker.ended_calls.clear();
        }
    }
}

/// A tier that can exchange messages: a whole [`TierWorld`], or its borrowed event loop.
trait Tier {
    /// Borrows the state that other tiers access.
    fn port(&mut self) -> Port<'_>;
}

/// The part of a fleet that other tiers read and write.
struct Port<'a> {
    params: &'a RunParams,
    clock: &'a mut Clock,
    event_loop: Option<&'a mut EventLoop>,
    workers: &'a mut Workers,
    servers: &'a mut [Servers],
    traffic: &'a mut [Traffic],
    in_flight: &'a mut [InFlight],
    wakeups: &'a mut [NextWakeup],
}

impl Port<'_> {
    /// Makes the fleet process an event at `at_ns`.
    #[inline]
    fn wake_at(&mut self, at_ns: Nanos) {
        match &mut self.event_loop {
            Some(event_loop) => event_loop.next_ns = event_loop.next_ns.min(at_ns),
            None => self.clock.requests_at(self.params.ticks.tick_of(at_ns)),
        }
    }

    /// Hands a call to `node`. A call without work cancels an earlier one.
    #[inline]
    fn receive_call(
        &mut self,
        &Call {
            at_ns,
            caller,
            work,
            ..
        }: &Call,
        node: u32,
        hop_ns: Nanos,
    ) {
        if let Some(work) = work {
            let key = self.params.key_of_call(work);
            let arrival = Arrival {
                at_ns,
                work,
                key,
                origin: Origin::Caller(caller),
            };
            if let Some(event_loop) = &mut self.event_loop {
                event_loop.push_call(node, arrival);
            } else {
                self.traffic[node as usize].inject(node, arrival);
                self.wakeups[node as usize].requests_ns = 0;
            }
            return self.wake_at(at_ns);
        }
        let at_ns = at_ns + hop_ns;
        let timer = Timer::caller_canceled(at_ns, caller);
        // If nodes can crash, the call may have failed over to any other node.
        let can_crash = !self.params.plan.nodes.is_empty();
        for node in if can_crash {
            0..self.params.nodes
        } else {
            node..node + 1
        } {
            self.in_flight[node as usize].timers.set(timer);
            let wakeup = &mut self.wakeups[node as usize];
            wakeup.requests_ns = wakeup.requests_ns.min(at_ns);
            if let Some(event_loop) = &mut self.event_loop {
                event_loop.wake_node(node, at_ns);
            }
        }
        self.wake_at(at_ns);
    }
}

/// The system parameters that make up a [`Port`].
type PortParams = (
    Res<'static, RunParams>,
    ResMut<'static, Clock>,
    Option<ResMut<'static, EventLoop>>,
    ResMut<'static, Workers>,
    Query<'static, 'static, &'static mut Servers>,
    Query<
        'static,
        'static,
        (
            &'static mut Traffic,
            &'static mut InFlight,
            &'static mut NextWakeup,
        ),
    >,
);

/// One tier of a run: its world, and the schedules that run it.
pub(crate) struct TierWorld {
    /// The entities and resources.
    pub(crate) world: World,
    /// The schedules that were built for `world`.
    pub(crate) schedules: TickSchedules,
    port: SystemState<PortParams>,
    /// `None` if the fleet has no event loop.
    event_loop: Option<SystemState<EventLoopParams<'static, 'static>>>,
}

impl TierWorld {
    /// Builds the schedules for a world from [`super::spawn::spawn_fleet`].
    pub(crate) fn new(mut world: World) -> Self {
        let has_event_loop = world.contains_resource::<EventLoop>();
        Self {
            schedules: TickSchedules::new(&mut world),
            port: SystemState::new(&mut world),
            event_loop: has_event_loop.then(|| SystemState::new(&mut world)),
            world,
        }
    }

    /// Returns the start of the next tick in which the fleet has work.
    fn next_tick_ns(&self) -> Nanos {
        self.world.resource::<Clock>().next_tick_ns()
    }

    /// Borrows the event loop, if the fleet has one.
    fn event_loop(&mut self) -> Option<EventLoopFleet<'_>> {
        let fetched = self.event_loop.as_mut()?.get_mut(&mut self.world);
        Some(EventLoopFleet::new(
            fetched.expect("the world has all resources"),
        ))
    }
}

impl Tier for TierWorld {
    fn port(&mut self) -> Port<'_> {
        let (params, clock, event_loop, workers, shards, nodes) = self
            .port
            .get_mut(&mut self.world)
            .expect("the world has all resources");
        let (traffic, in_flight, wakeups) = columns(nodes);
        Port {
            params: params.into_inner(),
            clock: clock.into_inner(),
            event_loop: event_loop.map(ResMut::into_inner),
            workers: workers.into_inner(),
            servers: columns(shards),
            traffic,
            in_flight,
            wakeups,
        }
    }
}

impl Tier for EventLoopFleet<'_> {
    #[inline]
    fn port(&mut self) -> Port<'_> {
        Port {
            params: self.params,
            clock: self.clock,
            event_loop: Some(self.event_loop),
            workers: self.workers,
            servers: self.servers,
            traffic: self.nodes.traffic,
            in_flight: self.nodes.in_flight,
            wakeups: self.nodes.wakeup,
        }
    }
}
