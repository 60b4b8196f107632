//! Autoscalers add and remove servers by their load, as the Kubernetes HPA does.
//!
//! What they decide joins the fault schedule at the moment at which it happens, so all that follows planned changes of
//! servers follows it too.
//!
//! Kubernetes measures the load over an interval and fetches it once in each. So a decision knows the mean of the interval
//! before the last one, of the servers that have served for all of it.

use std::collections::{BTreeMap, VecDeque};

use crate::base::time::Nanos;
use crate::base::time_grid::Ticks;
use crate::config::fault_schedule::{Change, Planned};
use crate::config::setup::Setup;
use crate::config::{Autoscale, ScaledGroup};

/// A group may grow to so many servers at once, or to twice its size.
const GROWS_TO: u32 = 4;

#[derive(Clone, Debug)]
pub struct Autoscaler {
    group: ScaledGroup,
    ticks: Ticks,
    /// Time between two decisions [quanta], as all times here.
    every: u64,
    /// When it has added servers of late, and how many.
    added: VecDeque<(u64, u32)>,
    next: u64,
    /// For each server that it has asked for: since when it has taken requests, or from when on it will.
    since: Vec<u64>,
    /// Busy time of each server up to the last two decisions [ns]; `None`: it was down.
    busy_ns: [Vec<Option<Nanos>>; 2],
    /// What the rule has asked for of late, and when.
    asked: VecDeque<(u64, u32)>,
    /// Changes to come, by time and server.
    agenda: BTreeMap<(u64, u32), Change>,
}

/// How many servers the rule asks for (`GetResourceReplicas` in `replica_calculator.go`). There are `servers`. `busy` is
/// the load of the `seen` ones, in percent of one server; `down` ones give no figures.
pub fn desired(rules: &Autoscale, servers: u32, seen: u32, down: u32, busy: u64) -> u32 {
    let target = u64::from(rules.target_percent);
    let Some(mean) = busy.checked_div(seen.into()) else {
        return servers;
    };
    let grows = mean > target;
    // On the way up, the others count as idle; on the way down, those that are down as busy. That may not turn the
    // direction.
    let (busy, counted) = if grows {
        (busy, servers)
    } else {
        (busy + 100 * u64::from(down), seen + down)
    };
    let (usage, counted) = (busy / u64::from(counted), u64::from(counted));
    let is_near = usage.abs_diff(target) * 1_000_000 <= target * u64::from(rules.tolerance_ppm);
    if is_near || grows != (usage > target) {
        return servers;
    }
    (usage * counted).div_ceil(target) as u32
}

impl Autoscaler {
    pub fn all(setup: &Setup) -> Vec<Self> {
        let autoscaler = |group: &ScaledGroup| {
            let every = setup.ticks.quantum_from(group.rules.every_ns);
            let none = vec![Some(0); group.ids.len()];
            Self {
                every,
                ticks: setup.ticks,
                added: VecDeque::new(),
                next: every,
                since: vec![0; group.count as usize],
                busy_ns: [none.clone(), none],
                asked: [(0, group.count)].into(),
                agenda: BTreeMap::new(),
                group: group.clone(),
            }
        };
        setup.scaled.iter().map(autoscaler).collect()
    }

    /// The next quantum in which it does anything.
    pub fn next_due(&self) -> u64 {
        self.agenda
            .first_key_value()
            .map_or(self.next, |(&(quantum, _), _)| quantum.min(self.next))
    }

    /// The changes of a quantum. `busy_ns` is the busy time of all slots of a server since the run began; `None`: it is
    /// down.
    pub fn advance(
        &mut self,
        quantum: u64,
        busy_ns: impl FnMut(u32) -> Option<Nanos>,
    ) -> Vec<Planned<Change>> {
        if quantum == self.next {
            self.next += self.every;
            let busy_ns = self.group.ids.iter().copied().map(busy_ns).collect();
            let size = self.size(quantum, busy_ns);
            self.resize(quantum, size);
        }
        let later = self.agenda.split_off(&(quantum + 1, 0));
        let due = std::mem::replace(&mut self.agenda, later).into_iter();
        let planned = |((quantum, id), change)| Planned {
            quantum,
            first: id,
            end: id + 1,
            change,
        };
        due.map(planned).collect()
    }

    /// How many servers there shall be, after all limits.
    fn size(&mut self, quantum: u64, now_ns: Vec<Option<Nanos>>) -> u32 {
        let [from_ns, to_ns] = &self.busy_ns;
        let has_served = |since: u64| since + 2 * self.every <= quantum;
        let seen = self.since.iter().zip(from_ns.iter().zip(to_ns));
        let seen = seen.filter(|(since, _)| has_served(**since));
        let seen = seen.map(|(_, (from_ns, to_ns))| Some((*to_ns)? - (*from_ns)?));
        let (seen, down): (Vec<_>, Vec<_>) = seen.partition(Option::is_some);
        self.busy_ns.rotate_left(1);
        self.busy_ns[1] = now_ns;
        let servers = self.since.len() as u32;
        let busy_ns: u128 = seen.iter().flatten().copied().map(u128::from).sum();
        // Busy time of a server whose slots were all busy from one decision to the next.
        let full_ns = self.every * self.ticks.quantum_ns * Nanos::from(self.group.slots);
        let busy = (100 * busy_ns / u128::from(full_ns)) as u64;
        let [seen, down] = [seen, down].map(|servers| servers.len() as u32);
        let asked = desired(&self.group.rules, servers, seen, down, busy);
        self.asked.push_back((quantum, asked));
        let Autoscale {
            up, down_after_ns, ..
        } = self.group.rules;
        let up_after = self.ticks.quantum_from(up.map_or(0, |up| up.after_ns));
        let down_after = self.ticks.quantum_from(down_after_ns);
        self.asked
            .retain(|&(at, _)| at + up_after.max(down_after) >= quantum);
        let within = |time: u64| {
            let recent = self
                .asked
                .iter()
                .filter(move |&&(at, _)| at + time >= quantum);
            recent.map(|&(_, asked)| asked)
        };
        // On the way down the highest number of late counts, on the way up the lowest.
        let highest = within(down_after).max().unwrap_or(asked);
        let lowest = within(up_after).min().unwrap_or(asked);
        let size = match up {
            None => highest.min(GROWS_TO.max(2 * servers)),
            Some(up) => {
                let every = self.ticks.quantum_from(up.every_ns);
                self.added.retain(|&(at, _)| at + every > quantum);
                let before = servers.saturating_sub(self.added.iter().map(|added| added.1).sum());
                let share = u64::from(before) * u64::from(up.share_percent);
                let most = before + up.servers.max(share.div_ceil(100) as u32);
                if lowest > servers {
                    lowest.min(most.max(servers))
                } else {
                    highest.min(servers)
                }
            }
        };
        let size = size.clamp(self.group.min, self.group.rules.max);
        self.added
            .extend((size > servers).then(|| (quantum, size - servers)));
        size
    }

