//! On quantum boundaries clients know which servers have answered them.

use super::state::Tick;
use crate::node::sessions::tell_clients;

pub fn run(tick: &mut Tick<'_>, _: u64) -> u64 {
    let Tick { run, nodes, .. } = tick;
    if run.setup.workload.sessions.is_none() {
        return u64::MAX;
    }
    let notes = nodes.in_flight.iter_mut().filter_map(|requests| requests.sessions.as_deref_mut());
    tell_clients(&run.setup, &mut run.cookies, notes.zip(&mut *nodes.meters));
    u64::MAX
}
