//! Tests the advice on a verdict that is unclear because an outage may recur.

use std::sync::Arc;

use lbsim_runner::results::Point;
use sim_core::metrics::MetricId;
use sim_core::metrics::incident::{IncidentResult, Requests};

use super::describe_doubt;
use crate::analysis::report::Row;
use crate::analysis::test_points::{point, results};
use crate::analysis::verdict::{Doubt, find_doubt, find_failures};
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

fn set_may_outage_recur(point: &mut Point, may_outage_recur: bool) {
    let run = point.runs[0].outcome.as_mut().expect("a run");
    run.may_outage_recur = may_outage_recur;
}

fn find_doubt_about(point: &Point, id: MetricId) -> Doubt {
    let mut limits = point.study.slo_limits().into_iter();
    let limit = limits.find(|limit| limit.is_on(id)).expect("a limit");
    find_doubt(point, &Row::new(point, []), &limit)
}

#[test]
fn the_advice_to_end_a_fault_is_only_for_a_total_and_for_a_fault_that_can_end() {
    let slo = "slo = { downtime = '<= 60s', errors = '<= 99', mean = '<= 1s' }";
    let end = "run. End the fault when it would be repaired, as with `for=2m`. Otherwise, ";
    let allow_outages = "set `downtime=off` and limit the p99.";
    let limit_rate = "limit `error_rate` instead of the errors, and limit the p99.";
    let longer_run = "run. Use `--duration 300s` to see the lasting impact.";

    #[rustfmt::skip]
    let rows = [
        ("crash = {}", MetricId::DowntimeS, format!("{end}{allow_outages}")),
        ("crash = {}", MetricId::Errors, format!("{end}{limit_rate}")),
        ("remove = {}", MetricId::DowntimeS, format!("run. To get a verdict, {allow_outages}")),
        ("crash = {}", MetricId::ErrorRate, longer_run.to_owned()),
        ("crash = {}", MetricId::LatencyMsMean, longer_run.to_owned()),
    ];
    for (fault, id, expected) in rows {
        let point = point_with_recurring_outage(fault, slo, 0);
        let advice = describe_doubt(find_doubt_about(&point, id));
        assert!(advice.ends_with(&expected), "{fault}, {id:?}: {advice}");
    }
}

/// Without requests afterward, the run has not recovered.
#[test]
fn an_endless_fault_is_the_doubt_only_if_its_outage_may_recur_and_there_is_no_overload() {
    let slo = "slo.downtime = '<= 60s'";
    let mut point = point_with_recurring_outage("crash = {}", slo, 0);
    set_may_outage_recur(&mut point, false);
    let not_recovered = Doubt::NotRecovered { duration_ns: None };
    assert_eq!(find_doubt_about(&point, MetricId::DowntimeS), not_recovered);

    let overload = format!("{slo}\nworkload.arrivals.poisson.rate = '150%'");
    let point = point_with_recurring_outage("crash = {}", &overload, 0);
    assert_eq!(
        find_doubt_about(&point, MetricId::DowntimeS),
        Doubt::Overload
    );
}

#[test]
fn a_run_that_ends_early_leads_to_the_question_that_a_longer_run_answers() {
    for (may_outage_recur, question) in [
        (true, "whether the outage recurs."),
        (false, "whether the service recovers later."),
    ] {
        let changes = "duration = '20s'\nslo.downtime = '<= 60s'";
        let mut point = point_with_recurring_outage("crash = {}", changes, 0);
        set_may_outage_recur(&mut point, may_outage_recur);

        let notes = analyze(&results(vec![point])).notes;
        let has_question = notes.iter().any(|note| note.message.ends_with(question));
        assert!(has_question, "{notes:?}");
    }
}

#[test]
fn the_error_rate_of_the_whole_run_is_shown_if_it_makes_the_verdict_unclear() {
    for (limit, is_unclear) in [("2.9%", true), ("3%", false)] {
        let slo = format!("slo = {{ error_rate = '<= {limit}', downtime = 'off' }}");
        let results = results(vec![point_with_recurring_outage("crash = {}", &slo, 100)]);
        let report = analyze(&results);

        let limits = describe_slo(&report).concat();
        let shows_rate = limits.contains("% (over the whole run: 3%)");
        assert_eq!(shows_rate, is_unclear, "{limits}");

        let text = describe_failures(&report, &find_failures(&results.points, &report.rows));
        let names_rate = text.contains("error rate <= 2.9%, over the whole run (actual: 3%)");
        assert_eq!(names_rate, is_unclear, "{text}");
    }
}
