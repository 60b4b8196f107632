//! Tests which findings are reported and recommended, with invented results.

use sim_core::config::{FaultKind, Model};
use sim_core::util::time::SECOND;

use crate::analysis::fixtures::{Metrics, with_fake_simulator};
use crate::analysis::rules::RuleId::{self, HealthCheck, MassEjection, TwoChoices};
use crate::analysis::{DrillReport, Outcome, recommend};

/// Drills HAProxy with `leastconn`. A failing server fails 40% of the requests, or `two_choices_rate`
/// of them with `balance random`.
fn drill(settings: &[(&str, &str)], two_choices_rate: f64, with: &[RuleId]) -> DrillReport {
    let model = |scenario: &Model, _| {
        let has_errors = |kind: &FaultKind| matches!(kind, FaultKind::FailFast { .. });
        Metrics::errors(match scenario.policies[0].kind() {
            _ if !scenario.faults.iter().any(|it| has_errors(&it.kind)) => 0.0,
            "haproxy_random" => two_choices_rate,
            _ => 0.4,
        })
    };
    with_fake_simulator(settings, &model, |target| {
        let mut target = target.with_only(&["server-5xx-gray".to_owned()]);
        target.with = with.to_vec();
        recommend(&target).expect("a report")
    })
}

#[test]
fn hazards_come_first_then_a_health_check_then_the_largest_gain() {
    let ejects_all = ("outlier_detection.max_ejected", "1");
    let no_check = ("drill.ignore", "['health-check']");
    for (settings, rate, with, expected) in [
        (&[ejects_all][..], 0.05, &[][..], &[MassEjection][..]),
        (&[], 0.05, &[], &[HealthCheck]),
        (&[no_check], 0.19, &[], &[TwoChoices]),
        (&[no_check], 0.21, &[], &[]),
        (&[ejects_all], 0.21, &[TwoChoices], &[TwoChoices]),
    ] {
        let report = drill(settings, rate, with);
        let rules: Vec<_> = report.recommended_findings().map(|it| it.rule).collect();
        assert_eq!(rules, expected, "{settings:?}");
        assert_eq!(report.recommendation.is_some(), !expected.is_empty());
        assert_eq!(report.patch.is_some(), !with.is_empty(), "{settings:?}");
    }
}

#[test]
fn findings_are_ordered_by_gain_and_a_weak_trade_off_is_left_out() {
    for (rate, expected) in [
        (0.19, &[TwoChoices, HealthCheck][..]),
        (0.21, &[HealthCheck]),
    ] {
        let report = drill(&[], rate, &[]);
        let rules: Vec<_> = report.findings.iter().map(|it| it.rule).collect();
        assert_eq!(rules, expected);
    }
}

#[test]
fn an_animated_fault_lasts_until_the_recovery_is_visible() {
    with_fake_simulator(&[], &|_, _| Metrics::errors(0.0), |target| {
        let target = target.with_only(&["server-hang".to_owned()]);
        let report = recommend(&target).expect("a report");
        let mut result = report.tests.iter().last().expect("a test").clone();
        for (outcome, expected_s) in [
            (Outcome::KeepsFailing, 20),
            (Outcome::EndsAfter(5 * SECOND), 20),
            (Outcome::EndsAfter(30 * SECOND), 45),
            (Outcome::EndsAfter(170 * SECOND), 180),
        ] {
            result.current.outcome = outcome;
            let test = target.animated_test(&result);
            assert_eq!(test.duration_ns, expected_s * SECOND, "{outcome:?}");
        }
    });
}
