//! What NGINX's policies share: smooth weighted round robin, and servers that have failed.
//!
//! Source: `ngx_http_upstream_round_robin.c` and the modules `least_conn`, `random` and `least_time`. A server with
//! `max_fails` failures gets no requests for `fail_timeout`, then one per `fail_timeout`; the first success after that
//! ends it. Each failure takes `weight / max_fails` off the effective weight (not below 0), each turn gives 1 back. A
//! failure is an attempt that was refused, lost or timed out. Errors count only if they are retried (`proxy_next_upstream`).
//!
//! Different from NGINX: weights are real numbers, and time is in nanoseconds instead of seconds.
//!
//! **Speed.** NGINX scans all servers. Here those of one weight and one score are in a queue, in the order of what the
//! scan compares: O(weights + log servers) for a selection.
//!
//! 1. In a turn every fit server with the least score gains its effective weight, and the one selected loses the sum. So
//!    the order within a queue stays, and what all of it have gained is one number: their weight times its turns.
//! 2. The rank in a queue is that number less the current weight. Both are exact if weights are whole numbers.
//! 3. Servers without their whole effective weight gain other amounts. They are in no queue but in the list `weak`.
//! 4. A request raises the score of the server selected. This one is parked: it enters the queue of its new score when the
//!    least score exceeds the one it had. Mostly its response comes before.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};

use super::prelude::*;
use super::ranking::Watch;
use crate::base::tournament::{number, ordered};
use crate::model::failure::FailureKind;

settings! {
    #[derive(Copy, Eq)]
    pub struct NginxConfig {
        /// Failures after which a server gets nothing for the fail_timeout; 0: never. Lower: failures have more
        /// weight.
        "max_fails" => max_fails: u32 = 1, count(..).of("failures");
        /// How long a server that has failed gets nothing, and then one request. Longer: fewer requests are lost
        /// on it.
        "fail_timeout" => fail_timeout_ns: Nanos = 10 * SECOND, POSITIVE_TIME;
        "capacity_gate" => capacity_gate: bool = false, Gate;
    }
}

#[derive(Debug, Default)]
struct Peer {
    class: u32,
    /// Where the server is, and its rank there as [`ordered`].
    queue: Option<u32>,
    rank: u64,
    /// It is in the list of parked servers.
    is_parked: bool,
    effective: f64,
    /// 0 in a queue: its rank tells.
    current: f64,
    fails: u32,
    /// It was selected again a `fail_timeout` after its last failure.
    is_on_trial: bool,
    /// Last failure, or the last selection that came a `fail_timeout` after this.
    checked_ns: Option<Nanos>,
}

/// The bits of a score, which have its order, and a class.
type Key = (u64, u32);

/// Servers of one weight and one score.
#[derive(Debug)]
struct Queue {
    key: Key,
    turns: f64,
    servers: usize,
    /// The order of its servers, each as rank and number in one. Some entries are out of date.
    order: BinaryHeap<Reverse<u128>>,
}

impl Queue {
    /// The first server. `place`: of this queue.
    #[inline]
    fn first(&mut self, place: u32, all: &[Peer]) -> Option<u32> {
        while let Some(entry) = self.order.peek() {
            if is_current(entry, place, all) {
                return Some(entry.0 as u32);
            }
            self.order.pop();
        }
        None
    }

    /// Enters the rank of a server that is here.
    #[inline]
    fn push(&mut self, place: u32, server: u32, all: &[Peer]) {
        let rank = all[server as usize].rank;
        self.order
            .push(Reverse(u128::from(rank) << 32 | u128::from(server)));
        if self.order.len() > 4 * self.servers + 64 {
            self.clean(place, all);
        }
    }

    #[cold]
    fn clean(&mut self, place: u32, all: &[Peer]) {
        let mut entries = std::mem::take(&mut self.order).into_vec();
        entries.retain(|entry| is_current(entry, place, all));
        // Servers that left and came back with the same rank have several.
        entries.sort_unstable();
        entries.dedup();
        self.order = entries.into();
    }
}

#[inline]
fn is_current(&Reverse(entry): &Reverse<u128>, place: u32, all: &[Peer]) -> bool {
    let peer = &all[entry as u32 as usize];
    peer.rank == (entry >> 32) as u64 && peer.queue == Some(place)
}

