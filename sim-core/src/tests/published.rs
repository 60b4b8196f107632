//! Checks that policies select servers in the order, or with the probabilities, that their real
//! implementations document.
//!
//! Each test drives one node whose view is set by hand. Seeds are fixed, and observed fractions
//! must be within five standard deviations of the expected value.

use crate::config::Scenario;
use crate::messages::attempt_result::{AttemptResult, Status};
use crate::params::RunParams;
use crate::policy::PolicyState;
use crate::policy::view::blocklist::BlockReasons;
use crate::policy::view::{Candidates, FailureCutoff, View};
use crate::util::ids::{NodeId, ServerId};
use crate::util::rng::{Purpose, SimRng, stream};
use crate::util::time::{MILLISECOND, Nanos, SECOND};

/// A single node, driven directly by the test.
struct Node {
    params: RunParams,
    view: View,
    policy: PolicyState,
    stream: SimRng,
    at_ns: Nanos,
}

impl Node {
    /// Creates a node with one server per weight. `policy` is a TOML value: a name or a table.
    fn new(policy: &str, weights: &[f64]) -> Self {
        let server = |weight| {
            format!(
                "{{ concurrency = 4, weight = {weight:?}, service_time.constant.mean = '1ms' }}"
            )
        };
        let servers: Vec<String> = weights.iter().map(server).collect();
        let text = format!(
            "name = 'node'\nduration = '1s'\npolicy = {policy}\nservers = [{}]\n\
             heartbeat.failure_timeout = '1h'\nworkload.arrivals.poisson.rate = '10/s'",
            servers.join(", ")
        );
        let scenario = Scenario::parse(&text, &[], &|_| Err(String::new())).unwrap();
        let params = RunParams::new(&scenario, 0);
        let mut stream = stream(1, 0, Purpose::Policy, 0);
        let policy = PolicyState::new(&params.context, NodeId(0), &mut stream);
        let view = View::new(
            &params.context,
            params.context.policy.corrects_reported_load(),
        );
        Self {
            params,
            view,
            policy,
            stream,
            at_ns: 0,
        }
    }

    fn try_choose(&mut self) -> Option<u32> {
        let cutoff = FailureCutoff::new(
            &self.params.context.ticks,
            0,
            self.params.context.heartbeat_timeout_ns,
        );
        let candidates = Candidates::new(&self.view, &cutoff, self.at_ns, None);
        self.policy
            .choose(&candidates, &mut self.stream)
            .map(|server| server.0)
    }

    fn choose(&mut self) -> u32 {
        self.try_choose().expect("a server is eligible")
    }

    fn choices(&mut self, count: usize) -> Vec<u32> {
        (0..count).map(|_| self.choose()).collect()
    }

    fn send(&mut self, server: u32) {
        self.view
            .edit(&mut *self.policy)
            .begin_attempt(ServerId(server), self.at_ns);
    }

    fn response(&mut self, server: u32, latency_ns: Nanos, status: Status) {
        let at_ns = self.at_ns;
        let sent_ns = self.at_ns - latency_ns;
        let response = AttemptResult {
            lost_to_hedge: false,
            has_next_try: false,
            at_ns,
            sent_ns,
            status: Some(status),
        };
        self.view
            .edit(&mut *self.policy)
            .end_attempt(ServerId(server), &response);
    }

    fn set_in_flight(&mut self, in_flight: &[u32]) {
        let mut view = self.view.edit(&mut *self.policy);
        for (server, &count) in (0..).map(ServerId).zip(in_flight) {
            let before = view.states()[server].local_in_flight;
            for _ in before..count {
                view.begin_retry_reservation(server);
            }
            for _ in count..before {
                view.end_retry_reservation(server);
            }
        }
    }

    /// Makes `choices` selections and returns the fraction that went to `server`.
    fn share(&mut self, server: u32, choices: u32) -> f64 {
        let selected = (0..choices).filter(|_| self.choose() == server).count();
        selected as f64 / f64::from(choices)
    }
}

