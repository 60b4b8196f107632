//! Joins a run to its baseline.

use std::sync::OnceLock;

use serde::{Deserialize, Serialize};

use super::bins::ArrivalBins;
use super::result::Requests;
use crate::config::Scenario;
use crate::metrics::run_result::RunResult;
use crate::metrics::stability::baseline_queues_keep_growing;
use crate::model::failure::RequestOutcome;
use crate::model::slo_limit::DEFAULT_MAX_P99_FACTOR;
use crate::util::histogram::PackedHistogram;
use crate::util::time::Nanos;

/// Returns the result of one replication of `scenario`. If the scenario
/// [needs a baseline](Scenario::needs_baseline), that is simulated first.
///
/// `simulate` must simulate the same replication of `scenario` to its end, in the role that it is given.
///
/// # Errors
/// Returns the first error of `simulate`.
///
/// # Panics
/// `simulate` ignores its role.
pub fn run_with_baseline<E>(
    scenario: &Scenario,
    simulate: impl FnMut(BaselineRole) -> Result<RunResult, E>,
) -> Result<RunResult, E> {
    SharedBaseline::default().run(scenario, simulate)
}

/// The baseline of all runs that have the same replication and the same [`Self::key`]. The first run simulates the
/// baseline, and the others wait for it. They simulate their own if the first run has none that suits them.
#[derive(Debug, Default)]
pub struct SharedBaseline(OnceLock<Option<MeasuredBaseline>>);

/// A baseline, with what decides whether it suits a scenario with another cooldown.
#[derive(Debug)]
struct MeasuredBaseline {
    baseline: Baseline,
    cooldown_ns: Nanos,
    end_ns: Nanos,
}

impl MeasuredBaseline {
    /// Returns whether `scenario` would measure the same baseline. The default cooldown depends on the fault, but it
    /// matters only if it cuts requests off.
    fn suits(&self, scenario: &Scenario) -> bool {
        let limit_ns = scenario.duration_ns + scenario.cooldown_ns.min(self.cooldown_ns);
        scenario.cooldown_ns == self.cooldown_ns || self.end_ns < limit_ns
    }
}

impl SharedBaseline {
    /// Returns a value that is equal for two scenarios if they can share their baselines, as a crash and a hang at
    /// the same time can.
    pub fn key(scenario: &Scenario) -> impl Serialize {
        let bins = ArrivalBins::with_baseline(scenario, BaselineRole::Measure);
        let baseline = Scenario {
            cooldown_ns: 0,
            ..scenario.without_incident()
        };
        (baseline, bins.map(ArrivalBins::without_first_stalls))
    }

    /// Returns the scenario whose result [`Self::run_fault_free`] gives, but without its cooldown. Returns `None` if the
    /// baseline of `scenario` keeps a fault.
    pub fn fault_free_scenario(scenario: &Scenario) -> Option<Scenario> {
        let mut baseline = scenario.without_incident();
        baseline.has_default_p99_limit = false;
        baseline.always_has_baseline = false;
        baseline.cooldown_ns = 0;
        baseline.faults.is_empty().then_some(baseline)
    }

    /// Like [`run_with_baseline`], but simulates the baseline only if no other run does.
    ///
    /// # Errors
    /// Returns the first error of `simulate`.
    pub fn run<E>(
        &self,
        scenario: &Scenario,
        mut simulate: impl FnMut(BaselineRole) -> Result<RunResult, E>,
    ) -> Result<RunResult, E> {
        if !scenario.needs_baseline() {
            return simulate(BaselineRole::None);
        }

        // The rest of the result is dropped here, so that it takes no memory during the next simulation.
        let own = self.measure_if_first(scenario, &mut simulate)?;
        let baseline = match (own.map(|(baseline, _)| baseline), self.0.get()) {
            (Some(own), _) => own,
            (None, Some(Some(shared))) if shared.suits(scenario) => shared.baseline.clone(),
            (None, _) => split_result(scenario, simulate(BaselineRole::Measure)?).0,
        };
        simulate(BaselineRole::CompareWith(baseline.into()))
    }

    /// Returns the result of the [`Self::fault_free_scenario`] of `scenario`. The same simulation measures the
    /// baseline for the other runs. `simulate` must simulate `scenario` in the role that it is given.
    ///
    /// # Errors
    /// Returns the error of `simulate`.
    pub fn run_fault_free<E>(
        &self,
        scenario: &Scenario,
        mut simulate: impl FnMut(BaselineRole) -> Result<RunResult, E>,
    ) -> Result<RunResult, E> {
        match self.measure_if_first(scenario, &mut simulate)? {
            Some((_, result)) => Ok(result),
            None => Ok(split_result(scenario, simulate(BaselineRole::Measure)?).1),
        }
    }

