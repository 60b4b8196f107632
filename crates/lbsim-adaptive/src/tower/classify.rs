//! Decides whether a response counts against the server that sent it.

use http::header::CONTENT_TYPE;
use http::response::Parts;
use http::{HeaderMap, HeaderValue, StatusCode};

use crate::Outcome;

pub(super) const GRPC_STATUS: &str = "grpc-status";

/// Maps a response to an [`Outcome`].
///
/// Return `Failure` for each response that another server might have handled better. A server that
/// fails immediately looks fast, so it gets more requests if its errors count as successes.
///
/// A request is in flight until it is classified. Classify a success by its end, or else the
/// balancer sees neither the load nor the errors of response bodies.
pub trait Classify {
    /// Classifies a response by its status and headers, or returns `None` to wait for its end.
    fn classify_head(&self, head: &Parts) -> Option<Outcome>;

    /// Classifies a response whose body has ended without an error, or was dropped unread. It is
    /// called only if [`Self::classify_head`] returned `None`.
    fn classify_end(&self, trailers: Option<&HeaderMap>) -> Outcome;
}

/// Marks a response as a long-lived stream that costs its server little, such as a watch.
///
/// [`ByStatus`] ends such a request at its head. Otherwise it counts as load while it is open, and
/// then as one very slow request. Insert the mark in a server's service, which sees the request:
///
/// ```
/// # let (path, mut response) = ("/watch", http::Response::new(()));
/// if path == "/watch" {
///     response.extensions_mut().insert(lbsim_adaptive::tower::LongLived);
/// }
/// ```
#[derive(Clone, Copy, Debug)]
pub struct LongLived;

/// The default classifier, for HTTP and gRPC.
///
/// | Outcome | HTTP status | gRPC status |
/// |---|---|---|
/// | `Success` | below 400 | `OK` |
/// | `Failure` | 429 and 5xx | `UNKNOWN`, `DEADLINE_EXCEEDED`, `RESOURCE_EXHAUSTED`, `UNIMPLEMENTED`, `INTERNAL`, `UNAVAILABLE`, `DATA_LOSS`, and an invalid one |
/// | `Canceled` | other 4xx | all others |
///
/// The gRPC codes follow their HTTP mapping in `google/rpc/code.proto`. An error status in the
/// head ends a request. Any other request ends with its body, unless it is [`LongLived`].
///
/// A client error counts as [`Outcome::Canceled`]. A server that rejects all requests immediately then
/// gets no more than about its share of them.
#[derive(Clone, Copy, Debug, Default)]
pub struct ByStatus;

impl Classify for ByStatus {
    fn classify_head(&self, head: &Parts) -> Option<Outcome> {
        if head.status.is_server_error() || head.status == StatusCode::TOO_MANY_REQUESTS {
            Some(Outcome::Failure)
        } else if head.status.is_client_error() {
            Some(Outcome::Canceled)
        } else if let Some(status) = head.headers.get(GRPC_STATUS) {
            // A response without a message can have its status in the head ("Trailers-Only").
            Some(classify_grpc_status(status))
        } else if head.extensions.get::<LongLived>().is_some() {
            Some(Outcome::Success)
        } else {
            None
        }
    }

    fn classify_end(&self, trailers: Option<&HeaderMap>) -> Outcome {
        let status = trailers.and_then(|trailers| trailers.get(GRPC_STATUS));
        status.map_or(Outcome::Success, classify_grpc_status)
    }
}

/// Returns whether a response with these headers is incomplete without a gRPC status in its
/// trailers. That of gRPC-Web is inside the body.
pub(super) fn needs_grpc_trailer(headers: &HeaderMap) -> bool {
    let Some(content_type) = headers.get(CONTENT_TYPE) else {
        return false;
    };
    let suffix = content_type.as_bytes().strip_prefix(b"application/grpc");
    matches!(suffix, Some([] | [b'+' | b';', ..])) && !headers.contains_key(GRPC_STATUS)
}

fn classify_grpc_status(status: &HeaderValue) -> Outcome {
    match status.as_bytes() {
        b"0" => Outcome::Success,
        // CANCELLED, INVALID_ARGUMENT, NOT_FOUND, ALREADY_EXISTS, PERMISSION_DENIED,
        // FAILED_PRECONDITION, ABORTED, OUT_OF_RANGE and UNAUTHENTICATED.
        b"1" | b"3" | b"5" | b"6" | b"7" | b"9" | b"10" | b"11" | b"16" => Outcome::Canceled,
        _ => Outcome::Failure,
    }
}
