//! The FIFO model: finish times are known at admission, so no completion event exists.
//!
//! An attempt that finds `n >= capacity` others in the server starts when all but `capacity - 1` of them have left: at the
//! `(n - capacity + 1)`-th finish time (Kiefer and Wolfowitz 1955, for finish times instead of slots).

use crate::base::event_order::Sorter;
use crate::base::ids::ServerId;
use crate::base::time::Nanos;
use crate::config::setup::Setup;
use crate::messages::{Dispatch, Message, ServiceTime, Stage, Status};
use crate::model::result::ServerResult;

use super::{LatencyMean, Meters, Shift, Snapshot, overlap_ns};

/// So many servers fit into the second-level cache: no prefetching.
const NEAR: usize = 2_048;

#[derive(Debug)]
pub struct FifoServers {
    pub(super) servers: Vec<Server>,
    /// Arrivals at each server in this tick; 2 means two or more.
    callers: Vec<u8>,
    /// Attempts at servers with two or more.
    meeting: Vec<Dispatch>,
}

#[derive(Debug, Default)]
pub(super) struct Server {
    attempts: Attempts,
    latency: LatencyMean,
    /// Inside the measurement window.
    busy_ns: u64,
    /// Including rejected ones (modulo 2^32).
    pub(super) arrivals: u32,
    full: u32,
    group: u32,
}

/// Attempts by finish time, then admission. Those that have left stay until somebody asks, or room is needed.
///
/// A `VecDeque` would need a third more instructions per request.
#[derive(Debug, Default)]
struct Attempts {
    /// Finish time and time in the server [ns].
    entries: Vec<(Nanos, f32)>,
    /// Those before this one have left and are counted.
    first: usize,
}

impl Attempts {
    #[inline]
    fn present(&self) -> &[(Nanos, f32)] {
        &self.entries[self.first..]
    }

    /// When fewer than `limit` attempts are in the server, from `at_ns` on.
    #[inline]
    fn below_ns(&self, limit: u32, at_ns: Nanos) -> Nanos {
        let last = self.entries.len().checked_sub(limit as usize);
        last.map_or(at_ns, |last| at_ns.max(self.entries[last].0))
    }

    #[inline]
    fn insert(&mut self, finish_ns: Nanos, sojourn_ns: f32) {
        self.entries.push((finish_ns, sojourn_ns));
        let present = &mut self.entries[self.first..];
        let mut place = present.len() - 1;
        // Only attempts in service can finish later.
        while place > 0 && present[place - 1].0 > finish_ns {
            present[place] = present[place - 1];
            place -= 1;
        }
        present[place] = (finish_ns, sojourn_ns);
    }
}

impl FifoServers {
    pub fn new(setup: &Setup, ids: impl ExactSizeIterator<Item = ServerId>) -> Self {
        let callers = vec![0; ids.len()];
        let server = |id| Server {
            group: setup.group_of(id) as u32,
            ..Server::default()
        };
        Self {
            servers: ids.map(server).collect(),
            callers,
            meeting: Vec::new(),
        }
    }

    /// Most attempts are the only one of a tick at their server, and need no sorting.
    pub(super) fn serve(
        &mut self,
        shift: &mut Shift<'_>,
        inbox: &[Dispatch],
        sorter: &mut Sorter<Dispatch>,
    ) {
        let Self {
            servers,
            callers,
            meeting,
            ..
        } = self;
        let (servers, callers) = (&mut servers[..], &mut callers[..]);
        let is_far = servers.len() > NEAR;
        let first = shift.first;
        let index = |dispatch: &Dispatch| (dispatch.server - first) as usize;
        let mut sum = 0;
        for dispatch in inbox {
            let callers = &mut callers[index(dispatch)];
            *callers = 1 + u8::from(*callers > 0);
            if is_far {
                // Prefetches: these reads do not depend on each other, so they overlap.
                let entries = &servers[index(dispatch)].attempts.entries;
                sum ^= entries.last().map_or(0, |last| last.0);
            }
        }
        std::hint::black_box(sum);
        meeting.clear();
        for dispatch in inbox {
            let server = index(dispatch);
            if callers[server] == 1 {
                callers[server] = 0;
                servers[server].serve(shift, dispatch);
            } else {
                meeting.push(*dispatch);
            }
        }
        if meeting.is_empty() {
            return;
        }
        let by_time = |d: &Dispatch| (d.server, d.offset_ns, d.node, d.attempt);
        let less = |a: &Dispatch, b: &Dispatch| by_time(a) < by_time(b);
        for dispatch in sorter.sort(
            meeting.iter().copied(),
            servers.len() as u64,
            |d| d.server - first,
            less,
        ) {
            callers[index(dispatch)] = 0;
            servers[index(dispatch)].serve(shift, dispatch);
        }
    }

    pub fn snapshot(&mut self, setup: &Setup, index: u32, at_ns: Nanos) -> Snapshot {
        let server = &mut self.servers[index as usize];
        server.complete_before(at_ns);
        let capacity = setup.groups[server.group as usize].capacity;
        let in_server = server.attempts.present().len() as u32;
        let active = in_server.min(capacity);
        Snapshot {
            active,
            waiting: in_server - active,
            capacity,
            stage: Stage::Serving,
            latency_ns: server
                .latency
                .reported_ns(at_ns, setup.heartbeat.latency_decay_ns),
            up: true,
        }
    }

