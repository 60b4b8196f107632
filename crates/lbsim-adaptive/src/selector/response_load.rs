//! The loads that servers have reported in their responses to one balancer.
//!
//! All balancers receive a heartbeat, so it must expire before they herd on it. Only one balancer
//! receives a response, so that balancer can trust the response's load for much longer.

use super::ServerState;

/// The load in a response ages this many times as slowly as a report that all balancers receive.
/// Factors of 16 and 50 gave about the same latencies.
const SLOWER_AGING: u64 = 32;

/// A higher load counts as missing. It is probably an error, such as a counter that has wrapped around,
/// and it would keep requests away from the server for long. A server that really holds so many requests
/// gains nothing from its load being known.
pub(crate) const MAX_PLAUSIBLE_LOAD: u32 = 10_000;

/// The load that a server has reported in a response.
#[derive(Clone, Copy, Debug)]
pub struct ResponseLoad {
    /// When the balancer received the load.
    pub at_ns: u64,
    /// Number of requests of other balancers at the server, in service and queued.
    pub remote_load: u32,
}

impl ResponseLoad {
    /// Puts this load into the report of its server, unless the report counts as fresher.
    #[inline]
    pub(super) fn apply_to(self, state: &mut ServerState, now_ns: u64) {
        let at_ns = now_ns - now_ns.saturating_sub(self.at_ns) / SLOWER_AGING;
        let report = state.report.get_or_insert_default();
        if at_ns >= report.at_ns {
            report.at_ns = at_ns;
            report.remote_load = self.remote_load;
        }
    }
}

/// The load in the last response of each server. By default, it stores nothing and needs no memory.
#[derive(Debug, Default)]
pub(super) struct ResponseLoads(Option<Vec<Option<ResponseLoad>>>);

impl ResponseLoads {
    /// Creates a table that stores the loads of the server indices below `servers`.
    pub(super) fn enabled(servers: usize) -> Self {
        Self(Some(vec![None; servers]))
    }

    #[inline]
    pub(super) const fn is_enabled(&self) -> bool {
        self.0.is_some()
    }

    #[inline]
    pub(super) fn get(&self, server: u32) -> Option<ResponseLoad> {
        self.0.as_ref()?[server as usize]
    }

    #[inline]
    pub(super) fn set(&mut self, server: u32, load: Option<ResponseLoad>) {
        if let Some(loads) = &mut self.0 {
            loads[server as usize] = load;
        }
    }

    /// Forgets the load of a server, whose index may be new.
    pub(super) fn reset(&mut self, server: u32) {
        if let Some(loads) = &mut self.0 {
            loads.resize(loads.len().max(server as usize + 1), None);
            loads[server as usize] = None;
        }
    }
}
