//! Finds the outages that only several runs together show.
//!
//! At a low request rate, the bad requests of each run could be chance, although every run has them at the same time.
//! The test of [`super::outages`] is therefore also applied to the sum of the runs. The sum leaves out the outages that
//! a run has found alone, so that the collapse of one run does not become the downtime of all.

use std::ops::Range;

use serde::{Deserialize, Serialize};

use super::bins::{spans, step_bounds_of};
use super::outages::{Step, find_outages_ns, unite};
use super::result::IncidentResult;
use crate::config::Scenario;
use crate::util::time::Nanos;

/// The requests of one run in each step of its incident.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StepCounts {
    /// The requests of each step that the first limit counts.
    requests: Vec<u32>,
    /// The same by the index of each limit that counts other requests than the first limit, as that of a class does.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    other_requests: Vec<(usize, Vec<u32>)>,
    /// For each limit, the steps that have bad requests: the index of the step, its bad requests, and those of the baseline.
    bad: Vec<Vec<[u32; 3]>>,
    /// The outages that the run has found alone. `None` if an earlier release has stored their steps as empty.
    #[serde(default)]
    own_outages_ns: Option<Vec<Range<Nanos>>>,
}

/// The requests that arrived in one step of an incident.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StepRequests {
    /// The time of the step.
    pub time_ns: Range<Nanos>,
    /// Whether a scheduled change happens at its start.
    pub follows_change: bool,
    /// The number of its requests.
    pub count: u64,
    /// Those that are bad for one limit.
    pub bad: u64,
}

impl StepCounts {
    /// Keeps the counts of the steps of each limit, in which the run has found `outages_ns`.
    pub(super) fn new(steps_by_limit: &[Vec<Step>], outages_ns: &[Range<Nanos>]) -> Self {
        let mut counts = Self {
            own_outages_ns: Some(outages_ns.to_vec()),
            ..Self::default()
        };
        for (limit, steps) in steps_by_limit.iter().enumerate() {
            let mut bad = Vec::new();
            for (index, step) in steps.iter().enumerate() {
                if step.bad.count + step.baseline_bad > 0 {
                    bad.push([index as u64, step.bad.count, step.baseline_bad].map(|n| n as u32));
                }
            }
            counts.bad.push(bad);

            let requests: Vec<u32> = steps.iter().map(|step| step.requests as u32).collect();
            if limit == 0 {
                counts.requests = requests;
            } else if requests != counts.requests {
                counts.other_requests.push((limit, requests));
            }
        }
        counts
    }

    fn touches_own_outage(&self, step: &Step) -> bool {
        let mut outages_ns = self.own_outages_ns.iter().flatten();
        outages_ns.any(|outage| outage.start < step.end_ns && step.start_ns <= outage.end)
    }

    /// Returns the counts in which each of the `steps` that touches an outage of the run is empty.
    fn without_own_outages(&self, steps: &[Step]) -> Self {
        let is_kept = |step: &Step| !self.touches_own_outage(step);

        let mut counts = self.clone();
        let others = counts
            .other_requests
            .iter_mut()
            .map(|(_, requests)| requests);
        for by_step in others.chain([&mut counts.requests]) {
            for (requests, step) in by_step.iter_mut().zip(steps) {
                if !is_kept(step) {
                    *requests = 0;
                }
            }
        }
        for bad in &mut counts.bad {
            bad.retain(|[index, ..]| steps.get(*index as usize).is_some_and(is_kept));
        }
        counts
    }

    /// Adds the requests, and those that are bad for `limit`, to the `steps` of the incident.
    fn add_to(&self, steps: &mut [Step], limit: usize) {
        for (step, &requests) in steps.iter_mut().zip(self.list_requests(limit)) {
            step.requests += u64::from(requests);
        }
        for &[index, bad, baseline_bad] in self.list_bad(limit) {
            if let Some(step) = steps.get_mut(index as usize) {
                step.bad.count += u64::from(bad);
                step.baseline_bad += u64::from(baseline_bad);
                // A step lasts a hundredth of the time since the fault, so its end is precise enough.
                (step.bad.first_ns, step.bad.last_ns) = (step.end_ns, step.end_ns);
            }
        }
    }

