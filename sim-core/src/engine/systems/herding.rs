//! The herding system: measures the busiest server's share of the attempts in each heartbeat interval.

use super::prelude::*;

/// Records the interval if it has ended, and starts the next interval.
pub(crate) fn herding(
    params: Res<RunParams>,
    mut clock: ResMut<Clock>,
    mut recorders: ResMut<Recorders>,
    servers: Query<&mut Server>,
) {
    measure_herding(&params, &mut clock, &mut recorders, columns(servers));
}

/// Does the work of [`herding`].
pub(super) fn measure_herding(
    params: &RunParams,
    clock: &mut Clock,
    recorders: &mut Recorders,
    servers: &mut [Server],
) {
    // This step may be later than the end of the interval, but no attempt has arrived since.
    if clock.quantum >= recorders.herd_interval_end {
        let mut max_arrivals = 0;
        let mut total_arrivals = 0;
        for server in servers {
            let arrivals = server.take_interval_arrivals();
            max_arrivals = arrivals.max(max_arrivals);
            total_arrivals += u64::from(arrivals);
        }

        recorders.record_herding(params, clock.engine_ns(), max_arrivals, total_arrivals);
        recorders.herd_interval_end = (clock.quantum + 1).next_multiple_of(params.herd_quanta);
    }
    clock.herding_at(recorders.herd_interval_end);
}
