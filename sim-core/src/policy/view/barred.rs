//! Servers that must not be used, however recent their heartbeats are.
//!
//! A selection tests one number: `sent_quantum >= oldest_live`. The known state of a *barred* server has
//! [`BARRED`] there, below every `oldest_live`. A table of these few servers keeps the true value and the reasons.
//!
//! Invariants
//! 1. `sent_quantum` is `BARRED` exactly while a reason is in effect.
//! 2. A barred server without an entry in the table is unknown, and nothing else.
//! 3. While no reason of an entry is in effect, its `stamp` is outdated: the known state has the true one.

use std::collections::BTreeMap;

use super::{ServerState, View};
use crate::base::ids::ServerId;
use crate::messages::{Report, Stage};

/// In place of the time of a heartbeat. No heartbeat has it.
pub const BARRED: u32 = 0;

/// For a server known from the start, before its first heartbeat: as if it had sent one at time 0.
pub const KNOWN_AT_START: u32 = 1;

/// A set of reasons not to use a server.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Reasons(u8);

impl Reasons {
    pub const NONE: Self = Self(0);
    /// No heartbeat has arrived yet.
    pub const UNKNOWN: Self = Self(1);
    /// It announced that it accepts no new requests.
    pub const DRAINING: Self = Self(2);
    /// It announced that it leaves for good.
    pub const GONE: Self = Self(4);
    pub const CHECKS_FAILED: Self = Self(8);
    pub const EJECTED: Self = Self(16);
    /// It is down; only with perfect information.
    pub const DOWN: Self = Self(64);
    /// The present request was sent to it before; for the time of one selection.
    pub const TRIED: Self = Self(128);
    /// Decided by the newest heartbeat alone. Such a server is not used even if all servers are unhealthy.
    pub const UNUSABLE: Self = Self(1 | 2 | 4);

    #[must_use]
    pub const fn with(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    #[must_use]
    pub const fn without(self, other: Self) -> Self {
        Self(self.0 & !other.0)
    }

    /// Whether the sets share a reason.
    pub const fn has(self, other: Self) -> bool {
        self.0 & other.0 != 0
    }

    pub const fn is_empty(self) -> bool {
        self.0 == 0
    }

    const fn at(stage: Stage) -> Self {
        match stage {
            Stage::Serving => Self::NONE,
            Stage::Draining => Self::DRAINING,
            Stage::Leaving => Self::GONE,
        }
    }
}

/// What a known state does not show.
#[derive(Clone, Copy, Debug)]
pub(super) struct Bar {
    /// The true `sent_quantum`.
    pub(super) stamp: u32,
    pub(super) reasons: Reasons,
}

#[derive(Clone, Debug, Default)]
pub struct Barred {
    pub(super) table: BTreeMap<u32, Bar>,
    pub(super) unknown: u32,
    /// Reasons without effect at present.
    pub(super) waived: Reasons,
}

impl View {
    /// Why a server must not be used. O(log barred) unless the server is in use.
    pub fn reasons(&self, server: ServerId) -> Reasons {
        self.bar_at(server, self.states[server].sent_quantum)
            .reasons
    }

    /// When the newest heartbeat of a server was sent, by its clock [quanta]; 0 before the first.
    pub fn stamp(&self, server: ServerId) -> u32 {
        let Bar { stamp, .. } = self.bar_at(server, self.states[server].sent_quantum);
        if self.versions[server] == 0 { 0 } else { stamp }
    }

    /// For a server whose known state has this `sent_quantum`.
    pub(super) fn bar_at(&self, server: ServerId, sent_quantum: u32) -> Bar {
        match self.barred.table.get(&server.0) {
            Some(&bar) if sent_quantum == BARRED => bar,
            Some(&bar) => Bar {
                stamp: sent_quantum,
                ..bar
            },
            None if sent_quantum == BARRED => Bar {
                stamp: BARRED,
                reasons: Reasons::UNKNOWN,
            },
            None => Bar {
                stamp: sent_quantum,
                reasons: Reasons::NONE,
            },
        }
    }

