//! Compares the [log checks](Results::log_checks) of a command with their logs.
//!
//! No rule says that a forecast is right, because a replay with ample workers always reproduces its log.

use lbsim_runner::results::censor::Reading;
use lbsim_runner::results::{Point, Results};
use lbsim_trace::{LoggedLatency, Summary};
use sim_core::metrics::MetricId;
use sim_core::util::format::unique;
use sim_core::util::time::{MILLISECOND, Nanos};

use super::Notes;
use super::logged_times::SET_WORKERS;
use crate::analysis::report::NoteKind;
use crate::format::number::{format_rounded_duration, millis, pluralize};

/// The replay of the logged fleet may differ from its log by this fraction. Near saturation, two real runs
/// already differ by about 15%.
const MAX_DEVIATION: f64 = 0.25;

/// The logged requests may wait for a worker this many times as long as in the replay, plus
/// [`NEGLIGIBLE_WAIT_SHARE`]. Sticky sessions gave a factor of 18, although the latency was only 19% off.
const MAX_WAIT_FACTOR: f64 = 2.0;

/// A wait of this share of the mean latency hardly changes a forecast.
const NEGLIGIBLE_WAIT_SHARE: f64 = 0.03;

/// Warns about each log that none of its checks reproduces, and names each log that has no check.
///
/// One good check is enough, because the others may have a policy or workers that the user only considers.
pub(super) fn compare_with_logs(notes: &mut Notes, results: &Results) {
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

        let mut checks: Vec<&Point> = results.log_checks.iter().collect();
        checks.retain(|check| replays_log(check));
        if checks.is_empty() && log.is_log() {
            explain_missing_check(notes, log);
        }

        let comparisons = checks
            .iter()
            .filter_map(|check| Comparison::new(check, log));
        let closest = comparisons.min_by(|a, b| a.excess().total_cmp(&b.excess()));
        if let Some(closest) = closest
            && closest.excess() > 1.0
        {
            notes.add(NoteKind::DiffersFromLog, closest.describe());
        }
    }
}

/// Says that the replay of `log` is unchecked, and why.
fn explain_missing_check(notes: &mut Notes, log: &Summary) {
    let reason = match (log.fleet.servers, log.fleet.latency) {
        (None, Some(_)) => {
            ", because the log does not name its servers. To check the replay, state your current servers, and \
             compare the result with the row `Log`"
                .to_owned()
        }
        (_, None) => ", because the service times do not come from the log".to_owned(),
        (Some(servers), Some(_)) => format!(
            ". To check it, replay the whole log at its own speed on {}",
            pluralize(servers.into(), "server")
        ),
    };
    let message = format!("The replay of {} is unchecked{reason}.", log.file);
    notes.add(NoteKind::UncheckedReplay, message);
}

/// The latency of a log check, beside that of its log.
struct Comparison<'r> {
    check: &'r Point,
    log: &'r Summary,
    logged: LoggedLatency,
    mean_ms: Reading,
    p99_ms: Reading,
    /// The mean time for which the simulated requests wait.
    wait_ns: f64,
}

impl<'r> Comparison<'r> {
    /// Returns `None` if `check` has no results.
    fn new(check: &'r Point, log: &'r Summary) -> Option<Self> {
        Some(Self {
            check,
            log,
            logged: log.fleet.latency?,
            mean_ms: check.read(MetricId::LatencyMsMean)?,
            p99_ms: check.read(MetricId::LatencyMsP99)?,
            wait_ns: check.observed(MetricId::WaitMsMean) * MILLISECOND as f64,
        })
    }

    /// Returns by which fractions the mean and the p99 are higher than in the log, or lower if they are negative.
    fn deviations(&self) -> [f64; 2] {
        let round_trip_ns = self.check.scenario.network.round_trip_ns();
        [
            measure_deviation(self.mean_ms, self.logged.mean_ns, round_trip_ns),
            measure_deviation(self.p99_ms, self.logged.p99_ns, round_trip_ns),
        ]
    }

    /// Returns how far the latency is from that of the log, as a multiple of what is acceptable.
    fn latency_excess(&self) -> f64 {
        let [of_mean, of_p99] = self.deviations();
        of_mean.abs().max(of_p99.abs()) / MAX_DEVIATION
    }

