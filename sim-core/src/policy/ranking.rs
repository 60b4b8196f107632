//! Selects the server with the least key without a scan: the order is kept from one selection to the next, and only
//! servers with news are looked at again. O(log servers) for each of them.
//!
//! All are looked at, O(servers), when heartbeats may have become too old, and after changes that nobody announced.

use super::prelude::*;
use super::view::Outlook;
use crate::base::queues::Queues;
use crate::base::ties::Ties;
use crate::base::tournament::Tournament;

/// Share of selections after which builds with assertions look at all servers: one in this many.
const CHECKED: Nanos = 64;

/// The servers that may have changed since the last selection. [`Policy::watch`] keeps it informed.
#[derive(Debug, Default)]
pub struct Watch {
    changed: Vec<u32>,
    /// How long the others stay as they are. `None`: all have to be looked at.
    outlook: Option<Outlook>,
    servers: usize,
}

impl Watch {
    #[inline]
    pub fn note(&mut self, server: ServerId) {
        if self.outlook.is_some() {
            self.changed.push(server.0);
            if self.changed.len() > self.servers {
                self.outlook = None;
            }
        }
    }

    /// The known state of a server has changed.
    #[inline]
    pub fn note_report(&mut self, server: ServerId, state: &ServerState) {
        if let Some(outlook) = &mut self.outlook {
            outlook.follow(state);
            self.note(server);
        }
    }

    #[inline]
    pub fn note_response(
        &mut self,
        server: ServerId,
        state: &ServerState,
        response: &AttemptResult,
    ) {
        if response.status == Some(Status::Full) {
            // The load balancer marks the server as full.
            self.note_report(server, state);
        } else {
            self.note(server);
        }
    }

    /// Calls `look` for every server that may have changed, in order of ids. It returns whether the server has.
    pub fn update(&mut self, candidates: &Candidates<'_>, mut look: impl FnMut(u32) -> bool) {
        if self
            .outlook
            .is_some_and(|outlook| candidates.is_within(&outlook))
        {
            // News come in no fixed order, and some servers have several.
            self.changed.extend(candidates.excluded());
            match &mut self.changed[..] {
                // The usual case: one request was sent, and one has ended.
                [one, other] if one != other => {
                    (*one, *other) = ((*one).min(*other), (*one).max(*other));
                }
                [] | [_] => {}
                _ => {
                    self.changed.sort_unstable();
                    self.changed.dedup();
                }
            }
        } else {
            self.changed.clear();
            self.changed.extend(0..candidates.len());
            self.servers = candidates.len() as usize;
            self.outlook = Some(candidates.outlook());
        }
        for &server in &self.changed {
            look(server);
        }
        self.changed.clear();
        if cfg!(debug_assertions) && candidates.at_ns().is_multiple_of(CHECKED) {
            assert!(
                (0..candidates.len()).all(|server| !look(server)),
                "a change was missed"
            );
        }
        // It is excluded from this selection only.
        self.changed.extend(candidates.excluded());
    }
}

#[derive(Debug)]
pub struct Ranking {
    pub watch: Watch,
    order: Order,
}

#[derive(Debug)]
enum Order {
    First(Tournament),
    Oldest(Queues),
    Random(Ties),
}

/// Which one of several servers with the least key is selected.
#[derive(Clone, Copy, Debug)]
pub enum Winner {
    /// That with the lowest number of a change, then the lowest id. For keys that are mostly different.
    First,
    /// The same for few different keys.
    Oldest,
    Random,
}

impl Ranking {
    pub fn new(fleet: &Fleet, winner: Winner) -> Self {
        let servers = fleet.servers as usize;
        let order = match winner {
            Winner::First => Order::First(Tournament::new(servers)),
            Winner::Oldest => Order::Oldest(Queues::new(servers)),
            Winner::Random => Order::Random(Ties::new(servers)),
        };
        Self {
            watch: Watch::default(),
            order,
        }
    }

    /// The eligible server with the least key. `rank` gives the key of a server, and the number of its last change.
    pub fn choose(
        &mut self,
        candidates: &Candidates<'_>,
        gate: bool,
        stream: &mut Stream,
        mut rank: impl FnMut(u32, &ServerState) -> (f64, u64),
    ) -> Option<ServerId> {
        let Self { watch, order } = self;
        watch.update(candidates, |server| {
            let state = candidates.state(server);
            let is_eligible = candidates.is_eligible_by(server, state, gate);
            let entry = is_eligible.then(|| rank(server, state));
            match order {
                Order::First(tournament) => {
                    tournament.set(server, entry.map(|(key, change)| (key, change as f64)))
                }
                Order::Oldest(queues) => queues.set(server, entry),
                Order::Random(ties) => ties.set(server, entry.map(|(key, _)| key)),
            }
        });
        let server = match order {
            Order::First(tournament) => tournament.first().map(|(server, _)| server),
            Order::Oldest(queues) => queues.first(),
            Order::Random(ties) => ties.draw(stream),
        };
        server.map(ServerId)
    }
}
