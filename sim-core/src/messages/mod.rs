//! Messages between servers and load balancers, and where they wait for the receiver.
//!
//! A sender writes into an outbox that it or its task owns, and the receiver reads it in a later tick. So no
//! message needs a lock. What is sent in a tick arrives in a later one: no delay is below a tick.

#![expect(
    clippy::inline_always,
    reason = "a call costs 20 instructions: it saves every register"
)]

pub mod attempt_result;
pub mod load_signal; // what servers send besides heartbeats and responses // what a policy learns about an attempt that has ended

use std::sync::OnceLock;

use bevy_ecs::prelude::Component;

use crate::base::event_order::Sorter;
use crate::base::time::Nanos;
use crate::base::time_grid::Ticks;
use crate::base::timing_wheel::Wheel;
use load_signal::SignalMessage;

/// What a load balancer sends to a server, in the order of simultaneous messages with one number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Message {
    Attempt {
        /// What the sender wants to read in the response: the slot where it keeps the request, or the time of its arrival if the
        /// request ends with its first response. Then only messages and servers know it.
        request: u64,
        /// The request's 64 demand bits, or its service time [ns] if a trace states it.
        demand: u64,
    },
    /// The server drops the attempt with this number and sends no response. It does nothing if the
    /// attempt has ended or not yet arrived.
    Cancel,
    /// Asks for the load of the server. It takes no slot.
    Probe,
    /// A health check, and the delay of its answer [ns].
    Check(Nanos),
}

/// In place of the request of a message that is no attempt.
const CANCEL: u64 = u64::MAX;
const PROBE: u64 = u64::MAX - 1;
const CHECK: u64 = u64::MAX - 2;

/// A [`Message`] on its way, mostly an attempt. A server handles those of a tick by (offset, node, attempt, message).
#[derive(Clone, Copy, Debug, Default)]
pub struct Dispatch {
    /// Arrival, from the start of its tick [ns]. Below 2^29.
    pub offset_ns: u32,
    pub server: u32,
    /// The sender.
    pub node: u32,
    /// Counts the attempts of the sender (modulo 2^32).
    pub attempt: u32,
    /// With `demand`: see [`Dispatch::message`].
    pub request: u64,
    pub demand: u64,
}

impl Dispatch {
    #[inline(always)]
    pub fn new(offset_ns: u32, node: u32, server: u32, attempt: u32, message: Message) -> Self {
        let (request, demand) = match message {
            Message::Attempt { request, demand } => (request, demand),
            Message::Cancel => (CANCEL, 0),
            Message::Probe => (PROBE, 0),
            Message::Check(delay_ns) => (CHECK, delay_ns),
        };
        Self {
            offset_ns,
            server,
            node,
            attempt,
            request,
            demand,
        }
    }

    #[inline]
    pub const fn message(&self) -> Message {
        match self.request {
            CANCEL => Message::Cancel,
            PROBE => Message::Probe,
            CHECK => Message::Check(self.demand),
            request => Message::Attempt {
                request,
                demand: self.demand,
            },
        }
    }

    #[inline]
    pub fn precedes(&self, other: &Self) -> bool {
        let order = |sent: &Self| (sent.offset_ns, sent.node, sent.attempt);
        order(self)
            .cmp(&order(other))
            .then_with(|| self.message().cmp(&other.message()))
            .is_lt()
    }

    pub const fn is_attempt(&self) -> bool {
        self.request < CHECK
    }
}

/// How an attempt ended at the server. The order is the order of simultaneous responses.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Status {
    #[default]
    Ok,
    /// Slots and queue were full.
    Full,
    /// The server was down: nothing was sent.
    Refused,
    /// The server crashed with the attempt inside.
    Lost,
    /// The answer is an error.
    Failed,
    /// The load balancer gave the attempt up. No response says so.
    TimedOut,
}

/// A response on its way to a load balancer. 24 bytes, because there is one per request.
#[derive(Clone, Copy, Debug, Default)]
pub struct Response {
    pub node: u32,
    pub moment: ArrivalOrder,
    pub server: u32,
    /// Different for all responses of a tick to one node: with it their order is total.
    pub attempt: u32,
    /// That of the [`Dispatch`]; see also [`Responses::push_served`].
    pub request: u64,
}

