//! Tests the predictions on a front tier of four servers with a concurrency of 8.

use lbsim_runner::study::Study;
use sim_core::util::time::MILLISECOND;

use super::*;
use crate::analysis::test_points::{scenario, with_services};

/// Returns a scenario in which the front tier calls `db` directly and through `app`.
fn diamond(changes: &str) -> Study {
    let calls = "servers.0.calls = ['app', 'db']\ndependency.app.servers.0.calls = { to = 'db' }";
    scenario(&with_services(
        &["app", "db"],
        &format!("{calls}\n{changes}"),
    ))
}

fn chain(changes: &str) -> Study {
    diamond(&format!("servers.0.calls = {{ to = 'app' }}\n{changes}"))
}

fn assert_amplification(front: &Scenario, expected: f64) {
    let loads = ServiceLoad::all(front);
    let actual = loads.last().expect("a service").max_amplification;
    assert!((actual - expected).abs() < 1e-9, "{actual} {expected}");
}

/// The database retries once, which doubles the attempts.
#[test]
fn retries_of_all_tiers_multiply() {
    for (front_retries, expected) in [
        ("max = 2", 6.0),
        ("max = 2, on = ['refused']", 2.0),
        ("max = 2, budget = 0.5", 3.0),
        // Only three other servers can be tried.
        ("max = 9, avoid = 'tried'", 8.0),
    ] {
        let changes = format!(
            "workload.retries = {{ {front_retries} }}\ndependency.db.workload.retries.max = 1"
        );
        assert_amplification(&chain(&changes), expected);
    }
}

#[test]
fn retries_multiply_only_the_calls_whose_errors_they_see() {
    let retries = "dependency.app.workload.retries.max = 2";
    // Of the two calls per request, the one through `app` is made three times.
    assert_amplification(&diamond(retries), 2.0);
    let optional = format!("{retries}\ndependency.app.servers.0.calls.optional = true");
    assert_amplification(&diamond(&optional), 1.0);
}

#[test]
fn the_limit_is_the_service_or_pool_that_saturates_first() {
    let large_app = "dependency.app.servers.0.concurrency = 100";
    for (changes, service, pool_to) in [
        (String::new(), "app", None),
        (large_app.to_owned(), "db", None),
        (
            format!("{large_app}\nservers.0.concurrency = 1"),
            "front",
            None,
        ),
        (
            format!("{large_app}\nservers.0.calls.1.limit = 1"),
            "front",
            Some("db"),
        ),
    ] {
        let front = diamond(&changes);
        let expected = CapacityLimit {
            service: service.to_owned(),
            pool_to: pool_to.map(str::to_owned),
        };
        assert_eq!(CapacityLimit::find(&front), Some(expected), "{changes}");
        let loads = ServiceLoad::all(&front).into_iter();
        let capacities = loads.map(|load| load.capacity_per_s / load.visits);
        let ratio = capacities.fold(f64::MAX, f64::min) / front.capacity_per_s();
        assert!((ratio - 1.0).abs() < 1e-9, "{changes}: {ratio}");
    }
    assert_eq!(CapacityLimit::find(&scenario("")), None);
}

#[test]
fn a_proxy_with_a_concurrency_limit_has_a_capacity() {
    let is_unlimited = |group: &str| is_unlimited_proxy(&chain(&format!("servers = [{group}]")));
    assert!(is_unlimited("{ calls = 'app' }"));
    for (concurrency, passes_errors) in [(9999, true), (10_000, false)] {
        assert!(!is_unlimited(&format!(
            "{{ concurrency = {concurrency}, service_time.constant.mean = '1ms', \
             calls = {{ to = 'app', passes_errors = {passes_errors} }} }}"
        )));
    }
}

#[test]
fn an_outer_timeout_must_cover_the_inner_one_with_its_retries() {
    let retries = |more: &str| format!("retries = {{ max = 2, attempt_timeout = '100ms'{more} }}");
    for (inner, inner_ms, inner_attempts) in [
        ("timeout = '100ms'".to_owned(), 100, 1),
        (retries(""), 300, 3),
        (retries(", on = ['refused']"), 100, 1),
        // The database has two servers.
        (retries(", avoid = 'tried'"), 200, 2),
        (retries(", deadline = '200ms'"), 200, 2),
        (retries(", deadline = '201ms'"), 300, 3),
        (
            retries(", backoff = { base = '10ms', max = '15ms' }"),
            325,
            3,
        ),
        (retries("") + ", timeout = '150ms'", 150, 2),
    ] {
        // `app` has no timeout, so the front tier waits for the database.
        let warnings = |outer_ms: u64| {
            CallWarning::all(&chain(&format!(
                "workload.timeout = '{outer_ms}ms'\ndependency.db.workload = {{ {inner} }}"
            )))
        };
        let expected = CallWarning::TimeoutInversion(TimeoutInversion {
            outer: "front".to_owned(),
            outer_ns: (inner_ms - 1) * MILLISECOND,
            inner: "db".to_owned(),
            inner_ns: inner_ms * MILLISECOND,
            inner_attempts,
        });
        assert_eq!(warnings(inner_ms - 1), [expected], "{inner}");
        assert_eq!(warnings(inner_ms), [], "{inner}");
    }
}

