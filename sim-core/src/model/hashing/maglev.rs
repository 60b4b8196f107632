//! Maglev's table: servers take turns to take the next free place of their own permutation of the
//! places, until all places are taken; a key goes to the server of the place it hashes to.
//!
//! Eisenbud and others, "Maglev", 2016, listing 1; weights as in Envoy: in round `r` a server of weight
//! `w` takes its turn if `r * w` has reached its target, which rises by the largest weight with each
//! turn; so the heaviest takes every turn and one of half its weight every second. O(1) to find a place,
//! O(places log places) to build the table on average. Of 4 bytes a place.

use super::{Hasher, Spread};
use crate::base::rng::mix;

#[derive(Clone, Debug)]
pub struct Maglev {
    /// The server at each place.
    places: Vec<u32>,
}

/// Hashes of a key before all places are tried in turn: one key in a thousand needs more if nine in
/// ten servers are out of use.
const HASHES: u64 = 64;

const FREE: u32 = u32::MAX;

/// A server while the table is built.
struct Turn {
    server: u32,
    weight: f64,
    target: f64,
    /// The next place of its permutation, and the step to the one after.
    place: u64,
    skip: u64,
}

impl Maglev {
    /// The table with `size` places, a prime number, of servers with these weights, all above 0.
    pub fn new(weights: &[f64], size: u32, hasher: &Hasher) -> Self {
        let size = u64::from(size);
        let heaviest = weights.iter().copied().fold(0.0, f64::max);
        let mut turns: Vec<Turn> = (0..)
            .zip(weights)
            .map(|(server, &weight)| Turn {
                server,
                weight,
                target: 0.0,
                place: hasher.server(server, 0) % size,
                skip: hasher.server(server, 1) % (size - 1).max(1) + 1,
            })
            .collect();
        let mut places = vec![FREE; size as usize];
        let mut left = places.len();
        let mut round = 0.0;
        while left > 0 {
            round += 1.0;
            for turn in &mut turns {
                if left == 0 {
                    break;
                }
                if round * turn.weight < turn.target {
                    continue;
                }
                turn.target += heaviest;
                while places[turn.place as usize] != FREE {
                    turn.place = (turn.place + turn.skip) % size;
                }
                places[turn.place as usize] = turn.server;
                left -= 1;
            }
        }
        Self { places }
    }
}

impl Spread for Maglev {
    /// The server a hash points to, then those it points to when it is hashed again, as Envoy does for
    /// retries; after `HASHES` of them all places in turn. Not the next place: permutations are
    /// arithmetic progressions, so one server may follow another far more often than a third one.
    #[inline]
    fn way(&self, hash: u64) -> impl Iterator<Item = u32> + '_ {
        let size = self.places.len() as u64;
        let at = move |hash: u64| self.places[(hash % size) as usize];
        let again = (1..HASHES).map(move |number| at(mix(hash ^ number)));
        std::iter::once(hash)
            .map(at)
            .chain(again)
            .chain(self.places.iter().copied())
    }
}

/// Whether a number is prime: by trial division, up to a square root of 65 536.
pub fn is_prime(number: u32) -> bool {
    number >= 2 && (2..=number.isqrt()).all(|divisor| !number.is_multiple_of(divisor))
}

/// The smallest prime number from `number` on, if it fits.
pub fn next_prime(number: u32) -> Option<u32> {
    (number..=u32::MAX).find(|&candidate| is_prime(candidate))
}

#[cfg(test)]
mod tests {
    use crate::model::hashing::maglev::*;

    fn counts(table: &Maglev, servers: usize) -> Vec<u32> {
        let mut counts = vec![0; servers];
        table
            .places
            .iter()
            .for_each(|&server| counts[server as usize] += 1);
        counts
    }

    /// Published: Envoy's documentation of the 65 537 places of two servers with weights 1 and 2, and
    /// its test with 17 places.
    #[test]
    fn weights_one_and_two_split_the_table_as_published() {
        for salt in 0..5 {
            let table = Maglev::new(&[1.0, 2.0], 65_537, &Hasher::new(salt));
            assert_eq!(counts(&table, 2), [21_846, 43_691]);
            let small = Maglev::new(&[1.0, 2.0], 17, &Hasher::new(salt));
            assert_eq!(counts(&small, 2), [6, 11]);
        }
    }

    /// Paper: with equal weights no server has more than one place more than another.
    #[test]
    fn equal_weights_share_to_within_one_place() {
        for (servers, size) in [(1, 2), (3, 3), (7, 65_537), (1_000, 65_537), (5, 251)] {
            let table = Maglev::new(&vec![1.0; servers], size, &Hasher::new(9));
            let counts = counts(&table, servers);
            let (least, most) = (counts.iter().min().unwrap(), counts.iter().max().unwrap());
            assert!(most - least <= 1, "{servers} in {size}: {least} to {most}");
        }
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
