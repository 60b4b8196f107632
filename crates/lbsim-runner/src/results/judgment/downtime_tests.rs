//! Tests the default limit on the p99, and the baseline from which it follows, on small simulations.

use std::collections::BTreeSet;

use sim_core::config::FaultKind;
use sim_core::util::time::MILLISECOND;

use super::*;
use crate::execute::Executor;
use crate::results::censor::Censor;
use crate::results::simulate;
use crate::study::Study;

/// The servers can serve 800 requests per second, so 500 are spare. Requests hardly queue, and take 21 ms
/// with the network delay. The default limit on the p99 is therefore 42 ms.
const FLEET: &str =
    "duration = '20s'\nreplications = 1\npolicy = 'round_robin'\nbalancers.count = 1
    servers = [{ count = 4, concurrency = 4, service_time.constant.mean = '20ms' }]
    workload.arrivals.poisson.rate = '300/s'";

/// Simulates [`FLEET`] with one fault. `changes` are entries such as `seed = 2`, separated by semicolons.
fn simulate_fault(fault: &str, changes: &str) -> Point {
    let mut overrides = vec![("faults".to_owned(), format!("[{{ {fault} }}]"))];
    for change in changes.split_terminator("; ") {
        let (key, value) = change.split_once(" = ").expect(change);
        overrides.push((key.to_owned(), value.to_owned()));
    }

    let study = Study::parse(FLEET, &overrides, &|_| unreachable!()).expect(fault);
    let results = simulate(study, &Executor::new(Some(1))).expect("no trace");
    results.expect("not stopped").points.remove(0)
}

fn downtime_s(point: &Point) -> f64 {
    point.downtime().expect("an incident").median_s
}

/// Each fault starts at 5 s. If a fault leaves N requests waiting, the queues empty N / 500 s after its end.
#[test]
fn every_kind_of_fault_has_the_downtime_that_arithmetic_gives() {
    let two_nodes = "balancers.count = 2";
    let cache = "workload.keys.uniform.count = 40; servers.0.concurrency = 16; \
        servers.0.cache = { size = 40, initial = 'warm', miss_penalty.constant.mean = '40ms' }";
    #[rustfmt::skip]
    let rows = [
        ("for = '3s', crash.servers = 4", "", 3.0),
        ("for = '3s', fail_fast.servers = 4", "", 3.0),
        ("for = '8s', flap = { servers = 4, period = '4s' }", "", 4.0),
        ("for = '3s', network = { servers = 4, traffic = 'requests', delay = '15ms' }", "", 3.0),
        // A request takes 39 ms, which is within the limit, and then 45 ms.
        ("for = '3s', slow = { servers = 4, factor = 1.9 }", "servers.0.concurrency = 16", 0.0),
        ("for = '3s', slow = { servers = 4, factor = 2.2 }", "servers.0.concurrency = 16", 3.0),
        // No request fails, but 900 wait.
        ("for = '3s', pause.servers = 4", "heartbeat = 'off'", 4.8),
        // The bad requests occupy all workers for 2 s, so 600 requests wait.
        ("bad_requests = { count = 16, response.slow = '2s' }", "", 3.2),
        // The capacity falls to 200 requests per second, so 300 requests wait.
        ("for = '3s', concurrency = { servers = 4, limit = 1 }", "", 3.6),
        // The same, but they all wait at one server, which can spare only 125 requests per second afterward.
        ("for = '3s', drain.servers = 3", "", 5.4),
        ("restart = { servers = 3, batch = 3, down = '3s' }", "", 5.4),
        // 1,200 requests per second arrive, so 1,200 wait. The servers can keep up with 450 per second.
        ("for = '3s', spike.factor = 4", "", 5.4),
        ("for = '3s', spike.factor = 1.5", "", 0.0),
        // 2,300 requests arrive in 1 s, so 1,500 wait.
        ("reconnect = { clients = 2000, within = '1s' }", "", 4.0),
        // 160 entries are missing, and 300 requests per second refill them. After 2.5 s, 1% of the requests miss.
        ("flush_cache.servers = 4", cache, 2.5),
        // These last until the end of the run.
        ("remove.servers = 3", "", 15.0),
        ("add = { speed = 0.25, concurrency = 64 }", "", 15.0),
        // The failover takes 1 s.
        ("balancer_crash = {}", two_nodes, 1.0),
        // These affect no request.
        ("balancer_leave = {}", two_nodes, 0.0),
        ("balancer_join = {}", two_nodes, 0.0),
        ("registry_crash = {}", "design = 'registry'", 0.0),
        ("lie = {}", "", 0.0),
        ("inconsistent = {}", "", 0.0),
    ];

    let mut kinds = BTreeSet::new();
    let mut problems = Vec::new();
    for (fault, changes, expected_s) in rows {
        let point = simulate_fault(&format!("at = '5s', {fault}"), changes);
        kinds.insert(point.scenario.faults[0].kind.name());

        let actual_s = downtime_s(&point);
        if (actual_s - expected_s).abs() > 0.1 * expected_s {
            problems.push(format!("{fault}: {actual_s} s"));
        }
    }
    assert_eq!(problems, [""; 0]);
    assert_eq!(kinds, FaultKind::WORDS.iter().copied().collect());
}

