//! Emulated servers and clients around a real load balancer, in one thread: all times are of one clock.

#![expect(clippy::disallowed_types, reason = "real programs live in real time")]

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::io;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

use rustix::fd::OwnedFd;
use rustix::net::getsockname;
use sim_core::base::ids::{NodeId, ServerId};
use sim_core::base::rng::{Purpose, RngExt};
use sim_core::base::time::{MILLISECOND, Nanos, SECOND};
use sim_core::config::fault_schedule::{Change, End};
use sim_core::config::setup::Setup;
use sim_core::model::result::Outcome;

use crate::server::{Ask, Server};
use crate::sockets::{Sockets, Token, connecting, deaf, listening};
use crate::{Request, Run};

/// Emulated servers have an address each in this network, which no program uses by itself.
const NET: [u8; 2] = [127, 77];
/// Servers in a part of it.
const PART: usize = 250;
/// After this time it looks whether it is to begin or to stop [ns].
const LOOKS_NS: Nanos = 50 * MILLISECOND;
/// For a timer with a longer interval nobody waits [ns].
const WAITS_NS: Nanos = 60 * SECOND;

#[derive(Clone, Copy, PartialEq)]
enum Role {
    Listener(usize),
    /// From a load balancer to a server, in a life of that.
    Server(usize, u32),
    /// To a load balancer, with the request under way.
    Client(usize, Option<usize>),
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Due {
    /// A server has finished what came over a connection, in a life of it.
    Answer(usize, u32, Token),
    /// Number in the plan.
    Change(usize),
    /// The client of a request waits no longer.
    GiveUp(usize),
}

pub struct Bench<'a> {
    setup: &'a Setup,
    requests: &'a [Request],
    /// Where the load balancers listen.
    balancers: Vec<SocketAddrV4>,
    pub servers: Vec<SocketAddrV4>,
    sockets: Sockets<Role>,
    states: Vec<Server<'a>>,
    /// Of servers whose machine is gone.
    gone: Vec<Vec<OwnedFd>>,
    due: BinaryHeap<Reverse<(Nanos, Due)>>,
    idle: Vec<Vec<Token>>,
    /// Where each request is under way.
    under_way: Vec<Option<Token>>,
    /// When the first server was last checked, or else the load balancer first passed a request on.
    checked: Option<Instant>,
    run: Run,
}

/// A free port at an address of its own: HAProxy would share one with others. No client has such an address.
pub fn free(number: usize) -> io::Result<SocketAddrV4> {
    let [a, b] = NET;
    let address = Ipv4Addr::new(a, b, 255, number as u8 + 1);
    port(&listening(SocketAddrV4::new(address, 0))?).map(|port| SocketAddrV4::new(address, port))
}

/// Of the first load balancer in the simulation: the time between its health checks, or else between its looks at outliers, and
/// when the first one comes [ns].
pub fn timer(setup: &Setup) -> (Nanos, Nanos) {
    let checks = setup
        .health
        .health_checks
        .map(|own| (own.interval_ns, Purpose::HealthChecks));
    let looks = setup
        .health
        .outlier_ejection
        .map(|own| (own.interval_ns, Purpose::Ejection));
    let own = checks
        .or(looks)
        .filter(|(interval_ns, _)| *interval_ns <= WAITS_NS);
    own.map_or((1, 0), |(interval_ns, purpose)| {
        let phase = setup.node_stream(purpose, NodeId(0)).random::<f64>();
        (interval_ns, (phase * interval_ns as f64) as Nanos)
    })
}

fn port(listener: &OwnedFd) -> io::Result<u16> {
    let address = SocketAddrV4::try_from(getsockname(listener)?)?;
    Ok(address.port())
}

impl<'a> Bench<'a> {
    /// Its servers listen from now on.
    pub fn new(
        setup: &'a Setup,
        requests: &'a [Request],
        balancers: Vec<SocketAddrV4>,
    ) -> io::Result<Self> {
        let [a, b] = NET;
        let address = |i: usize| Ipv4Addr::new(a, b, (i / PART) as u8, (i % PART) as u8 + 1);
        let groups = setup.groups.iter();
        let groups = groups.flat_map(|group| (0..group.count).map(move |_| group));
        let states = groups
            .zip(0..)
            .map(|(group, id)| Server::new(setup, group, ServerId(id)));
        let mut bench = Self {
            setup,
            requests,
            idle: vec![Vec::new(); balancers.len()],
            balancers,
            servers: Vec::new(),
            sockets: Sockets::new()?,
            states: states.collect(),
            gone: Vec::new(),
            due: BinaryHeap::new(),
            under_way: vec![None; requests.len()],
            checked: None,
            run: Run::default(),
        };
        let mut port = 0;
        for i in 0..bench.states.len() {
            let listener = listening(SocketAddrV4::new(address(i), port))?;
            // The first one finds a port that is free for all.
            port = self::port(&listener)?;
            bench.servers.push(SocketAddrV4::new(address(i), port));
            bench.sockets.add(listener, Role::Listener(i))?;
            bench.gone.push(Vec::new());
        }
        Ok(bench)
    }

