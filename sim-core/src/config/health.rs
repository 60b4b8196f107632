//! When a load balancer considers a server available: `[discovery]`, `[health_checks]`,
//! `[outlier_ejection]`, `[trust]`, `[view]`, `on_no_server`.

use super::Backoff;
use crate::base::rng::Stream;
use crate::base::time::{Nanos, SECOND};
use crate::document::prelude::*;
use crate::policy::view::inspector::TrustConfig;

settings! {
    pub struct HealthConfig {
        "discovery" => discovery: DiscoveryConfig = DiscoveryConfig::default(), Table;
        "health_checks" => health_checks: Option<HealthChecks> = None, optional(Table);
        "outlier_ejection" => outlier_ejection: Option<OutlierEjection> = None, optional(Table);
        /// When fewer servers than this share pass checks and are not ejected, a node panics: it ignores both, and uses
        /// silent servers too. 0: never; 0.000001: only when none is left, as AWS. Higher: panics earlier.
        "panic_threshold" => panic_threshold: f64 = 0.5, at_least(0.0).to(1.0);
        /// Most requests that a load balancer has under way at once; it answers errors to all others. Lower: protects
        /// servers, and turns peaks into errors.
        "max_requests" => max_requests: Option<u32> = None, Or("unlimited", count(1..).of("requests"));
        /// Most connections to all servers together, each with one request as in HTTP/1; further requests wait for one. Lower:
        /// servers that are slow or hang hold up the requests of all others.
        "max_connections" => max_connections: Option<u32> = None, Or("unlimited", count(1..).of("connections"));
        /// Most requests that wait for one of max_connections; it answers errors to all others. Lower: errors in place of waits.
        "max_pending" => max_pending: Option<u32> = None, Or("unlimited", count(..).of("requests"));
        /// What becomes of a request for which no server is eligible. least_bad: the least loaded of those that come
        /// closest gets it.
        "on_no_server" => on_no_server: OnNoServer = OnNoServer::Reject, OneOf;
        => Self::check;
    }

    /// What load balancers make of the reports of servers.
    #[derive(Copy)]
    pub struct Reports {
        "trust" => trust: Option<TrustConfig> = None, optional(Table);
        oracle: bool = false, view;
    }

    pub struct DiscoveryConfig {
        /// Servers that a node knows at the start; the others from their first report on. empty: nothing is served before the
        /// first heartbeats.
        "initial" => configured: bool = true, Words(&[("configured", true), ("empty", false)]);
        "slow_start" => slow_start: Option<SlowStart> = None, optional(Table);
        /// Without heartbeats: how long it takes until the nodes are told that a server was added, drains or leaves. never: their
        /// list of servers is a file, and nobody changes it. Longer: requests for servers that are gone.
        "delay" => delay_ns: Option<Nanos> = Some(SECOND), Or("never", TIME);
        /// Without heartbeats: whether the nodes are also told of servers that crash and come back. true: as by
        /// Kubernetes, which sees that a container has ended. Crashes without any sign stay unknown.
        "crashes" => tells_crashes: bool = false, Flag;
        /// When health checks or ejections have just changed which servers are used, further changes wait this long and come
        /// together. Longer: while several servers fail, they are used for longer.
        "merge_window" => merge_window_ns: Option<Nanos> = None, Or("off", POSITIVE_TIME);
        /// A server that left for good is forgotten after this time. Shorter than the oldest message on its way: a
        /// server that left comes back as a ghost.
        "tombstone_ttl" => tombstone_ttl_ns: Nanos = 60 * SECOND, POSITIVE_TIME;
    }

    /// A server that became available `t` ago has the part `max(floor, (t / window) ^ (1 / aggression))` of its weight. Under
    /// policies without weights it is really used with this probability; otherwise the policy selects again, without this
    /// server. The defaults of aggression and floor are Envoy's.
    #[derive(Copy)]
    pub struct SlowStart {
        /// For so long after a node finds a server available, it has only a part of its weight: max(floor, (t / window) ^
        /// (1 / aggression)). Longer: gentler on cold servers, slower to relieve the others.
        "window" => window_ns: Nanos = 10 * SECOND, POSITIVE_TIME;
        /// Shape of the slow start; 1 is a straight line. Higher: quicker at first.
        "aggression" => aggression: f64 = 1.0, above(0.0).to(100.0), "1";
        /// The weight rises in so many equal steps, the first at once. 16: HAProxy.
        "steps" => steps: Option<u32> = None, optional(count(1..=1000).of("steps"));
        /// Least part of the weight. Higher: more requests at first.
        "floor" => floor: f64 = steps.map_or(0.1, |steps| 1.0 / f64::from(steps)),
            above(0.0).to(1.0), "0.1, or one step";
    }

    /// Active checks. The defaults of next, interval, fall and rise are `HAProxy`'s.
    #[derive(Copy)]
    pub struct HealthChecks {
        /// What a check is. connection: every server that is up accepts it at once, however busy, and so does one that hangs:
        /// the kernel accepts. request: it waits in the server's queue and fails as requests do, so overloaded servers go out
        /// of use. token: it also asks the language model for a token, so an engine that stands still is noticed.
        "kind" => kind: CheckKind = CheckKind::Connection, OneOf;
        /// When a server is checked again.
        "next" => next: NextCheck = NextCheck::AfterEnd, OneOf;
        /// Time between two checks of a server by a node; without [health_checks] there are none. Shorter: faster
        /// detection, more messages.
        "interval" => interval_ns: Nanos = 2 * SECOND, INTERVAL;
        /// The same while a server is on its way out or back, and until the first check of one that was ejected by `ends =
        /// "checks"`: fastinter of HAProxy. Shorter: quicker decisions.
        "fast_interval" => fast_interval_ns: Option<Nanos> = None, optional(INTERVAL), "the interval";
        /// The same for a server that is out and has passed no check since: downinter of HAProxy. Shorter: quicker to return.
        "down_interval" => down_interval_ns: Option<Nanos> = None, optional(INTERVAL), "the interval";
        /// An answer later than this is none. Shorter: faster detection, more false alarms.
        "timeout" => timeout_ns: Nanos = *interval_ns,
            Within("at least a round trip; with next = \"beat\" to the interval", POSITIVE_TIME), "the interval";
        /// Failures in a row after which a server is out. More: slower, fewer false alarms.
        "fall" => fall: u32 = 3, count(1..).of("checks");
        /// The same if the last response was an error, or that the server is full. 1: out at once, as Envoy.
        "fall_on_errors" => fall_on_errors: u32 = *fall, count(1..).of("checks"), "as fall";
        /// Successes in a row after which it is back. More: slower to return, less flapping.
        "rise" => rise: u32 = 2, count(1..).of("checks");
        /// Whether a node checks all servers at the same moment. true: as Envoy, servers that fail together leave and return
        /// together. false: each server has a moment of its own.
        "together" => are_together: bool = false, Flag;
        /// Whether a passed check ends an ejection too. true: as Envoy, HAProxy and Traefik. false: it lasts its time, as in
        /// Istio, where Kubernetes checks.
        "end_ejections" => end_ejections: bool = true, Flag;
        /// Whether an added server is used before its first check; this check alone decides. out: no request for a server
        /// that is not ready, and later relief.
        "new_servers" => new_servers_are_out: bool = false, Words(&[("in", false), ("out", true)]);
        => Self::check;
    }

    #[derive(Copy, Eq)]
    pub enum CheckKind {
        "connection" => Connection;
        "request" => Request;
        "token" => Token;
    }

    #[derive(Copy)]
    pub enum NextCheck {
        /// An interval after the last one has ended: HAProxy, Envoy.
        "after_end" => AfterEnd;
        /// An interval after the last one was sent: AWS, Kubernetes.
        "beat" => Beat;
        /// One server after the other, in rounds that start an interval apart. Servers that are out have rounds of their
        /// own: Traefik.
        "rounds" => Rounds;
        /// No checks while the connection stands. When it breaks, the server is out of use at once, and is tried again
        /// after growing waits: gRPC, Linkerd.
        "reconnect" => Reconnect(waits: Backoff = Backoff::default(), Table);
    }

    /// Passive checks, by responses. The defaults are Envoy's.
    #[derive(Copy)]
    pub struct OutlierEjection {
        /// Errors, losses and timeouts in a row after which a node ejects a server; 0: never. Without
        /// [outlier_ejection] no server is ejected. Fewer: faster, more ejections by chance.
        "consecutive_failures" => consecutive_failures: u32 = 5, count(..).of("responses");
        /// Whether answers to the fault `bad_requests` count as failures of their server. true: a client can put a healthy server out.
        "client_errors" => client_errors: bool = false, Flag;
        /// Eject servers whose success rate is far below the others'.
        "success_rate" => success_rate: Option<SuccessRate> = Some(SuccessRate::default()),
            Or("off", Table), "on";
        /// Eject servers that fail a large share of their requests.
        "failure_share" => failure_share: Option<FailureShare> = None, Or("off", Table);
        /// Time between two looks at rates and at the ends of ejections; each node has its own moments. Shorter: faster,
        /// noisier rates.
        "interval" => interval_ns: Nanos = 10 * SECOND, INTERVAL;
        /// Length of a first ejection. Longer: fewer requests for bad servers.
        "base_time" => base_time_ns: Nanos = 30 * SECOND, POSITIVE_TIME;
        /// Longest ejection.
        "max_time" => max_time_ns: Nanos = base_time_ns.saturating_mul(10),
            Within("at least base_time", TIME), "10 base times";
        /// Length of the k-th ejection: k times the first, twice the one before, or always the same. double: bad servers
        /// are soon left alone.
        "growth" => growth: EjectionGrowth = EjectionGrowth::Linear, OneOf;
        /// How much of the length is drawn: 0 nothing, 1 all of it. Higher: nodes try a server at different times.
        "jitter" => jitter: f64 = 0.0, at_least(0.0).to(1.0), "0";
        /// How a server comes back.
        "ends" => ends: EjectionEnd = EjectionEnd::Sweep, OneOf;
        /// Share of the known servers that a node may eject at once. Higher: more bad servers are out, and one bad node
        /// can empty itself.
        "max_ejected" => max_ejected: f64 = 0.1, at_least(0.0).to(1.0);
        /// Whether an ejection may exceed that share. never: nobody is ejected in small fleets.
        "cap" => cap: EjectionCap = EjectionCap::Never, OneOf;
        => Self::check;
    }

    #[derive(Copy, Eq)]
    pub enum EjectionGrowth {
        "linear" => Linear;
        "double" => Double;
        "none" => None;
    }

    #[derive(Copy, Eq)]
    pub enum EjectionEnd {
        /// At the first look after its time: Envoy, gRPC.
        "sweep" => Sweep;
        /// After its time it gets one request, whose end decides: Linkerd.
        "trial" => Trial;
        /// By health checks, as a server that has failed them: HAProxy's mark-down, Traefik. Without checks: at the first look
        /// after its time.
        "checks" => Checks;
    }

    /// Envoy up to 1.27, gRPC and Envoy from 1.28 differ in small fleets only.
    #[derive(Copy, Eq)]
    pub enum EjectionCap {
        /// Envoy from 1.28.
        "never" => Never;
        /// One server may always be out: Envoy up to 1.27.
        "but_one" => ButOne;
        /// The last ejection may: gRPC.
        "once" => Once;
    }

    /// The defaults are Envoy's and gRPC's.
    #[derive(Copy)]
    pub struct FailureShare {
        /// Share of its requests that a server fails at least. Lower: more ejections.
        "share" => share: f64 = 0.85, above(0.0).to(1.0);
        /// Servers with enough answers needed for a look. More: no ejection in small fleets.
        "min_hosts" => min_hosts: u32 = 5, count(1..).of("servers");
        /// Answers of a server in an interval needed for a rate. More: no ejection at low traffic.
        "min_requests" => min_requests: u32 = 50, count(1..).of("responses");
    }

    #[derive(Copy)]
    pub struct SuccessRate {
        /// Far: below mean - factor x standard deviation. Higher: fewer ejections.
        "factor" => factor: f64 = 1.9, above(0.0).to(1000.0);
        /// Servers with enough answers needed for a comparison. More: no comparison in small fleets.
        "min_hosts" => min_hosts: u32 = 5, count(2..).of("servers");
        /// Answers of a server in an interval needed for a rate. More: no comparison at low traffic.
        "min_requests" => min_requests: u32 = 100, count(1..).of("responses");
    }

    #[derive(Copy, Eq)]
    pub enum OnNoServer {
        "reject" => Reject;
        "least_bad" => LeastBad;
        "queue" => Queue {
            /// Most requests that wait at one node. More: fewer rejections, longer waits.
            "limit" => limit: u32 = 100, count(1..).of("requests");
            /// Of the room that a report shows, a node gives to waiting requests its share alone, one part in as many as
            /// there are nodes; each response lets one more go. false: all nodes fill the first server that comes back,
            /// and it refuses most of them.
            "paced" => paced: bool = true, Flag;
            /// A request that has waited so long is rejected. Longer: fewer rejections, longer waits.
            "timeout" => timeout_ns: Nanos = SECOND, POSITIVE_TIME;
            /// Requests wait for a place at servers that are full, and are rejected at once if no server is in use. true:
            /// as HAProxy.
            "only_full" => is_only_for_full: bool = false, Flag;
        };
    }
}

