//! Envoy's weighted round robin, which spreads turns evenly by earliest deadline first (EDF).
//!
//! The server with the earliest deadline is selected. Its next deadline is `now + 1 / weight`,
//! where `now` is the latest deadline selected so far and the weight is the current one. Ties are
//! first in, first out. A load balancer starts as if it had already made a random number of
//! selections.
//!
//! With reported weights, the schedule is rebuilt at each update, as in Envoy. Envoy also rebuilds
//! it when a server's health changes; here an ineligible server loses its turn instead. After
//! several lost turns in a row, an O(servers) scan finds the eligible server with the earliest
//! deadline. A server that was ineligible for a long time gets one overdue turn, not all that it
//! missed.
//!
//! Traefik uses the same schedule, but servers with equal deadlines take turns in the order of its
//! binary heap, which differs from round to round.
//!
//! Cost: O(log servers). Source: Envoy `ROUND_ROBIN` (`EdfLoadBalancerBase`, `EdfScheduler`).

use crate::policy::common::tournament_tree::TournamentTree;
use crate::policy::common::weights::{Weights, WeightsConfig};
use crate::policy::prelude::*;
use crate::util::rng::mix;

/// Envoy's limit on the number of selections that a random start skips.
const MAX_SKIPPED_SELECTIONS: u32 = 429_496_729;

settings! {
    /// Settings of the `edf_weighted_round_robin` policy, which comes from Envoy.
    pub struct EdfWeightedRoundRobinConfig {
        /// Where the weights come from.
        .. weights: WeightsConfig = WeightsConfig::default();
        /// The start point, tie-breaking and capacity gate of the schedule.
        .. schedule: ScheduleConfig = ScheduleConfig::default();
    }

    /// Settings of an earliest-deadline-first schedule.
    #[derive(Copy, Eq)]
    pub struct ScheduleConfig {
        /// Start each load balancer at a random point of the schedule. If false, all load balancers
        /// move in lockstep. `early`: start within the first round, which favors heavy servers, as
        /// in Envoy up to 1.29.
        "random_start" => random_start: Option<bool> = Some(true), OrWord("early", Flag);
        /// Order of servers with equal deadlines. `first_in`: the same in every round, as in Envoy.
        /// `heap`: different in each round, as in Traefik, so that a server does not always follow
        /// the same one.
        "ties" => ties: TurnTies = TurnTies::FirstIn, OneOf;
        /// Skip servers whose estimated load has reached their capacity.
        "capacity_gate" => capacity_gate: Gate = Gate::Off, CapacityGate;
    }

    /// The order of servers with equal deadlines.
    #[derive(Copy, Eq)]
    pub enum TurnTies {
        /// In the order in which they were scheduled, as in Envoy.
        "first_in" => FirstIn;
        /// In the order of a binary heap, which differs from round to round, as in Traefik.
        "heap" => Heap;
    }
}

impl Parameters for EdfWeightedRoundRobinConfig {
    fn requirements(&self) -> Requirements {
        self.weights.requirements()
    }

    fn slow_start(&self) -> SlowStartRule {
        SlowStartRule::ScalesWeights
    }

    fn build(&self, context: &PolicyContext, _: NodeId, stream: &mut SimRng) -> PolicyState {
        boxed(Schedule::new(
            context,
            &self.weights,
            self.schedule,
            0.0,
            stream,
        ))
    }
}

/// An earliest-deadline-first schedule over the servers of one load balancer.
#[derive(Debug)]
pub(crate) struct Schedule {
    weights: Weights,
    edf: Edf,
    /// Used instead of `edf` with `ties = "heap"`.
    heap: GoHeap,
    config: ScheduleConfig,
    /// Decides where the schedule starts. As in Envoy, it is reused for every rebuild.
    seed: u32,
    /// At a server's turn, its weight is divided by `(in_flight + 1)` to this power.
    bias: f64,
}