    fn list_requests(&self, limit: usize) -> &[u32] {
        let other = self
            .other_requests
            .iter()
            .find(|(index, _)| *index == limit);
        other.map_or(&self.requests, |(_, requests)| requests)
    }

    fn list_bad(&self, limit: usize) -> &[[u32; 3]] {
        self.bad.get(limit).map_or(&[], Vec::as_slice)
    }

    /// Returns whether the bad requests of `steps` exceed the `budget` of `limit`, or `None` if they have no requests.
    fn exceed(&self, limit: usize, budget: f64, steps: &Range<usize>) -> Option<bool> {
        let requests = self.list_requests(limit).get(steps.clone())?.iter();
        let requests: f64 = requests.copied().map(f64::from).sum();

        let mut added_bad = 0.0;
        for &[index, bad, baseline_bad] in self.list_bad(limit) {
            if steps.contains(&(index as usize)) {
                added_bad += f64::from(bad) - f64::from(baseline_bad);
            }
        }
        (requests > 0.0).then_some(added_bad > budget * requests)
    }
}

/// Returns the outages that `incidents`, which are those of the runs of `scenario`, have together but not alone.
pub fn find_pooled_outages_ns(
    scenario: &Scenario,
    incidents: &[&IncidentResult],
) -> Vec<Range<Nanos>> {
    let [first, _, ..] = incidents else {
        return Vec::new();
    };

    let empty_steps = list_empty_steps(scenario);
    let runs = select_counts(incidents, &empty_steps);

    let mut outages_ns = Vec::new();
    for (limit, stated) in first.limits.iter().enumerate() {
        if let Some(budget) = stated.budget() {
            outages_ns.extend(find_for_limit(&runs, empty_steps.clone(), limit, budget));
        }
    }
    unite(outages_ns, Nanos::MAX)
}

/// The requests of some runs that are bad for one limit.
pub struct LimitCounts<'r> {
    runs: Vec<&'r StepCounts>,
    empty_steps: Vec<Step>,
    limit: usize,
    budget: f64,
}

impl<'r> LimitCounts<'r> {
    /// Selects the limit at the index `limit` of `incidents`, which are those of the runs of `scenario`. Returns `None` if
    /// there is no such limit, or if it cannot cause an outage.
    pub fn new(
        scenario: &Scenario,
        incidents: &[&'r IncidentResult],
        limit: usize,
    ) -> Option<Self> {
        let budget = incidents.first()?.limits.get(limit)?.budget()?;
        let empty_steps = list_empty_steps(scenario);
        Some(Self {
            runs: select_counts(incidents, &empty_steps),
            empty_steps,
            limit,
            budget,
        })
    }

    /// Returns whether any run has an outage on its own.
    pub fn has_own_outage(&self) -> bool {
        self.runs.iter().any(|run| {
            let mut steps = self.empty_steps.clone();
            run.add_to(&mut steps, self.limit);
            !find_outages_ns(&steps, self.budget).is_empty()
        })
    }

    /// Returns whether the runs have an outage that they show only together.
    pub fn has_pooled_outage(&self) -> bool {
        !find_for_limit(
            &self.runs,
            self.empty_steps.clone(),
            self.limit,
            self.budget,
        )
        .is_empty()
    }
}

/// Returns the counts of those `incidents` that have all `steps`. The runs of an earlier release have none.
fn select_counts<'i>(incidents: &[&'i IncidentResult], steps: &[Step]) -> Vec<&'i StepCounts> {
    let runs = incidents.iter().map(|incident| &incident.steps);
    runs.filter(|run| run.requests.len() == steps.len())
        .collect()
}

