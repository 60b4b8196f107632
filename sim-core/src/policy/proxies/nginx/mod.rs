//! What NGINX's policies share: passive failure detection, and the selection of the usable server with
//! the lowest score. [`round_robin`] breaks the ties.
//!
//! A server with `max_fails` failures gets no requests for `fail_timeout`, and then one trial
//! request per `fail_timeout` until one succeeds. Each failure lowers the server's *effective
//! weight* by `weight / max_fails`, down to 0, and each turn raises it by 1. Refused, lost and
//! timed-out attempts are failures. Error responses count only if their kind is retried
//! (`proxy_next_upstream`). NGINX also requires that it passes the request on to another server
//! (`ngx_http_upstream_test_next`), which `count_errors = "retried"` selects.
//!
//! Source: `ngx_http_upstream_round_robin.c` and the `least_conn`, `random`, `hash` and
//! `least_time` modules. Unlike in NGINX, weights are real numbers and `fail_timeout` can have a
//! fraction of a second.

mod round_robin;

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use self::round_robin::SmoothRoundRobin;
pub(crate) use self::round_robin::TakeTurn;
use crate::model::failure::{FailureKind, FailureKinds};
use crate::policy::common::ranking::ChangeTracker;
use crate::policy::prelude::*;
use crate::util::time::SECOND;

settings! {
    /// The settings that all NGINX policies share.
    #[derive(Copy, Eq)]
    pub struct NginxConfig {
        /// Number of failures after which a server gets no requests for `fail_timeout`. 0 disables
        /// failure detection.
        "max_fails" => max_fails: u32 = 1, count(..).with_unit("failures");
        /// How long a failed server gets no requests. After that, it gets one trial request per
        /// period until one succeeds.
        "fail_timeout" => fail_timeout_ns: Nanos = 10 * SECOND, POSITIVE_TIME;
        /// Which error responses count toward `max_fails`. `listed`: those of the kinds in
        /// `retries.on`. `retried`: only if the request may also be retried, as in NGINX.
        /// That excludes the last try and, by default, non-idempotent requests.
        "count_errors" => counts_only_retried: bool = false,
            Words(&[("listed", false), ("retried", true)]);
        /// Skip servers whose estimated load has reached their capacity.
        "capacity_gate" => capacity_gate: Gate = Gate::Off, CapacityGate;
    }
}

/// Number of unusable servers that a random or hash method tolerates before NGINX falls back to
/// round robin.
pub(crate) const MAX_TRIES: u32 = 20;

/// What passive failure detection knows about one server.
#[derive(Clone, Debug, Default)]
struct PeerHealth {
    /// The failures since the last successful trial.
    fails: u32,
    /// Whether the server was selected again at least `fail_timeout` after its last failure.
    is_on_trial: bool,
    /// NGINX's `checked`: the time of the last failure, or of the last selection that came more
    /// than `fail_timeout` after the previous value.
    checked_ns: Option<Nanos>,
}

/// NGINX's state for all servers, which it calls *peers*. As a [`Policy`], it is smooth weighted round
/// robin.
#[derive(Debug, Default)]
pub(crate) struct Peers {
    /// One element per server.
    health: Vec<PeerHealth>,
    round_robin: SmoothRoundRobin,
    config: NginxConfig,
    /// Whether a server's requests in flight can make it ineligible.
    skips_full_servers: bool,
    /// The failures that the load balancer retries.
    retry_on: FailureKinds,
    /// Whether the fleet has only one member. It then gets requests regardless of its failures.
    is_single: bool,
    /// The servers whose usability, score or weight may have changed since the last selection.
    pub tracker: ChangeTracker,
    /// Times at which a server's usability or score changes without an event.
    timers: BinaryHeap<Reverse<(Nanos, ServerId)>>,
    /// If set, a server's score changes whenever another such period has passed since it was last
    /// checked.
    pub score_decay_ns: Option<Nanos>,
}

impl Peers {
    /// Creates the state with every server at its full weight.
    pub(crate) fn new(context: &PolicyContext, config: NginxConfig) -> Self {
        Self {
            health: vec![PeerHealth::default(); context.weights.len()],
            round_robin: SmoothRoundRobin::new(&context.weights),
            config,
            skips_full_servers: config.capacity_gate.is_on() || context.skips_at_limit,
            retry_on: context.retry_on.iter().copied().collect(),
            ..Self::default()
        }
    }

