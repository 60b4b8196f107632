//! Policies from the literature, and those of lbsim.

pub(super) mod adaptive;
pub(super) mod c3;
pub(crate) mod expression;
pub(super) mod join_idle_queue;
pub(super) mod least_loaded;
pub(super) mod lowest_latency;
pub(super) mod lsq;
pub(super) mod maglev;
pub(super) mod prequal;
pub(super) mod random;
pub(super) mod ring_hash;
pub(super) mod round_robin;
pub(super) mod two_choices;
pub(super) mod weighted_random;
