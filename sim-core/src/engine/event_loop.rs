//! The events of a small fleet one after the other, in place of the request phases: a tick with one event costs more than the event.
//!
//! Messages wait where they always do, but their ticks are long enough for several requests, and one may arrive in the tick in
//! which it is sent. Servers are ahead of load balancers by the shortest delay, so most attempts are served right after they are sent.

use std::borrow::Cow;
use std::collections::VecDeque;

use super::selection::Shared;
use super::selection::single::{self, NodeEvent};
use super::state::{Run, Tick};
use crate::base::time::{Nanos, seconds};
use crate::base::time_grid::Ticks;
use crate::config::setup::Setup;
use crate::config::{Arrivals, Scenario, TICK_NS_MAX};
use crate::messages::{Dispatch, Responses};
use crate::node::traffic::{Arrival, Traffic};
use crate::policy::view::Freshness;

/// More load balancers take phases: where every request ends with its first response, and otherwise.
const NODES_MAX: [u32; 2] = [16, 128];
/// With more arrivals in a tick, phases are as fast.
const ARRIVALS_MAX: f64 = 8.0;
/// Arrivals in a tick of messages, on average; with retries there are more messages.
const ARRIVALS: [f64; 2] = [8.0, 5.0];

#[derive(Debug)]
pub struct EventLoop {
    /// Nothing happens before, not even a control step [ns].
    pub next_ns: Nanos,
    /// The tick of messages after the one that is open.
    next_tick: u64,
    /// No message takes less [ns].
    delay_ns: Nanos,
    /// How far servers may be ahead [ns].
    lead_ns: Nanos,
    /// Attempts of a plain fleet that arrive after the next control step, in order, and when [ns].
    pub sent: VecDeque<(Nanos, Dispatch)>,
    /// No load balancer has anything to do by itself before this moment [ns], and which one is the first.
    own: (Nanos, u32),
    /// Of servers in front, in order, each with its load balancer.
    calls: VecDeque<(Arrival, u32)>,
    freshness: Freshness,
}

