//! The tables that say what clients and load balancers do with a request, apart from selecting a server:
//! `[clients]`, `[timeouts]`, `[retries]` and `[hedge]`.

use crate::config::Scenario;
use crate::model::failure::{FAILURE_LIST, FailureKind, FailureKinds, FailureSet};
use crate::settings::prelude::*;
use crate::util::time::{MILLISECOND, Nanos, SECOND};

/// How long HAProxy waits before it connects again to a server that has refused it, unless its connect
/// timeout is shorter. Source: `back_handle_st_cer` in HAProxy's `src/backend.c`.
const RECONNECT_DELAY_NS: Nanos = SECOND;

/// The default of `retries.on` if attempts cannot time out.
const RETRIED_BY_DEFAULT: [FailureKind; 5] = [
    FailureKind::Refused,
    FailureKind::Lost,
    FailureKind::Failed,
    FailureKind::GatewayError,
    FailureKind::Full,
];

settings! {
    /// What clients and load balancers do with a request, apart from selecting a server.
    pub struct RequestHandling {
        /// What the clients do after they have sent a request. `workload` says when they send it.
        "clients" => clients: ClientsConfig = ClientsConfig::default(), Table;
        /// The timeouts of the load balancers, and what follows a timeout. For the timeout of the
        /// clients, see `clients.timeout`.
        "timeouts" => timeouts: TimeoutsConfig = TimeoutsConfig::default(), Table;
        /// The retry policy: how the load balancer repeats failed attempts.
        "retries" => retries: Retries = Retries::default(), Requires(&[Prerequisite::Retries], OrOff(Table));
        /// Request hedging, if enabled.
        "hedge" => hedge: Option<Hedge> = None, optional_table(Table);
        /// Whether a load balancer reuses its idle connections to servers. On such a connection, an attempt
        /// needs no `handshake`, but `timeouts.connect` does not protect it from a dead host.
        /// Idle connections never expire. This is HTTP keep-alive, and not the keepalive pings of gRPC. To model
        /// pings, set `health_checks = { next = "after_end", kind = "request", fall = 1 }` with their `interval`
        /// and `timeout`.
        "keepalive" => keepalive: bool = true,
            Assumed(&[
                (Counter::DownServer, To("false")),
                (Counter::TimedOut, To("false")),
                (Counter::AttemptTimedOut, To("false")),
            ], ActsOnlyIf(Condition::DropsPackets, Requires(&[Prerequisite::PooledConnections], Flag)));
    }

    /// The timeout, the retries and the connections of the clients.
    pub struct ClientsConfig {
        /// Time after arrival at which the client abandons the request, with the load balancer's
        /// queue and retries. With `clients.retries`, each try has this much time.
        "timeout" => timeout_ns: Option<Nanos> = None,
            Assumed(&[
                (Counter::Unfinished, To("1s")),
                (Counter::FullServer, To("1s")),
                (Counter::TimedOut, To(OFF)),
            ], or_off(POSITIVE_TIME));
        /// Retries by clients. They come on top of those by load balancers, which the top-level `retries` sets.
        "retries" => retries: ClientRetryConfig = ClientRetryConfig::default(),
            Requires(&[Prerequisite::ClientRetries], OrOff(Table));
        /// Long-lived client connections. With `off`, a server is selected for every request.
        "connections" => connections: Option<ConnectionsConfig> = None,
            Assumed(&[(Counter::Connection, To(OFF))], optional_table(Table));
    }

    /// The timeouts of a load balancer, and what follows a timeout.
    pub struct TimeoutsConfig {
        /// Whether the load balancer drops a request whose client has timed out, like HAProxy with
        /// `option abortonclose`. Otherwise, the request stays queued, counts as load and can be retried,
        /// although no client receives its response.
        "abort_on_close" => abort_on_close: bool = true,
            Assumed(&[(Counter::TimedOut, To("true"))], Requires(&[Prerequisite::ClientTimeout], Flag));
        /// Time after arrival at which the load balancer abandons the request and counts a failure
        /// for the server, like a route timeout. With `off`, only clients time out and servers
        /// are not penalized.
        "request" => request_ns: Option<Nanos> = None,
            Assumed(&[(Counter::TimedOut, To(OFF))], or_off(POSITIVE_TIME)),
            "as clients.timeout; off without abort_on_close";
        /// Whether servers are notified of the attempts that a load balancer abandons, and stop working on them.
        /// A timeout of the client reaches the server only with `abort_on_close`.
        "cancel" => cancel: bool = false,
            Assumed(&[(Counter::TimedOut, To("true"))], Requires(&[Prerequisite::AnyTimeout], Flag));
        /// Time after which a single attempt is abandoned. If `timeouts.connect` is set, only that
        /// applies until the attempt has a connection.
        "attempt" => attempt_ns: Option<Nanos> = None,
            Assumed(&[
                (Counter::AttemptTimedOut, To(OFF)),
                (Counter::TimedOut, To("500ms")),
            ], Requires(&[Prerequisite::TimeForAttempt], or_off(POSITIVE_TIME)));
        /// Time after which an attempt counts as refused if its new connection gets no reply, for example from
        /// an unreachable host. TCP tries again every second at first. An attempt on an idle connection
        /// (`keepalive`) waits for the other timeouts instead.
        "connect" => connect_ns: Option<Nanos> = None, or_off(POSITIVE_TIME);
        /// Whether attempts to one server share pending connections, as in Envoy. When the first
        /// one times out, all waiting attempts fail and are retried together. `least_request` and
        /// `two_choices(signal=own)` do not count these attempts, so they avoid a dead host only briefly.
        "connects_in_pools" => connects_in_pools: bool = false, Flag;
    }

    /// When and where a load balancer retries a failed request.
    pub struct Retries {
        /// Maximum number of times that the load balancer retries a request, after the failures in
        /// `on`. For retries by clients, see `clients.retries`.
        "max" => max: u32 = 0,
            Assumed(&[(Counter::Retry, To("0"))], count(0..=100).with_unit("retries"));
        /// Retry budget of each load balancer, as a fraction of its requests. It starts with 10
        /// retries and accumulates up to 100. A large budget allows retry storms.
        "budget" => budget_ppm: Option<u32> = None,
            Assumed(&[(Counter::RetryDenied, To(OFF))], or_off(at_least(0.0).to(100.0).with_unit(SHARE)));
        /// Failures that are retried. `refused`: the server was down and nothing was sent. `lost`:
        /// it crashed during the request. `failed`: it returned an application error, such as
        /// 500. `gateway_error`: it returned 502, 503 or 504. `timed_out`: the attempt timed out.
        /// `full`: it was full and rejected the request with a 503.
        "on" => on: Vec<FailureKind> = RETRIED_BY_DEFAULT.to_vec(),
            FAILURE_LIST,
            "refused, lost, failed, gateway_error, full; with timeouts.attempt, timed_out too";
        /// The failures in `on` after which a non-idempotent request is retried too. After any but
        /// `refused` and `full`, servers may process the request twice.
        "non_idempotent" => non_idempotent: Option<FailureKinds> = None,
            Assumed(&[(Counter::Retry, To("all"))],
                Requires(&[Prerequisite::NonIdempotentRequests], OrWord("all", FailureSet)));
        /// Time after a request's first attempt from which no retry starts. Attempts in flight
        /// continue.
        "deadline" => deadline_ns: Option<Nanos> = None, or_off(POSITIVE_TIME);
        /// Servers that a retry avoids. `none`: no server. `last`: the server of the last attempt,
        /// unless no other is eligible or can be waited for. `tried`: all servers already tried.
        /// `others`: all but the last, so the retry goes to the same server. `redispatch`: like `last`,
        /// but a request that a hash or a sticky session binds to a server stays there until its last retry
        /// or until the server is marked as down. With any policy, both wait 1 s before they return to a
        /// server that has refused the connection, as HAProxy does. So does any `redispatch` while at most one server is up.
        /// A shorter `timeouts.connect` or a `backoff` replaces that wait. With `keepalive`, a request no longer waits once a server has accepted one of its attempts.
        "avoid" => avoid: Avoid = Avoid::Last,
            Assumed(&[(Counter::Retry, To("tried"))], OneOf);
        /// Delay before each retry. With `off`, retries are immediate, except for the wait in `avoid`.
        "backoff" => backoff: Option<Backoff> = None, optional_table(Table);
        /// Limit on concurrent retries, if any.
        "concurrency" => concurrency: Option<RetryConcurrency> = None,
            Assumed(&[(Counter::RetryDenied, To(OFF))], optional_table(Table));
    }

    /// Clients that send a failed request again. To a load balancer, each try is a new request.
    pub struct ClientRetryConfig {
        /// Maximum number of times that a client retries a request, after the failures in `on`.
        /// Clients also retry requests that are not idempotent.
        "max" => max: u32 = 0, count(0..=100).with_unit("retries");
        /// Failures that clients retry, as in `retries.on`. A try fails in the same way as
        /// its last attempt. A rejection by the load balancer counts as `full`, a crashed load
        /// balancer as `lost`, and `clients.timeout` as `timed_out`.
        "on" => on: FailureKinds = FailureKind::ALL.into_iter().collect(), FailureSet;
        /// Retry budget of all clients together, as a fraction of their requests. It starts with 10
        /// retries, and clients save up to 100 unused retries.
        "budget" => budget_ppm: Option<u32> = None,
            Assumed(&[(Counter::ClientRetry, To("10%"))], or_off(at_least(0.0).to(100.0).with_unit(SHARE)));
        /// Delay before each retry. With `off`, a retry arrives one network round trip after the failure.
        "backoff" => backoff: Option<Backoff> = None,
            Assumed(&[(Counter::ClientRetry, To("{ base = '1s' }"))],
                optional_table(Like("retries.backoff", Table)));
        /// Whether a retry goes to the load balancer of the failed try, as with a sidecar. Otherwise,
        /// it goes to a random one, unless it belongs to a session or a closed-loop client.
        "same_balancer" => same_balancer: bool = false,
            Assumed(&[(Counter::ClientRetry, To("true"))], Requires(&[Prerequisite::Peers], Flag));
    }

    /// Long-lived client connections. The policy selects a server per connection instead of per
    /// request, as a Kubernetes Service or a TCP load balancer does.
    ///
    /// A connection also ends when its server crashes. A draining server closes it when it stops.
    #[derive(Copy, Eq)]
    pub struct ConnectionsConfig {
        /// Number of connections that clients keep open through each load balancer. The policy
        /// selects a server when a connection opens. Each request picks a random connection and
        /// uses it for its retries too. With `workload.sessions`, each session keeps one connection.
        "per_balancer" => per_node: u32 = 10, count(1..=65_535).with_unit("connections"), "required";
        /// Age at which a connection is reopened for the next request. A lower age gives new
        /// servers their share of the traffic sooner.
        "max_age" => max_age_ns: Option<Nanos> = None, or_off(POSITIVE_TIME);
    }

    /// Which servers a retry avoids.
    #[derive(Copy, Eq)]
    pub enum Avoid {
        /// None. The policy may select the same server again.
        "none" => Nothing;
        /// The server of the last attempt.
        "last" => Last;
        /// Every server that received the request. If no other is left, the request fails.
        "tried" => Tried;
        /// Every server except that of the last attempt, whatever its state.
        "others" => Others;
        /// HAProxy's `option redispatch`: like `last`, except that only the last retry leaves a server
        /// that is up and that a hash or a sticky session has selected.
        "redispatch" => Redispatch;
        /// Repeat the selection up to this many times while it returns a server that was already
        /// tried. The last selection is used regardless. A hashing policy looks up another
        /// position each time, and the same ones for each retry.
        "redraw" => Redraw(draws: u32 = 5, count(1..=100).with_unit("selections"), "required: unset");
    }

    /// Exponential backoff. A jitter of 1 is the "full jitter" of M. Brooker, "Exponential Backoff
    /// And Jitter" (AWS Architecture Blog, 2015).
    ///
    /// To model gRPC's jitter of 20% in both directions, multiply `base` by 1.2 and set `jitter` to
    /// 1/3.
    #[derive(Copy)]
    pub struct Backoff {
        /// First delay, before jitter. Each later delay is `growth` times as long, up to `max`.
        "base" => base_ns: Nanos = 10 * MILLISECOND, POSITIVE_TIME, "required";
        /// Maximum delay, before jitter.
        "max" => max_ns: Nanos = base_ns.saturating_mul(10),
            WithRangeText("at least base", POSITIVE_TIME), "10 x base";
        /// Factor between one delay and the next. 1 gives a constant delay.
        "growth" => growth: f64 = 2.0, at_least(1.0).to(100.0);
        /// Fraction of the delay that is randomized: it is multiplied by a draw from (1 - jitter,
        /// 1]. 1 is AWS's full jitter.
        "jitter" => jitter: f64 = 1.0, at_least(0.0).to(1.0);
        => Self::check;
    }

    /// Envoy's retry budget, with its defaults. Of `n` requests in flight at a load balancer, at
    /// most `max(min, share * n)` can be retrying. A retry counts from the decision to retry until
    /// the attempt ends.
    #[derive(Copy, Eq)]
    pub struct RetryConcurrency {
        /// Maximum concurrent retries, as a fraction of the load balancer's requests in flight.
        "share" => share_ppm: u32 = 200_000,
            Assumed(&[(Counter::RetryDenied, To("1"))],
                ActsOnlyIf(Condition::RetriesLimitedByShare, at_least(0.0).to(100.0).with_unit(SHARE)));
        /// Number of concurrent retries that is always allowed, regardless of `share`.
        "min" => min: u32 = 3,
            Assumed(&[(Counter::RetryDenied, Times(4.0))], count(..).with_unit("requests"));
    }

    /// Hedging: extra attempts of a request that is still in flight, each to a different server.
    /// The first successful response wins (J. Dean, L. A. Barroso, "The Tail at Scale", 2013).
    #[derive(Copy)]
    pub struct Hedge {
        /// Time after the last attempt at which the request is also sent to another server. A
        /// percentile refers to the latencies that the load balancer has measured.
        "after" => after: HedgeAfter = HedgeAfter::Percentile(95.0),
            CustomType {
                unit: "time or percentile",
                range_text: "above 0, or p50, p99.9 ...",
                read: HedgeAfter::read,
                write: |after| Some(after.to_value()),
            },
            "required";
        /// Maximum number of hedges per request.
        "max" => max: u32 = 1,
            Assumed(&[(Counter::Hedge, Times(2.0))], count(1..=10).with_unit("hedges"));
        /// Hedge budget of each load balancer, as a fraction of its requests. It starts with 10
        /// hedges and accumulates up to 100. Without a budget, hedges can overload a busy fleet.
        "budget" => budget_ppm: Option<u32> = Some(100_000),
            Assumed(&[(Counter::HedgeDenied, To(OFF))], or_off(at_least(0.0).to(100.0).with_unit(SHARE)));
        /// Whether the remaining attempts are canceled when one succeeds. Otherwise servers finish
        /// them.
        "cancel" => cancel: bool = true,
            Assumed(&[(Counter::Hedge, To("false"))], Flag);
    }
}

