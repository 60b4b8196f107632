//! The *homes* of a key: the servers to which a hashing policy has sent it before the run. A warm cache holds only
//! the keys that are at home on its server, so a key that moves misses.
//!
//! A key has one home in each list of servers from which a load balancer selects, such as a subset or a zone.

use std::fmt;
use std::sync::Arc;

use super::{HashTable, Hasher};
use crate::policy::common::fleet_table::FleetTable;
use crate::policy::context::PolicyContext;
use crate::policy::proxies::modulo_hash::Positions;
use crate::policy::registry::{PolicyConfig, RehashConfig};
use crate::util::ids::ServerId;

/// The number of keys from which the mean number of homes is estimated.
const SAMPLED_KEYS: u64 = 64;

/// Returns the server of one list that gets a hash, if the policy would select any.
type Route = Arc<dyn Fn(u64) -> Option<ServerId> + Send + Sync>;

/// Finds the homes of keys.
#[derive(Clone)]
pub(crate) struct KeyHomes {
    hasher: Hasher,
    /// The route of each list.
    routes: Vec<Route>,
    /// For each server ID, the indices of the lists that contain it.
    lists_by_server: Vec<Vec<u32>>,
}

impl KeyHomes {
    /// Returns the homes under the policy of `context`, if load balancers select from `lists`. Returns `None` unless
    /// that is a built-in hashing policy.
    pub(crate) fn new(context: &PolicyContext, lists: &[Vec<ServerId>]) -> Option<Self> {
        let routes = match &context.policy {
            PolicyConfig::RingHash(config) if config.takes_nearest => {
                route_by_table(&config.nearest_table(context), lists)
            }
            PolicyConfig::RingHash(config) => route_by_table(&config.table(context), lists),
            PolicyConfig::Maglev(config) => route_by_table(&config.table(context), lists),
            PolicyConfig::Rehash(config) if config.is_consistent => {
                route_by_table(&RehashConfig::ring().table(context), lists)
            }
            PolicyConfig::Rehash(_) => {
                route_by_table(&RehashConfig::maglev(context.servers).table(context), lists)
            }
            PolicyConfig::ModuloHash(_) => route_by_modulo(&context.weights, lists),
            _ => return None,
        };

        let mut lists_by_server = vec![Vec::new(); context.servers as usize];
        for (index, list) in (0..).zip(lists) {
            for &server in list {
                lists_by_server[server].push(index);
            }
        }
        Some(Self {
            hasher: context.hasher,
            routes,
            lists_by_server,
        })
    }

    /// Returns whether `server` is a home of `key`.
    pub(crate) fn is_home(&self, server: ServerId, key: u64) -> bool {
        let hash = self.hasher.key(key);
        let mut lists = self.lists_by_server[server].iter();
        lists.any(|&list| self.routes[list as usize](hash) == Some(server))
    }

    /// Estimates among how many servers the keys are divided. That is the number of servers in use, divided by the
    /// mean number of homes of a key.
    pub(crate) fn estimate_shards(&self) -> f64 {
        let mut home_count = 0;
        for key in 0..SAMPLED_KEYS {
            let hash = self.hasher.key(key);
            let mut homes: Vec<_> = self.routes.iter().filter_map(|route| route(hash)).collect();
            homes.sort_unstable();
            homes.dedup();
            home_count += homes.len();
        }

        let used = self.lists_by_server.iter().filter(|it| !it.is_empty());
        used.count() as f64 * SAMPLED_KEYS as f64 / home_count.max(1) as f64
    }
}

impl fmt::Debug for KeyHomes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the homes of keys in {} lists", self.routes.len())
    }
}

/// Returns the route of each of `lists` under a policy that takes the first usable server of `table`.
fn route_by_table<T>(table: &FleetTable<T>, lists: &[Vec<ServerId>]) -> Vec<Route>
where
    T: HashTable + Send + Sync + 'static,
{
    let mut routes = Vec::<Route>::new();
    for list in lists {
        let table = table.share();
        let mut members = list.clone();
        members.sort_unstable();
        routes.push(Arc::new(move |hash| {
            let mut sequence = table.sequence(hash);
            sequence.find(|server| members.binary_search(server).is_ok())
        }));
    }
    routes
}

/// Returns the route of each of `lists` under `modulo_hash`.
fn route_by_modulo(weights: &[f64], lists: &[Vec<ServerId>]) -> Vec<Route> {
    let mut routes = Vec::<Route>::new();
    for list in lists {
        let mut positions = Positions::default();
        positions.assign(list.iter().copied(), weights);
        routes.push(Arc::new(move |hash| positions.find(hash)));
    }
    routes
}
