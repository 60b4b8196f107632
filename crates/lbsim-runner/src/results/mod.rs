//! The results of a command. Everything that the command prints or writes is derived from
//! [`Results`].
//!
//! Only the metrics and histograms of the individual runs are stored. Estimates and verdicts are
//! computed from them on demand.

pub mod censor;
pub mod slo;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use lbsim_fleets::league::League;
use lbsim_fleets::score::PolicyScore;

use crate::study::Study;
use serde::{Deserialize, Serialize};
use sim_core::config::Scenario;
use sim_core::metrics::columns::Feature;
use sim_core::metrics::incident::Downtime;
use sim_core::metrics::run_length::suggested_factor;
use sim_core::metrics::run_metrics::{KIND_METRICS, MetricIndex, RunMetrics};
use sim_core::metrics::run_result::RunResult;
use sim_core::metrics::stability::{Verdict, classify, queues_keep_growing};
use sim_core::metrics::{LowerBound, METRICS, Metric, MetricId, MetricRef, declared_metrics};
use sim_core::model::incident::{IncidentResult, Timeline};
use sim_core::util::format::unique;
use sim_core::util::histogram::LatencyHistogram;
use sim_core::util::statistics::{CONFIDENCE, Interval, PairedDifference, mean_interval};
use sim_core::util::time::Nanos;

use crate::results::censor::{Censor, Reading};
use crate::sweep::audit::SettingsAudit;
use crate::sweep::changes::Changes;
use crate::sweep::league::{FLEET, LeagueEntry};

/// Below this utilization, latencies that swing after an incident are due to the recovery or to late
/// timeouts, and not to queues that need a longer run. At 0.8, 14 of 262 ordinary verdicts became
/// unclear, and at 0.95 only 3.
const MIN_QUEUEING_UTILIZATION: f64 = 0.95;
/// If a larger share of the requests waits at load balancers, their connections may be full even
/// though workers are idle. In 30 random fleets, at most 48% of the requests waited if the connections
/// were 85% busy, and at least 73% if they were full.
const MAX_QUEUED_SHARE: f64 = 0.5;

/// The results of a scenario or a sweep.
#[derive(Clone, Debug, Default)]
pub struct Results {
    /// Name of the sweep or the scenario.
    pub name: String,
    /// The inputs from which the results were produced.
    pub inputs: Inputs,
    /// The scenario keys that a sweep varies, such as `balancers.count`. The policy is not included.
    pub axes: Vec<String>,
    /// For each `[[zip]]` table of the sweep file, the keys that vary together.
    ///
    /// This includes keys that have no column in the results, because the table names its
    /// combinations of values with `variant`.
    pub zips: Vec<Vec<String>>,
    /// The metrics that the key `metrics` of the sweep file lists. Empty if there is no such key.
    pub metrics: Vec<&'static Metric>,
    /// Additional metrics to show in tables and JSON, such as those requested with `--metric`.
    pub extra_metrics: Vec<&'static Metric>,
    /// The policies and settings that the user chose for `lbsim sweep fleets`. `None` for any other
    /// scenario or sweep.
    pub league_entry: Option<LeagueEntry>,
    /// Whether the results come from several scenarios, as in a sweep over fleet sizes or in
    /// `lbsim sweep fleets`. False if the points differ only in their policy.
    pub is_grid: bool,
    /// One point for each policy and each combination of axis values. Points that differ only in
    /// their policy are adjacent.
    pub points: Vec<Point>,
}

/// The command that has produced some results.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Verb {
    /// `lbsim run`, which fails if the results miss the user's SLO or a bound in `[expect]`.
    Run,
    /// `lbsim sweep`, which checks neither.
    #[default]
    Sweep,
}

