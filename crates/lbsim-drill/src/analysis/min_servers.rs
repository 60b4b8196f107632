//! Finds the smallest number of servers that survives, with 20% more traffic, everything that the
//! current fleet survives.
//!
//! Each test needs some number of servers, and the fleet needs the largest of these numbers. The
//! search starts with the passing test that is closest to its latency bound, which gives a first
//! count. It then runs all tests at that count, and raises the count for each test that does not
//! survive. It ends when the count has survived two rounds in a row, each with a new seed.
//! Further seeds then show whether a lower count can survive too.

use lbsim_analysis::assertions::meets;
use lbsim_study::{Expectation, FailureTest, Study, Verdict, assign};
use serde::Serialize;
use sim_core::config::Model;
use sim_core::metrics::MetricId;
use sim_core::settings::Value;

use super::change::Change;
use super::error::DrillError;
use super::forecast::Forecast;
use super::graph::is_large;
use super::headroom::MAX_UTILIZATION;
use super::measurement::Measurement;
use super::runner::{Runner, SINGLE_RUN};
use super::scenario_builder::ScenarioBuilder;
use super::slo::{Slo, adjusted_mean, error_budget};
use super::suite::Suite;
use super::target::DrillTarget;

/// The factor by which traffic is raised when a smaller fleet is tested.
pub const TRAFFIC_MARGIN: f64 = 1.2;
/// A lower utilization suggests that the scenario overstates the concurrency of the servers.
const MIN_PLAUSIBLE_UTILIZATION: f64 = 0.25;
/// The number of consecutive rounds, each with a new seed, that a count has to survive.
const CONFIRMATION_ROUNDS: u32 = 2;
/// The offsets of the seeds with which lower counts are tried. The rounds never reach them.
const RANGE_SEED_OFFSETS: [u64; 2] = [1_001, 1_002];
/// The search moves in steps of the current server count divided by this.
const STEPS_PER_FLEET: u32 = 50;
/// Closed-loop clients slow down instead of failing, so they must keep this fraction of their
/// throughput.
const MIN_THROUGHPUT_RATIO: f64 = 0.95;
/// A smaller fleet must stay this fraction of a bound away from it, because a few runs near a bound
/// prove nothing.
pub const SLO_MARGIN: f64 = 0.1;
/// If the reference fleet is itself inside the margin, a smaller fleet may be closer to the bound
/// by this fraction of it.
const SLO_MARGIN_TOLERANCE: f64 = 0.05;
/// In a test that already fails, the error rate and the mean latency may grow by this factor.
const MAX_DEGRADATION_FACTOR: f64 = 1.2;
/// A mean latency that grows by no more than this fraction counts as unchanged.
const MEAN_LATENCY_TOLERANCE: f64 = 0.03;

/// The minimum server count of a fleet, or the reason why it cannot be determined.
pub type Sizing = Result<MinServers, SizingUnavailable>;

/// The result of the search for the minimum server count. All counts cover the whole fleet.
#[derive(Clone, Debug, Serialize)]
pub struct MinServers {
    /// The current number of servers.
    pub current_count: u32,
    /// The mean latency of the current number of servers at baseline.
    pub current_mean_ms: Option<f64>,
    /// The smallest fleet that survives all tests, with its result at baseline under the current
    /// traffic. `None` if adding servers does not help.
    pub required: Option<SizedFleet>,
    /// A count below the required one that survives with some seeds but not with all.
    pub lowest_count: Option<u32>,
    /// The next smaller fleet. `None` if it was not tried, because of `single_server_failure`, or
    /// because it would exceed 90% utilization or have less than half of the current servers.
    pub insufficient: Option<InsufficientFleet>,
    /// The ID of a test in which one faulty server violates the SLO. If there is one, no smaller
    /// fleet is tried, because each of its servers would get a larger share of the requests.
    pub single_server_failure: Option<String>,
}

