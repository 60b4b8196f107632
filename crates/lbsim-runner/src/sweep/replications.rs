//! Decides how many replications each run spec gets, how long they are, and which shard executes them.

use crate::study::Study;
use sim_core::metrics::results::{MetricIndex, RunMetrics};
use sim_core::metrics::run_length::suggested_factor;
use sim_core::util::statistics::stopping_rule::{PrecisionTarget, checkpoints};

use crate::results::Run;

/// The lengths of runs that a precision target tries, as multiples of `duration`. The shorter runs
/// are discarded, and these steps keep their cost to a third of that of the final ones.
const LENGTHS: [u32; 3] = [1, 4, 16];

/// The rule for the number of replications: a fixed number, or as many as the precision targets
/// need. The number depends only on the results, never on the order in which runs finish.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Replications {
    /// The number of replications that every run spec gets.
    pub min: u32,
    /// The upper limit. Without targets it equals `min`.
    pub max: u32,
    /// The precision targets, each with the location of its metric in the results of a run.
    pub targets: Vec<(MetricIndex, PrecisionTarget)>,
}

/// One of several disjoint parts of a plan, each of which a separate process executes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Shard {
    /// The number of this shard, from 0.
    pub index: u32,
    /// The total number of shards.
    pub count: u32,
}

impl Shard {
    /// The single shard that contains all runs.
    pub const ALL: Self = Self { index: 0, count: 1 };
}

impl Replications {
    /// Returns the rule that a scenario configures.
    pub fn for_study(study: &Study) -> Self {
        let locate = |target: &PrecisionTarget| {
            Some((
                MetricIndex::from_name(study, &target.metric)?,
                target.clone(),
            ))
        };
        let targets: Vec<_> = study.target.iter().filter_map(locate).collect();
        let min = study.replications;
        let max = if targets.is_empty() {
            min
        } else {
            study.replications_max.max(min)
        };
        Self { min, max, targets }
    }

    /// Returns the index of the shard that executes a run, out of `count` shards.
    ///
    /// With targets, all replications of a run spec go to the same shard, because their results
    /// decide whether more are needed.
    pub fn shard_index(&self, spec: u32, replication: u32, count: u32) -> u32 {
        let (spec, replication) = (u64::from(spec), u64::from(replication));
        let position = if self.targets.is_empty() {
            spec * u64::from(self.min) + replication
        } else {
            spec
        };
        (position % u64::from(count)) as u32
    }

    /// Returns the lengths that runs can have, as multiples of `duration`.
    fn lengths(&self) -> &'static [u32] {
        if self.targets.is_empty() {
            &LENGTHS[..1]
        } else {
            &LENGTHS
        }
    }

    /// Calls `read` with the length and the replication of each run of a run spec that is known to
    /// be needed. Returns the last length and its runs, which are the ones that count.
    ///
    /// `read` returns the result of a run, or `None` if it is missing. A missing result ends the
    /// search after the current batch, because it is not yet known what is needed next.
    pub fn select<'r>(
        &self,
        mut read: impl FnMut(u32, u32) -> Option<&'r Run>,
    ) -> (u32, Vec<&'r Run>) {
        let mut lengths = self.lengths();
        'lengthen: loop {
            let mut runs: Vec<&Run> = Vec::new();
            for count in checkpoints(self.min, self.max) {
                for replication in runs.len() as u32..count {
                    runs.extend(read(lengths[0], replication));
                }
                if runs.len() < count as usize {
                    break;
                }
                let metrics: Vec<_> = runs.iter().flat_map(|run| &run.outcome).collect();
                if lengths.len() > 1 && suggested_factor(&metrics).is_some() {
                    lengths = &lengths[1..];
                    continue 'lengthen;
                }
                if self.are_targets_met(runs.iter().copied()) {
                    break;
                }
            }
            return (lengths[0], runs);
        }
    }

    /// Returns whether these runs of one run spec meet all targets. Failed runs are ignored.
    pub fn are_targets_met<'r>(&self, runs: impl Iterator<Item = &'r Run>) -> bool {
        let runs: Vec<&RunMetrics> = runs.flat_map(|run| &run.outcome).collect();
        self.targets
            .iter()
            .all(|(metric, target)| target.is_met(metric.estimate(runs.iter().copied())))
    }
}

#[cfg(test)]
mod tests {
    use sim_core::config::Scenario;
    use sim_core::util::statistics::stopping_rule::HalfWidth;

    use sim_core::metrics::columns::METRICS;
    use sim_core::metrics::run_length::BatchMeans;

    use super::*;

    fn needed(targets: usize, values: &[f64]) -> u32 {
        last_requested(targets, values, 1).1
    }

    /// Returns the last length and its number of replications, if the first runs have these values
    /// and all later ones are missing. Runs below `sufficient_length` are too short.
    fn last_requested(targets: usize, values: &[f64], sufficient_length: u32) -> (u32, u32) {
        let metric = METRICS[0].name.to_owned();
        let location = MetricIndex::from_name(&Scenario::default(), &metric).expect("a metric");
        let target = (
            location,
            PrecisionTarget {
                metric,
                half_width: HalfWidth::Absolute(1.0),
            },
        );
        let max = if targets > 0 { 10 } else { 2 };
        let rule = Replications {
            min: 2,
            max,
            targets: vec![target; targets],
        };
        let run = |(replication, value): (u32, &f64)| Run {
            replication,
            outcome: Ok(RunMetrics::from_values([(METRICS[0].id, *value)])),
            details: None,
        };
        let runs: Vec<Run> = (0..).zip(values).map(run).collect();
        let mut short_runs = runs.clone();
        for run in short_runs.iter_mut().flat_map(|run| &mut run.outcome) {
            run.batches = Some(BatchMeans {
                variance: 1.0,
                covariance: 0.9,
            });
        }
        let mut requested = 0;
        let (length, _) = rule.select(|length, replication| {
            requested = replication + 1;
            if length < sufficient_length {
                &short_runs
            } else {
                &runs
            }
            .get(replication as usize)
        });
        (length, requested)
    }

    #[test]
    fn a_target_lengthens_short_runs_up_to_a_limit_before_it_adds_more() {
        assert_eq!(last_requested(0, &[5.0; 2], 4), (1, 2));
        assert_eq!(last_requested(1, &[5.0; 2], 4), (4, 2));
        assert_eq!(last_requested(1, &[5.0, 900.0], 4), (4, 3));
        assert_eq!(last_requested(1, &[5.0, 900.0], 99), (16, 3));
    }

    #[test]
    fn replications_grow_until_the_targets_are_met_or_the_limit() {
        assert_eq!([needed(0, &[]), needed(0, &[5.0, 900.0])], [2, 2]);
        assert_eq!([needed(1, &[5.0; 10]), needed(1, &[5.0])], [2, 2]);
        let scattered: Vec<f64> = (0..10).map(|i| f64::from(i % 2) * 100.0).collect();
        assert_eq!([needed(1, &scattered[..2]), needed(1, &scattered)], [3, 10]);
    }
}
