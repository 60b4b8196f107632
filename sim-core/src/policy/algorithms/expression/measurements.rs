//! The moving averages of response times and errors behind the variables `response_ms` and
//! `error_rate`.

use crate::policy::common::decaying_mean::DecayingMean;
use crate::policy::prelude::*;

/// An `error_rate` below this is 0. A moving average never reaches 0 by itself, so a server that
/// failed once would lose every tie against those that never did.
const MIN_ERROR_RATE: f64 = 1e-4;

/// What one load balancer has measured of one server.
///
/// The averages decay only while no request is in flight. Otherwise a server that hangs would look
/// better the longer it does. They start at 0, and are close to the plain mean of all responses until
/// the time constant has passed.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Measurements {
    response_ms: DecayingMean,
    error_rate: DecayingMean,
    /// The number of attempts that have ended.
    samples: u64,
    /// Since when requests have been in flight without a gap, or `None` if there is none.
    busy_since_ns: Option<Nanos>,
    /// While requests are in flight, the later of `busy_since_ns` and the last response.
    silent_since_ns: Nanos,
    /// The value of `response_ms` while requests are in flight. Storing it spares each selection an `exp`.
    busy_response_ms: f64,
}

impl Measurements {
    #[inline]
    pub(super) fn record_send(&mut self, at_ns: Nanos, tau_ns: Nanos) {
        if self.busy_since_ns.is_none() {
            self.busy_since_ns = Some(at_ns);
            self.silent_since_ns = at_ns.max(self.response_ms.updated_ns.unwrap_or(0));
            self.busy_response_ms = self.response_ms.decayed(at_ns, tau_ns);
        }
    }

    /// Records the end of an attempt, after which `in_flight` others remain.
    #[inline]
    pub(super) fn record_end(&mut self, response: &AttemptResult, in_flight: u32, tau_ns: Nanos) {
        // The first samples count equally, or the very first would dominate for the whole of `tau`.
        self.samples += 1;
        let max_keep = 1.0 - 1.0 / self.samples as f64;
        let observe = |mean: &mut DecayingMean, sample: f64| {
            let keep = mean.weight_at(response.at_ns, tau_ns).min(max_keep);
            mean.set(mean.value * keep + sample * (1.0 - keep), response.at_ns);
        };
        observe(&mut self.response_ms, response.latency_ns() as f64 / 1e6);
        self.busy_response_ms = self.response_ms.value;
        self.silent_since_ns = response.at_ns.max(self.busy_since_ns.unwrap_or(0));
        if !response.lost_to_hedge {
            observe(&mut self.error_rate, f64::from(!response.is_ok()));
        }
        if in_flight == 0 {
            self.busy_since_ns = None;
        }
    }

    /// Returns the average, or the time for which requests have waited without any response if that
    /// is longer.
    #[inline]
    pub(super) fn response_ms(&self, at_ns: Nanos, tau_ns: Nanos) -> f64 {
        if self.busy_since_ns.is_none() {
            return self.response_ms.decayed(at_ns, tau_ns);
        }
        // The processor converts a signed integer in one instruction.
        let silence_ms = (at_ns - self.silent_since_ns).cast_signed() as f64 / 1e6;
        silence_ms.max(self.busy_response_ms)
    }

    #[inline]
    pub(super) fn error_rate(&self, at_ns: Nanos, tau_ns: Nanos) -> f64 {
        let rate = self
            .error_rate
            .decayed(self.busy_since_ns.unwrap_or(at_ns), tau_ns);
        if rate < MIN_ERROR_RATE { 0.0 } else { rate }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn attempt(sent_ms: Nanos, at_ms: Nanos, status: Option<Status>) -> AttemptResult {
        AttemptResult {
            at_ns: at_ms * MILLISECOND,
            sent_ns: sent_ms * MILLISECOND,
            status,
            lost_to_hedge: false,
            has_next_try: false,
        }
    }

    #[test]
    fn measurements_decay_only_while_the_server_is_unused() {
        let assert_at = |server: &Measurements, at_ms: Nanos, expected: [f64; 2]| {
            let at_ns = at_ms * MILLISECOND;
            let actual = [
                server.response_ms(at_ns, SECOND),
                server.error_rate(at_ns, SECOND),
            ];
            let is_near = (0..2).all(|i| (actual[i] - expected[i]).abs() < 1e-9);
            assert!(is_near, "{at_ms} ms: {actual:?}, not {expected:?}");
        };
        let mut server = Measurements::default();
        let kept = libm::exp(-1.0);
        assert_at(&server, 50, [0.0, 0.0]);
        server.record_send(60 * MILLISECOND, SECOND);
        assert_at(&server, 90, [30.0, 0.0]);
        server.record_end(&attempt(60, 100, Some(Status::TimedOut)), 0, SECOND);
        assert_at(&server, 100, [40.0, 1.0]);
        assert_at(&server, 1_100, [40.0 * kept, kept]);
        server.record_send(1_100 * MILLISECOND, SECOND);
        assert_at(&server, 1_110, [40.0 * kept, kept]);
        assert_at(&server, 2_000, [900.0, kept]);
        server.record_end(&attempt(1_100, 2_100, Some(Status::Ok)), 0, SECOND);
        let kept = kept * kept;
        assert_at(&server, 2_100, [40.0 * kept + 1e3 * (1.0 - kept), kept]);
    }

    #[test]
    fn a_response_counts_while_another_request_is_in_flight() {
        let mut server = Measurements::default();
        server.record_send(0, SECOND);
        server.record_send(0, SECOND);
        server.record_end(&attempt(0, 40, Some(Status::Ok)), 1, SECOND);
        assert!((server.response_ms(50 * MILLISECOND, SECOND) - 40.0).abs() < 1e-9);
    }

    #[test]
    fn the_first_responses_count_equally_if_tau_is_long() {
        let tau_ns = 600 * SECOND;
        let mut server = Measurements::default();
        for (sent_ms, at_ms) in [(0, 100), (100, 110), (110, 120)] {
            server.record_end(&attempt(sent_ms, at_ms, Some(Status::Ok)), 0, tau_ns);
        }
        assert!((server.response_ms(120 * MILLISECOND, tau_ns) - 40.0).abs() < 1e-9);
    }

    #[test]
    fn an_abandoned_attempt_is_an_error_unless_it_lost_to_a_hedge() {
        let is_error = |lost_to_hedge| {
            let mut server = Measurements::default();
            let response = AttemptResult {
                lost_to_hedge,
                ..attempt(0, 10, None)
            };
            server.record_end(&response, 0, SECOND);
            server.error_rate(10 * MILLISECOND, SECOND) > 0.0
        };
        assert_eq!([false, true].map(is_error), [true, false]);
    }

    #[test]
    fn an_error_is_forgotten_entirely() {
        let mut server = Measurements::default();
        server.record_end(&attempt(0, 0, Some(Status::Failed)), 0, SECOND);
        // exp(-9.2103) is `MIN_ERROR_RATE`.
        let is_remembered = |at_ms| server.error_rate(at_ms * MILLISECOND, SECOND) > 0.0;
        assert_eq!([9_210, 9_211].map(is_remembered), [true, false]);
    }
}