    /// Answers health checks until the load balancers are `ready`, and then until their timers stand as at the start of the
    /// simulation: how much an accident costs depends on when the next check comes.
    fn wait(&mut self, ready: &AtomicBool, stop: &AtomicBool) -> io::Result<Instant> {
        let mut begin = None;
        while !stop.load(Relaxed) {
            let now = Instant::now();
            if begin.is_none() && ready.load(Relaxed) {
                let (interval_ns, first_ns) = timer(self.setup);
                let since_ns = self.checked.map_or(0, |at| (now - at).as_nanos() as Nanos);
                begin = Some(
                    now + Duration::from_nanos(interval_ns - (since_ns + first_ns) % interval_ns),
                );
            }
            let left_ns = begin.map_or(LOOKS_NS, |begin| (begin - now).as_nanos() as Nanos);
            if left_ns == 0 {
                break;
            }
            self.step(|| 0, left_ns)?;
        }
        Ok(Instant::now())
    }

    /// Does what is due, and waits for sockets, at most until `next_ns`.
    fn step(&mut self, now: impl Fn() -> Nanos, next_ns: Nanos) -> io::Result<()> {
        while let Some(Reverse((due_ns, due))) = self.due.peek().copied()
            && due_ns <= now()
        {
            self.due.pop();
            self.happen(due, due_ns)?;
        }
        let next_ns = self
            .due
            .peek()
            .map_or(next_ns, |Reverse((due_ns, _))| next_ns.min(*due_ns));
        for token in self
            .sockets
            .wait(next_ns.saturating_sub(now()).min(LOOKS_NS))?
        {
            self.ready(token, now())?;
        }
        Ok(())
    }

