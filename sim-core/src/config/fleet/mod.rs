//! The machines of a scenario: the network, the zones, the servers and how they work.

pub(super) mod cache;
pub(super) mod capacity;
pub(super) mod server_behavior;
mod server_limit;
pub(super) mod topology;
pub(super) mod zones;
