//! Counts the servers that run at the same time. A rolling deploy gives them new names, so a log
//! can name many more.

use std::collections::BTreeMap;

use crate::service_time::Span;

/// A server is absent if it misses this many of its turns at the start or the end of a log. Under
/// random balancing, the chance of that is one in a billion.
const MISSED_TURNS: u64 = 20;
/// A number of servers counts if they run together for this fraction of the requests. Old and new
/// servers overlap only briefly.
const MIN_OVERLAP_FRACTION: f64 = 0.1;

/// The requests of one server, as positions among all requests.
#[derive(Clone, Copy)]
struct Lifetime {
    first: u64,
    last: u64,
    requests: u64,
}

/// Finds the number of simultaneous servers in a stream of requests.
#[derive(Default)]
pub struct ServerCounter {
    lifetimes: BTreeMap<u32, Lifetime>,
    requests: u64,
}

impl ServerCounter {
    /// Counts the servers of `spans`, which must be in the order of time.
    pub fn count_in(spans: &[Span]) -> usize {
        let mut counter = Self::default();
        for span in spans {
            counter.add(span.server);
        }
        counter.count()
    }

    /// Adds the next request.
    pub fn add(&mut self, server: u32) {
        let lifetime = self.lifetimes.entry(server).or_insert(Lifetime {
            first: self.requests,
            last: self.requests,
            requests: 0,
        });
        lifetime.last = self.requests;
        lifetime.requests += 1;
        self.requests += 1;
    }

    /// Returns the highest number of servers that ran together for a considerable time.
    pub fn count(&self) -> usize {
        let named = self.lifetimes.len();
        let mut changes = Vec::new();
        for lifetime in self.lifetimes.values() {
            let turn = ((lifetime.last - lifetime.first) / lifetime.requests).max(named as u64);
            let is_absent_for = |requests: u64| requests >= MISSED_TURNS * turn;
            let from = Some(lifetime.first).filter(|first| is_absent_for(*first));
            let until = Some(lifetime.last + 1).filter(|end| is_absent_for(self.requests - end));
            changes.extend([(from.unwrap_or(0), 1), (until.unwrap_or(self.requests), -1)]);
        }
        changes.sort_unstable();
        let (mut running, mut requests_by_count) = (0_isize, vec![0; named + 1]);
        for [(from, change), (until, _)] in changes.array_windows() {
            running += change;
            requests_by_count[running.unsigned_abs()] += until - from;
        }
        let mut overlap = 0;
        let count = requests_by_count.iter().rposition(|requests| {
            overlap += requests;
            overlap as f64 >= MIN_OVERLAP_FRACTION * self.requests as f64
        });
        count.unwrap_or(named)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Counts the servers of phases, each with its requests and the servers that take turns.
    fn count(phases: &[(usize, std::ops::Range<u32>)]) -> usize {
        let mut counter = ServerCounter::default();
        for (requests, servers) in phases {
            for server in servers.clone().cycle().take(*requests) {
                counter.add(server);
            }
        }
        counter.count()
    }

    #[test]
    fn servers_count_only_if_they_run_together_for_a_tenth_of_the_requests() {
        assert_eq!(count(&[(4_000, 0..4), (4_000, 4..8)]), 4);
        assert_eq!(count(&[(4_520, 0..4), (960, 0..8), (4_520, 4..8)]), 4);
        assert_eq!(count(&[(4_480, 0..4), (1_040, 0..8), (4_480, 4..8)]), 8);
        assert_eq!(count(&[(2_000, 0..8), (8_000, 0..4)]), 8);
    }

    #[test]
    fn a_short_log_does_not_show_that_a_server_is_absent() {
        assert_eq!(count(&[(1_000, 0..1_000)]), 1_000);
        assert_eq!(count(&[(39, 0..1), (39, 1..2)]), 2);
        assert_eq!(count(&[(40, 0..1), (40, 1..2)]), 1);
        assert_eq!(count(&[]), 0);
    }
}
