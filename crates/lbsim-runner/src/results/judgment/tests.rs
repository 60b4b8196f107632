//! Tests the SLO rules on made-up runs. Each rule is one row of a table.

use std::sync::Arc;

use sim_core::metrics::incident::{IncidentResult, Requests};
use sim_core::metrics::run_metrics::RunMetrics;
use sim_core::model::slo_limit::SloLimit;
use sim_core::util::time::{MILLISECOND, SECOND};

use super::bounds::is_far_beyond;
use super::*;
use crate::execute::{Cost, Run};
use crate::study::Study;

const SCENARIO: &str = "duration = '100s'\npolicy = ['random', 'round_robin']
    workload.arrivals.poisson.rate = '100/s'\nfaults = [{ crash = {} }]
    servers = [{ count = 4, concurrency = 8, service_time.constant.mean = '10ms' }]";

/// Returns a study whose `[slo]` has these entries, such as `errors<=5 downtime_s=off`.
fn study(slo: &str) -> Study {
    let entry = |entry: &str| {
        let (key, bound) = entry.split_at(entry.find(['<', '>', '=']).expect(entry));
        format!("\nslo.{key} = '{}'", bound.trim_start_matches('='))
    };
    let entries: String = slo.split_whitespace().map(entry).collect();
    Study::parse(
        &format!("{SCENARIO}{entries}"),
        &[],
        &|_| Err(String::new()),
    )
    .expect(slo)
}

fn name(limit: &Limit) -> String {
    match limit {
        Limit::Bound(it) => format!("{}{}{}", it.metric.name, it.comparison, it.bound),
        Limit::SteadyQueues => limit.name().to_owned(),
    }
}

#[test]
fn an_explicit_limit_replaces_only_the_default_of_its_kind() {
    #[rustfmt::skip]
    let rows = [
        ("", "error_rate<=0.01 downtime_s<=1"),
        ("error_rate<=5%", "error_rate<=0.05 downtime_s<=1"),
        ("success_rate>=0.9", "success_rate>=0.9 downtime_s<=1"),
        ("latency_ms_p95<=70", "error_rate<=0.01 latency_ms_p95<=70 downtime_s<=1"),
        ("latency_ms_max<=70", "error_rate<=0.01 latency_ms_max<=70 downtime_s<=1"),
        ("downtime_s<=5", "error_rate<=0.01 downtime_s<=5"),
        ("errors<=5", "error_rate<=0.01 downtime_s<=1 errors<=5"),
        ("latency_ms_mean<=5", "error_rate<=0.01 downtime_s<=1 latency_ms_mean<=5"),
        ("error_rate=off", "downtime_s<=1"),
        ("latency_ms_p99=off", "error_rate<=0.01 downtime_s<=1"),
        ("latency_ms_p50=off", "error_rate<=0.01 downtime_s<=1"),
        ("downtime_s=off", "error_rate<=0.01"),
    ];
    for (slo, expected) in rows {
        let study = study(slo);
        let limits = study.slo_limits();
        let names: Vec<String> = limits.iter().map(name).collect();
        assert_eq!(names.join(" "), format!("{expected} queues"), "{slo}");
        let mut measured: Vec<SloLimit> = limits.iter().filter_map(Limit::measured).collect();
        if !expected.contains("_rate") {
            measured.push(SloLimit::error_rate(0.5));
        }
        assert_eq!(study.first().measured_limits, measured, "{slo}");
        let has_default_p99 = !slo.contains("<=70") && slo != "latency_ms_p99=off";
        assert_eq!(study.first().needs_baseline(), has_default_p99, "{slo}");
    }
}

