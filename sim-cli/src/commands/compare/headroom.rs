//! Additional runs that show what a comparison leaves out: how many servers are needed when some
//! fail, and what retries and hedging do in an overload.

use lbsim_analysis::comparison::{Setting, compare};
use lbsim_analysis::scenario::Overrides;
use lbsim_drill::analysis::{Sizing, min_servers_in_group};
use lbsim_drill::text::format::capitalize;
use lbsim_drill::text::summary::sizing_clause;
use lbsim_render::error::CliError;
use lbsim_render::format::facts::Facts;
use lbsim_render::format::number::percentage;
use lbsim_render::text::comparison::{self, parse_ranking_metric};
use lbsim_runner::results::{Point, Results};
use lbsim_runner::simulate::Task;
use sim_core::metrics::MetricId;

use crate::commands::drill::DrillContext;
use crate::commands::run::MAX_VARIANT_TIME_S;
use crate::simulate::simulate_variant;

/// The fraction by which the load of an overload run exceeds the capacity.
const OVERLOAD: f64 = 0.2;
/// With more requests per test, the search for the minimum server count takes minutes.
const MAX_REQUESTS_PER_TEST: f64 = 300_000.0;

/// Returns a clause with the minimum server count that `lbsim drill` finds for the current policy.
///
/// It is empty unless `by` is a server count, at least one of the compared counts is enough, and
/// the scenario has no faults of its own.
pub fn sizing_note(
    context: &DrillContext,
    overrides: &Overrides,
    by: &str,
    setting: &Setting<'_>,
) -> Result<String, CliError> {
    let group = by
        .strip_prefix("servers.")
        .and_then(|key| key.strip_suffix(".count"))
        .and_then(|index| index.parse::<usize>().ok());
    let curve = setting.capacity_curve().filter(|curve| curve.passing > 0);
    let (Some(group), Some(curve)) = (group, curve) else {
        return Ok(String::new());
    };
    let largest = curve.steps[0].point;
    if !largest.scenario.is_fault_free() || largest.policy_index > 0 {
        return Ok(String::new());
    }
    let first_failing = curve.steps.get(curve.passing);
    let failing_count = first_failing.map(|step| step.point.scenario.configured_count());

    // If the scenario's own count is too low to be sized, the largest compared count replaces it.
    let largest_count = largest.scenario.servers[group].count.to_string();
    let with_largest = [overrides, &[(by.to_owned(), largest_count)]].concat();
    for overrides in [overrides, &with_largest] {
        let Some(sizing) = size_if_quick(context, overrides, group)? else {
            return Ok(
                "Run `lbsim drill` to find how many servers the failure tests need.".to_owned(),
            );
        };
        let min_servers = sizing.as_ref().ok();
        let required = min_servers.and_then(|min_servers| min_servers.required.as_ref());
        if required.is_some_and(|fleet| Some(fleet.count) <= failing_count) {
            // The comparison is stricter than the drill's SLO, so the note would contradict it.
            break;
        }
        if let Some(clause) = sizing_clause(&sizing) {
            return Ok(format!(
                "The comparison has no faults. To also pass the failure tests:\n{}.",
                capitalize(&clause)
            ));
        }
    }
    Ok(String::new())
}

/// Finds the minimum size of a server group. Returns `None` if that would take minutes, as it does
/// with heavy traffic.
fn size_if_quick(
    context: &DrillContext,
    overrides: &Overrides,
    group: usize,
) -> Result<Option<Sizing>, CliError> {
    context.with_target(overrides, |target| {
        if target.builder.requests_per_test > MAX_REQUESTS_PER_TEST {
            return Ok(None);
        }
        Ok(Some(min_servers_in_group(target, group)?))
    })
}

/// Repeats a comparison of retry or hedging settings in an overload, and returns a row with the
/// result. Settings that help when servers fail can make an overload much worse.
///
/// There is no row if `by` is another key, if the runs would take long, or if the request rate is
/// unknown, as it can be for a trace.
pub fn overload_note(task: &Task<'_>, results: &Results, by: &str) -> Result<Facts, CliError> {
    let adds_load = by.starts_with("workload.retries") || by.starts_with("workload.hedge");
    let has_rate = |point: &Point| point.scenario.arrivals_per_s() > 0.0;
    if !adds_load
        || task.plan.estimated_time_s() > MAX_VARIANT_TIME_S
        || !results.points.iter().all(has_rate)
    {
        return Ok(Facts::new());
    }
    let simulate_overloaded = |point: &Point| {
        let mut scenario = point.scenario.with_only_policy(point.policy_index);
        (scenario.faults, scenario.chaos) = (Vec::new(), None);
        let (capacity, load) = (scenario.capacity_per_s(), scenario.arrivals_per_s());
        scenario.scale_load((1.0 + OVERLOAD) * capacity / load);
        Ok(Point {
            axis_values: point.axis_values.clone(),
            policy: point.policy.clone(),
            ..simulate_variant(task, point.scenario.with_model(scenario))?
                .points
                .remove(0)
        })
    };
    let points = results.points.iter().map(simulate_overloaded);
    let overloaded = Results {
        axes: results.axes.clone(),
        points: points.collect::<Result<_, CliError>>()?,
        ..Results::default()
    };
    // An overload has no steady state, so latencies cannot be compared.
    let scenario = &overloaded.points[0].scenario;
    let metric = parse_ranking_metric(MetricId::SuccessRate.name(), scenario)?;
    let conclusion = comparison::conclude(&compare(&overloaded, by, metric)?);
    let load = percentage(1.0 + OVERLOAD);
    let text = format!("Repeated at {load} of capacity and without faults:\n{conclusion}");
    Ok(Facts::new().row("Overload", text))
}
