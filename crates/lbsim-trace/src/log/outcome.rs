//! Decides how a request has ended. No other code interprets a status.

/// The status of a successful request whose line has no HTTP status.
pub const STATUS_OK: u16 = 200;

/// The status with which a server sheds load, or a proxy enforces a rate limit.
pub const STATUS_TOO_MANY_REQUESTS: u16 = 429;

/// The status with which an application reports its own failure.
pub const STATUS_INTERNAL_ERROR: u16 = 500;

/// The name and the HTTP status of each code of gRPC, from 0 on. Source: `google/rpc/code.proto`.
const GRPC_CODES: [(&str, u16); 17] = [
    ("ok", 200),
    ("canceled", 499),
    ("unknown", 500),
    ("invalidargument", 400),
    ("deadlineexceeded", 504),
    ("notfound", 404),
    ("alreadyexists", 409),
    ("permissiondenied", 403),
    ("resourceexhausted", 429),
    ("failedprecondition", 400),
    ("aborted", 409),
    ("outofrange", 400),
    ("unimplemented", 501),
    ("internal", 500),
    ("unavailable", 503),
    ("dataloss", 500),
    ("unauthenticated", 401),
];

/// How a request has ended.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Outcome {
    /// It got no complete response, a 429 or another 5xx than 500, or its client has rejected the response. Its duration may
    /// only reflect a timeout or a rejection, and another fleet may have served it.
    OtherFailure,
    /// It got status 500, which no fleet would have prevented.
    ApplicationError,
    /// It got any other response.
    #[default]
    Success,
}

impl Outcome {
    /// Returns the outcome of a request with this HTTP `status`. `is_rejected` says that the log calls it a failure, whatever
    /// its status is. NGINX logs 499 if the client disconnects.
    pub const fn new(status: u16, is_rejected: bool) -> Self {
        match status {
            STATUS_INTERNAL_ERROR => Self::ApplicationError,
            100..=498 if status != STATUS_TOO_MANY_REQUESTS && !is_rejected => Self::Success,
            _ => Self::OtherFailure,
        }
    }
}

/// Returns the HTTP status for a `code` of gRPC. A higher number is an HTTP status already.
pub fn convert_grpc_code(code: u16) -> u16 {
    GRPC_CODES
        .get(usize::from(code))
        .map_or(code, |(_, status)| *status)
}

/// Returns the HTTP status for the name of a code of gRPC, such as `DATA_LOSS` or Go's `DataLoss`.
pub fn convert_grpc_name(name: &str) -> Option<u16> {
    let name = name
        .to_ascii_lowercase()
        .replace('_', "")
        .replace("cancelled", "canceled");
    let mut codes = GRPC_CODES.iter();
    codes
        .find(|(known, _)| *known == name)
        .map(|(_, status)| *status)
}

/// Returns whether a logger that gives only errors a status would leave out this HTTP `status`.
pub const fn is_regular(status: u16) -> bool {
    matches!(status, 100..400)
}

/// Returns whether `status` is a final status of HTTP or of a common proxy, or the 0 of a missing response.
pub const fn is_defined(status: u16) -> bool {
    matches!(
        status,
        0 | 101 | 200..=208 | 300..=308 | 400..=431 | 444 | 451 | 460..=464 | 494..=511 | 520..=530 | 561)
}
