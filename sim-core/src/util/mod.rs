//! IDs, simulated time, random number streams, statistics and general data structures.
//!
//! Nothing in this module depends on the load balancing model.

pub mod bucket_queue;
pub mod event_order;
pub mod format;
#[cfg(test)]
pub mod goodness_of_fit;
pub mod histogram;
pub mod ids;
pub mod lru;
pub mod min_set;
pub mod rng;
pub mod sequence_map;
pub mod server_columns;
pub mod sorted_window;
pub mod statistics;
pub mod time;
pub mod time_grid;
pub mod timing_wheel;
pub mod tournament_tree;
pub mod ziggurat;
