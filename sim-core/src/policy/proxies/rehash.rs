//! NGINX's `hash` and `ip_hash`: selects the first usable server in an order that depends on the
//! request's key.
//!
//! Failures count as with every other NGINX method ([`super::nginx`]). Only the keys of an unusable
//! server move. After more than 20 unusable servers, the policy falls back to smooth weighted round
//! robin.
//!
//! With `consistent`, the order is that of a ring. Otherwise NGINX hashes again until it finds a
//! usable server, as the lookup in a Maglev table does. Unlike in NGINX, nearly all other keys
//! also stay where they are when a server is added.
//!
//! Cost: one table lookup while most servers are usable. Source: `ngx_http_upstream_hash_module.c`
//! and `ngx_http_upstream_ip_hash_module.c`.

use std::fmt::Debug;

use super::nginx::{MAX_TRIES, NginxConfig, Peers};
use crate::policy::common::fleet_table::FleetTable;
use crate::policy::hashing::maglev::next_prime;
use crate::policy::hashing::{HashTable, Hasher};
use crate::policy::prelude::*;
use crate::policy::registry::{MaglevConfig, RingHashConfig};

/// NGINX's number of ring points per unit of weight.
const POINTS_PER_WEIGHT: u32 = 160;

settings! {
    /// Settings of the `rehash` policy, which comes from NGINX.
    pub struct RehashConfig {
        /// Place the servers on a ring, as `hash ... consistent` does. Their shares of the keys then
        /// differ from their weights by about 8%.
        "consistent" => is_consistent: bool = false, Flag;
        /// The settings that all NGINX policies share.
        .. nginx: NginxConfig = NginxConfig::default();
    }
}

impl RehashConfig {
    /// Returns the settings of the ring that `consistent` uses.
    pub(crate) fn ring() -> RingHashConfig {
        RingHashConfig {
            points_per_weight: Some(POINTS_PER_WEIGHT),
            ..RingHashConfig::default()
        }
    }

    /// Returns the settings of the table that is used without `consistent`.
    pub(crate) fn maglev(servers: u32) -> MaglevConfig {
        let default = MaglevConfig::default();
        let min_size = default.table_size.max(servers);
        MaglevConfig {
            table_size: next_prime(min_size).expect("a larger prime fits in 32 bits"),
            ..default
        }
    }

    fn with_table<T>(&self, context: &PolicyContext, table: FleetTable<T>) -> PolicyState
    where
        T: HashTable + Debug + Send + Sync + 'static,
    {
        boxed(Rehash {
            table,
            hasher: context.hasher,
            peers: Peers::new(context, self.nginx),
        })
    }
}

impl Parameters for RehashConfig {
    fn requirements(&self) -> Requirements {
        Requirements {
            keys: true,
            ..Requirements::default()
        }
    }

    fn detects_failures(&self) -> bool {
        true
    }

    fn build(&self, context: &PolicyContext, _: NodeId, _: &mut SimRng) -> PolicyState {
        if self.is_consistent {
            self.with_table(context, Self::ring().table(context))
        } else {
            self.with_table(context, Self::maglev(context.servers).table(context))
        }
    }
}

#[derive(Debug)]
struct Rehash<T> {
    table: FleetTable<T>,
    hasher: Hasher,
    peers: Peers,
}

impl<T: HashTable + Debug + Send + Sync + 'static> Policy for Rehash<T> {
    fn choose(&mut self, candidates: &Candidates<'_>, stream: &mut SimRng) -> Option<ServerId> {
        let table = self.table.get(candidates);
        let sequence = table.sequence(self.hasher.key(candidates.key()));
        // The table also has the servers of other zones, which NGINX would not count as tries.
        let tries = (MAX_TRIES as usize + 1) * candidates.fleet_size() as usize
            / candidates.server_count() as usize;
        let usable = sequence
            .take(tries)
            .find(|&server| self.peers.is_usable(candidates, server));
        match usable {
            Some(server) => {
                self.peers.record_selection(server, candidates.at_ns());
                Some(server)
            }
            None => self.peers.choose(candidates, stream),
        }
    }

    fn accept_sticky(&mut self, candidates: &Candidates<'_>, server: ServerId) -> bool {
        self.peers.accept_sticky(candidates, server)
    }

    fn marked_down_until_ns(&self, server: ServerId) -> Option<Nanos> {
        self.peers.marked_down_until_ns(server)
    }

    fn on_state_change(&mut self, server: ServerId, state: &ServerState) {
        self.peers.on_state_change(server, state);
    }

    fn tracks_reports(&self) -> bool {
        self.peers.tracks_reports()
    }

    fn on_send(&mut self, server: ServerId, _: &ServerState, _: Nanos) {
        self.peers.tracker.mark(server);
    }

    fn on_response(&mut self, server: ServerId, state: &ServerState, response: &AttemptResult) {
        self.peers.on_response(server, state, response);
    }
}
