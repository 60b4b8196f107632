//! Runs cases: a first run that shows the length, the measurement, and another one for what missed.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use rayon::prelude::*;
use sim_core::base::rng::mix;
use sim_core::engine::simulation::{Options, Simulation};

use super::experiment::RunView;
use super::invariants;
use super::record::Comparison;
use super::rule::{REPLICATIONS, Verdict};
use super::table::{Case, Target};
use crate::sweep::identity::digest;

/// The measurement is longer by this factor than the first run suggests, because that knows the spread only roughly.
const MARGIN: f64 = 2.0;
/// A second measurement is longer by at least this factor.
const AGAIN: f64 = 4.0;

pub struct RunSettings<'a> {
    /// All seeds derive from this.
    pub seed: u64,
    /// Most events of a case in its first measurement, over all replications.
    pub events_max: f64,
    /// Once set, the current case is dropped.
    pub stop: &'a AtomicBool,
    pub measured_by: &'a str,
}

impl RunSettings<'_> {
    /// Compares all targets of a case. `None`: it was stopped.
    pub fn run(&self, case: &Case) -> Option<Vec<Comparison>> {
        let mut results = self.first_measurement(case)?;
        let window = results[0].window;
        // How much longer the measurement must be. What needs far more than the most events is not repeated.
        let limit = (AGAIN * self.longest(case) / window).max(AGAIN);
        let factor = |result: &Comparison| match result.verdict {
            Verdict::Pass => None,
            Verdict::Miss | Verdict::NoValue => Some(AGAIN),
            Verdict::TooWide => Some(excess(result)).filter(|factor| *factor <= limit),
        };
        let longest = results.iter().filter_map(factor).fold(0.0, f64::max);
        // A spread is known roughly: half as much again.
        let window = window * (1.5 * longest).clamp(AGAIN, limit);
        self.measure_again(case, &mut results, 2, window, |result| {
            factor(result).is_some()
        })?;
        // A target that was too wide at first and missed only now is measured again as well.
        let window = results
            .iter()
            .map(|result| result.window)
            .fold(0.0, f64::max)
            * AGAIN;
        self.measure_again(case, &mut results, 3, window, |result| {
            result.round == 2 && result.first != Verdict::Miss && result.verdict == Verdict::Miss
        })?;
        Some(results)
    }

    /// As [`run`](Self::run), without a second measurement.
    pub fn first_measurement(&self, case: &Case) -> Option<Vec<Comparison>> {
        let experiment = &case.experiment;
        let mut window = experiment.pilot;
        if experiment.is_scalable {
            let longest = self.longest(case);
            let pilot = self.measure(case, window.min(longest), 0)?;
            let factors = pilot.iter().map(|result| {
                // Too rare for the first run.
                let is_unseen = result.simulated == 0.0 && result.theory.abs() > result.widest;
                let is_unknown = result.verdict == Verdict::NoValue || is_unseen;
                if is_unknown {
                    f64::INFINITY
                } else {
                    excess(result)
                }
            });
            window = (window * MARGIN * factors.fold(0.1, f64::max)).min(longest);
        }
        self.measure(case, window, 1)
    }

    fn longest(&self, case: &Case) -> f64 {
        let experiment = &case.experiment;
        (self.events_max / f64::from(REPLICATIONS) / experiment.events).min(experiment.longest)
    }

    fn measure_again(
        &self,
        case: &Case,
        results: &mut [Comparison],
        round: u64,
        window: f64,
        is_chosen: impl Fn(&Comparison) -> bool,
    ) -> Option<()> {
        if !results.iter().any(&is_chosen) {
            return Some(());
        }
        let experiment = &case.experiment;
        let window = if experiment.is_scalable {
            window.min(experiment.longest)
        } else {
            experiment.pilot
        };
        for (result, again) in results.iter_mut().zip(self.measure(case, window, round)?) {
            if is_chosen(result) {
                *result = Comparison {
                    first: result.verdict,
                    ..again
                };
            }
        }
        Some(())
    }

    fn measure(&self, case: &Case, window: f64, round: u64) -> Option<Vec<Comparison>> {
        // Every case and round has its own seed, so that one unlucky draw is one miss.
        let name = &digest(case.name.as_bytes())[..16];
        let name = u64::from_str_radix(name, 16).expect("hexadecimal digits");
        let seed = mix(mix(self.seed ^ name).wrapping_add(round)) >> 1;
        let scenario = case.experiment.scenario(&case.name, window, seed);
        let one = |replication| {
            let simulation = Simulation::new(&scenario, 0, replication, Options::default());
            let mut simulation = simulation.expect("no trace to read");
            while simulation.advance().expect("no trace to read") {
                if self.stop.load(Relaxed) {
                    return None;
                }
            }
            let run = RunView {
                scenario: &scenario,
                result: &simulation.finish(),
            };
            invariants::check(&run);
            let measured = |target: &Target| (target.measure)(&run, target.at) / target.per;
            Some(case.targets.iter().map(measured).collect())
        };
        let values: Option<Vec<Vec<f64>>> = (0..REPLICATIONS).into_par_iter().map(one).collect();
        let values = values?;
        let results = case.targets.iter().enumerate().map(|(index, target)| {
            let values: Vec<f64> = values.iter().map(|of_run| of_run[index]).collect();
            let judged = target
                .rule
                .judge(target.known, target.error, target.range, &values);
            Comparison {
                case: target.case.clone(),
                table: case.table.to_owned(),
                metric: target.column.to_owned(),
                rule: target.rule_name.to_owned(),
                theory: target.known,
                theory_se: target.error + target.range,
                simulated: judged.mean,
                half_width: judged.half_width,
                widest: target.rule.widest(target.known),
                allowed: judged.allowed,
                window,
                seed,
                round,
                first: judged.verdict,
                verdict: judged.verdict,
                measured_by: self.measured_by.to_owned(),
            }
        });
        Some(results.collect())
    }
}

/// How many times longer a run must be for its interval to be narrow enough: it narrows with the square root.
fn excess(result: &Comparison) -> f64 {
    (result.half_width / result.widest).powi(2)
}
