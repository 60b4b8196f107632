//! Ring hash: consistent hashing on a ring ([`crate::model::hashing::ring`]).
//!
//! Source: Karger and others 1997; ring sizes and weights as in Envoy's `ring_hash` and gRPC (A42; its maximum is 4096).
//! The first eligible server at or after the hash of the request's key.

use super::keyed::{Keyed, KeyedConfig};
use super::prelude::*;
use crate::model::hashing::Ring;

/// Envoy's limit.
const RING_MAX: u64 = 8_388_608;

settings! {
    pub struct RingHashConfig {
        /// Points on the ring, at least. More: shares follow weights more closely, and more memory.
        "minimum_ring_size" => minimum_ring_size: u32 = 1_024, count(1..=RING_MAX).of("points");
        /// Points on the ring, at most. Fewer: less memory; servers may be left without points.
        "maximum_ring_size" => maximum_ring_size: u32 = 8_388_608,
            Within("minimum_ring_size to 8388608", count(1..=RING_MAX).of("points"));
        /// Points of a server for each 1 of its weight (HAProxy, NGINX); off: the size of the ring decides.
        "points_per_weight" => points_per_weight: Option<u32> = None,
            Or("off", count(1..=10_000).of("points"));
        .. keyed: KeyedConfig = KeyedConfig::default();
    }
}

impl Parameters for RingHashConfig {
    fn check(&self, checker: &mut Checker) {
        let (least, most) = (self.minimum_ring_size, self.maximum_ring_size);
        let message = ErrorMessage::new("is out of range")
            .allowed(format!("minimum_ring_size ({least}) to {RING_MAX}"));
        checker.check(
            least <= most,
            "maximum_ring_size",
            &["minimum_ring_size"],
            message,
        );
    }

    fn needs(&self) -> Needs {
        Needs {
            keys: true,
            ..Needs::default()
        }
    }

    fn build(&self, fleet: &Fleet, _: NodeId, _: &mut Stream) -> SelectionIndex {
        let least = self.size(fleet.weights.iter().sum());
        let make = || Ring::new(&fleet.weights, least, self.maximum_ring_size, &fleet.hasher);
        boxed(Keyed::new(fleet, fleet.table.get(make), &self.keyed))
    }
}

impl RingHashConfig {
    /// Points on the ring of servers with this sum of weights, at least.
    pub fn size(&self, weights: f64) -> u32 {
        let points = self
            .points_per_weight
            .map(|points| (f64::from(points) * weights) as u32);
        points.unwrap_or(self.minimum_ring_size)
    }
}
