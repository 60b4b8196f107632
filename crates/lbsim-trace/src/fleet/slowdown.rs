//! Measures whether the service times of a log are longer after many requests have started.
//!
//! A replay assumes that they are not. If they are, they either still include queueing, or the requests
//! compete for something that lbsim does not simulate, such as a database. The requests in service would be
//! the wrong measure, because a stall raises their number too.

use std::collections::BTreeMap;
use std::slice;

use serde::{Deserialize, Serialize};

use super::LoggedFleet;
use super::routes::MIN_ROUTE_REQUESTS;
use super::served::{Sample, Served};
use crate::request::ServerId;

/// The largest slowdown that is harmless. It was chosen on the recorded logs, in which a fleet that shared nothing had at
/// most 4.5%, and one with a shared database 6.5%.
const MAX_SLOWDOWN: f64 = 0.05;

/// The slowdown of a fleet counts only above this many standard errors. Otherwise, a short log would
/// often show a slowdown by chance.
const FLEET_STANDARD_ERRORS: f64 = 3.0;

/// The same for a route. It is higher, because a log has many routes.
const ROUTE_STANDARD_ERRORS: f64 = 4.0;

/// A request meets those that have started within this many mean service times before it.
const RECENT_SERVICE_TIMES: f64 = 2.0;

/// A time counts as at most this multiple of the p90. Otherwise, a single stall or export would outweigh thousands of requests.
const MAX_MULTIPLE_OF_P90: f32 = 2.0;

/// The finding that service times depend on the load.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Slowdown {
    /// By which fraction the requests take longer, such as 0.37.
    pub fraction: f64,
    /// See [`ContendedRoute::line`]. `None` if the whole fleet slows down more than any route.
    pub route_line: Option<u32>,
}

/// A route whose requests take longer after many of them have started. Its path is not kept, because output never
/// quotes a log.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct ContendedRoute {
    /// The first line with a successful request of the route, counted from 1.
    pub line: u32,
    /// By which fraction the requests take longer, which is not harmless.
    pub slowdown: f64,
}

impl LoggedFleet {
    /// Returns the slowdown of the fleet or of its contended route, whichever is higher, unless both are harmless.
    pub fn find_slowdown(&self) -> Option<Slowdown> {
        let of_fleet = self.slowdown?;
        let route = self.contended_route.filter(|it| it.slowdown >= of_fleet);
        let slowdown = Slowdown {
            fraction: route.map_or(of_fleet, |route| route.slowdown),
            route_line: route.map(|route| route.line),
        };
        (slowdown.fraction > MAX_SLOWDOWN).then_some(slowdown)
    }
}

/// Returns the slowdown of the requests of all `routes` together.
pub fn measure_fleet(routes: &[Vec<Served<'_>>]) -> f64 {
    measure(routes, FLEET_STANDARD_ERRORS)
}

/// Returns the one of `routes` with the highest slowdown, unless that is harmless. In the slowdown of the fleet, the
/// other routes dilute it.
pub fn find_contended_route(routes: &[Vec<Served<'_>>]) -> Option<ContendedRoute> {
    let tested = routes
        .iter()
        .filter(|route| route.len() >= MIN_ROUTE_REQUESTS);
    let (slowdown, route) = tested
        .map(|route| {
            (
                measure(slice::from_ref(route), ROUTE_STANDARD_ERRORS),
                route,
            )
        })
        .max_by(|a, b| a.0.total_cmp(&b.0))?;
    let line = route.iter().map(|request| request.logged.line).min()?;
    (slowdown > MAX_SLOWDOWN).then_some(ContendedRoute { line, slowdown })
}

/// A request whose service time is a multiple of what is usual for it.
struct RelativeTime {
    start_ns: i64,
    server: Option<ServerId>,
    multiple: f32,
}

/// Returns by which fraction the requests of `routes` take longer if more of them than on average have just started.
/// Returns 0 unless they take longer by this many `standard_errors`.
fn measure(routes: &[Vec<Served<'_>>], standard_errors: f64) -> f64 {
    if routes.is_empty() {
        return 0.0;
    }
    let mean_ns = find_mean_ns(routes.iter().flatten());
    let times = list_relative_times(routes, mean_ns);
    let counts = count_recent_starts(&times, (RECENT_SERVICE_TIMES * mean_ns) as i64);
    let mean_count = counts.iter().copied().map(f64::from).sum::<f64>() / counts.len() as f64;

    let mut busier = Sample::default();
    let mut quieter = Sample::default();
    for (time, count) in times.iter().zip(counts) {
        if f64::from(count) > mean_count {
            busier.add(time.multiple.into());
        } else {
            quieter.add(time.multiple.into());
        }
    }
    let difference = busier.find_clear_difference(&quieter, standard_errors);
    difference.max(0.0) / quieter.mean()
}

fn find_mean_ns<'r>(requests: impl IntoIterator<Item = &'r Served<'r>>) -> f64 {
    let mut times_ns = Sample::default();
    for request in requests {
        times_ns.add(request.service_ns as f64);
    }
    times_ns.mean()
}

/// Lists the requests of `routes` in order of their start. Each time counts relative to its route, and then to its server, so that
/// neither a burst of a slow route nor a slow server is a slowdown. A path that occurs once has only `mean_ns` to compare with.
fn list_relative_times(routes: &[Vec<Served<'_>>], mean_ns: f64) -> Vec<RelativeTime> {
    let mut times = Vec::with_capacity(routes.iter().map(Vec::len).sum());
    for route in routes {
        let usual_ns = if route.len() > 1 {
            find_mean_ns(route)
        } else {
            mean_ns
        };
        times.extend(route.iter().map(|request| RelativeTime {
            start_ns: request.start_ns,
            server: request.logged.server,
            multiple: (request.service_ns as f64 / usual_ns) as f32,
        }));
    }
    times.sort_by_key(|time| time.start_ns);

    let mut multiples: Vec<f32> = times.iter().map(|time| time.multiple).collect();
    let (_, &mut p90, _) = multiples.select_nth_unstable_by(times.len() * 9 / 10, f32::total_cmp);
    let mut by_server: BTreeMap<Option<ServerId>, Sample> = BTreeMap::new();
    for time in &mut times {
        time.multiple = time.multiple.min(MAX_MULTIPLE_OF_P90 * p90);
        by_server
            .entry(time.server)
            .or_default()
            .add(time.multiple.into());
    }
    for time in &mut times {
        time.multiple /= by_server[&time.server].mean() as f32;
    }
    times
}

/// Returns for each of `times` how many others have started within `period_ns` before it.
///
/// Requests with the same start do not count each other. Their order in the log is that of their ends, so
/// the longer request would always seem to meet a busier fleet.
fn count_recent_starts(times: &[RelativeTime], period_ns: i64) -> Vec<u32> {
    let mut counts = Vec::with_capacity(times.len());
    let mut oldest = 0;
    for equal in times.chunk_by(|a, b| a.start_ns == b.start_ns) {
        while times[oldest].start_ns < equal[0].start_ns.saturating_sub(period_ns) {
            oldest += 1;
        }
        let started = counts.len();
        counts.resize(started + equal.len(), (started - oldest) as u32);
    }
    counts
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
