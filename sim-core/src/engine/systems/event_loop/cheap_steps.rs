//! Takes the *cheap* steps of a small fleet without returning to the schedules.
//!
//! Most control steps only send or merge a single heartbeat or gossip message. Fetching the parameters of their
//! systems costs several times as much as that work, so this system fetches them once for a series of such steps.
//! It calls the same functions as the systems, in the order of the schedules.
//! [`Scenario::fits_cheap_steps`](crate::config::Scenario::fits_cheap_steps) decides which fleets use it.

use bevy_ecs::prelude::Local;

use super::{EventLoopFleet, EventLoopParams};
use crate::engine::systems::gossip::{GossipNodes, exchange_messages};
use crate::engine::systems::heartbeat::send_heartbeats;
use crate::engine::systems::herding::measure_herding;
use crate::engine::systems::merge::{ArrivedHeartbeats, MergeNodes, merge_heartbeats};
use crate::engine::systems::prelude::*;

/// The most steps of one call, so that the caller can report the progress and check the memory.
const MAX_STEPS: u32 = 64;

/// Replaces `advance_clock`, and returns the next tick in which the schedules have work.
pub(crate) fn take_cheap_steps(
    fetched: EventLoopParams<'_, '_>,
    statuses: Res<NodeStatuses>,
    subscriptions: ResMut<Subscriptions>,
    recorders: ResMut<Recorders>,
    mut arrived: Local<ArrivedHeartbeats>,
    heartbeats: Query<&mut Heartbeats>,
    peers: Query<(
        &mut GossipState,
        &mut ClusterView,
        &mut PeerInbox,
        &mut PeerOutbox,
    )>,
) -> NextTick {
    let mut fleet = EventLoopFleet::new(fetched);
    let params = fleet.params;
    let subscriptions = subscriptions.into_inner();
    let recorders = recorders.into_inner();
    let heartbeats = columns(heartbeats);
    let (gossip, cluster, inbox, outbox) = columns(peers);

    let mut steps = 0;
    loop {
        let clock = &mut *fleet.clock;
        let nodes = &mut fleet.nodes;
        let tick = clock.advance(params, || nodes.counters.iter().all(NodeCounters::is_done));
        steps += 1;
        if tick.is_finished || tick.work.has(DueWork::COSTLY) || steps == MAX_STEPS {
            return tick;
        }

        if clock.take_work(DueWork::HEARTBEATS) {
            let ranges = (&mut *fleet.ranges, &mut *fleet.responses, &mut *heartbeats);
            send_heartbeats(params, clock, subscriptions, (ranges, fleet.servers));
        }
        if clock.take_work(DueWork::ARRIVALS) {
            let nodes = MergeNodes {
                view: nodes.view,
                policy_state: nodes.policy_state,
                gossip,
                counters: nodes.counters,
            };
            merge_heartbeats(params, clock, &statuses, &mut arrived, heartbeats, nodes);
        }
        if clock.take_work(DueWork::GOSSIP) {
            let nodes = GossipNodes {
                view: nodes.view,
                policy_state: nodes.policy_state,
                gossip,
                cluster,
                inbox,
                outbox,
                counters: nodes.counters,
                wakeup: nodes.wakeup,
            };
            exchange_messages(params, clock, &statuses, subscriptions, nodes);
        }

        // A changed view needs the system `health`, so the schedules finish this step.
        let work = clock.due_work();
        if work.has(DueWork::COSTLY) {
            return NextTick { work, ..tick };
        }

        if work.has(DueWork::HERDING) {
            measure_herding(params, clock, recorders, fleet.servers);
        }
        if work.has(DueWork::REQUESTS) || clock.are_requests_next() {
            fleet.run_requests();
        }
    }
}
