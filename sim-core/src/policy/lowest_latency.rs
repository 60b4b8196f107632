//! The available server below its capacity with the lowest reported mean latency.
//!
//! All load balancers prefer the same few servers until the next heartbeat: `data/scenarios/herd.toml` shows this
//! herding. O(1) while the best server stays the best, O(log servers) for a heartbeat that lowers a latency.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::collections::binary_heap::PeekMut;

use super::prelude::*;
use crate::base::ziggurat::Exponential;
use crate::messages::Report;

settings! {
    pub struct LowestLatencyConfig {
        /// Correct the reported load by the node's own requests since. false: nodes herd until the next
        /// heartbeat.
        "own_sends" => own_sends: bool = true, Flag;
        /// Which of several servers with equal latencies is chosen. id: all nodes prefer the same server.
        "ties" => ties: LatencyTies = LatencyTies::Random, OneOf;
        "capacity_gate" => capacity_gate: bool = true, Gate;
    }

    #[derive(Copy, Eq)]
    pub enum LatencyTies {
        "random" => Random;
        "id" => Id;
    }
}

impl Parameters for LowestLatencyConfig {
    fn corrects_own_sends(&self) -> bool {
        self.own_sends
    }

    fn build(&self, fleet: &Fleet, _: NodeId, stream: &mut Stream) -> SelectionIndex {
        let is_random = self.ties == LatencyTies::Random;
        let rank = |_| if is_random { tie_step(stream) } else { 0 };
        let mut heap = LatencyHeap::new((0..fleet.servers).map(rank).collect());
        (0..fleet.servers).for_each(|server| heap.offer(server, 0));
        SelectionIndex::LowestLatency(LowestLatency { heap, config: self.clone() })
    }
}

#[derive(Debug)]
pub struct LowestLatency {
    heap: LatencyHeap,
    config: LowestLatencyConfig,
}

/// The distance to the next rank of a server that was selected: a step of a Poisson process of rate 1, in fixed point
/// with 24 fractional bits. 2^40 selections fit into 64 bits.
pub fn tie_step(stream: &mut Stream) -> u64 {
    (Exponential::default().draw(stream) * f64::from(1 << 24)) as u64
}

impl Policy for LowestLatency {
    #[inline]
    fn choose(&mut self, candidates: &Candidates<'_>, stream: &mut Stream) -> Option<ServerId> {
        let gate = self.config.capacity_gate;
        let latency_of = |server| {
            (candidates.is_available(server) && (!gate || candidates.has_room(server)))
                .then(|| candidates.state(server).latency_ns.to_bits())
        };
        let server = self.heap.pick(candidates.excluded(), latency_of)?;
        if self.config.ties == LatencyTies::Random {
            self.heap.pass_turn(server, tie_step(stream));
        }
        Some(ServerId(server))
    }

    #[inline]
    fn touch_servers(&self, reports: &[Report]) {
        let touch = |sum, report: &Report| sum ^ self.heap.keyed[report.server as usize];
        std::hint::black_box(reports.iter().fold(0, touch));
    }

    #[inline]
    fn on_report(&mut self, server: ServerId, state: &ServerState) {
        if !self.config.capacity_gate || state.has_room(self.config.own_sends) {
            self.heap.offer(server.0, state.latency_ns.to_bits());
        }
    }

    #[inline]
    fn on_response(&mut self, server: ServerId, state: &ServerState, _: &AttemptResult) {
        self.on_report(server, state);
    }
}

/// Latency, rank and server, from the highest bits down: one comparison orders all three. Latencies are the bits of
/// an `f32`, which order as the numbers do unless they are negative.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Entry(u128);

impl Entry {
    const fn new(latency: u32, rank: u64, server: u32) -> Self {
        Self((latency as u128) << 96 | (rank as u128) << 32 | server as u128)
    }

    const fn latency(self) -> u32 {
        (self.0 >> 96) as u32
    }

    const fn rank(self) -> u64 {
        (self.0 >> 32) as u64
    }

    const fn server(self) -> u32 {
        self.0 as u32
    }
}

