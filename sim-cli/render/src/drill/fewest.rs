//! The fewest servers that survive, with more traffic, all that today's fleet survives.
//!
//! Each accident needs some number of servers, and the fleet needs the highest. So the accident with the longest p99 sets a number,
//! those that it does not survive raise it, and then other seeds get their turn.

use sim_core::config::{Accident, Scenario};
use sim_core::report::MetricId;
use sim_core::report::Point;

use super::changes::Change;
use super::fleet::Fleet;
use super::judge::{MEAN, Row};
use super::reserve::BUSY_MOST;
use super::search::{ONE, Search, as_it_is};
use crate::error::CliError;

/// So many times today's traffic comes while something fails.
const GROWTH: f64 = 1.2;
/// Servers that seem less busy probably work on fewer requests at once than the scenario says.
const BUSY_LEAST: f64 = 0.25;
/// Other seeds with which the number must survive, one after the other: all accidents, and then those that chance may decide.
const SEEDS: u32 = 2;
/// A number is found to this part of today's.
const EXACT: u32 = 50;
/// Clients in a closed loop slow down instead of failing: they must get this share of their answers.
const THROUGHPUT: f64 = 0.95;

pub struct Fewest {
    /// All servers of today.
    pub own: u32,
    /// With today's traffic while nothing happens. `None`: more servers do not help.
    pub enough: Option<Found>,
    /// The accident that the next lower number does not survive. `None`: fewer would be too busy for hours, or less than half.
    pub too_few: Option<(String, Found)>,
    /// The same of today's number, [ms].
    pub mean_ms: Option<f64>,
}

/// A number of all servers, and how they do.
pub struct Found {
    pub count: u32,
    pub point: Point,
}

/// Why nobody can tell.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Unknown {
    /// It is a guess how busy the servers are.
    Guessed,
    /// They are only so busy, with so many slots.
    Idle(f64, u32),
    /// They only pass requests on to another fleet.
    Proxies,
    /// An autoscaler decides.
    Scaled,
    /// The fleet does badly while nothing happens.
    Sick,
}

/// The same as a drill finds for today's policy. Only the servers of this group become fewer.
pub fn fewest(fleet: &Fleet<'_>, group: usize) -> Result<Result<Fewest, Unknown>, CliError> {
    if let Some(unknown) = unknown(&fleet.scenario, group) {
        return Ok(Err(unknown));
    }
    let (objective, rows) = as_it_is(fleet, &fleet.accidents, None)?;
    Search { fleet, objective }.fewest(&rows, 0, &fleet.today, Some(group))
}

fn busy(scenario: &Scenario) -> f64 {
    scenario.offered_per_s().unwrap_or(0.0) / scenario.capacity_per_s()
}

fn unknown(scenario: &Scenario, group: usize) -> Option<Unknown> {
    let calls = scenario.servers[group].conduct.calls.as_ref();
    match busy(scenario) {
        _ if !scenario.guesses_of_load().is_empty() => Some(Unknown::Guessed),
        _ if calls.is_some_and(|calls| calls.passes_errors) => Some(Unknown::Proxies),
        _ if scenario.is_scaled() => Some(Unknown::Scaled),
        busy if busy < BUSY_LEAST => Some(Unknown::Idle(busy, scenario.servers[group].capacity)),
        busy if busy >= 1.0 && scenario.workload.closed_loop.is_none() => Some(Unknown::Sick),
        _ => None,
    }
}

/// One policy with other numbers of servers in a group.
struct Sizing<'s> {
    search: &'s Search<'s>,
    policy: usize,
    change: &'s Change,
    group: usize,
    /// What is tried, the lowest first.
    counts: Vec<u32>,
}

impl Search<'_> {
    /// `policy`: the place of the change in each row. Without a group it is the largest one of those that get requests.
    pub fn fewest(
        &self,
        rows: &[Row],
        policy: usize,
        change: &Change,
        group: Option<usize>,
    ) -> Result<Result<Fewest, Unknown>, CliError> {
        let scenario = &self.fleet.scenario;
        let groups = scenario.servers.iter().enumerate();
        let largest = groups.min_by_key(|(_, own)| (own.priority, u32::MAX - own.count));
        let group = group.or(largest.map(|(number, _)| number)).unwrap_or(0);
        let calm = &rows[0].points[policy];
        let is_sick = self.breaks(calm) || !calm.is_steady();
        if let Some(unknown) = unknown(scenario, group).or(is_sick.then_some(Unknown::Sick)) {
            return Ok(Err(unknown));
        }
        let sizing = Sizing {
            search: self,
            policy,
            change,
            group,
            counts: counts(scenario, group),
        };
        let (place, too_few) = sizing.least(rows)?;
        let own = scenario.configured_count();
        let found = |place: usize, point| Found {
            count: own - scenario.servers[group].count + sizing.counts[place],
            point,
        };
        let mut enough = None;
        if let Some(count) = sizing.counts.get(place) {
            let runs = calm.runs.len() as u32;
            let point = sizing
                .points(&[&rows[0].accident], *count, None, runs)?
                .pop()
                .flatten();
            enough = point.map(|point| found(place, point));
        }
        let too_few = too_few.map(|(accident, point)| (accident, found(place - 1, point)));
        Ok(Ok(Fewest {
            own,
            enough,
            too_few,
            mean_ms: calm.mean(MEAN),
        }))
    }
}

