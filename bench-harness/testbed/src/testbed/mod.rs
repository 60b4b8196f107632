//! Emulates the servers and clients around a real proxy. They all run in one thread, so they share
//! one clock.

#![expect(clippy::disallowed_types, reason = "real proxies need the wall clock")]

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::io;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::time::{Duration, Instant};

use rustix::fd::OwnedFd;
use rustix::net::getsockname;
use sim_core::config::fault_schedule::{CrashMode, ServerChange};
use sim_core::model::cpu::CpuAction;
use sim_core::model::failure::RequestOutcome;
use sim_core::params::RunParams;
use sim_core::util::ids::{NodeId, ServerId};
use sim_core::util::rng::{Purpose, RngExt};
use sim_core::util::time::{MILLISECOND, Nanos, SECOND};

use crate::mock_backend::{Admission, Job, MockBackend, Progress};
use crate::poller::{Poller, Token, black_hole, connect_to, header, listen_on};
use crate::{Request, ResponseStyle, Trial, TrialResult};

/// The first two bytes of the loopback network in which each emulated server has its own address.
/// Other programs do not use it by default.
const NETWORK: [u8; 2] = [127, 77];
/// The number of server addresses per /24 subnet.
const SERVERS_PER_SUBNET: usize = 250;
/// How often the start and stop flags are checked.
const POLL_INTERVAL_NS: Nanos = 50 * MILLISECOND;
/// The longest proxy timer with which the start of a trial is aligned. A longer one would delay the
/// trial too much.
const MAX_ALIGNED_INTERVAL_NS: Nanos = 60 * SECOND;

/// The body of a POST request. Whether a proxy can retry a request depends on whether it has one.
const POST_BODY: &str = r#"{"order":1}"#;

/// The two parts of a streamed response.
const STREAMED_HEAD: &[u8] = b"HTTP/1.1 200 lbsim\r\nContent-Length: 2\r\n\r\n";
const STREAMED_BODY: &[u8] = b"ok";

/// What a socket is used for.
#[derive(Clone, Copy, PartialEq)]
enum Role {
    /// The listening socket of the server with this index.
    Listener(usize),
    /// A connection from a proxy to server `id`, which accepted it in `generation`.
    Server { id: usize, generation: u32 },
    /// A connection from a client to proxy `node`, with the index of the request in flight.
    Client { node: usize, request: Option<usize> },
}

/// An event that is scheduled for a later time.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Timer {
    /// Server `id` finishes a job that it received on the connection `token` in `generation`, or a
    /// time slice of that job.
    Respond {
        id: usize,
        generation: u32,
        token: Token,
    },
    /// A new period of the CPU limit begins on the server with this index.
    EndThrottle(usize),
    /// The fault with this index in the schedule takes effect.
    Change(usize),
    /// The client of the request with this index times out.
    ClientTimeout(usize),
}

/// The emulated servers and clients of one trial.
pub struct Testbed<'a> {
    params: &'a RunParams,
    requests: &'a [Request],
    style: ResponseStyle,
    /// The addresses on which the proxies listen.
    balancers: Vec<SocketAddrV4>,
    /// The addresses on which the servers listen.
    pub servers: Vec<SocketAddrV4>,
    sockets: Poller<Role>,
    backends: Vec<MockBackend<'a>>,
    /// For each server, the sockets that keep it unreachable. Empty while it is reachable.
    black_holes: Vec<Vec<OwnedFd>>,
    timers: BinaryHeap<Reverse<(Nanos, Timer)>>,
    /// The idle client connections to each proxy.
    idle: Vec<Vec<Token>>,
    /// The connection of each request that is in flight.
    in_flight: Vec<Option<Token>>,
    /// For each request, the number of its attempts that a server may have processed.
    processed: Vec<u32>,
    /// When the first server last received a health check, or else when the first request was
    /// forwarded.
    last_check: Option<Instant>,
    run: TrialResult,
}

/// Returns a free address for a proxy.
///
/// Each proxy gets its own IP address, which no client uses, because HAProxy would silently share a
/// port with another process. That includes the proxies of trials that run concurrently.
pub fn free_proxy_address() -> io::Result<SocketAddrV4> {
    static PROXY_COUNT: AtomicUsize = AtomicUsize::new(0);
    let number = PROXY_COUNT.fetch_add(1, Relaxed) % SERVERS_PER_SUBNET;
    let [a, b] = NETWORK;
    let address = Ipv4Addr::new(a, b, 255, number as u8 + 1);
    port(&listen_on(SocketAddrV4::new(address, 0))?).map(|port| SocketAddrV4::new(address, port))
}

