//! Compares policies with the best established policy, on generated fleets.
//!
//! [`generate`] turns a seed into a scenario, and [`compare`] simulates the policies on a list of
//! scenarios. Policies are tuned on [`TUNING_SEEDS`] only. Reported results use seeds from 10,000.
//!
//! # Noise
//!
//! All policies of a fleet get the same requests. Even so, the lowest of eight noisy p99 values is
//! somewhat below the true p99 of the best rival. The ratios are not corrected for this, so they
//! err against the policy under test. More replications reduce the bias.

mod generator;
pub mod traits;

use std::ops::Range;
use std::path::Path;

pub use generator::{Fleet, generate};
use lbsim_runner::results::{Inputs, Point};
use lbsim_study::Study;
use sim_core::UserError;
use sim_core::config::{ConfigError, FaultKind, Model, Slowdown, TraceConfig};
use sim_core::metrics::columns::MetricId;
use sim_core::util::format::unique;
use sim_core::util::time::{MILLISECOND, Nanos};

use lbsim_runner::error::StoreError;
use lbsim_runner::execute::Executor;
use lbsim_runner::simulate::Task;
use lbsim_runner::sweep::plan::Plan;

/// The seeds on which the constants of a policy may be chosen.
pub const TUNING_SEEDS: Range<u32> = 0..1000;

/// The established policies. The best of them in a fleet is the reference for that fleet.
pub const RIVALS: [&str; 8] = [
    "least_connections",
    "c3",
    "peak_ewma",
    "least_request",
    "two_choices",
    "lowest_latency",
    "round_robin",
    "random",
];

/// The p99 ratio that a policy should reach in every fleet.
pub const MAX_RATIO: f64 = 1.5;

/// The difference between two error rates that counts as noise: about 30 requests of a run.
const ERROR_RATE_MARGIN: f64 = 0.001;
/// The factor between two error rates that counts as noise. A fault that costs every policy
/// thousands of requests varies by more than [`ERROR_RATE_MARGIN`] between runs.
const ERROR_RATE_FACTOR: f64 = 1.1;

/// A policy does harm if its p99 or its error rate is more than this many times that of two random
/// choices. The error rate must also be higher by the margin. Both are well above the noise.
const HARM_FACTOR: f64 = 1.25;
const HARM_ERROR_MARGIN: f64 = 0.002;

/// A `slow` fault with this service time stands for servers that respond without doing the work,
/// for example with an empty 200. Load balancers see a success, but a [`Score`] counts an error.
const NO_WORK_NS: Nanos = MILLISECOND / 5;
/// With such a fault, a response is wrong if it takes no longer than this, with the round trip.
const MAX_WRONG_LATENCY_NS: Nanos = 3 * MILLISECOND;

/// The result of one policy in one fleet, as the mean over the replications.
#[derive(Clone, Debug, PartialEq)]
pub struct Score {
    /// The name of the policy.
    pub policy: String,
    /// The p99 latency. Timeouts count, and other errors do not. Infinite if no request counts.
    pub p99_ms: f64,
    /// The mean latency of all responses and timeouts, including wrong responses.
    pub mean_ms: f64,
    /// The fraction of requests that did not succeed, or got a wrong response.
    pub error_rate: f64,
}

/// The results of several policies in one fleet. At least one of them is among the [`RIVALS`].
#[derive(Clone, Debug, PartialEq)]
pub struct Comparison {
    /// The number of runs of each policy.
    pub replications: usize,
    /// One score for each policy, in the order of the scenario.
    pub scores: Vec<Score>,
}

impl Comparison {
    /// Returns the score of a policy, or `None` if it was not simulated.
    pub fn score(&self, policy: &str) -> Option<&Score> {
        self.scores.iter().find(|score| score.policy == policy)
    }

    fn rivals(&self) -> impl Iterator<Item = &Score> {
        let scores = self.scores.iter();
        scores.filter(|score| RIVALS.contains(&score.policy.as_str()))
    }

