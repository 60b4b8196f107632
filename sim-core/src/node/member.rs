//! The membership of one load balancer at work: sends its messages and compares its notices with the actual state.
//!
//! Without `[membership]` it is empty, and every load balancer always knows all of them.

use bevy_ecs::prelude::Component;

use super::counters::NodeCounters;
use super::membership::message::Message;
use super::membership::{Membership, Notice, Output, Turn};
use super::peer_messages::{Payload, PeerOutbox, Postage};
use super::roster::NodeStatuses;
use crate::base::ids::NodeId;
use crate::base::rng::{Purpose, Stream};
use crate::config::setup::Setup;

/// Largest payload of a packet [bytes], as in memberlist. Whole lists take several packets.
const PACKET_PAYLOAD_BYTES: u64 = 1_400;

#[derive(Component, Debug)]
pub struct Cluster {
    active: Option<Box<Active>>,
}

#[derive(Debug)]
struct Active {
    list: Membership,
    stream: Stream,
    out: Output,
    due: u64,
    /// The node leaves, and has not yet told the others.
    leaves: bool,
    /// The node has restarted and not yet met a member.
    is_new: bool,
    /// The first member that it met then.
    host: Option<u32>,
}

/// What a node reads and writes while it handles messages of other nodes.
pub struct PeerContext<'a> {
    pub setup: &'a Setup,
    pub roster: &'a NodeStatuses,
    pub quantum: u64,
    pub outbox: &'a mut PeerOutbox,
    pub meters: &'a mut NodeCounters,
}

impl Cluster {
    pub fn new(setup: &Setup, node: NodeId, roster: &NodeStatuses) -> Self {
        let active = setup.membership.is_some().then(|| {
            Box::new(Active {
                list: Membership::new(node.0, setup.nodes),
                stream: setup.node_stream(Purpose::Membership, node),
                out: Output::default(),
                due: u64::MAX,
                leaves: false,
                is_new: false,
                host: None,
            })
        });
        let mut cluster = Self { active };
        if roster.is_up(node.0) {
            cluster.start(setup, 0, 0);
        }
        cluster
    }

    pub fn start(&mut self, setup: &Setup, generation: u32, quantum: u64) {
        let (Some(active), Some(rules)) = (&mut self.active, &setup.membership) else {
            return;
        };
        let Active {
            list, stream, out, ..
        } = &mut **active;
        list.start(
            generation,
            &mut Turn {
                rules,
                quantum,
                stream,
                out,
            },
        );
        active.due = active.list.next_due(rules);
        (active.leaves, active.is_new, active.host) = (false, generation > 0, None);
    }

    pub fn stop(&mut self) {
        if let Some(active) = &mut self.active {
            active.list.stop();
            active.due = u64::MAX;
        }
    }

    /// The node tells the others in its next [`Cluster::tick`].
    pub fn leave(&mut self) {
        if let Some(active) = &mut self.active {
            active.leaves = true;
        }
    }

    pub fn handle(&mut self, from: u32, message: &Message, context: &mut PeerContext<'_>) {
        self.act(context, |list, turn| list.handle(from, message, turn));
    }

    pub fn tick(&mut self, context: &mut PeerContext<'_>) {
        let Some(active) = &mut self.active else {
            return;
        };
        if std::mem::take(&mut active.leaves) {
            self.act(context, Membership::leave);
        } else if active.due <= context.quantum {
            self.act(context, Membership::tick);
        }
    }

    fn act(
        &mut self,
        context: &mut PeerContext<'_>,
        act: impl FnOnce(&mut Membership, &mut Turn<'_>),
    ) {
        let PeerContext {
            setup,
            roster,
            quantum,
            outbox,
            meters,
        } = context;
        let (Some(active), Some(rules)) = (&mut self.active, &setup.membership) else {
            return;
        };
        let Active {
            list,
            stream,
            out,
            due,
            is_new,
            host,
            ..
        } = &mut **active;
        act(
            list,
            &mut Turn {
                rules,
                quantum: *quantum,
                stream,
                out,
            },
        );
        *due = list.next_due(rules);
        for (to, message) in out.messages.drain(..) {
            let postage = Postage::new(message.bytes(), PACKET_PAYLOAD_BYTES, rules.config.loss);
            meters.members.messages += postage.packets;
            meters.members.bytes += postage.bytes;
            outbox.send(
                setup,
                meters,
                *quantum,
                to,
                Payload::Membership(message),
                postage,
            );
        }
        for notice in out.notices.drain(..) {
            match notice {
                Notice::Suspected(node) if roster.is_up(node) => {
                    meters.members.false_suspicions += 1;
                }
                Notice::Suspected(node) => {
                    meters
                        .suspicions
                        .push((node, *quantum * setup.ticks.quantum_ns));
                }
                Notice::Died(node) => {
                    meters.members.false_deaths += u64::from(roster.is_up(node));
                }
                Notice::Joined(node) if std::mem::take(is_new) => *host = Some(node),
                Notice::Joined(_) => {}
            }
        }
    }

    /// The next quantum in which the node acts without having received anything.
    pub fn next_due(&self) -> Option<u64> {
        self.active
            .as_ref()
            .map(|active| active.due)
            .filter(|&due| due != u64::MAX)
    }

    /// The other nodes that this one takes for live, sorted; `None`: all.
    pub fn peers(&self) -> Option<&[u32]> {
        self.active.as_ref().map(|active| active.list.others())
    }

    /// The first member that a restarted node has met, once: the node asks it for what it missed.
    pub fn take_host(&mut self) -> Option<u32> {
        self.active.as_mut().and_then(|active| active.host.take())
    }

    pub fn takes_for_live(&self, node: u32) -> bool {
        self.active
            .as_ref()
            .is_none_or(|active| active.list.takes_for_live(node))
    }
}
