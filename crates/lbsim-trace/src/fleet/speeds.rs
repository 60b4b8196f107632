//! Finds the servers of a log that are slower or faster than the others.
//!
//! Each time counts relative to its route, so that a server with heavier requests is not slow. A replay removes the
//! speed of the logged server from each time, and the simulated server applies its own.

use std::collections::BTreeMap;
use std::ops::Range;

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
/// both halves, but not the median period.
const PERIODS: usize = 10;
const HALVES: [Range<usize>; 2] = [0..PERIODS / 2, PERIODS / 2..PERIODS];

/// The speed of each server that differs from the median server, which has speed 1.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Speeds(Vec<(ServerId, f64)>);

/// The times of some requests.
#[derive(Clone, Copy, Default)]
struct Times {
    /// The logarithms of the times, minus the mean logarithm of their route.
    logarithms: Sample,
    /// The sum of the times.
    actual_ns: f64,
    /// That sum if each request had taken the mean of its route.
    expected_ns: f64,
}

impl Times {
    fn add(&mut self, other: &Self) {
        self.logarithms.merge(&other.logarithms);
        self.actual_ns += other.actual_ns;
        self.expected_ns += other.expected_ns;
    }

    /// Returns the logarithm of how many times as long these times are as the `usual` ones, or 0 unless they clearly differ.
    fn find_clear_difference(&self, usual: &Self) -> f64 {
        let difference = self
            .logarithms
            .find_clear_difference(&usual.logarithms, STANDARD_ERRORS);
        if difference.abs() > libm::log(MIN_FACTOR) {
            difference
        } else {
            0.0
        }
    }
}

/// The times of a server in each period of the log.
#[derive(Default)]
struct History([Times; PERIODS]);

impl History {
    fn sum(&self, periods: impl IntoIterator<Item = usize>) -> Times {
        let mut sum = Times::default();
        for period in periods {
            sum.add(&self.0[period]);
        }
        sum
    }

    /// Returns whether the times are clearly longer than the `usual` ones in both halves, or clearly shorter in both.
    fn differs_from(&self, usual: &Self) -> bool {
        let [first, second] = HALVES.map(|half| {
            self.sum(half.clone())
                .find_clear_difference(&usual.sum(half))
        });
        first * second > 0.0
    }

    /// Lists the periods that show the lasting difference from the `usual` times: all but those that clearly depart from
    /// the median period.
    fn list_lasting_periods(&self, usual: &Self) -> Vec<usize> {
        let mut periods = Vec::new();
        for (period, (own, usual)) in self.0.iter().zip(&usual.0).enumerate() {
            let (own, usual) = (&own.logarithms, &usual.logarithms);
            if let Some(error) = own.find_error_of_difference(usual) {
                periods.push((period, own.mean() - usual.mean(), error));
            }
        }
        periods.sort_by(|a, b| a.1.total_cmp(&b.1));
        let median = periods
            .get(periods.len() / 2)
            .map_or(0.0, |period| period.1);

        periods.retain(|(_, difference, error)| {
            (difference - median).abs() <= libm::log(MIN_FACTOR).max(STANDARD_ERRORS * error)
        });
        periods.into_iter().map(|(period, ..)| period).collect()
    }

    /// Returns the lasting speed relative to the `usual` times, unless it is close to 1.
    fn measure_speed(&self, usual: &Self) -> Option<f64> {
        let periods = self.list_lasting_periods(usual);
        let [own, usual] = [self, usual].map(|history| history.sum(periods.iter().copied()));
        let typical = libm::exp(-own.find_clear_difference(&usual));
        let total = (usual.actual_ns / usual.expected_ns) / (own.actual_ns / own.expected_ns);

        // Chance changes the typical request far less than the sum. But a longer network path, which takes no
        // capacity, changes it far more. The measure that is closer to 1 counts.
        let speed = total.clamp(typical.min(1.0), typical.max(1.0));
        (speed.max(1.0 / speed) > MIN_FACTOR).then_some(speed)
    }
}

impl Speeds {
    /// Measures the speeds in `requests`, which are in order of their start. `routes` are the same requests by route.
    pub(super) fn measure(requests: &[Served<'_>], routes: &[Vec<Served<'_>>]) -> Self {
        let starts =
            (1..PERIODS).filter_map(|period| requests.get(period * requests.len() / PERIODS));
        let starts_ns: Vec<i64> = starts.map(|request| request.start_ns).collect();
        let mut servers = sum_by_server(routes, &starts_ns);
        servers.retain(|(_, history)| {
            let mut halves = HALVES.into_iter();
            halves.all(|half| history.sum(half).logarithms.count >= MIN_REQUESTS)
        });
        let find_mean = |history: &History| history.sum(0..PERIODS).logarithms.mean();
        servers.sort_by(|a, b| find_mean(&a.1).total_cmp(&find_mean(&b.1)));
        let Some((_, median)) = servers.get(servers.len().saturating_sub(1) / 2) else {
            return Self::default();
        };

        // A busy server's latency is very sensitive to its speed, so all usual servers together are the measure.
        let mut usual = History::default();
        let mut unusual = Vec::new();
        for (server, history) in &servers {
            if history.differs_from(median) {
                unusual.push((*server, history));
                continue;
            }
            for (sum, times) in usual.0.iter_mut().zip(&history.0) {
                sum.add(times);
            }
        }

        let mut speeds = Vec::new();
        for (server, history) in unusual {
            speeds.extend(history.measure_speed(&usual).map(|speed| (server, speed)));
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
fn sum_by_server(routes: &[Vec<Served<'_>>], starts_ns: &[i64]) -> Vec<(ServerId, History)> {
    let mut servers: BTreeMap<ServerId, History> = BTreeMap::new();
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
            let period = starts_ns.partition_point(|ns| *ns <= request.start_ns);
            let times = &mut servers.entry(server).or_default().0[period];
            times.logarithms.add(logarithm - mean_logarithm);
            times.actual_ns += request.service_ns as f64;
            times.expected_ns += mean_ns;
        }
    }
    servers.into_iter().collect()
}
