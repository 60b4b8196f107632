//! A lower bound for the latency of all policies, computed from the scenario without a simulation.
//!
//! A policy does not know the size of a request, and a server cannot exceed its capacity. The share
//! of requests that take longer than `t` is therefore at least what it would be if no request waited,
//! and if the servers that are most likely to respond within `t` were filled first.
//!
//! Waiting is added only where one central queue has an exact solution: identical FIFO servers with
//! exponential service times and Poisson arrivals (M/M/c). That queue minimizes the mean. A policy
//! could beat one of its percentiles by starving a few requests.
//!
//! The bound holds in the long run, for policies that serve every request.

use super::{Metric, MetricId};
use crate::config::{Arrivals, Model, ServerBehavior, ServerGroup};
use crate::model::distribution::{DelayDistribution, ServiceDistribution, ServiceSampler};
use crate::util::time::{MILLISECOND, Nanos};

/// The metrics that have a bound, each with its quantile. The mean has none.
const BOUNDED: [(MetricId, Option<f64>); 5] = [
    (MetricId::LatencyMsMean, None),
    (MetricId::LatencyMsP50, Some(0.5)),
    (MetricId::LatencyMsP90, Some(0.9)),
    (MetricId::LatencyMsP99, Some(0.99)),
    (MetricId::LatencyMsP999, Some(0.999)),
];

/// The central queue counts only if a smaller share of requests finds all backlogs full. This is a
/// tenth of the share above the highest bounded quantile, so rejections hardly move that.
const MAX_OVERFLOW_SHARE: f64 = 1e-4;
/// The central queue counts only if the run lasts this many of its relaxation times. A shorter run
/// rarely sees the long queues that set the high percentiles.
const RELAXATION_TIMES: f64 = 20.0;
/// The mean ignores the latencies of this share of the requests at either end.
const NEGLIGIBLE_SHARE: f64 = 1e-9;
/// The ratio between consecutive latencies in the integral of the mean. The error is below 0.25%.
const INTEGRATION_STEP: f64 = 1.005;

/// The lowest mean and percentiles of the latency that a policy can reach in one setting.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct LowerBound {
    /// Whether it includes the wait in one central queue. Otherwise no request waits.
    pub includes_waiting: bool,
    /// The values in the order of [`BOUNDED`].
    values_ms: [f64; BOUNDED.len()],
}

impl LowerBound {
    /// Computes the bound of a scenario whose load balancer settings are resolved. Returns `None`
    /// if the servers are overloaded, or if a feature of the scenario could break the bound.
    pub fn new(scenario: &Model) -> Option<Self> {
        if !is_bounded(scenario) {
            return None;
        }
        let mut fleet = IdealFleet::new(scenario)?;
        let deadline_ns = scenario.workload.attempts.deadline_ns();
        let longest_ns = deadline_ns.unwrap_or(Nanos::MAX) as f64;
        let values_ns = BOUNDED.map(|(_, quantile)| match quantile {
            Some(quantile) => fleet.quantile_ns(quantile).min(longest_ns),
            None => fleet.mean_ns(longest_ns),
        });
        Some(Self {
            includes_waiting: fleet.queue.is_some(),
            values_ms: values_ns.map(|ns| ns / MILLISECOND as f64),
        })
    }

    /// Returns the lowest of these bounds, or `None` if one of them is unknown.
    pub fn common(mut bounds: impl Iterator<Item = Option<Self>>) -> Option<Self> {
        let mut lowest = bounds.next()??;
        for bound in bounds {
            let bound = bound?;
            lowest.includes_waiting &= bound.includes_waiting;
            for (lowest_ms, ms) in lowest.values_ms.iter_mut().zip(bound.values_ms) {
                *lowest_ms = lowest_ms.min(ms);
            }
        }
        Some(lowest)
    }

    /// Returns the metrics that have a bound: the mean, p50, p90, p99 and p99.9 of the latency.
    pub fn metrics() -> [&'static Metric; BOUNDED.len()] {
        BOUNDED.map(|(id, _)| id.metric())
    }

    /// Returns the bound of `metric` in milliseconds, or `None` if it has none.
    pub fn value_ms(&self, metric: &Metric) -> Option<f64> {
        let is_metric = |(id, _): &(MetricId, _)| *id == metric.id && metric.scope.is_none();
        Some(self.values_ms[BOUNDED.iter().position(is_metric)?])
    }
}

