//! Tests the rules on invented metrics, on both sides of each threshold.
//!
//! The base scenario has four servers with 8 workers each, two load balancers and heartbeats. It
//! gets 1,000 requests in 100 s.

#![allow(
    clippy::enum_glob_use,
    reason = "the tables are easier to read without prefixes"
)]

use std::sync::Arc;

use lbsim_runner::results::Point;
use sim_core::metrics::MetricId::{self, *};
use sim_core::metrics::worst_period::WorstPeriod;
use sim_core::model::failure::FailureKind;
use sim_core::model::result::{Counts, Outcome, RunResult, SeriesBin};
use sim_core::util::time::SECOND;

use crate::analysis::diagnosis::{Cause, Diagnosis, Evidence, Observations, Remedy, ScalingLimit};
use crate::analysis::test_points::{Values, failures, point};

const ONE_CRASH: &str = "faults = [{ at = '1s', crash.servers = '0..1' }]";
const THREE_CRASH: &str = "faults = [{ at = '1s', crash.servers = '0..3' }]";
const ONE_HANGS: &str = "faults = [{ at = '1s', crash = { servers = '0..1', mode = 'hang' } }]";
const ONE_ERRS: &str = "faults = [{ at = '1s', fail_fast.servers = '0..1' }]";
const NO_HEARTBEATS: &str = "heartbeat = 'off'";
/// The servers can handle exactly the 10 req/s that arrive.
const AT_CAPACITY: &str = "servers.0.service_time.constant.mean = '3200ms'";

/// Returns a point in which 12.5% of requests end with `outcome`.
fn failing(changes: &[&str], outcome: MetricId, values: Values<'_>) -> Point {
    point(
        &changes.join("\n"),
        &[&failures(outcome, 125.0), values].concat(),
    )
}

fn cause(changes: &[&str], outcome: MetricId, values: Values<'_>) -> Option<Cause> {
    Some(Diagnosis::for_violation(&failing(changes, outcome, values))?.cause())
}