#[test]
fn a_limit_on_the_mean_is_refused_if_no_slow_request_counts_as_downtime() {
    let ramp = "{ ramp = { from = '1/s', to = '2/s', over = '9s' } }";
    let text = format!("{SCENARIO}\nslo.p99 = 'off'\nslo.mean = '<= 300ms'");
    for (key, value, is_refused) in [
        ("slo.error_rate", "'<= 1%'", true),
        ("slo.downtime", "'<= 5s'", true),
        ("slo.mean", "'off'", false),
        ("slo.p99", "'<= 1s'", false),
        ("slo.p50", "'<= 1s'", false),
        ("slo.downtime", "'off'", false),
        ("faults", "[]", false),
        ("faults", "[{ at = '9s', flap = {} }]", false),
        ("faults", "[{ at = '0s', slow = {} }]", false),
        ("workload.arrivals", ramp, false),
    ] {
        let overrides = [(key.to_owned(), value.to_owned())];
        let errors = Study::parse(&text, &overrides, &|_| Err(String::new())).err();
        let keys = errors.map(|errors| errors[0].key.clone());
        assert_eq!(
            keys.as_deref(),
            is_refused.then_some("slo"),
            "{key} = {value}"
        );
    }
}

#[test]
fn only_a_stated_limit_gives_a_verdict() {
    for (slo, expected) in [
        ("", None),
        ("downtime_s=off", None),
        ("errors<=5", Some(SloVerdict::Missed)),
    ] {
        assert_eq!(point(slo, "down=2").judge().verdict(), expected, "{slo}");
    }
}

/// Invents a run from words such as `down=3 late=11`. Each time span has 1,000 requests.
///
/// | Word | Meaning |
/// |---|---|
/// | `down=S` | The run has an incident with this downtime. |
/// | `late=N`, `slow=N` | The errors and the slow requests afterward |
/// | `early=N`, `slow_before=N` | The errors and the slow requests before the incident |
/// | `errors=N` | The errors of the whole run |
/// | `mean=MS` | The mean latency |
/// | `p99=MS` | The p99 latency of the whole run |
/// | `busy=N` | The highest utilization, per thousand |
/// | `queued=N` | The requests that waited at a load balancer in the whole run |
/// | `halfway` | The incident starts in the middle of the measurement. |
/// | `trace`, `endless` | The traffic or a fault never stops changing. |
/// | `recurs` | The outage may recur. |
/// | `idle` | No request arrives. |
/// | `stuck`, `growing`, `short` | All clients wait, the queues grow, or the run is too short. |
fn run(study: &Study, words: &str) -> RunMetrics {
    let has = |word: &str| words.split(' ').any(|other| other == word);
    let number = |key: &str| {
        let value = words.split(' ').find_map(|word| word.strip_prefix(key));
        value.map(|text| text.parse::<u64>().expect(words))
    };
    let [late, slow, errors] = ["late=", "slow=", "errors="].map(|key| number(key).unwrap_or(0));

    let mut limits = study.first().measured_limits.clone();
    if study.has_default_p99_limit() {
        limits.push(SloLimit::percentile(0.99, 50 * MILLISECOND));
    }
    let requests = |failed, slow| {
        let bad = |limit: &SloLimit| match limit {
            SloLimit::Errors { .. } => failed,
            _ => slow,
        };
        Requests {
            count: if has("idle") { 0 } else { 1_000 },
            failed,
            with_latency: 1_000,
            latency_sum_ns: u128::from(1_000 * MILLISECOND * number("mean=").unwrap_or(0)),
            bad: limits.iter().map(bad).collect(),
            classes: Vec::new(),
        }
    };

    let window = study.first().window();
    let incident = |seconds: u64| IncidentResult {
        start_ns: if has("halfway") {
            window.start.midpoint(window.end)
        } else {
            window.start
        },
        has_endless_fault: has("endless"),
        limits: limits.clone(),
        outages_ns: std::iter::once(0..seconds * SECOND).collect(),
        is_stuck: has("stuck"),
        afterward: requests(late, slow),
        before: requests(
            number("early=").unwrap_or(0),
            number("slow_before=").unwrap_or(0),
        ),
        changes_forever: has("trace") || has("endless"),
        ..IncidentResult::default()
    };

    let downtime = number("down=").map(|seconds| (MetricId::DowntimeS, seconds as f64));
    let values = [
        (MetricId::Errors, errors as f64),
        (MetricId::ErrorRate, errors as f64 / 1e3),
        (MetricId::SuccessRate, 1.0 - errors as f64 / 1e3),
        (MetricId::AfterwardErrorRate, late as f64 / 1e3),
        (MetricId::WaitedShare, 1.0),
        (MetricId::Arrived, 1e3),
        (MetricId::QueuedTotal, number("queued=").unwrap_or(0) as f64),
    ];
    let p99 = number("p99=").map(|ms| (MetricId::LatencyMsP99, ms as f64));
    let mut run = RunMetrics::from_values(values.into_iter().chain(downtime).chain(p99));
    run.incident = number("down=").map(incident).map(Arc::new);
    run.may_outage_recur = has("recurs");
    run.service_times = has("short").then_some(1.0);
    run.max_utilization = number("busy=").unwrap_or(0) as f64 / 1e3;

    if has("growing") {
        let lengths: Vec<u64> = (0..10).map(|tenth| 100 * tenth).collect();
        let growth = serde_json::json!({
            "tenth": 1, "present": lengths, "waiting": lengths, "longest": lengths, "arrived": 1, "received": 1
        });
        run.growth = serde_json::from_value(growth).expect("the growth of queues");
    }
    run
}

