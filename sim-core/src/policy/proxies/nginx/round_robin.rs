//! NGINX's smooth weighted round robin among the servers with the lowest score.
//!
//! In a *turn*, every usable server with the lowest score adds its effective weight to its *current
//! weight*. The server with the highest current weight wins, and loses the sum of all gains.
//!
//! NGINX scans all servers in each turn. This file selects the same servers in O(distinct weights +
//! log servers), because a usable server is in one of three places:
//!
//! 1. Usually, it is in the [`Bucket`] of its score and weight. The servers of a bucket gain equally, so
//!    a turn only increments the bucket's counter, and only the winner changes its position.
//! 2. After a failure, it gains less than the others. It is then in the short list `reduced_servers`,
//!    which each turn scans.
//! 3. After it has won and its request has raised its score, it is *deferred*: it joins no bucket until
//!    the lowest score exceeds its old score. Usually its response arrives first, which saves two moves.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};

use crate::policy::common::ranking::ChangeTracker;
use crate::policy::common::tournament_tree::{from_ordered_bits, to_ordered_bits};
use crate::util::ids::ServerId;

/// When a selection counts as a turn of smooth weighted round robin.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TakeTurn {
    /// Even without a tie, so that a lone server also regains effective weight.
    Always,
    /// Only if several servers share the lowest score.
    OnTie,
}

/// The weights and scores of all servers, arranged so that a turn needs no scan.
///
/// A method that takes a [`ChangeTracker`] marks the servers for which the caller must call
/// [`Self::set_score`] before the next selection.
#[derive(Debug, Default)]
pub(super) struct SmoothRoundRobin {
    /// One element per server.
    peers: Vec<Peer>,
    /// The configured weights, each of them once.
    distinct_weights: Vec<f64>,
    /// Every bucket that has had a server. None is removed, so that the indices stay valid.
    buckets: Vec<Bucket>,
    bucket_indices: BTreeMap<BucketKey, u32>,
    /// The bucket that was looked up last. The next lookup is usually for the same one.
    last_bucket_index: u32,
    /// The keys and indices of the non-empty buckets, sorted by key.
    filled_buckets: Vec<(BucketKey, u32)>,
    /// The usable servers with a reduced effective weight and their scores, sorted by ID.
    reduced_servers: Vec<(ServerId, f64)>,
    /// The winner of the last turn, while it belongs to a bucket but has no entry with its new deficit.
    last_winner: Option<ServerId>,
    /// The deferred servers. Some may have rejoined a bucket since.
    deferred: Vec<ServerId>,
    /// The score of every deferred server is higher than this.
    deferred_above: f64,
}

/// The weights of one server, and the place in which it is kept.
#[derive(Debug, Default)]
struct Peer {
    /// Index of the server's configured weight in [`SmoothRoundRobin::distinct_weights`].
    weight_index: u32,
    /// Index of the bucket that the server is in, if any.
    bucket: Option<u32>,
    /// In a bucket, the server's *deficit*: the bucket's gain so far minus the server's current weight. A
    /// turn changes only the deficit of its winner. It is encoded by [`to_ordered_bits`], and is exact if
    /// the weights are whole numbers.
    deficit_bits: u64,
    /// Whether the server is in [`SmoothRoundRobin::deferred`].
    is_deferred: bool,
    /// What the server gains in a turn. It is below the configured weight after a failure.
    effective_weight: f64,
    /// The current weight outside a bucket. It is 0 in a bucket, where the deficit replaces it.
    current_weight: f64,
}

impl SmoothRoundRobin {
    /// Creates the state with every server at its full weight. No server is usable until it has a score.
    pub(super) fn new(weights: &[f64]) -> Self {
        let mut distinct_weights: Vec<f64> = Vec::new();
        let mut peers = Vec::with_capacity(weights.len());
        for &weight in weights {
            let existing = distinct_weights
                .iter()
                .position(|known| known.total_cmp(&weight).is_eq());
            let weight_index = existing.unwrap_or_else(|| {
                distinct_weights.push(weight);
                distinct_weights.len() - 1
            });
            peers.push(Peer {
                weight_index: weight_index as u32,
                effective_weight: weight,
                ..Peer::default()
            });
        }

        Self {
            peers,
            distinct_weights,
            deferred_above: f64::INFINITY,
            ..Self::default()
        }
    }

    /// Returns the configured weight of `server`.
    #[inline]
    pub(super) fn weight(&self, server: ServerId) -> f64 {
        self.distinct_weights[self.peers[server].weight_index as usize]
    }

