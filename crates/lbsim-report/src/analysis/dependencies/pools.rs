//! Compares the callers' connection pools with what a dependency accepts.

use serde::Serialize;
use sim_core::config::{CallEntry, Discipline, Edge, Scenario, ServerGroup};

/// The callers' connection pools together are larger than what a dependency accepts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct PoolOversubscription {
    /// Name of the dependency.
    pub dependency: String,
    /// Full paths of the entries of `calls` that have a pool for the dependency.
    pub entry_keys: Vec<String>,
    /// Connections that all callers together can open.
    pub max_open: u64,
    /// Connections that the dependency accepts, in service or waiting.
    pub accepted: u64,
    /// Largest size that fits if all pools have it, but at least 1.
    pub safe_pool_size: u64,
}

impl PoolOversubscription {
    /// Checks the dependency with the number `service`. `edges` are those of `front`. Returns
    /// `None` if the pools fit, or if a pool or a backlog is unbounded.
    pub(crate) fn check(front: &Scenario, edges: &[Edge], service: usize) -> Option<Self> {
        let (mut max_open, mut pools, mut entry_keys) = (0, 0, Vec::new());
        for edge in edges.iter().filter(|edge| edge.callee == service) {
            for entries in edge.entries.chunk_by(|a, b| a.group == b.group) {
                let Some(group) = entries[0].group else {
                    continue;
                };
                let group = &front.service(edge.caller).servers[group];
                max_open += u64::from(group.count) * max_open_per_server(group, entries)?;
                pools += u64::from(group.count) * entries.len() as u64;
                entry_keys.extend(entries.iter().map(|entry| entry.key.clone()));
            }
        }
        let accepted_by = |group: &ServerGroup| {
            let per_server = u64::from(group.concurrency) + u64::from(group.backlog?);
            Some(u64::from(group.count) * per_server)
        };
        let groups = front.service(service).servers.iter();
        let accepted = groups.map(accepted_by).sum::<Option<u64>>()?;
        (max_open > accepted).then(|| Self {
            dependency: front.service_name(service).to_owned(),
            entry_keys,
            max_open,
            accepted,
            safe_pool_size: (accepted / pools).max(1),
        })
    }
}

/// Returns the connections that one server can have open for `entries`, or `None` if one of them
/// has no pool.
fn max_open_per_server(group: &ServerGroup, entries: &[CallEntry]) -> Option<u64> {
    let calls = || entries.iter().map(|entry| &entry.config);
    let pooled = calls().map(|calls| calls.limit.map(u64::from));
    let pooled = pooled.sum::<Option<u64>>()?;
    if group.behavior.discipline == Discipline::ProcessorSharing {
        return Some(pooled);
    }
    // A request holds its slot during its calls, so the concurrency also limits them.
    let parallel = calls().filter(|calls| calls.parallel);
    let per_request: u64 = parallel.map(|calls| calls.each.ceil() as u64).sum();
    Some(pooled.min(u64::from(group.concurrency) * per_request.max(1)))
}
