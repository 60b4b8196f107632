//! Gives a scenario the servers of the log that it replays: their workers, unless the scenario states them,
//! and also their number, for the run that checks the replay against the log.

use lbsim_trace::LoggedFleet;
use serde::{Deserialize, Serialize};
use sim_core::config::{Scenario, ServerGroup};
use sim_core::model::trace::TRACE_KEY;
use sim_core::settings::overrides::{UNSET, expand_index};
use sim_core::settings::{TomlNode, Value, join};

use super::logged_speeds::restore_stated_groups;
use super::{Assignment, Document, FAULTS, Study, assign};

/// The workers per server that the user has not stated, although the load depends on them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DefaultWorkers {
    /// The log shows that each server is a pool of this many workers.
    Pool(u32),
    /// The user has stated this many `workers` for the servers that wrote the log.
    StatedForLog(u32),
    /// The log shows no pool, and this is the lowest number that it supports. The real servers can have many
    /// more workers. They can also have fewer, because requests pile up during a pause.
    Fewest(u32),
    /// Nothing shows the workers, so this is the number of the built-in scenario.
    Assumed(u32),
}

impl DefaultWorkers {
    /// Returns the best number that the trace of `fleet` provides. `is_stated` says that the user has set its `workers`.
    fn new(fleet: &LoggedFleet, is_stated: bool) -> Self {
        match (fleet.workers, fleet.fewest_workers) {
            (Some(workers), _) if is_stated => Self::StatedForLog(workers),
            (Some(workers), _) => Self::Pool(workers),
            (None, Some(workers)) => Self::Fewest(workers),
            (None, None) => Self::Assumed(ServerGroup::default().concurrency),
        }
    }

    /// Returns the number of workers per server.
    pub const fn count(self) -> u32 {
        let (Self::Pool(count)
        | Self::StatedForLog(count)
        | Self::Fewest(count)
        | Self::Assumed(count)) = self;
        count
    }
}

impl Study {
    /// Returns whether the replayed log shows a pool of workers, and all primary servers have more workers than that.
    pub(crate) fn exceeds_logged_workers(&self) -> bool {
        let pool = self
            .trace_summary
            .as_ref()
            .and_then(|log| log.fleet.workers);
        let mut groups = self.first().primary_groups();
        pool.is_some_and(|workers| groups.all(|group| group.concurrency > workers))
    }
}

/// Sets the `concurrency` of each group of servers that states none, from what a trace shows about its `fleet`.
/// Returns these workers, or `None` if every group states its own.
pub(crate) fn fill_workers(document: &mut Document, fleet: &LoggedFleet) -> Option<DefaultWorkers> {
    let workers = DefaultWorkers::new(fleet, document.has(&join(TRACE_KEY, "workers")));
    let groups: &[TomlNode] = document.root().get("servers")?.items();

    let mut assignments = Vec::new();
    for (index, group) in groups.iter().enumerate() {
        if matches!(group.value, Value::Table(_)) && !group.has("concurrency") {
            let key = format!("servers.{index}.concurrency");
            assignments.push(assign(key, workers.count()));
        }
    }

    let is_used = !assignments.is_empty();
    document.set(assignments);
    is_used.then_some(workers)
}

/// Returns `document` changed so that its latency should equal that of its log: it replays the whole log
/// once, at the log's speed, on the log's number of servers, and without faults. `study` must have been
/// resolved from `document`. Returns `None` if there is no log, or if it lacks the servers or the latency.
pub(crate) fn derive_log_check(document: &Document, study: &Study) -> Option<Document> {
    let log = study.trace_summary.as_ref()?;
    let (servers, _) = log.fleet.servers.zip(log.fleet.latency)?;

    let trace_keys = [
        "copies",
        "scale_rate",
        "scale_service_time",
        "loop",
        "length",
    ];
    let mut keys = trace_keys.map(|key| join(TRACE_KEY, key)).to_vec();
    keys.extend([FAULTS, "duration", "warmup"].map(str::to_owned));
    // One group then gets the logged speeds. Only the user can say which of several groups have them.
    let scenario = restore_stated_groups(study.first(), study.logged_groups.clone());
    if log.speeds.list().is_empty() || scenario.primary_groups().count() == 1 {
        keys.extend(expand_index(document.root(), "servers.N.speed"));
    }
    keys.retain(|key| document.has(key));

    let mut check = document.clone();
    check.traffic_factor = None;
    check.set(keys.into_iter().map(|key| assign(key, UNSET)));
    check.set(resize_fleet(&scenario, servers));
    Some(check)
}

