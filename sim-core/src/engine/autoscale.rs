//! Autoscaling: adds and removes servers based on their utilization, like the Kubernetes Horizontal
//! Pod Autoscaler (HPA).
//!
//! Each change is added to the fault schedule when it takes effect, so all code that handles
//! planned server changes also handles autoscaling.
//!
//! Kubernetes averages the load over an interval and fetches it once per interval. A decision
//! therefore sees the mean utilization of the interval before the last one, and only for the
//! servers that ran during all of that interval.

use std::collections::{BTreeMap, VecDeque};

use crate::config::fault_schedule::{Planned, ServerChange};
use crate::config::params::RunParams;
use crate::config::{Autoscale, ScaledGroup};
use crate::util::time::Nanos;
use crate::util::time_grid::TimeGrid;

/// A group can double at once. A small one can grow to this many servers, or with a scale-up policy
/// by this many. Both are defaults of the HPA.
const MIN_SCALE_UP_LIMIT: u32 = 4;

/// The autoscaler of one server group. Times without a unit in their name are in quanta.
#[derive(Clone, Debug)]
pub(crate) struct Autoscaler {
    group: ScaledGroup,
    ticks: TimeGrid,
    /// The time between two decisions.
    interval: u64,
    /// The recent scale-ups: their times and the numbers of servers added.
    added: VecDeque<(u64, u32)>,
    /// The time of the next decision.
    next_decision: u64,
    /// When each requested server became ready, or will become ready. The order is that of
    /// `group.ids`.
    ready_at: Vec<u64>,
    /// The cumulative busy time of each server at the last two decisions, oldest first. `None`
    /// means that the server was down.
    busy_ns: [Vec<Option<Nanos>>; 2],
    /// The recent results of [`desired_servers`], as `(time, servers)`. They form the stabilization
    /// window.
    recommendations: VecDeque<(u64, u32)>,
    /// The changes that are still to come, by time and server.
    scheduled: BTreeMap<(u64, u32), ServerChange>,
}

/// Returns the number of servers that the HPA's formula recommends, following `GetResourceReplicas`
/// in `replica_calculator.go`.
///
/// The group has `servers` servers. Of these, `measured` have reported a utilization, and
/// `busy_percent` is its sum in percent. Another `down` servers have no metrics because they are
/// down, and the rest are too new.
pub(crate) fn desired_servers(
    rules: &Autoscale,
    servers: u32,
    measured: u32,
    down: u32,
    busy_percent: u64,
) -> u32 {
    let target = u64::from(rules.target_percent);
    let Some(mean) = busy_percent.checked_div(measured.into()) else {
        return servers;
    };
    let scales_up = mean > target;
    // When scaling up, servers without metrics count as idle. When scaling down, servers that are
    // down count as fully utilized. If that reverses the direction, nothing changes.
    let (busy_percent, counted) = if scales_up {
        (busy_percent, servers)
    } else {
        (busy_percent + 100 * u64::from(down), measured + down)
    };
    let usage = busy_percent / u64::from(counted);
    let counted = u64::from(counted);
    let is_within_tolerance =
        usage.abs_diff(target) * 1_000_000 <= target * u64::from(rules.tolerance_ppm);
    if is_within_tolerance || scales_up != (usage > target) {
        return servers;
    }
    (usage * counted).div_ceil(target) as u32
}

impl Autoscaler {
    /// Creates one autoscaler for each server group that has autoscaling rules.
    pub(crate) fn all(params: &RunParams) -> Vec<Self> {
        let autoscaler = |group: &ScaledGroup| {
            let interval = params.ticks.quantum_from(group.config.every_ns);
            let idle = vec![Some(0); group.ids.len()];
            Self {
                interval,
                ticks: params.ticks,
                added: VecDeque::new(),
                next_decision: interval,
                ready_at: vec![0; group.count as usize],
                busy_ns: [idle.clone(), idle],
                recommendations: [(0, group.count)].into(),
                scheduled: BTreeMap::new(),
                group: group.clone(),
            }
        };
        params.scaled.iter().map(autoscaler).collect()
    }

    /// Returns the next quantum with a decision or a change.
    pub(crate) fn next_due(&self) -> u64 {
        self.scheduled
            .first_key_value()
            .map_or(self.next_decision, |(&(quantum, _), _)| {
                quantum.min(self.next_decision)
            })
    }

