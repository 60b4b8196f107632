//! The responses and load signals in transit from the servers to the nodes.

use std::sync::OnceLock;

use bevy_ecs::prelude::Component;

use super::Mailbox;
use super::sorted_inbox::{SortedInbox, addressed_to};
use crate::messages::dispatch::{Dispatch, INLINE_SERVICE_LIMIT_NS};
use crate::messages::load_signal::SignalMessage;
use crate::messages::response::{ArrivalOrder, Response, Status};
use crate::util::ids::NodeId;
use crate::util::time::Nanos;
use crate::util::time_grid::TimeGrid;

/// The responses and load signals in transit from the servers of one range to the nodes.
#[derive(Component, Debug)]
pub struct Responses {
    inbox: SortedInbox<Response>,
    /// Service times that do not fit into their response. `None` if the run records no service
    /// times.
    pub(crate) service_times: Option<ServiceTimes>,
    /// Load signals. `None` if the run has none.
    pub(crate) signals: Option<SortedInbox<SignalMessage>>,
}

impl Responses {
    /// Creates an empty queue for `nodes` nodes that is optimized for delays of up to `horizon`
    /// ticks.
    pub(crate) fn new(nodes: u32, horizon: u64) -> Self {
        Self {
            inbox: SortedInbox::new(nodes, horizon),
            service_times: None,
            signals: None,
        }
    }

    /// Starts `tick` and sorts the messages that arrive in it by node and time.
    pub(crate) fn open(&mut self, ticks: &TimeGrid, tick: u64) {
        let Self {
            inbox,
            service_times,
            signals,
        } = self;
        inbox.open(tick, Response::key, Response::precedes);
        if let Some(signals) = signals {
            let offset = |signal: &SignalMessage| signal.offset_ns << ticks.offset_shift;
            let key =
                |signal: &SignalMessage| u64::from(signal.node.0) << 32 | u64::from(offset(signal));
            signals.open(tick, key, |a, b| a.sort_key() < b.sort_key());
        }
        if let Some(ServiceTimes { mailbox, sorted }) = service_times {
            mailbox.receive(tick);
            sorted.take();
        }
    }

    /// Starts `tick` for the event loop, which reads responses with [`Self::peek`] and
    /// [`Self::pop`].
    #[inline]
    pub(crate) fn open_for_event_loop(&mut self, tick: u64) {
        self.inbox.pending.make_current(tick);
        self.service_times
            .iter_mut()
            .for_each(|service_times| service_times.mailbox.pending.make_current(tick));
        if let Some(signals) = &mut self.signals {
            signals.pending.make_current(tick);
        }
    }

    /// Returns the arrival offset of the earliest remaining load signal of the tick that
    /// [`Self::open_for_event_loop`] started.
    #[inline]
    pub(crate) fn next_signal_offset_ns(&mut self) -> Option<u32> {
        let order = |signal: &SignalMessage| (signal.offset_ns, signal.server, signal.sequence);
        let pending = &mut self.signals.as_mut()?.pending;
        Some(pending.first(|a, b| order(a) < order(b))?.offset_ns)
    }

    /// Removes and returns the signal that [`Self::next_signal_offset_ns`] has just announced.
    pub(crate) fn pop_signal(&mut self) -> SignalMessage {
        let signals = self.signals.as_mut().expect("there is a signal");
        signals.pending.take_first()
    }

    /// Returns the earliest remaining response of the tick that [`Self::open_for_event_loop`]
    /// started.
    #[inline]
    pub(crate) fn peek(&mut self) -> Option<&Response> {
        let order = Response::key_within_node;
        self.inbox.pending.first(|a, b| order(a) < order(b))
    }

    /// Removes and returns the response that [`Self::peek`] has just returned.
    #[inline]
    pub(crate) fn pop(&mut self) -> Response {
        self.inbox.pending.take_first()
    }

    /// Queues a response to the message `to`. It reaches the node at `at_ns`.
    #[inline(always)]
    pub(crate) fn push(&mut self, ticks: &TimeGrid, to: &Dispatch, at_ns: Nanos, status: Status) {
        let Dispatch {
            node,
            server,
            attempt,
            request,
            ..
        } = *to;
        let (tick, offset_ns) = ticks.split(at_ns);
        let arrival = ArrivalOrder::new(ticks, offset_ns, status);
        self.inbox.pending.push(
            tick,
            Response {
                node,
                arrival,
                server,
                attempt,
                request,
            },
        );
    }