/// The periodic timer of a simulated load balancer.
struct TimerPhase {
    /// The time between two ticks.
    interval_ns: Nanos,
    /// The time of the first tick.
    first_ns: Nanos,
}

/// Returns the health check timer of the simulation's first load balancer, or else its outlier
/// detection timer. Without a timer to align with, the interval is 1 ns.
fn timer_phase(params: &RunParams) -> TimerPhase {
    let checks = params
        .health
        .health_checks
        .map(|checks| (checks.interval_ns, Purpose::HealthChecks));
    let sweeps = params
        .health
        .outlier_detection
        .map(|detection| (detection.interval_ns, Purpose::Ejection));
    let timer = checks
        .or(sweeps)
        .filter(|(interval_ns, _)| *interval_ns <= MAX_ALIGNED_INTERVAL_NS);
    let (interval_ns, first_ns) = timer.map_or((1, 0), |(interval_ns, purpose)| {
        let phase = params.node_stream(purpose, NodeId(0)).random::<f64>();
        (interval_ns, (phase * interval_ns as f64) as Nanos)
    });
    TimerPhase {
        interval_ns,
        first_ns,
    }
}

fn port(listener: &OwnedFd) -> io::Result<u16> {
    let address = SocketAddrV4::try_from(getsockname(listener)?)?;
    Ok(address.port())
}

impl<'a> Testbed<'a> {
    /// Creates a testbed whose servers are already listening.
    pub fn new(trial: &'a Trial<'_>, balancers: Vec<SocketAddrV4>) -> io::Result<Self> {
        let Trial {
            params, requests, ..
        } = trial;
        let [a, b] = NETWORK;
        let address = |i: usize| {
            Ipv4Addr::new(
                a,
                b,
                (i / SERVERS_PER_SUBNET) as u8,
                (i % SERVERS_PER_SUBNET) as u8 + 1,
            )
        };
        let groups = params.groups.iter();
        let groups = groups.flat_map(|group| (0..group.count).map(move |_| group));
        let backends = groups
            .zip(0..)
            .map(|(group, id)| MockBackend::new(params, group, ServerId(id)));
        let mut testbed = Self {
            params,
            requests,
            style: trial.style,
            idle: vec![Vec::new(); balancers.len()],
            balancers,
            servers: Vec::new(),
            sockets: Poller::new()?,
            backends: backends.collect(),
            black_holes: Vec::new(),
            timers: BinaryHeap::new(),
            in_flight: vec![None; requests.len()],
            processed: vec![0; requests.len()],
            last_check: None,
            run: TrialResult::default(),
        };
        let mut port = 0;
        for i in 0..testbed.backends.len() {
            let listener = listen_on(SocketAddrV4::new(address(i), port))?;
            // The first listener picks a free port, and all others reuse it.
            port = self::port(&listener)?;
            testbed.servers.push(SocketAddrV4::new(address(i), port));
            testbed.sockets.add(listener, Role::Listener(i))?;
            testbed.black_holes.push(Vec::new());
        }
        Ok(testbed)
    }

    /// Responds to health checks until the proxies are `ready` and their timers have the same phase
    /// as at the start of the simulation. Returns that moment.
    ///
    /// The phase matters because the impact of a fault depends on how soon the next check comes.
    fn wait(&mut self, ready: &AtomicBool, stop: &AtomicBool) -> io::Result<Instant> {
        let mut begin = None;
        while !stop.load(Relaxed) {
            let now = Instant::now();
            if begin.is_none() && ready.load(Relaxed) {
                let TimerPhase {
                    interval_ns,
                    first_ns,
                } = timer_phase(self.params);
                let since_ns = self
                    .last_check
                    .map_or(0, |at| (now - at).as_nanos() as Nanos);
                begin = Some(
                    now + Duration::from_nanos(interval_ns - (since_ns + first_ns) % interval_ns),
                );
            }
            let left_ns = begin.map_or(POLL_INTERVAL_NS, |begin| (begin - now).as_nanos() as Nanos);
            if left_ns == 0 {
                break;
            }
            self.step(|| 0, left_ns)?;
        }
        Ok(Instant::now())
    }

