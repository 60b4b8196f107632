//! The *fleet* of a view: the servers that have been added and not removed, as far as the load balancer
//! knows. A policy's tables and counts cover only these.
//!
//! A crash, a drain or a restart does not change the fleet. Every available server is in it. The engine's
//! arrays are larger: they have a row for every server ID that the run can use.

use std::sync::Arc;

use super::View;
use super::blocklist::BlockReasons;
use super::subset::ServerSubset;
use crate::util::ids::ServerId;

impl View {
    /// Returns the fleet in ID order. `None` stands for all servers of the run: the fleet never
    /// changes, or it is empty, so that no server is available anyway.
    #[inline]
    pub(super) fn fleet(&self) -> Option<&Arc<ServerSubset>> {
        let fleet = self.fleet.as_ref();
        fleet.filter(|fleet| !fleet.members.is_empty())
    }

    /// Decides again whether each of `servers` is in the fleet. `is_listed` says whether service
    /// discovery lists a server. It is asked only about unknown servers, which get no requests.
    pub(super) fn update_fleet(
        &mut self,
        servers: impl Iterator<Item = ServerId>,
        is_listed: impl Fn(ServerId) -> bool,
    ) {
        let Some(fleet) = &self.fleet else { return };

        let mut joined = Vec::new();
        let mut left = Vec::new();
        for server in servers {
            let was_in = fleet.members.binary_search(&server).is_ok();
            let reasons = self.reasons(server);
            // A load balancer with a subset never hears of the other servers.
            let is_in = if reasons.has(BlockReasons::UNKNOWN) {
                is_listed(server) && (was_in || self.subset.is_some())
            } else {
                !reasons.has(BlockReasons::GONE)
            };
            match (was_in, is_in) {
                (false, true) => joined.push(server),
                (true, false) => left.push(server),
                _ => {}
            }
        }
        if joined.is_empty() && left.is_empty() {
            return;
        }

        left.sort_unstable();
        let mut members = [&fleet.members[..], &joined].concat();
        members.retain(|server| left.binary_search(server).is_err());
        members.sort_unstable();
        members.dedup();

        self.fleet = Some(Arc::new(ServerSubset { members }));
        self.server_list_changes += 1;
    }
}
