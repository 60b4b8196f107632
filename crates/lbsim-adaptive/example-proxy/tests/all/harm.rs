//! Situations in which a balancer can do worse than random selection. One client sends Poisson
//! traffic to ten emulated servers, on a paused clock.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream;
use http_body_util::{BodyExt, StreamBody};
use hyper::Response;
use hyper::body::Frame;
use lbsim_adaptive::rand_core::{Rng, SeedableRng};
use lbsim_adaptive::tower::{Balance, Selected};
use rand_pcg::Pcg64;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tower::{ServiceExt, buffer::Buffer, discover::ServiceList};

const SERVERS: usize = 10;

/// How a server responds. Times are seconds.
#[derive(Clone, Copy)]
enum Reply {
    /// This status after this time.
    Whole(u16, f64),
    /// Status 200 after 5 ms. The body then needs one of the server's 8 workers for this time.
    Streamed(f64),
    /// Status 200 after 5 ms, and then an error of the body.
    Reset,
}

/// A request. Its `work` is exponential with the mean 1.
#[derive(Clone, Copy)]
struct Call {
    at_s: f64,
    work: f64,
}

/// The shares of all requests that failed, and that server 0 served.
#[derive(Debug)]
struct Shares {
    errors: f64,
    first_server: f64,
}

#[expect(
    clippy::disallowed_methods,
    reason = "no assertion depends on the last bit of a logarithm"
)]
async fn measure(rate_per_s: f64, requests: u32, reply_of: fn(usize, Call) -> Reply) -> Shares {
    let seconds = Duration::from_secs_f64;
    let servers = (0..SERVERS).map(move |server| {
        let workers = Arc::new(Semaphore::new(8));
        tower::service_fn(move |call| {
            let reply = reply_of(server, call);
            let workers = workers.clone();
            let (status, head_s) = match reply {
                Reply::Whole(status, time_s) => (status, time_s),
                Reply::Streamed(_) | Reply::Reset => (200, 0.005),
            };
            let body = StreamBody::new(stream::once(async move {
                match reply {
                    Reply::Whole(..) => {}
                    Reply::Streamed(time_s) => {
                        let _worker = workers.acquire().await;
                        sleep(seconds(time_s)).await;
                    }
                    Reply::Reset => return Err(std::io::Error::other("reset")),
                }
                Ok(Frame::data(Bytes::from("body")))
            }));
            async move {
                sleep(seconds(head_s)).await;
                Response::builder().status(status).body(body.boxed_unsync())
            }
        })
    });
    let client = Buffer::new(Balance::new(ServiceList::new(servers)).with_seed(1), 1024);

    let mut rng = Pcg64::seed_from_u64(1);
    let mut exponential = || -((f64::from(rng.next_u32()) + 1.0) / 2_f64.powi(32)).ln();
    let start = Instant::now();
    let mut at_s = 0.0;
    let mut tasks = Vec::new();
    for _ in 0..requests {
        at_s += exponential() / rate_per_s;
        sleep_until(start + seconds(at_s)).await;
        let work = exponential();
        let response = client.clone().oneshot(Call { at_s, work });
        tasks.push(tokio::spawn(timeout(seconds(30.0), async {
            let (head, body) = response.await.ok()?.into_parts();
            body.collect().await.ok()?;
            let server = head.extensions.get::<Selected<usize>>()?.key;
            head.status.is_success().then_some(server)
        })));
    }
    let mut errors = 0;
    let mut first_server = 0;
    for task in tasks {
        match task.await.expect("no panic") {
            Ok(Some(server)) => first_server += u32::from(server == 0),
            Ok(None) | Err(_) => errors += 1,
        }
    }
    Shares {
        errors: f64::from(errors) / f64::from(requests),
        first_server: f64::from(first_server) / f64::from(requests),
    }
}

#[tokio::test(start_paused = true)]
async fn streamed_bodies_do_not_overload_servers_at_half_load() {
    let shares = measure(20.0, 4_000, |_, call| Reply::Streamed(2.0 * call.work)).await;
    assert!(shares.errors < 0.001, "{shares:?}");
}

#[tokio::test(start_paused = true)]
async fn a_server_with_slow_bodies_is_avoided() {
    let reply_of = |server, _| Reply::Streamed(if server == 0 { 2.0 } else { 0.1 });
    let shares = measure(5.0, 3_000, reply_of).await;
    assert!(shares.first_server < 0.02, "{shares:?}");
}

#[tokio::test(start_paused = true)]
async fn a_server_that_resets_its_bodies_is_avoided() {
    let reply_of = |server, call: Call| match server {
        0 => Reply::Reset,
        _ => Reply::Streamed(0.15 * call.work),
    };
    let shares = measure(100.0, 6_000, reply_of).await;
    assert!(shares.errors < 0.01, "{shares:?}");
}

/// Two random choices would send it up to 20%.
#[tokio::test(start_paused = true)]
async fn instant_client_errors_do_not_attract_requests() {
    let reply_of = |server, call: Call| match server {
        0 => Reply::Whole(404, 0.001),
        _ => Reply::Whole(200, call.work),
    };
    for rate_per_s in [2.0, 20.0, 100.0] {
        let shares = measure(rate_per_s, 4_000, reply_of).await;
        assert!(shares.errors < 0.13, "{rate_per_s}: {shares:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_client_that_sends_little_returns_to_a_recovered_server() {
    let reply_of = |server, call: Call| match server {
        0 if call.at_s < 400.0 => Reply::Whole(200, 1_000.0),
        _ => Reply::Whole(200, 0.05 * call.work),
    };
    let shares = measure(1.0, 1_600, reply_of).await;
    assert!(
        shares.errors > 0.0 && shares.first_server > 0.03,
        "{shares:?}"
    );
}

#[tokio::test(start_paused = true)]
async fn dead_servers_are_avoided_even_if_they_are_the_majority() {
    let reply_of = |server, call: Call| match server {
        0 | 1 => Reply::Whole(200, 0.2 * call.work),
        _ => Reply::Whole(503, 0.001),
    };
    let shares = measure(100.0, 6_000, reply_of).await;
    assert!(shares.errors < 0.1, "{shares:?}");
}