    /// Fires the timers that are due, then handles socket events. Waits no longer than until
    /// `next_ns`.
    fn step(&mut self, now: impl Fn() -> Nanos, next_ns: Nanos) -> io::Result<()> {
        while let Some(Reverse((due_ns, timer))) = self.timers.peek().copied()
            && due_ns <= now()
        {
            self.timers.pop();
            self.fire(timer, due_ns)?;
        }
        let next_ns = self
            .timers
            .peek()
            .map_or(next_ns, |Reverse((due_ns, _))| next_ns.min(*due_ns));
        for token in self
            .sockets
            .wait(next_ns.saturating_sub(now()).min(POLL_INTERVAL_NS))?
        {
            self.handle_socket_event(token, now())?;
        }
        Ok(())
    }

    /// Runs the trial until all measured requests have ended. Returns the result and the start
    /// time.
    pub fn run(
        mut self,
        ready: &AtomicBool,
        stop: &AtomicBool,
    ) -> io::Result<(TrialResult, Instant)> {
        let begin = self.wait(ready, stop)?;
        let now = || begin.elapsed().as_nanos() as Nanos;
        let window = self.params.window();
        let schedule = self.params.fault_schedule.servers.iter().enumerate();
        let quantum_ns = self.params.context.ticks.quantum_ns;
        self.timers.extend(
            schedule.map(|(i, planned)| Reverse((planned.quantum * quantum_ns, Timer::Change(i)))),
        );
        let (mut next, mut measured_end) = (0, 0);
        while !stop.load(Relaxed) {
            while let Some(request) = self
                .requests
                .get(next)
                .filter(|request| request.at_ns <= now())
            {
                if self.is_measured(next) {
                    self.run.send_lags_ns.push(now() - request.at_ns);
                    measured_end = next + 1;
                }
                self.send(next)?;
                next += 1;
            }
            let has_ended = || {
                (0..measured_end)
                    .all(|number| self.in_flight[number].is_none() || !self.is_measured(number))
            };
            if now() >= self.params.limit_ns || now() >= window.end && has_ended() {
                break;
            }
            self.step(
                now,
                self.requests
                    .get(next)
                    .map_or(Nanos::MAX, |request| request.at_ns),
            )?;
        }
        Ok((self.finish(), begin))
    }

    /// Returns whether the request with this index counts in the result.
    fn is_measured(&self, number: usize) -> bool {
        let request = &self.requests[number];
        request.bad_response.is_none() && self.params.window().contains(&request.at_ns)
    }

    /// Records the requests that are still in flight, with their latency so far, and counts the
    /// duplicates.
    fn finish(mut self) -> TrialResult {
        for request in 0..self.requests.len() {
            if self.in_flight[request].is_some() {
                self.record_outcome(request, RequestOutcome::InFlight, self.params.limit_ns);
            }
            let is_duplicate = self.processed[request] > 1 && !self.requests[request].is_idempotent;
            self.run.duplicates += u64::from(is_duplicate && self.is_measured(request));
        }
        self.run.latencies_ns.sort_unstable();
        self.run.send_lags_ns.sort_unstable();
        self.run
    }

    fn send(&mut self, number: usize) -> io::Result<()> {
        let Request {
            at_ns,
            node,
            key,
            is_idempotent,
            ..
        } = self.requests[number];
        let node = node as usize % self.balancers.len();
        if let Some(timeout_ns) = self.params.workload.attempts.timeout_ns {
            self.timers
                .push(Reverse((at_ns + timeout_ns, Timer::ClientTimeout(number))));
        }
        let role = Role::Client {
            node,
            request: Some(number),
        };
        let idle = std::iter::from_fn(|| self.idle[node].pop());
        let idle = idle
            .into_iter()
            .find(|token| self.sockets.get(*token).is_some());
        let token = match idle {
            Some(token) => token,
            None => self.sockets.add(connect_to(self.balancers[node])?, role)?,
        };
        if let Some(socket) = self.sockets.get(token) {
            socket.role = role;
        }
        self.in_flight[number] = Some(token);
        // Without keys in the workload, give each request its own path so that hashing spreads
        // them.
        let key = if key == 0 { number as u64 } else { key };
        let head = format!("/{key:x} HTTP/1.1\r\nHost: lbsim\r\nX-Lbsim: {number}\r\n");
        let text = if is_idempotent {
            format!("GET {head}\r\n")
        } else {
            format!(
                "POST {head}Content-Length: {}\r\n\r\n{POST_BODY}",
                POST_BODY.len()
            )
        };
        self.sockets.write(token, text.as_bytes());
        Ok(())
    }

