//! Calls from a server to its dependencies.
//!
//! An attempt first does its local work, and then makes its calls in *stages*. A stage is one
//! sequential call, or all calls of adjacent parallel entries. The attempt keeps its slot until the
//! last stage ends or a required call fails, but uses no CPU in the meantime.

mod open_calls;

use std::ops::Range;

use self::open_calls::OpenCalls;
use super::cache::Lookup;
use super::{Context, EventQueue, EventServer, Job, ScheduledEvent, Step};
use crate::config::CallsConfig;
use crate::config::params::RunParams;
use crate::messages::work::Work;
use crate::messages::{Dispatch, Status};
use crate::model::origin::CallerId;
use crate::model::result::{CallEnd, CallResult};
use crate::server::window_overlap_ns;
use crate::util::key_map::KeyMap;
use crate::util::rng::mix;
use crate::util::sequence_map::SequenceMap;
use crate::util::time::Nanos;
use crate::util::time_grid::TimeGrid;
use crate::util::ziggurat::unit_interval;

/// A call, or its cancellation, on the way from a server to its load balancer for the dependency.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Call {
    /// When the server makes or cancels the call.
    pub(crate) at_ns: Nanos,
    /// The server and the number of the call.
    pub(crate) caller: CallerId,
    /// The work of the call. `None` cancels the call.
    pub(crate) work: Option<Work>,
    /// The index of the dependency among those that the server's tier calls.
    pub(crate) callee: u16,
}

/// A server's attempts that wait for a dependency. There can be thousands, so they are indexed to
/// avoid linear searches.
#[derive(Clone, Debug)]
pub(crate) struct DependencyCalls {
    /// The attempts, by admission number.
    jobs: SequenceMap<Caller>,
    /// Admission numbers by [`attempt_key`]. Kept only if the scenario can cancel attempts.
    admissions_by_attempt: Option<KeyMap<u32>>,
    /// Their calls, and the calls in flight whose attempt has already failed.
    calls: OpenCalls,
}

/// An attempt that has done its local work and waits for a dependency.
#[derive(Clone, Copy, Debug)]
struct Caller {
    job: Job,
    /// Its local service time within the measurement window.
    local_work_ns: Nanos,
    /// When its local work ended.
    since_ns: Nanos,
    /// The index of the first entry of `calls` that it has not started.
    next_entry: usize,
    /// Number of sequential calls of the entry before `next_entry` that it has not started.
    remaining: u32,
    /// The number of the first call of the current stage. The others follow without a gap.
    first_call: u32,
    /// Number of calls in the current stage.
    stage_calls: u32,
    /// Number of calls in the current stage that have not ended.
    open_calls: u32,
}

/// Mixed into an attempt's work, so that its calls are independent of its service time.
const CALL_SALT: u64 = 0xCA11 << 32;

/// Returns the random bits for one `entry` of `calls`, given those of the attempt.
pub(crate) const fn entry_bits(bits: u64, entry: usize) -> u64 {
    bits ^ (entry as u64) << 48
}

/// Returns how many calls an entry with these random `bits` makes. A fractional mean is rounded
/// randomly.
pub(crate) fn number_of_calls(config: &CallsConfig, bits: u64) -> u32 {
    (config.each + unit_interval(mix(bits ^ CALL_SALT))) as u32
}

/// Returns the work of a call. `remaining` counts this call and the later ones of its
/// entry.
///
/// The result depends only on the request, so all policies under comparison cause the same calls.
pub(crate) fn call_work(bits: u64, remaining: u32) -> Work {
    Work::from_bits(mix(bits ^ CALL_SALT ^ u64::from(remaining)))
}

/// Returns the caller's own response status after a required call failed with `status`.
///
/// A proxy passes the status on. An application turns every failure into an application error.
pub(crate) const fn status_after_call(config: &CallsConfig, status: Status) -> Status {
    if config.passes_errors {
        status
    } else {
        Status::Failed
    }
}

/// Returns a key that identifies an attempt among those of all nodes.
const fn attempt_key(dispatch: &Dispatch) -> u64 {
    (dispatch.node as u64) << 32 | dispatch.attempt as u64
}

impl Caller {
    /// Returns the numbers of the calls in the current stage.
    const fn stage(&self) -> Range<u32> {
        self.first_call..self.first_call.wrapping_add(self.stage_calls)
    }

    /// Returns the number of calls that the attempt makes for an entry.
    fn count_calls(&self, cx: &Context<'_>, entry: usize) -> u32 {
        let config = &cx.calls()[entry];
        if config.on_miss && self.job.lookup == Lookup::Hit {
            return 0;
        }
        number_of_calls(config, cx.bits(&self.job, entry))
    }

