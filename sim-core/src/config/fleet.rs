//! `[engine]`, `[network]`, `[nodes]`, `[[servers]]`.

use std::ops::Range;

use super::zones::{Parts, Total, Weights};
use super::*;
use crate::base::time::{MICROSECOND, Nanos, SECOND};
use crate::document::prelude::*;
use crate::document::reader::list;
use crate::model::distribution::{DelayDistribution, ServiceDistribution};

/// Longest tick the engine's 29-bit offsets can hold [ns].
pub const TICK_NS_MAX: Nanos = 1 << 29;
/// Longest control quantum [ns].
const QUANTUM_NS_MAX: Nanos = 3_600 * SECOND;
/// Placeholder until [`EngineConfig::complete`] replaces it.
const UNSET: Nanos = Nanos::MAX;
/// Most servers. Their ids are `u32`.
pub(crate) const SERVERS_MAX: u64 = 100_000_000;

settings! {
    /// Only the quantum changes results.
    pub struct EngineConfig {
        /// Window in which servers and nodes run independently. Longer: faster. No effect on results.
        "tick" => tick_ns: Nanos = UNSET,
            Within("above 0, to the smallest delay and 2^29 ns", POSITIVE_TIME),
            "largest divisor of the quantum within the lookahead";
        /// Heartbeats and faults happen on its multiples. Longer: coarser control plane, slightly faster.
        "quantum" => quantum_ns: Nanos = UNSET,
            Within("a multiple of the tick, to 1h", POSITIVE_TIME), "the tick";
        /// Bin of the time series; views are sampled as often. Shorter: finer curves, larger files, slower.
        "sample_interval" => sample_interval_ns: Nanos = UNSET,
            Within("a multiple of the quantum", POSITIVE_TIME),
            "about duration / 100, no multiple of the heartbeat interval";
    }

    /// One-way delays. Their minimum is above 0: it is the lookahead.
    pub struct NetworkConfig {
        /// Requests.
        "node_server" => node_server: DelayDistribution = DelayDistribution::Constant { mean_ns: 500 * MICROSECOND }, OneOf;
        /// Responses and heartbeats.
        "server_node" => server_node: DelayDistribution = node_server.clone(), Reworded(&[
            ("constant 500us", "as node_server"),
            ("node to server", "server to node"),
        ], OneOf);
        /// Gossip and membership.
        "node_node" => node_node: DelayDistribution = node_server.clone(), Reworded(&[
            ("constant 500us", "as node_server"),
            ("node to server", "node to node"),
            ("longer ticks, and views are older", "gossip is older when it comes"),
            ("latency grows and views are older", "gossip is older when it comes"),
        ], OneOf);
        /// Any message that crosses zones, instead of the delays above.
        "between_zones" => between_zones: Option<DelayDistribution> = None, optional(Reworded(&[
            ("constant 500us", "as inside a zone"),
            ("node to server", "between zones"),
        ], OneOf)), "as inside a zone";
        /// What a million requests cost that cross zones, with their responses: 1 at 0.02 a GB and 50 kB each. No effect
        /// on results.
        "zone_price" => zone_price: Option<f64> = None, optional(at_least(0.0));
    }

    /// The load balancers.
    pub struct NodesConfig {
        /// LB nodes, also by zone: { a = 2, b = 2 }. More: each sees less of the traffic, and herding grows.
        "count" => count: u32 = 1, Total(whole(1..=1_000_000).of("nodes"));
        "count" => by_zone: ByZone = ByZone::new(), Parts;
        /// Their shares of the requests, as weights by zone or by node. Less even: some see much, and others little.
        "traffic" => traffic: Option<TrafficWeights> = None, optional(Weights), "the same for each";
        "shift" => shift: Option<TrafficShift> = None, optional(Table);
        /// After a node's crash its requests are lost for this long, then other nodes get them; after its return they
        /// go to the others for this long. Shorter: fewer lost requests.
        "failover_delay" => failover_delay_ns: Nanos = SECOND, TIME;
    }

    /// Servers that are alike.
    pub struct ServerGroup {
        /// What faults call the group. No effect on results.
        "name" => name: Option<String> = None, optional(Text("letters, digits, - _ ., a letter first"));
        /// Servers that are alike, also by zone: { a = 4, b = 4 }; several groups make an uneven fleet. More: more
        /// capacity, and more to know.
        "count" => count: u32 = 1, Within("0 or more", Total(whole(..=SERVERS_MAX).of("servers")));
        "count" => by_zone: ByZone = ByZone::new(), Parts;
        /// Requests in service at once, each at full speed. More: more capacity, less waiting.
        "capacity" => capacity: u32 = 4, whole(1..=65_535).of("requests"), "required";
        /// Requests that a load balancer with a capacity_gate has there at once; others wait with it, or are rejected: maxconn of
        /// HAProxy, max_conns of NGINX. With heartbeats, servers report their capacity instead. Lower: longer waits before the
        /// servers, shorter ones in them.
        "limit" => limit: Option<u32> = None, optional(whole(1..=65_535).of("requests")), "capacity";
        /// Requests waiting; the next one is refused. More: fewer refusals, longer tails.
        "backlog" => backlog: Option<u32> = Some(16), Or("unbounded", whole(..).of("requests"));
        conduct: Conduct = Conduct::default();
        /// Work done in a second of service. Higher: shorter service times.
        "speed" => speed: f64 = 1.0, at_least(1e-6).to(1_000_000.0);
        "autoscale" => autoscale: Option<Autoscale> = None, Or("off", Table), "off";
        /// How long a server that is to restart or to go serves on before it is told: `preStop: sleep` of Kubernetes. Longer: load
        /// balancers know by then, and nothing is lost, even if its program ends at once.
        "pre_stop" => pre_stop_ns: Option<Nanos> = None, optional(TIME), "0s";
        /// Work of a server for a new connection, such as TLS or a login: the request that opens it takes so much longer. Without
        /// workload.connections, a load balancer opens one when all that it has to the server are in use, and closes one on which
        /// it gives a request up. Longer: timeouts, restarts and clients that come back make more work.
        "handshake" => handshake_ns: Option<Nanos> = None, optional(POSITIVE_TIME);
        /// The tier of these servers; a lower number is used first, and others when too few of it are healthy. Higher:
        /// used only when lower tiers are not well.
        "priority" => priority: u32 = 0, whole(0..=127);
        /// The server's weight, known to every node; only weighted policies look at it. A canary has a small one. Higher:
        /// more requests under a weighted policy.
        "weight" => weight: f64 = 1.0, at_least(1e-6).to(1_000_000.0);
        service: ServiceDistribution = USUAL_SERVICE, service_key;
        => Self::check;
    }
}

