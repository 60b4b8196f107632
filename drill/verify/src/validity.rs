//! Decides whether a trial measured the proxy's configuration, or an artifact of the machine.

use std::process::ExitStatus;

use sim_core::util::time::{MILLISECOND, Nanos};

use crate::TrialResult;

/// The longest total time for which a proxy may not respond, and the longest delay of a single
/// request. It is 1% of the measurement window of a failure test.
pub const MAX_STALL_NS: Nanos = 250 * MILLISECOND;
/// The longest median duration of a probe. It is below 1 ms on an idle machine, and noise delays
/// only some probes. A proxy that is throttled in short periods delays most of them.
const MAX_MEDIAN_PROBE_NS: Nanos = 10 * MILLISECOND;
/// The limit on the p99 of how late requests are sent is half the mean service time, because a
/// shorter delay hardly changes the queues. It stays within these bounds: an idle virtual machine
/// reaches a few milliseconds, and timeouts of proxies can be as short as 100 ms.
const SEND_LAG_LIMITS_NS: (Nanos, Nanos) = (10 * MILLISECOND, 50 * MILLISECOND);
/// The error rate before the first fault may be this many times the simulated one, because errors
/// come in bursts and the baseline lasts only a few seconds.
const BASELINE_ERROR_FACTOR: f64 = 2.0;
/// It may exceed that by this fraction of the requests, and by [`CHANCE_FAILURES`].
const BASELINE_ERROR_MARGIN: f64 = 5e-3;
/// The number of failures that can be due to chance, such as a closing idle connection.
const CHANCE_FAILURES: f64 = 2.0;

/// The reason why a measurement says nothing about the configuration.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Void {
    /// A proxy process ended.
    ProxyExited(ExitStatus),
    /// A proxy did not respond for this time in total.
    ProxyStalled(Nanos),
    /// A proxy took this long to respond to half of the probes.
    ProxySlow(Nanos),
    /// The emulated clients sent requests this late.
    MachineBusy(Nanos),
    /// Requests failed without a fault. Both error rates are fractions from 0 to 1.
    BaselineErrors {
        /// The error rate on the real proxy.
        real: f64,
        /// The error rate of the simulated baseline.
        simulated: f64,
    },
}

/// Checks that the clients kept their schedule and that the proxies kept responding.
/// `mean_service_ns` is the mean service time of the scenario.
pub fn check_timing(run: &TrialResult, mean_service_ns: f64) -> Result<(), Void> {
    let (lowest_ns, highest_ns) = SEND_LAG_LIMITS_NS;
    let limit_ns = ((mean_service_ns / 2.0) as Nanos).clamp(lowest_ns, highest_ns);
    let p99_ns = crate::p99_ns(&run.send_lags_ns);
    let max_ns = run.send_lags_ns.last().copied().unwrap_or(0);
    // A busy machine also stalls the proxy, so it is reported first.
    if p99_ns > limit_ns || max_ns > MAX_STALL_NS {
        Err(Void::MachineBusy(max_ns))
    } else if run.stalls.total_ns > MAX_STALL_NS {
        Err(Void::ProxyStalled(run.stalls.total_ns))
    } else if run.stalls.median_probe_ns > MAX_MEDIAN_PROBE_NS {
        Err(Void::ProxySlow(run.stalls.median_probe_ns))
    } else {
        Ok(())
    }
}

/// Checks that the requests of `runs` that ended before `fault_start_ns` did not fail clearly more
/// often than in the simulated baseline, whose error rate is `simulated`.
pub fn check_baseline(
    runs: &[TrialResult],
    fault_start_ns: Nanos,
    simulated: f64,
) -> Result<(), Void> {
    let endings = runs.iter().flat_map(|run| &run.endings);
    let endings = endings.filter(|ending| ending.at_ns < fault_start_ns);
    let total = endings.clone().count() as f64;
    let failed = endings.filter(|ending| !ending.is_success).count() as f64;
    let allowed_rate = BASELINE_ERROR_FACTOR * simulated + BASELINE_ERROR_MARGIN;
    if failed <= allowed_rate * total + CHANCE_FAILURES {
        return Ok(());
    }
    let real = failed / total;
    Err(Void::BaselineErrors { real, simulated })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Ending, Stalls};

    /// Returns a run of 1,000 requests, of which `count` were sent `lag_ns` late.
    fn late_run(count: usize, lag_ns: Nanos) -> TrialResult {
        TrialResult {
            send_lags_ns: [vec![0; 1_000 - count], vec![lag_ns; count]].concat(),
            ..TrialResult::default()
        }
    }

    #[test]
    fn the_limit_on_late_requests_follows_the_service_time() {
        for (service_ms, limit_ms) in [(1, 10), (60, 30), (1_000, 50)] {
            let check = |count, lag_ns| {
                check_timing(&late_run(count, lag_ns), (service_ms * MILLISECOND) as f64)
            };
            let limit_ns = limit_ms * MILLISECOND;
            assert_eq!(check(10, limit_ns), Ok(()));
            assert_eq!(check(9, limit_ns + 1), Ok(()));
            assert_eq!(
                check(10, limit_ns + 1),
                Err(Void::MachineBusy(limit_ns + 1))
            );
        }
    }

    #[test]
    fn one_long_stall_of_the_clients_or_of_the_proxy_is_void() {
        let check = |lag_ns, stall_ns| {
            let mut run = late_run(1, lag_ns);
            run.stalls.total_ns = stall_ns;
            check_timing(&run, 0.0)
        };
        let too_long = MAX_STALL_NS + 1;
        assert_eq!(check(MAX_STALL_NS, MAX_STALL_NS), Ok(()));
        assert_eq!(check(too_long, too_long), Err(Void::MachineBusy(too_long)));
        assert_eq!(check(0, too_long), Err(Void::ProxyStalled(too_long)));
    }

    #[test]
    fn a_proxy_that_delays_most_probes_is_void() {
        let check = |median_probe_ns| {
            let stalls = Stalls {
                total_ns: 0,
                median_probe_ns,
            };
            check_timing(
                &TrialResult {
                    stalls,
                    ..late_run(0, 0)
                },
                0.0,
            )
        };
        let too_long = MAX_MEDIAN_PROBE_NS + 1;
        assert_eq!(check(MAX_MEDIAN_PROBE_NS), Ok(()));
        assert_eq!(check(too_long), Err(Void::ProxySlow(too_long)));
    }

    #[test]
    fn only_unexpected_errors_before_the_fault_are_void() {
        let check = |failed: u64, simulated| {
            // All requests fail from time 1,000 on.
            let endings = (0..2_000).map(|at_ns| Ending {
                at_ns,
                is_success: (failed..1_000).contains(&at_ns),
            });
            let run = TrialResult {
                endings: endings.collect(),
                ..TrialResult::default()
            };
            check_baseline(&[run], 1_000, simulated)
        };
        assert_eq!([check(7, 0.0), check(107, 0.05)], [Ok(()); 2]);
        let (real, simulated) = (0.008, 0.0);
        assert_eq!(check(8, 0.0), Err(Void::BaselineErrors { real, simulated }));
        assert!(check(108, 0.05).is_err());
    }
}
