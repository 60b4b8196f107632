//! Gives a point the start that it had in 0.1.0, where no run had a lead-in and caches started empty.
//!
//! The times of a point without faults also differed. Its warm-up did not wait for a blackout, and it ran at least
//! as long as the points that differ only in their policy and their faults.

use std::collections::BTreeMap;

use sim_core::config::Scenario;
use sim_core::settings::overrides::UNSET;
use sim_core::util::time::{Nanos, SECOND};

use crate::plan::PlannedPoint;
use crate::study::{Assignment, DESIGN, FAULTS, POLICY, assign};
use crate::sweep::Sweep;

/// A default run with pods is at most this much shorter than in 0.1.0, where each batch of a restart waited for the
/// discovery. That covers 100 batches with a delay of 3 s.
const MAX_SHORTENING_S: u64 = 300;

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

/// The warm-up and the duration of a point.
#[derive(Clone, Copy)]
struct Times {
    warmup_ns: Nanos,
    duration_ns: Nanos,
}

/// The times that the commit fafc9ee98 gave to the points without faults, where they may differ from the current times.
pub(super) struct EarlierTimes<'s> {
    sweep: &'s Sweep,
    /// The times by [`list_other_axes`].
    by_axes: BTreeMap<Vec<String>, Times>,
}

impl<'s> EarlierTimes<'s> {
    pub fn new(sweep: &'s Sweep) -> Self {
        let mut groups = BTreeMap::<_, Vec<_>>::new();
        for point in sweep.plan.shown_points() {
            groups
                .entry(list_other_axes(point))
                .or_default()
                .push(point);
        }

        let mut by_axes = BTreeMap::new();
        for (axes, points) in groups {
            if let Some(times) = find_times(sweep, &points) {
                by_axes.insert(axes, times);
            }
        }
        Self { sweep, by_axes }
    }

    /// Returns the scenario of `point` with its earlier times.
    pub fn restore(&self, point: &PlannedPoint) -> Scenario {
        if point.scenario().faults.is_empty()
            && let Some(times) = self.by_axes.get(&list_other_axes(point))
            && let Some(scenario) =
                resolve_with_times(self.sweep, point, times.warmup_ns, Some(times.duration_ns))
        {
            return scenario;
        }
        Scenario::clone(point.scenario())
    }
}

/// Returns the values of `point` on all axes except the policy and the faults.
fn list_other_axes(point: &PlannedPoint) -> Vec<String> {
    let others = point.axis_values.iter().filter(|(key, _)| key != FAULTS);
    others.map(|(_, value)| value.clone()).collect()
}

