//! The hash ring. Each server has points on a circle of hashes, in proportion to its weight, and a
//! key goes to the server of the first point at or after its hash. In a [`NearestRing`], a key goes to
//! the nearest point in either direction instead.
//!
//! The layout follows Envoy's `ring_hash`. The lightest server gets a whole number of points, and
//! the total is at least `minimum` but at most `maximum`. With weights normalized to sum to 1,
//! `scale = min(ceil(w_min * minimum) / w_min, maximum)`. Each server in turn gets points until the
//! total reaches `scale` times the cumulative weight.
//!
//! A lookup is O(log points), and a point takes 12 bytes. Source: Karger et al. 1997.

use super::{HashTable, Hasher};
use crate::util::ids::ServerId;

/// A consistent hashing ring.
#[derive(Clone, Debug)]
pub(crate) struct Ring {
    /// The hashes of the points, in ascending order.
    points: Vec<u64>,
    /// The server that owns each point.
    servers: Vec<ServerId>,
}

impl Ring {
    /// Builds a ring of `minimum` to `maximum` points for servers with these weights. A weight of 0 gets
    /// no point.
    pub(crate) fn new(weights: &[f64], minimum: u32, maximum: u32, hasher: Hasher) -> Self {
        let total_weight: f64 = weights.iter().sum();
        let lightest_weight = weights
            .iter()
            .copied()
            .filter(|&weight| weight > 0.0)
            .fold(f64::INFINITY, f64::min);
        let lightest_share = lightest_weight / total_weight;

        // The size gives the lightest server a whole number of points, if `maximum` allows that.
        let lightest_points = (lightest_share * f64::from(minimum)).ceil();
        let size = (lightest_points / lightest_share).min(f64::from(maximum));

        let mut points: Vec<(u64, ServerId)> = Vec::with_capacity(size as usize + 1);
        let mut target_len = 0.0;
        for (server, weight) in (0..).map(ServerId).zip(weights) {
            target_len += size * (weight / total_weight);
            for number in 0.. {
                // Allow for rounding errors in sums that are mathematically whole numbers.
                if points.len() as f64 >= target_len - 1e-6 {
                    break;
                }
                points.push((hasher.server(server, number), server));
            }
        }

        points.sort_unstable();
        let (points, servers) = points.into_iter().unzip();
        Self { points, servers }
    }
}

impl HashTable for Ring {
    /// Goes once around the ring, yielding each server once per point.
    #[inline]
    fn sequence(&self, hash: u64) -> impl Iterator<Item = ServerId> + '_ {
        let start = self.points.partition_point(|&point| point < hash);
        let (before, after) = self.servers.split_at(start);
        after.iter().chain(before).copied()
    }
}

/// A ring whose points are visited in order of their distance from the hash.
///
/// A point then owns half of the gap on each side, which halves the variance of the servers' shares.
/// Source: `chash_get_server_hash` in HAProxy's `src/lb_chash.c`.
#[derive(Clone, Debug)]
pub(crate) struct NearestRing(pub(crate) Ring);

impl HashTable for NearestRing {
    /// Yields each server once per point. Of two points at the same distance, the one before `hash`
    /// comes first.
    fn sequence(&self, hash: u64) -> impl Iterator<Item = ServerId> + '_ {
        let Ring { points, servers } = &self.0;
        let start = points.partition_point(|&point| point < hash);
        // Going clockwise from the hash, these are the points that have not been visited.
        let mut rest = (start..points.len()).chain(0..start);
        std::iter::from_fn(move || {
            let next = rest.clone().next()?;
            let previous = rest.clone().next_back()?;
            let index = if hash.wrapping_sub(points[previous]) <= points[next].wrapping_sub(hash) {
                rest.next_back()?
            } else {
                rest.next()?
            };
            Some(servers[index])
        })
    }
}

#[cfg(test)]
mod tests {
    use crate::policy::hashing::ring::*;

