//! The state and logic of one load balancer, which the code calls a *node*.
//!
//! This module holds data structures and protocols. The systems in [`crate::engine`] decide when
//! they run, and [`crate::policy`] selects the servers.
//!
//! * **Incoming requests:** [`traffic`], [`clients`], [`sessions`] and [`trace_feed`].
//! * **Requests in flight:** [`requests`], [`connections`] and [`counters`].
//! * **Which servers a node uses:** [`health`], [`service_discovery`] and [`subset`].
//! * **Communication between nodes:** [`gossip`], [`membership`], [`cluster`] and
//!   [`peer_messages`].
//! * **The true state of the fleet:** [`actual_state`], [`statuses`] and [`partitions`].

pub mod actual_state;
pub mod clients;
pub mod cluster;
pub mod connections;
pub mod counters;
pub mod gossip;
pub mod health;
pub mod membership;
pub mod partitions;
pub mod peer_messages;
pub mod requests;
pub mod service_discovery;
pub mod sessions;
pub mod statuses;
pub mod subset;
pub mod trace_feed;
pub mod traffic;

use crate::util::rng::{SimRng, uniform_below};

/// Returns up to `count` random entries of `list`, drawn without replacement.
fn sample(mut list: Vec<u32>, count: usize, stream: &mut SimRng) -> Vec<u32> {
    let count = count.min(list.len());
    for index in 0..count {
        let other = index + uniform_below(stream, (list.len() - index) as u32) as usize;
        list.swap(index, other);
    }
    list.truncate(count);
    list
}
