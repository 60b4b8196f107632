//! Columns with an entry per server.
//!
//! Servers keep their heartbeat phase. Where load balancers receive many heartbeats per request, columns are sorted by
//! phase: the heartbeats of a tick then concern neighbours in memory, and a lookup by id costs one more access.

use std::ops::{Index, IndexMut};
use std::sync::Arc;

use super::ids::ServerId;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Places {
    /// By server; empty: positions are ids.
    of: Arc<[u32]>,
}

impl Places {
    pub fn in_order(servers: &[u32]) -> Self {
        let mut of = vec![0; servers.len()];
        for (place, &server) in (0..).zip(servers) {
            of[server as usize] = place;
        }
        Self { of: of.into() }
    }

    #[inline]
    pub fn of(&self, server: u32) -> usize {
        self.of.get(server as usize).map_or(server, |&place| place) as usize
    }
}

#[derive(Clone, Debug, PartialEq)]
pub struct ByServer<T> {
    places: Places,
    entries: Vec<T>,
}

impl<T: Clone> ByServer<T> {
    pub fn new(places: &Places, servers: u32, entry: T) -> Self {
        Self {
            places: places.clone(),
            entries: vec![entry; servers as usize],
        }
    }
}

#[expect(clippy::len_without_is_empty, reason = "a fleet has servers")]
impl<T> ByServer<T> {
    #[inline]
    pub const fn len(&self) -> usize {
        self.entries.len()
    }

    #[inline]
    pub fn is_by_phase(&self) -> bool {
        !self.places.of.is_empty()
    }

    /// All entries, in the order of ids.
    pub fn iter(&self) -> impl Iterator<Item = (ServerId, &T)> {
        (0..self.len() as u32)
            .map(ServerId)
            .map(|server| (server, &self[server]))
    }

    /// The position of a server, the same in all columns of a run.
    #[inline]
    pub fn place(&self, server: ServerId) -> usize {
        self.places.of(server.0)
    }

    #[inline]
    pub fn at(&mut self, place: usize) -> &mut T {
        &mut self.entries[place]
    }
}

impl<T> Index<ServerId> for ByServer<T> {
    type Output = T;

    #[inline]
    fn index(&self, server: ServerId) -> &T {
        &self.entries[self.place(server)]
    }
}

impl<T> IndexMut<ServerId> for ByServer<T> {
    #[inline]
    fn index_mut(&mut self, server: ServerId) -> &mut T {
        let place = self.place(server);
        &mut self.entries[place]
    }
}
