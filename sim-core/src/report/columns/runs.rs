//! The figures of a whole run.

use std::iter::Sum;

use super::{
    Direction, Figure, HEARTBEAT_BYTES, Metric, mean_ms, metrics, milliseconds, ratio, servers,
    utilisation, window_bins, window_ns, zones,
};
use crate::base::latency_table::LatencyTable;
use crate::base::statistics;
use crate::base::time::{Nanos, seconds};
use crate::config::Scenario;
use crate::messages::load_signal::NOTE_BYTES;
use crate::model::failure::FailureKind;
use crate::model::result::{
    Bin, DetectionTimes, MembershipResult, NodeResult, Outcome, RunResult, ServerResult,
};
use crate::node::health::checks::CHECK_BYTES;

metrics! {
    (s, r)

    /// Requests that arrived in the measurement window.
    "arrived" => Arrived: "requests" = r.measured.arrived;
    /// Of those, answered in time.
    "ok" => Ok: "requests", more = r.measured.of(Outcome::Ok);
    /// Of those, rejected because the node found no eligible server.
    "rejected" => Rejected: "requests", less = r.measured.of(Outcome::Rejected);
    /// Of those, whose last attempt found the server full.
    "full" => Full: "requests", less = r.measured.of(Outcome::Full);
    /// Of those, whose last attempt found the server down: the connection was refused, and nothing was sent.
    "refused" => Refused: "requests", less = r.measured.of(Outcome::Refused);
    /// Of those, given up by the client.
    "timed_out" => TimedOut: "requests", less = r.measured.of(Outcome::TimedOut);
    /// Of those, answered with an error.
    "failed" => Failed: "requests", less = r.measured.of(Outcome::Failed);
    /// Of those, lost inside a server or node that crashed.
    "lost" => Lost: "requests", less = r.measured.of(Outcome::Lost);
    /// Of those, still under way when the run ended.
    "in_flight" => InFlight: "requests" = r.measured.of(Outcome::InFlight);
    /// `ok` over `arrived`.
    "success_rate" => SuccessRate: "share", more = ratio(r.measured.of(Outcome::Ok), r.measured.arrived);
    /// `ok` over the length of the measurement window: requests that arrived in it, also if answered later. Without
    /// answers that missed one of the `workload.goals`.
    "goodput_per_s" => GoodputPerS: "1/s", more = ratio(r.measured.of(Outcome::Ok) - r.late, seconds(window_ns(s)));
    /// Mean time that clients waited, from the arrival at the node: `ok` requests until the response, `timed_out`
    /// ones until the client gave up, `in_flight` ones until the end of the run. `rejected`, `full`, `refused`, `failed` and
    /// `lost` requests are left out.
    "latency_ms_mean" => LatencyMsMean: "ms", less = mean_ms(r.latency_sum_ns, r.measured.with_latency());
    /// Median of the same latencies.
    "latency_ms_p50" => LatencyMsP50: "ms", less = quantile_ms(&r.latency, 0.5);
    /// 90th percentile of the same latencies.
    "latency_ms_p90" => LatencyMsP90: "ms", less = quantile_ms(&r.latency, 0.9);
    /// 99th percentile of the same latencies.
    "latency_ms_p99" => LatencyMsP99: "ms", less = quantile_ms(&r.latency, 0.99);
    /// 99.9th percentile of the same latencies.
    "latency_ms_p999" => LatencyMsP999: "ms", less = quantile_ms(&r.latency, 0.999);
    /// 99.99th percentile of the same latencies.
    "latency_ms_p9999" => LatencyMsP9999: "ms", less = quantile_ms(&r.latency, 0.9999);
    /// Largest of the same latencies.
    "latency_ms_max" => LatencyMsMax: "ms", less = max_ms(&r.latency);
    /// Shortest latency of an `in_flight` request; unknown if there is none. Percentiles that are as long are lower
    /// bounds, and so is the mean.
    "unfinished_ms_min" => UnfinishedMsMin: "ms" = r.unfinished_ns.map(milliseconds);
    /// Median time to the first token of an answer; known where servers count tokens, as the five after it. `timed_out` and
    /// `in_flight` requests count with their latency.
    "first_token_ms_p50" => FirstTokenMsP50: "ms", less = quantile_ms(&r.first_token, 0.5);
    /// 90th percentile of the same times.
    "first_token_ms_p90" => FirstTokenMsP90: "ms", less = quantile_ms(&r.first_token, 0.9);
    /// 99th percentile of the same times.
    "first_token_ms_p99" => FirstTokenMsP99: "ms", less = quantile_ms(&r.first_token, 0.99);
    /// Median over answers of the mean time between two tokens.
    "token_gap_ms_p50" => TokenGapMsP50: "ms", less = quantile_ms(&r.token_gap, 0.5);
    /// 99th percentile of the same times.
    "token_gap_ms_p99" => TokenGapMsP99: "ms", less = quantile_ms(&r.token_gap, 0.99);
    /// Tokens of `ok` answers over the length of the measurement window.
    "output_tokens_per_s" => OutputTokensPerS: "tokens/s", more =
        s.workload.tokens.map(|_| r.output_tokens as f64 / seconds(window_ns(s)));
    /// Mean wait for a free slot: `balancer_wait_ms_mean`, and the mean wait at the server of all attempts that
    /// arrived there in the window and were served before the end of the run.
    "wait_ms_mean" => WaitMsMean: "ms", less = {
        let at_server_ms = mean_ms(r.wait_sum_ns, r.served)?;
        at_server_ms + balancer_wait_ms(r).unwrap_or(0.0)
    };
    /// Share of the same attempts that waited at the server.
    "waited_share" => WaitedShare: "share", less = ratio(r.waited, r.served);
    /// Mean service time of the same attempts.
    "service_ms_mean" => ServiceMsMean: "ms" = mean_ms(r.service_sum_ns, r.served);
    /// Mean wait of `ok` requests in the load balancer's own queue, before the first attempt.
    "balancer_wait_ms_mean" => BalancerWaitMsMean: "ms", less = balancer_wait_ms(r);
    /// Little's law: requests at the servers in samples of the window, over the rate of attempts
    /// that arrived in it times their time there; near 1 where there is a steady state.
    "little_ratio" => LittleRatio: "ratio" = little_ratio(s, r);
    /// Arrivals times the mean service time, over the slot-time that the servers offered in the
    /// window; from 1 on they cannot keep up.
    "offered_load" => OfferedLoad: "ratio" = offered_load(r);
    /// Slot-time in service over the slot-time that the servers offered in the window. A server offers
    /// its slots while it is up and takes requests.
    "utilisation" => Utilization: "share" =
        ratio(servers(r, |server| server.busy_ns), servers(r, |server| server.slot_ns));
    /// Mean number of servers that took requests, from samples of the window.
    "servers_mean" => ServersMean: "servers" = {
        let bins = window_bins(s, r);
        ratio(bins.iter().map(|bin| bin.servers).sum::<u64>(), bins.len())
    };
    /// Most of them in a sample.
    "servers_max" => ServersMax: "servers" = window_bins(s, r).iter().map(|bin| bin.servers).max();
    /// Time in the window in which more work arrived than these servers could do, by more than chance.
    "short_of_servers_s" => ShortOfServersS: "s", less = short_of_servers_s(s, r);
    /// Highest utilisation of a server over the mean of the servers; 1 is perfect balance.
    "imbalance_max_over_mean" => ImbalanceMaxOverMean: "ratio", less = statistics::max_over_mean(&utilisations(r));
    /// Gini coefficient of the servers' utilisations; 0 is perfect balance.
    "imbalance_gini" => ImbalanceGini: "share", less = statistics::gini(&utilisations(r));
    /// Servers that were up in the window and got no request.
    "idle_servers" => IdleServers: "servers", less =
        r.servers.iter().filter(|server| server.slot_ns > 0 && server.picks == 0).count();
    /// Share of what requests needed that their server remembered; known where servers have a memory.
    "hit_share" => HitShare: "share", more = ratio(servers(r, |server| server.found), servers(r, |server| server.needed));
    /// Most requests at one server over the mean of the servers, averaged over samples of the
    /// window; 1 is perfect balance at every moment.
    "load_max_over_mean" => LoadMaxOverMean: "ratio", less =
        ratio(r.spread.max_over_mean_sum_ppm as f64 / 1e6, r.spread.loaded);
    /// Share of the same samples in which requests waited at one server while another had a free
    /// slot.
    "queue_beside_idle_share" => QueueBesideIdleShare: "share", less = ratio(r.spread.split, r.spread.samples);
    /// Share of all picks that went to the most picked server of a heartbeat interval, averaged
    /// over the intervals.
    "herd_index" => HerdIndex: "share", less = ratio(r.herd_sum_ppm as f64 / 1e6, r.herd_intervals as f64);
    /// Median age of what the nodes believe about the servers, sampled at even intervals.
    "view_age_ms_p50" => ViewAgeMsP50: "ms", less = quantile_ms(&r.view_age, 0.5);
    /// 99th percentile of the same ages.
    "view_age_ms_p99" => ViewAgeMsP99: "ms", less = quantile_ms(&r.view_age, 0.99);
    /// Mean distance between the load a node estimates and the true one, in the same samples.
    "view_error_mean" => ViewErrorMean: "requests", less = ratio(r.view_error_sum, r.view_samples);
    /// Share of servers of which two nodes hold different reports, over sampled pairs of nodes.
    "view_divergence_mean" => ViewDivergenceMean: "share", less = ratio(r.consistency.divergent, r.consistency.compared);
    /// Largest such share of one pair in one sample.
    "view_divergence_max" => ViewDivergenceMax: "share", less =
        (r.consistency.compared > 0).then(|| r.consistency.divergence_max_ppm as f64 / 1e6);
    /// Median time from when a node first holds a new report until all live nodes hold it or a
    /// newer one, over sampled servers.
    "convergence_ms_p50" => ConvergenceMsP50: "ms", less = quantile_ms(&r.consistency.convergence, 0.5);
    /// 99th percentile of the same times.
    "convergence_ms_p99" => ConvergenceMsP99: "ms", less = quantile_ms(&r.consistency.convergence, 0.99);
    /// Largest of the same times.
    "convergence_ms_max" => ConvergenceMsMax: "ms", less = max_ms(&r.consistency.convergence);
    /// Watched reports that had not come to all live nodes by the end of the run.
    "convergence_unfinished_total" => ConvergenceUnfinishedTotal: "reports", less = r.consistency.unfinished;
    /// Attempts sent to servers in the whole run, warm-up and drain included.
    "dispatched_total" => DispatchedTotal: "attempts" = nodes(r, |node| node.dispatched);
    /// Share of them that went to a server of another zone; figures of zones are known where there are some.
    "cross_zone_share" => CrossZoneShare: "share", less = {
        let crossed = zones(s, r).first().map(|_| nodes(r, |node| node.crossed))?;
        ratio(crossed, nodes(r, |node| node.dispatched))
    };
    /// What those cost in 30 days; known where `network.zone_price` is given.
    "cross_zone_price_month" => CrossZonePriceMonth: "price", less = {
        let price = s.network.zone_price?;
        Some(price / 1e6 * 30.0 * 86_400.0 * per_s(r, |node| node.crossed)?)
    };
    /// Utilisation of the busiest zone, as that of all servers.
    "zone_utilisation_max" => ZoneUtilizationMax: "share", less =
        zones(s, r).iter().filter_map(|zone| zone.utilisation).reduce(f64::max);
    /// Mean latency of the requests that entered in the zone where it is longest.
    "zone_latency_ms_max" => ZoneLatencyMsMax: "ms", less =
        zones(s, r).iter().filter_map(|zone| zone.latency_ms_mean).reduce(f64::max);
    /// Connections that clients opened in the whole run; known where they last, or cost a `handshake`.
    "connections_opened_total" => ConnectionsOpenedTotal: "connections" = (s.has_handshakes() || s.balancer(r.policy).attempts.connections.is_some())
        .then(|| nodes(r, |node| node.connections));
    /// Attempts of the whole run beyond the first of their request.
    "retried_total" => RetriedTotal: "attempts", less = nodes(r, |node| node.retried);
    /// Retries not made in the whole run because the retry budget was spent.
    "retries_denied_total" => RetriesDeniedTotal: "attempts" = nodes(r, |node| node.retries_denied);
    /// Retries after a full server.
    "retried_full_total" => RetriedFullTotal: "attempts" = retried_for(r, FailureKind::Full);
    /// Retries after a refused connection.
    "retried_refused_total" => RetriedRefusedTotal: "attempts" = retried_for(r, FailureKind::Refused);
    /// Retries of what was inside a server that crashed.
    "retried_lost_total" => RetriedLostTotal: "attempts" = retried_for(r, FailureKind::Lost);
    /// Retries after an error.
    "retried_failed_total" => RetriedFailedTotal: "attempts" = retried_for(r, FailureKind::Failed);
    /// Retries after a timeout.
    "retried_timed_out_total" => RetriedTimedOutTotal: "attempts" = retried_for(r, FailureKind::TimedOut);
    /// Attempts given up.
    "attempts_timed_out_total" => AttemptsTimedOutTotal: "attempts", less = nodes(r, |node| node.efforts.attempts_timed_out);
    /// Attempts sent beside one that took long.
    "hedged_total" => HedgedTotal: "attempts" = nodes(r, |node| node.efforts.hedges);
    /// Hedges beyond their budget.
    "hedges_denied_total" => HedgesDeniedTotal: "attempts" = nodes(r, |node| node.efforts.hedges_denied);
    /// Requests answered by a hedge.
    "hedges_won_total" => HedgesWonTotal: "requests" = nodes(r, |node| node.efforts.hedges_won);
    /// Share of the answers in sessions that came from another server than the one before.
    "moved_share" => MovedShare: "share", less = {
        ratio(nodes(r, |node| node.stays.moved), nodes(r, |node| node.stays.returned))
    };
    /// How often a session of the window came to another server: what the old one kept for it is lost.
    "moves_per_session" => MovesPerSession: "ratio", less =
        ratio(nodes(r, |node| node.stays.moved), s.sessions_of(r.measured.arrived));
    /// Cancellations sent to servers.
    "cancels_total" => CancelsTotal: "messages" = nodes(r, |node| node.efforts.cancels);
    /// Attempts sent over requests arrived; prefill and decode on two servers count as one.
    "amplification" => Amplification: "ratio", less = ratio(nodes(r, |node| node.dispatched), r.total.arrived << s.prefill_servers.min(1));
    /// Good answers of the whole run that were no longer awaited; known where clients do more
    /// than wait.
    "unawaited_total" => UnawaitedTotal: "responses", less =
        clients_act(s, r).then(|| nodes(r, |node| node.efforts.unawaited));
    /// Service time behind such responses or cut short by a cancellation, of all in the window; known
    /// where `unawaited_total` is.
    "wasted_share" => WastedShare: "share", less = {
        let unawaited = nodes(r, |node| node.efforts.wasted_ns);
        let cancelled = servers(r, |server| u128::from(server.cancelled_ns));
        let busy = servers(r, |server| server.busy_ns);
        clients_act(s, r).then(|| ratio(unawaited + cancelled, busy))?
    };
    /// Attempts of the whole run that found their server down.
    "dispatched_dead_total" => DispatchedDeadTotal: "attempts", less = servers(r, |server| server.arrived_dead);
    /// Attempts of the whole run that found slots and backlog full.
    "dispatched_full_total" => DispatchedFullTotal: "attempts", less = servers(r, |server| server.full);
    /// Attempts of the whole run that their server answered with an error.
    "dispatched_failed_total" => DispatchedFailedTotal: "attempts", less = servers(r, |server| server.failed);
    /// Attempts of the whole run that a partition kept from their server.
    "dispatched_cut_total" => DispatchedCutTotal: "attempts" = r.cut_off;
    /// Answers of the whole run that were waited for and that a partition kept from their node.
    "answers_cut_total" => AnswersCutTotal: "responses" = nodes(r, |node| node.answers_cut);
    /// Crashes of servers that had too many requests.
    "breakdowns_total" => BreakdownsTotal: "crashes", less = servers(r, |server| server.breakdowns);
    /// Answers that were interrupted because the memory of their server was full; it reads the prompt again later.
    "put_back_total" => PutBackTotal: "attempts", less = servers(r, |server| server.put_back);
    /// Attempts of the whole run that a server let in and then rejected.
    "shed_total" => ShedTotal: "attempts", less = servers(r, |server| server.shed);
    /// Attempts of the whole run that were taken back at their server.
    "cancelled_total" => CancelledTotal: "attempts" = servers(r, |server| server.cancelled);
    /// Share of the time in which an antagonist took speed, over servers.
    "slowed_share" => SlowedShare: "share" = time_share(s, r, |server| server.slowed_ns);
    /// Share of the time spent in pauses, over servers.
    "paused_share" => PausedShare: "share" = time_share(s, r, |server| server.paused_ns);
    /// Attempts that found their server down or full, of all attempts sent.
    "misroute_share" => MisrouteShare: "share", less = {
        let misrouted = servers(r, |server| server.arrived_dead + server.full);
        ratio(misrouted, nodes(r, |node| node.dispatched))
    };
    /// Mean time from a server's crash until a node takes it for unavailable, over nodes and
    /// crashes; without nodes that did already.
    "detection_ms_mean" => DetectionMsMean: "ms", less = mean_ms_of(&spans_ns(r, |found| &found.detection_ns));
    /// 99th percentile of the same times.
    "detection_ms_p99" => DetectionMsP99: "ms", less = p99_ms_of(&spans_ns(r, |found| &found.detection_ns));
    /// Longest of the same times.
    "detection_ms_max" => DetectionMsMax: "ms", less = max_ms_of(&spans_ns(r, |found| &found.detection_ns));
    /// Mean time from a server's return until a node takes it for available again.
    "recovery_ms_mean" => RecoveryMsMean: "ms", less = mean_ms_of(&spans_ns(r, |found| &found.recovery_ns));
    /// 99th percentile of the same times.
    "recovery_ms_p99" => RecoveryMsP99: "ms", less = p99_ms_of(&spans_ns(r, |found| &found.recovery_ns));
    /// Longest of the same times.
    "recovery_ms_max" => RecoveryMsMax: "ms", less = max_ms_of(&spans_ns(r, |found| &found.recovery_ns));
    /// Mean time from a server's being there until the first news of it at a node that did not know
    /// it.
    "discovery_ms_mean" => DiscoveryMsMean: "ms", less = mean_ms_of(&spans_ns(r, |found| &found.discovery_ns));
    /// 99th percentile of the same times.
    "discovery_ms_p99" => DiscoveryMsP99: "ms", less = p99_ms_of(&spans_ns(r, |found| &found.discovery_ns));
    /// Longest of the same times.
    "discovery_ms_max" => DiscoveryMsMax: "ms", less = max_ms_of(&spans_ns(r, |found| &found.discovery_ns));
    /// Crashes that were over before a node had noticed, over nodes.
    "missed_failures_total" => MissedFailuresTotal: "failures", less = nodes(r, |node| node.detection.missed_failures);
    /// Times a node took a healthy server for failed, by silence, rhythm or health checks; each lasts
    /// until it no longer does.
    "false_failures_total" => FalseFailuresTotal: "failures", less = nodes(r, |node| node.detection.false_failures);
    /// Time of false failures over the time of all pairs of a node and a server.
    "false_failure_share" => FalseFailureShare: "share", less = {
        let pairs = r.nodes.len() as f64 * r.servers.len() as f64;
        ratio(nodes(r, |node| node.detection.false_failure_ns), pairs * r.end_ns as f64)
    };
    /// Health checks that all nodes sent, a second.
    "health_checks_per_s" => HealthChecksPerS: "1/s", less = per_s(r, |node| node.detection.checks);
    /// The same at 160 bytes a check, there and back; not part of `control_bytes_per_s`.
    "health_check_bytes_per_s" => HealthCheckBytesPerS: "bytes/s", less =
        per_s(r, |node| node.detection.checks * CHECK_BYTES);
    /// Times a node ejected a server for its responses.
    "ejections_total" => EjectionsTotal: "ejections" = nodes(r, |node| node.detection.ejections);
    /// Times a node began to ignore its own health because too few servers were left.
    "panics_total" => PanicsTotal: "panics" = nodes(r, |node| node.detection.panics);
    /// Reports without service slots, rejected; flaws are counted where `[trust]` is given.
    "reports_no_slots_total" => ReportsNoSlotsTotal: "reports" = nodes(r, |node| node.detection.flaws[0]);
    /// Reports with a latency that no server can have; the one before stays.
    "reports_bad_latency_total" => ReportsBadLatencyTotal: "reports" = nodes(r, |node| node.detection.flaws[1]);
    /// Reports with more in service than slots.
    "reports_too_active_total" => ReportsTooActiveTotal: "reports" = nodes(r, |node| node.detection.flaws[2]);
    /// Reports with more load than slots and backlog, cut to that.
    "reports_too_loaded_total" => ReportsTooLoadedTotal: "reports" = nodes(r, |node| node.detection.flaws[3]);
    /// Reports older than what the node held.
    "reports_late_total" => ReportsLateTotal: "reports" = nodes(r, |node| node.detection.flaws[4]);
    /// Reports of the version that the node held, with something else in them.
    "reports_two_faced_total" => ReportsTwoFacedTotal: "reports" = nodes(r, |node| node.detection.flaws[5]);
    /// Reports with a latency far from what the node measured.
    "reports_far_off_total" => ReportsFarOffTotal: "reports" = nodes(r, |node| node.detection.flaws[6]);
    /// Times a node began to believe its own measurement instead of a server.
    "quarantines_total" => QuarantinesTotal: "quarantines" = nodes(r, |node| node.detection.quarantines);
    /// Requests of the whole run that waited at a node for an eligible server, or for a connection.
    "queued_total" => QueuedTotal: "requests" = nodes(r, |node| node.detection.queued);
    /// Requests of the whole run sent to the fallback server, none being eligible.
    "least_bad_total" => LeastBadTotal: "requests" = nodes(r, |node| node.least_bad);
    /// Requests of the whole run that a node rejected because of `max_requests` or `max_pending`.
    "over_limit_total" => OverLimitTotal: "requests" = nodes(r, |node| node.over_limit);
    /// Time from the start until every node knew every node that was there from the start; figures
    /// of members are known where `[membership]` is given.
    "members_formed_ms" => MembersFormedMs: "ms", less = membership(s, r)?.formed_ns.map(milliseconds);
    /// Mean time from a node's later coming or going until all live nodes knew.
    "members_known_ms_mean" => MembersKnownMsMean: "ms", less =
        mean_ms(membership(s, r)?.known_sum_ns, r.membership.changes_known);
    /// Longest of the same times.
    "members_known_ms_max" => MembersKnownMsMax: "ms", less = {
        let known = membership(s, r)?;
        (known.changes_known > 0).then(|| milliseconds(known.known_max_ns))
    };
    /// Comings and goings that not all live nodes knew before the next one of the same node or the
    /// end of the run.
    "members_missed_total" => MembersMissedTotal: "changes", less = membership(s, r)?.changes_missed;
    /// Mean time from the crash of a node until the first member came by its own probes to suspect
    /// it.
    "first_suspicion_ms_mean" => FirstSuspicionMsMean: "ms", less = mean_ms_of(&membership(s, r)?.first_suspicion_ns);
    /// Longest of the same times.
    "first_suspicion_ms_max" => FirstSuspicionMsMax: "ms", less = max_ms_of(&membership(s, r)?.first_suspicion_ns);
    /// Times a node came by its own probes to suspect another that was up.
    "false_suspicions_total" => FalseSuspicionsTotal: "suspicions", less =
        membership(s, r).map(|_| nodes(r, |node| node.members.false_suspicions));
    /// Times a node came to hold another for dead that was up.
    "false_deaths_total" => FalseDeathsTotal: "deaths", less =
        membership(s, r).map(|_| nodes(r, |node| node.members.false_deaths));
    /// Packets about membership that all nodes sent, a second; part of `peer_messages_per_s`.
    "member_messages_per_s" => MemberMessagesPerS: "1/s", less =
        membership(s, r).and_then(|_| per_s(r, |node| node.members.messages));
    /// Bytes of those packets, headers included, a second.
    "member_bytes_per_s" => MemberBytesPerS: "bytes/s", less =
        membership(s, r).and_then(|_| per_s(r, |node| node.members.bytes));
    /// LB nodes that have a server in their subset when the run ends, mean over the configured
    /// servers; unknown without `[subset]`.
    "connections_mean" => ConnectionsMean: "nodes" = connections(s, r).map(|(mean, _)| mean);
    /// Their standard deviation over servers, divided by the mean.
    "connections_cv" => ConnectionsCv: "ratio", less = connections(s, r)?.1;
    /// Heartbeats that arrived at all nodes, a second.
    "reports_per_s" => ReportsPerS: "1/s" = per_s(r, |node| node.reports);
    /// Packets that nodes sent to each other, lost ones included, a second.
    "peer_messages_per_s" => PeerMessagesPerS: "1/s", less = per_s(r, |node| node.peer_messages);
    /// Bytes of those packets, headers included, a second.
    "peer_bytes_per_s" => PeerBytesPerS: "bytes/s", less = per_s(r, |node| node.peer_bytes);
    /// Probes that nodes sent, and notes of servers that came on their own, a second.
    "notes_per_s" => NotesPerS: "1/s", less = notes_per_s(r);
    /// `reports_per_s`, `notes_per_s` and `peer_messages_per_s` together.
    "control_messages_per_s" => ControlMessagesPerS: "1/s", less =
        Some(per_s(r, |node| node.reports)? + notes_per_s(r)? + per_s(r, |node| node.peer_messages)?);
    /// `peer_bytes_per_s`, `reports_per_s` at 72 bytes a heartbeat (44 of payload and 28 of IPv4
    /// and UDP headers) and `notes_per_s` at 48.
    "control_bytes_per_s" => ControlBytesPerS: "bytes/s", less = {
        let reports = per_s(r, |node| node.reports)? * HEARTBEAT_BYTES as f64;
        let notes = notes_per_s(r)? * NOTE_BYTES as f64;
        Some(reports + notes + per_s(r, |node| node.peer_bytes)?)
    };
    /// Choices of a server by all nodes, a second of simulated time.
    "decisions_per_s" => DecisionsPerS: "1/s" = per_s(r, |node| node.dispatched);
}

