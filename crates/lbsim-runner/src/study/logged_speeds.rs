//! Gives a scenario the speeds of the servers in the log that it replays.

use std::borrow::Cow;
use std::ops::Range;

use lbsim_trace::Summary;
use sim_core::config::{ConfigError, Scenario, ServerGroup};
use sim_core::model::trace::TRACE_KEY;
use sim_core::settings::Value;

use super::logged_fleet::{resize_group, write_count};
use super::{Document, assign};
use crate::util::error::ConfigResult;

/// Moves some of the primary servers to new groups, so that the fleet has the share of slow and fast servers that its `log`
/// has. `scenario` must have been resolved from `document`. Returns the indices of the new groups, which follow the
/// group that they come from, so that all other servers keep their IDs.
///
/// Stated speeds of the primary servers win. Fails if it is unclear which servers have which speed.
pub(super) fn fill_speeds(
    document: &mut Document,
    scenario: &Scenario,
    log: &Summary,
) -> ConfigResult<Range<usize>> {
    let mut groups = scenario.servers.clone();
    let source = find_source(&groups);
    let is_primary = |index: &usize| groups[*index].priority == groups[source].priority;
    let primaries: Vec<usize> = (0..groups.len()).filter(is_primary).collect();
    let last_key = format!("servers.{}", primaries.last().unwrap_or(&source));
    let refuse = |problem: String, fix: String| {
        Err(vec![document.add_location(
            ConfigError::new(&last_key, problem).fix(fix),
        )])
    };

    let differs = |index: &usize| {
        groups[*index]
            .speed
            .total_cmp(&groups[source].speed)
            .is_ne()
    };
    if primaries.iter().any(differs) && log.layout.has_logged_times && log.layout.server.is_none() {
        return refuse(
            format!(
                "has another `speed`, which could count twice: the times in {} include the speeds of servers that it does not name",
                log.file
            ),
            format!(
                "name their field with --set {TRACE_KEY}.server=FIELD, or replace the logged times with --service-time"
            ),
        );
    }

    let speeds = log.speeds.list();
    let is_stated = |index: &usize| document.has(&format!("servers.{index}.speed"));
    let (Some(lowest), false) = (speeds.first(), primaries.iter().any(is_stated)) else {
        return Ok(0..0);
    };
    if primaries.len() > 1 {
        return refuse(
            format!(
                "needs a `speed`, because {} has servers at speed {lowest}, and does not say in which group",
                log.file
            ),
            "state the `speed` of each group, which is 1 for the usual servers of the log"
                .to_owned(),
        );
    }

    for (speed, count) in share_out(
        &speeds,
        log.fleet.servers.unwrap_or(0),
        groups[source].count,
    ) {
        // One server always keeps the usual speed.
        let count = count.min(groups[source].count.saturating_sub(1));
        if count > 0 {
            let moved = ServerGroup {
                speed,
                ..resize_group(&groups[source], count)
            };
            combine(&mut groups[source], &moved, u32::saturating_sub);
            groups.insert(source + 1, moved);
        }
    }

    let start = source + 1;
    let added = start..start + groups.len() - scenario.servers.len();
    write_added_groups(document, &groups, added.clone());
    Ok(added)
}

/// Writes those of the `groups` that [`fill_speeds`] has `added` to `document`.
pub(crate) fn write_added_groups(
    document: &mut Document,
    groups: &[ServerGroup],
    added: Range<usize>,
) {
    if added.is_empty() {
        return;
    }

    let source = added.start - 1;
    let mut tables = document
        .get("servers")
        .map_or_default(|tables| tables.items().to_vec());
    tables[source].insert("count", write_count(&groups[source]));
    for index in added {
        let mut table = tables[source].clone();
        table.insert("count", write_count(&groups[index]));
        table.insert("speed", groups[index].speed);
        tables.insert(index, table);
    }
    document.set([assign("servers", Value::List(tables))]);
}

/// Returns `scenario` with the groups of servers that the user has stated, without those that [`fill_speeds`] has `added`.
pub(crate) fn restore_stated_groups(scenario: &Scenario, added: Range<usize>) -> Cow<'_, Scenario> {
    let mut restored = Cow::Borrowed(scenario);
    for _ in added.clone() {
        let groups = &mut restored.to_mut().servers;
        let group = groups.remove(added.start);
        combine(&mut groups[added.start - 1], &group, u32::saturating_add);
    }
    restored
}

/// Returns the index of the first group of primary servers.
fn find_source(groups: &[ServerGroup]) -> usize {
    (0..groups.len())
        .min_by_key(|index| groups[*index].priority)
        .unwrap_or(0)
}

/// Combines the number of servers in `group` with that in `other`, also in each zone.
fn combine(group: &mut ServerGroup, other: &ServerGroup, operation: fn(u32, u32) -> u32) {
    group.count = operation(group.count, other.count);
    for ((_, count), (_, other)) in group.by_zone.iter_mut().zip(&other.by_zone) {
        *count = operation(*count, *other);
    }
}

/// Returns how many of `total` servers get each of the ascending `speeds` that some of `logged` servers have.
///
/// The slowest server decides the latency under most policies, so a small fleet keeps one.
fn share_out(speeds: &[f64], logged: u32, total: u32) -> Vec<(f64, u32)> {
    let mut counts = Vec::new();
    for equal in speeds.chunk_by(|a, b| a.total_cmp(b).is_eq()) {
        let share = equal.len() as f64 / f64::from(logged).max(speeds.len() as f64);
        let is_slowest = counts.is_empty() && equal[0] < ServerGroup::default().speed;
        let count = (share * f64::from(total)).round() as u32;
        counts.push((equal[0], count.max(is_slowest.into())));
    }
    counts
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fleet_keeps_its_share_of_each_speed_and_at_least_one_slowest_server() {
        for (speeds, total, expected) in [
            (&[0.5, 0.5, 2.0][..], 20, &[(0.5, 4), (2.0, 2)][..]),
            (&[0.5, 0.8], 4, &[(0.5, 1), (0.8, 0)]),
            (&[2.0], 4, &[(2.0, 0)]),
        ] {
            assert_eq!(share_out(speeds, 10, total), expected);
        }
    }
}
