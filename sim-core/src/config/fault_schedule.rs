//! When faults change servers, heartbeats, load balancers and links.
//!
//! Every change happens at a multiple of the quantum. At one moment faults end before others start, so that a fault may
//! start when another ends. Otherwise the order is that of the scenario.

use std::collections::BTreeMap;
use std::iter::successors;
use std::ops::Range;

use self::ReportChange::{Delay, Inconsistent, Lie, Loss};
use super::{FaultKind, Inconsistency, Scenario, Side, Slowdown, Targets, all_faults};
use crate::base::time::Nanos;
use crate::base::time_grid::Ticks;

/// All changes of a run, each list in order of time.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Plan {
    pub servers: Vec<Planned<Change>>,
    /// When servers that stop in peace close their connections, by server [ns].
    goodbyes: Vec<(u32, Nanos)>,
    pub reports: Vec<Planned<ReportChange>>,
    pub nodes: Vec<Planned<NodeChange>>,
    pub links: Vec<PlannedCut>,
    /// [`PlannedCut::partition`] is an index into them.
    pub partitions: Vec<Partition>,
    pub reconnects: Vec<Reconnect>,
    /// How many each server refuses.
    pub bad_requests: Vec<Planned<u32>>,
}

/// As in [`FaultKind::Reconnect`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Reconnect {
    pub at_ns: Nanos,
    pub clients: u32,
    pub within_ns: Nanos,
}

/// A change of the servers or load balancers `first..end`.
#[derive(Clone, Debug, PartialEq)]
pub struct Planned<C> {
    /// Time [quanta].
    pub quantum: u64,
    pub first: u32,
    pub end: u32,
    pub change: C,
}

/// A change of a server.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Change {
    /// Requests in the server are lost.
    Crash(End),
    Recover,
    /// For requests that start service from now on.
    Slow(Slowdown),
    /// Ends `Slow`.
    Heal,
    /// This share of the requests gets an error at once, and of the health checks, unless they pass.
    FailFast {
        share: f64,
        passes_checks: bool,
    },
    /// Ends `FailFast`.
    Sound,
    Slots(u32),
    /// Ends `Slots`.
    AllSlots,
    /// A new server. It may have the id of one that has left.
    Join,
    /// The server announces that it wants no new requests.
    Drain,
    /// Ends `Drain`.
    Resume,
    /// Like `Drain`, for good.
    Leave,
    /// The server is told to stop: it serves on, and fails its health checks.
    Stop,
    /// The server refuses new requests, and finishes the others.
    Close,
    /// A new process takes the place of a closed one.
    Open,
}

/// What load balancers see of a server that has crashed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum End {
    /// Its connections are reset, and new ones refused.
    #[default]
    Refusing,
    /// It accepts connections, and nothing else comes.
    Hanging,
    /// With its machine: nobody accepts connections, until the load balancer gives up.
    Vanished,
}

impl End {
    const fn new(is_silent: bool, vanishes: bool) -> Self {
        match (is_silent, vanishes) {
            (_, true) => Self::Vanished,
            (true, _) => Self::Hanging,
            _ => Self::Refusing,
        }
    }
}

/// A change of the heartbeats of a server.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum ReportChange {
    /// Probability.
    Loss(f64),
    /// [ns].
    Delay(Nanos),
    /// Factors of the load and of the latency.
    Lie(Option<[f64; 2]>),
    /// With the share of such heartbeats.
    Inconsistent(Option<(Inconsistency, f64)>),
}

/// A change of a load balancer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeChange {
    Crash,
    /// With an empty view.
    Recover,
    /// After telling the others.
    Leave,
    /// For the first time or again.
    Join,
}

/// Start or end of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PlannedCut {
    /// Time [quanta].
    pub quantum: u64,
    pub partition: u32,
    pub begins: bool,
}

/// Added to the number of a partition for its second side, so that both sides have different random numbers.
pub(super) const OTHER_SIDE: usize = 1 << 31;

/// Messages between the two sides are lost.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Partition {
    pub a: Members,
    pub b: Members,
    /// Only messages from `a` to `b` are lost.
    pub one_way: bool,
}

/// One side of a partition, as ascending ranges of ids.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Members {
    pub nodes: Vec<Range<u32>>,
    pub servers: Vec<Range<u32>>,
}

impl Members {
    pub fn has_node(&self, node: u32) -> bool {
        self.nodes.iter().any(|range| range.contains(&node))
    }

