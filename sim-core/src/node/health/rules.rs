//! The health rules of a load balancer: both engines share them.

use std::collections::BTreeSet;

use bevy_ecs::prelude::Component;

use super::checks::{Checks, Ended};
use super::ejection::Ejections;
use super::merging::Merging;
use super::pacing::Pacing;
use super::slow_start::SlowStarts;
use super::track::{DetectionTracker, Now};
use crate::base::ids::{NodeId, ServerId};
use crate::base::rng::Purpose;
use crate::base::time::Nanos;
use crate::config::OnNoServer;
use crate::config::fault_schedule::Planned;
use crate::config::setup::Setup;
use crate::messages::Status;
use crate::model::result::{DetectionTimes, NodeResult};
use crate::node::connections::{Connections, Opening};
use crate::node::name_service;
use crate::node::subset::{self, Subset};
use crate::policy::view::barred::Reasons;
use crate::policy::view::news::Heard;
use crate::policy::view::{self, View};

/// Conclusions of the load balancer itself; ignored in a panic.
const JUDGED: Reasons = Reasons::CHECKS_FAILED.with(Reasons::EJECTED);

#[derive(Component, Debug, Default)]
pub struct HealthRules {
    pub node: u32,
    pub checks: Option<Checks>,
    ejections: Option<Ejections>,
    pub warming: Option<SlowStarts>,
    pub pacing: Option<Pacing>,
    merging: Option<Merging>,
    /// Servers that left, by the quantum in which they are forgotten.
    tombstones: BTreeSet<(u64, u32)>,
    pub track: DetectionTracker,
    /// Servers that may be used again. The owner tells the policy and empties the list.
    pub freed: Vec<ServerId>,
    pub forgotten: Vec<ServerId>,
    /// Share of usable servers below which there is a panic; 0: never.
    panic_threshold: f64,
    /// Then silent servers are used too.
    pub panics: bool,
    /// A server was ejected, or its trial began, since the last [`HealthRules::update_panic`].
    pub unsettled: bool,
    subset: Option<Subset>,
    pub connections: Option<Connections>,
    pub is_running: bool,
}

/// The bad requests that count against their servers.
fn client_errors(setup: &Setup) -> &[Planned<u32>] {
    let counts = setup
        .health
        .outlier_ejection
        .as_ref()
        .is_some_and(|own| own.client_errors);
    if counts {
        &setup.plan.bad_requests
    } else {
        &[]
    }
}

impl HealthRules {
    pub fn new(setup: &Setup, node: NodeId) -> Self {
        let health = &setup.health;
        let checks = health
            .health_checks
            .as_ref()
            .map(|c| Checks::new(setup, c, node));
        let stream = || setup.node_stream(Purpose::Ejection, node);
        let ejections = health
            .outlier_ejection
            .as_ref()
            .map(|e| Ejections::new(setup, e, stream()));
        let slow_start = health.discovery.slow_start.as_ref();
        let is_paced = matches!(health.on_no_server, OnNoServer::Queue { paced: true, .. });
        let judges = checks.is_some() || ejections.is_some();
        Self {
            node: node.0,
            panic_threshold: if judges { health.panic_threshold } else { 0.0 },
            checks,
            ejections,
            warming: slow_start.map(|slow_start| SlowStarts::new(setup, slow_start, node)),
            pacing: is_paced.then(|| Pacing::new(setup)),
            merging: health.discovery.merge_window_ns.map(Merging::new),
            subset: Subset::new(setup, node),
            connections: Connections::new(setup, node),
            is_running: true,
            ..Self::default()
        }
    }

    /// Selects the subset again. Returns the servers that the node forgets.
    pub fn select_subset(&mut self, setup: &Setup, quantum: u64, view: &mut View) -> Vec<ServerId> {
        let Some(subset) = &mut self.subset else {
            return Vec::new();
        };
        let (left, entered) = view.narrow(subset.pick(setup, subset::listed(setup, quantum)));
        for &server in &left {
            self.track.forget(quantum * setup.ticks.quantum_ns, server);
        }
        self.track
            .entered
            .extend(entered.iter().map(|server| (server.0, quantum)));
        for report in name_service::known(setup, quantum) {
            let server = ServerId(report.server);
            if entered.contains(&server) && view.merge(&report) {
                self.freed.push(server);
            }
        }
        left
    }

