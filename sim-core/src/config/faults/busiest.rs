//! Aims the faults that select servers by count at the busiest servers of a run.
//!
//! With hot keys, subsets or long-lived connections, equal servers get very unequal traffic, and a fault at the first
//! of them can test nothing. A *pilot* therefore simulates the run up to the first such fault. Its requests order the
//! servers that are *interchangeable*: they have the same settings, their zones have the same capacity, and no other
//! selection tells them apart. A scenario thus stays valid and keeps its times, whichever of them a fault hits.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::Range;

use super::selector::SERVERS;
use super::target_order::{order_equal_servers, order_servers};
use super::targets::overlap;
use crate::config::Scenario;
use crate::util::time::Nanos;

/// The initial servers in the order in which counts select them in one run. It is empty until the faults are aimed. It
/// follows from the other settings, so it is no part of a scenario's identity.
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize)]
pub struct ServerOrder {
    #[serde(skip)]
    pub(super) ids: Vec<u32>,
    /// The requests of each server in the pilot, by its ID.
    #[serde(skip)]
    pub(super) requests: Vec<u64>,
}

impl Scenario {
    /// Returns the start of the first fault that selects some of the servers by count. Returns `None` if there is no such
    /// fault, if no request precedes it, or if the faults are aimed already.
    fn find_aim_ns(&self) -> Option<Nanos> {
        let some_servers = 1..u64::from(self.configured_count());
        let faults = self.faults.iter();
        let counting = faults.filter(|fault| some_servers.contains(&fault.kind.counted(SERVERS)));
        let first_ns = counting.map(|fault| fault.at_ns).min()?;
        (self.is_unaimed() && (1..self.duration_ns).contains(&first_ns)).then_some(first_ns)
    }

    /// Returns whether no run has decided yet which of its interchangeable servers the counts select.
    pub const fn is_unaimed(&self) -> bool {
        self.server_order.ids.is_empty()
    }

    /// Makes the counts select equal servers by their IDs, as they did in the runs of 0.1.0.
    pub fn aim_by_id(&mut self) {
        *self = self.aim_at_busiest(&vec![0; self.configured_count() as usize]);
    }

    /// Returns whether the servers of the fault at `index` can differ from run to run.
    pub fn is_aimed(&self, index: usize) -> bool {
        self.faults[index].kind.counted(SERVERS) > 0 && self.find_aim_ns().is_some()
    }

    /// Returns the scenario of the pilot, or `None` if no fault remains to be aimed.
    pub(crate) fn pilot(&self) -> Option<Self> {
        let aim_ns = self.find_aim_ns()?;
        let mut earlier: Vec<usize> = (0..self.faults.len()).collect();
        earlier.retain(|index| self.faults[*index].at_ns < aim_ns);
        Some(Self {
            warmup_ns: 0,
            duration_ns: aim_ns,
            cooldown_ns: 0,
            ..self.with_only_faults(&earlier)
        })
    }

    /// Returns the scenario in which a count prefers the servers with the most `requests`, which are indexed by ID.
    pub(crate) fn aim_at_busiest(&self, requests: &[u64]) -> Self {
        let mut server_order = Vec::new();
        let mut classes = vec![0; self.configured_count() as usize];
        for (class, blocks) in order_equal_servers(self).into_iter().enumerate() {
            for id in blocks.into_iter().flatten() {
                server_order.push(id);
                classes[id as usize] = class;
            }
        }
        self.split_by_selections(&mut classes);

        let mut positions_by_class = BTreeMap::<_, Vec<usize>>::new();
        for (position, id) in server_order.iter().enumerate() {
            let positions = positions_by_class.entry(classes[*id as usize]);
            positions.or_default().push(position);
        }
        for positions in positions_by_class.into_values() {
            let mut ids: Vec<u32> = positions.iter().map(|at| server_order[*at]).collect();
            ids.sort_by_key(|id| (Reverse(requests[*id as usize]), *id));
            for (position, id) in positions.into_iter().zip(ids) {
                server_order[position] = id;
            }
        }

        Self {
            server_order: ServerOrder {
                ids: server_order,
                requests: requests.to_vec(),
            },
            ..self.clone()
        }
    }

