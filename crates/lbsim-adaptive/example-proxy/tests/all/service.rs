//! Tests `Balance` with scripted services and a paused clock.

use std::convert::Infallible;
use std::error::Error;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use futures_util::{Stream, stream};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Empty, Full, StreamBody};
use hyper::body::Frame;
use hyper::http::response::Parts;
use hyper::{HeaderMap, Response};
use lbsim_adaptive::Outcome;
use lbsim_adaptive::tower::{Balance, Classify, LongLived, NoServices, Selected};
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};
use tokio::time::{sleep, timeout};
use tower::buffer::Buffer;
use tower::discover::{Change, ServiceList};
use tower::{BoxError, Service, ServiceExt};

use crate::headers;

type TestBody = UnsyncBoxBody<Bytes, BoxError>;
type Reply = Result<Response<TestBody>, BoxError>;
type Handler = fn() -> Reply;
type Update = Result<Change<usize, Server>, BoxError>;
type Updates = Pin<Box<dyn Stream<Item = Update> + Send>>;

const LATENCY: Duration = Duration::from_millis(10);
const GRPC: (&str, &str) = ("content-type", "application/grpc");

#[derive(Clone, Copy, Default, PartialEq)]
enum Readiness {
    #[default]
    Ready,
    Pending,
    Broken,
}

#[derive(Default)]
struct State {
    readiness: Readiness,
    /// Whether `poll_ready` has succeeded since the last call.
    may_be_called: bool,
    waker: Option<Waker>,
    calls: u32,
}

/// A service that panics if it is called without being ready.
#[derive(Clone)]
struct Server {
    state: Arc<Mutex<State>>,
    latency: Duration,
    reply: Handler,
}

impl Server {
    fn new(reply: Handler) -> Self {
        let state = Arc::default();
        let latency = LATENCY;
        Self {
            state,
            latency,
            reply,
        }
    }

    fn healthy() -> Self {
        Self::new(|| reply(200, &[], Empty::new()))
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("no panic")
    }

    fn set(&self, readiness: Readiness) {
        self.state().readiness = readiness;
        self.state().waker.take().into_iter().for_each(Waker::wake);
    }
}

impl Service<()> for Server {
    type Response = Response<TestBody>;
    type Error = BoxError;
    type Future = Pin<Box<dyn Future<Output = Reply> + Send>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        let mut state = self.state();
        state.may_be_called = state.readiness == Readiness::Ready;
        state.waker = Some(cx.waker().clone());
        match state.readiness {
            Readiness::Ready => Poll::Ready(Ok(())),
            Readiness::Pending => Poll::Pending,
            Readiness::Broken => Poll::Ready(Err("broken".into())),
        }
    }

    fn call(&mut self, (): ()) -> Self::Future {
        assert!(std::mem::take(&mut self.state().may_be_called));
        self.state().calls += 1;
        let Self { latency, reply, .. } = *self;
        Box::pin(async move {
            sleep(latency).await;
            reply()
        })
    }
}

