//! What servers did, out of when requests reached them and when they had answered.
//!
//! A server has slots. Most servers work on requests in the order in which they came. Then a request can overtake no more
//! others than there are further slots: the most overtaken ones tell the number of slots. A request that finds all of them
//! busy begins when the first of them is free.
//!
//! Or all requests share the slots (processor sharing): with `n` of them, each gets `slots / n` of a slot, and at most one.
//! Its work is its share over the time of its stay. Short requests then overtake any number of others.
//!
//! Under the right assumption, requests that met more others have as much work as those that met fewer.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};

use serde::{Deserialize, Serialize};
use sim_core::base::time::{Nanos, SECOND};

/// Most slots of a server in a scenario.
const SLOTS_MAX: usize = 65_535;
/// Share of requests that must have met all slots busy before their number is taken for known.
const WAITED_LEAST: f64 = 0.005;
/// Requests of each group whose work is compared.
const GROUP_LEAST: f64 = 100.0;
/// Share of requests that may be out of order.
const DISORDER_MAX: f64 = 1e-4;
/// By how much the self-check may miss 1.
const CHECK_MAX: f64 = 0.15;

/// A request at a server. Their order is that in which they reached servers. All moments are [ns since 1970].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Visit {
    pub start_ns: i64,
    /// When the server had answered; the start, if no server has or nobody knows when.
    pub end_ns: i64,
    pub server: u32,
    /// Arrival at the load balancer, and how long the request took from then on [ns].
    pub arrived_ns: i64,
    pub took_ns: Option<Nanos>,
    pub key: i64,
    pub is_good: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Model {
    /// Of each server.
    pub slots: u32,
    /// All requests share them.
    pub is_shared: bool,
}

/// The model that explains the visits.
#[derive(Clone, Copy, Debug)]
pub struct Found {
    pub model: Model,
    /// False: nobody waited, as far as the visits tell.
    pub is_known: bool,
    /// Mean work of the requests that met all slots busy, as a multiple of that of the others: 1 if servers work like this.
    /// `None`: there are too few of either.
    pub self_check: Option<f64>,
    /// Slots that would explain the visits, where those that were stated do not.
    pub likely_slots: Option<u32>,
}

/// How long the server worked on a request; 0: nobody knows.
#[derive(Clone, Copy, Debug)]
pub struct Work {
    pub visit: Visit,
    pub took_ns: Nanos,
    /// 0: a slot was free when it came. With shared slots the number of requests beyond those slots, itself included.
    met: u32,
}

impl Found {
    /// By how much the self-check misses 1.
    fn error(&self) -> f64 {
        self.self_check.map_or(0.0, |ratio| (ratio - 1.0).abs())
    }

    pub fn fits(&self) -> bool {
        self.error() <= CHECK_MAX
    }
}

/// Finds out how servers work. The times of the visits are known to `resolution_ns`. `stated`: the slots, if they are known.
pub fn find(mut visits: Vec<Visit>, resolution_ns: Nanos, stated: Option<u32>) -> Found {
    visits.sort_unstable_by_key(|visit| (visit.server, *visit));
    let mut found = find_sorted(&visits, resolution_ns, stated);
    if !found.fits() && stated.is_some() {
        let other = find_sorted(&visits, resolution_ns, None);
        found.likely_slots = Some(other.model.slots).filter(|_| other.is_known && other.fits());
    }
    found
}

fn find_sorted(visits: &[Visit], resolution_ns: Nanos, stated: Option<u32>) -> Found {
    let (most, at_once) = at_once(visits, resolution_ns);
    let model = Model {
        slots: stated.unwrap_or(most),
        is_shared: false,
    };
    let unknown = Found {
        model,
        is_known: stated.is_some(),
        self_check: None,
        likely_slots: None,
    };
    // Times within a second are guesses: they tell nothing of who waited for whom.
    if resolution_ns >= SECOND {
        return unknown;
    }
    let tried = |slots, is_shared| {
        let model = Model { slots, is_shared };
        let self_check = ratio(&all_work(visits, model), 0, |work| work.took_ns);
        Found {
            model,
            is_known: true,
            self_check,
            ..unknown
        }
    };
    let in_order = stated.or(at_once).map(|slots| tried(slots, false));
    // Slots that were found in the order of the ends leave no doubt.
    let is_found = |found: &Found| stated.is_none() && found.self_check.is_some() && found.fits();
    if let Some(found) = in_order.filter(is_found) {
        return found;
    }
    let shared = |slots| tried(slots, true);
    let shared = stated.map_or_else(|| shared_slots(most, &shared), shared);
    let is_better = in_order.is_none_or(|found| shared.error() < found.error());
    // Stated slots were not chosen to fit.
    let is_clear = stated.is_some() && in_order.is_some_and(|found| !found.fits());
    let is_shared =
        is_better && shared.fits() && (is_clear || explains(&all_work(visits, shared.model)));
    // Slots that do not explain the times, or that all requests met busy, are none.
    let in_order = in_order.filter(|_| stated.is_some());
    if is_shared {
        shared
    } else {
        in_order.unwrap_or(unknown)
    }
}