    fn record_outcome(&mut self, number: usize, outcome: RequestOutcome, at_ns: Nanos) {
        let arrived_ns = self.requests[number].at_ns;
        if self.in_flight[number].take().is_none() || !self.is_measured(number) {
            return;
        }
        self.run.counts.arrived += 1;
        self.run.counts.by_outcome[outcome as usize] += 1;
        if outcome.has_latency() {
            self.run.latencies_ns.push(at_ns.saturating_sub(arrived_ns));
        }
    }

    fn fire(&mut self, timer: Timer, at_ns: Nanos) -> io::Result<()> {
        match timer {
            Timer::Respond {
                id,
                generation,
                token,
            } => {
                match self.backends[id].finish(token, generation, at_ns) {
                    Progress::NoResponse => {}
                    Progress::Waits(rest_ns) => self.run_job(id, token, at_ns, rest_ns),
                    Progress::Done if self.style == ResponseStyle::Streamed => {
                        self.sockets.write(token, STREAMED_BODY);
                    }
                    Progress::Done => self.respond(token, 200),
                }
                // Use the planned time, so that a late timer does not delay the queued requests.
                self.start_queued(id, at_ns);
            }
            Timer::EndThrottle(id) => {
                self.backends[id].end_throttle();
                self.start_queued(id, at_ns);
            }
            Timer::ClientTimeout(number) => {
                if let Some(token) = self.in_flight[number] {
                    self.record_outcome(number, RequestOutcome::TimedOut, at_ns);
                    self.sockets.remove(token);
                }
            }
            Timer::Change(number) => {
                let planned = &self.params.fault_schedule.servers[number];
                for id in planned.first..planned.end {
                    self.change(id as usize, planned.change, at_ns)?;
                }
            }
        }
        Ok(())
    }

    /// Starts queued jobs on server `id` while it has free slots and cores.
    fn start_queued(&mut self, id: usize, at_ns: Nanos) {
        while let Some(action) = self.backends[id].start_next(at_ns) {
            match action {
                CpuAction::Run(token, length_ns) => self.run_job(id, token, at_ns, length_ns),
                CpuAction::Throttle(until_ns) => {
                    self.timers
                        .push(Reverse((until_ns, Timer::EndThrottle(id))));
                }
            }
        }
    }

    /// Lets the job on the connection `token` run for `length_ns`, after any pause of server `id`.
    fn run_job(&mut self, id: usize, token: Token, at_ns: Nanos, length_ns: Nanos) {
        let timer = Timer::Respond {
            id,
            generation: self.backends[id].generation,
            token,
        };
        let start_ns = at_ns.max(self.backends[id].resumes_ns);
        self.timers.push(Reverse((start_ns + length_ns, timer)));
    }

    /// Delays the responses to all jobs that server `id` is serving.
    fn postpone_responses(&mut self, id: usize, delay_ns: Nanos) {
        let mut timers = std::mem::take(&mut self.timers).into_vec();
        for Reverse((due_ns, timer)) in &mut timers {
            if matches!(timer, Timer::Respond { id: server, .. } if *server == id) {
                *due_ns += delay_ns;
            }
        }
        self.timers = timers.into();
    }

    fn respond(&mut self, token: Token, status: u16) {
        let text = format!("HTTP/1.1 {status} lbsim\r\nContent-Length: 0\r\n\r\n");
        self.sockets.write(token, text.as_bytes());
    }

