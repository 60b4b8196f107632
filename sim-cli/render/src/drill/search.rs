//! What a drill simulates: today's policy in all accidents, changes in those that hurt, and the best of them in all.

use std::borrow::Borrow;
use std::collections::BTreeSet;

use lbsim_import::proxy::edit::Configured;
use sim_core::base::time::SECOND;
use sim_core::config::{Accident, Scenario};
use sim_core::policy::view::sets::ZoneRule;
use sim_core::report::{Point, Results};

use super::assumed::{Guess, guesses};
use super::changes::Change;
use super::fewest::{Fewest, Unknown};
use super::fleet::Fleet;
use super::judge::{Mark, Objective, Row, failed, figures, p99_ms, share};
use super::reserve::{Curve, Reserve};
use super::safety::Hazard;
use crate::error::CliError;
use crate::format::number::counted;

/// Runs where many are needed, and none alone decides, or where a run has enough requests,
pub const ONE: u32 = 1;
const REQUESTS_ENOUGH: f64 = 50_000.0;
/// runs otherwise,
const REPLICATIONS: u32 = 3;
/// and if they leave open whether the objective holds.
const REPLICATIONS_IF_CLOSE: u32 = 12;
/// Costs of a change: so many more requests fail, as a share,
const FAILED_MORE: f64 = 2e-3;
/// or the p99 is so many times as long.
const SLOWER: f64 = 1.2;
/// Fewer requests fail by chance, as a share.
pub const FAILED_FEW: f64 = 5e-3;
/// A change helps in an accident if it leaves less than this share of the harm.
pub const HELPS: f64 = 0.8;

/// A search that gets the points of what it has asked for, at first none, and says what it needs next; nothing: it is over.
pub type Asking<'s> = Box<dyn FnMut(Vec<Point>) -> Vec<(Accident, &'s Change)> + 's>;

/// Simulates scenarios, each with its name.
pub type Simulate<'a> = dyn Fn(Vec<(String, Scenario)>) -> Result<Results, CliError> + 'a;

#[derive(Default)]
pub struct Drill {
    pub objective: Objective,
    /// In each the point of today's policy, then that of each change in `help`.
    pub rows: Vec<Row>,
    /// Changes that help, the best first.
    pub help: Vec<Help>,
    /// All changes that were tried alone.
    pub tried: Vec<Change>,
    /// Why other changes were not tried, each reason once.
    pub hazards: BTreeSet<Hazard>,
    /// The fewest servers, with the best change if there is one.
    pub fewest: Option<Result<Fewest, Unknown>>,
    pub reserves: Vec<Reserve>,
    /// What was assumed, and the accidents whose mark is another one if it is otherwise.
    pub guesses: Vec<(Guess, Vec<usize>)>,
    /// The user's own configuration, if it is at hand.
    pub file: Option<Configured>,
}

/// What a line of configuration does. Rows are numbers.
#[derive(Clone, Debug, Default)]
pub struct Help {
    pub change: Change,
    pub cured: Vec<usize>,
    /// The objective breaks, but with less than half of the harm.
    pub eased: Vec<usize>,
    /// Accidents that are worse with it.
    pub costs: Vec<usize>,
}

impl Drill {
    /// Accidents in which the objective breaks under a policy.
    pub fn broken(&self, policy: usize) -> Vec<usize> {
        let breaks =
            |row: &usize| self.objective.mark(&self.rows[*row].points[policy]) == Mark::Breaks;
        (0..self.rows.len()).filter(breaks).collect()
    }
}

pub struct Search<'a> {
    pub fleet: &'a Fleet<'a>,
    pub objective: Objective,
}

/// How today's policy does in each accident. Without an objective it is that of the scenario.
pub fn as_it_is(
    fleet: &Fleet<'_>,
    accidents: &[Accident],
    objective: Option<&Objective>,
) -> Result<(Objective, Vec<Row>), CliError> {
    let mut search = Search {
        fleet,
        objective: Objective::default(),
    };
    let (own, mut rows) = search.rows(accidents, search.replications())?;
    search.objective = objective.cloned().unwrap_or(own);
    search.look_closer(&mut rows, std::slice::from_ref(&fleet.today))?;
    Ok((search.objective, rows))
}

/// The same of the first accidents, by one run of each.
pub fn glance(fleet: &Fleet<'_>, count: usize) -> Result<(Objective, Vec<Row>), CliError> {
    Search {
        fleet,
        objective: Objective::default(),
    }
    .rows(&fleet.accidents[..count], ONE)
}

