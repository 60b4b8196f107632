//! The HTTP server of `lbsim ui`. It has a single user, so it uses one thread per connection.
//!
//! The server listens on loopback only, but other local programs and other pages in the same
//! browser can still reach it. Every request must therefore have this server's `Host` and no
//! foreign `Origin`. Every request except the one for the page itself also needs the token from the
//! printed URL. See [`Server::authorize`].

mod http;

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::net::{Ipv4Addr, Shutdown, TcpListener, TcpStream};
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use lbsim_runner::execute::Executor;
use lbsim_web::api::{ANIMATION_PATH, ApiError, CHOICES_PATH, Response, Session};
use lbsim_web::assets;
use serde_json::Value;

use http::Request;

/// The most connections that may be open without an authorized request. A browser opens six.
const MAX_UNAUTHORIZED: usize = 32;
/// How long the computation for one request may take.
const WORK_TIMEOUT: Duration = Duration::from_mins(10);
/// How long a write to a client may block. A streamed response is aborted after that.
const WRITE_TIMEOUT: Duration = Duration::from_secs(30);
/// How long to keep reading from a client whose request was rejected.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(1);

/// Serves the page and its API on loopback.
pub struct Server {
    listener: TcpListener,
    port: u16,
    /// The secret that authorizes API requests: 128 random bits in hexadecimal.
    token: String,
    session: Session,
    /// The stop flag of the latest request to each path.
    stop_flags: Mutex<BTreeMap<String, Weak<AtomicBool>>>,
    /// The connections that have not sent an authorized request yet, oldest first. Any local user
    /// can open such connections, so their number is limited.
    unauthorized: Mutex<Vec<Arc<TcpStream>>>,
}

