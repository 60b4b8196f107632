//! Measures whether the service times of a log are longer while more requests are in service.
//!
//! A replay assumes that they are not. If they are, they either still include queueing, or the requests
//! compete for something that lbsim does not simulate, such as a database.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use sim_core::util::time::Nanos;

use super::routes::MIN_ROUTE_REQUESTS;
use super::served::{Sample, Served};
use crate::request::ServerId;

/// The largest slowdown that is harmless. Real pools of workers that shared nothing had at most 6%, and
/// CPU-bound servers had over 30%.
pub const MAX_SLOWDOWN: f64 = 0.1;

/// The slowdown of a fleet counts only above this many standard errors. Otherwise, a short log would
/// often show a slowdown by chance.
const FLEET_STANDARD_ERRORS: f64 = 2.0;

/// The same for a route. With two standard errors, most healthy logs with 50 routes would show a slowdown.
const ROUTE_STANDARD_ERRORS: f64 = 4.0;

/// A service time counts as at most this multiple of the p99. Otherwise, a single export or long poll would
/// outweigh thousands of requests, and hide their slowdown.
const MAX_MULTIPLE_OF_P99: u64 = 2;

/// A route whose requests take longer while more of them are in service. Its path is not kept, because output never
/// quotes a log.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct ContendedRoute {
    /// The first line with a successful request of the route, counted from 1.
    pub line: u32,
    /// By which fraction the requests take longer. It is above [`MAX_SLOWDOWN`].
    pub slowdown: f64,
}

/// Returns the slowdown of all `requests` together, which are in order of their start.
pub fn measure_fleet(requests: &[Served<'_>]) -> f64 {
    measure(requests, FLEET_STANDARD_ERRORS)
}

/// Returns the one of `routes` with the highest slowdown, unless that is harmless. In the slowdown of the fleet, the
/// other routes dilute it.
pub fn find_contended_route(routes: &[Vec<Served<'_>>]) -> Option<ContendedRoute> {
    let tested = routes
        .iter()
        .filter(|route| route.len() >= MIN_ROUTE_REQUESTS);
    let (slowdown, route) = tested
        .map(|route| (measure(route, ROUTE_STANDARD_ERRORS), route))
        .max_by(|a, b| a.0.total_cmp(&b.0))?;
    let line = route.iter().map(|request| request.logged.line).min()?;
    (slowdown > MAX_SLOWDOWN).then_some(ContendedRoute { line, slowdown })
}

/// Returns by which fraction `requests` take longer if they start while more of them are in service than on average.
/// Returns 0 unless they take longer by this many `standard_errors`.
///
/// Each time counts relative to the mean of its server, so that a slow server is no slowdown.
fn measure(requests: &[Served<'_>], standard_errors: f64) -> f64 {
    let Some(p99_ns) = find_p99_ns(requests.iter().map(|request| request.service_ns).collect())
    else {
        return 0.0;
    };
    let cap = |request: &Served<'_>| {
        request
            .service_ns
            .min(p99_ns.saturating_mul(MAX_MULTIPLE_OF_P99)) as f64
    };

    let mut by_server: BTreeMap<Option<ServerId>, Sample> = BTreeMap::new();
    for request in requests {
        by_server
            .entry(request.logged.server)
            .or_default()
            .add(cap(request));
    }
    let busy_counts = count_busy(requests);
    let busy_sum: f64 = busy_counts.iter().copied().map(f64::from).sum();
    let mean_busy = busy_sum / busy_counts.len() as f64;

    let mut busier = Sample::default();
    let mut quieter = Sample::default();
    for (request, busy) in requests.iter().zip(busy_counts) {
        let relative_time = cap(request) / by_server[&request.logged.server].mean();
        if f64::from(busy) > mean_busy {
            busier.add(relative_time);
        } else {
            quieter.add(relative_time);
        }
    }
    busier
        .find_clear_difference(&quieter, standard_errors)
        .max(0.0)
        / quieter.mean()
}

/// Returns how many other `requests` are in service when each of them starts.
///
/// Requests with the same start do not count each other. Their order in the log is that of their ends, so
/// the longer request would always seem to meet a busier fleet.
fn count_busy(requests: &[Served<'_>]) -> Vec<u32> {
    let end_ns =
        |request: &Served<'_>| request.start_ns.saturating_add_unsigned(request.service_ns);
    let mut ends_ns: Vec<i64> = requests.iter().map(end_ns).collect();
    ends_ns.sort_unstable();

    let mut counts = Vec::with_capacity(requests.len());
    let mut ended = 0;
    for equal in requests.chunk_by(|a, b| a.start_ns == b.start_ns) {
        ended += ends_ns[ended..]
            .iter()
            .take_while(|ns| **ns <= equal[0].start_ns)
            .count();
        let started = counts.len();
        counts.resize(started + equal.len(), started.saturating_sub(ended) as u32);
    }
    counts
}

/// Returns the 99th percentile of `times_ns`, or `None` if there are no times.
fn find_p99_ns(mut times_ns: Vec<Nanos>) -> Option<Nanos> {
    let index = times_ns.len().checked_sub(1 + times_ns.len() / 100)?;
    Some(*times_ns.select_nth_unstable(index).1)
}

#[cfg(test)]
mod tests {
    use sim_core::util::time::{MILLISECOND, SECOND};

    use super::*;
    use crate::request::Request;

    /// Of 100 pairs of overlapping requests, each takes 100 ms ± 35 ms, and the second takes `extra_ms` more. The standard
    /// error of the difference is 4.97 ms.
    #[test]
    fn a_route_needs_four_standard_errors() {
        let logged = Request::default();
        for (extra_ms, expected) in [(19, None), (21, Some(21))] {
            let mut route = Vec::new();
            for number in 0..200 {
                let (pair, is_second) = (number / 2, number % 2);
                route.push(Served {
                    logged: &logged,
                    start_ns: (pair * SECOND + is_second).cast_signed(),
                    service_ns: MILLISECOND * (65 + 70 * (pair % 2) + extra_ms * is_second),
                });
            }
            let found = find_contended_route(&[route]);
            let percent = found.map(|route| (100.0 * route.slowdown).round() as u32);
            assert_eq!(percent, expected);
        }
    }
}
