//! What is random in a run (service times, delays, arrivals, request keys), hashing, and the result of a run.

pub mod arrivals; // arrival processes
pub mod distribution; // distributions of service times and delays
pub mod distribution_settings; // how files state them
pub mod failure; // how attempts fail
pub mod hashing; // keys to servers: ring, Maglev's table
pub mod key_parts; // what keys have in common
pub mod key_popularity; // what requests are about
pub mod memory; // what somebody remembers of requests
pub mod result; // what a run leaves behind
pub mod session;
pub mod split; // which load balancer gets a request
pub mod trace; // recorded arrivals