    /// The first quantum after `quantum` in which the load balancer has something to do.
    pub fn next_due(&self, setup: &Setup, quantum: u64) -> Option<u64> {
        let judges = self.checks.is_some() || self.ejections.is_some();
        let waits = !self.track.pending.is_empty() || !self.tombstones.is_empty();
        if !judges && !waits && !self.unsettled {
            return None;
        }
        // An iterator over an array of them takes ten times as long.
        let first = |due: Option<u64>| due.unwrap_or(u64::MAX);
        let due = first(self.unsettled.then_some(quantum + 1))
            .min(first(self.track.look_due))
            .min(first(
                client_errors(setup)
                    .iter()
                    .map(|own| own.quantum)
                    .find(|own| *own > quantum),
            ))
            .min(first(
                self.checks
                    .as_ref()
                    .and_then(|checks| checks.next_due(quantum)),
            ))
            .min(first(self.tombstones.first().map(|&(quantum, _)| quantum)))
            .min(first(
                self.ejections
                    .as_ref()
                    .map(|ejections| ejections.due(setup)),
            ))
            .min(first(self.merging.as_ref().and_then(|merging| {
                merging
                    .due_ns
                    .map(|due_ns| setup.ticks.quantum_from(due_ns))
            })));
        (due < u64::MAX).then(|| due.max(quantum + 1))
    }

    /// Applies the rules in a control step. While the load balancer is down nothing is decided, but times move on.
    pub fn apply(&mut self, now: &Now<'_>, view: &mut View) {
        if self.is_running {
            for heard in view.take_heard() {
                self.hear(now, &heard, view);
            }
            self.follow(now, view);
            self.count_client_errors(now, view);
        }
        self.check(now, view);
        self.look(now, view);
        if self.is_running {
            self.tell(now, view);
            self.forget_gone(now, view);
            self.update_panic(now, view);
            self.track.observe(now, view);
        }
    }

    fn count_client_errors(&mut self, now: &Now<'_>, view: &mut View) {
        for bad in client_errors(now.setup)
            .iter()
            .filter(|bad| bad.quantum == now.quantum)
        {
            for server in
                (bad.first..bad.end).flat_map(|id| (0..bad.change).map(move |_| ServerId(id)))
            {
                if view.reasons(server).is_empty() {
                    self.count(server, false, [now.ns(); 2], view);
                }
            }
        }
    }

    /// Whether requests have told anything that the next control step has to deal with.
    pub fn has_news(&self) -> bool {
        self.unsettled || self.checks.as_ref().is_some_and(Checks::has_ended)
    }

    /// A heartbeat has been merged into the view.
    fn hear(&mut self, now: &Now<'_>, heard: &Heard, view: &mut View) {
        self.track.hear(now, heard, view);
        let Heard {
            server,
            reasons: before,
            stamp,
            ..
        } = *heard;
        if let Some(checks) = self
            .checks
            .as_mut()
            .filter(|_| before.has(Reasons::UNKNOWN))
            && checks.welcome(now.setup, server, now.quantum)
        {
            view.bar(server, Reasons::CHECKS_FAILED);
        }
        let reasons = view.reasons(server);
        let was_available = before.is_empty() && now.silent_ns(stamp) >= now.ns();
        if reasons.is_empty() && !was_available {
            self.warm(server, now.ns());
        }
        if reasons.has(Reasons::GONE) && !before.has(Reasons::GONE) {
            let ttl_ns = now.setup.health.discovery.tombstone_ttl_ns;
            self.tombstones
                .insert((now.setup.ticks.quantum_from(now.ns() + ttl_ns), server.0));
        }
    }

