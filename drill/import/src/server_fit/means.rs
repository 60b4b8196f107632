//! Fits a server model to a mean latency and a request rate, with queueing theory. This serves
//! metrics, and logs that do not show which requests were at the same server at the same time.

use super::ImpossibleConcurrency;
use crate::server_model::{Cpu, ServerModel, StatedLimits, Waiting};
use crate::service_time::Span;

/// The stated workers are rejected if they leave less than this fraction of the latency as service
/// time. The result would depend more on the formula than on the measurement.
const MIN_SERVICE_FRACTION: f64 = 0.25;
/// The formula for the wait is applied up to this utilization. It grows without limit toward 1.
const MAX_UTILIZATION: f64 = 0.999;
/// The period in which Linux enforces a CPU limit, in nanoseconds.
const QUOTA_PERIOD_NS: f64 = 100e6;
/// The steps of the search for the service time, which give six decimal places.
const STEPS: u32 = 20;

/// The mean load of a fleet.
#[derive(Clone, Copy, Debug)]
pub struct MeanLoad {
    /// The mean time that a request spends at its server, including queueing.
    pub latency_ns: f64,
    /// The mean number of requests at one server.
    pub in_flight: f64,
    /// The number of servers.
    pub servers: usize,
}

impl MeanLoad {
    /// Returns the load of `spans`, which come from `servers` servers.
    pub fn of_spans(spans: &[Span], servers: usize) -> Self {
        let first_ns = spans.iter().map(|span| span.start_ns).min().unwrap_or(0);
        let last_ns = spans.iter().map(|span| span.end_ns).max().unwrap_or(0);
        let stays = spans.iter().map(|span| span.end_ns.abs_diff(span.start_ns));
        let sum_ns: f64 = stays.map(|ns| ns as f64).sum();
        Self {
            latency_ns: sum_ns / spans.len().max(1) as f64,
            in_flight: sum_ns / last_ns.abs_diff(first_ns).max(1) as f64 / servers.max(1) as f64,
            servers,
        }
    }

    fn cpu_utilization(self, cpu: Cpu) -> f64 {
        (cpu.interval_ns() * self.in_flight / self.latency_ns).min(MAX_UTILIZATION)
    }

    /// Returns the mean time for which a request waits because a fractional CPU limit is used up.
    ///
    /// It is the wait at a single core with the speed of the limit. Requests run at full speed
    /// within the quota, so only a backlog of more than one period counts.
    pub fn throttling_ns(self, cpu: Cpu) -> f64 {
        if cpu.cores.fract() == 0.0 {
            return 0.0;
        }
        let (interval_ns, utilization) = (cpu.interval_ns(), self.cpu_utilization(cpu));
        let backlog_ns = interval_ns / (1.0 - utilization);
        interval_ns * self.relative_wait(1, utilization) * libm::exp(-QUOTA_PERIOD_NS / backlog_ns)
    }

    /// Returns the mean wait for one of `units` at `utilization`, as a multiple of the time for
    /// which a request uses it.
    ///
    /// This is the approximation for M/M/c queues in Sakasegawa (1977), with Kingman's factor for
    /// the more regular arrivals behind round robin.
    fn relative_wait(self, units: u32, utilization: f64) -> f64 {
        let (units, utilization) = (f64::from(units), utilization.min(MAX_UTILIZATION));
        let exponent = (2.0 * (units + 1.0)).sqrt() - 1.0;
        let regularity = f64::midpoint(1.0, 1.0 / self.servers.max(1) as f64);
        regularity * libm::pow(utilization, exponent) / (units * (1.0 - utilization))
    }

    /// Returns the fraction of the latency for which a request holds one of `workers`.
    fn held_fraction(self, workers: u32) -> f64 {
        let (mut low, mut high) = (0.0, (f64::from(workers) / self.in_flight).min(1.0));
        for _ in 0..STEPS {
            let fraction = f64::midpoint(low, high);
            let utilization = fraction * self.in_flight / f64::from(workers);
            if fraction * (1.0 + self.relative_wait(workers, utilization)) < 1.0 {
                low = fraction;
            } else {
                high = fraction;
            }
        }
        high
    }

    /// Returns the model with the stated limits, and its mean service time in nanoseconds.
    ///
    /// # Errors
    ///
    /// Fails if the stated workers would leave the requests hardly any service time.
    pub fn fit(self, stated: StatedLimits) -> Result<(ServerModel, f64), ImpossibleConcurrency> {
        let mut model = ServerModel {
            workers: stated.workers,
            ..ServerModel::default()
        };
        if self.latency_ns <= 0.0 {
            return Ok((model, 0.0));
        }
        let mut service_ns = self.latency_ns;
        if let Some(workers) = stated.workers {
            service_ns *= self.held_fraction(workers);
            if service_ns < MIN_SERVICE_FRACTION * self.latency_ns {
                return Err(ImpossibleConcurrency {
                    workers,
                    in_flight: self.in_flight,
                    observed: None,
                });
            }
        }
        if let Some(cpu) = stated.cpu(service_ns) {
            let cores = cpu.whole_cores();
            let mut wait_ns = self.throttling_ns(cpu);
            // With at most one worker per core, a request never waits for a core.
            if stated.workers.is_none_or(|workers| workers > cores) {
                let utilization = self.cpu_utilization(cpu) * cpu.cores / f64::from(cores);
                wait_ns += cpu.time_ns * self.relative_wait(cores, utilization);
            }
            service_ns = (service_ns - wait_ns).max(cpu.time_ns);
            model.cpu = Some(cpu);
        }
        model.waiting = Waiting::Estimated {
            service_fraction: service_ns / self.latency_ns,
        };
        Ok((model, service_ns))
    }
}
