//! Failure detection: in each interval, a node pings one member, first directly and then through
//! other members.
//!
//! By default, targets come from a list that is shuffled after each pass, so every member is probed
//! within two passes. Alternatively they are drawn at random, as in the analysis in the SWIM paper.
//!
//! With Lifeguard, the interval is multiplied by one plus the local health score. A successful
//! probe lowers the score by one. A failed probe raises it by the number of helpers that sent
//! neither an `Ack` nor a `Nack`, or by one if there were no helpers.

use super::message::MessageKind;
use super::{Membership, MembershipContext, advance_timer, pick};
use crate::config::ProbeOrder;
use crate::config::balancer::membership_rules::INDIRECT_PROBES;
use crate::node::sample;
use crate::util::ids::NodeId;
use crate::util::rng::{SimRng, uniform_below};

/// The probing state of one node.
#[derive(Clone, Debug, Default)]
pub(crate) struct Prober {
    /// The targets of the current pass, in order.
    ring: Vec<NodeId>,
    /// The index of the next target in `ring`.
    next_index: usize,
    /// The sequence number of the latest ping.
    pub(super) sequence: u32,
    /// The quantum in which the current probe interval ends and the next one starts.
    pub(super) next_probe: u64,
    probe: Option<Probe>,
    relays: Vec<Relay>,
}

/// A probe that has not been acknowledged yet.
#[derive(Clone, Copy, Debug)]
struct Probe {
    target: NodeId,
    sequence: u32,
    /// The quantum in which helpers are asked to ping the target, or `u64::MAX` once they have
    /// been.
    ask_at: u64,
    helpers: u32,
    nacks: u32,
}

/// A ping that this node has sent on behalf of another member.
#[derive(Clone, Copy, Debug)]
struct Relay {
    requester: NodeId,
    requester_sequence: u32,
    sequence: u32,
    /// The quantum in which the ping times out.
    expires: u64,
}

impl Prober {
    /// Inserts a new member at a random position, so that the nodes do not all probe it at the same
    /// time.
    pub(crate) fn admit(&mut self, node: NodeId, stream: &mut SimRng) {
        if !self.ring.contains(&node) {
            let index = uniform_below(stream, self.ring.len() as u32 + 1) as usize;
            self.ring.insert(index, node);
            self.next_index += usize::from(index < self.next_index);
        }
    }

    /// Counts a helper's `Nack` for the current probe.
    pub(crate) fn nack(&mut self, sequence: u32) {
        if let Some(probe) = self
            .probe
            .as_mut()
            .filter(|probe| probe.sequence == sequence)
        {
            probe.nacks += 1;
        }
    }

    /// Returns the quantum of the next probe timer.
    pub(crate) fn next_due(&self) -> u64 {
        let ask = self.probe.map_or(u64::MAX, |probe| probe.ask_at);
        self.relays
            .iter()
            .map(|relay| relay.expires)
            .fold(ask.min(self.next_probe), u64::min)
    }

    fn next_sequence(&mut self) -> u32 {
        self.sequence = self.sequence.wrapping_add(1);
        self.sequence
    }

    fn take_relay(&mut self, is_wanted: impl FnMut(&Relay) -> bool) -> Option<Relay> {
        let index = self.relays.iter().position(is_wanted)?;
        Some(self.relays.remove(index))
    }
}

