//! What programs call the parts of a request, and how they write them.

mod directive;
mod format_string;
mod names;
mod programs;
pub mod rate_names;

use serde::Deserialize;

pub use format_string::{
    CompiledFormat, built_in_formats, compile_header_format, compile_stated_format,
};
pub use names::{Meaning, find_meaning, find_unit_in_name, normalize_name, split_name};
pub use programs::{Program, UnnamedTimes, find_duration_advice, programs};

/// A property of a request that a log line can record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Part {
    /// The timestamp of the start or the end of the request.
    Time,
    /// The decimals of the timestamp, if they have a field of their own.
    Fraction,
    /// The end of the request, beside its start. It gives the duration of a request that has none.
    End,
    /// The response time at the load balancer.
    Latency,
    /// The time in which the client has set up its connection.
    Handshake,
    /// The time for which the connection was idle before the request.
    Idle,
    /// The time in which the client still sends its request. The request arrives only after it, because simulated clients are
    /// never slow.
    Receiving,
    /// The sum of the previous three.
    Setup,
    /// The part of the response time before the request was sent to a server.
    Waited,
    /// The time to connect to the server. It is negative or missing if no connection was made.
    Connect,
    /// How often the load balancer has tried to connect again.
    Retries,
    /// The part of the response time that was spent waiting for the server.
    Service,
    /// A time that is 0 or missing unless the request was forwarded to a server. It stands in for the
    /// name of the server, and is no service time.
    Forwarded,
    /// The HTTP status code.
    Status,
    /// `false` if the request has failed, whatever its status is.
    Success,
    /// The server that handled the request.
    Server,
    /// The port of that server, if it has a field of its own.
    Port,
    /// The group of servers among which the load balancer has chosen.
    Backend,
    /// The path, the URL or the first line of the request.
    Path,
    /// The request key for hashing policies, if that is neither the path nor the client.
    Key,
    /// The address of the client.
    Client,
    /// A field that only the lines of requests fill in.
    Marker,
}

impl Part {
    /// The number of parts.
    pub const COUNT: usize = Self::Marker as usize + 1;

    /// The parts that are durations.
    pub const DURATIONS: [Self; 7] = [
        Self::Latency,
        Self::Waited,
        Self::Service,
        Self::Handshake,
        Self::Idle,
        Self::Receiving,
        Self::Setup,
    ];

    /// Returns whether this part can give the service time.
    pub const fn is_main_duration(self) -> bool {
        matches!(self, Self::Latency | Self::Service)
    }
}
