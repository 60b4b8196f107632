//! The system that ends a tick.

use super::prelude::*;

/// Moves the [`Clock`] to the next tick in which work is due, and returns that tick.
pub(crate) fn advance_clock(
    params: Res<RunParams>,
    mut clock: ResMut<Clock>,
    nodes: Query<&NodeCounters>,
) -> NextTick {
    clock.advance(&params, || nodes.iter().all(NodeCounters::is_done))
}