/// From half of today's, or those that carry the traffic for hours, up to those that are as busy with it as today's are now: if these
/// are not enough, it is not for want of servers.
fn counts(scenario: &Scenario, group: usize) -> Vec<u32> {
    let own = &scenario.servers[group];
    let step = (own.count / EXACT)
        .max(1)
        .next_multiple_of(own.by_zone.len().max(1) as u32);
    let all = scenario.configured_count();
    let busy_with = |count: u32| {
        let mut other = scenario.clone();
        other.servers[group].count = count;
        GROWTH * busy(&other)
    };
    let counts = (own.count % step..)
        .step_by(step as usize)
        .filter(|count| *count >= step);
    let mut counts = counts.skip_while(|count| 2 * (all - own.count + count) < all);
    let mut found = Vec::new();
    // A fleet behind may limit what any number can do.
    for count in counts
        .by_ref()
        .take_while(|count| *count <= own.count + all)
    {
        let is_closed = scenario.workload.closed_loop.is_some();
        let is_last = count > own.count && busy_with(count) <= busy(scenario).min(BUSY_MOST);
        if is_closed || busy_with(count) <= BUSY_MOST {
            found.push(count);
        }
        if is_last {
            break;
        }
    }
    if found.is_empty() {
        vec![own.count + all]
    } else {
        found
    }
}

