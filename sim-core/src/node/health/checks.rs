//! Active health checks ([`HealthChecks`]): a load balancer asks each server whether it is up.
//!
//! Checks leave in control steps, travel like requests, and their results count from the next control step on. A server
//! that is down refuses: the check fails after a round trip. Without an answer it fails after its timeout.
//!
//! A server that was added is judged by its first check alone, the others by several in a row.

use crate::base::ids::{NodeId, ServerId};
use crate::base::rng::{Purpose, RngExt, Stream};
use crate::base::time::Nanos;
use crate::base::timing_wheel::Wheel;
use crate::config::setup::Setup;
use crate::config::{HealthChecks, NextCheck};
use crate::messages::{Dispatch, Message, Status};

/// Traffic of a check, both directions [bytes]: twice a TCP/IP header of 40 and a line.
pub const CHECK_BYTES: u64 = 160;

/// Above all numbers of attempts, so that simultaneous messages of a load balancer have different ones.
const FIRST_NUMBER: u32 = 1 << 31;

#[derive(Clone, Debug)]
pub struct Checks {
    node: u32,
    config: HealthChecks,
    stream: Stream,
    servers: Vec<Checked>,
    /// By quantum.
    timers: Wheel<Timer>,
    /// Those of the present control step that send checks.
    due: Vec<Timer>,
    /// Results since the last control step.
    ended: Vec<Ended>,
    /// Servers that responses have taken out since then, with the time [ns].
    taken_out: Vec<(ServerId, Nanos)>,
    next_number: u32,
    /// Of the servers in use, and of the others.
    rounds: [Round; 2],
    /// Checks that leave now: when each arrives at its server [ns], and the message.
    pub sent: Vec<(Nanos, Dispatch)>,
}

#[derive(Clone, Debug, Default)]
struct Checked {
    /// Successes in a row, or minus the failures in a row.
    streak: i32,
    /// It was added, and no check has ended since.
    is_new: bool,
    /// Number of the check on its way; 0: none.
    awaited: u32,
    /// An answer later than this is none.
    limit_ns: Nanos,
    /// The load balancer has been down since that check was sent: its result does not count.
    is_void: bool,
    /// When the next check is due.
    due_ns: Nanos,
    /// Number of the newest timer for it: earlier ones are void.
    turn: u32,
}

/// One server is checked after the other.
#[derive(Clone, Debug, Default)]
struct Round {
    next_ns: Nanos,
    /// Servers still to check, last first.
    left: Vec<u32>,
    current: Option<u32>,
}

/// In the order within a control step.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    /// The check `number` of `entity`, a server, has no answer in time.
    Expire,
    #[default]
    Send,
    /// A round begins; `entity`: an index of `rounds`.
    Round,
    /// The next server of a round.
    Turn,
    /// The connection to a server breaks.
    Break,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Timer {
    kind: Kind,
    entity: u32,
    number: u32,
}

/// The result of a check; or a connection has broken, if `number` is 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Ended {
    pub server: ServerId,
    number: u32,
    at_ns: Nanos,
    /// `None`: there was no answer.
    status: Option<Status>,
}

impl Ended {
    pub fn passed(&self) -> bool {
        self.status == Some(Status::Ok)
    }
}

impl Checks {
    pub fn new(setup: &Setup, config: &HealthChecks, node: NodeId) -> Self {
        let mut checks = Self {
            node: node.0,
            config: *config,
            stream: setup.node_stream(Purpose::HealthChecks, node),
            servers: vec![Checked::default(); setup.servers as usize],
            timers: Wheel::new(config.interval_ns / setup.ticks.quantum_ns),
            due: Vec::new(),
            ended: Vec::new(),
            taken_out: Vec::new(),
            next_number: FIRST_NUMBER,
            rounds: Default::default(),
            sent: Vec::new(),
        };
        match config.next {
            NextCheck::Reconnect(_) => {}
            NextCheck::Rounds => {
                let phase = checks.stream.random::<f64>() * config.interval_ns as f64;
                (0..2).for_each(|round| checks.plan_round(setup, round, phase as Nanos, 0));
            }
            NextCheck::AfterEnd | NextCheck::Beat => {
                let mut phase = 0.0;
                for server in (0..setup.servers).map(ServerId) {
                    if server.0 == 0 || !config.are_together {
                        phase = checks.stream.random::<f64>() * config.interval_ns as f64;
                    }
                    checks.plan(setup, server, phase as Nanos, 0);
                }
            }
        }
        checks
    }