impl Membership {
    /// Runs the probe timers that are due.
    pub(super) fn probe(&mut self, cx: &mut MembershipContext<'_>) {
        let MembershipContext { rules, quantum, .. } = *cx;

        // With Lifeguard, a helper that got no ack says so, which shows that it is reachable itself.
        while let Some(relay) = self.prober.take_relay(|relay| relay.expires <= quantum) {
            if rules.config.lifeguard {
                let sequence = relay.requester_sequence;
                self.send(relay.requester, MessageKind::Nack { sequence }, cx);
            }
        }

        if self.prober.next_probe > quantum {
            if let Some(probe) = self.prober.probe
                && probe.ask_at <= quantum
            {
                self.ask_helpers(probe, cx);
            }
            return;
        }

        // The interval is over, so a probe that is still open has failed.
        if let Some(failed) = self.prober.probe.take() {
            // Helpers that sent not even a nack suggest that the problem is at this node.
            let silent_helpers = failed.helpers.saturating_sub(failed.nacks);
            let penalty = if failed.helpers > 0 {
                silent_helpers
            } else {
                1
            };
            self.raise_health_score(penalty, rules);
            self.accuse(failed.target, cx);
        }

        // A higher score means worse local health, and slows down the probes.
        let interval = rules.probe_interval * u64::from(1 + self.health_score);
        let has_fired = advance_timer(&mut self.prober.next_probe, quantum, interval);
        if has_fired {
            self.start_probe(cx);
        }
    }

    /// Pings the next target, if there is one.
    fn start_probe(&mut self, cx: &mut MembershipContext<'_>) {
        let Some(target) = self.next_target(cx) else {
            return;
        };

        let sequence = self.prober.next_sequence();
        self.prober.probe = Some(Probe {
            target,
            sequence,
            ask_at: cx.quantum + cx.rules.probe_timeout,
            helpers: 0,
            nacks: 0,
        });
        self.send(target, MessageKind::Ping { sequence }, cx);
    }

    fn next_target(&mut self, cx: &mut MembershipContext<'_>) -> Option<NodeId> {
        if self.others.is_empty() {
            return None;
        }
        if cx.rules.config.probe_order == ProbeOrder::Random {
            return pick(&self.others, cx.stream);
        }
        // The rest of this pass may have no live member, but the next pass has all of them.
        for _ in 0..2 {
            while let Some(&node) = self.prober.ring.get(self.prober.next_index) {
                self.prober.next_index += 1;
                if self.considers_alive(node) {
                    return Some(node);
                }
            }
            self.prober.ring = sample(self.others.clone(), self.others.len(), cx.stream);
            self.prober.next_index = 0;
        }
        None
    }

    fn ask_helpers(&mut self, probe: Probe, cx: &mut MembershipContext<'_>) {
        let Probe {
            target, sequence, ..
        } = probe;
        let others = self
            .others
            .iter()
            .copied()
            .filter(|&node| node != target)
            .collect();
        let chosen = sample(others, INDIRECT_PROBES, cx.stream);
        let helpers = chosen.len() as u32;
        for helper in chosen {
            self.send(helper, MessageKind::PingFor { target, sequence }, cx);
        }
        self.prober.probe = Some(Probe {
            ask_at: u64::MAX,
            helpers,
            ..probe
        });
    }

    /// Pings `target` on behalf of `requester`.
    pub(super) fn relay(
        &mut self,
        requester: NodeId,
        target: NodeId,
        sequence: u32,
        cx: &mut MembershipContext<'_>,
    ) {
        let relay_sequence = self.prober.next_sequence();
        let expires = cx.quantum + cx.rules.probe_timeout;
        self.prober.relays.push(Relay {
            requester,
            requester_sequence: sequence,
            sequence: relay_sequence,
            expires,
        });
        self.send(
            target,
            MessageKind::Ping {
                sequence: relay_sequence,
            },
            cx,
        );
    }

    /// Completes the probe that an `Ack` belongs to, or forwards the `Ack` of a relayed ping.
    pub(super) fn on_ack(&mut self, sequence: u32, cx: &mut MembershipContext<'_>) {
        if self
            .prober
            .probe
            .is_some_and(|probe| probe.sequence == sequence)
        {
            self.prober.probe = None;
            self.health_score = self.health_score.saturating_sub(1);
        } else if let Some(relay) = self.prober.take_relay(|relay| relay.sequence == sequence) {
            self.send(
                relay.requester,
                MessageKind::Ack {
                    sequence: relay.requester_sequence,
                },
                cx,
            );
        }
    }
}
