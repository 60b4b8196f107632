//! Capacity and load of a fleet [requests/s].

use super::setup::work;
use super::{Arrivals, Fanout, HeartbeatConfig, NetworkConfig, Scenario, ServerGroup, calls};
use crate::base::latency_table::LatencyTable;
use crate::base::rng::{Purpose, stream};
use crate::base::time::{Nanos, seconds};
use crate::document::settings::{Keys, Settings};
use crate::model::distribution::DelayDistribution;

/// Requests of [`Scenario::unqueued`]: they give the p99 to 0.5 %.
const UNQUEUED: u64 = 1 << 17;

impl Scenario {
    /// Slots x speed / mean service time, of the configured servers that get requests while all are healthy.
    pub fn capacity_per_s(&self) -> f64 {
        let first = self.servers.iter().map(|group| group.priority).min();
        let first = self
            .servers
            .iter()
            .filter(|group| Some(group.priority) == first);
        calls::capacity_per_s(first.map(|group| (group, self.served_per_s(group))))
    }

    /// What a group can serve a second.
    fn served_per_s(&self, group: &ServerGroup) -> f64 {
        let servers = f64::from(group.count);
        match &group.conduct.tokens {
            Some(tokens) => servers * self.answers_per_s(group, tokens),
            None => servers * group.requests_per_s(&self.requests, self.missing_share()),
        }
    }

    /// So many times the requests of all clients together.
    pub fn scale_load(&mut self, factor: f64) {
        match &mut self.workload.arrivals {
            Arrivals::Poisson { rate: mean }
            | Arrivals::Constant { rate: mean }
            | Arrivals::Diurnal { mean, .. } => *mean *= factor,
            Arrivals::Burst {
                rate: low,
                peak: high,
                ..
            }
            | Arrivals::Ramp {
                from: low,
                to: high,
                ..
            } => {
                *low *= factor;
                *high *= factor;
            }
            Arrivals::Trace(trace) => {
                trace.scale_rate *= factor;
                // Otherwise it would end before the run.
                trace.repeat |= factor > 1.0;
            }
            Arrivals::Nothing => {}
        }
        let of_kinds = self
            .requests
            .iter_mut()
            .flat_map(|kind| &mut kind.closed_loop);
        for closed_loop in of_kinds.chain(&mut self.workload.closed_loop) {
            closed_loop.clients = (f64::from(closed_loop.clients) * factor).round() as u32;
        }
        self.expect_calls();
    }

    /// `workload.arrivals` as a file has it, with so many times the requests from `at_ns` on for `for_ns`. Only those of a
    /// Poisson process can change in the run; others change as a whole. A trace may end too early: a Poisson process with its
    /// mean rate takes its place, unless it has prompts; then it begins anew. A burst is left out.
    pub fn busier(&self, factor: f64, at_ns: Nanos, for_ns: Nanos) -> String {
        let mut busier = self.clone();
        let workload = &mut busier.workload;
        let rate = match &mut workload.arrivals {
            Arrivals::Trace(trace) if trace.states_tokens() => {
                trace.repeat = true;
                None
            }
            Arrivals::Trace(trace) => trace.stated_rate(),
            Arrivals::Burst { rate, .. } => Some(*rate),
            _ => None,
        };
        if let Some(rate) = rate {
            workload.arrivals = Arrivals::Poisson { rate };
        }
        let changes = (factor - 1.0).abs() > f64::EPSILON;
        match workload.arrivals {
            Arrivals::Poisson { rate } if changes && workload.closed_loop.is_none() => {
                workload.arrivals = Arrivals::Burst {
                    rate,
                    peak: factor * rate,
                    at_ns,
                    for_ns,
                };
            }
            _ => busier.scale_load(factor),
        }
        let written = Keys::written(|keys| busier.workload.keys(keys));
        let arrivals = written.into_iter().find(|(key, _)| key == "arrivals");
        arrivals.expect("the workload has them").1.to_string()
    }

    /// Mean service time of all configured servers, if their slots are equally busy.
    pub fn service_ns_mean(&self) -> f64 {
        if let Some(tokens) = self.servers.first().and_then(|group| group.conduct.tokens) {
            return self.answer_ns(&tokens);
        }
        self.slots() as f64
            / self
                .servers
                .iter()
                .map(|group| self.served_per_s(group))
                .sum::<f64>()
            * 1e9
    }

    /// Of all configured servers.
    pub fn slots(&self) -> u64 {
        self.servers
            .iter()
            .map(|g| u64::from(g.count) * u64::from(g.capacity))
            .sum()
    }

