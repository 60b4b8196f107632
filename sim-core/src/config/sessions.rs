//! `workload.sessions` and `[sticky]`: clients that ask again, and load balancers that keep them at their server.

use super::workload::states_tokens;
use super::{Arrivals, Scenario, WorkloadConfig};
use crate::base::time::Nanos;
use crate::document::prelude::*;

settings! {
    /// Clients that ask again and again. Each request that arrives belongs to one of them by chance.
    #[derive(Copy)]
    pub struct SessionsConfig {
        /// Sessions that are open at any time, split among the nodes like their requests. More: each asks less often, and
        /// load by session spreads better.
        "count" => count: Option<u32> = None, optional(whole(1..=100_000_000).of("sessions")),
            "the clients of closed_loop";
        /// Mean number of requests of a session; then another one takes its place. More: sessions stay longer, and new
        /// servers fill more slowly.
        "requests" => requests: Option<f64> = None, Or("unlimited", at_least(1.0).of("requests"));
        /// A session has one key for all its requests, as a chat about one document. false: each request has its own.
        "keep_key" => keep_key: bool = false, Flag;
        /// A session is a conversation with a language model: it keeps its key, and its earlier questions and answers come before
        /// each new question. true: prompts grow, and it matters more where they go.
        "history" => history: bool = false, Flag;
    }

    /// What policies hash that route by key.
    #[derive(Copy, Eq)]
    pub enum HashOn {
        /// The user: address or cookie.
        "session" => Session;
        /// What is asked for: URL or prompt.
        "key" => Key;
    }

    /// Load balancers send the requests of a session to the server that had the last one. This goes before priorities, zones and
    /// the policy, which selects for new sessions, and where that server is not available; the session then stays with the
    /// new one.
    #[derive(Copy, Eq)]
    pub struct StickyConfig {
        /// Who remembers the server. cookie: the client, and tells any node. table: each node for itself, until it crashes.
        "by" => by: StickyBy = StickyBy::Cookie, OneOf, "required";
        /// Forgotten so long after the last request. Shorter: sessions spread anew more often.
        "idle" => idle_ns: Option<Nanos> = None, Or("never", POSITIVE_TIME);
        /// Forgotten so long after the server was selected. Shorter: sessions spread anew more often.
        "life" => life_ns: Option<Nanos> = None, Or("never", POSITIVE_TIME);
        /// The server has no free slot, as far as the node knows. wait: the request goes there all the same. move: the
        /// policy selects.
        "when_full" => when_full: WhenFull = WhenFull::Wait, OneOf;
        /// A server that drains keeps its sessions (stay), or they move.
        "draining" => draining: WhenDraining = WhenDraining::Stay, OneOf;
    }

    #[derive(Copy, Eq)]
    pub enum StickyBy {
        "cookie" => Cookie;
        "table" => Table;
    }

    #[derive(Copy, Eq)]
    pub enum WhenFull {
        "wait" => Wait;
        "move" => Move;
    }

    #[derive(Copy, Eq)]
    pub enum WhenDraining {
        "stay" => Stay;
        "move" => Move;
    }
}

impl Scenario {
    /// Sessions that are open at any time.
    pub fn session_count(&self) -> f64 {
        let WorkloadConfig {
            sessions,
            closed_loop,
            ..
        } = &self.workload;
        let clients = closed_loop.as_ref().map(|closed_loop| closed_loop.clients);
        sessions.map_or(0.0, |sessions| {
            sessions
                .count
                .into_iter()
                .chain(clients)
                .map(f64::from)
                .sum()
        })
    }

    /// Those that have sent so many requests.
    pub fn sessions_of(&self, requests: u64) -> f64 {
        let mean = self
            .workload
            .sessions
            .and_then(|sessions| sessions.requests);
        self.session_count() + mean.map_or(0.0, |mean| requests as f64 / mean)
    }

    pub(super) fn check_sessions(&self, checker: &mut Checker) {
        let WorkloadConfig {
            sessions, arrivals, ..
        } = &self.workload;
        if let Some(SessionsConfig {
            count,
            keep_key,
            history,
            requests,
        }) = sessions
        {
            let is_open = *arrivals != Arrivals::Nothing;
            let message = "is missing: how many sessions are open at any time? \
                           help: write sessions = { count = 10000 }";
            checker.check(
                count.is_some() || !is_open,
                "workload.sessions.count",
                &[],
                message,
            );
            let message = "each client of closed_loop is a session; help: leave it out";
            checker.check(
                count.is_none() || is_open,
                "workload.sessions.count",
                &[],
                message,
            );
            let message = "is of questions and answers, and nobody says how long they are; \
                           help: add tokens = { prompt = 500, output = 200 } to [workload], or leave it out";
            let fine = !history || self.workload.tokens.is_some();
            checker.check(fine, "workload.sessions.history", &["workload"], message);
            let message =
                "adds what was said to prompts, and those of the trace have it; help: leave it out";
            let fine = !history || !states_tokens(arrivals);
            checker.check(
                fine,
                "workload.sessions.history",
                &["workload.arrivals"],
                message,
            );
            let message = "is missing: conversations that never end outgrow any memory; \
                           help: write requests = 5, the mean number of questions";
            let fine = !history || requests.is_some();
            checker.check(fine, "workload.sessions.requests", &["workload"], message);
            let message = "requests have no keys that a session could keep; \
                           help: add keys.uniform = { count = 10000 } to [workload]";
            let has_keys = !keep_key || self.workload.asks_for_keys();
            checker.check(
                has_keys,
                "workload.sessions.keep_key",
                &["workload"],
                message,
            );
        }
        let has_sessions = sessions.is_some();
        let message = "hashes sessions, and there are none; \
                       help: add sessions = { count = 10000 } to [workload]";
        let fine = has_sessions || self.workload.hash_on == HashOn::Key;
        checker.check(fine, "workload.hash_on", &[], message);
        let message = "keeps sessions at their server, and there are none; \
                       help: add sessions = { count = 10000 } to [workload]";
        checker.check(
            self.sticky.is_none() || has_sessions,
            "sticky",
            &["workload"],
            message,
        );
    }
}
