//! Tests which findings are reported, and in what order, with invented results.

use sim_core::config::{FaultKind, Model};

use crate::analysis::fixtures::{Metrics, with_fake_simulator};
use crate::analysis::recommend;
use crate::analysis::rules::RuleId::{self, HealthCheck, MassEjection, TwoChoices};

/// Returns the reported rules for HAProxy with `leastconn`. Every fault of one server fails 40% of the
/// requests, or `two_choices_rate` of them with `balance random`.
fn reported(settings: &[(&str, &str)], two_choices_rate: f64, with: &[RuleId]) -> Vec<RuleId> {
    let model = |scenario: &Model, _| {
        let has_errors = |kind: &FaultKind| matches!(kind, FaultKind::FailFast { .. });
        Metrics::errors(if !scenario.faults.iter().any(|it| has_errors(&it.kind)) {
            0.0
        } else if scenario.policies[0].kind() == "haproxy_random" {
            two_choices_rate
        } else {
            0.4
        })
    };
    with_fake_simulator(settings, &model, |target| {
        let mut target = target.with_only(&["server-5xx-gray".to_owned()]);
        target.with = with.to_vec();
        let report = recommend(&target).expect("a report");
        assert_eq!(report.recommendation.is_some(), !with.is_empty());
        report.findings.iter().map(|it| it.rule).collect()
    })
}

#[test]
fn findings_are_ordered_by_the_loss_that_they_remove() {
    assert_eq!(reported(&[], 0.19, &[]), [TwoChoices, HealthCheck]);
    let ejects_all = [("outlier_detection.max_ejected", "1")];
    assert_eq!(
        reported(&ejects_all, 0.05, &[])[..2],
        [MassEjection, TwoChoices]
    );
}

#[test]
fn a_decision_that_does_not_halve_the_errors_is_reported_only_if_selected() {
    assert_eq!(reported(&[], 0.21, &[]), [HealthCheck]);
    assert_eq!(
        reported(&[], 0.21, &[TwoChoices]),
        [TwoChoices, HealthCheck]
    );
}
