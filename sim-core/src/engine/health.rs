//! Nodes apply their health rules: missing and late heartbeats, health checks, outlier ejection.
//!
//! Health checks leave here, and travel like requests.

use super::state::{Node, Run, Tick};
use crate::messages::{Dispatch, Dispatches};
use crate::node::health::track::Now;
use crate::server::Servers;

pub fn run(tick: &mut Tick<'_>, quantum: u64) -> u64 {
    let Run { setup, clock, truth, workers, .. } = &mut *tick.run;
    truth.advance(setup, quantum);
    if tick.shards.servers.iter().any(Servers::has_breakdowns) {
        let broken = tick.shards.servers.iter_mut().flat_map(Servers::take_breakdowns);
        truth.break_down(broken.collect(), quantum);
    }
    let now = Now { setup, truth, links: &clock.links, quantum };
    tick.nodes.for_workers(0, clock.tasks(workers), &|_, nodes, worker| {
        for place in 0..nodes.len() {
            let is_quiet = nodes.wake[place].rules_quantum > quantum
                && now.truth.changed.is_empty()
                && !nodes.view[place].has_heard()
                && nodes.health[place].is_running;
            if !is_quiet {
                look(&now, nodes.one(place), &mut worker.outbox);
            }
        }
    });
    tick.nodes.wake.iter().map(|wake| wake.rules_quantum).min().unwrap_or(u64::MAX)
}

fn look(now: &Now<'_>, node: Node<'_>, outbox: &mut Dispatches) {
    let Now { setup, quantum, .. } = *now;
    let Node { wake, health, view, index, gossip, .. } = node;
    health.apply(now, view);
    wake.rules_quantum = health.next_due(setup, quantum).unwrap_or(u64::MAX);
    if !health.is_running {
        return;
    }
    for server in health.freed.drain(..) {
        index.on_report(server, &view.announce(server));
    }
    health.forgotten.drain(..).for_each(|server| gossip.forget(server));
    for (arrival_ns, check) in health.checks.iter_mut().flat_map(|checks| checks.sent.drain(..)) {
        let (tick, offset_ns) = setup.ticks.split(arrival_ns);
        outbox.push(tick, Dispatch { offset_ns, ..check });
    }
}
