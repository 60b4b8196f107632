//! The identity of a session: a series of requests from one client.

/// Identifies a session. When a session ends, a new one reuses its `number`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Session {
    /// The index among the concurrent sessions.
    pub(crate) number: u32,
    /// How many earlier sessions had this `number`.
    pub(crate) generation: u32,
}

impl Session {
    /// Returns an ID that is unique among all sessions of the run.
    pub(crate) const fn id(self) -> u64 {
        (self.generation as u64) << 32 | self.number as u64
    }
}