    /// Lowers the effective weight of `server` by `loss`, but not below 0. Call [`Self::set_score`] for the
    /// server before the next selection.
    #[inline]
    pub(super) fn reduce_weight(&mut self, server: ServerId, loss: f64) {
        let peer = &mut self.peers[server];
        peer.effective_weight = (peer.effective_weight - loss).max(0.0);
    }

    /// Returns the lowest score of the usable servers that are not deferred, or infinity without any.
    #[inline]
    pub(super) fn lowest_score(&self) -> f64 {
        let in_buckets = match self.filled_buckets.first() {
            Some(&((score_bits, _), _)) => f64::from_bits(score_bits),
            None => f64::INFINITY,
        };
        self.reduced_servers
            .iter()
            .fold(in_buckets, |lowest, &(_, score)| lowest.min(score))
    }

    /// Returns whether a deferred server may tie with or beat the `lowest` score of the others.
    #[inline]
    pub(super) fn may_deferred_compete(&self, lowest: f64) -> bool {
        lowest > self.deferred_above
    }

    /// Ends the deferral of all servers, which then need their scores again.
    #[inline]
    pub(super) fn recall_deferred(&mut self, tracker: &mut ChangeTracker) {
        self.deferred_above = f64::INFINITY;
        for server in self.deferred.drain(..) {
            self.peers[server].is_deferred = false;
            tracker.mark(server);
        }
    }

    /// Returns the winner among the servers with the `lowest` score, or `None` if no server is usable.
    #[expect(clippy::inline_always, reason = "every selection calls it")]
    #[inline(always)]
    pub(super) fn select(
        &mut self,
        lowest: f64,
        take_turn: TakeTurn,
        tracker: &mut ChangeTracker,
    ) -> Option<ServerId> {
        let turn = self.start_turn(lowest);
        if turn.servers == 0 {
            return None;
        }
        let server = turn.winner;

        // A winner in a bucket has already gained weight in `start_turn`, so it must lose weight even
        // without a tie.
        let is_tie = turn.servers > 1;
        if take_turn == TakeTurn::Always || is_tie || self.peers[server].bucket.is_some() {
            self.finish_turn(&turn, lowest, tracker);
        }

        Some(server)
    }

    /// Finds the winner among the servers with the `lowest` score. The servers in buckets gain their
    /// weight here, but `reduced_servers` gain theirs only in [`Self::finish_turn`].
    #[expect(clippy::inline_always, reason = "every selection calls it")]
    #[inline(always)]
    fn start_turn(&mut self, lowest: f64) -> Turn {
        let mut turn = Turn::EMPTY;

        for &((score_bits, _), bucket_index) in &self.filled_buckets {
            if score_bits != lowest.to_bits() {
                break;
            }
            let bucket = &mut self.buckets[bucket_index as usize];
            // The first server of a bucket has its highest current weight.
            if let Some(server) = bucket.first(bucket_index, &self.peers) {
                let (_, weight_index) = bucket.key;
                let weight = self.distinct_weights[weight_index as usize];
                let deficit = from_ordered_bits(self.peers[server].deficit_bits);
                let current_weight = weight * bucket.turns - deficit;
                turn.join(bucket.servers, server, current_weight, weight);
                bucket.turns += 1.0;
            }
        }

        for &(server, score) in &self.reduced_servers {
            if score <= lowest {
                let peer = &self.peers[server];
                turn.join(1, server, peer.current_weight, peer.effective_weight);
            }
        }

        turn
    }

    /// Lets the `reduced_servers` with the `lowest` score gain their weight, and takes the sum of all
    /// gains from the winner.
    #[expect(clippy::inline_always, reason = "nearly every selection calls it")]
    #[inline(always)]
    fn finish_turn(&mut self, turn: &Turn, lowest: f64, tracker: &mut ChangeTracker) {
        if !self.reduced_servers.is_empty() {
            self.advance_reduced_servers(lowest, tracker);
        }

        let server = turn.winner;
        let peer = &mut self.peers[server];
        if peer.bucket.is_some() {
            // In a bucket, a higher deficit stands for a lower current weight.
            peer.deficit_bits =
                to_ordered_bits(from_ordered_bits(peer.deficit_bits) + turn.total_gain);
            self.last_winner = Some(server);
        } else {
            peer.current_weight -= turn.total_gain;
            tracker.mark(server);
        }
    }

