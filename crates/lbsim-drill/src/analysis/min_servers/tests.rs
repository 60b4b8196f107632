//! Checks the sizing rules on invented results. The test fleet has ten servers that can handle
//! 100 req/s each, and receives 500 req/s.

use super::*;
use crate::analysis::fixtures::{
    ASSUMED_CONCURRENCY, AUTOSCALER, Metrics, RATE, default_slo, measured, scenario, with_builder,
    with_errors, with_fake_simulator, with_p99,
};

/// Sizes the test fleet on its baseline and on a test with `traffic` times the request rate.
/// `fails` says whether a scenario violates the SLO.
fn size(traffic: f64, fails: impl Fn(&Model) -> bool) -> Sizing {
    let model = |scenario: &Model, _| Metrics::errors(if fails(scenario) { 0.5 } else { 0.0 });
    with_fake_simulator(&[], &model, |target| {
        // The rate is set directly, so that it applies to the whole run.
        let spike = FailureTest {
            traffic,
            settings: vec![(
                "workload.arrivals".to_owned(),
                Value::nested("poisson.rate", format!("{}/s", 500.0 * traffic)),
            )],
            ..target.baseline().clone()
        };
        let tests = [target.baseline().clone(), spike];
        let slo = default_slo().clone();
        search_with_tests(&Runner { target, slo }, &tests, &target.builder.current, 0)
            .expect("results")
    })
}

/// Returns the required count and the largest count that was shown to be too low.
fn counts(sizing: Sizing) -> (Option<u32>, Option<u32>) {
    let min_servers = sizing.expect("the fleet can be sized");
    (
        min_servers.required.map(|fleet| fleet.count),
        min_servers.insufficient.map(|too_few| too_few.fleet.count),
    )
}

#[test]
fn a_smaller_fleet_must_carry_20_percent_more_traffic() {
    // With the margin the fleet receives 600 req/s, so 8 servers have a utilization of 75%.
    for (max_utilization, expected) in [
        (0.99, (Some(7), None)),
        (0.751, (Some(8), Some(7))),
        (0.749, (Some(9), Some(8))),
        (0.59, (Some(11), Some(10))),
    ] {
        let sizing = size(1.0, |scenario| utilization(scenario) > max_utilization);
        assert_eq!(counts(sizing), expected, "{max_utilization}");
    }
}

#[test]
fn a_traffic_spike_gets_no_margin_on_top() {
    // The spike of 750 req/s needs 9 servers. With a margin it would need 11.
    let sizing = size(1.5, |scenario| utilization(scenario) > 0.85);
    assert_eq!(counts(sizing), (Some(9), Some(8)));
}

#[test]
fn a_count_must_survive_two_seeds_in_a_row() {
    let first_seed = scenario(&[]).seed;
    for (unlucky_offset, expected) in [(2, Some(9)), (3, Some(7))] {
        let sizing = size(1.0, |scenario| {
            scenario.seed == first_seed + unlucky_offset && scenario.configured_count() < 9
        });
        assert_eq!(counts(sizing).0, expected, "{unlucky_offset}");
    }
}

#[test]
fn the_size_is_a_range_only_if_seeds_disagree() {
    let first_seed = scenario(&[]).seed;
    for (lucky_need, expected) in [(8, Some(8)), (9, None)] {
        let sizing = size(1.0, |scenario| {
            let is_lucky = scenario.seed == first_seed + RANGE_SEED_OFFSETS[1];
            scenario.configured_count() < if is_lucky { lucky_need } else { 9 }
        });
        let min_servers = sizing.expect("the fleet can be sized");
        assert_eq!(min_servers.required.map(|fleet| fleet.count), Some(9));
        assert_eq!(min_servers.lowest_count, expected);
    }
}

#[test]
fn no_server_is_removed_while_one_faulty_server_violates_the_slo() {
    let model = |scenario: &Model, _| Metrics::errors(0.5 * scenario.faults.len() as f64);
    for (id, expected) in [("server-hang", 10), ("restart-undrained", 7)] {
        let sizing = with_fake_simulator(&[], &model, |target| {
            min_servers_in_group(&target.with_only(&[id.to_owned()]), 0).expect("results")
        });
        assert_eq!(counts(sizing).0, Some(expected), "{id}");
    }
}

#[test]
fn no_count_is_enough_if_the_extra_traffic_always_fails() {
    let sizing = size(1.0, |scenario| scenario.arrivals_per_s() > 550.0);
    assert_eq!(counts(sizing), (None, Some(12)));
}

#[test]
fn an_unhealthy_baseline_cannot_be_sized() {
    let reason = size(1.0, |_| true).err();
    assert_eq!(reason, Some(SizingUnavailable::BaselineUnhealthy));
}

