//! The HTTP server of `lbsim ui`. Each connection carries one request, and closing the connection
//! stops the simulation for that request.
//!
//! The server listens on loopback only, but other local programs and other pages in the same
//! browser can still reach it. Every request must therefore have this server's `Host` and no
//! foreign `Origin`. Every request except the one for the page itself also needs the token from the
//! printed URL. The server checks these headers before it reads the body.

use std::convert::Infallible;
use std::io::{self, Write};
use std::net::Ipv4Addr;
use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, LazyLock};
use std::task::{Context, Poll};
use std::time::Duration;

use http_body_util::combinators::BoxBody;
use http_body_util::{BodyExt, Full};
use hyper::body::{Body, Bytes, Frame, Incoming};
use hyper::header::{CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE, X_CONTENT_TYPE_OPTIONS};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use lbsim_runner::execute::Executor;
use lbsim_web::api::{self, ApiError, CHOICES_PATH, Session};
use lbsim_web::assets;
use serde_json::Value;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpListener;
use tokio::runtime::{self, Runtime};
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;
use tokio_io_timeout::TimeoutWriter;

/// The maximum number of open connections that have not sent the access token yet. Any local user
/// can open such connections. The limit leaves room for the six that a browser opens.
const MAX_UNAUTHORIZED: usize = 32;
/// The largest request body, in bytes. It limits memory use, and no scenario comes close to it.
const MAX_BODY_BYTES: u64 = 32 << 20;
/// How many chunks of a response may wait for a slow client before the simulation pauses.
const MAX_PENDING_CHUNKS: usize = 64;
/// How long to wait after `accept` fails, for example because no file descriptor is free.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(10);
/// The timeouts of a connection, as documented in SECURITY.md. They are far longer than a browser
/// normally needs.
const TIMEOUTS: Timeouts = Timeouts {
    receive: Duration::from_secs(10),
    write: Duration::from_secs(30),
    request: Duration::from_mins(10),
    drain: Duration::from_secs(1),
};

type Request = hyper::Request<Incoming>;
type Response = hyper::Response<BoxBody<Bytes, Infallible>>;

/// Limits on how long a client can hold a connection.
#[derive(Clone, Copy)]
struct Timeouts {
    /// How long a client may take to send the headers, and then again to send the body.
    receive: Duration,
    /// How long a write may block because the client does not read.
    write: Duration,
    /// How long the whole request may take, including its simulation and its response.
    request: Duration,
    /// How long the server keeps reading and discarding the client's data after sending the
    /// response.
    drain: Duration,
}

/// The state of an open connection.
#[derive(Default)]
struct Connection {
    /// Whether the client has sent the correct access token.
    is_authorized: AtomicBool,
    /// Setting this flag stops the simulation that the client has requested.
    stop: Arc<AtomicBool>,
}

/// Serves the web UI and its API on the loopback interface.
pub struct Server {
    runtime: Runtime,
    listener: TcpListener,
    port: u16,
    /// The secret that authorizes API requests: 128 random bits in hexadecimal.
    token: String,
    session: Session,
    timeouts: Timeouts,
}

impl Server {
    /// Starts listening on `port`, or on any free port if `port` is 0. Fails if the port is
    /// unavailable, or if the system cannot provide a runtime or a random token.
    pub fn new(session: Session, port: u16) -> io::Result<Self> {
        let runtime = runtime::Builder::new_current_thread()
            .enable_all()
            .build()?;
        let listener = runtime.block_on(TcpListener::bind((Ipv4Addr::LOCALHOST, port)))?;
        let mut bits = [0; 16];
        getrandom::fill(&mut bits).map_err(|error| io::Error::other(error.to_string()))?;
        Ok(Self {
            port: listener.local_addr()?.port(),
            runtime,
            listener,
            token: format!("{:032x}", u128::from_ne_bytes(bits)),
            session,
            timeouts: TIMEOUTS,
        })
    }