/// Creates a point from `runs`, which lists one description per run, separated by commas. [`run`]
/// explains the descriptions.
fn point(slo: &str, runs: &str) -> Point {
    let study = Arc::new(study(slo));
    let to_run = |(replication, words)| Run {
        replication,
        outcome: Ok(run(&study, words)),
        details: None,
        timeline: None,
        cost: Cost::default(),
    };
    Point {
        runs: (0..).zip(runs.split(", ")).map(to_run).collect(),
        ..Point::new(Arc::clone(&study), "random".to_owned())
    }
}

#[test]
fn each_rule_of_the_verdict_can_decide() {
    use SloVerdict::{Met, Missed, Unclear};
    let nine = "down=1, down=1, down=1, down=1, down=1, down=1, down=1, down=1, down=99";
    // The last column names the limits that decide the verdict. It is empty if the SLO is met.
    #[rustfmt::skip]
    let rows = [
        ("a downtime at its limit", "", "down=10", Met, ""),
        ("a downtime beyond it", "", "down=11", Missed, "downtime_s<=10"),
        ("a range across it", "", "down=9, down=9, down=11", Missed, "downtime_s<=10"),
        ("one outlier of nine", "", nine, Missed, "downtime_s<=10"),
        ("every run within it", "", "down=0, down=0, down=10", Met, ""),
        ("one run below a minimum", "downtime_s>=5", "down=4, down=9, down=9", Missed, "downtime_s>=5"),
        ("a stated downtime", "downtime_s<=5", "down=6", Missed, "downtime_s<=5"),
        ("no limit on it", "error_rate<=1% downtime_s=off", "down=99", Met, ""),
        ("errors afterward at the limit", "", "down=1 late=10 errors=900", Met, ""),
        ("errors afterward beyond it", "", "down=1 late=11", Missed, "error_rate<=0.01"),
        ("slow requests afterward", "p99<=50ms", "down=1 slow=11", Missed, "latency_ms_p99<=50"),
        ("the default p99 afterward", "", "down=1 slow=11", Unclear, "downtime_s<=10"),
        ("no default p99", "p99=off", "down=1 slow=11", Met, ""),
        ("slow requests before the fault", "p99<=50ms", "down=0 slow_before=23", Missed, "latency_ms_p99<=50"),
        ("as many as chance explains", "p99<=50ms", "down=0 slow_before=22 p99=40", Met, ""),
        ("errors before the fault in one of two runs", "error_rate<=1%", "down=0 early=21 errors=150, down=0 errors=150", Unclear, "error_rate<=0.01"),
        ("within the limit on average", "error_rate<=1%", "down=0 early=20 errors=150, down=0 errors=150", Met, ""),
        ("an interval that reaches over", "", "down=1 late=1, down=1 late=9", Unclear, "error_rate<=0.01"),
        ("an interval that reaches under", "error_rate<=1% downtime_s=off", "down=1 late=11, down=1 late=19", Unclear, "error_rate<=0.01"),
        ("half recover", "", "down=1 late=11, down=1 late=10", Unclear, "error_rate<=0.01 downtime_s<=10"),
        ("most recover", "", "down=1 late=11, down=1, down=1", Unclear, "error_rate<=0.01"),
        ("a lower bound beyond the limit", "", "down=11 endless", Missed, "downtime_s<=10"),
        ("an endless fault", "", "down=1 endless", Unclear, "downtime_s<=10"),
        ("a harmless endless fault", "", "down=0 endless", Met, ""),
        ("a minority that has not recovered", "error_rate=off", "down=1 slow=11, down=1, down=1", Met, ""),
        ("a minority whose outage may recur", "", "down=1 recurs, down=1, down=1", Unclear, "downtime_s<=10"),
        ("rare outages that recur", "error_rate<=1% downtime_s=off", "down=1 recurs errors=10", Met, ""),
        ("a pause between frequent outages", "error_rate<=1% downtime_s=off", "down=1 recurs errors=11", Unclear, "error_rate<=0.01"),
        ("an outage that recurs afterward", "error_rate<=1% downtime_s=off", "down=1 recurs errors=10 late=11", Missed, "error_rate<=0.01"),
        ("a trace recovers", "", "down=1 trace errors=10", Met, ""),
        ("the errors of a whole trace", "", "down=1 trace errors=11", Missed, "error_rate<=0.01"),
        ("stuck clients", "error_rate<=1% downtime_s=off", "down=1 stuck", Missed, "error_rate<=0.01"),
        ("no request afterward", "", "down=0 idle", Unclear, "downtime_s<=10"),
        ("only a downtime", "error_rate=off", "down=99", Missed, "downtime_s<=10"),
        ("half fail afterward", "error_rate=off p99<=50ms", "down=1 late=500", Met, ""),
        ("most fail afterward", "error_rate=off p99<=50ms", "down=1 late=501", Missed, "latency_ms_p99<=50"),
        ("most fail, and all may", "error_rate<=100% p99<=9ms", "down=1 late=501", Missed, "latency_ms_p99<=9"),
        ("most fail within a limit", "error_rate<=60%", "down=1 late=501", Met, ""),
        ("a mean does not prolong the downtime", "mean<=5ms", "down=1 mean=6, down=1 mean=7", Unclear, "latency_ms_mean<=5"),
        ("growing queues", "", "down=0 growing", Missed, "queues"),
        ("growing queues without a fault", "", "growing", Missed, "queues"),
        ("growing queues in a trace", "", "down=0 trace growing", Missed, "queues"),
        ("a short run", "", "short", Unclear, "queues"),
        ("a short run after an incident", "", "down=1 short busy=950", Unclear, "queues"),
        ("servers that have time to spare", "", "down=1 short busy=949", Met, ""),
        ("full connections", "", "down=1 short queued=501", Unclear, "queues"),
        ("spare connections", "", "down=1 short queued=500", Met, ""),
        ("full connections after a late fault", "", "down=1 short halfway queued=251", Unclear, "queues"),
        ("spare connections after a late fault", "", "down=1 short halfway queued=250", Met, ""),
        ("a queue that has settled", "", "down=1 queued=900", Met, ""),
        ("a short run that has not recovered", "error_rate<=1% downtime_s=off", "down=1 short busy=999 idle", Met, ""),
        ("a short run that misses", "", "short errors=11", Missed, "error_rate<=0.01"),
        ("no fault, at the limit", "downtime_s<=1", "errors=10", Met, ""),
        ("no fault, beyond it", "downtime_s<=1", "errors=11", Missed, "error_rate<=0.01"),
        ("no fault, across it", "", "errors=1, errors=9", Unclear, "error_rate<=0.01"),
        ("20 times the error rate", "", "errors=0, errors=400", Unclear, "error_rate<=0.01"),
        ("more than 20 times", "", "errors=0, errors=401", Missed, "error_rate<=0.01"),
        ("20 times afterward", "error_rate<=1% downtime_s=off", "down=1 errors=900, down=1 late=400", Unclear, "error_rate<=0.01"),
        ("more than 20 times afterward", "", "down=1, down=1 late=401", Missed, "error_rate<=0.01"),
        ("20 times, as a success rate", "success_rate>=0.99", "errors=0, errors=400", Unclear, "success_rate>=0.99"),
        ("more, as a success rate", "success_rate>=0.99", "errors=0, errors=401", Missed, "success_rate>=0.99"),
        ("one error where none is allowed", "error_rate<=0%", "errors=0, errors=1", Missed, "error_rate<=0"),
        ("20 times a minimum", "error_rate>=1%", "errors=300", Met, ""),
        ("a count", "errors<=500", "down=1 errors=501", Missed, "errors<=500"),
        ("a count with the usual errors afterward", "errors<=500", "down=1 errors=500 early=9 late=9", Met, ""),
        ("a count with new errors afterward", "errors<=500", "down=1 errors=500 late=9", Unclear, "errors<=500"),
        ("a count under an endless fault", "errors<=500 downtime_s=off", "down=1 endless errors=1", Unclear, "errors<=500"),
        ("a bound from below", "errors>=5", "errors=4", Missed, "errors>=5"),
        ("an unknown metric", "utilization<=0.5", "errors=0", Unclear, "utilization<=0.5"),
    ];

    for (rule, slo, runs, verdict, deciding) in rows {
        // A row allows 10 s of downtime, unless it says otherwise.
        let slo = if slo.contains("downtime_s") {
            slo.to_owned()
        } else {
            format!("{slo} downtime_s<=10")
        };

        let result = point(&slo, runs).judge();
        let checks = result.checks.iter();
        let worst = checks.filter(|check| check.verdict() == verdict && verdict != Met);
        let names: Vec<String> = worst.map(|check| name(&check.limit)).collect();
        assert_eq!(
            (result.verdict(), &*names.join(" ")),
            (Some(verdict), deciding),
            "{rule}"
        );
    }
}