#[test]
fn a_timeout_is_compared_with_the_nearest_one_on_each_path() {
    let timeouts = "workload.retries = { max = 0, attempt_timeout = '2s' }
        dependency.app.workload.timeout = '1s'
        dependency.db.workload.timeout = '3s'";
    let outer = |front: Study| -> Vec<String> {
        let inversions = TimeoutInversion::all(&front, &front.edges()).into_iter();
        inversions.map(|inversion| inversion.outer).collect()
    };
    assert_eq!(outer(chain(timeouts)), ["app"]);
    assert_eq!(outer(diamond(timeouts)), ["front", "app"]);
}

/// The database accepts 20 connections. `app` has two servers with a concurrency of 4.
#[test]
fn the_pools_of_all_callers_add_up() {
    for (app_calls, max_open) in [
        ("limit = 2", None),
        ("limit = 3", Some(22)),
        ("limit = 50", Some(24)),
        ("limit = 50, each = 3", Some(24)),
        ("limit = 50, each = 3, parallel = true", Some(40)),
        ("each = 1", None),
    ] {
        let front = diamond(&format!(
            "servers.0.calls.1.limit = 4
             dependency.app.servers.0.calls = {{ to = 'db', {app_calls} }}"
        ));
        let expected = max_open.map(|max_open| {
            CallWarning::PoolOversubscription(PoolOversubscription {
                dependency: "db".to_owned(),
                entry_keys: vec![
                    "servers.0.calls.1".to_owned(),
                    "dependency.app.servers.0.calls".to_owned(),
                ],
                max_open,
                accepted: 20,
                safe_pool_size: 3,
            })
        });
        assert_eq!(CallWarning::all(&front).pop(), expected, "{app_calls}");
    }
}

#[test]
fn a_cache_that_saves_no_call_gets_a_warning() {
    let warnings = |on_miss: bool| {
        CallWarning::all(&chain(&format!(
            "workload.keys.uniform.count = 100
             servers.0.cache = {{ size = 10, miss_penalty.constant.mean = '1ms' }}
             servers.0.calls.on_miss = {on_miss}"
        )))
    };
    let expected = CallWarning::CallsOnCacheHit {
        service: "front".to_owned(),
        key: "servers.0.calls".to_owned(),
    };
    assert_eq!(warnings(false), [expected]);
    assert_eq!(warnings(true), []);
}

#[test]
fn a_pool_that_rejects_part_of_a_fan_out_gets_a_warning() {
    for (keys, has_warning) in [
        ("each = 2.5, parallel = true, when_full = 'fail'", true),
        ("each = 2, parallel = true, when_full = 'fail'", false),
        ("each = 3, parallel = true", false),
        ("each = 3, when_full = 'fail'", false),
    ] {
        let front = chain(&format!(
            "servers.0.calls = {{ to = 'app', limit = 2, {keys} }}"
        ));
        let warning = CallWarning::PoolSmallerThanFanOut {
            key: "servers.0.calls".to_owned(),
            calls: 3,
        };
        assert_eq!(
            CallWarning::all(&front),
            Vec::from_iter(has_warning.then_some(warning)),
            "{keys}"
        );
    }
}

#[test]
fn a_service_is_optional_if_every_path_has_an_optional_call() {
    let optional = "servers.0.calls.0.optional = true";
    assert!(is_optional(&chain(optional), 2));
    assert!(!is_optional(&diamond(optional), 2));
}

#[test]
fn an_optional_call_needs_a_timeout() {
    let optional = "dependency.app.servers.0.calls.optional = true";
    let expected = CallWarning::OptionalCallWithoutTimeout {
        dependency: "db".to_owned(),
    };
    assert_eq!(CallWarning::all(&chain(optional)), [expected]);
    let with_timeout = format!("{optional}\ndependency.db.workload.timeout = '1s'");
    assert_eq!(CallWarning::all(&chain(&with_timeout)), []);
}
