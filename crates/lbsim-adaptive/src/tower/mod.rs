//! A [`tower`] service that balances HTTP or gRPC requests. It needs the feature `tower`.
//!
//! [`Balance`] takes the place of `tower::balance::p2c::Balance`. It needs no `Load` wrapper,
//! because it observes each response itself. The [crate's documentation](crate) starts with an
//! example.
//!
//! # When a request ends
//!
//! | Event | [`Outcome`](crate::Outcome) |
//! |---|---|
//! | The head has an error status, or the body ends | What [`Classify`] returns. See [`ByStatus`]. |
//! | The server's service returns an error | `Failure` |
//! | The body fails, or a gRPC response ends without a status | `Failure` |
//! | The caller gives up while it waits for the head or for data, as a timeout does | `Canceled` |
//! | The caller drops the body at any other time, for example unread | As if the body had ended |
//! | The head of a [`LongLived`] response arrives | `Success`, unless it has an error status |
//!
//! # Timeouts
//!
//! [`Balance`] has no timeout, and it does not retry. Put `tokio::time::timeout` around the whole
//! request. tower's `Timeout` covers neither the wait for room in a `Buffer` nor the body.
//!
//! A tonic `Channel` is ready while it connects, so set its `connect_timeout` too.

mod classify;
mod orca;
mod response;

use std::collections::BTreeMap;
use std::error::Error;
use std::fmt;
use std::hash::{BuildHasher, Hash, RandomState};
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use http::Response;
use http_body::Body;
use rand_core::SeedableRng;
use rand_pcg::Pcg64Mcg;
use tokio::time::Instant;
use tower::discover::{Change, Discover};
use tower::ready_cache::ReadyCache;
use tower::ready_cache::error::Failed;
use tower::{BoxError, Service};

pub use classify::{ByStatus, Classify, LongLived};
pub use orca::read_load_report;
use response::Attempt;
pub use response::{ResponseBody, ResponseFuture, Selected};

use crate::{Balancer, ServerStats};

/// Most errors of the discovery that one `poll_ready` skips. A stream that always fails immediately
/// would otherwise block the thread.
const MAX_DISCOVERY_ERRORS: u32 = 16;

type WeightOf<K, S> = Box<dyn Fn(&K, &S) -> f32 + Send + Sync>;

/// Sends each request to one of the services that a [`Discover`] provides.
///
/// - It is ready if at least one service is ready, and it selects only among those. Without any,
///   `poll_ready` waits. It fails with [`NoServices`] if none is left and the discovery has ended.
/// - It drops a service whose `poll_ready` fails, and logs a warning with `tracing`. The key is
///   unused until discovery inserts it again.
/// - If discovery inserts a key that exists, the old service is used until the new one is ready.
///   What the balancer has learned about the key is kept.
/// - It logs an error of the discovery as a warning, and keeps its services. They also stay if the
///   discovery ends.
///
/// If `D` is not [`Unpin`], pass it in [`Box::pin`].
pub struct Balance<D: Discover<Key: Hash>, Request, C = ByStatus> {
    /// `None` after it has ended, because a stream may panic if it is polled again.
    discover: Option<D>,
    services: ReadyCache<D::Key, D::Service, Request>,
    /// New services for keys in `services`, until they are ready.
    replacements: BTreeMap<D::Key, D::Service>,
    /// The last error of the discovery or of a service's `poll_ready`.
    last_error: Option<BoxError>,
    shared: Monitor<D::Key>,
    rng: Pcg64Mcg,
    weight_of: WeightOf<D::Key, D::Service>,
    classifier: C,
}

/// The error of a [`Balance`] that can never become ready. Its source is the last error of the
/// discovery or of a service, if there was one.
#[derive(Debug)]
pub struct NoServices(Option<BoxError>);

impl fmt::Display for NoServices {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("no service is left, and service discovery has ended")
    }
}

impl Error for NoServices {
    fn source(&self) -> Option<&(dyn Error + 'static)> {
        Some(self.0.as_deref()?)
    }
}

/// Shows the servers of a [`Balance`], also after that has moved into a `Buffer`.
#[derive(Clone, Debug)]
pub struct Monitor<K> {
    balancer: Arc<Mutex<Balancer<K>>>,
    origin: Instant,
}

impl<K: Ord + Clone> Monitor<K> {
    /// Returns the current state of each server, in the order of the keys. A change of the
    /// discovery appears after the next `poll_ready`.
    pub fn servers(&self) -> Vec<ServerStats<K>> {
        let (balancer, now) = self.lock();
        balancer.servers(now).collect()
    }