/// The files and options that a command was given. They are saved with the results, so that the
/// results can be loaded without the original files.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Inputs {
    /// The command that was given these inputs.
    #[serde(default)]
    pub verb: Verb,
    /// Text of the sweep file, if there is one.
    pub sweep: Option<String>,
    /// Text of the scenario file.
    pub scenario: String,
    /// Name of the scenario file, without its directory. The scenario key `name` takes its default
    /// from this name.
    pub scenario_file: String,
    /// Path of the scenario or sweep file on the command line. The path is relative if the file is
    /// below the working directory. For standard input, this is a digest of the text.
    #[serde(default)]
    pub source: String,
    /// The overrides from the command line, such as `--set` or `--servers`.
    pub changes: Changes,
    /// Whether `--details` is set. Each run then keeps its full result, and records the load of each
    /// server over time. If only the policy varies, the runs keep their full results anyway.
    pub details: bool,
    /// Contents of the small files that the scenario refers to, by file name.
    pub files: BTreeMap<String, String>,
    /// Digests of the traces that the scenario refers to, by file name.
    pub traces: BTreeMap<String, String>,
    /// The measured properties of each trace, such as its length, by a digest of the trace's
    /// settings.
    pub trace_summaries: BTreeMap<String, lbsim_trace::Summary>,
    /// The measured request rate of each trace, in requests per second before scaling. The key is
    /// a digest of the trace's settings and of the duration of the run.
    pub trace_rates: BTreeMap<String, f64>,
}

/// A point of a sweep, with its runs. A point is one policy with one value for each axis, such as
/// `round_robin` with 40 servers.
#[derive(Clone, Debug)]
pub struct Point {
    /// The resolved scenario file with this point's axis values applied. It provides the name and
    /// the SLO.
    pub study: Arc<Study>,
    /// The scenario that this point simulates. It is one of the scenarios of `study`.
    pub scenario: Arc<Scenario>,
    /// Label of the policy. If a policy appears with different settings, its labels show the
    /// settings that differ, as in `two_choices(choices=3)`.
    pub policy: String,
    /// This point's value for each key in [`Results::axes`], as written in the sweep file.
    pub axis_values: Vec<String>,
    /// Index in [`Results::points`] of the point that this point is compared with, as selected by
    /// `baseline` in the sweep file. `None` if there is no such comparison.
    pub baseline: Option<usize>,
    /// Which of the user's settings have no effect at this point, and which defaults the point
    /// relies on.
    pub audit: Arc<SettingsAudit>,
    /// The runs, ordered by replication.
    pub runs: Vec<Run>,
}

/// One replication of a point.
#[derive(Clone, Debug)]
pub struct Run {
    /// Number of the replication, starting at 0.
    pub replication: u32,
    /// The metrics, or the error message if the run failed.
    pub outcome: Result<RunMetrics, String>,
    /// The full result, with per-server values and time series. `None` if the run failed, or if it
    /// belongs to a sweep over several scenarios without `--details`.
    pub details: Option<Arc<RunResult>>,
    /// The course of a run that replays a trace or has a fault, but has no incident. An incident
    /// has its own timeline in `outcome`.
    pub timeline: Option<Timeline>,
    /// The time and threads that the simulation took. A run that is reused from a journal keeps its
    /// original cost.
    pub cost: Cost,
}

/// The time and threads that simulating a run took. The cost depends on the machine, and affects no
/// result.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct Cost {
    /// The number of threads that the run could use.
    pub threads: usize,
    /// The number of simulated requests. This includes requests that are not measured, as in the
    /// warm-up, and the requests of any baseline simulation without faults.
    pub requests: u64,
    /// The wall-clock time in seconds.
    pub wall_s: f64,
}

impl Cost {
    /// Returns the wall-clock time per simulated request, or `None` if there were no requests.
    pub fn ns_per_request(self) -> Option<f64> {
        (self.requests > 0).then(|| self.wall_s * 1e9 / self.requests as f64)
    }
}

impl Point {
    /// Creates a point for the first policy of `study`, without any runs. `policy` is the label of
    /// that policy.
    pub fn new(study: Arc<Study>, policy: String) -> Self {
        Self {
            scenario: Arc::clone(&study.scenarios[0]),
            study,
            policy,
            axis_values: Vec::new(),
            baseline: None,
            audit: Arc::default(),
            runs: Vec::new(),
        }
    }

    /// Returns the metrics of the runs that did not fail.
    pub fn run_metrics(&self) -> impl Iterator<Item = &RunMetrics> {
        self.runs.iter().filter_map(|run| run.outcome.as_ref().ok())
    }

    /// Returns the full result of each run, including its time series. Skips the runs that kept
    /// only their metrics.
    pub fn details(&self) -> impl Iterator<Item = &RunResult> {
        self.runs.iter().filter_map(|run| run.details.as_deref())
    }

    /// Returns the number of runs that failed.
    pub fn failed_runs(&self) -> usize {
        self.runs.len() - self.run_metrics().count()
    }

