//! The slow path of merging, and the log that it writes for failure detection.
//!
//! A heartbeat takes the slow path if its server was unavailable, if it announces that the server
//! is draining or leaving, or if plausibility checks are enabled. The slow path records what was
//! known before the merge, and the records are consumed once per control step. Only the first
//! record of each server is kept, so that the result does not depend on the order in which
//! simultaneous heartbeats are merged.

use super::barred::{Bar, KNOWN_AT_START, Reasons};
use super::inspector::Inspector;
use super::{ServerState, View};
use crate::base::ids::ServerId;
use crate::messages::{Report, Stage};
use crate::policy::fleet::Fleet;

/// What the view knew about a server, usually just before a heartbeat was merged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Heard {
    /// The server that the record describes.
    pub server: ServerId,
    /// Why the server was blocked, if it was.
    pub reasons: Reasons,
    /// When the previous heartbeat was sent, in quanta.
    pub stamp: u32,
    /// The version of the previous heartbeat, or 0 if there was none.
    pub version: u32,
}

/// The state of a view's slow merge path.
#[derive(Clone, Debug)]
pub struct News {
    /// A merge takes the slow path if the previous heartbeat was sent before this quantum.
    /// `u32::MAX` sends every merge there. Always greater than [`super::blocklist::BLOCKED`].
    pub(super) floor: u32,
    records: Vec<Heard>,
    checker: Option<Box<Inspector>>,
}

impl News {
    /// Creates an empty log, with a plausibility checker if the scenario has `[trust]`.
    pub fn new(context: &Fleet) -> Self {
        Self {
            floor: if context.trust.is_some() {
                u32::MAX
            } else {
                KNOWN_AT_START
            },
            records: Vec::new(),
            checker: context
                .trust
                .map(|trust| Box::new(Inspector::new(context, trust))),
        }
    }
}

impl View {
    /// Starts a control step. From now on, a merge is logged if the server's previous heartbeat is
    /// older than `oldest_live`.
    pub fn listen(&mut self, oldest_live: u32) {
        self.recent.take();
        if self.news.floor != u32::MAX {
            self.news.floor = oldest_live;
        }
    }

    /// Removes and returns the first record of each server since the last call, in ID order.
    pub fn take_heard(&mut self) -> Vec<Heard> {
        let mut records = std::mem::take(&mut self.news.records);
        records.sort_by_key(|record| record.server);
        records.dedup_by_key(|record| record.server);
        records
    }

    /// Returns what the view currently knows about `server`, in the form of a log record.
    pub fn known_state(&self, server: ServerId) -> Heard {
        let Bar { stamp, reasons } = self.bar_at(server, self.states[server].sent_quantum);
        Heard {
            server,
            reasons,
            stamp,
            version: self.versions[server],
        }
    }

    /// Returns whether [`Self::take_merge_records`] would return any records.
    pub const fn has_heard(&self) -> bool {
        !self.news.records.is_empty()
    }

    /// Returns the plausibility checker for modification, if checks are enabled.
    pub fn inspector(&mut self) -> Option<&mut Inspector> {
        self.news.checker.as_deref_mut()
    }

    /// Returns the plausibility checker, if checks are enabled.
    pub fn inspected(&self) -> Option<&Inspector> {
        self.news.checker.as_deref()
    }

    /// Overwrites a server's known state with its true state, regardless of versions. Scenarios
    /// with perfect information (`view.oracle`) use this instead of heartbeats.
    #[inline]
    pub fn see(&mut self, heartbeat: &Report, is_up: bool) {
        let server = ServerId(heartbeat.server);
        self.versions[server] = 0;
        self.merge(heartbeat);
        if is_up {
            self.unbar(server, Reasons::DOWN);
        } else {
            self.bar(server, Reasons::DOWN);
        }
    }

    /// Completes and logs a merge that [`View::merge`] began. `version` and `before` are the values
    /// that it replaced. If the heartbeat is implausible, restores them and returns `false`.
    #[cold]
    #[inline(never)]
    pub(super) fn merge_closely(
        &mut self,
        heartbeat: &Report,
        version: u32,
        before: &ServerState,
    ) -> bool {
        let server = ServerId(heartbeat.server);
        let Bar { stamp, reasons } = self.bar_at(server, before.sent_quantum);
        let mut heartbeat = *heartbeat;
        if let Some(checker) = &mut self.news.checker {
            let Some(amended) = checker.inspect(&heartbeat, before) else {
                self.states[server] = *before;
                self.versions[server] = version;
                return false;
            };
            heartbeat = amended;
        }
        self.news.records.push(Heard {
            server,
            reasons,
            stamp,
            version,
        });
        let mut state = ServerState::new(&heartbeat, before.own, self.own_sends);
        if let Some(checker) = &self.news.checker
            && let Some(measured_ns) = checker.own_latency_ns(heartbeat.server, heartbeat.version)
        {
            // The server is quarantined: use local measurements instead of its reports.
            let in_flight = before.own.min(u32::from(u16::MAX)) as u16;
            (state.latency_ns, state.others) =
                (measured_ns, if self.own_sends { 0 } else { in_flight });
        }
        self.states[server] = state;
        if !reasons.is_empty() || heartbeat.stage != Stage::Serving {
            self.merge_barred(&heartbeat, reasons);
        }
        true
    }

    /// Handles a heartbeat that is not newer than the known one. Always returns `false`, the result
    /// of [`View::merge`] for this case.
    #[cold]
    pub(super) fn turn_away(&mut self, heartbeat: &Report) -> bool {
        let version = self.held(ServerId(heartbeat.server));
        if let (Some(checker), Some(version)) = (&mut self.news.checker, version) {
            checker.turn_away(heartbeat, version);
        }
        false
    }
}