    /// The slow starts, while any are under way.
    pub fn slow_starts(&self, now_ns: Nanos) -> Option<&dyn view::SlowStart> {
        let starts = self
            .warming
            .as_ref()
            .filter(|warming| warming.are_under_way(now_ns))?;
        Some(starts)
    }

    fn warm(&mut self, server: ServerId, now_ns: Nanos) {
        if let Some(warming) = &mut self.warming {
            warming.begin(server, now_ns);
        }
    }

    fn free(&mut self, view: &mut View, server: ServerId, reason: Reasons, now_ns: Nanos) {
        if view.unbar(server, reason) {
            self.freed.push(server);
            self.warm(server, now_ns);
        }
    }

    /// Adds or takes away a reason in `JUDGED`, at once or together with others.
    fn judge(&mut self, view: &mut View, server: ServerId, change: (Reasons, bool), at_ns: Nanos) {
        let (reason, is_out) = change;
        if let Some(merging) = &mut self.merging {
            let reasons = merging
                .untold(server)
                .unwrap_or_else(|| view.reasons(server));
            let reasons = if is_out {
                reasons.with(reason)
            } else {
                reasons.without(reason)
            };
            merging.note(server, reasons, at_ns);
        } else if is_out {
            view.bar(server, reason);
        } else {
            self.free(view, server, reason, at_ns);
        }
    }

    fn tell(&mut self, now: &Now<'_>, view: &mut View) {
        let due = self
            .merging
            .as_mut()
            .map(|merging| merging.take_due(now.ns()));
        for (server, reasons) in due.into_iter().flatten() {
            let before = view.known_state(ServerId(server));
            if before.reasons.has(Reasons::UNKNOWN) {
                continue;
            }
            for reason in [Reasons::CHECKS_FAILED, Reasons::EJECTED] {
                if reasons.has(reason) {
                    view.bar(ServerId(server), reason);
                } else {
                    self.free(view, ServerId(server), reason, now.ns());
                }
            }
            self.track.review(now, &before, view);
        }
    }

    /// Servers have come up or gone down.
    fn follow(&mut self, now: &Now<'_>, view: &View) {
        self.track.follow(now, view);
        if let Some(connections) = &mut self.connections {
            connections.follow(now, self.node);
        }
        let Some(checks) = &mut self.checks else {
            return;
        };
        for &(server, up) in &now.truth.changed {
            if !up && !now.truth.is_leaving(server) && now.ends_connections(self.node, server) {
                checks.lose_soon(now.setup, server, now.quantum);
            }
        }
    }

    /// Counts the health checks that have ended, and sends those that are due.
    fn check(&mut self, now: &Now<'_>, view: &mut View) {
        let Some(checks) = &mut self.checks else {
            return;
        };
        for ended in checks.take_ended(now.setup, now.quantum) {
            self.checked(now, &ended, view);
        }
        let Some(checks) = &mut self.checks else {
            return;
        };
        let is_out = |server| {
            let reasons = view.reasons(server);
            let is_asked = self.is_running && !reasons.has(Reasons::UNUSABLE);
            is_asked.then(|| reasons.has(Reasons::CHECKS_FAILED))
        };
        let sent = checks.send_due(now.setup, now.quantum, is_out);
        self.track.detection.checks += sent;
    }