    /// Returns how far the latency or the wait is from that of the log, as a multiple of what is acceptable. The
    /// replay copies the service times, so the wait can reveal a wrong model that the latency hides.
    fn excess(&self) -> f64 {
        let negligible_ns = NEGLIGIBLE_WAIT_SHARE * self.logged.mean_ns.max(MILLISECOND) as f64;
        let max_wait_ns = MAX_WAIT_FACTOR * self.wait_ns + negligible_ns;
        let wait_excess = self.logged.wait_ns as f64 / max_wait_ns;
        self.latency_excess().max(wait_excess)
    }

    /// Returns the warning that the check differs from its log.
    fn describe(&self) -> String {
        let format_ns = |ns: Nanos| format_rounded_duration(ns as f64);
        let difference = if self.latency_excess() > 1.0 {
            format!(
                "the replay has a mean of {} and a p99 of {}, but the log has {} and {}",
                format_reading(self.mean_ms),
                format_reading(self.p99_ms),
                format_ns(self.logged.mean_ns),
                format_ns(self.logged.p99_ns)
            )
        } else {
            format!(
                "the replay has a mean wait for a worker of {}, but the log has {}",
                format_rounded_duration(self.wait_ns),
                format_ns(self.logged.wait_ns)
            )
        };
        format!(
            "With the servers and the traffic of the log {}, {difference}. If this is your current setup, do not \
             rely on the forecast. {}",
            self.log.file,
            self.suggest_remedy()
        )
    }

    /// Says what to change so that a check reproduces the log.
    fn suggest_remedy(&self) -> String {
        const ADD_POLICY: &str = "Add your current policy to `--policy` if it is missing";

        let fleet = &self.log.fleet;
        let mut groups = self.check.scenario.servers.iter();
        if let Some(workers) = fleet.workers
            && groups.all(|group| group.concurrency != workers)
        {
            return format!(
                "The log shows {} per server, so add {workers} to `--concurrency`. {ADD_POLICY}.",
                pluralize(workers.into(), "worker")
            );
        }

        let advice = format!("{ADD_POLICY}, and check `--concurrency` and `--balancers`.");
        let [of_mean, of_p99] = self.deviations();
        if of_mean.max(of_p99) <= MAX_DEVIATION {
            format!("{advice} Other causes are a slow server and sticky sessions.")
        } else if fleet.workers.is_none() && fleet.slowdown.is_some() {
            format!(
                "{advice} If the logged requests have waited for N workers per server, add {SET_WORKERS}."
            )
        } else {
            advice
        }
    }
}

/// Returns by which fraction of `logged_ns` the `simulated` latency is higher, or lower if it is negative.
///
/// The logged time already includes a network. The simulated round trip therefore does not count as
/// an excess, or else every log of very fast responses would get a warning.
fn measure_deviation(simulated: Reading, logged_ns: Nanos, round_trip_ns: f64) -> f64 {
    let logged_ns = logged_ns as f64;
    let mut difference_ns = simulated.estimate.mean * MILLISECOND as f64 - logged_ns;
    if difference_ns > 0.0 {
        difference_ns = (difference_ns - round_trip_ns).max(0.0);
    }
    // Most logs round to milliseconds, so a smaller latency may even be logged as 0.
    difference_ns / logged_ns.max(MILLISECOND as f64)
}

fn format_reading(latency_ms: Reading) -> String {
    let bound = if latency_ms.is_censored() {
        "over "
    } else {
        ""
    };
    format!("{bound}{}", millis(latency_ms.estimate.mean))
}

#[cfg(test)]
mod tests {
    use lbsim_trace::LoggedFleet;

    use super::*;
    use crate::analysis::test_points::{QUIET_FLEET, replay, results};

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

        let mut notes = Notes::default();
        compare_with_logs(&mut notes, &results);
        notes.found.into_iter().map(|note| note.message).collect()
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
            (Some(2), 50.0, "add 2 to `--concurrency`"),
            (Some(8), 50.0, "a slow server"),
            (Some(8), 200.0, "`--balancers`."),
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