    /// Makes a scaling decision if one is due, and returns the server changes of `quantum`.
    ///
    /// `busy_ns` returns the busy time of a server since the start of the run, summed over its
    /// slots, or `None` if the server is down.
    pub(crate) fn advance(
        &mut self,
        quantum: u64,
        busy_ns: impl FnMut(u32) -> Option<Nanos>,
    ) -> Vec<Planned<ServerChange>> {
        if quantum == self.next_decision {
            self.next_decision += self.interval;
            let busy_ns = self.group.ids.iter().copied().map(busy_ns).collect();
            let size = self.size(quantum, busy_ns);
            self.resize(quantum, size);
        }
        let later = self.scheduled.split_off(&(quantum + 1, 0));
        let due = std::mem::replace(&mut self.scheduled, later).into_iter();
        let planned = |((quantum, id), change)| Planned {
            quantum,
            first: id,
            end: id + 1,
            change,
        };
        due.map(planned).collect()
    }

    /// Returns the new size of the group, after the stabilization window and all limits.
    /// `latest_ns` is the current cumulative busy time of each server.
    fn size(&mut self, quantum: u64, latest_ns: Vec<Option<Nanos>>) -> u32 {
        let [from_ns, to_ns] = &self.busy_ns;
        let has_served = |ready_at: u64| ready_at + 2 * self.interval <= quantum;
        let samples = self.ready_at.iter().zip(from_ns.iter().zip(to_ns));
        let (measured, down): (Vec<_>, Vec<_>) = samples
            .filter(|(ready_at, _)| has_served(**ready_at))
            .map(|(_, (from_ns, to_ns))| Some((*to_ns)? - (*from_ns)?))
            .partition(Option::is_some);
        self.busy_ns.rotate_left(1);
        self.busy_ns[1] = latest_ns;
        let servers = self.ready_at.len() as u32;
        let busy_ns: u128 = measured.iter().flatten().copied().map(u128::from).sum();
        // The busy time of a server that is fully utilized for one interval.
        let full_ns = self.interval * self.ticks.quantum_ns * Nanos::from(self.group.slots);
        let busy_percent = (100 * busy_ns / u128::from(full_ns)) as u64;
        let desired = desired_servers(
            &self.group.config,
            servers,
            measured.len() as u32,
            down.len() as u32,
            busy_percent,
        );
        self.recommendations.push_back((quantum, desired));
        let Autoscale {
            up, down_after_ns, ..
        } = self.group.config;
        let down_after = self.ticks.quantum_from(down_after_ns);
        self.recommendations
            .retain(|&(at, _)| at + down_after >= quantum);
        // Scaling down follows the highest recent recommendation.
        let recent = self.recommendations.iter().map(|&(_, desired)| desired);
        let highest = recent.max().unwrap_or(desired);
        let size = match up {
            None => highest.min(MIN_SCALE_UP_LIMIT.max(2 * servers)),
            Some(up) => {
                let interval = self.ticks.quantum_from(up.every_ns);
                self.added.retain(|&(at, _)| at + interval > quantum);
                let before = servers.saturating_sub(self.added.iter().map(|added| added.1).sum());
                let limit = before + before.max(MIN_SCALE_UP_LIMIT);
                if desired > servers {
                    desired.min(limit.max(servers))
                } else {
                    highest.min(servers)
                }
            }
        };
        let size = size.clamp(self.group.min, self.group.config.max);
        self.added
            .extend((size > servers).then(|| (quantum, size - servers)));
        size
    }

    /// Removes a server from the group, preferring one that is down and otherwise the newest.
    /// Returns its ready time and its ID.
    fn remove_server(&mut self, quantum: u64) -> Option<(u64, u32)> {
        let Self {
            ready_at,
            group,
            busy_ns,
            ..
        } = self;
        let is_down = |&index: &usize| ready_at[index] < quantum && busy_ns[1][index].is_none();
        let Some(down) = (0..ready_at.len()).rfind(is_down) else {
            return Some((ready_at.pop()?, group.ids[ready_at.len()]));
        };
        // Move its ID to the end, so that it is the last one to be reused.
        group.ids[down..].rotate_left(1);
        for busy_ns in busy_ns {
            busy_ns[down..].rotate_left(1);
        }
        Some((ready_at.remove(down), *group.ids.last()?))
    }