/// Checks that `expected` is the cause if the metric `id` is `inside`, but not if it is `outside`.
#[track_caller]
fn check_boundary(
    expected: Cause,
    (changes, outcome, values): (&[&str], MetricId, Values<'_>),
    (id, outside, inside): (MetricId, f64, f64),
) {
    let cause = |value| cause(changes, outcome, &[values, &[(id, value)]].concat());
    assert_eq!(cause(inside), Some(expected), "{id:?} = {inside}");
    assert_ne!(cause(outside), Some(expected), "{id:?} = {outside}");
}

#[test]
fn without_evidence_only_the_failure_is_named_and_nothing_is_suggested() {
    for (outcome, expected) in [
        (Full, Cause::FullServers),
        (Rejected, Cause::NoServerAvailable),
        (TimedOut, Cause::Timeouts),
        (InFlight, Cause::Unfinished),
        (ErrorResponses, Cause::ServerErrors),
    ] {
        let diagnosis = Diagnosis::for_point(&failing(&[], outcome, &[])).expect("a diagnosis");
        assert_eq!(
            (diagnosis.cause(), diagnosis.remedies()),
            (expected, &[][..])
        );
    }
    assert_eq!(Diagnosis::for_violation(&point("", &[])), None);
}

#[test]
fn a_counter_must_explain_most_of_the_failures() {
    let partition = "faults = [{ at = '1s', partition = { a.nodes = '0..1', b.servers = '0..1' } }]
         workload.timeout = '1s'";
    for (expected, changes, outcome, id) in [
        (
            Cause::RequestLimit,
            "max_requests = 5",
            Rejected,
            OverLimitTotal,
        ),
        (
            Cause::RetriesDenied,
            ONE_ERRS,
            ErrorResponses,
            RetriesDeniedTotal,
        ),
        (Cause::LoadShedding, "", Full, ShedTotal),
        (Cause::HungServer, ONE_HANGS, TimedOut, DispatchedDeadTotal),
        (Cause::Partition, partition, TimedOut, DispatchedCutTotal),
    ] {
        check_boundary(expected, (&[changes], outcome, &[]), (id, 62.5, 63.0));
    }
}

#[test]
fn overloads_are_told_apart() {
    let overload = (&[AT_CAPACITY][..], Full, &[][..]);
    check_boundary(Cause::Overload, overload, (OfferedLoad, 0.99, 1.0));
    check_boundary(Cause::NearSaturation, overload, (Utilization, 0.9, 0.91));
    let ramp = "workload.arrivals = { ramp = { from = '1/s', to = '19/s', over = '9s' } }";
    assert_eq!(
        cause(&[], Full, &[(OverloadedS, 50.0)]),
        Some(Cause::FullServers)
    );
    check_boundary(
        Cause::TemporaryOverload,
        (&[AT_CAPACITY, ramp], Full, &[]),
        (OverloadedS, 10.0, 10.1),
    );
    let brief = (&[ramp][..], Full, &[(OverloadedS, 50.0)][..]);
    check_boundary(Cause::TemporaryOverload, brief, (OfferedLoad, 0.91, 0.9));

    let knee = ["servers.0.slowdown = { knee = 2, slope = 1 }"];
    let slowed = (&knee[..], Full, &[(OfferedLoad, 1.2)][..]);
    check_boundary(
        Cause::LongerServiceTimes,
        slowed,
        (ServiceMsMean, 12.5, 12.6),
    );

    let autoscaled = ["servers.0.autoscale = { target = '60%', max = 8 }"];
    for (servers, limit) in [(7.0, ScalingLimit::TooSlow), (8.0, ScalingLimit::AtMaximum)] {
        let run = (&autoscaled[..], Full, &[(ServersMax, servers)][..]);
        check_boundary(Cause::Underscaled(limit), run, (OverloadedS, 50.0, 50.1));
    }
}

#[test]
fn a_storm_needs_attempts_that_exceed_the_capacity_and_waste_it() {
    let values = [
        (OfferedLoad, 0.5),
        (Amplification, 2.0),
        (WastedShare, 0.5),
        (RetriedTotal, 6.0),
        (HedgedTotal, 5.0),
    ];
    let storm = (&[][..], TimedOut, &values[..]);
    check_boundary(Cause::RetryStorm, storm, (Amplification, 1.9, 1.91));
    check_boundary(Cause::RetryStorm, storm, (OfferedLoad, 0.95, 0.94));
    check_boundary(Cause::RetryStorm, storm, (WastedShare, 0.1, 0.11));
    check_boundary(Cause::Hedging, storm, (RetriedTotal, 6.0, 5.0));
}

#[test]
fn uneven_load_needs_an_imbalance_and_a_busy_server() {
    let uneven = (
        &[][..],
        Full,
        &[(ImbalanceMaxOverMean, 2.0), (Utilization, 0.6)][..],
    );
    check_boundary(
        Cause::UnevenLoad,
        uneven,
        (ImbalanceMaxOverMean, 1.25, 1.26),
    );
    check_boundary(Cause::UnevenLoad, uneven, (Utilization, 0.35, 0.36));
}

/// Of 100 attempts per interval, chance sends up to 34.3 to one of the four servers.
#[test]
fn load_balancers_act_together_above_one_and_a_half_times_chance() {
    const INTERVAL: &str = "heartbeat.interval = '10s'";
    for (policy, expected) in [
        ("policy = 'round_robin'", Cause::Lockstep),
        ("policy = 'lowest_latency'", Cause::Herding),
        ("policy = { mine.lowest = 'load' }", Cause::Herding),
    ] {
        check_boundary(
            expected,
            (&[INTERVAL, policy], Full, &[]),
            (HerdIndex, 0.51, 0.52),
        );
        let alone = cause(
            &[INTERVAL, policy, "nodes.count = 1"],
            Full,
            &[(HerdIndex, 1.0)],
        );
        // Lockstep needs several load balancers, but one alone can trust stale reports.
        assert_eq!(alone == Some(expected), expected == Cause::Herding);
    }
    let random = cause(&[INTERVAL], Full, &[(HerdIndex, 1.0)]);
    assert_eq!(random, Some(Cause::FullServers));
}

#[test]
fn queues_and_connections_are_blamed_only_by_their_counters() {
    let overflows = (&[][..], Full, &[(DispatchedFullTotal, 125.0)][..]);
    check_boundary(Cause::ShortQueues, overflows, (WaitMsMean, 10.0, 9.9));
    check_boundary(
        Cause::ShortQueues,
        overflows,
        (DispatchedFullTotal, 0.0, 1.0),
    );
    let lifo = (&["servers.0.discipline = 'lifo'"][..], TimedOut, &[][..]);
    check_boundary(Cause::LifoStarvation, lifo, (WaitedShare, 0.25, 0.26));
    let limited = (
        &["max_connections = 5"][..],
        TimedOut,
        &[(QueuedTotal, 251.0)][..],
    );
    check_boundary(Cause::ConnectionLimit, limited, (QueuedTotal, 250.0, 251.0));
    check_boundary(Cause::ConnectionLimit, limited, (Utilization, 0.95, 0.94));
    let handshakes = (&["servers.0.handshake = '10ms'"][..], TimedOut, &[][..]);
    check_boundary(
        Cause::HandshakeLoad,
        handshakes,
        (ConnectionsOpenedTotal, 249.0, 251.0),
    );
    // Two load balancers share a server with 8 workers.
    let limit = |changes| cause(&[changes], Rejected, &[]);
    assert_eq!(limit("servers.0.limit = 3"), Some(Cause::PerServerLimit));
    assert_eq!(limit("servers.0.limit = 4"), Some(Cause::NoServerAvailable));
}

#[test]
fn rejections_are_traced_to_what_takes_servers_out() {
    let rejected = (&[][..], Rejected, &[][..]);
    check_boundary(
        Cause::FalseFailures,
        (&[][..], Rejected, &[(FalseFailuresTotal, 1.0)][..]),
        (FalseFailureShare, 0.1, 0.101),
    );
    check_boundary(
        Cause::TooManyEjections,
        rejected,
        (EjectionsTotal, 1.0, 2.0),
    );
    let gated = (&["policy = 'lowest_latency'"][..], Rejected, &[][..]);
    check_boundary(Cause::ReportedFull, gated, (Utilization, 0.91, 0.9));
}

#[test]
fn failures_at_broken_servers_are_traced_to_the_load_balancer() {
    let dead = [(DispatchedDeadTotal, 125.0)];
    let check = |changes: &[&str], expected| {
        let values = [dead[0], (PanicsTotal, 1.0), (DetectionMsMean, 9.0)];
        assert_eq!(
            cause(changes, Refused, &values),
            Some(expected),
            "{changes:?}"
        );
    };
    check(&[THREE_CRASH, "panic_threshold = 0.26"], Cause::Panic);
    check(
        &[THREE_CRASH, "panic_threshold = 0.25"],
        Cause::DetectionDelay,
    );
    check(&[ONE_CRASH, NO_HEARTBEATS], Cause::NoFailureDetection);
    let limit = |limit| [ONE_CRASH, NO_HEARTBEATS, limit];
    check(
        &limit("outlier_detection.max_ejected = 0.24"),
        Cause::EjectionLimit,
    );
    check(
        &limit("outlier_detection.max_ejected = 0.25"),
        Cause::DetectionDelay,
    );

    // An even share for the one broken server is 250 requests.
    let least_connections = [ONE_ERRS, "policy = 'least_connections'"];
    let errors = (
        &least_connections[..],
        ErrorResponses,
        &[(DispatchedFailedTotal, 1.0)][..],
    );
    check_boundary(
        Cause::PrefersFailedServers,
        errors,
        (ErrorResponses, 375.0, 376.0),
    );
}

/// All keys fit into the caches, and a miss costs 100 ms.
#[test]
fn cache_misses_must_be_frequent_and_costly() {
    for (rate, hit_ratio, latency_ms, is_reported) in [
        (1, 0.81, 10.0, false),
        (1, 0.79, 10.0, true),
        // Misses add 50 ms per request.
        (1, 0.5, 199.0, true),
        (1, 0.5, 201.0, false),
        // At 160 req/s, they take a quarter of the 32 workers.
        (159, 0.5, 1000.0, false),
        (161, 0.5, 1000.0, true),
    ] {
        let changes = format!(
            "servers.0.cache = {{ size = 1000, miss_penalty.constant.mean = '100ms' }}
             workload.keys.uniform.count = 100
             workload.arrivals.poisson.rate = '{rate}/s'"
        );
        let point = point(
            &changes,
            &[(CacheHitRatio, hit_ratio), (LatencyMsMean, latency_ms)],
        );
        assert_eq!(
            Diagnosis::for_point(&point).map(|diagnosis| diagnosis.cause()),
            is_reported.then_some(Cause::CacheMisses),
            "{rate} {hit_ratio} {latency_ms}"
        );
    }
}

/// The pause ends at 11 s, and its aftermath a tenth of the window later.
#[test]
fn an_overload_without_errors_explains_latency_if_it_lasts_a_quarter_of_the_time() {
    for (overloaded_s, expected) in [(25.0, None), (25.1, Some(Cause::TemporaryOverload))] {
        let point = point(THREE_CRASH, &[(OverloadedS, overloaded_s)]);
        let cause = Diagnosis::for_violation(&point).map(|it| it.cause());
        assert_eq!(cause, expected);
    }
}

/// A server completes 800 req/s, so the wait in its queue exceeds the timeout from 801 requests on.
#[test]
fn timeouts_long_after_a_fault_are_blamed_on_the_queue_that_it_left() {
    let slow = "faults = [{ at = '10s', for = '5s', slow = { servers = '100%', factor = 9 } }]
         workload.timeout = '1s'
         engine.sample_interval = '1s'";
    for (end_s, waiting_max, expected) in [
        (20, 801, Cause::ExpiredQueue),
        (19, 801, Cause::AllServersSlow),
        (20, 800, Cause::AllServersSlow),
    ] {
        let mut point = failing(&[slow], TimedOut, &[]);
        let bin = SeriesBin {
            waiting_max,
            ..SeriesBin::default()
        };
        point.runs[0].details = Some(Arc::new(RunResult {
            series: vec![bin; 100],
            ..RunResult::default()
        }));
        let period = WorstPeriod {
            time_ns: 10 * SECOND..end_s * SECOND,
            p99_ns: 0.0,
            counts: Counts::default(),
        };
        let diagnosis = super::diagnose(&Observations::with_worst_period(&point, Some(period)));
        assert_eq!(diagnosis.map(|it| it.cause()), Some(expected), "{end_s} s");
    }
}

#[test]
fn a_fault_explains_only_a_period_that_begins_during_it_or_soon_afterwards() {
    let pause = "faults = [{ at = '10s', for = '1s', pause.nodes = '100%' }]";
    let point = failing(&[pause], Full, &[]);
    let is_blamed = |start_s| {
        let mut counts = Counts::default();
        counts.by_outcome[Outcome::Full as usize] = 1;
        let period = WorstPeriod {
            time_ns: start_s * SECOND..(start_s + 1) * SECOND,
            p99_ns: 0.0,
            counts,
        };
        let diagnosis = super::diagnose(&Observations::with_worst_period(&point, Some(period)));
        diagnosis.is_some_and(|diagnosis| diagnosis.cause() == Cause::BalancerPaused)
    };
    assert_eq!([9, 10, 21, 22].map(is_blamed), [false, true, true, false]);
    // Without such a period, the pause must hold up at least half as many requests as fail.
    check_boundary(
        Cause::BalancerPaused,
        (&[pause], Full, &[]),
        (Full, 21.0, 19.0),
    );
}

#[test]
fn requests_are_moved_only_to_servers_that_stay_below_80_percent() {
    let is_suggested = |service_ms: u32| {
        let service = format!("servers.0.service_time.constant.mean = '{service_ms}ms'");
        let point = failing(&[ONE_ERRS, &service], ErrorResponses, &[]);
        Remedy::Retry(FailureKind::Failed).applies_to(&Observations::new(&point))
    };
    assert_eq!([1910, 1930].map(is_suggested), [true, false]);
}

#[test]
fn a_stable_rival_replaces_the_advice_to_add_servers() {
    use crate::analysis::run::Problem;
    let overloaded = failing(&[], Full, &[(OfferedLoad, 1.0)]);
    let remedies = |all: &[Point]| match Problem::for_point(&overloaded, &Vec::from_iter(all)) {
        Some(Problem::Local {
            diagnosis: Some(diagnosis),
            ..
        }) => diagnosis.remedies().to_vec(),
        other => panic!("{other:?}"),
    };
    assert_eq!(remedies(&[failing(&[], Lost, &[])]), [Remedy::AddServers]);
    assert_eq!(
        remedies(&[point("", &[])]),
        [Remedy::UsePolicy("test".to_owned())]
    );
}

/// Combines settings, faults and counters at random. The expectations are written independently of
/// `Remedy::applies_to`.
#[test]
fn evidence_is_never_zero_and_advice_is_never_configured_already() {
    let settings: &[(&str, &[Remedy])] = &[
        (
            NO_HEARTBEATS,
            &[Remedy::ShortenHeartbeats, Remedy::RelaxHeartbeatTimeout],
        ),
        (
            "health_checks.kind = 'request'",
            &[Remedy::AddHealthChecks, Remedy::CheckWithRequests],
        ),
        (
            "outlier_detection.max_ejected = 1",
            &[Remedy::AddOutlierDetection, Remedy::RaiseEjectionLimit],
        ),
        (
            "workload.retries = { max = 2, budget = 0.2 }",
            &[
                Remedy::SetRetryBudget,
                Remedy::RetryOnAnotherServer,
                Remedy::Retry(FailureKind::Refused),
                Remedy::Retry(FailureKind::Failed),
                Remedy::Retry(FailureKind::Lost),
            ],
        ),
        ("workload.timeout = '1s'", &[Remedy::SetTimeout]),
        (
            "discovery.slow_start.window = '9s'",
            &[Remedy::EnableSlowStart],
        ),
        ("servers.0.backlog = 'unbounded'", &[Remedy::RaiseBacklog]),
        ("policy = 'least_connections'", &[Remedy::SelectByLoad]),
    ];
    let cold = "faults = [{ at = '1s', add = { count = 1, concurrency = 1, service_time.constant.mean = '1ms' } }]";
    let faults = ["", ONE_CRASH, THREE_CRASH, ONE_HANGS, ONE_ERRS, cold];
    let outcomes = [
        Full,
        Refused,
        Rejected,
        TimedOut,
        Lost,
        ErrorResponses,
        InFlight,
    ];
    let counters = [
        (DispatchedDeadTotal, 200.0),
        (DispatchedFailedTotal, 200.0),
        (DispatchedFullTotal, 200.0),
        (DetectionMsMean, 9.0),
        (RetriedTotal, 9.0),
        (Amplification, 3.0),
        (OfferedLoad, 0.5),
        (WastedShare, 0.5),
        (FalseFailureShare, 0.5),
        (ImbalanceMaxOverMean, 2.0),
        (Utilization, 0.5),
    ];
    let mut with_remedies = 0;
    for seed in 1..=400_u64 {
        // Multiplying by the golden ratio spreads consecutive seeds over all bits.
        let bits = seed.wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 32;
        let is_chosen = |index: usize| bits >> index & 1 == 1;
        let chosen = || (0..settings.len()).filter(|index| is_chosen(*index));
        let mut changes: Vec<_> = chosen().map(|index| settings[index].0).collect();
        changes.push(faults[seed as usize % faults.len()]);
        let values = (0..counters.len()).filter(|index| is_chosen(index + settings.len()));
        let values: Vec<_> = values.map(|index| counters[index]).collect();
        let point = failing(&changes, outcomes[seed as usize % outcomes.len()], &values);
        let diagnosis = Diagnosis::for_point(&point).expect("a diagnosis");
        for evidence in diagnosis.evidence() {
            if let Evidence::Metric { name, .. } = evidence {
                let id = MetricId::from_name(name).expect("a metric");
                assert!(point.mean(id) > Some(0.0), "{changes:?} {diagnosis:?}");
            }
        }
        for remedy in chosen().flat_map(|index| settings[index].1) {
            assert!(
                !diagnosis.remedies().contains(remedy),
                "{changes:?} {diagnosis:?}"
            );
        }
        with_remedies += usize::from(!diagnosis.remedies().is_empty());
    }
    assert!(with_remedies > 50, "{with_remedies}");
}

/// An M/D/1 queue at half load waits for half of a service time, here about 500 ms.
#[test]
fn a_herd_waits_much_longer_than_random_choices() {
    let changes = [
        "policy = 'lowest_latency'",
        "servers.0.concurrency = 1",
        "servers.0.service_time.constant.mean = '1s'",
    ];
    let values = [(Utilization, 0.5), (MetricId::QueueBesideIdleShare, 0.9)];
    check_boundary(
        Cause::Herding,
        (&changes, Full, &values),
        (WaitMsMean, 740.0, 760.0),
    );
}

#[test]
fn a_ring_is_too_small_below_a_hundred_points_per_server() {
    for (size, expected) in [(399, Cause::SmallRing), (400, Cause::UnevenLoad)] {
        let ring = format!("policy.ring_hash.minimum_ring_size = {size}");
        let values = [(Utilization, 0.6), (ImbalanceMaxOverMean, 1.5)];
        assert_eq!(
            cause(
                &[&ring, "workload.keys.uniform.count = 9999"],
                Full,
                &values
            ),
            Some(expected)
        );
    }
}
