//! How requests that wait at the load balancers go to servers that have come back.
//!
//! All load balancers see the same free capacity in a heartbeat, so each sends at most its share of it, and at least one
//! request. Then it treats the server as full; each response releases one more.
//!
//! Exact shares were worse: with more load balancers than slots, some shares are unused while other queues last for seconds
//! (20 load balancers, 8 slots: p99 2.7 s instead of 0.45 s, for 5 % fewer refusals).

use std::collections::BTreeMap;

use crate::base::ids::ServerId;
use crate::config::setup::Setup;
use crate::policy::view::View;

/// Selections of full servers after which a node stops looking for free capacity.
pub const MISSES: u32 = 4;

#[derive(Clone, Debug)]
pub struct Pacing {
    nodes: u32,
    /// By server: the version of its heartbeat, and how many requests the node may still send.
    shares: BTreeMap<u32, (u32, u32)>,
}

impl Pacing {
    pub fn new(setup: &Setup) -> Self {
        Self {
            nodes: setup.nodes,
            shares: BTreeMap::new(),
        }
    }

    /// A waiting request was sent to a server with `room` free slots.
    pub fn send(&mut self, server: ServerId, room: u32, view: &mut View) {
        let version = view.versions[server];
        let left = match self.shares.get(&server.0) {
            Some(&(of, left)) if of == version => left,
            _ => room.div_ceil(self.nodes),
        };
        let left = left.saturating_sub(1);
        self.shares.insert(server.0, (version, left));
        if left == 0 {
            view.mark_full(server);
        }
    }

    /// A response frees a slot. A view that counts the requests of this node knows that.
    pub fn release(&self, server: ServerId, view: &mut View) {
        let is_spent = self.shares.get(&server.0) == Some(&(view.versions[server], 0));
        if !view.own_sends && is_spent {
            view.count_room(server);
        }
    }

    pub fn reset(&mut self) {
        self.shares.clear();
    }
}
