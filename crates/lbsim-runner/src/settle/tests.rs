//! Tests the loop with invented runs, and the common length with real ones.

use std::convert::Infallible;

use sim_core::metrics::MetricId;
use sim_core::metrics::run_metrics::RunMetrics;

use super::*;
use crate::execute::{Cost, Run};
use crate::study::load::Loader;
use crate::sweep::Inputs;

const CRASH: &str = "faults = [{ crash = {} }]";

/// Plans a sweep of `servers` servers with `keys`. Without `axes`, it has one point.
fn plan_sweep(servers: u32, keys: &str, axes: &str) -> Sweep {
    let rate = if keys.contains("rate") {
        ""
    } else {
        "workload.arrivals.poisson.rate = '50%'"
    };
    let inputs = Inputs {
        scenario: format!(
            "policy = 'round_robin'\nheartbeat = 'off'\n{rate}\n{keys}\n\
             servers = [{{ count = {servers}, concurrency = 4, service_time = '100ms' }}]"
        ),
        sweep: Some(format!("base = 'a.toml'\n[axes]\n{axes}")),
        ..Inputs::default()
    };
    Sweep::restore(inputs, Loader::default()).expect("valid")
}

/// Runs all stages of `shard` with invented results, whose intervals are wide in the first `unsettled_stages`.
fn invent_stages(plan: &mut Plan, shard: Shard, unsettled_stages: u32) -> Runs {
    let outcome = run_stages::<Infallible>(plan, shard, |_, next| {
        let mut runs = Runs::default();
        for id in next.ids {
            // Each stage with more runs adds an outlier that is larger than all before it.
            let is_outlier = next.stage <= unsettled_stages && id.replication % 5 == 0;
            let value = if is_outlier {
                1_000_u128 << id.replication
            } else {
                1
            };
            let values = [MetricId::LatencyMsP99, MetricId::Errors].map(|id| (id, value as f64));
            let run = Run {
                replication: id.replication,
                outcome: Ok(RunMetrics::from_values(values)),
                details: None,
                timeline: None,
                cost: Cost::default(),
            };
            runs.finished.insert(id, run);
        }
        Ok(runs)
    });
    outcome.expect("no error")
}

/// Returns the warm-up and the duration in seconds, and the runs, of each later stage of the first point.
fn list_sizes(plan: &Plan) -> Vec<(u64, u64, u32)> {
    let mut sizes = Vec::new();
    for stage in plan.later.of_point(0) {
        let scenario = &plan.numbered_spec(stage.spec).scenario;
        let [warmup_s, duration_s] =
            [scenario.warmup_ns, scenario.duration_ns].map(|ns| ns / SECOND);
        sizes.push((warmup_s, duration_s, stage.replications));
    }
    sizes
}

#[test]
fn each_stage_is_four_times_as_long_until_the_answer_has_settled() {
    for (keys, expected) in [
        ("", [(30, 120, 5), (120, 480, 5)]),
        ("replications = 3", [(30, 120, 3), (120, 480, 3)]),
        ("warmup = '3s'", [(3, 120, 5), (3, 480, 5)]),
    ] {
        let mut plan = plan_sweep(4, keys, "").plan;
        invent_stages(&mut plan, Shard::ALL, 2);
        assert_eq!(list_sizes(&plan), expected, "{keys}");
        assert_eq!(plan.later.settling(0), Settling::Settled, "{keys}");
    }
}

#[test]
fn what_the_user_states_gets_no_further_stage() {
    for keys in [
        "duration = '30s'",
        "replications = 1",
        "workload.arrivals.poisson.rate = '100%'",
        "workload.arrivals.diurnal = { mean = '50%', amplitude = 0.5, period = '60s' } # rate",
        "slo.errors = '<= 20'",
        &format!("replications = 5\n{CRASH}"),
    ] {
        let mut plan = plan_sweep(4, keys, "").plan;
        invent_stages(&mut plan, Shard::ALL, u32::MAX);
        assert_eq!(list_sizes(&plan), [], "{keys}");
        assert_eq!(plan.later.settling(0), Settling::Fixed, "{keys}");
    }
}

#[test]
fn a_fault_gets_twice_the_runs_up_to_80() {
    let mut plan = plan_sweep(4, &format!("duration = '30s'\n{CRASH}"), "").plan;
    let runs = invent_stages(&mut plan, Shard::ALL, u32::MAX);

    let counts: Vec<u32> = list_sizes(&plan).iter().map(|size| size.2).collect();
    assert_eq!(counts, [10, 20, 40, 80]);
    assert_eq!(runs.finished.len(), 80);
    assert_eq!(plan.later.settling(0), Settling::OutOfBudget);
}

/// A run of 20,000 servers takes seconds, so 8 s would not pay for its five runs again.
#[test]
fn a_large_fleet_with_a_fault_gets_eight_times_its_first_stage() {
    let mut plan = plan_sweep(20_000, CRASH, "").plan;
    assert!(5 * plan.specs[0].job.cost_ns > BUDGET_NS);
    assert_eq!(
        invent_stages(&mut plan, Shard::ALL, u32::MAX)
            .finished
            .len(),
        5 + 8 * 5
    );
}

#[test]
fn longer_runs_end_with_the_last_stage_that_fits_into_the_budget() {
    for servers in [4, 40, 400] {
        let mut plan = plan_sweep(servers, "", "").plan;
        let runs = invent_stages(&mut plan, Shard::ALL, u32::MAX);

        let later = runs.finished.keys().filter(|id| id.spec > 0);
        let spent_ns: u64 = later.map(|id| plan.job(*id).cost_ns).sum();
        // The next stage would take three times as long as all earlier stages together.
        assert!((BUDGET_NS / 5..=BUDGET_NS).contains(&spent_ns), "{servers}");
        assert_eq!(plan.later.settling(0), Settling::OutOfBudget);
    }
}

#[test]
fn a_shard_takes_whole_points_unless_none_can_grow() {
    let fixed = "duration = '30s'\nreplications = 5";
    for (keys, expected) in [("", [30, 15]), (fixed, [8, 7])] {
        let plan = plan_sweep(4, keys, "seed = [1, 2, 3]").plan;
        let counts = [0, 1].map(|index| {
            let shard = Shard { index, count: 2 };
            invent_stages(&mut plan.clone(), shard, 2).finished.len()
        });
        assert_eq!(counts, expected, "{keys}");
    }
}

/// Outlier detection lengthens the default run by its ejection time. Without it, a tenth of the requests fail throughout.
#[test]
fn points_whose_errors_still_grow_get_one_length() {
    let keys = "replications = 2\nfaults = [{ fail_fast = {} }]";
    let simulate = |axes| {
        let results = plan_sweep(10, keys, axes).simulate(&Executor::new(Some(1)));
        results.expect("no trace").expect("not stopped").points
    };
    let alone = simulate("outlier_detection = ['off']").remove(0);
    let both = simulate("outlier_detection = ['off', 'on']");

    assert!(alone.scenario.duration_ns < both[1].scenario.duration_ns);
    assert_eq!(both[0].scenario.duration_ns, both[1].scenario.duration_ns);
    let expected = 20.0 * measure_time_since_fault_ns(&both[0]) as f64 / 1e9;
    let errors = both[0].observed(MetricId::Errors);
    assert!((errors / expected - 1.0).abs() < 0.1, "{errors} {expected}");
}
