//! Connects the [`super::membership`] protocol of one node to the simulation: sends its messages,
//! and compares its conclusions with the actual state of the other nodes.

use bevy_ecs::prelude::Component;

use super::counters::NodeCounters;
use super::membership::message::MembershipMessage;
use super::membership::{Membership, MembershipContext, MembershipEvent, MembershipOutput};
use super::monitors::{Assignment, SUBSCRIPTION_BYTES};
use super::peer_messages::{MAX_PAYLOAD_BYTES, Payload, PeerOutbox, Transmission};
use super::statuses::NodeStatuses;
use super::subscriptions::Subscriptions;
use crate::params::RunParams;
use crate::util::ids::NodeId;
use crate::util::rng::{Purpose, SimRng};

/// One node's view of the cluster of nodes.
///
/// If the scenario has no `[membership]` table, this is empty and the node considers all other
/// nodes alive.
#[derive(Component, Debug)]
pub(crate) struct ClusterView {
    protocol: Option<Box<Protocol>>,
    /// The servers that the node monitors, or `None` if the scenario has no monitors.
    pub(crate) assignment: Option<Box<Assignment>>,
}

/// The state of a node that runs the membership protocol.
#[derive(Debug)]
struct Protocol {
    membership: Membership,
    stream: SimRng,
    out: MembershipOutput,
    /// The quantum of the protocol's next timer, or `u64::MAX` if there is none.
    due: u64,
    /// The quantum from which the next timer also updates the node's [`Assignment`].
    next_reassignment: u64,
    /// Whether the node is leaving and has not announced it yet.
    is_leaving: bool,
    /// Whether the node has restarted and has not met another member yet.
    is_new: bool,
    /// The first member that the node met after its restart.
    first_contact: Option<NodeId>,
}

impl Protocol {
    /// Sends and counts the pending messages. `packet_loss` is the probability of losing a packet.
    fn send_messages(&mut self, context: &mut PeerContext<'_>, packet_loss: f64) {
        for (to, message) in self.out.messages.drain(..) {
            let transmission = Transmission::new(message.bytes(), MAX_PAYLOAD_BYTES, packet_loss);
            context.counters.result.members.messages += transmission.packets;
            context.counters.result.members.bytes += transmission.bytes;
            context.outbox.send(
                context.params,
                context.counters,
                context.quantum,
                to,
                Payload::Membership(message),
                transmission,
            );
        }
    }

    /// Compares the pending events with the actual state of the nodes, and notes the first contact
    /// after a restart.
    fn record_events(&mut self, context: &mut PeerContext<'_>) {
        let result = &mut context.counters.result;
        for event in self.out.events.drain(..) {
            match event {
                MembershipEvent::Suspected(node) if context.statuses.is_up(node) => {
                    result.members.false_suspicions += 1;
                }
                MembershipEvent::Suspected(node) => {
                    let now_ns = context.quantum * context.params.context.ticks.quantum_ns;
                    result.suspicions.push((node, now_ns));
                }
                MembershipEvent::Died(node) => {
                    result.members.false_deaths += u64::from(context.statuses.is_up(node));
                }
                MembershipEvent::Joined(node) if self.is_new => {
                    self.is_new = false;
                    self.first_contact = Some(node);
                }
                MembershipEvent::Joined(_) => {}
            }
        }
    }
}

/// What a node reads and writes while it handles messages from other nodes.
pub(crate) struct PeerContext<'a> {
    /// The parameters of the run.
    pub(crate) params: &'a RunParams,
    /// Which nodes are actually up. It is used only to count false suspicions.
    pub(crate) statuses: &'a NodeStatuses,
    /// The current quantum.
    pub(crate) quantum: u64,
    /// The node's outgoing messages.
    pub(crate) outbox: &'a mut PeerOutbox,
    /// The node's counters.
    pub(crate) counters: &'a mut NodeCounters,
}

impl ClusterView {
    /// Creates the state of `node`, and starts the protocol if the node is up at time 0.
    pub(crate) fn new(params: &RunParams, node: NodeId, statuses: &NodeStatuses) -> Self {
        let protocol = params.membership.is_some().then(|| {
            Box::new(Protocol {
                membership: Membership::new(node, params.context.nodes),
                stream: params.node_stream(Purpose::Membership, node),
                out: MembershipOutput::default(),
                due: u64::MAX,
                next_reassignment: 0,
                is_leaving: false,
                is_new: false,
                first_contact: None,
            })
        });

        let mut cluster = Self {
            protocol,
            assignment: Assignment::new(params, node).map(Box::new),
        };
        if statuses.is_up(node) {
            cluster.start(params, 0, 0);
        }
        cluster
    }

