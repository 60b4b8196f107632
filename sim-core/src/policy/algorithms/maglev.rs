//! Consistent hashing with a Maglev lookup table ([`crate::policy::hashing::maglev`]).
//!
//! The hash of the request's key selects a table entry. If that server is not eligible, the hash is
//! hashed again.
//!
//! Cost: O(1).
//!
//! Source: Eisenbud et al., 2016.
//! `docs/reference/policies.md` lists the deviations from the source.

use crate::policy::common::fleet_table::FleetTable;
use crate::policy::common::hash_policy::{HashPolicy, HashPolicyConfig};
use crate::policy::hashing::Maglev;
use crate::policy::hashing::maglev::{is_prime, next_prime};
use crate::policy::prelude::*;
use crate::settings::checker::SERVER_COUNT_KEYS;

/// Envoy's limit on the table size.
const MAX_TABLE_SIZE: u32 = 5_000_011;

settings! {
    /// Settings of the `maglev` policy (Eisenbud et al., 2016).
    pub struct MaglevConfig {
        /// Number of entries in the lookup table. A larger table follows the weights more closely
        /// but uses more memory.
        "table_size" => table_size: u32 = 65_537, WithRangeText(
            "a prime number, the number of servers to 5000011",
            count(2..=MAX_TABLE_SIZE.into()).with_unit("places"),
        );
        /// The load bound and the capacity gate.
        .. keyed: HashPolicyConfig = HashPolicyConfig::default();
    }
}

impl Parameters for MaglevConfig {
    fn check(&self, checker: &mut Checker) {
        let size = self.table_size;
        let servers = checker.limits.max_servers;
        let prime = |min: u64| {
            let prime = next_prime(min.min(MAX_TABLE_SIZE.into()) as u32);
            prime
                .filter(|&prime| prime <= MAX_TABLE_SIZE)
                .unwrap_or(MAX_TABLE_SIZE)
        };
        let message = ErrorMessage::new("must be a prime number")
            .help(format!("write {}", prime(size.into())));
        checker.check(is_prime(size), "table_size", &[], message);
        let message = ErrorMessage::new(format!("is too small for {servers} servers"))
            .allowed(format!("a prime number, {servers} to {MAX_TABLE_SIZE}"))
            .help(format!("write {}", prime(servers.saturating_mul(100))));
        checker.check(
            u64::from(size) >= servers,
            "table_size",
            &SERVER_COUNT_KEYS,
            message,
        );
    }

    fn requirements(&self) -> Requirements {
        Requirements {
            keys: true,
            ..Requirements::default()
        }
    }

    fn build(&self, context: &PolicyContext, _: NodeId, _: &mut SimRng) -> PolicyState {
        boxed(HashPolicy::new(context, self.table(context), &self.keyed))
    }
}

impl MaglevConfig {
    /// Returns the lookup table of one load balancer.
    pub(crate) fn table(&self, context: &PolicyContext) -> FleetTable<Maglev> {
        let size = self.table_size;
        let hasher = context.hasher;
        FleetTable::new(context, move |weights| Maglev::new(weights, size, hasher))
    }
}
