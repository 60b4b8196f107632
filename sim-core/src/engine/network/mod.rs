//! Lets a system of your own send messages between nodes and servers. See `docs/guides/custom-protocol.md` for a guide.
//!
//! A message is a datagram. Its sender has a random stream for these messages alone, so a protocol changes no other
//! random number. Nothing here exists in a run without a protocol.

use std::any::Any;
use std::collections::BTreeMap;
use std::marker::PhantomData;

use bevy_ecs::prelude::*;
use bevy_ecs::system::SystemParam;

use super::columns::columns;
use super::components::{NodeCounters, Server, View};
use super::resources::{Clock, NodeStatuses, RunParams};
use crate::config::Channel;
use crate::config::faults::network::Host;
use crate::node::peer_messages::{MAX_PAYLOAD_BYTES, Transmission};
use crate::util::ids::NodeId;
use crate::util::rng::{Purpose, SimRng};

/// A system parameter that sends and receives messages of type `M` over the scenario's network. The extension must set
/// [`Extension::SENDS_MESSAGES`](super::prelude::Extension::SENDS_MESSAGES).
///
/// A message takes the delay of its path, and arrives in a later quantum at the earliest. The fault `network` counts it
/// as `gossip` between two nodes, and otherwise as `heartbeats`. A message is lost if its sender is down, or if its receiver
/// is down when the message is read. A pause of either end holds the message until that end resumes.
///
/// All systems with the same `M` share their messages. One system can have only one `Network`, so use an `enum` for several
/// kinds of message.
#[derive(SystemParam)]
pub struct Network<'w, 's, M: Send + Sync + 'static> {
    hosts: Hosts<'w, 's>,
    #[system_param(validation_message = "`Network` needs `Extension::SENDS_MESSAGES`")]
    state: ResMut<'w, NetworkState>,
    message_type: PhantomData<M>,
}

impl<M: Send + Sync + 'static> Network<'_, '_, M> {
    /// Sends `message`, whose payload has a size of `bytes`. It counts as control traffic even if the network loses it, and
    /// each of its packets costs `balancers.cpu.per_message` at each end that is a node.
    ///
    /// The run ends with an error if the scenario has no such host, or if both ends are servers.
    pub fn send(&mut self, from: Host, to: Host, bytes: u32, message: M) {
        if let Some(order) = self.state.transmit(&self.hosts, from, to, bytes) {
            self.state.mailbox().insert(order, (to, bytes, message));
        }
    }

    /// Removes the next message that has arrived, and returns its sender, its receiver and its content. Messages come in
    /// the order of their arrival, then of their senders, and then in the order in which they were sent.
    pub fn receive(&mut self) -> Option<(Host, Host, M)> {
        loop {
            let next = self.state.mailbox::<M>().first_entry()?;
            let readable = next.key().readable;
            if readable > self.hosts.clock.quantum {
                self.state.note_arrival(readable);
                return None;
            }

            let (order, (to, bytes, message)) = next.remove_entry();
            match self.hosts.find_active_quantum(to) {
                Some(readable) if readable > self.hosts.clock.quantum => {
                    let held = DeliveryOrder { readable, ..order };
                    self.state.mailbox().insert(held, (to, bytes, message));
                }
                Some(_) => {
                    self.state.count_receipt(to, bytes);
                    return Some((order.from, to, message));
                }
                None => {}
            }
        }
    }
}

/// The true state of the ends of messages.
#[derive(SystemParam)]
struct Hosts<'w, 's> {
    params: Res<'w, RunParams>,
    clock: Res<'w, Clock>,
    statuses: Res<'w, NodeStatuses>,
    servers: Query<'w, 's, &'static Server>,
}