impl Response {
    #[inline]
    const fn key(&self) -> u64 {
        (self.node as u64) << 32 | self.moment.0 as u64
    }

    #[inline]
    pub const fn answers_check(&self) -> bool {
        self.request == CHECK
    }

    #[inline]
    pub fn precedes(&self, other: &Self) -> bool {
        (self.key(), self.attempt) < (other.key(), other.attempt)
    }
}

/// When a response arrives in its tick, and its status, in this order.
///
/// The status has the three lowest bits. The time fills the upper ones, so that the leading bits of
/// responses are spread evenly.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct ArrivalOrder(u32);

impl ArrivalOrder {
    #[inline]
    pub const fn new(ticks: &Ticks, offset_ns: u32, status: Status) -> Self {
        Self(offset_ns << ticks.offset_shift | status as u32)
    }

    #[inline]
    pub const fn offset_ns(self, ticks: &Ticks) -> u32 {
        self.0 >> ticks.offset_shift
    }

    #[inline]
    pub const fn is_ok(self) -> bool {
        self.0.is_multiple_of(8)
    }

    #[inline]
    pub const fn status(self) -> Status {
        match self.0 & 7 {
            0 => Status::Ok,
            1 => Status::Full,
            2 => Status::Refused,
            3 => Status::Lost,
            _ => Status::Failed,
        }
    }
}

/// A heartbeat: the state of a server at a quantum boundary.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Report {
    pub server: u32,
    /// Larger for newer reports of a server, also after restarts: the quantum of sending.
    pub version: u32,
    /// When it was sent [quanta]. At least 1.
    pub sent_quantum: u32,
    /// Requests in service and waiting, saturating.
    pub load: u16,
    /// Of those, in service.
    pub active: u16,
    /// Service slots.
    pub capacity: u16,
    pub stage: Stage,
    /// Mean time in system of its completions [ns]; 0 before the first.
    pub latency_ns: f32,
}

impl Report {
    /// A total order of different reports, for the case that the order of merging matters.
    pub fn order(&self) -> (u32, u32, u32, [u16; 3], Stage, u32) {
        let values = [self.load, self.active, self.capacity];
        let latency = self.latency_ns.to_bits();
        (
            self.server,
            self.version,
            self.sent_quantum,
            values,
            self.stage,
            latency,
        )
    }
}

/// Whether a server accepts requests, as it says.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Stage {
    #[default]
    Serving,
    /// It finishes its requests and accepts none for now.
    Draining,
    /// It finishes its requests and leaves for good.
    Leaving,
}

#[derive(Debug, Default)]
pub struct Dispatches {
    pub by_shard: Vec<Wheel<Dispatch>>,
    /// Servers in every shard but the last.
    pub shard_size: u32,
}

impl Dispatches {
    #[inline(always)]
    pub fn push(&mut self, tick: u64, dispatch: Dispatch) {
        let shard = if self.by_shard.len() == 1 {
            0
        } else {
            dispatch.server / self.shard_size
        };
        self.by_shard[shard as usize].push(tick, dispatch);
    }

    /// Attempts on their way.
    pub fn pending(&self) -> impl Iterator<Item = &Dispatch> {
        self.by_shard
            .iter()
            .flat_map(Wheel::iter)
            .filter(|sent| sent.is_attempt())
    }
}

/// Messages by tick, or quantum, of arrival.
#[derive(Debug)]
pub struct Mailbox<T> {
    pub pending: Wheel<T>,
    pub due: Vec<T>,
}

impl<T: Copy + Default> Mailbox<T> {
    pub fn new(horizon: u64) -> Self {
        Self {
            pending: Wheel::new(horizon),
            due: Vec::new(),
        }
    }

    /// Starts a tick: what is pushed from now on arrives later.
    pub fn open<K: Ord>(&mut self, tick: u64, order: impl Fn(&T) -> K) {
        self.receive(tick);
        if self.due.len() > 1 {
            self.due.sort_unstable_by_key(order);
        }
    }

    /// The same in no order.
    fn receive(&mut self, tick: u64) {
        self.due.clear();
        self.pending.take(tick, &mut self.due);
        self.pending.advance(tick + 1);
    }
}

