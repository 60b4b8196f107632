//! What a load balancer of the reference engine does for a request: attempts, retries, hedges, timeouts.

use super::node::Node;
use super::server::Attempt;
use super::{Event, Events};
use crate::base::ids::ServerId;
use crate::base::time::Nanos;
use crate::config::setup::Setup;
use crate::config::{Avoid, RetryConcurrency};
use crate::messages::Status;
use crate::messages::attempt_result::AttemptResult;
use crate::model::failure::FailureKind;
use crate::model::result::Outcome;
use crate::model::session::Session;
use crate::node::health::Blame;
use crate::node::sessions::Visit;
use crate::node::traffic::Arrival;
use crate::policy::view::barred::Reasons;

#[derive(Clone, Default)]
pub struct Request {
    pub arrived_ns: Nanos,
    pub demand: u64,
    pub key: u64,
    pub session: Session,
    pub connection: u32,
    retries: u32,
    /// Waits for a retry that is bound to this server, which counts it meanwhile.
    held_by: Option<ServerId>,
    /// How the last failed attempt ended, and where.
    last_failure: Option<(FailureKind, ServerId)>,
    /// Oldest first.
    sent: Vec<Sent>,
}

/// An attempt as the node knows it.
#[derive(Clone, Copy)]
pub struct Sent {
    number: u32,
    pub server: ServerId,
    at_ns: Nanos,
    is_hedge: bool,
    is_awaited: bool,
}

impl Request {
    pub fn new(setup: &Setup, arrival: &Arrival) -> Self {
        let Arrival {
            at_ns: arrived_ns,
            demand,
            key,
            session,
        } = *arrival;
        let demand = setup.demand_of(demand, key, session, None);
        let key = if setup.hashes_sessions {
            session.id()
        } else {
            key
        };
        Self {
            arrived_ns,
            demand,
            key,
            session,
            ..Self::default()
        }
    }

    fn newest_awaited(&self) -> Option<Sent> {
        self.sent.iter().rev().find(|sent| sent.is_awaited).copied()
    }
}

