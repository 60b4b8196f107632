//! An example reverse proxy for HTTP/1.1. **Do not use it in production.** It has no TLS, retries,
//! health checks or limits, and it forwards hop-by-hop headers.
//!
//! ```console
//! $ cargo run -- 127.0.0.1:8080 127.0.0.1:8001 127.0.0.1:8002
//! ```
//!
//! The option `--response-load`, before the addresses, turns on [`Balance::with_response_load`].

use std::net::SocketAddr;
use std::time::Duration;

use http_body_util::{Either, Empty};
use hyper::body::{Body, Bytes, Incoming};
use hyper::server::conn::http1;
use hyper::{Request, Response, StatusCode, Uri};
use hyper_util::client::legacy::{Client, connect::HttpConnector};
use hyper_util::rt::{TokioExecutor, TokioIo};
use lbsim_adaptive::tower::Balance;
use tokio::net::{TcpListener, TcpStream};
use tower::util::BoxService;
use tower::{BoxError, Service, ServiceExt, buffer::Buffer, discover::ServiceList};

const USAGE: &str =
    "expected [--response-load] LISTEN_ADDRESS SERVER_ADDRESS..., each address like 127.0.0.1:8080";
/// How long a server may take to start its response.
const TIMEOUT: Duration = Duration::from_secs(30);
/// How many requests can wait in the buffer, which lets all connections share one balancer.
const BUFFER_CAPACITY: usize = 1024;
/// How long to wait after a connection could not be accepted.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);

/// A service that sends every request to the same server.
pub type Server = BoxService<Request<Incoming>, Response<Incoming>, BoxError>;

fn main() -> Result<(), BoxError> {
    let mut words = std::env::args().skip(1).peekable();
    let uses_response_load = words.next_if_eq("--response-load").is_some();

    run(words, |servers| {
        Balance::new(ServiceList::new(servers)).with_response_load(uses_response_load)
    })
}

/// Runs the proxy with the balancer that `balance` builds from the servers. The first of the
/// `addresses` is the proxy's own. Returns only if the proxy cannot start.
pub fn run<S, B>(
    addresses: impl Iterator<Item = String>,
    balance: impl FnOnce(Vec<Server>) -> S,
) -> Result<(), BoxError>
where
    S: Service<Request<Incoming>, Response = Response<B>, Error = BoxError> + Send + 'static,
    S::Future: Send,
    B: Body<Data = Bytes, Error = hyper::Error> + Send + 'static,
{
    let arguments = parse_arguments(addresses)?;
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;

    runtime.block_on(async {
        let servers = arguments.servers.iter().copied().map(connect).collect();
        let service = Buffer::new(balance(servers), BUFFER_CAPACITY);
        let listener = TcpListener::bind(arguments.listen).await?;
        eprintln!("listening on {}", listener.local_addr()?);

        loop {
            let socket = accept(&listener).await;
            let service = service.clone();
            let forward = hyper::service::service_fn(move |request| {
                // Unlike tower's `Timeout`, this includes the wait for room in the buffer.
                let response = tokio::time::timeout(TIMEOUT, service.clone().oneshot(request));
                async { or_bad_gateway(response.await.unwrap_or_else(|late| Err(late.into()))) }
            });

            // If the client disconnects, hyper drops the future, which cancels the request.
            tokio::spawn(http1::Builder::new().serve_connection(TokioIo::new(socket), forward));
        }
    })
}

/// The addresses on the command line.
struct Arguments {
    listen: SocketAddr,
    /// Never empty.
    servers: Vec<SocketAddr>,
}

fn parse_arguments(words: impl Iterator<Item = String>) -> Result<Arguments, BoxError> {
    let mut addresses = Vec::new();
    for word in words {
        let address: SocketAddr = word.parse().map_err(|_| USAGE)?;
        addresses.push(address);
    }
    if addresses.len() < 2 {
        return Err(USAGE.into());
    }

    let listen = addresses.remove(0);
    Ok(Arguments {
        listen,
        servers: addresses,
    })
}

/// Waits for the next connection. Retries after an error, because the usual cause is a temporary lack
/// of file descriptors.
async fn accept(listener: &TcpListener) -> TcpStream {
    loop {
        match listener.accept().await {
            Ok((socket, _)) => {
                // The connection also works without this option.
                let _ = socket.set_nodelay(true);
                return socket;
            }
            Err(error) => {
                eprintln!("cannot accept a connection: {error}");
                tokio::time::sleep(ACCEPT_BACKOFF).await;
            }
        }
    }
}

/// Returns a service that forwards requests to `address`. It opens connections as it needs them.
fn connect(address: SocketAddr) -> Server {
    let mut connector = HttpConnector::new();
    connector.set_nodelay(true);
    let client = Client::builder(TokioExecutor::new()).build(connector);
    BoxService::new(tower::service_fn(move |mut request: Request<Incoming>| {
        let client = client.clone();
        async move {
            let path = request
                .uri()
                .path_and_query()
                .map_or("/", |path| path.as_str());
            let uri = Uri::builder().scheme("http").authority(address.to_string());
            *request.uri_mut() = uri.path_and_query(path).build()?;
            Ok(client.request(request).await?)
        }
    }))
}

/// Passes a response on, or logs the error and responds with an empty 502.
fn or_bad_gateway<B>(
    result: Result<Response<B>, BoxError>,
) -> hyper::http::Result<Response<Either<B, Empty<Bytes>>>> {
    match result {
        Ok(response) => Ok(response.map(Either::Left)),
        Err(error) => {
            eprintln!("request failed: {error}");
            let response = Response::builder().status(StatusCode::BAD_GATEWAY);
            response.body(Either::Right(Empty::new()))
        }
    }
}