/// The run lasts 100 s. The failure timeout is 0.35 s, and the failover takes 1 s.
#[test]
fn a_run_that_ends_before_its_last_change_is_detected_is_unclear() {
    use SloVerdict::{Met, Unclear};
    let steady = "{ poisson.rate = '100/s' }";
    let trace = |length| format!("{{ trace = {{ file = 'f', length = '{length}' }} }}");
    for (times, arrivals, expected) in [
        ("at = '98650ms'", steady, Met),
        ("at = '98660ms'", steady, Unclear),
        ("at = '9s', for = '91s'", steady, Unclear),
        ("at = '99s'", &trace("99500ms"), Met),
        ("at = '9s'", &trace("200s"), Met),
        ("at = '99s'", &trace("200s"), Unclear),
    ] {
        let faults = format!("[{{ {times}, crash = {{}} }}]");
        let overrides = [("faults", &*faults), ("workload.arrivals", arrivals)];
        let overrides = overrides.map(|(key, value)| (key.to_owned(), value.to_owned()));
        let study = Study::parse(SCENARIO, &overrides, &|_| Err(String::new())).expect(times);
        let mut point = point("error_rate<=1%", "down=0");
        point.scenario = Arc::clone(&study.scenarios[0]);
        assert_eq!(
            point.judge().verdict(),
            Some(expected),
            "{times} {arrivals}"
        );
    }
}