impl Schedule {
    /// Creates a schedule, which is filled at the first selection. A `bias` of 0 gives plain
    /// weighted round robin.
    pub(crate) fn new(
        context: &PolicyContext,
        weights: &WeightsConfig,
        config: ScheduleConfig,
        bias: f64,
        stream: &mut SimRng,
    ) -> Self {
        let seed = if config.random_start == Some(false) {
            0
        } else {
            stream.next_u32()
        };
        let weights = Weights::new(context, weights);
        Self {
            weights,
            edf: Edf::new(&[], 0),
            heap: GoHeap::default(),
            config,
            seed,
            bias,
        }
    }

    /// Starts the schedule again after the weights or the servers have changed.
    fn rebuild(&mut self) {
        let weights = &mut self.weights;
        weights.fill_with_median();
        let by_position: Vec<f64> = (0..weights.members.len)
            .map(|position| weights.at(position))
            .collect();

        if self.config.ties == TurnTies::Heap {
            self.heap = GoHeap::new(&by_position, self.seed);
        }

        let starts_in_first_round = self.config.random_start.is_none();
        let skip_limit = if starts_in_first_round {
            weights.members.len
        } else {
            MAX_SKIPPED_SELECTIONS
        };
        let skipped_selections = self.seed.checked_rem(skip_limit).unwrap_or(0);
        self.edf = Edf::new(&by_position, skipped_selections);
    }
}

impl Policy for Schedule {
    /// Selects the eligible server with the earliest deadline. Its next deadline follows from its
    /// current weight: `weight * slow start factor / (in flight + 1)^bias`.
    fn choose(&mut self, candidates: &Candidates<'_>, _: &mut SimRng) -> Option<ServerId> {
        let has_changed = self.weights.update(candidates);
        if has_changed {
            self.rebuild();
        }

        let Self {
            weights,
            edf,
            heap,
            config,
            bias,
            ..
        } = self;
        // The schedulers identify a server by its position among the members, not by its ID.
        let server = |position| weights.members.server(position);
        let weight = |position| {
            let weight = weights.at(position) * candidates.slow_start_factor(server(position));
            if *bias == 0.0 {
                return weight;
            }
            let in_flight = candidates.state(server(position)).local_in_flight;
            let active = in_flight - candidates.pending_attempts(server(position));
            weight / libm::pow(f64::from(active) + 1.0, *bias)
        };
        let is_eligible = |position| candidates.is_eligible(server(position), config.capacity_gate);

        let picked = match config.ties {
            TurnTies::Heap => heap.pick(weight, is_eligible),
            TurnTies::FirstIn => edf.pick(weight, is_eligible),
        };
        picked.map(server)
    }

    fn on_load_signal(&mut self, note: &SignalMessage, at_ns: Nanos) {
        self.weights.on_load_signal(note, at_ns);
    }
}

/// Returns the number of turns that a server with this `weight` has strictly before `time`.
fn turns_before(time: f64, weight: f64) -> f64 {
    let turns = (time * weight).floor();
    // The last of these turns may be at `time` itself, or even later because of rounding.
    if turns / weight < time {
        turns
    } else {
        (turns - 1.0).max(0.0)
    }
}

/// Envoy's scheduler: servers ordered by deadline, then by when they were scheduled. Time is in
/// units of `1 / weight`.
#[derive(Debug)]
struct Edf {
    order: TournamentTree,
    now: f64,
    /// The sequence number of the next entry.
    entries: f64,
}

impl Edf {
    /// Creates the schedule for the positions `0..n` with these positive weights, as it is after
    /// `selections` selections. A server has its turns at the multiples of `1 / weight`.
    fn new(weights: &[f64], selections: u32) -> Self {
        let order = TournamentTree::new(weights.len());
        let mut edf = Self {
            order,
            now: 0.0,
            entries: 1.0,
        };

        // Replaying all selections would be slow, so jump to the time that they take.
        let time = f64::from(selections) / weights.iter().sum::<f64>();
        let mut remaining = selections;
        for (position, weight) in (0..).zip(weights) {
            let turns = turns_before(time, *weight);
            remaining = remaining.saturating_sub(turns as u32);

            let last_turn = turns / weight;
            let deadline = (turns + 1.0) / weight;
            edf.now = edf.now.max(last_turn);
            // Among equal deadlines, the server with the earliest previous turn comes first.
            edf.order.set(position, Some((deadline, last_turn - time)));
        }

        // Replay the few selections that were rounded off.
        for _ in 0..remaining {
            let picked = edf.pick(|position| weights[position as usize], |_| true);
            if picked.is_none() {
                break;
            }
        }

        edf
    }

