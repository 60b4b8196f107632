//! Policies that reproduce the source code of a real proxy or client library, and the [`presets`]
//! that give them the defaults of that system.

pub(super) mod edf_weighted_round_robin;
pub(super) mod fast_weighted_round_robin;
pub(super) mod first_available;
pub(super) mod least_connections;
pub(super) mod least_connections_in_turns;
pub(super) mod least_request;
pub(super) mod least_time;
pub(super) mod modulo_hash;
pub(super) mod nginx;
pub(super) mod peak_ewma;
pub(super) mod pick_first;
pub(super) mod presets;
pub(super) mod rehash;
pub(super) mod ring_random;
pub(super) mod smooth_weighted_round_robin;
pub(super) mod static_stride;
pub(super) mod weighted_two_choices;