    /// The reference lookup: scans all points for the nearest one at or after `hash`, skipping the
    /// `excluded` servers.
    fn by_scan(points: &[(u64, ServerId)], hash: u64, excluded: &[u32]) -> Option<ServerId> {
        let distance = |point: u64| point.wrapping_sub(hash);
        points
            .iter()
            .filter(|(_, server)| !excluded.contains(&server.0))
            .min_by_key(|(point, server)| (distance(*point), *server))
            .map(|&(_, server)| server)
    }

    #[test]
    fn a_key_goes_to_the_next_point_of_a_usable_server() {
        let hasher = Hasher::new(3);
        let ring = Ring::new(&[1.0, 2.0, 1.5, 0.5, 1.0], 64, 1_000, hasher);
        let points: Vec<_> = ring
            .points
            .iter()
            .copied()
            .zip(ring.servers.iter().copied())
            .collect();
        assert!(ring.points.is_sorted());
        for key in 0..2_000 {
            let hash = hasher.key(key);
            for excluded in [&[][..], &[1], &[0, 2, 4]] {
                let chosen = ring
                    .sequence(hash)
                    .find(|server| !excluded.contains(&server.0));
                assert_eq!(
                    chosen,
                    by_scan(&points, hash, excluded),
                    "key {key} without {excluded:?}"
                );
            }
            assert_eq!(ring.sequence(hash).count(), ring.points.len());
        }
    }

    #[test]
    fn the_nearest_ring_visits_all_points_in_order_of_distance() {
        let hasher = Hasher::new(3);
        let ring = NearestRing(Ring::new(&[1.0, 2.0, 1.5, 0.5], 20, 1_000, hasher));
        let Ring { points, servers } = &ring.0;
        let keys = (0..500).map(|key| hasher.key(key));
        for hash in keys.chain([0, points[3], u64::MAX]) {
            let distance = |point: u64| point.wrapping_sub(hash).min(hash.wrapping_sub(point));
            let mut order: Vec<usize> = (0..points.len()).collect();
            order.sort_by_key(|&index| distance(points[index]));
            let expected = order.iter().map(|&index| servers[index]);
            assert!(ring.sequence(hash).eq(expected), "{hash}");
        }
    }

    #[test]
    fn the_earlier_point_wins_at_an_equal_distance() {
        let ring = NearestRing(Ring {
            points: vec![10, 20],
            servers: vec![ServerId(0), ServerId(1)],
        });
        let first = |hash| ring.sequence(hash).next();
        assert_eq!(
            [first(15), first(16)],
            [Some(ServerId(0)), Some(ServerId(1))]
        );
    }

    /// Checks Envoy's sizing rule: a whole number of points for the lightest server, and a total
    /// between `minimum` and `maximum`.
    #[test]
    fn points_follow_weights_and_bounds() {
        let hasher = Hasher::new(1);
        let points = |ring: &Ring, server| ring.servers.iter().filter(|s| **s == server).count();
        for (weights, minimum, maximum, expected) in [
            (&[1.0, 1.0][..], 1_024, 8_388_608, &[512, 512][..]),
            // ceil(1024 / 3) points each.
            (&[1.0, 1.0, 1.0], 1_024, 8_388_608, &[342, 342, 342]),
            (&[1.0, 3.0], 1_024, 8_388_608, &[256, 768]),
            (&[1.0, 1.0, 1.0], 1, 8_388_608, &[1, 1, 1]),
            (&[1.0, 1.0, 2.0], 1_024, 8, &[2, 2, 4]),
        ] {
            let ring = Ring::new(weights, minimum, maximum, hasher);
            let counts: Vec<_> = (0..weights.len() as u32)
                .map(|server| points(&ring, ServerId(server)))
                .collect();
            assert_eq!(counts, expected, "{weights:?} {minimum} {maximum}");
        }
        let many = Ring::new(&vec![1.0; 3_000], 1_024, 8_388_608, hasher);
        assert_eq!(many.points.len(), 3_000, "one point each");
    }
}