/// For 3 s, each request takes 61 ms.
#[test]
fn a_stated_percentile_or_off_replaces_the_default_limit_and_its_baseline() {
    let fault =
        "at = '5s', for = '3s', network = { servers = 4, traffic = 'requests', delay = '20ms' }";
    for (slo, expected_s, has_baseline) in [
        ("slo.errors = '<= 5'", 3.0, true),
        ("slo.p50 = 'off'", 3.0, true),
        ("slo.p99 = 'off'", 0.0, false),
        ("slo.p99 = '<= 80ms'", 0.0, false),
        ("slo.p50 = '<= 50ms'", 3.0, false),
    ] {
        let point = simulate_fault(fault, slo);
        let incident = point.incident().expect("an incident");
        assert!((downtime_s(&point) - expected_s).abs() < 0.1, "{slo}");
        assert_eq!(incident.baseline.is_some(), has_baseline, "{slo}");
    }
}

#[test]
fn a_permanent_fault_at_0_s_is_compared_with_a_run_without_it() {
    let point = simulate_fault("at = '0s', slow = { servers = 4, factor = 2.5 }", "");
    assert!(downtime_s(&point) > 19.9);
}

/// The baseline keeps the first fault, and so is down until the end.
#[test]
fn an_outage_from_0_s_counts_although_a_later_fault_ends_it() {
    for (outage, repair) in [
        ("crash.servers = 4", "add.count = 4"),
        (
            "fail_fast.servers = 4",
            "remove.servers = 4 }, { at = '10s', add.count = 4",
        ),
    ] {
        let faults = format!("at = '0s', {outage} }}, {{ at = '10s', {repair}");
        let downtime_s = downtime_s(&simulate_fault(&faults, ""));
        assert!(
            (9.9..11.0).contains(&downtime_s),
            "{outage}: {downtime_s} s"
        );
    }
}

/// Without a queue, servers at 90% load reject over 10% of the requests.
#[test]
fn the_errors_of_the_baseline_are_no_downtime_but_still_miss_the_slo() {
    let changes = "servers.0.backlog = 0; workload.arrivals.poisson.rate = '720/s'; \
        policy = 'random'; slo.downtime = '<= 1s'";
    let point = simulate_fault("at = '5s', slow.factor = 1", changes);

    let downtime = point.downtime().expect("an incident");
    assert_eq!((downtime.max_s, downtime.recovered_runs), (0.0, 0));
    assert_eq!(point.judge().verdict(), Some(SloVerdict::Missed));
    assert!(point.misses_slo_without_incident());
}