/// Asserts that a fraction observed in `choices` draws is within five standard deviations of
/// `expected`.
fn assert_share(share: f64, expected: f64, choices: u32, label: &str) {
    let deviation = (expected * (1.0 - expected) / f64::from(choices)).sqrt();
    assert!(
        (share - expected).abs() <= 5.0 * deviation,
        "{label}: {share}, expected {expected}"
    );
}

/// According to NGINX's 2012 commit message, weights 5, 1, 1 give the cycle a a b a c a a.
#[test]
fn smooth_weights_5_1_1_are_a_a_b_a_c_a_a() {
    let mut node = Node::new("\"smooth_weighted_round_robin\"", &[5.0, 1.0, 1.0]);
    let cycle = [0, 0, 1, 0, 2, 0, 0];
    assert_eq!(node.choices(14), [cycle, cycle].concat());
}

/// Draws weighted pairs of distinct servers. Relative to a full-weight server, a half-weight server
/// is in the pair with probability 1.0, 0.609, 0.559, 0.531 and 0.516 for 2, 3, 4, 6 and 10
/// servers. Finagle publishes these to two decimal places.
///
/// The test makes one server idle, so that it is selected exactly when it is in the pair.
#[test]
fn weighted_pairs_include_a_half_weight_server_as_published() {
    let choices = 100_000;
    for (servers, ratio) in [(2, 1.0), (3, 0.609), (4, 0.559), (6, 0.531), (10, 0.516)] {
        let mut weights = vec![1.0; servers];
        weights[0] = 0.5;
        let share = |idle: usize| {
            let mut node = Node::new("\"nginx_random_two\"", &weights);
            let mut in_flight = vec![3; servers];
            in_flight[idle] = 0;
            node.set_in_flight(&in_flight);
            node.share(idle as u32, choices)
        };
        let half = share(0);
        let full = share(1);
        // The tolerance covers the sampling error of fractions near 2 / n and the rounded ratio.
        assert!(
            (half / full - ratio).abs() < 0.02,
            "{servers}: {half} / {full}, not {ratio}"
        );
    }
}

/// Weighted round robin interleaves servers evenly, so fractions are exact apart from a partial
/// cycle.
#[test]
fn weighted_round_robin_follows_weights_and_load() {
    let weights = [1.0, 2.0, 5.0];
    let shares = [0.125, 0.25, 0.625];
    for (policy, weights, in_flight, shares) in [
        ("'edf_weighted_round_robin'", weights, [0; 3], shares),
        ("'static_stride'", weights, [0; 3], shares),
        ("'smooth_weighted_round_robin'", weights, [0; 3], shares),
        ("'fast_weighted_round_robin'", weights, [0; 3], shares),
        // Envoy: `weight / (in flight + 1)^bias`.
        (
            "{ least_request.bias = 1.0 }",
            [1.0, 2.0, 2.0],
            [0, 3, 3],
            [0.5, 0.25, 0.25],
        ),
        (
            "{ least_request.bias = 0.0 }",
            [1.0, 2.0, 2.0],
            [0, 3, 3],
            [0.2, 0.4, 0.4],
        ),
        (
            "{ least_request.bias = 2.0 }",
            [1.0, 2.0, 2.0],
            [0, 3, 3],
            [0.8, 0.1, 0.1],
        ),
    ] {
        let mut node = Node::new(policy, &weights);
        node.set_in_flight(&in_flight);
        for (server, share) in (0..).zip(shares) {
            let actual = node.share(server, 8_000);
            assert!(
                (actual - share).abs() < 0.002,
                "{policy}: {actual} of {server}, not {share}"
            );
        }

        let picks = node.choices(800);
        let longest = picks.chunk_by(|a, b| a == b).map(<[u32]>::len).max();
        assert!(
            longest <= Some(4) || in_flight != [0; 3],
            "{policy}: {longest:?} in a row"
        );
    }
}

