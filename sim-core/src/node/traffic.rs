//! The requests that arrive at one load balancer.

use std::collections::VecDeque;

use bevy_ecs::prelude::Component;

use super::clients::Clients;
use super::sessions::OpenSessions;
use crate::base::ids::NodeId;
use crate::base::rng::{Purpose, Rng, Stream};
use crate::base::time::Nanos;
use crate::config::Arrivals;
use crate::config::setup::Setup;
use crate::model::arrivals::{ArrivalProcess, TraceRecord};
use crate::model::key_popularity::KeySampler;
use crate::model::session::Session;

#[derive(Component, Debug)]
pub struct Traffic {
    /// `None`: the requests come from a trace.
    process: Option<ArrivalProcess>,
    /// This node's share of the trace, as far as it has been read.
    trace: VecDeque<TraceRecord>,
    next_ns: Nanos,
    demand: Stream,
    keys: Option<(KeySampler, Stream)>,
    sessions: Option<OpenSessions>,
    node: u32,
    /// Requests of the present tick for nodes that are down, with those nodes.
    handed: Vec<(u32, Arrival)>,
    pub clients: Option<Box<Clients>>,
}

#[derive(Clone, Copy, Debug, Default)]
pub struct Arrival {
    pub at_ns: Nanos,
    /// Demand bits, or service time [ns].
    pub demand: u64,
    /// 0 where requests have no keys.
    pub key: u64,
    pub session: Session,
}

impl Traffic {
    pub fn new(setup: &Setup, arrivals: &Arrivals, node: NodeId) -> Self {
        let Setup {
            seed, replication, ..
        } = *setup;
        // Servers of another fleet are the clients.
        let arrivals = if setup.callers.is_some() {
            &Arrivals::Nothing
        } else {
            arrivals
        };
        let coming_back = setup.plan.reconnects.iter().flat_map(|own| {
            let gap_ns = own.within_ns / Nanos::from(own.clients.max(1));
            let clients = setup.split.numbers_of(node.0, own.clients).into_iter();
            clients.map(move |client| own.at_ns + Nanos::from(client) * gap_ns)
        });
        let process = || {
            ArrivalProcess::new(arrivals, &setup.split, node, seed, replication)
                .with(coming_back.collect())
        };
        let mut traffic = Self {
            process: (!matches!(arrivals, Arrivals::Trace(_))).then(process),
            trace: VecDeque::new(),
            next_ns: Nanos::MAX,
            demand: setup.node_stream(Purpose::Demand, node),
            keys: setup
                .keys
                .map(|keys| (keys, setup.node_stream(Purpose::Keys, node))),
            sessions: OpenSessions::new(setup, node),
            node: node.0,
            handed: Vec::new(),
            clients: None,
        };
        traffic.advance();
        traffic
    }

    /// `Nanos::MAX`: no request is known.
    pub const fn next_ns(&self) -> Nanos {
        self.next_ns
    }

    pub fn next_client_ns(&self) -> Nanos {
        self.clients
            .as_ref()
            .map_or(Nanos::MAX, |clients| clients.next_ns())
    }

    pub const fn is_quiet_before(&self, end_ns: Nanos) -> bool {
        self.next_ns >= end_ns && self.handed.is_empty()
    }

    /// Takes all requests that arrive before `end_ns`, in order. Not inlined, so that its loops keep the states of the
    /// random streams in registers.
    #[inline(never)]
    pub fn take_before(&mut self, end_ns: Nanos, out: &mut Vec<Arrival>) {
        let from = out.len();
        if let Some(process) = &mut self.process {
            self.next_ns = process.take_before(self.next_ns, end_ns, |at_ns| {
                out.push(Arrival {
                    at_ns,
                    ..Arrival::default()
                });
            });
            // A second loop: the states of two streams do not fit into the registers.
            let mut bits = self.demand.clone();
            out[from..]
                .iter_mut()
                .for_each(|arrival| arrival.demand = bits.next_u64());
            self.demand = bits;
            if let Some((keys, stream)) = &mut self.keys {
                out[from..]
                    .iter_mut()
                    .for_each(|arrival| arrival.key = keys.draw(stream));
            }
            if let Some(sessions) = &mut self.sessions {
                sessions.assign(&mut out[from..]);
            }
        }
        while self.next_ns < end_ns {
            let arrival = self.take_with_details();
            out.push(arrival);
        }
        if !self.handed.is_empty() {
            self.merge_handed(from, out);
        }
    }

    /// Adds a request of the present tick that was meant for the node `origin`, in the order of time, then origin.
    pub fn hand(&mut self, origin: u32, arrival: Arrival) {
        self.handed.push((origin, arrival));
    }

    #[cold]
    fn merge_handed(&mut self, from: usize, out: &mut Vec<Arrival>) {
        let Self { node, handed, .. } = self;
        handed.extend(out.drain(from..).map(|arrival| (*node, arrival)));
        handed.sort_by_key(|&(origin, arrival)| (arrival.at_ns, origin));
        out.extend(handed.drain(..).map(|(_, arrival)| arrival));
    }

    #[expect(clippy::inline_always, reason = "a call costs 20 instructions")]
    #[inline(always)]
    pub fn take(&mut self) -> Arrival {
        if let (Some(process), None, None) = (&mut self.process, &self.keys, &self.sessions) {
            let at_ns = std::mem::replace(&mut self.next_ns, process.next_ns());
            return Arrival {
                at_ns,
                demand: self.demand.next_u64(),
                ..Arrival::default()
            };
        }
        self.take_with_details()
    }

    fn take_with_details(&mut self) -> Arrival {
        let bits = self.demand.next_u64();
        let drawn = self
            .keys
            .as_mut()
            .map_or(0, |(keys, stream)| keys.draw(stream));
        let mut arrival = Arrival {
            at_ns: self.next_ns,
            demand: bits,
            key: drawn,
            ..Arrival::default()
        };
        if let Some(record) = self.trace.pop_front() {
            arrival.demand = record.service_ns.unwrap_or(bits);
            if let Some(prompt) = record.prompt {
                arrival.demand = u64::from(prompt) << 32;
            }
            arrival.key = record.key.unwrap_or(drawn);
        }
        if let Some(sessions) = &mut self.sessions {
            sessions.assign(std::slice::from_mut(&mut arrival));
        }
        self.advance();
        arrival
    }

    /// Appends a record of a trace; records come in order.
    pub fn feed(&mut self, record: TraceRecord) {
        self.trace.push_back(record);
        self.advance();
    }

    #[inline]
    fn advance(&mut self) {
        self.next_ns = match &mut self.process {
            Some(process) => process.next_ns(),
            None => self.trace.front().map_or(Nanos::MAX, |record| record.at_ns),
        };
    }
}
