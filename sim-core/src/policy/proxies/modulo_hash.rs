//! HAProxy's `hash-type map-based`: the hash of the request's key, modulo the total weight of the
//! eligible servers, selects one of them.
//!
//! Keys spread evenly, but most of them move when any server fails or returns. The policy ignores
//! load, so it has no capacity gate.
//!
//! Cost: O(log servers), or O(servers) after a change of the eligible servers.
//!
//! Source: `map_get_server_hash` in HAProxy's `src/lb_map.c`.

use std::sync::Arc;

use crate::policy::common::ranking::ChangeTracker;
use crate::policy::hashing::Hasher;
use crate::policy::prelude::*;
use crate::policy::registry::PolicyConfig;

/// The number of positions per unit of weight. It lets fractional weights get their exact share.
pub(crate) const POSITIONS_PER_WEIGHT: f64 = 1024.0;

settings! {
    /// The `modulo_hash` policy, which comes from HAProxy, has no settings.
    pub struct ModuloHashConfig {}
}

impl Parameters for ModuloHashConfig {
    fn requirements(&self) -> Requirements {
        Requirements {
            keys: true,
            ..Requirements::default()
        }
    }

    /// Any change of a server's share would move most keys. HAProxy ignores `slowstart` here too.
    fn slow_start(&self) -> SlowStartRule {
        SlowStartRule::Ignored
    }

    fn build(&self, context: &PolicyContext, _: NodeId, _: &mut SimRng) -> PolicyState {
        boxed(ModuloHash {
            weights: Arc::clone(&context.weights),
            hasher: context.hasher,
            tracker: ChangeTracker::default(),
            was_eligible: vec![false; context.servers as usize],
            server_list_changes: 0,
            positions: Positions::default(),
        })
    }
}

impl PolicyConfig {
    /// Returns whether the policy is HAProxy's map-based hash, with which even `option redispatch`
    /// selects the same server again until that server is marked as down.
    pub fn is_map_based_hash(&self) -> bool {
        matches!(self.underlying(), Self::ModuloHash(_))
    }
}

#[derive(Debug)]
struct ModuloHash {
    weights: Arc<[f64]>,
    hasher: Hasher,
    /// Requests are no changes here, because a scenario cannot make this policy skip a server at its `limit`.
    tracker: ChangeTracker,
    /// Whether each server is in `positions`.
    was_eligible: Vec<bool>,
    /// [`Candidates::server_list_changes`] at the last selection.
    server_list_changes: u32,
    /// The positions of the eligible servers.
    positions: Positions,
}

/// Servers in the order of their positions, each with the end of its positions.
#[derive(Debug, Default)]
pub(crate) struct Positions(Vec<(u64, ServerId)>);

impl Positions {
    /// Divides the positions anew among `servers`. `weights` is indexed by server ID.
    pub(crate) fn assign(&mut self, servers: impl Iterator<Item = ServerId>, weights: &[f64]) {
        let mut end = 0;
        self.0.clear();
        for server in servers {
            end += ((weights[server] * POSITIONS_PER_WEIGHT) as u64).max(1);
            self.0.push((end, server));
        }
    }

    /// Returns the server that gets `hash`, or `None` if there are no servers.
    pub(crate) fn find(&self, hash: u64) -> Option<ServerId> {
        let &(total, _) = self.0.last()?;
        let position = hash % total;
        Some(self.0[self.0.partition_point(|&(end, _)| end <= position)].1)
    }
}

impl Policy for ModuloHash {
    fn choose(&mut self, candidates: &Candidates<'_>, _: &mut SimRng) -> Option<ServerId> {
        // A new subset can have the same servers in another order.
        let mut has_changed = self.server_list_changes != candidates.server_list_changes();
        self.server_list_changes = candidates.server_list_changes();
        self.tracker.update(candidates, |server| {
            let is_eligible = candidates.is_eligible(server, Gate::Off);
            let was_eligible = std::mem::replace(&mut self.was_eligible[server], is_eligible);
            has_changed |= is_eligible != was_eligible;
            is_eligible != was_eligible
        });
        if has_changed {
            self.positions
                .assign(candidates.eligible(Gate::Off), &self.weights);
        }
        self.positions.find(self.hasher.key(candidates.key()))
    }

    fn on_state_change(&mut self, server: ServerId, state: &ServerState) {
        self.tracker.mark_view_change(server, state);
    }

    fn tracks_reports(&self) -> bool {
        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::policy::tests::{candidates, policy_context, view};
    use crate::policy::view::subset::ServerSubset;
    use crate::util::rng::{Purpose, stream};

    #[test]
    fn the_positions_follow_the_order_of_the_subset() {
        let mut draws = stream(1, 0, Purpose::Policy, 0);
        let mut policy = ModuloHashConfig {}.build(&policy_context(2, 1), NodeId(0), &mut draws);
        let mut view = view(2, 1);

        let selected = [[0, 1], [1, 0]].map(|ids| {
            let members = ids.map(ServerId).to_vec();
            view.edit(&mut *policy).set_subset(ServerSubset { members });
            policy.choose(&candidates(&view, 0, None).within_subset(), &mut draws)
        });
        assert!(selected[0].is_some() && selected[0] != selected[1]);
    }
}
