//! Tests of the delivery of messages. `sim-cli/tests/all/docs/protocols.rs` tests whole protocols.

use super::NetworkState;
use crate::engine::prelude::*;
use crate::engine::simulation::{Options, RunError};
use crate::metrics::run_result::RunResult;
use crate::tests::base_scenario_with;

const FLEET: &str = "duration = '1s'\nwarmup = '0s'\nbalancers.count = 3\npolicy = 'random'\nheartbeat = 'off'\n\
    workload.arrivals.poisson.rate = '100/s'\nnetwork.latency.constant.mean = '2ms'\nengine.quantum = '1ms'";
const NODE: Host = Host::Node(NodeId(1));
const PEER: Host = Host::Node(NodeId(2));
const SERVER: Host = Host::Server(ServerId(4));

/// The time in milliseconds at which each message was sent and received.
#[derive(Resource, Default)]
struct Received(Vec<(u64, u64)>);

/// Sends a message of `bytes` every 10 ms for a second.
fn run(
    changes: &str,
    from: Host,
    to: Host,
    bytes: u32,
) -> Result<(Vec<(u64, u64)>, RunResult), RunError> {
    let scenario = base_scenario_with(&format!("{FLEET}\n{changes}"));
    let mut simulation = Simulation::new(&scenario, 0, Options::default())?;
    let state = NetworkState::new(simulation.world().resource());
    simulation.world_mut().insert_resource(state);
    simulation.world_mut().init_resource::<Received>();

    let send = move |clock: Res<Clock>, mut network: Network<u64>| {
        if clock.now_ns() < SECOND {
            network.send(from, to, bytes, clock.now_ns() / MILLISECOND);
        }
    };
    let receive =
        move |clock: Res<Clock>, mut network: Network<u64>, mut received: ResMut<Received>| {
            while let Some((sender, receiver, sent_ms)) = network.receive() {
                assert_eq!([sender, receiver], [from, to]);
                received.0.push((sent_ms, clock.now_ns() / MILLISECOND));
            }
        };
    simulation.add_systems_every(10 * MILLISECOND, Phase::Gossip, send);
    simulation.add_systems(Phase::Gossip, receive);

    while simulation.advance()? {}
    let received = simulation.world().resource::<Received>().0.clone();
    Ok((received, simulation.into_result()))
}

#[test]
fn a_fault_loses_or_holds_the_messages_of_its_path_and_its_ends() {
    // The faults last from 305 to 505 ms. The last value is when the messages of that time are read, if ever.
    for (fault, from, to, held_until_ms) in [
        ("network.servers = '4..5'", SERVER, NODE, None),
        (
            "network = { servers = '4..5', traffic = 'heartbeats' }",
            NODE,
            SERVER,
            None,
        ),
        (
            "network = { balancers = '2..3', traffic = 'gossip' }",
            NODE,
            PEER,
            None,
        ),
        ("crash.servers = '4..5'", SERVER, NODE, None),
        (
            "crash = { servers = '4..5', mode = 'hang' }",
            NODE,
            SERVER,
            None,
        ),
        ("balancer_crash.balancers = '1..2'", SERVER, NODE, None),
        ("balancer_crash.balancers = '1..2'", NODE, PEER, None),
        ("pause.servers = '4..5'", SERVER, NODE, Some(507)),
        ("pause.servers = '4..5'", NODE, SERVER, Some(505)),
        ("pause.balancers = '1..2'", NODE, PEER, Some(507)),
        ("pause.balancers = '2..3'", NODE, PEER, Some(505)),
    ] {
        let faults = format!("faults = [{{ at = '305ms', for = '200ms', {fault} }}]");
        let (received, _) = run(&faults, from, to, 8).expect(fault);

        let mut expected = Vec::new();
        for sent_ms in (0..1_000).step_by(10) {
            let is_hit = (305..505).contains(&sent_ms);
            let read_ms = if is_hit {
                held_until_ms
            } else {
                Some(sent_ms + 2)
            };
            expected.extend(read_ms.map(|read_ms| (sent_ms, read_ms)));
        }
        assert_eq!(received, expected, "{fault}, from {from:?}");
    }
}

#[test]
fn a_message_needs_all_its_packets_and_counts_even_if_it_is_lost() {
    let lossy = "faults = [{ at = '0s', network = { servers = '4..5', traffic = 'heartbeats', share = 0.5 } }]";
    // Half of the small messages get through, and one in eight of those with three packets.
    for (bytes, packets, expected) in [(100, 1, 35..66), (3_000, 3, 3..23)] {
        let (received, result) = run(lossy, SERVER, NODE, bytes).expect("valid");
        assert!(expected.contains(&received.len()), "{}", received.len());

        let node = &result.nodes[1];
        assert_eq!(node.peer_messages, 100 * packets);
        assert_eq!(node.peer_bytes, 100 * (u64::from(bytes) + 28 * packets));
    }
}

#[test]
fn an_impossible_path_ends_the_run_with_its_cause() {
    for (from, to, cause) in [
        (
            NODE,
            Host::Node(NodeId(3)),
            "load balancer 3, but the scenario has only 0 to 2",
        ),
        (Host::Server(ServerId(99)), NODE, "server 99, but"),
        (SERVER, SERVER, "one end must be a load balancer"),
    ] {
        let error = run("", from, to, 8).expect_err(cause).to_string();
        assert!(error.contains(cause), "{error}");
    }
}