#[test]
fn the_result_lists_only_the_limits_that_were_applied() {
    for (runs, expected) in [
        ("errors=0", "error_rate<=0.01 queues"),
        ("down=1", "error_rate<=0.01 downtime_s<=1 queues"),
    ] {
        let result = point("error_rate<=1%", runs).judge();
        let names: Vec<String> = result
            .checks
            .iter()
            .map(|check| name(&check.limit))
            .collect();
        assert_eq!(names.join(" "), expected);
    }
}

#[test]
fn a_baseline_that_keeps_all_faults_gives_no_limit_and_no_excuse() {
    let setup = "{ at = '0s', slow = {} }";
    let later = "{ at = '9s', crash = {} }";
    for (faults, expected, is_compared) in [
        (format!("[{setup}]"), "error_rate<=0.01 queues", false),
        (
            format!("[{setup}, {later}]"),
            "error_rate<=0.01 downtime_s<=1 queues",
            true,
        ),
    ] {
        let trace = "{ trace = { file = 'f', length = '100s' } }";
        let overrides = [("faults", &*faults), ("workload.arrivals", trace)];
        let overrides = overrides.map(|(key, value)| (key.to_owned(), value.to_owned()));
        let study = Study::parse(SCENARIO, &overrides, &|_| Err(String::new())).expect(&faults);
        let mut point = point("error_rate<=1%", "down=0 trace errors=50 late=50");
        point.scenario = Arc::clone(&study.scenarios[0]);
        let run = point.runs[0].outcome.as_mut().expect("a run");
        let incident = Arc::make_mut(run.incident.as_mut().expect("an incident"));
        incident.baseline.get_or_insert_default().measured = incident.afterward.clone();
        let result = point.judge();
        let names: Vec<String> = result
            .checks
            .iter()
            .map(|check| name(&check.limit))
            .collect();
        assert_eq!(names.join(" "), expected);
        assert_eq!(point.misses_slo_without_incident(), is_compared, "{faults}");
    }
}

