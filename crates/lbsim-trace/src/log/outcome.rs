//! Decides how a request has ended. No other code interprets a status.

/// The status of a successful request whose line has no HTTP status.
pub const STATUS_OK: u16 = 200;

/// The status with which a server sheds load, or a proxy enforces a rate limit.
pub const STATUS_TOO_MANY_REQUESTS: u16 = 429;

/// The status with which an application reports its own failure.
pub const STATUS_INTERNAL_ERROR: u16 = 500;

/// The HTTP status of each code of gRPC, from `OK` to `UNAUTHENTICATED`. Source: `google/rpc/code.proto`.
const STATUS_BY_GRPC_CODE: [u16; 17] = [
    200, 499, 500, 400, 504, 404, 409, 403, 429, 400, 409, 400, 501, 500, 503, 500, 401,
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
    let status = STATUS_BY_GRPC_CODE.get(usize::from(code));
    status.copied().unwrap_or(code)
}

/// Returns whether a logger that gives only errors a status would leave out this HTTP `status`.
pub const fn is_regular(status: u16) -> bool {
    matches!(status, 100..400)
}

/// Returns whether `status` is a code that HTTP or NGINX defines.
pub const fn is_defined(status: u16) -> bool {
    matches!(
        status,
        100..=103 | 200..=208 | 226 | 300..=308 | 400..=418 | 421..=429 | 431 | 444 | 451 | 499..=511
    )
}
