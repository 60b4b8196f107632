//! The changes of a view that only optional features make, such as health checks, subsets and load reports
//! in responses.

use super::ViewEditor;
use crate::messages::Heartbeat;
use crate::messages::load_signal::ResponseReport;
use crate::messages::status_report::StatusReport;
use crate::policy::Policy;
use crate::policy::view::blocklist::BlockReasons;
use crate::policy::view::merge_log::MergeRecord;
use crate::policy::view::subset::ServerSubset;
use crate::util::ids::ServerId;
use crate::util::time::Nanos;

impl<P: Policy + ?Sized> ViewEditor<'_, P> {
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
            checker.record_response(server, at_ns, latency_ns);
        }
    }

    /// Applies the status that monitors or a registry have reported.
    pub(crate) fn merge_status(&mut self, report: &StatusReport) {
        self.change(report.server, |view| view.merge_status(report));
    }

    /// Merges the load report of a response that arrived at `at_ns`, unless it is outdated or
    /// implausible. The request must no longer count as in flight.
    pub(crate) fn merge_response_report(&mut self, report: &ResponseReport, at_ns: Nanos) {
        if self.view.merge_response_report(report, at_ns) {
            self.notify(report.heartbeat.server);
        }
    }

    /// Overwrites a server's known state with its true state, regardless of versions. Only a view with
    /// perfect information does this.
    pub(crate) fn set_ground_truth(&mut self, heartbeat: &Heartbeat, is_up: bool) {
        self.change(heartbeat.server, |view| {
            view.set_ground_truth(heartbeat, is_up);
        });
    }

    /// Resets the loads and latencies from responses and refusals that have expired by `at_ns`.
    #[inline]
    pub(crate) fn expire_reports(&mut self, at_ns: Nanos) {
        while let Some(server) = self.view.take_expired_refusal(at_ns) {
            self.change(server, |view| view.states[server].reset_load());
        }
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
    ///
    /// The server still counts in `utilization` and `servers_mean`. Long-lived connections also keep
    /// sending requests to a blocked or draining server, until a removal or a restart closes them.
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
    pub fn block(&mut self, server: ServerId, reasons: BlockReasons) {
        self.change(server, |view| view.block(server, reasons));
    }

    /// Removes reasons not to use a server. Returns whether this unblocked the server.
    pub fn unblock(&mut self, server: ServerId, reasons: BlockReasons) -> bool {
        self.change(server, |view| view.unblock(server, reasons))
    }

    /// Makes exactly these reasons ineffective for all servers, as panic mode does. This replaces any earlier
    /// waiver.
    pub(crate) fn waive(&mut self, reasons: BlockReasons) {
        for server in self.view.waive(reasons) {
            self.notify(server);
        }
    }

    /// Offers the policy the servers whose heartbeats are older than `cutoff_quantum`, because timeouts
    /// no longer apply. O(servers).
    pub(crate) fn offer_timed_out(&mut self, cutoff_quantum: u32) {
        for server in self.timed_out(cutoff_quantum).collect::<Vec<_>>() {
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

    /// Counts a request as in flight while it waits for a retry on the same server.
    pub(crate) fn begin_retry_reservation(&mut self, server: ServerId) {
        self.change(server, |view| view.states[server].local_in_flight += 1);
    }

    /// Ends what [`Self::begin_retry_reservation`] has begun.
    pub(crate) fn end_retry_reservation(&mut self, server: ServerId) {
        self.change(server, |view| view.states[server].local_in_flight -= 1);
    }

    /// Adds `count`, which can be negative, to the attempts at `server` that have had to wait in a pool
    /// for their connection.
    #[cold]
    pub(crate) fn add_pending(&mut self, server: ServerId, count: i32) {
        self.change(server, |view| {
            let pending = view.pending.entry(server).or_default();
            *pending = pending.strict_add_signed(count);
        });
    }
}
