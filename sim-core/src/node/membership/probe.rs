//! Probes: each interval one member is pinged, directly and then through others.
//!
//! The next target comes from a ring that is shuffled after each round, so that every member is probed within two
//! rounds; or it is random, as in the analysis of the paper.
//!
//! With Lifeguard, an interval lasts `1 + health` times its length. The score improves by one with each answered probe. A
//! failed one worsens it by the number of helpers that sent neither `Ack` nor `Nack`, or by one if there were none.

use super::message::Kind;
use super::{Membership, Turn, catch_up, pick};
use crate::base::rng::{Stream, below};
use crate::config::ProbeOrder;
use crate::config::membership_rules::HELPERS;
use crate::node::sample;

#[derive(Clone, Debug, Default)]
pub struct Prober {
    ring: Vec<u32>,
    ring_at: usize,
    pub(super) sequence: u32,
    pub(super) next_probe: u64,
    probe: Option<Probe>,
    relays: Vec<Relay>,
}

#[derive(Clone, Copy, Debug)]
struct Probe {
    target: u32,
    sequence: u32,
    /// When helpers are asked; `u64::MAX` once they have been.
    ask_at: u64,
    helpers: u32,
    nacks: u32,
}

/// A ping on behalf of another member.
#[derive(Clone, Copy, Debug)]
struct Relay {
    asker: u32,
    asker_sequence: u32,
    sequence: u32,
    ends: u64,
}

impl Prober {
    /// Puts a new member at a random place of the ring, so that the others do not all probe it at once.
    pub fn admit(&mut self, node: u32, stream: &mut Stream) {
        if !self.ring.contains(&node) {
            let place = below(stream, self.ring.len() as u32 + 1) as usize;
            self.ring.insert(place, node);
            self.ring_at += usize::from(place < self.ring_at);
        }
    }

    pub fn nack(&mut self, sequence: u32) {
        if let Some(probe) = self
            .probe
            .as_mut()
            .filter(|probe| probe.sequence == sequence)
        {
            probe.nacks += 1;
        }
    }

    pub fn next_due(&self) -> u64 {
        let ask = self.probe.map_or(u64::MAX, |probe| probe.ask_at);
        self.relays
            .iter()
            .map(|relay| relay.ends)
            .fold(ask.min(self.next_probe), u64::min)
    }

    fn next_sequence(&mut self) -> u32 {
        self.sequence = self.sequence.wrapping_add(1);
        self.sequence
    }

    fn take_relay(&mut self, is_wanted: impl FnMut(&Relay) -> bool) -> Option<Relay> {
        let place = self.relays.iter().position(is_wanted)?;
        Some(self.relays.remove(place))
    }
}

impl Membership {
    pub(super) fn probe(&mut self, turn: &mut Turn<'_>) {
        let Turn { rules, quantum, .. } = *turn;
        while let Some(relay) = self.prober.take_relay(|relay| relay.ends <= quantum) {
            if rules.config.lifeguard {
                self.send(
                    relay.asker,
                    Kind::Nack {
                        sequence: relay.asker_sequence,
                    },
                    turn,
                );
            }
        }
        if self.prober.next_probe > quantum {
            if let Some(probe) = self.prober.probe.filter(|probe| probe.ask_at <= quantum) {
                self.ask_helpers(probe, turn);
            }
            return;
        }
        if let Some(Probe {
            target,
            helpers,
            nacks,
            ..
        }) = self.prober.probe.take()
        {
            self.worsen(
                if helpers > 0 {
                    helpers.saturating_sub(nacks)
                } else {
                    1
                },
                rules,
            );
            self.accuse(target, turn);
        }
        let interval = rules.probe_interval * u64::from(1 + self.health);
        if !catch_up(&mut self.prober.next_probe, quantum, interval) {
            return;
        }
        if let Some(target) = self.next_target(turn) {
            let sequence = self.prober.next_sequence();
            let ask_at = quantum + rules.probe_timeout;
            self.prober.probe = Some(Probe {
                target,
                sequence,
                ask_at,
                helpers: 0,
                nacks: 0,
            });
            self.send(target, Kind::Ping { sequence }, turn);
        }
    }

    fn next_target(&mut self, turn: &mut Turn<'_>) -> Option<u32> {
        if self.others.is_empty() {
            return None;
        }
        if turn.rules.config.probe_order == ProbeOrder::Random {
            return pick(&self.others, turn.stream);
        }
        // The rest of this round may hold only members that are gone. The next round holds all live ones.
        for _ in 0..2 {
            while let Some(&node) = self.prober.ring.get(self.prober.ring_at) {
                self.prober.ring_at += 1;
                if self.takes_for_live(node) {
                    return Some(node);
                }
            }
            self.prober.ring = sample(self.others.clone(), self.others.len(), turn.stream);
            self.prober.ring_at = 0;
        }
        None
    }

    fn ask_helpers(&mut self, probe: Probe, turn: &mut Turn<'_>) {
        let Probe {
            target, sequence, ..
        } = probe;
        let others = self
            .others
            .iter()
            .copied()
            .filter(|&node| node != target)
            .collect();
        let chosen = sample(others, HELPERS, turn.stream);
        let helpers = chosen.len() as u32;
        for helper in chosen {
            self.send(helper, Kind::PingFor { target, sequence }, turn);
        }
        self.prober.probe = Some(Probe {
            ask_at: u64::MAX,
            helpers,
            ..probe
        });
    }

    pub(super) fn relay(&mut self, asker: u32, target: u32, sequence: u32, turn: &mut Turn<'_>) {
        let own = self.prober.next_sequence();
        let ends = turn.quantum + turn.rules.probe_timeout;
        self.prober.relays.push(Relay {
            asker,
            asker_sequence: sequence,
            sequence: own,
            ends,
        });
        self.send(target, Kind::Ping { sequence: own }, turn);
    }

    pub(super) fn acknowledged(&mut self, sequence: u32, turn: &mut Turn<'_>) {
        if self
            .prober
            .probe
            .is_some_and(|probe| probe.sequence == sequence)
        {
            self.prober.probe = None;
            self.health = self.health.saturating_sub(1);
        } else if let Some(relay) = self.prober.take_relay(|relay| relay.sequence == sequence) {
            self.send(
                relay.asker,
                Kind::Ack {
                    sequence: relay.asker_sequence,
                },
                turn,
            );
        }
    }
}