    /// Returns the rival with the lowest p99, among those that serve as many requests as `score`.
    ///
    /// The others do not count, because failing requests is an easy way to a low latency. Returns
    /// `None` if every rival has more errors.
    pub fn best_rival(&self, score: &Score) -> Option<&Score> {
        self.rivals()
            .filter(|rival| rival.error_rate <= score.error_rate + ERROR_RATE_MARGIN)
            .min_by(|a, b| a.p99_ms.total_cmp(&b.p99_ms))
    }

    /// Returns the p99 of `score` divided by that of its [best rival](Self::best_rival).
    pub fn p99_ratio(&self, score: &Score) -> Option<f64> {
        Some(score.p99_ms / self.best_rival(score)?.p99_ms)
    }

    /// Returns whether `score` is clearly worse than that of `least_request` (two random choices):
    /// it has more errors, or a higher p99 without fewer errors. False if that was not simulated.
    pub fn is_harmed(&self, score: &Score) -> bool {
        let Some(baseline) = self.score("least_request") else {
            return false;
        };
        let fails_more =
            |a: &Score, b: &Score| a.error_rate > HARM_FACTOR * b.error_rate + HARM_ERROR_MARGIN;
        let is_slower = score.p99_ms > HARM_FACTOR * baseline.p99_ms;
        fails_more(score, baseline) || (is_slower && !fails_more(baseline, score))
    }

    /// Returns the error rate of `score` divided by the highest that is within noise of the lowest
    /// error rate of a rival. Above 1, the policy fails requests that a rival serves.
    pub fn error_ratio(&self, score: &Score) -> f64 {
        let error_rates = self.rivals().map(|rival| rival.error_rate);
        let lowest = error_rates.fold(1.0, f64::min);
        score.error_rate / (ERROR_RATE_FACTOR * lowest + ERROR_RATE_MARGIN)
    }
}

impl Fleet {
    /// Returns the scenario of this fleet with `policies`, followed by the [`RIVALS`].
    ///
    /// # Errors
    /// A policy does not exist, or does not work on this fleet.
    pub fn scenario(&self, policies: &[&str], replications: u32) -> Result<Study, StoreError> {
        let policies = unique(policies.iter().copied().chain(RIVALS));
        let overrides = [
            ("policy".to_owned(), format!("{policies:?}")),
            ("replications".to_owned(), replications.to_string()),
        ];
        Study::parse(&self.text, &overrides, &|_| Err(String::new())).map_err(refuse)
    }
}

fn refuse(errors: Vec<ConfigError>) -> StoreError {
    let lines: Vec<String> = errors.iter().map(ToString::to_string).collect();
    let fixes = errors.into_iter().filter_map(|error| error.fix);
    StoreError::Refused(fixes.fold(lines.join("\n").into(), UserError::with_help))
}

/// Simulates scenarios that have different names and no trace, with the replications of the first.
///
/// Finished runs are stored in `results_dir` and reused. Returns one comparison per scenario, or
/// `None` if the executor was stopped.
///
/// # Errors
/// A run failed, or the directory cannot be used.
pub fn compare(
    scenarios: Vec<Study>,
    executor: &Executor,
    results_dir: Option<&Path>,
) -> Result<Option<Vec<Comparison>>, StoreError> {
    let with_name = |scenario: Study| (scenario.name.clone(), scenario);
    let scenarios = scenarios.into_iter().map(with_name).collect();
    // As in any sweep, only the metrics of a run are kept.
    let inputs = Inputs {
        sweep: Some(String::new()),
        ..Inputs::default()
    };
    let plan = Plan::for_scenarios("fleet", scenarios, inputs, Path::new("")).map_err(refuse)?;
    let traces = &|_: &TraceConfig| Err("no trace".into());
    let task = Task {
        results_dir,
        ..Task::new(&plan, executor, traces)
    };
    let Some(results) = task.run_to_results()? else {
        return Ok(None);
    };
    let compare_points = |points: &[Point]| {
        let scores = points.iter().map(score_point).collect::<Result<_, _>>()?;
        Ok(Some(Comparison {
            replications: points[0].runs.len(),
            scores,
        }))
    };
    let fleets = results
        .points
        .chunk_by(|a, b| a.axis_values == b.axis_values);
    fleets.map(compare_points).collect()
}