    pub fn result(&mut self, setup: &Setup, index: usize, end_ns: Nanos) -> ServerResult {
        let Snapshot {
            active, waiting, ..
        } = self.snapshot(setup, index as u32, end_ns);
        let server = &self.servers[index];
        let admitted = u64::from(server.arrivals - server.full);
        ServerResult {
            admitted,
            full: u64::from(server.full),
            completed: admitted - u64::from(active + waiting),
            active: u64::from(active),
            waiting: u64::from(waiting),
            busy_ns: u128::from(server.busy_ns),
            ..ServerResult::default()
        }
    }
}

impl Server {
    #[inline]
    fn complete_before(&mut self, limit_ns: Nanos) {
        while let Some(&(finish_ns, sojourn_ns)) = self.attempts.entries.get(self.attempts.first)
            && finish_ns < limit_ns
        {
            self.latency.observe(finish_ns, sojourn_ns);
            self.attempts.first += 1;
        }
    }

    /// Removes the attempts that have left, if they are the majority: constant time per attempt.
    #[cold]
    fn make_room(&mut self, at_ns: Nanos) {
        self.complete_before(at_ns);
        let Attempts { entries, first } = &mut self.attempts;
        if *first > entries.len() / 2 {
            entries.drain(..std::mem::take(first));
        }
    }

    #[expect(clippy::inline_always, reason = "a call costs 20 instructions")]
    #[inline(always)]
    pub(super) fn serve(&mut self, shift: &mut Shift<'_>, dispatch: &Dispatch) {
        let Dispatch {
            offset_ns,
            server,
            node,
            demand,
            ..
        } = *dispatch;
        let at_ns = shift.start_ns + Nanos::from(offset_ns);
        if let Message::Check(delay_ns) = dispatch.message() {
            return self.check(shift, at_ns, dispatch, delay_ns);
        }
        let (status, done_ns, spent_ns) = self.admit(shift.setup, shift.meters, at_ns, demand);
        let network = &mut shift.network[(server - shift.first) as usize];
        let setup = shift.setup;
        // Who they are matters only where delays differ: five instructions a request.
        let delay_ns = setup.server_node.constant_ns();
        let delay_ns = delay_ns.unwrap_or_else(|| setup.to_node_ns(server, node, network));
        let answer_ns = done_ns + delay_ns;
        let time = ServiceTime {
            service_ns: spent_ns,
            writing_ns: 0,
        };
        shift
            .out
            .push_served(&setup.ticks, dispatch, (answer_ns, status), time);
    }

    /// Answers a health check. One that is a request waits like a request, but takes no time.
    #[cold]
    #[inline(never)]
    fn check(&mut self, shift: &mut Shift<'_>, at_ns: Nanos, dispatch: &Dispatch, delay_ns: Nanos) {
        let group = &shift.setup.groups[self.group as usize];
        let (mut status, mut done_ns) = (Status::Ok, at_ns);
        if shift
            .setup
            .health
            .health_checks
            .is_some_and(|checks| checks.are_requests())
        {
            if self.attempts.below_ns(group.room, at_ns) > at_ns {
                status = Status::Full;
            } else {
                done_ns = self.attempts.below_ns(group.capacity, at_ns);
            }
        }
        shift
            .out
            .push(&shift.setup.ticks, dispatch, done_ns + delay_ns, status);
    }

    /// Admits or refuses an attempt; returns when it ends at the server, and its busy time inside the measurement
    /// window [ns].
    #[expect(clippy::inline_always, reason = "a call costs 20 instructions")]
    #[inline(always)]
    fn admit(
        &mut self,
        setup: &Setup,
        meters: &mut Meters,
        at_ns: Nanos,
        demand: u64,
    ) -> (Status, Nanos, Nanos) {
        if self.attempts.entries.len() == self.attempts.entries.capacity() {
            self.make_room(at_ns);
        }
        self.arrivals = self.arrivals.wrapping_add(1);
        let group = &setup.groups[self.group as usize];
        // Completions go before arrivals of the same moment.
        if self.attempts.below_ns(group.room, at_ns) > at_ns {
            self.full += 1;
            return (Status::Full, at_ns, 0);
        }
        let begin_ns = self.attempts.below_ns(group.capacity, at_ns);
        let finish_ns = begin_ns + group.service_ns(demand, setup.demand_is_service, None);
        let spent_ns = if meters.complete(setup, at_ns, begin_ns, finish_ns) {
            finish_ns - begin_ns
        } else {
            overlap_ns(setup, begin_ns, finish_ns)
        };
        self.busy_ns += spent_ns;
        // By way of `i64`: one instruction, where `u64` takes a branch.
        let sojourn_ns = (finish_ns - at_ns).cast_signed() as f32;
        self.attempts.insert(finish_ns, sojourn_ns);
        (Status::Ok, finish_ns, spent_ns)
    }
}
