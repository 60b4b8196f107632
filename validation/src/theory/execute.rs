//! Runs a case: a pilot run to choose the length, the measurement, and repeats for missed targets.

use lbsim_runner::util::digest::digest;
use rayon::prelude::*;
use sim_core::config::Scenario;
use sim_core::engine::simulation::{Options, Simulation};
use sim_core::util::rng::mix;

use super::invariants;
use super::record::TargetResult;
use super::rule::{Agreement, REPLICATIONS};
use super::table::Case;
use super::template::RunView;

/// The measurement is longer than the pilot run suggests by this factor, because the pilot run
/// gives only a rough estimate of the variance.
const PILOT_MARGIN: f64 = 2.0;
/// A repeated measurement is longer than the previous one by at least this factor.
const MIN_REPEAT_FACTOR: f64 = 4.0;
/// A repeat is longer than the first measurement suggests by this factor, because the variance is
/// still only an estimate.
const REPEAT_MARGIN: f64 = 1.5;

/// One of the measurements of a case. Its number is part of the seed, and is recorded as
/// [`TargetResult::round`].
#[derive(Clone, Copy)]
enum Round {
    /// Chooses the length of the first measurement.
    Pilot = 0,
    First = 1,
    /// Replaces results that did not pass in the first measurement.
    Repeat = 2,
    /// Replaces results whose first miss was in the repeat, or whose repeat was still inconclusive.
    SecondRepeat = 3,
}

/// The settings with which cases are run.
pub struct ValidationSettings<'a> {
    /// The seed from which the seeds of all cases are derived.
    pub seed: u64,
    /// The maximum number of events in the first measurement of a case, over all replications.
    pub max_events: f64,
    /// Identifies the binary and its options. It is copied into every result.
    pub measured_by: &'a str,
}

