//! The system that ends a tick.

use super::prelude::*;

/// Moves the [`Clock`] to the next tick in which a schedule is due, and returns which ones are.
pub(crate) fn advance_clock(
    params: Res<RunParams>,
    mut clock: ResMut<Clock>,
    nodes: Query<&NodeCounters>,
) -> DueSchedules {
    clock.advance(&params, columns(nodes))
}