/// Returns the earlier times of those `points` that have no faults, or `None` if their times have not changed.
/// `points` differ only in their policy and their faults.
fn find_times(sweep: &Sweep, points: &[&PlannedPoint]) -> Option<Times> {
    let (mut healthy, faulty): (Vec<&PlannedPoint>, Vec<_>) = points
        .iter()
        .partition(|point| point.scenario().faults.is_empty());
    let first = *healthy.first()?;
    let scenarios: Vec<&Scenario> = healthy.iter().map(|point| &**point.scenario()).collect();
    let has_blackout = scenarios.iter().any(|it| it.policy.blackout_ns().is_some());
    let has_changed = has_blackout || !faulty.is_empty();
    if !has_changed || first.scenario().trace_end_ns().is_some() || sweep.kind.is_league() {
        return None;
    }

    let longest_herd_ns = scenarios.iter().map(|it| it.initial_herd_ns()).max()?;
    let has_herd =
        longest_herd_ns > 0 && Scenario::find_warmup_after_start_up_ns(&scenarios).is_some();
    let mut warmup_ns = resolve_without_start_up(sweep, first)?.warmup_ns;
    if has_herd {
        let faulty_ns = faulty.iter().map(|it| it.scenario().warmup_ns).max();
        let herd_ns = longest_herd_ns.min(first.scenario().warmup_ns);
        warmup_ns = faulty_ns.unwrap_or(warmup_ns.max(herd_ns));
    }

    // With a herd, a point took the duration of the faulty points even if its own was longer.
    let mut duration_ns = faulty.iter().map(|it| it.scenario().duration_ns).max();
    if !has_herd || faulty.is_empty() {
        // The policies of one combination share their duration.
        healthy.dedup_by_key(|point| point.combination);
        for point in healthy {
            let own_ns = resolve_with_times(sweep, point, warmup_ns, None)?.duration_ns;
            duration_ns = duration_ns.max(Some(own_ns));
        }
    }
    Some(Times {
        warmup_ns,
        duration_ns: duration_ns?,
    })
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

/// Lists `scenario`, which is that of `point`, with each other default duration that it can have had, the nearest first. The
/// list is empty unless the duration is a default that has changed. Pods have changed it through their probes, their Lease and their
/// shutdown. In addition, a run with any fault used to outlast twice the detection time of the membership protocol.
pub(super) fn vary_duration<'s>(
    sweep: &'s Sweep,
    point: &'s PlannedPoint,
    scenario: &Scenario,
) -> impl Iterator<Item = Scenario> + use<'s> {
    let scenarios = || sweep.plan.points.iter().map(PlannedPoint::scenario);
    let has_pods = scenarios().any(|other| other.has_pods());
    let faulty = scenarios().filter(|other| !other.faults.is_empty());
    let membership_ns = faulty
        .filter_map(|other| other.membership_detection_ns())
        .max();
    let has_changed = has_pods || membership_ns.is_some();

    let mut times = vec![assign("warmup", format!("{}ns", scenario.warmup_ns))];
    let mut durations_s = Vec::new();
    if has_changed && !sweep.kind.is_league() && !sweep.document(point).has("duration") {
        times.extend(sweep.document(point).pin_fault_starts(point.scenario()));
        let current_s = scenario.duration_ns / SECOND;
        let membership_s = membership_ns.unwrap_or(0).div_ceil(SECOND);
        durations_s.extend(1..=current_s + MAX_SHORTENING_S + 2 * membership_s);
        durations_s.sort_by_key(|seconds| seconds.abs_diff(current_s));
    }

    durations_s.into_iter().filter_map(move |seconds| {
        let duration = assign("duration", format!("{seconds}s"));
        resolve(
            sweep,
            point,
            [&times[..], &[duration]].concat(),
            point.position,
        )
    })
}