    /// Gives a class of their own to the members of each of `classes` that a fault selects in another way than by count.
    fn split_by_selections(&self, classes: &mut [usize]) {
        let mut next_class = classes.len();
        for (index, fault) in self.faults.iter().enumerate() {
            if fault.kind.counted(SERVERS) > 0 {
                continue;
            }
            for (key, ids) in fault.selections(self, index) {
                if !key.ends_with("servers") {
                    continue;
                }

                let mut new_classes = BTreeMap::new();
                for id in ids.into_iter().flatten() {
                    if let Some(class) = classes.get_mut(id as usize) {
                        let unused = next_class + new_classes.len();
                        *class = *new_classes.entry(*class).or_insert(unused);
                    }
                }
                next_class += new_classes.len();
            }
        }
    }

    /// Returns ascending ranges with all servers that a run can hit in place of the `ids` that a count selects.
    pub(super) fn list_candidates(&self, ids: &[Range<u32>]) -> Vec<Range<u32>> {
        let mut parts = order_equal_servers(self);
        parts.retain(|part| overlap(part, ids));
        let mut candidates = parts.concat();
        candidates.sort_by_key(|ids| ids.start);
        candidates
    }

    /// Says which servers a run hits in place of the `ids` that a count selects, or returns `None` if it hits these.
    pub(super) fn name_busiest(&self, ids: &[Range<u32>]) -> Option<&'static str> {
        self.find_aim_ns()?;
        let count: usize = ids.iter().map(Range::len).sum();
        if count == self.configured_count() as usize {
            return None;
        }

        let first = order_servers(self).into_iter().flatten().next()?;
        let has_first = ids.iter().any(|ids| ids.contains(&first));
        Some(if has_first {
            "the busiest"
        } else {
            "the next busiest"
        })
    }
}

#[cfg(test)]
mod tests {
    use crate::tests::base_scenario_with;

    const EQUAL: &str = "{ count = 6, concurrency = 1, service_time = '10ms' }";

    #[test]
    fn a_count_takes_the_busiest_of_the_interchangeable_servers() {
        let half = EQUAL.replace('6', "3");
        let large = half.replace("= 1,", "= 2,");
        for (servers, faults, expected) in [
            (EQUAL.to_owned(), "{ crash = {} }", "[[4..5]]"),
            // Servers 1 and 5 tie.
            (EQUAL.to_owned(), "{ crash.servers = 2 }", "[[1..2, 4..5]]"),
            (
                EQUAL.to_owned(),
                "{ crash = {} }, { slow = {} }",
                "[[4..5], [1..2]]",
            ),
            (EQUAL.to_owned(), "{ crash.servers = '0..1' }", "[[0..1]]"),
            (
                EQUAL.to_owned(),
                "{ crash = {} }, { crash.servers = '4..5' }",
                "[[1..2], [4..5]]",
            ),
            (format!("{half}, {half}"), "{ crash = {} }", "[[4..5]]"),
            (format!("{large}, {half}"), "{ crash = {} }", "[[1..2]]"),
        ] {
            let scenario =
                base_scenario_with(&format!("servers = [{servers}]\nfaults = [{faults}]"));
            let aimed = scenario.aim_at_busiest(&[3, 7, 0, 2, 9, 7]);
            let targets = format!("{:?}", aimed.all_target_ids());
            assert_eq!(targets, expected, "{servers} {faults}");
        }
    }

    #[test]
    fn a_pilot_ends_with_the_first_count_that_leaves_a_choice() {
        for (faults, expected_ms) in [
            ("{ at = '2s', crash = {} }, { at = '1s', slow = {} }", 1_000),
            ("{ at = '1s', slow.servers = '50%' }", 0),
            ("{ at = '1s', slow.servers = 6 }", 0),
            ("{ at = '0s', crash = {} }", 0),
        ] {
            let scenario = base_scenario_with(&format!("servers = [{EQUAL}]\nfaults = [{faults}]"));
            let pilot_ns = scenario.pilot().map_or(0, |pilot| pilot.duration_ns);
            assert_eq!(pilot_ns / 1_000_000, expected_ms, "{faults}");
        }
    }
}
