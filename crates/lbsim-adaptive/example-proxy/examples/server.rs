//! An example server that reports its load and latency in every response, in the ORCA format that
//! `lbsim-adaptive` reads.
//!
//! ```console
//! $ cargo run --example server -- 127.0.0.1:8001 20
//! ```
//!
//! The arguments are the address to listen on and the milliseconds that a request takes.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use http_body_util::Empty;
use hyper::Response;
use hyper::body::Bytes;
use hyper::server::conn::http1;
use hyper_util::rt::TokioIo;
use tokio::net::TcpListener;
use tokio::sync::Semaphore;
use tokio::time::Instant;
use tower::BoxError;

const USAGE: &str = "expected ADDRESS MILLISECONDS, like 127.0.0.1:8001 20";
/// The number of requests that are served at once. Further ones wait.
const CONCURRENCY_LIMIT: usize = 8;
/// The weight of one request in the mean latency. It averages about the last 20.
const LATENCY_WEIGHT: f64 = 0.1;

/// What the requests of the server share.
struct Server {
    service_time: Duration,
    workers: Semaphore,
    /// Each request holds a clone, also while it waits. One that is canceled drops it.
    active: Arc<()>,
    mean_latency_ms: Mutex<Option<f64>>,
}

impl Server {
    fn new(service_time: Duration) -> Self {
        Self {
            service_time,
            workers: Semaphore::new(CONCURRENCY_LIMIT),
            active: Arc::new(()),
            mean_latency_ms: Mutex::new(None),
        }
    }

    /// Serves one request. The report counts the other requests.
    async fn respond(self: Arc<Self>) -> Result<Response<Empty<Bytes>>, BoxError> {
        let arrived = Instant::now();
        let request = Arc::clone(&self.active);
        let worker = self.workers.acquire().await?;
        tokio::time::sleep(self.service_time).await;
        drop((worker, request));
        let report = format!(
            "TEXT named_metrics.active_requests={}, \
             named_metrics.concurrency_limit={CONCURRENCY_LIMIT}, \
             named_metrics.mean_latency_ms={:.3}",
            Arc::strong_count(&self.active) - 1,
            self.update_mean_ms(arrived.elapsed()),
        );
        let response = Response::builder().header("endpoint-load-metrics", report);
        Ok(response.body(Empty::new())?)
    }

    fn update_mean_ms(&self, latency: Duration) -> f64 {
        let latency_ms = 1e3 * latency.as_secs_f64();
        let mut mean_ms = self.mean_latency_ms.lock().expect("no holder panics");
        let mean_ms = mean_ms.get_or_insert(latency_ms);
        *mean_ms += LATENCY_WEIGHT * (latency_ms - *mean_ms);
        *mean_ms
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), BoxError> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [address, milliseconds] = &arguments[..] else {
        return Err(USAGE.into());
    };
    let address: SocketAddr = address.parse().or(Err(USAGE))?;
    let service_time = Duration::from_millis(milliseconds.parse().or(Err(USAGE))?);
    let server = Arc::new(Server::new(service_time));
    let listener = TcpListener::bind(address).await?;
    loop {
        let socket = listener.accept().await?.0;
        let server = Arc::clone(&server);
        let service = hyper::service::service_fn(move |_| Arc::clone(&server).respond());
        tokio::spawn(http1::Builder::new().serve_connection(TokioIo::new(socket), service));
    }
}

#[tokio::test(start_paused = true)]
async fn the_balancer_can_read_the_report() {
    use lbsim_adaptive::{LoadReport, tower::read_load_report};

    let server = Arc::new(Server::new(Duration::from_millis(20)));
    let requests = (0..9).map(|_| tokio::spawn(Arc::clone(&server).respond()));
    let mut reports = Vec::new();
    for request in requests.collect::<Vec<_>>() {
        reports.push(read_load_report(request.await.unwrap().unwrap().headers()).unwrap());
    }
    assert_eq!(
        reports.iter().map(|report| report.active_requests).max(),
        Some(8)
    );
    // The ninth request waits for 20 ms.
    let last = LoadReport::new(0, Some(8)).with_mean_latency(Duration::from_millis(22));
    assert_eq!(reports[8], last);
}
