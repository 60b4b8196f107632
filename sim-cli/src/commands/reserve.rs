//! What an answer leaves out: servers that are down, more load.

use bench_harness::simulate::Task;
use lbsim_analysis::comparison::{Setting, compare};
use lbsim_analysis::scenario::Overrides;
use lbsim_render::drill::{Fleet, fewest, summary};
use lbsim_render::error::CliError;
use lbsim_render::text::comparison::{self, parse_ranking_metric};
use sim_core::report::{Point, Results};

use super::drill::Drilled;
use super::run::OTHERWISE_MAX_S;
use crate::simulate::simulate_like;

/// Load beside what servers can do.
const MORE_LOAD: f64 = 0.2;
/// With more requests in an accident, the search for the fewest servers takes minutes. So it does for a language model.
const REQUESTS_MOST: f64 = 300_000.0;

/// How few servers survive accidents, as a drill says it. Empty if the alternatives are no numbers of servers under today's policy, if
/// none is enough, or if something breaks anyway.
pub fn of_servers(
    drilled: &Drilled<'_>,
    by: &str,
    setting: &Setting<'_>,
) -> Result<String, CliError> {
    let group = by
        .strip_prefix("servers.")
        .and_then(|by| by.strip_suffix(".count"));
    let group = group.and_then(|group| group.parse::<usize>().ok());
    let curve = setting.capacity_curve().filter(|curve| curve.passing > 0);
    let (Some(group), Some(curve)) = (group, curve) else {
        return Ok(String::new());
    };
    let most = curve.steps[0].point;
    if !most.scenario.is_calm() || most.index > 0 {
        return Ok(String::new());
    }
    let read = |set: &Overrides| Ok(drilled.given.read(set)?.0);
    let simulate = |scenarios| drilled.simulate(&drilled.plan(scenarios)?);
    // If the number in the file is too low, the highest one stands for today's.
    let highest = [(
        by.to_owned(),
        most.scenario.servers[group].count.to_string(),
    )];
    for set in [drilled.set, &[drilled.set, &highest].concat()] {
        let fleet = Fleet::new(&drilled.given.text, set, &read, &simulate);
        let fleet = fleet.map_err(|errors| drilled.given.wrong(&errors))?;
        if fleet.requests > REQUESTS_MOST || fleet.scenario.workload.tokens.is_some() {
            return Ok("`lbsim drill` tells how many survive accidents".to_owned());
        }
        let found = fewest(&fleet, group)?;
        let enough = found.as_ref().ok().and_then(|found| found.enough.as_ref());
        let too_few = curve
            .steps
            .get(curve.passing)
            .map(|step| step.point.scenario.configured_count());
        if enough
            .zip(too_few)
            .is_some_and(|(enough, too_few)| enough.count <= too_few)
        {
            // The comparison asks for more than the objective of a drill does.
            break;
        }
        if let Some(text) = summary::fewest(&found) {
            return Ok(text);
        }
    }
    Ok(String::new())
}

/// Retries and hedges that help when servers fail may ruin an overloaded fleet: what they do there. Empty for other keys.
pub fn in_overload(task: &Task<'_>, results: &Results, by: &str) -> Result<String, CliError> {
    let is_extra = ["workload.retries", "workload.hedge"]
        .iter()
        .any(|key| by.starts_with(key));
    // The rate of a trace may be unknown.
    let is_known = |point: &Point| point.scenario.arrivals_per_s() > 0.0;
    if !is_extra || task.plan.time_s() > OTHERWISE_MAX_S || !results.points.iter().all(is_known) {
        return Ok(String::new());
    }
    let overloaded = |point: &Point| {
        let mut scenario = point.scenario.alone(point.index);
        (scenario.faults, scenario.chaos) = (Vec::new(), None);
        let (capacity, load) = (scenario.capacity_per_s(), scenario.arrivals_per_s());
        scenario.scale_load((1.0 + MORE_LOAD) * capacity / load);
        let found = simulate_like(task, scenario)?.points.remove(0);
        Ok(Point {
            values: point.values.clone(),
            policy: point.policy.clone(),
            ..found
        })
    };
    let points = results
        .points
        .iter()
        .map(overloaded)
        .collect::<Result<_, CliError>>()?;
    let results = Results {
        axes: results.axes.clone(),
        points,
        ..Results::default()
    };
    // Nothing else can be compared there.
    let judge = parse_ranking_metric("success_rate", &results.points[0].scenario)?;
    let compared = compare(&results, by, judge)?;
    Ok(format!(
        "with {:.0} % more requests than the servers can do: {}",
        100.0 * MORE_LOAD,
        comparison::summary(&compared, 1)
    ))
}
