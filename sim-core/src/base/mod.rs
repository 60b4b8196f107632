//! IDs, simulated time, random number streams, statistics and general data structures.
//!
//! Nothing in this module depends on the load balancing model.

pub mod event_order;
#[cfg(test)]
pub mod goodness;
pub mod ids;
pub mod latency_table;
pub mod numbered;
pub mod queues;
pub mod recent;
pub mod rng;
pub mod server_columns;
pub mod sorted_window;
pub mod statistics;
pub mod text;
pub mod ties;
pub mod time;
pub mod time_grid;
pub mod timing_wheel;
pub mod tournament;
pub mod ziggurat;
