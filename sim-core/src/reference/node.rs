//! A load balancer of the reference engine: what it knows, how it selects, who waits at it.

use std::collections::{BTreeMap, VecDeque};

use super::requests::Request;
use super::server::Check;
use super::{Event, Events};
use crate::base::ids::{NodeId, ServerId};
use crate::base::rng::Stream;
use crate::base::time::Nanos;
use crate::config::setup::Setup;
use crate::config::{Arrivals, LatencyTies, LowestLatencyConfig, OnNoServer, PolicyConfig};
use crate::engine::collect;
use crate::engine::components::NodeStreams;
use crate::messages::{Dispatch, Report};
use crate::model::result::{Outcome, RunResult};
use crate::model::session::Session;
use crate::node::counters::{KindCounters, NodeCounters};
use crate::node::gossip::GossipState;
use crate::node::health::HealthRules;
use crate::node::health::pacing::MISSES;
use crate::node::health::track::Now;
use crate::node::member::Cluster;
use crate::node::name_service;
use crate::node::peer_messages::PeerOutbox;
use crate::node::requests::budget::Budget;
use crate::node::requests::hedge_delay::HedgeDelay;
use crate::node::roster::NodeStatuses;
use crate::node::sessions::{LastServers, SessionNotes};
use crate::node::traffic::Traffic;
use crate::policy::view::{Candidates, Freshness, View};
use crate::policy::{SelectionIndex, fallback, tie_step};

pub struct Node<'a> {
    pub setup: &'a Setup,
    pub id: u32,
    pub view: View,
    pub index: SelectionIndex,
    scan: Option<LatencyScan>,
    pub rules: HealthRules,
    pub sharing: GossipState,
    pub cluster: Cluster,
    pub outbox: PeerOutbox,
    pub meters: NodeCounters,
    /// Of requests that have ended, and whether each is measured.
    pub latencies_ns: Vec<(bool, Nanos)>,
    /// Requests that have ended: when [ns], whose, and how.
    pub ended: Vec<(Nanos, Session, Outcome)>,
    kinds: KindCounters,
    pub traffic: Traffic,
    pub streams: NodeStreams,
    /// Requests with an attempt, by the number of their first one.
    pub requests: BTreeMap<u32, Request>,
    /// Requests without a server, each with a serial number.
    pub waiting: VecDeque<(u32, Request)>,
    waited: u32,
    pub attempts: u32,
    pub sessions: Option<Box<SessionNotes>>,
    /// What clients know.
    pub cookies: LastServers,
    pub retry_budget: Budget,
    pub hedge_budget: Budget,
    pub hedge_delay: Option<HedgeDelay>,
}

impl<'a> Node<'a> {
    pub fn new(setup: &'a Setup, arrivals: &Arrivals, id: NodeId, roster: &NodeStatuses) -> Self {
        let mut streams = NodeStreams::new(setup, id);
        let (index, scan) = selection(setup, id, &mut streams.policy);
        let mut rules = HealthRules::new(setup, id);
        rules.is_running = roster.is_running(id.0);
        let mut sharing = GossipState::new(setup, id);
        if !roster.is_up(id.0) {
            sharing.pause();
        }
        let hedge = setup.workload.attempts.hedge.as_ref();
        Self {
            setup,
            id: id.0,
            view: View::new(setup, setup.policy.corrects_own_sends()),
            index,
            scan,
            rules,
            sharing,
            cluster: Cluster::new(setup, id, roster),
            outbox: PeerOutbox::new(setup, id),
            meters: NodeCounters::default(),
            latencies_ns: Vec::new(),
            ended: Vec::new(),
            kinds: KindCounters::default(),
            traffic: Traffic::new(setup, arrivals, id),
            streams,
            requests: BTreeMap::new(),
            waiting: VecDeque::new(),
            waited: 0,
            attempts: 0,
            sessions: SessionNotes::new(setup),
            cookies: LastServers::default(),
            retry_budget: Budget::new(setup.workload.attempts.retries.budget_ppm),
            hedge_budget: Budget::new(hedge.map(|hedge| hedge.budget_ppm)),
            hedge_delay: hedge.map(HedgeDelay::new),
        }
    }

