//! `[membership]`: how load balancers find each other and detect failed ones.

use std::ops::Range;

use crate::base::time::{Nanos, SECOND};
use crate::document::prelude::*;

settings! {
    /// SWIM; what it does not say is in [`super::membership_rules`].
    pub struct MembershipConfig {
        /// A node asks one member whether it lives in each of these; without [membership] every node knows all nodes
        /// for ever. Shorter: crashes are detected sooner, more messages.
        "probe_interval" => probe_interval_ns: Nanos = SECOND, INTERVAL;
        /// Which member a node asks next: each once a round, or a random one. random: some members wait long for their
        /// turn.
        "probe_order" => probe_order: ProbeOrder = ProbeOrder::Ring, OneOf;
        /// A node that fails in its own probes slows them down. false: an overloaded node accuses healthy ones.
        "lifeguard" => lifeguard: bool = true, Flag;
        /// Chance that a packet about members is lost. A message of several packets needs all of them. Higher: false
        /// suspicions, and news spreads more slowly.
        "loss" => loss: f64 = 0.0, at_least(0.0).below(1.0), "0";
        /// The nodes asked by one that starts. Fewer: a cluster without them forms in pieces.
        "seeds" => seeds: Range<u32> = 0..ALL_SEEDS,
            Special("ids", "ids of nodes, 0..3 (3 excluded)", read_ids, |ids| Written::text(&format!("{ids:?}"))),
            "0..3";
        => Self::check;
    }

    #[derive(Copy, Eq)]
    pub enum ProbeOrder {
        /// Shuffled after each round.
        "ring" => Ring;
        "random" => Random;
    }
}

/// Placeholder for the end of the seeds until [`MembershipConfig::among`] replaces it.
const ALL_SEEDS: u32 = u32::MAX;

impl MembershipConfig {
    /// Unless a file names seeds, the first three of `nodes` load balancers are.
    pub(crate) fn among(mut self, nodes: u32) -> Self {
        if self.seeds.end == ALL_SEEDS {
            self.seeds.end = nodes.min(3);
        }
        self
    }

    fn check(&self, checker: &mut Checker) {
        let seeds = &self.seeds;
        let message = "names no node: none could join; help: the end is excluded: 0..1 is node 0";
        checker.check(seeds.start < seeds.end, "seeds", &["nodes.count"], message);
        let nodes = checker.limits.nodes;
        let message = format_args!("there are no such nodes; allowed: ids within 0..{nodes}");
        checker.check(seeds.end <= nodes, "seeds", &["nodes.count"], message);
    }
}

/// Nodes by id: `"0..3"` (3 excluded).
fn read_ids(reader: &mut SettingsReader<'_>, item: &Item<'_>) -> Option<Range<u32>> {
    let ids = if let Value::Text(text) = &item.node.value {
        parse_ids(text)
    } else {
        None
    };
    if ids.is_none() {
        refuse_ids(
            reader,
            item,
            "nodes",
            "ids from the first to before the last, \"0..3\"",
        );
    }
    ids
}
