//! Policies select servers as published: in the same order, or with the same shares.
//!
//! Method: one node whose view is made by hand. Shares of random choices are within five standard
//! deviations, under fixed seeds.

use sim_core::base::ids::{NodeId, ServerId};
use sim_core::base::rng::{Purpose, Stream, stream};
use sim_core::base::time::{MILLISECOND, Nanos, SECOND};
use sim_core::config::Scenario;
use sim_core::config::setup::Setup;
use sim_core::messages::attempt_result::{AttemptResult, Status};
use sim_core::policy::SelectionIndex;
use sim_core::policy::view::barred::Reasons;
use sim_core::policy::view::{Candidates, Freshness, View};

/// One node before any traffic.
struct Node {
    setup: Setup,
    view: View,
    policy: SelectionIndex,
    stream: Stream,
    at_ns: Nanos,
}

impl Node {
    /// A node in front of a server of each weight, with a policy as `name` or as a table.
    fn new(policy: &str, weights: &[f64]) -> Self {
        let server = |weight| {
            format!("{{ capacity = 4, weight = {weight:?}, service.constant.mean = '1ms' }}")
        };
        let servers: Vec<String> = weights.iter().map(server).collect();
        let text = format!(
            "name = 'node'\nduration = '1s'\npolicy = {policy}\nservers = [{}]\n\
             heartbeat.failure_timeout = '1h'\nworkload.arrivals.poisson.rate = '10/s'",
            servers.join(", ")
        );
        let scenario = Scenario::parse(&text, &[], &|_| Err(String::new())).unwrap();
        let setup = Setup::new(&scenario, 0, 0);
        let mut stream = stream(1, 0, Purpose::Policy, 0);
        let policy = SelectionIndex::new(&setup, NodeId(0), &mut stream);
        let view = View::new(&setup, setup.policy.corrects_own_sends());
        Self {
            setup,
            view,
            policy,
            stream,
            at_ns: 0,
        }
    }

    fn try_choose(&mut self) -> Option<u32> {
        let freshness = Freshness::new(&self.setup.ticks, 0, self.setup.silence_ns);
        let candidates = Candidates::new(&self.view, &freshness, self.at_ns, None);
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
        let state = &mut self.view.states[ServerId(server)];
        state.own += 1;
        self.policy.on_send(ServerId(server), state, self.at_ns);
    }

    fn response(&mut self, server: u32, took_ns: Nanos, status: Status) {
        let state = &mut self.view.states[ServerId(server)];
        state.own -= 1;
        let (at_ns, sent_ns) = (self.at_ns, self.at_ns - took_ns);
        let response = AttemptResult {
            at_ns,
            sent_ns,
            status: Some(status),
        };
        self.policy.on_response(ServerId(server), state, &response);
    }

    fn set_in_flight(&mut self, in_flight: &[u32]) {
        for (server, &own) in (0..).map(ServerId).zip(in_flight) {
            self.view.states[server].own = own;
            self.policy.on_report(server, &self.view.states[server]);
        }
    }

    /// The share of `server` in many choices.
    fn share(&mut self, server: u32, choices: u32) -> f64 {
        let of_server = (0..choices).filter(|_| self.choose() == server).count();
        of_server as f64 / f64::from(choices)
    }
}

/// A share of `choices` draws is `expected` to within five standard deviations.
fn assert_share(share: f64, expected: f64, choices: u32, what: &str) {
    let deviation = (expected * (1.0 - expected) / f64::from(choices)).sqrt();
    assert!(
        (share - expected).abs() <= 5.0 * deviation,
        "{what}: {share}, expected {expected}"
    );
}

/// NGINX's commit message of 2012: weights 5, 1, 1 give a a b a c a a, and again.
#[test]
fn smooth_weights_5_1_1_are_a_a_b_a_c_a_a() {
    let mut node = Node::new("\"smooth_weighted_round_robin\"", &[5.0, 1.0, 1.0]);
    let cycle = [0, 0, 1, 0, 2, 0, 0];
    assert_eq!(node.choices(14), [cycle, cycle].concat());
}

