//! The verdict on a policy, together with its general cause.

use lbsim_runner::results::Point;
use serde::Serialize;
use sim_core::metrics::MetricId;
use sim_core::metrics::stability::Verdict;

use super::tiers::failing_tier;
use super::{Cause, Diagnosis};

/// How a policy performs, in brief.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Status {
    /// The verdict over all replications.
    pub verdict: Verdict,
    /// Share of requests that were refused (for [`Verdict::Refusing`]) or that failed (for
    /// [`Verdict::Failing`]). `None` for the other verdicts.
    pub affected_share: Option<f64>,
    /// What is responsible, or `None` if the policy performs well or no cause is known.
    pub blame: Option<Blame>,
}

/// What is responsible for a bad [`Status`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Blame {
    /// A problem in the tier itself.
    Cause(Cause),
    /// The dependency with this name fails.
    Dependency(String),
}

impl Status {
    /// Returns the status of a point, or `None` if all of its runs failed.
    pub fn for_point(point: &Point) -> Option<Self> {
        let verdict = point.verdict()?;
        let mean = |id: MetricId| point.mean(id).unwrap_or(0.0);
        let affected_share = match verdict {
            Verdict::Refusing => {
                Some((mean(MetricId::Full) + mean(MetricId::Rejected)) / mean(MetricId::Arrived))
            }
            Verdict::Failing => Some(1.0 - mean(MetricId::SuccessRate)),
            _ => None,
        };
        let blame = match failing_tier(point) {
            Some(tier @ 1..) if verdict != Verdict::Stable => Some(Blame::Dependency(
                point.scenario.dependencies[tier - 1].name.clone(),
            )),
            _ => match Diagnosis::for_point(point).map(|diagnosis| diagnosis.cause()) {
                Some(cause @ Cause::CacheMisses) => Some(Blame::Cause(cause)),
                // A bad period does not change the verdict on the whole run.
                _ if verdict == Verdict::Stable => None,
                cause => cause.map(Blame::Cause),
            },
        };
        Some(Self {
            verdict,
            affected_share,
            blame,
        })
    }

    /// Returns whether the verdict is stable and there is nothing else to report.
    pub fn is_healthy(&self) -> bool {
        self.verdict == Verdict::Stable && self.blame.is_none()
    }
}
