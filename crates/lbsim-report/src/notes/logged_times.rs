//! The rules for a replay that takes its service times from a log: signs that the forecast is wrong.
//!
//! No rule says that a forecast is right, because a replay with ample workers always reproduces its log.

use lbsim_runner::results::Point;
use lbsim_runner::results::censor::Reading;
use lbsim_trace::{LoggedLatency, Summary};
use sim_core::config::{Arrivals, Scenario, TraceConfig};
use sim_core::metrics::MetricId;
use sim_core::util::format::unique;
use sim_core::util::time::{MILLISECOND, Nanos};

use super::Notes;
use crate::analysis::report::NoteKind;
use crate::format::number::{format_rounded_duration, millis, pluralize};

/// The replay of the logged fleet may differ from its log by this fraction. Near saturation, two real runs
/// already differ by about 15%.
const MAX_DEVIATION: f64 = 0.25;

/// The largest slowdown without a warning. Real pools of workers that shared nothing had at most 6%, and
/// CPU-bound servers had over 30%.
const MAX_SLOWDOWN: f64 = 0.1;

/// The largest share of the requests that may contradict the stated workers without a warning. In a real
/// fleet with two queues per server, 14% contradicted the true number. Half of the true number gave over 35%.
const MAX_EARLY_SHARE: f64 = 0.2;

/// A run is compared with its log if it measures this share of the log's length, which leaves room for a
/// short warm-up.
const MIN_MEASURED_SHARE: f64 = 0.9;

/// The option that states the workers of the logged servers.
const SET_WORKERS: &str = "`--set workload.arrivals.trace.workers=N`";

/// Finds reasons to distrust the forecast of `point`, if its service times come from a log. With
/// `assumes_workers`, the user has not stated the workers of the simulated servers.
pub(super) fn check(notes: &mut Notes, point: &Point, assumes_workers: bool) {
    let Arrivals::Trace(trace) = &point.scenario.workload.arrivals else {
        return;
    };
    let Some(summary) = point.study.trace_summary.as_deref() else {
        return;
    };
    let Some(latency) = summary.fleet.latency else {
        return;
    };

    if assumes_workers && let Some(workers) = find_unsimulated_workers(&point.scenario, summary) {
        let message = format!(
            "The log {} shows {} per server, but the simulated servers have the default of {}. To simulate \
             the logged servers, add `--concurrency {workers}`.",
            summary.file,
            pluralize(workers.into(), "worker"),
            point.scenario.servers[0].concurrency
        );
        notes.add(NoteKind::DefaultWorkers, message);
    } else if has_logged_fleet_and_traffic(&point.scenario, trace, summary) {
        compare_with_log(notes, point, summary, latency);
    }
    check_stated_workers(notes, summary);
    check_slowdown(notes, summary);
    if summary.layout.has_logged_times {
        check_extra_work(notes, &point.scenario, summary);
    }
}

/// Returns the workers per server in the log, if they are known and no server of `scenario` has that many.
fn find_unsimulated_workers(scenario: &Scenario, summary: &Summary) -> Option<u32> {
    let workers = summary.fleet.workers?;
    let mut groups = scenario.servers.iter();
    groups
        .all(|group| group.concurrency != workers)
        .then_some(workers)
}

/// Returns whether `scenario` has the servers and the traffic of its log, and no fault changes them in its baseline.
fn has_logged_fleet_and_traffic(
    scenario: &Scenario,
    trace: &TraceConfig,
    summary: &Summary,
) -> bool {
    let factors = [trace.scale_rate, trace.scale_service_time];
    let is_unscaled = factors.iter().all(|factor| factor.total_cmp(&1.0).is_eq());
    let window = scenario.window();
    let measured_ns = (window.end - window.start) as f64;

    summary.fleet.servers == Some(scenario.configured_count())
        && is_unscaled
        && measured_ns >= MIN_MEASURED_SHARE * summary.length_ns as f64
        && scenario.requests.is_empty()
        && !scenario.baseline_has_faults()
}

