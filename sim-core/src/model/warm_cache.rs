//! The contents of a cache that has been in use for a long time before the run starts.
//!
//! Nothing is stored. Whether a key is still cached from before the run is a hash of the key, with
//! the probability that follows from [`Popularity::lru_residence`]. A large cache therefore costs no
//! time to fill, and the load balancers can route keys to any server.

use super::key_popularity::Popularity;
use crate::util::rng::mix;
use crate::util::time::{Nanos, seconds};
use crate::util::ziggurat::unit_interval;

/// The steady state of an LRU cache.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SteadyCache {
    /// The distribution of the keys.
    pub(crate) popularity: Popularity,
    /// Number of keys that fit into the cache.
    pub(crate) size_keys: f64,
    /// Requests per second for all keys together.
    pub(crate) per_s: f64,
    /// Time after which an entry expires.
    pub(crate) ttl_ns: Option<Nanos>,
}

impl SteadyCache {
    /// Returns the time to live as a number of requests, if there is one and the rate is known.
    fn ttl_requests(&self) -> Option<f64> {
        let ttl_ns = self.ttl_ns.filter(|_| self.per_s > 0.0)?;
        Some(seconds(ttl_ns) * self.per_s)
    }
}

/// The entries that a cache has at time 0.
#[derive(Clone, Copy, Debug)]
pub(crate) struct InitialEntries {
    cache: SteadyCache,
    /// See [`Popularity::lru_residence`].
    residence: Option<f64>,
}

impl InitialEntries {
    /// Describes a cache that starts in its steady state.
    pub(crate) fn new(cache: SteadyCache) -> Self {
        let residence = cache.popularity.lru_residence(cache.size_keys);
        Self { cache, residence }
    }

    /// Describes the same cache if the keys are divided among this many servers, whose caches then act as one.
    pub(crate) fn with_shards(self, shards: f64) -> Self {
        Self::new(SteadyCache {
            size_keys: self.cache.size_keys * shards,
            per_s: self.cache.per_s * shards,
            ..self.cache
        })
    }

    /// Returns the hit ratio of the cache in its steady state.
    pub(crate) fn hit_ratio(&self) -> f64 {
        let mut hit_ratio = 0.0;
        for (keys, share) in self.cache.popularity.classes() {
            hit_ratio += keys * share * self.cached_probability(share, 0);
        }
        hit_ratio.min(1.0)
    }

    /// Returns the probability that a key with this `share` of the requests has an entry at time 0
    /// that is not evicted by `at_ns`. If both the size and the time to live matter, it is somewhat
    /// too high, because only the stricter limit counts.
    fn cached_probability(&self, share: f64, at_ns: Nanos) -> f64 {
        let mut probability = 1.0;

        // The key survives if its last request before time 0 is still within the residence time.
        if let Some(residence) = self.residence {
            let elapsed_requests = seconds(at_ns) * self.cache.per_s.max(0.0);
            // The probability of at least one Poisson arrival is `1 - exp(-expected)`.
            probability = -libm::expm1(-share * (residence - elapsed_requests));
        }

        // After each expiry, the key is absent until its next request.
        if let Some(ttl_requests) = self.cache.ttl_requests() {
            let hits_per_miss = share * ttl_requests;
            probability = f64::min(probability, hits_per_miss / (1.0 + hits_per_miss));
        }

        probability.max(0.0)
    }

    /// Returns when the initial entry for `key` expires, which is `Nanos::MAX` without a time to
    /// live. Returns `None` if there is no such entry at `at_ns`.
    ///
    /// It assumes that the key has not been requested since time 0. `seed` identifies the run and
    /// the server.
    pub(crate) fn expiry_ns(&self, key: u64, seed: u64, at_ns: Nanos) -> Option<Nanos> {
        let cache = &self.cache;
        let share = cache.popularity.share_of_key(key);
        // A hash replaces a random draw, so that every lookup of the key sees the same entry.
        let bits = mix(seed ^ mix(key));
        if unit_interval(bits) >= self.cached_probability(share, at_ns) {
            return None;
        }

        // In the steady state, the remaining time to live is uniformly distributed.
        let expiry_ns = match cache.ttl_ns {
            Some(ttl_ns) => (unit_interval(mix(bits)) * ttl_ns as f64) as Nanos,
            None => Nanos::MAX,
        };
        (at_ns < expiry_ns).then_some(expiry_ns)
    }
}