/// The sum over all nodes.
fn nodes<Number: Sum>(result: &RunResult, get: impl Fn(&NodeResult) -> Number) -> Number {
    result.nodes.iter().map(get).sum()
}

fn retried_for(result: &RunResult, kind: FailureKind) -> u64 {
    nodes(result, |node| node.efforts.retried_for[kind as usize])
}

fn per_s(result: &RunResult, get: impl Fn(&NodeResult) -> u64) -> Option<f64> {
    ratio(nodes(result, get), seconds(result.end_ns))
}

fn notes_per_s(result: &RunResult) -> Option<f64> {
    per_s(result, |node| node.probes + node.notes)
}

/// Whether clients do more than wait and retry at once. Otherwise wasted work is not recorded.
fn clients_act(scenario: &Scenario, result: &RunResult) -> bool {
    scenario.workload.closed_loop.is_some()
        || scenario.balancer(result.policy).attempts.are_active()
}

/// Unknown without `[membership]`.
fn membership<'a>(scenario: &Scenario, result: &'a RunResult) -> Option<&'a MembershipResult> {
    scenario.membership.is_some().then_some(&result.membership)
}

fn quantile_ms(table: &LatencyTable, q: f64) -> Option<f64> {
    table.quantile_ns(q).map(milliseconds)
}

