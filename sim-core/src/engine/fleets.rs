//! Fleets behind fleets: servers of one call the load balancers of another.
//!
//! Each fleet has a world of its own, and all have the same ticks. In a tick they take turns from the front to the back. So a
//! call reaches its load balancer at once, as if that were a part of the caller: a library, a sidecar, a proxy that is both. Its
//! answer takes a hop, which is no shorter than a tick, and so does the news that a caller has gone: both are there for a later tick.
//! With event loops, the fleet with the earliest event has its turn, until another one may have anything to tell.

use bevy_ecs::prelude::*;
use bevy_ecs::system::SystemState;

use super::event_loop;
use super::state::{NodeQuery, Nodes, Run, ShardQuery, Shards, Tick};
use super::tick::{self, TICKS_A_CALL};
use crate::base::ids::ServerId;
use crate::base::time::Nanos;
use crate::config::Scenario;
use crate::config::setup::zones::nodes_of_callers;
use crate::node::requests::timers::{Timer, TimerKind};
use crate::node::traffic::Arrival;
use crate::server::Servers;
use crate::server::event::calls::Call;

type Parts =
    (ResMut<'static, Run>, Query<'static, 'static, ShardQuery>, Query<'static, 'static, NodeQuery>);

/// All fleets of a run; the world of the one in front, which is number 0, is elsewhere.
pub struct Fleets {
    pub behind: Vec<World>,
    states: Vec<SystemState<Parts>>,
    mail: Mail,
}

/// What fleets tell each other. Lists are by number of the fleet.
struct Mail {
    hop_ns: Nanos,
    has_begun: bool,
    /// Those of one fleet, while they are handed on.
    calls: Vec<Call>,
    /// The fleet that calls it.
    callers: Vec<usize>,
    /// Its load balancer for each server that may call it.
    nodes: Vec<Vec<u32>>,
    /// The fleet that each of its groups of servers calls.
    called: Vec<Vec<usize>>,
}

impl Fleets {
    pub fn new(scenario: &Scenario, front: &mut World, mut behind: Vec<World>) -> Self {
        let callers = scenario.behind.iter().map(|fleet| fleet.caller);
        let callers: Vec<usize> = std::iter::once(0).chain(callers).collect();
        let worlds = std::iter::once(&*front).chain(&behind);
        let setups: Vec<_> = worlds.map(|world| &world.resource::<Run>().setup).collect();
        let nodes = setups.iter().zip(&callers).map(|(setup, &caller)| {
            nodes_of_callers(setup.nodes, setup.zones.as_ref(), setups[caller])
        });
        let nodes = nodes.collect();
        let states = std::iter::once(front).chain(&mut behind).map(SystemState::new).collect();
        let mail = Mail {
            hop_ns: scenario.hop_ns(),
            has_begun: false,
            calls: Vec::new(),
            callers,
            nodes,
            called: scenario.called_by_group(),
        };
        Self { behind, states, mail }
    }

    /// Simulates some ticks, or until the run has ended.
    pub fn advance(&mut self, front: &mut World) {
        let worlds = std::iter::once(front).chain(&mut self.behind);
        let parts = self.states.iter_mut().zip(worlds);
        let mut parts: Vec<_> = parts
            .map(|(state, world)| state.get_mut(world).expect("every world has them"))
            .collect();
        let fleets = parts.iter_mut().map(|(run, shards, nodes)| Tick {
            run: run.bypass_change_detection(),
            shards: Shards::bind(shards).expect("there are servers"),
            nodes: Nodes::bind(nodes).expect("there are load balancers"),
        });
        let mut fleets: Vec<Tick<'_>> = fleets.collect();
        if !std::mem::replace(&mut self.mail.has_begun, true) {
            (0..fleets.len()).for_each(|number| self.mail.begin_tick(number, &mut fleets));
        }
        for _ in 0..TICKS_A_CALL {
            self.mail.step(&mut fleets);
            if fleets[0].run.clock.finished || fleets[0].run.clock.parallel {
                return;
            }
        }
    }

    /// The run ends at the same moment for all.
    pub fn stop(mut self, front: &World) -> Vec<World> {
        let tick = front.resource::<Run>().clock.tick;
        for world in &mut self.behind {
            world.resource_mut::<Run>().clock.tick = tick;
        }
        self.behind
    }
}

/// When anything next happens in a fleet [ns].
fn next_ns(fleet: &Tick<'_>) -> Nanos {
    fleet.run.event_loop.as_ref().map_or_else(|| fleet.run.clock.next_ns(), |events| events.next_ns)
}

/// Another fleet makes something happen at this moment.
fn wake(Run { setup, clock, event_loop, .. }: &mut Run, at_ns: Nanos) {
    match event_loop {
        Some(events) => events.next_ns = events.next_ns.min(at_ns),
        None => clock.next_request = clock.next_request.min(setup.ticks.tick_of(at_ns)),
    }
}

impl Mail {
    /// Simulates the next tick of each fleet in which anything happens then; with event loops, up to the next control step.
    fn step(&mut self, fleets: &mut [Tick<'_>]) {
        let now_ns = loop {
            let (mut number, mut now_ns) = (0, Nanos::MAX);
            // Those in front may call at once, and those behind answer after a hop.
            let mut until_ns = Nanos::MAX;
            for (other, other_ns) in fleets.iter().map(next_ns).enumerate() {
                if other_ns < now_ns {
                    (number, until_ns, now_ns) = (other, now_ns, other_ns);
                } else {
                    until_ns = until_ns.min(other_ns.saturating_add(self.hop_ns));
                }
            }
            if now_ns == fleets[number].run.clock.next_ns() {
                break now_ns;
            }
            event_loop::run(&mut fleets[number], until_ns);
            self.tell(number, fleets);
        };
        for number in 0..fleets.len() {
            if fleets[number].run.clock.next_ns() == now_ns {
                tick::close(&mut fleets[number]);
                if fleets[0].run.clock.finished {
                    return;
                }
                self.begin_tick(number, fleets);
            }
        }
    }

    /// With an event loop only the control phases: others must hear of them first.
    fn begin_tick(&mut self, number: usize, fleets: &mut [Tick<'_>]) {
        tick::handle(&mut fleets[number], 0);
        self.tell(number, fleets);
    }

    /// Hands on the calls that the servers of a fleet have made, and tells its callers which of theirs have ended.
    #[inline]
    fn tell(&mut self, number: usize, fleets: &mut [Tick<'_>]) {
        let (before, rest) = fleets.split_at_mut(number);
        let [fleet, after @ ..] = rest else { return };
        for calls in fleet.shards.servers.iter_mut().filter_map(Servers::calls) {
            if self.calls.is_empty() {
                std::mem::swap(&mut self.calls, calls);
            } else {
                self.calls.append(calls);
            }
        }
        if !self.calls.is_empty() {
            self.calls.sort_unstable();
            for call in &self.calls {
                let group = fleet.run.setup.group_of(ServerId(call.caller.number));
                let called = self.called[number][group];
                let node = self.nodes[called][call.caller.number as usize];
                self.deliver(call, node, &mut after[called - number - 1]);
            }
            self.calls.clear();
        }
        let Some(caller) = before.get_mut(self.callers[number]) else { return };
        for worker in &mut fleet.run.workers {
            while let Some((at_ns, session, outcome)) = worker.ended.pop() {
                let shard = Servers::shard_of(caller.shards.servers, session.number);
                let at_ns = at_ns + self.hop_ns;
                caller.shards.servers[shard].end_call(&caller.run.setup, at_ns, session, outcome);
                wake(caller.run, at_ns);
            }
        }
    }

    /// Hands a call to a load balancer of a fleet.
    fn deliver(&self, &Call { at_ns, caller, demand }: &Call, node: u32, fleet: &mut Tick<'_>) {
        let Tick { run, nodes, .. } = fleet;
        if let Some(demand) = demand {
            let key = run.setup.key_of_call(demand);
            let arrival = Arrival { at_ns, demand, key, session: caller };
            if let Some(events) = &mut run.event_loop {
                events.hand(node, arrival);
            } else {
                nodes.traffic[node as usize].hand(node, arrival);
                nodes.wake[node as usize].requests_ns = 0;
            }
            return wake(run, at_ns);
        }
        let at_ns = at_ns + self.hop_ns;
        let timer =
            Timer { at_ns, kind: TimerKind::HangUp, number: caller.earlier, slot: caller.number };
        // After a crash of its load balancer, another one may have the call.
        for node in
            if run.setup.plan.nodes.is_empty() { node..node + 1 } else { 0..run.setup.nodes }
        {
            nodes.in_flight[node as usize].timers.set(timer);
            let wake = &mut nodes.wake[node as usize];
            wake.requests_ns = wake.requests_ns.min(at_ns);
            run.event_loop.iter_mut().for_each(|events| events.wake(at_ns, node));
        }
        wake(run, at_ns);
    }
}
