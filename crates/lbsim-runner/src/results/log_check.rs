//! Compares the [log checks](super::Results::log_checks) of a command with their logs.
//!
//! No rule says that a forecast is right, because a replay with ample workers always reproduces its log.

use lbsim_trace::{LoggedFleet, LoggedLatency, Summary};
use sim_core::metrics::MetricId;
use sim_core::util::format::unique;
use sim_core::util::time::{MILLISECOND, Nanos};

use super::Point;
use super::censor::Reading;

/// The replay of the logged fleet may differ from its log by this fraction. Near saturation, two real runs
/// already differ by about 15%.
const MAX_DEVIATION: f64 = 0.25;

/// The logged requests may wait for a worker this many times as long as in the replay, plus
/// [`NEGLIGIBLE_WAIT_SHARE`]. Sticky sessions gave a factor of 18, although the latency was only 19% off.
const MAX_WAIT_FACTOR: f64 = 2.0;

/// A wait of this share of the mean latency hardly changes a forecast.
pub(super) const NEGLIGIBLE_WAIT_SHARE: f64 = 0.03;

/// Returns the workers per server that `fleet` has measurably had: its pool, or else the fewest that it supports. Queueing
/// in the logged times inflates the latter, so they count only without a slowdown.
pub(crate) fn find_measured_workers(fleet: &LoggedFleet) -> Option<u32> {
    let is_free_of_queueing = fleet.slowdown.is_some() && fleet.find_slowdown().is_none();
    let fewest = fleet.fewest_workers.filter(|_| is_free_of_queueing);
    fleet.workers.or(fewest)
}

/// Returns the closest of the `checks` of `log`. One good check is enough, because the others may have settings that the user
/// only considers.
pub fn find_closest<'p>(checks: &'p [Point], log: &Summary) -> Option<(&'p Point, Comparison)> {
    let own = checks
        .iter()
        .filter(|check| check.study.trace_summary.as_deref() == Some(log));
    own.filter_map(|check| Some((check, Comparison::new(check)?)))
        .min_by(|a, b| a.1.excess().total_cmp(&b.1.excess()))
}

/// Returns the closest of the `checks` of `log`, if they all differ from it.
pub(crate) fn find_difference(checks: &[Point], log: &Summary) -> Option<Comparison> {
    let (_, closest) = find_closest(checks, log)?;
    (closest.excess() > 1.0).then_some(closest)
}

/// Sets [`Point::difference_from_log`] in each of `points`.
pub fn mark_differing(points: &mut [Point], checks: &[Point]) {
    for log in unique(
        checks
            .iter()
            .filter_map(|check| check.study.trace_summary.as_ref()),
    ) {
        let difference = find_difference(checks, log);
        for point in &mut *points {
            if point.study.trace_summary.as_ref() == Some(log) {
                point.difference_from_log = difference;
            }
        }
    }
}

/// The latency of a log check, beside that of its log.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Comparison {
    /// The latency in the log.
    pub logged: LoggedLatency,
    /// The simulated mean latency.
    pub mean_ms: Reading,
    /// The simulated p99.
    pub p99_ms: Reading,
    /// The mean time for which the simulated requests wait.
    pub wait_ns: f64,
    round_trip_ns: f64,
}

impl Comparison {
    /// Returns `None` if `check` has no results.
    pub(crate) fn new(check: &Point) -> Option<Self> {
        let log = check.study.trace_summary.as_deref()?;
        Some(Self {
            round_trip_ns: check.scenario.network.round_trip_ns(),
            logged: log.fleet.latency?,
            mean_ms: check.read(MetricId::LatencyMsMean)?,
            p99_ms: check.read(MetricId::LatencyMsP99)?,
            wait_ns: check.observed(MetricId::WaitMsMean) * MILLISECOND as f64,
        })
    }

    /// Returns by which fractions the mean and the p99 are higher than in the log, or lower if they are negative.
    fn deviations(&self) -> [f64; 2] {
        [
            measure_deviation(self.mean_ms, self.logged.mean_ns, self.round_trip_ns),
            measure_deviation(self.p99_ms, self.logged.p99_ns, self.round_trip_ns),
        ]
    }

    /// Returns whether the check is clearly slower than its log.
    pub fn is_too_slow(&self) -> bool {
        self.deviations().iter().any(|it| *it > MAX_DEVIATION)
    }

    /// Returns how far the latency is from that of the log, as a multiple of what is acceptable.
    pub fn latency_excess(&self) -> f64 {
        let [of_mean, of_p99] = self.deviations();
        of_mean.abs().max(of_p99.abs()) / MAX_DEVIATION
    }

    /// Returns how far the latency or the wait is from that of the log, as a multiple of what is acceptable. The
    /// replay copies the service times, so the wait can reveal a wrong model that the latency hides.
    pub(crate) fn excess(&self) -> f64 {
        let negligible_ns = NEGLIGIBLE_WAIT_SHARE * self.logged.mean_ns.max(MILLISECOND) as f64;
        let max_wait_ns = MAX_WAIT_FACTOR * self.wait_ns + negligible_ns;
        let wait_excess = self.logged.wait_ns as f64 / max_wait_ns;
        self.latency_excess().max(wait_excess)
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
