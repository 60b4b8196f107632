//! Server crashes, caused by a fault, by overload or by failed liveness probes.
//!
//! A crash loses all attempts in the server.

use super::{Context, Job, Server, Step};
use crate::base::ids::ServerId;
use crate::base::time::Nanos;
use crate::config::fault_schedule::End;
use crate::config::setup::Setup;
use crate::messages::{Stage, Status};
use crate::server::overlap_ns;

impl Server {
    /// Crashes the server from overload, and schedules its restart `restart_ns` later.
    pub(super) fn break_down(&mut self, cx: &mut Context<'_>, restart_ns: Nanos) {
        self.lose_all(cx, false);
        self.result.breakdowns += 1;
        self.broke_down_ns = Some(cx.at_ns);
        cx.agenda.breakdowns.push((ServerId(self.id), false));
        if cx.at_ns + restart_ns < cx.setup.over_ns() {
            cx.file(cx.at_ns + restart_ns, Step::Restart, 0);
        }
    }

    /// Evaluates a liveness probe at its timeout, and restarts the server after too many failures.
    ///
    /// The probe queues like a request. It fails if an attempt that arrived before it is still
    /// queued.
    pub(super) fn judge_probe(&mut self, cx: &mut Context<'_>) {
        let Some(liveness) = cx
            .group
            .conduct
            .as_ref()
            .and_then(|behavior| behavior.liveness)
        else {
            return;
        };
        if cx.at_ns + liveness.interval_ns < cx.setup.over_ns() {
            cx.file(cx.at_ns + liveness.interval_ns, Step::Probe, 0);
        }
        let has_timed_out = |job: &Job| job.arrived_ns + liveness.timeout_ns <= cx.at_ns;
        let has_failed = self.is_up() && self.waiting.front().is_some_and(has_timed_out);
        self.failed_liveness_probes = if has_failed {
            self.failed_liveness_probes + 1
        } else {
            0
        };
        if self.failed_liveness_probes >= liveness.fall {
            self.failed_liveness_probes = 0;
            self.break_down(cx, liveness.restart_ns);
            self.settle(cx, None);
        }
    }

    /// Brings the server back after an overload crash.
    pub(super) fn restart(&mut self, cx: &mut Context<'_>) {
        self.result.broken_ns += self.broken_ns(cx.setup, cx.at_ns);
        self.broke_down_ns = None;
        self.start(cx.at_ns);
        cx.agenda.breakdowns.push((ServerId(self.id), true));
        self.settle(cx, None);
    }

    /// Returns the time within the measurement window since the current overload crash, or 0 if
    /// there is none.
    pub(super) fn broken_ns(&self, setup: &Setup, at_ns: Nanos) -> Nanos {
        self.broke_down_ns
            .map_or(0, |since_ns| overlap_ns(setup, since_ns, at_ns))
    }

    /// Applies a crash fault. `end` is how the crash appears to clients.
    pub(super) fn crash(&mut self, cx: &mut Context<'_>, end: End) {
        (self.is_down, self.end) = (true, end);
        // A server that was leaving does not come back.
        self.is_absent |= self.stage == Stage::Leaving;
        self.lose_all(cx, self.hangs());
    }

    /// Drops all attempts and all learned state. If `silent`, the attempts get no error response.
    pub(super) fn lose_all(&mut self, cx: &mut Context<'_>, silent: bool) {
        self.worked_ns = self.worked_ns(cx.setup, cx.at_ns);
        (self.latency, self.waits) = Default::default();
        self.memory.reset();
        self.writing.iter_mut().for_each(|writing| writing.reset());
        self.signals.iter_mut().for_each(|signals| signals.forget());
        self.pace.iter_mut().for_each(|pace| pace.finishing.clear());
        self.result.lost += u64::from(self.in_server());
        self.result.busy_ns += self.busy_ns(cx.setup, cx.at_ns);
        self.admissions.clear();
        let callers = self.abort_all_calls(cx);
        let waiting = callers
            .into_iter()
            .chain(self.waiting.drain(..))
            .chain(self.checks.drain(..));
        let fail = if silent {
            Context::ignore
        } else {
            Context::response
        };
        for job in self.active.drain(..).chain(waiting) {
            fail(cx, &job, Status::Lost);
        }
    }
}
