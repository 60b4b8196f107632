//! Power of d choices: selects the least loaded of a few servers drawn at random.
//!
//! Envoy and gRPC draw with replacement; Finagle and tower draw without. With `choices = "all"`,
//! [`LeastLoaded`] implements the policy.
//!
//! Cost: O(choices).
//!
//! Source: Vvedenskaya, Dobrushin and Karpelevich, 1996; Mitzenmacher, 1996.
//! `docs/reference/policies.md` lists the deviations from the source.

use super::least_loaded::LeastLoaded;
use crate::policy::common::ranking::{Ranking, TieBreak};
use crate::policy::prelude::*;
use crate::policy::view::View;
use crate::settings::prelude::{Assumed, Counter, To};
use crate::settings::value_types::FlagOrWord;
use crate::util::rng::distinct_pair;

settings! {
    /// Settings of the `two_choices` policy (Vvedenskaya et al., 1996; Mitzenmacher, 1996).
    pub struct TwoChoicesConfig {
        /// Number of servers drawn for each request. More choices balance better if load data is
        /// fresh, but cause herding if it is stale. Without `replacement`, a smaller fleet has all its
        /// servers compared.
        "choices" => choices: Option<u32> = Some(2),
            OrWord("all", count(1..).with_unit("servers"));
        /// Whether the same server can be drawn twice, which balances slightly worse. `next`:
        /// replace a repeated draw with the next server in the list, as Traefik does.
        "replacement" => replacement: Replacement = Replacement::Without, FlagOrWord("next");
        /// The load that is compared. `own`: this load balancer's in-flight requests, which are
        /// exact but ignore other load balancers. `reported`: the load in the last heartbeat, which
        /// may be stale. `combined`: the reported load, corrected for this load balancer's requests
        /// since then.
        "signal" => signal: LoadMetric = LoadMetric::Combined,
            Assumed(&[(Counter::HeartbeatPick, To("own"))], OneOf);
        /// How to choose among servers with equal loads: at random, or the first one drawn.
        "ties" => ties: DrawTies = DrawTies::Random, OneOf;
        /// Skip servers whose estimated load has reached their capacity.
        "capacity_gate" => capacity_gate: Gate = Gate::Off, CapacityGate;
    }

    /// The measure of load that `two_choices` compares.
    #[derive(Copy, Eq)]
    pub enum LoadMetric {
        /// The reported load, corrected for the local requests since the heartbeat.
        "combined" => Combined;
        /// The local in-flight requests only.
        "own" => Own;
        /// The load in the newest heartbeat, uncorrected.
        "reported" => Reported;
    }

    /// How `two_choices` chooses among servers with equal loads.
    #[derive(Copy, Eq)]
    pub enum DrawTies {
        /// Each tied server is equally likely.
        "random" => Random;
        /// The first server drawn wins. With `choices = "all"`, the lowest ID wins.
        "first" => First;
    }
}

/// Whether `two_choices` can draw the same server twice for one request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize)]
#[serde(into = "Option<bool>")]
pub enum Replacement {
    /// `false`: each draw leaves out the servers that were already drawn.
    Without,
    /// `true`: the draws are independent.
    With,
    /// `"next"`: a repeated draw takes the next eligible server instead.
    Next,
}

impl From<Option<bool>> for Replacement {
    fn from(flag: Option<bool>) -> Self {
        match flag {
            Some(false) => Self::Without,
            Some(true) => Self::With,
            None => Self::Next,
        }
    }
}

impl From<Replacement> for Option<bool> {
    fn from(value: Replacement) -> Self {
        match value {
            Replacement::Without => Some(false),
            Replacement::With => Some(true),
            Replacement::Next => None,
        }
    }
}

impl LoadMetric {
    /// Returns a server's load by this measure. The view already distinguishes `Combined` from
    /// `Reported`.
    pub(crate) fn load(
        self,
        candidates: &Candidates<'_>,
        server: ServerId,
        state: &ServerState,
    ) -> u32 {
        if self == Self::Own {
            state.local_in_flight - candidates.pending_attempts(server)
        } else {
            candidates.load_from_state(state)
        }
    }
}

