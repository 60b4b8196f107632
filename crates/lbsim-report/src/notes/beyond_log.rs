//! The rules for a forecast that depends on something that its log does not show: the limit of the servers, or the
//! effect of more traffic.

use lbsim_runner::results::Point;
use lbsim_trace::Summary;
use sim_core::config::{Arrivals, TraceConfig};
use sim_core::util::time::Nanos;

use super::Notes;
use crate::analysis::report::NoteKind;
use crate::format::number::{count, percentage};
use crate::styled::style;
use crate::styled::text::text;

/// A shared resource hardly adds to the latency below this utilization. All 9 forecasts that a real shared pool made too low
/// would have exceeded it.
const MAX_SHARED_UTILIZATION: f64 = 0.8;

/// Names what the forecast of `point` assumes beyond its log, if it replays a log.
pub(super) fn check(notes: &mut Notes, point: &Point) {
    if let Arrivals::Trace(trace) = &point.scenario.workload.arrivals
        && let Some(log) = &point.study.trace_summary
    {
        check_stated_workers(notes, point, log);
        check_traffic(notes, point, trace, log);
    }
}

/// Notes that a log without a pool does not show whether busier servers can use the workers that the user has stated.
fn check_stated_workers(notes: &mut Notes, point: &Point, log: &Summary) {
    if point.may_be_busier_than_log()
        && point.study.default_workers.is_none()
        && log.fleet.fewest_workers.is_some()
    {
        let message = text!(
            "The log {file} does not show the limit of its servers. The forecast assumes that busier servers do not \
             slow down, which is false if they run out of CPU.",
            file = style::name(&log.file)
        );
        notes.add(NoteKind::BusierServers, message);
    }
}

/// Says if the fleet gets more traffic than in the log. The lack of a slowdown does not replace this note: a real
/// database that was 75% busy caused no slowdown in its log.
fn check_traffic(notes: &mut Notes, point: &Point, trace: &TraceConfig, log: &Summary) {
    let file = style::name(&log.file);
    if point.has_more_traffic_than_log()
        && log.fleet.find_slowdown().is_none()
        && log.is_log()
        && let Some(peak) = log.peaks.find_until(Nanos::MAX)
    {
        let message = text!(
            "The forecast holds only if a database, or anything else that the servers share, is under {share} busy at the \
             peak of {file} ({logged} req/s). A log can hide such a limit.",
            share = percentage(MAX_SHARED_UTILIZATION / trace.traffic_factor()),
            file,
            logged = count(peak.per_s)
        );
        notes.add(NoteKind::BeyondLog, message).severity = Some(trace.traffic_factor());
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use lbsim_runner::study::DefaultWorkers;
    use lbsim_runner::sweep::Inputs;
    use lbsim_trace::LoggedFleet;

    use super::*;
    use crate::analysis::test_points::{QUIET_FLEET, replay};
    use crate::notes::distrust;

    const TRACE: &str = "workload.arrivals.trace";

    /// Returns the kinds of the notes on a replay of a log of four servers, which shows a pool only if `workers` do.
    fn find_kinds(workers: Option<DefaultWorkers>, changes: &str) -> Vec<NoteKind> {
        let has_pool = matches!(workers, Some(DefaultWorkers::Pool(_)));
        let fleet = LoggedFleet {
            fewest_workers: (!has_pool).then_some(8),
            ..QUIET_FLEET
        };
        let mut point = replay(fleet, changes, &[]);
        Arc::make_mut(&mut point.study).default_workers = workers;

        let mut notes = Notes::default();
        distrust::warn(&mut notes, &point, &Inputs::default());
        check(&mut notes, &point);
        notes.found.iter().map(|note| note.kind).collect()
    }

    #[test]
    fn the_fewest_workers_get_a_warning_with_any_more_load_per_server() {
        for (changes, warns) in [
            ("", false),
            ("servers.0.count = 3", true),
            ("servers.0.speed = 0.99", true),
            (&format!("{TRACE}.scale_rate = 1.01"), true),
            (&format!("{TRACE}.scale_service_time = 1.01"), true),
            (
                &format!("{TRACE}.scale_rate = 0.75\nservers.0.count = 3"),
                false,
            ),
            ("servers.0.count = 3\nservers.1.count = 1", false),
            (
                "servers.0.count = 3\nservers.1.count = 9\nservers.1.priority = 1",
                true,
            ),
            ("servers.1.count = 1\nservers.1.weight = 1.3", false),
            ("servers.1.count = 1\nservers.1.weight = 1.4", true),
        ] {
            let kinds = find_kinds(Some(DefaultWorkers::Fewest(8)), changes);
            assert_eq!(
                kinds.contains(&NoteKind::UnknownWorkers),
                warns,
                "{changes}"
            );
        }
    }

    #[test]
    fn the_fewest_workers_get_a_warning_if_a_few_of_many_servers_may_get_the_load() {
        let zones = "servers.0.count = { a = 1, b = 39 }\nbalancers.count = { a = 1 }";
        for (changes, warns) in [
            ("subset.random.size = 2", true),
            (&format!("{zones}\nzones = 'own'"), true),
            (zones, false),
            ("workload.sessions.count = 9\nsticky.by = 'cookie'", true),
            ("clients.connections.per_balancer = 1", true),
            ("workload.keys.uniform.count = 9\npolicy = 'maglev'", true),
            ("workload.keys.uniform.count = 9", false),
        ] {
            let changes = format!("servers.0.count = 40\n{changes}");
            let kinds = find_kinds(Some(DefaultWorkers::Fewest(8)), &changes);
            assert_eq!(
                kinds.contains(&NoteKind::UnknownWorkers),
                warns,
                "{changes}"
            );
        }
    }

    #[test]
    fn the_fewest_workers_get_a_warning_with_any_fault_that_hits_servers() {
        for (fault, warns) in [
            ("crash = {}", true),
            ("for = '2s', slow = {}", true),
            ("for = '2s', pause = {}", true),
            ("restart = {}", true),
            ("drain = {}", true),
            ("add = {}", false),
            ("balancer_crash = {}", false),
        ] {
            let changes =
                format!("servers.0.count = 40\nbalancers.count = 2\nfaults = [{{ {fault} }}]");
            let kinds = find_kinds(Some(DefaultWorkers::Fewest(8)), &changes);
            assert_eq!(kinds.contains(&NoteKind::UnknownWorkers), warns, "{fault}");
        }
    }

    #[test]
    fn the_source_of_the_workers_decides_between_a_warning_and_a_note() {
        let fewer = "servers.0.count = 3";
        for (workers, changes, expected) in [
            (
                Some(DefaultWorkers::Assumed(4)),
                "",
                &[NoteKind::UnknownWorkers][..],
            ),
            (Some(DefaultWorkers::Pool(8)), fewer, &[]),
            (None, fewer, &[NoteKind::BusierServers]),
            (None, "", &[]),
        ] {
            assert_eq!(find_kinds(workers, changes), expected, "{workers:?}");
        }
    }

    #[test]
    fn over_a_tenth_more_traffic_gets_a_note_on_shared_resources() {
        for (factor, expected) in [(1.1, &[][..]), (1.11, &[NoteKind::BeyondLog])] {
            for key in ["copies", "scale_rate"] {
                let changes = format!("{TRACE}.{key} = {factor}\nservers.0.count = 9");
                assert_eq!(find_kinds(None, &changes), expected);
            }
        }
    }
}