#[test]
fn random_draws_have_the_published_probabilities() {
    let third = 1.0 / 3.0;
    for (policy, weights, in_flight, shares) in [
        // Envoy's documentation: sampling with replacement sends a quarter of the requests to the
        // busier of two servers. gRPC does the same. Distinct draws, as in Finagle, send none.
        (
            "'least_request'",
            &[1.0; 2][..],
            &[7, 0][..],
            &[0.25, 0.75][..],
        ),
        (
            "{ two_choices = { signal = 'own', ties = 'first' } }",
            &[1.0; 2],
            &[7, 0],
            &[0.0, 1.0],
        ),
        // All pairs of distinct servers are equally likely.
        (
            "{ two_choices = { signal = 'own', ties = 'first' } }",
            &[1.0; 4],
            &[0, 0, 1, 2],
            &[2.5 / 6.0, 2.5 / 6.0, 1.0 / 6.0, 0.0],
        ),
        // A full scan breaks ties uniformly.
        (
            "{ least_request.selection = 'full_scan' }",
            &[1.0; 4],
            &[2, 1, 1, 1],
            &[0.0, third, third, third],
        ),
        // Traefik replaces a duplicate draw with the next server, so it compares neighbors more
        // often.
        (
            "{ two_choices = { replacement = 'next', signal = 'own', ties = 'first' } }",
            &[1.0; 4],
            &[0, 0, 1, 2],
            &[0.4375, 0.375, 0.1875, 0.0],
        ),
        // NGINX compares `in flight 2 * weight 1 > in flight 1 * weight 2`, here 5/3 with 2/1. With
        // probability (3/4)^21, every draw is server 0 and round robin decides.
        (
            "'nginx_random_two'",
            &[3.0, 1.0],
            &[5, 2],
            &[0.9994, 0.0006],
        ),
        // A tie goes to the second server drawn. Server 0 is drawn first with probability 3/4.
        ("'nginx_random_two'", &[3.0, 1.0], &[3, 1], &[0.25, 0.75]),
        // 20 draws miss the low-weight server, the only eligible one, so round robin finds it.
        (
            "{ nginx_random_two.capacity_gate = true }",
            &[1e6, 1.0],
            &[4, 0],
            &[0.0, 1.0],
        ),
        // HAProxy's key: 0 if idle, otherwise (in flight + 1) / weight: 3/3 and 3/1.
        ("'haproxy_leastconn'", &[3.0, 1.0], &[2, 2], &[1.0, 0.0]),
        // 5/3 and 2/1. Without the + 1, they would be 4/3 and 1/1.
        ("'haproxy_leastconn'", &[3.0, 1.0], &[4, 1], &[1.0, 0.0]),
        // 7/3 and 2/1.
        ("'haproxy_leastconn'", &[3.0, 1.0], &[6, 1], &[0.0, 1.0]),
        // 2/3 and idle.
        ("'haproxy_leastconn'", &[3.0, 1.0], &[1, 0], &[0.0, 1.0]),
    ] {
        let mut node = Node::new(policy, weights);
        node.set_in_flight(in_flight);
        for (server, &share) in (0..).zip(shares) {
            let label = format!("{policy} {in_flight:?}: server {server}");
            assert_share(node.share(server, 40_000), share, 40_000, &label);
        }
    }
}

/// The expected order was logged by HAProxy 2.6.
#[test]
fn haproxy_round_robin_matches_the_logged_order() {
    let mut node = Node::new("\"haproxy_roundrobin\"", &[[2.0; 5], [1.0; 5]].concat());
    let round = [0, 1, 2, 3, 4, 5, 6, 0, 1, 2, 3, 4, 7, 8, 9];
    assert_eq!(node.choices(45), [round, round, round].concat());
}

/// HAProxy up to 3.1 breaks ties in favor of the server whose load has been unchanged the longest.
#[test]
fn old_haproxy_least_connections_rotates_among_ties() {
    let mut node = Node::new("{ least_connections.ties = 'oldest' }", &[1.0; 4]);
    let mut sent = Vec::new();
    for ended in [None, Some(0), None, None, Some(1), None, None] {
        if let Some(server) = ended {
            node.response(server, 0, Status::Ok);
        }
        sent.push(node.choose());
        node.send(sent[sent.len() - 1]);
    }
    assert_eq!(sent, [0, 1, 2, 3, 0, 1, 2]);
}

