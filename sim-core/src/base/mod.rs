//! Ids, time, random streams and data structures. Nothing here knows of load balancing.

pub mod ids;
pub mod time;
pub mod text; // counts and times for people
pub mod time_grid; // ticks and quanta
pub mod rng; // one random stream per entity and purpose
pub mod ziggurat; // exponential and normal samples
pub mod server_columns; // columns with an entry per server
pub mod sorted_window; // the last values of a series, in order
pub mod recent; // entries in the order of their last use
pub mod numbered; // values by numbers that count up
pub mod tournament; // the least of many keys
pub mod ties; // a random one of those with the least key
pub mod queues; // the one that has had it for longest
pub mod timing_wheel;
pub mod event_order; // sorts the events of a tick
pub mod latency_table; // compact histogram
pub mod statistics; // intervals, rankings, the number of replications
#[cfg(test)]
pub mod goodness; // goodness-of-fit tests
