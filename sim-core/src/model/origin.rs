//! Who sent a request: an anonymous client, a session or a closed-loop client.

/// The sender of a request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Origin {
    /// An open-loop client that sends only this request.
    #[default]
    Anonymous,
    /// An open-loop client that sends a series of requests.
    Session(Session),
    /// A closed-loop client, which waits for the outcome before it sends its next request.
    Client {
        /// The index among the closed-loop clients of the run.
        number: u32,
        /// Its current session, which is the default one if the workload has no sessions.
        session: Session,
    },
}

impl Origin {
    /// Returns the session of the request. All requests without one share the default session.
    #[inline]
    pub(crate) fn session(self) -> Session {
        match self {
            Self::Session(session) | Self::Client { session, .. } => session,
            Self::Anonymous => Session::default(),
        }
    }

    /// Returns the number of the closed-loop client that sent the request, if one did.
    #[inline]
    pub(crate) const fn client(self) -> Option<u32> {
        match self {
            Self::Client { number, .. } => Some(number),
            _ => None,
        }
    }
}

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
