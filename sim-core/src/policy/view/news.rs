//! Merges that need more than the fast path: heartbeats of servers that were unavailable, and all heartbeats
//! where the scenario asks for it.
//!
//! Such a merge records what was known before. The records are read once per control step, by server. Only the
//! first record of a server counts: of two heartbeats that arrive together, the older one may come second.

use super::barred::{Bar, KNOWN_AT_START, Reasons};
use super::inspector::Inspector;
use super::{ServerState, View};
use crate::base::ids::ServerId;
use crate::messages::{Report, Stage};
use crate::policy::fleet::Fleet;

/// What is known of a server, in a record before the merge.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Heard {
    pub server: ServerId,
    /// Why it was not in use.
    pub reasons: Reasons,
    /// When the previous heartbeat was sent [quanta].
    pub stamp: u32,
    /// Version of the previous heartbeat, 0: none.
    pub version: u32,
}

#[derive(Clone, Debug)]
pub struct News {
    /// A merge is recorded if the previous heartbeat is older; `u32::MAX`: always. Above [`super::barred::BARRED`].
    pub(super) floor: u32,
    heard: Vec<Heard>,
    inspector: Option<Box<Inspector>>,
}

impl News {
    pub fn new(fleet: &Fleet) -> Self {
        Self {
            floor: if fleet.trust.is_some() {
                u32::MAX
            } else {
                KNOWN_AT_START
            },
            heard: Vec::new(),
            inspector: fleet
                .trust
                .map(|trust| Box::new(Inspector::new(fleet, trust))),
        }
    }
}

impl View {
    /// Starts a control step: merges are recorded if the previous heartbeat is older than `oldest_live`.
    pub fn listen(&mut self, oldest_live: u32) {
        self.recent.take();
        if self.news.floor != u32::MAX {
            self.news.floor = oldest_live;
        }
    }

    /// Takes the records of the control step, one per server, in the order of servers.
    pub fn take_heard(&mut self) -> Vec<Heard> {
        let mut heard = std::mem::take(&mut self.news.heard);
        heard.sort_by_key(|record| record.server);
        heard.dedup_by_key(|record| record.server);
        heard
    }

    pub fn known_state(&self, server: ServerId) -> Heard {
        let Bar { stamp, reasons } = self.bar_at(server, self.states[server].sent_quantum);
        Heard {
            server,
            reasons,
            stamp,
            version: self.versions[server],
        }
    }

    pub const fn has_heard(&self) -> bool {
        !self.news.heard.is_empty()
    }

    pub fn inspector(&mut self) -> Option<&mut Inspector> {
        self.news.inspector.as_deref_mut()
    }

    pub fn inspected(&self) -> Option<&Inspector> {
        self.news.inspector.as_deref()
    }

    /// Perfect information: takes over the true state of a server.
    #[inline]
    pub fn see(&mut self, report: &Report, up: bool) {
        let server = ServerId(report.server);
        self.versions[server] = 0;
        self.merge(report);
        if up {
            self.unbar(server, Reasons::DOWN);
        } else {
            self.bar(server, Reasons::DOWN);
        }
    }

    /// The rest of a merge that is recorded; false if the heartbeat is rejected. `before` and `version` are
    /// what [`View::merge`] has replaced.
    #[cold]
    #[inline(never)]
    pub(super) fn merge_closely(
        &mut self,
        report: &Report,
        version: u32,
        before: &ServerState,
    ) -> bool {
        let server = ServerId(report.server);
        let Bar { stamp, reasons } = self.bar_at(server, before.sent_quantum);
        let mut report = *report;
        if let Some(inspector) = &mut self.news.inspector {
            let Some(amended) = inspector.inspect(&report, before) else {
                self.states[server] = *before;
                self.versions[server] = version;
                return false;
            };
            report = amended;
        }
        self.news.heard.push(Heard {
            server,
            reasons,
            stamp,
            version,
        });
        let mut state = ServerState::new(&report, before.own, self.own_sends);
        if let Some(inspector) = &self.news.inspector
            && let Some(own_ns) = inspector.own_latency_ns(report.server, report.version)
        {
            let own = before.own.min(u32::from(u16::MAX)) as u16;
            (state.latency_ns, state.others) = (own_ns, if self.own_sends { 0 } else { own });
        }
        self.states[server] = state;
        if !reasons.is_empty() || report.stage != Stage::Serving {
            self.merge_barred(&report, reasons);
        }
        true
    }

    /// A heartbeat that is not newer than what is known.
    #[cold]
    pub(super) fn turn_away(&mut self, report: &Report) -> bool {
        let version = self.held(ServerId(report.server));
        if let (Some(inspector), Some(version)) = (&mut self.news.inspector, version) {
            inspector.turn_away(report, version);
        }
        false
    }
}
