//! Tests which runs get a baseline, and that the others have the results that they would have with one.

use std::sync::Arc;

use sim_core::metrics::MetricId;
use sim_core::metrics::incident::{BaselineTotals, IncidentResult};
use sim_core::metrics::run_metrics::RunMetrics;
use sim_core::model::slo_limit::SloLimit;
use sim_core::util::time::{Nanos, SECOND};

use super::tests::{CRASH, invent_metrics, plan_sweep};
use super::*;
use crate::results::slo::SloVerdict;
use crate::study::load::Loader;
use crate::sweep::Inputs;

/// Returns the only point of `sweep`, after all its stages.
fn simulate(sweep: &Sweep) -> Point {
    let results = sweep.simulate(&Executor::new(None)).expect("it fits");
    results.expect("not stopped").points.remove(0)
}

/// Lists the replications of `point` that were compared with a baseline.
fn list_compared(point: &Point) -> Vec<u32> {
    let has_baseline = |run: &RunMetrics| {
        run.incident
            .as_ref()
            .is_some_and(|it| it.baseline.is_some())
    };
    let runs = point.runs.iter();
    let compared = runs.filter(|run| run.outcome.as_ref().is_ok_and(has_baseline));
    compared.map(|run| run.replication).collect()
}

/// Invents a crash at 4 s whose errors settle with 20 runs. The baseline of the run N has these `totals` and gives a limit
/// of 100 + N ns. Each run has an outage until 5 s, and the runs 7 and 12 have another from `late_start_ns` on.
fn invent_crash(keys: &str, totals: &BaselineTotals, late_start_ns: Nanos) -> Point {
    let mut plan = plan_sweep(4, keys, "").plan;
    let runs = invent_metrics(&mut plan, Shard::ALL, |scenario, _, replication| {
        let mut incident = IncidentResult {
            limits: scenario.measured_limits.clone(),
            ..IncidentResult::default()
        };
        incident.outages_ns.push(4 * SECOND..5 * SECOND);
        if [7, 12].contains(&replication) {
            incident.outages_ns.push(late_start_ns..9 * SECOND);
        }
        if scenario.needs_baseline() {
            let limit = SloLimit::percentile(0.99, 100 + Nanos::from(replication));
            incident.limits.push(limit);
            let baseline = incident.baseline.insert(totals.clone());
            baseline.measured.bad = vec![0; 2];
        }
        incident.before.bad = vec![0; 2];
        incident.afterward.bad = vec![0; 2];
        incident.afterward.count = 1_000;

        let errors = if replication % 2 == 0 { 40.0 } else { 160.0 };
        RunMetrics {
            incident: Some(Arc::new(incident)),
            ..RunMetrics::from_values([(MetricId::Errors, errors), (MetricId::DowntimeS, 1.0)])
        }
    });
    assert_eq!(plan.run_count(), runs.finished.len() as u64);
    assert!(plan.run_ids().eq(runs.finished.keys().copied()));
    Point::collect(&plan, &runs).remove(0)
}

#[test]
fn additional_runs_share_the_median_limit_unless_their_outage_starts_after_the_incident() {
    for (late_start_ns, expected) in [
        (5 * SECOND, &[0, 1, 2, 3, 4][..]),
        (5 * SECOND + 1, &[0, 1, 2, 3, 4, 7, 12]),
    ] {
        let point = invent_crash(CRASH, &BaselineTotals::default(), late_start_ns);
        assert_eq!(point.runs.len(), 20);
        assert_eq!(list_compared(&point), expected);

        let last = point
            .run_metrics()
            .last()
            .and_then(|run| run.incident.as_ref());
        let limit = last.and_then(|incident| incident.limits.last());
        assert_eq!(limit, Some(&SloLimit::percentile(0.99, 102)));
    }
}

