//! The two resources of a server, workers and cores, and the throughput that each allows.

use crate::config::traffic::requests;
use crate::config::{Arrivals, FaultKind, RequestKind, Scenario, ServerGroup};
use crate::model::cpu::CpuParams;
use crate::settings::prelude::*;
use crate::util::time::Nanos;

/// The factor by which `cpu_time` may exceed the mean service time. The mean of most distributions
/// is computed, so a user can state it only approximately.
const CPU_TIME_TOLERANCE: f64 = 1.001;

/// The resource of a server that fills up first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Bottleneck {
    /// The `concurrency` limit.
    Workers,
    /// The `cores`.
    Cpu,
}

/// The requests per second that each resource of one server allows.
///
/// If the two rates are close, the server saturates somewhat below both, because a request keeps
/// its worker while it waits for a core.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct ServerCapacity {
    /// The rate that the workers allow.
    pub(crate) workers_per_s: f64,
    /// The rate that the cores allow. `None` if the server has no `cores`.
    pub(crate) cpu_per_s: Option<f64>,
    /// The share of these rates that remains after the server's `antagonist`, `pauses` and `slowdown`.
    pub(crate) usable_share: f64,
}

impl ServerCapacity {
    /// Returns the requests per second that the server can sustain.
    pub fn per_s(self) -> f64 {
        self.full_speed_per_s() * self.usable_share
    }

    /// Returns the lower of the two rates.
    pub fn full_speed_per_s(self) -> f64 {
        let workers_per_s = self.workers_per_s;
        self.cpu_per_s
            .map_or(workers_per_s, |cpu_per_s| cpu_per_s.min(workers_per_s))
    }

    /// Returns the resource that allows the lower rate.
    pub fn bottleneck(self) -> Bottleneck {
        match self.cpu_per_s {
            Some(cpu_per_s) if cpu_per_s <= self.workers_per_s => Bottleneck::Cpu,
            _ => Bottleneck::Workers,
        }
    }
}

impl ServerGroup {
    /// Returns the mean CPU time of a request at this group's speed, if the servers have `cores`.
    pub(crate) fn mean_cpu_ns(&self) -> Option<f64> {
        Some(self.behavior.cpu_time_ns? as f64 / self.speed)
    }

    /// Returns the mean service time at speed 1 over all request `kinds`.
    pub fn mean_work_ns(&self, kinds: &[RequestKind]) -> f64 {
        requests::mean_ns(kinds, self.service_time.mean_ns())
    }

    /// Returns the run parameters of the CPU, if the servers have `cores`.
    pub(crate) fn cpu_params(&self, kinds: &[RequestKind]) -> Option<CpuParams> {
        let (cores, cpu_ns) = self.behavior.cores.zip(self.mean_cpu_ns())?;
        let service_ns = self.mean_work_ns(kinds) / self.speed;
        Some(CpuParams::new(cores, cpu_ns, service_ns))
    }

    /// Estimates the capacity of one server at the given cache miss ratio.
    pub(crate) fn capacity(&self, kinds: &[RequestKind], miss_ratio: f64) -> ServerCapacity {
        let service_ns = self.mean_work_ns(kinds) / self.speed + miss_ratio * self.miss_ns();
        let cpu = self.behavior.cores.zip(self.mean_cpu_ns());
        let mut capacity = ServerCapacity {
            workers_per_s: f64::from(self.concurrency) * 1e9 / service_ns,
            cpu_per_s: cpu.map(|(cores, cpu_ns)| cores * 1e9 / cpu_ns),
            usable_share: 1.0,
        };

        if let Some(antagonist) = self.behavior.antagonist {
            let normal_ns = antagonist.normal_ns as f64;
            let slow_ns = antagonist.slow_ns as f64;
            capacity.usable_share *=
                (normal_ns + slow_ns / antagonist.factor) / (normal_ns + slow_ns);
        }

        if let Some(pauses) = &self.behavior.pauses {
            capacity.usable_share /= 1.0 + pauses.rate * pauses.length.mean_ns() / 1e9;
        }

        if let Some(slowdown) = self.behavior.slowdown {
            // The throughput peaks either at the knee, or with the requests that saturate the server.
            let saturating = capacity.full_speed_per_s() * service_ns / 1e9;
            let knee = f64::from(slowdown.knee).min(saturating);
            let saturated_speed = 1.0 / (1.0 + slowdown.slope * (saturating - knee));
            capacity.usable_share *= saturated_speed.max(knee / saturating);
        }

        capacity
    }
}