impl MinServers {
    /// Returns whether the required fleet has a noticeably higher mean latency at baseline than the
    /// current one.
    pub fn raises_mean_latency(&self) -> bool {
        let required = self.required.as_ref();
        let required_ms = required.and_then(|fleet| fleet.measurement.mean_ms);
        self.current_mean_ms
            .zip(required_ms)
            .is_some_and(|(current, required)| required > (1.0 + MEAN_LATENCY_TOLERANCE) * current)
    }
}

/// A number of servers and their result in one test.
#[derive(Clone, Debug, Serialize)]
pub struct SizedFleet {
    /// The number of servers in all groups.
    pub count: u32,
    /// The result with that number of servers.
    pub measurement: Measurement,
}

impl SizedFleet {
    /// Returns the fraction of the fleet's capacity that the traffic of the test uses.
    pub fn utilization(&self) -> Option<f64> {
        self.measurement.point.mean(MetricId::Utilization)
    }
}

/// A fleet that is too small, and the test that shows it.
#[derive(Clone, Debug, Serialize)]
pub struct InsufficientFleet {
    /// The name of the test that the fleet does not survive.
    pub test: String,
    /// The fleet and its result in that test.
    pub fleet: SizedFleet,
}

impl InsufficientFleet {
    /// Returns the successful requests per second if the clients are closed-loop. Such a fleet can
    /// be insufficient because of its throughput alone.
    pub fn closed_loop_goodput_per_s(&self) -> Option<f64> {
        let point = &self.fleet.measurement.point;
        point.scenario.workload.closed_loop.as_ref()?;
        point.mean(MetricId::GoodputPerS)
    }
}

/// Why the minimum server count cannot be determined.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub enum SizingUnavailable {
    /// The utilization of the servers rests on an assumption.
    UtilizationAssumed,
    /// The simulation does not reproduce the latencies of the log.
    ReplayMismatch,
    /// The log suggests a limit that the scenario lacks.
    HiddenLimit,
    /// The utilization is so low that the concurrency or the traffic is probably misstated.
    UtilizationTooLow {
        /// The utilization, from 0 to 1.
        utilization: f64,
        /// The number of requests that the scenario lets each server process concurrently.
        concurrency: u32,
    },
    /// The servers only forward requests to a dependency.
    ProxyTier,
    /// The scenario has so many tiers that the search would take too long.
    TooManyTiers,
    /// An autoscaler controls the number of servers.
    Autoscaled,
    /// The fleet is overloaded or violates its SLO even without a fault.
    BaselineUnhealthy,
}

/// Finds the minimum server count with the current configuration, without running a whole drill.
/// Only the server group with index `group` is resized.
pub fn min_servers_in_group(target: &DrillTarget<'_>, group: usize) -> Result<Sizing, DrillError> {
    if let Some(reason) = obstacle(&target.builder, group) {
        return Ok(Err(reason));
    }
    let baseline = std::iter::once(target.baseline()).collect();
    let (runner, _) = Runner::evaluate_current(target, &baseline, None)?;
    search(&runner, &target.builder.current, group)
}

/// Returns the index of the largest server group among those with the highest priority.
pub fn largest_primary_group(scenario: &Model) -> usize {
    let groups = scenario.servers.iter().enumerate();
    let largest = groups.min_by_key(|(_, group)| (group.priority, std::cmp::Reverse(group.count)));
    largest.map_or(0, |(index, _)| index)
}

/// Finds the minimum server count with the configuration `change` by resizing `group`.
///
/// The search runs each test many times, so it uses short faults. Each has to meet the SLO.
pub fn search(runner: &Runner<'_>, change: &Change, group: usize) -> Result<Sizing, DrillError> {
    let with_verdict = |test: &FailureTest| FailureTest {
        verdict: Verdict::PassFail,
        ..test.clone()
    };
    let tests: Vec<_> = (runner.target.with_short_faults().tests().map(with_verdict)).collect();
    search_with_tests(runner, &tests, change, group)
}

