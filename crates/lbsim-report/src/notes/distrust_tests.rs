//! Tests that a point which lbsim distrusts passes no gate, and that its verdict names the way on.

use std::slice;
use std::sync::Arc;

use lbsim_runner::results::Point;
use lbsim_runner::results::log_check::mark_differing;
use lbsim_runner::results::slo::SloVerdict;
use lbsim_runner::study::DefaultWorkers;
use lbsim_runner::sweep::Verb;
use lbsim_trace::{ContendedRoute, LoggedFleet, Summary};
use sim_core::metrics::MetricId;
use sim_core::metrics::run_metrics::RunMetrics;

use crate::analysis::test_points::{QUIET_FLEET, point, replay, results, with_latencies};
use crate::analyze;
use crate::describe::slo::describe_failures;
use crate::styled::text::Text;

const GATE: &str = "slo.p99 = '<= 1s'\nexpect.p99 = '<= 1s'";
const HEALTHY: [(MetricId, f64); 3] = [
    (MetricId::LatencyMsP99, 10.0),
    (MetricId::ErrorRate, 0.0),
    (MetricId::GoodputPerS, 100.0),
];

fn gate(changes: &str) -> Point {
    point(&format!("{GATE}\n{changes}"), &HEALTHY)
}

fn gate_on_log(fleet: LoggedFleet, changes: &str, edit: fn(&mut Summary)) -> Point {
    let mut point = replay(fleet, &format!("{GATE}\n{changes}"), &HEALTHY);
    let log = Arc::make_mut(&mut point.study).trace_summary.as_mut();
    edit(Arc::make_mut(log.expect("a log")));
    point
}

fn with_workers(workers: DefaultWorkers, changes: &str) -> Point {
    let mut point = gate_on_log(QUIET_FLEET, changes, |_| {});
    Arc::make_mut(&mut point.study).default_workers = Some(workers);
    point
}

fn with_run(mut point: Point, edit: fn(&mut RunMetrics)) -> Point {
    edit(point.runs[0].outcome.as_mut().expect("a run"));
    point
}

/// Gives `point` a check of its log with this mean latency. The log has 100 ms.
fn differ_from_log(mut point: Point, mean_ms: f64) -> Point {
    let values = [
        (MetricId::LatencyMsMean, mean_ms),
        (MetricId::LatencyMsP99, 400.0),
    ];
    mark_differing(
        slice::from_mut(&mut point),
        &[replay(QUIET_FLEET, "", &values)],
    );
    point
}

/// Gives `point` a p99 beyond its limit, and a mean latency of 100 ms of which requests wait `wait_ms`.
fn miss(mut point: Point, wait_ms: f64) -> Point {
    point.runs[0].outcome = Ok(RunMetrics::from_values([
        (MetricId::LatencyMsP99, 2_000.0),
        (MetricId::LatencyMsMean, 100.0),
        (MetricId::WaitMsMean, wait_ms),
        (MetricId::ErrorRate, 0.0),
        (MetricId::PeakNodeCores, 2.0),
    ]));
    point
}

#[test]
fn results_that_may_be_too_bad_miss_no_limit_unless_the_requests_hardly_wait() {
    use SloVerdict::{Met, Missed, Unclear};
    let on_log = |edit| gate_on_log(QUIET_FLEET, "", edit);
    let contended = |workers, scale_rate: f64| {
        let contended_route = Some(ContendedRoute {
            line: 1,
            slowdown: 0.5,
        });
        let fleet = LoggedFleet {
            workers,
            contended_route,
            ..QUIET_FLEET
        };
        gate_on_log(
            fleet,
            &format!("workload.arrivals.trace.scale_rate = {scale_rate}"),
            |_| {},
        )
    };

    // The verdicts on healthy results, and on a miss with long waits.
    #[rustfmt::skip]
    let rows = [
        (with_workers(DefaultWorkers::Assumed(4), ""), [Unclear, Unclear]),
        (with_workers(DefaultWorkers::Pool(4), ""), [Met, Missed]),
        (on_log(|log| log.fleet.pool_as_one_server = Some(4)), [Unclear, Unclear]),
        (on_log(|log| log.fleet.early_share = 0.5), [Unclear, Unclear]),
        (differ_from_log(on_log(|_| {}), 200.0), [Unclear, Unclear]),
        (differ_from_log(on_log(|_| {}), 50.0), [Unclear, Missed]),
        (contended(None, 1.5), [Unclear, Unclear]),
        (contended(Some(4), 1.5), [Unclear, Missed]),
        (contended(None, 1.0), [Met, Unclear]),
        (contended(Some(4), 1.0), [Met, Missed]),
    ];
    for (row, (point, [healthy, waiting])) in rows.into_iter().enumerate() {
        let points = [miss(point.clone(), 2.99), miss(point.clone(), 3.01), point];
        let verdicts = points.map(|point| point.judge().verdict());
        assert_eq!(verdicts, [Missed, waiting, healthy].map(Some), "{row}");
    }

    let lacks_cores = with_workers(DefaultWorkers::Assumed(4), "balancers.cpu.cores = 1");
    assert_eq!(miss(lacks_cores, 50.0).judge().verdict(), Some(Missed));
}