/// The probability that a server of half the weight is in a weighted pair of distinct servers, over
/// that of a full one: 1.0, .609, .559, .531, .516 of 2, 3, 4, 6, 10 servers (Finagle prints two places).
/// Method: the one idle server among busy ones is chosen exactly if it is in the pair.
#[test]
fn weighted_pairs_hold_half_a_server_as_published() {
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
        let (half, full) = (share(0), share(1));
        // What a share of 2 / n and a ratio to three places may be off.
        assert!(
            (half / full - ratio).abs() < 0.02,
            "{servers}: {half} / {full}, not {ratio}"
        );
    }
}

/// Turns are spread evenly: shares are exact but for the ends.
#[test]
fn turns_have_the_shares_of_weights_and_load() {
    let (weights, shares) = ([1.0, 2.0, 5.0], [0.125, 0.25, 0.625]);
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
            let found = node.share(server, 8_000);
            assert!(
                (found - share).abs() < 0.002,
                "{policy}: {found} of {server}, not {share}"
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
fn drawn_servers_have_the_published_shares() {
    let third = 1.0 / 3.0;
    for (policy, weights, in_flight, shares) in [
        // Envoy's documentation: with replacement, a quarter of the picks goes to the busier of two. gRPC's are the
        // same; distinct draws (Finagle) never do so.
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
        // All pairs of different servers are as likely.
        (
            "{ two_choices = { signal = 'own', ties = 'first' } }",
            &[1.0; 4],
            &[0, 0, 1, 2],
            &[2.5 / 6.0, 2.5 / 6.0, 1.0 / 6.0, 0.0],
        ),
        // Ties of the full scan.
        (
            "{ least_request.selection = 'full_scan' }",
            &[1.0; 4],
            &[2, 1, 1, 1],
            &[0.0, third, third, third],
        ),
        // Traefik: the next server stands for one that is drawn twice, so neighbours are compared more often.
        (
            "{ two_choices = { replacement = 'next', signal = 'own', ties = 'first' } }",
            &[1.0; 4],
            &[0, 0, 1, 2],
            &[0.4375, 0.375, 0.1875, 0.0],
        ),
        // NGINX compares `in flight 2 * weight 1 > in flight 1 * weight 2`: 5/3 and 2/1. With P = 3/4^21, all draws are
        // server 0, and turns decide.
        (
            "'nginx_random_two'",
            &[3.0, 1.0],
            &[5, 2],
            &[0.9994, 0.0006],
        ),
        // A tie goes to the second that is drawn; server 0 is the first with P = 3/4.
        ("'nginx_random_two'", &[3.0, 1.0], &[3, 1], &[0.25, 0.75]),
        // 20 draws miss the light server, which alone is fit, and turns find it.
        (
            "{ nginx_random_two.capacity_gate = true }",
            &[1e6, 1.0],
            &[4, 0],
            &[0.0, 1.0],
        ),
        // HAProxy's key: 0 if idle, otherwise (in flight + 1) / weight: 3/3 and 3/1.
        ("'haproxy_leastconn'", &[3.0, 1.0], &[2, 2], &[1.0, 0.0]),
        // 5/3 and 2/1; without the next one 4/3 and 1/1.
        ("'haproxy_leastconn'", &[3.0, 1.0], &[4, 1], &[1.0, 0.0]),
        // 7/3 and 2/1.
        ("'haproxy_leastconn'", &[3.0, 1.0], &[6, 1], &[0.0, 1.0]),
        // 2/3 and idle.
        ("'haproxy_leastconn'", &[3.0, 1.0], &[1, 0], &[0.0, 1.0]),
    ] {
        let mut node = Node::new(policy, weights);
        node.set_in_flight(in_flight);
        for (server, &share) in (0..).zip(shares) {
            let what = format!("{policy} {in_flight:?}: server {server}");
            assert_share(node.share(server, 40_000), share, 40_000, &what);
        }
    }
}

/// As logged by HAProxy 2.6.
#[test]
fn round_robin_of_haproxy_has_its_order() {
    let mut node = Node::new("\"haproxy_roundrobin\"", &[[2.0; 5], [1.0; 5]].concat());
    let round = [0, 1, 2, 3, 4, 5, 6, 0, 1, 2, 3, 4, 7, 8, 9];
    assert_eq!(node.choices(45), [round, round, round].concat());
}

/// Of equal servers, HAProxy up to 3.1 takes the one that has been so for longest.
#[test]
fn least_connections_of_old_haproxy_take_turns() {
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

/// gRPC: one server until its connection breaks; a selection without it changes nothing.
#[test]
fn pick_first_keeps_its_server() {
    let mut node = Node::new("\"pick_first\"", &[1.0; 10]);
    let first = node.choose();
    assert_eq!(node.choices(50), [first; 50]);
    node.view.bar(ServerId(first), Reasons::EJECTED);
    let second = node.choose();
    assert!(second != first);
    node.view.unbar(ServerId(first), Reasons::EJECTED);
    assert_eq!(node.choices(50), [second; 50]);
}

/// HAProxy: draws from its ring, on which server 0 of two has 43.1 %; the fewest in flight for the weight wins, then, from
/// 3.4, the lower request rate. If the winner is full, no server is chosen, though others have room.
#[test]
fn random_draws_of_haproxy_break_ties_and_stop_at_a_full_winner() {
    let of_ring = 0.4312;
    let mut node = Node::new("\"ring_random\"", &[1.0; 2]);
    node.set_in_flight(&[2, 0]);
    assert_share(
        node.share(0, 40_000),
        of_ring * of_ring,
        40_000,
        "the busier",
    );
    // Equal in flight, but server 0 was sent more in this second: the same.
    node.set_in_flight(&[0, 0]);
    for server in [0, 0, 0, 1] {
        node.send(server);
        node.response(server, 0, Status::Ok);
    }
    assert_share(
        node.share(0, 40_000),
        of_ring * of_ring,
        40_000,
        "the one with the higher rate",
    );
    // Two seconds later the rates are 0: the later draw wins.
    node.at_ns = 2 * SECOND;
    assert_share(node.share(0, 40_000), of_ring, 40_000, "equal again");
    let gated = "{ haproxy_random = { draws = 1, capacity_gate = true } }";
    let mut node = Node::new(gated, &[1.0; 2]);
    node.set_in_flight(&[4, 0]);
    let rejected = (0..40_000).filter(|_| node.try_choose().is_none()).count();
    assert_share(rejected as f64 / 40_000.0, of_ring, 40_000, "the queue");
}

/// NGINX's `least_time`: times within a step of 20 ms are equal, above it counts, and above 5 s does not.
#[test]
fn least_time_of_nginx_goes_by_coarse_times_and_load() {
    let choices_after = |first_ns: Nanos, second_ns: Nanos| {
        let mut node = Node::new("\"nginx_least_time\"", &[1.0; 2]);
        node.at_ns = 20 * SECOND;
        for (server, took_ns) in [(0, first_ns), (1, second_ns)] {
            node.choose();
            node.send(server);
            node.response(server, took_ns, Status::Ok);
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
    // The time of a server is halved for every 11 s in which it was not checked: 400 ms are 50 ms after
    // 33 s, if the other one, at 70 ms, was checked meanwhile.
    let mut node = choices_after(70 * MILLISECOND, 400 * MILLISECOND);
    for _ in 0..3 {
        node.at_ns += 10_500 * MILLISECOND;
        assert_eq!(node.choose(), 0);
    }
    node.at_ns = 54 * SECOND;
    assert_eq!(node.choose(), 1);
}