    pub fn has_server(&self, server: u32) -> bool {
        self.servers.iter().any(|range| range.contains(&server))
    }

    pub(super) fn new(side: &Side, scenario: &Scenario, number: usize) -> Self {
        let ids = |targets: &Option<Targets>, total| {
            targets
                .iter()
                .flat_map(|targets| targets.ids(scenario, number, total))
                .collect()
        };
        Self {
            nodes: ids(&side.nodes, scenario.nodes.count),
            servers: ids(&side.servers, scenario.configured_count()),
        }
    }
}

/// Servers in the order of their restarts: those of several zones take turns, as in a deployment.
fn in_turn(scenario: &Scenario, hit: &[Range<u32>]) -> Vec<u32> {
    let (zones, mut turns) = (scenario.server_zones(), BTreeMap::<&str, u32>::new());
    let mut turn = |server: u32| {
        let turn = turns.entry(zones.get(server as usize)?).or_default();
        *turn += 1;
        Some(*turn)
    };
    let mut servers: Vec<u32> = hit.iter().cloned().flatten().collect();
    servers.sort_by_cached_key(|server| turn(*server));
    servers
}

/// How servers stop after it was announced.
struct Stop {
    /// When they are told, if they serve on from then on [ns].
    told_ns: Option<Nanos>,
    ends_ns: Nanos,
    end: Change,
}

impl Stop {
    /// By default servers wait until load balancers know, and finish what they have. With a time, or where nobody tells load
    /// balancers, they are killed, unless these know before.
    fn new(scenario: &Scenario, hit: &[Range<u32>], at_ns: Nanos, grace_ns: Option<Nanos>) -> Self {
        let is_first = |ids: &Range<u32>| hit.first().is_some_and(|hit| ids.contains(&hit.start));
        let group = scenario.groups_by_id().find(|(ids, _)| is_first(ids));
        let pre_stop_ns = group.and_then(|(_, group)| group.pre_stop_ns).unwrap_or(0);
        let serves_ns = pre_stop_ns.saturating_add(grace_ns.unwrap_or(0));
        let (after_ns, end) = match (grace_ns, scenario.known_after_ns()) {
            (None, Some(known_ns)) => (known_ns, Change::Close),
            (_, Some(known_ns)) if pre_stop_ns > 0 && serves_ns >= known_ns => {
                (known_ns, Change::Close)
            }
            _ => (serves_ns, Change::Crash(End::Refusing)),
        };
        let told_ns = grace_ns
            .filter(|ns| *ns > 0)
            .map(|_| at_ns.saturating_add(pre_stop_ns));
        Self {
            told_ns,
            ends_ns: at_ns.saturating_add(after_ns),
            end,
        }
    }

    /// `begin`: the change that announces it.
    fn put(&self, drafts: &mut Vec<Draft<Change>>, span: &Span<'_>, begin: Change) {
        Span {
            end_ns: Some(self.ends_ns),
            ..*span
        }
        .put(drafts, begin, self.end);
        if let Some(told_ns) = self.told_ns.filter(|told_ns| *told_ns < self.ends_ns) {
            span.at(drafts, told_ns, true, Change::Stop);
        }
    }
}