    /// The next control step after `quantum` in which there is something to do.
    pub fn next_due(&self, quantum: u64) -> Option<u64> {
        if self.has_ended() {
            Some(quantum + 1)
        } else {
            self.timers.next_due()
        }
    }

    /// Whether there is anything new since the last control step.
    pub const fn has_ended(&self) -> bool {
        !self.ended.is_empty() || !self.taken_out.is_empty()
    }

    /// Responses have taken a server out: it comes back as if it had failed its checks.
    pub fn take_out(&mut self, server: ServerId, at_ns: Nanos) {
        self.servers[server.index()].streak = 0;
        self.taken_out.push((server, at_ns));
    }

    fn plan(&mut self, setup: &Setup, server: ServerId, due_ns: Nanos, quantum: u64) {
        let checked = &mut self.servers[server.index()];
        checked.due_ns = due_ns;
        checked.turn = checked.turn.wrapping_add(1);
        let timer = Timer {
            kind: Kind::Send,
            entity: server.0,
            number: checked.turn,
        };
        self.timers
            .push(setup.ticks.quantum_from(due_ns).max(quantum + 1), timer);
    }

    fn plan_round(&mut self, setup: &Setup, round: u32, due_ns: Nanos, quantum: u64) {
        self.rounds[round as usize].next_ns = due_ns;
        let timer = Timer {
            kind: Kind::Round,
            entity: round,
            number: 0,
        };
        self.timers
            .push(setup.ticks.quantum_from(due_ns).max(quantum + 1), timer);
    }

    /// A server answers the check `number`.
    pub fn answer(&mut self, server: ServerId, number: u32, at_ns: Nanos, status: Status) {
        let checked = &mut self.servers[server.index()];
        if checked.awaited == number && at_ns <= checked.limit_ns {
            checked.awaited = 0;
            self.ended.push(Ended {
                server,
                number,
                at_ns,
                status: Some(status),
            });
        }
    }

    /// The connection to a server is found broken.
    pub fn lose(&mut self, server: ServerId, at_ns: Nanos) {
        if let NextCheck::Reconnect(_) = self.config.next {
            self.ended.push(Ended {
                server,
                number: 0,
                at_ns,
                status: None,
            });
        }
    }

    /// A server crashes, and resets its connections.
    pub fn lose_soon(&mut self, setup: &Setup, server: ServerId, quantum: u64) {
        if let NextCheck::Reconnect(_) = self.config.next {
            let delay_ns = setup.to_node_ns(server.0, self.node, &mut self.stream);
            let told_ns = quantum * setup.ticks.quantum_ns + delay_ns;
            let timer = Timer {
                kind: Kind::Break,
                entity: server.0,
                number: 0,
            };
            self.timers.push(setup.ticks.quantum_from(told_ns), timer);
        }
    }

    /// What has ended since the last control step, by server.
    pub fn take_ended(&mut self, setup: &Setup, quantum: u64) -> Vec<Ended> {
        for (server, at_ns) in std::mem::take(&mut self.taken_out) {
            let Checked {
                awaited, due_ns, ..
            } = self.servers[server.index()];
            // HAProxy: a check that is due later comes forward.
            if let Some(fast_ns) = self.config.fast_interval_ns
                && awaited == 0
                && at_ns + fast_ns < due_ns
            {
                self.plan(setup, server, at_ns + fast_ns, quantum - 1);
            }
        }
        self.timers.take(quantum, &mut self.due);
        self.due.sort_unstable();
        for &Timer {
            kind,
            entity,
            number,
        } in &self.due
        {
            let at_ns = match kind {
                Kind::Expire if self.servers[entity as usize].awaited == number => {
                    self.servers[entity as usize].awaited = 0;
                    self.servers[entity as usize].limit_ns
                }
                Kind::Break => quantum * setup.ticks.quantum_ns,
                _ => continue,
            };
            self.ended.push(Ended {
                server: ServerId(entity),
                number,
                at_ns,
                status: None,
            });
        }
        let mut ended = std::mem::take(&mut self.ended);
        ended.sort_unstable();
        ended
    }

