//! Membership: how a load balancer finds the others, and how it learns that they are gone.
//!
//! SWIM (Das, Gupta, Motivala 2002) as memberlist runs it, with Lifeguard (Dadgar, Phillips, Currey 2017) as an
//! option. No network and no clock: the owner calls [`Membership::handle`] for each message and then
//! [`Membership::tick`]; both write to [`Output`].
//!
//! * **Join.** A node that knows only its seeds sends `Join` to them. The response is the whole member list.
//! * **Probe.** Each probe interval one member is pinged. Without an `Ack` within the probe timeout, three
//!   others are asked to ping it. Without any by the end of the interval it is suspected.
//! * **Suspicion.** It ends in a failure declaration, unless the suspected member refutes it.
//! * **Dissemination.** Claims are sent with every message, and in gossip messages.
//! * **Healing.** After a long partition both sides have declared each other dead, and plain SWIM never contacts
//!   the dead again. So, as in Serf, each node sends `Join` to a dead member or a missing seed every reconnect
//!   interval, and the dead receive gossip for a while.
//!
//! Every start of a node has a larger incarnation than all claims about its earlier lives (`generation << 32`, as
//! in Cassandra), so a restarted node needs no refutation.

pub mod message;
mod probe;
mod spread;
mod suspicion;
#[cfg(test)]
mod tests;

use crate::base::rng::{Stream, below};
use crate::config::membership_rules::{CLAIMS_MAX, GOSSIP_NODES, Rules};
use crate::node::sample;
use message::{Claim, Kind, Member, Message, State};
use probe::Prober;
use spread::Spread;
use suspicion::Suspicion;

/// Lifeguard's timers stretch to 8 times their length.
const HEALTH_MAX: u32 = 7;

#[derive(Clone, Debug, Default)]
pub struct Output {
    /// In the order of sending, with their receivers.
    pub messages: Vec<(u32, Message)>,
    pub notices: Vec<Notice>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Notice {
    Joined(u32),
    /// Only if this node was the first accuser.
    Suspected(u32),
    Died(u32),
}

pub struct Turn<'a> {
    pub rules: &'a Rules,
    pub quantum: u64,
    pub stream: &'a mut Stream,
    pub out: &'a mut Output,
}

#[derive(Clone, Debug, Default)]
pub struct Membership {
    me: u32,
    /// The node has started, and neither crashed nor left since.
    is_on: bool,
    incarnation: u64,
    members: Vec<Option<Member>>,
    /// Live members other than this node, sorted.
    others: Vec<u32>,
    /// Members that died or left, sorted.
    gone: Vec<u32>,
    spread: Spread,
    suspicions: Vec<Suspicion>,
    prober: Prober,
    /// Lifeguard's local health score, 0 (good) to [`HEALTH_MAX`].
    health: u32,
    next_gossip: u64,
    next_sync: u64,
    next_reconnect: u64,
    next_join: u64,
}

impl Membership {
    pub fn new(me: u32, nodes: u32) -> Self {
        Self {
            me,
            members: vec![None; nodes as usize],
            ..Self::default()
        }
    }

    /// Starts with an empty list. `generation`: number of earlier starts.
    pub fn start(&mut self, generation: u32, turn: &mut Turn<'_>) {
        let Turn { rules, quantum, .. } = *turn;
        self.stop();
        self.is_on = true;
        self.live_as(u64::from(generation) << 32, quantum);
        // Random phases, so that nodes started together are not synchronised.
        let mut phase = |interval: u64| {
            quantum + u64::from(below(turn.stream, interval.min(u64::from(u32::MAX)) as u32))
        };
        self.prober.next_probe = phase(rules.probe_interval);
        self.next_gossip = phase(rules.gossip_interval);
        self.next_sync = phase(rules.sync_interval);
        self.next_reconnect = phase(rules.sync_interval);
        self.next_join = quantum;
    }

    pub fn stop(&mut self) {
        let sequence = self.prober.sequence;
        *self = Self::new(self.me, self.members.len() as u32);
        // An `Ack` for an earlier life must not fit a new probe.
        self.prober.sequence = sequence;
    }

    pub fn leave(&mut self, turn: &mut Turn<'_>) {
        if !self.is_on {
            return;
        }
        self.is_on = false;
        for member in self.others.clone() {
            self.send(member, Kind::Gossip, turn);
        }
    }

