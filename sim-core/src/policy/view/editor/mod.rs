//! The only way to change what a view knows about a server.
//!
//! Policies keep structures that follow the view, such as the min-heap of `lowest_latency`. They
//! stay correct only if the policy hears of every change. The fields of a view, and the functions
//! that change what it knows, are therefore private to this module's parent. [`ViewEditor`] calls
//! each of those functions together with a hook of the policy.
//!
//! Outside the editor, a `&mut View` only allows bookkeeping that no policy reads, such as draining
//! a log. A node that restarts replaces its view and its policy together.

use std::ops::Deref;

use super::blocklist::BlockReasons;
use super::merge_log::MergeRecord;
use super::subset::ServerSubset;
use super::{Merged, ServerState, View};
use crate::messages::attempt_result::AttemptResult;
use crate::messages::load_signal::ResponseReport;
use crate::messages::status_report::StatusReport;
use crate::messages::{Heartbeat, Status};
use crate::policy::Policy;
use crate::util::ids::ServerId;
use crate::util::time::Nanos;

/// A view together with the policy that selects from it. It dereferences to the view, for reading.
///
/// ```
/// # use sim_core::{engine::prelude::*, policy::view::ViewEditor};
/// fn block_if_busy(editor: &mut ViewEditor<'_>, server: ServerId) {
///     if editor.estimated_load(server) > 10 {
///         editor.block(server, BlockReasons::MANUAL);
///     }
/// }
/// ```
///
/// A direct write does not compile:
///
/// ```compile_fail,E0616
/// # use sim_core::{policy::view::View, util::ids::ServerId};
/// fn send(view: &mut View) {
///     view.states[ServerId(0)].local_in_flight += 1;
/// }
/// ```
#[derive(Debug)]
pub struct ViewEditor<'a, P: ?Sized = dyn Policy> {
    view: &'a mut View,
    policy: &'a mut P,
}

impl View {
    /// Returns an editor that changes this view and notifies `policy`, which must be the one that selects
    /// from this view.
    ///
    /// ```
    /// use sim_core::engine::prelude::*;
    ///
    /// fn block_server_0(mut nodes: Query<(&mut View, &mut PolicyState)>) {
    ///     for (mut view, mut policy) in &mut nodes {
    ///         view.edit(&mut **policy).block(ServerId(0), BlockReasons::MANUAL);
    ///     }
    /// }
    /// ```
    #[inline]
    pub const fn edit<'a, P: Policy + ?Sized>(
        &'a mut self,
        policy: &'a mut P,
    ) -> ViewEditor<'a, P> {
        ViewEditor { view: self, policy }
    }
}

