//! What others can learn about a [`FifoServer`]: its state, its results, and its response to a health check.

use super::FifoServer;
use crate::messages::{Dispatch, Lifecycle, Status};
use crate::metrics::run_result::ServerResult;
use crate::params::RunParams;
use crate::server::{LatencyEwma, ServeContext, ServerSnapshot};
use crate::util::time::Nanos;

impl FifoServer {
    /// See [`Server::prefetch`](crate::server::Server::prefetch).
    #[inline]
    pub(in crate::server) fn prefetch(&self) -> u64 {
        self.attempts.entries.last().map_or(0, |last| last.0)
    }

    /// Returns the number of attempts in service or queued at the tick boundary `at_ns`.
    #[inline]
    pub(in crate::server) fn load(&mut self, at_ns: Nanos) -> usize {
        self.complete_before(at_ns);
        self.attempts.in_system().len()
    }

    /// Returns the state at the tick boundary `at_ns`.
    pub(in crate::server) fn snapshot(
        &mut self,
        params: &RunParams,
        at_ns: Nanos,
    ) -> ServerSnapshot {
        let in_server = self.load(at_ns);
        Self::describe(params, self.group, in_server, self.latency, at_ns)
    }

    /// Returns the state at `at_ns`. Unlike [`Self::snapshot`], this method keeps the finished
    /// attempts in the list.
    pub(in crate::server) fn peek(&self, params: &RunParams, at_ns: Nanos) -> ServerSnapshot {
        let attempts = self.attempts.in_system();
        let finished = attempts.partition_point(|&(finish_ns, _)| finish_ns < at_ns);
        let mut latency = self.latency;
        for &(finish_ns, sojourn_ns) in &attempts[..finished] {
            latency.observe(finish_ns, sojourn_ns);
        }
        Self::describe(
            params,
            self.group,
            attempts.len() - finished,
            latency,
            at_ns,
        )
    }

    /// Returns the state of a server of `group` that holds `in_server` attempts.
    #[inline]
    fn describe(
        params: &RunParams,
        group: u32,
        in_server: usize,
        latency: LatencyEwma,
        at_ns: Nanos,
    ) -> ServerSnapshot {
        let capacity = params.groups[group as usize].concurrency;
        let in_server = in_server as u32;
        let active = in_server.min(capacity);
        ServerSnapshot {
            active,
            waiting: in_server - active,
            capacity,
            lifecycle: Lifecycle::Serving,
            latency_ns: latency.reported_ns(at_ns, params.heartbeat.latency_decay_ns),
            up: true,
            busy_per_core_ns: None,
        }
    }

    /// Returns the results for a run that ends at `end_ns`.
    pub(in crate::server) fn result(&mut self, params: &RunParams, end_ns: Nanos) -> ServerResult {
        let ServerSnapshot {
            active, waiting, ..
        } = self.snapshot(params, end_ns);
        let admitted = u64::from(self.arrivals - self.full);
        ServerResult {
            admitted,
            full: u64::from(self.full),
            completed: admitted - u64::from(active + waiting),
            active: u64::from(active),
            waiting: u64::from(waiting),
            busy_ns: u128::from(self.busy_ns),
            ..ServerResult::default()
        }
    }

    /// Responds to a health check. If checks are configured as requests, the check queues like any
    /// other request, but takes no service time.
    #[cold]
    #[inline(never)]
    pub(super) fn check(
        &mut self,
        context: &mut ServeContext<'_>,
        at_ns: Nanos,
        dispatch: &Dispatch,
        delay_ns: Nanos,
    ) {
        let params = context.params;
        let group = &params.groups[self.group as usize];
        let is_request = params
            .health
            .health_checks
            .is_some_and(|checks| checks.are_requests());

        let (status, done_ns) = if !is_request {
            (Status::Ok, at_ns)
        } else if self.attempts.earliest_below_ns(group.max_in_system, at_ns) > at_ns {
            (Status::Full, at_ns)
        } else {
            let slot_free_ns = self.attempts.earliest_below_ns(group.concurrency, at_ns);
            (Status::Ok, slot_free_ns)
        };

        let response_ns = params.response_arrival_ns(dispatch, done_ns + delay_ns);
        context
            .out
            .push(&params.context.ticks, dispatch, response_ns, status);
    }
}
