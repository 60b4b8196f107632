//! The stochastic models of a run (arrivals, service times, network delays and request keys), the
//! models of caches and consistent hashing, and the raw result of a run.

pub mod arrivals;
pub mod distribution;
pub mod distribution_settings;
pub mod failure;
pub mod hashing;
pub mod key_parts;
pub mod key_popularity;
pub mod part_cache;
pub mod result;
pub mod session;
pub mod trace;
pub mod traffic_split;
