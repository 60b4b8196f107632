//! The notes about a replay that differs from its log, or that no run compares with its log.

use lbsim_runner::results::censor::Reading;
use lbsim_runner::results::log_check::Comparison;
use lbsim_runner::results::{Point, Results};
use lbsim_trace::Summary;
use sim_core::util::format::unique;
use sim_core::util::time::Nanos;

use super::Notes;
use super::logged_times::{SET_SERVER, SET_WORKERS};
use crate::analysis::report::{NoteKind, Report};
use crate::format::number::{format_rounded_duration, millis, pluralize};
use crate::styled::style;
use crate::styled::text::{Text, text};

/// What to do about a replay that is slower than its log, if the servers and the policy are right.
pub const REMOVE_FREE_REQUESTS: &str = "remove the lines of any slow requests that need no worker";

/// Names each log that has no check, or whose check was overloaded until it got other workers.
pub(super) fn check_logs(notes: &mut Notes, results: &Results, report: &Report) {
    let points = &results.points;
    let logs = points
        .iter()
        .filter_map(|point| point.study.trace_summary.as_deref());
    for log in unique(logs) {
        let replays_log = |point: &Point| point.study.trace_summary.as_deref() == Some(log);
        let indices = 0..points.len();
        notes.points = indices
            .filter(|index| replays_log(&points[*index]))
            .collect();

        if !results.log_checks.iter().any(replays_log) && log.is_log() {
            explain_missing_check(notes, log);
        } else if let Some(check) = report.find_log_check(log)
            && check.study.first().is_at_capacity()
            && !check.scenario.is_at_capacity()
        {
            let message = text!(
                "With these workers, the servers of {file} could not have served its traffic. Check `--concurrency`, unless \
                 you ask what fewer workers would do.",
                file = style::name(&log.file)
            );
            notes.add(NoteKind::WorkersBelowLog, message);
        }
    }
}

/// Says that the replay of `log` is unchecked, and why.
fn explain_missing_check(notes: &mut Notes, log: &Summary) {
    let reason = match (log.fleet.servers, log.fleet.latency) {
        (None, Some(_)) => text!(
            ", because the log does not name its servers. Add `{SET_SERVER}` if a field does, or `{SET_WORKERS}` if \
             one server wrote the log. Otherwise, state your current servers, and compare the result with the row `Log`",
            SET_SERVER,
            SET_WORKERS
        ),
        (_, None) => ", because the service times do not come from the log".into(),
        (Some(servers), Some(_)) => text!(
            ". To check it, replay the whole log at its own speed on {servers}",
            servers = pluralize(servers.into(), "server")
        ),
    };
    let message = text!(
        "The replay of {file} is unchecked{reason}.",
        file = style::name(&log.file),
        reason
    );
    notes.add(NoteKind::UncheckedReplay, message);
}

/// Returns the warning that the check differs from its log.
pub(super) fn describe_difference(comparison: &Comparison, log: &Summary) -> Text {
    let format_ns = |ns: Nanos| format_rounded_duration(ns as f64);
    let difference = if comparison.latency_excess() > 1.0 {
        format!(
            "the replay has a mean of {} and a p99 of {}, but the log has {} and {}",
            format_latency(comparison.mean_ms),
            format_latency(comparison.p99_ms),
            format_ns(comparison.logged.mean_ns),
            format_ns(comparison.logged.p99_ns)
        )
    } else {
        format!(
            "the replay has a mean wait for a worker of {}, but the log has {}",
            format_rounded_duration(comparison.wait_ns),
            format_ns(comparison.logged.wait_ns)
        )
    };
    text!(
        "With the servers and the traffic of the log {file}, {difference}. {remedy}",
        file = style::name(&log.file),
        difference,
        remedy = suggest_remedy(comparison, log)
    )
}

/// Formats the latency of a check.
pub fn format_latency(latency_ms: Reading) -> String {
    let bound = if latency_ms.is_censored() {
        "over "
    } else {
        ""
    };
    format!("{bound}{}", millis(latency_ms.estimate.mean))
}

/// Says what to change so that a check reproduces the log.
fn suggest_remedy(comparison: &Comparison, log: &Summary) -> Text {
    let fleet = &log.fleet;
    let advice =
        text!("Add your current policy to `--policy` if it is missing, and check `--balancers`.");
    if !comparison.is_too_slow() {
        text!(
            "{advice} Other causes are a slow server and sticky sessions.",
            advice
        )
    } else if fleet.workers.is_none() && fleet.slowdown.is_some() {
        text!(
            "{advice} If the logged requests have waited for N workers per server, add `{SET_WORKERS}`. Also \
             {REMOVE_FREE_REQUESTS}.",
            advice,
            SET_WORKERS,
            REMOVE_FREE_REQUESTS
        )
    } else {
        text!(
            "{advice} Also {REMOVE_FREE_REQUESTS}.",
            advice,
            REMOVE_FREE_REQUESTS
        )
    }
}

