//! Nodes handle the responses and requests of a tick, and select a server for each attempt.
//!
//! There are two loops: a fast one for runs in which every request ends with its first response, and a general one.

#![expect(clippy::inline_always, reason = "a call costs 20 instructions: it saves every register")]

mod bulk; // the fast loop
mod general;
mod giving_up;
mod hand_over; // from prefill to decode
mod own; // timers, and clients in a closed loop
pub mod single; // one event at a time
mod waiting; // requests without a server

use super::clock::Clock;
use super::state::{Node, NodeStreams, Run, Tick, Wake};
use crate::base::ids::ServerId;
use crate::base::time::Nanos;
use crate::base::timing_wheel::Wheel;
use crate::config::OnNoServer;
use crate::config::setup::Setup;
use crate::messages::attempt_result::AttemptResult;
use crate::messages::{Dispatch, Message, Response, Responses};
use crate::model::session::Session;
use crate::node::counters::{NodeCounters, WorkerBuffers};
use crate::node::health::HealthRules;
use crate::node::partitions::Links;
use crate::node::requests::InFlight;
use crate::node::requests::waiting::ClientRequest;
use crate::node::sessions::LastServers;
use crate::node::traffic::Traffic;
use crate::policy::view::{Candidates, Freshness, TOUCH_SERVERS, View};
use crate::policy::{Policy, fallback, with_policy};

/// Puts a [`NodeLoop`] together. The policy is a part of the node that the caller has borrowed.
macro_rules! node_loop {
    ($shared:expr, $id:expr, $node:ident, $worker:expr, $policy:expr, $can_panic:expr) => {
        NodeLoop {
            policy: $policy,
            setup: $shared.setup,
            start_ns: $shared.start_ns,
            freshness: if $can_panic && $node.health.panics {
                &Freshness::ALL
            } else {
                $shared.freshness
            },
            links: $shared.links,
            cookies: $shared.cookies,
            responses: $shared.responses,
            id: $id,
            view: $node.view,
            in_flight: $node.in_flight,
            streams: $node.streams,
            meters: $node.meters,
            worker: $worker,
            rules: $node.health,
            traffic: $node.traffic,
        }
    };
}
use node_loop;

/// What all nodes read in a tick.
#[derive(Clone, Copy)]
pub struct Shared<'a> {
    pub setup: &'a Setup,
    pub start_ns: Nanos,
    pub freshness: &'a Freshness,
    pub links: &'a Links,
    pub cookies: &'a LastServers,
    pub responses: &'a [Responses],
}

/// After a node has handled requests at `now_ns`: sets its [`Wake`], and returns whether the next control step has to deal with anything.
#[inline(always)]
fn rest(setup: &Setup, now_ns: Nanos, node: Node<'_>) -> bool {
    let Node { wake, in_flight, traffic, health, .. } = node;
    wake.requests_ns =
        in_flight.timers.next_ns().min(traffic.next_ns()).min(traffic.next_client_ns());
    if !in_flight.waiting.requests.is_empty() {
        // They are tried on every boundary.
        let boundary_ns = setup.ticks.round_up(now_ns + 1);
        wake.requests_ns = wake.requests_ns.min(boundary_ns).min(in_flight.waiting.next_ns());
    }
    if health.has_news() {
        wake.rules_quantum = 0;
        return true;
    }
    in_flight.sessions.as_ref().is_some_and(|sessions| !sessions.answered.is_empty())
}

pub fn run(tick: &mut Tick<'_>) {
    let Run { setup, clock, workers, cookies, .. } = &mut *tick.run;
    let responses = &*tick.shards.responses;
    let (start_ns, Clock { freshness, links, boundary, .. }) = (clock.now_ns(), &*clock);
    let shared = Shared { setup, start_ns, freshness, links, cookies, responses };
    let end_ns = start_ns + setup.ticks.tick_ns;
    // The servers have received what arrives in this tick.
    let wheels = workers.iter_mut().flat_map(|worker| &mut worker.outbox.by_shard);
    wheels.for_each(|wheel| wheel.clear(clock.tick));
    let wake = &mut *tick.nodes.wake;
    for shard in responses {
        shard.for_receivers(|node| wake[node as usize].requests_ns = 0);
    }
    tick.nodes.for_workers(0, clock.tasks(workers), &|first, nodes, worker| {
        let is_awake = |wake: &Wake| wake.requests_ns < end_ns;
        let (mut nodes, mut place) = (nodes.aligned(), 0);
        while let Some(idle) = nodes.wake[place..].iter().position(is_awake) {
            place += idle;
            let id = (first + place) as u32;
            decide(&shared, boundary.is_some(), id, nodes.one(place), worker);
            place += 1;
        }
    });
    clock.events = workers.iter_mut().map(|worker| std::mem::take(&mut worker.events)).sum();
    clock.parallel = clock.events >= clock.parallel_from;
    if workers.iter_mut().any(|worker| std::mem::take(&mut worker.has_news)) {
        clock.call_control(start_ns);
    }
}

