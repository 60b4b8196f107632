//! Nodes crash, recover, join and leave on quantum boundaries, and partitions begin and end. Subsets change when servers are added or removed.
//!
//! Requests in flight at a node that crashes end `lost`. Servers still serve their attempts, and the responses are ignored:
//! attempt numbers continue after a restart, and so do random streams. A node starts with an empty view and a new policy.

use super::merge::merge_reports;
use super::state::{Node, Run, Tick, Wake};
use crate::base::ids::NodeId;
use crate::config::fault_schedule::NodeChange;
use crate::model::result::Outcome;
use crate::node::counters::WorkerBuffers;
use crate::node::health::track::Now;
use crate::node::requests::waiting::ClientRequest;
use crate::node::{name_service, subset};
use crate::policy::SelectionIndex;
use crate::policy::view::View;

pub fn run(tick: &mut Tick<'_>, quantum: u64) -> u64 {
    let Tick { run: Run { setup, clock, roster, truth, workers, .. }, nodes, .. } = tick;
    clock.links.advance(setup, quantum);
    let now = Now { setup, truth, links: &clock.links, quantum };
    while roster.change(setup, quantum, |node, change, starts| {
        nodes.one(node as usize).change(&now, NodeId(node), change, starts, &mut workers[0]);
    }) {}
    if setup.subset.is_some() && subset::changes_on(setup, quantum) {
        nodes.for_each(false, &|_, Node { wake, view, health, gossip, .. }| {
            wake.rules_quantum = 0;
            if health.is_running {
                let left = health.select_subset(setup, quantum, view);
                for server in left {
                    gossip.forget(server);
                }
            }
        });
    }
    // Subsets are due with the changes of servers.
    let next = [roster.next_quantum(setup), clock.links.next_quantum(setup)];
    next.into_iter().flatten().min().unwrap_or(u64::MAX)
}

impl Node<'_> {
    fn change(
        self,
        now: &Now<'_>,
        id: NodeId,
        change: NodeChange,
        starts: u32,
        worker: &mut WorkerBuffers,
    ) {
        let Now { setup, quantum, .. } = *now;
        let Node { view, index, in_flight, traffic, streams, gossip, cluster, health, .. } = self;
        *self.wake = Wake::default();
        let starts_now = matches!(change, NodeChange::Recover | NodeChange::Join);
        let mut clients = traffic.clients.as_deref_mut();
        if let Some(clients) = &mut clients {
            clients.is_up = starts_now;
        }
        if change == NodeChange::Leave {
            gossip.pause();
            cluster.leave();
            return;
        }
        // Also when it starts: it may have left and still have requests.
        let now_ns = quantum * setup.ticks.quantum_ns;
        in_flight.abandon(
            now_ns,
            |ClientRequest { arrived_ns, demand, client, session, .. }| {
                self.meters.end(setup.window().contains(&arrived_ns), Outcome::Lost);
                worker.kinds.record(setup, (demand, client), arrived_ns..now_ns, Outcome::Lost);
                worker.ended.extend(setup.callers.map(|_| (now_ns, session, Outcome::Lost)));
                if let (Some(clients), Some(client)) = (&mut clients, client) {
                    clients.think(client, now_ns);
                }
            },
        );
        if !setup.needs_general_loop {
            let awaited = view.states.iter().map(|(_, state)| u64::from(state.own)).sum();
            let awaited = if health.is_running { awaited } else { 0 };
            assert_eq!(self.meters.end_all(Outcome::Lost), awaited, "requests lost count");
        }
        health.stop(now, view);
        if starts_now {
            health.start(quantum);
            gossip.reset(setup, starts, quantum);
            cluster.start(setup, starts, quantum);
            *view = View::empty(setup, setup.policy.corrects_own_sends());
            health.select_subset(setup, quantum, view);
            *index = SelectionIndex::new(setup, id, &mut streams.policy);
            merge_reports(view, &mut **index, &name_service::known(setup, quantum), |_| ());
        } else {
            gossip.pause();
            cluster.stop();
        }
    }
}
