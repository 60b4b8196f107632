//! Samples the capacity of the priority levels in use.

use crate::config::Slowdown;
use crate::metrics::run_result::SeriesBin;
use crate::params::{GroupParams, RunParams};
use crate::server::ServerSnapshot;
use crate::util::time::seconds;

/// What the capacity depends on, apart from a server's [`ServerSnapshot`].
#[derive(Clone, Copy, Debug)]
pub(crate) struct ServerUse {
    /// The number of attempts that the server has received, modulo 2^32.
    pub(crate) arrivals: u32,
    /// The `slow` fault that affects the server, if any.
    pub(crate) slowdown: Option<Slowdown>,
}

/// Tracks which priority levels are in use. A level is in use while it or a later level gets attempts.
#[derive(Clone, Debug, Default)]
pub(super) struct CapacityRecorder {
    /// The attempts that each group had received at the last sample.
    arrivals: Vec<u64>,
    /// The highest value of `priority` that is in use. An interval without attempts does not change it.
    last_level: u32,
}

impl CapacityRecorder {
    /// Sets the slots and the capacity of `bin`. `servers` and `uses` are indexed by server ID.
    pub(super) fn sample(
        &mut self,
        params: &RunParams,
        servers: &[ServerSnapshot],
        uses: &[ServerUse],
        bin: &mut SeriesBin,
    ) {
        self.update_last_level(params, uses);

        let mut capacity_per_s = 0.0;
        for group in params
            .groups
            .iter()
            .filter(|group| group.priority <= self.last_level)
        {
            for id in group.indices().filter(|&id| servers[id].takes_requests()) {
                let slots = servers[id].capacity;
                bin.slots += u64::from(slots);
                capacity_per_s += estimate_per_s(group, slots, uses[id].slowdown);
            }
        }
        bin.capacity_millionths_per_s = (capacity_per_s * 1e6).round() as u64;
    }

    fn update_last_level(&mut self, params: &RunParams, uses: &[ServerUse]) {
        self.arrivals.resize(params.groups.len(), 0);

        let mut first_level = u32::MAX;
        let mut last_level = None;
        for (group, before) in params.groups.iter().zip(&mut self.arrivals) {
            let arrivals = group.indices().map(|id| u64::from(uses[id].arrivals)).sum();
            if arrivals != *before {
                last_level = last_level.max(Some(group.priority));
            }
            *before = arrivals;
            first_level = first_level.min(group.priority);
        }
        self.last_level = last_level.unwrap_or(self.last_level).max(first_level);
    }
}

/// Estimates the requests per second that a server of `group` can serve with `slots` workers.
fn estimate_per_s(group: &GroupParams, slots: u32, slowdown: Option<Slowdown>) -> f64 {
    let mut capacity = group.capacity;
    let per_worker = capacity.workers_per_s / f64::from(group.concurrency);
    capacity.workers_per_s = per_worker * f64::from(slots);

    let factor = match slowdown {
        None => 1.0,
        Some(Slowdown::Factor(factor)) => factor,
        Some(Slowdown::Fixed(service_ns)) => seconds(service_ns) * per_worker,
    };
    capacity.per_s() / factor
}
