//! Consistent hashing with a Maglev lookup table ([`crate::model::hashing::maglev`]).
//!
//! The hash of the request's key selects a table entry. If that server is not eligible, the hash is
//! hashed again. Envoy instead rebuilds its table without the unhealthy server, which also moves a
//! few other keys.
//!
//! Cost: O(1). Source: Eisenbud et al., "Maglev: a fast and reliable software network load
//! balancer", 2016. Weights follow Envoy's `maglev`.

use super::keyed::{Keyed, KeyedConfig};
use super::prelude::*;
use crate::model::hashing::Maglev;
use crate::model::hashing::maglev::{is_prime, next_prime};

/// Envoy's limit on the table size.
const MAX_TABLE_SIZE: u32 = 5_000_011;

settings! {
    /// Settings of the `maglev` policy.
    pub struct MaglevConfig {
        /// Number of entries in the lookup table. A larger table follows the weights more closely
        /// but uses more memory.
        "table_size" => table_size: u32 = 65_537, Within(
            "a prime number, the number of servers to 5000011",
            count(2..=MAX_TABLE_SIZE.into()).of("places"),
        );
        /// The load bound and the capacity gate.
        .. keyed: KeyedConfig = KeyedConfig::default();
    }
}

impl Parameters for MaglevConfig {
    fn check(&self, checker: &mut Checker) {
        let (size, servers) = (self.table_size, checker.limits.servers_ever);
        let prime = |min: u64| {
            let prime = next_prime(min.min(MAX_TABLE_SIZE.into()) as u32);
            prime
                .filter(|&prime| prime <= MAX_TABLE_SIZE)
                .unwrap_or(MAX_TABLE_SIZE)
        };
        let message = ErrorMessage::new("is not a prime number: some servers would get no keys")
            .help(format!("write {}", prime(size.into())));
        checker.check(is_prime(size), "table_size", &[], message);
        let message = ErrorMessage::new(format!("is too small for {servers} servers"))
            .allowed(format!("a prime number, {servers} to {MAX_TABLE_SIZE}"))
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

    fn build(&self, context: &Fleet, _: NodeId, _: &mut Stream) -> SelectionIndex {
        let build = || Maglev::new(&context.weights, self.table_size, &context.hasher);
        boxed(Keyed::new(context, context.table.get(build), &self.keyed))
    }
}
