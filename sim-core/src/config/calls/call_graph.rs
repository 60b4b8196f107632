//! The call graph of a scenario: which service calls which, and how often.
//!
//! A *service* is the front tier, with number 0, or the dependency at index `n`, with number
//! `n + 1`. Every caller has a lower number than the services that it calls.

use super::downstream_calls::entry_key;
use crate::config::{CallsConfig, FRONT, FaultKind, Scenario, ServerGroup};
use crate::settings::prelude::join;
use crate::settings::toml_tree::format_key;
use crate::util::format::unique;

/// All calls from one service to another.
#[derive(Clone, Debug, PartialEq)]
pub struct Edge {
    /// The number of the calling service.
    pub caller: usize,
    /// The number of the called service.
    pub callee: usize,
    /// Expected calls per request of the caller, with warm caches and without retries.
    pub calls_per_request: f64,
    /// The entries of `calls` that name the callee. There is at least one.
    pub entries: Vec<CallEntry>,
}

/// One entry of a server group's `calls`.
#[derive(Clone, Debug, PartialEq)]
pub struct CallEntry {
    /// The index of the group in the caller's `servers`, or `None` if a fault adds the group.
    pub group: Option<usize>,
    /// The entry's full path in the scenario, such as `dependency.app.servers.0.calls.1`.
    pub key: String,
    /// The entry's settings.
    pub config: CallsConfig,
}

impl Edge {
    /// Returns whether a failed call can fail the caller's request.
    pub fn is_required(&self) -> bool {
        self.entries.iter().any(|entry| !entry.config.optional)
    }
}

impl Scenario {
    /// Returns the number of services: the front tier and its dependencies.
    pub const fn service_count(&self) -> usize {
        self.dependencies.len() + 1
    }

    /// Returns the settings of a service: this scenario for 0, and dependency `n` for `n + 1`.
    pub fn service(&self, service: usize) -> &Self {
        let index = service.checked_sub(1);
        index.map_or(self, |index| &self.dependencies[index].scenario)
    }

    /// Returns the name of a service, which is [`FRONT`] for 0.
    pub fn service_name(&self, service: usize) -> &str {
        let index = service.checked_sub(1);
        index.map_or(FRONT, |index| &self.dependencies[index].name)
    }

    /// Returns the numbers of the services that call `service`, in ascending order.
    pub fn callers(&self, service: usize) -> &[usize] {
        let index = service.checked_sub(1);
        index.map_or(&[], |index| &self.dependencies[index].callers)
    }

    /// Returns the edges of the call graph, ordered by caller and then as in the file.
    pub fn edges(&self) -> Vec<Edge> {
        let mut edges = Vec::new();
        for caller in 0..self.service_count() {
            let (service, entries) = (self.service(caller), self.call_entries(caller));
            for callee in self.callees(caller) {
                let name = self.service_name(callee);
                let entries = entries.iter().filter(|entry| entry.config.to == name);
                edges.push(Edge {
                    caller,
                    callee,
                    calls_per_request: service.calls_per_request(name, CallsConfig::mean_calls),
                    entries: entries.cloned().collect(),
                });
            }
        }
        edges
    }

    /// Estimates the requests that each service receives per client request, with warm caches and
    /// without retries. The list is indexed by service.
    pub fn visit_ratios(&self) -> Vec<f64> {
        self.visit_ratios_with(CallsConfig::mean_calls)
    }

    /// Returns the values of [`Self::visit_ratios`] if every cache lookup misses.
    pub fn cold_visit_ratios(&self) -> Vec<f64> {
        self.visit_ratios_with(|calls| calls.each)
    }

    fn visit_ratios_with(&self, count: fn(&CallsConfig) -> f64) -> Vec<f64> {
        let mut ratios = vec![1.0];
        for dependency in &self.dependencies {
            let visits = dependency.callers.iter().map(|&caller| {
                ratios[caller]
                    * self
                        .service(caller)
                        .calls_per_request(&dependency.name, count)
            });
            ratios.push(visits.sum());
        }
        ratios
    }

    /// Returns the mean number of calls to `dependency` per request of this service. `count` gives
    /// the number for one entry.
    pub(super) fn calls_per_request(
        &self,
        dependency: &str,
        count: fn(&CallsConfig) -> f64,
    ) -> f64 {
        // Assume that every server gets the same traffic, as it does under most policies.
        let mut total = 0.0;
        for group in &self.servers {
            let entries = group.behavior.calls.iter();
            for calls in entries.filter(|calls| calls.to == dependency) {
                total += count(calls) * f64::from(group.count);
            }
        }
        let servers = self.servers.iter().map(|group| f64::from(group.count));
        total / servers.sum::<f64>()
    }

    /// Returns the names of the dependencies that this service calls, in the order of the file.
    pub(crate) fn callee_names(&self) -> Vec<&str> {
        let entries = self.all_groups().flat_map(|group| &group.behavior.calls);
        unique(entries.map(|calls| calls.to.as_str()))
    }

    /// Returns the numbers of the services that `caller` calls, in the order of
    /// [`Self::callee_names`]. It is empty in the scenario of a dependency, which has no graph.
    pub(crate) fn callees(&self, caller: usize) -> Vec<usize> {
        let names = self.service(caller).callee_names().into_iter();
        names
            .filter_map(|name| Some(self.dependency_index(name)? + 1))
            .collect()
    }

    /// Returns all entries of `calls` in a service.
    fn call_entries(&self, service: usize) -> Vec<CallEntry> {
        let prefix = match service {
            0 => String::new(),
            _ => join("dependency", &format_key(self.service_name(service))),
        };
        let mut entries = Vec::new();
        let mut add = |index: Option<usize>, path: String, group: &ServerGroup| {
            let (path, calls) = (join(&prefix, &path), &group.behavior.calls);
            entries.extend(calls.iter().enumerate().map(|(entry, config)| CallEntry {
                group: index,
                key: join(&path, &entry_key(entry, calls.len())),
                config: config.clone(),
            }));
        };
        let service = self.service(service);
        for (index, group) in service.servers.iter().enumerate() {
            add(Some(index), format!("servers.{index}"), group);
        }
        for (index, fault) in service.faults.iter().enumerate() {
            if let FaultKind::Add { group } = &fault.kind {
                add(None, format!("faults.{index}.add"), group);
            }
        }
        entries
    }
}

#[cfg(test)]
mod tests;