#[test]
fn errors_slow_intervals_changing_traffic_and_faults_at_0_s_keep_all_baselines() {
    let healthy = BaselineTotals::default();
    let mut failing = healthy.clone();
    failing.measured.failed = 1;
    let bursty = BaselineTotals {
        has_slow_interval: true,
        ..healthy.clone()
    };
    let diurnal = format!(
        "{CRASH}\nworkload.arrivals.diurnal = {{ mean = '50%', amplitude = 0.5, period = '60s' }} # rate"
    );
    let with_setup = "faults = [{ at = '0s', slow = {} }, { crash = {} }]";

    for (keys, totals) in [
        (CRASH, &failing),
        (CRASH, &bursty),
        (&diurnal, &healthy),
        (with_setup, &healthy),
    ] {
        let point = invent_crash(keys, totals, 5 * SECOND);
        assert_eq!(list_compared(&point), Vec::from_iter(0..20), "{keys}");
    }
}

/// Under `lowest_latency`, a crash hits a herd in some runs and not in others, so its errors need more runs.
#[test]
fn runs_that_share_a_limit_have_the_results_that_their_baselines_would_give() {
    let plan = |keys: &str| {
        let inputs = Inputs {
            scenario: format!(
                "{keys}\n{CRASH}\nduration = '12s'\nbalancers.count = 16\nworkload.arrivals.poisson.rate = '70%'\n\
                 servers = [{{ count = 12, concurrency = 4, service_time = '20ms' }}]"
            ),
            ..Inputs::default()
        };
        Sweep::restore(inputs, Loader::default()).expect("valid")
    };
    let sharing = simulate(&plan(""));
    let count = sharing.runs.len();
    let own = simulate(&plan(&format!("replications = {count}")));
    assert!(2 * list_compared(&sharing).len() <= count);
    assert_eq!(list_compared(&own).len(), count);

    for (run, expected) in sharing.run_metrics().zip(own.run_metrics()) {
        for id in [MetricId::Errors, MetricId::LatencyMsP99] {
            assert_eq!(run.value(id), expected.value(id), "{id:?}");
        }
        let [actual_s, expected_s] =
            [run, expected].map(|it| it.value(MetricId::DowntimeS).expect("an incident"));
        assert!(
            (actual_s - expected_s).abs() < 0.1,
            "{actual_s} {expected_s}"
        );
    }
}

/// The service times have a heavy tail, so 0.3% of the requests take over twice the p99 even without a fault. Together, 80
/// runs would count them as downtime.
#[test]
fn a_slight_outage_has_the_downtime_that_all_baselines_give() {
    for slo in [
        "error_rate = '1%', downtime = '30s'",
        "p99 = '3s', downtime = '30s'",
    ] {
        let inputs = Inputs {
            scenario: format!(
                "slo = {{ {slo} }}\nbalancers.count = 2\nworkload.arrivals.poisson.rate = '70%'\n\
                 faults = [{{ for = '10s', slow = {{}} }}]\n\
                 servers = [{{ count = 6, concurrency = 4, service_time.quantiles = {{ mean = '300ms', p99 = '2s' }} }}]"
            ),
            ..Inputs::default()
        };
        let point = simulate(&Sweep::restore(inputs, Loader::default()).expect("valid"));
        assert_eq!(list_compared(&point), Vec::from_iter(0..MAX_RUNS), "{slo}");
        let downtime_s = point.observed(MetricId::DowntimeS);
        assert!(downtime_s < 1.0, "{slo}: {downtime_s}");
    }
}

/// An interval has 170 requests, so two requests above twice the p99 exceed the limit. That is the share 0.0001 of
/// exponential times, and 0.003 of the heavy tail, which gives two in 9% of the intervals.
#[test]
fn a_heavy_tail_gives_a_baseline_slow_intervals() {
    for (times, expected) in [
        ("{ quantiles = { mean = '300ms', p99 = '2s' } }", true),
        ("'300ms'", false),
    ] {
        let inputs = Inputs {
            scenario: format!(
                "policy = 'round_robin'\nheartbeat = 'off'\nreplications = 2\nduration = '60s'\n\
                 workload.arrivals.poisson.rate = '300/s'\n{CRASH}\n\
                 servers = [{{ count = 8, concurrency = 40, service_time = {times} }}]"
            ),
            ..Inputs::default()
        };
        let point = simulate(&Sweep::restore(inputs, Loader::default()).expect("valid"));
        let incidents = point.run_metrics().filter_map(|run| run.incident.as_ref());
        let mut baselines = incidents.filter_map(|incident| incident.baseline.as_ref());
        assert_eq!(
            baselines.any(|it| it.has_slow_interval),
            expected,
            "{times}"
        );
    }
}