    /// How many load balancers get each heartbeat.
    pub const fn heartbeat_receivers(&self) -> u32 {
        match self.heartbeat.fanout {
            Fanout::All => self.nodes.count,
            Fanout::Random(nodes) | Fanout::Home(nodes) => nodes,
        }
    }

    /// Whether load balancers send each other messages.
    pub const fn nodes_talk(&self) -> bool {
        self.gossip.is_some() || self.membership.is_some()
    }

    /// Latencies of requests that never wait at servers of this group: service and network. `None` if a trace has the
    /// service times.
    pub fn unqueued(&self, group: &ServerGroup) -> Option<LatencyTable> {
        if self.workload.states_service() {
            return None;
        }
        let NetworkConfig {
            node_server,
            server_node,
            ..
        } = &self.network;
        let (usual, there, back) = (
            group.service.sampler(),
            node_server.sampler(),
            server_node.sampler(),
        );
        let kinds = work::kinds(self);
        let mut network = stream(0, 0, Purpose::NetworkOut, 0);
        let mut latencies = LatencyTable::default();
        for number in 0..UNQUEUED {
            // Multiples of the golden ratio: evenly spread, so that few are enough.
            let demand = number.wrapping_mul(0x9E37_79B9_7F4A_7C15);
            let service = kinds[work::drawn(&kinds, demand)]
                .service
                .as_ref()
                .unwrap_or(&usual);
            let service_ns = (service.sample_ns(demand) / group.speed) as Nanos;
            let network_ns = there.sample_ns(&mut network) + back.sample_ns(&mut network);
            latencies.record(network_ns.saturating_add(service_ns));
        }
        Some(latencies)
    }

    /// How long it takes until nothing that was sent before is on its way [ns].
    pub(super) fn arrived_after_ns(&self) -> f64 {
        3.0 * self.network.round_trip_ns()
    }

    /// How long it takes until every load balancer knows what a server announces, and nothing that was sent before is on
    /// its way; unless three heartbeats in a row are lost. `None`: nobody tells them.
    pub(super) fn known_after_ns(&self) -> Option<Nanos> {
        let Self {
            heartbeat, health, ..
        } = self;
        let told_ns = if heartbeat.is_on {
            3.0 * heartbeat.interval_ns as f64 * (1.0 + heartbeat.jitter)
        } else {
            health.discovery.delay_ns? as f64
        };
        Some((told_ns + self.arrived_after_ns()) as Nanos)
    }

    /// How old a heartbeat is when the next one comes, if they take so long [ns]. `None` if no load balancer takes the server
    /// for failed meanwhile.
    pub fn too_old_ns(&self, delay: &DelayDistribution) -> Option<Nanos> {
        let HeartbeatConfig {
            interval_ns,
            jitter,
            failure_timeout_ns,
            ..
        } = self.heartbeat;
        let oldest_ns = interval_ns as f64 * (1.0 + jitter) + delay.mean_ns();
        let is_noticed = |policy| self.balancer(policy).has_reports && !self.reports.oracle;
        let is_late = (failure_timeout_ns as f64) < oldest_ns;
        let fails = is_late && (0..self.policies.len()).any(is_noticed);
        fails.then_some(oldest_ns as Nanos)
    }

    /// What clients in a closed loop send if no request has to wait.
    fn closed_loop_per_s(&self) -> f64 {
        let Some(closed_loop) = &self.workload.closed_loop else {
            return 0.0;
        };
        let service_ns = self.service_ns_mean();
        let turn_ns = closed_loop.think.mean_ns() + self.network.round_trip_ns() + service_ns;
        f64::from(closed_loop.clients) / turn_ns * 1e9
    }

    /// The heartbeats that all nodes together receive per second.
    pub fn heartbeats_received_per_s(&self) -> f64 {
        if !self.heartbeat.is_on {
            return 0.0;
        }
        let per_round = f64::from(self.configured_count()) * f64::from(self.heartbeat_receivers());
        per_round / seconds(self.heartbeat.interval_ns)
    }

    /// Expected arrivals over the run; NaN for a trace without a stated rate.
    pub fn arrivals_per_s(&self) -> f64 {
        let closed = self.closed_loop_per_s().min(self.capacity_per_s());
        self.workload.arrivals.mean_rate(self.duration_ns) + closed
    }

    /// Most requests that wait at all servers.
    pub fn room(&self) -> f64 {
        let room = |group: &ServerGroup| {
            group.backlog.map_or(f64::INFINITY, |most| {
                f64::from(group.count) * f64::from(most)
            })
        };
        self.servers.iter().map(room).sum()
    }