impl ValidationSettings<'_> {
    /// Returns whether the warm-up and the pilot run of a case fit into the longest measurement,
    /// which is a repeat.
    pub fn allows(&self, case: &Case) -> bool {
        let template = &case.template;
        let length = template.warmup + template.pilot_window;
        let events = f64::from(REPLICATIONS) * length * template.events_per_service;
        events <= MIN_REPEAT_FACTOR * self.max_events
    }

    /// Measures all targets of a case, with repeats where needed.
    pub fn run(&self, case: &Case) -> Vec<TargetResult> {
        let mut results = self.first_measurement(case);
        self.repeat_unless_passed(case, &mut results);
        self.repeat_undecided(case, &mut results);
        results
    }

    /// Repeats the targets that did not pass the first measurement, in one window that is long enough
    /// for all of them. A target that would need more than the longest window is not repeated.
    fn repeat_unless_passed(&self, case: &Case, results: &mut [TargetResult]) {
        let first_window = results[0].window;
        // A case that is not scalable can exceed `max_window`. Without this floor, `clamp` would then panic.
        let max_factor = (self.max_repeat_window(case) / first_window).max(MIN_REPEAT_FACTOR);

        let needed_factor = results
            .iter()
            .filter_map(|result| repeat_factor(result, max_factor))
            .fold(0.0, f64::max);
        let window =
            first_window * (REPEAT_MARGIN * needed_factor).clamp(MIN_REPEAT_FACTOR, max_factor);

        self.measure_again(case, results, Round::Repeat, window, |result| {
            repeat_factor(result, max_factor).is_some()
        });
    }

    /// Repeats the targets that the repeat has left undecided, because both a single miss and a wide interval can be
    /// chance. An interval that is too wide is measured again only if the longer window is within the limit.
    fn repeat_undecided(&self, case: &Case, results: &mut [TargetResult]) {
        let longest_window = results
            .iter()
            .map(|result| result.window)
            .fold(0.0, f64::max);
        let window = longest_window * MIN_REPEAT_FACTOR;
        let is_within_limit = window <= self.max_repeat_window(case);

        self.measure_again(case, results, Round::SecondRepeat, window, |result| {
            let is_undecided = match result.verdict {
                Agreement::Miss => true,
                Agreement::TooWide => is_within_limit,
                Agreement::Pass | Agreement::NoValue => false,
            };
            is_undecided && result.round == Round::Repeat as u64 && result.first != Agreement::Miss
        });
    }

    /// Measures all targets of a case once, after a pilot run.
    pub fn first_measurement(&self, case: &Case) -> Vec<TargetResult> {
        let template = &case.template;
        let mut window = template.pilot_window;
        if template.is_scalable {
            let longest = self.max_window(case);
            window = window.min(longest);
            let pilot = self.measure(case, window, Round::Pilot);
            let factors = pilot.iter().filter_map(|result| {
                // The event is too rare to have occurred in the pilot run.
                let is_unseen = result.simulated == 0.0 && result.theory.abs() > result.widest;
                if result.verdict == Agreement::NoValue || is_unseen {
                    return Some(f64::INFINITY);
                }
                // A target that stays inconclusive even in the longest window is not worth that window.
                let factor = required_length_factor(result);
                (window * factor <= longest).then_some(factor)
            });
            window = (window * PILOT_MARGIN * factors.fold(0.1, f64::max)).min(longest);
        }
        self.measure(case, window, Round::First)
    }

    /// Returns the longest window of a first measurement, in mean service times.
    fn max_window(&self, case: &Case) -> f64 {
        let template = &case.template;
        (self.max_events / f64::from(REPLICATIONS) / template.events_per_service)
            .min(template.longest_window())
    }

    fn max_repeat_window(&self, case: &Case) -> f64 {
        MIN_REPEAT_FACTOR * self.max_window(case)
    }

    /// Measures the case again and replaces the chosen results.
    fn measure_again(
        &self,
        case: &Case,
        results: &mut [TargetResult],
        round: Round,
        window: f64,
        is_chosen: impl Fn(&TargetResult) -> bool,
    ) {
        if !results.iter().any(&is_chosen) {
            return;
        }
        let template = &case.template;
        let window = if template.is_scalable {
            window.min(template.longest_window())
        } else {
            template.pilot_window
        };
        for (result, repeat) in results.iter_mut().zip(self.measure(case, window, round)) {
            if is_chosen(result) {
                *result = TargetResult {
                    first: result.verdict,
                    ..repeat
                };
            }
        }
    }

    /// Runs all replications with the given window and judges each target.
    fn measure(&self, case: &Case, window: f64, round: Round) -> Vec<TargetResult> {
        let seed = self.seed_of(case, round);

        // A long replication is simulated as several shorter runs, whose values are averaged.
        let parts = (window / case.template.max_part).ceil().max(1.0) as u32;
        let part_window = window / f64::from(parts);
        let scenario = case.template.scenario(&case.name, part_window, seed);
        let values_by_run: Vec<Vec<f64>> = (0..REPLICATIONS * parts)
            .into_par_iter()
            .map(|run| measure_targets(case, scenario.clone(), run))
            .collect();

        let mut results = Vec::new();
        for (index, target) in case.targets.iter().enumerate() {
            let mut means = Vec::new();
            for runs in values_by_run.chunks(parts as usize) {
                let sum: f64 = runs.iter().map(|values| values[index]).sum();
                means.push(sum / f64::from(parts));
            }
            let judgment =
                target
                    .rule
                    .judge(target.value, target.standard_error, target.range, &means);

            results.push(TargetResult {
                case: target.case.clone(),
                table: case.table.to_owned(),
                metric: target.column.to_owned(),
                rule: target.rule_name.to_owned(),
                theory: target.value,
                theory_se: target.standard_error + target.range,
                simulated: judgment.mean,
                half_width: judgment.half_width,
                widest: target.rule.widest(target.value),
                allowed: judgment.allowed,
                window,
                seed,
                round: round as u64,
                first: judgment.verdict,
                verdict: judgment.verdict,
                measured_by: self.measured_by.to_owned(),
            });
        }
        results
    }

    /// Returns a separate seed for every case and round, so that misses are independent.
    fn seed_of(&self, case: &Case, round: Round) -> u64 {
        let hex_digits = &digest(case.name.as_bytes())[..16];
        let name_hash = u64::from_str_radix(hex_digits, 16).expect("hexadecimal digits");
        // The shift makes the seed fit into a TOML integer, which is signed.
        mix(mix(self.seed ^ name_hash).wrapping_add(round as u64)) >> 1
    }
}

/// Simulates one run of `case`, checks the invariants, and returns the value of each target.
fn measure_targets(case: &Case, mut scenario: Scenario, replication: u32) -> Vec<f64> {
    let crashes = case.template.draw_crashes(&scenario, replication);
    scenario.faults.extend(crashes);

    let mut simulation =
        Simulation::new(&scenario, replication, Options::default()).expect("no trace to read");
    while simulation.advance().expect("no trace to read") {}
    let run = RunView {
        scenario: &scenario,
        result: &simulation.into_result(),
    };
    invariants::check(&case.name, &run);

    case.targets
        .iter()
        .map(|target| (target.measure)(&run, target.parameter) / target.divisor)
        .collect()
}

/// Returns the factor by which a repeat must be longer, or `None` if the target is not repeated.
fn repeat_factor(result: &TargetResult, max_factor: f64) -> Option<f64> {
    match result.verdict {
        Agreement::Pass => None,
        // All replications gave the same value, as they do if a rare event never occurred.
        Agreement::Miss if result.half_width == 0.0 => Some(max_factor),
        Agreement::Miss | Agreement::NoValue => Some(MIN_REPEAT_FACTOR),
        Agreement::TooWide => {
            let factor = required_length_factor(result);
            (factor <= max_factor).then_some(factor)
        }
    }
}