    /// Returns the balancer and the time. The clock is read under the lock, so that the balancer
    /// sees the events of all threads in order.
    fn lock(&self) -> (MutexGuard<'_, Balancer<K>>, Duration) {
        // A destructor takes this lock, and a second panic there would abort the process.
        let balancer = self.balancer.lock().unwrap_or_else(PoisonError::into_inner);
        (balancer, self.origin.elapsed())
    }
}

impl<D, Request> Balance<D, Request>
where
    D: Discover<Key: Hash + Ord + Clone, Service: Service<Request>>,
{
    /// Creates a balancer that classifies responses [by their status](ByStatus).
    pub fn new(discover: D) -> Self {
        Self::with_classifier(discover, ByStatus)
    }
}

impl<D, Request, C> Balance<D, Request, C>
where
    D: Discover<Key: Hash + Ord + Clone, Service: Service<Request>>,
{
    /// Creates a balancer that asks `classifier` whether a response is a failure.
    pub fn with_classifier(discover: D, classifier: C) -> Self {
        Self {
            discover: Some(discover),
            services: ReadyCache::default(),
            replacements: BTreeMap::new(),
            last_error: None,
            shared: Monitor {
                balancer: Arc::default(),
                origin: Instant::now(),
            },
            rng: Pcg64Mcg::seed_from_u64(RandomState::new().hash_one(())),
            weight_of: Box::new(|_, _| 1.0),
            classifier,
        }
    }

    /// Replaces the random seed, so that a test on tokio's paused clock is repeatable. In
    /// production, clients with the same seed would select the same servers.
    #[must_use]
    pub fn with_seed(mut self, seed: u64) -> Self {
        self.rng = Pcg64Mcg::seed_from_u64(seed);
        self
    }

    /// Calls `weight_of` for the [weight](Balancer::insert_weighted) of each service that discovery
    /// inserts. The default is 1. To change a weight, insert the key again.
    #[must_use]
    pub fn with_weights(
        mut self,
        weight_of: impl Fn(&D::Key, &D::Service) -> f32 + Send + Sync + 'static,
    ) -> Self {
        self.weight_of = Box::new(weight_of);
        self
    }

    /// Sets whether the balancer trusts `active_requests` in a response's
    /// [ORCA report](read_load_report) 32 times as long as by default. This helps most if several
    /// clients share many servers with one or two workers each.
    ///
    /// **The load must include the server's queue,** or else the p99 can be several times as high as
    /// without the setting. A missing or malformed report is ignored, and so is a report of over
    /// 10,000 requests. [`Balancer::with_response_load`] has the details.
    #[must_use]
    pub fn with_response_load(self, is_enabled: bool) -> Self {
        let (mut balancer, _) = self.shared.lock();
        *balancer = std::mem::take(&mut *balancer).with_response_load(is_enabled);
        drop(balancer);
        self
    }

    /// Returns a handle that shows each server's requests in flight and its penalty.
    pub fn monitor(&self) -> Monitor<D::Key> {
        self.shared.clone()
    }

    /// Returns the number of servers, ready or not, as of the last `poll_ready`.
    pub fn len(&self) -> usize {
        self.shared.lock().0.len()
    }

    /// Returns whether there were no servers at the last `poll_ready`.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the keys of the servers in ascending order, as of the last `poll_ready`.
    pub fn keys(&self) -> Vec<D::Key> {
        self.shared.lock().0.keys().cloned().collect()
    }

    /// Returns the number of this balancer's requests to `key` that have no outcome yet, or `None`
    /// if it has no such server.
    pub fn in_flight(&self, key: &D::Key) -> Option<u32> {
        self.shared.lock().0.in_flight(key)
    }
}

