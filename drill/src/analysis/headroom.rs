//! Finds how many servers a fleet can lose, and how much more traffic it can take, before it
//! violates its SLO.
//!
//! Each search narrows the interval between the highest level that passed and the lowest that
//! failed, by simulating a few evenly spaced levels per round.

use super::scenario::FailureTest;
use super::scenario::Scenario;
use serde::Serialize;
use sim_core::config::Model;
use sim_core::settings::Value;

use super::change::Change;
use super::graph::{application_tier, dependency_name};
use super::measurement::Measurement;
use super::runner::{AdaptiveSearch, Case};
use super::scenario_builder::ScenarioBuilder;

/// The highest utilization that counts as sustainable. Above it, queues can grow for hours, which a
/// test of some seconds does not show.
pub const MAX_UTILIZATION: f64 = 0.9;
/// The number of levels that a search simulates per round.
const LEVELS_PER_ROUND: usize = 3;
/// The largest traffic increase that is tried, in percent.
const MAX_TRAFFIC_INCREASE: f64 = 150.0;
/// The resolution of the search for the traffic headroom, in percent.
const TRAFFIC_STEP: f64 = 5.0;
/// The search for the server headroom divides the fleet into at most this many steps.
const MAX_SERVER_STEPS: u32 = 50;

/// A quantity that is increased until the SLO is violated.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub enum Stress {
    /// Servers of the application tier that crash at the same time. The level is their number.
    ServerLoss,
    /// Additional traffic that lasts indefinitely. The level is the increase in percent.
    SustainedTraffic,
    /// Additional traffic that an autoscaled fleet must take until new servers are ready. The level
    /// is the increase in percent.
    TrafficBeforeScaling,
}

/// The range of levels over which a [`Stress`] is searched.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct StressAxis {
    /// The quantity that is increased.
    pub stress: Stress,
    /// The highest level that is tried.
    pub max_level: f64,
    /// Whether `max_level` is where the servers would exceed 90% utilization, as opposed to an
    /// arbitrary end of the search.
    pub is_capped_by_utilization: bool,
    /// The resolution of the search.
    #[serde(skip)]
    step: f64,
    /// The levels of the first round.
    #[serde(skip)]
    initial_levels: [f64; LEVELS_PER_ROUND],
}

impl StressAxis {
    /// Returns the axes that apply to `scenario`. There are none if its utilization is only
    /// assumed.
    pub(super) fn all(scenario: &Scenario) -> Vec<Self> {
        if !scenario.load_assumptions().is_empty() {
            return Vec::new();
        }
        let mut axes = Vec::new();
        let application = scenario.service(application_tier(scenario));
        let servers = application.configured_count();
        if servers > 1 {
            let max_load_factor = max_load_factor(application);
            let spare_servers = (f64::from(servers) * (1.0 - 1.0 / max_load_factor)).floor();
            let all_but_one = f64::from(servers - 1);
            axes.push(Self {
                stress: Stress::ServerLoss,
                max_level: spare_servers.min(all_but_one),
                is_capped_by_utilization: spare_servers < all_but_one,
                step: f64::from(servers.div_ceil(MAX_SERVER_STEPS)),
                // The first two levels are also built-in tests, so their runs are cached.
                initial_levels: [1, (servers / 10).max(1), servers / 2].map(f64::from),
            });
        }
        let spare_percent = spare_percent(max_load_factor(scenario));
        axes.push(Self {
            stress: if scenario.is_autoscaled() {
                Stress::TrafficBeforeScaling
            } else {
                Stress::SustainedTraffic
            },
            max_level: spare_percent.min(MAX_TRAFFIC_INCREASE),
            is_capped_by_utilization: spare_percent < MAX_TRAFFIC_INCREASE,
            step: TRAFFIC_STEP,
            initial_levels: [20.0, 50.0, 100.0],
        });
        axes
    }

    /// Returns the levels to simulate next, or none if `curve` is known to within one step.
    fn next_levels(&self, curve: &Curve) -> Vec<f64> {
        let end = curve.min_failing.unwrap_or(self.max_level);
        let steps = ((end - curve.max_passing) / self.step).round() as usize;
        // A failing end has been simulated already, whereas `max_level` has not.
        let simulated_ends = usize::from(curve.min_failing.is_some());
        let untried = steps.saturating_sub(simulated_ends);
        if untried > 0 && curve.probes.is_empty() {
            let mut levels = self.initial_levels.to_vec();
            levels.retain(|level| *level <= self.max_level);
            levels.dedup();
            if levels.is_empty() {
                levels.push(self.max_level);
            }
            return levels;
        }
        let count = untried.min(LEVELS_PER_ROUND);
        let intervals = count + simulated_ends;
        (1..=count)
            .map(|index| curve.max_passing + self.step * (steps * index / intervals) as f64)
            .collect()
    }