fn max_ms(table: &LatencyTable) -> Option<f64> {
    (!table.is_empty()).then(|| milliseconds(table.max_ns()))
}

/// Times found by all nodes [ns].
fn spans_ns(result: &RunResult, get: impl Fn(&DetectionTimes) -> &Vec<Nanos>) -> Vec<Nanos> {
    result
        .nodes
        .iter()
        .flat_map(|node| get(&node.detection))
        .copied()
        .collect()
}

fn mean_ms_of(times_ns: &[Nanos]) -> Option<f64> {
    mean_ms(
        times_ns.iter().map(|&ns| u128::from(ns)).sum(),
        times_ns.len(),
    )
}

fn p99_ms_of(times_ns: &[Nanos]) -> Option<f64> {
    let mut table = LatencyTable::default();
    for &ns in times_ns {
        table.record(ns);
    }
    quantile_ms(&table, 0.99)
}

fn max_ms_of(times_ns: &[Nanos]) -> Option<f64> {
    times_ns.iter().max().copied().map(milliseconds)
}

/// Mean over servers of the share of the window that `time_ns` is.
fn time_share(
    scenario: &Scenario,
    result: &RunResult,
    time_ns: impl Fn(&ServerResult) -> Nanos,
) -> Option<f64> {
    let total = servers(result, |server| u128::from(time_ns(server)));
    ratio(
        total,
        result.servers.len() as f64 * window_ns(scenario) as f64,
    )
}

