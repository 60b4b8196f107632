//! Calls from servers to a dependency, in the reference engine.

use std::collections::VecDeque;

use super::Events;
use super::server::{Attempt, Server};
use crate::config::{CallsConfig, WhenBusy};
use crate::messages::Status;
use crate::server::event::calls::{
    Call, CallerId, call_demand, number_of_calls, status_after_call,
};
use crate::server::{ServiceTotals, window_overlap_ns};
use crate::util::rng::mix;
use crate::util::time::Nanos;

/// A server's calls to its dependency.
#[derive(Default)]
pub(crate) struct DependencyCalls {
    /// Attempts that have finished their local work and are blocked on calls.
    pub(crate) callers: Vec<Caller>,
    /// Admission numbers of the callers that are waiting because the call limit is reached.
    queue: VecDeque<u64>,
}

/// An attempt that keeps its slot while it calls the dependency.
pub(crate) struct Caller {
    attempt: Attempt,
    /// When the attempt finished its local work.
    since_ns: Nanos,
    /// Number of calls still to make, including the current one.
    remaining: u32,
    is_in_flight: bool,
}

impl<'a> Server<'a> {
    fn calls(&self) -> Option<&'a CallsConfig> {
        self.group.behavior.as_ref()?.calls.as_ref()
    }

    /// Returns the random bits that determine the number and size of an attempt's calls.
    fn random_bits(&self, attempt: &Attempt) -> u64 {
        let Attempt {
            demand, admission, ..
        } = *attempt;
        if self.setup.demand_is_service {
            mix(demand) ^ (admission - 1)
        } else {
            demand
        }
    }

    /// Returns the ID of a caller: its server, and the number of attempts admitted there before it.
    fn caller_id(&self, admission: u64) -> CallerId {
        CallerId {
            server: self.id.0,
            admission: admission as u32 - 1,
        }
    }

    /// Starts an attempt's first call. Returns false if the attempt makes no calls.
    pub(crate) fn start_calls(
        &mut self,
        attempt: Attempt,
        events: &mut Events,
        totals: &mut ServiceTotals,
    ) -> bool {
        let Some(calls) = self.calls() else {
            return false;
        };
        let remaining = number_of_calls(calls, self.random_bits(&attempt));
        if remaining > 0 {
            let caller = Caller {
                attempt,
                since_ns: events.now_ns,
                remaining,
                is_in_flight: false,
            };
            self.dependency_calls.callers.push(caller);
            self.call(attempt.admission, events, totals);
        }
        remaining > 0
    }

    fn is_at_call_limit(&self, calls: &CallsConfig) -> bool {
        let in_flight = self
            .dependency_calls
            .callers
            .iter()
            .filter(|caller| caller.is_in_flight)
            .count();
        calls.limit.is_some_and(|limit| in_flight >= limit as usize)
    }

    /// Makes a caller's next call. At the call limit, the call is queued or fails.
    fn call(&mut self, admission: u64, events: &mut Events, totals: &mut ServiceTotals) {
        let Some(calls) = self.calls() else { return };
        if self.is_at_call_limit(calls) {
            match calls.when_full {
                WhenBusy::Wait => self.dependency_calls.queue.push_back(admission),
                WhenBusy::Fail => {
                    self.end_calls(
                        admission,
                        status_after_call(calls, Status::Full),
                        events,
                        totals,
                    );
                }
            }
            return;
        }
        self.send_call(admission, events);
    }

    fn send_call(&mut self, admission: u64, events: &mut Events) {
        let mut callers = self.dependency_calls.callers.iter_mut();
        let caller = callers.find(|caller| caller.attempt.admission == admission);
        let caller = caller.expect("a caller is removed from the queue when it leaves");
        caller.is_in_flight = true;
        let (attempt, remaining) = (caller.attempt, caller.remaining);
        let demand = Some(call_demand(self.random_bits(&attempt), remaining));
        events.calls.push(Call {
            at_ns: events.now_ns,
            caller: self.caller_id(admission),
            demand,
        });
    }

    /// Handles the end of a call. Does nothing if the caller has been canceled or lost.
    pub(crate) fn on_call_ended(
        &mut self,
        admission: u64,
        status: Status,
        events: &mut Events,
        totals: &mut ServiceTotals,
    ) {
        let Some(calls) = self.calls() else { return };
        let mut callers = self.dependency_calls.callers.iter_mut();
        let caller = callers.find(|caller| caller.attempt.admission == admission);
        let Some(caller) = caller else { return };
        caller.is_in_flight = false;
        caller.remaining -= 1;
        if status == Status::Ok && caller.remaining > 0 {
            self.call(admission, events, totals);
        } else {
            self.end_calls(admission, status_after_call(calls, status), events, totals);
        }
        self.send_queued_calls(events);
    }

    /// Sends queued calls while the server is below its call limit.
    pub(crate) fn send_queued_calls(&mut self, events: &mut Events) {
        while self
            .calls()
            .is_some_and(|calls| !self.is_at_call_limit(calls))
            && let Some(admission) = self.dependency_calls.queue.pop_front()
        {
            self.send_call(admission, events);
        }
    }

    /// Removes a caller and responds to its attempt with `status`.
    fn end_calls(
        &mut self,
        admission: u64,
        status: Status,
        events: &mut Events,
        totals: &mut ServiceTotals,
    ) {
        let index = self
            .dependency_calls
            .callers
            .iter()
            .position(|caller| caller.attempt.admission == admission);
        let attempt = self.take_caller(index.expect("the caller is blocked"), events.now_ns);
        self.respond(attempt, status, events, totals);
    }

    fn take_caller(&mut self, index: usize, at_ns: Nanos) -> Attempt {
        let Caller {
            attempt, since_ns, ..
        } = self.dependency_calls.callers.remove(index);
        let waited_ns = window_overlap_ns(self.setup, since_ns, at_ns);
        self.result.busy_ns += u128::from(waited_ns);
        Attempt {
            served_ns: attempt.served_ns + waited_ns,
            ..attempt
        }
    }

    /// Removes and returns the callers for which `matches` is true, and cancels their calls in
    /// flight.
    pub(crate) fn remove_callers(
        &mut self,
        matches: &dyn Fn(&Attempt) -> bool,
        events: &mut Events,
    ) -> Vec<Attempt> {
        let mut removed = Vec::new();
        while let Some(index) = self
            .dependency_calls
            .callers
            .iter()
            .position(|caller| matches(&caller.attempt))
        {
            let is_in_flight = self.dependency_calls.callers[index].is_in_flight;
            let attempt = self.take_caller(index, events.now_ns);
            self.dependency_calls
                .queue
                .retain(|admission| *admission != attempt.admission);
            if is_in_flight {
                let caller = self.caller_id(attempt.admission);
                events.calls.push(Call {
                    at_ns: events.now_ns,
                    caller,
                    demand: None,
                });
            }
            removed.push(attempt);
        }
        removed
    }

    /// Returns how long each current caller has been blocked within the measurement window.
    pub(crate) fn waited_ns(&self, at_ns: Nanos) -> impl Iterator<Item = Nanos> {
        self.dependency_calls
            .callers
            .iter()
            .map(move |caller| window_overlap_ns(self.setup, caller.since_ns, at_ns))
    }
}
