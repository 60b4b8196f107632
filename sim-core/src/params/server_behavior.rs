//! The run parameters of optional server behaviors, with their distributions turned into samplers.

use std::ops::Deref;

use crate::config::*;
use crate::model::cpu::CpuParams;
use crate::model::distribution::{ServiceDistribution, ServiceSampler};
use crate::model::key_cache::CacheLimits;
use crate::model::warm_cache::InitialEntries;
use crate::util::time::{Nanos, SECOND, round_to_u64};

/// Work done per nanosecond at full speed. Speeds are integers so that sums of work are exact. 48
/// bits give a precision of 4e-15.
pub(crate) const FULL_SPEED: u64 = 1 << 48;
/// Maximum factor by which overload slows a server down.
const MAX_OVERLOAD_SLOWDOWN: f64 = 1e6;

/// The run parameters of a server's cache. See [`CacheConfig`].
#[derive(Clone, Debug)]
pub(crate) struct CacheParams {
    /// Size and time to live.
    pub(crate) limits: CacheLimits,
    /// Extra service time on a miss.
    pub(crate) miss: ServiceSampler,
    /// The entries at time 0, if the cache starts warm.
    pub(crate) initial: Option<InitialEntries>,
}

impl CacheParams {
    fn new(scenario: &Scenario, group: &ServerGroup, config: &CacheConfig) -> Self {
        Self {
            limits: CacheLimits {
                size: config.size,
                ttl_ns: config.ttl_ns,
            },
            miss: config.miss_penalty.sampler(),
            initial: scenario.initial_cache_entries(group),
        }
    }
}

/// The run parameters of a group's [`ServerBehavior`], to which this type dereferences.
#[derive(Clone, Debug)]
pub struct BehaviorParams {
    config: ServerBehavior,
    /// The CPU, if the servers have `cores`.
    pub cpu: Option<CpuParams>,
    /// The resource whose utilization the servers report to load balancers.
    pub(crate) bottleneck: Bottleneck,
    /// For a noisy neighbor: samplers for the periods at full speed and at reduced speed, and the
    /// reduced speed.
    pub(crate) antagonist: Option<([ServiceSampler; 2], u64)>,
    /// Fraction of the time spent at reduced speed.
    pub(crate) antagonist_share: f64,
    /// Samplers for the time between pauses and for the length of a pause, in that order.
    pub(crate) pauses: Option<[ServiceSampler; 2]>,
    /// The cache, if any.
    pub(crate) cache: Option<CacheParams>,
}

impl Deref for BehaviorParams {
    type Target = ServerBehavior;

    fn deref(&self) -> &ServerBehavior {
        &self.config
    }
}

impl BehaviorParams {
    /// Returns `None` for a plain FIFO server at constant speed.
    pub(super) fn new(scenario: &Scenario, group: &ServerGroup) -> Option<Box<Self>> {
        let behavior = &group.behavior;
        if *behavior == ServerBehavior::default() {
            return None;
        }
        let exponential = |mean_ns| ServiceDistribution::Exponential { mean_ns }.sampler();

        let mut antagonist = None;
        let mut antagonist_share = 0.0;
        if let Some(config) = behavior.antagonist {
            let normal_ns = config.normal_ns as f64;
            let slow_ns = config.slow_ns as f64;
            let periods = [exponential(normal_ns), exponential(slow_ns)];
            antagonist = Some((periods, slowed_speed(config.factor)));
            antagonist_share = slow_ns / (normal_ns + slow_ns);
        }

        let pauses = behavior.pauses.as_ref().map(|pauses| {
            let mean_gap_ns = SECOND as f64 / pauses.rate;
            [exponential(mean_gap_ns), pauses.length.sampler()]
        });

        // Estimating the hit ratio of a cache is slow, and matters only if there are cores.
        let bottleneck = if behavior.cores.is_some() {
            scenario.server_capacity(group).bottleneck()
        } else {
            Bottleneck::Workers
        };

        Some(Box::new(Self {
            config: behavior.clone(),
            cpu: group.cpu_params(&scenario.requests),
            bottleneck,
            antagonist,
            antagonist_share,
            pauses,
            cache: behavior
                .cache
                .as_ref()
                .map(|config| CacheParams::new(scenario, group, config)),
        }))
    }

    /// Returns whether all requests in the server are served concurrently.
    pub(crate) fn is_processor_sharing(&self) -> bool {
        self.discipline == Discipline::ProcessorSharing
    }

    /// Returns whether the speed can change during service, so that a request's completion time is
    /// unknown when it starts.
    pub(crate) fn has_variable_speed(&self) -> bool {
        self.is_processor_sharing()
            || self.antagonist.is_some()
            || self.pauses.is_some()
            || self.slowdown.is_some()
    }

    /// Returns the speed of each request in service.
    ///
    /// `available` is the speed that remains after noisy neighbors and pauses. The server holds
    /// `in_server` requests, of which `active` are in service on `slots` slots.
    pub(crate) fn speed(&self, available: u64, slots: u32, active: u32, in_server: u32) -> u64 {
        if available == 0 {
            return 0;
        }
        let speed = match self.slowdown {
            Some(OverloadSlowdown { knee, slope }) if in_server > knee => {
                let divisor = 1.0 + slope * f64::from(in_server - knee);
                let part = slowed_speed(divisor.min(MAX_OVERLOAD_SLOWDOWN));
                (u128::from(available) * u128::from(part) / u128::from(FULL_SPEED)) as u64
            }
            _ => available,
        };
        // At a speed of 0, the request would never finish.
        self.share(speed, slots, active).max(1)
    }

    /// Returns each active request's part of `amount`. That is all of it, unless processor sharing
    /// has more active requests than slots.
    pub(crate) fn share(&self, amount: u64, slots: u32, active: u32) -> u64 {
        if self.is_processor_sharing() && active > slots {
            (u128::from(amount) * u128::from(slots) / u128::from(active)) as u64
        } else {
            amount
        }
    }

    /// Returns the service time of a request that starts at `at_ns`. `service_ns` is the time on a
    /// warm server. `started_ns` is when the server last started, if that was during the run.
    pub(crate) fn cold_ns(
        &self,
        service_ns: Nanos,
        at_ns: Nanos,
        started_ns: Option<Nanos>,
    ) -> Nanos {
        let Some(ColdStart {
            factor,
            decay_ns,
            starts_cold,
        }) = self.cold_start
        else {
            return service_ns;
        };
        let age_ns = match started_ns {
            Some(started_ns) => at_ns - started_ns,
            None if starts_cold => at_ns,
            None => return service_ns,
        };
        let excess = (factor - 1.0) * libm::exp(-(age_ns as f64 / decay_ns as f64));
        let service = service_ns as f64 * (1.0 + excess);
        round_to_u64(service).unwrap_or(service as u64).max(1)
    }
}

/// Returns [`FULL_SPEED`] divided by `factor`.
fn slowed_speed(factor: f64) -> u64 {
    (FULL_SPEED as f64 / factor).round() as u64
}