    /// Returns the URL of the web UI. The access token is in the URL's fragment, which browsers do
    /// not send to servers.
    pub fn address(&self) -> String {
        format!("http://127.0.0.1:{}/#{}", self.port, self.token)
    }

    /// Accepts and serves connections until the process ends.
    pub fn run(self) {
        let server = Arc::new(self);
        server.runtime.block_on(async {
            let mut unauthorized = Vec::new();
            loop {
                let Ok((stream, _)) = server.listener.accept().await else {
                    tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
                    continue;
                };
                let _ = stream.set_nodelay(true);
                let connection = Arc::new(Connection::default());
                let task = tokio::spawn(Arc::clone(&server).serve(stream, Arc::clone(&connection)));
                unauthorized.push((task, connection));
                unauthorized.retain(|(task, connection)| {
                    !task.is_finished() && !connection.is_authorized.load(Relaxed)
                });
                if unauthorized.len() > MAX_UNAUTHORIZED {
                    let (oldest, _) = unauthorized.remove(0);
                    oldest.abort();
                }
                // Give the new task a chance to check the client's access token. Otherwise a burst
                // of later connections could exceed `MAX_UNAUTHORIZED` and close this one before
                // the check.
                tokio::task::yield_now().await;
            }
        });
    }

    /// Handles the single request on `stream`. Returns when the response is complete, the client
    /// has disconnected, or a timeout has expired.
    async fn serve(
        self: Arc<Self>,
        stream: impl AsyncRead + AsyncWrite,
        connection: Arc<Connection>,
    ) {
        let mut stream = TimeoutWriter::new(stream);
        stream.set_timeout(Some(self.timeouts.write));
        let mut stream = pin!(stream);
        let service = service_fn(|request| async {
            let response = self.respond(request, &connection).await;
            Ok::<_, Infallible>(response.unwrap_or_else(|error| json(error.status, &error.body)))
        });
        let exchange = http1::Builder::new()
            .timer(TokioTimer::new())
            .header_read_timeout(self.timeouts.receive)
            .keep_alive(false)
            .serve_connection(TokioIo::new(&mut stream), service);
        // Errors can be ignored here: hyper has already sent an error response if that was
        // possible.
        let _ = timeout(self.timeouts.request, exchange).await;
        connection.stop.store(true, Relaxed);
        // Closing a socket with unread input resets the connection, so a client whose request was
        // rejected might never see the response. Read and discard the remaining input first.
        let drain = async {
            stream.shutdown().await?;
            tokio::io::copy(&mut stream, &mut tokio::io::sink()).await
        };
        let _ = timeout(self.timeouts.drain, drain).await;
    }

    /// Checks that a request is addressed to this server and does not come from another site. The
    /// `Host` check prevents DNS rebinding.
    fn check_origin(&self, request: &Request) -> Result<(), ApiError> {
        let hosts = ["127.0.0.1", "localhost"].map(|host| format!("{host}:{}", self.port));
        let is_this_server = |host: &str| hosts.iter().any(|allowed| allowed == host);
        if !header(request, "host").is_some_and(is_this_server) {
            return Err(ApiError::new(
                403,
                "the Host header does not match this server",
            ));
        }
        if let Some(origin) = header(request, "origin")
            && !origin.strip_prefix("http://").is_some_and(is_this_server)
        {
            return Err(ApiError::new(403, "cross-origin requests are not allowed"));
        }
        Ok(())
    }

    /// Checks that a request carries the access token from the URL that `lbsim ui` printed.
    fn check_token(&self, request: &Request) -> Result<(), ApiError> {
        let token = header(request, "x-lbsim-token").unwrap_or_default();
        // The comparison takes constant time, so that timing does not reveal the token.
        let accumulate = |sum, (a, b): (u8, u8)| sum | (a ^ b);
        let is_equal = token.len() == self.token.len()
            && token.bytes().zip(self.token.bytes()).fold(0, accumulate) == 0;
        if !is_equal {
            return Err(ApiError::new(
                403,
                "The access token is missing or wrong. Open the full URL that `lbsim ui` printed.",
            ));
        }
        Ok(())
    }