/// One a server that offered slots.
fn utilisations(result: &RunResult) -> Vec<f64> {
    result.servers.iter().filter_map(utilisation).collect()
}

fn offered_load(result: &RunResult) -> Option<f64> {
    let service_ns = ratio(result.service_sum_ns, result.served)?;
    let work_ns = result.measured.arrived as f64 * service_ns;
    ratio(work_ns, servers(result, |server| server.slot_ns))
}

fn short_of_servers_s(scenario: &Scenario, result: &RunResult) -> Option<f64> {
    let service_ns = ratio(result.service_sum_ns, result.served)?;
    let interval_ns = scenario.engine.sample_interval_ns;
    let is_short = |bin: &&Bin| {
        if scenario.workload.tokens.is_some() {
            // A server reads one prompt at a time: few wait for that unless there are too many.
            return bin.waiting + bin.queued > bin.servers;
        }
        let possible = bin.slots as f64 * interval_ns as f64 / service_ns;
        let excess = bin.counts.arrived as f64 - possible;
        // A little more may arrive by chance, and then some slots are free.
        let is_full = bin.active + bin.waiting + bin.queued >= bin.slots;
        excess
            > if is_full {
                0.0
            } else {
                3.0 * (bin.counts.arrived as f64).sqrt()
            }
    };
    let short = window_bins(scenario, result)
        .iter()
        .filter(is_short)
        .count();
    Some(seconds(
        (short as Nanos * interval_ns).min(window_ns(scenario)),
    ))
}