/// What a server knows of a good response.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct ServiceTime {
    /// Inside the measurement window.
    pub service_ns: Nanos,
    /// Since the first token, where servers count tokens.
    pub writing_ns: Nanos,
}

/// A response carries a shorter service time itself [ns].
const CARRIED_NS: Nanos = 1 << 31;

/// Other service times, by node and attempt.
#[derive(Debug)]
pub struct ServiceTimes {
    mail: Mailbox<((u32, u32), ServiceTime)>,
    /// Those of the present tick in order. Most ticks need none.
    sorted: OnceLock<Vec<((u32, u32), ServiceTime)>>,
}

impl ServiceTimes {
    pub fn new(horizon: u64) -> Self {
        Self {
            mail: Mailbox::new(horizon),
            sorted: OnceLock::new(),
        }
    }

    fn of(&self, node: u32, attempt: u32) -> Option<ServiceTime> {
        let Self { mail, sorted } = self;
        if let Some(found) = mail
            .pending
            .present()
            .iter()
            .find(|own| own.0 == (node, attempt))
        {
            return Some(found.1);
        }
        let sorted = sorted.get_or_init(|| {
            let mut due = mail.due.clone();
            due.sort_unstable();
            due
        });
        let found = sorted.binary_search_by_key(&(node, attempt), |&(name, _)| name);
        found.ok().map(|place| sorted[place].1)
    }
}

/// The messages to one node, of some that are sorted by node.
pub fn to_node<T>(sorted: &[T], node: u32, of: impl Fn(&T) -> u32) -> &[T] {
    let rest = &sorted[sorted.partition_point(|message| of(message) < node)..];
    &rest[..rest.partition_point(|message| of(message) == node)]
}

/// What the servers of a shard send to load balancers besides heartbeats.
#[derive(Component, Debug)]
pub struct Responses {
    answers: Inbox<Response>,
    /// If needed.
    pub services: Option<ServiceTimes>,
    /// Load signals, if needed.
    pub notes: Option<Inbox<SignalMessage>>,
}

/// Messages to load balancers, by tick of arrival.
#[derive(Debug)]
pub struct Inbox<T> {
    pending: Wheel<T>,
    /// Those of the present tick.
    due: Sorter<T>,
    nodes: u32,
}

impl<T: Copy + Default> Inbox<T> {
    pub fn new(nodes: u32, horizon: u64) -> Self {
        Self {
            pending: Wheel::new(horizon),
            due: Sorter::default(),
            nodes,
        }
    }

    /// Starts a tick: sorts what arrives in it by `less`. `key`: the node, then the offset from the highest of 32 bits on.
    #[inline]
    fn open(&mut self, tick: u64, key: impl Fn(&T) -> u64, less: impl Fn(&T, &T) -> bool) {
        let Self {
            pending,
            due,
            nodes,
        } = self;
        pending.advance(tick);
        if !pending.has(tick) {
            due.clear();
            return pending.advance(tick + 1);
        }
        let inbox = pending.slices(tick).flatten().copied();
        let node_bits = u32::BITS - (*nodes - 1).leading_zeros();
        let len = inbox.clone().count();
        // The bucket of a message is its node and this many leading bits of its offset.
        let offset_bits = (usize::BITS - len.leading_zeros()).saturating_sub(node_bits);
        let shift = 32 - offset_bits;
        let buckets = (*nodes as usize) << offset_bits;
        due.sort_into(
            inbox,
            len,
            buckets,
            |message| (key(message) >> shift) as usize,
            less,
        );
        pending.clear(tick);
        pending.advance(tick + 1);
    }
}

impl Responses {
    pub fn new(nodes: u32, horizon: u64) -> Self {
        Self {
            answers: Inbox::new(nodes, horizon),
            services: None,
            notes: None,
        }
    }

    /// Starts a tick: sorts what arrives in it by node and time.
    pub fn open(&mut self, ticks: &Ticks, tick: u64) {
        let Self {
            answers,
            services,
            notes,
        } = self;
        answers.open(tick, Response::key, Response::precedes);
        if let Some(notes) = notes {
            let offset = |note: &SignalMessage| note.offset_ns << ticks.offset_shift;
            let key = |note: &SignalMessage| u64::from(note.node) << 32 | u64::from(offset(note));
            notes.open(tick, key, |a, b| a.order() < b.order());
        }
        if let Some(ServiceTimes { mail, sorted }) = services {
            mail.receive(tick);
            sorted.take();
        }
    }