impl Hosts<'_, '_> {
    /// Returns the first quantum in which `host` can send and read: the current one, or the end of a pause. Returns `None`
    /// if the host is down.
    fn find_active_quantum(&self, host: Host) -> Option<u64> {
        let now_ns = self.clock.engine_ns();
        let resumes_ns = match host {
            Host::Node(node) if !self.statuses.is_running(node) => return None,
            Host::Node(node) => (self.params.fault_schedule)
                .node_resumes_ns(node, now_ns)
                .unwrap_or(0),
            Host::Server(server) => {
                columns(self.servers.as_readonly())[server].resumes_ns_if_up()?
            }
        };
        Some(if resumes_ns > now_ns {
            self.params.context.ticks.quantum_from(resumes_ns)
        } else {
            self.clock.quantum
        })
    }

    /// Returns the node whose control traffic includes a message. Fails if no message can take this path.
    fn find_counting_node(&self, from: Host, to: Host) -> Result<NodeId, String> {
        let context = &self.params.context;
        for host in [from, to] {
            let (noun, id, count) = match host {
                Host::Node(node) => ("load balancer", node.0, context.nodes),
                Host::Server(server) => ("server", server.0, context.servers),
            };
            if id >= count {
                return Err(format!(
                    "a message names {noun} {id}, but the scenario has only 0 to {}",
                    count - 1
                ));
            }
        }
        match (from, to) {
            (Host::Node(node), _) | (_, Host::Node(node)) => Ok(node),
            _ => Err(
                "a message goes from one server to another, but one end must be a load balancer"
                    .to_owned(),
            ),
        }
    }
}

/// The order in which messages are read. The fields are compared from top to bottom.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct DeliveryOrder {
    /// The quantum from which the receiver can read the message. Only a pause makes it later than `arrival`.
    readable: u64,
    arrival: u64,
    from: Host,
    /// The number of the message's first packet among those of its sender.
    sequence: u32,
}

/// The messages of one type that are in transit, each with its receiver and its size.
type Mailbox<M> = BTreeMap<DeliveryOrder, (Host, u32, M)>;

/// All that [`Network`] keeps between the steps of a run.
#[derive(Resource)]
pub(super) struct NetworkState {
    /// One [`Mailbox`] for each type of message.
    mailboxes: Vec<Box<dyn Any + Send + Sync>>,
    /// The nodes, and then the servers.
    senders: Vec<Sender>,
    /// The traffic of each node in the current step. It waits here, because `Fleet` reads the counters of the nodes.
    traffic: Vec<NodeTraffic>,
    /// The first quantum in which a message becomes readable, among those that the current step has seen.
    next_arrival: Option<u64>,
    /// The first invalid use in the current step.
    error: Option<String>,
}

struct Sender {
    stream: SimRng,
    sent_packets: u32,
}

#[derive(Clone, Copy, Default)]
struct NodeTraffic {
    packets: u64,
    bytes: u64,
    /// The packets that the node itself has written or read.
    handled_packets: u64,
    has_received: bool,
}

/// Returns the size on the wire of a message with a payload of `bytes`. An empty message still needs a packet.
fn measure(bytes: u32) -> Transmission {
    Transmission::new(bytes.max(1).into(), MAX_PAYLOAD_BYTES, 0.0)
}

impl NetworkState {
    pub(super) fn new(params: &RunParams) -> Self {
        let context = &params.context;
        let of_nodes = context
            .node_ids()
            .map(|node| params.node_stream(Purpose::NodeProtocol, node));
        let of_servers = context
            .server_ids()
            .map(|server| params.server_stream(Purpose::ServerProtocol, server));
        let senders = of_nodes.chain(of_servers).map(|stream| Sender {
            stream,
            sent_packets: 0,
        });
        Self {
            mailboxes: Vec::new(),
            senders: senders.collect(),
            traffic: vec![NodeTraffic::default(); context.nodes as usize],
            next_arrival: None,
            error: None,
        }
    }

