//! The server fault system: autoscaling, and the planned changes of servers.

use super::prelude::*;
use crate::model::result::ServerCondition;

/// Returns whether a fault or an autoscaler can change a server.
pub(crate) fn is_needed(params: &RunParams) -> bool {
    !params.plan.servers.is_empty() || !params.scaled.is_empty()
}

/// Adds the decisions of the autoscalers to the fault schedule in [`RunParams`], then applies the
/// server changes that are due.
pub(crate) fn server_faults(
    mut params: ResMut<RunParams>,
    mut clock: ResMut<Clock>,
    mut faults: ResMut<ServerFaults>,
    shards: Query<(&mut Servers, &mut Responses, &mut Heartbeats)>,
) {
    let (shards, responses, heartbeats) = columns(shards);
    let params = &mut *params;
    let quantum = clock.quantum;
    let ServerFaults {
        autoscalers,
        next_change,
    } = &mut *faults;
    let now_ns = quantum * params.ticks.quantum_ns;
    for autoscaler in autoscalers
        .iter_mut()
        .filter(|scaler| scaler.next_due() == quantum)
    {
        let changes = autoscaler.advance(quantum, |id| {
            let servers = &mut shards[Servers::shard_of(shards, id)];
            let index = id - servers.first;
            let is_down = matches!(
                servers.condition(index as usize),
                ServerCondition::Down | ServerCondition::Hanging
            );
            (!is_down).then(|| servers.total_busy_ns(params, index, now_ns))
        });
        params.plan.add(changes);
    }

    while let Some(fault) = params.plan.servers.get(*next_change)
        && fault.quantum <= quantum
    {
        for (shard, servers) in shards.iter_mut().enumerate() {
            let first = servers.first;
            let end = servers.first + servers.len;
            for id in fault.first.max(first)..fault.end.min(end) {
                if servers.apply_change(
                    params,
                    id - first,
                    now_ns,
                    fault.change,
                    &mut responses[shard],
                ) {
                    heartbeats[shard].resume(params, id - first, quantum);
                }
            }
        }
        *next_change += 1;
    }

    if let Some(fault) = params.plan.servers.get(*next_change) {
        clock.control_at(fault.quantum);
    }
    for autoscaler in autoscalers {
        clock.control_at(autoscaler.next_due());
    }
}