#[test]
fn some_scenarios_cannot_be_sized() {
    use SizingUnavailable::{Autoscaled, BaselineUnhealthy, UtilizationAssumed, UtilizationTooLow};
    let too_low = UtilizationTooLow {
        utilization: 0.249,
        concurrency: 10,
    };
    for (setting, expected) in [
        ((RATE, "249/s"), Some(too_low)),
        ((RATE, "250/s"), None),
        ((RATE, "999/s"), None),
        ((RATE, "1000/s"), Some(BaselineUnhealthy)),
        (AUTOSCALER, Some(Autoscaled)),
        (ASSUMED_CONCURRENCY, Some(UtilizationAssumed)),
    ] {
        let obstacle = with_builder(&[setting], |builder| obstacle(builder, 0));
        assert_eq!(obstacle, expected, "{setting:?}");
    }
}

#[test]
fn the_counts_range_from_half_the_fleet_to_the_count_that_absorbs_the_margin() {
    let two_zones = [
        ("servers.0.count", "{ a = 5, b = 5 }"),
        ("nodes.count", "{ a = 1, b = 1 }"),
    ];
    for (settings, expected) in [
        (&[(RATE, "250/s")][..], &[5, 6, 7, 8, 9, 10, 11, 12][..]),
        // With the margin, 7 servers reach 90% utilization at 525 req/s.
        (&[(RATE, "524/s")], &[7, 8, 9, 10, 11, 12]),
        (&[(RATE, "526/s")], &[8, 9, 10, 11, 12]),
        (&two_zones, &[8, 10, 12]),
    ] {
        let mut counts = counts_to_try(&scenario(settings), 0);
        // 12 servers absorb the margin exactly, so rounding decides whether 13 are tried.
        counts.retain(|count| *count <= 12);
        assert_eq!(counts, expected, "{settings:?}");
    }
}

#[test]
fn zones_keep_their_share_of_the_servers() {
    let zones = [("a".to_owned(), 6), ("b".to_owned(), 3)];
    assert_eq!(distribute(6, &zones), [("a", 4), ("b", 2)]);
    assert_eq!(distribute(7, &zones), [("a", 5), ("b", 2)]);
}

fn survives_against(current: &Measurement, resized: &Measurement) -> bool {
    let reference = Reference {
        test: &FailureTest::baseline(1),
        measurement: current,
    };
    survives(default_slo(), reference, resized)
}

#[test]
fn a_smaller_fleet_keeps_a_margin_to_the_bounds_and_worsens_no_failing_test() {
    let slow = |mean_ms| Measurement {
        mean_ms: Some(mean_ms),
        ..with_p99(900.0)
    };
    for (row, (current, resized, expected)) in [
        // It stays 10% away from each bound.
        (with_p99(100.0), with_p99(179.0), true),
        (with_p99(100.0), with_p99(181.0), false),
        (with_errors(0.0), with_errors(0.0089), true),
        (with_errors(0.0), with_errors(0.0091), false),
        // If the current fleet does not, it may come closer by 5% of the bound.
        (with_p99(185.0), with_p99(194.0), true),
        (with_p99(185.0), with_p99(196.0), false),
        // In a failing test, errors may grow by 20% plus the error budget.
        (with_errors(0.2), with_errors(0.249), true),
        (with_errors(0.2), with_errors(0.251), false),
        // In a failing test, the mean latency may grow by 20%, whatever the p99 does.
        (slow(100.0), slow(119.0), true),
        (slow(100.0), slow(121.0), false),
        (with_errors(0.2), measured(0.2, 900.0), true),
    ]
    .iter()
    .enumerate()
    {
        assert_eq!(survives_against(current, resized), *expected, "row {row}");
    }
}

#[test]
fn closed_loop_clients_must_keep_their_throughput() {
    let with_goodput = |goodput_per_s| {
        let metrics = Metrics {
            goodput_per_s,
            ..Metrics::default()
        };
        let clients = (
            "workload.arrivals.closed_loop",
            "{ clients = 50, think.constant.mean = '1s' }",
        );
        default_slo().evaluate(metrics.point_in(&[clients]))
    };
    // The margin adds 20% more clients, and 95% of 600 req/s is 570.
    assert!(survives_against(&with_goodput(500.0), &with_goodput(571.0)));
    assert!(!survives_against(
        &with_goodput(500.0),
        &with_goodput(569.0)
    ));
}

#[test]
fn the_mean_latency_counts_as_unchanged_within_3_percent() {
    for (current_mean_ms, expected) in [(48.6, false), (48.5, true)] {
        let min_servers = MinServers {
            current_count: 10,
            current_mean_ms: Some(current_mean_ms),
            // Its mean latency is 50 ms.
            required: Some(SizedFleet {
                count: 8,
                measurement: with_errors(0.0),
            }),
            lowest_count: None,
            insufficient: None,
            single_server_failure: None,
        };
        assert_eq!(min_servers.raises_mean_latency(), expected);
    }
}