#[test]
fn only_a_limit_of_the_slo_can_be_missed_without_the_incident() {
    for (slo, expected) in [("error_rate<=1%", false), ("p99<=50ms", true)] {
        let point = point(slo, "down=0 slow_before=23");
        assert_eq!(point.misses_slo_without_incident(), expected, "{slo}");
    }
}

#[test]
fn the_values_afterward_leave_out_the_incident() {
    let point = point("", "down=1 errors=900 late=250 mean=6");
    for (id, expected) in [
        (MetricId::SuccessRate, Some(0.75)),
        (MetricId::LatencyMsMean, Some(6.0)),
        (MetricId::Errors, None),
    ] {
        let reading = point.read_afterward(id.metric(), None);
        assert_eq!(reading.map(|it| it.estimate.mean), expected, "{id:?}");
    }
}

#[test]
fn growing_queues_make_the_downtime_a_lower_bound() {
    let downtime = point("", "down=3 growing").downtime().expect("an incident");
    assert_eq!((downtime.median_s, downtime.recovered_runs), (3.0, 0));
}

/// Returns a point like [`point`], whose scenario has no faults and these `arrivals`. Its servers can serve
/// 3,200 requests per second.
fn point_with_traffic(arrivals: &str, runs: &str) -> Point {
    let overrides = [("faults", "[]"), ("workload.arrivals", arrivals)];
    let overrides = overrides.map(|(key, value)| (key.to_owned(), value.to_owned()));
    let study = Study::parse(SCENARIO, &overrides, &|_| Err(String::new())).expect(arrivals);
    Point {
        scenario: Arc::clone(&study.scenarios[0]),
        ..point("", runs)
    }
}

