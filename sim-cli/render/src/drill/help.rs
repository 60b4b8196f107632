//! Lines that help: alone, in pairs, and with one more that undoes their harm.

use std::cmp::Ordering;
use std::iter::successors;

use sim_core::base::time::SECOND;
use sim_core::config::Accident;
use sim_core::report::Point;

use super::changes::Change;
use super::judge::{Mark, Row, is_lost};
use super::search::{Drill, FAILED_FEW, HELPS, Help, ONE, Search, is_worse};
use super::text::figures;
use crate::error::CliError;

/// Pairs of changes that are tried,
const PAIRS: usize = 4;
/// changes that help and may do harm elsewhere,
const CHECKED: usize = 3;
/// and those that are shown of them.
const SHOWN: usize = 2;
/// Accidents in which a change is tried at once, until one refutes it.
const AT_ONCE: usize = 4;
/// A change eases an accident that still hurts if it leaves less than this share of the harm.
const EASES: f64 = 0.5;

/// No change is advised with which so many more requests fail in an accident that hurts already, as a share.
const RUINS: f64 = 0.2;

/// The simulation retries every request, but a proxy retries only idempotent ones, and retries add
/// load during an outage. A change that replays requests must therefore be this many times better
/// than one that does not.
const REPLAY_PENALTY: f64 = 2.0;

/// Whether a change turns a passing failure test into a failing one.
///
/// Such a change is never recommended, even if the test is one in which all servers fail.
fn regresses(current: Mark, with_change: Mark) -> bool {
    current != Mark::Breaks && with_change == Mark::Breaks
}

/// A change in the accidents that hurt.
struct Tried {
    change: Change,
    harm: Vec<f64>,
    /// The objective holds in all in which a load balancer can help.
    holds: bool,
}

/// Simulates changes in the accidents that hurt, and leaves out those that ruin one.
type Trial<'a> = dyn Fn(Vec<Change>) -> Result<Vec<Tried>, CliError> + 'a;

impl Tried {
    fn solves(&self) -> bool {
        self.holds && !self.change.replays_requests()
    }

    fn penalty(&self) -> f64 {
        if self.change.replays_requests() {
            REPLAY_PENALTY
        } else {
            1.0
        }
    }

    /// In all of them.
    fn total(&self) -> f64 {
        self.penalty() * (FAILED_FEW + self.harm.iter().sum::<f64>())
    }

    /// Whether it clearly helps in these accidents, or in those of one fleet: they say nothing of lines for another one.
    fn helps(&self, today: &Self, accidents: &[Accident]) -> bool {
        let total = |tried: &Self, fleet: &Option<String>| {
            let of_fleet = tried
                .harm
                .iter()
                .zip(accidents)
                .filter(|(_, own)| own.fleet == *fleet);
            tried.penalty() * (FAILED_FEW + of_fleet.map(|(harm, _)| harm).sum::<f64>())
        };
        let is_clear = |own: &Accident| total(self, &own.fleet) < HELPS * total(today, &own.fleet);
        self.total() < today.total() && accidents.iter().any(is_clear)
    }

    /// Whether it undoes most of the harm of an accident, and more harm than it does.
    fn eases(&self, today: &Self) -> bool {
        let mut harm = self.harm.iter().zip(&today.harm);
        self.total() < today.total()
            && harm.any(|(own, today)| *today > FAILED_FEW && *own < EASES * today)
    }

    /// Whether it undoes clearly more of today's harm than another one.
    fn undoes_more(&self, other: &Self, today: &Self) -> bool {
        let [own, other] = [self, other].map(|tried| today.total() - tried.total());
        HELPS * own > other
    }

    /// Both changes, if that is possible: each leaves the same share of today's harm as alone, or does no harm where the other helps.
    fn and(&self, other: &Self, today: &Self) -> Option<Self> {
        let harm = self.harm.iter().zip(&other.harm).zip(&today.harm);
        let harm =
            harm.map(|((own, other), today)| own.min(*other).min(own * other / today.max(1e-9)));
        let change = self.change.and(&other.change)?;
        Some(Self {
            change,
            harm: harm.collect(),
            holds: false,
        })
    }
}

fn by_total(a: &Tried, b: &Tried) -> Ordering {
    a.total().total_cmp(&b.total())
}

