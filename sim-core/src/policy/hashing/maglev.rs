//! The Maglev lookup table. A key goes to the server in the entry that it hashes to.
//!
//! Each server has its own permutation of the entries. The servers take turns claiming the next
//! free entry of their permutations until the table is full. Weights work as in Envoy: in round
//! `r`, a server of weight `w` takes a turn if `r * w` has reached its target, which then rises by
//! the largest weight. The heaviest server thus claims an entry in every round, and one of half its
//! weight in every second round.
//!
//! A lookup is O(1). Building takes O(n log n) on average for n entries of 4 bytes each. Source:
//! Eisenbud et al., "Maglev", 2016, listing 1.

use super::{HashTable, Hasher};
use crate::util::ids::ServerId;
use crate::util::rng::mix;

/// A Maglev lookup table.
#[derive(Clone, Debug)]
pub(crate) struct Maglev {
    /// The server in each entry.
    entries: Vec<ServerId>,
}

/// Number of hashes of a key after which all entries are tried in order. If 90% of the servers are
/// unusable, about one key in a thousand needs more.
const MAX_REHASHES: u64 = 64;

/// Marks an entry that no server has claimed yet.
const FREE: ServerId = ServerId(u32::MAX);

/// The state of one server while the table is built.
struct FillState {
    server: ServerId,
    weight: f64,
    /// The server takes its next turn when the round times its weight reaches this value.
    target: f64,
    /// The next entry of the server's permutation.
    entry: u64,
    /// The step between entries of the permutation.
    skip: u64,
}

impl FillState {
    /// Starts the server's permutation of `size` entries, which two independent hashes define.
    fn new(server: ServerId, weight: f64, size: u64, hasher: Hasher) -> Self {
        Self {
            server,
            weight,
            target: 0.0,
            entry: hasher.server(server, 0) % size,
            // `size` is prime, so any step in `1..size` visits every entry.
            skip: hasher.server(server, 1) % (size - 1).max(1) + 1,
        }
    }

    /// Claims the next free entry of the server's permutation. There must be a free entry.
    #[inline]
    fn claim_entry(&mut self, entries: &mut [ServerId]) {
        let size = entries.len() as u64;
        while entries[self.entry as usize] != FREE {
            // This is `% size` without a division.
            self.entry += self.skip;
            self.entry = self.entry.min(self.entry.wrapping_sub(size));
        }
        entries[self.entry as usize] = self.server;
    }
}

impl Maglev {
    /// Builds a table for servers with these weights. A weight of 0 gets no entry. `size` must be prime.
    pub(crate) fn new(weights: &[f64], size: u32, hasher: Hasher) -> Self {
        let size = u64::from(size);
        let heaviest = weights.iter().copied().fold(0.0, f64::max);
        let mut states: Vec<FillState> = (0..)
            .map(ServerId)
            .zip(weights)
            .filter(|(_, weight)| **weight > 0.0)
            .map(|(server, &weight)| FillState::new(server, weight, size, hasher))
            .collect();

        let mut entries = vec![FREE; size as usize];
        let mut remaining = entries.len();
        let mut round = 0.0;
        while remaining > 0 {
            round += 1.0;
            for state in &mut states {
                if remaining == 0 {
                    break;
                }
                // The heaviest server takes a turn in every round, and lighter servers skip rounds.
                if round * state.weight < state.target {
                    continue;
                }
                state.target += heaviest;
                state.claim_entry(&mut entries);
                remaining -= 1;
            }
        }

        Self { entries }
    }
}

impl HashTable for Maglev {
    /// Yields the server for `hash`, then those for rehashed values, as Envoy does for retries, and
    /// finally all entries in order from that of `hash`. Starting with those would be biased: the
    /// permutations are arithmetic progressions, so one server can follow another
    /// disproportionately often.
    #[inline]
    fn sequence(&self, hash: u64) -> impl Iterator<Item = ServerId> + '_ {
        let size = self.entries.len() as u64;
        let at = move |hash: u64| self.entries[(hash % size) as usize];
        let rehashed = (1..MAX_REHASHES).map(move |number| at(mix(hash ^ number)));
        let (before, after) = self.entries.split_at((hash % size) as usize);
        std::iter::once(after[0])
            .chain(rehashed)
            .chain(after.iter().chain(before).copied())
    }
}

/// Returns whether `number` is prime, by trial division.
pub(crate) fn is_prime(number: u32) -> bool {
    number >= 2 && (2..=number.isqrt()).all(|divisor| !number.is_multiple_of(divisor))
}

/// Returns the smallest prime that is at least `number`, or `None` if it does not fit into a `u32`.
pub(crate) fn next_prime(number: u32) -> Option<u32> {
    (number..=u32::MAX).find(|&candidate| is_prime(candidate))
}

#[cfg(test)]
mod tests {
    use crate::policy::hashing::maglev::*;

    fn counts(table: &Maglev, servers: usize) -> Vec<u32> {
        let mut counts = vec![0; servers];
        table.entries.iter().for_each(|&server| counts[server] += 1);
        counts
    }

    /// The expected counts come from Envoy's documentation (65,537 entries) and its tests (17).
    #[test]
    fn weights_one_and_two_split_the_table_as_published() {
        for salt in 0..5 {
            let table = Maglev::new(&[1.0, 2.0], 65_537, Hasher::new(salt));
            assert_eq!(counts(&table, 2), [21_846, 43_691]);
            let small = Maglev::new(&[1.0, 2.0], 17, Hasher::new(salt));
            assert_eq!(counts(&small, 2), [6, 11]);
        }
    }

    /// The paper states this property.
    #[test]
    fn equal_weights_differ_by_at_most_one_entry() {
        for (servers, size) in [(1, 2), (3, 3), (7, 65_537), (1_000, 65_537), (5, 251)] {
            let table = Maglev::new(&vec![1.0; servers], size, Hasher::new(9));
            let counts = counts(&table, servers);
            let min = counts.iter().min().unwrap();
            let max = counts.iter().max().unwrap();
            assert!(max - min <= 1, "{servers} in {size}: {min} to {max}");
        }
    }

    /// For 4% of the keys, all rehashes fail. Those must not go to one server.
    #[test]
    fn few_usable_servers_share_the_keys_evenly() {
        let hasher = Hasher::new(2);
        let table = Maglev::new(&[1.0; 210], 65_537, hasher);
        let mut keys = [0; 10];
        for key in 0..20_000 {
            let server = table
                .sequence(hasher.key(key))
                .find(|&server| server < ServerId(10));
            keys[server.unwrap()] += 1;
        }
        assert!(keys.iter().all(|n| (1_800..2_200).contains(n)), "{keys:?}");
    }

    #[test]
    fn primes_are_found() {
        let primes: Vec<u32> = (0..60).filter(|&number| is_prime(number)).collect();
        assert_eq!(
            primes,
            [
                2, 3, 5, 7, 11, 13, 17, 19, 23, 29, 31, 37, 41, 43, 47, 53, 59
            ]
        );
        assert!(is_prime(65_537) && is_prime(5_000_011) && is_prime(4_294_967_291));
        assert!(!is_prime(65_535) && !is_prime(4_294_836_225));
        assert_eq!(
            (next_prime(65_530), next_prime(4_294_967_292)),
            (Some(65_537), None)
        );
    }
}
