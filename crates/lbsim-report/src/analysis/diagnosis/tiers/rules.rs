//! The rules that explain the failures in a tier.

use lbsim_runner::results::Point;
use sim_core::config::{Edge, WhenBusy};
use sim_core::metrics::MetricId::{self, Full, InFlight, TimedOut};
use sim_core::metrics::edges::EdgeMetric;
use sim_core::model::failure::FailureKind;
use sim_core::util::time::MILLISECOND;

use super::graph::{self, Calls, MIN_HEALTHY_SUCCESS_RATE, MIN_ORIGIN_FRACTION};
use super::{Diagnosis, Evidence, PoolOversubscription, Remedy, Tier, TierDiagnosis, TierProblem};
use crate::analysis::diagnosis::Observations;

/// A tier counts as retrying above this number of attempts per request.
const MIN_RETRY_AMPLIFICATION: f64 = 1.02;
/// Retries are a storm if they multiply a tier's load by more than this.
const MIN_STORM_AMPLIFICATION: f64 = 1.5;
/// One caller's retries starve the others if they exceed this share of a tier's load. They are
/// then a storm on their own.
const MIN_STARVING_SHARE: f64 = 1.0 - 1.0 / MIN_STORM_AMPLIFICATION;
/// A caller counts as starved only if its own retries are below this fraction of the other's.
const MAX_STARVED_RETRY_FRACTION: f64 = 0.5;
/// Callers compete for a tier above this mean utilization. It is below saturation, because an
/// overload often covers only a part of the run.
const MIN_CONTENDED_UTILIZATION: f64 = 0.7;
/// A time or a number of calls is abnormal if it exceeds its usual value by more than this factor.
const MIN_ABNORMAL_FACTOR: f64 = 2.0;
/// The outcomes of requests that fail because a tier is overloaded.
const OVERLOAD_OUTCOMES: [MetricId; 3] = [Full, TimedOut, InFlight];

/// The failures that clients see, traced to the tier in which they originate.
pub(super) struct Failure<'c> {
    tiers: Vec<Tier>,
    calls: &'c [Calls<'c>],
    /// The number of the failing tier.
    index: usize,
    /// The calls through which its errors reach the clients. `None` for the front tier.
    incoming: Option<&'c Calls<'c>>,
    /// The calls that delay the failing tier most, as in [`graph::delay_path`].
    delays: Vec<&'c Calls<'c>>,
}