    /// Simulates the baseline and shares it. If another run is first, waits for that run and returns `None`.
    fn measure_if_first<E>(
        &self,
        scenario: &Scenario,
        simulate: impl FnOnce(BaselineRole) -> Result<RunResult, E>,
    ) -> Result<Option<(Baseline, RunResult)>, E> {
        let mut own = None;
        self.0.get_or_init(|| {
            let outcome = simulate(BaselineRole::Measure);
            let outcome = own.insert(outcome.map(|result| split_result(scenario, result)));
            let (baseline, result) = outcome.as_ref().ok()?;
            // The bin of a lost request depends on the stalls, which the key leaves out.
            (result.total.count(RequestOutcome::Lost) == 0).then(|| MeasuredBaseline {
                baseline: baseline.clone(),
                cooldown_ns: scenario.cooldown_ns,
                end_ns: result.end_ns,
            })
        });
        own.transpose()
    }
}

/// Splits the `result` of [`BaselineRole::Measure`] into the baseline, and what the run would have given without
/// the bins of the faults.
fn split_result(scenario: &Scenario, mut result: RunResult) -> (Baseline, RunResult) {
    // The report asks for this only if the faults at 0 s may have overloaded the baseline.
    let has_growing_queues =
        scenario.baseline_keeps_setup() && baseline_queues_keep_growing(scenario, &result);

    let mut baseline = result
        .baseline
        .take()
        .expect("the run has measured a baseline");
    baseline.totals.has_growing_queues = has_growing_queues;
    for kind in &mut result.kinds {
        kind.afterward_latency = None;
    }

    let result = RunResult {
        periods: Vec::new(),
        period_latencies: Vec::new(),
        incident: None,
        during_latency: PackedHistogram::default(),
        afterward_latency: PackedHistogram::default(),
        ..result
    };
    (baseline, result)
}

/// The part that a run plays in the comparison of an incident with its [`Baseline`]. See
/// [`Scenario::needs_baseline`](crate::config::Scenario::needs_baseline).
#[derive(Clone, Debug, Default)]
pub enum BaselineRole {
    /// The run has no baseline, so the default limit on the p99 does not apply.
    #[default]
    None,
    /// The run leaves out the faults of the incident, and gives a
    /// [`RunResult::baseline`](crate::metrics::run_result::RunResult::baseline).
    Measure,
    /// The incident is compared with this baseline of the same scenario and replication.
    CompareWith(Box<Baseline>),
}

impl BaselineRole {
    /// Returns the scenario that a run in this role simulates. A baseline is never [`aimed`](super::aim_faults), because
    /// the runs that share it can aim at different servers.
    pub const fn choose<'s>(&self, scenario: &'s Scenario, aimed: &'s Scenario) -> &'s Scenario {
        match self {
            Self::Measure => scenario,
            Self::None | Self::CompareWith(_) => aimed,
        }
    }
}

/// The measurements of the same requests without the faults of the incident. They are counted in the bins
/// of the run with the faults.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Baseline {
    /// The usual p99 latency, or `None` if no request has a latency.
    pub(crate) usual_p99_ns: Option<Nanos>,
    /// The p99 latency of each interval, or 0 if no request has a latency.
    pub(crate) p99_ns: Vec<Nanos>,
    /// For each limit, the bad requests of each bin.
    pub(crate) bad: Vec<Vec<u64>>,
    /// The latencies of the measurement window.
    pub(crate) latency: PackedHistogram,
    /// The totals, which the run with the incident keeps.
    pub totals: BaselineTotals,
}

impl Baseline {
    /// Returns the default limit on the p99 in `interval`, if the baseline itself exceeds the usual limit there.
    ///
    /// Chance alone puts the p99 of many intervals above the usual p99. Both runs have the same requests, so a rise
    /// there would excuse exactly the requests that the fault makes too slow.
    pub(crate) fn find_raised_limit_ns(&self, interval: usize) -> Option<Nanos> {
        let p99_ns = *self.p99_ns.get(interval)?;
        (p99_ns > DEFAULT_MAX_P99_FACTOR * self.usual_p99_ns?)
            .then_some(DEFAULT_MAX_P99_FACTOR * p99_ns)
    }
}

/// What a run with an incident keeps of its [`Baseline`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BaselineTotals {
    /// The requests of the measurement window.
    pub measured: Requests,
    /// The number of all simulated requests, including those of the warm-up and the cooldown.
    pub simulated_requests: u64,
    /// See [`RunResult::unfinished_ns`](crate::metrics::run_result::RunResult::unfinished_ns).
    pub unfinished_ns: Option<Nanos>,
    /// Whether the queues kept growing. The latencies of such a baseline excuse almost any delay.
    /// This is examined only if the baseline keeps faults at 0 s, and is otherwise false.
    pub has_growing_queues: bool,
    /// Whether its p99 exceeds the default limit in some interval, which raises the limit there.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_slow_interval: bool,
}