    /// Returns the test that applies the stress at `level`.
    fn test_at(&self, level: f64, builder: &ScenarioBuilder<'_>) -> FailureTest {
        match self.stress {
            Stress::ServerLoss => {
                let servers = format!("0..{level}");
                let dependency = dependency_name(&builder.base, application_tier(&builder.base));
                FailureTest {
                    dependency: dependency.map(str::to_owned),
                    ..builder.new_test(vec![Value::nested("crash.servers", servers)], 1.0)
                }
            }
            Stress::SustainedTraffic | Stress::TrafficBeforeScaling => {
                builder.new_test(Vec::new(), 1.0 + level / 100.0)
            }
        }
    }
}

/// Returns the factor by which the load can grow until it reaches [`MAX_UTILIZATION`], at least 1.
fn max_load_factor(scenario: &Model) -> f64 {
    // With an autoscaler or closed-loop clients, the utilization adapts and sets no limit.
    let is_load_fixed = !scenario.is_autoscaled() && scenario.closed_loops().flatten().count() == 0;
    match scenario.offered_per_s() {
        Some(offered) if is_load_fixed && offered > 0.0 => {
            (MAX_UTILIZATION * scenario.capacity_per_s() / offered).max(1.0)
        }
        _ => f64::INFINITY,
    }
}

/// Converts a load factor to an increase in percent, rounded down to a step of the search.
fn spare_percent(load_factor: f64) -> f64 {
    (100.0 * (load_factor - 1.0) / TRAFFIC_STEP).floor() * TRAFFIC_STEP
}

/// The result at one level of stress.
#[derive(Clone, Debug, Serialize)]
pub struct Probe {
    /// The level, in the unit of its [`Stress`].
    pub level: f64,
    /// The result of one run at that level.
    pub measurement: Measurement,
}

/// The results of one configuration along a [`StressAxis`].
#[derive(Clone, Debug, Default, Serialize)]
pub struct Curve {
    /// The highest simulated level below `min_failing`, or 0. This is the headroom.
    pub max_passing: f64,
    /// The lowest simulated level that violates the SLO. `None` if all levels pass.
    pub min_failing: Option<f64>,
    /// All simulated levels, in ascending order.
    pub probes: Vec<Probe>,
}

impl Curve {
    /// Adds the results of one round.
    fn record(&mut self, probes: impl Iterator<Item = Probe>) {
        self.probes.extend(probes);
        self.probes.sort_by(|a, b| a.level.total_cmp(&b.level));
        let first_failing = self
            .probes
            .iter()
            .find(|probe| probe.measurement.violates_slo);
        self.min_failing = first_failing.map(|probe| probe.level);
        let levels = self.probes.iter().map(|probe| probe.level);
        self.max_passing = levels
            .filter(|level| self.min_failing.is_none_or(|failing| *level < failing))
            .fold(self.max_passing, f64::max);
    }
}

/// How much of one [`Stress`] the fleet tolerates.
#[derive(Clone, Debug, Serialize)]
pub struct Headroom {
    /// The stress and the range that was searched.
    pub axis: StressAxis,
    /// The results with the current configuration.
    pub current: Curve,
    /// The results with the best recommendation, if there is one.
    pub with_change: Option<Curve>,
}

impl Headroom {
    /// Iterates over the curve for the current configuration and the one with the change.
    pub fn curves(&self) -> impl Iterator<Item = &Curve> {
        std::iter::once(&self.current).chain(&self.with_change)
    }

    /// Returns the headroom with the best recommendation, if it is less than the current one.
    pub fn reduced_by_change(&self) -> Option<f64> {
        let level = self.with_change.as_ref()?.max_passing;
        (level < self.current.max_passing).then_some(level)
    }

    /// Returns the curve with the best recommendation, if it ends differently than the current one.
    pub fn altered_by_change(&self) -> Option<&Curve> {
        let end = |curve: &Curve| (curve.max_passing, self.ends_without_limit(curve));
        let with_change = self.with_change.as_ref();
        with_change.filter(|curve| end(curve) != end(&self.current))
    }

    /// Returns whether the search for `curve` reached the end of its range before it found a limit.
    pub const fn ends_without_limit(&self, curve: &Curve) -> bool {
        curve.min_failing.is_none() && !self.axis.is_capped_by_utilization
    }

    /// Returns whether a configuration passed at every level up to the utilization limit.
    pub fn reaches_utilization_cap(&self) -> bool {
        self.axis.is_capped_by_utilization && self.curves().any(|curve| curve.min_failing.is_none())
    }
}

/// The search that fills in the [`Curve`] of one configuration.
pub struct CurveSearch<'a> {
    builder: &'a ScenarioBuilder<'a>,
    axis: StressAxis,
    change: &'a Change,
    curve: &'a mut Curve,
    /// The levels that are being simulated.
    pending_levels: Vec<f64>,
}

