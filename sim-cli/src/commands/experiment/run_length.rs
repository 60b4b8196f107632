//! Chooses one warm-up and one duration for all points, if the command line states no duration.

use lbsim_report::analysis::run_length::{detection_end_ns, restart_end_ns};
use lbsim_runner::sweep::changes::Change;
use lbsim_runner::sweep::file::FAULTS;
use lbsim_runner::sweep::plan::Plan;
use sim_core::config::Model;
use sim_core::settings::Override;
use sim_core::settings::units::{format_duration, parse_duration};
use sim_core::util::time::{Nanos, SECOND};

use super::Setup;

const DURATION: &str = "duration";
const WARMUP: &str = "warmup";

/// A file keeps its duration unless an option changes one of these keys.
const TIMING_KEYS: [&str; 5] = [FAULTS, "heartbeat", "health_checks", "design", WARMUP];

/// The duration with which the points are read to find their times. It is long enough for a fault or a
/// warm-up that would not fit into the duration of the file.
const PROBE_DURATION: &str = "1h";

/// A lengthened run continues for at least this time after the last detection or restart, so that
/// all load balancers learn of it and the queues can drain. Its duration is a multiple of it.
const SETTLING_NS: Nanos = 5 * SECOND;

/// Raises the warm-up and the duration of `setup` where the options need it, and returns a line that
/// says so. An invalid setup stays as it is, and its errors are reported later.
pub(super) fn lengthen(setup: &mut Setup, is_built_in: bool) -> Option<String> {
    let changes = &setup.changes;
    let has_new_timing = is_built_in || TIMING_KEYS.iter().any(|key| changes.affects(key));
    if changes.affects(DURATION) || !has_new_timing {
        return None;
    }
    let scenario = changes.preview(&setup.input.settings()?);
    let duration_ns = parse_duration(scenario.get(DURATION)?.as_str()?).ok()?;
    // The default warm-up would grow with the duration, and move the faults that start at its end.
    let default_warmup_ns =
        (!scenario.has(WARMUP)).then_some(Model::default_warmup_ns(duration_ns));
    let (mut warmup_ns, mut points) = (default_warmup_ns, probe(setup, default_warmup_ns)?);

    // A fault must not start before every server has sent a heartbeat.
    let heartbeats = points.iter().map(|it| &it.heartbeat).filter(|it| it.is_on);
    let interval_ns = heartbeats.map(|it| it.interval_ns).max();
    if (is_built_in || changes.affects(FAULTS))
        && warmup_ns.is_some()
        && interval_ns > warmup_ns
        && let Some(later) = probe(setup, interval_ns)
        && (later.iter()).all(|it| it.faults.iter().all(|fault| fault.at_ns >= it.warmup_ns))
    {
        (warmup_ns, points) = (interval_ns, later);
    }

    let needed_ns = points.iter().map(needed_duration_ns).max()?;
    let mut times = Vec::new();
    if needed_ns > duration_ns {
        let periods = needed_ns.div_ceil(SETTLING_NS) + 1;
        times.push((DURATION, periods.saturating_mul(SETTLING_NS)));
    } else if warmup_ns == default_warmup_ns {
        return None;
    }
    times.extend(warmup_ns.map(|ns| (WARMUP, ns)));
    let mut options = Vec::new();
    for (key, ns) in times {
        let (option, time) = (format!("--{key}"), format_duration(ns));
        options.push(format!("`{option} {time}`"));
        setup.changes.push(set_time(key, &time));
    }
    Some(format!(
        "{}, to fit the heartbeats and faults",
        options.join(" ")
    ))
}

fn set_time(key: &str, time: &str) -> Change {
    let option = format!("--{key}");
    Change::single(&option, time, vec![Override::new(&option, key, time)])
}

/// Returns the scenario of each point with [`PROBE_DURATION`] and, if given, this warm-up. Returns
/// `None` if a point is invalid, if the sweep varies the times, or if pilot runs will choose the
/// warm-up from the duration.
fn probe(setup: &Setup, warmup_ns: Option<Nanos>) -> Option<Vec<Model>> {
    let mut overrides = vec![set_time(DURATION, PROBE_DURATION)];
    overrides.extend(warmup_ns.map(|ns| set_time(WARMUP, &format_duration(ns))));
    let Plan {
        file, specs, entry, ..
    } = setup.plan_with(&overrides).ok()?;
    let mut file_axes = file.axes.iter().filter(|axis| axis.option.is_none());
    let has_pilots = specs.iter().any(|it| it.scenario.warmup_auto);
    if entry.is_some()
        || has_pilots
        || file_axes.any(|it| [DURATION, WARMUP].contains(&&*it.keys[0].key))
    {
        return None;
    }
    let models = specs.iter().map(|it| {
        it.scenario
            .with_only_policy(it.policy)
            .resolved_for(0)
            .into_owned()
    });
    Some(models.collect())
}

/// Returns the shortest duration in which every fault starts, every fault is detected, every restart
/// ends, and the measurement is as long as the warm-up.
fn needed_duration_ns(scenario: &Model) -> Nanos {
    let starts_ns = scenario.faults.iter().map(|fault| fault.at_ns + 1);
    let ends_ns = detection_end_ns(scenario)
        .into_iter()
        .chain(restart_end_ns(scenario));
    starts_ns
        .chain(ends_ns)
        .fold(2 * scenario.warmup_ns, Nanos::max)
}