impl Scenario {
    /// Estimates the capacity of one server in `group`.
    pub fn server_capacity(&self, group: &ServerGroup) -> ServerCapacity {
        group.capacity(&self.requests, self.miss_ratio(group))
    }

    /// Returns the share of the requests that must fail in a long run, because they exceed the capacity of
    /// all servers together: 1 - capacity / load. A short run has fewer errors while its queues fill.
    ///
    /// Returns 0 if no such share is known: with extensions, canceled attempts, or faults that may lower the
    /// load for good, and unless the traffic is constant and open-loop.
    pub fn unavoidable_error_rate(&self) -> f64 {
        let (Arrivals::Poisson { rate } | Arrivals::Constant { rate }) = self.workload.arrivals
        else {
            return 0.0;
        };
        // Lost capacity is left out, because a liveness probe may restore it.
        let factor = self.load_factor_after(|fault| {
            let is_spike = matches!(fault.kind, FaultKind::Spike { .. });
            fault.is_permanent() && (fault.kind.changes_service() || is_spike)
        });
        let may_lower_load = !self.faults.is_empty() && factor.is_none_or(|factor| factor < 1.0);
        if may_lower_load
            || self.accepts_faults
            || !self.extensions.is_empty()
            || self.handling.can_cancel()
            || self.closed_loops().any(|clients| clients.is_some())
        {
            return 0.0;
        }

        // Backup servers can take the excess, and a policy can have more cache hits than estimated.
        let group_per_s = |group: &ServerGroup| {
            f64::from(group.count) * group.capacity(&self.requests, 0.0).per_s()
        };
        let capacity_per_s: f64 = self.servers.iter().map(group_per_s).sum();
        (1.0 - capacity_per_s / rate).max(0.0)
    }

    /// Returns the number of concurrent requests that saturate one server in `group`. It is below
    /// `concurrency` if the CPU is the bottleneck.
    pub fn effective_concurrency(&self, group: &ServerGroup) -> u32 {
        let capacity = self.server_capacity(group);
        if capacity.bottleneck() == Bottleneck::Workers {
            return group.concurrency;
        }
        let used_share = capacity.full_speed_per_s() / capacity.workers_per_s;
        ((f64::from(group.concurrency) * used_share).round() as u32).max(1)
    }

    /// Returns each server group with the path of its table, including the groups that faults add.
    pub(super) fn groups_by_path(&self) -> Vec<(String, &ServerGroup)> {
        let mut groups = Vec::new();
        for (index, group) in self.servers.iter().enumerate() {
            groups.push((format!("servers.{index}"), group));
        }
        for (index, fault) in self.faults.iter().enumerate() {
            if let FaultKind::Add { group } = &fault.kind {
                groups.push((format!("faults.{index}.add"), group));
            }
        }
        groups
    }

