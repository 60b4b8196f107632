//! Subsets: the load balancer knows the servers of its pool only.
//!
//! A server outside the pool is unknown, and its version is `SHUT`, above that of any heartbeat: so merging
//! ignores its heartbeats without a further test.

use super::View;
use crate::base::ids::ServerId;
use crate::base::rng::{Rng, Stream, below};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Pool {
    /// Server ids; in the order of the circle, if there is one.
    pub members: Vec<u32>,
    pub(crate) slice: Option<Slice>,
}

/// A slice of a circle on which each server has a piece of equal length.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Slice {
    /// Length of a piece; the unit of all lengths is `1 / nodes` of it.
    pub(crate) piece: u64,
    /// Start of the slice in its first piece.
    pub(crate) from: u64,
    pub(crate) length: u64,
}

impl Pool {
    pub(crate) fn of(mut servers: Vec<u32>, size: usize) -> Self {
        servers.truncate(size);
        servers.sort_unstable();
        Self {
            members: servers,
            slice: None,
        }
    }

    /// The slice of one of `nodes` load balancers, which covers at least `aperture` servers.
    pub(crate) fn slice(circle: &[u32], node: u32, nodes: u32, aperture: u32) -> Self {
        let servers = circle.len() as u64;
        if servers == 0 {
            return Self::default();
        }
        let piece = u64::from(nodes);
        let parts = (u64::from(aperture) * piece).div_ceil(servers).min(piece);
        let (begin, length) = (u64::from(node) * servers, parts * servers);
        let slice = Slice {
            piece,
            from: begin % piece,
            length,
        };
        // A slice of the whole circle ends in the piece it begins in.
        let pieces = (slice.from + length).div_ceil(piece).min(servers);
        let first = begin / piece;
        let member = |step: u64| circle[((first + step) % servers) as usize];
        Self {
            members: (0..pieces).map(member).collect(),
            slice: Some(slice),
        }
    }

    /// A random server; one on the border of a slice in proportion to its part of it.
    pub fn draw(&self, stream: &mut Stream) -> u32 {
        let members = self.members.len();
        let place = match self.slice {
            None => below(stream, members as u32) as usize,
            Some(Slice {
                piece,
                from,
                length,
            }) => {
                let point = (u128::from(stream.next_u64()) * u128::from(length)) >> 64;
                ((from + point as u64) / piece) as usize % members
            }
        };
        self.members[place]
    }
}

/// In place of the version of a server outside the pool.
const SHUT: u32 = u32::MAX;

impl View {
    /// Whether a server is outside the pool.
    pub fn is_shut(&self, server: ServerId) -> bool {
        self.versions[server] == SHUT
    }

    /// The version of the newest heartbeat, 0 before the first; `None` outside the pool.
    pub fn held(&self, server: ServerId) -> Option<u32> {
        Some(self.versions[server]).filter(|_| !self.is_shut(server))
    }

    /// Adds one to the count of every server of the pool, if there is one.
    pub fn count_pool(&self, counts: &mut [u64]) {
        for &server in self.pool.iter().flat_map(|pool| &pool.members) {
            counts[server as usize] += 1;
        }
    }

    /// Whether a server has joined the pool since the last call.
    pub const fn take_widened(&mut self) -> bool {
        std::mem::replace(&mut self.widened, false)
    }

    /// Changes the pool. Returns the servers that left and those that joined, in order of ids.
    /// The former are forgotten, the latter unknown until their next heartbeat. O(servers).
    pub fn narrow(&mut self, pool: Pool) -> (Vec<ServerId>, Vec<ServerId>) {
        let servers = self.states.len() as u32;
        let mut is_member = vec![false; servers as usize];
        pool.members
            .iter()
            .for_each(|&server| is_member[server as usize] = true);
        let (mut left, mut joined) = (Vec::new(), Vec::new());
        for server in (0..servers).map(ServerId) {
            match (is_member[server.index()], self.is_shut(server)) {
                (true, true) => {
                    self.versions[server] = 0;
                    joined.push(server);
                }
                (false, false) => {
                    self.forget(server);
                    self.versions[server] = SHUT;
                    left.push(server);
                }
                _ => {}
            }
        }
        self.widened |= !joined.is_empty();
        self.pool = Some(pool);
        self.pool_changes += 1;
        (left, joined)
    }
}
