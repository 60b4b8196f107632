//! Power of d choices: the least loaded of a few servers drawn at random. O(choices).
//!
//! Source: Vvedenskaya, Dobrushin, Karpelevich 1996; Mitzenmacher 1996. Envoy and gRPC draw with replacement,
//! Finagle and tower without. With `choices = "all"` it is the least loaded of all: [`LeastLoaded`].

use super::least_loaded::LeastLoaded;
use super::prelude::*;
use super::ranking::{Ranking, Winner};
use super::view::View;
use crate::base::rng::distinct_pair;

settings! {
    pub struct TwoChoicesConfig {
        /// How many are drawn. More: better with fresh views, herds with stale ones.
        "choices" => choices: Option<u32> = Some(2),
            Or("all", Within("1 to the servers", count(..).of("servers")));
        /// Whether one server may be drawn twice. true: slightly worse, simpler theory. next: the next server stands
        /// for one drawn again, as in Traefik.
        "replacement" => replacement: Option<bool> = Some(false), Or("next", Flag);
        /// What a node takes for a server's load. own: never stale, blind to other nodes. reported: stale.
        "signal" => signal: LoadSignal = LoadSignal::Combined, OneOf;
        /// Which of several servers with equal loads is chosen.
        "ties" => ties: DrawTies = DrawTies::Random, OneOf;
        "capacity_gate" => capacity_gate: bool = false, Gate;
    }

    #[derive(Copy, Eq)]
    pub enum LoadSignal {
        "combined" => Combined;
        "own" => Own;
        "reported" => Reported;
    }

    #[derive(Copy, Eq)]
    pub enum DrawTies {
        "random" => Random;
        "first" => First;
    }
}

impl LoadSignal {
    pub(super) fn load(self, candidates: &Candidates<'_>, state: &ServerState) -> u32 {
        if self == Self::Own {
            state.own
        } else {
            candidates.load_by(state)
        }
    }
}

impl Parameters for TwoChoicesConfig {
    fn check(&self, checker: &mut Checker) {
        let message = ErrorMessage::new("a server must be chosen")
            .allowed("a whole number, at least 1, or \"all\"");
        checker.check(self.choices != Some(0), "choices", &[], message);
        let servers = checker.limits.servers;
        let fine = self.replacement != Some(false)
            || self.choices.is_none_or(|drawn| u64::from(drawn) <= servers);
        let message = ErrorMessage::new("there are not that many different servers")
            .allowed(format!("1 to {servers}, or \"all\""))
            .help("write choices = \"all\", or replacement = true");
        checker.check(fine, "choices", &SERVER_COUNTS, message);
    }

    fn corrects_own_sends(&self) -> bool {
        self.signal != LoadSignal::Reported
    }

    fn build(&self, fleet: &Fleet, _: NodeId, _: &mut Stream) -> SelectionIndex {
        let config = self.clone();
        if self.choices.is_none() {
            let winner = if self.ties == DrawTies::Random {
                Winner::Random
            } else {
                Winner::First
            };
            let ranking = Ranking::new(fleet, winner);
            return boxed(LeastLoaded { config, ranking });
        }
        // In subsets, priority levels and zones servers are drawn in other ways.
        let is_plain = !fleet.has_subsets && fleet.sets.is_none();
        let distinct_pair = self.choices == Some(2) && self.replacement == Some(false) && is_plain;
        SelectionIndex::TwoChoices(TwoChoices {
            config,
            distinct_pair,
            drawn: Vec::new(),
        })
    }
}

#[derive(Debug)]
pub struct TwoChoices {
    config: TwoChoicesConfig,
    /// Two different servers are drawn with one random number: the frequent case.
    distinct_pair: bool,
    drawn: Vec<ServerId>,
}

