//! The successful requests of a log, each with the time in which it held a worker.

use sim_core::util::time::Nanos;

use super::routes::Routes;
use crate::request::Request;

/// A successful request without its wait for a worker.
#[derive(Clone, Copy)]
pub struct Served<'r> {
    /// The request as it was logged.
    pub logged: &'r Request,
    /// When a worker started on it.
    pub start_ns: i64,
    /// How long the worker took, which is above 0.
    pub service_ns: Nanos,
}

impl<'r> Served<'r> {
    /// Describes a request whose `logged` time ends with `service_ns` at a worker.
    pub const fn new(logged: &'r Request, service_ns: Nanos) -> Self {
        let wait_ns = logged.logged_ns.saturating_sub(service_ns);
        Self {
            logged,
            start_ns: logged.sent_ns().saturating_add_unsigned(wait_ns),
            service_ns,
        }
    }
}

/// Returns the `requests` of each route, in their order.
pub fn split_by_route<'r>(requests: &[Served<'r>]) -> Vec<Vec<Served<'r>>> {
    let routes = Routes::new(requests.iter().map(|request| request.logged));
    let mut by_route = vec![Vec::new(); routes.count()];
    for request in requests {
        if let Some(route) = routes.find(request.logged) {
            by_route[route].push(*request);
        }
    }
    by_route
}

/// The sums from which the mean of some values and its error follow.
#[derive(Clone, Copy, Default)]
pub struct Sample {
    /// The number of values.
    pub count: f64,
    sum: f64,
    squares: f64,
}

impl Sample {
    /// Adds the values of `other`.
    pub fn merge(&mut self, other: &Self) {
        self.count += other.count;
        self.sum += other.sum;
        self.squares += other.squares;
    }

    /// Adds one value.
    pub fn add(&mut self, value: f64) {
        self.count += 1.0;
        self.sum += value;
        self.squares += value * value;
    }

    /// Returns the mean. There must be a value.
    pub fn mean(&self) -> f64 {
        self.sum / self.count
    }

    /// Returns by how much the mean exceeds that of `other`, or 0 if they are within this many `standard_errors`.
    pub fn find_clear_difference(&self, other: &Self, standard_errors: f64) -> f64 {
        let Some(error) = self.find_error_of_difference(other) else {
            return 0.0;
        };
        let difference = self.mean() - other.mean();
        if difference.abs() > standard_errors * error {
            difference
        } else {
            0.0
        }
    }

    /// Returns the standard error of the difference from the mean of `other`, if both have at least two values.
    pub fn find_error_of_difference(&self, other: &Self) -> Option<f64> {
        (self.count >= 2.0 && other.count >= 2.0)
            .then(|| (self.variance_of_mean() + other.variance_of_mean()).sqrt())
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
    fn a_difference_within_chance_is_zero() {
        // The standard error of the difference is 1.
        let find = |difference: f64| {
            let mut steady = Sample::default();
            let mut varying = Sample::default();
            for offset in [-1.0, 1.0] {
                steady.add(10.0);
                varying.add(10.0 + difference + offset);
            }
            varying.find_clear_difference(&steady, 2.0)
        };
        assert!(find(1.99).abs() < 1e-9);
        assert!((find(2.01) - 2.01).abs() < 1e-9);
        assert!((find(-2.01) + 2.01).abs() < 1e-9);
    }
}