    /// Runs one turn for the `reduced_servers` with the `lowest` score: each gains its effective
    /// weight, which then recovers by 1.
    fn advance_reduced_servers(&mut self, lowest: f64, tracker: &mut ChangeTracker) {
        let reduced_servers = self.reduced_servers.iter();
        for &(server, _) in reduced_servers.filter(|(_, score)| *score <= lowest) {
            let peer = &mut self.peers[server];
            peer.current_weight += peer.effective_weight;
            peer.effective_weight =
                self.distinct_weights[peer.weight_index as usize].min(peer.effective_weight + 1.0);
            tracker.mark(server);
        }
    }

    /// Gives the last winner the entry with its new deficit. This waits until the next selection, because
    /// a winner that is deferred in the meantime needs no entry.
    #[inline]
    pub(super) fn reinsert_last_winner(&mut self) {
        if let Some(server) = self.last_winner.take()
            && let Some(bucket_index) = self.peers[server].bucket
        {
            self.buckets[bucket_index as usize].push(bucket_index, server, &self.peers);
        }
    }

    /// Records that the score of `server` has risen. Defers the server if it has just won.
    #[inline]
    pub(super) fn record_higher_score(&mut self, server: ServerId, tracker: &mut ChangeTracker) {
        if self.last_winner != Some(server) {
            return tracker.mark(server);
        }
        self.last_winner = None;
        let peer = &mut self.peers[server];
        if let Some(bucket_index) = peer.bucket {
            let (score_bits, _) = self.buckets[bucket_index as usize].key;
            self.deferred_above = self.deferred_above.min(f64::from_bits(score_bits));
            if !std::mem::replace(&mut peer.is_deferred, true) {
                self.deferred.push(server);
            }
            self.leave_bucket(server);
        }
    }

    /// Moves a server to the place for `score`, which is `None` if the server is not usable. Returns
    /// whether its bucket has changed, and always false for a server that was deferred.
    #[inline]
    pub(super) fn set_score(&mut self, server: ServerId, score: Option<f64>) -> bool {
        let Peer {
            weight_index,
            bucket: old_bucket,
            is_deferred,
            effective_weight,
            ..
        } = self.peers[server];

        // A usable server is in a bucket if it has its full weight, and otherwise in `reduced_servers`.
        let has_full_weight = effective_weight >= self.distinct_weights[weight_index as usize];
        if !has_full_weight || !self.reduced_servers.is_empty() {
            let reduced_score = if has_full_weight { None } else { score };
            set_sorted(&mut self.reduced_servers, server, reduced_score);
        }

        let new_key = match score {
            Some(score) if has_full_weight => Some((score.to_bits(), weight_index)),
            _ => None,
        };
        let old_key = old_bucket.map(|bucket_index| self.buckets[bucket_index as usize].key);
        if old_key == new_key {
            return false;
        }

        self.leave_bucket(server);
        if let Some(key) = new_key {
            self.join_bucket(server, key);
        }

        let was_deferred = old_bucket.is_none() && is_deferred;
        !was_deferred
    }

    /// Adds a server to the bucket for `key`, and turns its current weight into a deficit.
    #[inline]
    fn join_bucket(&mut self, server: ServerId, key: BucketKey) {
        let (_, weight_index) = key;
        let bucket_index = self.bucket_for(key);
        let peer = &mut self.peers[server];
        let bucket = &mut self.buckets[bucket_index as usize];

        peer.bucket = Some(bucket_index);
        let current_weight = std::mem::take(&mut peer.current_weight);
        let gain_so_far = self.distinct_weights[weight_index as usize] * bucket.turns;
        peer.deficit_bits = to_ordered_bits(gain_so_far - current_weight);

        bucket.servers += 1;
        if bucket.servers == 1 {
            set_sorted(&mut self.filled_buckets, key, Some(bucket_index));
        }
        bucket.push(bucket_index, server, &self.peers);
    }

    /// Removes a server from its bucket, if any, and restores its explicit current weight.
    #[inline]
    fn leave_bucket(&mut self, server: ServerId) {
        let peer = &mut self.peers[server];
        if let Some(bucket_index) = peer.bucket.take() {
            let bucket = &mut self.buckets[bucket_index as usize];
            let gain_so_far = self.distinct_weights[peer.weight_index as usize] * bucket.turns;
            peer.current_weight = gain_so_far - from_ordered_bits(peer.deficit_bits);
            bucket.servers -= 1;
            if bucket.servers == 0 {
                set_sorted(&mut self.filled_buckets, bucket.key, None);
            }
        }
    }