fn reply<B>(status: u16, fields: &[(&'static str, &str)], body: B) -> Reply
where
    B: hyper::body::Body<Data = Bytes, Error: Into<BoxError>> + Send + 'static,
{
    let body = body.map_err(Into::into).boxed_unsync();
    let mut response = Response::builder().status(status).body(body)?;
    *response.headers_mut() = headers(fields);
    Ok(response)
}

/// Returns a gRPC response with one message, followed by `end`.
fn grpc_reply(end: Option<Result<Frame<Bytes>, BoxError>>) -> Reply {
    let frames = [Ok(Frame::data(Bytes::from("message")))]
        .into_iter()
        .chain(end);
    reply(200, &[GRPC], StreamBody::new(stream::iter(frames)))
}

fn grpc_reply_with(trailers: &[(&'static str, &str)]) -> Reply {
    grpc_reply(Some(Ok(Frame::trailers(headers(trailers)))))
}

/// Returns a balancer whose keys are the indices of `servers`, and the sender of its discovery.
fn balance(servers: &[Server]) -> (Balance<Updates, ()>, UnboundedSender<Update>) {
    let (sender, mut receiver) = unbounded_channel();
    for (key, server) in servers.iter().cloned().enumerate() {
        send(&sender, Change::Insert(key, server));
    }
    let updates = stream::poll_fn(move |cx| receiver.poll_recv(cx));
    (Balance::new(Box::pin(updates) as Updates), sender)
}

fn send(sender: &UnboundedSender<Update>, change: Change<usize, Server>) {
    assert!(sender.send(Ok(change)).is_ok());
}

/// Sends requests one after the other, with a timeout, and reads their bodies.
async fn send_requests<S, B>(service: &mut S, count: u32)
where
    S: Service<(), Response = Response<B>, Error = BoxError>,
    B: hyper::body::Body,
{
    for _ in 0..count {
        let ready = timeout(LATENCY * 6_000, service.ready())
            .await
            .expect("no hang");
        let response = ready.expect("a service").call(());
        if let Ok(Ok(response)) = timeout(100 * LATENCY, response).await {
            let _ = response.into_body().collect().await;
        }
    }
}

/// Returns the fraction of the requests that `odd` gets next to three healthy servers.
async fn measure_share(odd: Server) -> f64 {
    let servers = [odd, Server::healthy(), Server::healthy(), Server::healthy()];
    // Several balancers, because one may settle on any healthy server.
    for _ in 0..100 {
        send_requests(&mut balance(&servers).0, 100).await;
    }
    f64::from(servers[0].state().calls) / 10_000.0
}

#[derive(Default)]
struct WakeFlag(AtomicBool);

impl Wake for WakeFlag {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Relaxed);
    }
}

/// Asserts that `balance` is not ready, and that `event` wakes it and makes it ready.
fn assert_waits_for(balance: &mut Balance<Updates, ()>, event: impl FnOnce()) {
    let flag = Arc::new(WakeFlag::default());
    let waker = Waker::from(flag.clone());
    let cx = &mut Context::from_waker(&waker);
    assert!(balance.poll_ready(cx).is_pending());
    while flag.0.swap(false, Relaxed) {
        assert!(balance.poll_ready(cx).is_pending());
    }
    event();
    assert!(flag.0.load(Relaxed), "it was not woken");
    assert!(matches!(balance.poll_ready(cx), Poll::Ready(Ok(()))));
}

#[tokio::test(start_paused = true)]
async fn it_waits_for_discovery_and_for_readiness() {
    let (server, (mut balance, sender)) = (Server::healthy(), balance(&[]));
    assert_waits_for(&mut balance, || {
        send(&sender, Change::Insert(0, server.clone()))
    });
    server.set(Readiness::Pending);
    assert_waits_for(&mut balance, || server.set(Readiness::Ready));
    send_requests(&mut balance, 1).await;
    send(&sender, Change::Remove(0));
    assert_waits_for(&mut balance, || {
        send(&sender, Change::Insert(1, server.clone()))
    });
    assert_eq!(balance.in_flight(&0), None);
}

#[tokio::test(start_paused = true)]
async fn services_that_stop_being_ready_get_no_requests_until_they_recover() {
    for ready in 0..20 {
        let servers: Vec<Server> = (0..20).map(|_| Server::healthy()).collect();
        let (mut balance, _sender) = balance(&servers);
        balance.ready().await.expect("all are ready");
        servers
            .iter()
            .for_each(|server| server.set(Readiness::Pending));
        servers[ready].set(Readiness::Ready);
        send_requests(&mut balance, 10).await;
        assert_eq!(servers[ready].state().calls, 10);
        assert!((0..20).all(|key| balance.in_flight(&key) == Some(0)));

        servers[ready].set(Readiness::Pending);
        let next = &servers[(ready + 1) % 20];
        assert_waits_for(&mut balance, || next.set(Readiness::Ready));
    }
}

#[tokio::test(start_paused = true)]
async fn a_call_succeeds_even_if_all_services_have_changed_since_poll_ready() {
    let servers = [(); 8].map(|()| Server::healthy());
    let (mut balance, _sender) = balance(&servers);
    balance.ready().await.expect("all are ready");
    servers
        .iter()
        .for_each(|server| server.set(Readiness::Broken));
    balance.call(()).await.expect("a response");
}

#[tokio::test(start_paused = true)]
async fn a_broken_service_is_dropped_but_its_replacement_is_kept() {
    let [old, new, other] = [(); 3].map(|()| Server::healthy());
    let (mut balance, sender) = balance(&[old.clone(), other.clone()]);
    balance.ready().await.expect("both are ready");
    new.set(Readiness::Pending);
    send(&sender, Change::Insert(0, new.clone()));
    old.set(Readiness::Broken);
    other.set(Readiness::Broken);
    assert_waits_for(&mut balance, || new.set(Readiness::Ready));
    assert_eq!([0, 1].map(|key| balance.in_flight(&key)), [Some(0), None]);
    send_requests(&mut balance, 1).await;
    assert_eq!(new.state().calls, 1);
}

#[tokio::test(start_paused = true)]
async fn the_old_service_is_used_until_its_replacement_is_ready() {
    let [old, broken, new, removed] = [(); 4].map(|()| Server::healthy());
    let (mut balance, sender) = balance(std::slice::from_ref(&old));
    for (server, readiness) in [(&broken, Readiness::Broken), (&new, Readiness::Pending)] {
        server.set(readiness);
        send(&sender, Change::Insert(0, server.clone()));
        send_requests(&mut balance, 5).await;
    }
    old.set(Readiness::Pending);
    assert_waits_for(&mut balance, || new.set(Readiness::Ready));
    old.set(Readiness::Ready);
    send_requests(&mut balance, 3).await;
    assert_eq!([old, new].map(|server| server.state().calls), [10, 3]);

    send(&sender, Change::Insert(0, removed));
    send(&sender, Change::Remove(0));
    assert!(timeout(LATENCY, balance.ready()).await.is_err());
    assert!(balance.is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_wait_that_nothing_can_end_is_an_error() {
    let server = Server::healthy();
    let (mut balance, _) = balance(std::slice::from_ref(&server));
    server.set(Readiness::Pending);
    assert_waits_for(&mut balance, || server.set(Readiness::Ready));
    server.set(Readiness::Broken);
    let result = timeout(LATENCY, balance.ready()).await.expect("no wait");
    let error = result.expect_err("no service").downcast::<NoServices>();
    let source = error.expect("this type").source().map(ToString::to_string);
    assert_eq!(source.as_deref(), Some("broken"));
}

#[tokio::test(start_paused = true)]
async fn services_outlast_errors_of_the_discovery_and_its_end() {
    let errors = || std::iter::repeat_with(|| Update::Err("no DNS".into()));
    let insert = [Ok(Change::Insert(0, Server::healthy()))];
    let updates = stream::iter(errors().take(100).chain(insert).chain(errors()));
    send_requests(&mut Buffer::new(Balance::new(updates), 8), 3).await;

    // This kind of stream panics if it is polled after its end.
    let once = stream::unfold(Some(Server::healthy()), async |server| {
        Some((Ok::<_, Infallible>(Change::Insert(0, server?)), None))
    });
    send_requests(&mut Balance::new(Box::pin(once)), 3).await;
}

#[tokio::test(start_paused = true)]
async fn a_request_is_in_flight_from_its_call_until_it_is_classified_or_dropped() {
    let (mut http, _sender) = balance(&[Server::healthy()]);
    http.ready().await.expect("ready");
    assert_eq!(http.in_flight(&0), Some(0));
    let dropped = http.call(());
    let kept = http.ready().await.expect("ready").call(());
    assert_eq!(http.in_flight(&0), Some(2));
    drop(dropped);
    assert_eq!(http.in_flight(&0), Some(1));
    let _response = kept.await.expect("a response");
    assert_eq!(http.in_flight(&0), Some(0));

    let server = Server::new(|| grpc_reply_with(&[("grpc-status", "0")]));
    let (mut grpc, _sender) = balance(&[server]);
    let dropped = (&mut grpc).oneshot(()).await.expect("a response");
    let mut kept = (&mut grpc).oneshot(()).await.expect("a response");
    assert_eq!(grpc.in_flight(&0), Some(2));
    drop(dropped);
    for in_flight in [1, 0] {
        kept.frame().await.expect("a frame").expect("no error");
        assert_eq!(grpc.in_flight(&0), Some(in_flight));
    }
}

/// Returns a response with status 200 whose body never has any data.
fn stalled_reply() -> Reply {
    let frames = stream::pending::<Result<Frame<Bytes>, BoxError>>();
    reply(200, &[], StreamBody::new(frames))
}

#[tokio::test(start_paused = true)]
async fn only_a_caller_who_waits_for_a_body_in_vain_penalizes_the_server() {
    let (mut balance, _sender) = balance(&[Server::new(stalled_reply)]);
    let monitor = balance.monitor();
    let state = || (monitor.servers()[0].in_flight, monitor.servers()[0].penalty);
    for held in [0; 64].into_iter().chain([100; 8]) {
        let unread = (&mut balance).oneshot(()).await.expect("a response");
        sleep(held * LATENCY).await;
        assert_eq!(state(), (1, 1.0));
        drop(unread);
        assert_eq!(state(), (0, 1.0));
    }
    let response = (&mut balance).oneshot(()).await.expect("a response");
    assert!(timeout(100 * LATENCY, response.collect()).await.is_err());
    assert!(state().1 > 1.3, "{:?}", state());
}

#[tokio::test(start_paused = true)]
async fn a_long_lived_stream_ends_at_its_head() {
    let (mut balance, _sender) = balance(&[Server::new(|| {
        let mut response = stalled_reply()?;
        response.extensions_mut().insert(LongLived);
        Ok(response)
    })]);
    let _open = (&mut balance).oneshot(()).await.expect("a response");
    assert_eq!(balance.in_flight(&0), Some(0));
}

#[tokio::test(start_paused = true)]
async fn only_grpc_is_incomplete_without_trailers() {
    for (content_type, is_grpc) in [
        ("application/grpc", true),
        ("application/grpc+proto", true),
        ("application/grpc; charset=utf-8", true),
        ("application/grpc-web+proto", false),
        ("application/json", false),
    ] {
        let respond = |()| async { reply(200, &[("content-type", content_type)], Full::from("a")) };
        let mut balance = Balance::new(ServiceList::new([tower::service_fn(respond)]));
        send_requests(&mut balance, 1).await;
        let penalty = balance.monitor().servers()[0].penalty;
        assert_eq!(penalty > 1.0, is_grpc, "{content_type}");
    }
}

#[tokio::test(start_paused = true)]
async fn selections_follow_the_weights_and_the_seed() {
    let select = async |seed| {
        let servers = [Server::healthy(), Server::healthy()];
        let seeded = balance(&servers).0.with_seed(seed);
        let mut balance = seeded.with_weights(|&key, _| [1.0, 3.0][key]);
        let mut responses = Vec::new();
        let mut keys = Vec::new();
        for _ in 0..400 {
            responses.push(balance.ready().await.expect("ready").call(()));
        }
        for response in responses {
            let (head, _) = response.await.expect("a response").into_parts();
            keys.push(head.extensions.get::<Selected<usize>>().expect("a key").key);
        }
        assert_eq!((balance.len(), balance.keys()), (2, vec![0, 1]));
        let calls = servers[1].state().calls as usize;
        assert!((290..310).contains(&calls), "{calls}");
        assert_eq!(keys.iter().sum::<usize>(), calls);
        keys
    };
    assert_eq!(select(1).await, select(1).await);
    assert_ne!(select(1).await, select(2).await);
}

/// hyper's server does not poll a body again once `is_end_stream` is true.
#[tokio::test(start_paused = true)]
async fn a_body_that_announces_its_end_needs_no_further_poll() {
    let (mut empty, _sender) = balance(&[Server::new(|| reply(200, &[GRPC], Empty::new()))]);
    let _response = (&mut empty).oneshot(()).await.expect("a response");
    assert_eq!(empty.in_flight(&0), Some(0));

    let (mut full, _sender) = balance(&[Server::new(|| reply(200, &[GRPC], Full::from("a")))]);
    let mut response = (&mut full).oneshot(()).await.expect("a response");
    response.frame().await.expect("a frame").expect("no error");
    assert_eq!(full.in_flight(&0), Some(0));
}

#[tokio::test(start_paused = true)]
async fn a_response_may_outlive_its_server_and_its_balancer() {
    let (mut balance, sender) = balance(&[Server::healthy()]);
    let [first, second] = [
        balance.ready().await.expect("ready").call(()),
        balance.ready().await.expect("ready").call(()),
    ];
    send(&sender, Change::Remove(0));
    send(&sender, Change::Insert(0, Server::healthy()));
    let _third = balance.ready().await.expect("ready").call(());
    first.await.expect("a response");
    assert_eq!(balance.in_flight(&0), Some(1));
    drop(balance);
    second.await.expect("a response");
}

#[tokio::test(start_paused = true)]
async fn every_kind_of_failure_drives_requests_away() {
    let healthy = measure_share(Server::new(|| grpc_reply_with(&[("grpc-status", "0")]))).await;
    assert!(healthy > 0.15, "{healthy}");
    let failures: [(&str, Handler); 6] = [
        ("error", || Err("refused".into())),
        ("500", || reply(500, &[], Empty::new())),
        ("head", || {
            reply(200, &[GRPC, ("grpc-status", "14")], Empty::new())
        }),
        ("trailers", || grpc_reply_with(&[("grpc-status", "14")])),
        ("no trailers", || grpc_reply(None)),
        ("reset", || grpc_reply(Some(Err("reset".into())))),
    ];
    for (name, reply) in failures {
        let share = measure_share(Server::new(reply)).await;
        assert!(share < 0.08, "{name}: {share}");
    }
}

#[tokio::test(start_paused = true)]
async fn timeouts_drive_requests_away_from_a_hung_server() {
    let latency = Duration::from_secs(3600);
    let share = measure_share(Server {
        latency,
        ..Server::healthy()
    })
    .await;
    assert!(share < 0.08, "{share}");
}

#[tokio::test(start_paused = true)]
async fn a_reported_queue_drives_requests_away() {
    const BUSY: (&str, &str) = (
        "endpoint-load-metrics",
        "TEXT named_metrics.active_requests=400, named_metrics.concurrency_limit=4",
    );
    let replies: [Handler; 2] = [
        || reply(200, &[BUSY], Empty::new()),
        || grpc_reply_with(&[("grpc-status", "0"), BUSY]),
    ];
    for reply in replies {
        let share = measure_share(Server::new(reply)).await;
        assert!(share < 0.08, "{share}");
    }
}

/// The part of a response that has its load report.
#[derive(Clone, Copy, Debug)]
enum Carrier {
    HeadWithoutBody,
    HeadBeforeBody,
    Trailers,
}

/// Sends 200 batches of four requests to four servers. Each batch is followed by a pause, in
/// which an ordinary report fades. Returns the selected servers. Server 0 reports `load`, and
/// the others report that they are idle.
async fn select_by_load(load: &str, carrier: Carrier, uses_response_load: bool) -> Vec<usize> {
    let servers = [load, "0", "0", "0"].map(|load| {
        let report = format!("TEXT named_metrics.active_requests={load}");
        tower::service_fn(move |()| {
            let field = ("endpoint-load-metrics", report.as_str());
            let response = match carrier {
                Carrier::HeadWithoutBody => reply(200, &[field], Empty::new()),
                Carrier::HeadBeforeBody => reply(200, &[field], Full::from("body")),
                Carrier::Trailers => grpc_reply_with(&[("grpc-status", "0"), field]),
            };
            async {
                sleep(LATENCY).await;
                response
            }
        })
    });
    let seeded = Balance::new(ServiceList::new(servers)).with_seed(1);
    let mut balance = seeded.with_response_load(uses_response_load);

    let mut keys = Vec::new();
    for _ in 0..200 {
        let mut responses = Vec::new();
        for _ in 0..4 {
            responses.push(balance.ready().await.expect("ready").call(()));
        }
        for response in join_all(responses).await {
            let (head, body) = response.expect("a response").into_parts();
            body.collect().await.expect("a body");
            keys.push(head.extensions.get::<Selected<usize>>().expect("a key").key);
        }
        sleep(4 * LATENCY).await;
    }
    keys
}

#[tokio::test(start_paused = true)]
async fn with_response_load_a_reported_queue_counts_for_longer() {
    for carrier in [
        Carrier::HeadWithoutBody,
        Carrier::HeadBeforeBody,
        Carrier::Trailers,
    ] {
        // A fair share is 200. Next to idle servers, 2 is the highest load that always ages slowly.
        for (uses_response_load, expected) in [(false, 150..250), (true, 60..130)] {
            let keys = select_by_load("2", carrier, uses_response_load).await;
            let count = keys.iter().filter(|key| **key == 0).count();
            assert!(expected.contains(&count), "{carrier:?}: {count}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn with_response_load_a_malformed_or_huge_load_counts_as_missing() {
    let missing = select_by_load("", Carrier::HeadWithoutBody, true).await;
    let count = missing.iter().filter(|key| **key == 0).count();
    // Servers that are known to be idle are preferred, but server 0 keeps half of its fair share.
    assert!((100..=200).contains(&count), "{count}");

    for load in ["many", "-1", "NaN", "10001", "1e300"] {
        let keys = select_by_load(load, Carrier::HeadWithoutBody, true).await;
        assert!(keys == missing, "{load}");
    }
    assert!(select_by_load("10000", Carrier::HeadWithoutBody, true).await != missing);
}

#[tokio::test(start_paused = true)]
async fn a_custom_classifier_decides() {
    #[derive(Clone)]
    struct OnlyOk;

    impl Classify for OnlyOk {
        fn classify_head(&self, head: &Parts) -> Option<Outcome> {
            head.status.is_success().then_some(Outcome::Success)
        }

        fn classify_end(&self, _: Option<&HeaderMap>) -> Outcome {
            Outcome::Failure
        }
    }

    let not_found = Server::new(|| reply(404, &[], Full::from("not found")));
    for _ in 0..20 {
        let servers = ServiceList::new([not_found.clone(), Server::healthy(), Server::healthy()]);
        send_requests(&mut Balance::with_classifier(servers, OnlyOk), 100).await;
    }
    let calls = not_found.state().calls;
    assert!(calls < 200, "{calls} of 2,000");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn requests_from_several_threads_are_all_served() {
    let latency = Duration::ZERO;
    let servers = [(); 4].map(|()| Server {
        latency,
        ..Server::healthy()
    });
    let shared = Buffer::new(balance(&servers).0, 8);
    let runtime = tokio::runtime::Handle::current();
    std::thread::scope(|scope| {
        for mut shared in vec![shared; 16] {
            let runtime = &runtime;
            scope.spawn(move || runtime.block_on(send_requests(&mut shared, 50)));
        }
    });
    assert_eq!(
        servers
            .iter()
            .map(|server| server.state().calls)
            .sum::<u32>(),
        800
    );
}