/// Returns the steps of the incident of `scenario`, without any requests.
fn list_empty_steps(scenario: &Scenario) -> Vec<Step> {
    let Some(incident) = scenario.incident() else {
        return Vec::new();
    };
    spans(&step_bounds_of(&incident))
        .map(|step_ns| Step::empty(&incident, &step_ns))
        .collect()
}

/// Adds the counts of `runs` to the empty `steps`, and returns the outages of one limit.
fn find_for_limit(
    runs: &[&StepCounts],
    mut steps: Vec<Step>,
    limit: usize,
    budget: f64,
) -> Vec<Range<Nanos>> {
    let runs: Vec<StepCounts> = runs
        .iter()
        .map(|run| run.without_own_outages(&steps))
        .collect();
    for run in &runs {
        run.add_to(&mut steps, limit);
    }

    // Slow requests come in bursts, so the sum can also be clear because of one run.
    let mut outages_ns = find_outages_ns(&steps, budget);
    outages_ns.retain(|outage| {
        let indices = steps.partition_point(|step| step.end_ns < outage.start)
            ..steps.partition_point(|step| step.end_ns <= outage.end);
        let findings = runs.iter().map(|run| run.exceed(limit, budget, &indices));
        let findings: Vec<bool> = findings.flatten().collect();
        let exceeding_runs = findings.iter().filter(|exceeds| **exceeds).count();
        exceeding_runs > 1 && 2 * exceeding_runs >= findings.len()
    });
    outages_ns
}

impl IncidentResult {
    /// Adds `outages_ns` to the outages of this run.
    pub fn add_outages(&mut self, outages_ns: &[Range<Nanos>]) {
        self.outages_ns = unite([&self.outages_ns, outages_ns].concat(), Nanos::MAX);
    }

    /// Returns whether several runs together have added to the downtime of this run.
    pub fn has_pooled_outages(&self) -> bool {
        self.steps
            .own_outages_ns
            .as_ref()
            .is_some_and(|own_ns| *own_ns != self.outages_ns)
    }