/// The changes that leave the least harm. `bounds`: in some of the accidents; who does more there is not tried in the others.
fn leading(mut bounds: Vec<Tried>, tried: &Trial<'_>) -> Result<Vec<Tried>, CliError> {
    bounds.sort_by(by_total);
    let (mut bounds, mut found) = (bounds.into_iter(), Vec::<Tried>::new());
    loop {
        let most = found.get(CHECKED - 1).map_or(f64::INFINITY, Tried::total);
        let next = bounds.by_ref().take((CHECKED - found.len()).max(1));
        let next: Vec<Change> = next
            .filter(|own| own.total() < most)
            .map(|own| own.change)
            .collect();
        if next.is_empty() {
            return Ok(found);
        }
        found.extend(tried(next)?);
        found.sort_by(by_total);
        found.truncate(CHECKED);
    }
}

/// Lines for one fleet do not mend what breaks in another one: the best line with each that undoes clearly more of the harm.
fn in_all_fleets(found: &[Tried], today: &Tried) -> Option<Tried> {
    let with_another = |tried: &Tried| {
        let next = found
            .iter()
            .filter_map(|one| tried.and(one, today))
            .min_by(by_total)?;
        next.undoes_more(tried, today).then_some(next)
    };
    let best = found.iter().min_by(|a, b| by_total(a, b))?;
    successors(with_another(best), with_another).last()
}

