//! Finds the highest load, or the smallest fleet, that still performs well.
//!
//! Ranking loads or fleet sizes is pointless: less load and more servers always win. They are
//! ordered from easiest to hardest instead. A value passes if the ranking metric stays close to that
//! of the easiest value.

use lbsim_study::KEYS;
use serde::Serialize;
use sim_core::metrics::stability::Verdict;

use super::{Alternative, Setting, Standing, TRAFFIC_KEY};
use crate::dependencies::has_faults;

/// Largest relative difference from the easiest value's mean with which a value still passes.
pub const PLATEAU_TOLERANCE: f64 = 0.05;

/// What a key scales, if it makes a scenario easier or harder to serve.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum CapacityAxis {
    /// The request rate or the number of clients. Higher values are harder.
    Load,
    /// The number of servers or their concurrency. Lower values are harder.
    Servers,
}

impl CapacityAxis {
    /// Returns what the dotted `key` scales, or `None` if it is neither load nor fleet size.
    pub fn from_key(key: &str) -> Option<Self> {
        let unit = KEYS
            .iter()
            .find(|declared| declared.path == key)
            .map_or("", |declared| declared.unit);
        match key.split('.').collect::<Vec<_>>()[..] {
            ["servers", _, "count" | "concurrency"] => Some(Self::Servers),
            [TRAFFIC_KEY] | ["requests", _, "closed_loop", "clients"] => Some(Self::Load),
            ["workload", "arrivals", .., last]
                if last == "scale_rate" || unit == "clients" || unit.starts_with("requests/") =>
            {
                Some(Self::Load)
            }
            _ => None,
        }
    }
}

/// The alternatives of a setting along a [`CapacityAxis`].
#[derive(Serialize)]
pub struct CapacityCurve<'s> {
    /// What the steps scale.
    pub axis: CapacityAxis,
    /// The alternatives from easiest to hardest.
    pub steps: Vec<&'s Alternative<'s>>,
    /// The number of steps that pass before the first one fails.
    pub passing: usize,
}

impl Setting<'_> {
    /// Returns the alternatives as a capacity curve.
    ///
    /// Returns `None` if the key is not a [`CapacityAxis`], if a value is not a number, or if the
    /// easiest value is unhealthy while a harder one is healthy.
    pub fn capacity_curve(&self) -> Option<CapacityCurve<'_>> {
        let axis = self.capacity_axis?;
        let mut numbered: Vec<_> = self
            .alternatives
            .iter()
            .map(|step| Some((step.numeric_value()?, step)))
            .collect::<Option<_>>()?;
        numbered.sort_by(|(a, _), (b, _)| a.total_cmp(b));
        if axis == CapacityAxis::Servers {
            numbered.reverse();
        }
        let steps: Vec<&Alternative<'_>> = numbered.into_iter().map(|(_, step)| step).collect();
        let easiest = steps[0];
        let passing = if easiest.is_healthy() {
            let passes = |step: &&&Alternative<'_>| step.performs_like(easiest);
            1 + steps[1..].iter().take_while(passes).count()
        } else if steps.iter().any(|step| step.is_healthy()) {
            return None;
        } else {
            0
        };
        Some(CapacityCurve {
            axis,
            steps,
            passing,
        })
    }
}

impl Alternative<'_> {
    /// Parses the value that the user gave the key, ignoring a unit such as `/s` or `x`.
    fn numeric_value(&self) -> Option<f64> {
        let is_numeric = |c: char| c.is_ascii_digit() || ".-+eE_".contains(c);
        self.name.split(|c| !is_numeric(c)).next()?.parse().ok()
    }

    /// Returns whether this step is good enough to be the start of a curve.
    fn is_healthy(&self) -> bool {
        let is_stable = self.point.verdict() == Some(Verdict::Stable);
        // Faults cause some errors at any load and fleet size, so being ranked is enough then.
        let has_faults = has_faults(&self.point.scenario);
        let is_ranked = self.standing != Standing::NotRanked;
        is_stable || has_faults && is_ranked
    }

    /// Returns whether this step is ranked, violates no guardrail and has about the same mean as
    /// `easiest`.
    fn performs_like(&self, easiest: &Self) -> bool {
        let (Some(estimate), Some(reference)) = (self.estimate, easiest.estimate) else {
            return false;
        };
        self.standing != Standing::NotRanked
            && !self.violates_guardrail()
            && (estimate.mean / reference.mean - 1.0).abs() <= PLATEAU_TOLERANCE
    }
}
