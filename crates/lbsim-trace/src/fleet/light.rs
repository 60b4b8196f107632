//! Finds the requests of a log that need no worker, such as health checks and cached pages.
//!
//! They overtake the others, and so contradict the true number of workers. A log shows them only if they are *light*: far
//! shorter than the mean request.

use super::queue::{Pools, ends_before_start};
use super::routes::Routes;
use super::served::Sample;
use sim_core::util::time::Nanos;

use crate::request::Request;

/// A time is light below this share of the mean of its log.
const MAX_SHARE_OF_MEAN: f64 = 0.1;

/// The light requests of a route need no worker if more than this share of the route's requests that meet a full pool end
/// before they would start. In real logs, a cached route had over 89%, and other routes at most 1.1%.
const MAX_OVERTAKING_SHARE: f64 = 0.1;

/// The light requests of some routes. By default, there are none.
#[derive(Clone, Default)]
pub struct LightRequests {
    routes: Routes,
    /// For each route, the time below which its successful requests are selected.
    limits_ns: Vec<Nanos>,
}

impl LightRequests {
    /// Selects the successful `requests` whose own time is light, or the mean of whose route is.
    pub fn new(requests: &[Request]) -> Self {
        let successes = || requests.iter().filter(|request| request.has_service_time);
        let routes = Routes::new(successes());
        let mut times_ns = vec![Sample::default(); routes.count()];
        let mut all_ns = Sample::default();
        for request in successes() {
            if let Some(route) = routes.find(request) {
                times_ns[route].add(request.logged_ns as f64);
                all_ns.add(request.logged_ns as f64);
            }
        }

        let light_ns = MAX_SHARE_OF_MEAN * all_ns.mean();
        let find_limit_ns = |route_ns: &Sample| {
            if route_ns.mean() < light_ns {
                Nanos::MAX
            } else {
                light_ns as Nanos
            }
        };
        Self {
            routes,
            limits_ns: times_ns.iter().map(find_limit_ns).collect(),
        }
    }

    /// Keeps only the routes whose mean is light.
    pub fn keep_light_routes(mut self) -> Self {
        for limit_ns in self.limits_ns.iter_mut().filter(|ns| **ns < Nanos::MAX) {
            *limit_ns = 0;
        }
        self
    }

    /// Keeps only the routes that overtake a full pool of this many `workers`. `requests` must be in order of arrival.
    pub fn keep_overtaking(mut self, requests: &[Request], workers: u32) -> Self {
        let mut pools = Pools::new(Some(workers), Self::default());
        let mut overtakes = vec![Sample::default(); self.routes.count()];
        for request in requests {
            let wait_ns = pools.join(request);
            if request.has_service_time
                && wait_ns > 0
                && let Some(route) = self.routes.find(request)
            {
                overtakes[route].add(f64::from(ends_before_start(request, wait_ns)));
            }
        }

        for (limit_ns, overtakes) in self.limits_ns.iter_mut().zip(overtakes) {
            if overtakes.count == 0.0 || overtakes.mean() <= MAX_OVERTAKING_SHARE {
                *limit_ns = 0;
            }
        }
        // Without any route, the test of a request costs nothing.
        if self.limits_ns.iter().all(|ns| *ns == 0) {
            return Self::default();
        }
        self
    }

    /// Returns whether `request` is selected.
    pub fn contains(&self, request: &Request) -> bool {
        let is_below_limit = |route: usize| request.logged_ns < self.limits_ns[route];
        request.has_service_time && self.routes.find(request).is_some_and(is_below_limit)
    }
}
