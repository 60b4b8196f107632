//! A table with one entry per server, and the exchange by which two nodes reconcile their copies.
//!
//! A merge keeps the entry with the higher rank, so merging is commutative, associative and
//! idempotent. As a result, lost, late and duplicated messages are harmless, and a node keeps no
//! state about its peers. All copies converge as long as every pair of nodes keeps exchanging
//! entries.
//!
//! An exchange consists of these messages, with the initiator on the left and its peer on the
//! right:
//!
//! ```text
//! Sketch  ->
//!         <- Entries    what the initiator lacks, unless the mode is `push`
//!         <- Wanted     what the peer lacks, unless the mode is `pull`
//! Entries ->
//! ```
//!
//! The sketch is a rateless invertible Bloom lookup table (Yang, Gilad and Alizadeh, "Practical
//! Rateless Set Reconciliation", 2024). Its first symbol is a checksum of the table. If the
//! checksums differ, the initiator streams further symbols until the peer has decoded the
//! difference. The cost of an exchange therefore depends on the size of the difference, not on the
//! size of the table.
//!
//! The encoding itself is not simulated. Instead, the peer compares the two tables directly, and
//! counts the bytes of as many symbols as the paper says are needed. Streaming the symbols takes no
//! simulated time, and only the first symbol can be lost.

use std::cmp::Ordering;
use std::sync::Arc;

use crate::config::{GossipConfig, GossipMode, GossipPayload};
use crate::util::ids::ServerId;
use crate::util::rng::mix;

/// The size of a message header: sender (4), kind (2) and count (2).
pub(super) const HEADER_BYTES: u64 = 8;
/// The size of a server ID.
const ID_BYTES: u64 = 4;
/// The size of one symbol of a sketch: server ID (4), version (4), checksum (4) and count (1).
const SYMBOL_BYTES: u64 = 13;
/// The mean number of symbols needed to decode an entry that is in only one of two tables. This is
/// the highest value in Yang et al. (2024), where it falls to 1.35 for large differences.
const SYMBOLS_PER_DIFFERENCE: f64 = 1.72;
/// The number of servers that share a checksum, so that a comparison can skip them together. It
/// affects only the speed of the simulation.
const BLOCK_SERVERS: usize = 64;

/// What a [`Table`] holds about one server.
pub(crate) trait Entry: Copy {
    /// The size of the entry in a message.
    const BYTES: u64;

    /// Returns the ID of the server that the entry describes.
    fn server(&self) -> ServerId;

    /// Returns the precedence of the entry. Of two entries for a server, the higher rank wins.
    fn rank(&self) -> u64;
}

/// The highest-ranked entry that a node has seen for each server. A clone is a cheap snapshot.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Table<E>(Arc<Rows<E>>);

#[derive(Clone, Debug, PartialEq)]
struct Rows<E> {
    entries: Vec<Option<E>>,
    /// For each block of [`BLOCK_SERVERS`] entries, the XOR of their hashes.
    checksums: Vec<u64>,
}

/// A message of an exchange between two [`Table`]s.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Exchange<E> {
    /// Starts an exchange of the entries that differ from this snapshot.
    Sketch(Table<E>, GossipMode),
    /// Requests the entries of these servers.
    Wanted(Vec<ServerId>),
    /// Entries that the receiver lacks.
    Entries(Vec<E>),
    /// Requests the receiver's whole table.
    AskAll,
    /// The sender's whole table.
    Full {
        /// A snapshot of the table.
        table: Table<E>,
        /// Whether the sender requests the receiver's whole table in return.
        wants_reply: bool,
    },
}

impl<E: Entry> Exchange<E> {
    /// Returns the size of the message on the wire, without packet headers.
    pub(crate) fn bytes(&self) -> u64 {
        let body_bytes = match self {
            Self::Sketch(..) => SYMBOL_BYTES,
            Self::Wanted(servers) => ID_BYTES * servers.len() as u64,
            _ => E::BYTES * self.entries().count() as u64,
        };
        HEADER_BYTES + body_bytes
    }

    /// Returns the entries that the receiver must merge.
    pub(crate) fn entries(&self) -> impl Iterator<Item = &E> {
        let (listed, whole_table): (&[E], &[Option<E>]) = match self {
            Self::Entries(entries) => (entries, &[]),
            Self::Full { table, .. } => (&[], &table.0.entries),
            _ => (&[], &[]),
        };
        listed.iter().chain(whole_table.iter().flatten())
    }
}

/// How a node responds to an [`Exchange`] message.
#[derive(Debug)]
pub(crate) struct Reply<E> {
    /// The messages for the sender.
    pub(crate) messages: Vec<Exchange<E>>,
    /// The size of the symbols that the sender had to stream after the first one of its sketch.
    pub(crate) streamed_bytes: u64,
}

