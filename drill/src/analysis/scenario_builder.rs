//! Builds the scenario that simulates one failure test with one or more configuration changes.
//!
//! A test and a change become overrides, as if they were given with `--set`, and the user's
//! document is resolved again with them. Every derived scenario is therefore validated like a file.
//!
//! A run has three phases: a warm-up, the test's faults, and a recovery period. The measurement
//! covers the last two, or only the recovery period if the test says `measure = "recovery"`.

use super::scenario::FailureTest;
use super::scenario::Scenario;
use lbsim_runner::error::ConfigResult;
use lbsim_runner::study::{Assignment, Document, Study, assign};
use sim_core::config::{
    Arrivals, BALANCER_KEYS, ConfigError, FRONT, FaultKind, MIN_DEFAULT_DRAIN_NS, Model,
    SHARED_KEYS, SystemId, is_in_tables,
};
use sim_core::settings::Value;
use sim_core::settings::schema::to_value;
use sim_core::settings::toml_tree::format_key;
use sim_core::settings::units::{format_duration, parse_duration};
use sim_core::util::time::{MILLISECOND, Nanos, SECOND};

use super::change::Change;
use super::graph::{dependency_name, tested_tier, tiers};
use super::timeline::LONG_FAULT_NS;

/// The warm-up before the first fault. Queues have reached their normal length by then.
const WARMUP_NS: Nanos = 3 * SECOND;
/// The longest extra warm-up for filling server caches, in seconds.
const MAX_CACHE_WARMUP_S: f64 = 60.0;
/// The default duration of a test's faults.
pub const DEFAULT_TEST_NS: Nanos = 20 * SECOND;
/// The time that is simulated after the faults have ended.
const RECOVERY_NS: Nanos = 5 * SECOND;
/// Requests that are in flight at the end count as failed, so a run waits for them for at least
/// this many mean service times.
const DRAIN_SERVICE_TIMES: f64 = 10.0;
/// The longest interval of the time series, which limits how exactly the end of a fault is known.
const MAX_SAMPLE_INTERVAL_NS: Nanos = 500 * MILLISECOND;
/// The fewest requests that a test should see. For a fleet with less traffic, it lasts longer.
const MIN_REQUESTS: f64 = 1_000.0;
/// The largest factor by which tests are made longer.
const MAX_TIME_SCALE: u64 = 1_000;

/// The scenario key under which dependencies are declared.
pub const DEPENDENCIES_KEY: &str = "dependency";

/// Resolves the user's document, or one that is derived from it.
pub type ReadScenario<'a> = dyn Fn(&Document) -> ConfigResult<Study> + 'a;

/// Derives the scenarios of a drill from the user's scenario.
#[derive(Clone)]
pub struct ScenarioBuilder<'a> {
    /// The user's scenario, with the user's overrides.
    pub base: Scenario,
    /// The proxy that the current policy models, or `None` for a generic policy.
    pub system: Option<SystemId>,
    /// The current configuration: the first policy of the scenario, with nothing changed.
    pub current: Change,
    /// The approximate number of requests that arrive during a test, in all tiers together.
    pub requests_per_test: f64,
    /// The keys that the user has stated, without defaults.
    pub(super) stated: Document,
    /// The factor by which all durations are stretched for a fleet with few or slow requests.
    pub(super) time_scale: u64,
    /// The p99 latency of each tier without queueing, or `None` if it cannot be estimated.
    pub(super) unqueued_p99_ns: Vec<Option<Nanos>>,
    /// Resolves a document.
    pub(super) read: &'a ReadScenario<'a>,
    /// The overrides that every test has.
    warm_caches: Vec<Assignment>,
}