    /// Starts the protocol with an empty member list. `generation` is the number of the node's
    /// earlier starts.
    pub(crate) fn start(&mut self, params: &RunParams, generation: u32, quantum: u64) {
        let (Some(protocol), Some(rules)) = (&mut self.protocol, &params.membership) else {
            return;
        };
        let Protocol {
            membership,
            stream,
            out,
            ..
        } = &mut **protocol;
        membership.start(
            generation,
            &mut MembershipContext {
                rules,
                quantum,
                stream,
                out,
            },
        );
        protocol.due = protocol.membership.next_due(rules);
        // The member list is still empty, so the node would monitor all servers.
        protocol.next_reassignment = quantum + rules.probe_interval;
        protocol.is_leaving = false;
        protocol.is_new = generation > 0;
        protocol.first_contact = None;
    }

    /// Stops the protocol without notifying the other nodes, as in a crash.
    pub(crate) fn stop(&mut self) {
        if let Some(protocol) = &mut self.protocol {
            protocol.membership.stop();
            protocol.due = u64::MAX;
        }
    }

    /// Makes the node announce its departure in its next [`Self::run_timers`].
    pub(crate) fn leave(&mut self) {
        if let Some(protocol) = &mut self.protocol {
            protocol.is_leaving = true;
        }
    }

    /// Handles a membership message from the node `from`.
    pub(crate) fn handle(
        &mut self,
        from: NodeId,
        message: &MembershipMessage,
        context: &mut PeerContext<'_>,
    ) {
        Transmission::new(message.bytes(), MAX_PAYLOAD_BYTES, 0.0).count_receipt(context.counters);
        self.drive(context, |membership, cx| {
            membership.handle(from, message, cx);
        });
    }

    /// Announces a pending departure, or runs the protocol's timers that are due.
    pub(crate) fn run_timers(&mut self, context: &mut PeerContext<'_>) {
        let Some(protocol) = &mut self.protocol else {
            return;
        };
        if std::mem::take(&mut protocol.is_leaving) {
            self.drive(context, Membership::leave);
        } else if protocol.due <= context.quantum {
            self.drive(context, Membership::run_timers);
            self.reassign(context);
        }
    }

    /// Makes the node's [`Assignment`] follow its member list, at most once per probe interval.
    fn reassign(&mut self, context: &mut PeerContext<'_>) {
        let PeerContext {
            params, quantum, ..
        } = *context;
        if let (Some(protocol), Some(rules)) = (&mut self.protocol, &params.membership)
            && let Some(assignment) = &mut self.assignment
            && quantum >= protocol.next_reassignment
        {
            protocol.next_reassignment = quantum + rules.probe_interval;
            let subscription = Transmission::new(SUBSCRIPTION_BYTES, MAX_PAYLOAD_BYTES, 0.0);
            for _ in 0..assignment.follow(params, protocol.membership.others()) {
                subscription.count(context.counters);
            }
        }
    }

    /// Tells the servers that the node has started or stopped monitoring since the last call.
    pub(crate) fn subscribe(&mut self, subscriptions: &mut Subscriptions) {
        if let Some(assignment) = &mut self.assignment {
            assignment.subscribe(subscriptions);
        }
    }

    /// Runs `action` on the protocol, then sends the resulting messages and counts its events.
    fn drive(
        &mut self,
        context: &mut PeerContext<'_>,
        action: impl FnOnce(&mut Membership, &mut MembershipContext<'_>),
    ) {
        let params = context.params;
        let (Some(protocol), Some(rules)) = (self.protocol.as_deref_mut(), &params.membership)
        else {
            return;
        };

        let mut membership_context = MembershipContext {
            rules,
            quantum: context.quantum,
            stream: &mut protocol.stream,
            out: &mut protocol.out,
        };
        action(&mut protocol.membership, &mut membership_context);
        protocol.due = protocol.membership.next_due(rules);

        protocol.send_messages(context, rules.config.loss);
        protocol.record_events(context);
    }

    /// Returns the quantum of the protocol's next timer.
    pub(crate) fn next_due(&self) -> Option<u64> {
        self.protocol
            .as_ref()
            .map(|protocol| protocol.due)
            .filter(|&due| due != u64::MAX)
    }

    /// Returns the other nodes that this node considers alive, sorted. Returns `None` if the
    /// scenario has no membership protocol.
    pub(crate) fn peers(&self) -> Option<&[NodeId]> {
        self.protocol
            .as_ref()
            .map(|protocol| protocol.membership.others())
    }

    /// Takes the first member that the node met after a restart. The node pulls the heartbeats that
    /// it missed from this member.
    pub(crate) fn take_first_contact(&mut self) -> Option<NodeId> {
        self.protocol
            .as_mut()
            .and_then(|protocol| protocol.first_contact.take())
    }

    /// Returns whether this node considers `node` alive.
    pub(crate) fn considers_alive(&self, node: NodeId) -> bool {
        self.protocol
            .as_ref()
            .is_none_or(|protocol| protocol.membership.considers_alive(node))
    }
}
