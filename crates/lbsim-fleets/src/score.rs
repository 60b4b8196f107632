//! Scores a policy in one generated fleet, and compares the score with those of the other policies.
//!
//! All policies in a fleet get the same requests, but their p99 values are still noisy. The policy
//! with the lowest p99 has often been lucky, so the others look slightly worse than they are. The
//! scores are not corrected for this bias, but more replications reduce it.

use sim_core::config::{FaultKind, Scenario, Slowdown};
use sim_core::metrics::MetricId;
use sim_core::metrics::run_metrics::{MetricIndex, RunMetrics};
use sim_core::util::histogram::LatencyHistogram;
use sim_core::util::time::{MILLISECOND, Nanos, seconds};

use crate::HARM_BASELINE;

/// A policy counts as near the best if its p99 is at most this many times the p99 of the best other
/// policy.
pub const NEAR_RATIO: f64 = 1.1;

/// The absolute difference between two error rates that still counts as noise. It amounts to about
/// 30 requests in a typical run.
const ERROR_RATE_MARGIN: f64 = 0.001;
/// The ratio between two error rates that still counts as noise, in addition to
/// [`ERROR_RATE_MARGIN`]. The noise grows with the number of errors, so a fixed margin is not
/// enough.
const ERROR_RATE_FACTOR: f64 = 1.1;

/// Returns whether `error_rate` exceeds `other` by more than noise. Both are fractions.
pub fn is_clearly_higher(error_rate: f64, other: f64) -> bool {
    error_rate > ERROR_RATE_FACTOR * other + ERROR_RATE_MARGIN
}

/// A policy counts as clearly worse than [`HARM_BASELINE`] if its p99 or its error rate is more
/// than this many times as high. The factor is well above the noise between runs.
pub const HARM_FACTOR: f64 = 1.25;
/// The allowance for noise in error rates, in addition to [`HARM_FACTOR`]. For example, compared
/// with 1%, an error rate is clearly worse only above 1.25 × 1% + 0.2% = 1.45%.
const HARM_ERROR_MARGIN: f64 = 0.002;

/// The service time of a server that skips the work and returns a wrong response, such as an empty
/// 200. A fleet models such servers as a `slow` fault with this service time.
///
/// The load balancers see a success, but a [`PolicyScore`] counts an error.
pub(crate) const NO_WORK_NS: Nanos = MILLISECOND / 5;
/// In a fleet whose servers return wrong responses, any response with at most this latency counts
/// as wrong. The latency includes the network round trip.
const MAX_WRONG_LATENCY_NS: Nanos = 3 * MILLISECOND;

/// The result of one policy in one fleet, over all replications.
#[derive(Clone, Debug, PartialEq)]
pub struct PolicyScore {
    /// The label of the policy.
    pub policy: String,
    /// The p99 latency of the requests that succeeded or timed out. It is infinite if there are no
    /// such requests.
    pub p99_ms: f64,
    /// The fraction of requests that did not succeed, or got a wrong response.
    pub error_rate: f64,
    /// The policy's own messages per request: probes, their responses, and load signals that
    /// servers send unasked. Heartbeats and health checks do not count, because they belong to the
    /// fleet.
    pub messages_per_request: f64,
    /// Whether the runs are too short for a reliable p99 at this load.
    pub has_unsettled_queues: bool,
}

impl PolicyScore {
    /// Scores the runs of a policy in `scenario`. If `runs` is empty, the error rate is 100%.
    pub fn new(
        policy: &str,
        scenario: &Scenario,
        runs: &[&RunMetrics],
        has_unsettled_queues: bool,
    ) -> Self {
        let mean = |id: MetricId| {
            let index = MetricIndex::resolve(scenario, id.into())?;
            Some(index.estimate(runs.iter().copied())?.mean)
        };

        let arrived = mean(MetricId::Arrived).unwrap_or(1.0);
        let window = scenario.window();
        let messages_per_s = mean(MetricId::LoadSignalsPerS).unwrap_or(0.0);
        let messages = messages_per_s * seconds(window.end - window.start);

        let mut score = Self {
            policy: policy.to_owned(),
            p99_ms: mean(MetricId::LatencyMsP99).unwrap_or(f64::INFINITY),
            error_rate: mean(MetricId::ErrorRate).unwrap_or(1.0),
            messages_per_request: messages / arrived.max(1.0),
            has_unsettled_queues,
        };
        if has_wrong_responses(scenario) && score.p99_ms.is_finite() {
            score.count_wrong_responses(runs, arrived);
        }
        score
    }

    /// Counts the very fast responses of `runs` as errors, and leaves them out of the p99. `arrived`
    /// is the mean number of requests in a run.
    fn count_wrong_responses(&mut self, runs: &[&RunMetrics], arrived: f64) {
        let mut latency = LatencyHistogram::default();
        for run in runs {
            latency.merge(&run.latency().unpack());
        }
        let correct_share = latency.fraction_above(MAX_WRONG_LATENCY_NS);

        // The slowest 1% of the correct responses are also the slowest of all responses.
        let p99_ns = latency.quantile_ns(1.0 - 0.01 * correct_share);
        self.p99_ms = p99_ns.map_or(f64::INFINITY, |ns| ns as f64 / MILLISECOND as f64);

        let wrong_per_run = (1.0 - correct_share) * latency.count() as f64 / runs.len() as f64;
        self.error_rate += wrong_per_run / arrived;
    }
}

