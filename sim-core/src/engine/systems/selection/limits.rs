//! The limits that hold a request back although it has a server: circuit breakers, pauses and the queues of
//! single servers.
//!
//! No attempt goes to a server at its `limit`. A selection skips such a server, so a request meets one only if
//! a session, a connection or a retry binds the request to it, or with `on_no_server.queue.per_server`. The
//! request then waits for that server if the node has a queue and the server is up. Otherwise, it fails.
//!
//! With `per_server`, a request also waits for a server without a `limit` that is at its capacity.
//! A free slot goes to the oldest request that can use it.
//! Source: `assign_server_and_queue` in HAProxy's `src/backend.c`, and `src/queue.c`.
//!
//! Without `on_no_server.queue`, requests wait only while all `max_connections` are in use or the
//! node is paused. They then proceed like new arrivals.

use super::NodeStep;
use crate::config::OnNoServer;
use crate::model::failure::TryEnd;
use crate::node::requests::waiting::{ClientRequest, QueueId};
use crate::settings::assumed::Counter;
use crate::util::ids::ServerId;
use crate::util::time::Nanos;

impl NodeStep<'_> {
    /// Returns whether a request may get its first server: the node must be running, and one of the
    /// `max_connections` must be free. From then on, the request holds that connection, and its
    /// attempts need only [room at their servers](Self::may_send_to).
    #[inline]
    pub(super) fn may_start(&self, at_ns: Nanos) -> bool {
        let health = &self.params.health;
        let connections = self.in_flight.open_requests() - self.in_flight.waiting.shared_len();
        !health.connections_exhausted(connections) && self.resumes_ns(at_ns).is_none()
    }

    /// Returns whether an attempt may go to `server` now. First attempts, retries and hedges all ask here.
    #[inline]
    pub(super) fn may_send_to(&self, at_ns: Nanos, server: ServerId) -> bool {
        !self.params.holds_at_full_servers
            || !(self.view.is_at_limit(server) || self.must_wait_for(at_ns, server))
    }

    /// Returns whether a request for `server` belongs in the queue of that server.
    pub(super) fn must_wait_for(&self, at_ns: Nanos, server: ServerId) -> bool {
        let OnNoServer::Queue { is_per_server, .. } = self.params.health.on_no_server else {
            return false;
        };
        let is_full = self.view.is_at_limit(server) || is_per_server && self.is_full(server);
        is_full && self.keeps_queue(at_ns, server)
    }

    /// Takes in a new request. Returns `false` if a limit has rejected or queued it.
    ///
    /// Each request adds to the budgets for retries and hedges, even if a limit then holds it back.
    #[inline(always)]
    pub(super) fn admit(&mut self, request: &mut ClientRequest) -> bool {
        if self.params.stores_requests {
            if self.params.tracks_clients {
                self.bind_client(request);
            }
            self.in_flight.budget.deposit();
            if let Some(hedging) = &mut self.in_flight.hedging {
                hedging.budget.deposit();
            }
        }

        let is_held_back = self.in_flight.may_be_at_limit() && self.enforce_limits(request);
        !is_held_back
    }

    /// Rejects or queues a new request if it exceeds a concurrency limit or the node is paused.
    /// Returns whether it did so.
    #[cold]
    fn enforce_limits(&mut self, request: &ClientRequest) -> bool {
        let at_ns = request.arrived_ns;
        if self.resumes_ns(at_ns).is_some() {
            self.enqueue(request, QueueId::Shared);
            return true;
        }

        let health = &self.params.health;
        let open_requests = self.in_flight.open_requests();
        let has_queue = matches!(health.on_no_server, OnNoServer::Queue { .. });

        // Without a queue for servers, every waiting request is ahead in the line for a connection.
        let is_behind_others = !has_queue && health.connections_exhausted(open_requests);
        let must_wait = is_behind_others || !self.may_start(at_ns);
        if health.is_over_limit(open_requests, must_wait) {
            self.reject_over_limit(at_ns, request);
            return true;
        }
        if !must_wait {
            return false;
        }

        let has_queue_limit = has_queue && health.max_pending.is_none();
        if has_queue_limit && !self.in_flight.waiting.has_room() {
            self.end(at_ns, request, TryEnd::Rejected, None);
        } else {
            self.enqueue(request, QueueId::Shared);
        }
        true
    }

    /// Rejects the newest of the requests that have arrived during a pause, as far as they exceed a limit.
    pub(super) fn enforce_limits_after_pause(&mut self, at_ns: Nanos) {
        let (params, node) = (self.params, self.id);
        let Some(limit) = params.health.max_in_flight() else {
            return;
        };

        let was_paused = |ns| params.fault_schedule.node_resumes_ns(node, ns).is_some();
        while self.in_flight.open_requests() > limit {
            let Some(request) = self.in_flight.waiting.pop_newest_if(was_paused) else {
                return;
            };
            self.reject_over_limit(at_ns, &request);
        }
    }

    fn reject_over_limit(&mut self, at_ns: Nanos, request: &ClientRequest) {
        self.counters.result.over_limit += 1;
        self.counters
            .record_event(self.params, request, Counter::OverLimit);
        self.end(at_ns, request, TryEnd::Rejected, None);
    }

    /// Sends `request`, which is at the front of the queue of `server`. If that server is no longer up, the
    /// request moves to the shared queue for a new selection instead.
    pub(super) fn leave_server_queue(
        &mut self,
        at_ns: Nanos,
        request: &ClientRequest,
        server: ServerId,
    ) {
        // A request moves to a server's queue only if `keeps_queue` holds (see `must_wait_for`), and back only
        // if it does not. With two different conditions, a request could move back and forth forever.
        let queue = QueueId::ForServer(server);
        if self.keeps_queue(at_ns, server) {
            self.in_flight.waiting.pop(queue);
            self.start_request(at_ns, request, server);
        } else {
            self.in_flight.waiting.transfer(queue, QueueId::Shared);
        }
    }
}
