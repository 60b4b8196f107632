//! Reads the counters, settings and faults of one policy's runs. Rules get their evidence only here.

use std::cell::OnceCell;
use std::collections::BTreeSet;
use std::ops::Range;

use lbsim_runner::results::Point;
use lbsim_runner::study::Study;
use sim_core::config::fault_schedule::CrashMode;
use sim_core::config::{Balancer, Fault, FaultKind, PolicyConfig, all_faults};
use sim_core::metrics::MetricId;
use sim_core::metrics::stability::MAX_STABLE_ERROR_RATE;
use sim_core::metrics::worst_period::{WorstPeriod, find_worst_period};
use sim_core::model::result::{Outcome, SeriesBin, ServerResult};
use sim_core::util::time::{Nanos, seconds};
use toml::Value;

use super::Evidence;

/// Each way in which a request can fail, and the metric that counts it.
const FAILURES: [(Outcome, MetricId); 7] = [
    (Outcome::Full, MetricId::Full),
    (Outcome::Refused, MetricId::Refused),
    (Outcome::Rejected, MetricId::Rejected),
    (Outcome::TimedOut, MetricId::TimedOut),
    (Outcome::Lost, MetricId::Lost),
    (Outcome::Failed, MetricId::ErrorResponses),
    (Outcome::InFlight, MetricId::InFlight),
];
/// A counter explains failures if it counts more than this share of them.
pub(super) const MAJORITY: f64 = 0.5;
/// A fault can cause a problem that begins within this share of the measurement window after its
/// end, plus the timeout. The start of the worst period is only known to about that precision.
const AFTERMATH_SHARE: f64 = 0.1;
/// A key that applies to many server groups is named for at most this many of them.
const MAX_NAMED_GROUPS: usize = 2;

/// A fault of a run, with the IDs of its servers or load balancers.
pub(super) struct ActiveFault {
    pub(super) fault: Fault,
    pub(super) ids: Vec<Range<u32>>,
    /// Whether it affects all initial servers or all load balancers.
    pub(super) affects_all: bool,
}

impl ActiveFault {
    pub(super) fn evidence(&self) -> Evidence {
        let kind = self.fault.kind.name();
        Evidence::Fault { kind }
    }

    pub(super) fn ids(&self) -> impl Iterator<Item = u32> {
        self.ids.iter().cloned().flatten()
    }

    /// Returns how the servers go down, or `None` if the fault is not a crash.
    pub(super) const fn crash_mode(&self) -> Option<CrashMode> {
        match self.fault.kind {
            FaultKind::Crash { mode, .. } | FaultKind::Flap { mode, .. } => Some(mode),
            _ => None,
        }
    }

    /// Returns whether the servers crash or return errors.
    pub(super) const fn breaks_servers(&self) -> bool {
        self.crash_mode().is_some() || matches!(self.fault.kind, FaultKind::FailFast { .. })
    }
}

/// What is known about one policy in one tier.
pub(crate) struct Observations<'p> {
    pub(super) point: &'p Point,
    pub(super) scenario: &'p Study,
    /// The settings of the load balancers under this policy.
    pub(super) balancer: Balancer,
    pub(super) worst_period: Option<WorstPeriod>,
    /// The faults that were in effect in the worst period or shortly before it. Without a worst
    /// period, the whole measurement window counts.
    pub(super) faults: Vec<ActiveFault>,
    /// Up to this error rate in the window, latency is the problem to explain.
    pub(super) ignored_error_rate: f64,
    /// The scenario with all defaults. Most rules do not get far enough to need it.
    settings: OnceCell<Value>,
}

impl<'p> Observations<'p> {
    pub(crate) fn new(point: &'p Point) -> Self {
        let runs: Vec<_> = point.details().collect();
        Self::with_worst_period(point, find_worst_period(&point.scenario, &runs))
    }

    pub(super) fn with_worst_period(point: &'p Point, worst_period: Option<WorstPeriod>) -> Self {
        let mut run = Self {
            point,
            scenario: &point.scenario,
            balancer: point.scenario.balancer(point.policy_index),
            worst_period,
            faults: Vec::new(),
            ignored_error_rate: MAX_STABLE_ERROR_RATE,
            settings: OnceCell::new(),
        };
        run.faults = run.find_active_faults();
        run
    }