impl ClientRetryConfig {
    /// Returns the longest time that a request spends in backoffs.
    pub(crate) fn total_backoff_ns(&self) -> Nanos {
        let longest_ns = |retry| Some(self.backoff?.longest_ns(retry));
        let waits_ns = (0..self.max).filter_map(longest_ns);
        waits_ns.fold(0, Nanos::saturating_add)
    }
}

impl Backoff {
    fn check(&self, checker: &mut Checker) {
        let message =
            ErrorMessage::new("is shorter than `base`").help("raise `max`, or lower `base`");
        checker.check(self.base_ns <= self.max_ns, "max", &["base"], message);
    }
}

/// The time from a request's last attempt to its next hedge.
#[derive(Clone, Copy, Debug, PartialEq, serde::Serialize)]
pub enum HedgeAfter {
    /// A fixed delay in nanoseconds.
    Delay(Nanos),
    /// This percentile, between 0 and 100, of the latencies that the load balancer measured
    /// recently.
    Percentile(f64),
}

impl HedgeAfter {
    /// Reads a duration such as `"20ms"` or a percentile such as `"p99.9"`.
    fn read(reader: &mut SettingsReader<'_>, item: &Item<'_>) -> Option<Self> {
        let Value::Text(text) = &item.node.value else {
            reader.reject_type(item, "a duration or a percentile");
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
            (None, Err(reason)) => format!("is neither a duration nor a percentile ({reason})"),
            _ => "is out of range".into(),
        };
        reader.reject(item, problem).allowed = Some(
            "a duration above 0 such as \"50ms\", or a percentile \
             between p0 and p100 such as \"p95\""
                .to_owned(),
        );
        None
    }