impl<'a> ScenarioBuilder<'a> {
    /// Resolves the user's document with `read`.
    pub(super) fn new(stated: Document, read: &'a ReadScenario<'a>) -> ConfigResult<Self> {
        let mut base = Scenario::new(read(&stated)?, &stated)?;
        let warm_caches = warm_cache_overrides(&base);
        if !warm_caches.is_empty() {
            let mut warm = stated.clone();
            warm.set(warm_caches.clone());
            base = Scenario::new(read(&warm)?, &warm)?;
        }
        if let Arrivals::Trace(trace) = &base.workload.arrivals
            && trace.scale_service_time.total_cmp(&1.0).is_ne()
        {
            let key = "workload.arrivals.trace.scale_service_time";
            let problem = "has no effect in a drill, which draws its service times from `servers`";
            return Err(vec![ConfigError {
                fix: Some("remove this key, and set `servers.N.speed` instead".to_owned()),
                ..ConfigError::new(key, problem)
            }]);
        }
        let system = system_of(&base);
        let policy_name = base.policies[0].name();

        let default_test_s = (DEFAULT_TEST_NS / SECOND) as f64;
        let unscaled_requests = default_test_s * base.offered_per_s().unwrap_or(MIN_REQUESTS);
        let needed_scale = (MIN_REQUESTS / unscaled_requests).max(base.mean_service_ns() / 1e9);
        let time_scale = if needed_scale.is_finite() {
            (needed_scale.ceil() as u64).clamp(1, MAX_TIME_SCALE)
        } else {
            1
        };

        let requests_per_arrival: f64 = base.visit_ratios().iter().sum();

        Ok(Self {
            system,
            current: Change {
                name: policy_name.to_owned(),
                ..Change::default()
            },
            requests_per_test: unscaled_requests * time_scale as f64 * requests_per_arrival,
            stated,
            time_scale,
            unqueued_p99_ns: unqueued_p99_ns(&base),
            read,
            warm_caches,
            base,
        })
    }

    /// Returns the simulated time at which the faults of a test begin.
    pub fn fault_start_ns(&self) -> Nanos {
        let fill_times_s = tiers(&self.base).map(cache_fill_time_s);
        let cache_warmup_s = fill_times_s.fold(0.0, f64::max).min(MAX_CACHE_WARMUP_S);
        WARMUP_NS * self.time_scale + cache_warmup_s.ceil() as Nanos * SECOND
    }

    /// Creates an unnamed test of the default duration. `traffic` multiplies the request rate.
    pub(super) fn new_test(&self, faults: Vec<Value>, traffic: f64) -> FailureTest {
        self.fit_duration(FailureTest {
            traffic,
            faults,
            ..FailureTest::baseline(DEFAULT_TEST_NS)
        })
    }

    /// Makes a built-in test last as long as this workload needs. The measured period must not
    /// depend on the configuration, or the results of two configurations could not be compared.
    pub(super) fn fit_duration(&self, mut test: FailureTest) -> FailureTest {
        let is_pause = |kind| matches!(kind, FaultKind::Pause { .. });
        let ends_early = test.faults.iter().any(|fault| fault.has("for"));
        test.duration_ns = if test.kinds().any(is_pause) && !ends_early {
            // A pause tests the timeouts of health checks, which do not grow with the workload.
            test.duration_ns
        } else if test.duration_ns == LONG_FAULT_NS {
            LONG_FAULT_NS.max(DEFAULT_TEST_NS * self.time_scale)
        } else {
            test.duration_ns.saturating_mul(self.time_scale)
        };
        test
    }

    /// Builds the scenario for `test` with `change` as its only policy.
    pub fn build(&self, test: &FailureTest, change: &Change) -> ConfigResult<Study> {
        self.build_side_by_side(test, std::slice::from_ref(change))
    }

    /// Builds a short scenario without faults, to find out whether `change` is valid.
    pub(super) fn build_without_fault(&self, change: &Change) -> ConfigResult<Study> {
        self.build(&FailureTest::baseline(SECOND), change)
    }

    /// Returns whether `change` can be simulated in one scenario with the current configuration.
    pub fn can_run_beside_current(&self, change: &Change) -> bool {
        change.overrides.is_empty() && change.tests.is_empty() && self.base.dependencies.is_empty()
    }

