//! The stochastic models of a run (arrivals, service times, network delays and request keys), the
//! models of caches and consistent hashing, and the raw result of a run.

pub mod arrivals;
pub mod control_traffic;
pub mod cpu;
pub mod distribution;
pub(crate) mod distribution_settings;
pub mod events;
pub mod failure;
pub(crate) mod hashing;
pub mod incident;
pub(crate) mod key_cache;
pub mod key_popularity;
pub mod node_frame;
pub(crate) mod origin;
pub mod result;
pub mod trace;
pub(crate) mod traffic_split;
pub(crate) mod warm_cache;