impl EventLoop {
    /// False if any of the fleets of a run needs phases, or is as fast with them.
    pub fn suits(fleets: &[(Cow<'_, Scenario>, Setup)]) -> bool {
        fleets.iter().all(|(scenario, setup)| {
            let is_general = setup.needs_general_loop || fleets.len() > 1;
            let has_events = setup.all_need_events || scenario.needs_events(&setup.policy);
            (is_general || !has_events && setup.node_server.constant_ns().is_some())
                && setup.plan.nodes.is_empty()
                && setup.plan.links.is_empty()
                && !setup.needs.messages()
                && !matches!(setup.workload.arrivals, Arrivals::Trace(_))
                && setup.nodes <= NODES_MAX[usize::from(is_general)]
                && scenario.arrivals_per_s() * seconds(setup.ticks.tick_ns) < ARRIVALS_MAX
        })
    }

    /// Also sets the ticks of messages.
    pub fn new(scenario: &Scenario, setup: &mut Setup) -> Self {
        let tick_ns = (ARRIVALS[usize::from(setup.needs_general_loop)] * 1e9
            / scenario.arrivals_per_s()) as Nanos;
        setup.fleet.ticks = Ticks::new(tick_ns.clamp(1, TICK_NS_MAX), setup.ticks.quantum_ns);
        let delay_ns = scenario.engine.tick_ns;
        // A control step that servers call for must find them at its moment.
        let lead_ns = if setup.can_break_down() { 0 } else { delay_ns };
        let freshness = Freshness::on_boundary(setup, 0);
        Self {
            sent: VecDeque::new(),
            next_ns: 0,
            next_tick: 0,
            delay_ns,
            lead_ns,
            own: (0, 0),
            calls: VecDeque::new(),
            freshness,
        }
    }

    /// A server in front calls its load balancer.
    pub fn hand(&mut self, node: u32, call: Arrival) {
        let order = |call: &Arrival| (call.at_ns, call.session, call.demand);
        if self.calls.back().is_none_or(|(last, _)| order(last) < order(&call)) {
            return self.calls.push_back((call, node));
        }
        let place = self.calls.partition_point(|(other, _)| order(other) < order(&call));
        self.calls.insert(place, (call, node));
    }

    /// The next event of a load balancer that is no response.
    #[inline]
    fn take_own(&mut self, at_ns: Nanos) -> (u32, NodeEvent) {
        let call = self.calls.pop_front_if(|_| at_ns < self.own.0);
        call.map_or((self.own.1, NodeEvent::Own), |(call, id)| (id, NodeEvent::Call(call)))
    }

    /// A load balancer has something to do at this moment.
    pub fn wake(&mut self, at_ns: Nanos, node: u32) {
        if at_ns < self.own.0 {
            self.own = (at_ns, node);
        }
    }
}

/// Handles what happens to requests before the next control step and before `until_ns`, from when on other fleets may have anything to
/// tell. What this one tells them may come back after a delay.
pub fn run(tick: &mut Tick<'_>, until_ns: Nanos) {
    if tick.run.setup.needs_general_loop {
        work(tick, until_ns);
    } else {
        work_plain(tick);
    }
}

/// The earliest of the moments of load balancers, and whose it is.
#[inline]
fn first(moments_ns: impl Iterator<Item = Nanos>) -> (Nanos, u32) {
    moments_ns
        .zip(0..)
        .fold((Nanos::MAX, 0), |first, own| if own.0 < first.0 { own } else { first })
}

fn work(tick: &mut Tick<'_>, mut until_ns: Nanos) {
    let Tick { run: Run { setup, clock, workers, cookies, event_loop, .. }, shards, nodes } = tick;
    let (Some(events), [worker], [servers], [responses]) =
        (event_loop, &mut workers[..], &mut *shards.servers, &mut *shards.responses)
    else {
        return;
    };
    let (setup, ticks, mut nodes) = (&*setup, setup.ticks, nodes.aligned());
    until_ns = until_ns.min(clock.next_ns());
    // The end of the run must find servers at its moment.
    let may_end = setup.calls_its_end() && clock.now_ns() >= setup.window_end_ns;
    let lead_ns = if may_end { 0 } else { events.lead_ns };
    loop {
        let end_ns = ticks.start_ns(events.next_tick);
        let start_ns = end_ns.wrapping_sub(ticks.tick_ns);
        let at =
            |offset_ns: Option<u32>| offset_ns.map_or(Nanos::MAX, |ns| start_ns + Nanos::from(ns));
        let answer = |responses: &mut Responses| {
            at(responses.first().map(|first| first.moment.offset_ns(&ticks)))
        };
        let mut limit_ns = until_ns.min(end_ns);
        let (mut due_ns, mut answer_ns) = (at(servers.next_offset_ns()), answer(responses));
        let next_ns = loop {
            let outbox = &mut worker.outbox.by_shard[0];
            let sent_ns = at(outbox.first(Dispatch::precedes).map(|sent| sent.offset_ns));
            let call = events.calls.front();
            let own_ns = call.map_or(events.own.0, |(call, _)| call.at_ns.min(events.own.0));
            let (server_ns, at_ns) = (sent_ns.min(due_ns), answer_ns.min(own_ns));
            if server_ns < limit_ns && server_ns < at_ns.saturating_add(lead_ns) {
                // Events at servers come before arrivals of the same moment.
                let has_events = if sent_ns < due_ns {
                    servers.receive(setup, start_ns, &outbox.take_first(), responses)
                } else {
                    servers.act(setup, start_ns, responses);
                    true
                };
                answer_ns = answer(responses);
                if !has_events {
                    continue;
                }
                due_ns = at(servers.next_offset_ns());
                if servers.has_breakdowns() {
                    until_ns = until_ns.min(clock.call_control(server_ns));
                }
                if servers.calls().is_some_and(|calls| !calls.is_empty()) {
                    until_ns = until_ns.min(server_ns + events.delay_ns);
                }
            } else if at_ns < limit_ns {
                let (id, event) = if at_ns == answer_ns {
                    let response = responses.take_first();
                    answer_ns = answer(responses);
                    (response.node, NodeEvent::Answer(response))
                } else {
                    events.take_own(at_ns)
                };
                events.freshness.renew(setup, at_ns);
                let (freshness, links) = (&events.freshness, &clock.links);
                let shared = Shared {
                    setup,
                    start_ns,
                    freshness,
                    links,
                    cookies,
                    responses: std::slice::from_ref(responses),
                };
                let node = (id, nodes.one(id as usize));
                if single::handle(&shared, node, worker, (at_ns, event))
                    || may_end && nodes.meters[id as usize].is_done()
                {
                    until_ns = until_ns.min(clock.call_control(at_ns));
                }
                if matches!(event, NodeEvent::Own) {
                    events.own = first(nodes.wake.iter().map(|wake| wake.requests_ns));
                } else {
                    events.wake(nodes.wake[id as usize].requests_ns, id);
                }
                if !worker.ended.is_empty() {
                    until_ns = until_ns.min(at_ns + events.delay_ns);
                }
            } else {
                break server_ns.min(at_ns);
            }
            limit_ns = limit_ns.min(until_ns);
        };
        if end_ns >= until_ns {
            events.next_ns = next_ns.min(end_ns).min(clock.next_ns());
            return;
        }
        worker.outbox.by_shard[0].open(events.next_tick);
        servers.open(events.next_tick);
        responses.open_for_single(events.next_tick);
        events.next_tick += 1;
    }
}

/// Every request ends with its first response, and attempts arrive in the order in which they are sent at servers that know at once when
/// they will answer. So only load balancers have events.
fn work_plain(tick: &mut Tick<'_>) {
    let Tick { run: Run { setup, clock, workers, cookies, event_loop, .. }, shards, nodes } = tick;
    let (Some(events), [worker], [servers], [responses]) =
        (event_loop, &mut workers[..], &mut *shards.servers, &mut *shards.responses)
    else {
        return;
    };
    let (setup, until_ns, links, nodes) =
        (&*setup, clock.next_ns(), &clock.links, &mut nodes.aligned());
    while let Some((at_ns, sent)) = events.sent.pop_front_if(|(at_ns, _)| *at_ns < until_ns) {
        servers.receive_plain(setup, at_ns, &sent, responses);
    }
    let mut end_ns = setup.ticks.start_ns(events.next_tick);
    loop {
        let (at_ns, id) = first(nodes.traffic.iter().map(Traffic::next_ns));
        let heard_ns = at_ns.min(until_ns - 1);
        loop {
            let start_ns = end_ns.wrapping_sub(setup.ticks.tick_ns);
            let shared = Shared {
                setup,
                start_ns,
                freshness: &events.freshness,
                links,
                cookies,
                responses: &[],
            };
            while let Some(first) = responses.first()
                && start_ns + Nanos::from(first.moment.offset_ns(&setup.ticks)) <= heard_ns
            {
                single::hear_plain(&shared, nodes, worker, &responses.take_first());
            }
            if heard_ns < end_ns {
                break;
            }
            responses.open_for_single(events.next_tick);
            events.next_tick += 1;
            end_ns += setup.ticks.tick_ns;
        }
        if at_ns >= until_ns {
            return;
        }
        events.freshness.renew(setup, at_ns);
        let shared = Shared {
            setup,
            start_ns: 0,
            freshness: &events.freshness,
            links,
            cookies,
            responses: &[],
        };
        match single::send_plain(&shared, nodes, worker, id) {
            Some((at_ns, sent)) if at_ns < until_ns => {
                servers.receive_plain(setup, at_ns, &sent, responses);
            }
            sent => events.sent.extend(sent),
        }
    }
}
