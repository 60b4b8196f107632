//! How well the failure detectors of one load balancer work, compared with the actual state of the servers.
//!
//! * *Detection time*: from the crash of a server until it counts as unavailable, for any reason. If it already did, there is
//!   nothing to detect.
//! * *Missed failure*: the server is back before its crash was detected.
//! * *Recovery time*: from the return of a server until it counts as available.
//! * *Discovery time*: from the start of a server until its first heartbeat arrives.
//! * *False failure*: from when a healthy server is marked as failed by silence or health checks until it no longer is,
//!   or is no longer healthy. It is healthy if it has been up since before its last heartbeat.
//!
//! A failure by silence begins one timeout after the last heartbeat was sent, everything else in control steps.

use std::collections::BTreeMap;

use crate::base::ids::ServerId;
use crate::base::time::Nanos;
use crate::config::setup::Setup;
use crate::model::result::DetectionTimes;
use crate::node::partitions::Links;
use crate::node::reachable::ActualState;
use crate::policy::view::barred::{BARRED, Reasons};
use crate::policy::view::news::Heard;
use crate::policy::view::{Freshness, View};

#[derive(Clone, Debug, Default)]
pub struct DetectionTracker {
    /// By server, changes that are not yet detected: whether it came up, and when [quanta].
    pub pending: BTreeMap<u32, (bool, u64)>,
    /// When the next crash may be detected by silence [quanta].
    pub look_due: Option<u64>,
    /// [`View::changes`] at the last look at all of `pending`, unless that has changed.
    looked: Option<u64>,
    /// Healthy servers that are marked as failed: since when [ns]. Without those that have become silent since the last
    /// change of what is known of them.
    mistaken: BTreeMap<u32, Nanos>,
    /// When servers came into the subset [quanta].
    pub entered: BTreeMap<u32, u64>,
    pub started: u64,
    pub detection: DetectionTimes,
}

/// A control step, and the actual state in it.
#[derive(Clone, Copy)]
pub struct Now<'a> {
    pub setup: &'a Setup,
    pub truth: &'a ActualState,
    pub links: &'a Links,
    pub quantum: u64,
}

impl Now<'_> {
    pub fn ns(&self) -> Nanos {
        self.quantum * self.setup.ticks.quantum_ns
    }

    /// Whether `node` is told that its connections to a server that has just gone down or come up have ended.
    pub fn ends_connections(&self, node: u32, server: ServerId) -> bool {
        !self.truth.hangs(server) && !self.links.cut_to_node(server.0, node)
    }

    /// When a server fails by silence whose last heartbeat has this stamp.
    pub fn silent_ns(&self, stamp: u32) -> Nanos {
        u64::from(stamp).saturating_mul(self.setup.ticks.quantum_ns) + self.setup.silence_ns
    }

    /// Whether a server is marked as failed by silence or health checks.
    fn is_failed(&self, known: &Heard) -> bool {
        let is_silent = self.silent_ns(known.stamp) < self.ns();
        !known.reasons.has(Reasons::UNUSABLE)
            && (is_silent || known.reasons.has(Reasons::CHECKS_FAILED))
    }

    pub fn oldest_live(&self) -> u32 {
        Freshness::on_boundary(self.setup, self.quantum).oldest_live(self.ns())
    }

    fn is_available(&self, view: &View, server: ServerId) -> bool {
        view.states[server].sent_quantum >= self.oldest_live()
    }
}

impl DetectionTracker {
    /// A heartbeat has been merged into the view.
    pub fn hear(&mut self, now: &Now<'_>, heard: &Heard, view: &View) {
        let Heard {
            server,
            reasons,
            stamp,
            ..
        } = *heard;
        if reasons.has(Reasons::UNKNOWN) {
            let entered = self.entered.remove(&server.0).unwrap_or(0);
            let since = u64::from(now.truth.since(server))
                .max(self.started)
                .max(entered);
            let quanta = now.quantum.saturating_sub(since);
            self.detection
                .discovery_ns
                .push(quanta * now.setup.ticks.quantum_ns);
        }
        let silent_ns = now.silent_ns(stamp);
        if reasons.is_empty()
            && silent_ns < now.ns()
            && let Some(&(false, down)) = self.pending.get(&server.0)
        {
            self.detect(now, server, silent_ns, down);
        }
        self.review(now, heard, view);
    }

    /// Begins or ends a false failure. What is known of a server has changed: `before` is what it was.
    pub fn review(&mut self, now: &Now<'_>, before: &Heard, view: &View) {
        let server = before.server;
        if now.truth.up_since(server, before.version) {
            self.note_silence(now, before);
        }
        let known = view.known_state(server);
        if !now.is_failed(&known) {
            self.end_false(now.ns(), server);
        } else if !now.is_failed(before) && now.truth.up_since(server, known.version) {
            self.mistaken.entry(server.0).or_insert(now.ns());
        }
    }

