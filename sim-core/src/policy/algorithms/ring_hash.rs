//! Consistent hashing on a ring ([`crate::policy::hashing::ring`]): selects the first eligible
//! server at or after the hash of the request's key, or the eligible server that is nearest to that hash.
//!
//! Cost: O(log ring size) while most servers are eligible.
//!
//! Source: Karger et al., 1997; for the load bound, Mirrokni, Thorup and Zadimoghaddam, 2018.
//! `docs/reference/policies.md` lists the deviations from the source.

use crate::policy::common::fleet_table::FleetTable;
use crate::policy::common::hash_policy::{HashPolicy, HashPolicyConfig};
use crate::policy::hashing::{Hasher, NearestRing, Ring};
use crate::policy::prelude::*;

/// Envoy's limit on the ring size.
const MAX_RING_SIZE: u64 = 8_388_608;

settings! {
    /// Settings of the `ring_hash` policy (Karger et al., 1997).
    pub struct RingHashConfig {
        /// Minimum number of points on the ring. A larger ring follows the weights more closely but
        /// uses more memory.
        "minimum_ring_size" => minimum_ring_size: u32 = 1_024, count(1..=MAX_RING_SIZE).with_unit("points");
        /// Maximum number of points on the ring. If it is too low, some servers get no points.
        "maximum_ring_size" => maximum_ring_size: u32 = 8_388_608,
            WithRangeText("minimum_ring_size to 8388608", count(1..=MAX_RING_SIZE).with_unit("points"));
        /// Ring points per unit of server weight, as in HAProxy and NGINX. `off`: use
        /// `minimum_ring_size` instead.
        "points_per_weight" => points_per_weight: Option<u32> = None,
            or_off(count(1..=10_000).with_unit("points"));
        /// The point of the ring that a key goes to. `next`: the first point after its hash, as in
        /// Envoy. `nearest`: the nearest point in either direction, as in HAProxy, which spreads the
        /// keys as evenly as twice as many points would.
        "lookup" => takes_nearest: bool = false, Words(&[("next", false), ("nearest", true)]);
        /// The load bound and the capacity gate.
        .. keyed: HashPolicyConfig = HashPolicyConfig::default();
    }
}

impl Parameters for RingHashConfig {
    fn check(&self, checker: &mut Checker) {
        let min_size = self.minimum_ring_size;
        let max_size = self.maximum_ring_size;
        let message = ErrorMessage::new("is out of range")
            .allowed(format!("minimum_ring_size ({min_size}) to {MAX_RING_SIZE}"));
        checker.check(
            min_size <= max_size,
            "maximum_ring_size",
            &["minimum_ring_size"],
            message,
        );
    }

    fn requirements(&self) -> Requirements {
        Requirements {
            keys: true,
            ..Requirements::default()
        }
    }

    fn build(&self, context: &PolicyContext, _: NodeId, _: &mut SimRng) -> PolicyState {
        if self.takes_nearest {
            boxed(HashPolicy::new(
                context,
                self.nearest_table(context),
                &self.keyed,
            ))
        } else {
            boxed(HashPolicy::new(context, self.table(context), &self.keyed))
        }
    }
}

impl RingHashConfig {
    /// Returns the ring of one load balancer.
    pub(crate) fn table(&self, context: &PolicyContext) -> FleetTable<Ring> {
        let config = self.clone();
        let hasher = context.hasher;
        FleetTable::new(context, move |weights| config.build_ring(weights, hasher))
    }

    /// Returns the ring of one load balancer for `lookup = "nearest"`.
    pub(crate) fn nearest_table(&self, context: &PolicyContext) -> FleetTable<NearestRing> {
        let config = self.clone();
        let hasher = context.hasher;
        FleetTable::new(context, move |weights| {
            NearestRing(config.build_ring(weights, hasher))
        })
    }

    fn build_ring(&self, weights: &[f64], hasher: Hasher) -> Ring {
        let min_size = self.size(weights.iter().sum());
        Ring::new(weights, min_size, self.maximum_ring_size, hasher)
    }

    /// Returns the minimum number of ring points for servers whose weights sum to `total_weight`.
    pub(crate) fn size(&self, total_weight: f64) -> u32 {
        let points = self
            .points_per_weight
            .map(|points| (f64::from(points) * total_weight) as u32);
        points.unwrap_or(self.minimum_ring_size)
    }
}
