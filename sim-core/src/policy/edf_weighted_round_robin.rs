//! Envoy's weighted round robin: earliest deadline first, so that turns are evenly spread. O(log servers).
//!
//! Source: Envoy `ROUND_ROBIN` (`EdfLoadBalancerBase`, `EdfScheduler`). The server with the earliest deadline is
//! selected, and its next deadline is `now + 1 / weight`, with the weight as it is at that moment; `now` is the latest
//! deadline selected. Ties: first in, first out. A load balancer begins as if it had made a random number of selections.
//!
//! With reported weights the schedule is rebuilt at each update, as in Envoy. Envoy also rebuilds it when the health of
//! a server changes; here ineligible servers lose their turns. After some lost turns, one scan finds the eligible
//! server with the earliest deadline, O(servers). A server that was ineligible for long has one old turn, not all that
//! it missed.
//!
//! Traefik has the same schedule, but servers with equal deadlines have their turns as they lie in its heap: in another
//! order in each round.

use super::prelude::*;
use super::weights::{Weights, WeightsConfig};
use crate::base::rng::mix;
use crate::base::tournament::Tournament;

/// Most selections before a random start: Envoy.
const START_MAX: u32 = 429_496_729;

settings! {
    pub struct EdfWeightedRoundRobinConfig {
        .. weights: WeightsConfig = WeightsConfig::default();
        .. schedule: ScheduleConfig = ScheduleConfig::default();
    }

    #[derive(Copy, Eq)]
    pub struct ScheduleConfig {
        /// Each node starts at a random place of the schedule. false: nodes move in step. early: before all servers
        /// had a turn, so with the heavy ones, as Envoy up to 1.29.
        "random_start" => random_start: Option<bool> = Some(true), Or("early", Flag);
        /// Order of servers whose turns come at the same time. first_in: always the same, as Envoy. heap: another one in each
        /// round, as Traefik, so that no server always follows the same other one.
        "ties" => ties: TurnTies = TurnTies::FirstIn, OneOf;
        "capacity_gate" => capacity_gate: bool = false, Gate;
    }

    #[derive(Copy, Eq)]
    pub enum TurnTies {
        "first_in" => FirstIn;
        "heap" => Heap;
    }
}

impl Parameters for EdfWeightedRoundRobinConfig {
    fn needs(&self) -> Needs {
        self.weights.needs()
    }

    fn scales_weights(&self) -> bool {
        true
    }

    fn build(&self, fleet: &Fleet, _: NodeId, stream: &mut Stream) -> SelectionIndex {
        boxed(Schedule::new(
            fleet,
            &self.weights,
            self.schedule,
            0.0,
            stream,
        ))
    }
}

#[derive(Debug)]
pub struct Schedule {
    weights: Weights,
    edf: Edf,
    /// In place of `edf`, if ties are as in a heap.
    heap: Heap,
    config: ScheduleConfig,
    /// Decides where the schedule starts. As in Envoy, it is the same whenever the schedule is rebuilt.
    seed: u32,
    /// At a server's turn its weight is divided by `(own in-flight requests + 1)` to this power.
    bias: f64,
}

impl Schedule {
    pub fn new(
        fleet: &Fleet,
        weights: &WeightsConfig,
        config: ScheduleConfig,
        bias: f64,
        stream: &mut Stream,
    ) -> Self {
        let seed = if config.random_start == Some(false) {
            0
        } else {
            stream.next_u32()
        };
        let weights = Weights::new(fleet, weights);
        Self {
            weights,
            edf: Edf::new(&[], 0),
            heap: Heap::default(),
            config,
            seed,
            bias,
        }
    }
}