/// Changes a list that is in order of keys.
#[inline(never)]
fn set<K: Ord + Copy, V>(list: &mut Vec<(K, V)>, key: K, value: Option<V>) {
    match (list.binary_search_by_key(&key, |&(key, _)| key), value) {
        (Ok(at), Some(value)) => list[at].1 = value,
        (Ok(at), None) => _ = list.remove(at),
        (Err(at), Some(value)) => list.insert(at, (key, value)),
        (Err(_), None) => {}
    }
}

/// All servers. As a policy: smooth weighted round robin.
#[derive(Debug, Default)]
pub struct Peers {
    all: Vec<Peer>,
    config: NginxConfig,
    /// By [`FailureKind`]: whether it counts.
    counts: [bool; FailureKind::COUNT],
    /// There is no other server: it gets requests whatever its failures.
    is_single: bool,
    /// The different weights of servers.
    classes: Vec<f64>,
    queues: Vec<Queue>,
    places: BTreeMap<Key, u32>,
    /// Entered last: the next server mostly goes there too.
    entered: u32,
    /// Places of the queues with servers, in order of keys.
    open: Vec<(Key, u32)>,
    /// The fit servers without their whole effective weight, in order of ids, and their scores.
    weak: Vec<(u32, f64)>,
    /// Selected last. In a queue, but without an entry there.
    selected: Option<u32>,
    /// Servers whose scores are above `parked_above`, except for those that have entered a queue since.
    parked: Vec<u32>,
    parked_above: f64,
    pub watch: Watch,
    /// When the passing of time changes a server.
    due: BinaryHeap<Reverse<(Nanos, u32)>>,
    /// The score of a server changes when it has not been checked for this time, and again each time it has passed.
    pub fades_ns: Option<Nanos>,
}

impl Peers {
    pub fn new(fleet: &Fleet, config: NginxConfig) -> Self {
        let mut classes: Vec<f64> = Vec::new();
        let peer = |&weight: &f64| {
            let known = classes
                .iter()
                .position(|class| class.total_cmp(&weight).is_eq());
            let class = known.unwrap_or_else(|| {
                classes.push(weight);
                classes.len() - 1
            });
            Peer {
                class: class as u32,
                effective: weight,
                ..Peer::default()
            }
        };
        let mut counts = [false; FailureKind::COUNT];
        let always = [
            FailureKind::Refused,
            FailureKind::Lost,
            FailureKind::TimedOut,
        ];
        always
            .iter()
            .chain(&fleet.retry_on)
            .for_each(|&kind| counts[kind as usize] = true);
        let all = fleet.weights.iter().map(peer).collect();
        Self {
            all,
            config,
            counts,
            classes,
            parked_above: f64::INFINITY,
            ..Self::default()
        }
    }

    pub fn weight(&self, server: u32) -> f64 {
        self.classes[self.all[server as usize].class as usize]
    }

    /// Time since a server was checked; `Nanos::MAX`: never.
    pub fn unchecked_ns(&self, server: u32, at_ns: Nanos) -> Nanos {
        self.all[server as usize]
            .checked_ns
            .map_or(Nanos::MAX, |checked_ns| at_ns - checked_ns)
    }

    /// It gets no requests while it was checked within the `fail_timeout`.
    fn has_failed(&self, server: u32) -> bool {
        let max_fails = self.config.max_fails;
        max_fails > 0 && self.all[server as usize].fails >= max_fails
    }

    /// Whether a server may be selected.
    #[inline]
    pub fn is_fit(&self, candidates: &Candidates<'_>, server: u32) -> bool {
        let NginxConfig {
            fail_timeout_ns,
            capacity_gate,
            ..
        } = self.config;
        candidates.is_eligible(server, capacity_gate)
            && !(self.has_failed(server)
                && !self.is_single
                && self.unchecked_ns(server, candidates.at_ns()) <= fail_timeout_ns)
    }

    pub fn select(&mut self, server: u32, at_ns: Nanos) -> ServerId {
        if self.unchecked_ns(server, at_ns) > self.config.fail_timeout_ns {
            self.all[server as usize].is_on_trial = true;
            self.check(server, at_ns);
        }
        ServerId(server)
    }

    fn check(&mut self, server: u32, at_ns: Nanos) {
        self.all[server as usize].checked_ns = Some(at_ns);
        self.watch.note(ServerId(server));
        let fit_again_ns = self
            .has_failed(server)
            .then_some(self.config.fail_timeout_ns + 1);
        let after_ns = fit_again_ns.into_iter().chain(self.fades_ns);
        self.due
            .extend(after_ns.map(|after_ns| Reverse((at_ns.saturating_add(after_ns), server))));
    }

