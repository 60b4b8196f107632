//! Ids, time, random streams and data structures. Nothing here knows of load balancing.

pub mod event_order; // sorts the events of a tick
#[cfg(test)]
pub mod goodness;
pub mod ids;
pub mod latency_table; // compact histogram
pub mod numbered; // values by numbers that count up
pub mod queues; // the one that has had it for longest
pub mod recent; // entries in the order of their last use
pub mod rng; // one random stream per entity and purpose
pub mod server_columns; // columns with an entry per server
pub mod sorted_window; // the last values of a series, in order
pub mod statistics; // intervals, rankings, the number of replications
pub mod text; // counts and times for people
pub mod ties; // a random one of those with the least key
pub mod time;
pub mod time_grid; // ticks and quanta
pub mod timing_wheel;
pub mod tournament; // the least of many keys
pub mod ziggurat; // exponential and normal samples // goodness-of-fit tests