/// Returns whether the fleet is fixed, the load is known in advance, and each request takes one draw
/// from its service time distribution.
fn is_bounded(scenario: &Model) -> bool {
    let (workload, attempts) = (&scenario.workload, &scenario.workload.attempts);
    let is_fleet_fixed =
        scenario.faults.is_empty() && scenario.chaos.is_none() && !scenario.is_autoscaled();
    let is_load_known = !matches!(workload.arrivals, Arrivals::Trace(_))
        && scenario.closed_loops().all(|clients| clients.is_none());
    // A second attempt can be shorter than a slow first one.
    let redraws_slow_attempts =
        attempts.hedge.is_some() || attempts.retries.attempt_timeout_ns.is_some();
    let has_plain_service = scenario.dependencies.is_empty() && !scenario.has_cache();
    is_fleet_fixed && is_load_known && !redraws_slow_attempts && has_plain_service
}

/// The servers of a scenario under the best possible routing.
struct IdealFleet {
    groups: Vec<Group>,
    queue: Option<CentralQueue>,
    /// The shortest round trip.
    network_ns: f64,
}

struct Group {
    /// The largest share of the requests that the group can serve.
    max_share: f64,
    speed: f64,
    /// The share and the service time of each request kind.
    kinds: Vec<(f64, ServiceSampler)>,
    /// The share of its requests that take longer than the time that is being examined.
    slower_share: f64,
}

impl IdealFleet {
    /// Returns `None` if there is no load, or more than the servers can serve.
    fn new(scenario: &Model) -> Option<Self> {
        let rate_per_s = measured_rate_per_s(scenario);
        let group = |servers: &ServerGroup| {
            let mut default_share = 1.0;
            let mut kinds = Vec::new();
            for kind in &scenario.requests {
                let share = f64::from(kind.share_ppm) / 1e6;
                kinds.push((share, kind.service_time.sampler()));
                default_share -= share;
            }
            kinds.push((default_share, servers.service_time.sampler()));
            let capacity_per_s = scenario.server_capacity(servers).per_s();
            Group {
                max_share: f64::from(servers.count) * capacity_per_s / rate_per_s,
                speed: servers.speed,
                kinds,
                slower_share: 0.0,
            }
        };
        let groups: Vec<Group> = scenario.servers.iter().map(group).collect();
        let total_share: f64 = groups.iter().map(|group| group.max_share).sum();
        let network = &scenario.network;
        let shortest_ns = |delay: &DelayDistribution| {
            let between_zones = network.between_zones.as_ref().unwrap_or(delay);
            delay.min_ns().min(between_zones.min_ns()) as f64
        };
        (rate_per_s > 0.0 && total_share > 1.0 + NEGLIGIBLE_SHARE).then(|| Self {
            groups,
            queue: CentralQueue::new(scenario),
            network_ns: shortest_ns(&network.node_server) + shortest_ns(&network.server_node),
        })
    }

    /// Returns the lowest possible share of requests whose latency exceeds `latency_ns`.
    fn slower_share(&mut self, latency_ns: f64) -> f64 {
        let at_server_ns = latency_ns - self.network_ns;
        if at_server_ns <= 0.0 {
            return 1.0;
        }
        if let Some(queue) = &self.queue {
            return queue.slower_share(at_server_ns);
        }
        for group in &mut self.groups {
            let work_ns = at_server_ns * group.speed;
            let kinds = group.kinds.iter();
            let shares = kinds.map(|(share, service)| share * service.survival(work_ns));
            group.slower_share = shares.sum();
        }
        self.groups
            .sort_by(|a, b| a.slower_share.total_cmp(&b.slower_share));
        let (mut unassigned, mut slower) = (1.0_f64, 0.0);
        for group in &self.groups {
            let assigned = unassigned.min(group.max_share);
            slower += assigned * group.slower_share;
            unassigned -= assigned;
        }
        slower
    }

    /// Finds a quantile by bisection, to within 1 ns.
    fn quantile_ns(&mut self, quantile: f64) -> f64 {
        let (mut low, mut high) = (0, Nanos::MAX);
        while low < high {
            let middle = low.midpoint(high);
            if self.slower_share(middle as f64) > 1.0 - quantile {
                low = middle + 1;
            } else {
                high = middle;
            }
        }
        low as f64
    }

