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
    Server {
        id: usize,
        generation: u32,
        state: ConnectionState,
    },
    /// A connection from a client to proxy `node`, with the index of the request in flight.
    Client { node: usize, request: Option<usize> },
}

/// Whether a server is handling a request on a connection.
#[derive(Clone, Copy, PartialEq)]
enum ConnectionState {
    Idle,
    Busy,
    /// The server is stopping gracefully, and closes the connection after its response.
    Closing,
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
    /// Whether the servers report their load in their responses.
    reports_load: bool,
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

/// Returns the IP address of the emulated server `id`.
const fn server_ip(id: usize) -> Ipv4Addr {
    let [a, b] = NETWORK;
    let subnet = (id / SERVERS_PER_SUBNET) as u8;
    let host = (id % SERVERS_PER_SUBNET) as u8 + 1;
    Ipv4Addr::new(a, b, subnet, host)
}

/// The periodic timer of a simulated load balancer.
struct TimerPhase {
    /// The time between two ticks.
    interval_ns: Nanos,
    /// The time of the first tick.
    first_ns: Nanos,
}

impl TimerPhase {
    /// Returns how long to delay the start of a trial, so that a real timer ticks `first_ns` after the
    /// start. That timer last ticked `since_tick_ns` ago.
    const fn start_delay_ns(&self, since_tick_ns: Nanos) -> Nanos {
        let since_aligned_start_ns = (since_tick_ns + self.first_ns) % self.interval_ns;
        self.interval_ns - since_aligned_start_ns
    }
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

    match checks.or(sweeps) {
        Some((interval_ns, purpose)) if interval_ns <= MAX_ALIGNED_INTERVAL_NS => {
            let phase = params.node_stream(purpose, NodeId(0)).random::<f64>();
            TimerPhase {
                interval_ns,
                first_ns: (phase * interval_ns as f64) as Nanos,
            }
        }
        _ => TimerPhase {
            interval_ns: 1,
            first_ns: 0,
        },
    }
}

fn port(listener: &OwnedFd) -> io::Result<u16> {
    let address = SocketAddrV4::try_from(getsockname(listener)?)?;
    Ok(address.port())
}

/// Returns the HTTP message of `request`. A header tells the server its index, `number`.
fn format_request(request: &Request, number: usize) -> String {
    // Without keys in the workload, give each request its own path so that hashing spreads them.
    let key = if request.key == 0 {
        number as u64
    } else {
        request.key
    };
    let head = format!("/{key:x} HTTP/1.1\r\nHost: lbsim\r\nX-Lbsim: {number}\r\n");

    if request.is_idempotent {
        format!("GET {head}\r\n")
    } else {
        let length = POST_BODY.len();
        format!("POST {head}Content-Length: {length}\r\n\r\n{POST_BODY}")
    }
}

/// Returns the outcome of a request from the status code in the `head` of the proxy's response.
fn parse_outcome(head: &str) -> RequestOutcome {
    match head.split(' ').nth(1) {
        Some("200") => RequestOutcome::Ok,
        Some("502") => RequestOutcome::Lost,
        Some("503") => RequestOutcome::Refused,
        Some("504") => RequestOutcome::TimedOut,
        _ => RequestOutcome::Failed,
    }
}

impl<'a> Testbed<'a> {
    /// Creates a testbed whose servers are already listening.
    pub fn new(trial: &'a Trial<'_>, balancers: Vec<SocketAddrV4>) -> io::Result<Self> {
        let Trial {
            params, requests, ..
        } = trial;
        let mut backends = Vec::new();
        for group in &params.groups {
            for _ in 0..group.count {
                let id = ServerId(backends.len() as u32);
                backends.push(MockBackend::new(params, group, id));
            }
        }

        let mut testbed = Self {
            params,
            requests,
            style: trial.style,
            reports_load: trial.reports_load,
            idle: vec![Vec::new(); balancers.len()],
            balancers,
            servers: Vec::new(),
            sockets: Poller::new()?,
            backends,
            black_holes: Vec::new(),
            timers: BinaryHeap::new(),
            in_flight: vec![None; requests.len()],
            processed: vec![0; requests.len()],
            last_check: None,
            run: TrialResult::default(),
        };

        // The first listener picks a free port, and all others reuse it.
        let mut shared_port = 0;
        for id in 0..testbed.backends.len() {
            let ip = server_ip(id);
            let listener = listen_on(SocketAddrV4::new(ip, shared_port))?;
            shared_port = port(&listener)?;

            testbed.servers.push(SocketAddrV4::new(ip, shared_port));
            testbed.sockets.add(listener, Role::Listener(id))?;
            testbed.black_holes.push(Vec::new());
        }
        Ok(testbed)
    }

