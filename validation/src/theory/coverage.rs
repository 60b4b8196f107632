//! Measures how often lbsim's 95% confidence intervals contain the exact latency.
//!
//! Each row of `validation/theory/computed/coverage.csv` is run as a user would run it, once per seed. A result is
//! **right** if its interval contains the exact value, or if it is marked as not settled.

use lbsim_runner::execute::Executor;
use lbsim_runner::study::load::Loader;
use lbsim_runner::sweep::{Inputs, Sweep};
use rayon::prelude::*;
use serde::{Deserialize, Serialize};
use sim_core::metrics::MetricId;

use super::files;

/// The name of the study in `--only`.
pub const GROUP: &str = "coverage";
/// The highest acceptable share of results that are not right. Five replications of a skewed
/// distribution do not reach the nominal 5%.
const MAX_WRONG_SHARE: f64 = 0.15;
/// Up to this load, a mark is a false alarm.
const MODERATE_LOAD: f64 = 0.7;
/// The highest acceptable share of false alarms.
const MAX_MARKED_SHARE: f64 = 0.1;
/// A share fails only if it exceeds its limit by this many standard errors, so that the outcome
/// rarely depends on the seeds.
const STANDARD_ERRORS: f64 = 2.0;

/// A fleet with exponential service times, and its exact latency.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct SolvedFleet {
    /// The name of the policy.
    pub policy: String,
    /// The number of servers.
    pub servers: u32,
    /// The workers per server.
    pub concurrency: u32,
    /// The offered load, from 0 to 1.
    pub load: f64,
    /// The mean service time.
    pub service_ms: u32,
    /// The length of a run, or `None` if the runs go on until their result has settled.
    pub duration_s: Option<u32>,
    /// The part of a run that is not measured, or `None` for the default.
    pub warmup_s: Option<u32>,
    /// The number of independent experiments.
    pub seeds: u32,
    mean_ms: f64,
    p99_ms: f64,
}

/// The outcome for one fleet. Shares are of its seeds, and each pair is for the mean and the p99.
#[derive(Clone, Debug, Serialize)]
pub struct Coverage {
    /// What was simulated.
    pub fleet: SolvedFleet,
    /// The share of intervals that contain the exact value.
    pub covered: [f64; 2],
    /// The share of results that are marked as not settled.
    pub marked: f64,
    /// The share of results that are covered or marked.
    pub right: [f64; 2],
}

/// Returns the fleets of the study. `quick` keeps those with the fewest requests, with 30 seeds each.
pub fn fleets(quick: bool) -> Vec<SolvedFleet> {
    let text = files::text("coverage.csv");
    let rows = csv::Reader::from_reader(text.as_bytes()).into_deserialize();
    let mut fleets: Vec<SolvedFleet> = rows.map(|row| row.expect("a whole row")).collect();
    if quick {
        fleets.retain(|fleet| {
            let per_s = fleet.servers * fleet.concurrency * 1_000;
            let requests = fleet
                .duration_s
                .map(|duration_s| per_s * duration_s / fleet.service_ms);
            requests.is_some_and(|requests| requests < 5_000)
        });
        for fleet in &mut fleets {
            fleet.seeds = 30;
        }
    }
    fleets
}

impl SolvedFleet {
    /// Runs the experiments. Each `sample` has other seeds, and sample 1 has the seeds from 1.
    pub fn measure(self, sample: u64) -> Coverage {
        let seeds = u64::from(self.seeds);
        let offset = sample.wrapping_sub(1).wrapping_mul(seeds);
        let run = |seed| self.run(offset.wrapping_add(seed));
        let outcomes: Vec<IntervalCheck> = (1..=seeds).into_par_iter().map(run).collect();
        let share = |is_counted: &dyn Fn(&IntervalCheck) -> bool| {
            outcomes
                .iter()
                .filter(|outcome| is_counted(outcome))
                .count() as f64
                / seeds as f64
        };
        Coverage {
            covered: [0, 1].map(|i| share(&|trial| trial.is_covered[i])),
            marked: share(&|trial| trial.is_marked),
            right: [0, 1].map(|i| share(&|trial| trial.is_covered[i] || trial.is_marked)),
            fleet: self,
        }
    }

    /// Simulates the fleet with `seed`, and checks its intervals against the exact latency.
    fn run(&self, seed: u64) -> IntervalCheck {
        let inputs = Inputs {
            scenario: format!("seed = {seed}\n{}", self.scenario_text()),
            ..Inputs::default()
        };
        let sweep = Sweep::new(inputs, Loader::default()).expect("a valid row");
        let results = sweep
            .simulate(&Executor::new(Some(1)))
            .expect("no trace")
            .expect("nothing stops it");
        let point = &results.points[0];

        let interval_contains = |metric, exact_ms| {
            let estimate = point.read(metric).expect("some responses").estimate;
            let interval = estimate.low()..=estimate.high();
            interval.contains(&Some(exact_ms))
        };
        IntervalCheck {
            is_covered: [
                interval_contains(MetricId::LatencyMsMean, self.mean_ms),
                interval_contains(MetricId::LatencyMsP99, self.p99_ms),
            ],
            is_marked: point.is_unsettled(),
        }
    }

    /// Returns the fleet as a scenario file.
    fn scenario_text(&self) -> String {
        let Self {
            policy,
            servers,
            concurrency,
            service_ms,
            ..
        } = self;
        let load_percent = 100.0 * self.load;

        let mut times = String::new();
        if let Some((duration_s, warmup_s)) = self.duration_s.zip(self.warmup_s) {
            times = format!("duration = '{duration_s}s'\nwarmup = '{warmup_s}s'");
        }

        format!(
            "name = 'coverage'
            {times}
            policy = '{policy}'
            heartbeat = 'off'
            workload.arrivals.poisson.rate = '{load_percent:.0}%'
            [[servers]]
            count = {servers}
            concurrency = {concurrency}
            backlog = 'off'
            service_time.exponential.mean = '{service_ms}ms'"
        )
    }
}

/// The outcome of one experiment.
struct IntervalCheck {
    is_covered: [bool; 2],
    is_marked: bool,
}

impl Coverage {
    /// Returns whether enough results are right, and few enough are marked at a moderate load.
    pub fn passes(&self) -> bool {
        let is_within = |share: f64, limit: f64| {
            let error = (limit * (1.0 - limit) / f64::from(self.fleet.seeds)).sqrt();
            share <= limit + STANDARD_ERRORS * error
        };
        self.right
            .iter()
            .all(|right| is_within(1.0 - right, MAX_WRONG_SHARE))
            && (self.fleet.load > MODERATE_LOAD || is_within(self.marked, MAX_MARKED_SHARE))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn intervals_contain_the_exact_value_or_the_runs_are_marked() {
        let fleets = fleets(true);
        assert!(fleets.len() >= 3);
        for fleet in fleets {
            let coverage = fleet.measure(1);
            assert!(coverage.passes(), "{coverage:?}");
        }
    }

    #[test]
    fn misses_and_false_alarms_fail_the_study() {
        for (load, marked, right, expected) in [
            (0.7, 0.15, 0.78, true),
            (0.7, 0.17, 0.78, false),
            (0.7, 0.15, 0.77, false),
            (0.9, 1.0, 1.0, true),
        ] {
            let fleet = SolvedFleet {
                load,
                seeds: 100,
                ..fleets(true).remove(0)
            };
            let coverage = Coverage {
                fleet,
                covered: [0.0; 2],
                marked,
                right: [1.0, right],
            };
            assert_eq!(coverage.passes(), expected, "{coverage:?}");
        }
    }
}
