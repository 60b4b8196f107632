//! Tests the loop with invented runs, and the common length with real ones.

use std::convert::Infallible;

use sim_core::config::Scenario;
use sim_core::metrics::MetricId;
use sim_core::metrics::run_metrics::RunMetrics;
use sim_core::util::time::SECOND;

use super::budget::BUDGET_NS;
use super::precision::measure_time_since_fault_ns;
use super::*;
use crate::execute::{Cost, Run};
use crate::plan::Settling;
use crate::results::slo::SloVerdict;
use crate::study::load::Loader;
use crate::sweep::Inputs;

pub(super) const CRASH: &str = "faults = [{ crash = {} }]";

/// Plans a sweep of `servers` servers with `keys`. Without `axes`, it has one point.
pub(super) fn plan_sweep(servers: u32, keys: &str, axes: &str) -> Sweep {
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

/// Runs all stages of `shard`. `invent` gives the p99 and the errors of a run from its scenario, stage and replication.
fn invent_values(
    plan: &mut Plan,
    shard: Shard,
    invent: impl Fn(&Scenario, u32, u32) -> f64,
) -> Runs {
    invent_metrics(plan, shard, |scenario, stage, replication| {
        let value = invent(scenario, stage, replication);
        RunMetrics::from_values([
            (MetricId::LatencyMsP99, value),
            (MetricId::Errors, value),
            (MetricId::ErrorRate, 0.0),
        ])
    })
}

/// Like [`invent_values`], but `invent` gives all metrics of a run.
pub(super) fn invent_metrics(
    plan: &mut Plan,
    shard: Shard,
    invent: impl Fn(&Scenario, u32, u32) -> RunMetrics,
) -> Runs {
    let outcome = run_stages::<Infallible>(plan, shard, |plan, next| {
        let mut runs = Runs::default();
        for id in next.ids {
            let metrics = invent(&plan.spec(id).scenario, next.stage, id.replication);
            let run = Run {
                replication: id.replication,
                outcome: Ok(metrics),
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

/// Runs all stages of `shard` with invented results, whose intervals are wide in the first `unsettled_stages`.
fn invent_stages(plan: &mut Plan, shard: Shard, unsettled_stages: u32) -> Runs {
    invent_values(plan, shard, |_, stage, replication| {
        // Each stage with more runs adds an outlier that is larger than all before it.
        let is_outlier = stage <= unsettled_stages && replication % 5 == 0;
        if is_outlier {
            (1_000_u128 << replication) as f64
        } else {
            1.0
        }
    })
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
fn each_stage_is_four_times_as_long_until_the_result_has_settled() {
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
        &format!("replications = 5\n{CRASH}"),
    ] {
        let mut plan = plan_sweep(4, keys, "").plan;
        invent_stages(&mut plan, Shard::ALL, u32::MAX);
        assert_eq!(list_sizes(&plan), [], "{keys}");
        assert_eq!(plan.later.settling(0), Settling::Fixed, "{keys}");
    }
}

#[test]
fn a_stated_cold_or_empty_start_is_not_lengthened() {
    for (servers, keys) in [
        ("", "discovery.initial = 'empty'"),
        (
            ", cache = { size = 9, miss_penalty.constant.mean = '9ms', initial = 'empty' }",
            "",
        ),
    ] {
        let inputs = Inputs {
            scenario: format!(
                "workload = {{ arrivals.poisson.rate = '9/s', keys.uniform.count = 99 }}\n{keys}\n\
                 servers = [{{ count = 4, concurrency = 4, service_time = '100ms'{servers} }}]"
            ),
            ..Inputs::default()
        };
        let mut plan = Sweep::new(inputs, Loader::default()).expect("valid").plan;
        invent_stages(&mut plan, Shard::ALL, u32::MAX);
        assert_eq!(list_sizes(&plan), [], "{servers} {keys}");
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

/// The first stage of 50,000 servers takes over 2 s, so five runs of four times its length would exceed 8 s.
#[test]
fn a_large_fleet_gets_all_runs_only_of_a_length_that_suffices() {
    use Settling::{OutOfBudget, Settled};
    // The mean latency falls until the given second, in all runs or only in the first.
    for (keys, settled_s, drifting_runs, expected, settling) in [
        ("", 5, 5, &[(13, 52, 2), (13, 52, 5)][..], Settled),
        ("", 20, 5, &[(13, 52, 2), (52, 208, 2)], Settled),
        ("", 60, 5, &[(13, 52, 2), (52, 208, 2)], OutOfBudget),
        ("", 20, 1, &[(13, 52, 2), (13, 52, 5)], OutOfBudget),
        ("replications = 5", 20, 5, &[(13, 52, 5)], OutOfBudget),
    ] {
        let mut plan = plan_sweep(50_000, keys, "").plan;
        let estimate = CpuEstimate::new(&plan);
        assert!(4 * estimate.first_stage_ns > BUDGET_NS);

        let runs = invent_metrics(&mut plan, Shard::ALL, |scenario, _, replication| {
            let drifts = scenario.warmup_ns < settled_s * SECOND && replication < drifting_runs;
            RunMetrics {
                halves_ns: Some([if drifts { 2.0 } else { 1.0 }, 1.0]),
                ..RunMetrics::from_values([(MetricId::LatencyMsP99, 1.0)])
            }
        });
        assert_eq!(list_sizes(&plan), expected, "{keys} {settled_s}");
        assert_eq!(plan.later.settling(0), settling, "{keys} {settled_s}");
        assert_eq!(plan.run_count(), runs.finished.len() as u64);

        let spent_ns: u64 = runs.finished.keys().map(|id| plan.job(*id).cost_ns).sum();
        let is_whole_budget = expected.len() == 2 && expected[1].2 == 2;
        assert_eq!(spent_ns.abs_diff(estimate.max_ns) < 1_000, is_whole_budget);
    }
}

#[test]
fn the_estimate_has_the_first_stage_and_all_that_can_follow() {
    let fixed = "duration = '30s'\nreplications = 5";
    // The most time is a multiple of the first stage, plus a multiple of the budget of 8 s.
    for (keys, first_factor, budget_factor) in [
        (fixed.to_owned(), 1, 0.0),
        (String::new(), 1, 1.0),
        (CRASH.to_owned(), 1, 1.5),
        // A gate can be repeated with its baselines, and all of that without its backlog.
        (format!("{CRASH}\nslo.p99 = '1s'"), 6, 6.0),
        (format!("{CRASH}\nslo.p99 = '1s'\n{fixed}"), 6, 0.0),
    ] {
        let plan = plan_sweep(4, &keys, "seed = [1, 2]").plan;
        let first_stage_ns = 2 * 5 * plan.specs[0].job.cost_ns;
        let later_ns = 2 * (budget_factor * BUDGET_NS as f64) as u64;
        let expected = CpuEstimate {
            first_stage_ns,
            max_ns: first_factor * first_stage_ns + later_ns,
        };
        assert_eq!(CpuEstimate::new(&plan), expected, "{keys}");
    }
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

/// Every invented run has a p99 of 1 ms.
#[test]
fn a_verdict_is_confirmed_as_far_as_the_settings_allow() {
    let met = "slo.p99 = '<= 2ms'";
    let spike = "faults = [{ for = '1s', spike = {} }]";
    let diurnal =
        "workload.arrivals.diurnal = { mean = '50%', amplitude = 0.5, period = '57s' } # rate";
    for (slo, keys, expected) in [
        (met, "", &[(30, 1_200, 5)][..]),
        (met, "replications = 3", &[(30, 1_200, 3)]),
        (met, "warmup = '3s'", &[(3, 1_200, 5)]),
        (met, CRASH, &[(3, 1_200, 5)]),
        (met, spike, &[(3, 32, 80)]),
        (met, &format!("duration = '20s'\n{spike}"), &[(3, 20, 80)]),
        (met, diurnal, &[(3, 84, 80)]),
        (met, "duration = '30s'", &[]),
        (met, "replications = 1", &[]),
        (met, &format!("replications = 5\n{spike}"), &[]),
        ("slo.p99 = '<= 0.5ms'", "", &[]),
        ("expect.p99 = '<= 2ms'", "", &[]),
    ] {
        let mut plan = plan_sweep(4, &format!("{slo}\n{keys}"), "").plan;
        invent_stages(&mut plan, Shard::ALL, 0);
        assert_eq!(list_sizes(&plan), expected, "{slo} {keys}");
    }
}

#[test]
fn a_confirmation_fills_most_of_the_budget_even_in_a_large_fleet() {
    for (servers, is_confirmed) in [(200, true), (2_000, true), (200_000, false)] {
        let mut plan = plan_sweep(servers, "slo.p99 = '<= 2ms'", "").plan;
        let runs = invent_stages(&mut plan, Shard::ALL, 0);

        let later = runs.finished.keys().filter(|id| id.spec > 0);
        let spent_ns: u64 = later.map(|id| plan.job(*id).cost_ns).sum();
        let expected_ns = if is_confirmed {
            BUDGET_NS / 2..=BUDGET_NS
        } else {
            0..=0
        };
        assert!(expected_ns.contains(&spent_ns), "{servers}: {spent_ns}");
    }
}

/// The p99 exceeds its limit with up to 3 servers, and in a long run also with 4 servers.
#[test]
fn a_search_confirms_its_sizes_from_the_smallest_until_one_passes() {
    let keys = "slo.p99 = '<= 2ms'\nworkload.arrivals.poisson.rate = '50/s'";
    for (axis, expected) in [
        (
            "'servers.0.count' = [3, 4, 5, 6]",
            [false, true, true, false],
        ),
        ("seed = [3, 4, 5, 6]", [true; 4]),
    ] {
        let mut plan = plan_sweep(6, keys, axis).plan;
        invent_values(&mut plan, Shard::ALL, |scenario, stage, _| {
            let is_too_small = scenario.server_count() <= if stage == 1 { 3 } else { 4 };
            if is_too_small { 3.0 } else { 1.0 }
        });
        let are_confirmed = [0, 1, 2, 3].map(|point| !plan.later.of_point(point).is_empty());
        assert_eq!(are_confirmed, expected, "{axis}");
    }
}

/// Returns the plan of a fleet with one small server, an SLO and these `faults`.
fn plan_slowdowns(faults: &str) -> Plan {
    let inputs = Inputs {
        scenario: format!(
            "policy = 'round_robin'\nworkload.arrivals.poisson.rate = '20%'\nslo.p99 = '<= 2ms'\n\
            servers = [{{ count = 3, concurrency = 8, service_time = '100ms' }}, \
            {{ count = 1, concurrency = 4, service_time = '100ms' }}]\nfaults = [{faults}]"
        ),
        ..Inputs::default()
    };
    Sweep::new(inputs, Loader::default()).expect("valid").plan
}

/// One target looks worst in the first stage, and at most one exceeds the limit in later runs.
#[test]
fn each_target_of_several_slowdowns_is_confirmed() {
    let targets: [&[usize]; 4] = [&[], &[0], &[1], &[0, 1]];
    for worst_at_first in targets {
        for missing in targets.map(Some).into_iter().chain([None]) {
            let mut plan = plan_slowdowns("{ for = '1s', pause = {} }, { for = '1s', slow = {} }");
            let first_ns = plan.points[0].scenario().duration_ns;
            let runs = invent_values(&mut plan, Shard::ALL, |scenario, _, replication| {
                let target = &scenario.list_slowdowns_of_smallest()[..];
                let is_later = scenario.duration_ns > first_ns || replication >= 5;
                match (
                    is_later && Some(target) == missing,
                    target == worst_at_first,
                ) {
                    (true, _) => 300.0,
                    (false, true) => 1.5,
                    (false, false) => 1.0,
                }
            });

            let point = Point::collect(&plan, &runs).remove(0);
            let target = point.scenario.list_slowdowns_of_smallest();
            assert_eq!(target, missing.unwrap_or(worst_at_first));
            let verdict = missing.map_or(SloVerdict::Met, |_| SloVerdict::Missed);
            assert_eq!(point.judge().verdict(), Some(verdict), "{worst_at_first:?}");
        }
    }
}

#[test]
fn default_slowdowns_move_wherever_they_can_and_the_estimate_counts_each_move() {
    let [pause, slow] = ["pause", "slow"].map(|kind| format!("{{ for = '1s', {kind} = {{}} }}"));
    let stated = "{ for = '1s', slow.servers = 'the smallest' }";
    for (faults, expected) in [
        (format!("{pause}, {stated}"), vec![vec![0, 1]]),
        (format!("{stated}, {pause}"), vec![vec![0, 1]]),
        (format!("{stated}, {slow}"), vec![]),
        (format!("{slow}, {slow}"), vec![vec![0], vec![1]]),
    ] {
        let plan = plan_slowdowns(&faults);
        let targets = worst_case::list_other_targets(&plan.points[0]);
        assert_eq!(targets, expected, "{faults}");

        let unmoved = plan_slowdowns(&faults.replace(" = {}", ".servers = 1"));
        let [max_ns, unmoved_ns] = [&plan, &unmoved].map(|it| CpuEstimate::new(it).max_ns);
        assert_eq!(max_ns > unmoved_ns, !expected.is_empty(), "{faults}");
    }
}

/// The errors equal the seconds of a run.
#[test]
fn a_count_is_judged_over_the_first_stage() {
    use SloVerdict::{Met, Missed};
    for (limit, expected) in [(30, Met), (29, Missed)] {
        let mut plan = plan_sweep(4, &format!("slo.errors = '<= {limit}'"), "").plan;
        let seconds = |scenario: &Scenario, _, _| (scenario.duration_ns / SECOND) as f64;
        let runs = invent_values(&mut plan, Shard::ALL, seconds);

        let point = Point::collect(&plan, &runs).remove(0);
        assert_eq!(point.judge().verdict(), Some(expected));
        assert_eq!(point.observed(MetricId::Errors) > 30.0, expected == Met);
    }
}