fn score_point(point: &Point) -> Result<Score, StoreError> {
    if let Some(error) = point.runs.iter().find_map(|run| run.outcome.as_ref().err()) {
        let (fleet, policy) = (&point.axis_values[0], &point.policy);
        return Err(StoreError::RunFailed(format!("{fleet}, {policy}: {error}")));
    }
    let mut score = Score {
        policy: point.policy.clone(),
        p99_ms: point.mean(MetricId::LatencyMsP99).unwrap_or(f64::INFINITY),
        error_rate: point.mean(MetricId::ErrorRate).unwrap_or(1.0),
        mean_ms: point.mean(MetricId::LatencyMsMean).unwrap_or(f64::INFINITY),
    };
    if has_wrong_responses(&point.scenario) {
        let latency = point.latency();
        let correct = latency.fraction_above(MAX_WRONG_LATENCY_NS);
        let p99_ns = latency.quantile_ns(1.0 - 0.01 * correct);
        score.p99_ms = p99_ns.map_or(f64::INFINITY, |ns| ns as f64 / MILLISECOND as f64);
        let wrong_per_run = (1.0 - correct) * latency.count() as f64 / point.runs.len() as f64;
        score.error_rate += wrong_per_run / point.mean(MetricId::Arrived).unwrap_or(1.0);
    }
    Ok(score)
}

fn has_wrong_responses(scenario: &Model) -> bool {
    let mut kinds = scenario.faults.iter().map(|fault| &fault.kind);
    kinds.any(|kind| {
        matches!(
            kind,
            FaultKind::Slow {
                slowdown: Slowdown::Fixed(NO_WORK_NS),
                ..
            }
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn score(policy: &str, p99_ms: f64, error_rate: f64) -> Score {
        Score {
            policy: policy.to_owned(),
            p99_ms,
            mean_ms: p99_ms,
            error_rate,
        }
    }

    fn comparison() -> Comparison {
        let scores = vec![
            score("prequal", 1.0, 0.0),
            score("random", 40.0, 0.01),
            score("c3", 10.0, 0.05),
        ];
        Comparison {
            replications: 1,
            scores,
        }
    }

    #[test]
    fn only_rivals_that_serve_as_many_requests_set_the_p99_to_beat() {
        for (error_rate, ratio) in [
            (0.0089, None),
            (0.0091, Some(0.5)),
            (0.0489, Some(0.5)),
            (0.0491, Some(2.0)),
        ] {
            let actual = comparison().p99_ratio(&score("adaptive", 20.0, error_rate));
            assert_eq!(actual, ratio, "{error_rate}");
        }
    }

    #[test]
    fn harm_is_more_errors_or_a_higher_p99_without_fewer_errors() {
        let mut comparison = comparison();
        comparison.scores.push(score("least_request", 100.0, 0.012));
        for (p99_ms, error_rate, is_harmed) in [
            (124.0, 0.0169, false),
            (1.0, 0.0171, true),
            (126.0, 0.0081, true),
            (999.0, 0.0079, false),
        ] {
            let score = score("adaptive", p99_ms, error_rate);
            assert_eq!(comparison.is_harmed(&score), is_harmed, "{score:?}");
        }
    }

    #[test]
    fn errors_within_a_factor_and_a_margin_of_the_lowest_are_noise() {
        let ratio = |error_rate| comparison().error_ratio(&score("adaptive", 20.0, error_rate));
        assert!(ratio(0.0119) < 1.0 && ratio(0.0121) > 1.0);
    }
}