    /// Counts a result, and plans the next check. Returns whether the server is `out` from now on, if that changes.
    pub fn count(&mut self, setup: &Setup, quantum: u64, ended: &Ended, out: bool) -> Option<bool> {
        let Ended {
            server,
            number,
            at_ns,
            status,
        } = *ended;
        let HealthChecks {
            next,
            fall,
            fall_on_errors,
            rise,
            ..
        } = self.config;
        let checked = &mut self.servers[server.index()];
        if number == 0 && (out || checked.awaited != 0) {
            // It is known, and the connection is being tried again.
            return None;
        }
        let passed = ended.passed();
        let is_void = std::mem::take(&mut checked.is_void);
        let is_first = std::mem::take(&mut checked.is_new);
        let streak = &mut checked.streak;
        *streak = if passed {
            (*streak).max(0) + 1
        } else {
            (*streak).min(0) - 1
        };
        let in_a_row = *streak;
        let streak = streak.unsigned_abs();
        let limit = match (status, next) {
            (_, NextCheck::Reconnect(_)) => 1,
            _ if is_first => 1,
            (Some(Status::Ok), _) => rise,
            (Some(Status::Failed | Status::Full), _) => fall_on_errors,
            _ => fall,
        };
        let changes = !is_void && out == passed && streak >= limit;
        match next {
            NextCheck::Beat => {}
            NextCheck::AfterEnd => {
                let wait_ns = self.config.wait_ns(out != changes, in_a_row);
                self.plan(setup, server, at_ns + wait_ns, quantum);
            }
            NextCheck::Rounds => {
                let round = self
                    .rounds
                    .iter()
                    .position(|round| round.current == Some(server.0));
                let turn = |round| Timer {
                    kind: Kind::Turn,
                    entity: round as u32,
                    number: 0,
                };
                self.due.extend(round.map(turn));
            }
            NextCheck::Reconnect(_) if passed => {}
            NextCheck::Reconnect(waits) => {
                let wait_ns = waits.wait_ns(streak - 1, &mut self.stream);
                self.plan(setup, server, at_ns + wait_ns, quantum);
            }
        }
        changes.then_some(!out)
    }

    /// Sends the checks that are due. `is_out`: whether a server is out of use because of its checks; `None`: it is not
    /// checked. Returns the number of checks.
    pub fn send_due(
        &mut self,
        setup: &Setup,
        quantum: u64,
        is_out: impl Fn(ServerId) -> Option<bool>,
    ) -> u64 {
        let before = self.sent.len();
        for Timer {
            kind,
            entity,
            number,
        } in std::mem::take(&mut self.due)
        {
            match kind {
                Kind::Round => {
                    let is_in = |&server: &u32| is_out(ServerId(server)) == Some(entity == 1);
                    let left = (0..setup.servers).rev().filter(is_in).collect();
                    self.rounds[entity as usize].left = left;
                    self.take_turn(setup, quantum, entity, &is_out);
                }
                Kind::Turn => self.take_turn(setup, quantum, entity, &is_out),
                Kind::Expire | Kind::Break => {}
                Kind::Send => {
                    let (server, checked) = (ServerId(entity), &self.servers[entity as usize]);
                    let next_ns = checked.due_ns + self.config.interval_ns;
                    if checked.turn != number {
                        continue;
                    }
                    let is_sent = is_out(server).is_some();
                    if is_sent {
                        self.send(setup, quantum, server);
                    }
                    if !is_sent || self.config.next == NextCheck::Beat {
                        self.plan(setup, server, next_ns, quantum);
                    }
                }
            }
        }
        (self.sent.len() - before) as u64
    }

