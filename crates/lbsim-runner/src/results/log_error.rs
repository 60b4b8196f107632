//! Estimates the sampling error of a log: how far a latency percentile may differ in a much longer log of the same
//! traffic. The runs cannot show this error, because they all replay the same requests.

use sim_core::metrics::MetricId;
use sim_core::metrics::run_metrics::MetricIndex;

use super::Point;

/// The number of standard errors from an estimate to the end of its 95% confidence interval, rounded.
const STANDARD_ERRORS: f64 = 2.0;

/// Queues make slow requests come in bursts. The relative error that the bursts add to a percentile is this factor,
/// times the share of the latency that is waiting, divided by the square root of the number of requests.
///
/// **The factor is fitted, and does not follow from theory.** It was chosen on 400 made-up pools of workers, so that
/// the interval of the p99 covers the true value for over 90% of their logs. `docs/explanation/accuracy.md` gives the
/// coverage for the log of a real fleet.
const BURST_ERROR_FACTOR: f64 = 60.0;

/// The number of ranks whose latencies are averaged. One rank would be one request, and the slowest requests are so far
/// apart that the interval would jump between similar fleets.
const RANKS: u8 = 33;

impl Point {
    /// Returns the sampling error of the log for the latency at `quantile`, such as 0.99, of the request `class` or else of
    /// all requests: the distance in milliseconds to the upper end of a 95% confidence interval.
    ///
    /// Returns `None` unless the service times come from a trace, and some request has a latency.
    pub(crate) fn estimate_log_error(&self, quantile: f64, class: Option<&str>) -> Option<f64> {
        if !self.scenario.workload.has_traced_service_times() {
            return None;
        }
        let of_class = |id: MetricId| class.map_or(id.into(), |class| id.in_scope(class));

        // Neither copies nor a loop add new requests.
        let arrived = self.observed(MetricId::Arrived).max(1.0);
        let log = self.study.trace_summary.as_ref();
        let originals = (arrived / self.scenario.workload.trace_copies().max(1.0)).max(1.0);
        let requests = log.map_or(originals, |log| originals.min(log.requests as f64));
        let class_requests =
            (self.observed(of_class(MetricId::Arrived)) * requests / arrived).max(1.0);

        let mut quantiles = vec![quantile];
        quantiles.extend(shift_quantile(quantile, class_requests));
        let index = MetricIndex::resolve(&self.scenario, of_class(MetricId::LatencyMsMean))?;
        let latencies = index.latency_quantiles(self.run_metrics(), &quantiles);
        let (value, shifted) = latencies.split_first()?;
        let shifted_ms = shifted.iter().map(|latency| latency.mean).sum::<f64>() / f64::from(RANKS);

        let latency_ms = self.observed(of_class(MetricId::LatencyMsMean));
        let waiting_share = (self.observed(MetricId::WaitMsMean) / latency_ms).min(1.0);
        let burst_error_ms = value.mean * BURST_ERROR_FACTOR * waiting_share / requests.sqrt();
        let rank_error_ms = shifted_ms - value.mean;
        Some((rank_error_ms * rank_error_ms + burst_error_ms * burst_error_ms).sqrt())
    }
}