    /// Serves until all requests have ended that count. Also returns when the first one could come.
    pub fn run(mut self, ready: &AtomicBool, stop: &AtomicBool) -> io::Result<(Run, Instant)> {
        let begin = self.wait(ready, stop)?;
        let now = || begin.elapsed().as_nanos() as Nanos;
        let window = self.setup.window();
        let plan = self.setup.plan.servers.iter().enumerate();
        let quantum_ns = self.setup.ticks.quantum_ns;
        self.due
            .extend(plan.map(|(i, own)| Reverse((own.quantum * quantum_ns, Due::Change(i)))));
        let (mut next, mut counted) = (0, 0);
        while !stop.load(Relaxed) {
            while let Some(request) = self.requests.get(next).filter(|own| own.at_ns <= now()) {
                if window.contains(&request.at_ns) {
                    self.run.late_ns.push(now() - request.at_ns);
                    counted = next + 1;
                }
                self.send(next)?;
                next += 1;
            }
            let has_ended = || self.under_way[..counted].iter().all(Option::is_none);
            if now() >= self.setup.limit_ns || now() >= window.end && has_ended() {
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

    /// What has no answer yet has waited until now.
    fn finish(mut self) -> Run {
        for request in 0..self.requests.len() {
            if self.under_way[request].is_some() {
                self.ended(request, Outcome::InFlight, self.setup.limit_ns);
            }
        }
        self.run.took_ns.sort_unstable();
        self.run.late_ns.sort_unstable();
        self.run
    }

    fn send(&mut self, number: usize) -> io::Result<()> {
        let Request {
            at_ns, node, key, ..
        } = self.requests[number];
        let node = node as usize % self.balancers.len();
        if let Some(timeout_ns) = self.setup.workload.attempts.timeout_ns {
            self.due
                .push(Reverse((at_ns + timeout_ns, Due::GiveUp(number))));
        }
        let role = Role::Client(node, Some(number));
        let idle = std::iter::from_fn(|| self.idle[node].pop());
        let idle = idle
            .into_iter()
            .find(|token| self.sockets.get(*token).is_some());
        let token = match idle {
            Some(token) => token,
            None => self.sockets.add(connecting(self.balancers[node])?, role)?,
        };
        if let Some(socket) = self.sockets.get(token) {
            socket.role = role;
        }
        self.under_way[number] = Some(token);
        // Where requests have no keys, each is about something else.
        let key = if key == 0 { number as u64 } else { key };
        let text = format!("GET /{key:x} HTTP/1.1\r\nHost: lbsim\r\nX-Lbsim: {number}\r\n\r\n");
        self.sockets.write(token, text.as_bytes());
        Ok(())
    }

    fn ended(&mut self, number: usize, outcome: Outcome, at_ns: Nanos) {
        let arrived_ns = self.requests[number].at_ns;
        if self.under_way[number].take().is_none() || !self.setup.window().contains(&arrived_ns) {
            return;
        }
        self.run.counts.arrived += 1;
        self.run.counts.by_outcome[outcome as usize] += 1;
        if outcome.has_latency() {
            self.run.took_ns.push(at_ns.saturating_sub(arrived_ns));
        }
    }

    fn happen(&mut self, due: Due, at_ns: Nanos) -> io::Result<()> {
        match due {
            Due::Answer(id, life, token) => {
                if self.states[id].end(life) {
                    self.answer(token, 200);
                    // From when the slot was free: a late timer delays no other request.
                    self.begin(id, at_ns);
                }
            }
            Due::GiveUp(number) => {
                if let Some(token) = self.under_way[number] {
                    self.ended(number, Outcome::TimedOut, at_ns);
                    self.sockets.remove(token);
                }
            }
            Due::Change(number) => {
                let planned = &self.setup.plan.servers[number];
                for id in planned.first..planned.end {
                    self.change(id as usize, planned.change)?;
                }
            }
        }
        Ok(())
    }

    fn begin(&mut self, id: usize, at_ns: Nanos) {
        while let Some((token, takes_ns)) = self.states[id].begin() {
            let due = Due::Answer(id, self.states[id].life, token);
            self.due.push(Reverse((at_ns + takes_ns, due)));
        }
    }

    fn answer(&mut self, token: Token, status: u16) {
        let text = format!("HTTP/1.1 {status} lbsim\r\nContent-Length: 0\r\n\r\n");
        self.sockets.write(token, text.as_bytes());
    }

    fn change(&mut self, id: usize, change: Change) -> io::Result<()> {
        self.states[id].change(change);
        let is_listener = |role| role == Role::Listener(id);
        let listener = |sockets: &mut Sockets<Role>| {
            let tokens = sockets.all(is_listener);
            tokens.into_iter().find_map(|token| sockets.remove(token))
        };
        match change {
            Change::Crash(End::Refusing) => {
                let is_own =
                    |role| is_listener(role) || matches!(role, Role::Server(own, _) if own == id);
                for token in self.sockets.all(is_own) {
                    self.sockets.remove(token);
                }
            }
            Change::Crash(End::Vanished) => {
                if let Some(listener) = listener(&mut self.sockets) {
                    self.gone[id] = deaf(listener, self.servers[id])?;
                }
            }
            Change::Recover | Change::Open | Change::Join => {
                drop(listener(&mut self.sockets));
                self.gone[id].clear();
                self.sockets
                    .add(listening(self.servers[id])?, Role::Listener(id))?;
            }
            _ => {}
        }
        Ok(())
    }

    /// Something has happened to a socket.
    fn ready(&mut self, token: Token, at_ns: Nanos) -> io::Result<()> {
        let Some(socket) = self.sockets.get(token) else {
            return Ok(());
        };
        if let Role::Listener(id) = socket.role {
            return self
                .sockets
                .accept(token, Role::Server(id, self.states[id].life));
        }
        let is_open = socket.exchange();
        while let Some(socket) = self.sockets.get(token)
            && let Some(head) = socket.head()
        {
            match socket.role {
                Role::Server(id, life) if life == self.states[id].life => {
                    self.asked(token, id, &head, at_ns);
                }
                Role::Client(node, Some(number)) => {
                    socket.role = Role::Client(node, None);
                    let outcome = match head.split(' ').nth(1) {
                        Some("200") => Outcome::Ok,
                        Some("502") => Outcome::Lost,
                        Some("503") => Outcome::Refused,
                        Some("504") => Outcome::TimedOut,
                        _ => Outcome::Failed,
                    };
                    if outcome == Outcome::Ok {
                        self.idle[node].push(token);
                    } else {
                        // A text follows.
                        self.sockets.remove(token);
                    }
                    self.ended(number, outcome, at_ns);
                }
                _ => {}
            }
        }
        if !is_open && let Some(socket) = self.sockets.get(token) {
            if let Role::Client(_, Some(number)) = socket.role {
                self.ended(number, Outcome::Lost, at_ns);
            }
            self.sockets.remove(token);
        }
        Ok(())
    }

    /// A load balancer asks a server.
    fn asked(&mut self, token: Token, id: usize, head: &str, at_ns: Nanos) {
        let number = head.lines().find_map(|line| {
            let (name, value) = line.split_once(": ")?;
            name.eq_ignore_ascii_case("x-lbsim").then_some(value)
        });
        if self.checked.is_none() || id == 0 && number.is_none() {
            self.checked = Some(Instant::now());
        }
        let request = number.and_then(|number| self.requests.get(number.parse::<usize>().ok()?));
        let counts = request.is_some_and(|request| self.setup.window().contains(&request.at_ns));
        self.run.served += u64::from(counts);
        let ask = request.map_or(Ask::Check, |request| Ask::Request(request.demand));
        match self.states[id].ask(token, ask) {
            Some(status) => self.answer(token, status),
            None => self.begin(id, at_ns),
        }
    }
}
