//! Data structures and selection rules that are not specific to one policy.

mod bucket_queue;
pub(crate) mod decaying_mean;
pub(crate) mod fallback;
pub(crate) mod fleet_table;
pub(super) mod hash_policy;
pub(super) mod lazy_min_heap;
pub(super) mod members;
mod min_set;
pub(super) mod per_set;
pub(crate) mod ranking;
mod set_counts;
pub(super) mod slow_start_cap;
pub(super) mod sorted_window;
pub(super) mod tournament_tree;
pub(super) mod weights;