    /// Estimates a metric and its 95% confidence interval, and says whether the value is
    /// [censored](crate::results::censor). Returns `None` if no run has a value.
    ///
    /// A percentile or a maximum is computed over all runs together. The downtime is the median of
    /// the runs, and any other metric is their mean. If the queues keep growing, latencies and
    /// waiting times are only lower bounds.
    pub fn read<'a>(&self, metric: impl Into<MetricRef<'a>>) -> Option<Reading> {
        let metric = metric.into();
        let estimate =
            MetricIndex::resolve(&self.scenario, metric)?.estimate(self.run_metrics())?;
        Some(Censor::new(self).read(metric, estimate))
    }

    /// Returns the value of a metric, or `None` if no run has a value.
    ///
    /// Also returns `None` if the value is [censored](crate::results::censor): the true value may be worse,
    /// as when the queues are still growing at the end of a run. [`Self::read`] returns such values
    /// too.
    pub fn mean<'a>(&self, metric: impl Into<MetricRef<'a>>) -> Option<f64> {
        let reading = self.read(metric)?;
        (!reading.is_censored()).then_some(reading.estimate.mean)
    }

    /// Returns the value of a metric, even if it is [censored](crate::results::censor), which means that the
    /// true value may be worse. Returns 0 if no run has a value.
    pub fn observed<'a>(&self, metric: impl Into<MetricRef<'a>>) -> f64 {
        self.read(metric)
            .map_or(0.0, |reading| reading.estimate.mean)
    }

    /// Returns the value of a metric in each run that has a value.
    pub fn values_by_run(&self, metric: &Metric) -> impl Iterator<Item = f64> {
        let index = MetricIndex::resolve(&self.scenario, metric.into());
        self.run_metrics()
            .filter_map(move |run| run.value_at(index?))
    }

    /// Computes `value` from the full result of each run, and returns the mean with its confidence
    /// interval. Returns `None` if no run yields a value.
    pub fn estimate_with(&self, value: impl Fn(&RunResult) -> Option<f64>) -> Option<Interval> {
        let values: Vec<f64> = self.details().filter_map(value).collect();
        mean_interval(&values, CONFIDENCE)
    }

    /// Estimates the value of `metric` at this point minus its value at `other`. Returns `None` if
    /// no replication has a value at both points.
    ///
    /// Runs with the same replication number are compared in pairs, because they use the same
    /// random numbers.
    pub fn difference(&self, other: &Self, metric: &Metric) -> Option<PairedDifference> {
        let index = |point: &Self| MetricIndex::resolve(&point.scenario, metric.into());
        index(self)?.difference(index(other)?, &self.paired_runs(other))
    }

    /// Pairs each run of this point with the run of `other` that has the same replication number.
    /// Skips a pair if either run failed.
    pub(crate) fn paired_runs<'p>(
        &'p self,
        other: &'p Self,
    ) -> Vec<(&'p RunMetrics, &'p RunMetrics)> {
        let pair = |run: &'p Run| {
            let index = other
                .runs
                .binary_search_by_key(&run.replication, |run| run.replication);
            let other = &other.runs[index.ok()?];
            run.outcome.as_ref().ok().zip(other.outcome.as_ref().ok())
        };
        self.runs.iter().filter_map(pair).collect()
    }

    /// Returns the mean of [`RunMetrics::max_utilization`] over the runs.
    pub fn max_utilization(&self) -> f64 {
        let sum: f64 = self.run_metrics().map(|run| run.max_utilization).sum();
        sum / self.run_metrics().count() as f64
    }

    /// Returns whether the runs are too short to give reliable confidence intervals.
    pub fn too_short(&self) -> bool {
        self.suggested_duration_ns().is_some()
    }

    /// Returns a longer `duration` to try if the runs are too short, and otherwise `None`.
    ///
    /// Also returns `None` if the load exceeds the fleet's capacity, because the queues would then
    /// keep growing however long the run is. Runs with an incident can be too short only if the service
    /// has recovered, and if its [utilization](Self::max_utilization) is at least 95% or most requests
    /// wait at load balancers.
    pub fn suggested_duration_ns(&self) -> Option<Nanos> {
        if let Some(downtime) = self.downtime()
            && (downtime.is_censored() || !self.is_nearly_full())
        {
            return None;
        }
        let factor = suggested_factor(&self.run_metrics().collect::<Vec<_>>())?;
        let duration_ns = self.scenario.duration_ns.saturating_mul(factor);
        (self.verdict() != Some(Verdict::Overloaded)).then_some(duration_ns)
    }

    /// Returns whether the incident may have left no spare workers, cores or connections.
    fn is_nearly_full(&self) -> bool {
        if self.max_utilization() >= MIN_QUEUEING_UTILIZATION {
            return true;
        }
        let Some(incident) = self.incident() else {
            return false;
        };

        // The requests that arrive before a late fault would dilute the share that waits.
        let window = self.scenario.window();
        let since_fault_ns = window
            .end
            .saturating_sub(incident.start_ns.max(window.start));
        let share_since_fault = since_fault_ns as f64 / (window.end - window.start) as f64;
        let arrived = share_since_fault * self.observed(MetricId::Arrived);
        self.observed(MetricId::QueuedTotal) > MAX_QUEUED_SHARE * arrived
    }

    /// Classifies the runs together, for example as stable or overloaded. Returns `None` if every
    /// run failed.
    ///
    /// If faults start or end during the measurement, returns only `Backlogged` (the queues keep
    /// growing) or `None`. Other verdicts would depend on how long the runs continue after the
    /// faults.
    pub fn verdict(&self) -> Option<Verdict> {
        let runs: Vec<&RunMetrics> = self.run_metrics().collect();
        if self.incident().is_some() {
            return queues_keep_growing(&runs).then_some(Verdict::Backlogged);
        }
        (!runs.is_empty()).then(|| classify(&runs))
    }

    /// Returns whether the queues stay bounded, or `false` if every run failed. If faults start or
    /// end during the measurement, only the time after the last start or end counts.
    pub fn is_steady(&self) -> bool {
        let runs: Vec<&RunMetrics> = self.run_metrics().collect();
        !runs.is_empty() && !queues_keep_growing(&runs)
    }

    /// Returns the measurements of the incident in the first successful run, or `None` without an
    /// incident.
    ///
    /// An incident consists of the faults that start or end during the measurement. They do so at
    /// the same times in all runs.
    pub fn incident(&self) -> Option<&IncidentResult> {
        self.run_metrics().next()?.incident.as_deref()
    }

    /// Returns the downtimes of the runs, or `None` without an incident.
    pub fn downtime(&self) -> Option<Downtime> {
        Downtime::for_runs(&self.run_metrics().collect::<Vec<_>>())
    }

    /// Returns whether any run has an outage that may recur, because a server with a permanent fault is only ejected.
    /// One run is enough, because the server returns in the other runs too.
    pub fn may_outage_recur(&self) -> bool {
        self.run_metrics().any(|run| run.may_outage_recur)
    }

    /// Merges the latency histograms of all runs.
    pub fn latency(&self) -> LatencyHistogram {
        let mut latency = LatencyHistogram::default();
        for run in self.run_metrics() {
            latency.merge(&run.latency().unpack());
        }
        latency
    }

    /// Returns the lowest latency that any policy can reach with this point's servers, load and
    /// timeouts, or `None` if no bound is known.
    pub fn lower_bound(&self) -> Option<LowerBound> {
        LowerBound::new(&self.scenario)
    }

    /// Returns the score by which `lbsim sweep fleets` ranks this point's policy.
    pub fn score(&self) -> PolicyScore {
        let runs: Vec<&RunMetrics> = self.run_metrics().collect();
        PolicyScore::new(&self.policy, &self.scenario, &runs, self.too_short())
    }
}

