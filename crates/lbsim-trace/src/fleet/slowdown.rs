//! Measures whether the service times of a log are longer while its fleet is busier.
//!
//! A replay assumes that they are not. If they are, they either still include queueing, or the requests
//! compete for something that lbsim does not simulate, such as a database.

use std::collections::BTreeMap;

use sim_core::util::time::Nanos;

use crate::request::{Request, ServerId};

/// A slowdown counts only above this many standard errors. Otherwise, a short log would
/// often show a slowdown by chance.
const MIN_STANDARD_ERRORS: f64 = 2.0;

/// A service time counts as at most this multiple of the p99. Otherwise, a single export or long poll would
/// outweigh thousands of requests, and hide their slowdown.
const MAX_MULTIPLE_OF_P99: u64 = 2;

/// Returns by which fraction the successful `requests` take longer if they start while more workers of the
/// fleet are busy than on average. Returns 0 unless they take longer by more than chance explains.
///
/// `service_times_ns` has the service time of each request, above 0. Each time counts relative to the mean
/// of its server, so that a slow server is no slowdown.
pub fn measure(requests: &[Request], service_times_ns: &[Nanos]) -> f64 {
    let successes = || {
        let pairs = requests.iter().zip(service_times_ns.iter().copied());
        pairs.filter(|(request, _)| request.has_service_time)
    };

    let Some(p99_ns) = find_p99_ns(successes().map(|(_, service_ns)| service_ns).collect()) else {
        return 0.0;
    };
    let cap = |service_ns: Nanos| service_ns.min(p99_ns.saturating_mul(MAX_MULTIPLE_OF_P99)) as f64;

    let mut by_server: BTreeMap<Option<ServerId>, Sample> = BTreeMap::new();
    let mut starts_ns = Vec::new();
    let mut ends_ns = Vec::new();
    for (request, service_ns) in successes() {
        let server = by_server.entry(request.server).or_default();
        server.add(cap(service_ns));
        let at_ns = start_ns(request, service_ns);
        starts_ns.push(at_ns);
        ends_ns.push(at_ns.saturating_add_unsigned(service_ns));
    }
    starts_ns.sort_unstable();
    ends_ns.sort_unstable();

    // Requests with the same start do not count each other. Their order in the log is that of their ends, so
    // the longer request would always seem to meet a busier fleet.
    let count_busy = |(request, service_ns): (&Request, Nanos)| {
        let at_ns = start_ns(request, service_ns);
        let started = starts_ns.partition_point(|&ns| ns < at_ns);
        let ended = ends_ns.partition_point(|&ns| ns <= at_ns);
        started.saturating_sub(ended) as u32
    };
    let busy_counts: Vec<u32> = successes().map(count_busy).collect();
    let busy_sum: f64 = busy_counts.iter().copied().map(f64::from).sum();
    let mean_busy = busy_sum / busy_counts.len() as f64;

    let mut busier = Sample::default();
    let mut quieter = Sample::default();
    for ((request, service_ns), busy) in successes().zip(busy_counts) {
        let relative_time = cap(service_ns) / by_server[&request.server].mean();
        if f64::from(busy) > mean_busy {
            busier.add(relative_time);
        } else {
            quieter.add(relative_time);
        }
    }
    compare(&busier, &quieter)
}

/// Returns the 99th percentile of `times_ns`, or `None` if there are no times.
fn find_p99_ns(mut times_ns: Vec<Nanos>) -> Option<Nanos> {
    let index = times_ns.len().checked_sub(1 + times_ns.len() / 100)?;
    Some(*times_ns.select_nth_unstable(index).1)
}

/// Returns when a worker started on `request`.
const fn start_ns(request: &Request, service_ns: Nanos) -> i64 {
    let wait_ns = request.logged_ns.saturating_sub(service_ns);
    request.sent_ns().saturating_add_unsigned(wait_ns)
}

/// Returns by which fraction the mean of `busier` exceeds that of `quieter`, or 0 if that can be chance.
fn compare(busier: &Sample, quieter: &Sample) -> f64 {
    if busier.count < 2.0 || quieter.count < 2.0 {
        return 0.0;
    }

    let difference = busier.mean() - quieter.mean();
    let standard_error = (busier.variance_of_mean() + quieter.variance_of_mean()).sqrt();
    if difference > MIN_STANDARD_ERRORS * standard_error {
        difference / quieter.mean()
    } else {
        0.0
    }
}

/// The sums from which the mean of some values and its error follow.
#[derive(Default)]
struct Sample {
    count: f64,
    sum: f64,
    squares: f64,
}

impl Sample {
    fn add(&mut self, value: f64) {
        self.count += 1.0;
        self.sum += value;
        self.squares += value * value;
    }

    fn mean(&self) -> f64 {
        self.sum / self.count
    }

    /// Returns the square of the mean's standard error. There must be at least two values.
    fn variance_of_mean(&self) -> f64 {
        let deviations = (self.squares - self.sum * self.mean()).max(0.0);
        deviations / (self.count - 1.0) / self.count
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slowdown_within_chance_is_zero() {
        // The standard error of the difference is 1.
        let slowdown = |difference: f64| {
            let mut quieter = Sample::default();
            let mut busier = Sample::default();
            for offset in [-1.0, 1.0] {
                quieter.add(10.0);
                busier.add(10.0 + difference + offset);
            }
            compare(&busier, &quieter)
        };
        assert!(slowdown(1.99).abs() < 1e-9);
        assert!((slowdown(2.01) - 0.201).abs() < 1e-9);
    }
}