impl Policy for Schedule {
    fn choose(&mut self, candidates: &Candidates<'_>, _: &mut Stream) -> Option<ServerId> {
        let Self {
            weights,
            edf,
            heap,
            config,
            seed,
            bias,
        } = self;
        let in_heap = config.ties == TurnTies::Heap;
        if weights.update(candidates) {
            weights.fill_with_median();
            let all: Vec<f64> = (0..weights.members.len)
                .map(|place| weights.at(place))
                .collect();
            if in_heap {
                *heap = Heap::new(&all, *seed);
            }
            let most = if config.random_start.is_none() {
                weights.members.len
            } else {
                START_MAX
            };
            *edf = Edf::new(&all, seed.checked_rem(most).unwrap_or(0));
        }
        let server = |place| weights.members.server(place);
        let weight = |place| {
            let weight = weights.at(place) * candidates.weight_share(server(place));
            if *bias == 0.0 {
                return weight;
            }
            weight / libm::pow(f64::from(candidates.state(server(place)).own) + 1.0, *bias)
        };
        let is_eligible = |place| candidates.is_eligible(server(place), config.capacity_gate);
        let picked = if in_heap {
            heap.pick(weight, is_eligible)
        } else {
            edf.pick(weight, is_eligible)
        };
        picked.map(|place| ServerId(server(place)))
    }

    fn on_note(&mut self, note: &SignalMessage, at_ns: Nanos) {
        self.weights.on_note(note, at_ns);
    }
}

/// The servers by deadline, in units of one over weight, and order of entry.
#[derive(Debug)]
struct Edf {
    order: Tournament,
    now: f64,
    entries: f64,
}

impl Edf {
    /// Servers `0..n` with these weights, above 0, after so many selections.
    fn new(weights: &[f64], selections: u32) -> Self {
        let order = Tournament::new(weights.len());
        let mut edf = Self {
            order,
            now: 0.0,
            entries: 1.0,
        };
        let time = f64::from(selections) / weights.iter().sum::<f64>();
        let mut left = selections;
        for (server, weight) in (0..).zip(weights) {
            // The turns before `time`: rounding must not add one.
            let turns = (time * weight).floor();
            let turns = if turns / weight < time {
                turns
            } else {
                (turns - 1.0).max(0.0)
            };
            left = left.saturating_sub(turns as u32);
            let last = turns / weight;
            edf.now = edf.now.max(last);
            // Of equal deadlines that of the longest turn was entered first.
            edf.order
                .set(server, Some(((turns + 1.0) / weight, last - time)));
        }
        while left > 0
            && edf
                .pick(|server| weights[server as usize], |_| true)
                .is_some()
        {
            left -= 1;
        }
        edf
    }

    fn pick(
        &mut self,
        weight: impl Fn(u32) -> f64,
        is_eligible: impl Fn(u32) -> bool,
    ) -> Option<u32> {
        for _ in 0..BLIND_DRAWS {
            let (server, _) = self.order.first()?;
            self.pass(server, weight(server));
            if is_eligible(server) {
                return Some(server);
            }
        }
        let turns = (0..).map_while(|server| Some((self.order.at(server)?, server)));
        let eligible = turns.filter(|&(_, server)| is_eligible(server));
        let (_, server) =
            eligible.reduce(|first, other| if other < first { other } else { first })?;
        self.pass(server, weight(server));
        Some(server)
    }

    /// Gives a server its next turn.
    fn pass(&mut self, server: u32, weight: f64) {
        let (deadline, _) = self.order.at(server).unwrap_or_default();
        self.now = self.now.max(deadline);
        self.order
            .set(server, Some((self.now + 1.0 / weight, self.entries)));
        self.entries += 1.0;
    }
}

/// Deadlines and servers in a binary heap, as Go's `container/heap` orders them.
#[derive(Debug, Default)]
struct Heap(Vec<(f64, u32)>);

impl Heap {
    /// Servers `0..n` with these weights, entered in an order that depends on the seed; 0: in their own.
    fn new(weights: &[f64], seed: u32) -> Self {
        let mut order: Vec<u32> = (0..weights.len() as u32).collect();
        if seed > 0 {
            order.sort_by_cached_key(|&server| mix(u64::from(seed) << 32 | u64::from(server)));
        }
        let mut heap = Self::default();
        for server in order {
            heap.push((1.0 / weights[server as usize], server));
        }
        heap
    }

    fn push(&mut self, turn: (f64, u32)) {
        let Self(turns) = self;
        turns.push(turn);
        let mut at = turns.len() - 1;
        while at > 0 && turns[at].0 < turns[(at - 1) / 2].0 {
            turns.swap(at, (at - 1) / 2);
            at = (at - 1) / 2;
        }
    }