#[test]
fn the_errors_of_an_overload_are_a_lower_bound_unless_the_trace_has_ended() {
    let light = "{ poisson.rate = '100/s' }";
    let overload = "{ poisson.rate = '4000/s' }";
    let trace = |length| format!("{{ trace = {{ file = 'f', length = '{length}' }} }}");

    // Under overload, 200 of 1,000 requests must fail. With two runs, the confidence interval
    // extends to each side of the mean by 6.35 times the difference between the runs.
    for (arrivals, runs, expected) in [
        (light, "errors=0", false),
        (light, "errors=0 growing", true),
        (light, "down=1 growing", true),
        (overload, "errors=199", true),
        (overload, "errors=201", false),
        (overload, "errors=193, errors=194", true),
        (overload, "errors=194, errors=195", false),
        (
            &trace("99s"),
            "down=1 trace errors=50 late=50 growing",
            false,
        ),
        (
            &trace("101s"),
            "down=1 trace errors=50 late=50 growing",
            true,
        ),
    ] {
        let point = point_with_traffic(arrivals, runs);
        let read = |id| point.read(id).expect("a value");
        let marks = [
            read(MetricId::Errors).estimate.is_lower_bound,
            read(MetricId::ErrorRate).estimate.is_lower_bound,
            read(MetricId::AfterwardErrorRate).estimate.is_lower_bound,
            read(MetricId::SuccessRate).is_upper_bound,
        ];
        assert_eq!(marks, [expected; 4], "{arrivals}: {runs}");

        for (metric, bound) in [
            ("success_rate", ">= 50%"),
            ("error_rate", "<= 50%"),
            ("errors", "<= 500"),
        ] {
            let bound = Expectation::parse(metric, bound).expect(bound);
            let verdicts = [Evidence::Mean, Evidence::Interval]
                .map(|evidence| point.check_bound(&bound, evidence).verdict());
            let verdict = if expected {
                SloVerdict::Unclear
            } else {
                SloVerdict::Met
            };
            assert_eq!(verdicts, [verdict; 2], "{metric} with {arrivals}: {runs}");
        }
    }
}

#[test]
fn growing_queues_settle_only_the_limits_that_are_already_missed() {
    let check = |runs, bound| {
        let bound = Expectation::parse("success_rate", bound).expect(bound);
        point("", runs)
            .check_bound(&bound, Evidence::Interval)
            .verdict()
    };
    assert_eq!(check("errors=20 growing", ">= 99%"), SloVerdict::Missed);
    assert_eq!(check("errors=20 growing", "<= 99%"), SloVerdict::Met);
    let result = point("success_rate>=0.9", "down=1 growing").judge();
    assert_eq!(result.checks[0].verdict(), SloVerdict::Unclear);
    // No error rate is above 100%.
    assert_eq!(
        point("", "errors=1000 growing").mean(MetricId::ErrorRate),
        Some(1.0)
    );
}

#[test]
fn only_a_limit_other_than_off_states_an_slo() {
    let explicit = ["", "p99=off", "p99=off errors<=5"].map(|slo| study(slo).has_slo());
    assert_eq!(explicit, [false, false, true]);
}

#[test]
fn any_count_or_share_is_far_beyond_its_limit_above_twenty_times() {
    for (id, limit, near, far) in [
        (MetricId::Errors, "<= 0", 0.0, 0.2),
        (MetricId::Lost, "<= 1", 20.0, 20.1),
        (MetricId::WastedShare, "<= 1%", 0.19, 0.21),
        (MetricId::CacheHitRatio, ">= 99%", 0.81, 0.79),
    ] {
        let bound = Expectation::parse(id.name(), limit).expect(limit);
        assert_eq!(
            [near, far].map(|mean| is_far_beyond(&bound, id, mean)),
            [false, true],
            "{id:?}"
        );
    }
}
