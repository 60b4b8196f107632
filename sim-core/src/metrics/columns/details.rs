//! The columns of the tables that have one row per server, node or sample interval.

use super::{
    Feature, MetricValue, PartColumn, columns, control_bytes, group, is_integer, mean_ms,
    milliseconds, ratio,
};
use crate::metrics::run_result::utilization;
use crate::model::failure::RequestOutcome;
use crate::util::ids::{NodeId, ServerId};
use crate::util::time::seconds;

columns! {
    /// The columns of `servers.csv`, which has one row per server.
    SERVER_COLUMNS = (s, r, i) { let server = r.servers.get(i)?; }

    /// Number of the server, from 0.
    server: "id" = i;
    /// Number of the server's `[[servers]]` group, from 0. Groups that faults add come last.
    group: "id" = group(s, i)?.0;
    /// Number of the server's zone, from 0 in file order; unknown without zones.
    zone: "id" [Zones] = s.zone_of_server(ServerId(i as u32));
    /// Number of requests that the server can serve concurrently.
    concurrency: "requests" = group(s, i)?.1.concurrency;
    /// Speed of the server.
    speed: "ratio" = group(s, i)?.1.speed;
    /// Busy worker time divided by the server's available worker time in the window, or the
    /// utilization of its `cores` if that is higher.
    utilization: "share" = utilization([server]);
    /// Attempts that arrived in the window, whether admitted or not.
    picks: "attempts" = server.picks;
    /// The server's share of the `picks` of all servers.
    picks_share: "share" = ratio(server.picks, r.picks);
    /// Share of what requests needed that the server had cached.
    cache_hit_ratio: "share" [Cache] = ratio(server.cache_hits, server.cache_requested);
    /// Load balancers that have the server in their subset when the run ends; unknown without `[subset]`.
    connections: "balancers" [Subset] = s.subset.map(|_| server.connections);
    /// Attempts admitted in the whole run.
    admitted_total: "attempts" = server.admitted;
    /// Attempts rejected because the server was full.
    full_total: "attempts" = server.full;
    /// Attempts served successfully.
    completed_total: "attempts" = server.completed;
    /// Admitted attempts that were lost because the server crashed or hung.
    lost_total: "attempts" [Faults] = server.lost;
    /// Attempts that the server admitted and then shed.
    shed_total: "attempts" [Shedding] = server.shed;
    /// Attempts that were canceled at the server.
    canceled_total: "attempts" [AbandonedAttempts] = server.cancelled;
    /// Attempts that found the server down.
    arrived_dead_total: "attempts" [Faults] = server.arrived_dead;
    /// Attempts to which the server returned an error.
    failed_total: "attempts" [Faults] = server.failed;
    /// Attempts in service when the run ended.
    active_end: "attempts" = server.active;
    /// Attempts waiting when the run ended.
    waiting_end: "attempts" = server.waiting;
}

columns! {
    /// The columns of `balancers.csv`, which has one row per load balancer.
    NODE_COLUMNS = (s, r, i) { let node = r.nodes.get(i)?; }

    /// Number of the load balancer, from 0.
    balancer: "id" = i;
    /// Number of the load balancer's zone, as in `servers.csv`.
    zone: "id" [Zones] = s.zone_of_node(NodeId(i as u32));
    /// Requests that arrived at the load balancer in the window.
    arrived: "requests" = node.measured.arrived;
    /// The load balancer's requests of the window that got a successful response in time.
    ok: "requests" = node.measured.count(RequestOutcome::Ok);
    /// The load balancer's requests of the window that found no eligible server.
    rejected: "requests" = node.measured.count(RequestOutcome::Rejected);
    /// The load balancer's requests of the window that full servers rejected.
    full: "requests" = node.measured.count(RequestOutcome::Full);
    /// The load balancer's requests of the window that were refused by servers that were down.
    refused: "requests" = node.measured.count(RequestOutcome::Refused);
    /// The load balancer's requests of the window for which the client timed out.
    timed_out: "requests" = node.measured.count(RequestOutcome::TimedOut);
    /// The load balancer's requests of the window that got an error response.
    error_responses: "requests" = node.measured.count(RequestOutcome::Failed);
    /// The load balancer's requests of the window that lost their connection, or found no load balancer.
    lost: "requests" = node.measured.count(RequestOutcome::Lost);
    /// The load balancer's requests of the window that were in flight at the end of the run.
    in_flight: "requests" = node.measured.count(RequestOutcome::InFlight);
    /// `ok` divided by `arrived`.
    success_rate: "share" = ratio(node.measured.count(RequestOutcome::Ok), node.measured.arrived);
    /// Mean latency of the load balancer's requests, as in `runs.csv`.
    latency_ms_mean: "ms" = mean_ms(node.latency_sum_ns, node.measured.with_latency());
    /// Attempts that the load balancer sent in the whole run.
    dispatched_total: "attempts" = node.dispatched;
    /// Attempts that the load balancer sent to servers in other zones, after the warm-up.
    crossed: "attempts" [Zones] = s.zone_of_node(NodeId(i as u32)).map(|_| node.cross_zone);
    /// Attempts after the first one of their request.
    retries_total: "attempts" [Retries] = node.retried;
    /// Retries that the load balancer's budget denied.
    retries_denied_total: "attempts" [Retries] = node.retries_denied;
    /// Heartbeats that the load balancer received.
    reports_total: "heartbeats" [Heartbeats] = node.reports;
    /// Packets that the load balancer sent to other load balancers.
    peer_messages_total: "packets" [PeerMessages] = node.peer_messages;
    /// Bytes that the load balancer sent to other load balancers, including headers.
    peer_bytes_total: "bytes" [PeerMessages] = node.peer_bytes;
}