/// Each server pauses for 1 s about every 200 s, which is too rare to affect the p99 of the whole run.
#[test]
fn the_slow_periods_of_the_baseline_are_no_downtime() {
    let changes = "duration = '200s'; heartbeat = 'off'; \
        servers.0.pauses = { rate = '0.005/s', length.constant.mean = '1s' }";
    let point = simulate_fault("at = '5s', for = '3s', pause.servers = 4", changes);

    let later_p99_ns = &point.incident().expect("an incident").timeline.p99_ns[10..];
    assert!(later_p99_ns.iter().any(|ns| *ns > 900 * MILLISECOND));
    assert!((downtime_s(&point) - 4.8).abs() < 0.4);
}

/// The fleet is busy and has a long tail, so a part of the baseline would show neither its p99 nor its bursts.
#[test]
fn the_baseline_of_a_busy_fleet_has_all_requests_of_the_run() {
    let fleet = "duration = '30s'; workload.arrivals.poisson.rate = '8000/s'; servers.0 = \
        { count = 30, concurrency = 8, service_time.quantiles = { mean = '20ms', p99 = '200ms' } }";
    let point = simulate_fault("at = '4s', slow.factor = 1", fleet);

    let incident = point.incident().expect("an incident");
    let arrived = point.observed(MetricId::Arrived) as u64;
    assert_eq!(incident.unaffected().count, arrived);
    assert_eq!(incident.downtime_ns(), 0);

    let limit_ns = incident.limits.last().and_then(|it| it.p99_limit_ns());
    let limit_ms = limit_ns.expect("a limit") as f64 / MILLISECOND as f64;
    let factor = limit_ms / point.observed(MetricId::LatencyMsP99);
    assert!((factor - 2.0).abs() < 0.01, "{factor}");
}

/// Service times are exponential, so the default limit is about 2 x 100 ms x ln 100 = 920 ms. For 10 s, they
/// are 2.5 times as long, and exp(-920 / 250) = 2.5% of the requests exceed that limit. These are only
/// about 38 requests, so chance can end the outage early.
#[test]
fn a_mild_slowdown_has_the_same_downtime_in_runs_of_any_length() {
    let fleet = "workload.arrivals.poisson.rate = '150/s'; \
        servers.0 = { count = 4, concurrency = 64, service_time.exponential.mean = '100ms' }";
    for duration in ["40s", "120s", "400s"] {
        let changes = format!("{fleet}; duration = '{duration}'");
        for (factor, expected_s) in [(2.5, 5.0..10.5), (1.0, 0.0..0.001)] {
            let fault =
                format!("at = '5s', for = '10s', slow = {{ servers = 4, factor = {factor} }}");
            let actual_s = downtime_s(&simulate_fault(&fault, &changes));
            assert!(
                expected_s.contains(&actual_s),
                "{duration}, {factor}x: {actual_s} s"
            );
        }
    }
}

/// One of 200 servers gets 2 of 400 requests per second. That is 0.5%, and so no downtime.
#[test]
fn rare_errors_that_never_end_meet_a_limit_on_their_rate_but_not_on_their_number() {
    use SloVerdict::{Met, Unclear};
    let fleet = "servers.0.count = 200; workload.arrivals.poisson.rate = '400/s'; heartbeat = 'off'; \
        clients.timeout = '1s'; slo.errors = '<= 100'";
    let retries = "retries = { max = 1 }; timeouts.attempt = '200ms'; slo.p99 = '<= 1s'";
    for (fault, more, expected_errors, expected) in [
        ("crash.mode = 'hang'", "", 30.0, Unclear),
        ("crash = {}", "", 30.0, Unclear),
        ("fail_fast = {}", "", 30.0, Unclear),
        (
            "fail_fast = { servers = 2, share = 0.5 }",
            "",
            30.0,
            Unclear,
        ),
        ("for = '5s', crash.mode = 'hang'", "", 10.0, Met),
        ("for = '5s', fail_fast = {}", "", 10.0, Met),
        ("crash.mode = 'hang'", retries, 0.0, Met),
    ] {
        let point = simulate_fault(&format!("at = '5s', {fault}"), &format!("{fleet}; {more}"));
        let errors = point.read(MetricId::Errors).expect("a value").estimate;
        assert!(
            (errors.mean - expected_errors).abs() <= 0.3 * expected_errors,
            "{fault}: {errors:?}"
        );
        assert_eq!(errors.is_lower_bound, expected == Unclear, "{fault}");
        assert!(point.mean(MetricId::ErrorRate).is_some(), "{fault}");

        for check in point.judge().checks {
            let is_on_count = check.limit.is_on(MetricId::Errors);
            assert_eq!(
                check.verdict(),
                if is_on_count { expected } else { Met },
                "{fault}"
            );
        }
    }
}