/// Finds the minimum server count for `tests`, which start with the baseline.
fn search_with_tests(
    runner: &Runner<'_>,
    tests: &[FailureTest],
    change: &Change,
    group: usize,
) -> Result<Sizing, DrillError> {
    let builder = &runner.target.builder;
    if let Some(reason) = obstacle(builder, group) {
        return Ok(Err(reason));
    }
    let results = runner.evaluate(tests.iter(), change)?;
    let references: Suite<Reference<'_>> = (tests.iter().zip(&results))
        .map(|(test, measurement)| Reference { test, measurement })
        .collect();
    let baseline = references.baseline;
    if !baseline.measurement.is_healthy() {
        return Ok(Err(SizingUnavailable::BaselineUnhealthy));
    }

    let mut counts = counts_to_try(&builder.base, group);
    let single_server_failure = references
        .iter()
        .filter(|reference| reference.measurement.violates_slo)
        .filter(|reference| hits_one_server(&reference.measurement.point.scenario))
        .max_by(|a, b| a.measurement.impact.total_cmp(&b.measurement.impact));
    if single_server_failure.is_some() {
        counts.retain(|count| *count >= builder.base.servers[group].count);
    }
    let search = SizeSearch {
        runner,
        change,
        group,
        counts,
    };
    let shortfall = search.find_largest_shortfall(&references)?;
    let current_count = builder.base.configured_count();
    let other_groups = current_count - builder.base.servers[group].count;
    let sized = |index: usize, measurement| SizedFleet {
        count: other_groups + search.counts[index],
        measurement,
    };

    let required_index = first_index_above(shortfall.as_ref());
    let mut required = None;
    if let Some(count) = search.counts.get(required_index) {
        let replications = baseline.measurement.point.runs.len() as u32;
        let measurement = search.measure(baseline.test, *count, Load::Current, replications)?;
        required = measurement.map(|measurement| sized(required_index, measurement));
    }
    let lowest_index = match &shortfall {
        Some(shortfall) if required.is_some() => {
            search.find_lowest_index(&references, shortfall)?
        }
        _ => required_index,
    };
    let insufficient = shortfall.and_then(|shortfall| {
        Some(InsufficientFleet {
            test: shortfall.test,
            fleet: sized(shortfall.index, shortfall.measurement?),
        })
    });
    Ok(Ok(MinServers {
        current_count,
        current_mean_ms: baseline.measurement.mean_ms,
        required,
        lowest_count: (lowest_index < required_index)
            .then(|| other_groups + search.counts[lowest_index]),
        insufficient,
        single_server_failure: single_server_failure.map(|reference| reference.test.id.clone()),
    }))
}

/// Returns whether the only fault of `scenario` hits a single server.
fn hits_one_server(scenario: &Model) -> bool {
    let [fault] = &scenario.faults[..] else {
        return false;
    };
    let (_, targets) = fault.labeled_targets(scenario, 0);
    !fault.kind.targets_nodes() && targets.into_iter().flatten().count() == 1
}

fn utilization(scenario: &Model) -> f64 {
    scenario.offered_per_s().unwrap_or(0.0) / scenario.capacity_per_s()
}

/// Returns the reason why `group` cannot be sized, if the scenario alone shows one.
fn obstacle(builder: &ScenarioBuilder<'_>, group: usize) -> Option<SizingUnavailable> {
    let (scenario, forecast) = (&builder.base, Forecast::new(builder));
    let group = &scenario.servers[group];
    let utilization = utilization(scenario);
    if !scenario.load_assumptions().is_empty() {
        Some(SizingUnavailable::UtilizationAssumed)
    } else if forecast.has_replay_mismatch() {
        Some(SizingUnavailable::ReplayMismatch)
    } else if forecast.doubt().is_some() {
        Some(SizingUnavailable::HiddenLimit)
    } else if group.behavior.calls.iter().any(|call| call.passes_errors) {
        Some(SizingUnavailable::ProxyTier)
    } else if is_large(scenario) {
        Some(SizingUnavailable::TooManyTiers)
    } else if scenario.is_autoscaled() {
        Some(SizingUnavailable::Autoscaled)
    } else if utilization < MIN_PLAUSIBLE_UTILIZATION {
        Some(SizingUnavailable::UtilizationTooLow {
            utilization,
            concurrency: group.concurrency,
        })
    } else if utilization >= 1.0 && scenario.workload.closed_loop.is_none() {
        Some(SizingUnavailable::BaselineUnhealthy)
    } else {
        None
    }
}