    /// Selects the next eligible server. Ineligible servers before it lose their turns.
    fn pick(
        &mut self,
        weight: impl Fn(u32) -> f64,
        is_eligible: impl Fn(u32) -> bool,
    ) -> Option<u32> {
        for _ in 0..MAX_RANDOM_DRAWS {
            let (position, _) = self.order.first()?;
            self.reschedule(position, weight(position));
            if is_eligible(position) {
                return Some(position);
            }
        }
        let turns = (0..).map_while(|position| Some((self.order.get(position)?, position)));
        let eligible = turns.filter(|&(_, position)| is_eligible(position));
        let (_, position) =
            eligible.reduce(|first, other| if other < first { other } else { first })?;
        self.reschedule(position, weight(position));
        Some(position)
    }

    /// Schedules the next turn of the server at `position`.
    fn reschedule(&mut self, position: u32, weight: f64) {
        let (deadline, _) = self.order.get(position).unwrap_or_default();
        self.now = self.now.max(deadline);
        self.order
            .set(position, Some((self.now + 1.0 / weight, self.entries)));
        self.entries += 1.0;
    }
}

/// Traefik's scheduler: pairs of deadline and position in a binary heap that orders ties exactly like
/// Go's `container/heap`.
#[derive(Debug, Default)]
struct GoHeap(Vec<(f64, u32)>);

