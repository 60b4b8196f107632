//! Decides whether the timestamps of a log mark the start or the end of its requests.
//!
//! Under the wrong reading, the requests that left a queue one after the other seem to have arrived that way, and
//! overlap more than the servers allow. The right reading therefore needs fewer workers.

use std::cmp::Ordering;

use sim_core::model::trace::Stamp;
use sim_core::util::time::MILLISECOND;

use super::workers;
use crate::log::LogFormat;
use crate::request::{Request, arrange};

/// Only this many of the earliest requests are compared, which bounds the work.
const MAX_REQUESTS: usize = 50_000;

/// Returns the reading that needs fewer workers, or `None` if the `requests` cannot show that. They were read with
/// the format `log`, and can be in any order. A reading that was inferred from the program only yields to a pool that it does not show.
pub fn choose_stamp(requests: &[Request], log: &LogFormat) -> Option<Stamp> {
    if log.resolution_ns > MILLISECOND || !requests.iter().any(|request| request.server.is_some()) {
        return None;
    }

    let stamp_ns = |request: &Request| request.reread(log.stamp, Stamp::Start).arrived_ns;
    let mut stamps_ns: Vec<i64> = requests.iter().map(stamp_ns).collect();
    let (_, &mut last_ns, _) = stamps_ns.select_nth_unstable(MAX_REQUESTS.min(requests.len()) - 1);

    let [as_start, as_end] = [Stamp::Start, Stamp::End].map(|stamp| {
        let earliest = requests
            .iter()
            .filter(|request| stamp_ns(request) <= last_ns);
        let mut reread: Vec<Request> = earliest
            .map(|request| request.reread(log.stamp, stamp))
            .collect();
        // The durations count even if the scenario replaces the service times.
        for request in &mut reread {
            request.has_service_time = request.is_success();
        }
        arrange(&mut reread, None);
        let found = workers::find(&reread);
        (
            found.pool.or(found.fewest).unwrap_or(u32::MAX),
            found.pool.is_some(),
        )
    });

    if log.is_stamp_inferred {
        return match (log.stamp, as_start.1, as_end.1) {
            (Stamp::End, true, false) => Some(Stamp::Start),
            (Stamp::Start, false, true) => Some(Stamp::End),
            _ => None,
        };
    }

    let (stamp, is_pool) = match as_start.0.cmp(&as_end.0) {
        Ordering::Less => (Stamp::Start, as_start.1),
        Ordering::Greater => (Stamp::End, as_end.1),
        Ordering::Equal => return None,
    };
    // Without the names of the servers, only a pool shows that the requests have shared one.
    (is_pool
        || requests
            .iter()
            .any(|request| request.named_server().is_some()))
    .then_some(stamp)
}