/// Returns the sizes of `group` to try, in ascending order.
///
/// The smallest leaves the fleet at least half of its servers and a sustainable utilization. The
/// largest absorbs the traffic margin completely. If that is not enough, the problem is not a lack
/// of servers.
fn counts_to_try(scenario: &Model, group: usize) -> Vec<u32> {
    let current = scenario.servers[group].count;
    let zones = scenario.servers[group].by_zone.len().max(1) as u32;
    let step = (current / STEPS_PER_FLEET).max(1).next_multiple_of(zones);
    let fleet_size = scenario.configured_count();
    // A dependency can limit the capacity, so that no size absorbs the margin.
    let max_count = current + fleet_size;
    let target_utilization = utilization(scenario).min(MAX_UTILIZATION);
    let is_closed_loop = scenario.workload.closed_loop.is_some();

    let mut counts = Vec::new();
    for count in (step + current % step..=max_count).step_by(step as usize) {
        if 2 * (fleet_size - current + count) < fleet_size {
            continue;
        }
        let mut resized = scenario.clone();
        resized.servers[group].count = count;
        let utilization_with_margin = TRAFFIC_MARGIN * utilization(&resized);
        if is_closed_loop || utilization_with_margin <= MAX_UTILIZATION {
            counts.push(count);
        }
        if count > current && utilization_with_margin <= target_utilization {
            break;
        }
    }
    if counts.is_empty() {
        counts.push(max_count);
    }
    counts
}

/// A test and its result with the current number of servers.
#[derive(Clone, Copy)]
struct Reference<'a> {
    test: &'a FailureTest,
    measurement: &'a Measurement,
}

/// A server count that does not survive a test.
struct Shortfall {
    /// The index of the count in [`SizeSearch::counts`].
    index: usize,
    /// The name of the test.
    test: String,
    /// The result, or `None` if the test needs more servers than there are.
    measurement: Option<Measurement>,
}

/// Returns the index of the smallest count that `shortfall` does not rule out.
fn first_index_above(shortfall: Option<&Shortfall>) -> usize {
    shortfall.map_or(0, |shortfall| shortfall.index + 1)
}

/// The traffic and the seed with which a resized fleet is simulated.
#[derive(Clone, Copy)]
enum Load {
    /// The traffic and the seed of the scenario.
    Current,
    /// The traffic including its margin, and the scenario's seed plus `seed_offset`.
    WithMargin { seed_offset: u64 },
}

/// The search over the sizes of one server group, with one configuration.
struct SizeSearch<'a> {
    runner: &'a Runner<'a>,
    change: &'a Change,
    /// The index of the server group that is resized.
    group: usize,
    /// The sizes of the group to try, in ascending order.
    counts: Vec<u32>,
}

