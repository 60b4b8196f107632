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
    observer: u32,
    /// The time until another node had seen it.
    first_ns: Option<Nanos>,
    /// The time until all live nodes had seen it.
    known_ns: Option<Nanos>,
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
            observer: 0,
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
        let is_forming =
            |pending: &[Progress]| pending.iter().any(|progress| progress.change.is_initial);
        let was_forming = is_forming(&self.pending);
        for Progress {
            change,
            observer,
            first_ns,
            known_ns,
        } in &mut self.pending
        {
            let elapsed_ns = (quantum - change.quantum) * params.context.ticks.quantum_ns;
            let is_observer = |node: u32| node != change.node && statuses.is_up(node);
            let knows =
                |node: u32| nodes[node as usize].considers_alive(change.node) == change.is_up;
            if first_ns.is_none()
                && (0..params.context.nodes).any(|node| is_observer(node) && knows(node))
            {
                *first_ns = Some(elapsed_ns);
            }
            while *observer < params.context.nodes && (!is_observer(*observer) || knows(*observer))
            {
                *observer += 1;
            }
            *known_ns = (*observer == params.context.nodes).then_some(elapsed_ns);
        }
        self.ended.extend(
            self.pending
                .extract_if(.., |progress| progress.known_ns.is_some()),
        );
        if was_forming && !is_forming(&self.pending) {
            self.formed_ns = Some(quantum * params.context.ticks.quantum_ns);
        }
        self.update_observers(
            params,
            quantum * params.context.ticks.quantum_ns,
            statuses,
            nodes,
        );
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
            let agree = |Observers {
                             nodes: ids,
                             subjects,
                         }: &Observers| {
                let running = |ids: &[Range<u32>]| -> Vec<u32> {
                    ids.iter()
                        .cloned()
                        .flatten()
                        .filter(|&id| statuses.is_up(id))
                        .collect()
                };
                let subjects = running(subjects);
                running(ids)
                    .into_iter()
                    .filter(|id| !subjects.contains(id))
                    .all(|id| {
                        let view = &nodes[id as usize];
                        subjects
                            .iter()
                            .all(|&subject| view.considers_alive(subject) == event.is_end)
                    })
            };
            let agreed_ns = self.agreed_ns.entry(index).or_default();
            if agreed_ns.is_none() && event.observers.iter().all(agree) {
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
        let all = self.ended.into_iter().chain(self.pending);
        for Progress {
            change,
            first_ns,
            known_ns,
            ..
        } in all.filter(|progress| !progress.change.is_initial)
        {
            if let Some(known_ns) = known_ns {
                result.changes_known += 1;
                result.known_sum_ns += u128::from(known_ns);
                result.known_max_ns = result.known_max_ns.max(known_ns);
            } else {
                result.changes_missed += 1;
            }
            let cause = params.events.iter().position(|event| {
                event.at_ns == change.quantum * params.context.ticks.quantum_ns
                    && event.is_up() == change.is_up
                    && event.nodes.iter().any(|ids| ids.contains(&change.node))
            });
            // No message is that fast, so no node had to change its belief.
            if let Some(event) = cause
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