    /// Returns the index of the bucket with this key, creating the bucket if necessary.
    #[inline]
    fn bucket_for(&mut self, key: BucketKey) -> u32 {
        let Self {
            buckets,
            bucket_indices,
            last_bucket_index,
            ..
        } = self;
        if buckets
            .get(*last_bucket_index as usize)
            .is_none_or(|bucket| bucket.key != key)
        {
            *last_bucket_index = *bucket_indices.entry(key).or_insert_with(|| {
                buckets.push(Bucket {
                    key,
                    turns: 0.0,
                    servers: 0,
                    by_deficit: BinaryHeap::new(),
                });
                buckets.len() as u32 - 1
            });
        }
        *last_bucket_index
    }
}

/// One turn of smooth weighted round robin. Each server that takes part gains its effective weight.
/// The server with the highest current weight then wins, and loses the sum of all gains.
struct Turn {
    /// The number of servers that take part.
    servers: usize,
    total_gain: f64,
    /// The server with the highest current weight so far. The lowest ID wins a tie.
    winner: ServerId,
    winner_weight: f64,
}

impl Turn {
    const EMPTY: Self = Self {
        servers: 0,
        total_gain: 0.0,
        winner: ServerId(u32::MAX),
        winner_weight: f64::NEG_INFINITY,
    };

    /// Adds a number of `servers` with the same `gain`. Among them, `leader` has the highest
    /// `current_weight`.
    #[inline]
    fn join(&mut self, servers: usize, leader: ServerId, current_weight: f64, gain: f64) {
        self.servers += servers;
        self.total_gain += gain * servers as f64;

        let weight = current_weight + gain;
        if weight > self.winner_weight || (weight >= self.winner_weight && leader < self.winner) {
            self.winner = leader;
            self.winner_weight = weight;
        }
    }
}

/// Identifies a bucket: the bits of a score, which sort like the score, and the index of a weight.
type BucketKey = (u64, u32);

/// The servers that have the same weight and score.
#[derive(Debug)]
struct Bucket {
    key: BucketKey,
    /// Number of turns in which this bucket has taken part. Its gain so far is this number times its weight.
    turns: f64,
    servers: usize,
    /// A min-heap of entries that pack a deficit above a server ID. Outdated entries are dropped
    /// lazily.
    by_deficit: BinaryHeap<Reverse<u128>>,
}

impl Bucket {
    /// Returns the server with the lowest deficit. `bucket_index` is the index of this bucket.
    #[inline]
    fn first(&mut self, bucket_index: u32, peers: &[Peer]) -> Option<ServerId> {
        while let Some(entry) = self.by_deficit.peek() {
            if is_current(entry, bucket_index, peers) {
                return Some(ServerId(entry.0 as u32));
            }
            self.by_deficit.pop();
        }
        None
    }

    /// Adds an entry for a server of this bucket, with the deficit that it has now.
    #[inline]
    fn push(&mut self, bucket_index: u32, server: ServerId, peers: &[Peer]) {
        let entry = u128::from(peers[server].deficit_bits) << 32 | u128::from(server.0);
        self.by_deficit.push(Reverse(entry));

        // Compacting only a heap that is mostly outdated spreads its cost over many pushes.
        if self.by_deficit.len() > 4 * self.servers + 64 {
            self.compact(bucket_index, peers);
        }
    }

    /// Drops outdated and duplicate entries.
    #[cold]
    fn compact(&mut self, bucket_index: u32, peers: &[Peer]) {
        let mut entries = std::mem::take(&mut self.by_deficit).into_vec();
        entries.retain(|entry| is_current(entry, bucket_index, peers));
        // A server that left and returned with the same deficit has several current entries.
        entries.sort_unstable();
        entries.dedup();
        self.by_deficit = entries.into();
    }
}

/// Returns whether a heap entry still matches its server's bucket and deficit.
#[inline]
fn is_current(&Reverse(entry): &Reverse<u128>, bucket_index: u32, peers: &[Peer]) -> bool {
    let peer = &peers[entry as u32 as usize];
    peer.deficit_bits == (entry >> 32) as u64 && peer.bucket == Some(bucket_index)
}

/// Inserts or replaces `key` in a list that is sorted by key, or removes it if `value` is `None`.
#[inline(never)]
fn set_sorted<K: Ord + Copy, V>(list: &mut Vec<(K, V)>, key: K, value: Option<V>) {
    match (list.binary_search_by_key(&key, |&(key, _)| key), value) {
        (Ok(at), Some(value)) => list[at].1 = value,
        (Ok(at), None) => _ = list.remove(at),
        (Err(at), Some(value)) => list.insert(at, (key, value)),
        (Err(_), None) => {}
    }
}
