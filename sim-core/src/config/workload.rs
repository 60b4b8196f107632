//! `[workload]`: arrivals, keys, timeout, retries, hedging and closed loops.

use super::{HashOn, SessionsConfig, TokenCounts, TokenGoals};
use crate::base::time::{MILLISECOND, Nanos};
use crate::document::prelude::*;
use crate::document::units::DURATION_FORM;
use crate::model::arrivals::Arrivals;
use crate::model::distribution::ServiceDistribution;
use crate::model::failure::FailureKind;
use crate::model::key_parts::KeysConfig;
use crate::model::trace::TraceConfig;

settings! {
    pub struct WorkloadConfig {
        /// Of the whole fleet, split evenly among the load balancers.
        arrivals: Arrivals = Arrivals::Poisson { rate: 1.0 },
            |arrivals: &mut Arrivals, keys: &mut Keys<'_, '_, '_>| {
                keys.table("arrivals", &mut |keys| {
                    keys.one_of(arrivals);
                    rows! { keys; "closed_loop" => closed_loop = None, optional(Table); }
                });
            };
        closed_loop: Option<ClosedLoop> = None, no_keys;
        // `None`: the keys of the trace, if it has any.
        "keys" => keys: Option<KeysConfig> = None, optional(Table);
        "sessions" => sessions: Option<SessionsConfig> = None, optional(Table);
        // The mean lengths, where a trace has those of each request.
        tokens: Option<TokenCounts> = states_tokens(arrivals).then(TokenCounts::default),
            |tokens: &mut Option<TokenCounts>, keys: &mut Keys<'_, '_, '_>| {
                if states_tokens(arrivals) {
                    *tokens = tokens.or_else(|| Some(TokenCounts::default()));
                    let problem = "has no effect: the trace states how long prompts and answers are";
                    keys.without("tokens", problem, "leave it out");
                } else {
                    rows! { keys; "tokens" => tokens = None, optional(Table); }
                }
            };
        "goals" => goals: Option<TokenGoals> = None, optional(Table);
        /// What policies hash that route by key: who asks, or what for.
        "hash_on" => hash_on: HashOn = if sessions.is_some() { HashOn::Session } else { HashOn::Key }, OneOf,
            "session if there are any, else key";
        /// Share of the requests that take as long at every attempt. For the others, each attempt has a service time of
        /// its own, unless a trace states it. Higher: hedges and retries of slow requests are slow too.
        "fixed_service" => fixed_ppm: u32 = 0, at_least(0.0).to(1.0);
        attempts: Attempts = Attempts::default();
        => Self::check;
    }

    /// What a load balancer does with a request besides selecting a server: how long it may take, and what follows a failure.
    pub struct Attempts {
        /// The client gives up this long after arrival. Shorter: more timed_out, and work in vain.
        "timeout" => timeout_ns: Option<Nanos> = None, Or("never", POSITIVE_TIME);
        /// The load balancer gives the request up this long after arrival, which counts as a failure of the server: the
        /// timeout of a route. never: only clients give up, and nobody blames the server. Shorter: hanging servers are
        /// ejected sooner.
        "proxy_timeout" => proxy_timeout_ns: Option<Nanos> = *timeout_ns, Or("never", POSITIVE_TIME), "as timeout";
        /// Servers are told of attempts that are given up, and drop them. true: less work in vain,
        /// more messages.
        "cancel_on_timeout" => cancel_on_timeout: bool = false, Flag;
        "retries" => retries: Retries = Retries::default(), Table;
        "hedge" => hedge: Option<Hedge> = None, optional(Table);
        // `None`: every request finds its server by itself.
        "connections" => connections: Option<ConnectionsConfig> = None, optional(Table);
    }

    pub struct Retries {
        /// Most retries of one request. More: fewer failures, more load when load hurts most.
        "max" => max: u32 = 0, count(0..=100).of("retries"), "required: 0";
        /// Retries a node may spend, as a share of its requests; it starts with 10 and saves up to 100. Higher:
        /// retry storms become possible.
        "budget" => budget_ppm: Option<u32> = None, Or("unlimited", at_least(0.0).to(100.0));
        /// An attempt is given up this long after it was sent; where there is a connect_timeout, that alone holds for a
        /// machine that has vanished. Shorter: slow servers are left sooner, and more work is wasted.
        "attempt_timeout" => attempt_timeout_ns: Option<Nanos> = None, optional(POSITIVE_TIME), "never";
        /// Nobody accepts a connection to a machine that has vanished: so long after it was sent, an attempt counts as refused.
        /// Shorter: such machines cost less.
        "connect_timeout" => connect_timeout_ns: Option<Nanos> = None, optional(POSITIVE_TIME), "never";
        /// Whether attempts on one server share the connections that are not open yet. true: when the first of these times out, all
        /// attempts that wait fail together and are retried together, as in Envoy.
        "connects_in_pools" => connects_in_pools: bool = false, Flag;
        /// Failures after which the request is retried: refused (the server was down, and nothing was sent), lost
        /// (it crashed with the request inside), failed (it responded with an error), timed_out, full (it
        /// rejected the request). Fewer: less load, more failures.
        "on" => on: Vec<FailureKind> = retried(attempt_timeout_ns.is_some()),
            Within("a list of refused, lost, failed, timed_out, full", Several(OneOf)),
            "refused, lost, failed, full; with attempt_timeout timed_out too";
        /// Servers that a retry does not use. nobody: none, and the policy may select the same server again. last:
        /// that of the last attempt, unless it is the only one. tried: all that have had the request, if others are left. others: all but
        /// the last one, so that the retry goes to the same server.
        "avoid" => avoid: Avoid = Avoid::Last, OneOf;
        "backoff" => backoff: Option<Backoff> = None, optional(Table);
        "concurrency" => concurrency: Option<RetryConcurrency> = None, optional(Table);
    }

    pub struct ClosedLoop {
        /// Clients that send, wait for the end, think, send again; beside another process or alone. More: more load, up
        /// to what the servers can do. Latencies flatter: a client that waits sends nothing (coordinated omission).
        "clients" => clients: u32 = 100, count(1..=100_000_000).of("clients"), "required";
        /// Time between the end of a request and the next one, and before the first.
        "think" => think: ServiceDistribution = ServiceDistribution::Exponential { mean_ns: 100e6 }, Reworded(&[
            ("Mean service time at speed 1", "Mean time a client thinks"),
            ("service time", "thought"),
            ("Higher: less capacity, more latency", "Longer: less load"),
            ("Higher: less capacity, more spread", "Longer: less load"),
            ("Higher: less capacity", "Longer: less load"),
            ("Its mean sets the capacity", "Longer: less load"),
        ], OneOf), "required";
    }

    /// Clients keep their connections, and the policy selects servers for connections instead of requests: so do a Kubernetes
    /// Service and balancers of TCP. A connection ends with its server too; a server that drains closes it when it stops.
    #[derive(Copy, Eq)]
    pub struct ConnectionsConfig {
        /// Connections that the clients of one node keep open. Each request uses one of them, by chance, and retries the
        /// same; the policy selects a server when it is opened. Fewer: less even load, idle servers.
        "per_node" => per_node: u32 = 10, count(1..=65_535).of("connections"), "required";
        /// A connection takes no new requests from this age on; the next one opens it anew. Shorter: servers that are
        /// new get their share sooner.
        "max_age" => max_age_ns: Option<Nanos> = None, Or("never", POSITIVE_TIME);
    }

    /// Which servers a retry avoids.
    #[derive(Copy, Eq)]
    pub enum Avoid {
        "nobody" => Nobody;
        /// That of the last attempt.
        "last" => Last;
        /// All that received the request; if no other is left, the request fails.
        "tried" => Tried;
        /// All but that of the last attempt, whatever its state.
        "others" => Others;
        /// The policy selects again, up to so many more times, while it names a server that had the request; the last
        /// selection stands. More: fewer retries on the same server.
        "redraw" => Redraw(draws: u32 = 5, count(1..=100).of("selections"), "required: none");
    }

    /// Jitter 1 is the "full jitter" of M. Brooker, "Exponential Backoff And Jitter" (AWS Architecture Blog, 2015).
    ///
    /// gRPC spreads its waits by 20 % to both sides: `base` 1.2 times as long, and jitter 1/3.
    #[derive(Copy)]
    pub struct Backoff {
        /// The first wait; each later one is growth times as long, at most max. What is waited is drawn from (1 - jitter,
        /// 1] of that. Longer: fewer attempts during a failure, longer tails.
        "base" => base_ns: Nanos = 10 * MILLISECOND, POSITIVE_TIME, "required";
        /// Longest wait before jitter. Longer: patient clients.
        "max" => max_ns: Nanos = base_ns.saturating_mul(10),
            Within("at least base", POSITIVE_TIME), "10 x base";
        /// Factor between a wait and the next one. 1: all are as long. Higher: fewer attempts in long failures.
        "growth" => growth: f64 = 2.0, at_least(1.0).to(100.0);
        /// How much of the wait is drawn: 1 is AWS's full jitter, 0 none. Higher: retries come spread out.
        "jitter" => jitter: f64 = 1.0, at_least(0.0).to(1.0);
        => Self::check;
    }

    /// Envoy's retry budget, with its defaults: of `n` requests in flight at a load balancer, at most
    /// `max(min, share * n)` are retried at the same time. A retry counts from the decision for it to its end.
    #[derive(Copy, Eq)]
    pub struct RetryConcurrency {
        /// Most requests being retried at once, as a share of those under way at the node. Higher: retry storms become
        /// possible.
        "share" => share_ppm: u32 = 200_000, at_least(0.0).to(100.0);
        /// That many may be in any case. Higher: nodes with little traffic can retry.
        "min" => min: u32 = 3, count(..).of("requests");
    }

    /// Further attempts of a request in flight, each to another server; the first successful response wins (J. Dean,
    /// L. A. Barroso, "The Tail at Scale", 2013).
    #[derive(Copy)]
    pub struct Hedge {
        /// A request under way is sent to a further server this long after its last attempt; a percentile is of the
        /// node's own latencies. Shorter: shorter tails, more load.
        "after" => after: HedgeAfter = HedgeAfter::Percentile(95.0),
            Special("time or percentile", "above 0, or p50, p99.9 ...", HedgeAfter::read, HedgeAfter::write),
            "required";
        /// Most hedges of a request. More: shorter tails, more load.
        "max" => max: u32 = 1, count(1..=10).of("hedges");
        /// Hedges a node may spend, as a share of its requests; it starts with 10 and saves up to 100. Lower: overload
        /// is not made worse.
        "budget" => budget_ppm: u32 = 100_000, at_least(0.0).to(100.0);
        /// Servers are told of attempts that lost, and drop them. false: all hedges are served to the end.
        "cancel" => cancel: bool = true, Flag;
    }
}

