//! The only way to change what a view knows about a server.
//!
//! Policies keep structures that follow the view, such as the min-heap of `lowest_latency`. They
//! stay correct only if the policy hears of every change. The fields of a view are therefore private,
//! and [`ViewEditor`] makes each change together with a call of the policy.
//!
//! A node that restarts replaces its view and its policy together.

mod optional;

use std::ops::Deref;

use super::{Merged, ServerState, View};
use crate::messages::attempt_result::AttemptResult;
use crate::messages::{Heartbeat, Status};
use crate::policy::Policy;
use crate::util::ids::ServerId;
use crate::util::time::Nanos;

/// A view together with the policy that selects from it. It dereferences to the view, for reading.
///
/// A direct write does not compile:
///
/// ```compile_fail,E0616
/// # use sim_core::engine::prelude::*;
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
    /// [`ViewEditor::block`] has an example.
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
        let before = self.view.states[server];
        let outcome = apply(self.view);

        let after = &self.view.states[server];
        self.view.has_changed |= *after != before;
        self.view.queue_tracker.mark_view_change(server, after);
        self.policy.on_state_change(server, after);
        outcome
    }

    /// Passes the state of `server` to the policy, after a change that was already applied.
    #[inline]
    fn notify(&mut self, server: ServerId) {
        let state = &self.view.states[server];
        self.view.has_changed = true;
        self.view.queue_tracker.mark_view_change(server, state);
        self.policy.on_state_change(server, state);
    }

    /// Counts an attempt as sent to `server` at `at_ns`, and calls [`Policy::on_send`].
    #[inline]
    pub(crate) fn begin_attempt(&mut self, server: ServerId, at_ns: Nanos) {
        let state = &mut self.view.states[server];
        state.local_in_flight += 1;
        self.policy.on_send(server, state, at_ns);
    }

    /// Counts an attempt at `server` as ended, and calls [`Policy::on_response`].
    #[inline]
    pub(crate) fn end_attempt(&mut self, server: ServerId, result: &AttemptResult) {
        let state = &mut self.view.states[server];
        state.local_in_flight -= 1;
        self.view.queue_tracker.mark(server);
        self.policy.on_response(server, state, result);
    }

    /// Merges `heartbeats` in order. Those that are outdated change nothing.
    #[expect(clippy::inline_always, reason = "a step often has only one heartbeat")]
    #[inline(always)]
    pub(crate) fn merge(&mut self, heartbeats: &[Heartbeat]) {
        self.view.prefetch(heartbeats);
        self.view.has_changed |= !heartbeats.is_empty();

        // This is true by default. A policy that keeps no structure of loads, such as `random`, opts out.
        let tracks_reports = self.policy.tracks_reports();
        for heartbeat in heartbeats {
            let must_notify = match self.view.merge(heartbeat) {
                Merged::Nothing => false,
                Merged::Load => tracks_reports,
                Merged::Status => true,
            };
            if must_notify {
                self.notify(heartbeat.server);
            }
        }

        // Without limits, the reported load decides whether the queue of a server can move.
        if self.view.queue_tracker.needs_marks() && self.view.limits.is_none() {
            for heartbeat in heartbeats {
                self.view.queue_tracker.mark(heartbeat.server);
            }
        }
    }

    /// Merges a heartbeat that a peer has passed on. The failure timeout runs from when the heartbeat first
    /// reached a node, unless this node has heard from the server since then.
    pub(crate) fn merge_relayed(&mut self, heartbeat: &Heartbeat) {
        let known = self.heard_quantum(heartbeat.server);
        let heard_quantum = known.max(heartbeat.heard_quantum);
        self.merge(&[heartbeat.arriving_in(heard_quantum.into())]);
    }

    /// Corrects the last report of `server` if the status of a response at `at_ns` contradicts it.
    #[expect(
        clippy::inline_always,
        reason = "most responses need only the comparison"
    )]
    #[inline(always)]
    pub(crate) fn apply_status(&mut self, server: ServerId, status: Status, at_ns: Nanos) {
        match status {
            Status::Full => self.mark_full(server),
            Status::Refused => self.mark_slowest(server, at_ns),
            _ => {}
        }
    }

    /// Gives a server that has refused a connection the highest latency until its next report. In a design
    /// that passes on no reports, the mark expires instead.
    ///
    /// Such a server never fills up, so it would attract requests. It must not count as full either,
    /// because its next report can come long after it has recovered.
    #[cold]
    fn mark_slowest(&mut self, server: ServerId, at_ns: Nanos) {
        if self.marks_refusals && !self.states[server].has_refused() {
            self.view.schedule_end_of_refusal(server, at_ns);
            self.change(server, |view| {
                view.states[server].latency_ns = ServerState::REFUSED_LATENCY_NS;
            });
        }
    }

    /// Records that `server` rejected a request, by raising its estimated load to its capacity. The
    /// estimate then changes as usual: with the next heartbeat, and with this node's requests if the view
    /// corrects loads. If heartbeats bring no loads, nothing changes.
    pub(crate) fn mark_full(&mut self, server: ServerId) {
        if self.has_load_heartbeats {
            self.change(server, |view| {
                let state = &mut view.states[server];
                let load = state.load(view.corrects_load);
                let missing = u32::from(state.capacity).saturating_sub(load);
                state.remote_load = state.remote_load.saturating_add(missing as u16);
            });
        }
    }
}

impl<P: ?Sized> Deref for ViewEditor<'_, P> {
    type Target = View;

    fn deref(&self) -> &View {
        self.view
    }
}
