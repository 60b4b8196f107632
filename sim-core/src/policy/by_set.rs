//! Any policy over servers in several sets: priority levels, zones, or prefill and decode. The set of a request is drawn by the
//! shares of [`super::view::sets`], and each set has its own policy.
//!
//! Healthy servers are those available to the load balancer. Shares are updated at the first selection of every control
//! interval, O(servers). If the policy of the drawn set finds no server, none is selected, as in Envoy. But NGINX looks for
//! one at the next priority level.

use super::prelude::*;
use super::ranking::Watch;
use super::view::pool::Pool;
use super::view::sets::{
    Scope, ServerSets, SetRule, SetState, Share, Situation, ZoneRule, share_out,
};
use crate::base::ziggurat::unit;

/// How often servers of other zones are added or given up. Ours: Linkerd's documents do not say.
const BAND_INTERVAL_NS: Nanos = 100 * MILLISECOND;

#[derive(Debug)]
pub struct BySet {
    sets: ServerSets,
    /// The zone of this load balancer, if the sets are zones.
    home: usize,
    borrowed: Borrowed,
    policies: Vec<SelectionIndex>,
    shares: Vec<Share>,
    pools: Vec<Pool>,
    /// Announced changes of the known states, by set.
    changes: Vec<u64>,
    /// Changes of the subset that `pools` contain.
    pool_changes: Option<u32>,
    /// The last update of the shares.
    quantum: Option<u64>,
    /// The set used last.
    newest: usize,
    /// A level without a fit server passes requests on to the next.
    passes_on: bool,
    quantum_ns: Nanos,
}

/// Servers of other zones that a load band has added to those of the own one.
#[derive(Debug, Default)]
struct Borrowed {
    count: u32,
    /// Sum of the mean loads since the last change, and their number.
    loads: (f64, u32),
    next_ns: Nanos,
}

impl Borrowed {
    /// `load`: requests at a server of the own zone, on the mean.
    fn update(&mut self, [low, high]: [f64; 2], load: f64, at_ns: Nanos, others: u32) {
        self.loads = (self.loads.0 + load, self.loads.1 + 1);
        if at_ns < self.next_ns {
            return;
        }
        let mean = self.loads.0 / f64::from(self.loads.1);
        self.count = match self.count {
            count if mean > high => others.min(count + 1),
            count if mean < low => count.saturating_sub(1),
            count => count,
        };
        *self = Self {
            count: self.count,
            next_ns: at_ns + BAND_INTERVAL_NS,
            ..Self::default()
        };
    }
}

impl BySet {
    pub fn new(fleet: &Fleet, sets: &ServerSets, node: NodeId, stream: &mut Stream) -> Self {
        // Some may be empty.
        let (count, home) = match &sets.rule {
            SetRule::Zones(_, zones) => (zones.names.len(), zones.of_nodes[node.0 as usize].into()),
            SetRule::Tiers { .. } | SetRule::Roles => (
                sets.of
                    .iter()
                    .max()
                    .map_or(0, |&last| usize::from(last) + 1),
                0,
            ),
        };
        let build = |set| {
            let mut policy = fleet.policy.build(fleet, node, stream);
            if matches!(sets.rule, SetRule::Roles) {
                policy.ask_for_decoder(set > 0);
            }
            policy
        };
        Self {
            sets: sets.clone(),
            home,
            borrowed: Borrowed::default(),
            policies: (0..count).map(build).collect(),
            shares: vec![Share::default(); count],
            pools: vec![Pool::default(); count],
            changes: vec![0; count],
            pool_changes: None,
            quantum: None,
            newest: 0,
            passes_on: fleet.policy.judges_servers() && matches!(sets.rule, SetRule::Tiers { .. }),
            quantum_ns: fleet.ticks.quantum_ns,
        }
    }

    fn set(&self, server: u32) -> usize {
        usize::from(self.sets.of[server as usize])
    }

    fn policy(&mut self, server: u32) -> &mut dyn Policy {
        let set = self.set(server);
        &mut *self.policies[set]
    }

    fn update_shares(&mut self, candidates: &Candidates<'_>) {
        if self.pool_changes != Some(candidates.pool_changes()) {
            self.pool_changes = Some(candidates.pool_changes());
            self.pools.iter_mut().for_each(|pool| pool.members.clear());
            for server in candidates.servers() {
                let set = self.set(server);
                self.pools[set].members.push(server);
            }
        }
        let is_there = |server: &u32| candidates.is_there(*server);
        let count = |pool: &Pool| {
            let all = || pool.members.iter().copied().filter(is_there);
            let healthy = all()
                .filter(|&server| candidates.is_available(server))
                .count() as u32;
            SetState {
                healthy,
                all: all().count() as u32,
            }
        };
        let states: Vec<SetState> = self.pools.iter().map(count).collect();
        let shares = self.share_out(&states, candidates);
        let before = std::mem::replace(&mut self.shares, shares);
        for (set, before) in before.iter().enumerate() {
            if self.shares[set].panics != before.panics {
                // Other servers can be used now.
                for server in self.pools[set].members.iter().copied().filter(is_there) {
                    let state = candidates.state(server);
                    self.policies[set].on_report(ServerId(server), state);
                }
                // The view has not changed: these reports must not count as changes.
                if let Some(watch) = self.policies[set].watch() {
                    *watch = Watch::default();
                }
            }
        }
    }