impl Backoff {
    fn check(&self, checker: &mut Checker) {
        let message = "is shorter than the first wait, `base`; help: raise max, or lower base";
        checker.check(self.base_ns <= self.max_ns, "max", &["base"], message);
    }
}

/// Time from the last attempt to the next one.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum HedgeAfter {
    Delay(Nanos),
    /// Of the latencies that the load balancer measured recently.
    Percentile(f64),
}

impl HedgeAfter {
    /// `"20ms"`, or `"p95"` and `"p99.9"`.
    fn read(reader: &mut SettingsReader<'_>, item: &Item<'_>) -> Option<Self> {
        let Value::Text(text) = &item.node.value else {
            reader.refuse_type(item, "a duration or a percentile");
            return None;
        };
        let percent = text
            .strip_prefix('p')
            .and_then(|percent| percent.parse::<f64>().ok());
        let problem = match (percent, parse_duration(text)) {
            (Some(percent), _) if percent > 0.0 && percent < 100.0 => {
                return Some(Self::Percentile(percent));
            }
            (None, Ok(ns)) if ns > 0 => return Some(Self::Delay(ns)),
            (None, Err(reason)) => format!("neither a duration nor a percentile: {reason}"),
            _ => "is out of range".into(),
        };
        reader.refuse(item, problem).allowed = Some(format!(
            "above 0, {DURATION_FORM}; or a percentile such as \"p95\", above p0, below p100"
        ));
        None
    }