const USUAL_SERVICE: ServiceDistribution = ServiceDistribution::Exponential { mean_ns: 10e6 };

/// The key `service`. Servers that count tokens have none.
fn service_key(service: &mut ServiceDistribution, keys: &mut Keys<'_, '_, '_>) {
    let counts_tokens = match keys {
        Keys::Read(reader, section) => section.get(reader, "tokens").is_some(),
        Keys::Write(pairs) => pairs.iter().any(|(key, _)| key == "tokens"),
        _ => false,
    };
    if counts_tokens {
        let help = "leave it out: tokens.prefill and tokens.step say how long they take";
        keys.without("service", "has no effect where servers count tokens", help);
    } else {
        rows! { keys; "service" => service = USUAL_SERVICE, OneOf, "required"; }
    }
}

/// Whether a text has 1 to 100 letters, digits, `-`, `_` and `.`.
pub fn is_name(text: &str) -> bool {
    let usable = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.');
    (1..=100).contains(&text.len()) && text.chars().all(usable)
}

impl ServerGroup {
    fn check(&self, checker: &mut Checker) {
        self.check_size(checker);
        let Some(name) = &self.name else { return };
        let message = "cannot name a group: faults would take it for ids or a share; \
                       allowed: 1 to 100 letters, digits, `-`, `_` and `.`, a letter first";
        let fine = is_name(name) && name.starts_with(|c: char| c.is_ascii_alphabetic());
        checker.check(fine, "name", &[], message);
    }
}