impl Parameters for TwoChoicesConfig {
    fn requirements(&self) -> Requirements {
        Requirements {
            own_requests: self.signal != LoadMetric::Reported,
            reported_load: self.signal != LoadMetric::Own,
            ..Requirements::default()
        }
    }

    fn corrects_reported_load(&self) -> bool {
        self.signal != LoadMetric::Reported
    }

    fn build(&self, context: &PolicyContext, _: NodeId, _: &mut SimRng) -> PolicyState {
        let config = self.clone();
        if self.choices.is_none() {
            let tie_break = if self.ties == DrawTies::Random {
                TieBreak::Random
            } else {
                TieBreak::First
            };
            let ranking = Ranking::new(context, tie_break);
            return boxed(LeastLoaded { config, ranking });
        }
        // The fast path draws from all IDs, so it cannot serve subsets, levels or zones.
        let uses_all_servers = !context.has_subsets && context.sets.is_none();
        let distinct_pair =
            self.choices == Some(2) && self.replacement == Replacement::Without && uses_all_servers;
        PolicyState::TwoChoices(TwoChoices {
            config,
            distinct_pair,
            drawn: Vec::new(),
        })
    }
}

/// The `two_choices` policy with a fixed number of choices at one load balancer.
#[derive(Debug)]
pub struct TwoChoices {
    config: TwoChoicesConfig,
    /// Whether the fast path applies, which draws two distinct servers with one random number.
    distinct_pair: bool,
    drawn: Vec<ServerId>,
}

impl TwoChoices {
    /// The general path: draws the servers one at a time from the eligible ones.
    #[inline(never)]
    fn choose_sequentially(
        &mut self,
        candidates: &Candidates<'_>,
        stream: &mut SimRng,
    ) -> Option<ServerId> {
        let TwoChoicesConfig {
            choices,
            replacement,
            signal,
            ties,
            capacity_gate,
        } = self.config;

        let mut best = MinTracker::default();
        self.drawn.clear();
        for _ in 0..choices.unwrap_or(0) {
            let drawn = if replacement == Replacement::Next {
                self.draw_or_next(candidates, stream)
            } else {
                candidates.draw_other(capacity_gate, &self.drawn, stream)
            };
            let Some(server) = drawn else { break };
            if replacement != Replacement::With {
                self.drawn.push(server);
            }

            let load = signal.load(candidates, server, candidates.state(server));
            let tie_breaker = (ties == DrawTies::Random).then_some(&mut *stream);
            best.offer(load, server, tie_breaker);
        }

        best.server()
    }

    /// Draws an eligible server. If it was drawn before, returns the next eligible one instead.
    fn draw_or_next(&self, candidates: &Candidates<'_>, stream: &mut SimRng) -> Option<ServerId> {
        let gate = self.config.capacity_gate;
        let server = candidates.draw_eligible(gate, stream)?;
        if !self.drawn.contains(&server) {
            return Some(server);
        }
        let mut eligible = candidates.eligible(gate);
        eligible
            .clone()
            .find(|&next| next > server)
            .or_else(|| eligible.next())
    }
}

/// Tracks the server with the lowest key among those offered.
#[derive(Default)]
pub(crate) struct MinTracker<K> {
    best: Option<(K, ServerId)>,
    tied: u32,
}

impl<K: PartialOrd> MinTracker<K> {
    /// Considers `server`. With a `stream`, all tied servers are equally likely to be kept
    /// (reservoir sampling); without one, the first is kept.
    #[inline]
    pub(crate) fn offer(&mut self, key: K, server: ServerId, stream: Option<&mut SimRng>) {
        match &mut self.best {
            Some((lowest, _)) if key > *lowest => {}
            Some((lowest, best)) if key == *lowest => {
                if let Some(stream) = stream {
                    self.tied += 1;
                    if uniform_below(stream, self.tied) == 0 {
                        *best = server;
                    }
                }
            }
            best => {
                *best = Some((key, server));
                self.tied = 1;
            }
        }
    }

