//! Lets the runs of different faults share their baseline, which simulates the same requests without any fault. If
//! the plan has that scenario anyway, as `fault=none` or as the check of a log, its run measures the baseline.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use sim_core::config::Scenario;
use sim_core::metrics::incident::SharedBaseline;

use crate::plan::{Job, Plan, RunId};
use crate::util::digest::value_digest;

/// What one run has to do with a baseline.
#[derive(Clone, Default)]
pub(super) struct BaselineShare {
    pub baseline: Arc<SharedBaseline>,
    /// If this run has no fault, a scenario whose baseline it equals and measures.
    pub measures_for: Option<Arc<Scenario>>,
}

/// The share of each run that has not started yet.
pub(super) struct Baselines(Mutex<BTreeMap<RunId, BaselineShare>>);

impl Baselines {
    /// Finds the `jobs` of `plan` whose baselines are equal, and sets [`Job::is_baseline_of_others`].
    pub fn new(plan: &Plan, jobs: &mut BTreeMap<RunId, Job>) -> Self {
        let mut keys_by_spec = BTreeMap::new();
        let mut by_key = BTreeMap::<_, Arc<SharedBaseline>>::new();
        let mut by_fault_free_key = BTreeMap::new();
        let mut by_run = BTreeMap::new();
        for (&id, _) in jobs.iter().filter(|(_, job)| job.has_baseline) {
            let scenario = &plan.spec(id).scenario;
            let (key, fault_free_key) = keys_by_spec.entry(id.spec).or_insert_with(|| {
                let key = value_digest(&SharedBaseline::key(scenario));
                (key, digest_fault_free(scenario))
            });

            let share = BaselineShare {
                baseline: Arc::clone(by_key.entry((key.clone(), id.replication)).or_default()),
                measures_for: None,
            };
            if let Some(key) = fault_free_key {
                let entry = by_fault_free_key.entry((key.clone(), id.replication));
                entry.or_insert_with(|| BaselineShare {
                    measures_for: Some(Arc::clone(scenario)),
                    ..share.clone()
                });
            }
            by_run.insert(id, share);
        }

        for (&id, job) in jobs {
            let scenario = &plan.spec(id).scenario;
            if !by_fault_free_key.is_empty()
                && scenario.faults.is_empty()
                && let Some(key) = digest_fault_free(scenario)
                && let Some(mut share) = by_fault_free_key.remove(&(key, id.replication))
            {
                if let Some(faulty) = &mut share.measures_for {
                    Arc::make_mut(faulty).cooldown_ns = scenario.cooldown_ns;
                }
                job.is_baseline_of_others = true;
                by_run.insert(id, share);
            }
        }
        Self(Mutex::new(by_run))
    }

    /// Hands the share of a run to that run, so that a baseline's memory is freed with the last run that needs it.
    pub fn take(&self, id: RunId) -> BaselineShare {
        let mut by_run = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        by_run.remove(&id).unwrap_or_default()
    }
}

fn digest_fault_free(scenario: &Scenario) -> Option<String> {
    SharedBaseline::fault_free_scenario(scenario).map(|scenario| value_digest(&scenario))
}

#[cfg(test)]
mod tests {
    use crate::execute::{ExecuteError, Executor};
    use crate::plan::Keep;
    use crate::study::load::Loader;
    use crate::sweep::{Inputs, Sweep};

    /// Four faults at the same time, and a later one.
    const FAULTS: &str = "[{ at = '3s', crash = {} }], [{ at = '3s', crash.mode = 'hang' }], \
        [{ at = '3s', slow.factor = 2 }], [{ at = '3s', fail_fast = {} }], [{ at = '4s', crash = {} }]";

    /// Simulates two replications of each of `faults` on `threads`. Asserts that each result equals that of a run on
    /// its own, and returns how many runs have skipped their baseline.
    fn count_shared_baselines(faults: &str, server_keys: &str, threads: usize) -> usize {
        let inputs = Inputs {
            scenario: format!(
                "duration = '9s'\nwarmup = '1s'\nreplications = 2\npolicy = 'random'\n\
                 workload.arrivals.poisson.rate = '80%'\n\
                 [[servers]]\ncount = 4\nconcurrency = 1\nservice_time = '50ms'\n{server_keys}"
            ),
            sweep: Some(format!("base = 'a.toml'\naxes.faults = [{faults}]")),
            ..Inputs::default()
        };
        let mut plan = Sweep::restore(inputs, Loader::default())
            .expect("valid")
            .plan;
        plan.needs.keep = Keep::Details;
        let executor = Executor::new(Some(threads));
        let together = executor
            .run_all(&plan)
            .expect("no trace")
            .expect("not stopped");

        let mut shared = 0;
        for (id, run) in &together.finished {
            let alone = executor.run::<ExecuteError>(&plan, [*id], |_, _| Ok(()));
            let alone = &alone.expect("no trace").expect("not stopped").finished[id];
            assert!(run.outcome.is_ok() && run.details.is_some(), "{id:?}");
            assert!(
                run.outcome == alone.outcome && run.details == alone.details,
                "{id:?}"
            );
            shared += usize::from(run.cost.requests < alone.cost.requests);
        }
        shared
    }

    #[test]
    fn faults_at_the_same_time_share_one_baseline_per_replication() {
        for threads in [1, 8] {
            assert_eq!(count_shared_baselines(FAULTS, "", threads), 2 * 3);
        }
    }

    /// In this overload, the baseline needs more than 2 s for its last requests, but less than 60 s.
    #[test]
    fn a_baseline_suits_another_cooldown_only_if_neither_cuts_it_off() {
        for (cooldowns, expected) in [("'60s', '90s'", 2), ("'2s', '60s'", 0), ("'1s', '2s'", 0)] {
            let faults = format!("[{{ at = '3s', crash = {{}} }}]]\naxes.cooldown = [{cooldowns}");
            let shared = count_shared_baselines(
                &faults,
                "[[servers]]\ncount = 1\nconcurrency = 1\nservice_time = '300ms'",
                1,
            );
            assert_eq!(shared, expected, "{cooldowns}");
        }
    }

    #[test]
    fn a_point_without_faults_is_the_baseline_of_the_others() {
        let faults = "[], [{ at = '3s', crash = {} }], [{ at = '3s', slow.factor = 2 }]";
        assert_eq!(count_shared_baselines(faults, "", 1), 2 * 2);
    }

    #[test]
    fn a_point_without_faults_is_no_baseline_that_keeps_a_fault() {
        let faults = "[], [{ at = '0s', slow.factor = 1.1 }, { at = '3s', crash = {} }]";
        assert_eq!(count_shared_baselines(faults, "", 1), 0);
    }

    #[test]
    fn a_baseline_that_loses_requests_to_an_overload_is_not_shared() {
        let crash = "crash = { above = 4, restart = '100ms' }";
        let faults = format!("[], {FAULTS}");
        assert_eq!(count_shared_baselines(&faults, crash, 1), 0);
    }
}
