//! A server's cache: the cost of misses, and updates when a request completes.

use super::{Context, EventServer, Job};
use crate::messages::load_signal::SignalKind;
use crate::util::rng::mix;
use crate::util::time::{Nanos, round_to_u64};

impl EventServer {
    /// Returns the extra service time for the part of a request's data that is not cached.
    pub(super) fn miss_penalty_ns(&mut self, cx: &Context<'_>, job: &Job) -> Nanos {
        let (Some(config), parts) = (cx.cache(), &cx.setup.parts) else {
            return 0;
        };
        let demand = job.dispatch.demand;
        let needed = parts.size(demand);
        let cached = self
            .cache
            .cached_prefix(&config.limits, parts, demand, cx.at_ns);
        if cx.setup.window().contains(&cx.at_ns) {
            self.result.cache_requested += needed;
            self.result.cache_hits += cached;
        }
        let missing_fraction = (needed - cached) as f64 / needed as f64;
        let penalty_ns = missing_fraction
            * config
                .miss
                .as_ref()
                .map_or(0.0, |miss| miss.sample_ns(mix(!demand)));
        round_to_u64(penalty_ns).unwrap_or(penalty_ns as Nanos)
    }

    /// Caches the data of a completed request, and tells the nodes if their policy tracks caches.
    pub(super) fn update_cache(&mut self, cx: &mut Context<'_>, job: &Job) {
        if let Some(config) = cx.cache() {
            self.cache.insert(
                &config.limits,
                &cx.setup.parts,
                job.dispatch.demand,
                cx.at_ns,
            );
            if self.batch.is_none() {
                self.broadcast_cache_event(cx, SignalKind::CacheInsert, job.dispatch.demand);
            }
        }
    }
}
