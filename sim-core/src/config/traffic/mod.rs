//! The requests of a scenario, the clients that send them, and the load that they cause.

pub(super) mod handling;
pub(super) mod load;
pub(crate) mod requests;
pub(super) mod sessions;
pub(super) mod workload;
