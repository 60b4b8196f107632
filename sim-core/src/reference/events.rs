//! The queue of events of the reference engine.

use std::collections::BTreeMap;

use super::server::{Attempt, Check};
use crate::base::time::Nanos;
use crate::messages::Status;
use crate::model::arrivals::TraceRecord;
use crate::model::session::Session;
use crate::node::traffic::Arrival;
use crate::server::event::calls::Call;

/// What happens between two control steps. A request is named by the number of its first attempt.
pub enum Event {
    Completion {
        server: u32,
        admission: u64,
    },
    Attempt {
        server: u32,
        attempt: Attempt,
    },
    Cancel {
        server: u32,
        node: u32,
        number: u32,
    },
    Check {
        server: u32,
        check: Check,
    },
    CheckAnswer {
        server: u32,
        check: Check,
        status: Status,
    },
    Response {
        attempt: Attempt,
        status: Status,
    },
    RequestTimeout {
        node: u32,
        request: u32,
    },
    AttemptTimeout {
        node: u32,
        request: u32,
        number: u32,
    },
    Retry {
        node: u32,
        request: u32,
    },
    Hedge {
        node: u32,
        request: u32,
        number: u32,
    },
    /// A server in front has gone, which waits for an answer.
    HangUp {
        caller: Session,
    },
    QueueTimeout {
        node: u32,
        serial: u32,
    },
    Arrival {
        node: u32,
        record: Option<TraceRecord>,
    },
    /// A server in front calls.
    Call {
        node: u32,
        arrival: Arrival,
    },
    /// A call of a server has ended.
    Called {
        caller: Session,
        status: Status,
    },
}

/// The events to come. At one moment they happen in the order of their kinds, then of three numbers.
#[derive(Default)]
pub struct Events {
    pub now_ns: Nanos,
    pub queue: BTreeMap<(Nanos, [u32; 4], u64), Event>,
    /// Of servers, not yet on their way to the fleets behind.
    pub calls: Vec<Call>,
    added: u64,
}

impl Events {
    pub fn add(&mut self, at_ns: Nanos, event: Event) {
        let order = match event {
            Event::Completion { server, admission } => [0, server, 0, admission as u32],
            Event::Called { caller, status } => {
                [0, caller.number, 1 + status as u32, caller.earlier]
            }
            Event::Attempt { server, attempt } => [1, server, attempt.node, attempt.number],
            Event::Cancel {
                server,
                node,
                number,
            } => [1, server, node, number],
            Event::Check { server, check } => [1, server, check.node, check.number],
            Event::CheckAnswer { check, status, .. } => {
                [2, status as u32, check.number, check.node]
            }
            Event::Response { attempt, status } => [2, status as u32, attempt.number, attempt.node],
            Event::RequestTimeout { node, request } => [3, node, request, 0],
            Event::AttemptTimeout { node, number, .. } => [4, node, number, 0],
            Event::Retry { node, request } => [5, node, request, 0],
            Event::Hedge { node, number, .. } => [6, node, number, 0],
            Event::HangUp { caller } => [7, caller.earlier, caller.number, 0],
            Event::QueueTimeout { node, serial } => [8, node, serial, 0],
            Event::Arrival { node, .. } => [9, node, 0, 0],
            Event::Call {
                node,
                arrival: Arrival { session, .. },
            } => [9, node, session.number, session.earlier],
        };
        self.added += 1;
        self.queue.insert((at_ns, order, self.added), event);
    }

    pub fn add_after(&mut self, delay_ns: Nanos, event: Event) {
        self.add(self.now_ns.saturating_add(delay_ns), event);
    }

    pub fn respond(&mut self, attempt: Attempt, status: Status) {
        self.add_after(
            attempt.response_delay_ns,
            Event::Response { attempt, status },
        );
    }

    pub fn next_ns(&self) -> Nanos {
        self.queue
            .first_key_value()
            .map_or(Nanos::MAX, |((at_ns, ..), _)| *at_ns)
    }

    /// Takes the next event before `end_ns`; its moment is the present one.
    pub fn take_before(&mut self, end_ns: Nanos) -> Option<Event> {
        let first = self
            .queue
            .first_entry()
            .filter(|first| first.key().0 < end_ns)?;
        let ((at_ns, ..), event) = first.remove_entry();
        self.now_ns = at_ns;
        Some(event)
    }
}
