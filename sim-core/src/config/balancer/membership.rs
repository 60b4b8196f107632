//! The `[membership]` table: how load balancers discover each other and detect failed peers.

use std::ops::Range;

use crate::config::{FaultKind, Scenario};
use crate::settings::prelude::*;
use crate::util::time::{Nanos, SECOND};

settings! {
    /// Settings of the SWIM membership protocol. [`super::membership_rules`] has the fixed
    /// parameters.
    pub struct MembershipConfig {
        /// Time between the liveness probes that a load balancer sends, each to one member. Without
        /// a `[membership]` table, every load balancer always knows all others.
        "probe_interval" => probe_interval_ns: Nanos = SECOND, INTERVAL;
        /// Order in which members are probed. `ring`: each once per round. `random`: independent
        /// draws, so some members go unprobed for a long time.
        "probe_order" => probe_order: ProbeOrder = ProbeOrder::Ring, OneOf;
        /// Whether a load balancer slows its probing when its own probes fail, and waits longer
        /// before it acts on an unconfirmed suspicion (Lifeguard). Without it, an overloaded load
        /// balancer declares healthy peers dead.
        "lifeguard" => lifeguard: bool = true, Flag;
        /// Time in which a suspected load balancer must refute the suspicion, or it is declared
        /// dead. With `lifeguard`, it is 6 times as long while only one member suspects it, and falls
        /// to this value when two more confirm that.
        "suspicion_timeout" => suspicion_timeout_ns: Option<Nanos> = None, optional(INTERVAL),
            "4 probe intervals x log10(members), at least 4";
        /// Probability that a membership packet is lost. A message is lost if any of its packets
        /// is.
        "loss" => loss: f64 = 0.0, at_least(0.0).below(1.0), "0";
        /// Load balancers that a starting one contacts to join. If all of them are down, the
        /// cluster can form in separate parts. If all default seeds join later than another load
        /// balancer, that load balancer and the next two replace them.
        "seeds" => seeds: Range<u32> = 0..DEFAULT_SEEDS_END,
            CustomType {
                unit: "ids",
                range_text: "IDs of load balancers, 0..3 (3 excluded)",
                read: read_ids,
                write: |ids| Some(format!("{ids:?}").into()),
            },
            "0..3";
        => Self::check;
    }

    /// The order in which a load balancer probes the other members.
    #[derive(Copy, Eq)]
    pub enum ProbeOrder {
        /// Each member once per round. The order is shuffled after each round.
        "ring" => Ring;
        /// A random member each time.
        "random" => Random;
    }
}

/// Stands for the end of `seeds` if the file names none, until the number of load balancers is known and
/// [`MembershipConfig::with_default_seeds`] replaces it.
const DEFAULT_SEEDS_END: u32 = u32::MAX;

impl MembershipConfig {
    /// Sets the seeds to the first three of `nodes` load balancers, unless the file names them.
    pub(crate) fn with_default_seeds(mut self, nodes: u32) -> Self {
        if self.seeds.end == DEFAULT_SEEDS_END {
            self.seeds.end = nodes.min(3);
        }
        self
    }

    fn check(&self, checker: &mut Checker) {
        let seeds = &self.seeds;
        let message = ErrorMessage::new("is an empty range, so no load balancer could join")
            .help("the end is excluded, so \"0..1\" selects only load balancer 0");
        checker.check(
            seeds.start < seeds.end,
            "seeds",
            &["balancers.count"],
            message,
        );

        let nodes = checker.limits.nodes;
        let message = ErrorMessage::new("includes load balancers that do not exist")
            .allowed(format!("IDs within 0..{nodes}"));
        checker.check(seeds.end <= nodes, "seeds", &["balancers.count"], message);
    }
}

impl Scenario {
    /// Moves the default seeds to the load balancer that starts first, if all of those seeds join later.
    /// The scenario must be valid.
    pub(crate) fn replace_absent_seeds(&mut self) {
        let nodes = self.nodes.count;
        let mut starts_ns = vec![0; nodes as usize];
        for (index, fault) in self.faults.iter().enumerate() {
            if matches!(fault.kind, FaultKind::NodeJoin { .. }) {
                for node in fault.target_ids(self, index).into_iter().flatten() {
                    starts_ns[node as usize] = fault.at_ns;
                }
            }
        }

        if let Some(MembershipConfig { seeds, .. }) = &mut self.membership
            && let Some(first) = (0..nodes).min_by_key(|&node| starts_ns[node as usize])
            && first >= seeds.end
        {
            *seeds = first..nodes.min(first + seeds.end);
        }
    }
}

/// Reads a half-open range of load balancer IDs such as `"0..3"`.
fn read_ids(reader: &mut SettingsReader<'_>, item: &Item<'_>) -> Option<Range<u32>> {
    let ids = if let Value::Text(text) = &item.node.value {
        parse_ids(text)
    } else {
        None
    };
    if ids.is_none() {
        reject_ids(
            reader,
            item,
            "balancers",
            "an ID range such as \"0..3\" (end excluded)",
        );
    }
    ids
}
