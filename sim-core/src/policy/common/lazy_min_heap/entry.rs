//! The entries of a [`LazyMinHeap`](super::LazyMinHeap).

/// Key, rank and server id, packed from the highest bits down so that one comparison orders them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Entry(u128);

impl Entry {
    pub(super) const fn new(key: u32, rank: u64, server: u32) -> Self {
        Self((key as u128) << 96 | (rank as u128) << 32 | server as u128)
    }

    pub(super) const fn key(self) -> u32 {
        (self.0 >> 96) as u32
    }

    pub(super) const fn rank(self) -> u64 {
        (self.0 >> 32) as u64
    }

    pub(super) const fn server(self) -> u32 {
        self.0 as u32
    }
}
