//! Lets the runs of different faults share their baseline, which simulates the same requests without any fault.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use sim_core::metrics::incident::SharedBaseline;

use crate::plan::{Job, Plan, RunId};
use crate::util::digest::value_digest;

/// The baseline of each run that has not started yet.
pub(super) struct Baselines(Mutex<BTreeMap<RunId, Arc<SharedBaseline>>>);

impl Baselines {
    /// Finds the `jobs` of `plan` whose baselines are equal.
    pub fn new(plan: &Plan, jobs: &BTreeMap<RunId, Job>) -> Self {
        let mut key_by_spec = BTreeMap::new();
        let mut by_key = BTreeMap::new();
        let mut by_run = BTreeMap::new();
        for (&id, _) in jobs.iter().filter(|(_, job)| job.has_baseline) {
            let compute_key = || value_digest(&SharedBaseline::key(&plan.spec(id).scenario));
            let key: &String = key_by_spec.entry(id.spec).or_insert_with(compute_key);
            let baseline = by_key.entry((key.clone(), id.replication)).or_default();
            by_run.insert(id, Arc::clone(baseline));
        }
        Self(Mutex::new(by_run))
    }

    /// Hands the baseline of a run to that run, so that its memory is freed with the last run that needs it.
    pub fn take(&self, id: RunId) -> Arc<SharedBaseline> {
        let mut by_run = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        by_run.remove(&id).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use crate::execute::Executor;
    use crate::study::load::Loader;
    use crate::sweep::{Inputs, Sweep};

    /// Simulates four faults at the same time and a later one. Asserts that each result equals that of a run
    /// with its own baseline, and returns how many runs have skipped their baseline.
    fn count_shared_baselines(server_keys: &str) -> usize {
        let inputs = Inputs {
            scenario: format!(
                "duration = '9s'\nwarmup = '1s'\ncooldown = '5s'\nreplications = 2\npolicy = 'random'\n\
                 workload.arrivals.poisson.rate = '80%'\n\
                 [[servers]]\ncount = 4\nconcurrency = 1\nservice_time = '50ms'\n{server_keys}"
            ),
            sweep: Some(
                "base = 'a.toml'\naxes.faults = [[{ at = '3s', crash = {} }], [{ at = '3s', crash.mode = 'hang' }],\n\
                 [{ at = '3s', slow.factor = 2 }], [{ at = '3s', fail_fast = {} }], [{ at = '4s', crash = {} }]]"
                    .to_owned(),
            ),
            ..Inputs::default()
        };
        let plan = Sweep::restore(inputs, Loader::default())
            .expect("valid")
            .plan;
        let executor = Executor::new(Some(1));
        let together = executor
            .run_all(&plan)
            .expect("no trace")
            .expect("not stopped");

        let mut shared = 0;
        for (id, run) in &together.finished {
            let alone = executor.run::<crate::execute::ExecuteError>(&plan, [*id], |_, _| Ok(()));
            let alone = &alone.expect("no trace").expect("not stopped").finished[id];
            assert!(
                run.outcome.is_ok() && run.outcome == alone.outcome,
                "{id:?}"
            );
            shared += usize::from(run.cost.requests < alone.cost.requests);
        }
        shared
    }

    #[test]
    fn faults_at_the_same_time_share_one_baseline_per_replication() {
        assert_eq!(count_shared_baselines(""), 2 * 3);
    }

    #[test]
    fn a_baseline_that_loses_requests_to_an_overload_is_not_shared() {
        assert_eq!(
            count_shared_baselines("crash = { above = 4, restart = '100ms' }"),
            0
        );
    }
}