/// The next tick in which a request, a timer or a message to a server is due.
pub fn next_due(tick: &Tick<'_>) -> u64 {
    let Tick { run: Run { setup, workers, .. }, nodes, .. } = tick;
    let own_ns = nodes.wake.iter().map(|wake| wake.requests_ns).fold(Nanos::MAX, Nanos::min);
    let own = if own_ns < Nanos::MAX { setup.ticks.tick_of(own_ns) } else { u64::MAX };
    let wheels = workers.iter().flat_map(|worker| &worker.outbox.by_shard);
    wheels.filter_map(Wheel::next_due).fold(own, u64::min)
}

fn decide(
    shared: &Shared<'_>,
    is_boundary: bool,
    id: u32,
    node: Node<'_>,
    worker: &mut WorkerBuffers,
) {
    let Shared { setup, start_ns, responses, .. } = *shared;
    let end_ns = start_ns + setup.ticks.tick_ns;
    let mut sorter = None;
    let due = if let [shard] = responses {
        shard.to_node(id)
    } else {
        let sorter = sorter.insert(std::mem::take(&mut worker.sorter));
        let inbox = responses.iter().flat_map(|shard| shard.to_node(id)).copied();
        let offset_ns = |r: &Response| r.moment.offset_ns(&setup.ticks);
        sorter.sort(inbox, setup.ticks.tick_ns, offset_ns, Response::precedes)
    };
    let mut arrivals = std::mem::take(&mut worker.arrivals);
    arrivals.clear();
    if !node.traffic.is_quiet_before(end_ns) {
        node.traffic.take_before(end_ns, &mut arrivals);
    }
    // The window starts and ends on boundaries, so never within a tick.
    let measured = setup.window().contains(&start_ns);
    node.meters.counts[usize::from(measured)].arrived += arrivals.len() as u64;
    worker.events += (arrivals.len() + due.len()) as u64;
    if node.view.states.len() > TOUCH_SERVERS {
        touch_ahead(node.view, due);
        let (view, stream) = (&*node.view, &node.streams.policy);
        with_policy!(&mut *node.index, p => p.touch_ahead(view, stream, arrivals.len()));
    }
    if setup.needs_general_loop {
        node_loop!(shared, id, node, worker, &mut **node.index, true).work(
            due,
            &arrivals,
            is_boundary,
        );
    } else {
        with_policy!(&mut *node.index, policy => {
            node_loop!(shared, id, node, worker, policy, false).work_in_bulk(due, &arrivals);
        });
    }
    worker.has_news |= rest(setup, start_ns, node);
    worker.arrivals = arrivals;
    if let Some(sorter) = sorter {
        worker.sorter = sorter;
    }
}

/// Prefetches the memory that the responses need. These reads do not depend on each other, so they overlap.
fn touch_ahead(view: &View, due: &[Response]) {
    let own = |response: &Response| view.states[ServerId(response.server)].own;
    std::hint::black_box(due.iter().fold(0, |sum, response| sum ^ own(response)));
}

/// A node during a tick. The fast loop calls its policy without dynamic dispatch.
struct NodeLoop<'a, P: ?Sized> {
    setup: &'a Setup,
    start_ns: Nanos,
    freshness: &'a Freshness,
    links: &'a Links,
    cookies: &'a LastServers,
    responses: &'a [Responses],
    id: u32,
    view: &'a mut View,
    policy: &'a mut P,
    in_flight: &'a mut InFlight,
    streams: &'a mut NodeStreams,
    meters: &'a mut NodeCounters,
    worker: &'a mut WorkerBuffers,
    rules: &'a mut HealthRules,
    traffic: &'a mut Traffic,
}

