//! Tests the rules for systems with dependencies on invented metrics.

use sim_core::config::FRONT;
use sim_core::metrics::MetricId::{
    Amplification, Arrived, ErrorResponses, Full, Lost, RetriedTotal, SuccessRate, TimedOut,
    Utilization,
};
use sim_core::metrics::edges::EdgeMetric::{
    self, CallsPerRequest, ErrorRate, LatencyMsMean, LatencyMsP99, LoadShare, PoolRejectedRate,
};
use sim_core::metrics::edges::EdgeMetrics;
use sim_core::metrics::results::RunMetrics;
use sim_core::util::time::MILLISECOND;

use super::*;
use crate::analysis::diagnosis::{Blame, Cause, Status};
use crate::analysis::test_points::{
    Values, failures, metrics, point_with, scenario, with_services,
};

/// Values of an edge's metrics. If a metric occurs twice, the last value counts.
type EdgeValues<'a> = &'a [(EdgeMetric, f64)];

/// Returns a point with the named dependencies, which must be in the order of their numbers.
///
/// By default, an edge has 1,000 calls without queueing, which fail as often as the callee does.
fn graph(
    changes: &str,
    front: Values<'_>,
    dependencies: &[(&str, Values<'_>)],
    edges: &[EdgeValues<'_>],
) -> Point {
    let names: Vec<&str> = dependencies.iter().map(|(name, _)| *name).collect();
    let changes = with_services(&names, changes);
    let scenario = scenario(&changes);
    assert!(
        scenario
            .dependencies
            .iter()
            .map(|service| &service.name)
            .eq(&names)
    );
    let scoped: Vec<_> = dependencies
        .iter()
        .map(|(_, values)| metrics(values))
        .collect();
    let edges = scenario
        .edges()
        .into_iter()
        .enumerate()
        .map(|(index, edge)| {
            let success_rate = scoped[edge.callee - 1].value(SuccessRate).expect("a rate");
            let defaults = [
                (EdgeMetric::Calls, 1000.0),
                (CallsPerRequest, edge.calls_per_request),
                (ErrorRate, 1.0 - success_rate),
                (LatencyMsMean, edge.entries[0].config.latency_ns / 1e6),
                (LoadShare, 1.0),
            ];
            let values = edges.get(index).copied().unwrap_or_default();
            EdgeMetrics::from_values(defaults.iter().chain(values).copied())
        });
    let run = RunMetrics {
        edges: edges.collect(),
        scoped,
        ..metrics(front)
    };
    point_with(&changes, run)
}

/// Returns a point whose front tier calls `db`, which accepts 20 connections.
fn system(changes: &str, front: Values<'_>, database: Values<'_>, edge: EdgeValues<'_>) -> Point {
    let changes = format!("servers.0.calls = {{ to = 'db' }}\n{changes}");
    graph(&changes, front, &[("db", database)], &[edge])
}

/// Returns the problem of a point, unless it lies within one tier.
fn problem(point: &Point) -> Option<TierProblem> {
    let diagnosis = TierDiagnosis::for_point(point)?;
    Some(diagnosis.problem).filter(|problem| !matches!(problem, TierProblem::Local(_)))
}

/// Returns the metrics of a tier in which 10% of the requests end with `outcome`, plus `values`.
fn failing(outcome: MetricId, values: Values<'_>) -> Vec<(MetricId, f64)> {
    [&failures(outcome, 100.0), values].concat()
}

#[test]
fn a_dependency_is_the_origin_if_it_explains_most_errors() {
    for (calls, front, database, expected) in [
        ("each = 1", 0.999, 0.5, None),
        ("each = 1", 0.998, 0.5, Some(1)),
        ("each = 1", 0.5, 0.75, Some(0)),
        ("each = 1", 0.5, 0.74, Some(1)),
        ("each = 20", 0.82, 0.99, Some(1)),
        ("each = 0.1", 0.5, 0.0, Some(0)),
        ("optional = true", 0.5, 0.0, Some(0)),
    ] {
        let changes = format!("servers.0.calls.{calls}");
        let point = system(
            &changes,
            &[(SuccessRate, front)],
            &[(SuccessRate, database)],
            &[],
        );
        assert_eq!(
            failing_tier(&point),
            expected,
            "{calls}: {front} {database}"
        );
    }
}

#[test]
fn errors_behind_an_optional_call_are_not_the_origin() {
    let changes = "servers.0.calls = ['app', { to = 'ads', optional = true }]
        dependency.ads.servers.0.calls = { to = 'db' }";
    let (some, all) = (
        failing(ErrorResponses, &[]),
        failures(ErrorResponses, 1000.0),
    );
    let point = graph(
        changes,
        &some,
        &[("app", &some), ("ads", &all), ("db", &all)],
        &[],
    );
    assert_eq!(failing_tier(&point), Some(1));
}

#[test]
fn the_status_blames_a_failing_dependency() {
    let blame = |database: Values<'_>| {
        Status::for_point(&system("", &failing(ErrorResponses, &[]), database, &[]))?.blame
    };
    assert_eq!(
        blame(&failing(Lost, &[])),
        Some(Blame::Dependency("db".to_owned()))
    );
    assert_eq!(blame(&[]), Some(Blame::Cause(Cause::ServerErrors)));
}

#[test]
fn an_exhausted_pool_must_explain_most_failures() {
    for (is_optional, rejected, is_exhausted) in [
        (false, 0.051, true),
        (false, 0.049, false),
        (true, 0.1, false),
    ] {
        let pool = format!(
            "servers.0.calls = {{ to = 'db', limit = 2, when_full = 'fail', optional = {is_optional} }}"
        );
        let edge = [(ErrorRate, rejected), (PoolRejectedRate, rejected)];
        let expected = is_exhausted.then(|| TierProblem::PoolExhausted {
            dependency: "db".to_owned(),
            limit: 2,
        });
        assert_eq!(
            problem(&system(&pool, &failing(ErrorResponses, &[]), &[], &edge)),
            expected
        );
    }
}

#[test]
fn a_lost_sidecar_needs_one_load_balancer_per_caller() {
    for (balancers, crashed, is_sidecar) in
        [(4, "0..1", true), (3, "0..1", false), (4, "100%", false)]
    {
        let changes = format!(
            "dependency.db.nodes.count = {balancers}
             dependency.db.faults = [{{ at = '1s', node_crash.nodes = '{crashed}' }}]"
        );
        let expected = is_sidecar.then(|| TierProblem::LostSidecar {
            caller: FRONT.to_owned(),
        });
        let point = system(
            &changes,
            &failing(ErrorResponses, &[]),
            &failing(Lost, &[]),
            &[],
        );
        assert_eq!(problem(&point), expected);
    }
}

#[test]
fn a_retry_storm_names_the_tiers_that_retry() {
    for (front, database, retrying) in [
        (1.0, 1.5, &[][..]),
        (1.02, 1.51, &["db"]),
        (1.03, 1.51, &["db", FRONT]),
    ] {
        let expected = (!retrying.is_empty()).then(|| TierProblem::RetryStorm {
            amplification: database,
            retrying_tiers: retrying.iter().map(ToString::to_string).collect(),
        });
        let [front, database] =
            [front, database].map(|attempts| failing(ErrorResponses, &[(Amplification, attempts)]));
        assert_eq!(problem(&system("", &front, &database, &[])), expected);
    }
}

/// `cart` and `search` each call `db` once per client request, and their retries add more calls.
#[test]
fn one_callers_retries_can_starve_another() {
    let changes = "servers.0.calls = ['cart', { to = 'search', optional = true }]
        dependency.cart.servers.0.calls = { to = 'db' }
        dependency.search.servers.0.calls = { to = 'db' }";
    for (cart_retries, search_retries, utilization, is_starved) in [
        (0.0, 1.01, 0.71, true),
        (0.0, 0.99, 0.71, false),
        (0.0, 1.01, 0.7, false),
        (0.99, 2.0, 0.71, true),
        (1.01, 2.0, 0.71, false),
    ] {
        let calls = 2.0 + cart_retries + search_retries;
        let errors = failing(ErrorResponses, &[]);
        let database = [
            (Arrived, 1000.0 * calls),
            (Full, 100.0 * calls),
            (SuccessRate, 0.9),
            (Utilization, utilization),
        ];
        let [cart, search] =
            [cart_retries, search_retries].map(|retries| [(LoadShare, (1.0 + retries) / calls)]);
        let services = [
            ("cart", &errors[..]),
            ("search", &errors),
            ("db", &database),
        ];
        let point = graph(changes, &errors, &services, &[&[], &[], &cart, &search]);
        let shared = problem(&point).and_then(|problem| match problem {
            TierProblem::SharedDependency {
                retrying,
                retry_share,
                starved,
            } => {
                assert!((retry_share - search_retries / calls).abs() < 1e-9);
                Some([retrying, starved])
            }
            _ => None,
        });
        let expected = is_starved.then(|| ["search", "cart"].map(str::to_owned));
        assert_eq!(
            shared, expected,
            "{cart_retries} {search_retries} {utilization}"
        );
    }
}

/// The warm cache misses 10% of the requests.
#[test]
fn a_cache_is_cold_if_it_misses_twice_as_often_as_normal() {
    let cache = "workload.keys.uniform.count = 1000
        servers.0.cache.size = 900
        servers.0.calls.on_miss = true";
    let slow = "dependency.db.faults = [{ at = '1s', slow = { servers = '100%', factor = 9 } }]";
    for (faults, misses, outcome, is_cold) in [
        ("", 0.21, TimedOut, true),
        ("", 0.19, TimedOut, false),
        ("", 0.21, ErrorResponses, false),
        (slow, 0.21, TimedOut, false),
    ] {
        let (front, database) = (failing(ErrorResponses, &[]), failures(outcome, 500.0));
        let edge = [(CallsPerRequest, misses)];
        let point = system(&format!("{cache}\n{faults}"), &front, &database, &edge);
        let is_diagnosed = matches!(problem(&point), Some(TierProblem::ColdCache { .. }));
        assert_eq!(is_diagnosed, is_cold, "{faults} {misses} {outcome:?}");
    }
}

#[test]
fn misses_fill_the_pool_if_calls_mostly_wait_for_it() {
    let cache = "workload.keys.uniform.count = 1000
        servers.0.cache.size = 1000
        servers.0.calls.on_miss = true";
    for (pool_wait_ms, fills_pool) in [(50.0, false), (51.0, true)] {
        let edge = [
            (CallsPerRequest, 0.5),
            (LatencyMsMean, 100.0),
            (EdgeMetric::PoolWaitMsMean, pool_wait_ms),
        ];
        let expected = TierProblem::ColdCache {
            cache: FRONT.to_owned(),
            factor: None,
            fills_pool,
        };
        let point = system(cache, &failing(TimedOut, &[]), &[], &edge);
        assert_eq!(problem(&point), Some(expected));
    }
}

#[test]
fn a_timeout_must_exceed_the_timeout_and_the_p99_of_a_dependency() {
    let timeout_ns = 100 * MILLISECOND;
    let dependency = || "db".to_owned();
    let inversion = TierProblem::TimeoutInversion {
        timeout_ns,
        dependency: dependency(),
    };
    let slow = TierProblem::SlowDependency {
        timeout_ns,
        dependency: dependency(),
        p99_ns: 1e8,
        origin: None,
    };
    for (outcome, database_timeout_ms, retries, p99_ms, expected) in [
        (TimedOut, 100, 1.0, 99.0, Some(inversion)),
        (ErrorResponses, 100, 1.0, 99.0, None),
        (TimedOut, 99, 1.0, 99.0, None),
        (TimedOut, 100, 0.0, 99.0, None),
        (TimedOut, 100, 0.0, 100.0, Some(slow)),
    ] {
        let changes = format!(
            "workload.timeout = '100ms'
             dependency.db.workload.retries = {{ max = 1, attempt_timeout = '{database_timeout_ms}ms' }}"
        );
        let (database, edge) = ([(RetriedTotal, retries)], [(LatencyMsP99, p99_ms)]);
        let point = system(&changes, &failing(outcome, &[]), &database, &edge);
        assert_eq!(problem(&point), expected);
    }
}

/// A request normally takes 10 ms, and 6.5 ms for its call.
#[test]
fn servers_are_blocked_if_requests_hold_them_twice_as_long_as_normal() {
    for (outcome, call_ms, is_blocked) in
        [(Full, 22.9, false), (Full, 23.1, true), (Lost, 23.1, false)]
    {
        let point = system("", &failing(outcome, &[]), &[], &[(LatencyMsMean, call_ms)]);
        let is_diagnosed = matches!(
            problem(&point),
            Some(TierProblem::BlockedOnDependency { .. })
        );
        assert_eq!(is_diagnosed, is_blocked, "{outcome:?} {call_ms}");
    }
}

#[test]
fn blocking_is_traced_through_the_slowest_calls() {
    let changes = "servers.0.calls = ['app', { to = 'ads', optional = true }]
        dependency.ads.servers.0.calls = { to = 'db' }";
    // The calls to `ads` normally take 13 ms, and those to `db` 6.5 ms.
    for (database_ms, origin) in [(57.0, Some("db".to_owned())), (56.0, None)] {
        let edges: [EdgeValues<'_>; 3] = [
            &[(LatencyMsMean, 50.0)],
            &[(LatencyMsMean, 113.0)],
            &[(LatencyMsMean, database_ms)],
        ];
        let services = ["app", "ads", "db"].map(|name| (name, &[][..]));
        let expected = TierProblem::BlockedOnDependency {
            dependency: "ads".to_owned(),
            wait_ns: 113e6,
            is_optional_without_timeout: true,
            origin,
        };
        let point = graph(changes, &failing(Full, &[]), &services, &edges);
        assert_eq!(problem(&point), Some(expected));
    }
}

/// Four callers share the 20 connections.
#[test]
fn pools_are_oversubscribed_if_they_exceed_what_the_dependency_accepts() {
    let diagnose = |limit: u32, outcome| {
        let changes = format!("servers.0.calls.limit = {limit}");
        problem(&system(
            &changes,
            &failing(ErrorResponses, &[]),
            &failing(outcome, &[]),
            &[],
        ))
    };
    let oversubscribed = TierProblem::PoolOversubscribed(PoolOversubscription {
        dependency: "db".to_owned(),
        entry_keys: vec!["servers.0.calls".to_owned()],
        max_open: 24,
        accepted: 20,
        safe_pool_size: 5,
    });
    assert_eq!(diagnose(5, Full), None);
    assert_eq!(diagnose(6, Full), Some(oversubscribed));
    assert_eq!(diagnose(6, Lost), None);
}