    /// Responds to health checks until the proxies are `ready` and their timers have the same phase
    /// as at the start of the simulation. Returns that moment.
    ///
    /// The phase matters because the impact of a fault depends on how soon the next check comes.
    fn wait(&mut self, ready: &AtomicBool, stop: &AtomicBool) -> io::Result<Instant> {
        while !stop.load(Relaxed) && !ready.load(Relaxed) {
            self.step_before_start(POLL_INTERVAL_NS)?;
        }

        let ready_at = Instant::now();
        let since_check = self.last_check.map_or(Duration::ZERO, |at| ready_at - at);
        let delay_ns = timer_phase(self.params).start_delay_ns(since_check.as_nanos() as Nanos);
        let begin = ready_at + Duration::from_nanos(delay_ns);

        // Do not sleep instead, because the proxies would then see their health checks fail.
        while !stop.load(Relaxed) {
            let time_left = begin.saturating_duration_since(Instant::now());
            if time_left.is_zero() {
                break;
            }
            self.step_before_start(time_left.as_nanos() as Nanos)?;
        }
        Ok(Instant::now())
    }

    /// Handles socket events before the trial starts. Waits no longer than `timeout_ns`.
    fn step_before_start(&mut self, timeout_ns: Nanos) -> io::Result<()> {
        // Servers and timers count time from the start of the trial. If their clock ran already, it
        // would jump back to 0 at the start.
        self.step(|| 0, timeout_ns)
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

        let quantum_ns = self.params.context.ticks.quantum_ns;
        for (index, planned) in self.params.fault_schedule.servers.iter().enumerate() {
            let due_ns = planned.quantum * quantum_ns;
            self.timers.push(Reverse((due_ns, Timer::Change(index))));
        }

        let mut next = 0;
        // One past the index of the last measured request that has been sent.
        let mut measured_end = 0;
        while !stop.load(Relaxed) {
            while let Some(request) = self.requests.get(next)
                && request.at_ns <= now()
            {
                if self.is_measured(next) {
                    self.run.send_lags_ns.push(now() - request.at_ns);
                    measured_end = next + 1;
                }
                self.send(next)?;
                next += 1;
            }

            let is_complete = now() >= window.end && !self.has_measured_in_flight(measured_end);
            if is_complete || now() >= self.params.limit_ns {
                break;
            }

            let next_request = self.requests.get(next);
            let next_ns = next_request.map_or(Nanos::MAX, |request| request.at_ns);
            self.step(now, next_ns)?;
        }

        Ok((self.finish(), begin))
    }

