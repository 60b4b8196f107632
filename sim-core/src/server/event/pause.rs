//! The `pause` fault: a server stops all service for some time and then continues.
//!
//! A server with a work clock stops that clock. On any other server, the completions are already
//! scheduled, so each is postponed by the length of the pause when it becomes due.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use super::{Context, EventServer, Step};
use crate::util::time::Nanos;

/// What `pause` faults have done to one server.
#[derive(Clone, Debug, Default)]
pub(super) struct Pause {
    /// The start and the end of the latest pause.
    pub(super) span_ns: Range<Nanos>,
    /// The time by which each scheduled completion is too early, by admission number.
    delays_ns: BTreeMap<u32, Nanos>,
}

impl Pause {
    /// Schedules a completion that has become due again if a pause has interrupted its attempt.
    /// Returns whether it did.
    #[inline]
    pub(super) fn postpone(&mut self, cx: &mut Context<'_>, admission: u32) -> bool {
        if self.delays_ns.is_empty() {
            return false;
        }
        let delay_ns = self.delays_ns.remove(&admission);
        if let Some(delay_ns) = delay_ns {
            cx.schedule(cx.at_ns + delay_ns, Step::Complete, admission);
        }
        delay_ns.is_some()
    }
}

impl EventServer {
    /// Stops all service until `end_ns`.
    pub(super) fn begin_pause(&mut self, cx: &Context<'_>, end_ns: Nanos) {
        self.pause.span_ns = cx.at_ns..end_ns;
        self.update_work_clock(cx);
        if self.work_clock.is_none() {
            // An attempt that waits for a core has no scheduled completion.
            let waiting: BTreeSet<u32> = self.cpu.iter().flat_map(|cpu| cpu.waiting()).collect();
            for admission in self.admissions.iter().filter(|a| !waiting.contains(a)) {
                *self.pause.delays_ns.entry(*admission).or_default() += end_ns - cx.at_ns;
            }
        }
    }

    /// Stops the work clock if the server is paused, and otherwise lets it run.
    pub(super) fn update_work_clock(&mut self, cx: &Context<'_>) {
        if let (Some(work_clock), Some(behavior)) = (&mut self.work_clock, &cx.group.behavior) {
            work_clock.set_stopped(behavior, self.pause.span_ns.contains(&cx.at_ns));
        }
    }

    /// Returns whether a `pause` fault or a random pause has lasted for `length_ns` by `at_ns`. The work
    /// clock must be at `at_ns`.
    pub(super) fn has_been_paused_for(&self, length_ns: Nanos, at_ns: Nanos) -> bool {
        let random_ns = self.work_clock.as_ref().map(|clock| clock.pause_ns());
        let mut spans_ns = random_ns.iter().chain([&self.pause.span_ns]);
        spans_ns.any(|span_ns| span_ns.start + length_ns <= at_ns && at_ns < span_ns.end)
    }

    /// Returns whether the process is up and not paused. The work clock must be at `at_ns`.
    pub(super) fn is_running(&self, at_ns: Nanos) -> bool {
        self.is_up() && self.resumes_ns() <= at_ns
    }

    /// Returns when the server continues after a `pause` fault or a random pause. The time is in
    /// the past if the server is running.
    pub(in crate::server) fn resumes_ns(&self) -> Nanos {
        let work_clock = self.work_clock.as_ref();
        let random_end_ns = work_clock.map_or(0, |work_clock| work_clock.pause_ns().end);
        random_end_ns.max(self.pause.span_ns.end)
    }
}