    /// The fit server with the lowest `score / weight`; smooth weighted round robin among equal ones, or if it
    /// `always_turns` also of a single one, which then regains effective weight.
    pub fn least(
        &mut self,
        candidates: &Candidates<'_>,
        always_turns: bool,
        score: impl Fn(&Self, u32) -> f64,
    ) -> Option<ServerId> {
        self.update(candidates, &score);
        let mut least = self.least_score();
        if least > self.parked_above {
            self.parked_above = f64::INFINITY;
            for server in self.parked.drain(..) {
                self.all[server as usize].is_parked = false;
                self.watch.note(ServerId(server));
            }
            self.update(candidates, &score);
            least = self.least_score();
        }
        let Self {
            all,
            classes,
            queues,
            open,
            weak,
            ..
        } = self;
        let (mut best, mut total, mut count) = ((f64::NEG_INFINITY, u32::MAX), 0.0, 0);
        let mut join = |servers: usize, server: u32, current: f64, gain: f64| {
            count += servers;
            total += gain * servers as f64;
            let after = current + gain;
            if after > best.0 || (after >= best.0 && server < best.1) {
                best = (after, server);
            }
        };
        for &(_, place) in open
            .iter()
            .take_while(|((score, _), _)| *score == least.to_bits())
        {
            let queue = &mut queues[place as usize];
            // It has the most of its queue.
            if let Some(server) = queue.first(place, all) {
                let weight = classes[queue.key.1 as usize];
                let current = weight * queue.turns - number(all[server as usize].rank);
                join(queue.servers, server, current, weight);
                queue.turns += 1.0;
            }
        }
        for &(server, _) in weak.iter().filter(|(_, score)| *score <= least) {
            let Peer {
                effective, current, ..
            } = all[server as usize];
            join(1, server, current, effective);
        }
        let (_, server) = best;
        if count == 0 {
            return None;
        }
        // A server that was alone in a queue has gained what it loses.
        if always_turns || count > 1 || all[server as usize].queue.is_some() {
            if !weak.is_empty() {
                self.turn_weak(least);
            }
            let peer = &mut self.all[server as usize];
            if peer.queue.is_some() {
                peer.rank = ordered(number(peer.rank) + total);
                self.selected = Some(server);
            } else {
                peer.current -= total;
                self.watch.note(ServerId(server));
            }
        }
        Some(self.select(server, candidates.at_ns()))
    }

    fn least_score(&self) -> f64 {
        let first = self
            .open
            .first()
            .map_or(f64::INFINITY, |&((score, _), _)| f64::from_bits(score));
        self.weak
            .iter()
            .fold(first, |least, &(_, score)| least.min(score))
    }

    /// Brings the queues up to date.
    fn update(&mut self, candidates: &Candidates<'_>, score: &impl Fn(&Self, u32) -> f64) {
        if let Some(server) = self.selected.take()
            && let Some(place) = self.all[server as usize].queue
        {
            self.queues[place as usize].push(place, server, &self.all);
        }
        while let Some(&Reverse((due_ns, server))) = self.due.peek()
            && due_ns <= candidates.at_ns()
        {
            self.due.pop();
            self.watch.note(ServerId(server));
            let checked_ns = self.all[server as usize].checked_ns.unwrap_or(0);
            let is_valid =
                |&ns: &Nanos| due_ns > checked_ns && (due_ns - checked_ns).is_multiple_of(ns);
            let next_ns = self
                .fades_ns
                .filter(is_valid)
                .map(|ns| due_ns.saturating_add(ns));
            self.due
                .extend(next_ns.map(|next_ns| Reverse((next_ns, server))));
        }
        if self.is_single != candidates.is_single() {
            self.is_single = !self.is_single;
            self.watch = Watch::default();
        }
        let mut watch = std::mem::take(&mut self.watch);
        watch.update(candidates, |server| {
            let is_fit = self.is_fit(candidates, server);
            let score = is_fit.then(|| score(self, server) / self.weight(server));
            self.place(server, score)
        });
        self.watch = watch;
    }

