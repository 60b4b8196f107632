//! Finds the target of a fault that hits [the smallest](Targets::Smallest) server.
//!
//! A count selects the largest server, whose loss costs the most capacity. A *slowdown* leaves its server running,
//! but lets a queue build up. That can be worse on a small server, which is often much busier, because many policies give all
//! servers the same traffic.

use std::cmp::Reverse;

use super::effect::Aspect;
use super::{FaultKind, PauseTargets, Targets};
use crate::config::{Scenario, ServerGroup};

impl FaultKind {
    /// Returns the targets of a slowdown, or `None` for any other fault.
    fn slowed_servers(&self) -> Option<&Targets> {
        let (aspect, servers) = self.changes()?;
        matches!(aspect, Aspect::Speed | Aspect::Pause | Aspect::Cache).then_some(servers)
    }
}

impl Scenario {
    /// Returns the ID of the smallest server for the fault at `index`. Servers that get no requests come last, and so do
    /// those that other faults select by count or by ID. Faults that hit the smallest take equal servers in turn.
    pub(super) fn find_smallest(&self, index: usize) -> Option<u32> {
        let mut taken = Vec::new();
        for (other, fault) in self.faults.iter().enumerate() {
            let has_few = matches!(
                fault.kind.changes(),
                Some((_, Targets::Count(_) | Targets::Ids(_)))
            );
            if other != index && has_few && fault.kind.targets_servers() {
                taken.extend(fault.target_ids(self, other));
            }
        }

        let mut candidates = Vec::new();
        for (ids, group) in self.groups_by_id().take(self.servers.len()) {
            let capacity = self.rank_capacity(group);
            for id in ids {
                let is_taken = taken.iter().any(|ids| ids.contains(&id));
                let requests = self
                    .server_order
                    .requests
                    .get(id as usize)
                    .copied()
                    .unwrap_or(0);
                let size = (group.priority, capacity);
                candidates.push((is_taken, requests == 0, size, Reverse(requests), id));
            }
        }

        // The requests must not decide which faults share a server, because the faults are validated before the pilot.
        let sizes = candidates
            .iter()
            .map(|&(is_taken, _, size, ..)| (is_taken, size));
        let smallest = sizes.clone().min()?;
        let equals = sizes.filter(|size| *size == smallest).count();
        let earlier = self.faults[..index].iter();
        let turn = earlier.filter(|it| matches!(it.kind.changes(), Some((_, Targets::Smallest))));

        let (_, &mut (.., id), _) = candidates.select_nth_unstable(turn.count() % equals);
        Some(id)
    }

    /// Returns whether the fault at `index` slows down one server, and the smallest server has less capacity than that.
    pub fn can_slow_smaller_server(&self, index: usize) -> bool {
        let fault = &self.faults[index];
        if fault.kind.slowed_servers() != Some(&Targets::Count(1)) {
            return false;
        }

        let capacity_of = |id: u32| {
            let (_, group) = self.groups_by_id().find(|(ids, _)| ids.contains(&id))?;
            Some(self.rank_capacity(group))
        };
        let target = fault.target_ids(self, index).first().map(|ids| ids.start);
        self.find_smallest(index).and_then(capacity_of) < target.and_then(capacity_of)
    }

    /// Lists the indices of the slowdowns that hit a smallest server.
    pub fn list_slowdowns_of_smallest(&self) -> Vec<usize> {
        let hits_smallest =
            |index: &usize| self.faults[*index].kind.slowed_servers() == Some(&Targets::Smallest);
        (0..self.faults.len()).filter(hits_smallest).collect()
    }

    /// Makes the fault at `index` hit the smallest server, if it is a slowdown.
    pub fn slow_down_smallest(&mut self, index: usize) {
        if let FaultKind::Slow { servers, .. }
        | FaultKind::FlushCache { servers }
        | FaultKind::Pause {
            targets: PauseTargets::Servers(servers),
        } = &mut self.faults[index].kind
        {
            *servers = Targets::Smallest;
        }
    }

    /// Returns the capacity of one server of `group`, in millionths of a request per second.
    fn rank_capacity(&self, group: &ServerGroup) -> u64 {
        (group.capacity(&self.requests, 0.0).per_s() * 1e6).round() as u64
    }
}

#[cfg(test)]
mod tests {
    use crate::tests::base_scenario_with;

    /// The servers 0 and 1 are large, 2 and 3 medium, 4 and 5 small, and 6 is a tiny backup.
    const SERVERS: &str = "servers = [{ count = 2, concurrency = 8, service_time = '10ms' }, \
        { count = 2, concurrency = 4, service_time = '10ms' }, { count = 2, concurrency = 2, service_time = '10ms' }, \
        { count = 1, concurrency = 1, service_time = '10ms', priority = 1 }]";

    #[test]
    fn the_smallest_server_is_the_busiest_of_those_that_get_requests_and_no_other_fault() {
        for (requests, other_fault, expected) in [
            ([9, 9, 9, 9, 1, 2, 0], "", 5),
            ([9, 9, 9, 9, 2, 1, 5], "", 4),
            ([9, 9, 3, 4, 0, 0, 0], "", 3),
            ([9, 9, 9, 9, 1, 2, 0], "{ crash.servers = '5..6' }", 4),
        ] {
            let faults = format!("faults = [{{ slow.servers = 'the smallest' }}, {other_fault}]");
            let scenario = base_scenario_with(&format!("{SERVERS}\n{faults}"));
            let aimed = scenario.aim_at_busiest(&requests);
            assert_eq!(aimed.all_target_ids()[0][0].start, expected, "{requests:?}");
        }
    }

    #[test]
    fn several_faults_take_the_smallest_servers_in_turn() {
        let faults = "faults = [{ slow.servers = 'the smallest' }, { slow.servers = 'the smallest' }, \
            { for = '1s', pause.servers = 'the smallest' }]";
        let scenario = base_scenario_with(&format!("{SERVERS}\n{faults}"));
        for (requests, expected) in [
            ([9, 9, 9, 9, 1, 2, 0], [5, 4, 5]),
            ([9, 9, 3, 4, 0, 2, 0], [5, 3, 5]),
        ] {
            let targets = scenario.aim_at_busiest(&requests).all_target_ids();
            assert_eq!([0, 1, 2].map(|fault| targets[fault][0].start), expected);
        }
    }

    #[test]
    fn only_the_slowdown_of_one_larger_server_can_move() {
        let equal = "servers = [{ count = 4, concurrency = 8, service_time = '10ms' }, \
            { count = 1, concurrency = 1, service_time = '10ms', priority = 1 }]";
        for (servers, fault, expected) in [
            (SERVERS, "slow = {}", true),
            (SERVERS, "slow.servers = 2", false),
            (SERVERS, "for = '1s', pause = {}", true),
            (SERVERS, "for = '1s', pause.balancers = 1", false),
            (SERVERS, "crash = {}", false),
            (equal, "slow = {}", false),
        ] {
            let mut scenario = base_scenario_with(&format!("{servers}\nfaults = [{{ {fault} }}]"));
            assert_eq!(scenario.can_slow_smaller_server(0), expected, "{fault}");
            if expected {
                scenario.slow_down_smallest(0);
                assert_eq!(scenario.list_slowdowns_of_smallest(), [0], "{fault}");
            }
        }
    }
}