    /// Builds the scenario for `test` with one policy for each of `changes`.
    pub fn build_side_by_side(
        &self,
        test: &FailureTest,
        changes: &[Change],
    ) -> ConfigResult<Study> {
        let mut document = self.stated.clone();
        document.set(self.overrides(test, changes));
        let mut scenario = (self.read)(&document)?;
        scenario.chaos = None;
        let quantum_ns = scenario.engine.quantum_ns;
        let longest_ns = (MAX_SAMPLE_INTERVAL_NS * self.time_scale).next_multiple_of(quantum_ns);
        if test.duration_ns >= LONG_FAULT_NS && scenario.engine.sample_interval_ns > longest_ns {
            scenario.engine.sample_interval_ns = longest_ns;
            for dependency in &mut scenario.dependencies {
                dependency.scenario.engine.sample_interval_ns = longest_ns;
            }
        }
        Ok(scenario)
    }

    /// Returns the overrides that turn the user's scenario into `test`, with one policy for each of
    /// `changes`. Later overrides take precedence.
    pub fn overrides(&self, test: &FailureTest, changes: &[Change]) -> Vec<Assignment> {
        let test = changes
            .iter()
            .fold(test, |test, change| change.version_of(test));
        let mut overrides = self.warm_caches.clone();
        let policies = changes.iter().map(|it| (&it.name, self.policy_table(it)));
        overrides.push(assign("policy", Value::table(policies)));
        overrides.extend(changes.iter().flat_map(|change| change.overrides.clone()));
        overrides.extend(self.timeline_overrides(test));
        overrides.extend(self.fault_overrides(test));
        let workload = &self.base.workload;
        if workload.keys.is_none() && workload.has_request_keys() {
            // Poisson arrivals replace the trace, which was also the source of the request keys.
            let zipf = Value::table([("count", 10_000), ("exponent", 1)]);
            overrides.push(assign("workload.keys.zipf", zipf));
        }
        overrides.extend(self.autoscaler_overrides(test));
        for (key, value) in &test.settings {
            if is_proxy_setting(&self.base, key) {
                // A key in `[policy.NAME]` takes precedence over the same key at the top level.
                for change in changes {
                    let key = format!("policy.{}.{key}", format_key(&change.name));
                    overrides.push((key, value.clone()));
                }
            } else {
                overrides.push((key.clone(), value.clone()));
            }
        }
        overrides
    }

    /// Returns the overrides for the traffic, the duration and the measurement window.
    fn timeline_overrides(&self, test: &FailureTest) -> [Assignment; 5] {
        let fault_start_ns = self.fault_start_ns();
        let fault_end_ns = fault_start_ns.saturating_add(test.duration_ns);
        let (window_start_ns, recovery_ns) = match (test.measures_recovery, &test.dependency) {
            (false, _) => {
                let lead_ns = measurement_lead_ns(&self.base);
                (fault_start_ns.saturating_sub(lead_ns), RECOVERY_NS)
            }
            (true, None) => (fault_end_ns, DEFAULT_TEST_NS),
            // Retries in several tiers can sustain the outage of a dependency indefinitely.
            (true, Some(_)) => (fault_end_ns, 3 * DEFAULT_TEST_NS),
        };
        let end_ns = fault_end_ns.saturating_add(recovery_ns * self.time_scale);
        // Many tests leave requests hanging, and each would run for all of a long default drain.
        let min_drain_ns = if self.base.drain_ns == self.base.default_drain_ns() {
            MIN_DEFAULT_DRAIN_NS
        } else {
            self.base.drain_ns
        };
        let drain_ns = (DRAIN_SERVICE_TIMES * self.base.mean_service_ns()) as Nanos;
        let arrivals = scaled_arrivals(&self.base, test.traffic, fault_start_ns, test.duration_ns);
        [
            assign("workload.arrivals", arrivals),
            assign("duration", format_duration(end_ns)),
            assign("warmup", format_duration(window_start_ns)),
            assign("drain", format_duration(drain_ns.max(min_drain_ns))),
            assign("target", Value::default()),
        ]
    }