    fn checked(&mut self, now: &Now<'_>, ended: &Ended, view: &mut View) {
        let server = ended.server;
        let before = view.known_state(server);
        let untold = self
            .merging
            .as_ref()
            .and_then(|merging| merging.untold(server));
        let is_out = untold.unwrap_or(before.reasons).has(Reasons::CHECKS_FAILED);
        let ends = now
            .setup
            .health
            .health_checks
            .is_some_and(|checks| checks.end_ejections);
        let ejections = self
            .ejections
            .as_mut()
            .filter(|ejections| !ejections.end_by_checks());
        if ended.passed() && ends && ejections.is_some_and(|ejections| ejections.release(server)) {
            self.judge(view, server, (Reasons::EJECTED, false), now.ns());
        }
        let Some(checks) = &mut self.checks else {
            return;
        };
        let change = checks.count(now.setup, now.quantum, ended, is_out);
        let Some(is_out) = change.filter(|_| !before.reasons.has(Reasons::UNUSABLE)) else {
            return;
        };
        if let Some(ejections) = self.ejections.as_mut().filter(|own| own.end_by_checks())
            && !is_out
        {
            ejections.release(server);
        }
        self.judge(view, server, (Reasons::CHECKS_FAILED, is_out), now.ns());
        self.track.review(now, &before, view);
    }

    /// The server of a connection that stands.
    pub fn connected(&self, connection: u32, at_ns: Nanos) -> Option<ServerId> {
        self.connections.as_ref()?.server(connection, at_ns)
    }

    /// An attempt takes a connection: a hedge has one of its own. Returns whether its server has to work for that.
    #[inline]
    pub fn connect(
        &mut self,
        setup: &Setup,
        connection: Option<u32>,
        server: ServerId,
        at_ns: Nanos,
        meters: &mut NodeResult,
    ) -> bool {
        let Some(connections) = &mut self.connections else {
            return false;
        };
        let opening = connections.send(setup, connection, server, at_ns);
        meters.connections += u64::from(opening != Opening::None);
        opening == Opening::Paid
    }

    /// An attempt is sent to a server.
    #[inline]
    pub fn sent(&mut self, server: ServerId, at_ns: Nanos, view: &mut View) {
        if let Some(ejections) = &mut self.ejections
            && ejections.send(server, at_ns)
        {
            view.bar(server, Reasons::EJECTED);
            self.unsettled = true;
        }
    }

    /// The end of an attempt says nothing about its server.
    pub fn abandon(&mut self, server: ServerId, sent_ns: Nanos) {
        if let Some(ejections) = &mut self.ejections {
            self.unsettled |= ejections.abandon(server, sent_ns);
        }
    }

    /// Nobody waits any longer for the end of an attempt.
    pub fn give_up(
        &mut self,
        server: ServerId,
        [sent_ns, at_ns]: [Nanos; 2],
        is_blamed: bool,
        view: &mut View,
    ) {
        if is_blamed {
            self.response(sent_ns, server, at_ns, None, view);
        } else {
            self.abandon(server, sent_ns);
        }
    }

    /// A server answers a health check.
    pub fn check_answered(&mut self, server: ServerId, number: u32, at_ns: Nanos, status: Status) {
        if let Some(checks) = &mut self.checks {
            checks.answer(server, number, at_ns, status);
        }
    }

    /// Forgets servers that left long enough ago and have not come back.
    fn forget_gone(&mut self, now: &Now<'_>, view: &mut View) {
        let later = self.tombstones.split_off(&(now.quantum + 1, 0));
        for (_, server) in std::mem::replace(&mut self.tombstones, later) {
            let server = ServerId(server);
            if view.reasons(server).has(Reasons::GONE) {
                view.forget(server);
                self.forgotten.push(server);
            }
        }
    }

    /// Ejects servers for their success rate, and ends ejections.
    fn look(&mut self, now: &Now<'_>, view: &mut View) {
        let is_due = |ejections: &&mut Ejections| ejections.due(now.setup) <= now.quantum;
        let Some(ejections) = self.ejections.as_mut().filter(is_due) else {
            return;
        };
        let decision = ejections.look(now.ns(), view.known());
        for server in decision.back {
            self.judge(view, server, (Reasons::EJECTED, false), now.ns());
        }
        for server in decision.out {
            self.eject(server, now.ns(), view);
        }
    }

