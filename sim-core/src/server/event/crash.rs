//! Servers that crash, by a fault or of overload, lose their requests.

use super::{Context, Job, Server, Step};
use crate::base::ids::ServerId;
use crate::base::time::Nanos;
use crate::config::fault_schedule::End;
use crate::config::setup::Setup;
use crate::messages::{Stage, Status};
use crate::server::overlap_ns;

impl Server {
    pub(super) fn break_down(&mut self, cx: &mut Context<'_>, restart_ns: Nanos) {
        self.lose_all(cx, false);
        self.result.breakdowns += 1;
        self.broke_down_ns = Some(cx.at_ns);
        cx.agenda.breakdowns.push((ServerId(self.id), false));
        if cx.at_ns + restart_ns < cx.setup.over_ns() {
            cx.file(cx.at_ns + restart_ns, Step::Restart, 0);
        }
    }

    /// A liveness probe has failed if requests that came before it still wait.
    pub(super) fn judge_probe(&mut self, cx: &mut Context<'_>) {
        let Some(rules) = cx
            .group
            .conduct
            .as_ref()
            .and_then(|conduct| conduct.liveness)
        else {
            return;
        };
        if cx.at_ns + rules.interval_ns < cx.setup.over_ns() {
            cx.file(cx.at_ns + rules.interval_ns, Step::Probe, 0);
        }
        let waits = |job: &Job| job.arrived_ns + rules.timeout_ns <= cx.at_ns;
        let has_failed = self.is_up() && self.waiting.front().is_some_and(waits);
        self.probes_failed = if has_failed {
            self.probes_failed + 1
        } else {
            0
        };
        if self.probes_failed >= rules.fall {
            self.probes_failed = 0;
            self.break_down(cx, rules.restart_ns);
            self.settle(cx, None);
        }
    }

    pub(super) fn restart(&mut self, cx: &mut Context<'_>) {
        self.result.broken_ns += self.broken_ns(cx.setup, cx.at_ns);
        self.broke_down_ns = None;
        self.start(cx.at_ns);
        cx.agenda.breakdowns.push((ServerId(self.id), true));
        self.settle(cx, None);
    }

    /// Part of the measurement window since it has crashed of overload.
    pub(super) fn broken_ns(&self, setup: &Setup, at_ns: Nanos) -> Nanos {
        self.broke_down_ns
            .map_or(0, |since_ns| overlap_ns(setup, since_ns, at_ns))
    }

    pub(super) fn crash(&mut self, cx: &mut Context<'_>, end: End) {
        (self.is_down, self.end) = (true, end);
        // A server that was leaving does not come back.
        self.is_absent |= self.stage == Stage::Leaving;
        self.lose_all(cx, self.hangs());
    }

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
        let callers = self.hang_up_all(cx);
        let waiting = callers
            .into_iter()
            .chain(self.waiting.drain(..))
            .chain(self.checks.drain(..));
        let end = if silent {
            Context::ignore
        } else {
            Context::response
        };
        for job in self.active.drain(..).chain(waiting) {
            end(cx, &job, Status::Lost);
        }
    }
}
