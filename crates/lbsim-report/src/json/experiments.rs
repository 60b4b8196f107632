//! The field `why` in the output of `--why --json`.

use crate::analysis::experiments::{Effect, Experiment, Explanation, Group, Score};
use serde::Serialize;

use crate::describe::commands::{argument, describe};

/// The results of the `--why` experiments on one point, in their JSON form.
#[derive(Serialize)]
pub struct ExplanationJson<'a> {
    /// The index of the explained point in the output's list `points`.
    point: usize,
    policy: &'a str,
    /// Whether the point shows a problem, such as errors or slow requests. If it shows none,
    /// `experiments` is empty.
    is_problem: bool,
    /// The latency above which a request counts as slow, in milliseconds.
    slow_ms: f64,
    /// The results of the original scenario, with which each experiment is compared.
    baseline: ScoreJson,
    experiments: Vec<TrialJson<'a>>,
    not_tried: Vec<UntriedJson<'a>>,
}

#[derive(Serialize)]
struct ScoreJson {
    failed_or_slow: f64,
    error_rate: f64,
    good_responses: f64,
    latency_ms_p99: Option<f64>,
}

#[derive(Serialize)]
struct ExperimentJson<'a> {
    group: Group,
    key: &'a str,
    /// A description of the experiment for people. The wording may change between versions.
    description: String,
    /// The `--set` arguments that reproduce this experiment when they replace `--why` in the
    /// original command.
    set: Vec<String>,
}

#[derive(Serialize)]
struct TrialJson<'a> {
    #[serde(flatten)]
    experiment: ExperimentJson<'a>,
    effect: Effect,
    #[serde(flatten)]
    score: ScoreJson,
}

#[derive(Serialize)]
struct UntriedJson<'a> {
    #[serde(flatten)]
    experiment: ExperimentJson<'a>,
    reason: &'a str,
}

impl ScoreJson {
    fn new(score: &Score) -> Self {
        Self {
            failed_or_slow: score.bad_share(),
            error_rate: score.error_rate,
            good_responses: score.good_responses(),
            latency_ms_p99: score.p99_ms.map(|cell| cell.estimate.mean),
        }
    }
}

impl<'a> ExplanationJson<'a> {
    /// Converts `explanation` to its JSON form.
    pub fn new(explanation: &'a Explanation) -> Self {
        let to_json = |experiment: &'a Experiment| {
            // An experiment's own override replaces a common override of the same key.
            let mut common = explanation.common.clone();
            common.retain(|(key, _)| experiment.assignments.iter().all(|(other, _)| other != key));
            ExperimentJson {
                group: experiment.group,
                key: &experiment.key,
                description: describe(experiment).to_plain(),
                set: common
                    .iter()
                    .chain(&experiment.assignments)
                    .map(argument)
                    .collect(),
            }
        };

        let trials = explanation.trials.iter().map(|trial| TrialJson {
            experiment: to_json(&trial.experiment),
            effect: trial.effect,
            score: ScoreJson::new(&trial.score),
        });
        let untried = explanation
            .untried
            .iter()
            .map(|(experiment, reason)| UntriedJson {
                experiment: to_json(experiment),
                reason,
            });

        Self {
            point: explanation.point,
            policy: &explanation.policy,
            is_problem: explanation.is_problem,
            slow_ms: explanation.slow_ms,
            baseline: ScoreJson::new(&explanation.original_score),
            experiments: trials.collect(),
            not_tried: untried.collect(),
        }
    }
}