    /// Number of known servers.
    pub const fn known(&self) -> u32 {
        self.states.len() as u32 - self.barred.unknown
    }

    /// Number of known servers that nothing speaks against but perhaps silence. O(barred servers).
    pub fn healthy(&self) -> u32 {
        let lasting = Reasons(u8::MAX).without(Reasons::TRIED);
        self.known().saturating_sub(self.count_barred(lasting))
    }

    /// Some reasons are without effect at present.
    pub const fn has_waived(&self) -> bool {
        !self.barred.waived.is_empty()
    }

    /// Number of servers with one of these reasons, without the unknown ones.
    pub fn count_barred(&self, reasons: Reasons) -> u32 {
        self.barred
            .table
            .values()
            .filter(|bar| bar.reasons.has(reasons))
            .count() as u32
    }

    /// Adds reasons not to use a server.
    pub fn bar(&mut self, server: ServerId, reasons: Reasons) {
        let before = self.bar_at(server, self.states[server].sent_quantum);
        self.settle(server, before.stamp, before.reasons.with(reasons));
    }

    /// Removes reasons. True if the server can be used from now on and could not before: its policy must be
    /// told ([`crate::policy::Policy::on_report`]).
    #[inline]
    pub fn unbar(&mut self, server: ServerId, reasons: Reasons) -> bool {
        if !self.barred.table.contains_key(&server.0) {
            return false;
        }
        let before = self.states[server].sent_quantum;
        let bar = self.bar_at(server, before);
        self.settle(server, bar.stamp, bar.reasons.without(reasons));
        before == BARRED && self.states[server].sent_quantum != BARRED
    }

    /// Suspends the effect of these reasons and no others. Returns the servers that can be used from now on and
    /// could not before, in order. O(barred log barred) if something changes.
    pub fn waive(&mut self, reasons: Reasons) -> Vec<ServerId> {
        debug_assert!(
            !reasons.has(Reasons::UNUSABLE),
            "what a heartbeat says stays in effect"
        );
        if self.barred.waived == reasons {
            return Vec::new();
        }
        self.barred.waived = reasons;
        // In a panic, silent servers are available.
        self.recent.take();
        let mut servers: Vec<_> = self.barred.table.keys().copied().map(ServerId).collect();
        servers.retain(|&server| self.unbar(server, Reasons::NONE));
        servers
    }

    /// Forgets all heartbeats of a server. Own requests in flight stay counted.
    pub fn forget(&mut self, server: ServerId) {
        self.changes += 1;
        let before = self.reasons(server);
        self.barred.unknown += u32::from(!before.has(Reasons::UNKNOWN));
        let state = &mut self.states[server];
        *state = ServerState {
            own: state.own,
            ..ServerState::default()
        };
        self.versions[server] = 0;
        self.barred.table.remove(&server.0);
    }

    /// Updates the reasons after a merge that concerns them.
    pub(super) fn merge_barred(&mut self, report: &Report, before: Reasons) {
        if before.has(Reasons::UNKNOWN) {
            self.barred.unknown -= 1;
            if report.server >= self.reach {
                self.reach = report.server + 1;
                self.pool_changes += 1;
            }
        }
        let reasons = before
            .without(Reasons::UNUSABLE)
            .with(Reasons::at(report.stage));
        self.settle(ServerId(report.server), report.sent_quantum, reasons);
    }