/// Finds the eligible server with the least (latency, rank, id), while latencies change far more often than
/// servers are selected.
///
/// 1. An entry is *live* if its latency is `keyed[server]` and its rank is `rank[server]`.
/// 2. Every eligible server has a live entry with at most its present latency. So a latency that falls enters a new
///    entry, which ends the old one; a latency that rises changes nothing until the entry reaches the top.
/// 3. Dead entries are dropped at the top. When there are twice as many entries as servers, the heap is rebuilt with
///    one live entry per server.
///
/// Ties: the ranks of a server are the points of a Poisson process in a virtual time that moves to the rank of the
/// selected server. Such processes have no memory, so each of the tied servers is selected with equal chance.
#[derive(Debug)]
struct LatencyHeap {
    entries: BinaryHeap<Reverse<Entry>>,
    keyed: Vec<u32>,
    rank: Vec<u64>,
    virtual_time: u64,
    /// Live entries of excluded servers, during a selection.
    parked: Vec<Reverse<Entry>>,
}

/// In `keyed`: the server has no live entry. Above every latency.
const NONE: u32 = u32::MAX;

impl LatencyHeap {
    fn new(rank: Vec<u64>) -> Self {
        let entries = BinaryHeap::with_capacity(2 * rank.len() + 1);
        Self { entries, keyed: vec![NONE; rank.len()], rank, virtual_time: 0, parked: Vec::new() }
    }

    /// An eligible server has this latency. O(1) if it has not fallen.
    #[inline]
    fn offer(&mut self, server: u32, latency: u32) {
        if latency < self.keyed[server as usize] {
            self.enter(server, latency);
        }
    }

    fn enter(&mut self, server: u32, latency: u32) {
        if self.entries.len() >= 2 * self.keyed.len() {
            // From the columns: a latency that comes back has several live entries.
            self.entries.clear();
            let all = (0_u32..).zip(self.keyed.iter().zip(&self.rank));
            let live = all.filter(|&(_, (&latency, _))| latency != NONE);
            let entry = |(server, (&latency, &rank))| Reverse(Entry::new(latency, rank, server));
            self.entries.extend(live.map(entry));
        }
        self.keyed[server as usize] = latency;
        self.entries.push(Reverse(Entry::new(latency, self.rank[server as usize], server)));
    }

    /// The best server to which `latency_of` gives a latency, without `exclude`.
    fn pick(
        &mut self,
        exclude: Option<u32>,
        latency_of: impl Fn(u32) -> Option<u32>,
    ) -> Option<u32> {
        let found = loop {
            let Some(mut top) = self.entries.peek_mut() else { break None };
            let Reverse(entry) = *top;
            let (id, server) = (entry.server(), entry.server() as usize);
            if entry.latency() != self.keyed[server] || entry.rank() != self.rank[server] {
                PeekMut::pop(top);
            } else if Some(id) == exclude {
                self.parked.push(PeekMut::pop(top));
            } else {
                match latency_of(id) {
                    Some(latency) if latency == entry.latency() => break Some(id),
                    Some(latency) => {
                        self.keyed[server] = latency;
                        *top = Reverse(Entry::new(latency, entry.rank(), id));
                    }
                    None => {
                        self.keyed[server] = NONE;
                        PeekMut::pop(top);
                    }
                }
            }
        };
        self.entries.extend(self.parked.drain(..));
        found
    }

    /// Moves the rank of the server that was just selected on by `step`.
    #[inline]
    fn pass_turn(&mut self, server: u32, step: u64) {
        let rank = &mut self.rank[server as usize];
        // A server that was unavailable does not get the turns it missed.
        self.virtual_time = self.virtual_time.max(*rank);
        *rank = self.virtual_time + step;
        if let Some(mut top) = self.entries.peek_mut()
            && top.0.server() == server
        {
            *top = Reverse(Entry::new(top.0.latency(), *rank, server));
            return;
        }
        // An excluded server is back above it.
        let latency = std::mem::replace(&mut self.keyed[server as usize], NONE);
        self.enter(server, latency);
    }
}
