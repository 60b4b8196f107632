//! The three kinds of sweeps, and what each needs from its runs.

use serde::{Deserialize, Serialize};

use super::league::LeagueEntry;
use crate::plan::{Keep, Needs, OnFailure};

/// What a sweep compares.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SweepKind {
    /// The policies of one scenario.
    #[default]
    Scenario,
    /// Several scenarios, because an axis varies more than the policy.
    Grid,
    /// The user's policies and their rivals, on the generated fleets.
    League(LeagueEntry),
}

impl SweepKind {
    /// Returns whether the points differ in more than their policy.
    pub const fn has_several_scenarios(&self) -> bool {
        !matches!(self, Self::Scenario)
    }

    /// Returns whether the sweep ranks policies on the generated fleets.
    pub const fn is_league(&self) -> bool {
        matches!(self, Self::League(_))
    }

    /// Returns what such a sweep needs from its runs without `--details`.
    pub const fn needs(&self) -> Needs {
        match self {
            Self::Scenario => Needs {
                keep: Keep::Details,
                measures_downtime: true,
                settles: true,
                on_failure: OnFailure::Stop,
            },
            // One failed run must not cost a grid the results of its other points.
            Self::Grid => Needs {
                keep: Keep::Metrics,
                measures_downtime: true,
                settles: true,
                on_failure: OnFailure::Continue,
            },
            // The ranking uses neither the downtime nor a verdict, and its fleets are a fixed benchmark.
            Self::League(_) => Needs {
                keep: Keep::Metrics,
                measures_downtime: false,
                settles: false,
                on_failure: OnFailure::Continue,
            },
        }
    }
}