    fn to_value(self) -> Value {
        Value::Text(match self {
            Self::Delay(ns) => format_duration(ns),
            Self::Percentile(percent) => format!("p{percent:?}"),
        })
    }
}

impl TimeoutsConfig {
    /// Returns the wait before a retry to a server that has just refused the connection, unless `retries.backoff`
    /// replaces that wait. No wait follows a connect timeout.
    pub fn reconnect_delay_ns(&self) -> Nanos {
        RECONNECT_DELAY_NS.min(self.connect_ns.unwrap_or(Nanos::MAX))
    }
}

impl Retries {
    /// Returns whether a failure of this kind is a reason to retry a request.
    pub(crate) fn applies_to(&self, kind: FailureKind, is_idempotent: bool) -> bool {
        self.on.contains(&kind)
            && (is_idempotent || self.non_idempotent.is_none_or(|kinds| kinds.contains(kind)))
    }

    /// Returns whether a retry may start `elapsed_ns` after the request's first attempt.
    pub fn is_before_deadline(&self, elapsed_ns: Nanos) -> bool {
        self.deadline_ns
            .is_none_or(|deadline_ns| elapsed_ns < deadline_ns)
    }
}

impl RequestHandling {
    /// Fills in the defaults that follow a key of another table, wherever the file `root` states no value.
    pub(crate) fn fill_derived_defaults(&mut self, root: &TomlNode) {
        if !root.has("timeouts.request") && self.timeouts.abort_on_close {
            self.timeouts.request_ns = self.clients.timeout_ns;
        }
        if !root.has("retries.on") && self.timeouts.attempt_ns.is_some() {
            self.retries.on.push(FailureKind::TimedOut);
        }
    }

