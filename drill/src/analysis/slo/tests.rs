//! Checks each rule of the SLO evaluation on both sides of its threshold. The default SLO of the
//! fixtures allows 1% errors and a p99 latency of 200 ms.

use sim_core::metrics::results::RunMetrics;

use super::*;
use crate::analysis::fixtures::{Metrics, default_slo, measured, point, scenario};

/// A fault with which all servers fail half of their requests for 4 of the 10 measured seconds.
const HALF_FAIL: (&str, &str) = (
    "faults",
    "[{ at = '1s', for = '4s', fail_fast = { servers = '100%', share = 0.5 } }]",
);

fn assert_near(actual: f64, expected: f64) {
    assert!((actual - expected).abs() < 1e-9, "{actual} != {expected}");
}

fn configured_slo(key: &str, bound: &str, baseline: Metrics) -> Slo {
    let baseline = baseline.point_in(&[(key, bound)]);
    Slo::new(&baseline.scenario.slo, &baseline)
}

#[test]
fn non_idempotent_requests_share_the_failures_that_are_not_error_responses() {
    let mut point = Metrics::default().point_in(&[]);
    point.runs[0].outcome = Ok(RunMetrics::from_values([
        (MetricId::Arrived, 100.0),
        (MetricId::ErrorResponses, 10.0),
        (MetricId::SuccessRate, 0.7),
        (MetricId::NonIdempotentFailedRate, 0.5),
    ]));
    assert_near(non_idempotent_error_rate(&point).expect("a rate"), 0.7);
}

#[test]
fn the_default_latency_bound_is_twice_the_baseline_rounded_up_to_two_digits() {
    for (baseline_ms, expected_ms) in [(100.0, 200.0), (100.1, 210.0), (4.04, 8.1)] {
        let slo = Slo::new(&[], &Metrics::new(0.0, baseline_ms).point_in(&[]));
        assert_eq!(slo.source, SloSource::Baseline);
        assert_near(slo.max_p99_ms, expected_ms);
    }
}

#[test]
fn a_configured_slo_replaces_both_default_bounds() {
    let slo = configured_slo("slo.latency_ms_mean", "'<= 60'", Metrics::default());
    let violates = |metrics: Metrics| slo.evaluate(metrics.point_in(&[])).violates_slo;
    assert!(!violates(Metrics::new(0.5, 900.0)));
    let slow = Metrics {
        mean_ms: 61.0,
        ..Metrics::default()
    };
    assert!(violates(slow));
}

#[test]
fn a_test_fails_just_beyond_either_bound() {
    for (error_rate, p99_ms, expected) in [
        (0.01, 200.0, false),
        (0.0101, 100.0, true),
        (0.0, 200.1, true),
    ] {
        let violates = measured(error_rate, p99_ms).violates_slo;
        assert_eq!(violates, expected, "{error_rate}, {p99_ms} ms");
    }
}

#[test]
fn slow_seconds_count_only_if_the_p99_of_the_test_is_too_high() {
    for (p99_ms, slow_seconds, expected) in [
        (100.0, 2, Outcome::WithinSlo),
        (201.0, 0, Outcome::KeepsFailing),
        (201.0, 10, Outcome::KeepsFailing),
    ] {
        let metrics = Metrics {
            slow_seconds,
            ..Metrics::new(0.0, p99_ms)
        };
        let point = metrics.point_in(&[("engine.sample_interval", "100ms")]);
        assert_eq!(default_slo().evaluate(point).outcome, expected);
    }
}

#[test]
fn a_steady_state_is_required_only_if_the_baseline_has_none() {
    let overloaded = Metrics {
        is_overloaded: true,
        ..Metrics::errors(0.02)
    };
    for (baseline, result, expected) in [
        (Metrics::default(), overloaded, false),
        (overloaded, overloaded, true),
        (overloaded, Metrics::errors(0.02), false),
    ] {
        let slo = configured_slo("slo.success_rate", "'>= 0.9'", baseline);
        assert_eq!(slo.evaluate(result.point_in(&[])).violates_slo, expected);
    }
}

