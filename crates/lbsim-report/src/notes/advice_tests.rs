//! Tests the advice on a verdict that is unclear because an outage may recur.

use std::sync::Arc;

use lbsim_runner::results::Point;
use lbsim_runner::results::slo::SloVerdict;
use lbsim_runner::sweep::Inputs;
use sim_core::metrics::MetricId;
use sim_core::metrics::incident::{IncidentResult, Requests};

use super::doubts::list_advice;
use crate::analysis::test_points::{point, results};
use crate::analyze;
use crate::describe::slo::{describe_failures, describe_slo};

/// Returns a point with an incident and one run, in which 3% of the requests fail. None of the `requests_afterward`
/// fails. The `fault` starts at 9 s, and its outage may recur.
fn point_with_recurring_outage(fault: &str, changes: &str, requests_afterward: u64) -> Point {
    let values = [
        (MetricId::DowntimeS, 1.0),
        (MetricId::Errors, 30.0),
        (MetricId::ErrorRate, 0.03),
        (MetricId::AfterwardErrorRate, 0.0),
    ];
    let mut point = point(
        &format!("faults = [{{ at = '9s', {fault} }}]\n{changes}"),
        &values,
    );

    let limits = point.scenario.measured_limits.clone();
    let with_count = |count| Requests {
        count,
        bad: vec![0; limits.len()],
        ..Requests::default()
    };
    let run = point.runs[0].outcome.as_mut().expect("a run");
    run.incident = Some(Arc::new(IncidentResult {
        before: with_count(100),
        afterward: with_count(requests_afterward),
        limits,
        ..IncidentResult::default()
    }));
    run.may_outage_recur = true;
    point
}

fn advise_on(point: &Point, id: MetricId) -> String {
    let mut judgment = point.judge();
    judgment.checks.retain(|check| check.limit.is_on(id));
    list_advice(point, &judgment, &Inputs::default())[0].to_plain()
}

#[test]
fn an_outage_that_may_recur_gets_the_advice_that_gives_a_verdict() {
    let slo = "slo = { downtime = '<= 60s', errors = '<= 99' }";
    let longer_run = "Set `--duration 1200s`.";

    #[rustfmt::skip]
    let rows = [
        ("crash = {}", MetricId::DowntimeS, longer_run),
        ("crash = {}", MetricId::ErrorRate, longer_run),
        ("crash = {}", MetricId::Errors, "as with `for=2m`, or limit `error_rate` instead."),
        ("remove = {}", MetricId::Errors, "run. Limit `error_rate` instead."),
    ];
    for (fault, id, expected) in rows {
        let point = point_with_recurring_outage(fault, slo, 0);
        let advice = advise_on(&point, id);
        assert!(advice.ends_with(expected), "{fault}, {id:?}: {advice}");
    }

    let overload = format!("{slo}\nworkload.arrivals.poisson.rate = '150%'");
    let point = point_with_recurring_outage("crash = {}", &overload, 0);
    assert!(advise_on(&point, MetricId::DowntimeS).contains("the servers are overloaded"));
}

#[test]
fn an_outage_that_may_recur_is_judged_as_it_is_in_runs_of_20_minutes() {
    for (start, duration, expected) in [
        ("59s", "1199s", SloVerdict::Unclear),
        ("59s", "1200s", SloVerdict::Met),
        ("60s", "1259s", SloVerdict::Unclear),
        ("60s", "1260s", SloVerdict::Met),
    ] {
        let changes =
            format!("duration = '{duration}'\nfaults.0.at = '{start}'\nslo.downtime = '<= 60s'");
        let point = point_with_recurring_outage("crash = {}", &changes, 100);
        assert_eq!(
            point.judge().verdict(),
            Some(expected),
            "{start} {duration}"
        );
    }
}

#[test]
fn the_error_rate_of_the_whole_run_is_shown_if_it_makes_the_verdict_unclear() {
    for (limit, is_unclear) in [("2.9%", true), ("3%", false)] {
        let slo = format!("slo = {{ error_rate = '<= {limit}', downtime = 'off' }}");
        let results = results(vec![point_with_recurring_outage("crash = {}", &slo, 100)]);
        let report = analyze(&results);

        let limits = describe_slo(&report)[0].to_plain();
        let shows_rate = limits.contains("% (over the whole run: 3%)");
        assert_eq!(shows_rate, is_unclear, "{limits}");

        let text = describe_failures(&report);
        let names_rate = text.contains("error rate <= 2.9%, over the whole run (actual: 3%)");
        assert_eq!(names_rate, is_unclear, "{text}");
    }
}
