//! The failure tests that follow from a workload: its rollout and the drain of a node.

use std::collections::BTreeMap;

use toml::{Table, Value, toml};

use super::pod::POD_START_S;
use super::seconds;
use super::target::Target;
use crate::DiagnosticKind::{Approximated, NotSimulated, Suspicious};
use crate::proxy::Upstream;

/// The ID of the failure test that replaces all pods with the strategy of their workload.
pub const ROLLOUT_TEST_ID: &str = "rollout";
/// A test ends after this time, unless it has not yet seen two steps of the rollout.
const MAX_TEST_S: u64 = 120;
/// A longer startup is cut to this, to bound the length of the tests.
const MAX_READY_S: u64 = 120;
/// The time between the restarts of pods that stop together. It must be above zero.
const TOGETHER: &str = "1ms";
/// The assumed time from the creation of a pod until its container runs.
const CONTAINER_START_S: u64 = 1;

/// The times of a pod's replacement, in seconds.
#[derive(Clone, Copy)]
#[expect(clippy::struct_field_names, reason = "the suffix is the unit")]
struct Timing {
    /// From the creation of a pod until Kubernetes considers it ready.
    ready_s: u64,
    /// From then until it accepts connections. It is 0 if a probe waits for that.
    startup_s: u64,
    /// Until the load balancer learns that a pod is ready or is stopping.
    notice_s: u64,
}

/// How many pods a rollout may add, and how many of them may be missing.
#[derive(Clone, Copy)]
pub struct RolloutLimits {
    pub surge: u32,
    pub unavailable: u32,
}

/// Resolves `3` or `25%` to a number of pods, at most `count`.
fn resolve_pods(count: u32, text: &str, round: fn(f64) -> f64) -> Option<u32> {
    let pods = match text.strip_suffix('%') {
        Some(percent) => round(percent.parse::<f64>().ok()? * f64::from(count) / 100.0) as u32,
        None => text.parse().ok()?,
    };
    Some(pods.min(count))
}

/// Returns a test with one `restart` fault. The process exits as soon as its `preStop` hook ends.
fn restart_test(
    id: &str,
    description: &str,
    duration_s: u64,
    startup_s: u64,
    mut restart: Table,
) -> Value {
    restart.insert("grace".to_owned(), "0s".into());
    let duration = seconds(duration_s + startup_s);
    let mut test = toml! { id = id  description = description  duration = duration };
    if startup_s > 0 {
        restart.insert("startup".to_owned(), seconds(startup_s).into());
        // The container runs, so Kubernetes reports no crash.
        let settings = toml! { "discovery.crashes" = false };
        test.insert("set".to_owned(), settings.into());
    }
    let fault = Table::from_iter([("restart".to_owned(), restart.into())]);
    test.insert("faults".to_owned(), vec![fault].into());
    test.into()
}