    /// Checks the next server of a round, or ends the round.
    fn take_turn(
        &mut self,
        setup: &Setup,
        quantum: u64,
        round: u32,
        is_out: &impl Fn(ServerId) -> Option<bool>,
    ) {
        let Round {
            left,
            current,
            next_ns,
        } = &mut self.rounds[round as usize];
        *current = None;
        while let Some(server) = left.pop() {
            if is_out(ServerId(server)).is_some() {
                *current = Some(server);
                return self.send(setup, quantum, ServerId(server));
            }
        }
        // An interval after the start of this one, or at once if that is over.
        let due_ns = (*next_ns + self.config.interval_ns).max(quantum * setup.ticks.quantum_ns);
        self.plan_round(setup, round, due_ns, quantum);
    }

    fn send(&mut self, setup: &Setup, quantum: u64, server: ServerId) {
        let number = self.next_number;
        self.next_number = number.wrapping_add(1).max(FIRST_NUMBER);
        let sent_ns = quantum * setup.ticks.quantum_ns;
        let limit_ns = sent_ns + self.config.timeout_ns;
        let checked = &mut self.servers[server.index()];
        (checked.awaited, checked.limit_ns) = (number, limit_ns);
        let timer = Timer {
            kind: Kind::Expire,
            entity: server.0,
            number,
        };
        self.timers
            .push(setup.ticks.quantum_from(limit_ns).max(quantum + 1), timer);
        let arrival_ns = sent_ns + setup.to_server_ns(self.node, server.0, &mut self.stream);
        let delay_ns = setup.to_node_ns(server.0, self.node, &mut self.stream);
        let check = Dispatch::new(0, self.node, server.0, number, Message::Check(delay_ns));
        self.sent.push((arrival_ns, check));
    }

    /// A server was added: it is checked soon. Returns whether it is out until it passes.
    pub fn welcome(&mut self, setup: &Setup, server: ServerId, quantum: u64) -> bool {
        let checked = &mut self.servers[server.index()];
        (checked.is_new, checked.streak) = (true, 0);
        if checked.awaited == 0 && matches!(self.config.next, NextCheck::AfterEnd | NextCheck::Beat)
        {
            self.plan(setup, server, quantum * setup.ticks.quantum_ns, quantum);
        }
        self.config.new_servers_are_out
    }

    /// The load balancer stops.
    pub fn reset(&mut self) {
        for checked in &mut self.servers {
            (checked.streak, checked.is_void) = (0, checked.awaited != 0);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::fleet;

    /// Letters are the results of checks: passed, error, none. Below: whether the server is in or out after each.
    #[test]
    fn results_in_a_row_take_a_server_out_and_back() {
        for (settings, is_new, results, expected) in [
            (
                "{ interval = '1s' }",
                false,
                "++--+---+-++-+",
                "iiiiiiiooooiii",
            ),
            (
                "{ interval = '1s', fall_on_errors = 1 }",
                false,
                "+-e-+e+-+++",
                "iioooooooii",
            ),
            // The first check of a new server decides alone.
            ("{ interval = '1s' }", true, "-+++--", "ooiiii"),
            (
                "{ interval = '1s', new_servers = 'out' }",
                true,
                "+--",
                "iii",
            ),
        ] {
            let setup = Setup::new(&fleet(&format!("health_checks = {settings}")), 0, 0);
            let config = setup.health.health_checks.expect("given");
            let mut checks = Checks::new(&setup, &config, NodeId(0));
            let server = ServerId(0);
            let mut out = is_new && checks.welcome(&setup, server, 0);
            let see = |result| {
                let status = match result {
                    '+' => Some(Status::Ok),
                    'e' => Some(Status::Failed),
                    _ => None,
                };
                let ended = Ended {
                    server,
                    number: 1,
                    at_ns: 0,
                    status,
                };
                out = checks.count(&setup, 0, &ended, out).unwrap_or(out);
                if out { 'o' } else { 'i' }
            };
            assert_eq!(
                results.chars().map(see).collect::<String>(),
                expected,
                "{settings}"
            );
        }
    }
}
