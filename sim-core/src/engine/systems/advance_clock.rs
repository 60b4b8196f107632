//! The system that ends a tick.

use super::prelude::*;

/// Moves the [`Clock`] to the next tick in which a schedule is due. Returns false if the run has
/// ended.
pub(crate) fn advance_clock(
    params: Res<RunParams>,
    mut clock: ResMut<Clock>,
    mut workers: ResMut<Workers>,
    nodes: Query<&NodeCounters>,
) -> bool {
    clock.advance(&params, columns(nodes));
    for outbox in workers
        .0
        .iter_mut()
        .flat_map(|worker| &mut worker.outbox.by_shard)
    {
        outbox.advance(clock.tick);
    }
    !clock.is_finished
}