    /// Returns the configured weight of `server`.
    pub(crate) fn weight(&self, server: ServerId) -> f64 {
        self.round_robin.weight(server)
    }

    /// Returns the time since `server` was last checked, or `Nanos::MAX` if it never was.
    pub(crate) fn since_checked_ns(&self, server: ServerId, at_ns: Nanos) -> Nanos {
        self.health[server]
            .checked_ns
            .map_or(Nanos::MAX, |checked_ns| at_ns - checked_ns)
    }

    /// Returns whether `server` has reached `max_fails`.
    fn has_failed(&self, server: ServerId) -> bool {
        let max_fails = self.config.max_fails;
        max_fails > 0 && self.health[server].fails >= max_fails
    }

    /// Returns whether `server` is eligible and is not waiting out its `fail_timeout`.
    #[inline]
    pub(crate) fn is_usable(&self, candidates: &Candidates<'_>, server: ServerId) -> bool {
        candidates.is_eligible(server, self.config.capacity_gate)
            && (!self.is_in_fail_timeout(server, candidates.at_ns()) || self.is_single)
    }

    #[inline]
    fn is_in_fail_timeout(&self, server: ServerId, at_ns: Nanos) -> bool {
        self.has_failed(server) && at_ns < self.next_trial_ns(server)
    }

    /// Returns when the `fail_timeout` since the last check of `server` is over. NGINX reads its clock
    /// in whole seconds, so the timeout lasts up to 1 s longer. NGINX does not accept a fraction of a
    /// second, so such a timeout stays exact.
    fn next_trial_ns(&self, server: ServerId) -> Nanos {
        let timeout_ns = self.config.fail_timeout_ns;
        let step_ns = if timeout_ns.is_multiple_of(SECOND) {
            SECOND
        } else {
            1
        };
        let checked_ns = self.health[server].checked_ns;
        checked_ns.map_or(0, |ns| (ns + timeout_ns + 1).next_multiple_of(step_ns))
    }

    /// Records that `server` was selected, which starts a trial if its `fail_timeout` has passed.
    pub(crate) fn record_selection(&mut self, server: ServerId, at_ns: Nanos) {
        if at_ns >= self.next_trial_ns(server) {
            self.health[server].is_on_trial = true;
            self.mark_checked(server, at_ns);
        }
    }

    /// Restarts the `fail_timeout` of `server` and the decay of its score, and sets their timers.
    fn mark_checked(&mut self, server: ServerId, at_ns: Nanos) {
        self.health[server].checked_ns = Some(at_ns);
        self.tracker.mark(server);

        if self.has_failed(server) {
            let trial_ns = self.next_trial_ns(server);
            self.timers.push(Reverse((trial_ns, server)));
        }
        if let Some(period_ns) = self.score_decay_ns {
            let decay_ns = at_ns.saturating_add(period_ns);
            self.timers.push(Reverse((decay_ns, server)));
        }
    }

    /// Selects the usable server with the lowest `score / weight`, breaking ties by smooth weighted
    /// round robin.
    pub(crate) fn select_lowest(
        &mut self,
        candidates: &Candidates<'_>,
        take_turn: TakeTurn,
        score: impl Fn(&Self, ServerId) -> f64,
    ) -> Option<ServerId> {
        self.update(candidates, &score);
        let mut lowest = self.round_robin.lowest_score();
        if self.round_robin.may_deferred_compete(lowest) {
            self.round_robin.recall_deferred(&mut self.tracker);
            self.update(candidates, &score);
            lowest = self.round_robin.lowest_score();
        }

        let server = self
            .round_robin
            .select(lowest, take_turn, &mut self.tracker)?;
        self.record_selection(server, candidates.at_ns());
        Some(server)
    }

    /// Records that a request was sent to `server`, which raises its score.
    #[inline]
    pub(crate) fn record_send(&mut self, server: ServerId) {
        self.round_robin
            .record_higher_score(server, &mut self.tracker);
    }