#[test]
fn a_distrusted_point_passes_no_gate_and_its_verdict_names_the_option() {
    let fewer = "servers.0.count = 3";
    let contradicted = |early_share| LoggedFleet {
        early_share,
        ..QUIET_FLEET
    };
    let differing = differ_from_log(gate_on_log(QUIET_FLEET, "", |_| {}), 50.0);
    let unused = |servers: &str| {
        let fault = format!("faults = [{{ crash.servers = {servers} }}]");
        with_run(gate(&fault), |run| run.faults_on_unused_servers.push(0))
    };
    let timeouts = |attempt: &str| {
        let keys = format!("{GATE}\nclients.timeout = '2s'\ntimeouts.attempt = '{attempt}'");
        point(
            &keys,
            &[&HEALTHY[..], &[(MetricId::TimedOut, 1.0)]].concat(),
        )
    };
    let ramp = |batch: u32| {
        gate(&format!(
            "policy = 'haproxy'\nservers.0.limit = 2\nslow_start = 'on'\nfaults = [{{ restart.batch = {batch} }}]"
        ))
    };

    #[rustfmt::skip]
    let rows = [
        (with_workers(DefaultWorkers::Fewest(8), fewer), Some("--concurrency")),
        (with_workers(DefaultWorkers::Fewest(8), ""), None),
        (with_workers(DefaultWorkers::Assumed(8), ""), Some("--concurrency")),
        (with_workers(DefaultWorkers::Pool(8), fewer), None),
        (differing, Some("--policy")),
        (gate_on_log(QUIET_FLEET, "", |log| log.fleet.pool_as_one_server = Some(4)), Some("trace.workers")),
        (gate_on_log(contradicted(0.21), "", |_| {}), Some("trace.workers")),
        (gate_on_log(contradicted(0.2), "", |_| {}), None),
        (unused("'25%'"), Some("servers=0..1")),
        (unused("1"), Some("servers=0..1")),
        (unused("'3..4'"), None),
        (timeouts("2s"), Some("--timeout")),
        (timeouts("1999ms"), None),
        (with_run(gate(""), |run| run.overflows_listen_queue = true), Some("max_pending")),
        (ramp(3), Some("half of the servers")),
        (ramp(2), None),
        (with_latencies(gate(""), 299), Some("--replications")),
        (with_latencies(gate(""), 300), None),
    ];
    for (row, (point, option)) in rows.into_iter().enumerate() {
        let mut results = results(vec![point]);
        results.inputs.verb = Verb::Run;
        let report = analyze(&results);

        let text = describe_failures(&report);
        let text = text.split_whitespace().collect::<Vec<_>>().join(" ");
        assert_eq!(
            text.contains("SLO unclear"),
            option.is_some(),
            "{row}: {text}"
        );
        let screen = crate::text::results::screen(&report, false);
        let cause = report.rows[0].slo_cause.as_ref().map(Text::to_plain);
        assert_eq!(cause.is_some(), option.is_some(), "{row}");
        if let Some((cause, option)) = cause.zip(option) {
            assert!(cause.contains(option), "{row}: {cause}");
            let start = cause.split(' ').take(4).collect::<Vec<_>>().join(" ");
            assert_eq!(screen.matches(&start).count(), 1, "{row}: {screen}");
        }
        assert_eq!(report.assertions[0].pass, option.is_none(), "{row}");
    }
}

#[test]
fn a_load_balancer_from_80_percent_of_its_cores_has_no_latency_errors_or_goodput() {
    for (needed, expected) in [(1.59, false), (1.6, true)] {
        let values = [&HEALTHY[..], &[(MetricId::PeakNodeCores, needed)]].concat();
        let point = point("balancers.cpu.cores = 2", &values);
        let are_censored = HEALTHY.map(|(id, _)| point.mean(id).is_none());
        assert_eq!(are_censored, [expected; 3], "{needed}");
        assert_eq!(point.mean(MetricId::PeakNodeCores), Some(needed));
    }
}

/// The two load balancers pass 2 x 0.5 / 20 ms = 50 requests per second. The run has 1,000 requests.
#[test]
fn the_steady_traffic_beyond_the_cores_counts_as_errors() {
    use MetricId::{ErrorRate, Errors, PeakNodeCores, SuccessRate};
    for (arrivals, expected) in [
        ("poisson.rate = '200/s'", [0.75, 0.25, 750.0]),
        ("poisson.rate = '50/s'", [0.0, 1.0, 0.0]),
        (
            "ramp = { from = '1/s', to = '200/s', over = '9s' }",
            [0.0, 1.0, 0.0],
        ),
    ] {
        let keys = format!(
            "balancers.cpu = {{ cores = 0.5, per_request = '20ms' }}\nworkload.arrivals.{arrivals}"
        );
        let point = point(
            &keys,
            &[
                (PeakNodeCores, 2.0),
                (ErrorRate, 0.0),
                (SuccessRate, 1.0),
                (Errors, 0.0),
            ],
        );
        let values = [ErrorRate, SuccessRate, Errors]
            .map(|id| point.read(id).expect("a value").estimate.mean);
        assert_eq!(values, expected, "{arrivals}");
    }
}

#[test]
fn a_detection_time_is_a_lower_bound_if_it_leaves_out_missed_failures() {
    for (missed, expected) in [(0.0, Some(50.0)), (1.0, None)] {
        let ids = [MetricId::DetectionMsMean, MetricId::DetectionMsP99];
        let values = [
            (MetricId::MissedFailuresTotal, missed),
            (ids[0], 50.0),
            (ids[1], 50.0),
        ];
        let point = point("", &values);
        assert_eq!(ids.map(|id| point.mean(id)), [expected; 2]);
    }
}