impl HealthConfig {
    /// With so many requests, also those that wait, a load balancer rejects further ones. As in Envoy, requests that wait for a
    /// connection do not count for `max_requests`.
    #[inline]
    pub fn most_under_way(&self) -> Option<usize> {
        let most = match self.max_connections {
            Some(most) if self.max_requests.is_none_or(|requests| most <= requests) => {
                most.saturating_add(self.max_pending.unwrap_or(u32::MAX))
            }
            _ => self.max_requests?,
        };
        Some(most as usize)
    }

    /// Whether so many requests take all connections.
    #[inline]
    pub fn has_no_connection(&self, requests: usize) -> bool {
        self.max_connections
            .is_some_and(|most| requests >= most as usize)
    }

    fn check(&self, checker: &mut Checker) {
        let message =
            "no request waits for a connection; help: add max_connections, or leave it out";
        let fine = self.max_pending.is_none() || self.max_connections.is_some();
        checker.check(fine, "max_pending", &["max_connections"], message);
    }
}

impl SlowStart {
    /// Part of the weight of a server that became available so long ago, within the window.
    pub fn share(&self, passed_ns: Nanos) -> f64 {
        let passed = match self.steps {
            None => passed_ns as f64 / self.window_ns as f64,
            Some(steps) => {
                let over = u128::from(passed_ns) * u128::from(steps) / u128::from(self.window_ns);
                (over + 1) as f64 / f64::from(steps)
            }
        };
        libm::pow(passed, 1.0 / self.aggression).max(self.floor)
    }
}