impl Plan {
    /// Of a checked scenario, whose run ends at `limit_ns`.
    pub fn new(scenario: &Scenario, ticks: &Ticks, replication: u32, limit_ns: Nanos) -> Self {
        let (mut servers, mut reports, mut nodes) = (Vec::new(), Vec::new(), Vec::new());
        let (mut plan, mut bad_requests) = (Self::default(), Vec::new());

        for (number, fault) in all_faults(scenario, replication).iter().enumerate() {
            let hit = fault.hit(scenario, number);
            let end_ns = fault
                .for_ns
                .map(|for_ns| fault.at_ns.saturating_add(for_ns));
            let span = Span {
                ticks,
                hit: &hit,
                at_ns: fault.at_ns,
                end_ns,
            };
            // All kinds are named, so that a new one does not compile until it does something.
            match &fault.kind {
                &FaultKind::Crash { silent, vanish, .. } => {
                    span.put(
                        &mut servers,
                        Change::Crash(End::new(silent, vanish)),
                        Change::Recover,
                    );
                }
                &FaultKind::Slow { slowdown, .. } => {
                    span.put(&mut servers, Change::Slow(slowdown), Change::Heal);
                }
                &FaultKind::FailFast {
                    share,
                    passes_checks,
                    ..
                } => {
                    span.put(
                        &mut servers,
                        Change::FailFast {
                            share,
                            passes_checks,
                        },
                        Change::Sound,
                    );
                }
                &FaultKind::BadRequests { requests, .. } => {
                    span.at(&mut bad_requests, fault.at_ns, false, requests);
                }
                &FaultKind::Capacity { slots, .. } => {
                    span.put(&mut servers, Change::Slots(slots), Change::AllSlots);
                }
                FaultKind::Drain { .. } => span.put(&mut servers, Change::Drain, Change::Resume),
                &FaultKind::HeartbeatLoss { share, .. } => {
                    span.put(&mut reports, Loss(share), Loss(0.0));
                }
                &FaultKind::HeartbeatDelay { by_ns, .. } => {
                    span.put(&mut reports, Delay(by_ns), Delay(0));
                }
                &FaultKind::Lie { load, latency, .. } => {
                    span.put(&mut reports, Lie(Some([load, latency])), Lie(None));
                }
                &FaultKind::Inconsistent { what, share, .. } => {
                    span.put(
                        &mut reports,
                        Inconsistent(Some((what, share))),
                        Inconsistent(None),
                    );
                }
                &FaultKind::Flap {
                    period_ns,
                    up,
                    silent,
                    ..
                } => {
                    let crash = Change::Crash(End::new(silent, false));
                    for cycle in span.cycles(period_ns, up, limit_ns) {
                        cycle.put(&mut servers, crash, Change::Recover);
                    }
                }
                FaultKind::Remove { grace_ns, .. } => {
                    let stop = Stop::new(scenario, &hit, fault.at_ns, *grace_ns);
                    plan.say_goodbye(scenario, &hit, fault.at_ns, stop.ends_ns);
                    stop.put(&mut servers, &span, Change::Leave);
                }
                FaultKind::Restart {
                    every_ns,
                    grace_ns,
                    down_ns,
                    ..
                } => {
                    let mut at_ns = fault.at_ns;
                    for server in in_turn(scenario, &hit) {
                        let range = server..server + 1;
                        let one = std::slice::from_ref(&range);
                        let stop = Stop::new(scenario, one, at_ns, *grace_ns);
                        plan.say_goodbye(scenario, one, at_ns, stop.ends_ns);
                        let span = Span {
                            hit: one,
                            at_ns,
                            ..span
                        };
                        stop.put(&mut servers, &span, Change::Drain);
                        let back_ns = stop.ends_ns.saturating_add(*down_ns);
                        span.at(&mut servers, back_ns, false, Change::Open);
                        at_ns = at_ns.saturating_add(*every_ns);
                    }
                }
                FaultKind::Add { .. } => span.at(&mut servers, fault.at_ns, false, Change::Join),
                FaultKind::NodeCrash { .. } => {
                    span.put(&mut nodes, NodeChange::Crash, NodeChange::Recover);
                }
                FaultKind::NodeLeave { .. } => {
                    span.put(&mut nodes, NodeChange::Leave, NodeChange::Join);
                }
                FaultKind::NodeJoin { .. } => {
                    span.at(&mut nodes, fault.at_ns, false, NodeChange::Join);
                }
                &FaultKind::Reconnect { clients, within_ns } => {
                    plan.reconnects.push(Reconnect {
                        at_ns: fault.at_ns,
                        clients,
                        within_ns,
                    });
                }
                FaultKind::Partition { a, b, one_way } => {
                    let (a, b) = (
                        Members::new(a, scenario, number),
                        Members::new(b, scenario, number + OTHER_SIDE),
                    );
                    plan.cut(
                        Partition {
                            a,
                            b,
                            one_way: *one_way,
                        },
                        &span,
                    );
                }
            }
        }
        plan.links.sort_by_key(|cut| (cut.quantum, cut.begins));
        plan.goodbyes.sort_unstable();
        plan.reconnects.sort_unstable();
        Self {
            servers: in_order(servers),
            reports: in_order(reports),
            nodes: in_order(nodes),
            bad_requests: in_order(bad_requests),
            ..plan
        }
    }