/// Lists the scenarios that `point` can have had, if it has the design `subsets` and no heartbeats. These two settings used
/// to contradict each other, so one of them was left out.
pub(super) fn vary_subsets(sweep: &Sweep, point: &PlannedPoint) -> Vec<Scenario> {
    let scenario = point.scenario();
    if scenario.subset.is_none() || scenario.heartbeat.is_on {
        return Vec::new();
    }
    let without = |key| resolve(sweep, point, vec![assign(key, UNSET)], point.position);
    [DESIGN, "heartbeat", "heartbeat.periodic"]
        .into_iter()
        .filter_map(without)
        .collect()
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::study::load::Loader;
    use crate::sweep::Inputs;

    /// Returns the scenario that fafc9ee98 has simulated for each point of a sweep over `axes`. Under `lowest_latency`,
    /// the initial herd of the fleet lasts 15 x 20 service times of 20 ms.
    fn restore(axes: &str) -> Vec<Scenario> {
        let inputs = Inputs {
            scenario: "balancers.count = 20\nworkload.arrivals.poisson.rate = '99/s'\n\
                workload.keys.uniform.count = 9\n[[servers]]\ncount = 4\nconcurrency = 2\n\
                service_time = '20ms'\ncache = { size = 9, miss_penalty.constant.mean = '1ms' }"
                .to_owned(),
            sweep: Some(format!("base = 'a.toml'\n[axes]\n{axes}")),
            ..Inputs::default()
        };
        let sweep = Sweep::restore(inputs, Loader::default()).expect("valid");
        let times = EarlierTimes::new(&sweep);

        let mut scenarios = Vec::new();
        for point in &sweep.plan.points {
            let mut scenario = times.restore(point);
            restore_start(&sweep, point, &mut scenario);
            scenarios.push(scenario);
        }
        scenarios
    }

    #[test]
    fn a_point_gets_its_earlier_times() {
        let faults = "faults = [[], [{ crash = {} }]]";
        // The lead-in, the warm-up and the duration.
        for (policies, faults, expected_s) in [
            ("'random', 'grpc_wrr'", "", [0, 3, 30]),
            ("'lowest_latency', 'grpc_wrr'", "", [0, 6, 33]),
            ("'random', 'grpc_wrr'", faults, [0, 3, 31]),
            ("'random', 'lowest_latency'", faults, [0, 3, 31]),
        ] {
            for it in restore(&format!("policy = [{policies}]\n{faults}")) {
                let times_s = [it.lead_in_ns, it.warmup_ns, it.duration_ns].map(|ns| ns / SECOND);
                assert_eq!(times_s, expected_s, "{policies}, {faults}");
            }
        }
    }

    #[test]
    fn a_cache_was_warm_only_if_the_user_said_so() {
        for (axis, expected) in [
            ("seed = [1]", false),
            ("'servers.0.cache.initial' = ['warm']", true),
        ] {
            let cache = restore(axis).remove(0).servers.remove(0).behavior.cache;
            assert_eq!(cache.expect("a cache").starts_warm, expected, "{axis}");
        }
    }

    #[test]
    fn subsets_without_heartbeats_have_lacked_one_of_these_settings() {
        for (heartbeat, expected) in [("off", &[(false, false), (true, true)][..]), ("on", &[])] {
            let inputs = Inputs {
                scenario: format!(
                    "design = 'subsets'\nheartbeat = '{heartbeat}'\nworkload.arrivals.poisson.rate = '50/s'\n\
                     servers = [{{ count = 6, concurrency = 4, service_time = '20ms' }}]"
                ),
                ..Inputs::default()
            };
            let sweep = Sweep::restore(inputs, Loader::default()).expect("valid");
            let others = vary_subsets(&sweep, &sweep.plan.points[0]).into_iter();
            let settings = others.map(|it| (it.subset.is_some(), it.heartbeat.is_on));
            assert_eq!(settings.take(2).collect::<Vec<_>>(), expected);
        }
    }

    #[test]
    fn only_the_default_duration_of_a_sweep_with_pods_or_membership_is_varied() {
        for (keys, expected_offsets_s) in [
            ("policy = ['haproxy', 'istio']", &[0, -1, 1][..]),
            ("policy = 'haproxy'", &[]),
            ("design = 'gossip'\nbalancers.count = 2", &[0, -1, 1]),
            ("design = 'subsets'\nbalancers.count = 2", &[]),
            ("policy = 'istio'\nduration = '200s'", &[]),
        ] {
            let inputs = Inputs {
                scenario: format!(
                    "{keys}\nfaults = 'restart'\nworkload.arrivals.poisson.rate = '50/s'\n\
                     servers = [{{ count = 6, concurrency = 4, service_time = '20ms' }}]"
                ),
                ..Inputs::default()
            };
            let sweep = Sweep::restore(inputs, Loader::default()).expect(keys);
            let point = &sweep.plan.points[0];
            let scenario = point.scenario();

            let mut offsets_s = Vec::new();
            for other in vary_duration(&sweep, point, scenario).take(3) {
                assert_eq!(
                    (&other.faults, other.warmup_ns),
                    (&scenario.faults, scenario.warmup_ns)
                );
                offsets_s.push(
                    (other.duration_ns.cast_signed() - scenario.duration_ns.cast_signed())
                        / SECOND.cast_signed(),
                );
            }
            assert_eq!(offsets_s, expected_offsets_s, "{keys}");
        }
    }
}