    fn settle(&mut self, server: ServerId, stamp: u32, reasons: Reasons) {
        if reasons.is_empty() || reasons == Reasons::UNKNOWN {
            self.barred.table.remove(&server.0);
        } else {
            self.barred.table.insert(server.0, Bar { stamp, reasons });
        }
        self.changes += 1;
        let in_effect = !reasons.without(self.barred.waived).is_empty();
        self.states[server].sent_quantum = if in_effect { BARRED } else { stamp };
        if !in_effect
            && let Some(recent) = self.recent.get_mut()
            && let Err(place) = recent.binary_search(&server.0)
        {
            recent.insert(place, server.0);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::policy::tests;
    use proptest::prelude::*;

    const SERVERS: usize = 4;

    proptest! {
        /// Against a table that keeps version, time and reasons of every server openly.
        #[test]
        fn a_barred_view_equals_the_plain_one(
            known in 0..=SERVERS,
            acts in proptest::collection::vec((0..12, 0..SERVERS, 1_u32..30), 1..60),
        ) {
            let id = |server| ServerId(server as u32);
            let mut view = tests::view(SERVERS as u32, 1);
            (known..SERVERS).for_each(|server| view.forget(id(server)));
            let start = |server| if server < known { Reasons::NONE } else { Reasons::UNKNOWN };
            let mut plain: Vec<_> = (0..SERVERS).map(|server| (0, 0, start(server))).collect();
            let mut waived = Reasons::NONE;
            let is_usable = |plain: &[(u32, u32, Reasons)], waived| -> Vec<bool> {
                plain.iter().map(|server| server.2.without(waived).is_empty()).collect()
            };
            for (act, s, number) in acts {
                let before = is_usable(&plain, waived);
                // Reasons found by the load balancer; suspicion ends with heartbeats only where all are recorded.
                let why = Reasons([8, 16, 64, 24][number as usize % 4]);
                let mut freed = None;
                match act {
                    0..4 => {
                        // The server's clock is wrong: its time does not order heartbeats.
                        let sent_quantum = 1 + crate::base::rng::mix(number.into()) as u32 % 50;
                        let stages = [Stage::Serving, Stage::Draining, Stage::Leaving];
                        let stage = stages[number as usize / 2 % 3];
                        if number > plain[s].0 {
                            let kept = plain[s].2.without(Reasons(7 | 32));
                            plain[s] = (number, sent_quantum, kept.with(Reasons::at(stage)));
                        }
                        let (server, version, rest) = (s as u32, number, Report::default());
                        view.merge(&Report { server, version, sent_quantum, stage, ..rest });
                    }
                    4..7 => {
                        plain[s].2 = plain[s].2.with(why);
                        view.bar(id(s), why);
                    }
                    7..10 => {
                        plain[s].2 = plain[s].2.without(why);
                        freed = Some(if view.unbar(id(s), why) { vec![id(s)] } else { Vec::new() });
                    }
                    10 => {
                        plain[s] = (0, 0, Reasons::UNKNOWN);
                        view.forget(id(s));
                    }
                    _ => {
                        waived = Reasons((number as u8 % 8) << 3);
                        freed = Some(view.waive(waived));
                    }
                }
                let usable = is_usable(&plain, waived);
                if let Some(freed) = freed {
                    let expected = (0..SERVERS).filter(|&s| usable[s] && !before[s]).map(id);
                    prop_assert_eq!(freed, expected.collect::<Vec<_>>(), "{} {}", act, s);
                }
                for (server, &(version, stamp, reasons)) in plain.iter().enumerate() {
                    let expected = if usable[server] { stamp.max(KNOWN_AT_START) } else { BARRED };
                    let found = view.states[id(server)].sent_quantum;
                    prop_assert_eq!(found, expected, "{} {}", act, server);
                    prop_assert_eq!(view.stamp(id(server)), stamp, "{} {}", act, server);
                    prop_assert_eq!(view.versions[id(server)], version);
                    prop_assert_eq!(view.reasons(id(server)), reasons, "{} {}", act, server);
                }
                let unknown = plain.iter().filter(|server| server.2.has(Reasons::UNKNOWN)).count();
                prop_assert_eq!(view.known() as usize, SERVERS - unknown);
            }
        }
    }
}