    fn mailbox<M: Send + Sync + 'static>(&mut self) -> &mut Mailbox<M> {
        let position = self
            .mailboxes
            .iter()
            .position(|mailbox| mailbox.is::<Mailbox<M>>());
        let index = position.unwrap_or_else(|| {
            self.mailboxes.push(Box::new(Mailbox::<M>::new()));
            self.mailboxes.len() - 1
        });
        self.mailboxes[index]
            .downcast_mut()
            .expect("it has this type")
    }

    /// Counts a message, and draws its delay. Returns `None` if it never arrives.
    fn transmit(
        &mut self,
        hosts: &Hosts<'_, '_>,
        from: Host,
        to: Host,
        bytes: u32,
    ) -> Option<DeliveryOrder> {
        let node = match hosts.find_counting_node(from, to) {
            Ok(node) => node,
            Err(problem) => {
                self.error.get_or_insert(problem);
                return None;
            }
        };
        let departure = hosts.find_active_quantum(from)?;

        let Transmission { packets, bytes, .. } = measure(bytes);
        let traffic = &mut self.traffic[node];
        traffic.packets += packets;
        traffic.bytes += bytes;
        let index = match from {
            Host::Node(node) => {
                traffic.handled_packets += packets;
                node.index()
            }
            Host::Server(server) => self.traffic.len() + server.index(),
        };

        let params = &hosts.params;
        let Sender {
            stream,
            sent_packets,
        } = &mut self.senders[index];
        let (channel, delay_ns) = match (from, to) {
            (Host::Server(server), _) => {
                (Channel::Heartbeats, params.to_node_ns(server, node, stream))
            }
            (_, Host::Server(server)) => (
                Channel::Heartbeats,
                params.to_server_ns(node, server, stream),
            ),
            (_, Host::Node(peer)) => (
                Channel::Gossip,
                params.between_nodes_ns([node, peer], stream),
            ),
        };
        let departure_ns = (departure * hosts.clock.quantum_ns()).max(hosts.clock.engine_ns());
        let sequence = *sent_packets;
        *sent_packets = sequence.wrapping_add(packets as u32);

        // The message needs all its packets.
        let mut arrival = departure + 1;
        for packet in 0..packets as u32 {
            let number = sequence.wrapping_add(packet);
            arrival = arrival.max(params.datagram_arrival(
                channel.route(from, to),
                number,
                departure_ns + delay_ns,
            )?);
        }
        self.note_arrival(arrival);
        Some(DeliveryOrder {
            readable: arrival,
            arrival,
            from,
            sequence,
        })
    }

    fn note_arrival(&mut self, quantum: u64) {
        self.next_arrival = Some(
            self.next_arrival
                .map_or(quantum, |other| other.min(quantum)),
        );
    }

    fn count_receipt(&mut self, to: Host, bytes: u32) {
        if let Host::Node(node) = to {
            self.traffic[node].handled_packets += measure(bytes).packets;
            self.traffic[node].has_received = true;
        }
    }
}

/// Ends a step of a protocol: counts its traffic, and lets each node that has read a message try its waiting requests.
/// Returns the quantum in which the next message arrives, if a system has asked for one.
///
/// # Errors
/// A system has sent an invalid message.
pub(super) fn finish_step(
    state: &mut NetworkState,
    clock: &mut Clock,
    nodes: &mut Query<(&mut NodeCounters, &mut View)>,
) -> Result<Option<u64>, String> {
    for (traffic, (mut counters, mut view)) in state.traffic.iter_mut().zip(nodes) {
        let NodeTraffic {
            packets,
            bytes,
            handled_packets,
            has_received,
        } = std::mem::take(traffic);
        counters.result.peer_messages += packets;
        counters.result.peer_bytes += bytes;
        counters.cpu.packets += handled_packets;
        view.has_changed |= has_received;
        // A system of the request schedule can run after the nodes have had their turn.
        if has_received && clock.has_waiting_requests {
            clock.control_at_next_boundary();
        }
    }
    state
        .error
        .take()
        .map_or(Ok(state.next_arrival.take()), Err)
}

#[cfg(test)]
mod tests;