impl SizeSearch<'_> {
    /// Returns the largest count that does not survive some test, or `None` if all survive.
    fn find_largest_shortfall(
        &self,
        references: &Suite<Reference<'_>>,
    ) -> Result<Option<Shortfall>, DrillError> {
        let slo = &self.runner.slo;
        let p99_ratio =
            |reference: &Reference<'_>| slo.p99_ratio(reference.measurement.avoidable_p99_ms());
        let closest_to_bound = references
            .iter()
            .filter(|reference| !reference.measurement.violates_slo)
            .max_by(|a, b| p99_ratio(a).total_cmp(&p99_ratio(b)));
        let mut largest = None;
        if let Some(reference) = closest_to_bound {
            let load = Load::WithMargin { seed_offset: 1 };
            largest = self.find_shortfall(*reference, 0, self.counts.len() / 2, load)?;
        }

        let mut undecided: Vec<Reference<'_>> = references.iter().copied().collect();
        let mut rounds_survived = 0;
        for seed_offset in 1.. {
            let index = first_index_above(largest.as_ref());
            if rounds_survived == CONFIRMATION_ROUNDS || index == self.counts.len() {
                break;
            }
            let load = Load::WithMargin { seed_offset };
            rounds_survived += 1;
            if let Some(shortfall) = self.run_round(&mut undecided, index, load)? {
                largest = Some(shortfall);
                rounds_survived = 0;
            }
        }
        Ok(largest)
    }

    /// Runs the `undecided` tests with the count at `index`. Returns the largest count from there
    /// on that does not survive one of them.
    fn run_round(
        &self,
        undecided: &mut Vec<Reference<'_>>,
        index: usize,
        load: Load,
    ) -> Result<Option<Shortfall>, DrillError> {
        let mut largest = None;
        for suspect in self.find_suspects(undecided, self.counts[index], load)? {
            let start = first_index_above(largest.as_ref()).max(index);
            largest = self.find_shortfall(suspect, start, 0, load)?.or(largest);
        }
        Ok(largest)
    }

    /// Returns the index of the lowest count that survives all tests with one of some new seeds. It
    /// is at most the index above `shortfall`.
    fn find_lowest_index(
        &self,
        references: &Suite<Reference<'_>>,
        shortfall: &Shortfall,
    ) -> Result<usize, DrillError> {
        let mut lowest = shortfall.index + 1;
        let mut tests = references.iter();
        let Some(&binding) = tests.find(|reference| reference.test.id == shortfall.test) else {
            return Ok(lowest);
        };
        let replications = self.runner.replications() + 1;
        for seed_offset in RANGE_SEED_OFFSETS {
            let load = Load::WithMargin { seed_offset };
            let mut index = lowest;
            while index > 0
                && let Some(resized) =
                    self.measure(binding.test, self.counts[index - 1], load, replications)?
                && survives(&self.runner.slo, binding, &resized)
            {
                index -= 1;
            }
            if index < lowest {
                let mut all_tests = references.iter().copied().collect();
                let shortfall = self.run_round(&mut all_tests, index, load)?;
                lowest = lowest.min(first_index_above(shortfall.as_ref()).max(index));
            }
        }
        Ok(lowest)
    }

    /// Runs the `undecided` tests once with `count` servers, and removes those that clearly
    /// survive. Returns those that do not survive this run, worst first.
    fn find_suspects<'r>(
        &self,
        undecided: &mut Vec<Reference<'r>>,
        count: u32,
        load: Load,
    ) -> Result<Vec<Reference<'r>>, DrillError> {
        let tests: Vec<&FailureTest> = undecided.iter().map(|reference| reference.test).collect();
        let measurements = self.measure_all(&tests, count, load, SINGLE_RUN)?;
        let is_one_run_enough = self.runner.replications() == SINGLE_RUN;
        let mut suspects = Vec::new();
        for (reference, resized) in std::mem::take(undecided).into_iter().zip(measurements) {
            let resized = resized.as_ref();
            let survives = resized.is_some_and(|run| survives(&self.runner.slo, reference, run));
            let is_inconclusive = resized.is_some_and(|run| run.is_inconclusive);
            if !survives || is_inconclusive || !is_one_run_enough {
                undecided.push(reference);
            }
            if !survives {
                let impact = resized.map_or(1.0, |run| run.impact);
                suspects.push((impact - reference.measurement.impact, reference));
            }
        }
        // The worst test raises the count the most, which saves the searches for the others.
        suspects.sort_by(|(a, _), (b, _)| b.total_cmp(a));
        let suspects = suspects.into_iter().map(|(_, reference)| reference);
        Ok(suspects.collect())
    }

    /// Returns the largest count, from the index `start` on, that does not survive one test. The
    /// first count that is tried is `first_step` indices above `start`.
    fn find_shortfall(
        &self,
        reference: Reference<'_>,
        start: usize,
        first_step: usize,
        load: Load,
    ) -> Result<Option<Shortfall>, DrillError> {
        let slo = &self.runner.slo;
        let replications = self.runner.replications() + 1;
        let measure = |count: u32| self.measure(reference.test, count, load, replications);
        let already_fails = reference.measurement.violates_slo;
        let current_count = self.runner.target.builder.base.servers[self.group].count;
        // A test that already fails cannot call for more servers than there are now.
        let (larger_count, mut high) = if already_fails {
            let high = self.counts.partition_point(|count| *count < current_count);
            (current_count, high)
        } else {
            (self.counts[self.counts.len() - 1], self.counts.len())
        };
        // If a larger fleet does no better under the same load, the cause is chance or the extra
        // traffic, and not a lack of servers. That is no excuse if it clearly fails a passing test.
        let matches_larger_fleet = |resized: &Measurement| -> Result<bool, DrillError> {
            Ok(measure(larger_count)?.is_some_and(|larger| {
                (already_fails || !larger.violates_slo || larger.is_inconclusive)
                    && keeps_up_with(slo, reference, resized, &larger, goodput_per_s(&larger))
            }))
        };

        // The step doubles until a count survives, and the search then bisects.
        let mut low = start;
        let (mut index, mut step) = (start + first_step, first_step.max(1));
        let mut shortfall = None;
        while low < high {
            match measure(self.counts[index])? {
                Some(resized)
                    if survives(slo, reference, &resized) || matches_larger_fleet(&resized)? =>
                {
                    high = index;
                }
                measurement => {
                    low = index + 1;
                    shortfall = Some(Shortfall {
                        index,
                        test: reference.test.id.clone(),
                        measurement,
                    });
                }
            }
            index = (index + step).min(low.midpoint(high)).max(low);
            step *= 2;
        }
        Ok(shortfall)
    }

    /// Runs one test with `count` servers in the group. Returns `None` if the test needs more.
    fn measure(
        &self,
        test: &FailureTest,
        count: u32,
        load: Load,
        replications: u32,
    ) -> Result<Option<Measurement>, DrillError> {
        let mut measurements = self.measure_all(&[test], count, load, replications)?;
        Ok(measurements.pop().flatten())
    }

    /// Runs each test with `count` servers in the group. The result is `None` for a test that needs
    /// more.
    fn measure_all(
        &self,
        tests: &[&FailureTest],
        count: u32,
        load: Load,
        replications: u32,
    ) -> Result<Vec<Option<Measurement>>, DrillError> {
        let scenarios: Vec<Option<(String, Study)>> = tests
            .iter()
            .map(|test| Some((test.id.clone(), self.scenario(test, count, load)?)))
            .collect();
        let valid = scenarios.iter().flatten().cloned().collect();
        let points = self.runner.target.simulate(valid, replications)?;
        let mut measurements = points
            .into_iter()
            .map(|point| self.runner.slo.evaluate(point));
        let aligned = scenarios
            .into_iter()
            .map(|scenario| scenario.and_then(|_| measurements.next()));
        Ok(aligned.collect())
    }

    /// Builds the scenario for `test` with `count` servers in the group. Its faults hit as many
    /// servers as in the current fleet, so the scenario is invalid if there are too few.
    fn scenario(&self, test: &FailureTest, count: u32, load: Load) -> Option<Study> {
        let builder = &self.runner.target.builder;
        let group = &builder.base.servers[self.group];
        let value = if group.by_zone.is_empty() {
            count.into()
        } else {
            Value::table(distribute(count, &group.by_zone))
        };
        let mut resized = test.clone();
        let key = format!("servers.{}.count", self.group);
        resized.settings.insert(0, assign(key, value));
        let mut scenario = builder.build(&resized, self.change).ok()?;
        if let Load::WithMargin { seed_offset } = load {
            scenario.scale_load(traffic_margin(test));
            scenario.seed = scenario.seed.wrapping_add(seed_offset);
        }
        Some(scenario)
    }
}

