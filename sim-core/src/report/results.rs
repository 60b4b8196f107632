//! All that a command has simulated. What it prints and writes is made of [`Results`], and of nothing else.
//!
//! Means, intervals and verdicts are worked out here, from the runs, whenever somebody asks for them.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::columns::{METRICS, Metric, MetricId, MetricRef};
use super::stability::{Growth, Verdict, judge};
use crate::base::latency_table::LatencyTable;
use crate::base::statistics::{
    CONFIDENCE, Interval, PairedDifference, mean_interval, paired_difference, pairs,
};
use crate::base::text::unique;
use crate::base::time::seconds;
use crate::config::{FleetBehind, PolicyConfig, Scenario, USUAL};
use crate::model::result::{KindResult, Outcome, RunResult};

/// Number of metrics, from the start of [`METRICS`], that are also recorded for each request kind:
/// outcomes, latencies and time to first token.
const KIND_METRICS: usize = MetricId::FirstTokenMsP99 as usize + 1;
/// A mean is a lower bound if the waits of such requests make up more than this share of it.
const UNSEEN_MOST: f64 = 0.01;

#[derive(Clone, Debug, Default)]
pub struct Results {
    /// Of the sweep or the scenario.
    pub name: String,
    pub inputs: Inputs,
    /// Keys that vary, besides the policy.
    pub axes: Vec<String>,
    /// Metrics that the sweep names; none: the usual ones.
    pub metrics: Vec<&'static Metric>,
    /// Those with equal values, one for each policy, stand together.
    pub points: Vec<Point>,
}

/// The texts that everything follows from: so results can be read without the files.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Inputs {
    /// Text of the sweep file, if there is one.
    pub sweep: Option<String>,
    pub scenario: String,
    /// Values of `--set`.
    pub overrides: Vec<(String, String)>,
    /// Texts of small files that the scenario names, by name.
    pub files: BTreeMap<String, String>,
    /// Digests of traces that it names, by name.
    pub traces: BTreeMap<String, String>,
}

/// One policy in one setting.
#[derive(Clone, Debug)]
pub struct Point {
    /// With the other policies of the setting, as it was run: with the warm-up that was found.
    pub scenario: Arc<Scenario>,
    /// Index of the policy there.
    pub index: usize,
    /// Name of the policy; a second one of its kind is `random-2`.
    pub policy: String,
    /// For each axis, as in the sweep file.
    pub values: Vec<String>,
    /// Whether the pilot run that looked for the end of the warm-up found a steady state; `None` if the warm-up was given.
    pub is_settled: Option<bool>,
    /// Number of the point that it is compared with.
    pub baseline: Option<usize>,
    /// In the order of the replications.
    pub runs: Vec<Run>,
}

/// A replication.
#[derive(Clone, Debug)]
pub struct Run {
    pub replication: u32,
    /// An error is that of the run.
    pub outcome: Result<Figures, String>,
    /// Servers, intervals and histograms: of a scenario only, a sweep has too many.
    pub details: Option<Arc<RunResult>>,
}

/// What is kept of every run.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Figures {
    /// In the order of [`METRICS`]; `None` if unknown.
    pub metrics: Vec<Option<f64>>,
    pub growth: Growth,
    /// Of the fleets behind, in the order of the scenario, and then of the kinds of requests.
    pub behind: Vec<Self>,
}

impl Figures {
    pub fn of(scenario: &Scenario, result: &RunResult) -> Self {
        let value = |metric: &Metric, result: &RunResult| {
            (metric.get)(scenario, result).filter(|value| value.is_finite())
        };
        let metrics = METRICS.iter().map(|metric| value(metric, result)).collect();
        let behind = result.behind.iter().enumerate();
        let behind = behind.map(|(place, own)| Self::of(&scenario.to_run(place), own));
        let kinds = (0..scenario.kind_names().count()).map(|kind| {
            let KindResult {
                measured,
                latency,
                latency_sum_ns,
                first_token,
            } = result.kinds.get(kind).cloned().unwrap_or_default();
            let unfinished_ns = result
                .unfinished_ns
                .filter(|_| measured.of(Outcome::InFlight) > 0);
            let own = RunResult {
                measured,
                latency,
                latency_sum_ns,
                unfinished_ns,
                first_token,
                // Goals are for the usual requests.
                late: if kind == scenario.requests.len() {
                    result.late
                } else {
                    0
                },
                ..RunResult::default()
            };
            let mut metrics: Vec<_> = METRICS[..KIND_METRICS]
                .iter()
                .map(|metric| value(metric, &own))
                .collect();
            metrics.resize(METRICS.len(), None);
            Self {
                metrics,
                ..Self::default()
            }
        });
        Self {
            metrics,
            growth: Growth::of(scenario, result),
            behind: behind.chain(kinds).collect(),
        }
    }

