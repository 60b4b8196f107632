//! The figures of a server, a node and an interval.

use super::{
    Figure, HEARTBEAT_BYTES, PartColumn, columns, group, mean_ms, milliseconds, ratio, utilisation,
    window_ns,
};
use crate::base::time::seconds;
use crate::messages::load_signal::NOTE_BYTES;
use crate::model::result::Outcome;

columns! {
    /// What each server did: `servers.csv`.
    SERVER_COLUMNS = (s, r, i) { let server = r.servers.get(i)?; }

    /// Number of the server, from 0.
    server: "id" = i;
    /// Number of its `[[servers]]` group, from 0; groups that faults add come after.
    group: "id" = group(s, i)?.0;
    /// Number of its zone, from 0 in the order of the file; unknown without zones.
    zone: "id" = s.zone_of_server(i as u32);
    /// Its service slots.
    capacity: "slots" = group(s, i)?.1.capacity;
    /// Its speed.
    speed: "ratio" = group(s, i)?.1.speed;
    /// Slot-time in service over the slot-time that it offered in the window.
    utilisation: "share" = utilisation(server);
    /// Share of the window in which an antagonist took its speed.
    slowed_share: "share" = ratio(server.slowed_ns, window_ns(s));
    /// Share of the window that it spent in pauses.
    paused_share: "share" = ratio(server.paused_ns, window_ns(s));
    /// Attempts that arrived in the window, let in or not.
    picks: "attempts" = server.picks;
    /// Its share of the `picks` of all servers.
    picks_share: "share" = ratio(server.picks, r.picks);
    /// Share of what requests needed that it remembered.
    hit_share: "share" = ratio(server.found, server.needed);
    /// LB nodes that have it in their subset when the run ends; unknown without `[subset]`.
    connections: "nodes" = s.subset.map(|_| server.connections);
    /// Attempts let in, in the whole run.
    admitted_total: "attempts" = server.admitted;
    /// Attempts rejected because it was full.
    full_total: "attempts" = server.full;
    /// Attempts served to the end.
    completed_total: "attempts" = server.completed;
    /// Admitted attempts that a crash took.
    lost_total: "attempts" = server.lost;
    /// Attempts it let in and then rejected.
    shed_total: "attempts" = server.shed;
    /// Attempts that were taken back there.
    cancelled_total: "attempts" = server.cancelled;
    /// Attempts that found it down.
    arrived_dead_total: "attempts" = server.arrived_dead;
    /// Attempts it answered with an error at once.
    failed_total: "attempts" = server.failed;
    /// In service when the run ended.
    active_end: "attempts" = server.active;
    /// Waiting when the run ended.
    waiting_end: "attempts" = server.waiting;
}

columns! {
    /// What each node did: `nodes.csv`.
    NODE_COLUMNS = (s, r, i) { let node = r.nodes.get(i)?; }

    /// Number of the node, from 0.
    node: "id" = i;
    /// Number of its zone, as in `servers.csv`.
    zone: "id" = s.zone_of_node(i as u32);
    /// Requests that arrived here in the window.
    arrived: "requests" = node.measured.arrived;
    /// Of those, answered in time.
    ok: "requests" = node.measured.of(Outcome::Ok);
    /// Of those, without an eligible server.
    rejected: "requests" = node.measured.of(Outcome::Rejected);
    /// Of those, rejected by full servers.
    full: "requests" = node.measured.of(Outcome::Full);
    /// Of those, refused by servers that were down.
    refused: "requests" = node.measured.of(Outcome::Refused);
    /// Of those, given up by the client.
    timed_out: "requests" = node.measured.of(Outcome::TimedOut);
    /// Of those, answered with an error.
    failed: "requests" = node.measured.of(Outcome::Failed);
    /// Of those, gone in a crash.
    lost: "requests" = node.measured.of(Outcome::Lost);
    /// Of those, under way at the end of the run.
    in_flight: "requests" = node.measured.of(Outcome::InFlight);
    /// `ok` over `arrived`.
    success_rate: "share" = ratio(node.measured.of(Outcome::Ok), node.measured.arrived);
    /// Mean latency of its requests, as in `runs.csv`.
    latency_ms_mean: "ms" = mean_ms(node.latency_sum_ns, node.measured.with_latency());
    /// Attempts it sent in the whole run.
    dispatched_total: "attempts" = node.dispatched;
    /// Of those, to servers of other zones.
    crossed_total: "attempts" = s.zone_of_node(i as u32).map(|_| node.crossed);
    /// Attempts beyond the first of a request.
    retried_total: "attempts" = node.retried;
    /// Retries its budget did not allow.
    retries_denied_total: "attempts" = node.retries_denied;
    /// Heartbeats that reached it.
    reports_total: "heartbeats" = node.reports;
    /// Packets it sent to other nodes.
    peer_messages_total: "packets" = node.peer_messages;
    /// Bytes of those packets, headers included.
    peer_bytes_total: "bytes" = node.peer_bytes;
}

