//! HAProxy's `balance roundrobin`: weighted turns at fixed distances. O(log servers).
//!
//! Source: HAProxy `src/lb_fwrr.c`, "fast weighted round robin". Each selection is a step. After its turn a server is due
//! again `sum of weights / weight` steps later, rounded down; what is lost by rounding is carried over. The server that
//! has been due for longest is next. While nobody is due, those that have had no turn in this round are, heavy ones
//! first, then in the order in which they ended the last round: at first that of the file. A round has 16 steps a unit of
//! weight. Five servers of weight 2 and five of weight 1 give 0 1 2 3 4 5 6 0 1 2 3 4 7 8 9.
//!
//! Servers that become eligible have had no turn. HAProxy places them elsewhere in the round.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use super::prelude::*;
use super::ranking::Watch;

/// Steps of a round for each unit of weight.
const STEPS: f64 = 16.0;
/// Of several servers that are due at the same step, heavier ones are first.
const WEIGHT_MAX: f64 = 256.0;

settings! {
    pub struct FastWeightedRoundRobinConfig {
        "capacity_gate" => capacity_gate: bool = false, Gate;
    }
}

impl Parameters for FastWeightedRoundRobinConfig {
    fn scales_weights(&self) -> bool {
        true
    }

    fn build(&self, fleet: &Fleet, _: NodeId, _: &mut Stream) -> SelectionIndex {
        let weights = || fleet.weights.iter().copied().filter(|weight| *weight > 0.0);
        let least = weights().fold(WEIGHT_MAX, f64::min);
        // HAProxy's weights are whole numbers. A round would have too few steps for smaller ones.
        let scale = (WEIGHT_MAX / weights().fold(1.0, f64::max))
            .min(1.0 / least)
            .max(1.0);
        boxed(FastWeightedRoundRobin {
            capacity_gate: self.capacity_gate,
            watch: Watch::default(),
            round: Round {
                weights: fleet.weights.iter().map(|weight| weight * scale).collect(),
                places: vec![Place::default(); fleet.servers as usize],
                ..Round::default()
            },
        })
    }
}

#[derive(Debug)]
struct FastWeightedRoundRobin {
    capacity_gate: bool,
    watch: Watch,
    round: Round,
}

impl Policy for FastWeightedRoundRobin {
    fn choose(&mut self, candidates: &Candidates<'_>, _: &mut Stream) -> Option<ServerId> {
        let Self {
            capacity_gate,
            watch,
            round,
        } = self;
        watch.update(candidates, |server| {
            round.enter(server, candidates.is_eligible(server, *capacity_gate))
        });
        round
            .next(|server| candidates.weight_share(server))
            .map(ServerId)
    }

    fn watch(&mut self) -> Option<&mut Watch> {
        Some(&mut self.watch)
    }
}

/// Keys with numbers of entries and servers, the lowest first.
type Queue = BinaryHeap<Reverse<(u64, u64, u32)>>;

#[derive(Clone, Copy, Debug, Default)]
struct Place {
    /// Number of its entry in a queue; 0 if the server takes no part.
    entry: u64,
    /// The step at which it is due.
    due: f64,
    /// What rounding has taken from `due`, times the weight.
    rest: f64,
}

#[derive(Debug, Default)]
struct Round {
    weights: Vec<f64>,
    /// By server.
    places: Vec<Place>,
    /// Weight of the servers that take part.
    total: f64,
    step: f64,
    entries: u64,
    /// Servers by the step at which they are due.
    due: Queue,
    /// Servers without a turn in this round, the heaviest first.
    fresh: Queue,
    /// Servers without a further turn in this round, the heaviest first.
    done: Queue,
}

impl Round {
    /// Lets a server take part or not. Returns whether it did otherwise.
    fn enter(&mut self, server: u32, is_in: bool) -> bool {
        let place = &mut self.places[server as usize];
        if (place.entry > 0) == is_in {
            return false;
        }
        let weight = self.weights[server as usize];
        if is_in {
            self.entries += 1;
            place.entry = self.entries;
            self.total += weight;
            self.fresh
                .push(Reverse((!weight.to_bits(), self.entries, server)));
        } else {
            place.entry = 0;
            self.total -= weight;
        }
        true
    }

    /// The lowest key, without outdated entries.
    fn first(queue: &mut Queue, places: &[Place]) -> Option<u64> {
        while let Some(&Reverse((key, entry, server))) = queue.peek() {
            if places[server as usize].entry == entry {
                return Some(key);
            }
            queue.pop();
        }
        None
    }

    /// The next server. `share` is the part of its weight that a server has now.
    fn next(&mut self, share: impl Fn(u32) -> f64) -> Option<u32> {
        let Self {
            places,
            due,
            fresh,
            done,
            ..
        } = self;
        let is_over = Self::first(due, places).is_none() && Self::first(fresh, places).is_none();
        if is_over {
            std::mem::swap(fresh, done);
            self.step = 0.0;
        }
        let is_due = |key| (key / WEIGHT_MAX as u64) as f64 <= self.step;
        let is_fresh =
            !Self::first(due, places).is_some_and(is_due) && Self::first(fresh, places).is_some();
        let Reverse((_, _, server)) = if is_fresh { fresh.pop() } else { due.pop() }?;
        if is_fresh {
            places[server as usize] = Place {
                due: self.step,
                ..Place::default()
            };
        }
        self.step += 1.0;
        self.pass(server, self.weights[server as usize] * share(server));
        Some(server)
    }

    /// Gives a server its next turn.
    fn pass(&mut self, server: u32, weight: f64) {
        let place = &mut self.places[server as usize];
        let turn = (self.total / weight).floor();
        let lost = self.total - turn * weight;
        place.due += turn;
        place.rest += lost;
        if place.rest >= weight {
            place.rest -= weight;
            place.due += 1.0;
        }
        self.entries += 1;
        place.entry = self.entries;
        if place.due >= STEPS * self.total {
            let key = !self.weights[server as usize].to_bits();
            self.done.push(Reverse((key, self.entries, server)));
        } else {
            let key = WEIGHT_MAX * place.due + (WEIGHT_MAX + place.rest - weight).max(0.0).floor();
            self.due.push(Reverse((key as u64, self.entries, server)));
        }
    }
}
