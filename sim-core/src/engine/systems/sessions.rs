//! The sessions system: clients learn which server responded to them.

use super::prelude::*;
use crate::node::sessions::deliver_cookies;

/// Returns whether the workload has sessions.
pub(crate) const fn is_needed(params: &RunParams) -> bool {
    params.workload.sessions.is_some()
}

/// Updates the cookies of the clients from the responses since the last control step. All nodes
/// read the cookies, so they change only here, on a boundary.
pub(crate) fn sessions(
    params: Res<RunParams>,
    mut cookies: ResMut<LastServers>,
    nodes: Query<(&mut InFlight, &mut NodeCounters)>,
) {
    let (in_flight, counters) = columns(nodes);
    let sessions = in_flight
        .iter_mut()
        .filter_map(|requests| requests.sessions.as_deref_mut());
    deliver_cookies(&params, &mut cookies, sessions.zip(counters));
}