/// Distributes `count` servers over the zones, in proportion to their current server counts.
fn distribute(count: u32, zones: &[(String, u32)]) -> Vec<(&str, u64)> {
    let total: u64 = zones.iter().map(|(_, servers)| u64::from(*servers)).sum();
    // Rounding the running total, instead of each zone, keeps the sum exact.
    let scaled = |servers: u64| (servers * u64::from(count)).div_ceil(total);
    let mut running_total = 0;
    let shares = zones.iter().map(|(zone, servers)| {
        let before = scaled(running_total);
        running_total += u64::from(*servers);
        (zone.as_str(), scaled(running_total) - before)
    });
    shares.collect()
}

/// Returns the factor by which the traffic of `test` is raised. A traffic spike gets no margin on
/// top.
fn traffic_margin(test: &FailureTest) -> f64 {
    if test.traffic > 1.0 {
        1.0
    } else {
        TRAFFIC_MARGIN
    }
}

fn goodput_per_s(measurement: &Measurement) -> f64 {
    measurement.point.mean(MetricId::GoodputPerS).unwrap_or(0.0)
}

/// Returns whether a resized fleet, with the traffic margin, does as well as the current fleet does
/// without it.
fn survives(slo: &Slo, reference: Reference<'_>, resized: &Measurement) -> bool {
    let current = reference.measurement;
    let expected_goodput = traffic_margin(reference.test) * goodput_per_s(current);
    keeps_up_with(slo, reference, resized, current, expected_goodput)
}