fn view(oracle: &mut bool, keys: &mut Keys<'_, '_, '_>) {
    keys.table("view", &mut |keys| {
        rows! { keys;
            /// Every node sees the truth on every quantum boundary: the control of all experiments. true: no view is ever
            /// older than a quantum.
            "oracle" => oracle = false, Flag;
        }
    });
}

impl HealthChecks {
    /// How long a failed server is used at most [ns]; `None`: until its connection breaks.
    pub fn noticed_within_ns(&self) -> Option<Nanos> {
        let timeouts = match self.next {
            NextCheck::Reconnect(_) => return None,
            NextCheck::Beat => 1,
            NextCheck::AfterEnd | NextCheck::Rounds => self.fall,
        };
        Some(self.interval_ns * Nanos::from(self.fall) + self.timeout_ns * Nanos::from(timeouts))
    }

    pub fn are_requests(&self) -> bool {
        self.kind != CheckKind::Connection
    }

    /// Whether the kernel of a server answers them: a new connection of gRPC or Linkerd waits for the process too.
    pub fn only_connect(&self) -> bool {
        !self.are_requests() && !matches!(self.next, NextCheck::Reconnect(_))
    }

    /// From the end of a check to the next one [ns]. `passed`: checks in a row, or minus those that failed.
    pub fn wait_ns(&self, is_out: bool, passed: i32) -> Nanos {
        let own_ns = match (is_out, passed) {
            (false, 0..) => None,
            (true, ..=0) => self.down_interval_ns,
            _ => self.fast_interval_ns,
        };
        own_ns.unwrap_or(self.interval_ns)
    }