impl Sizing<'_> {
    /// The place of the lowest count that survives, or their number; and what the one before it does not survive.
    fn least(&self, rows: &[Row]) -> Result<(usize, Option<(String, Point)>), CliError> {
        let Search { objective, .. } = self.search;
        let (mut place, mut too_few, mut passed) = (0, None, 0);
        let strain = |row: &&Row| objective.strain(&row.points[self.policy]);
        let sound = rows
            .iter()
            .filter(|row| !self.search.breaks(&row.points[self.policy]));
        if let Some(row) = sound.max_by(|a, b| strain(a).total_cmp(&strain(b)))
            && let Some((refuted, point)) =
                self.highest_refuted(row, 0, self.counts.len() / 2, 1)?
        {
            (place, too_few) = (
                refuted + 1,
                point.map(|point| (row.accident.name.clone(), point)),
            );
        }
        let mut open: Vec<&Row> = rows.iter().collect();
        for seed in 1.. {
            if passed == SEEDS || place == self.counts.len() {
                break;
            }
            let accidents: Vec<&Accident> = open.iter().map(|row| &row.accident).collect();
            let points = self.points(&accidents, self.counts[place], Some(seed), ONE)?;
            let mut suspects: Vec<_> = open.drain(..).zip(points).collect();
            let survives =
                |(row, point): &(&Row, Option<Point>)| self.survives(row, point.as_ref(), None);
            // One run with few requests says little.
            let is_open = |own: &&(&Row, Option<Point>)| {
                self.search.replications() > ONE
                    || !survives(own)
                    || own
                        .1
                        .as_ref()
                        .is_some_and(|point| objective.is_close(point))
            };
            open.extend(suspects.iter().filter(is_open).map(|(row, _)| *row));
            suspects.retain(|own| !survives(own));
            // The worst one raises the number most, and then the others need no search.
            let harm = |(row, point): &(&Row, Option<Point>)| {
                let harm = |point| objective.harm(point);
                point.as_ref().map_or(1.0, harm) - harm(&row.points[self.policy])
            };
            suspects.sort_by(|a, b| harm(b).total_cmp(&harm(a)));
            let before = place;
            for (row, _) in suspects {
                if let Some((refuted, point)) = self.highest_refuted(row, place, 0, seed)? {
                    place = refuted + 1;
                    too_few = point.map(|point| (row.accident.name.clone(), point));
                }
            }
            passed = if place == before { passed + 1 } else { 0 };
        }
        Ok((place, too_few))
    }

    /// From a place on, that of the highest count that does not survive an accident, and how it does. The first one that is tried
    /// is `ahead` of that place.
    fn highest_refuted(
        &self,
        row: &Row,
        mut place: usize,
        ahead: usize,
        seed: u64,
    ) -> Result<Option<(usize, Option<Point>)>, CliError> {
        let Self { search, counts, .. } = self;
        let runs = search.replications() + 1;
        let with = |count: u32| -> Result<Option<Point>, CliError> {
            Ok(self
                .points(&[&row.accident], count, Some(seed), runs)?
                .remove(0))
        };
        // What more servers show too is not for want of them: it is chance, or what hurts today hurts more with more traffic.
        let hurts = search.breaks(&row.points[self.policy]);
        let own = search.fleet.scenario.servers[self.group].count;
        let more = if hurts { own } else { counts[counts.len() - 1] };
        let is_fair =
            |more: &Point| hurts || !search.breaks(more) || search.objective.is_close(more);
        let mut enough = counts.partition_point(|count| !hurts || *count < own);
        let (mut tried, mut step, mut found) = (place + ahead, ahead.max(1), None);
        while place < enough {
            let point = with(counts[tried])?;
            if self.survives(row, point.as_ref(), None)
                || self.survives(row, point.as_ref(), with(more)?.filter(is_fair).as_ref())
            {
                enough = tried;
            } else {
                (place, found) = (tried + 1, Some((tried, point)));
            }
            // In steps that double, then in between.
            tried = (tried + step).min(place.midpoint(enough)).max(place);
            step *= 2;
        }
        Ok(found)
    }

    /// How a count does in each accident: as in the drill, or with another seed and more traffic. `None`: the accident hits more
    /// servers than there are.
    fn points(
        &self,
        accidents: &[&Accident],
        count: u32,
        seed: Option<u64>,
        runs: u32,
    ) -> Result<Vec<Option<Point>>, CliError> {
        let named = |accident: &&Accident| {
            let mut scenario = self.scenario(accident, count)?;
            if let Some(seed) = seed {
                scenario.scale_load(growth(accident));
                scenario.seed = scenario.seed.wrapping_add(seed);
            }
            (scenario.replications, scenario.replications_max) = (runs, runs);
            Some((accident.name.clone(), scenario))
        };
        let all: Vec<_> = accidents.iter().map(named).collect();
        let possible: Vec<_> = all.iter().flatten().cloned().collect();
        let simulate = self.search.fleet.simulate;
        let points = if possible.is_empty() {
            Vec::new()
        } else {
            simulate(possible)?.points
        };
        let mut points = points.into_iter();
        Ok(all
            .into_iter()
            .map(|own| own.and_then(|_| points.next()))
            .collect())
    }

    /// Whether a point is as good as that of today, or as another one.
    fn survives(&self, row: &Row, point: Option<&Point>, other: Option<&Point>) -> bool {
        let (today, Some(point)) = (&row.points[self.policy], point) else {
            return false;
        };
        let answers = |point: &Point| point.mean(MetricId::GoodputPerS).unwrap_or(0.0);
        let needed = other.map_or(growth(&row.accident) * answers(today), answers);
        let is_throttled = point.scenario.workload.closed_loop.is_some()
            && !self.search.breaks(today)
            && answers(point) < THROUGHPUT * needed;
        !is_throttled
            && self
                .search
                .objective
                .is_as_good(point, other.unwrap_or(today), today)
    }

    /// An accident with so many servers in the group. It hits as many servers as today.
    fn scenario(&self, accident: &Accident, count: u32) -> Option<Scenario> {
        let fleet = self.search.fleet;
        let own = &fleet.scenario.servers[self.group];
        // Zones keep their shares.
        let part =
            |servers: u32| (u64::from(servers) * u64::from(count)).div_ceil(own.count.into());
        let zones = own.by_zone.iter().scan(0, |before, (zone, servers)| {
            *before += servers;
            Some(format!(
                "{zone:?} = {}",
                part(*before) - part(*before - servers)
            ))
        });
        let zones = zones.collect::<Vec<_>>().join(", ");
        let count = if zones.is_empty() {
            count.to_string()
        } else {
            format!("{{ {zones} }}")
        };
        let mut accident = accident.clone();
        accident
            .settings
            .insert(0, (format!("servers.{}.count", self.group), count));
        fleet
            .scenario(&accident, std::slice::from_ref(self.change))
            .ok()
    }
}

/// Peaks of traffic stay as large as they are.
fn growth(accident: &Accident) -> f64 {
    if accident.traffic > 1.0 { 1.0 } else { GROWTH }
}