    /// Returns the overrides that replace the user's faults in all tiers with those of `test`.
    fn fault_overrides(&self, test: &FailureTest) -> Vec<Assignment> {
        let no_faults = |prefix: &str| assign(format!("{prefix}faults"), Value::list([]));
        let mut overrides = vec![no_faults("")];
        for dependency in &self.base.dependencies {
            if !dependency.scenario.is_fault_free() {
                overrides.push(no_faults(&key_prefix(Some(&dependency.name))));
            }
        }
        let faults = schedule_faults(&test.faults, self.fault_start_ns(), test.duration_ns);
        let key = format!("{}faults", key_prefix(test.dependency.as_deref()));
        overrides.push(assign(key, Value::list(faults)));
        overrides
    }

    /// Returns the overrides that turn off autoscaling in a tier that `test` restarts. An
    /// autoscaler could otherwise remove a server while it restarts.
    fn autoscaler_overrides(&self, test: &FailureTest) -> Vec<Assignment> {
        if !has_restart(test) {
            return Vec::new();
        }
        let tier = tested_tier(&self.base, test).unwrap_or(0);
        let groups = &self.base.service(tier).servers;
        let prefix = key_prefix(test.dependency.as_deref());
        let turn_off = |index| assign(format!("{prefix}servers.{index}.autoscale"), "off");
        (0..groups.len())
            .filter(|index| groups[*index].autoscale.is_some())
            .map(turn_off)
            .collect()
    }

    /// Returns the `[policy.NAME]` table for `change`.
    fn policy_table(&self, change: &Change) -> Value {
        change.policy.clone().unwrap_or_else(|| {
            let mut table = self.stated_policy(0);
            table.insert("of", self.base.policies[0].kind());
            table
        })
    }

    /// Returns the table of the keys that the user has stated for the current policy of a tier.
    pub(super) fn stated_policy(&self, tier: usize) -> Value {
        let prefix = key_prefix(dependency_name(&self.base, tier));
        let policies = self.stated.get(&format!("{prefix}policy"));
        let name = self.base.service(tier).policies[0].name();
        let table = policies.and_then(|policies| policies.get(name));
        table.map(|table| table.value.clone()).unwrap_or_default()
    }
}

/// Returns the p99 latency of each tier without queueing, or `None` if it cannot be estimated.
fn unqueued_p99_ns(front: &Model) -> Vec<Option<Nanos>> {
    // The estimate uses the configured service times, not those of a trace.
    let mut front = front.clone();
    front.workload.arrivals = Arrivals::Nothing;
    let latencies = if front.dependencies.is_empty() {
        Vec::from_iter(front.unqueued_latencies(&front.servers[0]))
    } else {
        front.idle_latencies().unwrap_or_default()
    };
    let p99_ns = |tier: usize| latencies.get(tier)?.quantile_ns(0.99);
    (0..tiers(&front).count()).map(p99_ns).collect()
}

/// Returns the overrides that fill the caches of a scenario with dependencies from the start. Empty
/// caches could overload a dependency before the test begins.
fn warm_cache_overrides(front: &Model) -> Vec<Assignment> {
    let mut overrides = Vec::new();
    for (number, tier) in tiers(front).enumerate() {
        let can_start_warm = !front.dependencies.is_empty() && tier.can_start_warm();
        for (index, group) in tier.servers.iter().enumerate() {
            if can_start_warm && group.behavior.cache.is_some() {
                let key = tier_key(front, number, &format!("servers.{index}.cache.initial"));
                overrides.push(assign(key, "warm"));
            }
        }
    }
    overrides
}

/// Returns the proxy that the first policy of `tier` models, or `None` for a generic policy.
pub fn system_of(tier: &Model) -> Option<SystemId> {
    tier.policies[0].system().map(|(system, _)| system.id)
}

/// Returns whether `test` restarts servers.
pub fn has_restart(test: &FailureTest) -> bool {
    test.kinds()
        .any(|kind| matches!(kind, FaultKind::Restart { .. }))
}

