//! Which servers are in the view of a node, whatever their health.
//!
//! * A node that changes its subset keeps its old servers during a [`Handover`].
//! * A node that starts or gains servers waits one failure timeout for their first heartbeats.
//! * A server that has left stays in the view for a while, as a *tombstone*.

use std::collections::BTreeSet;

use crate::messages::status_report::StatusReport;
use crate::node::health::detection::{ControlStep, DetectionTracker};
use crate::node::health::panic::HEALTH_REASONS;
use crate::node::service_discovery::{self, ServiceDiscovery};
use crate::node::subset::{self, Handover, Subset};
use crate::params::RunParams;
use crate::policy::view::ViewEditor;
use crate::policy::view::blocklist::BlockReasons;
use crate::policy::view::merge_log::MergeRecord;
use crate::policy::view::subset::ServerSubset;
use crate::util::ids::{NodeId, ServerId};

/// The state with which one node adds servers to its view and drops them from it.
#[derive(Debug, Default)]
pub(super) struct ServerList {
    subset: Option<Subset>,
    handover: Option<Handover>,
    /// Whether a handover has ended since the node's subscriptions were last updated.
    has_dropped_servers: bool,
    /// Whether the node has started or changed its subset since it last updated its fleet.
    has_new_servers: bool,
    /// The servers that have left, as `(quantum in which the view drops the server, server)`.
    tombstones: BTreeSet<(u64, ServerId)>,
    /// The servers that have been removed, but are still members in the view.
    removed: BTreeSet<ServerId>,
    /// The first quantum in which the heartbeats of a server in `removed` have timed out.
    removed_due: Option<u64>,
    /// The quantum in which a node that has started or gained servers stops waiting for their first heartbeats.
    unheard_due: Option<u64>,
}

impl ServerList {
    /// Creates the state of `node`, with a subset if the scenario has subsets.
    pub(super) fn new(params: &RunParams, node: NodeId) -> Self {
        Self {
            subset: Subset::new(params, node),
            ..Self::default()
        }
    }

    /// Records that the node starts in this control step.
    pub(super) fn start(&mut self, step: &ControlStep<'_>) {
        self.has_new_servers = true;
        self.await_first_heartbeats(step.params, step.quantum);
    }

    /// Cancels all unfinished work, because the node has stopped.
    pub(super) fn stop(&mut self) {
        self.tombstones.clear();
        self.removed.clear();
        self.removed_due = None;
        self.unheard_due = None;
        self.handover = None;
    }

    /// Returns whether a server waits for a timeout or for the end of its tombstone.
    #[inline]
    pub(super) fn has_scheduled_work(&self) -> bool {
        !self.tombstones.is_empty() || self.removed_due.is_some() || self.unheard_due.is_some()
    }

    /// Returns the first quantum with scheduled work, or `u64::MAX` if there is none.
    #[inline]
    pub(super) fn next_due(&self) -> u64 {
        let or_never = |due: Option<u64>| due.unwrap_or(u64::MAX);
        let mut due = or_never(self.removed_due).min(or_never(self.unheard_due));
        if let Some(&(expiry, _)) = self.tombstones.first() {
            due = due.min(expiry);
        }
        due
    }

    /// Drops the servers that have left or whose handover has ended from `view`, and updates its fleet.
    /// `merged` holds the records of the heartbeats of this control step.
    #[inline]
    pub(super) fn update(
        &mut self,
        step: &ControlStep<'_>,
        merged: &[MergeRecord],
        view: &mut ViewEditor<'_>,
        tracker: &mut DetectionTracker,
    ) {
        let gone = self.drop_removed(step, merged, view, tracker);
        self.update_tombstones(step, view);
        self.end_handover(step, view, tracker);
        self.update_fleet(step, merged, &gone, view);
    }

    /// Recomputes the node's subset, and returns the servers that it has gained. `view` keeps the
    /// old servers until the [`Handover`] ends.
    pub(super) fn select_subset(
        &mut self,
        params: &RunParams,
        discovery: &ServiceDiscovery,
        quantum: u64,
        view: &mut ViewEditor<'_>,
        tracker: &mut DetectionTracker,
    ) -> Vec<ServerId> {
        let Some(subset) = &mut self.subset else {
            return Vec::new();
        };
        let Some(next) = subset.pick(params, discovery.listed_servers(), quantum) else {
            return Vec::new();
        };

        let entered = self.begin_handover(params, quantum, next, view, tracker);
        if !entered.is_empty() {
            self.await_first_heartbeats(params, quantum);
        }

        for announcement in discovery.initial_list(params, quantum) {
            if entered.contains(&announcement.server) {
                view.merge(&[announcement]);
            }
        }

        // Indirect reports of a new slice would trickle in, and the first server would get all traffic.
        if !params.heartbeat.is_direct()
            && params.context.knows_initial_servers
            && subset::is_cut_again(params, quantum)
        {
            for &server in &entered {
                view.merge(&[service_discovery::list_entry(params, server, quantum)]);
            }
        }

        entered
    }

