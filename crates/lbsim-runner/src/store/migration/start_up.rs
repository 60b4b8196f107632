//! Gives a point the start that it had in 0.1.0, where no run had a lead-in and caches started empty.
//!
//! The times of a point without faults also differed. Its warm-up did not wait for a blackout, and it ran at least
//! as long as the points that differ only in their policy and their faults.

use sim_core::config::Scenario;
use sim_core::util::time::Nanos;

use crate::plan::PlannedPoint;
use crate::study::{Assignment, FAULTS, POLICY, assign};
use crate::sweep::Sweep;

/// Removes the lead-in from the `scenario` of `point`, and empties the caches whose start the user has not stated.
pub(super) fn restore_start(sweep: &Sweep, point: &PlannedPoint, scenario: &mut Scenario) {
    scenario.lead_in_ns = 0;
    // A generated fleet states the start of its caches.
    if !scenario.has_cache() || sweep.kind.is_league() {
        return;
    }

    let document = sweep.document(point);
    for (index, group) in scenario.servers.iter_mut().enumerate() {
        if let Some(cache) = &mut group.behavior.cache {
            cache.starts_warm &= document.has(&format!("servers.{index}.cache.initial"));
        }
    }
}

/// Returns the scenario of `point` with the warm-up and the duration of the commit fafc9ee98.
pub(super) fn restore_times(sweep: &Sweep, point: &PlannedPoint) -> Scenario {
    restore_times_without_faults(sweep, point).unwrap_or_else(|| Scenario::clone(point.scenario()))
}

/// Returns `None` if the times of `point` have not changed.
fn restore_times_without_faults(sweep: &Sweep, point: &PlannedPoint) -> Option<Scenario> {
    let scenario = point.scenario();
    if !scenario.faults.is_empty() || scenario.trace_end_ns().is_some() || sweep.kind.is_league() {
        return None;
    }
    let (healthy, faulty): (Vec<_>, Vec<_>) =
        list_siblings(sweep, point).partition(|it| it.scenario().faults.is_empty());
    let has_blackout = |it: &&PlannedPoint| it.scenario().policy.blackout_ns().is_some();
    if faulty.is_empty() && !healthy.iter().any(has_blackout) {
        return None;
    }

    let document = sweep.document(point);
    let longest_faulty_ns =
        |time_ns: fn(&Scenario) -> Nanos| faulty.iter().map(|it| time_ns(it.scenario())).max();
    let herds_ns = healthy.iter().map(|it| it.scenario().initial_herd_ns());
    let is_steady = healthy
        .iter()
        .any(|it| Scenario::find_warmup_after_start_up_ns(&[it.scenario()]).is_some());
    let herd_ns = herds_ns.max().filter(|&ns| ns > 0 && is_steady);

    let mut warmup_ns = resolve_without_start_up(sweep, point)?.warmup_ns;
    if let Some(herd_ns) = herd_ns
        && !document.has("warmup")
    {
        let after_herd_ns = warmup_ns.max(herd_ns.min(scenario.duration_ns / 2));
        warmup_ns = longest_faulty_ns(|it| it.warmup_ns).unwrap_or(after_herd_ns);
    }

    // With a herd, a point took the duration of the faulty points even if its own was longer.
    let mut duration_ns = longest_faulty_ns(|it| it.duration_ns);
    if herd_ns.is_none() || duration_ns.is_none() {
        for sibling in healthy {
            let own_ns = resolve_with_times(sweep, sibling, warmup_ns, None)?.duration_ns;
            duration_ns = duration_ns.max(Some(own_ns));
        }
    }
    resolve_with_times(sweep, point, warmup_ns, duration_ns)
}

/// Iterates over the points of `sweep` that differ from `point` at most in their policy and their faults.
fn list_siblings<'s>(
    sweep: &'s Sweep,
    point: &'s PlannedPoint,
) -> impl Iterator<Item = &'s PlannedPoint> {
    let other_axes = |it: &'s PlannedPoint| it.axis_values.iter().filter(|(key, _)| key != FAULTS);
    let points = sweep.plan.shown_points().iter();
    points.filter(move |other| other_axes(other).eq(other_axes(point)))
}

/// Returns the scenario of `point` under a policy that starts with neither a herd nor a blackout.
pub(super) fn resolve_without_start_up(sweep: &Sweep, point: &PlannedPoint) -> Option<Scenario> {
    resolve(sweep, point, vec![assign(POLICY, "random")], 0)
}

/// Returns the scenario of `point` with this warm-up, and with this duration if one is given.
pub(super) fn resolve_with_times(
    sweep: &Sweep,
    point: &PlannedPoint,
    warmup_ns: Nanos,
    duration_ns: Option<Nanos>,
) -> Option<Scenario> {
    let mut times = vec![assign("warmup", format!("{warmup_ns}ns"))];
    times.extend(duration_ns.map(|ns| assign("duration", format!("{ns}ns"))));
    resolve(sweep, point, times, point.position)
}

/// Resolves the file of `point` with `changes`, and returns the scenario of the policy at `position`.
fn resolve(
    sweep: &Sweep,
    point: &PlannedPoint,
    changes: Vec<Assignment>,
    position: usize,
) -> Option<Scenario> {
    let mut document = sweep.document(point);
    document.set(changes);
    let mut records = sweep.inputs.records.clone();
    let study = sweep.plan.loader.resolve(&document, &mut records).ok()?;
    Some(Scenario::clone(study.scenarios.get(position)?))
}
