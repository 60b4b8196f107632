//! The message in which a server tells a node how an attempt or a health check has ended.

use crate::util::ids::{NodeId, ServerId};
use crate::util::time_grid::TimeGrid;

/// How an attempt ended. Simultaneous responses are processed in the order of the variants.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Status {
    /// The server responded successfully.
    #[default]
    Ok,
    /// The server rejected the attempt because its slots and its queue were full.
    Full,
    /// The server was down and refused the connection, so it never saw the request.
    Refused,
    /// The server crashed after it had accepted the attempt.
    Lost,
    /// The server responded with an application error, such as HTTP status 500.
    Failed,
    /// The server responded with a gateway error: HTTP status 502, 503 or 504.
    GatewayError,
    /// The attempt timed out at the node. No response has this status.
    TimedOut,
}

impl Status {
    /// Returns whether the server responded with an error of either class.
    pub const fn is_error_response(self) -> bool {
        matches!(self, Self::Failed | Self::GatewayError)
    }
}

/// A response in transit to a node. It is kept to 24 bytes because there is one per attempt.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Response {
    /// The receiving node.
    pub(crate) node: NodeId,
    /// The arrival time within the tick, and the status.
    pub(crate) arrival: ArrivalOrder,
    /// The sending server.
    pub(crate) server: ServerId,
    /// The attempt number. It is unique among the responses to one node in a tick, which makes
    /// their order total.
    pub(crate) attempt: u32,
    /// The tag from [`Dispatch::request`](super::Dispatch::request).
    /// [`Responses::push_served`](super::Responses::push_served) may store the service time in the
    /// upper 32 bits.
    pub(crate) request: u64,
}

impl Response {
    /// Returns a number that sorts the responses of a tick by node, arrival time and status.
    #[inline]
    pub(super) const fn key(&self) -> u64 {
        (self.node.0 as u64) << 32 | self.arrival.0 as u64
    }

    /// Returns a number that sorts the responses to one node in the order of [`Self::precedes`].
    #[inline]
    pub(super) fn key_within_node(&self) -> u64 {
        u64::from(self.arrival.0) << 32 | u64::from(self.attempt)
    }

    /// Returns whether this response sorts before `other`, which must arrive in the same tick. The
    /// order is by node, arrival time, status and attempt number.
    #[inline]
    pub(crate) fn precedes(&self, other: &Self) -> bool {
        (self.key(), self.attempt) < (other.key(), other.attempt)
    }
}

/// The arrival time of a response within its tick and its status, packed so that values sort by
/// time and then by status.
///
/// The status is in the three lowest bits. The time is shifted to the top, so that the leading bits
/// are evenly distributed and can serve as the bucket of a bucket sort.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ArrivalOrder(u32);

impl ArrivalOrder {
    /// Packs an offset from the start of a tick and a status other than [`Status::TimedOut`].
    #[inline]
    pub(crate) const fn new(ticks: &TimeGrid, offset_ns: u32, status: Status) -> Self {
        Self(offset_ns << ticks.offset_shift | status as u32)
    }

    /// Returns the arrival time, relative to the start of the tick.
    #[inline]
    pub(crate) const fn offset_ns(self, ticks: &TimeGrid) -> u32 {
        self.0 >> ticks.offset_shift
    }

    /// Returns the status of the response.
    #[inline]
    pub(crate) const fn status(self) -> Status {
        match self.0 & 7 {
            0 => Status::Ok,
            1 => Status::Full,
            2 => Status::Refused,
            3 => Status::Lost,
            4 => Status::Failed,
            _ => Status::GatewayError,
        }
    }
}
