//! Runs a separate instance of any policy for each set of servers: priority levels, zones, or the
//! prefill and decode servers of an LLM.
//!
//! Each request first draws a set according to the shares from [`super::view::sets`]. The shares
//! are recomputed at the first selection of each quantum, in O(servers), counting the available
//! servers as healthy.
//!
//! If the policy of the drawn set finds no server, none is selected, as in Envoy. NGINX's policies
//! try the next priority level instead.

use std::ops::RangeInclusive;

use super::prelude::*;
use super::ranking::Watch;
use super::view::pool::Pool;
use super::view::sets::{
    Scope, ServerSets, SetRule, SetState, Share, Situation, ZoneRule, share_out,
};
use crate::base::ziggurat::unit;

/// Interval at which the `load_band` rule adds or removes a server of another zone. Linkerd does
/// not document its interval, so this value is an assumption.
const BAND_INTERVAL_NS: Nanos = 100 * MILLISECOND;

/// A policy that draws a set of servers and delegates to that set's policy.
#[derive(Debug)]
pub struct BySet {
    sets: ServerSets,
    /// The zone of this load balancer, if the sets are zones.
    home: usize,
    borrowed: LoadBand,
    policies: Vec<SelectionIndex>,
    shares: Vec<Share>,
    subsets: Vec<Pool>,
    /// Number of view changes that were passed to each set's policy.
    changes: Vec<u64>,
    /// [`Candidates::server_list_changes`] when `subsets` was last rebuilt.
    pool_changes: Option<u32>,
    /// The quantum in which the shares were last updated.
    quantum: Option<u64>,
    /// The set that was selected most recently.
    current_set: usize,
    /// Whether a priority level without a usable server passes requests to the next level.
    falls_through: bool,
    quantum_ns: Nanos,
}

/// The state of the `load_band` rule.
#[derive(Debug, Default)]
struct LoadBand {
    /// Number of servers in other zones that are in use.
    count: u32,
    /// Sum of the load samples since the last adjustment.
    load_sum: f64,
    load_samples: u32,
    /// When `count` is next adjusted.
    next_ns: Nanos,
}