    /// Notes since when a healthy server has been silent, if it is.
    fn note_silence(&mut self, now: &Now<'_>, known: &Heard) {
        let silent_ns = now.silent_ns(known.stamp);
        if silent_ns < now.ns()
            && !known
                .reasons
                .has(Reasons::UNUSABLE.with(Reasons::CHECKS_FAILED))
        {
            self.mistaken.entry(known.server.0).or_insert(silent_ns);
        }
    }

    fn end_false(&mut self, at_ns: Nanos, server: ServerId) {
        if let Some(begin_ns) = self.mistaken.remove(&server.0) {
            self.detection.false_failures += 1;
            self.detection.false_failure_ns += u128::from(at_ns - begin_ns);
        }
    }

    fn detect(&mut self, now: &Now<'_>, server: ServerId, at_ns: Nanos, down: u64) {
        let down_ns = down * now.setup.ticks.quantum_ns;
        self.detection
            .detection_ns
            .push(at_ns.saturating_sub(down_ns));
        self.pending.remove(&server.0);
    }

    /// Records which servers came up or went down.
    pub fn follow(&mut self, now: &Now<'_>, view: &View) {
        for &(server, up) in &now.truth.changed {
            self.looked = None;
            self.look(now, view, server);
            let known = view.known_state(server);
            if !up {
                if now.truth.since(server) <= known.version {
                    self.note_silence(now, &known);
                }
                self.end_false(now.ns(), server);
            }
            let undetected = self.pending.remove(&server.0);
            if known.reasons.has(Reasons::UNUSABLE) || now.truth.is_leaving(server) {
                continue;
            }
            if up && undetected.is_some_and(|(up, _)| !up) {
                self.detection.missed_failures += 1;
            } else if now.is_available(view, server) != up {
                self.pending.insert(server.0, (up, now.quantum));
            } else if known.reasons.has(Reasons::DOWN) {
                // Perfect information.
                self.detection.detection_ns.push(0);
            } else if !up {
                self.detection.crashed_unused += 1;
            }
        }
    }

    /// Finds changes that are detected by now.
    pub fn observe(&mut self, now: &Now<'_>, view: &View) {
        if self.looked == Some(view.changes()) && self.look_due.is_none_or(|due| due > now.quantum)
        {
            debug_assert_eq!(self.detected(now, view).0, [], "detected too early");
            return;
        }
        self.looked = Some(view.changes());
        let (detected, oldest) = self.detected(now, view);
        for server in detected {
            self.look(now, view, server);
        }
        let quantum_ns = now.setup.ticks.quantum_ns;
        self.look_due = oldest.map(|stamp| now.silent_ns(stamp) / quantum_ns + 1);
    }

    /// Servers whose change is detected, sorted; and the oldest stamp of the other crashed ones.
    fn detected(&self, now: &Now<'_>, view: &View) -> (Vec<ServerId>, Option<u32>) {
        let oldest_live = now.oldest_live();
        let (mut detected, mut oldest) = (Vec::new(), None);
        for (&server, &(up, _)) in &self.pending {
            let stamp = view.states[ServerId(server)].sent_quantum;
            if (stamp >= oldest_live) == up {
                detected.push(ServerId(server));
            } else if !up {
                oldest = Some(oldest.map_or(stamp, |oldest: u32| oldest.min(stamp)));
            }
        }
        (detected, oldest)
    }

    /// Ends a pending change if the view shows it.
    fn look(&mut self, now: &Now<'_>, view: &View, server: ServerId) {
        let Some(&(up, since)) = self.pending.get(&server.0) else {
            return;
        };
        if now.is_available(view, server) != up {
            return;
        }
        if up {
            self.detection
                .recovery_ns
                .push(now.ns() - since * now.setup.ticks.quantum_ns);
            self.pending.remove(&server.0);
        } else {
            let stamp = view.states[server].sent_quantum;
            let at_ns = if stamp == BARRED {
                now.ns()
            } else {
                now.silent_ns(stamp)
            };
            self.detect(now, server, at_ns, since);
        }
    }

    pub fn forget(&mut self, at_ns: Nanos, server: ServerId) {
        self.entered.remove(&server.0);
        self.pending.remove(&server.0);
        self.end_false(at_ns, server);
    }

    /// The node stops, or the run ends. False failures last until now.
    pub fn stop(&mut self, now: &Now<'_>, view: &View) {
        let oldest_live = now.oldest_live();
        for (server, _) in view
            .states
            .iter()
            .filter(|(_, state)| state.sent_quantum < oldest_live)
        {
            if now.truth.up_since(server, view.versions[server]) {
                self.note_silence(now, &view.known_state(server));
            }
        }
        while let Some((&server, _)) = self.mistaken.first_key_value() {
            self.end_false(now.ns(), ServerId(server));
        }
        *self = Self {
            detection: std::mem::take(&mut self.detection),
            ..Self::default()
        };
    }
}
