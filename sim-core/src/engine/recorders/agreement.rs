//! Measures how long it takes until all nodes know that a node has joined or left.
//!
//! A change is *known* once every live node has seen it. It is *missed* if the same node changes
//! again, or the run ends, before that.

use std::collections::BTreeMap;
use std::ops::Range;

use crate::config::events::Observers;
use crate::metrics::events::{EventResult, Notices};
use crate::metrics::run_result::MembershipResult;
use crate::node::cluster::ClusterView;
use crate::node::statuses::{MembershipChange, NodeStatuses};
use crate::params::RunParams;
use crate::util::ids::NodeId;
use crate::util::time::Nanos;

/// Tracks each membership change until all nodes know about it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Agreement {
    /// The changes that are not known yet.
    pending: Vec<Progress>,
    /// The changes that are known or were superseded.
    ended: Vec<Progress>,
    /// When the initial nodes first knew each other.
    formed_ns: Option<Nanos>,
    /// The time until all observers of an event agreed with it, by the index of the event. `None` until
    /// they do.
    agreed_ns: BTreeMap<usize, Option<Nanos>>,
}

/// How far one change has propagated.
#[derive(Clone, Copy, Debug)]
struct Progress {
    change: MembershipChange,
    /// The first node that may not have seen the change.
    observer: NodeId,
    /// The time until another node had seen it.
    first_ns: Option<Nanos>,
    /// The time until all live nodes had seen it.
    known_ns: Option<Nanos>,
}

impl Progress {
    /// Checks which nodes have seen the change by `quantum`.
    fn advance(
        &mut self,
        params: &RunParams,
        quantum: u64,
        statuses: &NodeStatuses,
        nodes: &[ClusterView],
    ) {
        let change = self.change;
        let node_count = params.context.nodes;
        let elapsed_ns = (quantum - change.quantum) * params.context.ticks.quantum_ns;
        let is_observer = |node: NodeId| node != change.node && statuses.is_up(node);
        let knows = |node: NodeId| nodes[node].considers_alive(change.node) == change.is_up;

        if self.first_ns.is_none()
            && params
                .context
                .node_ids()
                .any(|node| is_observer(node) && knows(node))
        {
            self.first_ns = Some(elapsed_ns);
        }

        while self.observer.0 < node_count && (!is_observer(self.observer) || knows(self.observer))
        {
            self.observer.0 += 1;
        }
        self.known_ns = (self.observer.0 == node_count).then_some(elapsed_ns);
    }
}

/// Returns whether every observer believes `is_alive` of every subject. Only nodes that are up
/// count, and a subject is not an observer.
fn all_believe(
    observers: &Observers,
    is_alive: bool,
    statuses: &NodeStatuses,
    nodes: &[ClusterView],
) -> bool {
    let nodes_up = |ids: &[Range<u32>]| -> Vec<NodeId> {
        ids.iter()
            .cloned()
            .flatten()
            .map(NodeId)
            .filter(|&id| statuses.is_up(id))
            .collect()
    };
    let subjects = nodes_up(&observers.subjects);

    for observer in nodes_up(&observers.nodes) {
        if subjects.contains(&observer) {
            continue;
        }
        let view = &nodes[observer];
        if subjects
            .iter()
            .any(|&subject| view.considers_alive(subject) != is_alive)
        {
            return false;
        }
    }
    true
}

/// Returns the index of the event that caused `change`.
fn find_cause(params: &RunParams, change: MembershipChange) -> Option<usize> {
    params.events.iter().position(|event| {
        event.at_ns == change.quantum * params.context.ticks.quantum_ns
            && event.is_up() == change.is_up
            && event.nodes.iter().any(|ids| ids.contains(&change.node.0))
    })
}

impl Agreement {
    /// Starts to track a change. It supersedes any pending change of the same node.
    pub(crate) fn expect(&mut self, change: MembershipChange) {
        self.ended.extend(
            self.pending
                .extract_if(.., |progress| progress.change.node == change.node),
        );
        self.pending.push(Progress {
            change,
            observer: NodeId(0),
            first_ns: None,
            known_ns: None,
        });
    }

    /// Records the changes that the first node or all nodes have seen by `quantum`.
    pub(crate) fn update(
        &mut self,
        params: &RunParams,
        quantum: u64,
        statuses: &NodeStatuses,
        nodes: &[ClusterView],
    ) {
        let now_ns = quantum * params.context.ticks.quantum_ns;
        let was_forming = self.is_forming();

        for progress in &mut self.pending {
            progress.advance(params, quantum, statuses, nodes);
        }
        let known = self
            .pending
            .extract_if(.., |progress| progress.known_ns.is_some());
        self.ended.extend(known);

        if was_forming && !self.is_forming() {
            self.formed_ns = Some(now_ns);
        }
        self.update_observers(params, now_ns, statuses, nodes);
    }

    /// Returns whether [`Self::update`] can have something to record while no node joins or leaves.
    pub(crate) fn is_watching(&self, params: &RunParams) -> bool {
        let has_observers = params
            .events
            .iter()
            .any(|event| !event.observers.is_empty());
        has_observers || !self.pending.is_empty()
    }

    /// Returns whether some of the initial nodes do not know each other yet.
    fn is_forming(&self) -> bool {
        self.pending
            .iter()
            .any(|progress| progress.change.is_initial)
    }

    /// Records the pauses of nodes, and the ends of pauses and partitions, that all observers know of.
    fn update_observers(
        &mut self,
        params: &RunParams,
        now_ns: Nanos,
        statuses: &NodeStatuses,
        nodes: &[ClusterView],
    ) {
        for (index, event) in params.events.iter().enumerate() {
            let is_current =
                event.at_ns <= now_ns && (event.is_end || now_ns < event.silence_ns.end);
            if event.observers.is_empty() || !is_current {
                continue;
            }

            let agreed_ns = self.agreed_ns.entry(index).or_default();
            if agreed_ns.is_some() {
                continue;
            }

            let subjects_are_alive = event.is_end;
            let all_agree = event
                .observers
                .iter()
                .all(|observers| all_believe(observers, subjects_are_alive, statuses, nodes));
            if all_agree {
                *agreed_ns = Some(now_ns - event.at_ns);
            }
        }
    }

    /// Returns the result, and adds each change to the one of `events` that made it. Changes that
    /// are still pending count as missed.
    pub(crate) fn finish(self, params: &RunParams, events: &mut [EventResult]) -> MembershipResult {
        let mut result = MembershipResult {
            formed_ns: self.formed_ns,
            ..MembershipResult::default()
        };

        for (event, agreed_ns) in self.agreed_ns {
            // No message is that fast, so no node had to change its belief.
            if agreed_ns != Some(0) {
                events[event].notices.record(agreed_ns);
            }
        }

        for progress in self.ended.into_iter().chain(self.pending) {
            let Progress {
                change,
                first_ns,
                known_ns,
                ..
            } = progress;
            if change.is_initial {
                continue;
            }

            if let Some(known_ns) = known_ns {
                result.changes_known += 1;
                result.known_sum_ns += u128::from(known_ns);
                result.known_max_ns = result.known_max_ns.max(known_ns);
            } else {
                result.changes_missed += 1;
            }

            // No message is that fast, so no node had to change its belief.
            if let Some(event) = find_cause(params, change)
                && known_ns != Some(0)
            {
                events[event].notices.add(&Notices {
                    first_ns,
                    last_ns: known_ns,
                    missed: known_ns.is_none().into(),
                    abandoned: 0,
                });
            }
        }

        result
    }
}
