//! The test fleet has 10 servers, saturates at 1,000 req/s, and receives 500.

use super::*;
use crate::analysis::fixtures::{
    ASSUMED_CONCURRENCY, Metrics, RATE, with_builder, with_fake_simulator,
};
use crate::analysis::{SizingUnavailable, complete, recommend};

/// Returns the `evidence` table of the unchanged test fleet, with these further keys.
fn evidence(keys: &str) -> String {
    let digest = with_builder(&[], |builder| fleet_digest(&builder.stated));
    format!("{{ fleet = '{digest}', {keys} }}")
}

/// Returns a period with a logged mean of 100 ms. It matches if the simulated mean is the same.
fn period(per_s: u32, simulated_ms: u32) -> String {
    format!(
        "{{ duration = '60s', rate = '{per_s}/s', servers = 10, matches = {}, \
         logged = {{ mean = '100ms', p99 = '1s' }}, \
         simulated = {{ mean = '{simulated_ms}ms', p99 = '1s' }} }}",
        simulated_ms == 100
    )
}

fn forecast(evidence_keys: &str, settings: &[(&str, &str)]) -> Forecast {
    let evidence = evidence(evidence_keys);
    with_builder(
        &[&[("evidence", &*evidence)], settings].concat(),
        Forecast::new,
    )
}

fn percent(traffic: TrafficMultiple) -> (u32, Option<u32>) {
    let round = |multiple: f64| (100.0 * multiple).round() as u32;
    (round(traffic.all_up), traffic.one_down.map(round))
}

const CONFIRMED: &str = "confirmed_rate = '750/s'";

#[test]
fn the_confirmed_traffic_holds_only_for_the_logged_fleet() {
    for (settings, expected) in [
        (&[][..], Ok((150, Some(135)))),
        (&[(RATE, "250/s")], Ok((300, Some(270)))),
        (&[ASSUMED_CONCURRENCY], Ok((150, Some(135)))),
        (&[("servers.0.count", "11")], Err(Unconfirmed::FleetChanged)),
        (&[("policy", "random")], Err(Unconfirmed::FleetChanged)),
    ] {
        let confirmed = forecast(CONFIRMED, settings).confirmed;
        assert_eq!(
            confirmed.map(|it| percent(it.traffic)),
            expected,
            "{settings:?}"
        );
    }
    let without_log = with_builder(&[], Forecast::new);
    assert_eq!(without_log.confirmed, Err(Unconfirmed::NoLog));
}

#[test]
fn the_confirmed_traffic_never_exceeds_the_estimate() {
    let confirmed = forecast("confirmed_rate = '1100/s'", &[]).confirmed;
    assert_eq!(
        confirmed.map(|it| percent(it.traffic)),
        Ok((200, Some(180)))
    );
}

#[test]
fn the_estimate_follows_the_tighter_limit_and_loses_the_strongest_server() {
    let cores = ("servers.0.cores", "1");
    let unequal = "[{ count = 5, concurrency = 10, service_time.constant.mean = '100ms' }, \
                   { count = 1, concurrency = 50, service_time.constant.mean = '100ms' }]";
    let weighted = "[{ count = 9, concurrency = 10, service_time.constant.mean = '100ms' }, \
                    { count = 1, concurrency = 10, service_time.constant.mean = '100ms', weight = 3 }]";
    for (settings, traffic, limit, can_be_uneven) in [
        (
            &[][..],
            (200, Some(180)),
            AssumedLimit::Workers(Some(10)),
            false,
        ),
        (
            &[cores, ("servers.0.cpu_time", "5ms")],
            (200, Some(180)),
            AssumedLimit::Workers(Some(10)),
            false,
        ),
        (
            &[cores, ("servers.0.cpu_time", "16ms")],
            (125, Some(113)),
            AssumedLimit::Cpu,
            false,
        ),
        (
            &[("servers.0.count", "1")],
            (20, None),
            AssumedLimit::Workers(Some(10)),
            false,
        ),
        (
            &[("servers", unequal)],
            (200, Some(100)),
            AssumedLimit::Workers(None),
            true,
        ),
        (
            &[("servers", weighted)],
            (200, Some(180)),
            AssumedLimit::Workers(Some(10)),
            true,
        ),
    ] {
        let estimate = with_builder(settings, Forecast::new)
            .estimate
            .expect("an estimate");
        let actual = (
            percent(estimate.traffic),
            estimate.limit,
            estimate.can_be_uneven,
        );
        assert_eq!(actual, (traffic, limit, can_be_uneven), "{settings:?}");
    }
}

#[test]
fn the_log_casts_doubt_only_if_it_shows_less_capacity_than_the_estimate() {
    let backtest = |per_s, simulated_ms| {
        format!(
            "backtest = [{}, {}]",
            period(400, 100),
            period(per_s, simulated_ms)
        )
    };
    for (keys, expected) in [
        ("max_rate = '870/s'".to_owned(), None),
        (
            "max_rate = '869/s'".to_owned(),
            Some(Doubt::Queueing(869.0)),
        ),
        (
            backtest(800, 50),
            Some(Doubt::Backtest {
                per_s: 800.0,
                servers: 10,
            }),
        ),
        (
            "obstacle = 'unexplained'".to_owned(),
            Some(Doubt::Unexplained),
        ),
        ("obstacle = 'too_short'".to_owned(), None),
        (backtest(800, 50) + ", backtest_unlimited = true", None),
        (backtest(800, 100), None),
        (backtest(800, 200), None),
        (backtest(200, 50), None),
    ] {
        let forecast = forecast(&format!("{CONFIRMED}, {keys}"), &[]);
        assert_eq!(forecast.doubt(), expected, "{keys}");
    }
}

#[test]
fn a_period_is_a_peak_if_it_is_a_tenth_above_the_current_traffic() {
    for (per_s, expected) in [(549, None), (551, Some(551.0))] {
        let backtest = format!("backtest = [{}, {}]", period(400, 100), period(per_s, 100));
        let forecast = forecast(&format!("{CONFIRMED}, {backtest}"), &[]);
        assert_eq!(forecast.peak_per_s(), expected);
    }
}

#[test]
fn a_failed_check_against_the_log_withholds_the_forecast() {
    let replay = |simulated_ms| format!("replay = {}", period(500, simulated_ms));
    for (keys, count, has_headroom, sizing) in [
        (replay(100), "10", true, None),
        (
            replay(200),
            "10",
            false,
            Some(SizingUnavailable::ReplayMismatch),
        ),
        (
            replay(200),
            "12",
            false,
            Some(SizingUnavailable::ReplayMismatch),
        ),
        (
            "max_rate = '800/s'".to_owned(),
            "10",
            true,
            Some(SizingUnavailable::HiddenLimit),
        ),
    ] {
        let evidence = evidence(&format!("{CONFIRMED}, {keys}"));
        let settings = [("evidence", &*evidence), ("servers.0.count", count)];
        let report = with_fake_simulator(&settings, &|_, _| Metrics::default(), |target| {
            let only_baseline = target.with_only(&[target.baseline().id.clone()]);
            let report = recommend(&only_baseline).expect("a report");
            complete(&only_baseline, report).expect("a report")
        });
        assert_eq!(report.forecast.estimate.is_ok(), has_headroom, "{keys}");
        assert_eq!(!report.headroom.is_empty(), has_headroom, "{keys}");
        assert_eq!(report.min_servers.and_then(Result::err), sizing, "{keys}");
    }
}