/// `[[servers]]`. Rates may be shares of their capacity, and faults may add servers like those of a group.
pub(super) fn server_groups(
    groups: &mut Vec<ServerGroup>,
    kinds: &[RequestKind],
    keys: &mut Keys<'_, '_, '_>,
) {
    {
        rows! { keys; "servers" => groups = Vec::new(), Tables, "required"; }
    }
    if let Keys::Read(reader, _) = keys {
        let calls = groups
            .iter_mut()
            .filter_map(|group| group.conduct.calls.as_mut());
        calls.for_each(|calls| calls.learn(&reader.calls));
    }
    keys.check(|checker| {
        let message = "there are none; help: add a [[servers]] group";
        checker.check(!groups.is_empty(), "servers", &[], message);
        let message = "no group has a server; allowed: 1 or more in one of them";
        let has_server = groups.is_empty() || checker.limits.servers > 0;
        checker.check(has_server, "servers.0.count", &["servers.N.count"], message);
    });
    if let (Keys::Read(reader, section), false) = (keys, groups.is_empty()) {
        // With a memory it depends on what servers find there.
        let is_known = groups.iter().all(|group| group.conduct.memory.is_none());
        let first = groups.iter().map(|group| group.priority).min();
        let first = groups.iter().filter(|group| Some(group.priority) == first);
        let all = |group: &ServerGroup| f64::from(group.count) * group.requests_per_s(kinds, 0.0);
        let capacity = calls::capacity_per_s(first.map(|group| (group, all(group))));
        reader.capacity_per_s = is_known.then_some(capacity);
        let items = section.read(reader, "servers", list).unwrap_or_default();
        for (group, item) in groups.iter().zip(items) {
            reader
                .named
                .extend(group.name.clone().map(|name| (name, item.node.clone())));
        }
    }
}

impl EngineConfig {
    /// Computes the values that the file leaves out. `lookahead_ns` is the smallest delay.
    pub(super) fn complete(&mut self, [lookahead_ns, duration_ns, heartbeat_ns]: [Nanos; 3]) {
        let Self {
            tick_ns,
            quantum_ns,
            sample_interval_ns,
        } = self;
        // The checks refuse a lookahead of 0, but they come later.
        let window_ns = lookahead_ns.clamp(1, TICK_NS_MAX);
        if *quantum_ns == UNSET {
            *quantum_ns = if *tick_ns == UNSET {
                window_ns
            } else {
                *tick_ns
            };
        }
        if *tick_ns == UNSET {
            *tick_ns = largest_divisor(*quantum_ns, window_ns);
        }
        if *sample_interval_ns == UNSET {
            let quantum_ns = (*quantum_ns).max(1);
            let most = (duration_ns / 100 / quantum_ns).max(1);
            *sample_interval_ns = sample_quanta(most, heartbeat_ns / quantum_ns) * quantum_ns;
        }
    }

