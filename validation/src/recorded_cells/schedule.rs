//! Generates the requests of the recorded runs.

use rand_mt::Mt;
use sim_core::UserError;
use sim_core::model::arrivals::{TraceRecord, TraceSource};
use sim_core::util::time::{MICROSECOND, Nanos};

/// Poisson arrivals with exponential service times. The recorded runs drew them with Python's
/// `random.Random(seed)`, which is the Mersenne Twister MT19937.
#[derive(Clone)]
pub(super) struct Schedule {
    twister: Mt,
    rate_per_s: f64,
    service_ms: f64,
    at_s: f64,
    /// The number of requests so far. The recorded client sent them to the proxies in turn.
    count: u32,
    end_ns: Nanos,
}

impl Schedule {
    pub(super) fn new(seed: u32, rate_per_s: f64, service_ms: f64, end_ns: Nanos) -> Self {
        Self {
            twister: Mt::new_with_key([seed]),
            rate_per_s,
            service_ms,
            at_s: 0.0,
            count: 0,
            end_ns,
        }
    }

    /// Returns a uniform number in [0, 1), like Python's `random()`.
    fn random(&mut self) -> f64 {
        let [high, low] = [5, 6].map(|shift| f64::from(self.twister.next_u32() >> shift));
        (high * 67_108_864.0 + low) / 9_007_199_254_740_992.0
    }

    fn exponential(&mut self, mean: f64) -> f64 {
        -libm::log(1.0 - self.random()) * mean
    }

    /// Returns all requests that arrive before the end.
    pub(super) fn all(mut self) -> Vec<TraceRecord> {
        std::iter::from_fn(|| self.next().expect("no error")).collect()
    }
}

impl TraceSource for Schedule {
    fn next(&mut self) -> Result<Option<TraceRecord>, UserError> {
        self.at_s += self.exponential(1.0 / self.rate_per_s);
        let service_us = (self.exponential(self.service_ms) * 1e3).max(1.0) as u64;
        let record = TraceRecord {
            at_ns: (self.at_s * 1e6) as u64 * MICROSECOND,
            service_ns: Some(service_us * MICROSECOND),
            turn: Some(self.count),
            ..TraceRecord::default()
        };
        self.count += 1;
        Ok((record.at_ns < self.end_ns).then_some(record))
    }
}

#[cfg(test)]
mod tests {
    use sim_core::util::time::SECOND;

    use super::*;

    /// The expected values are from the recorded run of ten servers at 50% load with seed 1.
    #[test]
    fn generated_requests_match_the_recorded_runs() {
        let requests = Schedule::new(1, 250.0, 40.0, 30 * SECOND).all().into_iter();
        let requests = requests.map(|request| {
            (
                request.at_ns / MICROSECOND,
                request.service_ns.map(|ns| ns / MICROSECOND),
            )
        });
        let requests: Vec<_> = requests.collect();
        assert_eq!(requests[..2], [(577, Some(75_206)), (6_349, Some(11_778))]);
        assert_eq!(
            (requests.len(), requests[7_435]),
            (7_436, (29_998_786, Some(3_896)))
        );
    }
}