    /// Checks that the CPU time of each group fits into its service time.
    pub(crate) fn check_cpu_times(&self, checker: &mut Checker) {
        for (path, group) in self.groups_by_path() {
            let Some(cpu_ns) = group.behavior.cpu_time_ns else {
                continue;
            };

            let service_ns = group.mean_work_ns(&self.requests);
            let longest = format_duration(service_ns as Nanos);
            let message = ErrorMessage::new("is longer than the mean service time")
                .allowed(format!("at most {longest}"))
                .help("`service_time` is the whole time of a request and includes `cpu_time`");
            checker.check(
                cpu_ns as f64 <= service_ns * CPU_TIME_TOLERANCE,
                &format!("{path}.cpu_time"),
                &[&format!("{path}.service_time"), "requests"],
                message,
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::base_scenario_with;

    /// At full speed, the ten servers with four workers each serve 4,000 requests per second.
    #[test]
    fn the_capacity_leaves_out_the_speed_that_a_server_loses() {
        let antagonist = "servers.0.antagonist = { factor = 4, normal = '2s', slow = '1s' }";
        let pauses = "servers.0.pauses = { rate = '5/s', length.constant.mean = '50ms' }";
        for (changes, per_s) in [
            (antagonist, 3_000.0),
            (pauses, 3_200.0),
            (&format!("{antagonist}\n{pauses}"), 2_400.0),
            ("servers.0.slowdown = { knee = 9, slope = 1 }", 4_000.0),
            ("servers.0.slowdown = { knee = 2, slope = 1 }", 2_000.0),
            ("servers.0.slowdown = { knee = 2, slope = 0.125 }", 3_200.0),
        ] {
            let scenario = base_scenario_with(changes);
            assert!(
                (scenario.capacity_per_s() - per_s).abs() < 1e-6,
                "{changes}"
            );
            assert!((scenario.arrivals_per_s() - 0.7 * per_s).abs() < 1e-6);
        }
    }

    /// The ten servers serve 4,000 requests per second, and a backup server adds 2,000.
    #[test]
    fn the_load_beyond_the_capacity_of_all_servers_must_fail() {
        let backup = "servers.1 = { count = 1, concurrency = 20, service_time.constant.mean = '10ms', priority = 1 }";
        let ramp = "workload.arrivals = { ramp = { from = '8000/s', to = '9000/s', over = '1s' } }";
        for (changes, expected) in [
            ("seed = 1", 0.5),
            (backup, 0.25),
            ("workload.arrivals.poisson.rate = '3999/s'", 0.0),
            (ramp, 0.0),
            ("faults = [{ at = '1s', add = {} }]", 0.0),
            ("faults = [{ at = '1s', concurrency.limit = 99 }]", 0.0),
            ("faults = [{ at = '1s', slow.factor = 1 }]", 0.5),
            ("faults = [{ at = '1s', crash = {} }]", 0.5),
            ("faults = [{ at = '1s', lie = {} }]", 0.5),
            ("clients.timeout = '1s'", 0.5),
            ("clients.timeout = '1s'\ntimeouts.cancel = true", 0.0),
        ] {
            let keys = format!("workload.arrivals.poisson.rate = '8000/s'\n{changes}");
            let keys = if changes.starts_with("workload.arrivals") {
                changes
            } else {
                &keys
            };
            let actual = base_scenario_with(keys).unavoidable_error_rate();
            assert!((actual - expected).abs() < 1e-9, "{changes}: {actual}");
        }
    }

    /// Four workers and 10 ms per request allow 400 requests per second at speed 1.
    #[test]
    fn the_tighter_resource_decides_the_capacity() {
        for (cores, cpu_time, per_s, slots, bottleneck) in [
            (1.0, "2ms", 800.0, 4, Bottleneck::Workers),
            (0.6, "2ms", 600.0, 3, Bottleneck::Cpu),
            (2.0, "10ms", 400.0, 2, Bottleneck::Cpu),
        ] {
            let scenario = base_scenario_with(&format!(
                "servers.0.speed = 2\nservers.0.cores = {cores}\nservers.0.cpu_time = '{cpu_time}'"
            ));
            let capacity = scenario.server_capacity(&scenario.servers[0]);
            assert_eq!(capacity.bottleneck(), bottleneck);
            assert_eq!(scenario.effective_concurrency(&scenario.servers[0]), slots);
            for (actual, expected) in [
                (capacity.per_s(), per_s),
                (scenario.capacity_per_s(), 10.0 * per_s),
                (scenario.arrivals_per_s(), 7.0 * per_s),
                (scenario.mean_service_ns(), 5e6),
            ] {
                assert!(
                    (actual / expected - 1.0).abs() < 1e-9,
                    "{actual} {expected}"
                );
            }
        }
    }
}