/// What hurts, and which lines help. `told` hears what is known before the end.
pub fn advice(fleet: &Fleet<'_>, told: &dyn Fn(&str)) -> Result<Drill, CliError> {
    let (objective, rows) = as_it_is(fleet, &fleet.accidents, None)?;
    let search = Search {
        fleet,
        objective: objective.clone(),
    };
    let mut drill = Drill {
        objective,
        rows,
        ..Drill::default()
    };
    let hurt = drill.broken(0);
    if !hurt.is_empty() {
        let mut candidates = search.candidates();
        drill.hazards = candidates
            .iter()
            .filter_map(|change| change.hazard)
            .collect();
        candidates.retain(|change| change.hazard.is_none());
        // Who stops the drill now knows that much.
        let line = |row: &usize| {
            let Row { accident, points } = &drill.rows[*row];
            format!("  {}: {}\n", accident.name, figures(&points[0]))
        };
        let broken: String = hurt.iter().map(line).collect();
        let tried = counted(candidates.len() as u64, "change");
        told(&format!(
            "these break the objective:\n{broken}trying {tried}"
        ));
        search.help(&mut drill, &hurt, &candidates)?;
        drill.tried = candidates;
    }
    Ok(drill)
}

/// The same, with how much the fleet stands, and what rests on guesses.
pub fn drill(fleet: &Fleet<'_>, told: &dyn Fn(&str)) -> Result<Drill, CliError> {
    let mut drill = advice(fleet, told)?;
    let search = Search {
        fleet,
        objective: drill.objective.clone(),
    };
    let is_sound = !drill.broken(0).contains(&0);
    let Drill {
        rows,
        help,
        fewest,
        reserves,
        guesses: guessed,
        ..
    } = &mut drill;
    let policies = [Some(&fleet.today), help.first().map(|help| &help.change)];
    let policies: Vec<&Change> = policies.into_iter().flatten().collect();
    let amounts = if is_sound {
        search.amounts()
    } else {
        Vec::new()
    };
    // Nothing is known yet: none of it does no harm.
    let reserve = |amount| Reserve {
        amount,
        curves: vec![Curve::default(); policies.len()],
    };
    *reserves = amounts.into_iter().map(reserve).collect();
    *guessed = guesses(fleet)
        .into_iter()
        .map(|guess| (guess, Vec::new()))
        .collect();
    let mut asking: Vec<Asking<'_>> = Vec::new();
    for Reserve { amount, curves } in reserves {
        let curves = policies.iter().zip(curves);
        asking.extend(curves.map(|(change, curve)| search.curve(*amount, change, curve)));
    }
    for (guess, differing) in guessed {
        asking.push(search.otherwise(rows, guess, differing));
    }
    search.side_by_side(asking)?;
    let best = policies.len() - 1;
    *fewest = Some(search.fewest(rows, best, policies[best], None)?);
    Ok(drill)
}

/// Whether more requests fail than before, or the p99 is longer, by more than chance.
pub fn is_worse(today: &Point, changed: &Point) -> bool {
    fails_more(today, changed) || is_slower(today, changed)
}

/// What the figures do not show is no difference.
pub fn fails_more(today: &Point, changed: &Point) -> bool {
    let [old, new] = [today, changed].map(failed);
    new > old + FAILED_MORE && share(new) != share(old)
}

pub fn is_slower(today: &Point, changed: &Point) -> bool {
    p99_ms(today)
        .zip(p99_ms(changed))
        .is_some_and(|(old, new)| new > SLOWER * old)
}