impl Node<'_> {
    fn request(&mut self, name: u32) -> &mut Request {
        self.requests
            .get_mut(&name)
            .expect("the request is in flight")
    }

    /// Sends the first attempt of a request.
    pub fn open(&mut self, request: Request, server: ServerId, events: &mut Events) {
        let name = self.attempts;
        if let Some(timeout_ns) = self.setup.workload.attempts.deadline_ns() {
            let timeout = Event::RequestTimeout {
                node: self.id,
                request: name,
            };
            events.add(request.arrived_ns + timeout_ns, timeout);
        }
        self.requests.insert(name, request);
        self.dispatch(name, server, false, events);
    }

    fn dispatch(&mut self, name: u32, server: ServerId, is_hedge: bool, events: &mut Events) {
        let (node, number, at_ns) = (self.id, self.attempts, events.now_ns);
        let setup = self.setup;
        let rules = &setup.workload.attempts.retries;
        self.attempts += 1;
        self.meters.dispatched += 1;
        self.meters.crossed += u64::from(setup.crosses(node, server.0));
        self.view.states[server].own += 1;
        self.index.on_send(server, &self.view.states[server], at_ns);
        self.rules.sent(server, at_ns, &mut self.view);
        let connection = Some(self.request(name).connection).filter(|_| !is_hedge);
        let opens = self
            .rules
            .connect(setup, connection, server, at_ns, &mut self.meters);
        let session = self.request(name).session;
        if let (false, Some(sessions)) = (is_hedge, &mut self.sessions) {
            sessions.send(
                setup,
                &Visit {
                    at_ns,
                    session,
                    server,
                },
            );
        }
        let request = self.request(name);
        let demand = setup.sent_demand((request.demand, None), request.sent.len(), server, opens);
        request.sent.push(Sent {
            number,
            server,
            at_ns,
            is_hedge,
            is_awaited: true,
        });
        let hedges = request.sent.iter().filter(|sent| sent.is_hedge).count();
        let attempt = Attempt {
            node,
            request: name,
            number,
            demand,
            ..Attempt::default()
        };
        let delay_ns = setup.to_server_ns(node, server.0, &mut self.streams.network);
        events.add_after(
            delay_ns,
            Event::Attempt {
                server: server.0,
                attempt,
            },
        );
        if let Some(timeout_ns) = rules.attempt_timeout_ns {
            events.add_after(
                timeout_ns,
                Event::AttemptTimeout {
                    node,
                    request: name,
                    number,
                },
            );
        }
        if setup
            .workload
            .attempts
            .hedge
            .as_ref()
            .is_some_and(|hedge| hedges < hedge.max as usize)
            && let Some(hedge_delay) = &mut self.hedge_delay
            && let Some(delay_ns) = hedge_delay.delay_ns(at_ns)
        {
            events.add_after(
                delay_ns,
                Event::Hedge {
                    node,
                    request: name,
                    number,
                },
            );
        }
    }

    /// An attempt whose response is awaited.
    pub fn awaited(&self, name: u32, number: u32) -> Option<Sent> {
        let mut sent = self.requests.get(&name)?.sent.iter();
        sent.find(|sent| sent.number == number && sent.is_awaited)
            .copied()
    }

    pub fn count_late_response(&mut self, status: Status, served_ns: Nanos) {
        if status == Status::Ok && self.setup.has_active_clients {
            self.meters.efforts.unawaited += 1;
            self.meters.efforts.wasted_ns += u128::from(served_ns);
        }
    }

    /// Handles an awaited response.
    pub fn respond(&mut self, name: u32, sent: &Sent, status: Status, events: &mut Events) {
        let at_ns = events.now_ns;
        self.rules
            .response(sent.at_ns, sent.server, at_ns, Some(status), &mut self.view);
        self.release(name, sent, Some(status), at_ns);
        let session = self.request(name).session;
        if let (Some(sessions), Status::Ok | Status::Failed) = (&mut self.sessions, status) {
            sessions.answered.push(Visit {
                at_ns,
                session,
                server: sent.server,
            });
        }
        let kind = match status {
            Status::Full => {
                self.view.mark_full(sent.server);
                FailureKind::Full
            }
            Status::Refused => FailureKind::Refused,
            Status::Lost => FailureKind::Lost,
            Status::Failed => FailureKind::Failed,
            Status::TimedOut => unreachable!("no response says so"),
            Status::Ok => {
                let request = &self.requests[&name];
                if self.is_measured(request) {
                    let queued_ns = request.sent[0].at_ns - request.arrived_ns;
                    self.meters.queued_ns += u128::from(queued_ns);
                }
                self.meters.efforts.hedges_won += u64::from(sent.is_hedge);
                while let Some(other) = self.requests[&name].newest_awaited() {
                    self.rules.abandon(other.server, other.at_ns);
                    self.release(name, &other, None, at_ns);
                    if self
                        .setup
                        .workload
                        .attempts
                        .hedge
                        .as_ref()
                        .is_some_and(|hedge| hedge.cancel)
                    {
                        self.cancel(&other, events);
                    }
                }
                return self.end(name, Outcome::Ok, at_ns);
            }
        };
        self.fail(name, sent, kind, events);
    }

    /// An attempt has failed: retries, ends the request, or waits for its other attempts.
    fn fail(&mut self, name: u32, sent: &Sent, kind: FailureKind, events: &mut Events) {
        let (setup, at_ns) = (self.setup, events.now_ns);
        let rules = &setup.workload.attempts.retries;
        let is_retried = rules.on.contains(&kind);
        let outcome = kind.outcome();
        let request = self.request(name);
        request.last_failure = Some((kind, sent.server));
        if request.newest_awaited().is_some() {
            return;
        }
        let (retries, arrived_ns) = (request.retries, request.arrived_ns);
        if !is_retried || retries >= setup.workload.attempts.retries.max {
            return self.end(name, outcome, at_ns);
        }
        let backoff = rules.backoff.as_ref();
        let wait_ns = backoff.map_or(0, |b| b.wait_ns(retries, &mut self.streams.backoff));
        let deadline_ns = setup
            .workload
            .attempts
            .deadline_ns()
            .map_or(Nanos::MAX, |ns| arrived_ns + ns);
        if wait_ns > 0 && at_ns.saturating_add(wait_ns) >= deadline_ns {
            return self.end(name, outcome, at_ns);
        }
        if self.has_too_many_retries(name) || !self.retry_budget.spend() {
            self.meters.retries_denied += 1;
            return self.end(name, outcome, at_ns);
        }
        self.request(name).retries += 1;
        if wait_ns == 0 {
            self.retry(name, events);
        } else {
            events.add_after(
                wait_ns,
                Event::Retry {
                    node: self.id,
                    request: name,
                },
            );
            if rules.avoid == Avoid::Others {
                self.request(name).held_by = Some(sent.server);
                self.index
                    .on_report(sent.server, &self.view.hold(sent.server, true));
            }
        }
    }

    fn end_hold(&mut self, name: u32) {
        if let Some(server) = self.requests.get_mut(&name).and_then(|r| r.held_by.take()) {
            self.index.on_report(server, &self.view.hold(server, false));
        }
    }

    fn has_too_many_retries(&self, name: u32) -> bool {
        let Some(RetryConcurrency { share_ppm, min }) =
            self.setup.workload.attempts.retries.concurrency
        else {
            return false;
        };
        let in_flight = (self.requests.len() + self.waiting.len()) as u64;
        let others = self
            .requests
            .iter()
            .filter(|(other, r)| **other != name && r.retries > 0);
        others.count() as u64 >= (u64::from(share_ppm) * in_flight / 1_000_000).max(min.into())
    }

    /// A retry starts, unless the request has ended.
    pub fn retry(&mut self, name: u32, events: &mut Events) {
        self.end_hold(name);
        let Some(request) = self.requests.get(&name) else {
            return;
        };
        let (key, session, at_ns) = (request.key, request.session, events.now_ns);
        let (kind, last) = request.last_failure.expect("a retry follows a failure");
        let connected = self.rules.connected(request.connection, at_ns);
        let server = match self.setup.workload.attempts.retries.avoid {
            _ if connected.is_some() => connected,
            Avoid::Nobody => self.choose(at_ns, key, session, None),
            Avoid::Last => self.choose(
                at_ns,
                key,
                session,
                Some(last).filter(|_| self.setup.servers > 1),
            ),
            Avoid::Tried => self.choose_untried(name, at_ns),
            Avoid::Others => Some(last),
            Avoid::Redraw(draws) => {
                let tried: Vec<ServerId> = request.sent.iter().map(|sent| sent.server).collect();
                let mut chosen = self.choose(at_ns, key, session, None);
                for _ in 0..draws {
                    if chosen.is_some_and(|server| tried.contains(&server)) {
                        chosen = self.choose(at_ns, key, session, None);
                    }
                }
                chosen
            }
        };
        let Some(server) = server else {
            return self.end(name, kind.outcome(), at_ns);
        };
        self.meters.retried += 1;
        self.meters.efforts.retried_for[kind as usize] += 1;
        self.dispatch(name, server, false, events);
    }

    /// Hedges a request, if it still waits and the attempt that planned the hedge is its newest.
    pub fn hedge(&mut self, name: u32, number: u32, events: &mut Events) {
        let Some(request) = self.requests.get(&name) else {
            return;
        };
        let is_newest = request
            .sent
            .last()
            .is_some_and(|sent| sent.number == number);
        if !is_newest || request.newest_awaited().is_none() {
            return;
        }
        if !self.hedge_budget.spend() {
            self.meters.efforts.hedges_denied += 1;
        } else if let Some(server) = self.choose_untried(name, events.now_ns) {
            self.meters.efforts.hedges += 1;
            self.dispatch(name, server, true, events);
        }
    }

    fn choose_untried(&mut self, name: u32, at_ns: Nanos) -> Option<ServerId> {
        let request = &self.requests[&name];
        let (key, session) = (request.key, request.session);
        let tried: Vec<ServerId> = request.sent.iter().map(|sent| sent.server).collect();
        for &server in &tried {
            self.view.bar(server, Reasons::TRIED);
        }
        let chosen = self.choose(at_ns, key, session, None);
        for &server in tried.iter().rev() {
            if self.view.unbar(server, Reasons::TRIED) {
                self.index.on_report(server, &self.view.states[server]);
            }
        }
        chosen
    }

    /// The request has taken too long, unless it has ended.
    pub fn time_out(&mut self, name: u32, is_blamed: bool, events: &mut Events) {
        self.end_hold(name);
        while let Some(sent) = self.requests.get(&name).and_then(Request::newest_awaited) {
            self.abandon(name, &sent, None, is_blamed, events);
        }
        if self.requests.contains_key(&name) {
            self.end(name, Outcome::TimedOut, events.now_ns);
            self.serve_waiting(events);
        }
    }

    /// The attempt has taken too long, unless it has ended or nobody has accepted its connection.
    pub fn time_out_attempt(&mut self, name: u32, number: u32, events: &mut Events) {
        if let Some(sent) = self.awaited(name, number)
            && !self.setup.is_connecting(sent.server, sent.at_ns)
        {
            self.abandon(name, &sent, Some(Status::TimedOut), true, events);
            self.meters.efforts.attempts_timed_out += 1;
            self.fail(name, &sent, FailureKind::TimedOut, events);
            self.serve_waiting(events);
        }
    }

    fn abandon(
        &mut self,
        name: u32,
        sent: &Sent,
        status: Option<Status>,
        is_blamed: bool,
        events: &mut Events,
    ) {
        let blame = Blame::server_if(is_blamed);
        self.rules.give_up(
            sent.server,
            sent.at_ns,
            events.now_ns,
            blame,
            &mut self.view,
        );
        let connection = self.request(name).connection;
        self.rules
            .connections
            .iter_mut()
            .for_each(|all| all.give_up(connection, sent.at_ns));
        self.release(name, sent, status, events.now_ns);
        if self.setup.workload.attempts.cancel_on_timeout {
            self.cancel(sent, events);
        }
    }

    fn cancel(&mut self, sent: &Sent, events: &mut Events) {
        self.meters.efforts.cancels += 1;
        let Sent {
            server: ServerId(server),
            number,
            ..
        } = *sent;
        let delay_ns = self
            .setup
            .to_server_ns(self.id, server, &mut self.streams.network);
        events.add_after(
            delay_ns,
            Event::Cancel {
                server,
                node: self.id,
                number,
            },
        );
    }

    /// An attempt is no longer awaited.
    fn release(&mut self, name: u32, sent: &Sent, status: Option<Status>, at_ns: Nanos) {
        let mut all = self.request(name).sent.iter_mut();
        all.find(|own| own.number == sent.number)
            .expect("it was sent")
            .is_awaited = false;
        if status.is_none_or(|status| matches!(status, Status::Ok | Status::TimedOut))
            && let Some(hedge_delay) = &mut self.hedge_delay
        {
            hedge_delay.measure(at_ns, at_ns - sent.at_ns);
        }
        let state = &mut self.view.states[sent.server];
        state.own -= 1;
        let response = AttemptResult {
            at_ns,
            sent_ns: sent.at_ns,
            status,
        };
        self.index.on_response(sent.server, state, &response);
    }

    fn end(&mut self, name: u32, outcome: Outcome, at_ns: Nanos) {
        if let Some(request) = self.requests.remove(&name) {
            self.close(&request, outcome, at_ns);
        }
    }
}