    /// Creates the metrics of an invented run, for tests. All other metrics are unknown. If a
    /// metric is given twice, the last value counts.
    pub fn from_values(values: impl IntoIterator<Item = (MetricId, f64)>) -> Self {
        let mut metrics = vec![None; METRICS.len()];
        for (id, value) in values {
            metrics[id as usize] = Some(value);
        }
        Self {
            metrics,
            ..Self::default()
        }
    }

    /// Returns the value of a metric of the front tier, or `None` if it is unknown.
    pub fn value(&self, id: MetricId) -> Option<f64> {
        self.metrics[id as usize]
    }

    pub fn value_at(&self, Place { fleet, metric }: Place) -> Option<f64> {
        self.of_fleet(fleet).value(metric)
    }

    fn of_fleet(&self, fleet: Option<usize>) -> &Self {
        fleet.map_or(self, |place| &self.behind[place])
    }

    /// Whether the value of a latency is at least that, since requests had not ended with the run.
    fn is_lower_bound(&self, id: MetricId, value: f64) -> bool {
        let Some(waited_ms) = self.value(MetricId::UnfinishedMsMin) else {
            return false;
        };
        if id == MetricId::LatencyMsMean {
            let unfinished_share = self
                .value(MetricId::InFlight)
                .zip(self.value(MetricId::Arrived))
                .map_or(0.0, |(unfinished, arrived)| unfinished / arrived);
            return unfinished_share * waited_ms > UNSEEN_MOST * value;
        }
        (id.is_latency() || id.is_time_to_first_token()) && value >= waited_ms
    }
}

/// Where the value of a metric is in [`Figures`].
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Place {
    /// A fleet behind, or a kind of requests.
    fleet: Option<usize>,
    metric: MetricId,
}

impl Place {
    /// That of `utilisation`, of `database.utilisation`, or of `export.success_rate`.
    pub fn of(scenario: &Scenario, name: &str) -> Option<Self> {
        Self::resolve(scenario, MetricRef::parse(name)?)
    }

    /// Locates a metric. Returns `None` if the scenario has no dependency or request kind with the
    /// name of its scope, or if the metric is not recorded for request kinds.
    pub fn resolve(scenario: &Scenario, metric: MetricRef<'_>) -> Option<Self> {
        let MetricRef { id, scope } = metric;
        let Some(scope) = scope else {
            return Some(Self {
                fleet: None,
                metric: id,
            });
        };
        let kind = scenario
            .kind_names()
            .position(|kind| kind == scope)
            .filter(|_| (id as usize) < KIND_METRICS)
            .map(|kind| scenario.behind.len() + kind);
        Some(Self {
            fleet: Some(scenario.place_of(scope).or(kind)?),
            metric: id,
        })
    }
}

impl Point {
    /// A policy of a scenario, without runs.
    pub fn new(scenario: Arc<Scenario>, index: usize, policy: String) -> Self {
        let (values, runs) = (Vec::new(), Vec::new());
        Self {
            scenario,
            index,
            policy,
            values,
            is_settled: None,
            baseline: None,
            runs,
        }
    }

    /// The fleets behind under this policy, in the order of the scenario.
    pub fn behind(&self) -> Vec<Self> {
        let run = |run: &Run, place: usize| Run {
            replication: run.replication,
            outcome: run
                .outcome
                .clone()
                .map(|mut own| own.behind.swap_remove(place)),
            details: run
                .details
                .as_ref()
                .map(|run| Arc::clone(&run.behind[place])),
        };
        let point = |place: usize| Self {
            scenario: Arc::new(Scenario {
                seed: self.scenario.seed,
                ..self.scenario.to_run(place)
            }),
            index: 0,
            runs: self.runs.iter().map(|own| run(own, place)).collect(),
            ..self.clone()
        };
        (0..self.scenario.behind.len()).map(point).collect()
    }

