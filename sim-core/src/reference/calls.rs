//! Servers of the reference engine that call a fleet behind.

use std::collections::VecDeque;

use super::Events;
use super::server::{Attempt, Server};
use crate::base::rng::mix;
use crate::base::time::Nanos;
use crate::config::{CallsConfig, WhenBusy};
use crate::messages::Status;
use crate::model::session::Session;
use crate::server::event::calls::{Call, answer_after, demand_of_call, number_of_calls};
use crate::server::{Meters, overlap_ns};

#[derive(Default)]
pub struct Calling {
    /// Those that have done their own work.
    pub callers: Vec<Caller>,
    /// Admissions of those that wait until fewer calls are under way.
    queue: VecDeque<u64>,
}

pub struct Caller {
    attempt: Attempt,
    since_ns: Nanos,
    left: u32,
    is_under_way: bool,
}

impl<'a> Server<'a> {
    fn calls(&self) -> Option<&'a CallsConfig> {
        self.group.conduct.as_ref()?.calls.as_ref()
    }

    fn bits(&self, attempt: &Attempt) -> u64 {
        let Attempt {
            demand, admission, ..
        } = *attempt;
        if self.setup.demand_is_service {
            mix(demand) ^ (admission - 1)
        } else {
            demand
        }
    }

    /// A caller is named by its server, and by how many were admitted there before it.
    fn name(&self, admission: u64) -> Session {
        Session {
            number: self.id.0,
            earlier: admission as u32 - 1,
        }
    }

    /// False if the attempt needs nobody else.
    pub fn call_first(
        &mut self,
        attempt: Attempt,
        events: &mut Events,
        meters: &mut Meters,
    ) -> bool {
        let Some(calls) = self.calls() else {
            return false;
        };
        let left = number_of_calls(calls, self.bits(&attempt));
        if left > 0 {
            let caller = Caller {
                attempt,
                since_ns: events.now_ns,
                left,
                is_under_way: false,
            };
            self.calling.callers.push(caller);
            self.call(attempt.admission, events, meters);
        }
        left > 0
    }

    fn is_full(&self, calls: &CallsConfig) -> bool {
        let under_way = self
            .calling
            .callers
            .iter()
            .filter(|caller| caller.is_under_way)
            .count();
        calls.limit.is_some_and(|limit| under_way >= limit as usize)
    }

    fn call(&mut self, admission: u64, events: &mut Events, meters: &mut Meters) {
        let Some(calls) = self.calls() else { return };
        if self.is_full(calls) {
            match calls.when_full {
                WhenBusy::Wait => self.calling.queue.push_back(admission),
                WhenBusy::Fail => {
                    self.end_calls(admission, answer_after(calls, Status::Full), events, meters);
                }
            }
            return;
        }
        self.open_call(admission, events);
    }

    fn open_call(&mut self, admission: u64, events: &mut Events) {
        let mut callers = self.calling.callers.iter_mut();
        let caller = callers.find(|caller| caller.attempt.admission == admission);
        let caller = caller.expect("who leaves is in no queue");
        caller.is_under_way = true;
        let (attempt, left) = (caller.attempt, caller.left);
        let demand = Some(demand_of_call(self.bits(&attempt), left));
        events.calls.push(Call {
            at_ns: events.now_ns,
            caller: self.name(admission),
            demand,
        });
    }

    /// A call has ended; its caller may have gone.
    pub fn called(
        &mut self,
        admission: u64,
        status: Status,
        events: &mut Events,
        meters: &mut Meters,
    ) {
        let Some(calls) = self.calls() else { return };
        let mut callers = self.calling.callers.iter_mut();
        let caller = callers.find(|caller| caller.attempt.admission == admission);
        let Some(caller) = caller else { return };
        caller.is_under_way = false;
        caller.left -= 1;
        if status == Status::Ok && caller.left > 0 {
            self.call(admission, events, meters);
        } else {
            self.end_calls(admission, answer_after(calls, status), events, meters);
        }
        self.call_next(events);
    }

    pub fn call_next(&mut self, events: &mut Events) {
        while self.calls().is_some_and(|calls| !self.is_full(calls))
            && let Some(admission) = self.calling.queue.pop_front()
        {
            self.open_call(admission, events);
        }
    }

    fn end_calls(
        &mut self,
        admission: u64,
        status: Status,
        events: &mut Events,
        meters: &mut Meters,
    ) {
        let place = self
            .calling
            .callers
            .iter()
            .position(|caller| caller.attempt.admission == admission);
        let attempt = self.take_caller(place.expect("it waits"), events.now_ns);
        self.answer(attempt, status, events, meters);
    }

    fn take_caller(&mut self, place: usize, at_ns: Nanos) -> Attempt {
        let Caller {
            attempt, since_ns, ..
        } = self.calling.callers.remove(place);
        let waited_ns = overlap_ns(self.setup, since_ns, at_ns);
        self.result.busy_ns += u128::from(waited_ns);
        Attempt {
            served_ns: attempt.served_ns + waited_ns,
            ..attempt
        }
    }

    /// Those that are cancelled or lost tell the fleet behind.
    pub fn hang_up(
        &mut self,
        is_it: &dyn Fn(&Attempt) -> bool,
        events: &mut Events,
    ) -> Vec<Attempt> {
        let mut gone = Vec::new();
        while let Some(place) = self
            .calling
            .callers
            .iter()
            .position(|caller| is_it(&caller.attempt))
        {
            let is_under_way = self.calling.callers[place].is_under_way;
            let attempt = self.take_caller(place, events.now_ns);
            self.calling
                .queue
                .retain(|admission| *admission != attempt.admission);
            if is_under_way {
                let caller = self.name(attempt.admission);
                events.calls.push(Call {
                    at_ns: events.now_ns,
                    caller,
                    demand: None,
                });
            }
            gone.push(attempt);
        }
        gone
    }

    /// For calls that have not ended, inside the measurement window.
    pub fn waited_ns(&self, at_ns: Nanos) -> impl Iterator<Item = Nanos> {
        self.calling
            .callers
            .iter()
            .map(move |caller| overlap_ns(self.setup, caller.since_ns, at_ns))
    }
}
