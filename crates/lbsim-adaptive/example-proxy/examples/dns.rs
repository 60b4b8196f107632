//! A gRPC client that follows DNS, as for a headless Service in Kubernetes. It sends a health check
//! every second, and prints what it knows about each server.
//!
//! ```console
//! $ cargo run --example dns -- localhost:50051
//! ```

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use futures_util::{Stream, stream};
use lbsim_adaptive::tower::Balance;
use tokio::net::lookup_host;
use tokio::time::{sleep, timeout};
use tonic::transport::{Channel, Endpoint};
use tonic_health::pb::{HealthCheckRequest, health_client::HealthClient};
use tower::{BoxError, buffer::Buffer, discover::Change};

const LOOKUP_INTERVAL: Duration = Duration::from_secs(10);
const TIMEOUT: Duration = Duration::from_secs(1);

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), BoxError> {
    let name = std::env::args().nth(1).ok_or("expected HOST:PORT")?;
    let balance = Balance::new(follow(move || lookup_host(name.clone())));
    let monitor = balance.monitor();
    let mut client = HealthClient::new(Buffer::new(balance, 1024));
    loop {
        match timeout(TIMEOUT, client.check(HealthCheckRequest::default())).await {
            Ok(Ok(response)) => println!("{:?}", response.get_ref().status()),
            Ok(Err(status)) => println!("failed: {}", status.message()),
            Err(_) => println!("timed out"),
        }
        for server in monitor.servers() {
            println!("  {}: penalty {:.1}", server.key, server.penalty);
        }
        sleep(Duration::from_secs(1)).await;
    }
}

/// Calls `lookup` periodically, and returns the changes of its addresses. After a failed lookup,
/// the known addresses stay.
fn follow<F, A>(
    mut lookup: impl FnMut() -> F + Send + 'static,
) -> impl Stream<Item = std::io::Result<Change<SocketAddr, Channel>>>
where
    F: Future<Output = std::io::Result<A>> + Send,
    A: IntoIterator<Item = SocketAddr>,
{
    let (sender, mut receiver) = tokio::sync::mpsc::unbounded_channel();
    tokio::spawn(async move {
        let mut known = BTreeSet::new();
        // A send fails only after the balancer was dropped, which ends this loop.
        while !sender.is_closed() {
            match lookup().await.map(BTreeSet::from_iter) {
                Ok(current) => {
                    for &added in current.difference(&known) {
                        let _ = sender.send(Ok(Change::Insert(added, connect(added))));
                    }
                    for &removed in known.difference(&current) {
                        let _ = sender.send(Ok(Change::Remove(removed)));
                    }
                    known = current;
                }
                Err(error) => eprintln!("the lookup failed: {error}"),
            }
            sleep(LOOKUP_INTERVAL).await;
        }
    });
    stream::poll_fn(move |cx| receiver.poll_recv(cx))
}

fn connect(address: SocketAddr) -> Channel {
    let endpoint = Endpoint::from_shared(format!("http://{address}")).expect("a valid URI");
    // A channel accepts requests while it connects, even to an address that never responds.
    endpoint.connect_timeout(TIMEOUT / 2).connect_lazy()
}

#[tokio::test(start_paused = true)]
async fn the_servers_are_those_of_the_last_successful_lookup() {
    use tower::ServiceExt;

    let [a, b, c] = [1, 2, 3].map(|port| SocketAddr::from(([127, 0, 0, 1], port)));
    let failure = Err(std::io::ErrorKind::TimedOut.into());
    let mut responses = [Ok([a, b]), failure, Ok([b, c])].into_iter();
    let lookup = move || std::future::ready(responses.next().expect("three lookups"));
    let mut balance = Balance::new(follow(lookup));
    for (intervals, expected) in [(0.5, [a, b]), (1.0, [a, b]), (1.0, [b, c])] {
        sleep(LOOKUP_INTERVAL.mul_f32(intervals)).await;
        balance.ready().await.expect("a channel");
        assert_eq!(balance.keys(), expected);
    }
}
