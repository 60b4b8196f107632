//! A server's cache: the cost of misses, and updates when a request completes.

use super::{Context, EventServer, Job};
use crate::messages::work::Work;
use crate::model::key_cache::CacheLimits;
use crate::params::server_behavior::CacheParams;
use crate::util::rng::mix;
use crate::util::time::{Nanos, round_to_u64};

impl EventServer {
    /// Looks up a request's key, and returns the extra service time if it is not cached.
    pub(super) fn look_up_cache(&mut self, cx: &Context<'_>, job: &Job) -> Nanos {
        let Some(config) = cx.cache() else {
            return 0;
        };
        let work = job.dispatch.work();
        let is_hit = self.process.cache.contains(work.key(), cx.at_ns)
            || self.restore_initial_entry(cx, config, work);
        if cx.params.window().contains(&cx.at_ns) {
            self.result.cache_requested += 1;
            self.result.cache_hits += u64::from(is_hit);
        }
        if is_hit {
            return 0;
        }
        let penalty_ns = config.miss.sample_ns(mix(!work.to_bits()));
        round_to_u64(penalty_ns).unwrap_or(penalty_ns as Nanos)
    }

    /// Inserts a request's key if a warm cache has had it since before the run. Returns whether it
    /// has.
    fn restore_initial_entry(
        &mut self,
        cx: &Context<'_>,
        config: &CacheParams,
        work: Work,
    ) -> bool {
        let Some(initial) = config
            .initial
            .as_ref()
            .filter(|_| !self.process.was_cache_emptied)
        else {
            return false;
        };
        let seed = cx.params.server_seed(self.id);
        let Some(expiry_ns) = initial.expiry_ns(work.key(), seed, cx.at_ns) else {
            return false;
        };
        let homes = cx.params.key_homes.as_ref();
        if homes.is_some_and(|homes| !homes.is_home(self.id, work.key())) {
            return false;
        }

        let limits = CacheLimits {
            ttl_ns: Some(expiry_ns - cx.at_ns),
            ..config.limits
        };
        self.process.cache.insert(&limits, work.key(), cx.at_ns);
        true
    }

    /// Caches the key of a completed request.
    pub(super) fn update_cache(&mut self, cx: &Context<'_>, job: &Job) {
        if let Some(config) = cx.cache() {
            self.process
                .cache
                .insert(&config.limits, job.dispatch.work().key(), cx.at_ns);
        }
    }
}
