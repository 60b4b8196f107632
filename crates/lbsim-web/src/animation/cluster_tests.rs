//! Tests that the frames of an animation show the views and messages that the simulation really
//! had.

use lbsim_runner::study::Study;
use sim_core::engine::simulation::{Options, simulate};
use sim_core::metrics::node_frame::{BelievedStatus, MAX_RECORDED_NODES, Message, MessageKind};
use sim_core::metrics::run_result::{Frame, RunResult};
use sim_core::util::ids::NodeId;
use sim_core::util::time::{MILLISECOND, SECOND};

const FLEET: &str = "name = 'fleet'
    duration = '4s'
    warmup = '0s'
    policy = 'two_choices'
    balancers.count = 4
    servers = [{ count = 5, concurrency = 4, service_time.exponential.mean = '20ms' }]
    workload.arrivals.poisson.rate = '300/s'
    heartbeat.interval = '200ms'";

const CRASH: (&str, &str) = ("faults", "[{ at = '1s', crash.servers = '2..3' }]");
const CHECKS: (&str, &str) = ("design", "health_checks");
const MONITORS: [(&str, &str); 3] = [
    CRASH,
    ("heartbeat.fanout.monitors", "1"),
    ("gossip", "{ payload = 'status', interval = '200ms' }"),
];

fn run_with(changes: &[(&str, &str)], options: Options) -> RunResult {
    let changes = changes.iter().map(|&(key, to)| (key.into(), to.into()));
    let changes: Vec<_> = changes.collect();
    let study = Study::parse(FLEET, &changes, &|_| unreachable!()).expect("valid");
    simulate(study.first(), 0, options, &|_| {}).expect("no trace")
}

fn recording() -> Options {
    Options {
        frame_ns: Some(50 * MILLISECOND),
        cluster_frames: true,
        ..Options::default()
    }
}

fn messages(frames: &[Frame], kind: MessageKind) -> impl Iterator<Item = &Message> {
    let all = frames.iter().flat_map(|frame| &frame.cluster.messages);
    all.filter(move |message| message.kind == kind)
}

#[test]
fn recording_changes_no_result_and_does_not_depend_on_threads() {
    let node_crash = "[{ at = '1s', for = '1s', balancer_crash.balancers = '1..2' }]";
    let changes = [&[][..], &MONITORS, &[("faults", node_crash)], &[CHECKS]];
    for changes in changes {
        let mut recorded = run_with(changes, recording());
        let parallel = Options {
            threads: 3,
            always_parallel: true,
            ..recording()
        };
        assert!(recorded == run_with(changes, parallel), "{changes:?}");
        recorded.frames.clear();
        assert!(
            recorded == run_with(changes, Options::default()),
            "{changes:?}"
        );
    }
}

#[test]
fn a_small_fleet_has_all_its_attempts_failures_and_heartbeats() {
    let faults = "[{ at = '1s', fail_fast.servers = '2..3' },
        { at = '0s', network = { servers = '4..5', traffic = 'heartbeats', delay = '100ms' } }]";
    let frames = run_with(&[("faults", faults)], recording()).frames;
    for server in 0..5 {
        let received = frames.iter().map(|frame| frame.servers[server].picks);
        let sent = messages(&frames, MessageKind::Attempt).filter(|m| m.peer == server as u32);
        // An attempt can be in transit at the end.
        assert!(sent.count().abs_diff(received.sum::<u32>() as usize) <= 1);
    }
    for node in 0..4 {
        let failed = frames.iter().map(|frame| frame.cluster.nodes[node].failed);
        let failures = messages(&frames, MessageKind::Failure).filter(|m| m.node.index() == node);
        let servers: Vec<u32> = failures.map(|message| message.peer).collect();
        assert!(!servers.is_empty());
        assert_eq!(servers, vec![2; failed.sum::<u64>() as usize]);
    }
    let heartbeats: Vec<_> = messages(&frames, MessageKind::Heartbeat).collect();
    // Each of 5 servers sends 20 heartbeats to 4 nodes. The last heartbeats may still be in transit
    // when the run ends.
    assert!((380..=400).contains(&heartbeats.len()));
    let is_late = |message: &Message| message.delay_ns >= 100 * MILLISECOND;
    assert!(heartbeats.iter().all(|m| is_late(m) == (m.peer == 4)));
}

/// Each of 5 servers sends 20 heartbeats. The last heartbeats may still be in transit when the run
/// ends.
#[test]
fn the_registry_receives_all_heartbeats() {
    let frames = run_with(&[("design", "registry")], recording()).frames;
    let heartbeats = messages(&frames, MessageKind::Heartbeat);
    let receivers: Vec<u32> = heartbeats.map(|message| message.node.0).collect();
    assert!((95..=100).contains(&receivers.len()), "{}", receivers.len());
    assert!(receivers.iter().all(|node| *node == u32::MAX));
}

/// Each node checks each server every 200 ms for 4 s. The last check can be in transit.
#[test]
fn health_checks_are_recorded_unless_a_partition_cuts_them_off() {
    let partition = "[{ at = '0s', network = { balancers = '1..2', remote.servers = '3..4' } }]";
    let frames = run_with(&[CHECKS, ("faults", partition)], recording()).frames;
    for (node, server, expected) in [(0, 3, 19..=20), (1, 2, 19..=20), (1, 3, 0..=0)] {
        let checks = messages(&frames, MessageKind::HealthCheck);
        let count = checks
            .filter(|m| (m.node.0, m.peer) == (node, server))
            .count();
        assert!(expected.contains(&count), "{node} {server}: {count}");
    }
    assert_eq!(messages(&frames, MessageKind::Heartbeat).count(), 0);
}

