//! Finds the faults that test nothing, because they hit only servers that no load balancer uses.

use std::ops::Range;

use super::run_result::RunResult;
use crate::config::Scenario;

/// Returns the indices of the faults whose servers got no attempt in the whole run of `result`.
pub(super) fn find_faults_on_unused_servers(scenario: &Scenario, result: &RunResult) -> Vec<usize> {
    let initial_count = scenario.configured_count();
    let mut indices = Vec::new();
    for event in scenario.events() {
        // Servers that join need not get requests, even if a fault removes them again, as after a surge.
        let hits_initial_server = event.servers.iter().any(|ids| ids.start < initial_count);
        if event.is_end || !hits_initial_server || has_attempts(result, &event.servers) {
            continue;
        }

        // A fault at 0 s can itself keep all attempts away, and is a part of the setup if the user has
        // chosen its servers.
        let has_random_targets = scenario.faults[event.fault].kind.has_random_servers();
        if event.at_ns > 0
            || has_random_targets && are_unused_backups(scenario, result, &event.servers)
        {
            indices.push(event.fault);
        }
    }
    indices
}

/// Returns whether all of `servers` are backups, and no backup of the fleet got an attempt.
fn are_unused_backups(scenario: &Scenario, result: &RunResult, servers: &[Range<u32>]) -> bool {
    let top_priority = scenario.servers.iter().map(|group| group.priority).min();
    let mut backups = Vec::new();
    for (ids, group) in scenario.groups_by_id() {
        if Some(group.priority) > top_priority {
            backups.push(ids);
        }
    }

    let is_backup = |id: u32| backups.iter().any(|ids| ids.contains(&id));
    servers.iter().cloned().flatten().all(is_backup) && !has_attempts(result, &backups)
}

/// Returns whether any of `servers` got an attempt.
fn has_attempts(result: &RunResult, servers: &[Range<u32>]) -> bool {
    let ids = servers.iter().cloned().flatten();
    let mut results = ids.filter_map(|id| result.servers.get(id as usize));
    results.any(|server| server.received() > 0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metrics::run_result::ServerResult;
    use crate::tests::base_scenario_with;

    /// The fleet has the primary 0 and the backups 1 to 99, so a share of 1% selects one backup.
    #[test]
    fn a_fault_is_found_if_none_of_its_servers_got_an_attempt() {
        let group = "concurrency = 1, service_time.constant.mean = '1ms'";
        let fleet = format!(
            "servers = [{{ count = 1, {group} }}, {{ count = 99, priority = 1, {group} }}]"
        );
        let added = "at = '1s', add = {} }, { at = '2s', remove.servers = '100..101'";
        let second = "at = '1s', crash = {} }, { at = '1s', for = '1s', slow.servers = '1..2'";

        for (fault, used_id, expected) in [
            ("at = '1s', crash.servers = '1..3'", 0, &[0][..]),
            ("at = '1s', crash.servers = '1..3'", 2, &[]),
            ("at = '1s', crash.servers = '1..3'", 3, &[0]),
            ("at = '1s', network.servers = '1..3'", 0, &[0]),
            (second, 0, &[1]),
            (added, 0, &[]),
            ("at = '1s', spike = {}", 0, &[]),
            ("at = '0s', crash.servers = '1..3'", 0, &[]),
            ("at = '0s', crash.servers = '1%'", 0, &[0]),
            ("at = '0s', network.servers = '1%'", 0, &[0]),
            ("at = '0s', crash.servers = '1%'", 99, &[]),
            ("at = '0s', crash.servers = '100%'", 100, &[]),
        ] {
            let scenario = base_scenario_with(&format!("{fleet}\nfaults = [{{ {fault} }}]"));
            let mut result = RunResult {
                servers: vec![ServerResult::default(); 101],
                ..RunResult::default()
            };
            result.servers[used_id].arrived_dead = 1;

            let found = find_faults_on_unused_servers(&scenario, &result);
            assert_eq!(found, expected, "{fault}, with server {used_id}");
        }
    }
}