    /// Stops with everything in flight.
    pub fn stop(&mut self, now: &Now<'_>) {
        let waiting = std::mem::take(&mut self.waiting)
            .into_iter()
            .map(|(_, request)| request);
        for request in std::mem::take(&mut self.requests)
            .into_values()
            .chain(waiting)
        {
            self.close(
                &request,
                Outcome::Lost,
                now.quantum * self.setup.ticks.quantum_ns,
            );
        }
        self.retry_budget.reset();
        self.sessions
            .iter_mut()
            .for_each(|sessions| sessions.reset());
        self.hedge_budget.reset();
        self.hedge_delay.iter_mut().for_each(HedgeDelay::reset);
        self.rules.stop(now, &self.view);
        self.sharing.pause();
    }

    /// Starts again and knows no server.
    pub fn start(&mut self, starts: u32, quantum: u64) {
        let setup = self.setup;
        self.rules.start(quantum);
        self.view = View::empty(setup, setup.policy.corrects_own_sends());
        (self.index, self.scan) = selection(setup, NodeId(self.id), &mut self.streams.policy);
        self.learn(&name_service::known(setup, quantum));
        self.sharing.reset(setup, starts, quantum);
    }

    pub fn is_measured(&self, request: &Request) -> bool {
        self.setup.window().contains(&request.arrived_ns)
    }

    fn freshness(&self, at_ns: Nanos) -> Freshness {
        if self.rules.in_panic_mode {
            return Freshness::ALL;
        }
        Freshness::new(&self.setup.ticks, at_ns, self.setup.silence_ns)
    }

    pub fn listen(&mut self, at_ns: Nanos) {
        let freshness = Freshness::new(&self.setup.ticks, at_ns, self.setup.silence_ns);
        self.view.listen(freshness.oldest_live(at_ns));
    }

    /// What the name service tells.
    pub fn learn(&mut self, reports: &[Report]) {
        for report in reports {
            if self.view.merge(report) {
                let server = ServerId(report.server);
                self.index.on_report(server, &self.view.states[server]);
            }
        }
    }

    pub fn merge(&mut self, report: &Report) {
        self.meters.reports += 1;
        if self.view.merge(report) {
            let server = ServerId(report.server);
            self.index.on_report(server, &self.view.states[server]);
            if self.setup.gossip.is_some() {
                self.sharing.log.push(report, None, &self.view.versions);
            }
        }
    }

    /// Applies the health rules, due or not.
    pub fn judge(&mut self, now: &Now<'_>, events: &mut Events) {
        let rules = &mut self.rules;
        rules.apply(now, &mut self.view);
        for (arrival_ns, message) in rules
            .checks
            .iter_mut()
            .flat_map(|checks| checks.sent.drain(..))
        {
            let Dispatch {
                server,
                attempt: number,
                demand: response_delay_ns,
                ..
            } = message;
            let check = Check {
                node: self.id,
                number,
                response_delay_ns,
            };
            events.add(arrival_ns, Event::Check { server, check });
        }
        if rules.is_running {
            for server in rules.freed.drain(..) {
                self.index.on_report(server, &self.view.announce(server));
            }
            rules
                .forgotten
                .drain(..)
                .for_each(|server| self.sharing.forget(server));
        }
    }

    /// The server that keeps the session, or else the one that the policy selects.
    pub fn choose(
        &mut self,
        at_ns: Nanos,
        key: u64,
        session: Session,
        avoid: Option<ServerId>,
    ) -> Option<ServerId> {
        self.keeper(at_ns, session, avoid)
            .or_else(|| self.select(at_ns, key, avoid))
    }

    fn keeper(&self, at_ns: Nanos, session: Session, avoid: Option<ServerId>) -> Option<ServerId> {
        let candidates = Candidates::new(&self.view, &self.freshness(at_ns), at_ns, avoid);
        self.sessions
            .as_ref()?
            .keeper(self.setup, &self.cookies, session, &candidates)
    }

    fn select(&mut self, at_ns: Nanos, key: u64, avoid: Option<ServerId>) -> Option<ServerId> {
        let freshness = self.freshness(at_ns);
        let candidates = Candidates::new(&self.view, &freshness, at_ns, avoid)
            .with_key(key)
            .with_slow_starts(self.rules.slow_starts(at_ns));
        if candidates.choosable() == 0 {
            return None;
        }
        match &mut self.scan {
            Some(scan) => scan.choose(&candidates, &mut self.streams.policy),
            None => self.index.choose(&candidates, &mut self.streams.policy),
        }
    }