    pub fn handle(&mut self, from: u32, message: &Message, turn: &mut Turn<'_>) {
        if !self.is_on || from == self.me {
            return;
        }
        let was_alone = self.others.is_empty();
        let incarnation = self.incarnation;
        let state = if message.leaving {
            State::Left
        } else {
            State::Alive
        };
        self.learn(
            Claim {
                node: from,
                incarnation: message.incarnation,
                state,
                by: from,
            },
            turn,
        );
        let is_list = message.kind.has_whole_list();
        for &claim in &message.claims {
            // A death in a whole list may have been refuted since: memberlist takes it as a suspicion.
            let is_old = is_list && claim.state == State::Dead;
            let suspected = Claim {
                state: State::Suspect,
                by: from,
                ..claim
            };
            self.learn(if is_old { suspected } else { claim }, turn);
        }
        match message.kind {
            Kind::Ping { sequence } => self.send(from, Kind::Ack { sequence }, turn),
            Kind::PingFor { target, sequence } => self.relay(from, target, sequence, turn),
            Kind::Ack { sequence } => self.acknowledged(sequence, turn),
            Kind::Nack { sequence } => self.prober.nack(sequence),
            Kind::Join => self.send(from, Kind::State, turn),
            Kind::State | Kind::Gossip => {
                // Either the sender was wrong about this node, or this node may be wrong about the sender.
                if self.incarnation > incarnation || self.state_of(from) == Some(State::Dead) {
                    self.send(from, Kind::Gossip, turn);
                }
            }
        }
        if was_alone && !self.others.is_empty() && !is_list {
            // For example a restarted seed.
            self.send(from, Kind::Join, turn);
        }
    }

    pub fn tick(&mut self, turn: &mut Turn<'_>) {
        if !self.is_on {
            return;
        }
        self.probe(turn);
        let quantum = turn.quantum;
        let has_ended = |open: &&Suspicion| open.ends <= quantum;
        while let Some(node) = self
            .suspicions
            .iter()
            .filter(has_ended)
            .map(|open| open.node)
            .min()
        {
            self.accept(self.claim(node, State::Dead), turn);
        }
        self.gossip(turn);
        self.join(turn);
        self.exchange_lists(turn);
    }

    pub fn next_due(&self, rules: &Rules) -> u64 {
        if !self.is_on {
            return u64::MAX;
        }
        // Probes and syncs may not be skipped while they have nothing to do: their intervals change.
        let gossip = if self.spread.is_empty() {
            u64::MAX
        } else {
            self.next_gossip
        };
        let missing = self.missing(rules).next();
        let reconnect = missing.map_or(u64::MAX, |_| self.next_reconnect);
        let times = [
            self.prober.next_due(),
            gossip,
            self.next_sync,
            reconnect,
            self.next_join,
        ];
        let ends = self.suspicions.iter().map(|suspicion| suspicion.ends);
        ends.chain(times).fold(u64::MAX, u64::min)
    }

    fn learn(&mut self, claim: Claim, turn: &mut Turn<'_>) {
        if claim.node == self.me {
            return self.refute(claim, turn);
        }
        let known = self.members[claim.node as usize].map(|member| member.claim.rank());
        // An unknown node only matters if it is alive.
        if known.map_or(claim.state == State::Alive, |known| claim.rank() > known) {
            return self.accept(claim, turn);
        }
        let is_confirmed = |suspicion: &mut Suspicion| {
            suspicion.node == claim.node && suspicion.confirm(claim.by, turn.rules)
        };
        if known == Some(claim.rank()) && self.suspicions.iter_mut().any(is_confirmed) {
            self.spread.add(claim);
        }
    }

    fn accept(&mut self, claim: Claim, turn: &mut Turn<'_>) {
        let Claim {
            node, state, by, ..
        } = claim;
        let was_live = self.takes_for_live(node);
        self.members[node as usize] = Some(Member {
            claim,
            since: turn.quantum,
        });
        if state.is_live() != was_live {
            let (mut old, mut new) = (&mut self.gone, &mut self.others);
            if was_live {
                std::mem::swap(&mut old, &mut new);
            }
            old.retain(|&other| other != node);
            new.insert(new.partition_point(|&other| other < node), node);
        }
        if state.is_live() && !was_live {
            self.prober.admit(node, turn.stream);
            turn.out.notices.push(Notice::Joined(node));
        } else if was_live && state == State::Dead {
            turn.out.notices.push(Notice::Died(node));
        }
        self.suspicions.retain(|suspicion| suspicion.node != node);
        if state == State::Suspect {
            let members = self.others.len() as u32 + 1;
            self.suspicions
                .push(Suspicion::new(node, by, members, turn.quantum, turn.rules));
            turn.out
                .notices
                .extend((by == self.me).then_some(Notice::Suspected(node)));
        }
        self.spread.add(claim);
    }

    /// Refutes a claim about this node, if it is neither outdated nor true.
    fn refute(&mut self, claim: Claim, turn: &mut Turn<'_>) {
        if claim.rank() <= (self.incarnation, State::Alive as u8) {
            return;
        }
        self.live_as(claim.incarnation + 1, turn.quantum);
        self.spread.add(self.claim(self.me, State::Alive));
        // It was probably too slow to respond.
        self.worsen(1, turn.rules);
    }

    fn live_as(&mut self, incarnation: u64, quantum: u64) {
        self.incarnation = incarnation;
        let claim = Claim {
            node: self.me,
            incarnation,
            state: State::Alive,
            by: self.me,
        };
        self.members[self.me as usize] = Some(Member {
            claim,
            since: quantum,
        });
    }

