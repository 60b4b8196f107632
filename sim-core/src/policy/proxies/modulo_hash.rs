//! HAProxy's `hash-type map-based`: the hash of the request's key, modulo the total weight of the
//! eligible servers, selects one of them.
//!
//! Keys spread evenly, but most of them move when any server fails or returns. The policy ignores
//! load, so it has no capacity gate.
//!
//! Cost: O(servers). Source: `map_get_server_hash` in HAProxy's `src/lb_map.c`.

use std::sync::Arc;

use crate::policy::hashing::Hasher;
use crate::policy::prelude::*;
use crate::policy::registry::PolicyConfig;

/// The number of positions per unit of weight. It lets fractional weights get their exact share.
const POSITIONS_PER_WEIGHT: f64 = 1024.0;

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

    fn selection_cost(&self) -> SelectionCost {
        SelectionCost::Linear
    }

    /// Any change of a server's share would move most keys. HAProxy ignores `slowstart` here too.
    fn slow_start(&self) -> SlowStartRule {
        SlowStartRule::Ignored
    }

    fn build(&self, context: &PolicyContext, _: NodeId, _: &mut SimRng) -> PolicyState {
        boxed(ModuloHash {
            weights: Arc::clone(&context.weights),
            hasher: context.hasher,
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
}

impl Policy for ModuloHash {
    fn choose(&mut self, candidates: &Candidates<'_>, _: &mut SimRng) -> Option<ServerId> {
        let positions =
            |server: ServerId| ((self.weights[server] * POSITIONS_PER_WEIGHT) as u64).max(1);
        let total = candidates.eligible(Gate::Off).map(positions).sum();
        let position = self.hasher.key(candidates.key()).checked_rem(total)?;
        let mut end = 0;
        candidates.eligible(Gate::Off).find(|&server| {
            end += positions(server);
            position < end
        })
    }
}