/// Removes duplicates from `metrics`, keeping the first metric of each name.
pub fn distinct(metrics: impl Iterator<Item = &'static Metric>) -> Vec<&'static Metric> {
    let mut names = BTreeSet::new();
    metrics.filter(|metric| names.insert(metric.name)).collect()
}

impl Results {
    /// Returns whether the results come from `lbsim sweep fleets`, which ranks policies on
    /// generated fleets.
    pub const fn is_league(&self) -> bool {
        self.league_entry.is_some()
    }

    /// Returns the score of each policy in each generated fleet, or `None` if the results do not
    /// come from `lbsim sweep fleets`.
    pub fn league(&self) -> Option<League> {
        self.league_entry.as_ref()?;
        let axis = self.axes.iter().position(|key| key == FLEET)?;
        let mut league = League::default();
        for point in &self.points {
            let seed = point.axis_values[axis].parse().ok()?;
            league.add(seed, point.score());
        }
        Some(league)
    }

    /// Returns the metrics for `points.csv` and JSON. By default, these are all metrics.
    ///
    /// If the sweep file lists `metrics`, returns only the listed metrics, plus those that the
    /// command line or an SLO names. With an incident, that includes the downtime, which the default
    /// SLO limits.
    pub fn reported_metrics(&self) -> Vec<&'static Metric> {
        if self.metrics.is_empty() {
            return self.all_metrics();
        }

        let has_incident = self.points.iter().any(|point| point.incident().is_some());
        let downtime = has_incident.then(|| MetricId::DowntimeS.metric());
        distinct(self.requested_metrics().chain(downtime))
    }

    /// Returns the built-in metrics, the metrics of enabled extensions, the metrics for each kind
    /// of request, and any other metrics that the user asked for.
    pub fn all_metrics(&self) -> Vec<&'static Metric> {
        let kinds = unique(
            self.points
                .iter()
                .flat_map(|point| point.scenario.kind_names()),
        );
        let per_kind = kinds.into_iter().flat_map(|kind| {
            METRICS[..KIND_METRICS]
                .iter()
                .map(move |metric| metric.id.in_scope(kind).metric())
        });
        distinct(
            METRICS
                .iter()
                .chain(self.custom_metrics())
                .chain(per_kind)
                .chain(self.requested_metrics()),
        )
    }

    /// Returns the metrics of the extensions that any point turns on.
    pub fn custom_metrics(&self) -> impl Iterator<Item = &'static Metric> {
        let is_on = |name| self.uses(Feature::Extension(name));
        declared_metrics().filter(move |metric| metric.extension().is_some_and(is_on))
    }

    /// Returns the metrics that the sweep file, the command line or an SLO names.
    fn requested_metrics(&self) -> impl Iterator<Item = &'static Metric> {
        let named = self.metrics.iter().chain(&self.extra_metrics).copied();
        named.chain(self.limited_metrics())
    }

    /// Returns the metrics on which the SLO of at least one point sets a limit.
    pub fn limited_metrics(&self) -> Vec<&'static Metric> {
        let bounds = self
            .points
            .iter()
            .flat_map(|point| point.study.slo.bounds());
        let limits = bounds.filter(|bound| !bound.is_off());
        unique(limits.map(|bound| bound.metric))
    }

    /// Removes the metrics of features that no point uses, such as gossip. A metric stays if the
    /// user asked for it, or if it is not zero in some run.
    pub fn without_unused(&self, mut metrics: Vec<&'static Metric>) -> Vec<&'static Metric> {
        let requested: Vec<_> = self.requested_metrics().collect();
        metrics.retain(|metric| {
            let runs = self.points.iter().flat_map(Point::run_metrics);
            requested.iter().any(|other| other.name == metric.name)
                || self.needs_column(metric.feature, runs.map(|run| run.value(metric.id)))
        });
        metrics
    }

    /// Returns whether a table should show a column about `feature`, such as gossip. That is the
    /// case if some point uses the feature, or if `feature` is `None`.
    ///
    /// The column is also shown if any of its `values` is not zero, so that no result is hidden.
    pub(crate) fn needs_column(
        &self,
        feature: Option<Feature>,
        values: impl Iterator<Item = Option<f64>>,
    ) -> bool {
        feature.is_none_or(|feature| self.uses(feature))
            || values.flatten().any(|value| value != 0.0)
    }

    /// Returns whether the settings of any point use a feature.
    pub(crate) fn uses(&self, feature: Feature) -> bool {
        self.points
            .iter()
            .any(|point| feature.is_used_by(&point.scenario))
    }

    /// Returns the runs of all points. If several points share a run, the run appears once per
    /// point.
    pub fn runs(&self) -> impl Iterator<Item = &Run> {
        self.points.iter().flat_map(|point| &point.runs)
    }

    /// Returns the number of failed runs over all points.
    pub fn failed_runs(&self) -> usize {
        self.points.iter().map(Point::failed_runs).sum()
    }

    /// Returns the distinct policy labels, in order of first appearance.
    pub fn policies(&self) -> Vec<&str> {
        unique(self.points.iter().map(|point| point.policy.as_str()))
    }

    /// Returns the largest number of runs of any point.
    pub fn replications(&self) -> usize {
        self.points
            .iter()
            .map(|point| point.runs.len())
            .max()
            .unwrap_or(0)
    }
}