    fn find_active_faults(&self) -> Vec<ActiveFault> {
        let (scenario, period_ns) = (self.scenario, self.period_ns());
        let aftermath_ns = (AFTERMATH_SHARE * self.window_s() * 1e9) as Nanos
            + self.shortest_timeout().map_or(0, |(_, ns)| ns);
        let mut active = Vec::new();
        for (number, run) in self.point.runs.iter().enumerate() {
            // Only the random faults, which come last, differ between replications.
            let known = if number == 0 {
                0
            } else {
                scenario.faults.len()
            };
            let faults = all_faults(scenario, run.replication).into_iter();
            for (index, fault) in faults.enumerate().skip(known) {
                let end_ns = fault
                    .at_ns
                    .saturating_add(fault.for_ns.unwrap_or(Nanos::MAX));
                if fault.at_ns < period_ns.end
                    && end_ns.saturating_add(aftermath_ns) >= period_ns.start
                {
                    active.push(ActiveFault {
                        ids: fault.labeled_targets(scenario, index).1,
                        affects_all: fault.affects_all(scenario, index),
                        fault,
                    });
                }
            }
        }
        active
    }

    /// Returns the worst period, or the measurement window if there is none.
    pub(super) fn period_ns(&self) -> Range<Nanos> {
        match &self.worst_period {
            Some(period) => period.time_ns.clone(),
            None => self.scenario.window(),
        }
    }

    pub(super) fn window_s(&self) -> f64 {
        let window = self.scenario.window();
        seconds(window.end - window.start)
    }

    /// Returns the mean of a metric over the replications, or 0 if it is unknown.
    pub(crate) fn mean(&self, id: MetricId) -> f64 {
        self.point.mean(id).unwrap_or(0.0)
    }

    /// Returns a metric as evidence, or `None` if it is zero or unknown.
    pub(super) fn metric(&self, id: MetricId) -> Option<Evidence> {
        Evidence::from_metric(id.name(), id.metric().unit, self.mean(id))
    }

    /// Returns a metric as evidence, or `None` unless it exceeds `threshold`.
    pub(super) fn metric_above(&self, id: MetricId, threshold: f64) -> Option<Evidence> {
        if self.mean(id) > threshold {
            self.metric(id)
        } else {
            None
        }
    }

    /// Returns a counter as evidence, or `None` unless it counts most of the failures.
    pub(super) fn counter_of_failures(&self, id: MetricId) -> Option<Evidence> {
        self.metric_above(id, MAJORITY * self.failure_count())
    }

    /// Returns the most frequent way in which requests fail in the worst period, or else in the
    /// window, with its metric. Returns `None` if so few fail that latency is the problem.
    pub(super) fn failure(&self) -> Option<(Outcome, MetricId)> {
        let most_frequent = |count: &dyn Fn(Outcome, MetricId) -> f64| {
            let occurred = FAILURES.into_iter().filter(|(_, id)| self.mean(*id) > 0.0);
            occurred.max_by(|a, b| count(a.0, a.1).total_cmp(&count(b.0, b.1)))
        };
        let in_window = most_frequent(&|_, id| self.mean(id))?;
        match &self.worst_period {
            // Requests that never end are in no period.
            Some(WorstPeriod { counts, .. })
                if counts.error_rate() > MAX_STABLE_ERROR_RATE
                    && in_window.0 != Outcome::InFlight =>
            {
                most_frequent(&|outcome, _| counts.count(outcome) as f64)
            }
            _ if self.mean(MetricId::SuccessRate) < 1.0 - self.ignored_error_rate => {
                Some(in_window)
            }
            _ => None,
        }
    }

    /// Returns whether requests mostly fail in one of these ways.
    pub(super) fn fails_with(&self, outcomes: &[Outcome]) -> bool {
        (self.failure()).is_some_and(|(outcome, _)| outcomes.contains(&outcome))
    }

