//! Load signals, or notes: what servers tell load balancers besides heartbeats and responses.
//!
//! A note goes to one load balancer. Its delay has the distribution `network.server_node` and comes from a random stream of
//! its own, so notes change no response; a note that comes with a response has its delay. Partitions and crashed load
//! balancers lose notes as they lose responses.

use crate::base::time::Nanos;

/// Size of a note or a probe on its own [bytes]: 20 of payload, 28 of IPv4 and UDP headers.
pub const NOTE_BYTES: u64 = 48;

/// When servers send notes without being asked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Notice {
    /// To a random load balancer when the server becomes idle, and to the same one when it no longer is.
    Idle,
    /// With each heartbeat.
    Heartbeats,
}

/// Whom a server tells about its memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Listeners {
    /// The load balancer of a request gets its first token.
    Sender,
    /// All load balancers hear what it remembers and forgets.
    All,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum NoteKind {
    /// The answer to a probe.
    #[default]
    Probe,
    /// The server is idle. No other load balancer is told.
    Idle,
    /// The server is no longer idle.
    Busy,
    /// Part of the response to a request that was served.
    AttemptResult,
    /// Part of a heartbeat.
    Report,
    /// The first token of an answer.
    FirstToken,
    /// The server now remembers what a request asked for.
    Remembers,
    /// It no longer remembers a part of a key.
    Forgets,
}

impl NoteKind {
    /// Whether it is a packet of its own.
    pub const fn is_alone(self) -> bool {
        !matches!(self, Self::AttemptResult | Self::Report | Self::FirstToken)
    }
}

/// Totals of a server since the start of the run, at the time `at_ns`. Crashes do not reset them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Counters {
    pub at_ns: Nanos,
    pub completed: u32,
    pub failed: u32,
    /// Busy time of all slots together [ns].
    pub busy_ns: Nanos,
    pub slots: u32,
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct SignalMessage {
    /// The receiver.
    pub node: u32,
    /// Arrival, from the start of its tick [ns].
    pub offset_ns: u32,
    /// The sender.
    pub server: u32,
    /// Counts the notes of the server (modulo 2^32).
    pub number: u32,
    pub kind: NoteKind,
    /// Number of the probe or of the attempt.
    pub attempt: u32,
    /// Requests in service and waiting.
    pub load: u32,
    /// Of those, waiting.
    pub waiting: u32,
    /// Of a probe: latency of requests that arrived at about the present load [ns], 0 if unknown. Of an attempt: its
    /// service time [ns].
    pub latency_ns: f32,
    /// Share of the memory for tokens that requests in service need.
    pub memory_used: f32,
    /// What the server has read or remembers, as demand bits; or the name of the part that it forgets.
    pub memory: u64,
    /// Of attempts and reports, if the policy asks for them; else 0.
    pub counters: Counters,
}

impl SignalMessage {
    /// A total order of the notes of a tick: by node, time and sender.
    pub const fn order(&self) -> (u64, u64) {
        let Self {
            node,
            offset_ns,
            server,
            number,
            ..
        } = *self;
        (
            (node as u64) << 32 | offset_ns as u64,
            (server as u64) << 32 | number as u64,
        )
    }
}