impl LoadBand {
    /// Records `load`, the mean number of requests per local server, and periodically adjusts
    /// `count` to keep the load within `band`. `remote_servers` is the upper limit.
    fn update(&mut self, band: RangeInclusive<f64>, load: f64, at_ns: Nanos, remote_servers: u32) {
        self.load_sum += load;
        self.load_samples += 1;
        if at_ns < self.next_ns {
            return;
        }
        let mean = self.load_sum / f64::from(self.load_samples);
        self.count = match self.count {
            count if mean > *band.end() => remote_servers.min(count + 1),
            count if mean < *band.start() => count.saturating_sub(1),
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
    /// Builds one instance of the run's policy per set.
    pub fn new(context: &Fleet, sets: &ServerSets, node: NodeId, stream: &mut Stream) -> Self {
        // Sets without servers get a policy too, so that set numbers can be used as indices.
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
            let mut policy = context.policy.build(context, node, stream);
            if matches!(sets.rule, SetRule::Roles) {
                policy.ask_for_decoder(set > 0);
            }
            policy
        };
        Self {
            sets: sets.clone(),
            home,
            borrowed: LoadBand::default(),
            policies: (0..count).map(build).collect(),
            shares: vec![Share::default(); count],
            subsets: vec![Pool::default(); count],
            changes: vec![0; count],
            pool_changes: None,
            quantum: None,
            current_set: 0,
            falls_through: context.policy.judges_servers()
                && matches!(sets.rule, SetRule::Tiers { .. }),
            quantum_ns: context.ticks.quantum_ns,
        }
    }

    fn set(&self, server: u32) -> usize {
        usize::from(self.sets.of[server as usize])
    }

    fn policy(&mut self, server: u32) -> &mut dyn Policy {
        let set = self.set(server);
        &mut *self.policies[set]
    }

    /// Recomputes each set's members and share of the requests.
    fn update_shares(&mut self, candidates: &Candidates<'_>) {
        if self.pool_changes != Some(candidates.pool_changes()) {
            self.pool_changes = Some(candidates.pool_changes());
            self.subsets
                .iter_mut()
                .for_each(|subset| subset.members.clear());
            for server in candidates.servers() {
                let set = self.set(server);
                self.subsets[set].members.push(server);
            }
        }
        let is_there = |server: &u32| candidates.is_there(*server);
        let count = |subset: &Pool| {
            let all = || subset.members.iter().copied().filter(is_there);
            let healthy = all()
                .filter(|&server| candidates.is_available(server))
                .count() as u32;
            SetState {
                healthy,
                all: all().count() as u32,
            }
        };
        let states: Vec<SetState> = self.subsets.iter().map(count).collect();
        let shares = self.share_out(&states, candidates);
        let before = std::mem::replace(&mut self.shares, shares);
        for (set, before) in before.iter().enumerate() {
            if self.shares[set].panics != before.panics {
                // Entering or leaving panic mode changes which servers are eligible.
                for server in self.subsets[set].members.iter().copied().filter(is_there) {
                    let state = candidates.state(server);
                    self.policies[set].on_report(ServerId(server), state);
                }
                // The view has not changed, so these notifications must not count as changes.
                if let Some(tracker) = self.policies[set].watch() {
                    *tracker = Watch::default();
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
            let local = self.subsets[self.home].members.iter().copied();
            let local = local.filter(|&server| candidates.is_available(server));
            let load: u32 = local.map(|server| candidates.load(server)).sum();
            let mean = f64::from(load) / f64::from(states[self.home].healthy.max(1));
            let all: u32 = states.iter().map(|state| state.healthy).sum();
            let remote_servers = all - states[self.home].healthy;
            self.borrowed
                .update(low..=high, mean, candidates.at_ns(), remote_servers);
        }
        // Zones are ignored in panic mode.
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

    /// Returns the policy and candidates of the current set, or `None` if the set has no servers.
    fn current_policy<'a>(
        &'a mut self,
        candidates: &Candidates<'a>,
    ) -> Option<(&'a mut SelectionIndex, Candidates<'a>)> {
        let Self {
            sets,
            policies,
            shares,
            subsets,
            changes,
            current_set: set,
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
        let within = candidates.within_set(scope, &subsets[*set]);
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
        let mut remaining = unit(stream.next_u64());
        let drawn = self.shares.iter().position(|share| {
            remaining -= share.share;
            remaining < 0.0
        });
        // Rounding may keep `remaining` from becoming negative.
        let last = || self.shares.iter().rposition(|share| share.share > 0.0);
        if !matches!(self.sets.rule, SetRule::Roles) {
            self.current_set = drawn.or_else(last)?;
        }
        loop {
            let current = self.current_policy(candidates);
            let selected = current.and_then(|(policy, within)| policy.choose(&within, stream));
            if selected.is_some()
                || !self.falls_through
                || self.current_set + 1 == self.policies.len()
            {
                return selected;
            }
            self.current_set += 1;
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

    fn on_note(&mut self, signal: &SignalMessage, at_ns: Nanos) {
        self.policy(signal.server).on_note(signal, at_ns);
    }

    fn ask(&mut self, prompt: u64) {
        self.policies
            .iter_mut()
            .for_each(|policy| policy.ask(prompt));
    }

    fn ask_for_decoder(&mut self, is_decode: bool) {
        self.current_set = is_decode.into();
    }

    fn on_prompt(&mut self, server: ServerId, prompt: u64, begins: bool) {
        self.policy(server.0).on_prompt(server, prompt, begins);
    }

    fn probes(
        &mut self,
        candidates: &Candidates<'_>,
        stream: &mut Stream,
        targets: &mut Vec<ServerId>,
    ) {
        if let Some((policy, within)) = self.current_policy(candidates) {
            policy.probes(&within, stream, targets);
        }
    }
}