    fn claim(&self, node: u32, state: State) -> Claim {
        let incarnation = self.members[node as usize].map_or(0, |member| member.claim.incarnation);
        Claim {
            node,
            incarnation,
            state,
            by: self.me,
        }
    }

    fn accuse(&mut self, node: u32, turn: &mut Turn<'_>) {
        if self.takes_for_live(node) {
            self.learn(self.claim(node, State::Suspect), turn);
        }
    }

    fn gossip(&mut self, turn: &mut Turn<'_>) {
        let Turn { rules, quantum, .. } = *turn;
        let due = catch_up(&mut self.next_gossip, quantum, rules.gossip_interval);
        if !due || self.spread.is_empty() {
            return;
        }
        let died_lately = |&node: &u32| {
            self.members[node as usize].is_some_and(|member| {
                member.claim.state == State::Dead && member.since + rules.sync_interval > quantum
            })
        };
        let dead = self.gone.iter().copied().filter(died_lately);
        let receivers = self.others.iter().copied().chain(dead).collect();
        for receiver in sample(receivers, GOSSIP_NODES, turn.stream) {
            if !self.spread.is_empty() {
                self.send(receiver, Kind::Gossip, turn);
            }
        }
    }

    fn join(&mut self, turn: &mut Turn<'_>) {
        if self.next_join > turn.quantum {
            return;
        }
        self.next_join = u64::MAX;
        for seed in turn.rules.config.seeds.clone() {
            if seed != self.me && self.others.is_empty() {
                self.next_join = turn.quantum + turn.rules.probe_interval;
                self.send(seed, Kind::Join, turn);
            }
        }
    }

    /// With a random member, and with a random one that is missing.
    fn exchange_lists(&mut self, turn: &mut Turn<'_>) {
        let Turn { rules, quantum, .. } = *turn;
        let sync_interval = rules.sync_interval * rules.sync_scale(self.others.len() as u64 + 1);
        if catch_up(&mut self.next_sync, quantum, sync_interval)
            && let Some(to) = pick(&self.others, turn.stream)
        {
            self.send(to, Kind::Join, turn);
        }
        if catch_up(&mut self.next_reconnect, quantum, rules.sync_interval) {
            let missing: Vec<u32> = self.missing(rules).collect();
            if let Some(to) = pick(&missing, turn.stream) {
                self.send(to, Kind::Join, turn);
            }
        }
    }

    /// Dead members, and seeds that are unknown to a node that is not alone.
    fn missing<'a>(&'a self, rules: &'a Rules) -> impl Iterator<Item = u32> + 'a {
        let is_dead = |&node: &u32| self.state_of(node) == Some(State::Dead);
        let is_unknown = |&seed: &u32| {
            seed != self.me && self.state_of(seed).is_none() && !self.others.is_empty()
        };
        self.gone
            .iter()
            .copied()
            .filter(is_dead)
            .chain(rules.config.seeds.clone().filter(is_unknown))
    }

    /// A message carries the whole list, or as many claims as fit.
    fn send(&mut self, to: u32, kind: Kind, turn: &mut Turn<'_>) {
        let mut claims = Vec::new();
        if kind.has_whole_list() {
            let members = (0..)
                .zip(&self.members)
                .filter(|&(node, _)| node != self.me);
            claims
                .extend(members.filter_map(|(node, m)| Some(self.claim(node, (*m)?.claim.state))));
        } else {
            // A member that is suspected or declared dead is told so first: it may refute.
            let state = self.state_of(to);
            let accused = state.filter(|state| matches!(state, State::Suspect | State::Dead));
            claims.extend(accused.map(|state| self.claim(to, state)));
            let limit = turn.rules.retransmits(self.others.len() as u64 + 1);
            self.spread.take(CLAIMS_MAX, limit, &mut claims);
        }
        // A node that is off only says that it leaves.
        let leaving = !self.is_on;
        let message = Message {
            kind,
            incarnation: self.incarnation,
            leaving,
            claims,
        };
        turn.out.messages.push((to, message));
    }

    fn worsen(&mut self, by: u32, rules: &Rules) {
        if rules.config.lifeguard {
            self.health = (self.health + by).min(HEALTH_MAX);
        }
    }

    pub fn others(&self) -> &[u32] {
        &self.others
    }

    pub fn takes_for_live(&self, node: u32) -> bool {
        self.state_of(node).is_some_and(State::is_live)
    }

    fn state_of(&self, node: u32) -> Option<State> {
        self.members[node as usize].map(|member| member.claim.state)
    }
}

/// Moves a time that repeats every `interval` to the first one after `quantum`; true if one is at `quantum`.
fn catch_up(next: &mut u64, quantum: u64, interval: u64) -> bool {
    if *next > quantum {
        return false;
    }
    let missed = (quantum - *next) / interval;
    let due = *next + missed * interval == quantum;
    *next += (missed + 1) * interval;
    due
}

fn pick(list: &[u32], stream: &mut Stream) -> Option<u32> {
    (!list.is_empty()).then(|| list[below(stream, list.len() as u32) as usize])
}