columns! {
    /// The columns of `server_series.csv`, which has one row per server and interval.
    SERVER_SERIES_COLUMNS = (s, r, i) {
        let frame = r.frames.get(i / r.servers.len())?;
        let server = &frame.servers[i % r.servers.len()];
    }

    /// Start of the interval; the warm-up is included.
    time_s: "s" = seconds(frame.start_ns);
    /// Number of the server, from 0.
    server: "id" = i % r.servers.len();
    /// Attempts in service at the end of the interval.
    active: "attempts" = server.active;
    /// Attempts in the server's backlog at the end of the interval.
    waiting: "attempts" = server.waiting;
    /// Attempts that arrived in the interval, whether admitted or not.
    picks: "attempts" = server.picks;
}

columns! {
    /// The columns of `timeseries.csv`, which has one row per interval. An event counts in the
    /// interval in which it happens. The last interval ends with the measurement window.
    SERIES_COLUMNS = (s, r, i) { let bin = r.series.get(i)?; }

    /// Start of the interval; the warm-up is included.
    time_s: "s" = i as f64 * seconds(s.engine.sample_interval_ns);
    /// Requests that arrived in the interval.
    arrived: "requests" = bin.counts.arrived;
    /// Requests that got a successful response in the interval.
    ok: "requests" = bin.counts.count(RequestOutcome::Ok);
    /// Requests rejected in the interval.
    rejected: "requests" = bin.counts.count(RequestOutcome::Rejected);
    /// Requests rejected by full servers in the interval.
    full: "requests" = bin.counts.count(RequestOutcome::Full);
    /// Requests refused in the interval by servers that were down.
    refused: "requests" = bin.counts.count(RequestOutcome::Refused);
    /// Requests that timed out in the interval.
    timed_out: "requests" = bin.counts.count(RequestOutcome::TimedOut);
    /// Requests that got an error response in the interval.
    error_responses: "requests" = bin.counts.count(RequestOutcome::Failed);
    /// Requests that lost their connection, or found no load balancer, in the interval.
    lost: "requests" = bin.counts.count(RequestOutcome::Lost);
    /// Attempts sent in the interval.
    dispatched: "attempts" = bin.dispatched;
    /// Mean latency of the requests that succeeded or timed out in the interval.
    latency_ms_mean: "ms" = mean_ms(bin.latency_sum_ns, bin.counts.with_latency());
    /// 99th percentile of the latency of the requests that succeeded or timed out in the interval.
    latency_ms_p99: "ms" =
        (bin.counts.with_latency() > 0).then(|| milliseconds(bin.latency_p99_ns));
    /// Servers that accept requests at the end of the interval.
    servers_accepting: "servers" = bin.servers;
    /// Attempts in service at the end of the interval.
    active: "attempts" = bin.active;
    /// Attempts in backlogs at the end of the interval.
    waiting: "attempts" = bin.waiting;
    /// Length of the longest server queue at the end of the interval.
    waiting_max: "attempts" = bin.waiting_max;
    /// Requests waiting at load balancers at the end of the interval.
    queued: "requests" = bin.queued;
    /// Mean age of the view entries sampled at the end of the interval, for the servers that are up;
    /// unknown without load reports.
    view_age_ms_mean: "ms" =
        if r.view_age.is_empty() { None } else { mean_ms(bin.view_age_sum_ns, bin.view_age_samples) };
    /// Mean error of the load estimates in the sampled view entries.
    view_error_mean: "requests" = ratio(bin.view_error_sum, bin.view_samples);
    /// Share of the sampled view entries that mark their server as up.
    view_available_share: "share" = ratio(bin.view_available, bin.view_samples);
    /// Largest share of one server in the picks of a heartbeat interval that ended in this one.
    herd_share: "share" = (bin.herd_max_ppm > 0).then(|| bin.herd_max_ppm as f64 / 1e6);
    /// Share of the servers for which two load balancers hold different reports; unknown unless heartbeats bring them the load.
    view_divergence: "share" [Heartbeats] = ratio(bin.view_divergent, bin.view_compared).filter(|_| s.has_load_heartbeats());
    /// Heartbeats received, probes, load signals, health checks and packets between load balancers.
    control_messages: "packets" = bin.control.messages();
    /// Size of the `control_messages`, including headers, and of the load reports in responses.
    control_bytes: "bytes" = control_bytes(s, &bin.control);
    /// Load balancers that are up at the end of the interval.
    balancers_up: "balancers" = bin.nodes_up;
    /// Mean number of live members that a live load balancer knows, including itself.
    members_known: "balancers" [Membership] = ratio(bin.members_known, bin.nodes_up);
    /// Smallest number of live members that a live load balancer knows.
    members_known_min: "balancers" [Membership] = (bin.nodes_up > 0).then_some(bin.members_known_min);
}