    /// The server for a new request: a recovering one only for a part of them; or the fallback one.
    fn choose_first(&mut self, at_ns: Nanos, key: u64) -> Option<ServerId> {
        let Some(server) = self.select(at_ns, key, None) else {
            if self.setup.health.on_no_server != OnNoServer::LeastBad {
                return None;
            }
            let freshness = self.freshness(at_ns);
            let candidates = Candidates::new(&self.view, &freshness, at_ns, None);
            let server = fallback::choose(&self.view, &candidates, &mut self.streams.policy);
            self.meters.least_bad += u64::from(server.is_some());
            return server;
        };
        let warming = self
            .rules
            .warming
            .as_mut()
            .filter(|_| !self.setup.policy.scales_weights());
        if warming.is_none_or(|warming| warming.stands(server, at_ns)) {
            return Some(server);
        }
        self.select(at_ns, key, Some(server)).or(Some(server))
    }

    /// Counts the end of a request, and how long its client waited.
    pub fn close(&mut self, request: &Request, outcome: Outcome, at_ns: Nanos) {
        let is_measured = self.is_measured(request);
        self.meters.end(is_measured, outcome);
        self.ended.push((at_ns, request.session, outcome));
        self.kinds.record(
            self.setup,
            (request.demand, None),
            request.arrived_ns..at_ns,
            outcome,
        );
        if outcome.has_latency() {
            let latency_ns = at_ns - request.arrived_ns;
            self.meters.latency_sum_ns[usize::from(is_measured)] += u128::from(latency_ns);
            self.latencies_ns.push((is_measured, latency_ns));
        }
    }

    /// A request that no node takes ends at once.
    pub fn miss(&mut self, request: &Request, outcome: Outcome) {
        let is_measured = self.is_measured(request);
        self.meters.counts[usize::from(is_measured)].arrived += 1;
        self.close(request, outcome, request.arrived_ns);
    }

    pub fn arrive(&mut self, mut request: Request, events: &mut Events) {
        let (setup, at_ns) = (self.setup, events.now_ns);
        let is_measured = self.is_measured(&request);
        self.meters.counts[usize::from(is_measured)].arrived += 1;
        self.retry_budget.earn();
        self.hedge_budget.earn();
        let number = setup.workload.sessions.map(|_| request.session.number);
        let connections = self.rules.connections.as_mut();
        request.connection = connections.map_or(0, |all| all.draw(setup, number, at_ns));
        let connected = self.rules.connected(request.connection, at_ns);
        let under_way = self.requests.len() + self.waiting.len();
        if setup
            .health
            .most_under_way()
            .is_some_and(|most| under_way >= most)
        {
            self.meters.over_limit += 1;
            return self.close(&request, Outcome::Rejected, at_ns);
        }
        if setup.health.has_no_connection(under_way) {
            return self.wait(request, events);
        }
        if let Some(server) = connected.or_else(|| self.keeper(at_ns, request.session, None)) {
            return self.open(request, server, events);
        }
        if self.waiting.is_empty()
            && let Some(server) = self.choose_first(at_ns, request.key)
        {
            return self.open(request, server, events);
        }
        match setup.health.on_no_server {
            OnNoServer::Queue {
                limit,
                is_only_for_full,
                ..
            } if self.waiting.len() < limit as usize
                && !(is_only_for_full && self.view.healthy() == 0) =>
            {
                self.wait(request, events);
            }
            _ => self.close(&request, Outcome::Rejected, at_ns),
        }
    }

    fn wait(&mut self, request: Request, events: &mut Events) {
        let serial = self.waited;
        self.waited += 1;
        self.waiting.push_back((serial, request));
        self.rules.track.detection.queued += 1;
        let at_ns = events.now_ns.saturating_add(wait_limit(self.setup).0);
        events.add(
            at_ns,
            Event::QueueTimeout {
                node: self.id,
                serial,
            },
        );
    }

    /// A request has waited too long for a server, unless it has been sent since.
    pub fn end_wait(&mut self, serial: u32, at_ns: Nanos) {
        let place = self
            .waiting
            .iter()
            .position(|&(waiting, _)| waiting == serial);
        if let Some((_, request)) = place.and_then(|place| self.waiting.remove(place)) {
            self.close(&request, wait_limit(self.setup).1, at_ns);
        }
    }

    /// A server in front no longer waits for the answer.
    pub fn hang_up(&mut self, caller: Session, events: &mut Events) {
        let mut requests = self.requests.iter();
        if let Some((&name, _)) = requests.find(|(_, request)| request.session == caller) {
            self.time_out(name, false, events);
        }
        let place = self
            .waiting
            .iter()
            .position(|(_, request)| request.session == caller);
        if let Some((_, request)) = place.and_then(|place| self.waiting.remove(place)) {
            self.close(&request, Outcome::TimedOut, events.now_ns);
        }
    }

