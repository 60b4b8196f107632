//! Requests that a node counts but does not store, which is a shortcut for scenarios without timeouts,
//! retries and the like.
//!
//! The only attempt of such a request carries the arrival time as its [`Tag`], so the response brings back
//! all that the node needs. A tag holds only one time, so a request that has waited must be stored.

use std::ops::Range;

use super::NodeStep;
use crate::messages::attempt_result::AttemptResult;
use crate::messages::{Response, Tag};
use crate::model::failure::{FailureKind, RequestOutcome};
use crate::node::requests::waiting::ClientRequest;
use crate::util::ids::ServerId;
use crate::util::time::Nanos;

impl NodeStep<'_> {
    /// Sends the only attempt of a request that has arrived at `at_ns`.
    #[inline(always)]
    pub(super) fn start_unstored(
        &mut self,
        at_ns: Nanos,
        request: &ClientRequest,
        server: ServerId,
    ) {
        self.in_flight.len += 1;
        let attempt_number = self.in_flight.next_attempt_number();
        let arrival_ns = self.draw_arrival_ns(at_ns, server, attempt_number);
        let tag = Tag::ArrivedAt(at_ns);
        self.send_attempt(at_ns..arrival_ns, server, attempt_number, tag, request.work);
    }

    /// Ends a request that the node has not stored, and that was open during `time_ns`. Any status but `Ok`
    /// fails the request, because only a stored request can be retried.
    #[inline(always)]
    pub(super) fn on_unstored_response(&mut self, time_ns: Range<Nanos>, response: &Response) {
        let server = response.server;
        let status = response.arrival.status();
        let result = AttemptResult {
            at_ns: time_ns.end,
            sent_ns: time_ns.start,
            status: Some(status),
            lost_to_hedge: false,
            has_next_try: false,
        };

        let counters = &mut *self.counters;
        if let Some(kind) = FailureKind::from_status(status) {
            counters.record_failure(self.params, time_ns, kind.outcome(), Some(server));
        } else {
            let outcome = RequestOutcome::Ok;
            counters.record_completion(self.params, time_ns, outcome, Some(server), self.worker);
        }

        self.learn_from_response(server, response.attempt, result);
        self.in_flight.len -= 1;
        self.serve_waiting(result.at_ns);
    }
}