impl<'a> CurveSearch<'a> {
    /// Creates a search along `axis` with `change` that writes its results to `curve`.
    pub const fn new(
        builder: &'a ScenarioBuilder<'a>,
        axis: StressAxis,
        change: &'a Change,
        curve: &'a mut Curve,
    ) -> Self {
        Self {
            builder,
            axis,
            change,
            curve,
            pending_levels: Vec::new(),
        }
    }
}

impl<'a> AdaptiveSearch<'a> for CurveSearch<'a> {
    fn next_cases(&mut self) -> Vec<Case<'a>> {
        self.pending_levels = self.axis.next_levels(self.curve);
        let case = |level: &f64| Case {
            test: self.axis.test_at(*level, self.builder),
            change: self.change,
        };
        self.pending_levels.iter().map(case).collect()
    }

    fn record(&mut self, measurements: Vec<Measurement>) {
        let results = self.pending_levels.drain(..).zip(measurements);
        let probes = results.map(|(level, measurement)| Probe { level, measurement });
        self.curve.record(probes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::analysis::fixtures::{ASSUMED_CONCURRENCY, AUTOSCALER, RATE, scenario, with_errors};

    /// Runs the search along `axis` for a fleet that passes at the levels that `passes` accepts.
    fn search(axis: &StressAxis, passes: impl Fn(f64) -> bool) -> Curve {
        let mut curve = Curve::default();
        loop {
            let levels = axis.next_levels(&curve);
            if levels.is_empty() {
                return curve;
            }
            curve.record(levels.into_iter().map(|level| Probe {
                level,
                measurement: with_errors(if passes(level) { 0.0 } else { 0.5 }),
            }));
        }
    }

    #[test]
    fn the_search_ends_where_the_servers_reach_90_percent_utilization() {
        // Each row has the utilization of 10 servers, then the end of each axis and whether the
        // utilization determines it.
        for (utilization, server_loss, traffic) in [
            ("95%", (0.0, true), (0.0, true)),
            ("59%", (3.0, true), (50.0, true)),
            ("61%", (3.0, true), (45.0, true)),
            ("37%", (5.0, true), (140.0, true)),
            ("35%", (6.0, true), (150.0, false)),
            ("5%", (9.0, false), (150.0, false)),
        ] {
            let ends: Vec<_> = StressAxis::all(&scenario(&[(RATE, utilization)]))
                .iter()
                .map(|axis| (axis.max_level, axis.is_capped_by_utilization))
                .collect();
            assert_eq!(ends, [server_loss, traffic], "{utilization}");
        }
    }

    #[test]
    fn the_axes_depend_on_the_kind_of_fleet() {
        use Stress::{ServerLoss, SustainedTraffic, TrafficBeforeScaling};
        for (setting, expected) in [
            (
                ("servers.0.count", "2"),
                &[ServerLoss, SustainedTraffic][..],
            ),
            (("servers.0.count", "1"), &[SustainedTraffic]),
            (AUTOSCALER, &[ServerLoss, TrafficBeforeScaling]),
            (ASSUMED_CONCURRENCY, &[]),
        ] {
            let axes = StressAxis::all(&scenario(&[setting]));
            let stresses: Vec<Stress> = axes.iter().map(|axis| axis.stress).collect();
            assert_eq!(stresses, expected, "{setting:?}");
        }
    }

    #[test]
    fn the_search_finds_every_limit_to_within_one_step() {
        for axis in StressAxis::all(&scenario(&[(RATE, "5%")])) {
            for step in 0..=(axis.max_level / axis.step) as u32 {
                let limit = f64::from(step) * axis.step;
                let curve = search(&axis, |level| level <= limit);
                let min_failing = (limit < axis.max_level).then_some(limit + axis.step);
                assert_eq!((curve.max_passing, curve.min_failing), (limit, min_failing));
            }
        }
    }

    #[test]
    fn a_level_that_passes_above_a_failing_one_does_not_count() {
        let axis = StressAxis::all(&scenario(&[(RATE, "5%")])).pop();
        let fails_at = 30.0..=60.0;
        let curve = search(&axis.expect("traffic"), |level| !fails_at.contains(&level));
        assert_eq!((curve.max_passing, curve.min_failing), (25.0, Some(30.0)));
    }

    #[test]
    fn a_change_reduces_the_headroom_only_if_it_passes_at_fewer_levels() {
        let axis = StressAxis::all(&scenario(&[(RATE, "5%")])).pop();
        let axis = axis.expect("traffic");
        for (limit, expected) in [(45.0, Some(45.0)), (50.0, None), (55.0, None)] {
            let headroom = Headroom {
                axis,
                current: search(&axis, |level| level <= 50.0),
                with_change: Some(search(&axis, |level| level <= limit)),
            };
            assert_eq!(headroom.reduced_by_change(), expected);
        }
    }
}
