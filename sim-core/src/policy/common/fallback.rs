//! Selects a fallback server when no server is eligible (`on_no_server = "least_bad"`).
//!
//! Servers that are available but full are preferred, then all other known servers that are not
//! draining or leaving. Within a group, the server that a retry avoids comes last. Otherwise the
//! lowest estimated load relative to capacity wins, and ties are broken at random. A server at its `limit`
//! is never selected.

use crate::policy::algorithms::two_choices::MinTracker;
use crate::policy::prelude::*;
use crate::policy::view::View;
use crate::policy::view::blocklist::BlockReasons;

/// In a larger fleet, only this many random servers are compared. All servers are scanned only if
/// none of the sample can be used.
const SAMPLE_SIZE: usize = 64;

/// Returns the fallback server, or `None` if every server is unknown, draining, leaving, at its
/// `limit` or [tried](BlockReasons::TRIED).
pub(crate) fn choose(
    view: &View,
    candidates: &Candidates<'_>,
    stream: &mut SimRng,
) -> Option<ServerId> {
    if candidates.server_count() as usize > SAMPLE_SIZE {
        let drawn = [(); SAMPLE_SIZE].map(|()| candidates.draw(stream));
        if let Some(server) = select_best(view, candidates, drawn.into_iter(), stream) {
            return Some(server);
        }
    }
    select_best(view, candidates, candidates.servers(), stream)
}

/// Returns the best fallback among `servers`.
fn select_best(
    view: &View,
    candidates: &Candidates<'_>,
    servers: impl Iterator<Item = ServerId>,
    stream: &mut SimRng,
) -> Option<ServerId> {
    let forbidden = BlockReasons::UNUSABLE
        .with(BlockReasons::MANUAL)
        .with(BlockReasons::TRIED);
    let mut best = MinTracker::default();
    for server in servers.filter(|&server| !view.is_at_limit(server)) {
        let is_available = candidates.is_available(server);
        if is_available || !view.reasons(server).has(forbidden) {
            let state = candidates.state(server);
            let load =
                f64::from(candidates.load_from_state(state)) / f64::from(state.capacity.max(1));
            let is_avoided = candidates.excluded() == Some(server);
            best.offer((!is_available, is_avoided, load), server, Some(stream));
        }
    }
    best.server()
}