/// Simulates a fault at 5 s in a fleet of 200 servers, each of which gets 2 requests per second.
fn simulate_rare_errors(fault: &str, changes: &str) -> Point {
    let fleet = "servers.0.count = 200; workload.arrivals.poisson.rate = '400/s'; clients.timeout = '100ms'";
    simulate_fault(
        &format!("at = '5s', {fault}"),
        &format!("{fleet}; {changes}"),
    )
}

/// Checks the number of errors of [`simulate_rare_errors`] to within 30%, and whether the number is a lower bound.
fn check_rare_errors(fault: &str, changes: &str, expected: f64, is_lower_bound: bool) {
    let point = simulate_rare_errors(fault, changes);
    let errors = point.read(MetricId::Errors).expect("a value").estimate;

    let is_close = (errors.mean - expected).abs() <= 0.3 * expected;
    assert!(is_close, "{fault}; {changes}: {errors:?}");
    assert_eq!(errors.is_lower_bound, is_lower_bound, "{fault}; {changes}");
}

/// Returns the settings with which only outlier detection notices a failure, after two errors.
fn eject_for(time: &str) -> String {
    format!(
        "heartbeat = 'off'; outlier_detection = {{ consecutive_failures = 2, base_time = '{time}', interval = '1s' }}"
    )
}

/// A faulty server that stays in use gets 30 requests until the run ends at 20 s.
#[test]
fn rare_errors_keep_growing_only_if_a_lasting_fault_causes_them() {
    // The limit on the p99 replaces the baseline, and the few requests before the fault prove no rise in the errors.
    let undetected = "heartbeat = 'off'; discovery.delay = 'never'; slo.p99 = '<= 1s'";
    for fault in [
        "crash.mode = 'hang'",
        "fail_fast = {}",
        "pause = {}",
        "remove = {}",
        "slow.factor = 10",
    ] {
        check_rare_errors(fault, undetected, 30.0, true);
    }
    check_rare_errors("add.speed = 0.1", "", 30.0, true);

    // Of the 6,800 requests after the warm-up, e^-5 or 0.7% time out anyway, and the fault adds no error.
    let usual_timeouts = "servers.0.service_time = { exponential.mean = '20ms' }";
    check_rare_errors("add = {}", usual_timeouts, 48.0, false);

    // One request blocks a server until 19 s, so the errors reach into the time afterward, but they end.
    let bad_request = "bad_requests = { count = 1, response.slow = '14s' }";
    check_rare_errors(bad_request, "servers.0.concurrency = 1", 28.0, false);
}