impl TwoChoices {
    /// One draw after the other, each among all eligible servers.
    #[inline(never)]
    fn choose_in_turn(
        &mut self,
        candidates: &Candidates<'_>,
        stream: &mut Stream,
    ) -> Option<ServerId> {
        let TwoChoicesConfig {
            choices,
            replacement,
            signal,
            ties,
            capacity_gate,
        } = self.config;
        let mut least = Least::default();
        self.drawn.clear();
        for _ in 0..choices.unwrap_or(0) {
            let drawn = match replacement {
                Some(_) => candidates.draw_other(capacity_gate, &self.drawn, stream),
                None => self.draw_or_next(candidates, stream),
            };
            let Some(server) = drawn else { break };
            if replacement != Some(true) {
                self.drawn.push(ServerId(server));
            }
            let load = signal.load(candidates, candidates.state(server));
            least.offer(
                load,
                server,
                (ties == DrawTies::Random).then_some(&mut *stream),
            );
        }
        least.server()
    }

    fn draw_or_next(&self, candidates: &Candidates<'_>, stream: &mut Stream) -> Option<u32> {
        let gate = self.config.capacity_gate;
        let server = candidates.draw_eligible(gate, stream)?;
        if !self.drawn.contains(&ServerId(server)) {
            return Some(server);
        }
        let mut eligible = candidates.eligible(gate);
        eligible
            .clone()
            .find(|&next| next > server)
            .or_else(|| eligible.next())
    }
}

/// The server with the least key; of several each with the same chance, or the first without a stream.
#[derive(Default)]
pub(super) struct Least<K> {
    best: Option<(K, u32)>,
    tied: u32,
}

impl<K: PartialOrd> Least<K> {
    #[inline]
    pub(super) fn offer(&mut self, key: K, server: u32, stream: Option<&mut Stream>) {
        match &mut self.best {
            Some((least, _)) if key > *least => {}
            Some((least, best)) if key == *least => {
                if let Some(stream) = stream {
                    self.tied += 1;
                    if below(stream, self.tied) == 0 {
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

    pub(super) fn server(&self) -> Option<ServerId> {
        self.best.as_ref().map(|&(_, server)| ServerId(server))
    }
}

impl Policy for TwoChoices {
    #[expect(
        clippy::inline_always,
        reason = "a call saves every register: 20 instructions"
    )]
    #[inline(always)]
    fn choose(&mut self, candidates: &Candidates<'_>, stream: &mut Stream) -> Option<ServerId> {
        if self.distinct_pair && candidates.reach() >= 2 {
            // If both are eligible, the pair is uniform among the eligible ones.
            let (a, b) = distinct_pair(stream, candidates.reach());
            let (of_a, of_b) = (candidates.state(a), candidates.state(b));
            // Not `&&`: both nearly always are.
            let are_eligible = |gate| {
                candidates.is_eligible_by(a, of_a, gate) & candidates.is_eligible_by(b, of_b, gate)
            };
            let is_gated = self.config.capacity_gate;
            let are_eligible = if is_gated {
                are_eligible(true)
            } else {
                are_eligible(false)
            };
            if are_eligible {
                let load_a = self.config.signal.load(candidates, of_a);
                let load_b = self.config.signal.load(candidates, of_b);
                if load_a == load_b && self.config.ties == DrawTies::Random {
                    return Some(ServerId(if below(stream, 2) == 0 { b } else { a }));
                }
                // No branch: the result cannot be predicted.
                return Some(ServerId(std::hint::select_unpredictable(
                    load_b < load_a,
                    b,
                    a,
                )));
            }
        }
        // A copy: the candidates of the frequent case then never have to be in memory.
        let candidates = *candidates;
        self.choose_in_turn(&candidates, stream)
    }

    fn touch_ahead(&self, view: &View, stream: &Stream, arrivals: usize) {
        if self.distinct_pair {
            let mut stream = stream.clone();
            let servers = view.reach();
            let touch = |sum, _| {
                let (a, b) = distinct_pair(&mut stream, servers);
                sum ^ view.states[ServerId(a)].own ^ view.states[ServerId(b)].own
            };
            std::hint::black_box((0..arrivals).fold(0, touch));
        }
    }
}
