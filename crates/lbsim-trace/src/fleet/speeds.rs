//! Finds the servers of a log that are slower or faster than the others.
//!
//! Each time counts relative to its route, so that a server with heavier requests is not slow. A replay removes the
//! speed of the logged server from each time, and the simulated server applies its own.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use sim_core::util::time::Nanos;

use super::served::{Sample, Served};
use crate::request::{Request, ServerId};

/// Speeds within this factor of each other count as equal.
const MIN_FACTOR: f64 = 1.1;

/// A server must differ by this many standard errors in each half of the log. Together, that is over four.
const STANDARD_ERRORS: f64 = 3.0;

/// A server needs this many requests in each half of the log. With fewer, their standard error is itself chance.
const MIN_REQUESTS: f64 = 20.0;

/// The log is divided into this many periods with equally many requests. An episode across the middle of the log changes
/// both halves, but a lasting speed also changes most periods.
const PERIODS: usize = 10;

/// The speed of each server that differs from the median server, which has speed 1.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Speeds(Vec<(ServerId, f64)>);

/// The times of one server.
#[derive(Default)]
struct Times {
    /// The logarithms of the times in each period of the log, minus the mean logarithm of their route.
    periods: [Sample; PERIODS],
    /// The sum of the times.
    actual_ns: f64,
    /// That sum if each request had taken the mean of its route.
    expected_ns: f64,
}

impl Times {
    fn sum_halves(&self) -> [Sample; 2] {
        let (first, second) = self.periods.split_at(PERIODS / 2);
        [first, second].map(Sample::combine)
    }

    /// Returns how many times as long as usual a typical request takes, and how many times as long all of them take.
    fn measure_slowness(&self) -> [f64; 2] {
        [
            libm::exp(Sample::combine(&self.periods).mean()),
            self.actual_ns / self.expected_ns,
        ]
    }

    /// Returns whether the times are clearly longer than those of `usual` in both halves, or clearly shorter in both. Most
    /// periods must show at least half of that difference.
    fn differs_from(&self, usual: &Self) -> bool {
        let (halves, usual_halves) = (self.sum_halves(), usual.sum_halves());
        let [first, second] = [0, 1]
            .map(|half| halves[half].find_clear_difference(&usual_halves[half], STANDARD_ERRORS));
        if first * second <= 0.0 || first.abs().min(second.abs()) <= libm::log(MIN_FACTOR) {
            return false;
        }

        let (mut compared, mut differing) = (0, 0);
        for (own, usual) in self.periods.iter().zip(&usual.periods) {
            if own.count > 0.0 && usual.count > 0.0 {
                let share = (own.mean() - usual.mean()) / f64::midpoint(first, second);
                compared += 1;
                differing += usize::from(share >= 0.5);
            }
        }
        2 * differing > compared
    }
}

impl Speeds {
    /// Measures the speeds in `requests`, which are in order of their start. `routes` are the same requests by route.
    pub(super) fn measure(requests: &[Served<'_>], routes: &[Vec<Served<'_>>]) -> Self {
        let starts =
            (1..PERIODS).filter_map(|period| requests.get(period * requests.len() / PERIODS));
        let starts_ns: Vec<i64> = starts.map(|request| request.start_ns).collect();
        let mut servers = sum_by_server(routes, &starts_ns);
        servers.retain(|(_, times)| {
            times
                .sum_halves()
                .iter()
                .all(|half| half.count >= MIN_REQUESTS)
        });
        servers.sort_by(|a, b| a.1.measure_slowness()[0].total_cmp(&b.1.measure_slowness()[0]));
        let Some((_, median)) = servers.get(servers.len().saturating_sub(1) / 2) else {
            return Self::default();
        };

        // A busy server's latency is very sensitive to its speed, so all usual servers together are the measure.
        let (unusual, usual): (Vec<_>, Vec<_>) = servers
            .iter()
            .partition(|(_, times)| times.differs_from(median));
        let mean = |index: usize| {
            let slowness = usual
                .iter()
                .map(|(_, times)| times.measure_slowness()[index]);
            slowness.sum::<f64>() / usual.len() as f64
        };
        let usual_slowness = [mean(0), mean(1)];

        let mut speeds = Vec::new();
        for (server, times) in unusual {
            // Chance changes the typical request far less than the sum. But a longer network path, which takes no
            // capacity, changes it far more. The measure that is closer to 1 counts.
            let [typical, total] =
                [0, 1].map(|index| usual_slowness[index] / times.measure_slowness()[index]);
            let speed = total.clamp(typical.min(1.0), typical.max(1.0));
            if speed.max(1.0 / speed) > MIN_FACTOR {
                speeds.push((*server, speed));
            }
        }
        Self::merge_similar(speeds)
    }

    /// Gives similar `speeds` their mean, so that servers of one type form one group.
    fn merge_similar(mut speeds: Vec<(ServerId, f64)>) -> Self {
        speeds.sort_by(|a, b| a.1.total_cmp(&b.1));
        let mut rest = &mut speeds[..];
        while let Some(&(_, lowest)) = rest.first() {
            let count = rest.partition_point(|(_, speed)| *speed <= lowest * MIN_FACTOR);
            let (similar, faster) = rest.split_at_mut(count);
            let mean = similar.iter().map(|(_, speed)| speed).sum::<f64>() / count as f64;
            for (_, speed) in similar {
                *speed = (1e3 * mean).round().max(1.0) / 1e3;
            }
            rest = faster;
        }
        speeds.sort_by_key(|(server, _)| *server);
        Self(speeds)
    }

    /// Returns the speeds other than 1 in ascending order, one for each server.
    pub fn list(&self) -> Vec<f64> {
        let mut speeds: Vec<f64> = self.0.iter().map(|(_, speed)| *speed).collect();
        speeds.sort_by(f64::total_cmp);
        speeds
    }

    /// Returns how long `request` takes at speed 1, if it took `service_ns` at its server.
    pub(crate) fn normalize(&self, request: &Request, service_ns: Nanos) -> Nanos {
        match self
            .0
            .binary_search_by_key(&request.server, |(server, _)| Some(*server))
        {
            Ok(index) => ((service_ns as f64 * self.0[index].1).round() as Nanos).max(1),
            Err(_) => service_ns,
        }
    }
}

/// Adds up the times of each named server. `starts_ns` has the start of each period but the first.
fn sum_by_server(routes: &[Vec<Served<'_>>], starts_ns: &[i64]) -> Vec<(ServerId, Times)> {
    let mut servers: BTreeMap<ServerId, Times> = BTreeMap::new();
    // A request that is alone in its route would only make its server look usual.
    for route in routes.iter().filter(|route| route.len() > 1) {
        let times_ns = || route.iter().map(|request| request.service_ns as f64);
        let logarithms: Vec<f64> = times_ns().map(libm::log).collect();
        let mean_logarithm = logarithms.iter().sum::<f64>() / route.len() as f64;
        let mean_ns = times_ns().sum::<f64>() / route.len() as f64;

        for (request, logarithm) in route.iter().zip(logarithms) {
            let Some(server) = request.logged.named_server() else {
                continue;
            };
            let times = servers.entry(server).or_default();
            let period = starts_ns.partition_point(|ns| *ns <= request.start_ns);
            times.periods[period].add(logarithm - mean_logarithm);
            times.actual_ns += request.service_ns as f64;
            times.expected_ns += mean_ns;
        }
    }
    servers.into_iter().collect()
}