    /// Returns the time after arrival at which the client or the load balancer abandons a request.
    pub fn deadline_ns(&self) -> Option<Nanos> {
        self.clients
            .timeout_ns
            .into_iter()
            .chain(self.timeouts.request_ns)
            .min()
    }

    /// Returns the time after arrival at which the load balancer stops working on a request.
    pub(crate) fn balancer_deadline_ns(&self) -> Option<Nanos> {
        if self.timeouts.abort_on_close {
            self.deadline_ns()
        } else {
            self.timeouts.request_ns
        }
    }

    /// Returns whether the load balancer goes on with a request after its client has timed out.
    pub fn outlasts_clients(&self) -> bool {
        self.balancer_deadline_ns() != self.deadline_ns()
    }

    /// Returns whether a timeout ends an attempt that never gets a response.
    pub fn has_timeout(&self) -> bool {
        self.shortest_timeout_ns().is_some()
    }

    /// Returns whether a client or a load balancer can time out.
    pub fn can_time_out(&self) -> bool {
        self.has_timeout() || self.clients.timeout_ns.is_some()
    }

    /// Returns the shortest of the timeouts that end an attempt without a response, if there is any.
    pub(crate) fn shortest_timeout_ns(&self) -> Option<Nanos> {
        let timeouts_ns = [self.balancer_deadline_ns(), self.timeouts.attempt_ns];
        timeouts_ns.into_iter().flatten().min()
    }