/// The run ends at 20 s, so an ejection of 60 s covers all the time afterward.
#[test]
fn rare_errors_are_final_only_if_their_server_never_returns() {
    let [brief_ejection, long_ejection] = ["1s", "60s"].map(eject_for);
    let static_list = format!("{long_ejection}; discovery.delay = 'never'");
    let retries = format!("{long_ejection}; retries = {{ max = 1 }}; balancers.count = 2");
    let retries_of_refusals =
        format!("{brief_ejection}; retries = {{ max = 1, on = ['refused'] }}");
    let oracle = format!("{long_ejection}; view.oracle = true");
    let heartbeats = "heartbeat = { interval = '200ms', failure_timeout = '1s' }";
    let both =
        format!("{long_ejection}; heartbeat = {{ interval = '1s', failure_timeout = '4s' }}");

    // Server 0 fails its requests for 5 s, and a permanent fault causes no errors.
    let temporary = "for = '5s', fail_fast.servers = '0..1'";
    let [same_is_slow, other_is_slow, other_crashes] = [
        "slow = { servers = '0..1', factor = 2 }",
        "slow = { servers = '1..2', factor = 2 }",
        "crash.servers = '1..2'",
    ]
    .map(|permanent| format!("{temporary} }}, {{ at = '5s', {permanent}"));

    #[rustfmt::skip]
    let rows = [
        // Each ejection lasts 1 s longer than the last, so five of them begin, each after two errors.
        ("crash.mode = 'hang'", brief_ejection.as_str(), 10.0, true),
        ("crash.mode = 'hang'", &long_ejection, 2.0, true),
        ("crash = {}", &long_ejection, 2.0, true),
        ("fail_fast = {}", &long_ejection, 2.0, true),
        ("slow.factor = 10", &long_ejection, 2.0, true),
        ("add.speed = 0.1", &long_ejection, 2.0, true),
        ("pause = {}", &long_ejection, 2.0, true),
        ("remove = {}", &static_list, 2.0, true),
        // A run cannot show that retries will hide all later refusals of the crashed server.
        (&other_crashes, &retries_of_refusals, 4.0, true),
        // Each of the five failures goes unnoticed for 1 s.
        ("flap = { period = '3s', up = 0.5 }", heartbeats, 10.0, true),
        // The fault that causes the errors ends.
        ("for = '5s', crash.mode = 'hang'", &long_ejection, 2.0, false),
        ("for = '5s', fail_fast = {}", &long_ejection, 2.0, false),
        (&other_is_slow, &long_ejection, 2.0, false),
        (&same_is_slow, &brief_ejection, 4.0, false),
        // Retries hide the errors of the ejected server. A load balancer loses its requests for 1 s.
        ("fail_fast = {} }, { at = '5s', balancer_crash = {}", &retries, 200.0, false),
        // The load balancer knows that the server is down.
        ("crash.mode = 'hang'", heartbeats, 2.0, false),
        ("crash.mode = 'hang'", &both, 2.0, false),
        ("fail_fast.servers = '0..1' }, { at = '8s', crash.servers = '0..1'", &oracle, 2.0, false),
    ];
    for (fault, detection, errors, is_lower_bound) in rows {
        check_rare_errors(fault, detection, errors, is_lower_bound);
    }
}

/// The ejection ends between 17 and 19.5 s. Since 10 s, the traffic has been too low to reach the slow server again.
#[test]
fn rare_errors_keep_growing_if_their_server_has_only_just_returned() {
    let faults = "slow.factor = 10 }, { at = '10s', spike.factor = 0.01";
    let nginx = "heartbeat = 'off'; timeouts.attempt = '50ms'; retries.max = 0; \
        policy = { nginx_random_two.fail_timeout = '12s' }";

    check_rare_errors(faults, &eject_for("12s"), 2.0, true);
    check_rare_errors(faults, nginx, 1.0, true);
}

/// NGINX tries the hung server about every 2.5 s, and retries hide the four of five requests that are idempotent.
/// Some runs therefore have only early errors. A run without any error cannot show that errors continue.
#[test]
fn rare_errors_keep_growing_although_retries_hide_the_latest_failures() {
    let nginx = "heartbeat = 'off'; timeouts.attempt = '50ms'; policy = { nginx_random_two.fail_timeout = '2s' }; \
        retries = { max = 1, on = ['refused', 'timed_out'], non_idempotent = ['refused'] }";

    let mut runs_with_only_early_errors = 0;
    for seed in 1..=8 {
        let point = simulate_rare_errors("crash.mode = 'hang'", &format!("{nginx}; seed = {seed}"));
        let errors = point.read(MetricId::Errors).expect("a value").estimate;
        assert_eq!(errors.is_lower_bound, errors.mean > 0.0, "seed {seed}");

        if errors.mean > 0.0 && point.mean(MetricId::AfterwardErrorRate) == Some(0.0) {
            runs_with_only_early_errors += 1;
        }
    }
    assert!(runs_with_only_early_errors > 0);
}