    fn check(&self, checker: &mut Checker) {
        let message = format_args!(
            "the next check would be sent before this one has failed; allowed: to {} (the interval)",
            format_duration(self.interval_ns)
        );
        let fits = self.next != NextCheck::Beat || self.timeout_ns <= self.interval_ns;
        checker.check(fits, "timeout", &["interval"], message);
    }
}

impl OutlierEjection {
    /// Of the ejection after `times` others [ns].
    pub fn length_ns(&self, times: u32, stream: &mut Stream) -> Nanos {
        let Self {
            base_time_ns,
            max_time_ns: max_ns,
            jitter,
            ..
        } = *self;
        let (factor, growth) = match self.growth {
            EjectionGrowth::Linear => (u64::from(times) + 1, 1.0),
            EjectionGrowth::Double => (1, 2.0),
            EjectionGrowth::None => (1, 1.0),
        };
        let base_ns = base_time_ns.saturating_mul(factor).min(max_ns);
        Backoff {
            base_ns,
            max_ns,
            growth,
            jitter,
        }
        .wait_ns(times, stream)
    }

    fn check(&self, checker: &mut Checker) {
        let message = format_args!(
            "is shorter than the first ejection; allowed: at least {} (base_time)",
            format_duration(self.base_time_ns)
        );
        checker.check(
            self.max_time_ns >= self.base_time_ns,
            "max_time",
            &["base_time"],
            message,
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Sources: Envoy `applySlowStartFactor`, HAProxy `server_recalc_eweight`.
    #[test]
    fn slow_starts_rise_as_in_envoy_and_haproxy() {
        let envoy = SlowStart {
            window_ns: 60 * SECOND,
            ..SlowStart::default()
        };
        let haproxy = SlowStart {
            steps: Some(16),
            floor: 1.0 / 16.0,
            ..envoy
        };
        for (slow_start, at_s, expected) in [
            (envoy, 0, 0.1),
            (envoy, 30, 0.5),
            (
                SlowStart {
                    aggression: 2.0,
                    ..envoy
                },
                15,
                0.5,
            ),
            // Not the root of the floor.
            (
                SlowStart {
                    aggression: 2.0,
                    ..envoy
                },
                0,
                0.1,
            ),
            (haproxy, 0, 1.0 / 16.0),
            (haproxy, 3, 1.0 / 16.0),
            (haproxy, 30, 9.0 / 16.0),
            (haproxy, 59, 1.0),
        ] {
            let share = slow_start.share(at_s * SECOND);
            assert!(
                (share - expected).abs() < 1e-12,
                "{slow_start:?} after {at_s} s: {share}"
            );
        }
    }
}