    /// Enters a server with its score; `None`: it is unfit. Returns whether this was a change.
    #[inline]
    fn place(&mut self, server: u32, score: Option<f64>) -> bool {
        let Peer {
            class,
            queue,
            is_parked,
            effective,
            ..
        } = self.all[server as usize];
        let is_whole = effective >= self.classes[class as usize];
        if !is_whole || !self.weak.is_empty() {
            set(&mut self.weak, server, score.filter(|_| !is_whole));
        }
        let key = score
            .filter(|_| is_whole)
            .map(|score| (score.to_bits(), class));
        if queue.map(|place| self.queues[place as usize].key) == key {
            return false;
        }
        self.leave(server);
        if let Some(key) = key {
            let place = self.find(key);
            let (peer, queue) = (
                &mut self.all[server as usize],
                &mut self.queues[place as usize],
            );
            peer.queue = Some(place);
            let current = std::mem::take(&mut peer.current);
            peer.rank = ordered(self.classes[class as usize] * queue.turns - current);
            queue.servers += 1;
            if queue.servers == 1 {
                set(&mut self.open, key, Some(place));
            }
            queue.push(place, server, &self.all);
        }
        queue.is_some() || !is_parked
    }

    fn leave(&mut self, server: u32) {
        let peer = &mut self.all[server as usize];
        if let Some(place) = peer.queue.take() {
            let queue = &mut self.queues[place as usize];
            peer.current = self.classes[peer.class as usize] * queue.turns - number(peer.rank);
            queue.servers -= 1;
            if queue.servers == 0 {
                set(&mut self.open, queue.key, None);
            }
        }
    }

    /// A request was sent to a server, which raises its score.
    pub fn sent(&mut self, server: ServerId) {
        if self.selected != Some(server.0) {
            return self.watch.note(server);
        }
        self.selected = None;
        let peer = &mut self.all[server.index()];
        if let Some(place) = peer.queue {
            let (score, _) = self.queues[place as usize].key;
            self.parked_above = self.parked_above.min(f64::from_bits(score));
            if !std::mem::replace(&mut peer.is_parked, true) {
                self.parked.push(server.0);
            }
            self.leave(server.0);
        }
    }

    /// The place of a queue.
    #[inline]
    fn find(&mut self, key: Key) -> u32 {
        let Self {
            queues,
            places,
            entered,
            ..
        } = self;
        if queues
            .get(*entered as usize)
            .is_none_or(|queue| queue.key != key)
        {
            *entered = *places.entry(key).or_insert_with(|| {
                queues.push(Queue {
                    key,
                    turns: 0.0,
                    servers: 0,
                    order: BinaryHeap::new(),
                });
                queues.len() as u32 - 1
            });
        }
        *entered
    }

    /// Servers with the least score and without their whole effective weight gain what they have of it.
    fn turn_weak(&mut self, least: f64) {
        for &(server, _) in self.weak.iter().filter(|(_, score)| *score <= least) {
            let peer = &mut self.all[server as usize];
            peer.current += peer.effective;
            peer.effective = self.classes[peer.class as usize].min(peer.effective + 1.0);
            self.watch.note(ServerId(server));
        }
    }
}

impl Policy for Peers {
    fn choose(&mut self, candidates: &Candidates<'_>, _: &mut Stream) -> Option<ServerId> {
        self.least(candidates, true, |_, _| 0.0)
    }

    fn on_send(&mut self, server: ServerId, _: &ServerState, _: Nanos) {
        if self.config.capacity_gate {
            self.watch.note(server);
        }
    }

    fn watch(&mut self) -> Option<&mut Watch> {
        Some(&mut self.watch)
    }

    fn on_response(&mut self, server: ServerId, state: &ServerState, response: &AttemptResult) {
        if self.config.capacity_gate || response.status == Some(Status::Full) {
            self.watch.note_response(server, state, response);
        }
        // A client that gives up says nothing about the server.
        let Some(status) = response.status else {
            return;
        };
        let peer = &mut self.all[server.index()];
        if FailureKind::of(status).is_none_or(|kind| !self.counts[kind as usize]) {
            if peer.is_on_trial && peer.fails > 0 {
                peer.fails = 0;
                self.watch.note(server);
            }
            return;
        }
        peer.fails = peer.fails.saturating_add(1);
        peer.is_on_trial = false;
        if self.config.max_fails > 0 {
            let loss = self.classes[peer.class as usize] / f64::from(self.config.max_fails);
            peer.effective = (peer.effective - loss).max(0.0);
        }
        self.check(server.0, response.at_ns);
    }
}