/// Warns if the latency of `point` is far from the `logged` one. With a fault, only the baseline can be
/// compared, of which only the p99 is known.
fn compare_with_log(notes: &mut Notes, point: &Point, summary: &Summary, logged: LoggedLatency) {
    let (run, latencies) = if point.scenario.faults.is_empty() {
        let mean = ("mean", MetricId::LatencyMsMean, logged.mean_ns);
        let p99 = ("p99", MetricId::LatencyMsP99, logged.p99_ns);
        ("replay", vec![mean, p99])
    } else {
        let p99 = ("p99", MetricId::BaselineLatencyMsP99, logged.p99_ns);
        ("baseline", vec![p99])
    };

    let round_trip_ns = point.scenario.network.round_trip_ns();
    let mut largest_deviation: f64 = 0.0;
    let mut is_too_high = false;
    let mut simulated_texts = Vec::new();
    let mut logged_texts = Vec::new();
    for (name, metric, logged_ns) in latencies {
        let Some(simulated) = point.read(metric) else {
            return;
        };
        let deviation = measure_deviation(simulated, logged_ns, round_trip_ns);
        largest_deviation = largest_deviation.max(deviation.abs());
        is_too_high |= deviation > MAX_DEVIATION;
        simulated_texts.push(format!("a {name} of {}", format_reading(simulated)));
        logged_texts.push(format_rounded_duration(logged_ns as f64));
    }
    if largest_deviation <= MAX_DEVIATION {
        return;
    }

    let message = format!(
        "With the servers and the traffic of the log {}, the {run} has {}, but the log has {}. If this is \
         your current setup, do not rely on the forecast. {}",
        summary.file,
        simulated_texts.join(" and "),
        logged_texts.join(" and "),
        suggest_checks(&point.scenario, summary, is_too_high)
    );
    notes.add(NoteKind::DiffersFromLog, message).severity = Some(largest_deviation);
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

/// Says what to check if the replay of `scenario` differs from its log.
fn suggest_checks(scenario: &Scenario, summary: &Summary, is_too_high: bool) -> String {
    if let Some(workers) = find_unsimulated_workers(scenario, summary) {
        return format!(
            "lbsim has subtracted the queueing for {} per server. To simulate such servers, use \
             `--concurrency {workers}`.",
            pluralize(workers.into(), "worker")
        );
    }

    let check = "Check `--concurrency`, `--policy` and `--balancers`";
    if !is_too_high {
        format!("{check}, and whether some of your servers are slower than the others.")
    } else if summary.fleet.workers.is_none() && summary.fleet.slowdown.is_some() {
        format!(
            "{check}. If the logged requests have waited for N workers per server, add {SET_WORKERS}."
        )
    } else {
        format!("{check}.")
    }
}

/// Warns if the log contradicts the number of workers that the user has stated.
fn check_stated_workers(notes: &mut Notes, summary: &Summary) {
    let fleet = summary.fleet;
    if let Some(workers) = fleet.workers
        && fleet.early_share > MAX_EARLY_SHARE
    {
        let message = format!(
            "Trace {}: with `workers={workers}`, {:.0}% of the requests would end before they start, so \
             lbsim subtracts too much, and the forecast is too low. State the number of requests that a \
             server works on at the same time, in all its processes.",
            summary.file,
            100.0 * fleet.early_share
        );
        notes.add(NoteKind::TooFewWorkers, message);
    }
}

/// Warns if the service times depend on the load of the logged fleet, or if lbsim cannot measure that.
fn check_slowdown(notes: &mut Notes, summary: &Summary) {
    let file = &summary.file;
    let Some(slowdown) = summary.fleet.slowdown else {
        let message = format!(
            "Trace {file}: the timestamps lack milliseconds, so lbsim cannot measure the queueing in the \
             logged times. If the servers were busy, the latency is far too high. Log milliseconds and the server of \
             each request (in NGINX, `$msec` and `$upstream_addr`), or replace the logged times with `--service-time`."
        );
        notes.add(NoteKind::LoggedTimes, message);
        return;
    };
    if slowdown <= MAX_SLOWDOWN {
        return;
    }

    let remedy = match summary.fleet.servers {
        Some(_) => format!("state the logged servers' workers with {SET_WORKERS}"),
        None => "log the server of each request".to_owned(),
    };
    let message = format!(
        "Trace {file}: the service times are {:.0}% longer while the fleet is busier. If they still include \
         queueing, the forecast is too high: {remedy}, or replay a quieter hour. If the requests share a \
         database or a CPU, the forecast for more traffic is too low: confirm it with a load test.",
        100.0 * slowdown
    );
    notes.add(NoteKind::Slowdown, message).severity = Some(slowdown);
}

/// Says if the replay gives the servers work that the logged servers may not have done.
fn check_extra_work(notes: &mut Notes, scenario: &Scenario, summary: &Summary) {
    let file = &summary.file;
    if summary.layout.status.is_none() {
        let message = format!(
            "No status field was found in {file}, so timeouts and WebSockets count as work too. If the \
             log has such a field, rename it to `status`."
        );
        notes.add(NoteKind::NoStatus, message);
    }

    let speeds = unique(scenario.servers.iter().map(|group| group.speed.to_bits()));
    if speeds.len() > 1 {
        let message = format!(
            "Trace {file}: if the log already includes the slowness of some servers, their `speed` counts \
             it twice. `--service-time` replaces the logged times."
        );
        notes.add(NoteKind::LoggedSpeeds, message);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use lbsim_runner::study::load::traces;
    use lbsim_trace::LoggedFleet;

    use super::*;
    use crate::analysis::test_points::{Values, point};

    /// The fleet of the test points, with a mean latency of 100 ms and a p99 of 400 ms.
    const QUIET: LoggedFleet = LoggedFleet {
        servers: Some(4),
        workers: None,
        early_share: 0.0,
        latency: Some(LoggedLatency {
            mean_ns: 100 * MILLISECOND,
            p99_ns: 400 * MILLISECOND,
        }),
        slowdown: Some(0.0),
    };

    /// Returns the warnings about a replay of a 100 s log of `fleet`, which gives this mean and p99.
    fn warn(fleet: LoggedFleet, changes: &str, [mean_ms, p99_ms]: [f64; 2]) -> Vec<String> {
        let values = [
            (MetricId::LatencyMsMean, mean_ms),
            (MetricId::LatencyMsP99, p99_ms),
        ];
        list_warnings(&replay(fleet, changes, &values), false)
    }

    fn list_warnings(point: &Point, assumes_workers: bool) -> Vec<String> {
        let mut notes = Notes::default();
        check(&mut notes, point, assumes_workers);
        notes.found.into_iter().map(|note| note.message).collect()
    }

    /// Returns a replay of a 100 s log of `fleet` on servers with 8 workers. The round trip takes 1 ms.
    fn replay(fleet: LoggedFleet, changes: &str, values: Values<'_>) -> Point {
        let sample = concat!(env!("CARGO_MANIFEST_DIR"), "/../../data/traces/access.log");
        let summary = traces().summarize(sample.as_ref(), &TraceConfig::default());
        let summary = Summary {
            length_ns: 100_000 * MILLISECOND,
            fleet,
            ..summary.expect("a log")
        };

        let trace = "{ file = 'f', length = '100s', mean_service_time = '10ms' }";
        let changes = format!("workload.arrivals = {{ trace = {trace} }}\n{changes}");
        let mut point = point(&changes, values);
        Arc::make_mut(&mut point.study).trace_summary = Some(Arc::new(summary));
        point
    }

    #[test]
    fn the_default_workers_get_one_warning_if_the_log_shows_another_number() {
        for (workers, assumes_workers, changes, warns) in [
            (Some(2), true, "servers.0.count = 3", true),
            (Some(2), true, "", true),
            (Some(16), true, "servers.0.count = 3", true),
            (Some(2), false, "servers.0.count = 3", false),
            (Some(8), true, "servers.0.count = 3", false),
            (None, true, "servers.0.count = 3", false),
        ] {
            let values = [
                (MetricId::LatencyMsMean, 10.0),
                (MetricId::LatencyMsP99, 40.0),
            ];
            let point = replay(LoggedFleet { workers, ..QUIET }, changes, &values);
            let warnings = list_warnings(&point, assumes_workers);

            assert_eq!(warnings.len(), usize::from(warns), "{workers:?} {changes}");
            let advice = format!(
                "default of 8. To simulate the logged servers, add `--concurrency {}`",
                workers.unwrap_or(0)
            );
            assert_eq!(warnings.concat().contains(&advice), warns, "{warnings:?}");
        }
    }

    #[test]
    fn with_a_fault_the_baseline_is_compared_with_the_log() {
        for (baseline_ms, warns) in [(300.1, false), (299.9, true), (500.9, false), (501.1, true)] {
            let values = [
                (MetricId::LatencyMsMean, 200.0),
                (MetricId::LatencyMsP99, 800.0),
                (MetricId::BaselineLatencyMsP99, baseline_ms),
            ];
            let point = replay(QUIET, "faults = [{ crash = {} }]", &values);

            let message = list_warnings(&point, false).concat();
            let expected =
                format!("the baseline has a p99 of {baseline_ms:.0} ms, but the log has 400 ms.");
            assert_eq!(message.is_empty(), !warns, "{message}");
            assert_eq!(message.contains(&expected), warns, "{message}");
        }
    }

    #[test]
    fn a_baseline_that_keeps_a_fault_is_not_compared_with_the_log() {
        for (faults, warns) in [
            ("{ crash = {} }", true),
            ("{ at = '0s', crash = {} }", false),
            ("{ at = '1s', add = {} }, { crash = {} }", false),
        ] {
            let values = [(MetricId::BaselineLatencyMsP99, 800.0)];
            let point = replay(QUIET, &format!("faults = [{faults}]"), &values);

            let warnings = list_warnings(&point, false);
            assert_eq!(warnings.len(), usize::from(warns), "{faults}");
        }
    }

    #[test]
    fn a_replay_may_be_a_quarter_from_its_log_plus_the_round_trip() {
        for (latency_ms, warns) in [
            ([125.9, 500.9], false),
            ([75.1, 300.1], false),
            ([126.1, 400.0], true),
            ([74.9, 400.0], true),
            ([100.0, 501.1], true),
            ([100.0, 299.9], true),
        ] {
            let warnings = warn(QUIET, "", latency_ms);
            assert_eq!(warnings.len(), usize::from(warns), "{latency_ms:?}");
        }
    }

    #[test]
    fn only_the_logged_fleet_and_traffic_are_compared_with_the_log() {
        for (changes, warns) in [
            ("warmup = '10s'", true),
            ("warmup = '11s'", false),
            ("duration = '89s'", false),
            ("servers.0.count = 5", false),
            ("workload.arrivals.trace.scale_rate = 0.9", false),
            ("workload.arrivals.trace.scale_service_time = 2", false),
            ("faults = [{ crash = {} }]", false),
        ] {
            let warnings = warn(QUIET, changes, [200.0, 800.0]);
            assert_eq!(warnings.len(), usize::from(warns), "{changes}");
        }
    }

    #[test]
    fn the_warning_gives_both_latencies_and_the_likely_cause() {
        for (workers, mean_ms, expected) in [
            (
                None,
                200.0,
                "200 ms and a p99 of 410 ms, but the log has 100 ms and 400 ms",
            ),
            (None, 200.0, "trace.workers=N"),
            (None, 50.0, "slower than the others"),
            (Some(2), 50.0, "`--concurrency 2`"),
            (Some(8), 50.0, "slower than the others"),
        ] {
            let message = warn(LoggedFleet { workers, ..QUIET }, "", [mean_ms, 410.0]).concat();
            assert!(message.contains(expected), "{message}");
        }
    }

    #[test]
    fn over_a_fifth_of_the_requests_must_contradict_the_workers_for_a_warning() {
        for (early_share, expected) in [(0.2, 0), (0.21, 1)] {
            let fleet = LoggedFleet {
                workers: Some(2),
                early_share,
                ..QUIET
            };
            assert_eq!(warn(fleet, "", [100.0, 400.0]).len(), expected);
        }
    }

    #[test]
    fn a_slowdown_over_a_tenth_or_an_unknown_one_causes_a_warning() {
        for (slowdown, expected) in [
            (Some(0.1), None),
            (Some(0.106), Some("11% longer")),
            (None, Some("`$msec`")),
        ] {
            let warnings = warn(LoggedFleet { slowdown, ..QUIET }, "", [100.0, 400.0]);
            assert_eq!(warnings.len(), usize::from(expected.is_some()));
            assert!(warnings.concat().contains(expected.unwrap_or_default()));
        }
    }
}
