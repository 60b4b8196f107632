//! How many replications a subject gets, and in which shard they are.

use sim_core::base::statistics::target::{Target, counts};
use sim_core::config::Scenario;
use sim_core::report::results::{Place, Run};

/// A fixed number, or as many as the targets need: then it depends on the results, not on the order in which runs finish.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Replications {
    pub least: u32,
    /// Equal to `least` without targets.
    pub most: u32,
    /// Each with the place of its metric.
    pub targets: Vec<(Place, Target)>,
}

/// Part `index` of `count` of a sweep, from 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Shard {
    pub index: u32,
    pub count: u32,
}

impl Shard {
    pub const WHOLE: Self = Self { index: 0, count: 1 };
}

impl Replications {
    pub fn of(scenario: &Scenario) -> Self {
        let place = |target: &Target| Some((Place::of(scenario, &target.metric)?, target.clone()));
        let targets: Vec<_> = scenario.target.iter().filter_map(place).collect();
        let least = scenario.replications;
        let most = if targets.is_empty() {
            least
        } else {
            scenario.replications_max.max(least)
        };
        Self {
            least,
            most,
            targets,
        }
    }

    /// In which of `count` shards a run is. With targets, a shard gets whole subjects.
    pub fn shard(&self, subject: u32, replication: u32, count: u32) -> u32 {
        let (subject, replication) = (u64::from(subject), u64::from(replication));
        let place = if self.targets.is_empty() {
            subject * u64::from(self.least) + replication
        } else {
            subject
        };
        (place % u64::from(count)) as u32
    }

    /// Goes through the replications of a subject, as many as are needed. `read` returns the result of one, or `None` if
    /// it is missing: then it is not known yet whether more are needed.
    pub fn each<'r>(&self, mut read: impl FnMut(u32) -> Option<&'r Run>) {
        let mut known: Vec<&Run> = Vec::new();
        for count in counts(self.least, self.most) {
            for replication in known.len() as u32..count {
                known.extend(read(replication));
            }
            if known.len() < count as usize || self.are_met(known.iter().copied()) {
                break;
            }
        }
    }

    /// Whether these runs of a subject are enough. Of a failed one no metric is known.
    pub fn are_met<'r>(&self, runs: impl Iterator<Item = &'r Run> + Clone) -> bool {
        self.targets.iter().all(|(place, target)| {
            let value = |run: &Run| run.outcome.as_ref().ok()?.value_at(*place);
            target.is_met(&runs.clone().filter_map(value).collect::<Vec<f64>>())
        })
    }
}

#[cfg(test)]
mod tests {
    use sim_core::base::statistics::target::HalfWidth;

    use sim_core::report::columns::METRICS;
    use sim_core::report::results::Figures;

    use super::*;

    /// How many replications are needed if the metric has these values, and the others are missing.
    fn needed(targets: usize, values: &[f64]) -> u32 {
        let metric = METRICS[0].name.to_owned();
        let place = Place::of(&Scenario::default(), &metric).expect("a metric");
        let target = (
            place,
            Target {
                metric,
                half_width: HalfWidth::Absolute(1.0),
            },
        );
        let most = if targets > 0 { 10 } else { 2 };
        let rule = Replications {
            least: 2,
            most,
            targets: vec![target; targets],
        };
        let run = |(replication, value): (u32, &f64)| {
            let figures = Figures {
                metrics: vec![Some(*value); METRICS.len()],
                ..Figures::default()
            };
            Run {
                replication,
                outcome: Ok(figures),
                details: None,
            }
        };
        let runs: Vec<Run> = (0..).zip(values).map(run).collect();
        let mut asked = 0;
        rule.each(|replication| {
            asked = replication + 1;
            runs.get(replication as usize)
        });
        asked
    }

    #[test]
    fn replications_grow_until_the_targets_are_met_or_the_limit() {
        assert_eq!([needed(0, &[]), needed(0, &[5.0, 900.0])], [2, 2]);
        assert_eq!([needed(1, &[5.0; 10]), needed(1, &[5.0])], [2, 2]);
        let apart: Vec<f64> = (0..10).map(|i| f64::from(i % 2) * 100.0).collect();
        assert_eq!([needed(1, &apart[..2]), needed(1, &apart)], [3, 10]);
    }
}
