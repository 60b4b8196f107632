//! Requests for a node that is down are lost, or go to another one.
//!
//! They are handled in the order of time, then node. Of simultaneous ones, clients in a closed loop come first, by number.

use super::state::{Nodes, Run, Tick, Wake};
use crate::base::arrange::Arrange;
use crate::base::time::Nanos;
use crate::config::setup::Setup;
use crate::model::result::Outcome;
use crate::node::counters::{KindCounters, NodeCounters};
use crate::node::roster::{Destination, NodeStatuses};
use crate::node::traffic::Arrival;

pub fn run(tick: &mut Tick<'_>) {
    let Tick { run: Run { setup, clock, roster, workers, .. }, nodes, .. } = tick;
    if roster.out.is_empty() {
        return;
    }
    roster.settle(clock.now_ns());
    let end_ns = clock.now_ns() + setup.ticks.tick_ns;
    let mut astray: Vec<(u32, Arrival)> = Vec::new();
    let mut arrivals = Vec::new();
    for &node in &roster.out {
        nodes.traffic[node as usize].take_before(end_ns, &mut arrivals);
        astray.extend(arrivals.drain(..).map(|arrival| (node, arrival)));
    }
    // The sort is stable: simultaneous arrivals of one node stay in order.
    astray.arrange_by_key(|&(node, arrival)| (arrival.at_ns, node));
    for (node, arrival) in astray {
        place_clients(setup, arrival.at_ns + 1, roster, nodes, &mut workers[0].kinds);
        let to = match roster.place(node, arrival.at_ns) {
            Destination::Here => node,
            Destination::At(other) => other,
            nowhere => {
                let outcome = miss(setup, &mut nodes.meters[node as usize], arrival.at_ns, nowhere);
                let Arrival { at_ns, demand, key, session } = arrival;
                let demand = setup.demand_of(demand, key, session, None);
                workers[0].kinds.record(setup, (demand, None), at_ns..at_ns, outcome);
                let ended = setup.callers.map(|_| (at_ns, session, outcome));
                workers[0].ended.extend(ended);
                continue;
            }
        };
        nodes.traffic[to as usize].hand(node, arrival);
    }
    place_clients(setup, end_ns, roster, nodes, &mut workers[0].kinds);
    nodes.wake.fill(Wake::default());
}

/// Finds other nodes for the clients that send before `end_ns` and whose node is down. If there is none, the client thinks
/// again, at least until the next boundary.
fn place_clients(
    setup: &Setup,
    end_ns: Nanos,
    roster: &mut NodeStatuses,
    nodes: &mut Nodes<'_>,
    kinds: &mut KindCounters,
) {
    loop {
        let next = roster.out.iter().filter_map(|&node| {
            let clients = nodes.traffic[node as usize].clients.as_ref()?;
            let next = clients.next()?;
            (!clients.is_up && next.0 < end_ns).then_some((next, node))
        });
        let Some(((at_ns, client), node)) = next.min() else { return };
        let Some(clients) = &mut nodes.traffic[node as usize].clients else { return };
        clients.take();
        match roster.place(node, at_ns) {
            Destination::At(to) => {
                let moved = clients.release(client);
                let others = nodes.traffic[to as usize].clients.as_mut();
                if let (Some(others), Some(moved)) = (others, moved) {
                    others.adopt(client, moved, at_ns);
                }
            }
            nowhere => {
                clients.think(client, at_ns);
                let outcome = miss(setup, &mut nodes.meters[node as usize], at_ns, nowhere);
                // It has drawn no demand.
                kinds.record(setup, (at_ns, Some(client)), at_ns..at_ns, outcome);
            }
        }
    }
}

fn miss(setup: &Setup, meters: &mut NodeCounters, at_ns: Nanos, place: Destination) -> Outcome {
    let outcome = if place == Destination::Lost { Outcome::Lost } else { Outcome::Rejected };
    meters.arrive(setup, at_ns);
    meters.end(setup.window().contains(&at_ns), outcome);
    outcome
}