impl Target<'_> {
    pub fn strategy_type(&self) -> &str {
        let strategy = self.workload.spec.strategy.as_ref();
        strategy.map_or("", |strategy| &strategy.r#type)
    }

    /// Resolves the strategy for `count` pods, as the controller of the workload does.
    pub fn rollout_limits(&self, count: u32) -> RolloutLimits {
        let strategy = self.workload.spec.strategy.as_ref();
        let rolling = strategy.map(|strategy| &strategy.rolling_update);
        let (default_surge, default_unavailable, round): (_, _, fn(f64) -> f64) =
            match self.workload.object.kind {
                "StatefulSet" | "DaemonSet" => ("0", "1", f64::ceil),
                _ => ("25%", "25%", f64::floor),
            };
        let surge = rolling.and_then(|it| it.max_surge.as_deref());
        let surge = resolve_pods(count, surge.unwrap_or(default_surge), f64::ceil);
        let unavailable = rolling.and_then(|it| it.max_unavailable.as_deref());
        let unavailable = resolve_pods(count, unavailable.unwrap_or(default_unavailable), round);
        let (surge, unavailable) = match (surge.unwrap_or(0), unavailable.unwrap_or(0)) {
            _ if self.strategy_type() == "Recreate" => (0, count),
            _ if strategy.is_some_and(|it| it.blue_green.is_some()) => (count, 0),
            (0, 0) => (0, 1),
            limits => limits,
        };
        RolloutLimits { surge, unavailable }
    }

    /// Adds the tests for the servers of `upstream`. `notice_s` is the time until the load balancer
    /// learns that a pod has started or is stopping.
    pub fn add_tests(&self, upstream: &mut Upstream, notice_s: u64) {
        let count = upstream.servers.iter().map(|server| server.count).sum();
        let (_, container) = self.main_container();
        let has_probe = container.readiness().is_some()
            || (container.startup_probe.as_ref()).is_some_and(|probe| probe.has_handler());
        let (ready_s, startup_s) = if has_probe {
            ((POD_START_S + self.initial_delay_s()).min(MAX_READY_S), 0)
        } else {
            (CONTAINER_START_S, POD_START_S - CONTAINER_START_S)
        };
        let timing = Timing {
            ready_s,
            startup_s,
            notice_s,
        };
        let mut tests = vec![self.rollout_test(count, timing)];
        tests.extend(self.drain_test(upstream, count, timing));
        let (field, location) = match &self.workload.spec.strategy {
            Some(strategy) => ("strategy", strategy.location.clone()),
            None => (self.workload.object.kind, self.workload.object.location()),
        };
        upstream.derive("drill.tests", tests, (field, &location));
        let (message, key) = if has_probe {
            let message = format!(
                "the rollout test assumes that a new pod is ready after {POD_START_S} s, plus \
                 initialDelaySeconds"
            );
            (message, "down")
        } else {
            let message = format!(
                "without a readiness probe, a new pod gets requests as soon as its container runs; \
                 the rollout test assumes that it listens {startup_s} s later"
            );
            (message, "startup")
        };
        let help = format!(
            "for another startup time, save the scenario with `lbsim-drill import`, and change `{key}` \
             in its rollout test"
        );
        upstream.add_warning(Approximated, &location, message, &help);
        if self.strategy_type() == "OnDelete" {
            let message =
                "`OnDelete` is not simulated; the rollout test replaces one pod at a time";
            upstream.add_warning(NotSimulated, &location, message, "");
        }
    }

    fn rollout_test(&self, count: u32, timing: Timing) -> Value {
        let Timing {
            ready_s,
            startup_s,
            notice_s,
        } = timing;
        let RolloutLimits { surge, unavailable } = self.rollout_limits(count);
        if unavailable >= count {
            // With `Recreate`, no new pod starts before the hooks of the old ones have ended. The
            // simulated pods stop as soon as the load balancer knows.
            let hook_s = self
                .pre_stop_s()
                .filter(|_| self.strategy_type() == "Recreate");
            let down_s = ready_s
                + hook_s
                    .unwrap_or(0)
                    .saturating_sub(notice_s)
                    .min(MAX_READY_S);
            let down = seconds(down_s);
            let restart = toml! { servers = "100%"  every = TOGETHER  down = down };
            let duration_s = down_s + 2 * notice_s + POD_START_S;
            return restart_test(
                ROLLOUT_TEST_ID,
                "Rollout stops all pods",
                duration_s,
                startup_s,
                restart,
            );
        }
        // The controller replaces as many pods as both limits allow together, and continues when
        // the new ones are available. A restarted server is also absent while it shuts down.
        let batch = (surge + unavailable).min(count);
        let min_ready_s = u64::from(self.workload.spec.min_ready_seconds).min(MAX_READY_S);
        let step_s = ready_s + min_ready_s + notice_s + 1;
        let (every, down) = (seconds(step_s), seconds(ready_s));
        let mut restart = toml! { servers = "100%"  every = every  down = down };
        if batch > 1 {
            restart.insert("batch".to_owned(), batch.into());
        }
        if surge > 0 {
            restart.insert("surge".to_owned(), surge.into());
        }
        let steps = u64::from(count.div_ceil(batch) + u32::from(surge > 0));
        let duration_s = (steps * step_s).min(MAX_TEST_S.max(2 * step_s));
        restart_test(
            ROLLOUT_TEST_ID,
            "Rolling update",
            duration_s,
            startup_s,
            restart,
        )
    }

    /// Returns how many of `count` pods the PodDisruptionBudget allows to be evicted together.
    fn read_budget(&self, upstream: &mut Upstream, count: u32) -> Option<u32> {
        let budget = self.manifests.budgets.iter().find(|budget| {
            let selector = budget.spec.selector.as_ref();
            budget.shares_namespace_with(&self.workload.object)
                && selector.is_some_and(|selector| selector.matches(self.pod_labels()))
        })?;
        upstream.add_object(budget, &[]);
        let (limit, evicted) = match (&budget.spec.max_unavailable, &budget.spec.min_available) {
            (Some(max), _) => (max, resolve_pods(count, max, f64::ceil)?),
            (None, Some(min)) => (min, count - resolve_pods(count, min, f64::ceil)?),
            (None, None) => return None,
        };
        if evicted == 0 {
            let message = "the PodDisruptionBudget allows no eviction, so a real node drain never \
                           finishes; lbsim evicts one pod at a time";
            upstream.add_warning(Suspicious, &limit.location, message, "");
        }
        Some(evicted.max(1))
    }

    /// Returns the drain of the fullest node, if the manifests show the pods per node or have a
    /// disruption budget.
    fn drain_test(&self, upstream: &mut Upstream, count: u32, timing: Timing) -> Option<Value> {
        let Timing {
            ready_s,
            startup_s,
            notice_s,
        } = timing;
        let mut pods_by_node = BTreeMap::<&str, u32>::new();
        for endpoint in self.endpoints() {
            *pods_by_node.entry(&endpoint.node_name).or_default() += 1;
        }
        pods_by_node.remove("");
        let most_per_node = pods_by_node.into_values().max();
        let allowed = self.read_budget(upstream, count);
        if count < 2 || most_per_node.or(allowed).is_none() {
            return None;
        }
        let pods = most_per_node.unwrap_or(count / 10).clamp(1, count);
        let (servers, down) = (format!("0..{pods}"), seconds(ready_s));
        let mut restart = toml! { servers = servers  every = TOGETHER  down = down };
        let batch = allowed.unwrap_or(pods).min(pods);
        // The next pods are evicted when the replacements for the earlier ones are ready.
        let step_s = ready_s + notice_s + 1;
        if batch < pods {
            restart.insert("every".to_owned(), seconds(step_s).into());
            restart.insert("batch".to_owned(), batch.into());
        }
        let duration_s = u64::from(pods.div_ceil(batch)) * step_s + ready_s;
        let duration_s = duration_s.min(MAX_TEST_S.max(step_s));
        let description = "1 Kubernetes node is drained";
        Some(restart_test(
            "k8s-node-drain",
            description,
            duration_s,
            startup_s,
            restart,
        ))
    }
}