    /// Returns the number of requests per run that fail in the most frequent way.
    pub(super) fn failure_count(&self) -> f64 {
        self.failure().map_or(0.0, |(_, id)| self.mean(id))
    }

    /// Returns [`Self::failure_count`] as a share of all requests.
    pub(super) fn failure_share(&self) -> f64 {
        self.failure_count() / self.mean(MetricId::Arrived).max(1.0)
    }

    /// Returns the counter of the most frequent failure.
    pub(super) fn failure_evidence(&self) -> Option<Evidence> {
        self.metric(self.failure()?.1)
    }

    /// Returns the first active fault for which `matches` is true.
    pub(super) fn fault(&self, matches: impl Fn(&ActiveFault) -> bool) -> Option<&ActiveFault> {
        self.faults.iter().find(|fault| matches(fault))
    }

    /// Returns the IDs of the servers that crash or return errors.
    pub(super) fn broken_servers(&self) -> BTreeSet<u32> {
        let faults = self.faults.iter().filter(|fault| fault.breaks_servers());
        faults.flat_map(ActiveFault::ids).collect()
    }

    /// Returns the share of the servers that crash or return errors.
    pub(super) fn broken_share(&self) -> f64 {
        self.broken_servers().len() as f64 / f64::from(self.scenario.planned_count().max(1))
    }

    /// Returns the arrival rate divided by the capacity that the scenario configures.
    pub(super) fn nominal_load(&self) -> f64 {
        self.mean(MetricId::Arrived) / self.window_s() / self.scenario.capacity_per_s()
    }

    /// Sums a value over the servers for which `includes` is true, and over the replications.
    /// Returns `None` if the results of the servers were not kept, as in a sweep.
    pub(super) fn sum_servers(
        &self,
        includes: impl Fn(u32) -> bool,
        get: impl Fn(&ServerResult) -> f64,
    ) -> Option<f64> {
        self.point.details().next()?;
        let servers = (self.point.details()).flat_map(|run| run.servers.iter().zip(0..));
        let included = servers.filter(|(_, id)| includes(*id));
        Some(included.map(|(server, _)| get(server)).sum())
    }

    /// Sums a value over the samples of `time_ns` in all replications. The sum is 0 if the time
    /// series were not kept.
    pub(super) fn sum_samples(
        &self,
        time_ns: &Range<Nanos>,
        get: impl Fn(&SeriesBin) -> u64,
    ) -> f64 {
        let interval_ns = self.scenario.engine.sample_interval_ns;
        let [first, end] = [time_ns.start, time_ns.end].map(|ns| ns.div_ceil(interval_ns) as usize);
        let samples =
            (self.point.details()).flat_map(|run| run.series.iter().take(end).skip(first));
        samples.map(get).sum::<u64>() as f64
    }

    /// Returns the key and the length of the timeout that ends a request or an attempt first.
    fn shortest_timeout(&self) -> Option<(&'static str, Nanos)> {
        let attempts = &self.balancer.attempts;
        let timeouts = [
            ("workload.timeout", attempts.timeout_ns),
            ("workload.proxy_timeout", attempts.proxy_timeout_ns),
            (
                "workload.retries.attempt_timeout",
                attempts.retries.attempt_timeout_ns,
            ),
        ];
        let set = timeouts
            .into_iter()
            .filter_map(|(key, ns)| Some((key, ns?)));
        set.min_by_key(|(_, ns)| *ns)
    }

    /// Returns the length of the timeout that ends a request or an attempt first.
    pub(super) fn timeout_ns(&self) -> Option<Nanos> {
        Some(self.shortest_timeout()?.1)
    }

    /// Returns the timeout that ends a request or an attempt first. Longer ones are not to blame.
    pub(crate) fn timeout(&self) -> Option<Evidence> {
        self.setting(self.shortest_timeout()?.0)
    }

    /// Returns the limit of requests in flight at which the load balancers reject further ones.
    pub(crate) fn request_limit(&self) -> Option<Evidence> {
        if self.is_limited_by_connections() {
            self.setting("max_pending")
        } else {
            self.setting("max_requests")
        }
    }