    /// Integrates the mean, in which no latency counts as more than `longest_ns`.
    fn mean_ns(&mut self, longest_ns: f64) -> f64 {
        let end_ns = self.quantile_ns(1.0 - NEGLIGIBLE_SHARE).min(longest_ns);
        let mut from_ns = self.quantile_ns(NEGLIGIBLE_SHARE).min(end_ns);
        let mut mean_ns = from_ns;
        while from_ns < end_ns {
            let to_ns = end_ns.min(from_ns * INTEGRATION_STEP);
            mean_ns += (to_ns - from_ns) * self.slower_share(from_ns.midpoint(to_ns));
            from_ns = to_ns;
        }
        mean_ns
    }
}

/// Returns the mean arrival rate in the measurement window.
fn measured_rate_per_s(scenario: &Model) -> f64 {
    let window = scenario.window();
    let total =
        |until_ns: Nanos| scenario.workload.arrivals.mean_rate(until_ns.max(1)) * until_ns as f64;
    (total(window.end) - total(window.start)) / (window.end - window.start) as f64
}

/// An M/M/c queue with all slots of the fleet.
struct CentralQueue {
    service_ns: f64,
    /// The share of requests that wait (Erlang's C formula).
    waiting_share: f64,
    /// The mean wait of those requests, which is exponentially distributed.
    wait_ns: f64,
}

impl CentralQueue {
    /// Returns `None` if the fleet is not such a queue. It must not be overloaded.
    fn new(scenario: &Model) -> Option<Self> {
        let Arrivals::Poisson { rate } = scenario.workload.arrivals else {
            return None;
        };
        let exponential_ns = |group: &ServerGroup| match group.service_time {
            ServiceDistribution::Exponential { mean_ns }
                if group.behavior == ServerBehavior::default() =>
            {
                Some(mean_ns / group.speed)
            }
            _ => None,
        };
        let service_ns = exponential_ns(scenario.servers.first()?)?;
        let is_identical = |group| exponential_ns(group) == Some(service_ns);
        if !scenario.requests.is_empty() || !scenario.servers.iter().all(is_identical) {
            return None;
        }
        let (slots, busy_slots) = (scenario.slots(), rate * service_ns / 1e9);
        let utilization = busy_slots / slots as f64;
        let blocked_share = erlang_b(slots, busy_slots);
        let waiting_share = blocked_share / (1.0 - utilization * (1.0 - blocked_share));
        let overflow_share = waiting_share * libm::pow(utilization, scenario.total_backlog());
        // A run starts empty, and a queue near saturation takes this long to reach its usual length.
        let gap = 1.0 - utilization.sqrt();
        let relaxation_ns = service_ns / (slots as f64 * gap * gap);
        let is_settled = RELAXATION_TIMES * relaxation_ns < scenario.duration_ns as f64;
        (overflow_share < MAX_OVERFLOW_SHARE && is_settled).then_some(Self {
            service_ns,
            waiting_share,
            wait_ns: service_ns / (slots as f64 - busy_slots),
        })
    }

    /// Returns the share of requests whose wait and service take longer than `time_ns`.
    fn slower_share(&self, time_ns: f64) -> f64 {
        let (service, wait) = (time_ns / self.service_ns, time_ns / self.wait_ns);
        // The sum of two exponential times, in a form that is also accurate for equal means.
        let (slower, gap) = (service.min(wait), (service - wait).abs());
        let factor = if gap > 0.0 {
            -libm::expm1(-gap) / gap
        } else {
            1.0
        };
        let after_waiting = libm::exp(-slower) * (1.0 + slower * factor);
        (1.0 - self.waiting_share) * libm::exp(-service) + self.waiting_share * after_waiting
    }
}

/// Returns the share of requests that find all `slots` busy if there is no queue. The terms of its
/// reciprocal grow quickly, so a large fleet needs only O(sqrt(slots)) of them.
fn erlang_b(slots: u64, busy_slots: f64) -> f64 {
    let (mut term, mut sum) = (1.0, 1.0);
    for free in (1..=slots).rev() {
        term *= free as f64 / busy_slots;
        sum += term;
        if term < f64::EPSILON * sum || sum > 1.0 / f64::EPSILON {
            break;
        }
    }
    1.0 / sum
}

#[cfg(test)]
mod tests;
