//! Slow start ([`SlowStart`]): a server that has just become available gets only a part of its requests.
//!
//! Policies with weights scale them, as Envoy does. Those of other policies select as always, and a selection stands with
//! this probability. Otherwise the load balancer selects once more, without this server.

use std::collections::BTreeMap;

use crate::base::ids::{NodeId, ServerId};
use crate::base::rng::{Purpose, RngExt, Stream};
use crate::base::time::Nanos;
use crate::config::SlowStart;
use crate::config::setup::Setup;
use crate::policy::view::{self, SlowStart as _};

#[derive(Clone, Debug)]
pub struct SlowStarts {
    config: SlowStart,
    stream: Stream,
    since_ns: BTreeMap<u32, Nanos>,
    /// When the last one ends.
    until_ns: Nanos,
}

impl SlowStarts {
    pub fn new(setup: &Setup, config: &SlowStart, node: NodeId) -> Self {
        let stream = setup.node_stream(Purpose::SlowStart, node);
        Self {
            config: *config,
            stream,
            since_ns: BTreeMap::new(),
            until_ns: 0,
        }
    }

    pub fn begin(&mut self, server: ServerId, now_ns: Nanos) {
        self.since_ns.insert(server.0, now_ns);
        self.until_ns = now_ns.saturating_add(self.config.window_ns);
    }

    pub const fn are_under_way(&self, now_ns: Nanos) -> bool {
        now_ns < self.until_ns
    }

    pub fn stands(&mut self, server: ServerId, now_ns: Nanos) -> bool {
        let share = self.weight_share(server, now_ns);
        share >= 1.0 || self.stream.random::<f64>() < share
    }

    pub fn reset(&mut self) {
        self.since_ns.clear();
        self.until_ns = 0;
    }
}

impl view::SlowStart for SlowStarts {
    fn weight_share(&self, server: ServerId, now_ns: Nanos) -> f64 {
        let Some(&since_ns) = self.since_ns.get(&server.0) else {
            return 1.0;
        };
        let passed_ns = now_ns.saturating_sub(since_ns);
        if passed_ns < self.config.window_ns {
            self.config.share(passed_ns)
        } else {
            1.0
        }
    }
}
