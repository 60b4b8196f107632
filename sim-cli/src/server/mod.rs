//! The server of `lbsim ui`: a thread for each connection, because one person uses it.
//!
//! It listens on this computer only. Other programs there, and pages from elsewhere in the same browser, can reach it too:
//! so every answer but the page itself needs a token that only the printed address has, and a request must be addressed to
//! this server by its own page ([`Server::admit`]).

mod http; // requests and answers

use std::collections::BTreeMap;
use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, Shutdown, TcpListener, TcpStream};
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use bench_harness::execute::Executor;
use lbsim_web::api::{Answer, Refusal, Session, refusal};
use lbsim_web::assets;
use serde_json::Value;

use http::Request;

/// Most connections that may be without a request of the page. A browser opens six.
const SILENT_MAX: usize = 32;
/// Longest computation for one request.
const WORK_MAX: Duration = Duration::from_mins(10);
/// A film ends if nobody reads it for so long.
const UNREAD_MAX: Duration = Duration::from_secs(30);
/// How long a refused client may go on sending.
const REFUSED_MAX: Duration = Duration::from_secs(1);

pub struct Server {
    listener: TcpListener,
    port: u16,
    /// 128 random bits.
    token: String,
    opened: Session,
    /// What stops the work on the last request of each kind.
    working: Mutex<BTreeMap<String, Weak<AtomicBool>>>,
    /// Connections without a request of the page, the oldest first. Any user of this computer can open them.
    silent: Mutex<Vec<Arc<TcpStream>>>,
}