    /// What is on its way then still finds the server, if the grace is long enough.
    fn say_goodbye(&mut self, scenario: &Scenario, hit: &[Range<u32>], at_ns: Nanos, end: Nanos) {
        let told_ns = end
            .saturating_sub(scenario.arrived_after_ns() as Nanos)
            .max(at_ns);
        self.goodbyes.extend(
            hit.iter()
                .cloned()
                .flatten()
                .map(|server| (server, told_ns)),
        );
    }

    fn cut(&mut self, sides: Partition, span: &Span<'_>) {
        let partition = self.partitions.len() as u32;
        self.partitions.push(sides);
        for (at_ns, begins) in [(Some(span.at_ns), true), (span.end_ns, false)] {
            let quantum = at_ns.map(|at_ns| span.ticks.quantum_from(at_ns));
            self.links.extend(quantum.map(|quantum| PlannedCut {
                quantum,
                partition,
                begins,
            }));
        }
    }

    /// Adds changes behind those planned for the same moment.
    pub fn add(&mut self, changes: Vec<Planned<Change>>) {
        for change in changes {
            let at = self
                .servers
                .partition_point(|planned| planned.quantum <= change.quantum);
            self.servers.insert(at, change);
        }
    }

    /// Whether the machine of a server is gone in a quantum.
    pub fn has_vanished(&self, server: u32, quantum: u64) -> bool {
        let past = self
            .servers
            .iter()
            .take_while(|planned| planned.quantum <= quantum);
        let of_server = past.filter(|planned| (planned.first..planned.end).contains(&server));
        of_server.fold(false, |is_gone, planned| match planned.change {
            Change::Crash(end) => end == End::Vanished,
            Change::Recover | Change::Join | Change::Open => false,
            _ => is_gone,
        })
    }

    /// When a server next closes its connections in peace after `at_ns` [ns]; `Nanos::MAX`: never.
    pub fn next_goodbye_ns(&self, server: u32, at_ns: Nanos) -> Nanos {
        let next = self
            .goodbyes
            .partition_point(|&goodbye| goodbye <= (server, at_ns));
        let next = self.goodbyes.get(next).filter(|next| next.0 == server);
        next.map_or(Nanos::MAX, |&(_, told_ns)| told_ns)
    }
}

/// A change, and whether a fault starts with it.
type Draft<C> = (bool, Planned<C>);

fn in_order<C>(mut drafts: Vec<Draft<C>>) -> Vec<Planned<C>> {
    drafts.sort_by_key(|(begins, planned)| (planned.quantum, *begins));
    drafts.into_iter().map(|(_, planned)| planned).collect()
}

/// Time and targets of a fault.
#[derive(Clone, Copy)]
struct Span<'a> {
    ticks: &'a Ticks,
    hit: &'a [Range<u32>],
    at_ns: Nanos,
    end_ns: Option<Nanos>,
}

impl Span<'_> {
    /// The times in which flapping servers are down.
    fn cycles(self, period_ns: Nanos, up: f64, limit_ns: Nanos) -> impl Iterator<Item = Self> {
        let (down_ns, end_ns) = (
            (period_ns as f64 * (1.0 - up)) as Nanos,
            self.end_ns.unwrap_or(Nanos::MAX),
        );
        let starts = successors(Some(self.at_ns), move |at_ns| Some(at_ns + period_ns));
        starts
            .take_while(move |at_ns| *at_ns < end_ns.min(limit_ns))
            .filter_map(move |at_ns| {
                let up_ns = (at_ns + down_ns).min(end_ns);
                // The last cycle may end before the next quantum.
                let lasts = self.ticks.quantum_from(up_ns) > self.ticks.quantum_from(at_ns);
                lasts.then_some(Self {
                    at_ns,
                    end_ns: Some(up_ns),
                    ..self
                })
            })
    }

    fn put<C: Copy>(&self, drafts: &mut Vec<Draft<C>>, start: C, end: C) {
        self.at(drafts, self.at_ns, true, start);
        if let Some(end_ns) = self.end_ns {
            self.at(drafts, end_ns, false, end);
        }
    }

    fn at<C: Copy>(&self, drafts: &mut Vec<Draft<C>>, at_ns: Nanos, begins: bool, change: C) {
        let quantum = self.ticks.quantum_from(at_ns);
        for ids in self.hit {
            drafts.push((
                begins,
                Planned {
                    quantum,
                    first: ids.start,
                    end: ids.end,
                    change,
                },
            ));
        }
    }
}
