//! IDs, simulated time, random number streams, statistics and general data structures.
//!
//! Nothing in this module depends on the load balancing model.

pub mod event_order;
#[cfg(test)]
pub mod goodness_of_fit;
pub mod ids;
pub mod histogram;
pub mod sequence_map;
pub mod bucket_queue;
pub mod lru;
pub mod rng;
pub mod server_columns;
pub mod sorted_window;
pub mod statistics;
pub mod format;
pub mod min_set;
pub mod time;
pub mod time_grid;
pub mod timing_wheel;
pub mod tournament_tree;
pub mod ziggurat;