/// Returns [`RANKS`] ranks within one standard error of the highest rank that the true `quantile` plausibly takes among
/// this many independent `requests`. The number of requests beyond a quantile is binomial. If that rank lies beyond the
/// slowest request, the lowest plausible rank replaces it, because the error would otherwise be 0 in the shortest logs.
fn shift_quantile(quantile: f64, requests: f64) -> impl Iterator<Item = f64> {
    let mut error = (quantile * (1.0 - quantile) / requests).sqrt();
    if quantile + STANDARD_ERRORS * error > 1.0 {
        error = -error;
    }
    (0..RANKS).map(move |step| {
        let offset = 2.0 * f64::from(step) / f64::from(RANKS - 1) - 1.0;
        (quantile + (STANDARD_ERRORS + offset) * error).clamp(f64::MIN_POSITIVE, 1.0)
    })
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use sim_core::metrics::run_metrics::RunMetrics;
    use sim_core::util::histogram::LatencyHistogram;
    use sim_core::util::time::MILLISECOND;

    use super::*;
    use crate::execute::{Cost, Run};
    use crate::results::slo::SloVerdict;
    use crate::study::Study;

    const LOG: &str = "trace = { file = 'f', length = '100s', mean_service_time = '10ms' }";

    /// Returns a point with one run of 10,000 requests that took 1, 2, 3 and so on to 10,000 ms.
    fn make_point(arrivals: &str, waiting_share: f64, slo_ms: u32) -> Point {
        let text = format!(
            "servers = [{{ count = 4, concurrency = 8, service_time = '10ms' }}]
            slo.p99 = '{slo_ms}ms'
            workload.arrivals.{arrivals}"
        );
        let study = Study::parse(&text, &[], &|_| Err(String::new())).expect("valid");

        let mut metrics = RunMetrics::from_values([
            (MetricId::Arrived, 10_000.0),
            (MetricId::LatencyMsMean, 5_000.0),
            (MetricId::WaitMsMean, waiting_share * 5_000.0),
        ]);
        let latencies: LatencyHistogram = (1..=10_000).map(|ms| ms * MILLISECOND).collect();
        metrics.histograms.fill((&latencies).into());

        let mut point = Point::new(Arc::new(study), "test".to_owned());
        point.runs.push(Run {
            replication: 0,
            outcome: Ok(metrics),
            details: None,
            timeline: None,
            cost: Cost::default(),
        });
        point
    }

    /// Two standard errors of the rank are 100 requests for the median, and 20 for the p99. The bursts add 60% of the
    /// percentile times the waiting share.
    #[test]
    fn the_error_follows_from_the_number_of_requests_and_from_the_waiting() {
        for (quantile, waiting_share, expected_ms) in [
            (0.5, 0.0, 100.0),
            (0.99, 0.0, 20.0),
            (0.5, 0.025, 125.0),
            (0.99, 0.5, 2_970.0),
        ] {
            let error_ms = make_point(LOG, waiting_share, 1).estimate_log_error(quantile, None);
            // A bucket of the histogram is up to 8 ms wide.
            let difference_ms = error_ms.expect("a log") - expected_ms;
            assert!(difference_ms.abs() < 8.0, "{quantile}: {error_ms:?}");
        }

        let generated = make_point("poisson.rate = '9/s'", 0.5, 1);
        assert_eq!(generated.estimate_log_error(0.99, None), None);
    }

    /// Two standard errors above the p99 lies request 9,920. Its latency alone would give errors of 1,000 and 0 ms.
    #[test]
    fn a_gap_among_the_slowest_requests_does_not_make_the_error_jump() {
        for (fast_requests, expected_ms) in [(9_919, 545.0), (9_921, 455.0)] {
            let latency_ns = |rank| MILLISECOND * if rank < fast_requests { 100 } else { 1_100 };
            let latencies: LatencyHistogram = (0..10_000).map(latency_ns).collect();
            let mut point = make_point(LOG, 0.0, 1);
            let run = point.runs[0].outcome.as_mut().expect("a run");
            run.histograms.fill((&latencies).into());

            let error_ms = point.estimate_log_error(0.99, None).expect("a log");
            assert!((error_ms - expected_ms).abs() < 40.0, "{error_ms}");
        }
    }

    /// With 396 requests, two standard errors of the p99's rank are exactly 1%.
    #[test]
    fn the_rank_shifts_down_if_the_log_has_no_request_as_slow_as_the_higher_rank() {
        for (requests, expected) in [(400.0, 0.999_95), (392.0, 0.979_95)] {
            let middle = shift_quantile(0.99, requests).nth(usize::from(RANKS / 2));
            assert!((middle.expect("a rank") - expected).abs() < 1e-5);
        }
    }

    /// The p99 is 9,900 ms, and its error is a factor of 1.6.
    #[test]
    fn an_slo_is_unclear_within_the_factor_of_the_error() {
        for (slo_ms, expected) in [
            (6_100, SloVerdict::Missed),
            (6_300, SloVerdict::Unclear),
            (15_700, SloVerdict::Unclear),
            (16_000, SloVerdict::Met),
        ] {
            let checks = make_point(LOG, 1.0, slo_ms).judge().checks;
            let mut checks = checks.iter();
            let p99 = checks.find(|check| check.limit.is_on(MetricId::LatencyMsP99));
            assert_eq!(p99.expect("a limit").verdict(), expected, "{slo_ms}");
        }
    }
}