impl<P: Policy + ?Sized> ViewEditor<'_, P> {
    /// Applies a change to `server`, and passes the server's new state to the policy.
    #[inline]
    fn change<T>(&mut self, server: ServerId, apply: impl FnOnce(&mut View) -> T) -> T {
        let outcome = apply(self.view);
        self.policy
            .on_state_change(server, &self.view.states[server]);
        outcome
    }

    /// Passes the state of `server` to the policy, after a change that was already applied.
    #[inline]
    fn notify(&mut self, server: ServerId) {
        self.change(server, |_| ());
    }

    /// Returns the policy, for reading.
    pub(crate) const fn policy(&self) -> &P {
        self.policy
    }

    /// See [`View::take_merge_records`].
    pub(crate) fn take_merge_records(&mut self) -> Vec<MergeRecord> {
        self.view.take_merge_records()
    }

    /// See [`View::take_reassessed`].
    pub(crate) fn take_reassessed(&mut self) -> Vec<ServerId> {
        self.view.take_reassessed()
    }

    /// Passes the latency of a successful attempt to the plausibility checks, if they are enabled.
    #[inline]
    pub(crate) fn record_latency(&mut self, server: ServerId, at_ns: Nanos, latency_ns: Nanos) {
        if let Some(checker) = self.view.plausibility_checker_mut() {
            checker.record_response(server.0, at_ns, latency_ns);
        }
    }

    /// Counts an attempt as sent to `server` at `at_ns`, and calls [`Policy::on_send`].
    #[doc(hidden)]
    #[inline]
    pub fn begin_attempt(&mut self, server: ServerId, at_ns: Nanos) {
        let state = &mut self.view.states[server];
        state.local_in_flight += 1;
        self.policy.on_send(server, state, at_ns);
    }

    /// Counts an attempt at `server` as ended, and calls [`Policy::on_response`].
    #[doc(hidden)]
    #[inline]
    pub fn end_attempt(&mut self, server: ServerId, result: &AttemptResult) {
        let state = &mut self.view.states[server];
        state.local_in_flight -= 1;
        self.policy.on_response(server, state, result);
    }

    /// Merges `heartbeats` in order. Those that are outdated or implausible change nothing.
    #[expect(clippy::inline_always, reason = "a step often has only one heartbeat")]
    #[inline(always)]
    pub(crate) fn merge(&mut self, heartbeats: &[Heartbeat]) {
        self.view.prefetch(heartbeats);
        let tracks_reports = self.policy.tracks_reports();
        for heartbeat in heartbeats {
            let must_notify = match self.view.merge(heartbeat) {
                Merged::Nothing => false,
                Merged::Load => tracks_reports,
                Merged::Status => true,
            };
            if must_notify {
                self.notify(ServerId(heartbeat.server));
            }
        }
    }

    /// Merges a heartbeat that a peer has passed on. It never brings the server's timeout forward,
    /// which it could if an older heartbeat has since arrived late.
    pub(crate) fn merge_relayed(&mut self, heartbeat: &Heartbeat) {
        let known = self.heard_quantum(ServerId(heartbeat.server));
        self.merge(&[heartbeat.arriving_in(known.max(heartbeat.heard_quantum).into())]);
    }

    /// Applies the status that monitors or a registry have reported.
    pub(crate) fn merge_status(&mut self, report: &StatusReport) {
        self.change(ServerId(report.server), |view| view.merge_status(report));
    }

    /// Merges the load report of a response that arrived at `at_ns`, unless it is outdated or
    /// implausible. The request must no longer count as in flight.
    pub(crate) fn merge_response_report(&mut self, report: &ResponseReport, at_ns: Nanos) {
        if self.view.merge_response_report(report, at_ns) {
            self.notify(ServerId(report.heartbeat.server));
        }
    }

    /// Overwrites a server's known state with its true state, regardless of versions.
    pub(crate) fn set_ground_truth(&mut self, heartbeat: &Heartbeat, is_up: bool) {
        self.change(ServerId(heartbeat.server), |view| {
            view.set_ground_truth(heartbeat, is_up);
        });
    }

    /// Resets the loads and latencies from responses that have expired by `at_ns`.
    #[inline]
    pub(crate) fn expire_response_reports(&mut self, at_ns: Nanos) {
        while let Some(server) = self.view.take_expired_report(at_ns) {
            self.change(server, |view| view.states[server].reset_load());
        }
    }

    /// Resets the loads and latencies that were reported before `at_ns`. O(servers).
    pub(crate) fn forget_loads_before(&mut self, at_ns: Nanos) {
        for server in self.view.reported_before(at_ns) {
            self.change(server, |view| view.states[server].reset_load());
        }
    }

    /// Adds reasons not to use a server. The node no longer selects it, but the attempts that it has
    /// already sent continue. A system of your own passes [`BlockReasons::MANUAL`].
    pub fn block(&mut self, server: ServerId, reasons: BlockReasons) {
        self.change(server, |view| view.block(server, reasons));
    }

    /// Removes reasons not to use a server. Returns whether this unblocked the server.
    pub fn unblock(&mut self, server: ServerId, reasons: BlockReasons) -> bool {
        self.change(server, |view| view.unblock(server, reasons))
    }

    /// Makes exactly these reasons ineffective, replacing any earlier waiver.
    pub(crate) fn waive(&mut self, reasons: BlockReasons) {
        for server in self.view.waive(reasons) {
            self.notify(server);
        }
    }

    /// Offers the policy the servers whose heartbeats are older than `oldest_live`, because timeouts
    /// no longer apply. O(servers).
    pub(crate) fn offer_timed_out(&mut self, oldest_live: u32) {
        for server in self.timed_out(oldest_live).collect::<Vec<_>>() {
            self.notify(server);
        }
    }

    /// Makes a server unknown. Its local in-flight count is kept.
    pub(crate) fn forget(&mut self, server: ServerId) {
        self.change(server, |view| view.forget(server));
    }

    /// Replaces the subset. Returns the servers that left and those that joined, each in ID order.
    ///
    /// The view forgets the servers that left. Those that joined are unknown until their next
    /// heartbeat. O(servers).
    pub(crate) fn set_subset(&mut self, subset: ServerSubset) -> (Vec<ServerId>, Vec<ServerId>) {
        let (left, joined) = self.view.set_subset(subset);
        for &server in &left {
            self.notify(server);
        }
        (left, joined)
    }

    /// See [`View::update_fleet`].
    pub(crate) fn update_fleet(
        &mut self,
        servers: impl Iterator<Item = ServerId>,
        is_listed: impl Fn(ServerId) -> bool,
    ) {
        self.view.update_fleet(servers, is_listed);
    }

    /// Corrects the last report of `server` if the status of a response contradicts it.
    #[expect(
        clippy::inline_always,
        reason = "most responses need only the comparison"
    )]
    #[inline(always)]
    pub(crate) fn apply_status(&mut self, server: ServerId, status: Status) {
        match status {
            Status::Full => self.mark_full(server),
            Status::Refused => self.mark_slowest(server),
            _ => {}
        }
    }

    /// Gives a server that has refused a connection the highest latency until its next report. Without
    /// heartbeats, nothing changes, because no report might ever follow.
    ///
    /// Such a server never fills up, so it would attract requests. It must not count as full either,
    /// because its next report can come long after it has recovered.
    #[cold]
    fn mark_slowest(&mut self, server: ServerId) {
        if self.has_heartbeats && self.selects_by_reports {
            self.change(server, |view| {
                view.states[server].latency_ns = ServerState::REFUSED_LATENCY_NS;
            });
        }
    }

    /// Records that `server` rejected a request, by raising its estimated load to its capacity. It counts
    /// as full until its next heartbeat, or until a request from this node ends there. Without heartbeats,
    /// nothing changes.
    pub(crate) fn mark_full(&mut self, server: ServerId) {
        if self.has_heartbeats {
            self.change(server, |view| {
                let state = &mut view.states[server];
                let load = state.load(view.corrects_load);
                let missing = u32::from(state.capacity).saturating_sub(load);
                state.remote_load = state.remote_load.saturating_add(missing as u16);
            });
        }
    }

    /// Counts a request as in flight while it waits for a retry on the same server.
    #[doc(hidden)]
    pub fn begin_retry_reservation(&mut self, server: ServerId) {
        self.change(server, |view| view.states[server].local_in_flight += 1);
    }

    /// Ends what [`Self::begin_retry_reservation`] has begun.
    #[doc(hidden)]
    pub fn end_retry_reservation(&mut self, server: ServerId) {
        self.change(server, |view| view.states[server].local_in_flight -= 1);
    }
}

impl<P: ?Sized> Deref for ViewEditor<'_, P> {
    type Target = View;

    fn deref(&self) -> &View {
        self.view
    }
}