    /// Starts stages until one has a call to wait for.
    ///
    /// # Errors
    /// The attempt has nothing to wait for, and ends with this status.
    fn advance(&mut self, cx: &mut Context<'_>, calls: &mut OpenCalls) -> Result<(), Status> {
        let entries = cx.calls();
        while self.open_calls == 0 {
            (self.first_call, self.stage_calls) = (calls.next_number, 0);
            if self.remaining > 0 {
                self.start_call(cx, calls, self.next_entry - 1, self.remaining)?;
                self.remaining -= 1;
            } else if entries.get(self.next_entry).ok_or(Status::Ok)?.parallel {
                while entries
                    .get(self.next_entry)
                    .is_some_and(|next| next.parallel)
                {
                    for remaining in (1..=self.count_calls(cx, self.next_entry)).rev() {
                        self.start_call(cx, calls, self.next_entry, remaining)?;
                    }
                    self.next_entry += 1;
                }
            } else {
                self.remaining = self.count_calls(cx, self.next_entry);
                self.next_entry += 1;
            }
        }
        Ok(())
    }

    /// Adds a call to the current stage.
    ///
    /// # Errors
    /// The pool rejects a required call, and the attempt ends with this status.
    fn start_call(
        &mut self,
        cx: &mut Context<'_>,
        calls: &mut OpenCalls,
        entry: usize,
        remaining: u32,
    ) -> Result<(), Status> {
        let work = call_work(cx.bits(&self.job, entry), remaining);
        if !calls.start(cx, self.job.admission, entry, work) {
            return self.handle_failure(&cx.calls()[entry], Status::Full);
        }
        self.stage_calls += 1;
        self.open_calls += 1;
        Ok(())
    }

    /// Handles a call that has failed with `status`.
    ///
    /// # Errors
    /// The call is required, and the attempt ends with this status.
    const fn handle_failure(&mut self, config: &CallsConfig, status: Status) -> Result<(), Status> {
        if config.on_miss {
            self.job.lookup = Lookup::FailedFetch;
        }
        if config.optional {
            Ok(())
        } else {
            Err(status_after_call(config, status))
        }
    }
}

impl DependencyCalls {
    /// Creates the state of the server with this ID, whose `calls` has this many `entries`.
    pub(super) fn new(params: &RunParams, server: u32, entries: usize) -> Self {
        Self {
            jobs: SequenceMap::default(),
            admissions_by_attempt: params.workload.attempts.can_cancel().then(KeyMap::default),
            calls: OpenCalls::new(server, entries),
        }
    }

    pub(super) fn attempts(&self) -> impl Iterator<Item = &Dispatch> {
        self.jobs.values().map(|caller| &caller.job.dispatch)
    }

    /// Returns the total time within the measurement window that the current attempts have waited.
    pub(super) fn waited_ns(&self, params: &RunParams, at_ns: Nanos) -> Nanos {
        self.jobs
            .values()
            .map(|caller| window_overlap_ns(params, caller.since_ns, at_ns))
            .sum()
    }
}

impl EventServer {
    /// Starts the calls of an attempt whose local work is done, or responds if it has no call to
    /// wait for.
    pub(super) fn start_calls(&mut self, cx: &mut Context<'_>, job: &Job, local_work_ns: Nanos) {
        let Some(state) = &mut self.dependency_calls else {
            return;
        };
        let mut caller = Caller {
            job: *job,
            local_work_ns,
            since_ns: cx.at_ns,
            next_entry: 0,
            remaining: 0,
            first_call: 0,
            stage_calls: 0,
            open_calls: 0,
        };
        if let Err(status) = caller.advance(cx, &mut state.calls) {
            state.calls.drop_queued(caller.stage());
            self.respond_after_calls(cx, &caller.job, local_work_ns, status);
        } else {
            state.jobs.insert(job.admission, caller);
            self.blocked_on_calls += 1;
            if let Some(admissions) = &mut state.admissions_by_attempt {
                admissions.insert(attempt_key(&job.dispatch), job.admission);
            }
            self.after_change(cx, None);
        }
    }

    /// Handles the end of a call: starts the attempt's next stage, or sends its response.
    pub(super) fn on_call_result(&mut self, cx: &mut Context<'_>, number: u32, status: Status) {
        let Some(DependencyCalls { jobs, calls, .. }) = self.dependency_calls.as_deref_mut() else {
            return;
        };
        let end = match status {
            Status::Ok => CallEnd::Succeeded,
            _ => CallEnd::Failed,
        };
        // The call may have been canceled in the meantime.
        let Some(call) = calls.end(cx, number, end) else {
            return;
        };
        // The attempt may have failed because of a parallel call.
        let Some(caller) = jobs.get_mut(call.admission) else {
            return calls.send_queued(cx, call.entry);
        };
        caller.open_calls -= 1;
        let progress = match status {
            Status::Ok => Ok(()),
            _ => caller.handle_failure(&cx.calls()[call.entry], status),
        };
        // The next sequential call keeps the connection, so it starts before the queued ones.
        let progress = progress.and_then(|()| caller.advance(cx, calls));
        if progress.is_err() {
            calls.drop_queued(caller.stage());
        }
        calls.send_queued(cx, call.entry);
        if let Err(status) = progress
            && let Some((caller, waited_ns)) = self.take_caller(cx, call.admission)
        {
            self.respond_after_calls(cx, &caller.job, caller.local_work_ns + waited_ns, status);
        }
        self.after_change(cx, None);
    }

