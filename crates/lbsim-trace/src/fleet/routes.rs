//! Groups the requests of a log by their route.

use std::collections::BTreeMap;

use crate::request::Request;

/// A route with fewer requests is too rare for a test, because their mean is not normally distributed.
pub const MIN_ROUTE_REQUESTS: usize = 100;

/// The routes of some successful requests. Rare paths that differ only in their last segment are one route, because that
/// segment is usually a name, as in `/product/red-shoes`.
#[derive(Clone, Default)]
pub struct Routes {
    /// Whether each route consists of rare paths, and the hash that its paths share, in ascending order.
    keys: Vec<(bool, u32)>,
}

impl Routes {
    /// Finds the routes of `requests`.
    pub fn new<'r>(requests: impl Iterator<Item = &'r Request>) -> Self {
        let mut counts: BTreeMap<u32, usize> = BTreeMap::new();
        for request in requests {
            *counts.entry(request.route).or_default() += 1;
        }

        let find_key = |(path, count)| {
            if count < MIN_ROUTE_REQUESTS {
                find_rare_key(path)
            } else {
                (false, path)
            }
        };
        let mut keys: Vec<_> = counts.into_iter().map(find_key).collect();
        keys.sort_unstable();
        keys.dedup();
        Self { keys }
    }

    /// Returns the number of routes.
    pub const fn count(&self) -> usize {
        self.keys.len()
    }

    /// Returns the index of the route of `request`, unless it is none of these.
    pub fn find(&self, request: &Request) -> Option<usize> {
        let keys = [(false, request.route), find_rare_key(request.route)];
        keys.iter()
            .find_map(|key| self.keys.binary_search(key).ok())
    }
}

const fn find_rare_key(path: u32) -> (bool, u32) {
    (true, path >> u16::BITS)
}