pub(crate) fn has_wrong_responses(scenario: &Scenario) -> bool {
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

/// A score, compared with those of all other policies in the same fleet.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Comparison<'s> {
    /// The score of the policy.
    pub score: &'s PolicyScore,
    /// The other policy with the lowest p99, or `None` if none qualifies.
    ///
    /// A policy can lower its latency by failing requests. A policy therefore does not qualify if
    /// its error rate is over 0.1 percentage points higher than the error rate in `score`.
    pub fastest: Option<&'s PolicyScore>,
    /// The other policy with the lowest error rate.
    pub most_reliable: &'s PolicyScore,
    /// Whether the policy is clearly worse than [`HARM_BASELINE`]. False if that rival was not
    /// simulated.
    ///
    /// A clearly higher error rate always counts as worse. A clearly higher p99 counts too, unless
    /// the policy has a clearly lower error rate.
    pub is_harmed: bool,
}

impl<'s> Comparison<'s> {
    /// Compares `score` with the `scores` of other policies.
    ///
    /// # Panics
    /// If there is no other policy.
    pub fn new(score: &'s PolicyScore, scores: &'s [PolicyScore]) -> Self {
        let others = || scores.iter().filter(|other| other.policy != score.policy);
        let fails_more = |a: &PolicyScore, b: &PolicyScore| {
            a.error_rate > HARM_FACTOR * b.error_rate + HARM_ERROR_MARGIN
        };
        let is_worse_than = |baseline: &PolicyScore| {
            let is_slower = score.p99_ms > HARM_FACTOR * baseline.p99_ms;
            fails_more(score, baseline) || (is_slower && !fails_more(baseline, score))
        };
        Self {
            score,
            fastest: others()
                .filter(|other| other.error_rate <= score.error_rate + ERROR_RATE_MARGIN)
                .min_by(|a, b| a.p99_ms.total_cmp(&b.p99_ms)),
            most_reliable: others()
                .min_by(|a, b| a.error_rate.total_cmp(&b.error_rate))
                .expect("another policy"),
            is_harmed: others().any(|other| other.policy == HARM_BASELINE && is_worse_than(other)),
        }
    }

    /// Returns the policy's p99 divided by the p99 of the [fastest](Self::fastest) rival. Returns
    /// `None` if there is no such rival, or if the rival's p99 is infinite.
    pub fn p99_ratio(&self) -> Option<f64> {
        let best_ms = self.fastest?.p99_ms;
        best_ms.is_finite().then(|| self.score.p99_ms / best_ms)
    }

    /// Returns whether the policy's error rate exceeds the lowest error rate of the other policies
    /// by more than noise.
    pub fn has_more_errors(&self) -> bool {
        is_clearly_higher(self.score.error_rate, self.most_reliable.error_rate)
    }

    /// Returns whether both the p99 and the error rate are within 10% of the best other policy.
    pub fn is_near_best(&self) -> bool {
        !self.has_more_errors() && self.p99_ratio().is_none_or(|ratio| ratio <= NEAR_RATIO)
    }
}

/// Returns whether `score` is within 10% of the best rival that sends no probes or other messages
/// of its own. Returns true if `scores` has no such rival.
pub fn is_near_best_without_messages(score: &PolicyScore, scores: &[PolicyScore]) -> bool {
    let mut rivals = scores.to_vec();
    rivals.retain(|other| other.policy != score.policy && other.messages_per_request == 0.0);
    rivals.is_empty() || Comparison::new(score, &rivals).is_near_best()
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    pub(crate) fn score(policy: &str, p99_ms: f64, error_rate: f64) -> PolicyScore {
        PolicyScore {
            policy: policy.to_owned(),
            p99_ms,
            error_rate,
            messages_per_request: 0.0,
            has_unsettled_queues: false,
        }
    }

    /// Returns the scores of four policies in one fleet. The first policy has the given results.
    fn fleet(p99_ms: f64, error_rate: f64) -> [PolicyScore; 4] {
        [
            score("mine", p99_ms, error_rate),
            score("random", 40.0, 0.01),
            score("c3", 10.0, 0.05),
            score(HARM_BASELINE, 100.0, 0.012),
        ]
    }

    #[test]
    fn only_other_policies_that_serve_as_many_requests_set_the_p99_to_beat() {
        for (error_rate, ratio) in [
            (0.0089, None),
            (0.0091, Some(0.5)),
            (0.0489, Some(0.5)),
            (0.0491, Some(2.0)),
        ] {
            let scores = fleet(20.0, error_rate);
            let actual = Comparison::new(&scores[0], &scores).p99_ratio();
            assert_eq!(actual, ratio, "{error_rate}");
        }
    }

    #[test]
    fn a_rival_that_sends_messages_can_be_left_out() {
        let mut scores = fleet(20.0, 0.05);
        scores[1].error_rate = 0.05;
        scores[3].error_rate = 0.05;
        assert!(!is_near_best_without_messages(&scores[0], &scores));
        scores[2].messages_per_request = 0.1;
        assert!(is_near_best_without_messages(&scores[0], &scores));
    }

    #[test]
    fn harm_is_more_errors_or_a_higher_p99_without_fewer_errors() {
        for (p99_ms, error_rate, is_harmed) in [
            (124.0, 0.0169, false),
            (1.0, 0.0171, true),
            (126.0, 0.0081, true),
            (999.0, 0.0079, false),
        ] {
            let scores = fleet(p99_ms, error_rate);
            let comparison = Comparison::new(&scores[0], &scores);
            assert_eq!(comparison.is_harmed, is_harmed, "{comparison:?}");
        }
    }

    #[test]
    fn near_the_best_needs_both_the_p99_and_the_error_rate() {
        for (p99_ms, error_rate, is_near) in [
            (43.9, 0.0119, true),
            (44.1, 0.0119, false),
            (1.0, 0.0121, false),
            (999.0, 0.0, true),
        ] {
            let scores = fleet(p99_ms, error_rate);
            let comparison = Comparison::new(&scores[0], &scores);
            assert_eq!(comparison.is_near_best(), is_near, "{comparison:?}");
        }
    }
}