    /// Applies a fault or a recovery to server `id` and its sockets.
    fn change(&mut self, id: usize, change: ServerChange, at_ns: Nanos) -> io::Result<()> {
        self.backends[id].change(change);
        let is_listener = |role| role == Role::Listener(id);
        let listener = |sockets: &mut Poller<Role>| {
            let tokens = sockets.all(is_listener);
            tokens.into_iter().find_map(|token| sockets.remove(token))
        };
        match change {
            ServerChange::Crash(CrashMode::Exit) | ServerChange::Kill => {
                let belongs_to_server = |role| {
                    is_listener(role)
                        || matches!(role, Role::Server { id: server, .. } if server == id)
                };
                for token in self.sockets.all(belongs_to_server) {
                    self.sockets.remove(token);
                }
            }
            ServerChange::Crash(CrashMode::Unreachable) => {
                if let Some(listener) = listener(&mut self.sockets) {
                    self.black_holes[id] = black_hole(listener, self.servers[id])?;
                }
            }
            ServerChange::Recover | ServerChange::Open | ServerChange::Join => {
                drop(listener(&mut self.sockets));
                self.black_holes[id].clear();
                self.sockets
                    .add(listen_on(self.servers[id])?, Role::Listener(id))?;
            }
            ServerChange::PauseUntil(end_ns) => self.postpone_responses(id, end_ns - at_ns),
            _ => {}
        }
        Ok(())
    }

    /// Accepts connections or processes the received messages on a socket that is ready.
    fn handle_socket_event(&mut self, token: Token, at_ns: Nanos) -> io::Result<()> {
        let Some(socket) = self.sockets.get(token) else {
            return Ok(());
        };
        if let Role::Listener(id) = socket.role {
            return self.sockets.accept(
                token,
                Role::Server {
                    id,
                    generation: self.backends[id].generation,
                },
            );
        }
        let is_open = socket.exchange();
        while let Some(socket) = self.sockets.get(token)
            && let Some(head) = socket.head()
        {
            match socket.role {
                Role::Server { id, generation } => {
                    self.handle_request(token, (id, generation), &head, at_ns);
                }
                Role::Client {
                    node,
                    request: Some(number),
                } => {
                    socket.role = Role::Client {
                        node,
                        request: None,
                    };
                    let outcome = match head.split(' ').nth(1) {
                        Some("200") => RequestOutcome::Ok,
                        Some("502") => RequestOutcome::Lost,
                        Some("503") => RequestOutcome::Refused,
                        Some("504") => RequestOutcome::TimedOut,
                        _ => RequestOutcome::Failed,
                    };
                    if outcome == RequestOutcome::Ok {
                        self.idle[node].push(token);
                    } else {
                        // An error response may have a chunked body, which is not parsed, so the
                        // connection cannot be reused.
                        self.sockets.remove(token);
                    }
                    self.record_outcome(number, outcome, at_ns);
                }
                _ => {}
            }
        }
        if !is_open && let Some(socket) = self.sockets.get(token) {
            if let Role::Client {
                request: Some(number),
                ..
            } = socket.role
            {
                self.record_outcome(number, RequestOutcome::Lost, at_ns);
            }
            self.sockets.remove(token);
        }
        Ok(())
    }

    /// Handles a request or a health check on a connection that server `id` accepted in
    /// `generation`.
    fn handle_request(
        &mut self,
        token: Token,
        (id, generation): (usize, u32),
        head: &str,
        at_ns: Nanos,
    ) {
        let label = header(head, "x-lbsim");
        if self.last_check.is_none() || id == 0 && label.is_none() {
            self.last_check = Some(Instant::now());
        }
        let request = label.and_then(|label| {
            let number: usize = label.parse().ok()?;
            Some((number, *self.requests.get(number)?))
        });
        let job = request.map_or(Job::Check, |(_, request)| {
            request
                .bad_response
                .map_or(Job::Request(request.work), Job::BadRequest)
        });
        // A connection from before a hang stays open, but gets no response.
        let admission = if generation == self.backends[id].generation {
            self.backends[id].submit(token, job)
        } else {
            Admission::Accepted
        };
        if let Some((number, request)) = request {
            self.run.served += u64::from(self.params.window().contains(&request.at_ns));
            self.processed[number] += u32::from(admission != Admission::Full);
        }
        match admission.status() {
            Some(500) if self.style == ResponseStyle::NotFound => self.respond(token, 404),
            Some(status) => self.respond(token, status),
            None => {
                if self.style == ResponseStyle::Streamed {
                    self.sockets.write(token, STREAMED_HEAD);
                }
                self.start_queued(id, at_ns);
            }
        }
    }
}

#[cfg(test)]
mod tests;
