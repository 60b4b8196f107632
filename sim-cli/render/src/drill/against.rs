//! What is better or worse in one fleet than in another: a new version of it, or another system.

use std::cmp::Ordering;

use sim_core::config::Accident;
use sim_core::report::Point;

use super::fleet::Fleet;
use super::judge::{Mark, Objective, Row, failed};
use super::search::{as_it_is, is_worse};
use crate::error::CliError;

/// No p99 makes up for so many more failed requests, as a share: it is only that of the answered ones.
const FAILED_DECIDES: f64 = 0.1;

/// An accident in both fleets: the old one first.
pub struct Difference {
    pub accident: String,
    /// `None`: it cannot happen there.
    pub points: [Option<Point>; 2],
    pub marks: [Option<Mark>; 2],
    /// The new fleet says that it must do no harm.
    pub must_hold: bool,
}

impl Difference {
    pub fn breaks(&self) -> [bool; 2] {
        self.marks.map(|mark| mark == Some(Mark::Breaks))
    }

    /// Whether the objective breaks in the new fleet, and not in the old one, or never may.
    pub fn fails(&self) -> bool {
        let [old, new] = self.breaks();
        new && (!old || self.must_hold)
    }

    /// Also if one figure is better and the other one worse.
    pub fn matters(&self) -> bool {
        let is_mixed = matches!(&self.points, [Some(old), Some(new)] if is_worse(old, new));
        self.order() != Some(Ordering::Equal) || is_mixed || self.fails()
    }

    /// `Greater`: the new fleet does worse. `None`: only one of them has this accident.
    pub fn order(&self) -> Option<Ordering> {
        let [Some(old), Some(new)] = &self.points else {
            return None;
        };
        let by_figures = || match failed(new) - failed(old) {
            more if more.abs() > FAILED_DECIDES => more.total_cmp(&0.0),
            _ => is_worse(old, new).cmp(&is_worse(new, old)),
        };
        Some(self.marks[1].cmp(&self.marks[0]).then_with(by_figures))
    }
}

/// All accidents of two fleets. The objective is that of the new one, or else that of the old one.
pub fn against([old, new]: [&Fleet<'_>; 2]) -> Result<(Objective, Vec<Difference>), CliError> {
    let of_new = new
        .accidents
        .iter()
        .map(|own| [old.counterpart(own), Some(own.clone())]);
    let of_old = old
        .accidents
        .iter()
        .map(|own| [Some(own.clone()), new.counterpart(own)]);
    let is_missing = |pair: &[Option<Accident>; 2]| {
        pair[1]
            .as_ref()
            .is_none_or(|found| new.accidents.iter().all(|own| own.name != found.name))
    };
    let mut pairs: Vec<[Option<Accident>; 2]> = of_new.chain(of_old.filter(is_missing)).collect();
    for pair in &mut pairs {
        // Slower health checks make an accident longer. Shares of different times cannot be compared.
        if let [Some(old), Some(new)] = pair {
            old.lasts_ns = old.lasts_ns.max(new.lasts_ns);
            new.lasts_ns = old.lasts_ns;
        }
    }
    let own = |side: usize| {
        pairs
            .iter()
            .filter_map(|pair| pair[side].clone())
            .collect::<Vec<_>>()
    };
    let (mut objective, mut before) = as_it_is(old, &own(0), None)?;
    if !new.scenario.objective.is_empty() {
        objective = Objective::new(&new.scenario.objective, &before[0].points[0]);
        (_, before) = as_it_is(old, &own(0), Some(&objective))?;
    }
    let (_, after) = as_it_is(new, &own(1), Some(&objective))?;
    let mut rows = [before, after].map(Vec::into_iter);
    let difference = |pair: &[Option<Accident>; 2]| {
        let [before, after] =
            [0, 1].map(|side| pair[side].as_ref().and_then(|_| rows[side].next()));
        let name = after
            .as_ref()
            .or(before.as_ref())
            .map(|row| row.accident.name.clone());
        let accident = name.unwrap_or_default();
        let points = [before, after].map(|row| row.map(|mut row: Row| row.points.remove(0)));
        let marks = points
            .each_ref()
            .map(|point| point.as_ref().map(|point| objective.mark(point)));
        let must_hold = new.scenario.drill.must.contains(&accident);
        Difference {
            accident,
            points,
            marks,
            must_hold,
        }
    };
    let found = pairs.iter().map(difference).collect();
    Ok((objective, found))
}