impl<P: Policy + ?Sized> NodeLoop<'_, P> {
    fn is_measured(&self, arrived_ns: Nanos) -> bool {
        self.setup.window().contains(&arrived_ns)
    }

    /// Policies choose eligible servers. In a panic, priority levels use others too.
    fn check_choice(&self, candidates: &Candidates<'_>, chosen: Option<ServerId>) {
        debug_assert!(
            self.setup.sets.is_some()
                || chosen.is_none_or(|server| candidates.is_eligible(server.0, false)),
            "the policy {} has chosen {chosen:?}, which is not eligible",
            self.setup.policy.name()
        );
    }

    /// The server that keeps the session of a request, or else the one that the policy selects.
    fn choose(
        &mut self,
        at_ns: Nanos,
        request: &ClientRequest,
        exclude: Option<ServerId>,
    ) -> Option<ServerId> {
        let keeper = self.keeper(at_ns, request.session, exclude);
        keeper.or_else(|| self.select(at_ns, request, exclude))
    }

    /// Completes a request where clients come back, or servers remember them. Returns the server that it is bound to.
    #[inline(never)]
    fn recognise(&mut self, request: &mut ClientRequest) -> Option<ServerId> {
        let ClientRequest { arrived_ns, demand, key, session, .. } = *request;
        let number = self.setup.workload.sessions.map(|_| session.number);
        let connections = self.rules.connections.as_mut();
        request.connection = connections.map_or(0, |all| all.draw(self.setup, number, arrived_ns));
        request.demand = self.setup.demand_of(demand, key, session, request.client);
        request.key = if self.setup.hashes_sessions { session.id() } else { key };
        let connected = self.rules.connected(request.connection, arrived_ns);
        connected.or_else(|| self.keeper(arrived_ns, session, None))
    }

    fn keeper(
        &self,
        at_ns: Nanos,
        session: Session,
        exclude: Option<ServerId>,
    ) -> Option<ServerId> {
        let sessions = self.in_flight.sessions.as_ref()?;
        let candidates = Candidates::new(self.view, self.freshness, at_ns, exclude);
        sessions.keeper(self.setup, self.cookies, session, &candidates)
    }

    #[inline]
    fn select(
        &mut self,
        at_ns: Nanos,
        request: &ClientRequest,
        exclude: Option<ServerId>,
    ) -> Option<ServerId> {
        let candidates = Candidates::new(self.view, self.freshness, at_ns, exclude)
            .with_key(request.key)
            .within_pool()
            .with_slow_starts(self.rules.slow_starts(at_ns));
        if self.setup.needs.prompts {
            self.policy.ask(self.setup.prompt(request.demand, request.key));
        }
        if candidates.choosable() == 0 {
            return None;
        }
        let chosen = self.policy.choose(&candidates, &mut self.streams.policy);
        self.check_choice(&candidates, chosen);
        chosen
    }

    /// For a request without an eligible server: the fallback server, if the scenario has one.
    #[inline(always)]
    fn choose_fallback(&mut self, at_ns: Nanos) -> Option<ServerId> {
        std::hint::cold_path();
        if !matches!(self.setup.health.on_no_server, OnNoServer::LeastBad) {
            return None;
        }
        let candidates = Candidates::new(self.view, self.freshness, at_ns, None).within_pool();
        let server = fallback::choose(self.view, &candidates, &mut self.streams.policy)?;
        self.meters.least_bad += 1;
        Some(server)
    }

    #[inline]
    fn note_sent(&mut self, at_ns: Nanos, server: ServerId) {
        let state = self.view.count_own(server, true);
        self.policy.on_send(server, &state, at_ns);
    }

    #[inline(always)]
    fn send(&mut self, at_ns: Nanos, server: ServerId, request: u64, attempt: u32, demand: u64) {
        self.count_sent(server.0);
        self.post(at_ns, server, attempt, Message::Attempt { request, demand });
    }

    #[inline(always)]
    fn count_sent(&mut self, server: u32) {
        self.meters.dispatched += 1;
        self.meters.crossed += u64::from(self.setup.crosses(self.id, server));
    }

    /// Sends any message to a server.
    #[inline(always)]
    fn post(&mut self, at_ns: Nanos, server: ServerId, number: u32, message: Message) {
        let delay_ns = self.setup.to_server_ns(self.id, server.0, &mut self.streams.network);
        let (tick, offset_ns) = self.setup.ticks.split(at_ns + delay_ns);
        self.worker.outbox.push(tick, Dispatch::new(offset_ns, self.id, server.0, number, message));
    }

    fn forget_attempt(&mut self, server: ServerId, response: &AttemptResult) {
        let state = self.view.count_own(server, false);
        self.policy.on_response(server, &state, response);
    }
}