/// Returns the factor by which a run must be longer for its confidence interval to be narrow
/// enough. The width shrinks with the square root of the length.
fn required_length_factor(result: &TargetResult) -> f64 {
    (result.half_width / result.widest).powi(2)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::theory::table::cases;

    /// Two servers are each up half of the time. With 60 crashes per replication, the standard error of the
    /// mean is 0.5 × 0.71 / √(60 × 20) = 0.010.
    #[test]
    fn a_measurement_in_parts_finds_the_availability() {
        let settings = ValidationSettings {
            seed: 1,
            max_events: 0.0,
            measured_by: "test",
        };
        let mut case = cases(false, Some("avail-n2-50-50@exponential")).swap_remove(0);
        case.template.max_part = 1_200.0;
        let result = settings
            .measure(&case, 3_000.0, Round::First)
            .swap_remove(0);
        assert!((0.47..0.53).contains(&result.simulated), "{result:?}");
        assert!((0.018..0.042).contains(&result.half_width), "{result:?}");
    }

    #[test]
    fn a_repeat_is_as_long_as_its_target_needs() {
        use Agreement::{Miss, Pass, TooWide};
        let settings = ValidationSettings {
            seed: 1,
            max_events: 0.0,
            measured_by: "test",
        };
        let case = cases(false, Some("mmc-c1-r0.5")).swap_remove(0);
        let measured = settings.measure(&case, 10.0, Round::First).swap_remove(0);
        for (verdict, half_width, expected) in [
            (Pass, 0.0, None),
            (Miss, 0.5, Some(4.0)),
            (Miss, 0.0, Some(9.0)),
            (TooWide, 3.0, Some(9.0)),
            (TooWide, 3.1, None),
        ] {
            let result = TargetResult {
                verdict,
                half_width,
                widest: 1.0,
                ..measured.clone()
            };
            assert_eq!(repeat_factor(&result, 9.0), expected, "{result:?}");
        }
    }

    /// A repeat may have 4 × 1,000 events. That is 20 replications of 100 service times with 2 events each.
    #[test]
    fn a_case_is_allowed_if_its_pilot_run_fits_into_a_repeat() {
        let settings = ValidationSettings {
            seed: 1,
            max_events: 1_000.0,
            measured_by: "test",
        };
        let mut case = cases(false, Some("mmc-c1-r0.5")).swap_remove(0);
        case.template.events_per_service = 2.0;
        for (warmup, pilot, expected) in
            [(40.0, 60.0, true), (41.0, 60.0, false), (40.0, 61.0, false)]
        {
            (case.template.warmup, case.template.pilot_window) = (warmup, pilot);
            assert_eq!(settings.allows(&case), expected, "{warmup} + {pilot}");
        }
    }

    #[test]
    fn a_first_miss_in_the_repeat_and_a_wide_interval_within_the_limit_are_repeated_again() {
        use Agreement::{Miss, Pass, TooWide};
        let case = cases(false, Some("mmc-c1-r0.5")).swap_remove(0);
        let events_per_window = f64::from(REPLICATIONS) * case.template.events_per_service;
        // A first measurement may have a window of `max_window`, and a repeat four times that.
        for (first, verdict, max_window, round_and_window) in [
            (TooWide, Miss, 9.9, (3, 40.0)),
            (Miss, Miss, 10.1, (2, 10.0)),
            (TooWide, Pass, 10.1, (2, 10.0)),
            (TooWide, TooWide, 10.1, (3, 40.0)),
            (TooWide, TooWide, 9.9, (2, 10.0)),
        ] {
            let settings = ValidationSettings {
                seed: 1,
                max_events: max_window * events_per_window,
                measured_by: "test",
            };
            let mut results = [TargetResult {
                first,
                verdict,
                ..settings.measure(&case, 10.0, Round::Repeat).swap_remove(0)
            }];
            settings.repeat_undecided(&case, &mut results);
            assert_eq!((results[0].round, results[0].window), round_and_window);
        }
    }

    /// An interval that is 3 times too wide needs 9 times the window, or 13.5 times with the margin.
    #[test]
    fn a_repeat_has_a_margin_and_a_minimum_length() {
        let settings = ValidationSettings {
            seed: 1,
            max_events: 1e6,
            measured_by: "test",
        };
        let case = cases(false, Some("mmc-c1-r0.5")).swap_remove(0);
        let measured = settings.measure(&case, 10.0, Round::First).swap_remove(0);
        for (half_width, round_and_window) in
            [(1.1, (2, 40.0)), (3.0, (2, 135.0)), (1e6, (1, 10.0))]
        {
            let mut results = [TargetResult {
                verdict: Agreement::TooWide,
                half_width,
                widest: 1.0,
                ..measured.clone()
            }];
            settings.repeat_unless_passed(&case, &mut results);
            assert_eq!((results[0].round, results[0].window), round_and_window);
        }
    }
}
