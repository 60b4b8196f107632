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

    /// Returns when the initial entry for `key` expires, which is `Nanos::MAX` without a time to
    /// live. Returns `None` if there is no such entry at `at_ns`.
    ///
    /// It assumes that the key has not been requested since time 0. `seed` identifies the run and
    /// the server.
    pub(crate) fn expiry_ns(&self, key: u64, seed: u64, at_ns: Nanos) -> Option<Nanos> {
        let (cache, bits) = (&self.cache, mix(seed ^ mix(key)));
        let (share, draw) = (cache.popularity.share_of_key(key), unit_interval(bits));
        // The key survives if its last request before time 0 is still within the residence time.
        let elapsed = seconds(at_ns) * cache.per_s.max(0.0);
        let survives = |residence: f64| draw < -libm::expm1(-share * (residence - elapsed));
        // After each expiry, the key is absent until its next request.
        let was_fresh = |ttl: f64| draw < share * ttl / (1.0 + share * ttl);
        let remaining_ns = |ttl_ns: Nanos| (unit_interval(mix(bits)) * ttl_ns as f64) as Nanos;
        let expiry_ns = cache.ttl_ns.map_or(Nanos::MAX, remaining_ns);
        let is_cached = self.residence.is_none_or(survives)
            && cache.ttl_requests().is_none_or(was_fresh)
            && at_ns < expiry_ns;
        is_cached.then_some(expiry_ns)
    }
}