    /// Authorizes and routes a request.
    async fn respond(
        self: &Arc<Self>,
        request: Request,
        connection: &Connection,
    ) -> Result<Response, ApiError> {
        self.check_origin(&request)?;
        if request.method() == "GET" && request.uri().path() == "/" {
            return Ok(page());
        }
        self.check_token(&request)?;
        connection.is_authorized.store(true, Relaxed);
        let (head, body) = request.into_parts();
        match (head.method.as_str(), head.uri.path()) {
            ("GET", CHOICES_PATH) => Ok(json(200, &self.session.choices())),
            ("POST", path) => {
                let body = self.read_body(body).await?;
                self.simulate(path.to_owned(), body, &connection.stop).await
            }
            _ => Err(ApiError::not_found()),
        }
    }

    /// Reads the body of a request, which must declare a length of at most [`MAX_BODY_BYTES`].
    async fn read_body(&self, body: Incoming) -> Result<Bytes, ApiError> {
        let Some(length) = body.size_hint().exact() else {
            return Err(ApiError::new(411, "Content-Length is required"));
        };
        if length > MAX_BODY_BYTES {
            return Err(ApiError::new(413, "the request body is larger than 32 MiB"));
        }
        match timeout(self.timeouts.receive, body.collect()).await {
            Ok(Ok(body)) => Ok(body.to_bytes()),
            Ok(Err(_)) => Err(ApiError::new(400, "the request is incomplete")),
            Err(_) => Err(ApiError::new(408, "the request timed out")),
        }
    }

    /// Handles an API request on another thread. If the response is a stream, that thread goes on
    /// writing the body after this function has returned.
    async fn simulate(
        self: &Arc<Self>,
        path: String,
        body: Bytes,
        stop: &Arc<AtomicBool>,
    ) -> Result<Response, ApiError> {
        let mut executor = Executor::new(None);
        executor.stop = Arc::clone(stop);
        let server = Arc::clone(self);
        let (reply, pending_reply) = oneshot::channel();
        tokio::task::spawn_blocking(move || {
            // Errors from `send` and `write` are ignored: they only mean that the connection has
            // closed.
            match server.session.handle(&path, &body, &executor) {
                Ok(api::Response::Stream(write)) => {
                    let (sender, receiver) = mpsc::channel(MAX_PENDING_CHUNKS);
                    let body = StreamedBody(receiver).boxed();
                    let _ = reply.send(Ok(response(200, "application/octet-stream", body)));
                    let _ = write(&executor, &mut BodyWriter(sender));
                }
                Ok(api::Response::Json(body)) => _ = reply.send(Ok(json(200, &body))),
                Err(error) => _ = reply.send(Err(error)),
            }
        });
        pending_reply
            .await
            .map_err(|_| ApiError::new(500, "internal error"))?
    }
}

/// A response body that receives its chunks from a [`BodyWriter`].
///
/// The `Channel` body of `http-body-util` is not used, because it can lose the last chunk if the
/// sender is on another thread.
struct StreamedBody(mpsc::Receiver<Bytes>);

impl Body for StreamedBody {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        self.0
            .poll_recv(context)
            .map(|chunk| chunk.map(Frame::data).map(Ok))
    }
}

/// Writes a [`StreamedBody`] from a thread that may block. Writes fail once the connection closes.
struct BodyWriter(mpsc::Sender<Bytes>);

impl Write for BodyWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let chunk = Bytes::copy_from_slice(bytes);
        self.0.blocking_send(chunk).map_err(io::Error::other)?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Returns the value of the header `name`, or `None` if the request lacks it. A header that is
/// repeated or not ASCII counts as empty.
fn header<'r>(request: &'r Request, name: &str) -> Option<&'r str> {
    let mut values = request.headers().get_all(name).iter();
    let first = values.next()?.to_str().unwrap_or_default();
    Some(if values.next().is_none() { first } else { "" })
}