    /// Adds the servers of the subset `next` to `view`, and returns the servers that are new to it.
    /// The old servers remain until [`Self::end_handover`] drops them.
    fn begin_handover(
        &mut self,
        params: &RunParams,
        quantum: u64,
        next: ServerSubset,
        view: &mut ViewEditor<'_>,
        tracker: &mut DetectionTracker,
    ) -> Vec<ServerId> {
        let wanted: BTreeSet<ServerId> = next.members.iter().copied().collect();
        let old_servers = view
            .subset_members()
            .iter()
            .filter(|server| !wanted.contains(server));
        let mut old_and_new = next.clone();
        old_and_new.members.extend(old_servers);
        let has_old_servers = old_and_new.members.len() > next.members.len();
        let entered = self.set_subset(params, quantum, old_and_new, view, tracker);

        // The gains of an unfinished handover are in the view already, so `entered` lacks them.
        let mut gained = match self.handover.take() {
            Some(unfinished) => unfinished.gained,
            None => Vec::new(),
        };
        gained.retain(|server| wanted.contains(server));
        gained.extend(&entered);
        self.handover = has_old_servers.then_some(Handover { next, gained });

        entered
    }

    /// Restricts `view` to `subset`, and returns the servers that have entered it.
    fn set_subset(
        &mut self,
        params: &RunParams,
        quantum: u64,
        subset: ServerSubset,
        view: &mut ViewEditor<'_>,
        tracker: &mut DetectionTracker,
    ) -> Vec<ServerId> {
        let (removed, entered) = view.set_subset(subset);
        self.has_new_servers = true;
        for &server in &removed {
            tracker.forget(params, quantum * params.context.ticks.quantum_ns, server);
        }
        entered
    }

    /// Drops the old servers of a handover if the node can use one that it has gained, or has
    /// gained none.
    #[inline]
    fn end_handover(
        &mut self,
        step: &ControlStep<'_>,
        view: &mut ViewEditor<'_>,
        tracker: &mut DetectionTracker,
    ) {
        let is_usable = |server: &ServerId| {
            let record = view.current_record(*server);
            record.reasons.is_empty() && !step.has_timed_out(&record)
        };
        let is_over = |Handover { gained, .. }: &mut Handover| {
            gained.is_empty() || gained.iter().any(is_usable)
        };
        if let Some(handover) = self.handover.take_if(is_over) {
            self.set_subset(step.params, step.quantum, handover.next, view, tracker);
            self.has_dropped_servers = true;
        }
    }

    /// Returns whether a handover has ended since the last call.
    #[inline]
    pub(super) fn take_has_dropped_servers(&mut self) -> bool {
        std::mem::take(&mut self.has_dropped_servers)
    }

    /// Gives the servers that the node does not know in `quantum` one failure timeout to be heard of.
    fn await_first_heartbeats(&mut self, params: &RunParams, quantum: u64) {
        // A registry remembers the failed servers for the node.
        let heartbeat = &params.heartbeat;
        if heartbeat.is_on && !heartbeat.has_registry() && params.context.knows_initial_servers {
            // The first heartbeats can arrive in the next quantum.
            let timeout_quanta = heartbeat.silence_limit_ns() / params.context.ticks.quantum_ns;
            self.unheard_due = Some(quantum + 1 + timeout_quanta + 1);
        }
    }

    /// Marks the servers that the node has not heard of as failed, if its wait for them is over.
    #[inline]
    pub(super) fn give_up_on_unheard(&mut self, step: &ControlStep<'_>, view: &mut ViewEditor<'_>) {
        if self.unheard_due.is_some_and(|due| due <= step.quantum) {
            self.unheard_due = None;
            mark_unheard_as_failed(step, view);
        }
    }