impl Search<'_> {
    /// Today's policy in each accident, and the objective of the scenario. In the first accident nothing happens.
    fn rows(
        &self,
        accidents: &[Accident],
        replications: u32,
    ) -> Result<(Objective, Vec<Row>), CliError> {
        let today = std::slice::from_ref(&self.fleet.today);
        let points = self.points(accidents, today, replications)?;
        let objective = Objective::new(&self.fleet.scenario.objective, &points[0][0]);
        let row = |(accident, points): (&Accident, _)| Row {
            accident: accident.clone(),
            points,
        };
        Ok((objective, accidents.iter().zip(points).map(row).collect()))
    }

    /// For each accident a point for each change.
    pub fn points<A: Borrow<Accident>>(
        &self,
        accidents: &[A],
        changes: &[Change],
        replications: u32,
    ) -> Result<Vec<Vec<Point>>, CliError> {
        if accidents.is_empty() || changes.is_empty() {
            return Ok(vec![Vec::new(); accidents.len()]);
        }
        let runs = accidents.iter().flat_map(|accident| {
            changes
                .iter()
                .map(move |change| (accident.borrow(), change))
        });
        let points = self.simulated(runs, replications)?;
        Ok(points
            .chunks(changes.len())
            .map(<[Point]>::to_vec)
            .collect())
    }

    /// A point for each change in its accident.
    fn simulated<'c>(
        &self,
        runs: impl Iterator<Item = (&'c Accident, &'c Change)>,
        replications: u32,
    ) -> Result<Vec<Point>, CliError> {
        let scenario = |(accident, change): (&Accident, &Change)| {
            let scenario = self.fleet.scenario(accident, std::slice::from_ref(change));
            let mut scenario = scenario.map_err(|errors| {
                let errors = errors
                    .iter()
                    .map(|error| format!("{}: {}", error.key, error.problem));
                format!(
                    "{}: {}",
                    accident.name,
                    errors.collect::<Vec<_>>().join("; ")
                )
            })?;
            (scenario.replications, scenario.replications_max) = (replications, replications);
            Ok((accident.name.clone(), scenario))
        };
        Ok((self.fleet.simulate)(runs.map(scenario).collect::<Result<_, String>>()?)?.points)
    }

    /// Makes searches together: the few runs that one needs at a time leave cores idle.
    fn side_by_side(&self, mut searches: Vec<Asking<'_>>) -> Result<(), CliError> {
        let mut asked: Vec<_> = searches
            .iter_mut()
            .map(|search| search(Vec::new()))
            .collect();
        while asked.iter().any(|asked| !asked.is_empty()) {
            let runs = asked
                .iter()
                .flatten()
                .map(|(accident, change)| (accident, *change));
            let mut points = self.simulated(runs, ONE)?.into_iter();
            for (search, asked) in searches.iter_mut().zip(&mut asked) {
                if !asked.is_empty() {
                    *asked = search(points.by_ref().take(asked.len()).collect());
                }
            }
        }
        Ok(())
    }

    /// Finds the accidents whose mark is another one if a guess is wrong.
    fn otherwise<'s>(
        &'s self,
        rows: &'s [Row],
        guess: &Guess,
        differing: &'s mut Vec<usize>,
    ) -> Asking<'s> {
        let others = rows.iter().enumerate();
        let others = others.filter_map(|(row, own)| Some((row, guess.otherwise(own)?)));
        let (numbers, others): (Vec<usize>, Vec<Accident>) = others.unzip();
        let mut others = Some(others);
        Box::new(move |points| {
            let differs = |(row, other): &(&usize, Point)| {
                self.breaks(&rows[**row].points[0]) != self.breaks(other)
                    && !self.objective.is_close(other)
            };
            differing.extend(
                numbers
                    .iter()
                    .zip(points)
                    .filter(differs)
                    .map(|(row, _)| row),
            );
            others
                .take()
                .into_iter()
                .flatten()
                .map(|other| (other, &self.fleet.today))
                .collect()
        })
    }

    /// Runs that tell how a policy does in an accident, unless that is close to the objective.
    pub fn replications(&self) -> u32 {
        if self.fleet.requests < REQUESTS_ENOUGH {
            REPLICATIONS
        } else {
            ONE
        }
    }

    /// More runs where a few leave open whether the objective holds.
    pub fn look_closer(&self, rows: &mut [Row], changes: &[Change]) -> Result<(), CliError> {
        for count in [
            REPLICATIONS,
            REPLICATIONS_IF_CLOSE / 2,
            REPLICATIONS_IF_CLOSE,
        ] {
            let needs_more = |row: &Row| {
                let few = |point: &&Point| point.runs.len() < count as usize;
                row.points
                    .iter()
                    .filter(few)
                    .any(|point| self.objective.is_close(point))
            };
            let open: Vec<usize> = (0..rows.len())
                .filter(|row| needs_more(&rows[*row]))
                .collect();
            let accidents: Vec<&Accident> = open.iter().map(|row| &rows[*row].accident).collect();
            let points = self.points(&accidents, changes, count)?;
            open.into_iter()
                .zip(points)
                .for_each(|(row, points)| rows[row].points = points);
        }
        Ok(())
    }

    /// The changes of this system that are possible here and change anything.
    pub fn candidates(&self) -> Vec<Change> {
        let calm = Accident::calm(SECOND);
        let meant = |change: &Change| {
            let scenario = self
                .fleet
                .scenario(&calm, std::slice::from_ref(change))
                .ok()?;
            let mut nameless = scenario.nameless(0);
            if nameless.zone_names().is_empty() {
                nameless.zones = ZoneRule::All;
            }
            Some(nameless)
        };
        let today = meant(&self.fleet.today);
        let found = self.fleet.changes();
        let attempt_ns =
            |scenario: &Scenario| scenario.workload.attempts.retries.attempt_timeout_ns;
        let today_ns = today.as_ref().and_then(attempt_ns);
        // A client that gets another server loses what that one keeps for it.
        let policy = &self.fleet.scenario.policies[0];
        let needs = policy.needs();
        let is_bound = policy.system().is_some() && needs.keys && !needs.prompts;
        let is_new = |change: &Change| {
            if is_bound && change.settings.contains_key("of") {
                return false;
            }
            let Some(other) = meant(change) else {
                return false;
            };
            let own_ns = attempt_ns(&other).filter(|own| Some(*own) != today_ns);
            // Otherwise the request ends before its attempt.
            let is_reached = own_ns
                .zip(other.workload.attempts.timeout_ns)
                .is_none_or(|(own, all)| own < all);
            is_reached && Some(other) != today
        };
        found.into_iter().filter(is_new).collect()
    }

    pub fn breaks(&self, point: &Point) -> bool {
        self.objective.mark(point) == Mark::Breaks
    }
}