fn page() -> Response {
    // The HTML is built only once. Fetching the page needs no token, so rebuilding it for each
    // request would let anyone stall the server.
    static HTML: LazyLock<String> = LazyLock::new(assets::page);
    static POLICY: LazyLock<String> = LazyLock::new(|| assets::content_security_policy(&HTML));
    let policy = POLICY.parse().expect("the policy is one line of ASCII");
    let mut page = response(
        200,
        "text/html; charset=utf-8",
        Full::from(HTML.as_str()).boxed(),
    );
    page.headers_mut().insert(CONTENT_SECURITY_POLICY, policy);
    page
}

fn json(status: u16, content: &Value) -> Response {
    let body = Full::from(content.to_string());
    response(status, "application/json", body.boxed())
}

fn response(status: u16, content_type: &str, body: BoxBody<Bytes, Infallible>) -> Response {
    hyper::Response::builder()
        .status(status)
        .header(CONTENT_TYPE, content_type)
        .header(CACHE_CONTROL, "no-store")
        .header(X_CONTENT_TYPE_OPTIONS, "nosniff")
        .body(body)
        .expect("the status and the headers are valid")
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncReadExt;

    use super::*;

    const SHORT: Duration = Duration::from_millis(10);
    /// Timeouts that do not end a request during a test.
    const LONG: Timeouts = Timeouts {
        receive: Duration::from_hours(1),
        write: Duration::from_hours(1),
        request: Duration::from_hours(1),
        drain: SHORT,
    };

    /// Acts as a stalled client: sends the request `line`, valid headers and `rest`, and then
    /// neither writes nor reads until the server disconnects. Returns the start of the response.
    fn stall(timeouts: Timeouts, line: &str, rest: &str) -> String {
        let server = Server::new(Session::new(&[]), 0).expect("a free port");
        let server = Arc::new(Server { timeouts, ..server });
        let Server { port, token, .. } = &*server;
        let request = format!(
            "{line} HTTP/1.1\r\nHost: localhost:{port}\r\nX-Lbsim-Token: {token}\r\n{rest}"
        );
        server.runtime.block_on(async {
            let (mut client, stream) = tokio::io::duplex(4096);
            client.write_all(request.as_bytes()).await.expect("open");
            let connection = Arc::new(Connection::default());
            let serving = Arc::clone(&server).serve(stream, Arc::clone(&connection));
            // This timeout only keeps the test from hanging if the server never disconnects.
            let result = timeout(Duration::from_mins(1), serving).await;
            assert!(result.is_ok(), "the connection is still open");
            assert!(connection.stop.load(Relaxed));
            let mut response = Vec::new();
            client.read_to_end(&mut response).await.expect("closed");
            String::from_utf8_lossy(&response).into_owned()
        })
    }

    #[test]
    fn a_client_that_stops_sending_is_disconnected() {
        let timeouts = Timeouts {
            receive: SHORT,
            ..LONG
        };
        assert_eq!(stall(timeouts, "GET /", ""), "");
        let response = stall(timeouts, "POST /run", "Content-Length: 2\r\n\r\n{");
        assert!(response.starts_with("HTTP/1.1 408"), "{response}");
    }

    #[test]
    fn a_client_that_stops_reading_is_disconnected() {
        let timeouts = Timeouts {
            write: SHORT,
            ..LONG
        };
        let response = stall(timeouts, "GET /", "\r\n");
        assert!(response.starts_with("HTTP/1.1 200"), "{response}");
    }

    #[test]
    fn a_request_that_takes_too_long_is_stopped() {
        let timeouts = Timeouts {
            request: SHORT,
            ..LONG
        };
        assert_eq!(
            stall(timeouts, "POST /run", "Content-Length: 2\r\n\r\n"),
            ""
        );
    }
}
