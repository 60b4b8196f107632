//! The stochastic models of a run (arrivals, service times, network delays and request keys), the
//! models of caches and CPUs, and the definitions of a failure and of the limits of an SLO.

pub mod arrivals;
pub mod cpu;
pub mod distribution;
pub(crate) mod distribution_settings;
pub mod failure;
pub(crate) mod key_cache;
pub mod key_popularity;
pub(crate) mod origin;
mod piecewise_lognormal;
pub mod slo_limit;
pub mod trace;
pub(crate) mod traffic_split;
pub(crate) mod warm_cache;
