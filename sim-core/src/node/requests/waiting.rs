//! Requests that wait at a load balancer until a server is eligible, first in, first out (`on_no_server.queue`), or until a
//! connection is free (`max_connections`).

use std::collections::VecDeque;

use crate::base::time::Nanos;
use crate::config::OnNoServer;
use crate::config::setup::Setup;
use crate::model::result::Outcome;
use crate::model::session::Session;

#[derive(Clone, Copy, Debug)]
pub struct ClientRequest {
    pub arrived_ns: Nanos,
    /// Demand bits, or service time [ns].
    pub demand: u64,
    pub client: Option<u32>,
    /// What policies hash.
    pub key: u64,
    pub session: Session,
    /// Of the connections of its node.
    pub connection: u32,
}

#[derive(Clone, Debug)]
pub struct RequestQueue {
    pub requests: VecDeque<ClientRequest>,
    limit: usize,
    timeout_ns: Nanos,
    /// Where no server is in use, nobody waits.
    is_only_for_full: bool,
    /// Of requests that have waited for `timeout_ns`.
    pub outcome: Outcome,
    /// The newest event of its load balancer in an event loop [ns].
    pub event_ns: Nanos,
}

impl RequestQueue {
    pub fn new(setup: &Setup) -> Self {
        let (limit, queue_ns) = match setup.health.on_no_server {
            OnNoServer::Queue {
                limit, timeout_ns, ..
            } => (limit as usize, timeout_ns),
            _ => (0, Nanos::MAX),
        };
        let is_only_for_full = matches!(
            setup.health.on_no_server,
            OnNoServer::Queue {
                is_only_for_full: true,
                ..
            }
        );
        let client_ns = setup.workload.attempts.deadline_ns().unwrap_or(Nanos::MAX);
        let outcome = if client_ns <= queue_ns {
            Outcome::TimedOut
        } else {
            Outcome::Rejected
        };
        let timeout_ns = client_ns.min(queue_ns);
        Self {
            requests: VecDeque::new(),
            limit,
            timeout_ns,
            is_only_for_full,
            outcome,
            event_ns: 0,
        }
    }

    /// False if the queue is full, or takes only requests that wait for full servers. `has_servers`: some are in use.
    pub fn push(&mut self, request: ClientRequest, has_servers: bool) -> bool {
        let fits = self.requests.len() < self.limit && (has_servers || !self.is_only_for_full);
        if fits {
            self.requests.push_back(request);
        }
        fits
    }

    /// When the next request times out [ns]; `Nanos::MAX`: never.
    #[inline]
    pub fn next_ns(&self) -> Nanos {
        let first = self.requests.front();
        first.map_or(Nanos::MAX, |first| {
            first.arrived_ns.saturating_add(self.timeout_ns)
        })
    }
}