    /// Returns the best server so far.
    pub(crate) fn server(&self) -> Option<ServerId> {
        self.best.as_ref().map(|&(_, server)| server)
    }
}

/// Draws two distinct servers out of the IDs `0..servers`.
#[inline]
fn draw_pair(stream: &mut SimRng, servers: u32) -> (ServerId, ServerId) {
    let (a, b) = distinct_pair(stream, servers);
    (ServerId(a), ServerId(b))
}

impl Policy for TwoChoices {
    /// Selects the least loaded of the drawn servers. The common case, two distinct servers that are
    /// both eligible, is handled here. All other cases go to [`Self::choose_sequentially`].
    #[expect(
        clippy::inline_always,
        reason = "a call saves every register: 20 instructions"
    )]
    #[inline(always)]
    fn choose(&mut self, candidates: &Candidates<'_>, stream: &mut SimRng) -> Option<ServerId> {
        if self.distinct_pair && candidates.len() >= 2 {
            // If both are eligible, the pair is uniform among the eligible ones.
            let (a, b) = draw_pair(stream, candidates.len());
            let state_a = candidates.state(a);
            let state_b = candidates.state(b);

            // Both are nearly always eligible, so `&` is faster than a short-circuiting `&&`.
            let check_pair = |gate| {
                candidates.is_eligible_with_state(a, state_a, gate)
                    & candidates.is_eligible_with_state(b, state_b, gate)
            };
            // With a constant argument, the compiler can specialize each call.
            let are_eligible = if self.config.capacity_gate.is_on() {
                check_pair(Gate::On)
            } else {
                check_pair(Gate::Off)
            };

            if are_eligible {
                let load_a = self.config.signal.load(candidates, a, state_a);
                let load_b = self.config.signal.load(candidates, b, state_b);
                if load_a == load_b && self.config.ties == DrawTies::Random {
                    return Some(if uniform_below(stream, 2) == 0 { b } else { a });
                }
                // Avoid a branch, because the CPU cannot predict this comparison.
                let less_loaded = std::hint::select_unpredictable(load_b < load_a, b, a);
                return Some(less_loaded);
            }
        }

        // Pass a copy, so that the fast path can keep `candidates` in registers.
        let candidates = *candidates;
        self.choose_sequentially(&candidates, stream)
    }
}

impl TwoChoices {
    /// Loads into the CPU cache the states that the next `arrivals` selections will probably read.
    pub(crate) fn prefetch(&self, view: &View, stream: &SimRng, arrivals: usize) {
        if !self.distinct_pair {
            return;
        }

        let mut stream = stream.clone();
        let servers = view.states().len() as u32;
        let mut checksum = 0;
        for _ in 0..arrivals {
            let (a, b) = draw_pair(&mut stream, servers);
            checksum ^= view.states()[a].local_in_flight;
            checksum ^= view.states()[b].local_in_flight;
        }
        // The compiler would remove reads whose result is unused.
        std::hint::black_box(checksum);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::value_types::ValueType;
    use crate::settings::{Item, SettingsReader, Value};

    #[test]
    fn each_kind_of_replacement_is_read_and_written() {
        let kind = FlagOrWord("next");
        for (value, mut replacement) in [
            (Value::Bool(false), Replacement::Without),
            (Value::Bool(true), Replacement::With),
            (Value::from("next"), Replacement::Next),
        ] {
            let item = Item {
                path: "replacement".to_owned(),
                node: &value.clone().into(),
            };
            assert_eq!(
                kind.read(&mut SettingsReader::default(), &item),
                Some(replacement)
            );
            assert_eq!(kind.write(&mut replacement), Some(value));
        }
    }
}