/// A hung server gets a quarter of the requests. They time out after 1 s, so each outage lasts about 1 s. The run ends at
/// 20 s, and no outage lies in the time afterward, which begins at 15 s.
#[test]
fn the_downtime_is_final_only_if_no_return_of_an_ejected_server_repeats_the_outage() {
    let [brief_ejection, long_ejection] = ["6s", "60s"]
        .map(|time| format!("{}; outlier_detection.max_ejected = '25%'", eject_for(time)));
    let heartbeats = "heartbeat = { interval = '200ms', failure_timeout = '1s' }";

    #[rustfmt::skip]
    let rows = [
        // The server returns at about 12 s, and its second ejection lasts beyond the end of the run.
        ("crash.mode = 'hang'", brief_ejection.as_str(), 2.0, true),
        // The run ends before the server returns.
        ("crash.mode = 'hang'", &long_ejection, 1.0, true),
        ("for = '5s', crash.mode = 'hang'", &long_ejection, 1.0, false),
        ("crash.mode = 'hang'", heartbeats, 1.0, false),
    ];
    for (fault, detection, expected_s, is_lower_bound) in rows {
        let changes = format!("clients.timeout = '1s'; {detection}");
        let point = simulate_fault(&format!("at = '5s', {fault}"), &changes);
        assert_eq!(point.mean(MetricId::AfterwardErrorRate), Some(0.0));

        let downtime = point.downtime().expect("an incident");
        let is_close = (downtime.median_s - expected_s).abs() <= 0.2 * expected_s;
        assert!(is_close, "{fault}; {detection}: {downtime:?}");
        assert_eq!(
            downtime.is_censored(),
            is_lower_bound,
            "{fault}; {detection}"
        );
    }
}

/// The fleet gets 1,000 requests per second and can serve 800, so the wait reaches the timeout of 1 s after 4 s.
#[test]
fn a_fault_that_ends_a_violation_does_not_excuse_it() {
    use SloVerdict::{Met, Missed};
    let fleet = "workload.arrivals.poisson.rate = '1000/s'; clients.timeout = '1s'; \
        policy = 'least_connections'; slo.error_rate = '<= 1%'; slo.downtime = '<= 10s'";
    for (at, more, expected) in [
        ("10s", "", Missed),
        ("10s", "slo.p99 = '<= 2s'", Missed),
        // The errors of 6 s are within 10% of this run.
        (
            "10s",
            "duration = '100s'; slo.error_rate = '<= 10%'",
            Missed,
        ),
        // The errors begin after the fault, but before the new servers are known.
        (
            "2s",
            "heartbeat = 'off'; discovery.delay = '8s'; duration = '40s'",
            Missed,
        ),
        // The new servers prevent all errors.
        ("2s", "", Met),
        ("0s", "", Met),
    ] {
        let fault = format!("at = '{at}', add.count = 4");
        let point = simulate_fault(&fault, &format!("{fleet}; {more}"));
        let result = point.judge();

        assert!(point.misses_slo_without_incident(), "{at} {more}");
        assert_eq!(result.verdict(), Some(expected), "{at} {more}");
        assert_eq!(
            result
                .checks
                .iter()
                .all(|it| it.span != Span::WithoutIncident),
            expected == Met,
            "{at} {more}"
        );
    }
}

/// At 102% load, 2% of the requests must fail once the queues are full. The queues grow too slowly to show
/// in the last 2 s.
#[test]
fn a_late_fault_does_not_hide_an_overload() {
    for (per_s, is_met) in [(816, false), (600, true)] {
        let changes =
            format!("workload.arrivals.poisson.rate = '{per_s}/s'; slo.error_rate = '<= 1%'");
        let point = simulate_fault("at = '18s', slow.factor = 1", &changes);
        assert_eq!(point.judge().verdict() == Some(SloVerdict::Met), is_met);
        assert_eq!(Censor::new(&point).has_growing_errors(), !is_met);
    }
}