    fn write(&self) -> Written {
        Written::text(&match self {
            Self::Delay(ns) => format_duration(*ns),
            Self::Percentile(percent) => format!("p{percent:?}"),
        })
    }
}

/// Whether the lengths of prompts and answers come from a trace.
pub fn states_tokens(arrivals: &Arrivals) -> bool {
    matches!(arrivals, Arrivals::Trace(trace) if trace.states_tokens())
}

/// For fields that follow from other keys.
pub(super) fn no_keys<T>(_: &mut T, _: &mut Keys<'_, '_, '_>) {}

/// What is retried by default: attempts that time out only where attempts have a timeout.
fn retried(timed_out: bool) -> Vec<FailureKind> {
    let mut kinds = vec![
        FailureKind::Refused,
        FailureKind::Lost,
        FailureKind::Failed,
        FailureKind::Full,
    ];
    kinds.extend(timed_out.then_some(FailureKind::TimedOut));
    kinds
}

impl Attempts {
    /// How long after its arrival a request is given up [ns].
    pub fn deadline_ns(&self) -> Option<Nanos> {
        self.timeout_ns
            .into_iter()
            .chain(self.proxy_timeout_ns)
            .min()
    }

    /// Whether there is more than retries at once.
    pub fn are_active(&self) -> bool {
        let Retries {
            max, budget_ppm, ..
        } = self.retries;
        self.cancel_on_timeout
            || self.hedge.is_some()
            || self.retries
                != Retries {
                    max,
                    budget_ppm,
                    ..Retries::default()
                }
    }

    /// Whether servers are told that an attempt is given up.
    pub fn can_cancel(&self) -> bool {
        self.cancel_on_timeout || self.hedge.as_ref().is_some_and(|hedge| hedge.cancel)
    }

    /// Whether a server has failed that does not answer until then. It has not if only the client gave up.
    pub fn blames_late_servers(&self) -> bool {
        self.deadline_ns() == self.proxy_timeout_ns
    }
}

impl WorkloadConfig {
    /// Whether clients do more than waiting and retrying at once.
    pub fn has_active_clients(&self) -> bool {
        self.closed_loop.is_some() || self.attempts.are_active()
    }

    /// Whether policies can route by key.
    pub fn has_keys(&self) -> bool {
        self.sessions.is_some() || self.asks_for_keys()
    }

    /// Whether requests are about something that has a key.
    pub fn asks_for_keys(&self) -> bool {
        self.keys.is_some() || self.states_key()
    }

    /// Whether policies hash the session of a request, not its key.
    pub(super) fn hashes_sessions(&self) -> bool {
        self.sessions.is_some() && (self.hash_on == HashOn::Session || !self.asks_for_keys())
    }

    /// Whether only a trace says what requests have in common.
    pub(super) fn states_keys_or_tokens(&self) -> bool {
        self.states_key() || states_tokens(&self.arrivals)
    }

    fn states_key(&self) -> bool {
        self.trace_states(TraceConfig::states_key)
    }

    /// Whether service times come from a trace.
    pub(super) fn states_service(&self) -> bool {
        self.trace_states(TraceConfig::states_service)
    }

    fn trace_states(&self, what: fn(&TraceConfig) -> bool) -> bool {
        matches!(&self.arrivals, Arrivals::Trace(trace) if what(trace))
    }

    fn check(&self, checker: &mut Checker) {
        let Self {
            arrivals,
            closed_loop,
            keys,
            attempts: Attempts { retries, .. },
            ..
        } = self;
        let message = "the trace brings its own keys; \
                       help: leave out workload.keys, or the trace's `key`";
        let has_keys = self.states_key();
        checker.check(keys.is_none() || !has_keys, "keys", &["arrivals"], message);
        let message = "the trace states service times, and clients know none; \
                       help: leave `service` out of the trace: the servers' distributions decide then";
        let is_open = closed_loop.is_none();
        let fine = is_open || !self.states_service();
        checker.check(
            fine,
            "arrivals.closed_loop",
            &["arrivals.trace.service"],
            message,
        );
        let message = "are for the tokens of answers, and there are none; \
                       help: add tokens = { prompt = 500, output = 200 }, or leave them out";
        checker.check(
            self.goals.is_none() || self.tokens.is_some(),
            "goals",
            &["tokens"],
            message,
        );
        let message = "nothing arrives; \
                       help: write arrivals.poisson = { rate = \"70%\" }, or arrivals.closed_loop";
        checker.check(
            !is_open || *arrivals != Arrivals::Nothing,
            "arrivals",
            &[],
            message,
        );
        let message = "no attempt times out: `timeout` ends the whole request; \
                       help: add attempt_timeout to workload.retries, or leave \"timed_out\" out";
        let is_timed =
            !retries.on.contains(&FailureKind::TimedOut) || retries.attempt_timeout_ns.is_some();
        checker.check(
            is_timed,
            "retries.on",
            &["retries.attempt_timeout"],
            message,
        );
    }
}