/// Each server has a concurrency of 4. After 1 s, server 0 reports a concurrency of only 2.
#[test]
fn a_server_is_full_in_a_view_from_the_capacity_that_it_reports() {
    let resize = "[{ at = '1s', concurrency = { servers = '0..1', limit = 2 } }]";
    let changes = [
        ("faults", resize),
        ("workload.arrivals.poisson.rate", "'700/s'"),
    ];
    let frames = run_with(&changes, recording()).frames;
    for (server, capacity) in [(0, 2), (1, 4)] {
        let nodes = frames[30..].iter().flat_map(|frame| &frame.cluster.nodes);
        let (full, others): (Vec<_>, Vec<_>) = nodes
            .map(|node| node.view[server])
            .partition(|entry| entry.status == BelievedStatus::Full);
        assert_eq!(full.iter().map(|entry| entry.load).min(), Some(capacity));
        let highest = others.iter().map(|entry| entry.load).max();
        assert_eq!(highest, Some(capacity - 1));
    }
}

#[test]
fn attempts_on_a_slow_or_lossy_path_are_recorded_with_their_delay() {
    let faults =
        "[{ at = '0s', network = { servers = '0..1', traffic = 'requests', delay = '100ms' } },
        { at = '0s', network = { servers = '1..2', traffic = 'requests', share = 0.5 } }]";
    let frames = run_with(&[("faults", faults)], recording()).frames;
    let delays_in_tenths = |server| {
        let attempts = messages(&frames, MessageKind::Attempt).filter(|m| m.peer == server);
        let mut tenths: Vec<_> = attempts.map(|m| m.delay_ns / (100 * MILLISECOND)).collect();
        tenths.sort_unstable();
        tenths.dedup();
        tenths
    };
    assert_eq!(delays_in_tenths(0), [1]);
    assert_eq!(delays_in_tenths(1)[..3], [0, 2, 4]);
    assert_eq!(delays_in_tenths(2), [0]);
}

#[test]
fn a_node_believes_in_a_crash_exactly_when_gossip_has_told_it() {
    let frames = run_with(&MONITORS, recording()).frames;
    let mut heartbeats = messages(&frames, MessageKind::Heartbeat);
    let monitor = heartbeats.find(|m| m.peer == 2).expect("a heartbeat").node;
    for node in (0..4).map(NodeId).filter(|node| *node != monitor) {
        let knows = |frame: &Frame| {
            let node = &frame.cluster.nodes[node];
            (node.believed_down, node.view[2].status) == (1, BelievedStatus::Down)
        };
        let is_told = |frame: &Frame| {
            messages(std::slice::from_ref(frame), MessageKind::DownReport).any(|m| m.node == node)
        };
        let told = frames.iter().position(is_told).expect("a report");
        assert_eq!(frames.iter().position(knows), Some(told));
        assert!(frames[told].start_ns > SECOND);
    }
}

/// Each server reports to its monitors every 200 ms. A monitor uses the reports only if it hears from
/// all servers.
#[test]
fn a_monitor_shows_the_age_of_the_reports_that_it_uses() {
    let find_oldest_ns = |monitors| {
        let changes = [("heartbeat.fanout.monitors", monitors), MONITORS[2]];
        let frames = run_with(&changes, recording()).frames;
        let nodes = frames[20..].iter().flat_map(|frame| &frame.cluster.nodes);
        nodes.filter_map(|node| node.view_age_ns).max()
    };
    assert_eq!(find_oldest_ns("1"), None);
    let oldest_ms = find_oldest_ns("4").expect("a monitor has reports") / MILLISECOND;
    assert!((100..=201).contains(&oldest_ms), "{oldest_ms}");
}

/// The model of NGINX keeps its failure counts in the policy, whereas the other proxies keep them
/// in the view. The frames must show both.
#[test]
fn a_proxy_believes_a_server_to_be_down_once_it_stops_using_it() {
    for policy in ["nginx", "nginx_least_conn", "haproxy", "envoy"] {
        let changes = [
            CRASH,
            ("duration", "'12s'"),
            ("balancers.count", "1"),
            ("servers.0.count", "10"),
            ("policy", policy),
        ];
        let frames = run_with(&changes, recording()).frames;
        let is_down = |frame: &Frame| frame.cluster.nodes[0].view[2].status == BelievedStatus::Down;
        let first = frames.iter().position(is_down).expect(policy);
        assert!(frames[first].start_ns >= SECOND, "{policy}");
        let mut attempts = messages(&frames[first + 1..first + 20], MessageKind::Attempt);
        // HAProxy retries on the same server after a second.
        assert!(
            policy == "haproxy" || attempts.all(|m| m.peer != 2),
            "{policy}"
        );
    }
}

#[test]
fn a_large_fleet_is_sampled() {
    let changes = [
        ("duration", "'1s'"),
        ("balancers.count", "20"),
        ("servers.0.count", "250"),
        ("policy", "'round_robin'"),
        ("workload.arrivals.poisson.rate", "'4000/s'"),
    ];
    let frames = run_with(&changes, recording()).frames;
    let cluster = &frames[10].cluster;
    assert_eq!(cluster.nodes.len(), MAX_RECORDED_NODES as usize);
    assert_eq!(cluster.nodes[0].view.len(), 84);
    assert_eq!(cluster.attempts_per_message, 10);
    let attempts: Vec<_> = messages(&frames, MessageKind::Attempt).collect();
    assert!((330..470).contains(&attempts.len()), "{}", attempts.len());
    assert!(attempts.iter().any(|m| m.node.0 >= MAX_RECORDED_NODES));
    assert_eq!(
        messages(&frames[10..11], MessageKind::Heartbeat).count(),
        16
    );
}