/// Returns the assignments that give `scenario` a `total` number of servers, not counting the idle backups.
///
/// A log does not say how its servers divide into groups. A user lists the current servers first, so the last
/// groups shrink first, and only the first group grows.
fn resize_fleet(scenario: &Scenario, total: u32) -> Vec<Assignment> {
    let top_priority = scenario.primary_groups().next().map(|group| group.priority);
    let current: u32 = scenario.primary_groups().map(|group| group.count).sum();
    let mut missing = total.saturating_sub(current);

    let mut assignments = Vec::new();
    let mut remaining = total;
    for (index, group) in scenario.servers.iter().enumerate() {
        if Some(group.priority) != top_priority {
            continue;
        }
        let count = remaining.min(group.count + std::mem::take(&mut missing));
        remaining -= count;
        if count != group.count {
            let key = format!("servers.{index}.count");
            assignments.push(assign(key, write_count(&resize_group(group, count))));
        }
    }
    assignments
}

/// Returns `group` with this many servers, and with the same share in each zone.
pub(super) fn resize_group(group: &ServerGroup, count: u32) -> ServerGroup {
    let mut resized = ServerGroup {
        count,
        ..group.clone()
    };

    // Rounding the running sum keeps the total exact.
    let factor = f64::from(count) / f64::from(group.count.max(1));
    let mut old_sum = 0;
    let mut new_sum = 0;
    for (_, zone_count) in &mut resized.by_zone {
        old_sum += *zone_count;
        *zone_count = (factor * f64::from(old_sum)).round() as u32 - new_sum;
        new_sum += *zone_count;
    }
    resized
}

/// Returns the value of the key `count` of `group`.
pub(super) fn write_count(group: &ServerGroup) -> Value {
    if group.by_zone.is_empty() {
        return group.count.into();
    }
    Value::table(
        group
            .by_zone
            .iter()
            .map(|(zone, count)| (zone.as_str(), Value::from(*count))),
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::study::Study;

    /// Returns a document with these `groups` of servers. Each `#` stands for a service time.
    fn parse(groups: &str) -> Document {
        let groups = groups.replace('#', "service_time = '10ms'");
        let text = format!("workload.arrivals.poisson.rate = '9/s'\nservers = [{groups}]");
        Document::parse(&text, &[]).expect("TOML")
    }

    fn resolve(document: &Document) -> Scenario {
        let study = Study::resolve(document, &|_| Err(String::new()), &[]);
        study.expect("valid").first().clone()
    }

    #[test]
    fn a_stated_number_of_workers_wins_over_the_pool_and_the_pool_over_the_fewest() {
        for (workers, fewest_workers, expected) in [
            (Some(2), Some(9), DefaultWorkers::Pool(2)),
            (None, Some(9), DefaultWorkers::Fewest(9)),
            (None, None, DefaultWorkers::Assumed(4)),
        ] {
            let fleet = LoggedFleet {
                workers,
                fewest_workers,
                ..LoggedFleet::default()
            };
            let mut document = parse("{ # }, { concurrency = 7, # }, { # }");
            assert_eq!(fill_workers(&mut document, &fleet), Some(expected));

            let groups = resolve(&document).servers;
            let counts: Vec<u32> = groups.iter().map(|group| group.concurrency).collect();
            assert_eq!(counts, [expected.count(), 7, expected.count()]);
            assert_eq!(fill_workers(&mut document, &fleet), None);
        }
    }

    #[test]
    fn the_check_has_the_logged_number_of_servers_beside_any_backups() {
        for (groups, expected) in [
            (&["count = 40"][..], &[6][..]),
            (&["count = 4", "count = 2"], &[4, 2]),
            (&["count = 6", "count = 2"], &[6, 0]),
            (&["count = 5", "count = 5"], &[5, 1]),
            (&["count = 2", "count = 1"], &[5, 1]),
            (&["count = 3", "count = 2, priority = 1"], &[6, 2]),
            (&["count = 2, priority = 1", "count = 9"], &[2, 6]),
        ] {
            let tables = groups.join(", concurrency = 1, # }, { ");
            let mut document = parse(&format!("{{ {tables}, concurrency = 1, # }}"));
            document.set(resize_fleet(&resolve(&document), 6));

            let counts: Vec<u32> = resolve(&document)
                .servers
                .iter()
                .map(|group| group.count)
                .collect();
            assert_eq!(counts, expected, "{groups:?}");
        }
    }

    #[test]
    fn each_zone_keeps_its_share_of_the_servers() {
        for (total, expected) in [(3, [2, 0, 1]), (8, [4, 2, 2]), (13, [7, 3, 3])] {
            let mut document = parse("{ count = { a = 2, b = 1, c = 1 }, concurrency = 1, # }");
            document.set([assign("balancers.count", Value::nested("a", 1))]);
            document.set(resize_fleet(&resolve(&document), total));

            let zones = &resolve(&document).servers[0].by_zone;
            let counts: Vec<u32> = zones.iter().map(|(_, count)| *count).collect();
            assert_eq!(counts, expected);
        }
    }
}