/// The slots with which the self-check of servers that share them is nearest to 1. With fewer it is lower.
fn shared_slots(most: u32, tried: &dyn Fn(u32) -> Found) -> Found {
    let check = |found: &Found| found.self_check.unwrap_or(f64::INFINITY);
    let slots: Vec<u32> = (1..=most).collect();
    let above = slots[..slots.len() - 1].partition_point(|slots| check(&tried(*slots)) < 1.0);
    let near = [slots[above], slots[above.saturating_sub(1)]].map(tried);
    let off = |found: &Found| (check(found) - 1.0).abs();
    near.into_iter()
        .min_by(|a, b| off(a).total_cmp(&off(b)))
        .expect("two")
}

/// Whether shared slots are why requests in company took longer. Their number was chosen so that the self-check holds: here
/// it must hold among crowds of any size.
fn explains(work: &[Work]) -> bool {
    let mut met: Vec<u32> = work
        .iter()
        .map(|work| work.met)
        .filter(|met| *met > 0)
        .collect();
    met.sort_unstable();
    let Some(&median) = met.get(met.len() / 2) else {
        return false;
    };
    let stay = ratio(work, 0, |work| {
        work.visit.end_ns.abs_diff(work.visit.start_ns)
    });
    let in_crowds = ratio(work, median, |work| work.took_ns);
    stay.is_some_and(|ratio| ratio > 1.0 + CHECK_MAX)
        && in_crowds.is_some_and(|ratio| (ratio - 1.0).abs() <= CHECK_MAX)
}

/// The mean time of requests that met more than `met` others, as a multiple of that of the rest. `None`: too few of either.
fn ratio(work: &[Work], met: u32, time: fn(&Work) -> Nanos) -> Option<f64> {
    let mean = |is_more: bool| {
        let chosen = work.iter().filter(|work| (work.met > met) == is_more);
        let (count, sum) = chosen.fold((0.0, 0.0), |(count, sum), work| {
            (count + 1.0, sum + time(work) as f64)
        });
        (count >= GROUP_LEAST).then_some(sum / count)
    };
    Some(mean(true)? / mean(false)?)
}

/// The most requests at a server, and its slots if it works on requests in order; `None`: no request seems to have waited for
/// one. `visits` are sorted; their times are known to `resolution_ns`.
fn at_once(visits: &[Visit], resolution_ns: Nanos) -> (u32, Option<u32>) {
    let resolution_ns = resolution_ns.cast_signed();
    // How many others each request overtook, and how many were there.
    let (mut overtaken, mut present) = (Vec::new(), Vec::new());
    for visits in visits.chunk_by(|a, b| a.server == b.server) {
        // Sorted: of all, and of those that came clearly earlier.
        let mut ends: Vec<i64> = visits.iter().map(|visit| visit.end_ns).collect();
        ends.sort_unstable();
        let mut earlier = Vec::with_capacity(visits.len());
        let until = |ends: &[i64], ns: i64| ends.partition_point(|end_ns| *end_ns <= ns);
        for (number, visit) in visits.iter().enumerate() {
            while visits[earlier.len()].start_ns + resolution_ns < visit.start_ns {
                let end_ns = visits[earlier.len()].end_ns;
                earlier.insert(until(&earlier, end_ns), end_ns);
            }
            overtaken.push(earlier.len() - until(&earlier, visit.end_ns + resolution_ns));
            present.push(number.saturating_sub(until(&ends, visit.start_ns)));
        }
    }
    // The highest number that is no chance, and one more: the request itself.
    let chance = (DISORDER_MAX * visits.len() as f64) as usize;
    let most = |numbers: &mut Vec<usize>| {
        numbers.sort_unstable();
        numbers
            .iter()
            .rev()
            .nth(chance)
            .map_or(1, |number| number + 1)
            .min(SLOTS_MAX)
    };
    let slots = most(&mut overtaken);
    let waited = present.iter().filter(|number| **number >= slots).count();
    let is_known = waited as f64 >= WAITED_LEAST * visits.len() as f64 && waited > 0;
    (most(&mut present) as u32, is_known.then_some(slots as u32))
}