impl GoHeap {
    /// Creates the heap for the positions `0..n` with these weights. They are inserted in an order
    /// shuffled by `seed`, or in ID order if it is 0.
    fn new(weights: &[f64], seed: u32) -> Self {
        let mut order: Vec<u32> = (0..weights.len() as u32).collect();
        if seed > 0 {
            order.sort_by_cached_key(|&position| mix(u64::from(seed) << 32 | u64::from(position)));
        }
        let mut heap = Self::default();
        for position in order {
            heap.push((1.0 / weights[position as usize], position));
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

    /// Selects the next eligible server. Ineligible servers before it lose their turns.
    fn pick(
        &mut self,
        weight: impl Fn(u32) -> f64,
        is_eligible: impl Fn(u32) -> bool,
    ) -> Option<u32> {
        if !self.0.iter().any(|&(_, position)| is_eligible(position)) {
            return None;
        }
        loop {
            let (deadline, position) = self.pop()?;
            self.push((deadline + 1.0 / weight(position), position));
            if is_eligible(position) {
                return Some(position);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    /// The expected orders come from a Python port of Go's `container/heap` and Traefik's `wrr.go`.
    #[test]
    fn turns_in_a_heap_change_their_order() {
        let mut heap = GoHeap::new(&[1.0; 10], 0);
        let turns: Vec<_> = (0..30)
            .filter_map(|_| heap.pick(|_| 1.0, |_| true))
            .collect();
        assert_eq!(turns[..10], [0, 9, 1, 3, 7, 8, 4, 2, 5, 6]);
        assert_eq!(turns[10..20], [5, 6, 7, 1, 0, 9, 3, 2, 8, 4]);
        assert_eq!(turns[20..], [8, 4, 0, 7, 5, 6, 1, 2, 9, 3]);
        assert_eq!(heap.pick(|_| 1.0, |position| position == 2), Some(2));
        assert_eq!(heap.pick(|_| 1.0, |_| false), None);
    }

    /// A change of the servers. A position beyond the last server wraps around.
    #[derive(Clone, Copy, Debug)]
    enum Change {
        SetWeight {
            position: usize,
            weight: f64,
        },
        ToggleEligibility {
            position: usize,
        },
        /// Only this server and every 19th from there stay eligible, so that most turns are skipped.
        LeaveFewEligible {
            position: usize,
        },
    }

    fn any_weight() -> impl Strategy<Value = f64> {
        prop_oneof![Just(1.0), Just(2.0), Just(5.0), Just(0.3)]
    }

    fn any_change() -> impl Strategy<Value = Change> {
        (0_usize..40, 0.1_f64..9.0, 0_u32..3).prop_map(|(position, weight, choice)| match choice {
            0 => Change::SetWeight { position, weight },
            1 => Change::ToggleEligibility { position },
            _ => Change::LeaveFewEligible { position },
        })
    }

    /// A server in the [`Model`].
    struct ModelServer {
        weight: f64,
        is_eligible: bool,
        deadline: f64,
        /// Breaks ties between deadlines in favor of the one that was set first.
        sequence: usize,
    }

    /// The scheduler's rule, with an unsorted list.
    struct Model {
        servers: Vec<ModelServer>,
        now: f64,
        next_sequence: usize,
    }

    impl Model {
        fn new(weights: &[f64]) -> Self {
            let server = |(sequence, &weight): (usize, &f64)| ModelServer {
                weight,
                is_eligible: true,
                deadline: 1.0 / weight,
                sequence,
            };
            Self {
                servers: weights.iter().enumerate().map(server).collect(),
                now: 0.0,
                next_sequence: weights.len(),
            }
        }

        fn apply(&mut self, change: Change) {
            let count = self.servers.len();
            match change {
                Change::SetWeight { position, weight } => {
                    self.servers[position % count].weight = weight;
                }
                Change::ToggleEligibility { position } => {
                    self.servers[position % count].is_eligible ^= true;
                }
                Change::LeaveFewEligible { position } => {
                    for (index, server) in self.servers.iter_mut().enumerate() {
                        server.is_eligible = index % 19 == position % 19;
                    }
                }
            }
        }

        /// Gives turns to the servers until one is eligible. The last turn considers only eligible servers.
        fn pick(&mut self) -> Option<u32> {
            for turn in 0..=MAX_RANDOM_DRAWS {
                let (position, server) = (0..)
                    .zip(&mut self.servers)
                    .filter(|(_, server)| turn < MAX_RANDOM_DRAWS || server.is_eligible)
                    .min_by(|(_, a), (_, b)| {
                        a.deadline
                            .total_cmp(&b.deadline)
                            .then(a.sequence.cmp(&b.sequence))
                    })?;

                self.now = self.now.max(server.deadline);
                server.deadline = self.now + 1.0 / server.weight;
                server.sequence = self.next_sequence;
                self.next_sequence += 1;
                if server.is_eligible {
                    return Some(position);
                }
            }
            None
        }
    }

    /// Applies the changes, and compares some selections of the scheduler and the model after each.
    fn compare_with_model(weights: &[f64], changes: Vec<Change>) {
        let mut edf = Edf::new(weights, 0);
        let mut model = Model::new(weights);
        for change in changes {
            model.apply(change);
            for _ in 0..7 {
                let expected = model.pick();
                let server = |position: u32| &model.servers[position as usize];
                let picked = edf.pick(
                    |position| server(position).weight,
                    |position| server(position).is_eligible,
                );
                assert_eq!(picked, expected);
            }
        }
    }

    proptest! {
        /// Compares with an unsorted list while weights change and servers, often many, become
        /// ineligible.
        #[test]
        fn the_earliest_deadline_is_selected(
            weights in proptest::collection::vec(any_weight(), 1..40),
            changes in proptest::collection::vec(any_change(), 1..60),
        ) {
            compare_with_model(&weights, changes);
        }
    }

    /// The weights avoid equal deadlines, which Envoy may order differently.
    #[test]
    fn skipping_selections_equals_making_them() {
        let weights = [1.0, 2.317, 5.713, 0.931];
        let select = |edf: &mut Edf| edf.pick(|position| weights[position as usize], |_| true);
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
