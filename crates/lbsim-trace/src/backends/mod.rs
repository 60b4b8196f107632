//! Finds out whether the requests of a log went to several backends, each with its own servers.
//!
//! A replay sends all requests to one fleet, in which the idle servers of one backend would relieve the
//! busy servers of another.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::fleet::min_requests_per_server;
use crate::log::BackendPlace;
use crate::request::{LoggedRequest, ServerId};

/// A backend with too few requests to count still matters if it has this share of the logged time, because
/// its requests then change the load of the fleet noticeably.
const MIN_TIME_SHARE: f64 = 0.1;

/// A route shares a backend only if it reaches this share of the servers that its requests would reach at
/// random. With fewer servers, the route can overload them while the other servers are idle.
const MIN_SERVER_SHARE: f64 = 0.9;

/// The backends of a whole log that has more than one.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct SeveralBackends {
    /// At least two backends. The one with the most logged time is first.
    pub backends: Vec<Backend>,
    /// Where the lines name their backend.
    place: BackendPlace,
}

/// A group of servers in a log. Its name is not kept, because output never quotes a log.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Backend {
    /// The number of the first line with each of its names, counted from 1. It has several names if several
    /// routes lead to the same servers.
    pub first_lines: Vec<u64>,
    /// Its share of the time that all successful requests have spent at servers.
    pub time_share: f64,
}

impl SeveralBackends {
    /// Returns a command for a POSIX shell that copies the lines of the first backend from the log `file`
    /// to a new file. The command contains the [condition](Backend::write_condition) of that backend.
    pub fn write_filter(&self, file: &str) -> String {
        let condition = self.backends[0].write_condition();
        self.place.write_filter(file, &condition)
    }
}

impl Backend {
    /// Returns the part of a [filter](SeveralBackends::write_filter) that selects this backend: `NR==3`.
    pub fn write_condition(&self) -> String {
        let lines = self.first_lines.iter().map(|line| format!("NR=={line}"));
        lines.collect::<Vec<_>>().join("||")
    }
}

/// Counts the requests of each backend, by the hash of its name, while a log is read.
#[derive(Default)]
pub struct BackendMeter(BTreeMap<u64, Usage>);

/// The successful requests of one backend.
#[derive(Clone, Default)]
struct Usage {
    /// The first line with each of its names.
    first_lines: Vec<u64>,
    logged_ns: u128,
    /// The number of requests by their server, if the log names it.
    requests: BTreeMap<Option<ServerId>, u64>,
}

impl Usage {
    /// Returns whether the requests of `other` went only to the servers of this backend, and to nearly as many of
    /// these servers as so few requests can be expected to reach.
    fn has_servers_of(&self, other: &Self) -> bool {
        let servers = self.requests.len() as f64;
        let requests = other.requests.values().sum::<u64>() as f64;
        let expected_servers = servers * (1.0 - libm::pow(1.0 - 1.0 / servers, requests));

        let is_known = |server: &Option<ServerId>| self.requests.contains_key(server);
        other.requests.len() as f64 >= MIN_SERVER_SHARE * expected_servers
            && other.requests.keys().all(is_known)
    }

    fn merge(&mut self, other: &Self) {
        self.first_lines.extend(&other.first_lines);
        self.logged_ns += other.logged_ns;
        for (server, count) in &other.requests {
            *self.requests.entry(*server).or_default() += count;
        }
    }
}

impl BackendMeter {
    /// Adds the request that is `logged` in this `line`.
    pub fn add(&mut self, logged: &LoggedRequest, line: u64) {
        let Some(backend) = logged.backend else {
            return;
        };

        let usage = self.0.entry(backend).or_insert_with(|| Usage {
            first_lines: vec![line],
            ..Usage::default()
        });
        let request = &logged.request;
        if request.is_success() && !logged.is_time_without_server {
            // In a log without durations, the requests count equally.
            usage.logged_ns += u128::from(request.logged_ns.max(1));
            *usage.requests.entry(request.named_server()).or_default() += 1;
        }
    }

    /// Returns the backends if more than one has a server that counts, or [`MIN_TIME_SHARE`] of the logged
    /// time. The lines name their backend at `place`.
    pub fn find_several(&self, place: &BackendPlace) -> Option<SeveralBackends> {
        let mut usages = self.merge_routes();
        usages.sort_by_key(|usage| Reverse(usage.logged_ns));

        let total_ns: u128 = usages.iter().map(|usage| usage.logged_ns).sum();
        let counts = usages.iter().flat_map(|usage| usage.requests.values());
        let min_requests = min_requests_per_server(counts.copied());

        let mut backends = Vec::new();
        for mut usage in usages {
            usage.first_lines.sort_unstable();
            let time_share = usage.logged_ns as f64 / total_ns as f64;
            let most_requests = usage.requests.into_values().max().unwrap_or(0);
            if most_requests as f64 >= min_requests || time_share >= MIN_TIME_SHARE {
                backends.push(Backend {
                    first_lines: usage.first_lines,
                    time_share,
                });
            }
        }
        (backends.len() > 1).then(|| SeveralBackends {
            backends,
            place: place.clone(),
        })
    }

    /// Returns the backends with successful requests. Names that lead to the same servers are one backend,
    /// as are Traefik's routers for HTTP and HTTPS.
    fn merge_routes(&self) -> Vec<Usage> {
        let mut routes: Vec<&Usage> = self.0.values().collect();
        routes.retain(|route| !route.requests.is_empty());
        routes.sort_by_key(|route| Reverse(route.requests.len()));

        let mut backends: Vec<Usage> = Vec::new();
        let mut backends_by_server: BTreeMap<ServerId, Vec<usize>> = BTreeMap::new();
        for route in routes {
            // A log can have thousands of routes, so only the backends with the rarest server are compared.
            let servers = route.requests.keys().flatten();
            let candidates = servers
                .clone()
                .map(|server| {
                    backends_by_server
                        .get(server)
                        .map_or(&[][..], Vec::as_slice)
                })
                .min_by_key(|indices| indices.len())
                .unwrap_or_default();

            if let Some(&index) = candidates
                .iter()
                .find(|&&index| backends[index].has_servers_of(route))
            {
                backends[index].merge(route);
                continue;
            }
            for server in servers {
                backends_by_server
                    .entry(*server)
                    .or_default()
                    .push(backends.len());
            }
            backends.push(route.clone());
        }
        backends
    }
}

#[cfg(test)]
mod tests;