    /// Takes out a server that is down, else the newest. Returns since when it has taken requests, and its id.
    fn take_one(&mut self, quantum: u64) -> Option<(u64, u32)> {
        let Self {
            since,
            group,
            busy_ns,
            ..
        } = self;
        let is_down = |&place: &usize| since[place] < quantum && busy_ns[1][place].is_none();
        let Some(down) = (0..since.len()).rfind(is_down) else {
            return Some((since.pop()?, group.ids[since.len()]));
        };
        // It is the last one to be used again.
        group.ids[down..].rotate_left(1);
        for busy_ns in busy_ns {
            busy_ns[down..].rotate_left(1);
        }
        Some((since.remove(down), *group.ids.last()?))
    }

    fn resize(&mut self, quantum: u64, size: u32) {
        while self.since.len() > size as usize {
            let Some((since, id)) = self.take_one(quantum) else {
                return;
            };
            // It has not joined yet.
            if since >= quantum {
                self.agenda.remove(&(since, id));
            } else {
                self.agenda.insert((quantum, id), Change::Leave);
                let grace = self.ticks.quantum_from(self.group.grace_ns).max(1);
                self.agenda.insert((quantum + grace, id), Change::Close);
            }
        }
        while self.since.len() < size as usize {
            let id = self.group.ids[self.since.len()];
            // The last server with this id may still have to close.
            let closes = self
                .agenda
                .keys()
                .filter(|key| key.1 == id)
                .map(|key| key.0 + 1)
                .max();
            let start = self.ticks.quantum_from(self.group.rules.start_ns);
            let since = (quantum + start).max(closes.unwrap_or(0));
            self.agenda.insert((since, id), Change::Join);
            self.since.push(since);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::simulation::{Options, simulate};
    use crate::tests::fleet;

    /// By hand, after the source of Kubernetes.
    #[test]
    fn the_rule_is_that_of_kubernetes() {
        let rules = Autoscale::default();
        for (servers, seen, down, busy, expected) in [
            (4, 4, 0, 4 * 90, 6),
            // Within a tenth of the target of 60 %, nothing happens.
            (10, 10, 0, 10 * 66, 10),
            (10, 10, 0, 10 * 67, 12),
            (10, 10, 0, 10 * 54, 10),
            (10, 10, 0, 10 * 53, 9),
            (10, 10, 0, 10 * 30, 5),
            (10, 10, 0, 0, 0),
            // Percents are cut, to 44: one server is overloaded, and two are removed.
            (9, 9, 0, 100 + 300, 7),
            // New servers count as idle on the way up, and may not turn the direction.
            (8, 4, 0, 4 * 150, 10),
            (7, 4, 0, 4 * 100, 7),
            // On the way down, only those seen count.
            (8, 4, 0, 4 * 30, 2),
            (4, 0, 0, 0, 4),
            // Those that are down count as idle on the way up, and as busy on the way down.
            (7, 3, 4, 3 * 100, 7),
            (7, 3, 4, 3 * 200, 10),
            (7, 4, 3, 4 * 30, 7),
            (10, 9, 1, 9 * 30, 7),
        ] {
            let found = desired(&rules, servers, seen, down, busy);
            assert_eq!(found, expected, "{servers} {seen} {down} {busy}");
        }
    }

    /// Nobody asks for anything, and server 1 is down: it goes, and not the newest.
    #[test]
    fn servers_that_are_down_are_removed_first() {
        let scenario = fleet(
            "servers.0.count = 3
             servers.0.autoscale = { target = '60%', min = 1, max = 4, down_after = '0s' }",
        );
        let mut autoscaler = Autoscaler::all(&Setup::new(&scenario, 0, 0)).remove(0);
        // The first decision knows no load yet.
        let [_, changes] = [(); 2].map(|()| {
            let quantum = autoscaler.next_due();
            autoscaler.advance(quantum, |id| (id != 1).then_some(0))
        });
        let changes: Vec<_> = changes
            .iter()
            .map(|change| (change.first, change.change))
            .collect();
        assert_eq!(changes, [(1, Change::Leave)]);
    }

    /// Policies draw among the servers that are there, not among all that might come.
    #[test]
    fn what_the_autoscaler_never_uses_changes_nothing() {
        let [few, many] = [6, 3_000].map(|max| {
            let scenario = fleet(&format!(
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