/// Returns how long before the fault the measurement starts. It is nonzero if requests take more
/// than a second, because a fault then hits many requests that arrived before it.
fn measurement_lead_ns(scenario: &Model) -> Nanos {
    let service_ns = scenario.mean_service_ns() as Nanos;
    if service_ns > SECOND { service_ns } else { 0 }
}

/// Returns the prefix of the scenario keys of a dependency. It is empty for the front tier.
pub fn key_prefix(dependency: Option<&str>) -> String {
    let dependency = dependency.filter(|name| *name != FRONT);
    dependency.map_or_else(String::new, |dependency| {
        format!("{DEPENDENCIES_KEY}.{}.", format_key(dependency))
    })
}

/// Returns whether the real proxy of `tier` has its own value for `key`, under `[policy.NAME]`.
fn is_proxy_setting(tier: &Model, key: &str) -> bool {
    system_of(tier).is_some()
        && is_in_tables(key, &BALANCER_KEYS)
        && !SHARED_KEYS.iter().any(|shared| shared == key)
}

/// Converts a `key` of one tier to a key for [`FailureTest::settings`].
pub fn tier_key(front: &Model, tier: usize, key: &str) -> String {
    let (scenario, prefix) = (
        front.service(tier),
        key_prefix(dependency_name(front, tier)),
    );
    // The name of the front tier's policy depends on the change, so it is added later.
    if tier > 0 && is_proxy_setting(scenario, key) {
        format!(
            "{prefix}policy.{}.{key}",
            format_key(scenario.policies[0].name())
        )
    } else {
        format!("{prefix}{key}")
    }
}

/// Converts the times of a test's faults, which are relative to `start_ns`, to absolute times. A
/// fault that can have a duration but states none lasts until the end of the test.
fn schedule_faults(faults: &[Value], start_ns: Nanos, test_duration_ns: Nanos) -> Vec<Value> {
    let mut faults = faults.to_vec();
    for fault in &mut faults {
        let offset = fault
            .get("at")
            .map_or(Ok(0), |at| parse_duration(at.as_str().unwrap_or("")));
        // An invalid time is left as it is, and reported when the scenario is read.
        let Ok(offset_ns) = offset else { continue };
        let kind = fault
            .entries()
            .iter()
            .find_map(|entry| FaultKind::named(&entry.key));
        let takes_duration = kind.is_some_and(|kind| kind.no_duration_hint().is_none());
        if takes_duration && !fault.has("for") {
            let remaining_ns = test_duration_ns.saturating_sub(offset_ns);
            fault.insert("for", format_duration(remaining_ns));
        }
        let at_ns = start_ns.saturating_add(offset_ns);
        fault.insert("at", format_duration(at_ns));
    }
    faults
}

/// Returns the value of `workload.arrivals` with the load multiplied by `factor` for
/// `for_ns`, starting at `at_ns`.
///
/// Only a Poisson process can change during a run. Any other load is scaled for the whole run.
/// A configured burst is dropped. A trace could end too early, so it is replaced by a Poisson
/// process with its stated rate.
pub fn scaled_arrivals(model: &Model, factor: f64, at_ns: Nanos, for_ns: Nanos) -> Value {
    let mut scenario = model.clone();
    let workload = &mut scenario.workload;
    let rate = match &workload.arrivals {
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
        _ => scenario.scale_load(factor),
    }
    let workload = to_value(&scenario.workload);
    let arrivals = workload
        .get("arrivals")
        .expect("a workload writes its arrivals");
    arrivals.value.clone()
}

/// Estimates the time until the caches are full or hold every key. It is 0 if they start warm.
fn cache_fill_time_s(model: &Model) -> f64 {
    let mut caches = model
        .servers
        .iter()
        .filter_map(|group| group.behavior.cache.as_ref());
    if caches.all(|cache| cache.starts_warm) {
        return 0.0;
    }
    // After three requests per key, about 5% of equally popular keys are still unseen.
    3.0 * model.key_count().min(model.cache_capacity_keys()) / model.arrivals_per_s()
}