#[test]
fn runs_that_share_a_limit_get_their_baselines_before_they_miss_the_downtime() {
    for (limit, expected) in [("5s", 5), ("4s", 20)] {
        let keys = format!("{CRASH}\nslo.downtime = '{limit}'\nduration = '10s'");
        let point = invent_crash(&keys, &BaselineTotals::default(), 5 * SECOND);
        assert_eq!(list_compared(&point).len(), expected, "{limit}");
    }
}

/// The invented runs have 2 s of downtime from their second stage on, unless a baseline excuses it.
#[test]
fn a_confirmation_gets_baselines_only_if_it_does_not_meet_its_downtime() {
    for (limit, expected) in [("3s", [false; 2].as_slice()), ("1s", &[false, false, true])] {
        let keys = format!("{CRASH}\nslo = {{ p99 = '2ms', downtime = '{limit}' }}");
        let mut plan = plan_sweep(4, &keys, "").plan;
        let runs = invent_metrics(&mut plan, Shard::ALL, |scenario, stage, _| {
            let downtime_s = if stage > 1 && !scenario.needs_baseline() {
                2
            } else {
                0
            };
            let mut incident = IncidentResult {
                limits: scenario.measured_limits.clone(),
                ..IncidentResult::default()
            };
            incident.outages_ns.push(0..downtime_s * SECOND);
            for requests in [&mut incident.before, &mut incident.afterward] {
                (requests.count, requests.with_latency) = (1_000, 1_000);
                requests.bad = vec![0; 2];
            }
            RunMetrics {
                incident: Some(Arc::new(incident)),
                ..RunMetrics::from_values([(MetricId::DowntimeS, downtime_s as f64)])
            }
        });

        let have_baselines: Vec<bool> =
            plan.all_specs().map(|spec| spec.job.has_baseline).collect();
        assert_eq!(have_baselines, expected, "{limit}");
        let point = Point::collect(&plan, &runs).remove(0);
        assert_eq!(point.judge().verdict(), Some(SloVerdict::Met), "{limit}");
        let confirmed_ns = point.confirmation.map(|size| size.duration_ns);
        assert_eq!(confirmed_ns, Some(1_200 * SECOND), "{limit}");
    }
}

/// At 85% load, `random` has a p99 of about 850 ms, and bursts of slower requests that last for seconds. With this seed,
/// one of them falls into the first runs.
#[test]
fn only_a_downtime_that_usual_bursts_could_explain_gets_a_baseline() {
    use SloVerdict::{Met, Missed};
    let runs = "replications = 10";
    for (p99, fault, keys, has_baseline, expected) in [
        ("1.3s", "slow.factor = 1.001", runs, true, Met),
        ("1.3s", "slow.factor = 1.001", "", true, Met),
        ("1.3s", "slow.factor = 2", runs, true, Missed),
        (
            "1.3s",
            "slow.factor = 2",
            "slo.ok = '>= 1e6'",
            false,
            Missed,
        ),
        ("60s", "fail_fast = {}", runs, false, Missed),
    ] {
        let inputs = Inputs {
            scenario: format!(
                "policy = 'random'\nheartbeat = 'off'\nbalancers.count = 1\nseed = 7\n{keys}\n\
                 duration = '200s'\nworkload.arrivals.poisson.rate = '85%'\nslo.p99 = '{p99}'\n\
                 servers = [{{ count = 8, concurrency = 4, service_time = '100ms' }}]\n\
                 faults = [{{ for = '30s', {fault} }}]"
            ),
            ..Inputs::default()
        };
        let point = simulate(&Sweep::restore(inputs, Loader::default()).expect("valid"));
        assert_eq!(point.scenario.needs_baseline(), has_baseline, "{fault}");
        assert_eq!(point.judge().verdict(), Some(expected), "{fault}");
    }
}