    /// Returns the responses in transit.
    pub(crate) fn pending(&self) -> impl Iterator<Item = &Response> {
        self.inbox.pending.iter()
    }

    /// Queues the response to an attempt that was served. It reaches the node at `at_ns`.
    ///
    /// If the run records service times, `service_ns` travels with the response: in the upper half of
    /// [`Response::request`] if it fits, and otherwise in [`ServiceTimes`].
    #[inline(always)]
    pub(crate) fn push_served(
        &mut self,
        ticks: &TimeGrid,
        to: &Dispatch,
        (at_ns, status): (Nanos, Status),
        service_ns: Nanos,
    ) {
        let mut request = to.request;
        if let Some(service_times) = &mut self.service_times {
            if service_ns < INLINE_SERVICE_LIMIT_NS {
                request |= service_ns << 32;
            } else {
                std::hint::cold_path();
                service_times
                    .mailbox
                    .pending
                    .push(ticks.tick_of(at_ns), ((to.node, to.attempt), service_ns));
            }
        }
        self.push(ticks, &Dispatch { request, ..*to }, at_ns, status);
    }

    /// Queues a load signal that reaches its node at `at_ns`. Does nothing if the run has no
    /// signals.
    #[inline]
    pub(crate) fn push_signal(&mut self, ticks: &TimeGrid, at_ns: Nanos, signal: SignalMessage) {
        let (tick, offset_ns) = ticks.split(at_ns);
        if let Some(signals) = &mut self.signals {
            signals.pending.push(
                tick,
                SignalMessage {
                    offset_ns,
                    ..signal
                },
            );
        }
    }

    /// Returns the service time of a response of the current tick. Returns `None` if the time is
    /// neither in the response nor in this server range's table.
    pub(crate) fn service_ns(&self, response: &Response) -> Option<Nanos> {
        match response.request >> 32 {
            0 => self
                .service_times
                .as_ref()?
                .get(response.node, response.attempt),
            service_ns => Some(service_ns),
        }
    }

    /// Returns the load signals that reach `node` in the current tick, in order.
    pub(crate) fn signals_for(&self, node: NodeId) -> &[SignalMessage] {
        self.signals.as_ref().map_or(&[], |signals| {
            addressed_to(signals.due(), node, |signal| signal.node)
        })
    }

    /// Returns the responses that reach `node` in the current tick, in order.
    pub(crate) fn for_node(&self, node: NodeId) -> &[Response] {
        self.inbox.for_node(node, |response| response.node)
    }

    /// Calls `visit` with the receiving node of each response and signal of the current tick.
    #[inline]
    pub(crate) fn for_each_receiver(&self, mut visit: impl FnMut(NodeId)) {
        self.inbox
            .due()
            .iter()
            .for_each(|response| visit(response.node));
        if let Some(signals) = &self.signals {
            signals.due().iter().for_each(|signal| visit(signal.node));
        }
    }

    /// Returns the next tick in which a response or a load signal arrives.
    pub(crate) fn next_due(&self) -> Option<u64> {
        let next_signal = self
            .signals
            .as_ref()
            .and_then(|signals| signals.pending.next_due());
        self.inbox
            .pending
            .next_due()
            .into_iter()
            .chain(next_signal)
            .min()
    }
}

/// A side table for the service times that do not fit into their [`Response`], keyed by node and
/// attempt number.
#[derive(Debug)]
pub(crate) struct ServiceTimes {
    mailbox: Mailbox<((NodeId, u32), Nanos)>,
    /// The entries of the current tick, sorted on first use. Most ticks have no lookup.
    sorted: OnceLock<Vec<((NodeId, u32), Nanos)>>,
}

impl ServiceTimes {
    /// Creates an empty table that is optimized for delays of up to `horizon` ticks.
    pub(crate) fn new(horizon: u64) -> Self {
        Self {
            mailbox: Mailbox::new(horizon),
            sorted: OnceLock::new(),
        }
    }

    /// Returns the service time of an attempt whose response arrives in the current tick.
    fn get(&self, node: NodeId, attempt: u32) -> Option<Nanos> {
        let Self { mailbox, sorted } = self;
        if let Some(entry) = mailbox
            .pending
            .current_records()
            .iter()
            .find(|entry| entry.0 == (node, attempt))
        {
            return Some(entry.1);
        }
        let sorted = sorted.get_or_init(|| {
            let mut due = mailbox.due.clone();
            due.sort_unstable();
            due
        });
        let index = sorted.binary_search_by_key(&(node, attempt), |&(key, _)| key);
        index.ok().map(|index| sorted[index].1)
    }
}