    /// The same for somebody who takes responses one by one.
    #[inline]
    pub fn open_for_single(&mut self, tick: u64) {
        self.answers.pending.open(tick);
        self.services
            .iter_mut()
            .for_each(|services| services.mail.pending.open(tick));
    }

    /// The next response of that tick.
    #[inline]
    pub fn first(&mut self) -> Option<&Response> {
        let order = |own: &Response| u64::from(own.moment.0) << 32 | u64::from(own.attempt);
        self.answers.pending.first(|a, b| order(a) < order(b))
    }

    #[inline]
    pub fn take_first(&mut self) -> Response {
        self.answers.pending.take_first()
    }

    /// Answers a message. `at_ns`: of the arrival.
    #[inline(always)]
    pub fn push(&mut self, ticks: &Ticks, to: &Dispatch, at_ns: Nanos, status: Status) {
        let Dispatch {
            node,
            server,
            attempt,
            request,
            ..
        } = *to;
        let (tick, offset_ns) = ticks.split(at_ns);
        let moment = ArrivalOrder::new(ticks, offset_ns, status);
        self.answers.pending.push(
            tick,
            Response {
                node,
                moment,
                server,
                attempt,
                request,
            },
        );
    }

    /// Responses on their way.
    pub fn pending(&self) -> impl Iterator<Item = &Response> {
        self.answers.pending.iter()
    }

    /// The same for an attempt that was served. Its service time goes with it, if needed: mostly beside the slot of the request.
    #[inline(always)]
    pub fn push_served(
        &mut self,
        ticks: &Ticks,
        to: &Dispatch,
        (at_ns, status): (Nanos, Status),
        time: ServiceTime,
    ) {
        let mut request = to.request;
        if let Some(services) = &mut self.services {
            if time.service_ns < CARRIED_NS && time.writing_ns == 0 {
                request |= time.service_ns << 32;
            } else {
                std::hint::cold_path();
                services
                    .mail
                    .pending
                    .push(ticks.tick_of(at_ns), ((to.node, to.attempt), time));
            }
        }
        self.push(ticks, &Dispatch { request, ..*to }, at_ns, status);
    }

    pub fn push_note(&mut self, ticks: &Ticks, at_ns: Nanos, note: SignalMessage) {
        let (tick, offset_ns) = ticks.split(at_ns);
        if let Some(notes) = &mut self.notes {
            notes
                .pending
                .push(tick, SignalMessage { offset_ns, ..note });
        }
    }

    /// Of a response of the present tick, if it carries it or it is recorded here.
    pub fn service_time(&self, response: &Response) -> Option<ServiceTime> {
        match response.request >> 32 {
            0 => self.services.as_ref()?.of(response.node, response.attempt),
            service_ns => Some(ServiceTime {
                service_ns,
                writing_ns: 0,
            }),
        }
    }

    pub fn notes_to(&self, node: u32) -> &[SignalMessage] {
        self.notes.as_ref().map_or(&[], |notes| {
            to_node(notes.due.sorted(), node, |note| note.node)
        })
    }

    /// Responses of the present tick to one node, in order.
    pub fn to_node(&self, node: u32) -> &[Response] {
        to_node(self.answers.due.sorted(), node, |response| response.node)
    }

    /// Visits the load balancers of what arrives in the present tick.
    #[inline]
    pub fn for_receivers(&self, mut visit: impl FnMut(u32)) {
        self.answers
            .due
            .sorted()
            .iter()
            .for_each(|answer| visit(answer.node));
        if let Some(notes) = &self.notes {
            notes.due.sorted().iter().for_each(|note| visit(note.node));
        }
    }

    /// The next tick in which a response or a note arrives.
    pub fn next_due(&self) -> Option<u64> {
        let note = self
            .notes
            .as_ref()
            .and_then(|notes| notes.pending.next_due());
        self.answers
            .pending
            .next_due()
            .into_iter()
            .chain(note)
            .min()
    }
}
