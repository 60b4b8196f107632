//! A node handles one event, for [`crate::engine::event_loop`].

use super::{Freshness, NodeLoop, Shared, node_loop, rest};
use crate::base::time::Nanos;
use crate::engine::state::{Node, Nodes};
use crate::messages::{Dispatch, Response};
use crate::node::counters::WorkerBuffers;
use crate::node::traffic::Arrival;
use crate::policy::{Policy, with_policy};

/// Simultaneous ones come in this order.
#[derive(Clone, Copy)]
pub enum NodeEvent {
    Answer(Response),
    /// What its `Wake` has announced, which may have become void.
    Own,
    /// Of a server in front.
    Call(Arrival),
}

/// Returns whether the next control step has to deal with anything.
#[inline(always)]
pub fn handle(
    shared: &Shared<'_>,
    (id, node): (u32, Node<'_>),
    worker: &mut WorkerBuffers,
    (at_ns, event): (Nanos, NodeEvent),
) -> bool {
    node_loop!(shared, id, node, worker, &mut **node.index, true).take(at_ns, event);
    rest(shared.setup, at_ns, node)
}

/// The same for a response, where every request ends with its first one.
#[inline(always)]
pub fn hear_plain(
    shared: &Shared<'_>,
    nodes: &mut Nodes<'_>,
    worker: &mut WorkerBuffers,
    response: &Response,
) {
    let (id, node) = (response.node, nodes.one(response.node as usize));
    with_policy!(node.index, policy => node_loop!(shared, id, node, worker, policy, false).take_plain_answer(response));
}

/// The same for the next request of a node. Returns the attempt that is to be sent, and when it arrives [ns].
#[inline(always)]
pub fn send_plain(
    shared: &Shared<'_>,
    nodes: &mut Nodes<'_>,
    worker: &mut WorkerBuffers,
    id: u32,
) -> Option<(Nanos, Dispatch)> {
    let node = nodes.one(id as usize);
    let arrival = node.traffic.take();
    node.meters.arrive(shared.setup, arrival.at_ns);
    with_policy!(node.index, policy => node_loop!(shared, id, node, worker, policy, false).take_plain_arrival(arrival))
}

impl NodeLoop<'_, dyn Policy> {
    #[inline(always)]
    fn take(&mut self, at_ns: Nanos, event: NodeEvent) {
        let waiting = &mut self.in_flight.waiting;
        if std::mem::replace(&mut waiting.event_ns, at_ns) < at_ns
            && !waiting.requests.is_empty()
            && at_ns.is_multiple_of(self.setup.ticks.quantum_ns)
        {
            self.serve_waiting(at_ns);
        }
        let arrival = match event {
            NodeEvent::Answer(response) => return self.take_answer(at_ns, &response),
            NodeEvent::Own if self.own_ns() == at_ns => return self.take_own(at_ns),
            NodeEvent::Own if self.traffic.next_ns() == at_ns => self.traffic.take(),
            NodeEvent::Own => return,
            NodeEvent::Call(arrival) => arrival,
        };
        self.meters.arrive(self.setup, at_ns);
        self.take_arrival(&arrival, None);
    }
}