    /// Returns whether clients send a failed request again.
    #[inline]
    pub const fn has_client_retries(&self) -> bool {
        self.clients.retries.max > 0
    }

    /// Returns whether attempts reuse connections: idle ones, or the long-lived connections of the clients.
    pub const fn reuses_connections(&self) -> bool {
        self.keepalive || self.clients.connections.is_some()
    }

    /// Returns whether clients retry, or load balancers do more than retry immediately.
    fn has_advanced_features(&self) -> bool {
        let timeouts = &self.timeouts;
        let limits_attempts = timeouts.attempt_ns.is_some()
            || timeouts.connect_ns.is_some()
            || timeouts.connects_in_pools;
        let immediate_retries = Retries {
            max: self.retries.max,
            budget_ppm: self.retries.budget_ppm,
            ..Retries::default()
        };

        self.has_client_retries()
            || limits_attempts
            || timeouts.cancel && self.can_time_out()
            || self.outlasts_clients()
            || self.hedge.is_some()
            || self.retries.max > 0 && self.retries != immediate_retries
    }

    /// Returns whether servers can be notified of abandoned attempts.
    pub(crate) fn can_cancel(&self) -> bool {
        self.timeouts.cancel || self.hedge.as_ref().is_some_and(|hedge| hedge.cancel)
    }

