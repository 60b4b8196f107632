//! Tests each finding and warning on both sides of its threshold.

use std::sync::Arc;

use sim_core::model::result::{RunResult, SeriesBin};
use sim_core::util::time::SECOND;

use super::*;
use crate::analysis::test_points::{point, results};

fn with_details(mut point: Point, details: RunResult) -> Point {
    point.runs[0].details = Some(Arc::new(details));
    point
}

#[test]
fn session_moves_are_reported_from_one_percent() {
    for (sticky, moves, is_reported) in [
        ("sticky.by = 'cookie'", 0.01, true),
        ("sticky.by = 'cookie'", 0.009, false),
        ("", 0.5, false),
    ] {
        let changes = format!("workload.sessions.count = 10\n{sticky}");
        let point = point(&changes, &[(MetricId::MovesPerSession, moves)]);
        assert_eq!(sticky_session_moves(&point).is_some(), is_reported);
    }
}

#[test]
fn a_policy_that_cannot_use_its_input_causes_a_warning() {
    for (policy, changes, expected) in [
        (
            "expression",
            "heartbeat = 'off'\npolicy.expression.lowest = 'latency_ms'",
            "FormulaWithoutReports",
        ),
        ("two_choices", "design = 'registry'", "NoLoadReports"),
        ("two_choices", "design = 'monitors'", "NoLoadReports"),
        ("two_choices", "design = 'health_checks'", "NoLoadReports"),
        ("two_choices", "design = 'gossip'", ""),
        (
            "two_choices",
            "design = 'registry'\nheartbeat.piggyback = true",
            "",
        ),
        (
            "least_request",
            "design = 'registry'\nservers.1.weight = 2",
            "",
        ),
        ("round_robin", "servers.1.weight = 2", "WeightsIgnored"),
        (
            "round_robin",
            "servers.1.weight = 2\nservers.1.priority = 1",
            "",
        ),
        (
            "round_robin",
            "servers.0.weight = 2\nservers.1.speed = 2",
            "",
        ),
    ] {
        let point = point(&format!("policy = '{policy}'\n{changes}"), &[]);
        let warnings = format!("{:?}", warnings(&results(vec![point])));
        let kind = warnings.trim_matches(['[', ']']).split(' ').next();
        assert_eq!(kind, Some(expected), "{policy}: {changes}");
    }
}

#[test]
fn a_limit_on_the_downtime_causes_a_warning_if_no_point_has_one() {
    let (limit, crash) = ("slo.downtime_s = '<= 5'", "faults = [{ crash = {} }]");
    for (changes, expected) in [
        (["", limit], &[Warning::NoDowntime][..]),
        ([crash, limit], &[]),
        (["", "slo.downtime_s = 'off'"], &[]),
    ] {
        let points = changes.map(|changes| point(changes, &[]));
        assert_eq!(warnings(&results(points.into())), expected, "{changes:?}");
    }
}

#[test]
fn faults_outside_the_measurement_window_cause_warnings() {
    let warn = |fault: &str| {
        warnings(&results(vec![point(
            &format!("warmup = '10s'\nfaults = [{{ {fault} }}]"),
            &[],
        )]))
    };
    let too_early = Warning::FaultDuringWarmup {
        fault_ns: SECOND,
        window_start_ns: 10 * SECOND,
    };
    assert_eq!(
        warn("at = '1s', for = '9s', crash.servers = '0..1'"),
        [too_early]
    );
    let hidden = Warning::WarmupHidesFault {
        fault_ns: SECOND,
        window_start_ns: 10 * SECOND,
    };
    assert_eq!(
        warn("at = '1s', for = '10s', crash.servers = '0..1'"),
        [hidden]
    );

    // The restart of four servers takes 35 s, the failure timeout 0.35 s and the failover 1 s.
    let restart = "restart = { every = '10s', down = '5s', grace = '0s' }";
    let unfinished = Warning::RunEndsEarly {
        required_ns: 100_350_000_000,
        duration_ns: 100 * SECOND,
        is_trace: false,
    };
    assert_eq!(warn(&format!("at = '63650ms', {restart}")), []);
    assert_eq!(warn(&format!("at = '64s', {restart}")), [unfinished]);
}

#[test]
fn a_run_that_ends_before_its_trace_causes_a_warning() {
    for (keys, warns) in [
        ("'99s'", false),
        ("'100s'", true),
        ("'999s', loop = true", false),
    ] {
        let trace = format!("workload.arrivals = {{ trace = {{ file = 'f', length = {keys} }} }}");
        assert_eq!(
            check_durations(&[point(&trace, &[])]).is_some(),
            warns,
            "{keys}"
        );
    }
}

#[test]
fn littles_law_is_only_checked_with_enough_data() {
    for (ratio, requests, service_ms, warns) in [
        (0.5, 1000, 10.0, false),
        (0.49, 1000, 10.0, true),
        (1.5, 1000, 10.0, false),
        (1.51, 1000, 10.0, true),
        (2.0, 999, 10.0, false),
        (2.0, 1000, 2000.0, true),
        (2.0, 1000, 2001.0, false),
    ] {
        let values = [
            (MetricId::LittleRatio, ratio),
            (MetricId::WaitMsMean, 0.0),
            (MetricId::ServiceMsMean, service_ms),
        ];
        let details = RunResult {
            served: requests,
            series: vec![SeriesBin {
                active: requests,
                ..SeriesBin::default()
            }],
            ..RunResult::default()
        };
        let point = with_details(point("heartbeat = 'off'", &values), details);
        assert_eq!(
            check_littles_law(&point).is_some(),
            warns,
            "{ratio} {requests} {service_ms}"
        );
    }
}

#[test]
fn shares_are_reported_beyond_a_ratio_and_beyond_chance() {
    use sim_core::model::result::{RunResult, ServerResult};
    let is_reported = |fewest: u64, most: u64| {
        let server = |picks| ServerResult {
            picks,
            slot_ns: 8 * 100_000_000_000,
            ..ServerResult::default()
        };
        // The last server was down, so its share does not count.
        let servers = vec![
            server(fewest),
            server(most),
            server(most),
            ServerResult::default(),
        ];
        let mut point = point("", &[]);
        point.runs[0].details = Some(std::sync::Arc::new(RunResult {
            servers,
            picks: fewest + 2 * most,
            ..RunResult::default()
        }));
        ServerShares::for_point(&point).is_some()
    };
    assert_eq!(
        [15_000, 15_001].map(|most| is_reported(10_000, most)),
        [false, true]
    );
    assert_eq!(
        [30, 29].map(|fewest| is_reported(fewest, 100)),
        [false, true]
    );
}

#[test]
fn ejected_servers_count_as_healthy_unless_a_fault_sets_them_apart() {
    for (fault, is_healthy) in [
        ("fail_fast = { servers = '100%', share = 0.09 }", true),
        ("fail_fast = { servers = '100%', share = 0.1 }", false),
        ("fail_fast = { servers = '0..1', share = 0.09 }", false),
        ("crash.servers = '0..1'", false),
        ("node_crash.nodes = '0..1'", true),
    ] {
        let changes = format!("faults = [{{ at = '1s', {fault} }}]");
        let point = point(&changes, &[(MetricId::EjectionsTotal, 3.0)]);
        assert_eq!(
            healthy_ejections(&point),
            is_healthy.then_some(3.0),
            "{fault}"
        );
    }
}