/// Returns whether `resized` does as well as `rival` on every bound of the SLO, and gives
/// closed-loop clients nearly `expected_goodput` successful requests per second.
fn keeps_up_with(
    slo: &Slo,
    reference: Reference<'_>,
    resized: &Measurement,
    rival: &Measurement,
    expected_goodput: f64,
) -> bool {
    let current = reference.measurement;
    let is_throttled = resized.point.scenario.workload.closed_loop.is_some()
        && !current.violates_slo
        && goodput_per_s(resized) < MIN_THROUGHPUT_RATIO * expected_goodput;
    let mut bounds = slo.bounds.iter();
    !is_throttled && bounds.all(|bound| keeps_up_on_bound(bound, current, resized, rival))
}

/// Returns whether `resized` does as well as `rival` on one bound. If the `current` fleet meets the
/// bound, `resized` must meet it with a margin. Otherwise it must not be much worse than `rival`.
fn keeps_up_on_bound(
    bound: &Expectation,
    current: &Measurement,
    resized: &Measurement,
    rival: &Measurement,
) -> bool {
    let slack = |measurement| slack(bound, measurement);
    let keeps_margin = |budget: f64, unavoidable: f64| {
        let tolerance = SLO_MARGIN_TOLERANCE * (budget + unavoidable);
        slack(resized) >= (SLO_MARGIN * budget).min(slack(rival) - tolerance)
    };
    if let Some(error_budget) = error_budget(bound) {
        if slack(current) >= 0.0 {
            keeps_margin(error_budget, resized.unavoidable_error_rate)
        } else {
            resized.error_rate <= MAX_DEGRADATION_FACTOR * rival.error_rate + error_budget
        }
    } else if slack(current) >= 0.0 && !current.violates_slo {
        keeps_margin(bound.bound.abs(), 0.0)
    } else {
        // In a failing test the p99 jumps by chance between a queueing delay and a timeout, so the
        // mean is compared instead.
        let mean_ms = |measurement: &Measurement| measurement.mean_ms.unwrap_or(f64::INFINITY);
        slack(resized) >= 0.0 || mean_ms(resized) <= MAX_DEGRADATION_FACTOR * mean_ms(rival)
    }
}

/// Returns the distance of a metric from its bound. It is negative if the bound is violated.
fn slack(bound: &Expectation, measurement: &Measurement) -> f64 {
    let unavoidable = measurement.unavoidable_error_rate;
    let Some(mean) = adjusted_mean(bound, &measurement.point, unavoidable) else {
        return f64::NEG_INFINITY;
    };
    let distance = (mean - bound.bound).abs();
    if meets(bound, Some(mean)) {
        distance
    } else {
        -distance
    }
}

#[cfg(test)]
mod tests;