#[cfg(test)]
mod tests {
    use lbsim_runner::results::log_check::mark_differing;
    use lbsim_trace::LoggedFleet;
    use sim_core::metrics::MetricId;
    use sim_core::util::time::MILLISECOND;

    use super::*;
    use crate::analysis::test_points::{QUIET_FLEET, replay, results};
    use crate::notes::distrust;

    /// Returns a check of a log of `fleet`, which gives this mean, p99 and mean wait.
    fn make_check(fleet: LoggedFleet, [mean_ms, p99_ms, wait_ms]: [f64; 3]) -> Point {
        let values = [
            (MetricId::LatencyMsMean, mean_ms),
            (MetricId::LatencyMsP99, p99_ms),
            (MetricId::WaitMsMean, wait_ms),
        ];
        replay(fleet, "", &values)
    }

    /// Returns the messages about a replay of a log of `fleet`, whose checks give these latencies.
    fn compare(fleet: LoggedFleet, checks_ms: &[[f64; 3]]) -> Vec<String> {
        let mut results = results(vec![replay(fleet, "", &[])]);
        results.log_checks = checks_ms.iter().map(|ms| make_check(fleet, *ms)).collect();
        mark_differing(&mut results.points, &results.log_checks);

        let mut notes = Notes::default();
        distrust::warn(&mut notes, &results.points[0], &results.inputs);
        check_logs(&mut notes, &results, &Report::new(&results));
        notes
            .found
            .into_iter()
            .map(|note| note.message.to_plain())
            .collect()
    }

    #[test]
    fn a_replay_may_be_a_quarter_from_its_log_plus_the_round_trip() {
        for (mean_ms, p99_ms, warns) in [
            (125.9, 500.9, false),
            (75.1, 300.1, false),
            (126.1, 400.0, true),
            (74.9, 400.0, true),
            (100.0, 501.1, true),
            (100.0, 299.9, true),
        ] {
            let warnings = compare(QUIET_FLEET, &[[mean_ms, p99_ms, 0.0]]);
            assert_eq!(warnings.len(), usize::from(warns), "{mean_ms} {p99_ms}");
        }
    }

    #[test]
    fn the_logged_requests_may_wait_twice_as_long_plus_three_percent_of_their_latency() {
        let mut fleet = QUIET_FLEET;
        fleet.latency.as_mut().expect("a latency").wait_ns = 23 * MILLISECOND;

        assert!(compare(fleet, &[[90.0, 400.0, 10.1]]).is_empty());
        let warning = compare(fleet, &[[90.0, 400.0, 9.9]]).concat();
        assert!(
            warning.contains("of 9.9 ms, but the log has 23 ms"),
            "{warning}"
        );
    }

    #[test]
    fn only_the_closest_check_counts() {
        let [far, near, right] = [200.0, 250.0, 400.0].map(|p99_ms| [100.0, p99_ms, 0.0]);

        assert!(compare(QUIET_FLEET, &[far, right, near]).is_empty());
        let warnings = compare(QUIET_FLEET, &[far, near, far]);
        assert_eq!(warnings.len(), 1);
        assert!(warnings[0].contains("250 ms"), "{warnings:?}");
    }

    #[test]
    fn the_warning_gives_both_latencies_and_the_likely_cause() {
        let latencies = "200 ms and a p99 of 410 ms, but the log has 100 ms and 400 ms";
        for (workers, mean_ms, expected) in [
            (None, 200.0, latencies),
            (None, 200.0, "trace.workers=N"),
            (None, 50.0, "a slow server"),
            (Some(8), 50.0, "a slow server"),
            (Some(8), 200.0, "`--balancers`. Also remove"),
        ] {
            let fleet = LoggedFleet {
                workers,
                ..QUIET_FLEET
            };
            let message = compare(fleet, &[[mean_ms, 410.0, 0.0]]).concat();
            assert!(message.contains(expected), "{message}");
            assert!(message.contains("Add your current policy"), "{message}");
        }
    }

    #[test]
    fn a_log_without_a_check_is_called_unchecked() {
        let latency = QUIET_FLEET.latency;
        for (servers, latency, expected) in [
            (Some(4), latency, "at its own speed on 4 servers"),
            (None, latency, "does not name its servers"),
            (Some(4), None, "do not come from the log"),
            (None, None, "do not come from the log"),
        ] {
            let fleet = LoggedFleet {
                servers,
                latency,
                ..QUIET_FLEET
            };
            let message = compare(fleet, &[]).concat();
            assert!(message.contains("is unchecked"), "{message}");
            assert!(message.contains(expected), "{message}");
        }
    }
}