    /// Returns whether one of the first `count` requests is measured and still in flight.
    fn has_measured_in_flight(&self, count: usize) -> bool {
        (0..count).any(|number| self.in_flight[number].is_some() && self.is_measured(number))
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

    /// Sends the request with this index to its proxy, on an idle connection if there is one.
    fn send(&mut self, number: usize) -> io::Result<()> {
        let request = self.requests[number];
        if let Some(timeout_ns) = self.params.handling.clients.timeout_ns {
            let due_ns = request.at_ns + timeout_ns;
            self.timers
                .push(Reverse((due_ns, Timer::ClientTimeout(number))));
        }

        let node = request.node.index() % self.balancers.len();
        let role = Role::Client {
            node,
            request: Some(number),
        };
        let token = match self.reuse_idle_connection(node, role) {
            Some(token) => token,
            None => self.sockets.add(connect_to(self.balancers[node])?, role)?,
        };
        self.in_flight[number] = Some(token);

        let text = format_request(&request, number);
        self.sockets.write(token, text.as_bytes());
        Ok(())
    }

    /// Gives `role` to an idle connection to the proxy `node`. Discards connections that have closed.
    fn reuse_idle_connection(&mut self, node: usize, role: Role) -> Option<Token> {
        while let Some(token) = self.idle[node].pop() {
            if let Some(socket) = self.sockets.get(token) {
                socket.role = role;
                return Some(token);
            }
        }
        None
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
                        self.end_response(token, STREAMED_BODY);
                    }
                    Progress::Done if self.reports_load => {
                        let report = self.backends[id].format_load_report();
                        self.respond(token, 200, &report);
                    }
                    Progress::Done => self.respond(token, 200, ""),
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

    /// Sends a response without a body. Each line of `headers` must end with CRLF.
    fn respond(&mut self, token: Token, status: u16, headers: &str) {
        let text = format!("HTTP/1.1 {status} lbsim\r\n{headers}Content-Length: 0\r\n\r\n");
        self.end_response(token, text.as_bytes());
    }

    /// Sends the last bytes of a response.
    fn end_response(&mut self, token: Token, bytes: &[u8]) {
        self.sockets.write(token, bytes);
        if self.replace_state(token, ConnectionState::Idle) == Some(ConnectionState::Closing) {
            self.sockets.remove(token);
        }
    }

    /// Sets the state of a server's connection, and returns the previous state if the connection is open.
    fn replace_state(&mut self, token: Token, new: ConnectionState) -> Option<ConnectionState> {
        match &mut self.sockets.get(token)?.role {
            Role::Server { state, .. } => Some(std::mem::replace(state, new)),
            _ => None,
        }
    }

    /// Applies a fault or a recovery to server `id` and its sockets.
    fn change(&mut self, id: usize, change: ServerChange, at_ns: Nanos) -> io::Result<()> {
        let crash_mode = self.backends[id].down;
        self.backends[id].change(change);

        let connections = self
            .sockets
            .all(|role| matches!(role, Role::Server { id: server, .. } if server == id));
        for token in connections {
            let closes_now = match change {
                ServerChange::Crash(CrashMode::Exit) | ServerChange::Kill | ServerChange::Open => {
                    true
                }
                ServerChange::Recover => crash_mode == Some(CrashMode::Hang),
                ServerChange::Close if crash_mode.is_some_and(CrashMode::is_hang) => true,
                ServerChange::Close => {
                    self.replace_state(token, ConnectionState::Closing)
                        == Some(ConnectionState::Idle)
                }
                _ => false,
            };
            if closes_now {
                self.sockets.remove(token);
            }
        }

        let is_listener = |role| role == Role::Listener(id);
        let remove_listener = |sockets: &mut Poller<Role>| {
            let tokens = sockets.all(is_listener);
            tokens.into_iter().find_map(|token| sockets.remove(token))
        };

        match change {
            ServerChange::Crash(CrashMode::Exit) | ServerChange::Kill | ServerChange::Close => {
                drop(remove_listener(&mut self.sockets));
            }
            ServerChange::Crash(CrashMode::Unreachable) => {
                if let Some(listener) = remove_listener(&mut self.sockets) {
                    self.black_holes[id] = black_hole(listener, self.servers[id])?;
                }
            }
            ServerChange::Recover | ServerChange::Open | ServerChange::Join => {
                drop(remove_listener(&mut self.sockets));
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
            let generation = self.backends[id].generation;
            return self.sockets.accept(
                token,
                Role::Server {
                    id,
                    generation,
                    state: ConnectionState::Idle,
                },
            );
        }

        let is_open = socket.exchange();
        while let Some(socket) = self.sockets.get(token)
            && let Some(head) = socket.head()
        {
            match socket.role {
                Role::Server { id, generation, .. } => {
                    self.replace_state(token, ConnectionState::Busy);
                    self.handle_request(token, id, generation, &head, at_ns);
                }
                Role::Client {
                    node,
                    request: Some(number),
                } => {
                    socket.role = Role::Client {
                        node,
                        request: None,
                    };
                    let outcome = parse_outcome(&head);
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
        id: usize,
        generation: u32,
        head: &str,
        at_ns: Nanos,
    ) {
        // The label is the index of a request. Health checks have no label.
        let label = header(head, "x-lbsim");
        let is_check_of_first_server = id == 0 && label.is_none();
        if is_check_of_first_server || self.last_check.is_none() {
            self.last_check = Some(Instant::now());
        }

        let request = label.and_then(|label| {
            let number: usize = label.parse().ok()?;
            Some((number, *self.requests.get(number)?))
        });
        let job = match request {
            Some((_, request)) => match request.bad_response {
                Some(response) => Job::BadRequest(response),
                None => Job::Request(request.work),
            },
            None => Job::Check,
        };

        // A leaked connection stays open, but gets no response.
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
            Some(500) if self.style == ResponseStyle::NotFound => self.respond(token, 404, ""),
            Some(status) => self.respond(token, status, ""),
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