    /// How long a run lasts if so many requests per second come to this part of the servers [s]: after the window, until what
    /// has piled up is served.
    pub fn lasts_s(&self, rate: f64, part: f64) -> f64 {
        let (duration_s, capacity) = (seconds(self.duration_ns), part * self.capacity_per_s());
        let piled_up = ((rate - capacity).max(0.0) * duration_s).min(part * self.room());
        duration_s + (piled_up / capacity).min(seconds(self.drain_ns))
    }

    /// Load as `lbsim check` shows it, also above the capacity; `None` for a trace without a stated rate.
    pub fn offered_per_s(&self) -> Option<f64> {
        let open = match &self.workload.arrivals {
            Arrivals::Diurnal { mean, .. } => *mean,
            Arrivals::Trace(trace) => trace.stated_rate()?,
            arrivals => arrivals.mean_rate(self.duration_ns),
        };
        Some(open + self.closed_loop_per_s())
    }

    /// The highest load in the run, and when, in words; `None` where none is known to differ from the mean.
    pub fn peak_per_s(&self) -> Option<(f64, String)> {
        let (open, when) = self.workload.arrivals.peak(self.duration_ns)?;
        Some((open + self.closed_loop_per_s(), when))
    }
}

impl NetworkConfig {
    /// Mean delay of a request and its response, between zones if that takes longer [ns].
    pub fn round_trip_ns(&self) -> f64 {
        let crossing_ns = self
            .between_zones
            .as_ref()
            .map_or(0.0, DelayDistribution::mean_ns);
        let slower = |link: &DelayDistribution| link.mean_ns().max(crossing_ns);
        slower(&self.node_server) + slower(&self.server_node)
    }
}

/// The smallest one-way delay: the longest tick that lets servers and load balancers run independently.
pub(super) fn lookahead_ns(network: &NetworkConfig, nodes_talk: bool) -> Nanos {
    let NetworkConfig {
        node_server,
        server_node,
        node_node,
        between_zones,
        ..
    } = network;
    let crossed = between_zones
        .as_ref()
        .map_or(Nanos::MAX, DelayDistribution::min_ns);
    let served = node_server.min_ns().min(server_node.min_ns()).min(crossed);
    if nodes_talk {
        served.min(node_node.min_ns())
    } else {
        served
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::distribution::ServiceDistribution;

    /// 20 clients that think for 100 ms send some 180 requests a second besides.
    #[test]
    fn clients_in_a_closed_loop_add_to_a_trace() {
        let offered = |rate| {
            let clients = "closed_loop = { clients = 20, think.constant.mean = '100ms' }";
            let trace = format!("trace = {{ file = 'f', scale_rate = 2{rate} }}");
            let arrivals = format!("workload.arrivals = {{ {trace}, {clients} }}");
            crate::tests::fleet(&arrivals).offered_per_s()
        };
        assert!(offered(", rate = '50/s'").is_some_and(|rate| (275.0..285.0).contains(&rate)));
        assert_eq!(offered(""), None);
    }

    /// Real systems have rules of their own, and the same clients.
    #[test]
    fn more_load_reaches_every_policy() {
        let clients = "{ clients = 20, think.constant.mean = '100ms' }";
        let mut scenario = crate::tests::fleet(&format!(
            "policy = ['random', 'haproxy']\nworkload.arrivals = {{ closed_loop = {clients} }}"
        ));
        scenario.scale_load(1.2);
        for policy in 0..2 {
            let closed_loop = &scenario.under(policy).workload.closed_loop;
            assert_eq!(
                closed_loop.as_ref().map(|it| it.clients),
                Some(24),
                "{policy}"
            );
        }
    }

    #[test]
    fn latencies_without_queue_are_service_and_network() {
        let service = ServiceDistribution::Exponential { mean_ns: 10e6 };
        let group = ServerGroup {
            speed: 2.0,
            service,
            ..ServerGroup::default()
        };
        let latencies = Scenario::default().unqueued(&group).expect("no trace");
        // Two delays of 0.5 ms, and a service time of 5 ms on the mean.
        for q in [0.5, 0.99] {
            let expected_ms = 1.0 - 5.0 * libm::log(1.0 - q);
            let found_ms = latencies.quantile_ns(q).expect("some") as f64 / 1e6;
            assert!(
                (found_ms / expected_ms - 1.0).abs() < 0.01,
                "{q}: {found_ms}"
            );
        }
    }
}