#[test]
fn only_faults_that_hit_all_servers_cause_unavoidable_errors() {
    for (fault, expected) in [
        ("fail_fast = { servers = '100%', share = 0.5 }", 0.2),
        ("fail_fast = { servers = '0..9' }", 0.0),
        ("slow = { servers = '100%', factor = 10 }", 0.0),
        // After a total outage, health checks need one more second.
        ("fail_fast = { servers = '100%' }", 0.5),
        ("crash = { servers = '100%' }", 0.5),
    ] {
        let faults = format!("[{{ at = '1s', for = '4s', {fault} }}]");
        let rate = unavoidable_error_rate(&scenario(&[("faults", &faults)]));
        assert_near(rate, expected);
    }
    let partly_in_warmup = scenario(&[HALF_FAIL, ("warmup", "2s")]);
    assert_near(unavoidable_error_rate(&partly_in_warmup), 0.5 * 3.0 / 8.0);
    assert!(!is_outage(0.1) && is_outage(0.101));
}

#[test]
fn unavoidable_errors_count_neither_against_the_slo_nor_as_impact() {
    for (error_rate, fails, impact) in [
        (0.1, false, 0.0),
        (0.209, false, 0.009),
        (0.211, true, 0.011),
    ] {
        let point = Metrics::errors(error_rate).point_in(&[HALF_FAIL]);
        let measurement = default_slo().evaluate(point);
        assert_eq!(measurement.violates_slo, fails, "{error_rate}");
        assert_near(measurement.impact, impact);
    }
}

#[test]
fn a_pause_raises_the_latency_limit_by_its_length() {
    let pause = (
        "faults",
        "[{ at = '1s', for = '5s', pause.servers = '0..1' }]",
    );
    for (p99_ms, fails) in [(5_199.0, false), (5_201.0, true)] {
        let measurement = default_slo().evaluate(Metrics::new(0.0, p99_ms).point_in(&[pause]));
        assert_eq!(measurement.violates_slo, fails, "{p99_ms} ms");
    }
}

#[test]
fn a_late_request_is_slow_only_if_it_succeeds() {
    let mut run = RunResult::default();
    for latency_ms in [10, 10, 900, 900, 900] {
        run.latency.record(latency_ms * MILLISECOND);
    }
    run.measured.arrived = 10;
    run.measured.by_outcome[result::Outcome::Ok as usize] = 4;
    run.measured.by_outcome[result::Outcome::TimedOut as usize] = 1;
    let mut point = Metrics::errors(0.6).point_in(&[]);
    point.runs[0].details = Some(run.into());
    let measurement = default_slo().evaluate(point);
    assert_near(measurement.slow_rate, 0.2);
    assert_near(measurement.impact, 0.8);
}

#[test]
fn a_single_run_is_inconclusive_within_30_percent_of_a_bound() {
    for (error_rate, p99_ms, expected) in [
        (0.0069, 100.0, false),
        (0.0071, 100.0, true),
        (0.0129, 100.0, true),
        (0.0131, 100.0, false),
        (0.0, 139.0, false),
        (0.0, 141.0, true),
        (0.0, 259.0, true),
        (0.0, 261.0, false),
    ] {
        let is_inconclusive = measured(error_rate, p99_ms).is_inconclusive;
        assert_eq!(is_inconclusive, expected, "{error_rate}, {p99_ms} ms");
    }
}

#[test]
fn unavoidable_errors_widen_the_inconclusive_range() {
    let few_fail = (
        "faults",
        "[{ at = '1s', for = '4s', fail_fast = { servers = '100%', share = 0.1 } }]",
    );
    for (fault, error_rate, expected) in [
        // The bound moves to 21%. Three standard deviations add 1.2 points to the usual 0.3.
        (HALF_FAIL, 0.2249, true),
        (HALF_FAIL, 0.2251, false),
        // The bound moves to 5%. 30% of the unavoidable 4% add 1.2 points to the usual 0.3.
        (few_fail, 0.0649, true),
        (few_fail, 0.0651, false),
    ] {
        let measurement = default_slo().evaluate(Metrics::errors(error_rate).point_in(&[fault]));
        assert_eq!(measurement.is_inconclusive, expected, "{error_rate}");
    }
}

#[test]
fn several_runs_are_inconclusive_if_their_interval_contains_the_bound() {
    for (p99s_ms, expected) in [([189.0, 190.0, 191.0], false), ([60.0, 120.0, 180.0], true)] {
        let runs = p99s_ms.map(|p99_ms| Metrics::new(0.0, p99_ms));
        let measurement = default_slo().evaluate(point(scenario(&[]).study, &runs));
        assert_eq!(measurement.is_inconclusive, expected, "{p99s_ms:?}");
    }
}