    /// Marks the removed servers that the node considers failed as gone, and returns them. A failed
    /// server cannot announce its own departure.
    ///
    /// The other removed servers wait in `self.removed` for the next call. Does nothing without
    /// heartbeats, because service discovery then announces the removal.
    #[inline]
    fn drop_removed(
        &mut self,
        step: &ControlStep<'_>,
        merged: &[MergeRecord],
        view: &mut ViewEditor<'_>,
        tracker: &mut DetectionTracker,
    ) -> Vec<ServerId> {
        let mut gone = Vec::new();
        if !step.params.heartbeat.is_on {
            return gone;
        }

        let pending = std::mem::take(&mut self.removed);
        self.removed_due = None;
        for server in pending.into_iter().chain(changed_servers(step, merged)) {
            if !step.actual.is_leaving(server) || !view.is_member(server) {
                continue;
            }

            let record = view.current_record(server);
            let timeout_ns = step.heartbeat_timeout_ns(record.heard_quantum);
            let has_failed = record.reasons.has(HEALTH_REASONS) || timeout_ns < step.now_ns();
            if has_failed {
                tracker.enter_timeout(step, &record);
                view.block(server, BlockReasons::GONE);
                gone.push(server);
                self.add_tombstone(step, server);
            } else {
                // Look at the server again in the first quantum after its heartbeats time out.
                let due = timeout_ns / step.params.context.ticks.quantum_ns + 1;
                self.removed_due = Some(self.removed_due.map_or(due, |other| other.min(due)));
                self.removed.insert(server);
            }
        }

        gone
    }

    /// Starts the time after which the view drops a server that is gone. Does nothing while the server
    /// drains, because it then still has sessions and sends heartbeats.
    pub(super) fn add_tombstone(&mut self, step: &ControlStep<'_>, server: ServerId) {
        if step.actual.is_up(server) {
            return;
        }
        let ends_ns = step.now_ns() + step.params.health.discovery.tombstone_ttl_ns;
        let quantum = step.params.context.ticks.quantum_from(ends_ns);
        self.tombstones.insert((quantum, server));
    }

    /// Adds the tombstones of the servers that have finished draining. Drops the servers whose tombstones
    /// have expired from the view, unless they have returned.
    #[inline]
    fn update_tombstones(&mut self, step: &ControlStep<'_>, view: &mut ViewEditor<'_>) {
        for &server in &step.actual.affected {
            if view.reasons(server).has(BlockReasons::GONE) {
                self.add_tombstone(step, server);
            }
        }

        while let Some(&(expiry, server)) = self.tombstones.first()
            && expiry <= step.quantum
        {
            self.tombstones.pop_first();
            if view.reasons(server).has(BlockReasons::GONE) && !step.actual.is_up(server) {
                view.forget(server);
            }
        }
    }

    /// Lets the fleet of `view` follow the servers that have changed in this control step.
    #[inline]
    fn update_fleet(
        &mut self,
        step: &ControlStep<'_>,
        merged: &[MergeRecord],
        gone: &[ServerId],
        view: &mut ViewEditor<'_>,
    ) {
        let is_listed = |server| !step.actual.is_leaving(server);
        if std::mem::take(&mut self.has_new_servers) {
            view.update_fleet(step.params.context.server_ids(), is_listed);
        } else {
            let changed = changed_servers(step, merged).chain(gone.iter().copied());
            view.update_fleet(changed, is_listed);
        }
    }
}

/// Iterates over the servers whose record in the view or whose actual state has changed in `step`.
fn changed_servers(
    step: &ControlStep<'_>,
    merged: &[MergeRecord],
) -> impl Iterator<Item = ServerId> {
    let in_view = merged.iter().map(|record| record.server);
    in_view.chain(step.actual.affected.iter().copied())
}

/// Enters each listed server that `view` has not heard of as failed. Panic mode, priority levels and zones
/// then count the server, as they do at the node's peers. A server that drains, restarts or leaves has
/// told those peers so, and does not count there.
fn mark_unheard_as_failed(step: &ControlStep<'_>, view: &mut ViewEditor<'_>) {
    let params = step.params;
    for server in params.context.server_ids() {
        let is_unheard =
            view.reasons(server).has(BlockReasons::UNKNOWN) && !view.is_outside_subset(server);
        if !is_unheard || !step.actual.is_meant_to_serve(server) {
            continue;
        }

        let expired_quantum = u64::from(step.cutoff_quantum() - 1);
        let heartbeat = service_discovery::list_entry(params, server, expired_quantum);
        if params.context.has_status_reports {
            view.merge_status(&StatusReport {
                is_down: true,
                ..StatusReport::from(&heartbeat)
            });
        } else {
            view.merge(&[heartbeat]);
        }
    }
}