impl<'c> Failure<'c> {
    /// Traces the failures of `point`, whose edges are `calls`. Returns `None` if clients notice
    /// none.
    pub(super) fn locate(point: &Point, calls: &'c [Calls<'c>]) -> Option<Self> {
        let incoming = graph::failure_path(point, calls)?.pop();
        let index = incoming.map_or(0, |calls| calls.edge.callee);
        Some(Self {
            tiers: Tier::all(point),
            calls,
            index,
            incoming,
            delays: graph::delay_path(calls, index),
        })
    }

    /// Applies the rules. The first one that matches wins.
    pub(super) fn diagnose(&self) -> Option<TierDiagnosis> {
        let in_tier = |index: usize, problem| TierDiagnosis {
            tier: self.tiers[index].name.clone(),
            evidence: self.collect_evidence(index, &problem),
            remedies: self.suggest_remedies(index, &problem),
            problem,
        };
        let overload = |calls: &Calls<'_>| {
            let problem = (self.check_cold_cache(calls.edge.callee))
                .or_else(|| self.check_shared_dependency(calls));
            Some(in_tier(calls.edge.callee, problem?))
        };
        if let Some(problem) = self.check_pool_exhaustion() {
            return Some(in_tier(self.index, problem));
        }
        // An overloaded tier either fails itself, or is so slow that its callers fail.
        if self.tier().mostly_fails_with(&OVERLOAD_OUTCOMES) {
            let slow = self.delays.last().copied().filter(|calls| is_slow(calls));
            if let Some(diagnosis) = slow.into_iter().chain(self.incoming).find_map(overload) {
                return Some(diagnosis);
            }
        }
        let problem = (self.check_lost_sidecar())
            .or_else(|| self.check_retry_storm())
            .or_else(|| self.check_timeouts())
            .or_else(|| self.check_blocking())
            .or_else(|| self.check_oversubscription());
        if let Some(problem) = problem {
            return Some(in_tier(self.index, problem));
        }
        let local = Diagnosis::for_point(&self.tier().point)?;
        Some(TierDiagnosis {
            tier: self.tier().name.clone(),
            problem: TierProblem::Local(local.cause),
            evidence: local.evidence,
            remedies: local.remedies,
        })
    }

    /// Returns the counters and settings that the rule for `problem` has read in the tier `index`.
    fn collect_evidence(&self, index: usize, problem: &TierProblem) -> Vec<Evidence> {
        let run = Observations::new(&self.tiers[index].point);
        let of_calls = |calls: Option<&Calls<'_>>, metric: EdgeMetric, unit| {
            Evidence::from_metric(metric.name(), unit, calls?.mean(metric))
        };
        let to = |callee: &str| {
            (self.calls.iter()).find(|it| it.edge.caller == index && it.callee() == callee)
        };
        let evidence = match problem {
            TierProblem::PoolExhausted { dependency, .. } => {
                of_calls(to(dependency), EdgeMetric::PoolRejectedRate, "share")
            }
            TierProblem::SharedDependency { .. } => run.metric(MetricId::Utilization),
            TierProblem::ColdCache { cache, .. } => {
                let calls = self.calls_from(cache, index);
                of_calls(calls, EdgeMetric::CallsPerRequest, "ratio")
            }
            TierProblem::LostSidecar { .. } | TierProblem::PoolOversubscribed(_) => {
                run.failure_evidence()
            }
            TierProblem::RetryStorm { retrying_tiers, .. } => {
                let retrying = self.tier_named(&retrying_tiers[0]);
                Observations::new(&retrying.point).metric(MetricId::RetriedTotal)
            }
            TierProblem::TimeoutInversion { .. } | TierProblem::SlowDependency { .. } => {
                run.metric(TimedOut)
            }
            TierProblem::BlockedOnDependency { dependency, .. } => {
                of_calls(to(dependency), EdgeMetric::LatencyMsMean, "ms")
            }
            TierProblem::Local(_) => None,
        };
        evidence.into_iter().collect()
    }

    /// Returns the remedies for `problem` in the tier `index` that are not configured already.
    fn suggest_remedies(&self, index: usize, problem: &TierProblem) -> Vec<Remedy> {
        // A remedy is checked against the settings of each tier that it would change.
        let for_tiers = |names: &[String], remedy: Remedy| {
            let mut points = names.iter().map(|name| &self.tier_named(name).point);
            (points.any(|point| remedy.applies_to(&Observations::new(point)))).then_some(remedy)
        };
        let limit_calls = |caller: &String| {
            let mut entries = self.calls_from(caller, index)?.edge.entries.iter();
            let is_limited = entries
                .all(|it| it.config.limit.is_some() && it.config.when_full == WhenBusy::Fail);
            (!is_limited).then(|| Remedy::LimitCalls(caller.clone()))
        };
        let remedies = match problem {
            TierProblem::SharedDependency { retrying, .. } => {
                let names = [self.tiers[index].name.clone(), retrying.clone()];
                [
                    for_tiers(&names, Remedy::SetRetryBudget),
                    limit_calls(retrying),
                ]
            }
            TierProblem::ColdCache { cache, .. } => [limit_calls(cache), None],
            TierProblem::RetryStorm { retrying_tiers, .. } => [
                (retrying_tiers.len() > 1).then_some(Remedy::RetryInOneTier),
                for_tiers(retrying_tiers, Remedy::SetRetryBudget)
                    .or_else(|| for_tiers(retrying_tiers, Remedy::LowerRetryBudget)),
            ],
            TierProblem::LostSidecar { caller } => {
                let point = &self.tier_named(caller).point;
                let retries = point.scenario.balancer(point.policy_index).attempts.retries;
                let is_retried = retries.max > 0 && retries.on.contains(&FailureKind::Failed);
                [
                    (!is_retried).then(|| Remedy::RetryInCaller(caller.clone())),
                    None,
                ]
            }
            _ => [None, None],
        };
        remedies.into_iter().flatten().collect()
    }

    fn tier_named(&self, name: &str) -> &Tier {
        let tier = self.tiers.iter().find(|tier| tier.name == name);
        tier.expect("a problem names only tiers of its system")
    }

    fn calls_from(&self, caller: &str, callee: usize) -> Option<&'c Calls<'c>> {
        self.calls_to(callee).find(|calls| calls.caller() == caller)
    }

    fn tier(&self) -> &Tier {
        &self.tiers[self.index]
    }

    fn calls_to(&self, callee: usize) -> impl Iterator<Item = &'c Calls<'c>> {
        (self.calls.iter()).filter(move |calls| calls.edge.callee == callee)
    }

    /// Returns the name of the service behind the slowest dependency that causes its delay.
    fn delay_origin(&self) -> Option<String> {
        Some(self.delays.get(1..)?.last()?.callee().to_owned())
    }

    /// Returns the calls that one attempt at the caller makes. Only those after a cache miss are
    /// measured, because the number of the others is a setting.
    fn calls_per_attempt(&self, calls: &Calls<'_>) -> f64 {
        if !calls.edge.is_on_miss() {
            return calls.edge.calls_per_request;
        }
        let attempts = self.tiers[calls.edge.caller].mean(MetricId::Amplification);
        calls.mean(EdgeMetric::CallsPerRequest) / attempts.max(1.0)
    }

    /// Returns the requests per client request that each tier would get if nothing were retried.
    fn visits_without_retries(&self) -> Vec<f64> {
        let mut visits = vec![0.0; self.tiers.len()];
        visits[0] = 1.0;
        for calls in self.calls {
            visits[calls.edge.callee] += visits[calls.edge.caller] * self.calls_per_attempt(calls);
        }
        visits
    }

    fn check_pool_exhaustion(&self) -> Option<TierProblem> {
        let tier = self.tier();
        let rejected = |calls: &Calls<'_>| {
            calls.mean(EdgeMetric::CallsPerRequest) * calls.mean(EdgeMetric::PoolRejectedRate)
        };
        let calls = (self.calls.iter())
            .filter(|calls| calls.edge.caller == self.index && calls.edge.is_required())
            .max_by(|a, b| rejected(a).total_cmp(&rejected(b)))?;
        let mut entries = calls.edge.entries.iter().map(|entry| &entry.config);
        let limit =
            entries.find_map(|entry| entry.limit.filter(|_| entry.when_full == WhenBusy::Fail))?;
        let error_rate = 1.0 - tier.mean(MetricId::SuccessRate);
        (rejected(calls) > MIN_ORIGIN_FRACTION * error_rate).then(|| TierProblem::PoolExhausted {
            dependency: calls.callee().to_owned(),
            limit,
        })
    }

    /// Checks whether cache misses overload the tier `callee`. Faults of that tier would explain
    /// the misses better, because a failed call caches nothing.
    fn check_cold_cache(&self, callee: usize) -> Option<TierProblem> {
        let calls = self.calls_to(callee).find(|calls| {
            calls.edge.is_on_miss()
                && calls.mean(EdgeMetric::LoadShare) > MIN_ORIGIN_FRACTION
                && self.calls_per_attempt(calls)
                    > MIN_ABNORMAL_FACTOR * calls.edge.calls_per_request
        })?;
        let factor = self.calls_per_attempt(calls) / calls.edge.calls_per_request;
        (self.tiers[callee].point.scenario.is_fault_free()).then(|| TierProblem::ColdCache {
            cache: calls.caller().to_owned(),
            factor: factor.is_finite().then_some(factor),
            fills_pool: calls.mean(EdgeMetric::PoolWaitMsMean)
                > MIN_ORIGIN_FRACTION * calls.mean(EdgeMetric::LatencyMsMean),
        })
    }

    /// Checks whether one caller's retries starve another caller of the tier that `affected` leads
    /// to. If several are starved, the caller of `affected` is named.
    fn check_shared_dependency(&self, affected: &Calls<'_>) -> Option<TierProblem> {
        let shared = affected.edge.callee;
        let (tier, visits) = (&self.tiers[shared], self.visits_without_retries());
        // This counts the retries of the calls, and those of the requests that make the calls.
        let retry_share = |calls: &Calls<'_>| {
            let without_retries = visits[calls.edge.caller] * self.calls_per_attempt(calls);
            calls.mean(EdgeMetric::LoadShare) - without_retries / tier.attempts_per_request
        };
        let retrying = (self.calls_to(shared))
            .max_by(|a, b| retry_share(a).total_cmp(&retry_share(b)))
            .filter(|calls| retry_share(calls) > MIN_STARVING_SHARE)
            .filter(|_| tier.mean(MetricId::Utilization) > MIN_CONTENDED_UTILIZATION)?;
        let is_starved = |calls: &&Calls<'_>| {
            let fails = calls.mean(EdgeMetric::ErrorRate) > 1.0 - MIN_HEALTHY_SUCCESS_RATE;
            (fails && calls.edge.is_required() || is_slow(calls))
                && retry_share(calls) < MAX_STARVED_RETRY_FRACTION * retry_share(retrying)
        };
        let starved = (self.calls_to(shared).filter(is_starved))
            .max_by_key(|calls| calls.edge.caller == affected.edge.caller)?;
        Some(TierProblem::SharedDependency {
            retrying: retrying.caller().to_owned(),
            retry_share: retry_share(retrying),
            starved: starved.caller().to_owned(),
        })
    }

    fn check_lost_sidecar(&self) -> Option<TierProblem> {
        let (scenario, caller) = (&self.tier().point.scenario, self.incoming?.caller());
        let servers =
            |calls: &Calls<'_>| self.tiers[calls.edge.caller].point.scenario.server_count();
        let has_sidecars =
            scenario.nodes.count == self.calls_to(self.index).map(servers).sum::<u32>();
        let only_some_balancers_fail = !scenario.is_fault_free()
            && (scenario.faults.iter().enumerate()).all(|(number, fault)| {
                fault.kind.targets_nodes() && !fault.affects_all(scenario, number)
            });
        (has_sidecars && only_some_balancers_fail).then(|| TierProblem::LostSidecar {
            caller: caller.to_owned(),
        })
    }

    fn check_retry_storm(&self) -> Option<TierProblem> {
        let visits = self.visits_without_retries()[self.index];
        let amplification = self.tier().attempts_per_request / visits;
        let mut leads_here = vec![false; self.tiers.len()];
        leads_here[self.index] = true;
        for Calls { edge, .. } in self.calls.iter().rev() {
            leads_here[edge.caller] |= leads_here[edge.callee];
        }
        let retrying_tiers: Vec<String> = (self.tiers.iter().zip(leads_here).rev())
            .filter(|(tier, leads_here)| {
                *leads_here && tier.mean(MetricId::Amplification) > MIN_RETRY_AMPLIFICATION
            })
            .map(|(tier, _)| tier.name.clone())
            .collect();
        (amplification > MIN_STORM_AMPLIFICATION && !retrying_tiers.is_empty()).then_some(
            TierProblem::RetryStorm {
                amplification,
                retrying_tiers,
            },
        )
    }

    fn check_timeouts(&self) -> Option<TierProblem> {
        let (tier, calls) = (self.tier(), self.delays.first()?);
        let timeout_ns = (tier.timeout_ns()).filter(|_| tier.mostly_fails_with(&[TimedOut]))?;
        let callee = &self.tiers[calls.edge.callee];
        let dependency = callee.name.clone();
        // Any retry counts, because few requests are retried when one server of many hangs.
        let has_retried = callee.mean(MetricId::RetriedTotal) > 0.0;
        if has_retried && (callee.timeout_ns()).is_some_and(|callee_ns| timeout_ns <= callee_ns) {
            return Some(TierProblem::TimeoutInversion {
                timeout_ns,
                dependency,
            });
        }
        let p99_ns = calls.mean(EdgeMetric::LatencyMsP99) * MILLISECOND as f64;
        (p99_ns >= timeout_ns as f64).then(|| TierProblem::SlowDependency {
            timeout_ns,
            dependency,
            p99_ns,
            origin: self.delay_origin(),
        })
    }

    /// Checks whether servers are full because calls hold them abnormally long.
    fn check_blocking(&self) -> Option<TierProblem> {
        let (tier, calls) = (self.tier(), self.delays.first()?);
        let groups = &tier.point.scenario.servers;
        let group = &groups[calls.edge.entries[0].group?];
        let usual_ns = group.service_time.mean_ns() / group.speed + group.behavior.call_wait_ns();
        let is_blocked = calls.delay_ns() > (MIN_ABNORMAL_FACTOR - 1.0) * usual_ns;
        let has_timeout = self.tiers[calls.edge.callee].timeout_ns().is_some();
        (is_blocked && tier.mostly_fails_with(&OVERLOAD_OUTCOMES)).then(|| {
            TierProblem::BlockedOnDependency {
                dependency: calls.callee().to_owned(),
                wait_ns: calls.latency_ns(),
                is_optional_without_timeout: !calls.edge.is_required() && !has_timeout,
                origin: self.delay_origin(),
            }
        })
    }

    fn check_oversubscription(&self) -> Option<TierProblem> {
        let front = &self.tiers[0].point.scenario;
        let edges: Vec<Edge> = self.calls.iter().map(|calls| calls.edge.clone()).collect();
        PoolOversubscription::check(front, &edges, self.index)
            .filter(|_| self.tier().mostly_fails_with(&[Full]))
            .map(TierProblem::PoolOversubscribed)
    }
}

/// Returns whether calls take abnormally long.
fn is_slow(calls: &Calls<'_>) -> bool {
    calls.latency_ns() > MIN_ABNORMAL_FACTOR * calls.idle_latency_ns()
}