/// How a node's table differs from that of a peer.
struct Difference<E> {
    /// The entries that the peer lacks.
    newer: Vec<E>,
    /// The servers for which the peer holds a higher-ranked entry.
    older: Vec<ServerId>,
    /// The number of entries that are in only one of the tables. If the tables hold different
    /// entries for a server, both entries count.
    size: u64,
}

impl<E: Entry> Table<E> {
    /// Creates an empty table for the server IDs below `servers`.
    pub(crate) fn new(servers: u32) -> Self {
        Self(Arc::new(Rows {
            entries: vec![None; servers as usize],
            checksums: vec![0; (servers as usize).div_ceil(BLOCK_SERVERS)],
        }))
    }

    /// Returns the entry of `server`, or `None` if the node has not heard of it.
    pub(crate) fn get(&self, server: ServerId) -> Option<E> {
        self.0.entries[server]
    }

    /// Stores `entry` if it outranks the server's current entry. Returns whether it was stored.
    pub(crate) fn merge(&mut self, entry: &E) -> bool {
        let known = self.get(entry.server());
        if known.is_some_and(|known| known.rank() >= entry.rank()) {
            return false;
        }
        let hash = |entry: &E| mix(mix(u64::from(entry.server().0) + 1) ^ entry.rank());
        let rows = Arc::make_mut(&mut self.0);
        let index = entry.server().index();
        rows.checksums[index / BLOCK_SERVERS] ^= known.as_ref().map_or(0, hash) ^ hash(entry);
        rows.entries[index] = Some(*entry);
        true
    }

    /// Returns the first message of an exchange in the direction `mode`.
    pub(crate) fn start_exchange(&self, config: &GossipConfig, mode: GossipMode) -> Exchange<E> {
        match (config.payload, mode) {
            (GossipPayload::Delta | GossipPayload::Status, _) => {
                Exchange::Sketch(self.clone(), mode)
            }
            (GossipPayload::Full, GossipMode::Pull) => Exchange::AskAll,
            (GossipPayload::Full, _) => Exchange::Full {
                table: self.clone(),
                wants_reply: mode == GossipMode::PushPull,
            },
        }
    }

    /// Returns the reply to `message`. The caller then merges [`Exchange::entries`].
    pub(crate) fn reply(&self, config: &GossipConfig, message: &Exchange<E>) -> Reply<E> {
        let mut messages = Vec::new();
        let mut streamed_bytes = 0;

        match message {
            Exchange::Sketch(peer_table, mode) => {
                let Difference { newer, older, size } = self.compare(peer_table);
                let symbols = libm::ceil(size as f64 * SYMBOLS_PER_DIFFERENCE) as u64;
                streamed_bytes = SYMBOL_BYTES * symbols.saturating_sub(1);

                if *mode != GossipMode::Push {
                    messages.extend(split(config, &newer, E::BYTES).map(Exchange::Entries));
                }
                if *mode != GossipMode::Pull {
                    messages.extend(split(config, &older, ID_BYTES).map(Exchange::Wanted));
                }
            }
            Exchange::Wanted(servers) => {
                // An entry is missing if the node has restarted since it sent the sketch.
                let entries: Vec<E> = servers.iter().filter_map(|&id| self.get(id)).collect();
                messages.extend(split(config, &entries, E::BYTES).map(Exchange::Entries));
            }
            Exchange::AskAll
            | Exchange::Full {
                wants_reply: true, ..
            } => messages.push(Exchange::Full {
                table: self.clone(),
                wants_reply: false,
            }),
            Exchange::Entries(_) | Exchange::Full { .. } => {}
        }

        Reply {
            messages,
            streamed_bytes,
        }
    }

    fn compare(&self, peer: &Self) -> Difference<E> {
        let mut newer = Vec::new();
        let mut older = Vec::new();
        let mut size = 0;

        let local = &*self.0;
        let remote = &*peer.0;
        for (index, block) in local.entries.chunks(BLOCK_SERVERS).enumerate() {
            if local.checksums[index] == remote.checksums[index] {
                continue;
            }

            for (ours, theirs) in block.iter().zip(&remote.entries[index * BLOCK_SERVERS..]) {
                let our_rank = ours.as_ref().map(E::rank);
                let their_rank = theirs.as_ref().map(E::rank);
                match our_rank.cmp(&their_rank) {
                    Ordering::Equal => continue,
                    Ordering::Greater => newer.extend(ours),
                    Ordering::Less => older.extend(theirs.as_ref().map(E::server)),
                }
                size += u64::from(ours.is_some()) + u64::from(theirs.is_some());
            }
        }

        Difference { newer, older, size }
    }
}

/// Splits `items` of `item_bytes` each into lists that fit into one packet, so that a lost packet
/// loses only its items.
pub(super) fn split<'a, T: Clone>(
    config: &GossipConfig,
    items: &'a [T],
    item_bytes: u64,
) -> impl Iterator<Item = Vec<T>> + use<'a, T> {
    let per_packet = (u64::from(config.mtu_bytes) - HEADER_BYTES) / item_bytes;
    items.chunks(per_packet as usize).map(<[T]>::to_vec)
}
