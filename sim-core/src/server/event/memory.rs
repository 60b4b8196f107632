//! A server's cache: the cost of misses, and updates when a request completes.

use super::{Context, Job, Server};
use crate::base::rng::mix;
use crate::base::time::{Nanos, rounded};
use crate::messages::load_signal::NoteKind;

impl Server {
    /// Returns the extra service time for the part of a request's data that is not cached.
    pub(super) fn fetch_ns(&mut self, cx: &Context<'_>, job: &Job) -> Nanos {
        let (Some(memory), parts) = (cx.memory(), &cx.setup.parts) else {
            return 0;
        };
        let demand = job.dispatch.demand;
        let needed = parts.size(demand);
        let cached = self.memory.found(&memory.limits, parts, demand, cx.at_ns);
        if cx.setup.window().contains(&cx.at_ns) {
            self.result.needed += needed;
            self.result.found += cached;
        }
        let missing = (needed - cached) as f64 / needed as f64;
        let fetched = missing
            * memory
                .miss
                .as_ref()
                .map_or(0.0, |miss| miss.sample_ns(mix(!demand)));
        rounded(fetched).unwrap_or(fetched as Nanos)
    }

    /// Caches the data of a completed request, and tells the nodes if their policy tracks caches.
    pub(super) fn remember(&mut self, cx: &mut Context<'_>, job: &Job) {
        if let Some(memory) = cx.memory() {
            self.memory.keep(
                &memory.limits,
                &cx.setup.parts,
                job.dispatch.demand,
                cx.at_ns,
            );
            if self.writing.is_none() {
                self.tell_all(cx, NoteKind::Remembers, job.dispatch.demand);
            }
        }
    }
}
