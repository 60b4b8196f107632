//! `[gossip]`: how load balancers share what they know of the servers.

use crate::base::time::{MILLISECOND, Nanos};
use crate::document::prelude::*;

settings! {
    pub struct GossipConfig {
        /// Mean time between two rounds of a node; without [gossip] nodes tell each other nothing. Shorter: fresher
        /// views, more messages.
        "interval" => interval_ns: Nanos = 200 * MILLISECOND, INTERVAL;
        /// Each gap is interval x U(1 - jitter, 1 + jitter). Higher: rounds spread out.
        "jitter" => jitter: f64 = 0.0, at_least(0.0).below(1.0), "0";
        /// How rounds of nodes lie to each other: each in a phase of its own, all at once, or at random with
        /// exponential gaps. together: messages come in bursts. poisson: some news waits long for its round.
        "rounds" => rounds: GossipRounds = GossipRounds::Spread, OneOf;
        /// Peers a node turns to in a round, drawn anew each time. More: news spreads in fewer rounds, more messages.
        "fanout" => fanout: u32 = 1, Within("1 to nodes.count - 1", count(..).of("nodes"));
        /// Which way news goes: to the peers, from them, or both. push_pull: fewest rounds, more messages each.
        "mode" => mode: GossipMode = GossipMode::PushPull, OneOf;
        /// What is sent: what the other side lacks, or all that is known. full: bytes grow with the servers instead of
        /// with the changes.
        "payload" => payload: GossipPayload = GossipPayload::Delta, OneOf;
        /// Largest message; a delta is cut there and goes on in the next exchange. Lower: smaller messages, news comes
        /// later when there is much.
        "mtu_bytes" => mtu_bytes: u32 = 65_507, count(200..=65_507).of("bytes");
        /// Chance that a packet is lost. A message of several packets needs all of them. Higher: news spreads more
        /// slowly.
        "loss" => loss: f64 = 0.0, at_least(0.0).below(1.0), "0";
        => Self::check;
    }

    /// When each load balancer starts its rounds.
    #[derive(Copy, Eq)]
    pub enum GossipRounds {
        /// With a random phase.
        "spread" => Spread;
        /// At multiples of the interval.
        "together" => Together;
        /// With exponential gaps.
        "poisson" => Poisson;
    }

    /// Whether the load balancer that starts a round sends or receives heartbeat data.
    #[derive(Copy, Eq)]
    pub enum GossipMode {
        "push" => Push;
        "pull" => Pull;
        "push_pull" => PushPull;
    }

    #[derive(Copy, Eq)]
    pub enum GossipPayload {
        /// What the receiver lacks according to its digest.
        "delta" => Delta;
        "full" => Full;
    }
}

impl GossipConfig {
    fn check(&self, checker: &mut Checker) {
        let nodes = checker.limits.nodes;
        let message = "exponential gaps have a spread of their own; \
                       help: leave jitter out, or write gossip.rounds = \"spread\"";
        let fine = self.jitter == 0.0 || self.rounds != GossipRounds::Poisson;
        checker.check(fine, "jitter", &["rounds"], message);
        let message = "a single node has no other to gossip with; \
                       help: leave [gossip] out, or write nodes.count = 2 or more";
        checker.check(nodes > 1, "", &["nodes.count"], message);
        let message = format_args!(
            "each round needs a peer, and no peer twice; allowed: 1 to {} (the other nodes)",
            nodes.saturating_sub(1)
        );
        checker.check(
            (1..nodes).contains(&self.fanout),
            "fanout",
            &["nodes.count"],
            message,
        );
    }
}
