//! Counts the servers of a log.
//!
//! A deployment replaces the servers, so the number of names can be a multiple of the fleet's size. Only
//! servers that are in use at the same time count.

use std::collections::BTreeMap;

use crate::request::{Request, ServerId};

/// A name counts as a server only if it has at least this share of the mean number of requests per name.
/// Otherwise, one stray line of another backend would add a whole server to the fleet.
const MIN_SHARE_OF_MEAN: f64 = 0.1;

/// Returns how many requests a name needs to count as a server, given the `counts` of all names.
pub fn min_requests_per_server(counts: impl Iterator<Item = u64> + Clone) -> f64 {
    let names = counts.clone().count();
    MIN_SHARE_OF_MEAN * counts.sum::<u64>() as f64 / names as f64
}

/// The time in which each server of a log was in use.
#[derive(Default)]
pub struct Servers(BTreeMap<ServerId, Lifetime>);

/// The arrivals of the successful requests of one server.
struct Lifetime {
    first_ns: i64,
    last_ns: i64,
    requests: u64,
}

impl Servers {
    /// Adds the next `request` in order of arrival. A failed request does not count, because its server
    /// may be down, or be NGINX's name for the whole group.
    pub fn add(&mut self, request: &Request) {
        let Some(server) = request.server.filter(|_| request.is_success()) else {
            return;
        };
        let lifetime = self.0.entry(server).or_insert(Lifetime {
            first_ns: request.arrived_ns,
            last_ns: request.arrived_ns,
            requests: 0,
        });
        lifetime.last_ns = request.arrived_ns;
        lifetime.requests += 1;
    }

    /// Returns the largest number of servers that were in use at the same time, or `None` without servers.
    pub fn count(&self) -> Option<u32> {
        let counts = self.0.values().map(|lifetime| lifetime.requests);
        let min_requests = min_requests_per_server(counts);

        let mut starts_ns = Vec::new();
        let mut ends_ns = Vec::new();
        for lifetime in self.0.values() {
            if (lifetime.requests as f64) < min_requests {
                continue;
            }

            // A server exists for about one gap between its requests before the first and after the last.
            // A single request says nothing about that time.
            let span_ns = lifetime.last_ns.abs_diff(lifetime.first_ns);
            let gap_ns = span_ns.checked_div(lifetime.requests - 1);
            let gap_ns = gap_ns.unwrap_or(u64::MAX);
            starts_ns.push(lifetime.first_ns.saturating_sub_unsigned(gap_ns));
            ends_ns.push(lifetime.last_ns.saturating_add_unsigned(gap_ns));
        }
        starts_ns.sort_unstable();
        ends_ns.sort_unstable();

        let count_at = |(started, start_ns): (u32, &i64)| {
            started - ends_ns.partition_point(|end_ns| end_ns < start_ns) as u32
        };
        (1..).zip(&starts_ns).map(count_at).max()
    }
}
