//! Follows a response until its outcome is known, and returns the ticket exactly once.

use std::fmt;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use http::{HeaderMap, Response};
use http_body::{Body, Frame, SizeHint};
use pin_project_lite::pin_project;
use tokio::time::Instant;
use tower::BoxError;

use super::classify::{GRPC_STATUS, needs_grpc_trailer};
use super::{Classify, Monitor, read_load_report};
use crate::{Outcome, Ticket};

/// The server that sent a response. It is in the extensions of every response of
/// [`Balance`](super::Balance). `K` must be the key type of the discovery, which is `usize` for
/// tower's `ServiceList`.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Selected<K> {
    /// The key with which discovery inserted the server.
    pub key: K,
}

/// A request in flight. Dropping it cancels the request.
pub(super) struct Attempt<K: Ord + Clone> {
    shared: Monitor<K>,
    key: K,
    /// `None` after it was returned.
    ticket: Option<Ticket>,
    /// When the caller last stopped waiting for the server, or `None` while it waits. The latency
    /// ends there, so that a caller who reads late or never does not make the server look slow.
    waited_until: Option<Instant>,
}

impl<K: Ord + Clone> Attempt<K> {
    pub(super) fn new(shared: Monitor<K>, key: K, ticket: Ticket) -> Self {
        Self {
            shared,
            key,
            ticket: Some(ticket),
            waited_until: None,
        }
    }

    /// Ends the request if there is an `outcome`, and otherwise records the start of its response.
    /// Passes on the load report in `headers`.
    fn update(&mut self, outcome: Option<Outcome>, headers: Option<&HeaderMap>) {
        let Some(mut ticket) = self.ticket.take() else {
            return;
        };
        let report = headers.and_then(read_load_report);
        let (mut balancer, now) = self.shared.lock();
        if let Some(report) = report {
            balancer.report_response_load(&mut ticket, now, report.active_requests);
        }

        if let Some(outcome) = outcome {
            if let Some(waited_until) = self.waited_until {
                ticket.exclude(waited_until.elapsed());
            }
            balancer.finish(ticket, now, outcome);
        } else {
            balancer.start_response(&ticket);
            (self.ticket, self.waited_until) = (Some(ticket), Some(Instant::now()));
        }

        if let Some(report) = report {
            balancer.report(&self.key, now, report);
        }
    }
}

impl<K: Ord + Clone> Drop for Attempt<K> {
    fn drop(&mut self) {
        self.update(Some(Outcome::Canceled), None);
    }
}

/// A request whose outcome depends on the body of its response.
struct Streaming<K: Ord + Clone, C: Classify> {
    attempt: Attempt<K>,
    classifier: C,
    needs_grpc_trailer: bool,
}

impl<K: Ord + Clone, C: Classify> Streaming<K, C> {
    fn classify_end(&self, trailers: Option<&HeaderMap>) -> Outcome {
        if self.needs_grpc_trailer
            && !trailers.is_some_and(|trailers| trailers.contains_key(GRPC_STATUS))
        {
            return Outcome::Failure;
        }
        self.classifier.classify_end(trailers)
    }
}

impl<K: Ord + Clone, C: Classify> Drop for Streaming<K, C> {
    fn drop(&mut self) {
        // A caller who is not waiting has got all that it asked for.
        if self.attempt.ticket.is_some() && self.attempt.waited_until.is_some() {
            let outcome = self.classifier.classify_end(None);
            self.attempt.update(Some(outcome), None);
        }
    }
}

pin_project! {
    /// The future of [`Balance`](super::Balance). Dropping it counts as [`Outcome::Canceled`].
    pub struct ResponseFuture<F, K, C>
    where
        K: Ord,
        K: Clone,
    {
        #[pin]
        inner: F,
        unclassified: Option<(Attempt<K>, C)>,
    }
}

impl<F, K: Ord + Clone, C> ResponseFuture<F, K, C> {
    pub(super) fn new(inner: F, attempt: Attempt<K>, classifier: C) -> Self {
        Self {
            inner,
            unclassified: Some((attempt, classifier)),
        }
    }
}

