//! The fast loop, for runs without retries and timeouts: every request ends with its first response.
//!
//! Load balancers keep no list of requests: a response names its server, and when its request arrived. Responses and requests
//! only share the view. So a tick consists of three short loops: end the answered requests, select servers in the order of time,
//! and send the attempts. Each keeps its data in registers, which the general loop cannot.

use super::NodeLoop;
use crate::base::ids::ServerId;
use crate::base::time::Nanos;
use crate::messages::attempt_result::AttemptResult;
use crate::messages::{ArrivalOrder, Dispatch, Response, Status};
use crate::model::failure::FailureKind;
use crate::model::result::Outcome;
use crate::node::counters::WorkerBuffers;
use crate::node::traffic::Arrival;
use crate::policy::Policy;
use crate::policy::view::Candidates;

/// Instead of a server: none was eligible.
const NOBODY: u32 = u32::MAX;

impl<P: Policy + ?Sized> NodeLoop<'_, P> {
    pub(super) fn work_in_bulk(&mut self, due: &[Response], arrivals: &[Arrival]) {
        let mut chosen = std::mem::take(&mut self.worker.chosen);
        // After a crash of the load balancer, responses to requests that it has lost still come.
        let is_known = |response: &Response| response.request >= self.in_flight.since_ns;
        let mut known = Vec::new();
        let due = if self.in_flight.since_ns > 0 && !due.iter().all(is_known) {
            known.extend(due.iter().copied().filter(is_known));
            &known[..]
        } else {
            due
        };
        self.settle(due);
        self.choose_all(due, arrivals, &mut chosen);
        self.send_all(arrivals, &chosen);
        self.worker.chosen = chosen;
    }

    #[inline(never)]
    fn settle(&mut self, due: &[Response]) {
        let window = self.setup.window();
        let window_ns = window.end - window.start;
        // Earlier arrivals wrap around: one comparison.
        let is_measured = |r: &Response| r.request.wrapping_sub(window.start) < window_ns;
        let (mut measured, mut all_ok) = (0, true);
        for response in due {
            measured += usize::from(is_measured(response));
            all_ok &= response.moment.status() == Status::Ok;
        }
        if all_ok && (measured == 0 || measured == due.len()) {
            return self.record(usize::from(measured > 0), due);
        }
        for response in due {
            let measured = is_measured(response);
            match FailureKind::of(response.moment.status()) {
                None => self.record(usize::from(measured), std::slice::from_ref(response)),
                Some(kind) => self.meters.end(measured, kind.outcome()),
            }
        }
    }

    /// Counts successful requests that all arrived in the measurement window (1), or all outside (0).
    #[inline]
    fn record(&mut self, measured: usize, answered: &[Response]) {
        let (ticks, start_ns) = (self.setup.ticks, self.start_ns);
        let WorkerBuffers { latency, recent, .. } = &mut *self.worker;
        let latencies_ns = answered.iter().map(|response| {
            start_ns + Nanos::from(response.moment.offset_ns(&ticks)) - response.request
        });
        let sum_ns = latency[measured].record_all(latencies_ns, recent.recorder());
        self.meters.latency_sum_ns[measured] += sum_ns;
        self.meters.counts[measured].by_outcome[Outcome::Ok as usize] += answered.len() as u64;
    }

    /// Selects a server for every request, with the responses up to then.
    #[inline(never)]
    fn choose_all(&mut self, mut due: &[Response], arrivals: &[Arrival], chosen: &mut Vec<u32>) {
        chosen.resize(arrivals.len(), NOBODY);
        for (arrival, chosen) in arrivals.iter().zip(chosen) {
            let at_ns = arrival.at_ns;
            let offset_ns = (at_ns - self.start_ns) as u32;
            let moment = ArrivalOrder::new(&self.setup.ticks, offset_ns, Status::Failed);
            while let [response, rest @ ..] = due
                && response.moment <= moment
            {
                self.hear(response);
                due = rest;
            }
            *chosen = self.choose_once(at_ns).map_or(NOBODY, |server| server.0);
        }
        for response in due {
            self.hear(response);
        }
    }

    /// The server of a request, which ends here if there is none.
    #[inline(always)]
    fn choose_once(&mut self, at_ns: Nanos) -> Option<ServerId> {
        // Runs with keys or subsets use the general loop.
        let candidates = Candidates::new(self.view, self.freshness, at_ns, None);
        let found = self.policy.choose(&candidates, &mut self.streams.policy);
        self.check_choice(&candidates, found);
        let found = found.or_else(|| self.choose_fallback(at_ns));
        match found {
            Some(server) => self.note_sent(at_ns, server),
            None => self.meters.end(self.is_measured(at_ns), Outcome::Rejected),
        }
        found
    }

    /// What the three loops do with one request, but for sending its attempt. Returns when that arrives [ns].
    #[inline(always)]
    pub(super) fn take_plain_arrival(&mut self, arrival: Arrival) -> Option<(Nanos, Dispatch)> {
        let Arrival { at_ns, demand, .. } = arrival;
        let (node, server) = (self.id, self.choose_once(at_ns)?.0);
        self.count_sent(server);
        let delay_ns = self.setup.to_server_ns(node, server, &mut self.streams.network);
        let attempt = self.in_flight.next_number();
        Some((
            at_ns + delay_ns,
            Dispatch { offset_ns: 0, server, node, attempt, request: at_ns, demand },
        ))
    }

    /// The same for a response.
    #[inline(always)]
    pub(super) fn take_plain_answer(&mut self, response: &Response) {
        let at_ns = self.start_ns + Nanos::from(response.moment.offset_ns(&self.setup.ticks));
        let (latency_ns, is_measured) =
            (at_ns - response.request, self.is_measured(response.request));
        if response.moment.is_ok() {
            self.meters.end_after(latency_ns, is_measured, Outcome::Ok, self.worker);
        } else if let Some(kind) = FailureKind::of(response.moment.status()) {
            self.meters.end(is_measured, kind.outcome());
        }
        self.hear(response);
    }

    #[inline(always)]
    fn hear(&mut self, response: &Response) {
        let (server, status) = (ServerId(response.server), response.moment.status());
        let at_ns = self.start_ns + Nanos::from(response.moment.offset_ns(&self.setup.ticks));
        self.forget_attempt(server, &AttemptResult { at_ns, sent_ns: 0, status: Some(status) });
        if status == Status::Full {
            self.view.mark_full(server);
        }
    }

    fn send_all(&mut self, arrivals: &[Arrival], chosen: &[u32]) {
        // What crosses zones is counted one by one.
        let delay_ns = self.setup.node_server.constant_ns().filter(|_| self.setup.zones.is_none());
        if let (Some(delay_ns), [_]) = (delay_ns, &self.worker.outbox.by_shard[..])
            && !chosen.contains(&NOBODY)
        {
            return self.send_together(arrivals, chosen, delay_ns);
        }
        for (&Arrival { at_ns, demand, .. }, &server) in arrivals.iter().zip(chosen) {
            if server != NOBODY {
                let attempt = self.in_flight.next_number();
                self.send(at_ns, ServerId(server), at_ns, attempt, demand);
            }
        }
    }

    /// With one shard and a constant delay, attempts arrive in the order of sending.
    #[inline(never)]
    fn send_together(&mut self, mut arrivals: &[Arrival], mut chosen: &[u32], delay_ns: Nanos) {
        let Self { setup, id, in_flight, worker, meters, .. } = self;
        let Some(wheel) = worker.outbox.by_shard.first_mut() else { return };
        meters.dispatched += arrivals.len() as u64;
        while let Some(first) = arrivals.first() {
            let tick = setup.ticks.tick_of(first.at_ns + delay_ns);
            // Attempts sent from then on arrive after `tick`.
            let until_ns = setup.ticks.start_ns(tick + 1) - delay_ns;
            let count = arrivals.partition_point(|arrival| arrival.at_ns < until_ns);
            let (these, later) = arrivals.split_at(count);
            let (servers, chosen_later) = chosen.split_at(count);
            // Wraps around if the tick starts before the delay has passed.
            let zero_ns = setup.ticks.start_ns(tick).wrapping_sub(delay_ns);
            let sent = these.iter().zip(servers);
            let dispatch = |(sent, &server): (&Arrival, &u32)| Dispatch {
                offset_ns: sent.at_ns.wrapping_sub(zero_ns) as u32,
                server,
                node: *id,
                attempt: in_flight.next_number(),
                request: sent.at_ns,
                demand: sent.demand,
            };
            wheel.push_all(tick, sent.map(dispatch));
            (arrivals, chosen) = (later, chosen_later);
        }
    }
}