    /// Schedules the joins and departures that bring the group to `size` servers.
    fn resize(&mut self, quantum: u64, size: u32) {
        while self.ready_at.len() > size as usize {
            let Some((ready_at, id)) = self.remove_server(quantum) else {
                return;
            };
            // A server that has not joined yet is simply canceled.
            if ready_at >= quantum {
                self.scheduled.remove(&(ready_at, id));
            } else {
                self.scheduled.insert((quantum, id), ServerChange::Leave);
                let grace = self.ticks.quantum_from(self.group.grace_ns).max(1);
                self.scheduled
                    .insert((quantum + grace, id), ServerChange::Close);
            }
        }
        while self.ready_at.len() < size as usize {
            let id = self.group.ids[self.ready_at.len()];
            // The previous server with this ID may still be in its grace period.
            let closes = self
                .scheduled
                .keys()
                .filter(|key| key.1 == id)
                .map(|key| key.0 + 1)
                .max();
            let start = self.ticks.quantum_from(self.group.config.start_ns);
            let ready_at = (quantum + start).max(closes.unwrap_or(0));
            self.scheduled.insert((ready_at, id), ServerChange::Join);
            self.ready_at.push(ready_at);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::simulation::{Options, simulate};
    use crate::tests::base_scenario_with;

    /// The expected values were calculated by hand from the Kubernetes source code.
    #[test]
    fn desired_servers_matches_the_kubernetes_formula() {
        let rules = Autoscale::default();
        for (servers, measured, down, busy_percent, expected) in [
            (4, 4, 0, 4 * 90, 6),
            // Utilization within 10% of the 60% target changes nothing.
            (10, 10, 0, 10 * 66, 10),
            (10, 10, 0, 10 * 67, 12),
            (10, 10, 0, 10 * 54, 10),
            (10, 10, 0, 10 * 53, 9),
            (10, 10, 0, 10 * 30, 5),
            (10, 10, 0, 0, 0),
            // The mean is truncated to 44%, so two servers are removed although one is overloaded.
            (9, 9, 0, 100 + 300, 7),
            // New servers count as idle when scaling up, but cannot reverse the direction.
            (8, 4, 0, 4 * 150, 10),
            (7, 4, 0, 4 * 100, 7),
            // When scaling down, only measured servers count.
            (8, 4, 0, 4 * 30, 2),
            (4, 0, 0, 0, 4),
            // Servers that are down count as idle when scaling up, and as fully utilized when
            // scaling down.
            (7, 3, 4, 3 * 100, 7),
            (7, 3, 4, 3 * 200, 10),
            (7, 4, 3, 4 * 30, 7),
            (10, 9, 1, 9 * 30, 7),
        ] {
            let actual = desired_servers(&rules, servers, measured, down, busy_percent);
            assert_eq!(
                actual, expected,
                "{servers} {measured} {down} {busy_percent}"
            );
        }
    }

    /// The group is idle and server 1 is down, so server 1 is removed instead of the newest server.
    #[test]
    fn servers_that_are_down_are_removed_first() {
        let scenario = base_scenario_with(
            "servers.0.count = 3
             servers.0.autoscale = { target = '60%', min = 1, max = 4, down_after = '0s' }",
        );
        let mut autoscaler = Autoscaler::all(&RunParams::new(&scenario, 0, 0)).remove(0);
        // The first decision has no utilization data yet.
        let [_, changes] = [(); 2].map(|()| {
            let quantum = autoscaler.next_due();
            autoscaler.advance(quantum, |id| (id != 1).then_some(0))
        });
        let changes: Vec<_> = changes
            .iter()
            .map(|change| (change.first, change.change))
            .collect();
        assert_eq!(changes, [(1, ServerChange::Leave)]);
    }

    /// Policies must draw from the servers that exist, not from all that the autoscaler could add.
    #[test]
    fn an_unreached_maximum_does_not_affect_results() {
        let [few, many] = [6, 3_000].map(|max| {
            let scenario = base_scenario_with(&format!(
                "policy = 'two_choices'
                 duration = '5s'
                 servers.0.count = 4
                 servers.0.autoscale = {{ target = '60%', max = {max}, start = '0s', every = '1s' }}"
            ));
            let run = simulate(&scenario, 0, 0, Options::default(), &|_| ()).expect("no trace");
            (run.series.iter().map(|bin| bin.servers).max(), run.measured, run.latency_sum_ns)
        });
        assert!(few.0 > Some(4) && few == many, "{few:?} {many:?}");
    }
}
