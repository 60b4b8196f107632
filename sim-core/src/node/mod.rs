//! One load balancer: its requests in flight, retries, health checks, gossip and membership.

pub mod clients; // clients in a closed loop
pub mod connections; // clients that keep their server
pub mod counters;
pub mod gossip; // exchange of heartbeat data between load balancers
pub mod health; // failure detection, health checks, ejection, slow start
pub mod member; // sends and receives the messages of `membership`
pub mod membership; // SWIM: which other load balancers are alive
pub mod name_service; // which servers there are, without heartbeats
pub mod partitions; // blocked links
pub mod peer_messages; // messages between load balancers
pub mod reachable; // the servers that are really up
pub mod requests; // requests in flight
pub mod roster; // which load balancers are running
pub mod sessions; // clients that ask again, and the servers that had them
pub mod subset; // the servers that a load balancer uses
pub mod trace_feed; // requests of a trace
pub mod traffic; // arriving requests // counts, and buffers of the worker tasks

use crate::base::rng::{Stream, below};

/// Up to `count` distinct random entries of a list.
fn sample(mut list: Vec<u32>, count: usize, stream: &mut Stream) -> Vec<u32> {
    let count = count.min(list.len());
    for place in 0..count {
        let other = place + below(stream, (list.len() - place) as u32) as usize;
        list.swap(place, other);
    }
    list.truncate(count);
    list
}