impl Search<'_> {
    /// How much harm is left with each change, by one run of each accident. Where a point is given, it stands for all changes.
    fn tried(
        &self,
        accidents: &[(&Accident, Option<&Point>)],
        changes: Vec<Change>,
    ) -> Result<Vec<Tried>, CliError> {
        // Options of one policy are none of another.
        let is_possible = |change: &Change| {
            self.fleet
                .scenario(&Accident::calm(SECOND), std::slice::from_ref(change))
                .is_ok()
        };
        let changes: Vec<Change> = changes.into_iter().filter(is_possible).collect();
        let open = accidents.iter().filter(|(_, given)| given.is_none());
        let open: Vec<&Accident> = open.map(|(accident, _)| *accident).collect();
        let simulated = self.points(&open, &changes, ONE)?;
        let tried = changes.into_iter().enumerate().map(|(policy, change)| {
            let mut simulated = simulated.iter().map(|row| &row[policy]);
            let holds = !simulated.clone().any(|point| self.breaks(point));
            let points = accidents
                .iter()
                .filter_map(|(_, given)| given.or_else(|| simulated.next()));
            Tried {
                change,
                harm: points.map(|point| self.objective.harm(point)).collect(),
                holds,
            }
        });
        Ok(tried.collect())
    }

    /// Of these accidents, those in which the objective clearly breaks with a change.
    fn broken_by<'a>(
        &self,
        change: &Change,
        accidents: &'a [Accident],
    ) -> Result<Vec<&'a Accident>, CliError> {
        let points = self.points(accidents, std::slice::from_ref(change), ONE)?;
        let breaks = |point: &Point| self.breaks(point) && !self.objective.is_close(point);
        let broken = accidents
            .iter()
            .zip(points)
            .filter(|(_, points)| breaks(&points[0]));
        Ok(broken.map(|(accident, _)| accident).collect())
    }

    /// Whether there is none; the first one ends the search.
    fn is_harmless(&self, change: &Change, accidents: &[Accident]) -> Result<bool, CliError> {
        for some in accidents.chunks(AT_ONCE) {
            if !self.broken_by(change, some)?.is_empty() {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Finds the changes that help most, alone or together, and simulates them in all accidents.
    pub fn help(
        &self,
        drill: &mut Drill,
        hurt: &[usize],
        candidates: &[Change],
    ) -> Result<(), CliError> {
        let is_hurt = |(row, _): &(usize, &Row)| hurt.contains(row);
        let (hurting, sound): (Vec<_>, Vec<_>) = drill.rows.iter().enumerate().partition(is_hurt);
        let accidents = |rows: &[(usize, &Row)]| -> Vec<Accident> {
            rows.iter().map(|(_, row)| row.accident.clone()).collect()
        };
        // By one run, as the changes.
        let one = |point: &Point| Point {
            runs: point.runs[..1].to_vec(),
            ..point.clone()
        };
        let today: Vec<Point> = hurting.iter().map(|(_, row)| one(&row.points[0])).collect();
        let now = today
            .iter()
            .map(|point| self.objective.harm(point))
            .collect();
        let now = Tried {
            change: Change::default(),
            harm: now,
            holds: false,
        };
        let most: Vec<f64> = now.harm.iter().map(|harm| harm + RUINS).collect();
        let (hurting, sound) = (accidents(&hurting), accidents(&sound));
        let given = today
            .iter()
            .map(|own| Some(own).filter(|own| self.objective.is_beyond_help(own)));
        let given: Vec<_> = hurting.iter().zip(given).collect();
        let tried = |changes| -> Result<Vec<Tried>, CliError> {
            let mut found = self.tried(&given, changes)?;
            found.retain(|tried| {
                tried
                    .harm
                    .iter()
                    .zip(&most)
                    .all(|(harm, most)| harm <= most)
            });
            Ok(found)
        };
        // The harm of a change in the worst accident is a lower bound of that in all.
        let worst = (0..given.len()).max_by(|a, b| now.harm[*a].total_cmp(&now.harm[*b]));
        let known = given.iter().enumerate();
        let known = known.filter(|(at, (_, given))| given.is_some() || Some(*at) == worst);
        let bounds = self.tried(
            &known.map(|(_, own)| *own).collect::<Vec<_>>(),
            candidates.to_vec(),
        )?;
        let leading = leading(bounds, &tried)?;
        let check = |drill: &mut Drill, found| -> Result<(), CliError> {
            for checked in self.ranked(found, (&now, &hurting), &tried)? {
                if drill.help.is_empty() {
                    self.compare(drill, self.harmless(&checked, &sound, candidates)?)?;
                }
            }
            Ok(())
        };
        if leading.iter().any(Tried::solves) {
            check(drill, leading)?;
        }
        if drill.help.is_empty() {
            check(drill, tried(candidates.to_vec())?)?;
        }
        Ok(())
    }

    /// Those that help, alone or in pairs: the best first, as many at a time as are checked together.
    fn ranked(
        &self,
        mut found: Vec<Tried>,
        (now, hurting): (&Tried, &[Accident]),
        tried: &Trial<'_>,
    ) -> Result<Vec<Vec<Change>>, CliError> {
        // One line is better than two, unless these help clearly more.
        let is_solved = found.iter().any(Tried::solves);
        let enough = HELPS
            * found
                .iter()
                .map(Tried::total)
                .fold(HELPS * now.total(), f64::min);
        let pairs = found.iter().enumerate();
        let pairs =
            pairs.flat_map(|(at, one)| found[..at].iter().filter_map(|two| two.and(one, now)));
        let mut pairs: Vec<Tried> = pairs
            .filter(|pair| !is_solved && pair.total() < enough)
            .collect();
        pairs.sort_by(by_total);
        let has_fleets = !self.fleet.scenario.behind.is_empty();
        let all = if has_fleets && !is_solved {
            in_all_fleets(&found, now)
        } else {
            None
        };
        let pairs = all
            .into_iter()
            .chain(pairs)
            .take(PAIRS)
            .map(|pair| pair.change)
            .collect();
        let mut pairs = tried(pairs)?;
        let undoes_more = |pair: &Tried| found.iter().all(|one| pair.undoes_more(one, now));
        pairs.retain(|pair| pair.total() < enough || has_fleets && undoes_more(pair));
        // Where nothing helps on the whole, what mends one accident is worth a line.
        let helps = found.iter().any(|tried| tried.helps(now, hurting));
        found.retain(|tried| tried.helps(now, hurting) || tried.eases(now));
        found.sort_by(by_total);
        let (mut found, lesser): (Vec<_>, Vec<_>) = found
            .into_iter()
            .partition(|tried| !helps || tried.helps(now, hurting));
        found.extend(pairs);
        found.sort_by(by_total);
        let changes = |some: &[Tried]| some.iter().map(|tried| tried.change.clone()).collect();
        Ok(found
            .chunks(CHECKED)
            .chain(lesser.chunks(CHECKED))
            .map(changes)
            .collect())
    }

    /// The first changes that break none of the sound accidents; the best one may have another line for that.
    fn harmless(
        &self,
        changes: &[Change],
        sound: &[Accident],
        candidates: &[Change],
    ) -> Result<Vec<Change>, CliError> {
        let mut harmless = Vec::new();
        match &self.broken_by(&changes[0], sound)?[..] {
            [] => harmless.push(changes[0].clone()),
            broken => harmless.extend(self.mended(&changes[0], broken, candidates)?),
        }
        for change in &changes[1..] {
            // Repairing the best change can produce one of the others.
            let is_new = harmless.iter().all(|kept| kept.settings != change.settings);
            if harmless.len() < SHOWN && is_new && self.is_harmless(change, sound)? {
                harmless.push(change.clone());
            }
        }
        Ok(harmless)
    }

    /// With the other change that best undoes the harm that a change does in these accidents; nothing if none does.
    fn mended(
        &self,
        change: &Change,
        broken: &[&Accident],
        candidates: &[Change],
    ) -> Result<Option<Change>, CliError> {
        let broken: Vec<_> = broken.iter().map(|accident| (*accident, None)).collect();
        let both = candidates
            .iter()
            .filter_map(|other| change.and(other))
            .collect();
        let mut both = self.tried(&broken, both)?;
        both.retain(|both| both.harm.iter().sum::<f64>() < FAILED_FEW);
        let best = both
            .into_iter()
            .min_by(|a, b| a.total().total_cmp(&b.total()));
        Ok(best.map(|best| best.change))
    }

    /// Simulates changes in all accidents, and keeps those that help.
    fn compare(&self, drill: &mut Drill, changes: Vec<Change>) -> Result<(), CliError> {
        let all: Vec<&Accident> = drill.rows.iter().map(|row| &row.accident).collect();
        let points = self.points(&all, &changes, self.replications())?;
        drill
            .rows
            .iter_mut()
            .zip(points)
            .for_each(|(row, points)| row.points.extend(points));
        self.look_closer(
            &mut drill.rows,
            &[std::slice::from_ref(&self.fleet.today), &changes[..]].concat(),
        )?;
        let rows = &drill.rows;
        let mark = |row: usize, policy: usize| self.objective.mark(&rows[row].points[policy]);
        let harm = |row: usize, policy: usize| self.objective.harm(&rows[row].points[policy]);
        let ranked = || (0..rows.len()).filter(|row| !is_lost(&rows[*row].points[0]));
        let help = changes.into_iter().zip(1..).map(|(change, policy)| {
            let mut help = Help {
                change,
                ..Help::default()
            };
            for (row, own) in rows.iter().enumerate() {
                let [before, after] = [0, policy].map(|policy| mark(row, policy));
                let shown = [0, policy].map(|at| figures(&self.objective, &own.points[at]));
                if shown[0] == shown[1] {
                    continue;
                }
                if before == Mark::Breaks && after < Mark::Breaks {
                    help.cured.push(row);
                } else if before == Mark::Breaks && harm(row, policy) < EASES * harm(row, 0) {
                    help.eased.push(row);
                } else if is_worse(&own.points[0], &own.points[policy]) {
                    help.costs.push(row);
                }
            }
            let tried = Tried {
                change: help.change.clone(),
                harm: ranked().map(|row| harm(row, policy)).collect(),
                holds: false,
            };
            (policy, tried.total(), help)
        });
        let mut help: Vec<(usize, f64, Help)> = help.collect();
        help.retain(|(policy, _, help)| {
            let helps = !help.cured.is_empty() || !help.eased.is_empty();
            helps && !(0..rows.len()).any(|row| regresses(mark(row, 0), mark(row, *policy)))
        });
        help.sort_by(|a, b| a.1.total_cmp(&b.1));
        for row in &mut drill.rows {
            let kept = std::iter::once(&0).chain(help.iter().map(|(policy, ..)| policy));
            row.points = kept.map(|policy| row.points[*policy].clone()).collect();
        }
        drill.help = help.into_iter().map(|(.., help)| help).collect();
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use bench_harness::execute::Executor;
    use bench_harness::simulate::Task;

    use super::*;
    use crate::drill::fleet::Fleet;
    use crate::drill::search::{Simulate, as_it_is};
    use bench_harness::sweep::plan::Plan;
    use lbsim_analysis::scenario::{Overrides, parse};
    use sim_core::report::Inputs;

    #[test]
    fn only_a_test_that_newly_fails_is_a_regression() {
        assert!(regresses(Mark::Holds, Mark::Breaks));
        assert!(regresses(Mark::Briefly, Mark::Breaks));
        assert!(!regresses(Mark::Breaks, Mark::Breaks));
        assert!(!regresses(Mark::Holds, Mark::Briefly));
    }

    /// Marking a server down after three errors fixes the test in which one server returns errors.
    /// It also ejects every server in the test in which all of them fail half of their requests.
    #[test]
    fn a_change_that_fails_a_passing_test_is_not_recommended() {
        const FLEET: &str = "name = 'app'\nduration = '9s'\npolicy = 'haproxy_leastconn'\n\
            workload.arrivals.poisson.rate = '200/s'\nnetwork.node_server.constant.mean = '5ms'\n\
            servers = [{ count = 8, capacity = 8, service.constant.mean = '50ms' }]";
        const MARK_DOWN: &str = "health_checks = { fast_interval = '1s', down_interval = '1s' }\n\
            outlier_ejection = { consecutive_failures = 3, max_ejected = 1.0, ends = 'checks' }";
        const ONE_FAILS: &str = "a server answers errors, and fast";
        const ALL_FAIL: &str = "every server fails half of its requests";

        let executor = Executor::new(Some(1));
        let read =
            |overrides: &Overrides| parse(FLEET, overrides, &|_| Err(String::new()), &|_| None);
        let simulate: &Simulate<'_> = &|scenarios| {
            let plan = Plan::of_scenarios("accident", scenarios, Inputs::default(), "".as_ref());
            let plan = plan.expect("a plan");
            let task = Task::whole(&plan, &executor, &|_| Err(String::new()));
            Ok(task.results()?.expect("all runs"))
        };
        let fleet = Fleet::new(FLEET, &[], &read, simulate).expect("a fleet");
        let settings = MARK_DOWN.parse().expect("TOML");
        let change = Change {
            line: "mark-down".to_owned(),
            settings,
            ..Change::default()
        };
        // The number of recommendations from the whole search, and from its last step alone.
        let recommendations = |names: &[&str]| -> Result<[usize; 2], CliError> {
            let mut tests = fleet.accidents.clone();
            tests.retain(|test| *test == fleet.accidents[0] || names.contains(&&*test.name));
            let (objective, rows) = as_it_is(&fleet, &tests, None)?;
            let search = Search {
                fleet: &fleet,
                objective,
            };
            let mut drills = [(); 2].map(|()| Drill {
                rows: rows.clone(),
                ..Drill::default()
            });
            search.help(&mut drills[0], &[1], std::slice::from_ref(&change))?;
            search.compare(&mut drills[1], vec![change.clone()])?;
            Ok(drills.map(|drill| drill.help.len()))
        };
        assert_eq!(recommendations(&[ONE_FAILS]).ok(), Some([1, 1]));
        assert_eq!(recommendations(&[ONE_FAILS, ALL_FAIL]).ok(), Some([0, 0]));
    }

    fn tried(line: &str, harm: &[f64]) -> Tried {
        let settings = format!("{line} = 1").parse().expect("TOML");
        let change = Change {
            line: line.to_owned(),
            settings,
            ..Change::default()
        };
        Tried {
            change,
            harm: harm.to_vec(),
            holds: false,
        }
    }

    #[test]
    fn a_change_is_tried_only_as_long_as_it_may_be_among_the_best() {
        let all = [
            ("a", [0.0, 0.9]),
            ("b", [0.1, 0.0]),
            ("c", [0.1, 0.1]),
            ("d", [0.25, 0.05]),
            ("e", [0.4, 0.0]),
        ];
        let trial = |changes: Vec<Change>| {
            assert!(changes.iter().all(|change| change.line != "e"));
            let asked = all
                .iter()
                .filter(|own| changes.iter().any(|change| change.line == own.0));
            Ok(asked.map(|(line, harm)| tried(line, harm)).collect())
        };
        let bounds = all
            .iter()
            .rev()
            .map(|(line, harm)| tried(line, &harm[..1]))
            .collect();
        let found = leading(bounds, &trial).ok().expect("nothing fails");
        assert_eq!(
            found
                .iter()
                .map(|own| &*own.change.line)
                .collect::<String>(),
            "bcd"
        );
    }

    #[test]
    fn lines_of_several_fleets_belong_together() {
        let today = tried("today", &[0.2, 0.4, 0.4]);
        let found = [[0.02, 0.4, 0.4], [0.2, 0.01, 0.4], [0.2, 0.4, 0.38]];
        let found: Vec<_> = ["a", "b", "c"]
            .into_iter()
            .zip(found)
            .map(|(l, h)| tried(l, &h))
            .collect();
        let all = in_all_fleets(&found, &today).expect("two of them");
        assert_eq!(all.change.line, "b  +  a");
    }
}