    /// Returns the steps in which the outages of this run were found, with the requests that are bad for the limit at the
    /// index `limit`. Returns `None` if the run has not stored them all.
    ///
    /// `runs` are all runs of `scenario`. If they have outages together, the steps outside the run's own outages hold their sum.
    pub fn list_steps(
        &self,
        scenario: &Scenario,
        runs: &[&Self],
        limit: usize,
    ) -> Option<Vec<StepRequests>> {
        let counts = &self.steps;
        let own_outages_ns = counts.own_outages_ns.as_ref()?;
        let empty_steps = list_empty_steps(scenario);
        if counts.requests.len() != empty_steps.len() || limit >= counts.bad.len() {
            return None;
        }

        let mut steps = empty_steps.clone();
        counts.add_to(&mut steps, limit);
        if self.has_pooled_outages() && runs.len() > 1 {
            let mut sums = empty_steps;
            for run in select_counts(runs, &steps) {
                run.without_own_outages(&steps).add_to(&mut sums, limit);
            }
            for (step, sum) in steps.iter_mut().zip(sums) {
                if !counts.touches_own_outage(step) {
                    *step = sum;
                }
            }
        }

        let mut listed: Vec<StepRequests> = Vec::new();
        for step in steps {
            // An outage of several runs starts at the end of the step with its first bad requests.
            let starts_outage = self.outages_ns.iter().any(|it| it.start == step.start_ns)
                && !own_outages_ns.iter().any(|it| it.start == step.start_ns);
            match listed.last_mut() {
                Some(last) if starts_outage && last.bad > 0 => {
                    last.time_ns.end = step.end_ns;
                    last.count += step.requests;
                    last.bad += step.bad.count;
                }
                _ => listed.push(StepRequests {
                    time_ns: step.start_ns..step.end_ns,
                    follows_change: step.follows_change,
                    count: step.requests,
                    bad: step.bad.count,
                }),
            }
        }
        Some(listed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metrics::incident::outages::SloViolations;
    use crate::util::time::SECOND;

    /// Returns six steps of 1 s with 100 requests each, of which `bad` are bad. The first follows a change.
    fn make_steps(bad: [u64; 6], requests: u64) -> Vec<Step> {
        let step = |(second, count)| Step {
            start_ns: second * SECOND,
            end_ns: (second + 1) * SECOND,
            follows_change: second == 0,
            requests,
            bad: SloViolations {
                count,
                first_ns: second * SECOND,
                last_ns: (second + 1) * SECOND - 1,
            },
            baseline_bad: 0,
        };
        (0..).zip(bad).map(step).collect()
    }

    /// In five steps, a run may have 5 bad requests, and chance explains 3 + 3 x 2.2 more. For five runs, that is 25 + 18.
    #[test]
    fn runs_that_could_each_be_chance_have_an_outage_if_most_of_them_agree() {
        let [weak, weaker, healthy] = [[2, 2, 2, 2, 2, 0], [2, 1, 2, 1, 2, 0], [1; 6]];
        let collapse = [100; 6];
        // The unused budget of the first steps hides this burst from its own run.
        let burst = [0, 0, 0, 0, 14, 0];
        let [at_start, none] = [[3, 0, 0, 0, 0, 0], [0; 6]];
        for (bad_by_run, expected_s) in [
            ([weak; 5], vec![[1, 5]]),
            ([weaker; 5], vec![]),
            ([collapse, healthy, healthy, healthy, healthy], vec![]),
            ([collapse, weak, weak, weak, weak], vec![[1, 5]]),
            ([burst, burst, burst, healthy, healthy], vec![[5, 5]]),
            ([burst, burst, healthy, healthy, healthy], vec![]),
            ([at_start, none, none, none, none], vec![]),
        ] {
            let runs = bad_by_run.map(|bad| {
                let steps = make_steps(bad, 100);
                let own_ns = find_outages_ns(&steps, 0.01);
                assert_eq!(own_ns.is_empty(), bad != collapse, "{bad:?}");
                StepCounts::new(&[steps], &own_ns)
            });

            let found = find_for_limit(&runs.each_ref(), make_steps([0; 6], 0), 0, 0.01);
            let found_s = found.iter().map(|it| [it.start / SECOND, it.end / SECOND]);
            assert_eq!(found_s.collect::<Vec<_>>(), expected_s, "{bad_by_run:?}");

            let counts = LimitCounts {
                runs: runs.iter().collect(),
                empty_steps: make_steps([0; 6], 0),
                limit: 0,
                budget: 0.01,
            };
            assert_eq!(counts.has_own_outage(), bad_by_run.contains(&collapse));
            assert_eq!(counts.has_pooled_outage(), !expected_s.is_empty());
        }
    }

    #[test]
    fn only_an_outage_of_several_runs_is_merged_with_the_bad_step_before_it() {
        let scenario = crate::tests::base_scenario_with("faults = [{ at = '1s', crash = {} }]");
        let mut steps = list_empty_steps(&scenario);
        for step in &mut steps[..2] {
            (step.requests, step.bad.count) = (100, 50);
        }
        let outages_ns = Vec::from_iter(Some(steps[1].start_ns..steps[1].end_ns));

        for (own_ns, first_bad) in [(&outages_ns[..], 50), (&[], 100)] {
            let run = IncidentResult {
                steps: StepCounts::new(&[steps.clone()], own_ns),
                outages_ns: outages_ns.clone(),
                ..IncidentResult::default()
            };
            let listed = run.list_steps(&scenario, &[&run], 0).expect("all steps");
            assert_eq!(listed[0].bad, first_bad, "{own_ns:?}");
        }
    }
}
