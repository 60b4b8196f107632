//! Finds the roles of the tiers in a scenario with dependencies.
//!
//! Tiers are numbered as in [`Model::service`]: 0 is the front tier, and every caller has a lower
//! number than the tiers that it calls.

use std::ops::Range;

use super::scenario::FailureTest;
use lbsim_report::analysis::dependencies::is_proxy;
use sim_core::config::{Model, ServerGroup};
use sim_core::util::time::Nanos;

/// A scenario with more tiers gets fewer tests per tier. The cost of a drill grows with the square
/// of the tiers, because each adds tests and makes every run slower.
pub const MAX_SMALL_GRAPH_TIERS: usize = 5;

/// The number of moments during a fault over which its error rate is averaged.
const TIME_STEPS: u64 = 16;

/// Iterates over the front tier and its dependencies.
pub fn tiers(front: &Model) -> impl Iterator<Item = &Model> {
    let dependencies = front.dependencies.iter();
    std::iter::once(front).chain(dependencies.map(|dependency| &dependency.scenario))
}

/// Returns whether `front` has more than [`MAX_SMALL_GRAPH_TIERS`] tiers.
pub fn is_large(front: &Model) -> bool {
    front.service_count() > MAX_SMALL_GRAPH_TIERS
}

/// Returns the number of the application tier: the first tier from the front that is not a proxy.
pub fn application_tier(front: &Model) -> usize {
    let mut tiers = 0..front.service_count();
    let application = tiers.find(|tier| !is_proxy(front.service(*tier)));
    application.expect("the last tier calls nothing")
}

/// Returns the number of the tier with this name, which may be that of the front tier.
pub fn find_tier(front: &Model, name: &str) -> Option<usize> {
    (0..front.service_count()).find(|tier| front.service_name(*tier) == name)
}

/// Returns the value of [`FailureTest::dependency`] for a tier.
pub fn dependency_name(front: &Model, tier: usize) -> Option<&str> {
    (tier > 0).then(|| front.service_name(tier))
}

/// Returns the tier that `test` is about, or `None` if it changes only what clients send.
pub fn tested_tier(front: &Model, test: &FailureTest) -> Option<usize> {
    match &test.dependency {
        Some(name) => find_tier(front, name),
        None => (!test.faults.is_empty()).then_some(0),
    }
}

/// Returns the fraction of the clients' requests that fail if the tier `faulty` fails this `share`
/// of its requests and nothing is retried. It is the mean over a `period` that counts from the start
/// of the fault.
pub fn client_error_rate(front: &Model, faulty: usize, share: f64, period: &Range<Nanos>) -> f64 {
    if faulty == 0 {
        return share;
    }
    let at_step = |step: u64| {
        let elapsed_ns =
            period.start + (period.end - period.start) / (2 * TIME_STEPS) * (2 * step + 1);
        let mut error_rates = vec![0.0; front.service_count()];
        error_rates[faulty] = share;
        for tier in (0..faulty).rev() {
            let of_callee = |name: &str| find_tier(front, name).map_or(0.0, |it| error_rates[it]);
            let scenario = front.service(tier);
            let groups = scenario.servers.iter();
            let failing =
                groups.map(|it| f64::from(it.count) * group_error_rate(it, of_callee, elapsed_ns));
            error_rates[tier] =
                failing.sum::<f64>() / f64::from(scenario.configured_count().max(1));
        }
        error_rates[0]
    };
    (0..TIME_STEPS).map(at_step).sum::<f64>() / TIME_STEPS as f64
}

/// Returns the fraction of the requests to `group` that a failed call ends, `elapsed_ns` after the
/// dependencies have begun to fail at the rates that `of_callee` returns.
fn group_error_rate(
    group: &ServerGroup,
    of_callee: impl Fn(&str) -> f64,
    elapsed_ns: Nanos,
) -> f64 {
    let (mut always_succeed, mut fetch_succeeds, mut hit_ratio) = (1.0, 1.0, 1.0);
    for call in group.behavior.calls.iter().filter(|call| !call.optional) {
        let rate = of_callee(&call.to);
        let succeed = libm::pow(1.0 - rate, call.each.floor()) * (1.0 - call.each.fract() * rate);
        if call.on_miss {
            fetch_succeeds *= succeed;
            hit_ratio = 1.0 - call.mean_calls() / call.each;
        } else {
            always_succeed *= succeed;
        }
    }
    if let Some(ttl_ns) = group.behavior.cache.as_ref().and_then(|cache| cache.ttl_ns) {
        // Entries keep expiring, and each stays missing until a fetch succeeds.
        let unexpired = hit_ratio * (1.0 - elapsed_ns as f64 / ttl_ns as f64);
        let refetched = hit_ratio * fetch_succeeds;
        hit_ratio = unexpired.max(refetched / (refetched + 1.0 - hit_ratio).max(f64::MIN_POSITIVE));
    }
    1.0 - always_succeed * (hit_ratio + (1.0 - hit_ratio) * fetch_succeeds)
}

#[cfg(test)]
mod tests {
    use sim_core::util::time::SECOND;

    use super::*;
    use crate::analysis::fixtures::{SHOP, scenario, with_scenario};

    #[test]
    fn the_application_tier_is_the_first_that_is_not_a_proxy() {
        assert_eq!(application_tier(&scenario(&[])), 0);
        with_scenario(SHOP, |target| {
            let front = &target.builder.base;
            assert_eq!(front.service_name(application_tier(front)), "app");
        });
    }

    #[test]
    fn errors_reach_clients_through_required_calls_and_cache_misses() {
        with_scenario(SHOP, |target| {
            let front = &target.builder.base;
            // Half of the requests query the database themselves. Each asks the cache twice.
            for (name, share, expected) in [
                ("front", 0.3, 0.3),
                ("app", 0.3, 0.3),
                ("ads", 1.0, 0.0),
                ("cache", 0.5, 0.75),
                ("db", 1.0, 1.0 - 0.5 * 0.9 * 0.9),
            ] {
                let tier = find_tier(front, name).expect(name);
                let rate = client_error_rate(front, tier, share, &(0..SECOND));
                assert!((rate - expected).abs() < 1e-3, "{name}: {rate}");
            }
        });
    }

    #[test]
    fn a_cache_hides_an_outage_only_until_its_entries_expire() {
        let toml = SHOP
            .replace("cache.size = 900", "cache = { size = 1000, ttl = '40s' }")
            .replace("each = 2 }, { to = 'db', each = 0.5 }", "each = 1 }");
        with_scenario(&toml, |target| {
            let front = &target.builder.base;
            let db = find_tier(front, "db").expect("a database");
            // A key is requested every 5 s, so it is cached for 40 of 45 s.
            for (from_s, to_s, hit_ratio) in [(0, 0, 0.889), (10, 30, 0.444), (40, 60, 0.0)] {
                let rate = client_error_rate(front, db, 1.0, &(from_s * SECOND..to_s * SECOND));
                assert!((1.0 - rate - hit_ratio).abs() < 0.01, "{from_s} s: {rate}");
            }
        });
    }
}
