//! The cache of a server in the reference engine: a list of keys, least recently used first.

use super::server::{Attempt, Server};
use crate::params::server_behavior::CacheParams;
use crate::util::rng::mix;
use crate::util::time::{Nanos, round_to_u64};

/// The contents of one cache.
#[derive(Default)]
pub(crate) struct Cache {
    /// Each key with the time at which it expires.
    entries: Vec<(u64, Nanos)>,
    /// Whether the entries from before the run are gone.
    was_emptied: bool,
}

impl Cache {
    /// Removes all keys.
    pub(crate) fn clear(&mut self) {
        self.entries.clear();
        self.was_emptied = true;
    }

    fn expiry_ns(&self, key: u64, at_ns: Nanos) -> Option<Nanos> {
        let entry = self.entries.iter().find(|entry| entry.0 == key);
        entry.map(|entry| entry.1).filter(|&ns| at_ns < ns)
    }

    fn put(&mut self, key: u64, expiry_ns: Nanos, size: u64) {
        self.entries.retain(|entry| entry.0 != key);
        self.entries.push((key, expiry_ns));
        if self.entries.len() as u64 > size {
            self.entries.remove(0);
        }
    }
}

impl<'a> Server<'a> {
    fn cache_params(&self) -> Option<&'a CacheParams> {
        self.group.behavior.as_ref()?.cache.as_ref()
    }

    /// Looks up the key of an attempt whose service starts. On a miss, returns the extra service
    /// time.
    pub(crate) fn look_up(&mut self, attempt: &Attempt, at_ns: Nanos) -> Option<Nanos> {
        let config = self.cache_params()?;
        let key = attempt.work.key();
        let seed = self.params.server_seed(self.id);
        if self.cache.expiry_ns(key, at_ns).is_none()
            && !self.cache.was_emptied
            && let Some(expiry_ns) = config
                .initial
                .and_then(|all| all.expiry_ns(key, seed, at_ns))
        {
            self.cache.put(key, expiry_ns, config.limits.size);
        }
        let is_hit = self.cache.expiry_ns(key, at_ns).is_some();
        if self.params.window().contains(&at_ns) {
            self.result.cache_requested += 1;
            self.result.cache_hits += u64::from(is_hit);
        }
        let penalty_ns = config.miss.sample_ns(mix(!attempt.work.to_bits()));
        (!is_hit).then(|| round_to_u64(penalty_ns).expect("penalties are short"))
    }

    /// Caches the key of an attempt that has succeeded.
    pub(crate) fn store(&mut self, attempt: &Attempt, at_ns: Nanos) {
        let Some(config) = self.cache_params() else {
            return;
        };
        let key = attempt.work.key();
        let ttl_ns = config.limits.ttl_ns;
        let renewed_ns = ttl_ns.map_or(Nanos::MAX, |ttl_ns| at_ns + ttl_ns);
        let expiry_ns = self.cache.expiry_ns(key, at_ns).unwrap_or(renewed_ns);
        self.cache.put(key, expiry_ns, config.limits.size);
    }
}
