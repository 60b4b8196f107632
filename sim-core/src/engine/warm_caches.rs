//! Divides the keys among the warm caches, if the policy routes requests by their key.

use std::collections::BTreeSet;

use crate::config::{Scenario, ZoneRule};
use crate::params::RunParams;
use crate::params::zones::joins_later;
use crate::policy::hashing::homes::KeyHomes;
use crate::policy::view::View;
use crate::util::ids::{NodeId, ServerId};

/// Restricts each warm cache to the keys that the nodes would send to its server. `views` are those of the nodes at
/// the start of the run, in ID order.
pub(super) fn divide_keys<'a>(
    scenario: &Scenario,
    params: &mut RunParams,
    views: impl Iterator<Item = &'a View>,
) {
    if !scenario.has_warm_caches() || !scenario.routes_by_key() {
        return;
    }

    let mut lists = BTreeSet::new();
    for (node, view) in params.context.node_ids().zip(views) {
        if !joins_later(&params.fault_schedule.nodes, node) {
            lists.extend(list_servers_in_use(scenario, params, node, view));
        }
    }
    params.key_homes = KeyHomes::new(&params.context, &Vec::from_iter(lists));

    // The homes under a custom policy are unknown, so each cache counts as the home of every key that it gets.
    let shards = match &params.key_homes {
        Some(homes) => homes.estimate_shards(),
        None => scenario.count_primary_servers(),
    };
    for group in &mut params.groups {
        let cache = group.behavior.as_mut().and_then(|it| it.cache.as_mut());
        if let Some(initial) = cache.and_then(|cache| cache.initial.as_mut()) {
            *initial = initial.with_shards(shards);
        }
    }
}

/// Returns the lists of servers from which `node` selects while all are healthy: one for each zone that it uses, or
/// a single list if it ignores zones.
fn list_servers_in_use(
    scenario: &Scenario,
    params: &RunParams,
    node: NodeId,
    view: &View,
) -> Vec<Vec<ServerId>> {
    let mut servers = match params.subset {
        Some(_) => view.subset_members().to_vec(),
        None => (0..params.context.initial_servers).map(ServerId).collect(),
    };
    let priority = |&server: &ServerId| params.groups[params.group_of(server)].priority;
    let first_priority = servers.iter().map(priority).min();
    servers.retain(|server| Some(priority(server)) == first_priority);

    let zones = params.context.zones.as_ref();
    let Some(zones) = zones.filter(|_| scenario.zones != ZoneRule::All) else {
        return vec![servers];
    };
    let zone_of = |&server: &ServerId| zones.server_zones[server];
    let local_zone = zones.node_zones[node];
    let splits_traffic = matches!(
        scenario.zones,
        ZoneRule::Proportional { .. } | ZoneRule::Shares(_)
    );
    if !splits_traffic && servers.iter().any(|server| zone_of(server) == local_zone) {
        servers.retain(|server| zone_of(server) == local_zone);
    }

    servers.sort_by_key(zone_of);
    let by_zone = servers.chunk_by(|first, second| zone_of(first) == zone_of(second));
    by_zone.map(<[_]>::to_vec).collect()
}

#[cfg(test)]
mod tests {
    use crate::engine::simulation::{Options, simulate};
    use crate::tests::base_scenario_with;

    const POLICIES: [&str; 6] = [
        "'maglev'",
        "'modulo_hash'",
        "'rehash'",
        "{ rehash.consistent = true }",
        "{ ring_hash.minimum_ring_size = 20000 }",
        "{ ring_hash = { minimum_ring_size = 20000, lookup = 'nearest' } }",
    ];
    const ZONES: &str = "balancers.count = { a = 1, b = 1 }\n\
        servers.0.count = { a = 5, b = 5 }\nzones = 'own'";

    /// Returns the hit ratio of ten caches that each hold `size` of ten million equally popular keys. Almost no key
    /// is requested twice, so the hits come from the initial entries.
    fn hit_ratio(policy: &str, size: u32, changes: &str) -> f64 {
        let scenario = base_scenario_with(&format!(
            "policy = {policy}\nwarmup = '1s'\nworkload.arrivals.poisson.rate = '1500/s'
             workload.keys.uniform.count = 10000000
             servers.0.cache = {{ size = {size}, miss_penalty.constant.mean = '1us' }}\n{changes}"
        ));
        let result = simulate(&scenario, 0, Options::default(), &|_| {}).expect("no trace");
        let servers = result.servers.iter();
        let hits: u64 = servers.clone().map(|server| server.cache_hits).sum();
        let lookups: u64 = servers.map(|server| server.cache_requested).sum();
        hits as f64 / lookups as f64
    }

    #[test]
    fn a_key_that_moves_misses() {
        let drain = "faults = [{ at = '100ms', drain.servers = '0..3' }]";
        for policy in POLICIES {
            assert!(hit_ratio(policy, 10_000_000, "") > 0.999, "{policy}");

            // A modulo keeps a key on its server only by chance, which is one in ten.
            let expected = if policy == "'modulo_hash'" { 0.1 } else { 0.7 };
            let actual = hit_ratio(policy, 10_000_000, drain);
            assert!((actual - expected).abs() < 0.05, "{policy}: {actual}");
        }
    }

    #[test]
    fn each_subset_and_each_zone_caches_its_own_copy_of_a_key() {
        let subsets = "subset.deterministic_aperture.aperture = 5";
        let backups = "servers.1.priority = 1";
        // A cache holds 5% of the keys.
        for (changes, expected) in [("", 0.5), (backups, 0.5), (subsets, 0.25), (ZONES, 0.25)] {
            for policy in &POLICIES[..2] {
                let actual = hit_ratio(policy, 500_000, changes);
                assert!(
                    (actual - expected).abs() < 0.03,
                    "{policy}, {changes}: {actual}"
                );
            }
        }
    }

    #[test]
    fn the_servers_of_an_unused_zone_have_no_keys() {
        let failover = "balancers.count = { a = 2 }\nservers.0.count = { a = 5, b = 5 }\nzones = 'own'\n\
            faults = [{ at = '100ms', drain.servers = '0..5' }]";
        assert!(hit_ratio("'maglev'", 10_000_000, failover) < 0.001);
    }
}
