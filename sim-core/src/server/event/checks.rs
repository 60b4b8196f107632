//! Health checks at a server. One that is a request waits like a request, but takes no time (that of a token, if it asks
//! for one), and no metric counts it.

use super::{Context, Job, Server};
use crate::base::time::Nanos;
use crate::config::fault_schedule::End;
use crate::config::{CheckKind, HealthChecks};
use crate::messages::{Dispatch, Status};
use crate::server::fails_check;

impl Server {
    pub(super) fn check(&mut self, cx: &mut Context<'_>, dispatch: &Dispatch, delay_ns: Nanos) {
        let config = cx.setup.health.health_checks.as_ref();
        let is_request = config.is_some_and(HealthChecks::are_requests);
        let job = Job {
            dispatch: *dispatch,
            admission: self.result.admitted as u32,
            answer_delay_ns: delay_ns,
            ..Job::default()
        };
        let Dispatch { node, attempt, .. } = *dispatch;
        // Its kernel still accepts connections.
        let is_accepted = self.is_down && self.end == End::Hanging && !self.is_absent;
        if is_accepted && config.is_some_and(HealthChecks::only_connect) {
            return self.answer_check(cx, job, Status::Ok);
        }
        let status = if !self.is_up() {
            Status::Refused
        } else if !is_request {
            Status::Ok
        } else if self.is_stopping
            || self.failing_checks > 0.0 && fails_check(self.failing_checks, node, attempt)
        {
            Status::Failed
        } else if self.in_server() >= cx.group.room_with(self.slots) {
            Status::Full
        } else if self.has_free_slot() {
            Status::Ok
        } else {
            return self.checks.push_back(job);
        };
        if !self.hangs() {
            self.answer_check(cx, job, status);
        }
    }

    /// A server that stands still answers afterwards; its connections are accepted all the time.
    fn answer_check(&self, cx: &mut Context<'_>, mut job: Job, status: Status) {
        let config = cx.setup.health.health_checks.as_ref();
        let is_request = config.is_some_and(HealthChecks::are_requests);
        if config.is_some_and(|checks| checks.kind == CheckKind::Token) {
            let tokens = cx
                .group
                .conduct
                .as_ref()
                .and_then(|conduct| conduct.tokens.as_ref());
            let step_ns = self
                .writing
                .as_ref()
                .zip(tokens)
                .map(|(own, tokens)| own.step_ns(tokens));
            job.answer_delay_ns += step_ns.unwrap_or_default() as Nanos;
        }
        let resumes_ns = self
            .pace
            .as_ref()
            .filter(|_| is_request)
            .map_or(0, |p| p.resumes_ns());
        job.answer_delay_ns += resumes_ns.saturating_sub(cx.at_ns);
        cx.response(&job, status);
    }

    /// There is a free slot: answers the checks that come before the next waiting request.
    pub(super) fn answer_checks(&mut self, cx: &mut Context<'_>, newest_first: bool) {
        let (next, check) = if newest_first {
            (self.waiting.back(), self.checks.back())
        } else {
            (self.waiting.front(), self.checks.front())
        };
        let Some(&check) = check else { return };
        let is_before = |next: &Job| (next.admission < check.admission) == newest_first;
        if next.is_none_or(is_before) {
            _ = if newest_first {
                self.checks.pop_back()
            } else {
                self.checks.pop_front()
            };
            self.answer_check(cx, check, Status::Ok);
            self.answer_checks(cx, newest_first);
        }
    }
}