/// The servers of a fleet, which get their visits one after the other.
pub struct Servers {
    model: Model,
    servers: BTreeMap<u32, Server>,
}

#[derive(Default)]
struct Server {
    /// In order: the latest ends of earlier requests, as many as there are slots [ns].
    ends: BinaryHeap<Reverse<i64>>,
    /// With shared slots: the requests that are there, the first to leave on top. Each with its end, [`Self::given_ns`] when it
    /// came, and the number that it met.
    stays: BinaryHeap<Reverse<(i64, Nanos, u32, Visit)>>,
    now_ns: i64,
    /// What a request got that has always been there [ns of a slot].
    given_ns: Nanos,
}

impl Servers {
    pub const fn new(model: Model) -> Self {
        Self {
            model,
            servers: BTreeMap::new(),
        }
    }

    /// Adds to `found` what is known now. The visits of a server come in order of their starts.
    pub fn visit(&mut self, visit: Visit, found: &mut Vec<Work>) {
        let server = self.servers.entry(visit.server).or_default();
        if visit.end_ns <= visit.start_ns {
            found.push(Work {
                visit,
                took_ns: 0,
                met: 0,
            });
        } else if self.model.is_shared {
            server.share(visit, self.model.slots, found);
        } else {
            found.push(server.wait(visit, self.model.slots));
        }
    }

    pub fn end(self, found: &mut Vec<Work>) {
        for mut server in self.servers.into_values() {
            server.pass(i64::MAX, self.model.slots, found);
        }
    }
}

impl Server {
    fn wait(&mut self, visit: Visit, slots: u32) -> Work {
        let free_ns = self
            .ends
            .peek()
            .filter(|_| self.ends.len() == slots as usize);
        let free_ns = free_ns.map_or(i64::MIN, |Reverse(end_ns)| *end_ns);
        let begin_ns = visit.start_ns.max(free_ns);
        self.ends.push(Reverse(visit.end_ns));
        if self.ends.len() > slots as usize {
            self.ends.pop();
        }
        Work {
            visit,
            took_ns: visit.end_ns.saturating_sub(begin_ns).max(1).cast_unsigned(),
            met: u32::from(free_ns > visit.start_ns),
        }
    }

    fn share(&mut self, visit: Visit, slots: u32, found: &mut Vec<Work>) {
        self.pass(visit.start_ns, slots, found);
        let met = (self.stays.len() as u32 + 1).saturating_sub(slots);
        self.stays
            .push(Reverse((visit.end_ns, self.given_ns, met, visit)));
    }

    /// Lets time pass, at whose end some requests have left.
    fn pass(&mut self, until_ns: i64, slots: u32, found: &mut Vec<Work>) {
        while let Some(&Reverse((end_ns, given_ns, met, visit))) = self.stays.peek() {
            let next_ns = end_ns.min(until_ns);
            let passed_ns = u128::from(next_ns.abs_diff(self.now_ns));
            let present = self.stays.len() as u128;
            self.given_ns += (passed_ns * present.min(slots.into()) / present) as Nanos;
            self.now_ns = next_ns;
            if end_ns > until_ns {
                return;
            }
            self.stays.pop();
            found.push(Work {
                visit,
                took_ns: (self.given_ns - given_ns).max(1),
                met,
            });
        }
        self.now_ns = until_ns;
    }
}

/// The work of each visit. `visits` are sorted.
pub fn all_work(visits: &[Visit], model: Model) -> Vec<Work> {
    let (mut servers, mut found) = (Servers::new(model), Vec::with_capacity(visits.len()));
    for visit in visits {
        servers.visit(*visit, &mut found);
    }
    servers.end(&mut found);
    found
}