/// gRPC's `pick_first` keeps a server until its connection breaks, and does not switch back later.
#[test]
fn pick_first_keeps_its_server() {
    let mut node = Node::new("\"pick_first\"", &[1.0; 10]);
    let first = node.choose();
    assert_eq!(node.choices(50), [first; 50]);
    node.view
        .edit(&mut *node.policy)
        .block(ServerId(first), BlockReasons::MANUAL);
    let second = node.choose();
    assert!(second != first);
    node.view
        .edit(&mut *node.policy)
        .unblock(ServerId(first), BlockReasons::MANUAL);
    assert_eq!(node.choices(50), [second; 50]);
}

/// HAProxy draws from a hash ring, of which server 0 of two owns 43.1%. The lowest in-flight count
/// per weight wins, and since 3.4 the lower request rate breaks ties. If the winner is full, no
/// server is selected, even if others have capacity.
#[test]
fn random_draws_of_haproxy_break_ties_and_stop_at_a_full_winner() {
    let ring_fraction = 0.4312;
    let mut node = Node::new("\"ring_random\"", &[1.0; 2]);
    node.set_in_flight(&[2, 0]);
    assert_share(
        node.share(0, 40_000),
        ring_fraction * ring_fraction,
        40_000,
        "the busier",
    );

    // In-flight counts are equal, but server 0 has the higher request rate in this second.
    node.set_in_flight(&[0, 0]);
    for server in [0, 0, 0, 1] {
        node.send(server);
        node.response(server, 0, Status::Ok);
    }
    assert_share(
        node.share(0, 40_000),
        ring_fraction * ring_fraction,
        40_000,
        "the one with the higher rate",
    );

    // Two seconds later the rates are 0: the later draw wins.
    node.at_ns = 2 * SECOND;
    assert_share(node.share(0, 40_000), ring_fraction, 40_000, "equal again");

    let gated = "{ haproxy_random = { draws = 1, capacity_gate = true } }";
    let mut node = Node::new(gated, &[1.0; 2]);
    node.set_in_flight(&[4, 0]);
    let rejected = (0..40_000).filter(|_| node.try_choose().is_none()).count();
    assert_share(
        rejected as f64 / 40_000.0,
        ring_fraction,
        40_000,
        "the queue",
    );
}

/// NGINX's `least_time` rounds response times up to steps of 20 ms and caps them at 5 s.
#[test]
fn nginx_least_time_uses_rounded_times_and_load() {
    let choices_after = |first_ns: Nanos, second_ns: Nanos| {
        let mut node = Node::new("\"nginx_least_time\"", &[1.0; 2]);
        node.at_ns = 20 * SECOND;
        for (server, latency_ns) in [(0, first_ns), (1, second_ns)] {
            node.choose();
            node.send(server);
            node.response(server, latency_ns, Status::Ok);
        }
        node
    };
    let mut node = choices_after(41 * MILLISECOND, 59 * MILLISECOND);
    assert!((node.share(0, 1_000) - 0.5).abs() < 0.01, "both are 60 ms");
    let mut node = choices_after(39 * MILLISECOND, 41 * MILLISECOND);
    assert_eq!(node.choices(50), [0; 50], "40 ms against 60 ms");
    // With two in flight it is 3 * 40 ms against 60 ms.
    node.set_in_flight(&[2, 0]);
    assert_eq!(node.choices(50), [1; 50]);
    let mut node = choices_after(6 * SECOND, 9 * SECOND);
    assert!((node.share(0, 1_000) - 0.5).abs() < 0.01, "both are 5 s");
    // A server's time halves for every 11 s in which it is not checked. After 33 s, 400 ms has
    // become 50 ms, which beats the 70 ms of the server that was checked meanwhile.
    let mut node = choices_after(70 * MILLISECOND, 400 * MILLISECOND);
    for _ in 0..3 {
        node.at_ns += 11 * SECOND;
        assert_eq!(node.choose(), 0);
    }
    node.at_ns = 54 * SECOND;
    assert_eq!(node.choose(), 1);
}