    /// The figures of the runs that did not fail.
    pub fn figures(&self) -> impl Iterator<Item = &Figures> {
        self.runs.iter().filter_map(|run| run.outcome.as_ref().ok())
    }

    /// The results of runs that have them.
    pub fn details(&self) -> impl Iterator<Item = &RunResult> {
        self.runs.iter().filter_map(|run| run.details.as_deref())
    }

    /// Runs that failed.
    pub fn failed(&self) -> usize {
        self.runs.len() - self.figures().count()
    }

    /// The mean of a metric in the fleet in front, and in each of those behind.
    pub fn by_fleet(&self, id: MetricId) -> Vec<Option<f64>> {
        let dependencies = self.scenario.behind.iter();
        let means = dependencies.map(|dependency| self.mean(id.in_scope(&dependency.name)));
        std::iter::once(self.mean(id)).chain(means).collect()
    }

    /// The values of a metric, by replication.
    pub fn values_of<'a>(&self, metric: impl Into<MetricRef<'a>>) -> Vec<(u32, f64)> {
        let Some(place) = Place::resolve(&self.scenario, metric.into()) else {
            return Vec::new();
        };
        let value =
            |run: &Run| Some((run.replication, run.outcome.as_ref().ok()?.value_at(place)?));
        self.runs.iter().filter_map(value).collect()
    }

    /// The mean of a metric with its 95 % interval; `None` if no run has a value.
    pub fn estimate<'a>(&self, metric: impl Into<MetricRef<'a>>) -> Option<Interval> {
        let Place { fleet, metric } = Place::resolve(&self.scenario, metric.into())?;
        let figures = || self.figures().map(|figures| figures.of_fleet(fleet));
        let is_lower_bound = figures().any(|figures| {
            figures
                .value(metric)
                .is_some_and(|value| figures.is_lower_bound(metric, value))
        });
        let interval = mean(figures().map(|figures| figures.value(metric)))?;
        Some(Interval {
            is_lower_bound,
            ..interval
        })
    }

    pub fn mean<'a>(&self, metric: impl Into<MetricRef<'a>>) -> Option<f64> {
        self.estimate(metric).map(|estimate| estimate.mean)
    }

    /// The mean of any figure of the runs that have details.
    pub fn estimate_of(&self, figure: impl Fn(&RunResult) -> Option<f64>) -> Option<Interval> {
        mean(self.details().map(figure))
    }

    /// A metric minus that of another point, from replications that both finished: they share their random draws.
    pub fn difference(&self, other: &Self, metric: &Metric) -> Option<PairedDifference> {
        let (own, others) = pairs(&self.values_of(metric), &other.values_of(metric));
        paired_difference(&own, &others, CONFIDENCE)
    }

    /// Whether the figures describe a steady state; `None` if every run failed.
    pub fn verdict(&self) -> Option<Verdict> {
        let figures: Vec<&Figures> = self.figures().collect();
        (!figures.is_empty()).then(|| judge(&figures))
    }

    /// The same in a word; empty if every run failed.
    pub fn verdict_word(&self) -> String {
        self.verdict()
            .map_or_else(String::new, |verdict| verdict.to_string())
    }

    pub fn is_steady(&self) -> bool {
        self.verdict().is_some_and(Verdict::is_steady)
    }

    /// Returns the share of requests that failed or missed one of `workload.goals`, or `None` if
    /// there are no goals. With several request kinds, only the default kind counts.
    pub fn late_share(&self) -> Option<f64> {
        self.scenario.workload.goals?;
        let window = self.scenario.window();
        let mean = |id: MetricId| self.mean(id.in_scope(USUAL)).or_else(|| self.mean(id));
        let on_time = mean(MetricId::GoodputPerS)? * seconds(window.end - window.start);
        Some((1.0 - on_time / mean(MetricId::Arrived)?).max(0.0))
    }

    /// Latencies of all runs that have details.
    pub fn latency(&self) -> LatencyTable {
        let mut latency = LatencyTable::default();
        self.details().for_each(|run| latency.merge(&run.latency));
        latency
    }

    /// The policy with its parameters.
    pub fn config(&self) -> &PolicyConfig {
        &self.scenario.policies[self.index]
    }

    /// Its parameters as `key=value`, joined by `;`.
    pub fn params(&self) -> String {
        self.config().params()
    }
}