    /// Gives the round robin the current score of every server that may have changed.
    fn update(&mut self, candidates: &Candidates<'_>, score: &impl Fn(&Self, ServerId) -> f64) {
        self.round_robin.reinsert_last_winner();
        self.expire_timers(candidates.at_ns());

        // The only server of a fleet is usable regardless of its failures.
        if self.is_single != candidates.has_single_server() {
            self.is_single = candidates.has_single_server();
            // A new tracker refreshes every server.
            self.tracker = ChangeTracker::default();
        }

        // The tracker is moved out, because the closure borrows all of `self`.
        let mut tracker = std::mem::take(&mut self.tracker);
        tracker.update(candidates, |server| {
            let is_usable = self.is_usable(candidates, server);
            let score = is_usable.then(|| score(self, server) / self.weight(server));
            self.round_robin.set_score(server, score)
        });
        self.tracker = tracker;
    }

    /// Marks the servers whose `fail_timeout` has ended or whose score has decayed by `now_ns`.
    #[expect(clippy::inline_always, reason = "every selection calls it")]
    #[inline(always)]
    fn expire_timers(&mut self, now_ns: Nanos) {
        while let Some(&Reverse((due_ns, server))) = self.timers.peek()
            && due_ns <= now_ns
        {
            self.timers.pop();
            self.tracker.mark(server);

            // The timer of a score's decay repeats, as long as it is in step with the last check.
            let checked_ns = self.health[server].checked_ns.unwrap_or(0);
            if let Some(period_ns) = self.score_decay_ns
                && due_ns > checked_ns
                && (due_ns - checked_ns).is_multiple_of(period_ns)
            {
                let next_ns = due_ns.saturating_add(period_ns);
                self.timers.push(Reverse((next_ns, server)));
            }
        }
    }
}

impl Policy for Peers {
    fn choose(&mut self, candidates: &Candidates<'_>, _: &mut SimRng) -> Option<ServerId> {
        self.select_lowest(candidates, TakeTurn::Always, |_, _| 0.0)
    }

    fn accept_sticky(&mut self, candidates: &Candidates<'_>, server: ServerId) -> bool {
        if self.is_in_fail_timeout(server, candidates.at_ns()) {
            return false;
        }
        self.record_selection(server, candidates.at_ns());
        true
    }

    fn on_send(&mut self, server: ServerId, _: &ServerState, _: Nanos) {
        if self.skips_full_servers {
            self.tracker.mark(server);
        }
    }

    fn on_state_change(&mut self, server: ServerId, state: &ServerState) {
        self.tracker.mark_view_change(server, state);
    }

    fn tracks_reports(&self) -> bool {
        self.config.capacity_gate.is_on()
    }

    /// Detects failures passively: a failure counts toward `max_fails`, lowers the server's effective
    /// weight and restarts its `fail_timeout`.
    fn on_response(&mut self, server: ServerId, _: &ServerState, response: &AttemptResult) {
        if self.skips_full_servers {
            self.tracker.mark(server);
        }

        // An abandoned request says nothing about the server's health.
        let Some(status) = response.status else {
            return;
        };
        let is_failure = match FailureKind::from_status(status) {
            None => false,
            Some(FailureKind::Refused | FailureKind::Lost | FailureKind::TimedOut) => true,
            // An error response counts only as far as `proxy_next_upstream` covers it.
            Some(_) if self.config.counts_only_retried => response.has_next_try,
            Some(kind) => self.retry_on.contains(kind),
        };

        let health = &mut self.health[server];
        if !is_failure {
            // Only a success after the `fail_timeout` clears the failures.
            if health.is_on_trial && health.fails > 0 {
                health.fails = 0;
                self.tracker.mark(server);
            }
            return;
        }

        health.fails = health.fails.saturating_add(1);
        health.is_on_trial = false;
        if self.config.max_fails > 0 {
            let loss = self.weight(server) / f64::from(self.config.max_fails);
            self.round_robin.reduce_weight(server, loss);
        }
        self.mark_checked(server, response.at_ns);
    }

    fn marked_down_until_ns(&self, server: ServerId) -> Option<Nanos> {
        if self.has_failed(server) && !self.is_single {
            Some(self.next_trial_ns(server))
        } else {
            Some(0)
        }
    }
}