impl<F, K, C, B, E> Future for ResponseFuture<F, K, C>
where
    F: Future<Output = Result<Response<B>, E>>,
    K: Ord + Clone + fmt::Debug + Send + Sync + 'static,
    C: Classify,
    B: Body,
    E: Into<BoxError>,
{
    type Output = Result<Response<ResponseBody<B, K, C>>, BoxError>;

    /// Waits for the head of the response. Reports the outcome to the balancer if it is already
    /// known, and otherwise leaves that to the [`ResponseBody`].
    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let this = self.project();
        let result = ready!(this.inner.poll(cx));
        let (mut attempt, classifier) = this.unclassified.take().expect("polled after completion");

        let (mut head, inner) = match result.map_err(Into::into) {
            Ok(response) => response.into_parts(),
            Err(error) => {
                tracing::debug!(key = ?attempt.key, %error, "a request failed");
                attempt.update(Some(Outcome::Failure), None);
                return Poll::Ready(Err(error));
            }
        };
        let key = attempt.key.clone();
        head.extensions.insert(Selected { key });

        let mut outcome = classifier.classify_head(&head);
        let mut streaming = Streaming {
            attempt,
            classifier,
            needs_grpc_trailer: needs_grpc_trailer(&head.headers),
        };
        // A caller need not poll a body that says that it has ended.
        if outcome.is_none() && inner.is_end_stream() {
            outcome = Some(streaming.classify_end(None));
        }
        streaming.attempt.update(outcome, Some(&head.headers));

        let body = ResponseBody {
            inner,
            streaming: outcome.is_none().then_some(streaming),
        };
        Poll::Ready(Ok(Response::from_parts(head, body)))
    }
}

pin_project! {
    /// The body of a server's response, unchanged. If the head of the response did not decide the
    /// outcome, the request is in flight until this body ends or is dropped.
    pub struct ResponseBody<B, K, C>
    where
        K: Ord,
        K: Clone,
        C: Classify,
    {
        #[pin]
        inner: B,
        streaming: Option<Streaming<K, C>>,
    }
}

impl<B: Body, K: Ord + Clone, C: Classify> Body for ResponseBody<B, K, C> {
    type Data = B::Data;
    type Error = B::Error;

    /// Passes each frame on unchanged, and reports the outcome to the balancer when the body ends.
    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<B::Data>, B::Error>>> {
        let mut this = self.project();
        let polled = this.inner.as_mut().poll_frame(cx);
        // Without `streaming`, the outcome has already been reported.
        let Some(streaming) = this.streaming else {
            return polled;
        };

        // The latency ends when the caller last had to wait for a frame, so that a caller who reads
        // slowly does not make the server look slow.
        let waited_until = &mut streaming.attempt.waited_until;
        let Poll::Ready(frame) = polled else {
            *waited_until = None;
            return Poll::Pending;
        };
        waited_until.get_or_insert_with(Instant::now);

        let (has_ended, trailers) = match &frame {
            Some(Ok(frame)) if frame.is_data() => (this.inner.is_end_stream(), None),
            Some(Ok(frame)) => (true, frame.trailers_ref()),
            Some(Err(_)) | None => (true, None),
        };
        if has_ended {
            let outcome = match frame {
                Some(Err(_)) => Outcome::Failure,
                _ => streaming.classify_end(trailers),
            };
            streaming.attempt.update(Some(outcome), trailers);
            *this.streaming = None;
        }

        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.inner.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.inner.size_hint()
    }
}

/// An empty body that belongs to no request. The interceptors of tonic require it.
impl<B: Default, K: Ord + Clone, C: Classify> Default for ResponseBody<B, K, C> {
    fn default() -> Self {
        Self {
            inner: B::default(),
            streaming: None,
        }
    }
}

impl<F, K: Ord + Clone, C> fmt::Debug for ResponseFuture<F, K, C> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ResponseFuture").finish_non_exhaustive()
    }
}

impl<B, K: Ord + Clone, C: Classify> fmt::Debug for ResponseBody<B, K, C> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ResponseBody").finish_non_exhaustive()
    }
}
