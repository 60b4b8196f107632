//! Explains why a policy performs badly.
//!
//! A [`Diagnosis`] has a [`Cause`], the [`Evidence`] for it, and each [`Remedy`] that applies. Two
//! properties hold for every rule, because no rule can bypass them:
//!
//! * A diagnosis cannot be built without evidence. Evidence is read from the run, and a counter
//!   that is zero or a key that is not set yields none.
//! * A rule only suggests remedies. Those that are configured already, or that the load balancer
//!   cannot use, are then removed.
//!
//! [`TierDiagnosis`] locates the failure in a multi-tier system, and adds the causes that arise
//! between tiers. [`Status`] is the verdict with its cause, short enough for a table cell.

mod cause;
mod evidence;
mod observations;
mod remedy;
mod rules;
mod status;
pub mod tiers;

use std::mem::{Discriminant, discriminant};

use lbsim_runner::results::Point;
use serde::Serialize;
use sim_core::metrics::stability::Verdict;

pub use cause::{Cause, ScalingLimit};
pub use evidence::Evidence;
pub(crate) use observations::Observations;
pub use remedy::Remedy;
pub use status::{Blame, Status};
pub use tiers::TierDiagnosis;
use tiers::TierProblem;

/// Why a policy performs badly within one tier.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Diagnosis {
    cause: Cause,
    evidence: Vec<Evidence>,
    remedies: Vec<Remedy>,
}

impl Diagnosis {
    /// Diagnoses the tier of `point` in isolation. Returns `None` if the policy performs well, if
    /// all of its runs failed, or if the run supports no cause.
    pub fn for_point(point: &Point) -> Option<Self> {
        let verdict = point.verdict()?;
        let run = Observations::new(point);
        if verdict == Verdict::Stable && run.worst_period.is_none() {
            return Some(rules::check_cache_misses(&run)?.without_useless_remedies(&run));
        }
        Some(rules::diagnose(&run)?.without_useless_remedies(&run))
    }

    /// Diagnoses a point that is known to violate an SLO, even if its verdict is stable.
    pub fn for_violation(point: &Point) -> Option<Self> {
        point.verdict()?;
        let run = Observations::new(point);
        Some(rules::diagnose(&run)?.without_useless_remedies(&run))
    }

    /// Diagnoses a point that has errors or is much slower than it could be, whatever its verdict.
    pub(crate) fn for_poor_result(point: &Point, is_slow: bool) -> Option<Self> {
        let mut run = Observations::new(point);
        if is_slow {
            return Self::for_violation(point)
                .or_else(|| rules::check_queues_beside_idle_servers(&run));
        }
        run.ignored_error_rate = 0.0;
        run.failure()?;
        Some(rules::diagnose(&run)?.without_useless_remedies(&run))
    }

    /// Returns what goes wrong.
    pub const fn cause(&self) -> Cause {
        self.cause
    }

    /// Returns the counters, settings and faults on which the cause rests. There is at least one.
    pub fn evidence(&self) -> &[Evidence] {
        &self.evidence
    }

    /// Returns the changes that may help. None of them is configured already.
    pub fn remedies(&self) -> &[Remedy] {
        &self.remedies
    }

    /// Replaces the advice to add servers or to try some other policy by the policy `rival`, which
    /// performs well on the same servers.
    pub(crate) fn prefer_rival(&mut self, rival: &str) {
        let count = self.remedies.len();
        self.remedies.retain(|remedy| !remedy.yields_to_rival());
        if self.remedies.len() < count {
            self.remedies.push(Remedy::UsePolicy(rival.to_owned()));
        }
    }

    fn new(cause: Cause, evidence: Evidence) -> Self {
        Self {
            cause,
            evidence: vec![evidence],
            remedies: Vec::new(),
        }
    }

    fn with(mut self, evidence: impl IntoIterator<Item = Evidence>) -> Self {
        self.evidence.extend(evidence);
        self
    }

    fn suggest(mut self, remedies: impl IntoIterator<Item = Remedy>) -> Self {
        self.remedies.extend(remedies);
        self
    }

    fn without_useless_remedies(mut self, run: &Observations<'_>) -> Self {
        self.remedies.retain(|remedy| remedy.applies_to(run));
        self
    }
}

/// Identifies a cause without its numbers, so that runs with the same problem can be grouped.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ProblemKind {
    /// A cause within a system that has one tier, or within the named tier.
    Local(Option<String>, Cause),
    /// A cause that arises between the named tier and others.
    BetweenTiers(String, Discriminant<TierProblem>),
}

impl ProblemKind {
    /// Returns the kind of problem of a point that is known to violate an SLO, or `None` if the run
    /// supports no cause.
    pub fn for_violation(point: &Point) -> Option<Self> {
        let Some(TierDiagnosis { tier, problem, .. }) = TierDiagnosis::for_point(point) else {
            return Some(Self::Local(None, Diagnosis::for_violation(point)?.cause));
        };
        Some(match problem {
            TierProblem::Local(cause) => Self::Local(Some(tier), cause),
            problem => Self::BetweenTiers(tier, discriminant(&problem)),
        })
    }
}