impl<D, Request, C> Balance<D, Request, C>
where
    D: Discover<Key: Hash + Ord + Clone + fmt::Debug, Error: Into<BoxError>> + Unpin,
    D::Service: Service<Request, Error: Into<BoxError>>,
{
    /// Applies the changes that service discovery has ready. A new service for a known key waits in
    /// `replacements` until it is ready. If the discovery fails or ends, the known services remain.
    fn apply_changes(&mut self, cx: &mut Context<'_>) {
        let mut errors = 0;
        while let Some(discover) = &mut self.discover
            && let Poll::Ready(change) = Pin::new(discover).poll_discover(cx)
        {
            match change {
                None => self.discover = None,
                Some(Ok(Change::Insert(key, service))) => {
                    let is_known = self.in_flight(&key).is_some();
                    if is_known {
                        self.replacements.insert(key, service);
                    } else {
                        self.insert(key, service);
                    }
                }
                Some(Ok(Change::Remove(key))) => {
                    self.shared.lock().0.remove(&key);
                    self.services.evict(&key);
                    self.replacements.remove(&key);
                }
                Some(Err(error)) => {
                    let error = self.last_error.insert(error.into());
                    tracing::warn!(%error, "service discovery failed; keeping the known services");

                    // A discovery that only fails must not keep this loop running forever.
                    errors += 1;
                    if errors == MAX_DISCOVERY_ERRORS {
                        cx.waker().wake_by_ref();
                        break;
                    }
                }
            }
        }
    }

    /// Makes `service` the only one of `key`.
    fn insert(&mut self, key: D::Key, service: D::Service) {
        let weight = (self.weight_of)(&key, &service);
        self.shared.lock().0.insert_weighted(key.clone(), weight);
        self.services.evict(&key);
        self.services.push(key, service);
    }

    fn apply_ready_replacements(&mut self, cx: &mut Context<'_>) {
        for (key, mut service) in std::mem::take(&mut self.replacements) {
            match service.poll_ready(cx).map_err(Into::into) {
                Poll::Ready(Ok(())) => self.insert(key, service),
                Poll::Ready(Err(error)) => {
                    tracing::warn!(?key, %error, "dropping a replacement whose poll_ready failed");
                }
                Poll::Pending => {
                    self.replacements.insert(key, service);
                }
            }
        }
    }

    /// Polls a service again that was ready earlier. Its connection may have closed since then.
    fn is_still_ready(&mut self, cx: &mut Context<'_>, index: usize) -> bool {
        match self.services.check_ready_index(cx, index) {
            Ok(is_ready) => is_ready,
            Err(failed) => {
                self.remove_failed(failed);
                false
            }
        }
    }

    fn remove_failed(&mut self, Failed(key, error): Failed<D::Key>) {
        tracing::warn!(?key, %error, "dropping a service whose poll_ready failed");
        self.last_error = Some(error);
        if let Some(replacement) = self.replacements.remove(&key) {
            self.insert(key, replacement);
        } else {
            self.shared.lock().0.remove(&key);
        }
    }

    /// Selects a ready service, and returns its index in `services`.
    fn select(&mut self) -> (usize, Attempt<D::Key>) {
        loop {
            let (mut balancer, now) = self.shared.lock();
            let is_ready = |key: &D::Key| self.services.get_ready(key).is_some();
            let picked = balancer.pick_where(now, &mut self.rng, is_ready);
            let (key, ticket) = picked.expect("`poll_ready` must succeed before each `call`");
            let (index, key, _) = self.services.get_ready(key).expect("it is ready");
            drop(balancer);
            let attempt = Attempt::new(self.shared.clone(), key.clone(), ticket);
            // `poll_ready` has just checked the first service, so the loop always has a choice.
            // The next `poll_ready` registers a real waker with a service that fails this check.
            if index == 0 || self.is_still_ready(&mut Context::from_waker(Waker::noop()), index) {
                return (index, attempt);
            }
        }
    }
}

impl<D, Request, C, B> Service<Request> for Balance<D, Request, C>
where
    D: Discover<Key: Hash + Ord + Clone + fmt::Debug, Error: Into<BoxError>> + Unpin,
    D::Service: Service<Request, Response = Response<B>, Error: Into<BoxError>>,
    D::Key: Send + Sync + 'static,
    C: Classify + Clone,
    B: Body,
{
    type Response = Response<ResponseBody<B, D::Key, C>>;
    type Error = BoxError;
    type Future = ResponseFuture<<D::Service as Service<Request>>::Future, D::Key, C>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        self.apply_changes(cx);
        self.apply_ready_replacements(cx);
        while let Poll::Ready(Err(failed)) = self.services.poll_pending(cx) {
            self.remove_failed(failed);
        }
        // The selection is left to `call`. A caller may wait between the two, and that time must
        // not count as a server's latency.
        while self.services.ready_len() > 0 {
            if self.is_still_ready(cx, 0) {
                return Poll::Ready(Ok(()));
            }
        }
        if self.discover.is_none() && self.is_empty() {
            return Poll::Ready(Err(NoServices(self.last_error.take()).into()));
        }
        Poll::Pending
    }

    fn call(&mut self, request: Request) -> Self::Future {
        let (index, attempt) = self.select();
        let response = self.services.call_ready_index(index, request);
        ResponseFuture::new(response, attempt, self.classifier.clone())
    }
}

impl<D: Discover<Key: Hash>, Request, C> fmt::Debug for Balance<D, Request, C> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Balance")
            .field("ready", &self.services.ready_len())
            .field("pending", &self.services.pending_len())
            .finish_non_exhaustive()
    }
}
