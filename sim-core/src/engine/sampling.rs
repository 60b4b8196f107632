//! Metrics over time, on quantum boundaries: the share of the busiest server in each heartbeat interval, the time series,
//! and frames if somebody asks for them.

use super::observations::Observed;
use super::outcome::sent_requests;
use super::state::{Run, Tick};
use crate::base::ids::ServerId;
use crate::node::counters::{NodeCounters, recent_of};
use crate::server::{Servers, Snapshot};

pub fn run(tick: &mut Tick<'_>, quantum: u64) -> u64 {
    sample(tick, quantum);
    let Run { setup, clock, observations, .. } = &*tick.run;
    let start = setup.ticks.quantum_from(setup.window_start_ns);
    let is_awaited = setup.calls_its_end()
        && clock.now_ns() >= setup.window_end_ns
        && !tick.nodes.meters.iter().all(NodeCounters::is_done);
    // Otherwise the run may end on every boundary after the window.
    let end_ns = if is_awaited { setup.limit_ns } else { setup.window_end_ns };
    let end = setup.ticks.quantum_from(end_ns).max(quantum + 1);
    let edge = if start > quantum { start.min(end) } else { end };
    let next = |every: u64| (quantum + 1).next_multiple_of(every);
    let frame = observations.recorder.as_ref().map_or(u64::MAX, |recorder| next(recorder.quanta));
    edge.min(next(setup.herd_quanta)).min(next(setup.sample_quanta)).min(frame)
}

fn sample(tick: &mut Tick<'_>, quantum: u64) {
    let Tick {
        run: Run { setup, clock, observations, roster, workers, event_loop, .. },
        nodes,
        shards,
    } = tick;
    let (setup, nodes, servers) = (&*setup, &*nodes, &mut *shards.servers);
    let now_ns = clock.now_ns();
    let is_due = |every: u64| quantum > 0 && quantum.is_multiple_of(every);
    // The last interval ends with the window, and may be shorter.
    let ends =
        |every: u64| now_ns == setup.window_end_ns || now_ns < setup.window_end_ns && is_due(every);
    if now_ns == setup.window_start_ns || now_ns == setup.window_end_ns {
        servers.iter_mut().for_each(Servers::mark_window_edge);
    }
    if is_due(setup.herd_quanta) {
        let picks = servers.iter_mut().map(Servers::take_picks);
        let (most, total) = picks.fold((0, 0), |(most, sum), (m, n)| (m.max(most), sum + n));
        observations.note_picks(setup, now_ns, most, total);
    }
    let changes = std::mem::take(&mut roster.news);
    if setup.membership.is_some() {
        for change in changes {
            observations.agreement.expect(change);
        }
        observations.agreement.look(setup, quantum, roster, nodes.cluster);
    }
    let held = |node: usize, server: u32| {
        nodes.view[node].held(ServerId(server)).filter(|_| roster.is_running(node as u32))
    };
    let newest = |server: u32| {
        let shard = &servers[Servers::shard_of(servers, server)];
        shard.reported[(server - shard.first) as usize]
    };
    observations.consistency.look(setup, quantum, newest, held);
    let recorder = observations.recorder.as_mut().filter(|recorder| ends(recorder.quanta));
    if let Some(recorder) = recorder {
        let answering = servers.iter().zip(&*shards.responses);
        let sent = sent_requests(setup, event_loop.as_ref(), answering, workers);
        let latencies = recent_of(workers);
        let frame = recorder.record(setup, now_ns, latencies, servers, nodes, &sent);
        observations.result.frames.push(frame);
    }
    if !ends(setup.sample_quanta) {
        return;
    }
    let snapshots = servers.iter_mut().flat_map(|shard| shard.snapshots(setup, now_ns));
    let snapshots: Vec<Snapshot> = snapshots.collect();
    let observed = |node: usize| Observed {
        view: &nodes.view[node],
        cluster: &nodes.cluster[node],
        meters: &nodes.meters[node],
        queued: nodes.in_flight[node].waiting.requests.len(),
    };
    let observed: Vec<Observed<'_>> = (0..nodes.len()).map(observed).collect();
    let latencies = recent_of(workers);
    observations.sample(setup, quantum, &snapshots, &observed, roster, latencies);
    if now_ns >= setup.window_start_ns {
        observations.consistency.watch(setup, quantum, held);
    }
}