fn balancer_wait_ms(result: &RunResult) -> Option<f64> {
    mean_ms(
        nodes(result, |node| node.queued_ns),
        result.measured.of(Outcome::Ok),
    )
}

/// The mean number of requests at the servers by samples, over that by their times in system.
fn little_ratio(scenario: &Scenario, result: &RunResult) -> Option<f64> {
    let samples = window_bins(scenario, result);
    let present: u64 = samples.iter().map(|bin| bin.active + bin.waiting).sum();
    let stays_ns = result.wait_sum_ns + result.service_sum_ns;
    ratio(
        ratio(present, samples.len()),
        ratio(stays_ns, window_ns(scenario)),
    )
}

/// Mean and coefficient of variation of the number of nodes that know a server.
fn connections(scenario: &Scenario, result: &RunResult) -> Option<(f64, Option<f64>)> {
    scenario.subset?;
    let servers = result.servers.get(..scenario.configured_count() as usize)?;
    let connections: Vec<f64> = servers
        .iter()
        .map(|server| server.connections as f64)
        .collect();
    let number = connections.len() as f64;
    let mean = connections.iter().sum::<f64>() / number;
    let variance = connections
        .iter()
        .map(|each| (each - mean).powi(2))
        .sum::<f64>()
        / number;
    Some((mean, ratio(variance.sqrt(), mean)))
}