impl Server {
    /// Starts listening on `port`, or on any free port if it is 0.
    pub fn new(session: Session, port: u16) -> io::Result<Self> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port))?;
        let mut bits = [0; 16];
        getrandom::fill(&mut bits).map_err(|error| io::Error::other(error.to_string()))?;
        Ok(Self {
            port: listener.local_addr()?.port(),
            listener,
            token: format!("{:032x}", u128::from_ne_bytes(bits)),
            session,
            stop_flags: Mutex::default(),
            unauthorized: Mutex::default(),
        })
    }

    /// Returns the URL to open. The token is in the fragment, which browsers do not send to
    /// servers.
    pub fn address(&self) -> String {
        format!("http://127.0.0.1:{}/#{}", self.port, self.token)
    }

    /// Accepts and serves connections until the process ends.
    pub fn run(&self) {
        thread::scope(|scope| {
            for stream in self.listener.incoming() {
                let Ok(stream) = stream.map(Arc::new) else {
                    thread::sleep(Duration::from_millis(10));
                    continue;
                };
                let mut unauthorized = self
                    .unauthorized
                    .lock()
                    .unwrap_or_else(PoisonError::into_inner);
                unauthorized.push(Arc::clone(&stream));
                if unauthorized.len() > MAX_UNAUTHORIZED {
                    let _ = unauthorized.remove(0).shutdown(Shutdown::Both);
                }
                // If no thread can be spawned, the client gets no response.
                let _ = thread::Builder::new().spawn_scoped(scope, move || {
                    // An error means that the client has disconnected.
                    let _ = self.serve(&stream);
                    self.untrack(&stream);
                });
            }
        });
    }

    /// Stops counting a connection as unauthorized, because it was authorized or has ended.
    fn untrack(&self, stream: &Arc<TcpStream>) {
        let mut unauthorized = self
            .unauthorized
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        unauthorized.retain(|other| !Arc::ptr_eq(other, stream));
    }

    fn serve(&self, stream: &Arc<TcpStream>) -> io::Result<()> {
        stream.set_nodelay(true)?;
        match Request::receive(stream, http::RECEIVE_TIMEOUT) {
            Ok(request) => {
                let sent = self
                    .respond(&request, stream)
                    .unwrap_or_else(|error| send_error(stream, &error));
                // The watcher thread may still be reading.
                stream.shutdown(if sent.is_ok() {
                    Shutdown::Write
                } else {
                    Shutdown::Both
                })
            }
            Err(http::HttpError { status, reason }) => {
                send_error(stream, &ApiError::new(status, reason))?;
                stream.shutdown(Shutdown::Write)?;
                // Closing with unread input would reset the connection before the client has read
                // the response.
                http::drain(stream, DRAIN_TIMEOUT);
                Ok(())
            }
        }
    }

    /// Checks that a request is addressed to this server, comes from its own page, and has the
    /// token. The `Host` check prevents DNS rebinding.
    fn authorize(&self, request: &Request) -> Result<(), ApiError> {
        let hosts = ["127.0.0.1", "localhost"].map(|host| format!("{host}:{}", self.port));
        let is_this_server = |host: &str| hosts.iter().any(|allowed| allowed == host);
        if !request.header("host").is_some_and(is_this_server) {
            return Err(ApiError::new(
                403,
                "the Host header does not match this server",
            ));
        }
        let origin = request
            .header("origin")
            .map(|origin| origin.strip_prefix("http://"));
        if !origin.is_none_or(|host| host.is_some_and(is_this_server)) {
            return Err(ApiError::new(403, "cross-origin requests are not allowed"));
        }
        let token = request.header("x-lbsim-token").unwrap_or_default();
        // The comparison takes constant time, so that timing does not reveal the token.
        let accumulate = |sum, (a, b): (u8, u8)| sum | (a ^ b);
        let is_equal = token.len() == self.token.len()
            && token.bytes().zip(self.token.bytes()).fold(0, accumulate) == 0;
        if request.path != "/" && !is_equal {
            return Err(ApiError::new(
                403,
                "The access token is missing or wrong. Open the full URL that `lbsim ui` printed.",
            ));
        }
        Ok(())
    }

    /// Handles a request and sends the response. The outer error has not been sent yet. The inner
    /// result tells whether sending succeeded.
    fn respond(
        &self,
        request: &Request,
        stream: &Arc<TcpStream>,
    ) -> Result<io::Result<()>, ApiError> {
        self.authorize(request)?;
        self.untrack(stream);
        match (request.method.as_str(), request.path.as_str()) {
            ("GET", "/") => {
                let page = assets::page();
                let policy = format!(
                    "Content-Security-Policy: {}\r\n",
                    assets::content_security_policy(&page)
                );
                let head = http::write_head(stream, 200, "text/html; charset=utf-8", &policy);
                Ok(head.and_then(|()| (&**stream).write_all(page.as_bytes())))
            }
            ("GET", CHOICES_PATH) => Ok(send_json(stream, 200, &self.session.choices())),
            ("POST", path) => {
                let (executor, watcher) = self.start_work(path, stream);
                let response = match self.session.handle(path, &request.body, &executor) {
                    Ok(Response::Stream(write)) => {
                        let head = http::write_head(stream, 200, "application/octet-stream", "");
                        return Ok(head.and_then(|()| write(&executor, &mut &**stream)));
                    }
                    Ok(Response::Json(body)) => Ok(body),
                    Err(error) => Err(error),
                };
                // End the watcher first, so that it cannot write an interim response into this one.
                executor.stop.store(true, Relaxed);
                let _ = stream.shutdown(Shutdown::Read);
                let _ = watcher.join();
                response.map(|body| send_json(stream, 200, &body))
            }
            _ => Err(ApiError::not_found()),
        }
    }

    /// Creates the executor for a request, and stops the previous request to the same path.
    /// Requests to other paths continue.
    ///
    /// Also spawns a watcher thread that stops the executor when the client disconnects.
    fn start_work(&self, path: &str, stream: &Arc<TcpStream>) -> (Executor, JoinHandle<()>) {
        let executor = Executor::new(None);
        let mut stop_flags = self
            .stop_flags
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        stop_flags.retain(|_, stop| stop.strong_count() > 0);
        let previous = stop_flags.insert(path.to_owned(), Arc::downgrade(&executor.stop));
        previous
            .and_then(|stop| stop.upgrade())
            .inspect(|stop| stop.store(true, Relaxed));
        let is_animation = path == ANIMATION_PATH;
        let (stop, stream) = (Arc::clone(&executor.stop), Arc::clone(stream));
        let watcher = thread::spawn(move || {
            let _ = stream.set_read_timeout(Some(WORK_TIMEOUT));
            let _ = stream.set_write_timeout(Some(WRITE_TIMEOUT));
            let end = loop {
                match http::read(&stream, &mut [0; 64]) {
                    Ok(1..) => {}
                    end => break end,
                }
            };
            // A client that has closed its sending side may still wait for the response. An
            // animation notices a disconnect at its next write.
            let is_waiting =
                || is_animation || stop.load(Relaxed) || http::is_client_waiting(&stream);
            if end.is_err() || !is_waiting() {
                stop.store(true, Relaxed);
            }
        });
        (executor, watcher)
    }
}

fn send_error(stream: &TcpStream, error: &ApiError) -> io::Result<()> {
    send_json(stream, error.status, &error.body)
}

fn send_json(stream: &TcpStream, status: u16, content: &Value) -> io::Result<()> {
    http::write_head(stream, status, "application/json", "")?;
    let mut stream = stream;
    stream.write_all(content.to_string().as_bytes())
}