fn mean(values: impl Iterator<Item = Option<f64>>) -> Option<Interval> {
    mean_interval(&values.flatten().collect::<Vec<_>>(), CONFIDENCE)
}

impl Results {
    /// The same for each fleet behind, with its name.
    pub fn behind(&self) -> Vec<(String, Self)> {
        let all: Vec<Vec<Point>> = self.points.iter().map(Point::behind).collect();
        let fleets = self
            .points
            .first()
            .map_or(&[][..], |point| &point.scenario.behind);
        let results = |(place, fleet): (usize, &FleetBehind)| {
            let points = all.iter().map(|behind| behind[place].clone()).collect();
            (
                fleet.name.clone(),
                Self {
                    points,
                    ..self.clone()
                },
            )
        };
        fleets.iter().enumerate().map(results).collect()
    }

    /// The metrics that tables have: all, or those that are named, those of fleets behind last.
    pub fn reported(&self) -> Vec<&'static Metric> {
        let named = |metric: &&Metric| self.metrics.iter().any(|other| other.name == metric.name);
        let own = METRICS
            .iter()
            .filter(|metric| self.metrics.is_empty() || named(metric));
        let first = self.points.first().filter(|_| self.metrics.is_empty());
        let kinds = first
            .into_iter()
            .flat_map(|first| first.scenario.kind_names());
        let of_kinds = kinds.flat_map(|kind| {
            METRICS[..KIND_METRICS]
                .iter()
                .map(move |metric| metric.id.in_scope(kind).metric())
        });
        own.chain(self.metrics.iter().copied().filter(|m| m.scope.is_some()))
            .chain(of_kinds)
            .collect()
    }

    /// The runs of all points, those that several share counted for each.
    pub fn runs(&self) -> impl Iterator<Item = &Run> {
        self.points.iter().flat_map(|point| &point.runs)
    }

    /// Of these, those that failed.
    pub fn failed(&self) -> usize {
        self.points.iter().map(Point::failed).sum()
    }

    /// The labels of all policies, each once, in the order of their first points.
    pub fn policies(&self) -> Vec<&str> {
        unique(self.points.iter().map(|point| point.policy.as_str()))
    }

    /// Most runs of a point.
    pub fn replications(&self) -> usize {
        self.points
            .iter()
            .map(|point| point.runs.len())
            .max()
            .unwrap_or(0)
    }

    /// The scenario, unless there are several.
    pub fn scenario(&self) -> Option<&Arc<Scenario>> {
        let first = self.points.first().filter(|_| self.inputs.sweep.is_none());
        first.map(|point| &point.scenario)
    }
}

#[cfg(test)]
mod tests {
    use super::MetricId::{
        Arrived, InFlight, LatencyMsMean, LatencyMsP99, SuccessRate, UnfinishedMsMin,
    };
    use super::*;

    #[test]
    fn latencies_beyond_what_was_seen_are_lower_bounds() {
        for (name, waited_ms, unfinished, expected) in [
            (LatencyMsP99, Some(5_000.0), 1.0, true),
            (LatencyMsP99, Some(5_001.0), 1.0, false),
            (LatencyMsP99, None, 0.0, false),
            (SuccessRate, Some(5_000.0), 1.0, false),
            // 1% or 2% of the requests have waited at least 4 s, which adds 40 or 80 ms to a mean
            // of 5,000 ms.
            (LatencyMsMean, Some(4_000.0), 1.0, false),
            (LatencyMsMean, Some(4_000.0), 2.0, true),
        ] {
            let mut second = vec![(name, 5_000.0), (InFlight, unfinished), (Arrived, 100.0)];
            second.extend(waited_ms.map(|waited| (UnfinishedMsMin, waited)));
            let first = [(name, 300.0), (InFlight, 0.0), (Arrived, 100.0)];
            let run = |values: &[(MetricId, f64)]| Run {
                replication: 0,
                outcome: Ok(Figures::from_values(values.iter().copied())),
                details: None,
            };
            let point = Point::new(Arc::new(crate::tests::fleet("")), 0, String::new());
            let found = Point {
                runs: vec![run(&first), run(&second)],
                ..point
            }
            .estimate(name);
            let found = found.expect("two values");
            assert_eq!(
                (found.mean, found.is_lower_bound),
                (2_650.0, expected),
                "{name:?}"
            );
        }
    }
}