    fn pop(&mut self) -> Option<(f64, u32)> {
        let Self(turns) = self;
        let first = (!turns.is_empty()).then(|| turns.swap_remove(0));
        let mut at = 0;
        while let Some(left) = turns.get(2 * at + 1) {
            let is_right = turns.get(2 * at + 2).is_some_and(|right| right.0 < left.0);
            let next = 2 * at + 1 + usize::from(is_right);
            if turns[next].0 >= turns[at].0 {
                break;
            }
            turns.swap(at, next);
            at = next;
        }
        first
    }

    /// Turns of ineligible servers are lost.
    fn pick(
        &mut self,
        weight: impl Fn(u32) -> f64,
        is_eligible: impl Fn(u32) -> bool,
    ) -> Option<u32> {
        if !self.0.iter().any(|&(_, server)| is_eligible(server)) {
            return None;
        }
        loop {
            let (deadline, server) = self.pop()?;
            self.push((deadline + 1.0 / weight(server), server));
            if is_eligible(server) {
                return Some(server);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    /// From a port of `container/heap` and `wrr.go` to Python.
    #[test]
    fn turns_in_a_heap_change_their_order() {
        let mut heap = Heap::new(&[1.0; 10], 0);
        let turns: Vec<_> = (0..30)
            .filter_map(|_| heap.pick(|_| 1.0, |_| true))
            .collect();
        assert_eq!(turns[..10], [0, 9, 1, 3, 7, 8, 4, 2, 5, 6]);
        assert_eq!(turns[10..20], [5, 6, 7, 1, 0, 9, 3, 2, 8, 4]);
        assert_eq!(turns[20..], [8, 4, 0, 7, 5, 6, 1, 2, 9, 3]);
        assert_eq!(heap.pick(|_| 1.0, |server| server == 2), Some(2));
        assert_eq!(heap.pick(|_| 1.0, |_| false), None);
    }

    proptest! {
        /// Against a list without a tree: weights change, and servers are ineligible, often many at once.
        #[test]
        fn the_earliest_deadline_is_selected(
            mut weights in proptest::collection::vec(
                prop_oneof![Just(1.0), Just(2.0), Just(5.0), Just(0.3)], 1..40),
            changes in proptest::collection::vec((0_usize..40, 0.1_f64..9.0, 0_u32..3), 1..60),
        ) {
            let mut edf = Edf::new(&weights, 0);
            // Deadline, number of entry and server.
            let turn = |(server, weight): (usize, &f64)| (1.0 / weight, server, server);
            let mut list: Vec<_> = weights.iter().enumerate().map(turn).collect();
            let n = weights.len();
            let (mut now, mut entries) = (0.0, n);
            let mut up = vec![true; n];
            for (server, weight, kind) in changes {
                match kind {
                    0 => weights[server % n] = weight,
                    1 => up[server % n] ^= true,
                    _ => up.iter_mut().enumerate().for_each(|(i, up)| *up = i % 19 == server % 19),
                }
                for _ in 0..7 {
                    let mut expected = None;
                    for turn in 0..=BLIND_DRAWS {
                        let may = |next: &(f64, usize, usize)| turn < BLIND_DRAWS || up[next.2];
                        let next = list.iter().copied().filter(may);
                        let next = next.min_by(|a, b| a.partial_cmp(b).expect("numbers"));
                        let Some((deadline, _, server)) = next else { break };
                        now = f64::max(now, deadline);
                        list[server] = (now + 1.0 / weights[server], entries, server);
                        entries += 1;
                        if up[server] {
                            expected = Some(server as u32);
                            break;
                        }
                    }
                    let picked = edf.pick(|s| weights[s as usize], |s| up[s as usize]);
                    prop_assert_eq!(picked, expected);
                }
            }
        }
    }

    /// Weights without equal deadlines: Envoy may order these in another way.
    #[test]
    fn a_start_after_some_selections_is_as_if_they_had_been_made() {
        let weights = [1.0, 2.317, 5.713, 0.931];
        let select = |edf: &mut Edf| edf.pick(|server| weights[server as usize], |_| true);
        let mut plain = Edf::new(&weights, 0);
        let selected: Vec<_> = (0..400).map(|_| select(&mut plain)).collect();
        for selections in 0..300 {
            let mut edf = Edf::new(&weights, selections);
            for expected in &selected[selections as usize..][..20] {
                assert_eq!(select(&mut edf), *expected, "after {selections}");
            }
        }
    }
}