    fn share_out(&mut self, states: &[SetState], candidates: &Candidates<'_>) -> Vec<Share> {
        let (rule, zones) = match &self.sets.rule {
            SetRule::Tiers {
                overprovisioning,
                panic,
            } => {
                return share_out(states, *overprovisioning, *panic);
            }
            SetRule::Zones(rule, zones) => (rule, zones),
            SetRule::Roles => return vec![Share::default(); states.len()],
        };
        if let ZoneRule::LoadBand { low, high } = *rule {
            let own = self.pools[self.home].members.iter().copied();
            let own = own.filter(|&server| candidates.is_available(server));
            let load: u32 = own.map(|server| candidates.load(server)).sum();
            let mean = f64::from(load) / f64::from(states[self.home].healthy.max(1));
            let all: u32 = states.iter().map(|state| state.healthy).sum();
            let others = all - states[self.home].healthy;
            self.borrowed
                .update([low, high], mean, candidates.at_ns(), others);
        }
        // In a panic, zones do not count.
        let rule = if candidates.panics() {
            &ZoneRule::All
        } else {
            rule
        };
        let shares = rule.share_out(&Situation {
            names: &zones.names,
            servers: states,
            nodes: zones.nodes_up(candidates.at_ns() / self.quantum_ns),
            nodes_all: zones.of_nodes.len() as u32,
            home: self.home,
            borrowed: self.borrowed.count,
        });
        shares
            .into_iter()
            .map(|share| Share {
                share,
                panics: false,
            })
            .collect()
    }

    /// The policy of the set drawn last, and its candidates; `None` without servers.
    fn newest<'a>(
        &'a mut self,
        candidates: &Candidates<'a>,
    ) -> Option<(&'a mut SelectionIndex, Candidates<'a>)> {
        let Self {
            sets,
            policies,
            shares,
            pools,
            changes,
            newest: set,
            ..
        } = self;
        let elsewhere = changes.iter().sum::<u64>() - changes[*set];
        let panics = shares[*set].panics;
        let scope = Scope {
            of: &sets.of,
            set: *set as u8,
            panics,
            elsewhere,
        };
        let within = candidates.within_set(scope, &pools[*set]);
        (within.choosable() > 0).then_some((&mut policies[*set], within))
    }
}

impl Policy for BySet {
    fn choose(&mut self, candidates: &Candidates<'_>, stream: &mut Stream) -> Option<ServerId> {
        let quantum = candidates.at_ns() / self.quantum_ns;
        if self.quantum != Some(quantum) {
            self.quantum = Some(quantum);
            self.update_shares(candidates);
        }
        let mut left = unit(stream.next_u64());
        let drawn = self.shares.iter().position(|share| {
            left -= share.share;
            left < 0.0
        });
        // `left` may stay positive by a rounding error.
        let last = || self.shares.iter().rposition(|share| share.share > 0.0);
        if !matches!(self.sets.rule, SetRule::Roles) {
            self.newest = drawn.or_else(last)?;
        }
        loop {
            let newest = self.newest(candidates);
            let selected = newest.and_then(|(policy, within)| policy.choose(&within, stream));
            if selected.is_some() || !self.passes_on || self.newest + 1 == self.policies.len() {
                return selected;
            }
            self.newest += 1;
        }
    }

    fn on_report(&mut self, server: ServerId, state: &ServerState) {
        let set = self.set(server.0);
        self.changes[set] += 1;
        self.policy(server.0).on_report(server, state);
    }

    fn on_send(&mut self, server: ServerId, state: &ServerState, at_ns: Nanos) {
        self.policy(server.0).on_send(server, state, at_ns);
    }

    fn on_response(&mut self, server: ServerId, state: &ServerState, response: &AttemptResult) {
        self.policy(server.0).on_response(server, state, response);
    }

    fn on_note(&mut self, note: &SignalMessage, at_ns: Nanos) {
        self.policy(note.server).on_note(note, at_ns);
    }

    fn ask(&mut self, prompt: u64) {
        self.policies
            .iter_mut()
            .for_each(|policy| policy.ask(prompt));
    }

    fn ask_for_decoder(&mut self, decodes: bool) {
        self.newest = decodes.into();
    }

    fn on_prompt(&mut self, server: ServerId, prompt: u64, begins: bool) {
        self.policy(server.0).on_prompt(server, prompt, begins);
    }

    fn probes(
        &mut self,
        candidates: &Candidates<'_>,
        stream: &mut Stream,
        out: &mut Vec<ServerId>,
    ) {
        if let Some((policy, within)) = self.newest(candidates) {
            policy.probes(&within, stream, out);
        }
    }
}
