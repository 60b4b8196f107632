//! The health system: missed heartbeats, active health checks and outlier ejection.
//!
//! The rules are in [`crate::node::health`]. Health checks are sent from here and travel like
//! requests.

use super::prelude::*;
use crate::messages::{Dispatch, Dispatches};
use crate::node::health::track::Now;

/// Applies the health rules of each node that has new information or an expired timer. Parallel
/// over nodes.
pub fn health(
    setup: Res<Setup>,
    clock: Res<Clock>,
    links: Res<Links>,
    parallelism: Res<Parallelism>,
    mut actual: ResMut<ActualState>,
    mut workers: ResMut<Workers>,
    mut next_due: ResMut<NextDue>,
    shards: Query<&mut Servers>,
    nodes: Query<(
        &mut HealthRules,
        &mut View,
        &mut SelectionIndex,
        &mut GossipState,
        &mut NextWakeup,
    )>,
) {
    let (shards, nodes) = (columns(shards), columns(nodes));
    let next = apply_health_rules(
        &setup,
        clock.quantum,
        &links,
        &parallelism,
        &mut actual,
        &mut workers,
        shards,
        nodes,
    );
    next_due.control_at(next);
}

/// The body of [`health`]. Returns the next quantum in which a health timer expires.
pub fn apply_health_rules(
    setup: &Setup,
    quantum: u64,
    links: &Links,
    parallelism: &Parallelism,
    actual: &mut ActualState,
    workers: &mut Workers,
    shards: &mut [Servers],
    (rules, views, indexes, gossip, wakeups): (
        &mut [HealthRules],
        &mut [View],
        &mut [SelectionIndex],
        &mut [GossipState],
        &mut [NextWakeup],
    ),
) -> u64 {
    actual.advance(setup, quantum);
    if shards.iter().any(Servers::has_breakdowns) {
        actual.break_down(
            shards
                .iter_mut()
                .flat_map(Servers::take_breakdowns)
                .collect(),
            quantum,
        );
    }

    let now = Now {
        setup,
        truth: actual,
        links,
        quantum,
    };
    let workers = &mut workers.0[..parallelism.node_tasks()];
    let nodes = (rules, views, indexes, gossip, &mut *wakeups);
    for_each_chunk(
        workers,
        nodes,
        |_, (rules, views, indexes, gossip, wakeups), worker| {
            for (i, wakeup) in wakeups.iter_mut().enumerate() {
                let (rules, view) = (&mut rules[i], &mut views[i]);
                let is_idle = wakeup.health_quantum > quantum
                    && now.truth.changed.is_empty()
                    && !view.has_heard()
                    && rules.is_running;
                if is_idle {
                    continue;
                }
                rules.apply(&now, view);
                wakeup.health_quantum = rules.next_due(setup, quantum).unwrap_or(NEVER);
                if rules.is_running {
                    publish(
                        setup,
                        rules,
                        view,
                        &mut indexes[i],
                        &mut gossip[i],
                        &mut worker.outbox,
                    );
                }
            }
        },
    );
    wakeups
        .iter()
        .map(|wakeup| wakeup.health_quantum)
        .min()
        .unwrap_or(NEVER)
}

/// Acts on what the rules of one node decided: offers readmitted servers to the policy, removes
/// expired servers from gossip, and sends the health checks.
fn publish(
    setup: &Setup,
    rules: &mut HealthRules,
    view: &mut View,
    index: &mut SelectionIndex,
    gossip: &mut GossipState,
    outbox: &mut Dispatches,
) {
    for server in rules.freed.drain(..) {
        index.on_report(server, &view.announce(server));
    }
    rules
        .forgotten
        .drain(..)
        .for_each(|server| gossip.forget(server));
    for (arrival_ns, check) in rules
        .checks
        .iter_mut()
        .flat_map(|checks| checks.sent.drain(..))
    {
        let (tick, offset_ns) = setup.ticks.split(arrival_ns);
        outbox.push(tick, Dispatch { offset_ns, ..check });
    }
}