    /// `longest_ns` is the longest time that a run can take.
    pub(super) fn check(
        &self,
        checker: &mut Checker,
        [lookahead_ns, duration_ns, longest_ns]: [Nanos; 3],
    ) {
        let Self {
            tick_ns,
            quantum_ns,
            sample_interval_ns,
        } = *self;
        let (lookahead, quantum) = (format_duration(lookahead_ns), format_duration(quantum_ns));
        let is_multiple = |value: Nanos, of: Nanos| of > 0 && value.is_multiple_of(of);
        let message = format_args!(
            "is longer than the smallest one-way delay: what is sent in one tick would have to \
             arrive in the same one; allowed: at most {lookahead}; \
             help: leave it out, or raise the smallest delay of [network]"
        );
        checker.check(
            tick_ns <= lookahead_ns,
            "engine.tick",
            &["network"],
            message,
        );
        let message = "is longer than moments inside a tick can tell apart; \
                       allowed: at most 536870912ns (2^29)";
        checker.check(tick_ns <= TICK_NS_MAX, "engine.tick", &[], message);
        let message = "is too long; allowed: at most 1h";
        checker.check(quantum_ns <= QUANTUM_NS_MAX, "engine.quantum", &[], message);
        let message = format_args!(
            "must divide the control quantum; allowed: a divisor of {quantum}; \
             help: leave it out: the largest one is taken"
        );
        let fits = is_multiple(quantum_ns, tick_ns);
        checker.check(fits, "engine.tick", &["engine.quantum"], message);
        let rests_on = [
            "engine.quantum",
            "engine.tick",
            "duration",
            "drain",
            "network",
        ];
        let message = format_args!(
            "must be a multiple of the control quantum; allowed: a multiple of {quantum}"
        );
        let fits = is_multiple(sample_interval_ns, quantum_ns);
        checker.check(fits, "engine.sample_interval", &rests_on[..2], message);
        let bins = duration_ns / sample_interval_ns.max(1);
        let message =
            format_args!("makes {bins} bins of the time series; allowed: at most 1000000 bins");
        checker.check(
            bins <= 1_000_000,
            "engine.sample_interval",
            &rests_on[..3],
            message,
        );
        // Quanta are counted in 32 bits.
        let (quanta, quanta_max) = (longest_ns / quantum_ns.max(1), u32::MAX);
        let message = format_args!(
            "duration and drain hold {quanta} control quanta; \
             allowed: at most {quanta_max} quanta of {quantum}; help: raise engine.quantum"
        );
        checker.check(quanta <= quanta_max.into(), "duration", &rests_on, message);
    }
}

/// The largest count of quanta up to `most` without a common factor with the heartbeat's: a sample
/// taken every so many whole heartbeats would always find each view at the same age.
fn sample_quanta(most: u64, heartbeat: u64) -> u64 {
    let gcd = |mut a: u64, mut b: u64| {
        while b > 0 {
            (a, b) = (b, a % b);
        }
        a
    };
    (1..=most)
        .rev()
        .find(|&count| gcd(count, heartbeat.max(1)) == 1)
        .unwrap_or(1)
}

/// The largest divisor of `n` that is at most `at_most`, both above 0.
fn largest_divisor(n: Nanos, at_most: Nanos) -> Nanos {
    // The search takes sqrt(n) steps. The checks refuse a longer quantum.
    if n <= at_most || n > QUANTUM_NS_MAX {
        return n.min(at_most).max(1);
    }
    (1..=n.isqrt())
        .filter(|d| n.is_multiple_of(*d))
        .flat_map(|d| [d, n / d])
        .filter(|d| *d <= at_most)
        .max()
        .unwrap_or(1)
}

/// The servers of a scenario.
impl Scenario {
    /// Number of servers at the start.
    pub fn configured_count(&self) -> u32 {
        self.servers.iter().map(|group| group.count).sum()
    }

    /// With those that faults add.
    pub fn planned_count(&self) -> u32 {
        self.all_groups().map(|group| group.count).sum()
    }

    /// With those that faults and autoscalers may add.
    pub fn server_count(&self) -> u32 {
        self.groups_by_id().last().map_or(0, |(ids, _)| ids.end)
    }

    /// The configured groups, then those that faults add.
    pub fn all_groups(&self) -> impl Iterator<Item = &ServerGroup> {
        let added = self.faults.iter().filter_map(|fault| match &fault.kind {
            FaultKind::Add { group } => Some(group),
            _ => None,
        });
        self.servers.iter().chain(added)
    }

    /// The same groups with the ids of their servers, and then once more those to which autoscalers may add servers.
    pub fn groups_by_id(&self) -> impl Iterator<Item = (Range<u32>, &ServerGroup)> {
        let there = self.all_groups().map(|group| (group.count, group));
        let mut first = 0;
        there.chain(self.spare_groups()).map(move |(count, group)| {
            let ids = first..first + count;
            first = ids.end;
            (ids, group)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn largest_divisor_equals_search() {
        for n in 1..200 {
            for at_most in 1..210 {
                let expected = (1..=at_most)
                    .filter(|d| n % d == 0)
                    .max()
                    .expect("1 divides");
                assert_eq!(largest_divisor(n, at_most), expected, "{n} {at_most}");
            }
        }
    }
}