    fn eject(&mut self, server: ServerId, at_ns: Nanos, view: &mut View) {
        self.track.detection.ejections += 1;
        let lasts = self
            .ejections
            .as_ref()
            .is_some_and(Ejections::end_by_checks);
        let mut reason = Reasons::EJECTED;
        if let Some(checks) = self.checks.as_mut().filter(|_| lasts) {
            checks.take_out(server, at_ns);
            reason = Reasons::CHECKS_FAILED;
        }
        self.judge(view, server, (reason, true), at_ns);
    }

    /// Starts or ends a panic: with too few usable servers, reasons in `JUDGED` are ignored.
    fn update_panic(&mut self, now: &Now<'_>, view: &mut View) {
        self.unsettled = false;
        if self.panic_threshold == 0.0 {
            return;
        }
        let known = view.known();
        let usable = known.saturating_sub(view.count_barred(JUDGED));
        let panics = f64::from(usable) < self.panic_threshold * f64::from(known);
        if panics && !self.panics {
            self.track.detection.panics += 1;
            self.freed.extend(view.silent(now.oldest_live()));
        }
        self.panics = panics;
        self.freed
            .extend(view.waive(if panics { JUDGED } else { Reasons::NONE }));
    }

    /// An attempt that was sent at `sent_ns` has ended; `status` is `None` after a timeout.
    #[inline]
    pub fn response(
        &mut self,
        sent_ns: Nanos,
        server: ServerId,
        at_ns: Nanos,
        status: Option<Status>,
        view: &mut View,
    ) {
        let is_ok = status == Some(Status::Ok);
        if is_ok && let Some(inspector) = view.inspector() {
            inspector.measure(server.0, at_ns, at_ns - sent_ns);
        }
        if let (Some(all), Some(Status::Ok | Status::Failed | Status::Full)) =
            (&mut self.connections, status)
        {
            all.answered(server);
        }
        if status == Some(Status::Full) {
            return self.abandon(server, sent_ns);
        }
        if let Some(Status::Refused | Status::Lost) = status {
            self.checks
                .iter_mut()
                .for_each(|checks| checks.lose(server, at_ns));
            self.connections.iter_mut().for_each(|all| all.lose(server));
        }
        if let (Some(pacing), Some(_)) = (&self.pacing, status) {
            pacing.release(server, view);
        }
        self.count(server, is_ok, [sent_ns, at_ns], view);
    }

    #[inline]
    fn count(
        &mut self,
        server: ServerId,
        is_ok: bool,
        [sent_ns, at_ns]: [Nanos; 2],
        view: &mut View,
    ) {
        let Some(ejections) = &mut self.ejections else {
            return;
        };
        match ejections.count(server, is_ok, [sent_ns, at_ns], view.known()) {
            Some(true) => self.eject(server, at_ns, view),
            Some(false) => self.judge(view, server, (Reasons::EJECTED, false), at_ns),
            None => return,
        }
        self.unsettled = true;
    }

    pub fn finish(&mut self, now: &Now<'_>, view: &View) -> DetectionTimes {
        self.stop(now, view);
        std::mem::take(&mut self.track.detection)
    }

    /// The node stops and forgets everything but its statistics.
    pub fn stop(&mut self, now: &Now<'_>, view: &View) {
        if !std::mem::replace(&mut self.is_running, false) {
            return;
        }
        if let Some(inspector) = view.inspected() {
            let detection = &mut self.track.detection;
            detection.quarantines += inspector.quarantines;
            for (sum, count) in detection.flaws.iter_mut().zip(inspector.counts) {
                *sum += count;
            }
        }
        self.checks.iter_mut().for_each(Checks::reset);
        self.ejections.iter_mut().for_each(Ejections::reset);
        self.warming.iter_mut().for_each(SlowStarts::reset);
        self.pacing.iter_mut().for_each(Pacing::reset);
        self.merging.iter_mut().for_each(Merging::reset);
        self.connections.iter_mut().for_each(Connections::reset);
        self.tombstones.clear();
        self.track.stop(now, view);
        self.freed.clear();
        self.panics = false;
    }

    pub const fn start(&mut self, quantum: u64) {
        self.is_running = true;
        self.track.started = quantum;
    }
}