impl Server {
    /// Port 0 stands for any that is free.
    pub fn new(opened: Session, port: u16) -> io::Result<Self> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port))?;
        let mut bits = [0; 16];
        getrandom::fill(&mut bits).map_err(|error| io::Error::other(error.to_string()))?;
        Ok(Self {
            port: listener.local_addr()?.port(),
            listener,
            token: format!("{:032x}", u128::from_ne_bytes(bits)),
            opened,
            working: Mutex::default(),
            silent: Mutex::default(),
        })
    }

    /// Browsers send no server what comes after `#`.
    pub fn address(&self) -> String {
        format!("http://127.0.0.1:{}/#{}", self.port, self.token)
    }

    pub fn run(&self) {
        thread::scope(|scope| {
            for stream in self.listener.incoming() {
                let Ok(stream) = stream.map(Arc::new) else {
                    thread::sleep(Duration::from_millis(10));
                    continue;
                };
                let mut silent = self.silent.lock().unwrap_or_else(PoisonError::into_inner);
                silent.push(Arc::clone(&stream));
                if silent.len() > SILENT_MAX {
                    let _ = silent.remove(0).shutdown(Shutdown::Both);
                }
                // If the system gives no thread, the connection is closed.
                let _ = thread::Builder::new().spawn_scoped(scope, move || {
                    // An error means that the client is gone.
                    let _ = self.serve(&stream);
                    self.forget(&stream);
                });
            }
        });
    }

    /// The connection is not silent any more, or has ended.
    fn forget(&self, stream: &Arc<TcpStream>) {
        let mut silent = self.silent.lock().unwrap_or_else(PoisonError::into_inner);
        silent.retain(|other| !Arc::ptr_eq(other, stream));
    }

    fn serve(&self, stream: &Arc<TcpStream>) -> io::Result<()> {
        stream.set_nodelay(true)?;
        match Request::receive(stream, http::RECEIVE_MAX) {
            Ok(request) => {
                let answered = self.answer(&request, stream);
                let sent =
                    answered.unwrap_or_else(|(status, errors)| send(stream, status, &errors));
                // Another thread still reads.
                stream.shutdown(if sent.is_ok() {
                    Shutdown::Write
                } else {
                    Shutdown::Both
                })
            }
            Err((status, reason)) => {
                let (status, errors) = refusal(status, reason);
                send(stream, status, &errors)?;
                stream.shutdown(Shutdown::Write)?;
                // What is not read would reset the connection before the client has the answer.
                http::skip(stream, REFUSED_MAX);
                Ok(())
            }
        }
    }

    /// Whether the request is for this server, from its own page. Otherwise a foreign page could reach it by pointing its
    /// name at 127.0.0.1.
    fn admit(&self, request: &Request) -> Result<(), Refusal> {
        let hosts = ["127.0.0.1", "localhost"].map(|host| format!("{host}:{}", self.port));
        let is_own = |host: &str| hosts.iter().any(|own| own == host);
        if !request.header("host").is_some_and(is_own) {
            return Err(refusal(403, "this server has another name"));
        }
        let origin = request
            .header("origin")
            .map(|origin| origin.strip_prefix("http://"));
        if !origin.is_none_or(|host| host.is_some_and(is_own)) {
            return Err(refusal(403, "another page may not ask"));
        }
        let given = request.header("x-lbsim-token").unwrap_or_default();
        // In the same time, wherever they differ.
        let differ = |sum, (a, b): (u8, u8)| sum | (a ^ b);
        let is_equal = given.len() == self.token.len()
            && given.bytes().zip(self.token.bytes()).fold(0, differ) == 0;
        if request.path != "/" && !is_equal {
            return Err(refusal(
                403,
                "the token is missing: open the address that `lbsim ui` has printed",
            ));
        }
        Ok(())
    }

    fn answer(
        &self,
        request: &Request,
        stream: &Arc<TcpStream>,
    ) -> Result<io::Result<()>, Refusal> {
        self.admit(request)?;
        self.forget(stream);
        match (request.method.as_str(), request.path.as_str()) {
            ("GET", "/") => {
                let page = assets::page();
                let policy = format!(
                    "Content-Security-Policy: {}\r\n",
                    assets::content_security_policy(&page)
                );
                let head = http::begin(stream, 200, "text/html; charset=utf-8", &policy);
                Ok(head.and_then(|()| (&**stream).write_all(page.as_bytes())))
            }
            ("GET", "/choices") => Ok(send(stream, 200, &self.opened.choices())),
            ("POST", path) => {
                let (executor, watcher) = self.executor(path, stream);
                let alone = || Err(io::Error::other("there are no other workers"));
                let answer = match self.opened.answer(path, &request.body, &executor, &alone) {
                    Ok(Answer::Parts(write)) => {
                        let head = http::begin(stream, 200, "application/octet-stream", "");
                        return Ok(head.and_then(|()| write(&executor, &mut &**stream)));
                    }
                    Ok(Answer::Whole(answer)) => Ok(answer),
                    Err(refusal) => Err(refusal),
                };
                // From here on nobody else may write.
                executor.stop.store(true, Relaxed);
                let _ = stream.shutdown(Shutdown::Read);
                let _ = watcher.join();
                answer.map(|answer| send(stream, 200, &answer))
            }
            _ => Err(refusal(404, "there is no such page")),
        }
    }

    /// Ends older work of the same kind: a drill goes on beside films. The new executor stops when the client has gone, which
    /// the thread finds out.
    fn executor(&self, path: &str, stream: &Arc<TcpStream>) -> (Executor, JoinHandle<()>) {
        let executor = Executor::new(None);
        let mut working = self.working.lock().unwrap_or_else(PoisonError::into_inner);
        working.retain(|_, stop| stop.strong_count() > 0);
        let older = working.insert(path.to_owned(), Arc::downgrade(&executor.stop));
        older
            .and_then(|stop| stop.upgrade())
            .inspect(|stop| stop.store(true, Relaxed));
        let [is_film, is_drill] = ["/film", "/drill"].map(|own| own == path);
        let (stop, stream) = (Arc::clone(&executor.stop), Arc::clone(stream));
        let watcher = thread::spawn(move || {
            let _ = stream.set_read_timeout(Some(WORK_MAX));
            let _ = stream.set_write_timeout(Some(UNREAD_MAX));
            let end = loop {
                match (&*stream).read(&mut [0; 64]) {
                    Ok(1..) => {}
                    end => break end,
                }
            };
            // Who has sent all may still wait. Frames of a film show that all the time; a drill cannot ask between its lines.
            let waits = || is_film || stop.load(Relaxed) || !is_drill && http::is_there(&stream);
            if end.is_err() || !waits() {
                stop.store(true, Relaxed);
            }
        });
        (executor, watcher)
    }
}

fn send(stream: &TcpStream, status: u16, content: &Value) -> io::Result<()> {
    http::begin(stream, status, "application/json", "")?;
    let mut stream = stream;
    stream.write_all(content.to_string().as_bytes())
}
