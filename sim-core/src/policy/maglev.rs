//! Maglev: consistent hashing by a table that all servers fill in turns ([`crate::model::hashing::maglev`]). O(1).
//!
//! Source: Eisenbud and others, "Maglev: a fast and reliable software network load balancer", 2016; weights as in
//! Envoy's `maglev`. The server at the position that the hash of the request's key gives; if it is not eligible, the
//! hash is hashed again. Different from Envoy, which rebuilds its table without an unhealthy server: that also moves a
//! few other keys.

use super::keyed::{Keyed, KeyedConfig};
use super::prelude::*;
use crate::model::hashing::Maglev;
use crate::model::hashing::maglev::{is_prime, next_prime};

/// Envoy's limit.
const TABLE_MAX: u32 = 5_000_011;

settings! {
    pub struct MaglevConfig {
        /// Places in the table. More: shares follow weights more closely, and more memory.
        "table_size" => table_size: u32 = 65_537, Within(
            "a prime number, the number of servers to 5000011",
            count(2..=TABLE_MAX.into()).of("places"),
        );
        .. keyed: KeyedConfig = KeyedConfig::default();
    }
}

impl Parameters for MaglevConfig {
    fn check(&self, checker: &mut Checker) {
        let (size, servers) = (self.table_size, checker.limits.servers_ever);
        let prime = |least: u64| {
            let prime = next_prime(least.min(TABLE_MAX.into()) as u32);
            prime
                .filter(|&prime| prime <= TABLE_MAX)
                .unwrap_or(TABLE_MAX)
        };
        let message = ErrorMessage::new("is not a prime number: some servers would get no keys")
            .help(format!("write {}", prime(size.into())));
        checker.check(is_prime(size), "table_size", &[], message);
        let message = ErrorMessage::new(format!("is too small for {servers} servers"))
            .allowed(format!("a prime number, {servers} to {TABLE_MAX}"))
            .help(format!("write {}", prime(servers.saturating_mul(100))));
        checker.check(
            u64::from(size) >= servers,
            "table_size",
            &SERVER_COUNTS,
            message,
        );
    }

    fn needs(&self) -> Needs {
        Needs {
            keys: true,
            ..Needs::default()
        }
    }

    fn build(&self, fleet: &Fleet, _: NodeId, _: &mut Stream) -> SelectionIndex {
        let build = || Maglev::new(&fleet.weights, self.table_size, &fleet.hasher);
        boxed(Keyed::new(fleet, fleet.table.get(build), &self.keyed))
    }
}