    /// Holds the only inlined copy of [`Self::respond`] for attempts with calls.
    fn respond_after_calls(
        &mut self,
        cx: &mut Context<'_>,
        job: &Job,
        held_ns: Nanos,
        status: Status,
    ) {
        self.respond(cx, job, held_ns, status);
    }

    /// Frees the slot of an attempt that waits for a dependency.
    ///
    /// Returns the attempt with its waiting time within the measurement window.
    #[inline]
    fn take_caller(&mut self, cx: &Context<'_>, admission: u32) -> Option<(Caller, Nanos)> {
        let state = self.dependency_calls.as_mut()?;
        let caller = state.jobs.remove(admission)?;
        self.blocked_on_calls -= 1;
        if let Some(admissions) = &mut state.admissions_by_attempt {
            admissions.remove(&attempt_key(&caller.job.dispatch));
        }
        let waited_ns = window_overlap_ns(cx.params, caller.since_ns, cx.at_ns);
        if !self.processor_sharing {
            self.result.busy_ns += u128::from(waited_ns);
        }
        Some((caller, waited_ns))
    }

    /// Cancels an attempt that waits for a dependency, and its calls. Returns false if there is no
    /// such attempt.
    pub(super) fn cancel_caller(&mut self, cx: &mut Context<'_>, dispatch: &Dispatch) -> bool {
        let admission = self.dependency_calls.as_ref().and_then(|state| {
            let admissions = state.admissions_by_attempt.as_ref()?;
            admissions.get(&attempt_key(dispatch)).copied()
        });
        let Some((caller, waited_ns)) = admission.and_then(|n| self.take_caller(cx, n)) else {
            return false;
        };
        self.result.cancelled_ns +=
            caller.local_work_ns + if self.processor_sharing { 0 } else { waited_ns };
        if let Some(state) = &mut self.dependency_calls {
            state.calls.cancel(cx, caller.stage());
        }
        true
    }

    /// Cancels all calls after a crash, and returns the attempts that were waiting for them.
    pub(super) fn abort_all_calls(&mut self, cx: &mut Context<'_>) -> Vec<Job> {
        let Some(state) = &mut self.dependency_calls else {
            return Vec::new();
        };
        self.blocked_on_calls = 0;
        state.calls.cancel_all(cx);
        state
            .admissions_by_attempt
            .iter_mut()
            .for_each(KeyMap::clear);
        let jobs = std::mem::take(&mut state.jobs);
        jobs.values().map(|caller| caller.job).collect()
    }

    /// Adds the calls that are open when the run ends at `end_ns` to `results`.
    pub(in crate::server) fn record_unfinished_calls(
        &self,
        params: &RunParams,
        end_ns: Nanos,
        results: &mut [CallResult],
    ) {
        let behavior = params.groups[self.group].behavior.as_ref();
        if let Some((state, behavior)) = self.dependency_calls.as_ref().zip(behavior) {
            state
                .calls
                .record_unfinished(params, end_ns, &behavior.callees, results);
        }
    }
}

impl<'a> Context<'a> {
    fn calls(&self) -> &'a [CallsConfig] {
        self.group
            .behavior
            .as_ref()
            .map_or(&[], |behavior| &behavior.calls)
    }

    /// Returns the [`Call::callee`] of an entry.
    fn callee(&self, entry: usize) -> u16 {
        self.group
            .behavior
            .as_ref()
            .map_or(0, |behavior| behavior.callees[entry])
    }

    /// Returns the random bits that determine an attempt's calls for an entry. In a trace, all
    /// requests may have the same work, so the admission number is mixed in.
    fn bits(&self, job: &Job, entry: usize) -> u64 {
        let bits = job.dispatch.work().to_bits();
        if self.params.work_format.is_service_time() {
            entry_bits(mix(bits) ^ u64::from(job.admission), entry)
        } else {
            entry_bits(bits, entry)
        }
    }
}

impl EventQueue {
    /// Schedules the end of the call with this `number` that `server` made.
    pub(in crate::server) fn end_call(
        &mut self,
        ticks: &TimeGrid,
        at_ns: Nanos,
        server: u32,
        number: u32,
        status: Status,
    ) {
        let (tick, offset_ns) = ticks.split(at_ns);
        let step = match status {
            Status::Ok => Step::CallSucceeded,
            Status::Full => Step::CallRejected,
            Status::Failed => Step::CallFailed,
            _ => Step::CallGatewayError,
        };
        self.later.push(
            tick,
            ScheduledEvent {
                offset_ns,
                server,
                step,
                number,
            },
        );
    }
}