columns! {
    /// The load of each server over time: `server_series.csv`.
    SERVER_SERIES_COLUMNS = (s, r, i) {
        let frame = r.frames.get(i / r.servers.len())?;
        let server = &frame.servers[i % r.servers.len()];
    }

    /// Start of the interval; the warm-up is included.
    time_s: "s" = seconds(frame.start_ns);
    /// Number of the server, from 0.
    server: "id" = i % r.servers.len();
    /// In service at the end of the interval.
    active: "attempts" = server.active;
    /// Waiting in its backlog at the end of the interval.
    waiting: "attempts" = server.waiting;
    /// Attempts that arrived in the interval, let in or not.
    picks: "attempts" = server.picks;
}

columns! {
    /// What happened in each interval: `timeseries.csv`. Counts go by the moment of the event. The last interval ends with
    /// the window.
    SERIES_COLUMNS = (s, r, i) { let bin = r.series.get(i)?; }

    /// Start of the interval; the warm-up is included.
    time_s: "s" = i as f64 * seconds(s.engine.sample_interval_ns);
    /// Requests that arrived in the interval.
    arrived: "requests" = bin.counts.arrived;
    /// Requests answered in the interval.
    ok: "requests" = bin.counts.of(Outcome::Ok);
    /// Requests rejected in the interval.
    rejected: "requests" = bin.counts.of(Outcome::Rejected);
    /// Requests rejected by full servers in the interval.
    full: "requests" = bin.counts.of(Outcome::Full);
    /// Requests refused in the interval by servers that were down.
    refused: "requests" = bin.counts.of(Outcome::Refused);
    /// Requests given up in the interval.
    timed_out: "requests" = bin.counts.of(Outcome::TimedOut);
    /// Requests answered with an error in the interval.
    failed: "requests" = bin.counts.of(Outcome::Failed);
    /// Requests lost in crashes in the interval.
    lost: "requests" = bin.counts.of(Outcome::Lost);
    /// Attempts sent in the interval.
    dispatched: "attempts" = bin.dispatched;
    /// Mean latency of what was answered or timed out in it.
    latency_ms_mean: "ms" = mean_ms(bin.latency_sum_ns, bin.counts.with_latency());
    /// 99th percentile of the same latencies.
    latency_ms_p99: "ms" =
        (bin.counts.with_latency() > 0).then(|| milliseconds(bin.latency_p99_ns));
    /// Servers that take requests at the end of the interval.
    servers: "servers" = bin.servers;
    /// In service at the end of the interval.
    active: "attempts" = bin.active;
    /// Waiting in backlogs at its end.
    waiting: "attempts" = bin.waiting;
    /// Of those, at the server with the longest queue.
    waiting_max: "attempts" = bin.waiting_max;
    /// Waiting at load balancers at its end.
    queued: "requests" = bin.queued;
    /// Mean age of the states sampled at its end.
    view_age_ms_mean: "ms" = mean_ms(bin.view_age_sum_ns, bin.view_samples);
    /// Mean error of the loads they estimate.
    view_error_mean: "requests" = ratio(bin.view_error_sum, bin.view_samples);
    /// Share that takes its server for up.
    view_available_share: "share" = ratio(bin.view_available, bin.view_samples);
    /// Largest share of one server in the picks of a heartbeat interval that ended in this one.
    herd_share: "share" = (bin.herd_max_ppm > 0).then(|| bin.herd_max_ppm as f64 / 1e6);
    /// Share of servers two nodes differ on.
    view_divergence: "share" = ratio(bin.view_divergent, bin.view_compared);
    /// Heartbeats that came, probes, notes, packets of nodes.
    control_messages: "packets" = bin.reports + bin.notes + bin.peer_messages;
    /// Bytes of the same, headers included.
    control_bytes: "bytes" =
        bin.reports * HEARTBEAT_BYTES + bin.notes * NOTE_BYTES + bin.peer_bytes;
    /// Nodes that are up at the end of the interval.
    nodes_up: "nodes" = bin.nodes_up;
    /// Live members that such a node knows, itself included, on the mean over them.
    members_known: "nodes" = ratio(bin.members_known, bin.nodes_up);
    /// Fewest known by one of them.
    members_known_min: "nodes" = (bin.nodes_up > 0).then_some(bin.members_known_min);
}