    /// Returns whether missing the load balancer's deadline counts as a server failure. It does not if
    /// the load balancer only follows a client that has timed out.
    pub(crate) fn deadline_counts_as_failure(&self) -> bool {
        self.balancer_deadline_ns() == self.timeouts.request_ns
    }
}

impl Scenario {
    /// Returns whether the engine records the work that servers waste on abandoned attempts. It does if
    /// clients are closed-loop or retry, or load balancers do more than retry immediately.
    pub(crate) fn records_wasted_work(&self) -> bool {
        self.workload.closed_loop.is_some() || self.handling.has_advanced_features()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::base_scenario_with;

    #[test]
    fn the_request_timeout_follows_the_timeout_of_the_clients() {
        for (keys, expected_s) in [
            ("", Some(2)),
            ("timeouts.attempt = '1s'", Some(2)),
            ("timeouts.request = '3s'", Some(3)),
            ("timeouts.request = 'off'", None),
            ("timeouts.abort_on_close = false", None),
            ("policy = { aws_alb.clients.timeout = '4s' }", Some(4)),
        ] {
            let scenario = base_scenario_with(&format!("clients.timeout = '2s'\n{keys}"));
            let expected_ns = expected_s.map(|s| s * SECOND);
            assert_eq!(scenario.handling.timeouts.request_ns, expected_ns, "{keys}");
        }
    }

    #[test]
    fn timeouts_are_retried_by_default_if_attempts_can_time_out() {
        for (keys, expected) in [
            ("retries.max = 1", false),
            ("timeouts.attempt = '1s'", true),
            ("timeouts.attempt = '1s'\nretries = { max = 1 }", true),
            ("timeouts.attempt = '1s'\nretries.on = ['lost']", false),
        ] {
            let retried = base_scenario_with(keys).handling.retries.on;
            assert_eq!(retried.contains(&FailureKind::TimedOut), expected, "{keys}");
        }
    }

    #[test]
    fn a_proxy_keeps_its_timeouts_without_retries() {
        let handling = base_scenario_with("policy = 'haproxy'\nretries = 'off'").handling;
        assert_eq!(handling.retries.max, 0);
        assert_eq!(handling.timeouts.connect_ns, Some(5 * SECOND));
        assert_eq!(handling.timeouts.attempt_ns, Some(50 * SECOND));
    }

    #[test]
    fn each_table_decides_what_the_engine_stores_and_records() {
        for (keys, stores_requests, records_wasted_work) in [
            ("", false, false),
            ("clients.timeout = '1s'", true, false),
            ("clients.connections.per_balancer = 2", true, false),
            ("clients.retries.max = 1", true, true),
            ("timeouts.request = '1s'", true, false),
            (
                "timeouts.attempt = '1s'\nretries.on = ['refused', 'lost', 'failed', 'gateway_error', 'full']",
                true,
                true,
            ),
            ("timeouts.connect = '1s'", true, true),
            ("timeouts.connects_in_pools = true", true, true),
            ("timeouts.cancel = true", true, false),
            ("timeouts.cancel = true\nclients.timeout = '1s'", true, true),
            ("retries.max = 1", true, false),
            ("retries = { max = 1, avoid = 'tried' }", true, true),
            ("retries.avoid = 'tried'", true, false),
            ("hedge.after = '1s'", true, true),
            ("keepalive = false", true, false),
        ] {
            let scenario = base_scenario_with(keys);
            assert_eq!(scenario.stores_requests(), stores_requests, "{keys}");
            assert_eq!(
                scenario.records_wasted_work(),
                records_wasted_work,
                "{keys}"
            );
        }
    }
}