    /// Returns whether a load balancer runs out of connections before it reaches `max_requests`.
    pub(super) fn is_limited_by_connections(&self) -> bool {
        let health = &self.balancer.health;
        (health.max_connections)
            .is_some_and(|limit| health.max_requests.is_none_or(|requests| limit <= requests))
    }

    /// Returns the `backlog` of the server groups whose queues overflowed.
    pub(crate) fn exceeded_backlogs(&self) -> Vec<Evidence> {
        if self.mean(MetricId::DispatchedFullTotal) == 0.0 {
            return Vec::new();
        }
        let groups = self
            .scenario
            .groups_by_id()
            .take(self.scenario.servers.len());
        let overflowed = groups.enumerate().filter(|(_, (ids, _))| {
            let full = self.sum_servers(|id| ids.contains(&id), |server| server.full as f64);
            full.is_none_or(|full| full > 0.0)
        });
        let backlogs =
            overflowed.filter_map(|(n, _)| self.setting(&format!("servers.{n}.backlog")));
        backlogs.take(MAX_NAMED_GROUPS).collect()
    }

    /// Returns NGINX's `max_fails`, or `None` if the policy has none or it is 0.
    pub(crate) fn max_fails(&self) -> Option<Evidence> {
        let setting = self.setting("max_fails")?;
        let is_off =
            matches!(&setting, Evidence::Setting { value, .. } if *value == Value::from(0));
        (!is_off).then_some(setting)
    }

    /// Returns the policy without the name of a proxy or preset.
    pub(super) fn policy(&self) -> &PolicyConfig {
        self.point.config().underlying()
    }

    /// Returns the first of [`Self::settings`].
    pub(crate) fn setting(&self, pattern: &str) -> Option<Evidence> {
        self.settings(pattern).into_iter().next()
    }

    /// Returns the keys that match a dotted `pattern` and are in effect under this policy. In the
    /// pattern, `N` stands for every index of a list. A key that is off or unlimited is omitted.
    pub(crate) fn settings(&self, pattern: &str) -> Vec<Evidence> {
        let scenario = self
            .settings
            .get_or_init(|| (&self.scenario.to_value()).into());
        let name = self.point.config().name();
        let mut matches = Vec::new();
        if let Some(table) = scenario.get("policy").and_then(|all| all.get(name)) {
            find_values(table, &format!("policy.{name}."), pattern, &mut matches);
        }
        // The policy's table overrides the scenario, also where it turns a setting off.
        if matches.is_empty() {
            find_values(scenario, "", pattern, &mut matches);
        }
        let in_effect = matches.into_iter().filter(|(_, value)| is_in_effect(value));
        let evidence = in_effect.map(|(key, value)| {
            let mut value = value.clone();
            if let Value::Table(table) = &mut value {
                table.retain(|_, value| value.as_bool() != Some(false));
            }
            Evidence::Setting { key, value }
        });
        evidence.collect()
    }
}

/// Collects the paths and values below `parent` that match the dotted `pattern`. `prefix` is the
/// path of `parent`, with a final dot.
fn find_values<'v>(
    parent: &'v Value,
    prefix: &str,
    pattern: &str,
    matches: &mut Vec<(String, &'v Value)>,
) {
    let Some((key, rest)) = pattern.split_once('.') else {
        matches.extend((parent.get(pattern)).map(|value| (format!("{prefix}{pattern}"), value)));
        return;
    };
    if let Value::Array(items) = parent {
        for (index, item) in items.iter().enumerate() {
            if key == "N" || key.parse() == Ok(index) {
                find_values(item, &format!("{prefix}{index}."), rest, matches);
            }
        }
    } else if let Some(child) = parent.get(key) {
        find_values(child, &format!("{prefix}{key}."), rest, matches);
    }
}

fn is_in_effect(value: &Value) -> bool {
    match value {
        Value::String(word) => !matches!(&**word, "unbounded" | "unlimited" | "never" | "off"),
        Value::Boolean(is_on) => *is_on,
        Value::Table(table) => !table.is_empty(),
        _ => true,
    }
}
