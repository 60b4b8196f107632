//! The entries of a [`LazyMinHeap`](super::LazyMinHeap).

use crate::util::ids::ServerId;

/// Key, rank and server id, packed from the highest bits down so that one comparison orders them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Entry(u128);

impl Entry {
    pub(super) const fn new(key: u32, rank: u64, server: ServerId) -> Self {
        Self((key as u128) << 96 | (rank as u128) << 32 | server.0 as u128)
    }

    pub(super) const fn key(self) -> u32 {
        (self.0 >> 96) as u32
    }

    pub(super) const fn rank(self) -> u64 {
        (self.0 >> 32) as u64
    }

    pub(super) const fn server(self) -> ServerId {
        ServerId(self.0 as u32)
    }
}
