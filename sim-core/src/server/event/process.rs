//! The state that lasts only as long as one process of a server. Whatever a process learns, such as its
//! latency and its cache, belongs here, because each start replaces it.

use super::Job;
use super::codel::CoDelState;
use crate::model::key_cache::KeyCache;
use crate::server::LatencyEwma;
use crate::server::latency_samples::LatencySamples;
use crate::util::time::Nanos;

/// What a server's process has learned. Each start replaces all of it, however the previous process
/// has ended. The default is a process that started before the run.
#[derive(Clone, Debug, Default)]
pub(super) struct Process {
    /// When the process started, if that was during the run.
    pub(super) started_ns: Option<Nanos>,
    /// The mean latency for load reports.
    pub(super) latency: LatencyEwma,
    /// The recent latencies for the probes of a policy.
    pub(super) samples: LatencySamples,
    pub(super) codel: CoDelState,
    pub(super) cache: KeyCache,
    /// Whether the entries of a cache that starts warm are gone.
    pub(super) was_cache_emptied: bool,
    /// Number of consecutive failed liveness probes.
    pub(super) failed_liveness_probes: u32,
}

impl Process {
    /// Creates a process that starts at `at_ns`, and has learned nothing.
    pub(super) fn new(at_ns: Nanos) -> Self {
        Self {
            started_ns: Some(at_ns),
            was_cache_emptied: true,
            ..Self::default()
        }
    }

    /// Returns whether this process has admitted `job`. After a graceful restart, the previous process
    /// may still finish its own attempts.
    #[inline]
    pub(super) fn has_admitted(&self, job: &Job) -> bool {
        job.arrived_ns >= self.started_ns.unwrap_or(0)
    }

    /// Empties the cache.
    pub(super) fn flush_cache(&mut self) {
        self.was_cache_emptied = true;
        self.cache.clear();
    }
}