    /// Sends waiting requests, in order, while the policy finds a server with room.
    pub fn serve_waiting(&mut self, events: &mut Events) {
        let (health, at_ns) = (&self.setup.health, events.now_ns);
        // These wait only for a connection.
        while !matches!(health.on_no_server, OnNoServer::Queue { .. })
            && !health.has_no_connection(self.requests.len())
            && let Some((_, request)) = self.waiting.pop_front()
        {
            let connected = self.rules.connected(request.connection, at_ns);
            let bound = connected.or_else(|| self.keeper(at_ns, request.session, None));
            match bound.or_else(|| self.choose_first(at_ns, request.key)) {
                Some(server) => self.open(request, server, events),
                None => self.close(&request, Outcome::Rejected, at_ns),
            }
        }
        let mut misses = 0;
        while misses < MISSES
            && !health.has_no_connection(self.requests.len())
            && let Some((_, request)) = self.waiting.front().cloned()
            && let Some(server) = self
                .rules
                .connected(request.connection, events.now_ns)
                .or_else(|| self.choose(events.now_ns, request.key, request.session, None))
        {
            let state = &self.view.states[server];
            let room = u32::from(state.capacity).saturating_sub(self.view.load(state));
            if room == 0 {
                misses += 1;
                continue;
            }
            self.waiting.pop_front();
            self.open(request, server, events);
            if let Some(pacing) = &mut self.rules.pacing {
                pacing.send(server, room, &mut self.view);
            }
        }
    }

    pub fn finish(&mut self, now: &Now<'_>, result: &mut RunResult) {
        let waiting = self.waiting.iter().map(|(_, request)| request);
        let left = self.requests.values().chain(waiting);
        for Request {
            arrived_ns, demand, ..
        } in left.clone()
        {
            self.kinds.record(
                self.setup,
                (*demand, None),
                *arrived_ns..result.end_ns,
                Outcome::InFlight,
            );
        }
        self.kinds.add_to(result);
        let left = left.map(|request| request.arrived_ns);
        let detection = self.rules.finish(now, &self.view);
        collect::add_node(now.setup, result, self.meters.clone(), detection, left);
    }
}

/// How long a request may wait for a server [ns], and how it ends then.
fn wait_limit(setup: &Setup) -> (Nanos, Outcome) {
    let client = (
        setup.workload.attempts.deadline_ns().unwrap_or(Nanos::MAX),
        Outcome::TimedOut,
    );
    match setup.health.on_no_server {
        OnNoServer::Queue { timeout_ns, .. } if timeout_ns < client.0 => {
            (timeout_ns, Outcome::Rejected)
        }
        _ => client,
    }
}

/// The policy; `lowest_latency` looks at every server instead of using its index.
fn selection(
    setup: &Setup,
    id: NodeId,
    stream: &mut Stream,
) -> (SelectionIndex, Option<LatencyScan>) {
    let config = match &setup.policy {
        PolicyConfig::LowestLatency(config) if setup.sets.is_none() => config.clone(),
        _ => return (SelectionIndex::new(setup, id, stream), None),
    };
    let mut first = stream.clone();
    let index = SelectionIndex::new(setup, id, stream);
    let rank = |_| {
        if config.ties == LatencyTies::Random {
            tie_step(&mut first)
        } else {
            0
        }
    };
    let ranks = (0..setup.servers).map(rank).collect();
    (
        index,
        Some(LatencyScan {
            config,
            ranks,
            newest: 0,
        }),
    )
}

/// The server with the lowest latency; of several, the one that was chosen the longest ago.
struct LatencyScan {
    config: LowestLatencyConfig,
    ranks: Vec<u64>,
    newest: u64,
}

impl LatencyScan {
    fn choose(&mut self, candidates: &Candidates<'_>, stream: &mut Stream) -> Option<ServerId> {
        let eligible =
            (0..candidates.len()).filter(|&s| candidates.is_eligible(s, self.config.capacity_gate));
        let latency = |s: u32| candidates.state(s).latency_ns.to_bits();
        let (_, rank, server) = eligible
            .map(|s| (latency(s), self.ranks[s as usize], s))
            .min()?;
        if self.config.ties == LatencyTies::Random {
            self.newest = self.newest.max(rank);
            self.ranks[server as usize] = self.newest + tie_step(stream);
        }
        Some(ServerId(server))
    }
}
