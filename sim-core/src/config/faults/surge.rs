//! The `surge` of a rolling restart: extra servers that run while the others restart.
//!
//! The engine knows no surge. It gets ordinary `add` and `remove` faults in its place.

use std::ops::Range;

use super::{Fault, FaultKind, Targets};
use crate::config::fleet::topology::MAX_SERVERS;
use crate::config::{Scenario, ServerGroup};

/// Expands each restart with a `surge` into three faults: add the extra servers, restart the
/// original ones, and remove the extra servers.
pub(in crate::config) fn expand_surges(scenario: &mut Scenario) {
    for index in 0..scenario.faults.len() {
        let mut restart = scenario.faults[index].clone();
        let FaultKind::Restart {
            ref servers,
            ref mut surge,
            grace_ns,
            ..
        } = restart.kind
        else {
            continue;
        };
        // The expanded restart has no surge of its own.
        let Some(extra_count) = surge.take() else {
            continue;
        };

        let fleet_size: u64 = scenario
            .all_groups()
            .map(|group| u64::from(group.count))
            .sum();
        if fleet_size + u64::from(extra_count) > MAX_SERVERS {
            // Validation rejects a fleet this large.
            return;
        }

        let target_ids = restart.target_ids(scenario, index);
        let zone = servers.server_zone(scenario);
        let Some(group) = surge_group(scenario, &target_ids, zone, extra_count) else {
            continue;
        };
        let first_extra_id = scenario.server_count();
        let batches = restart.batches(scenario, &target_ids).expect("a restart");
        scenario.faults.push(Fault {
            at_ns: restart.at_ns,
            for_ns: None,
            kind: FaultKind::Add { group },
            surge_of: Some(index),
        });

        // The extra servers take the turn of the first batch, so every batch starts one turn later.
        restart.at_ns = restart.at_ns.saturating_add(batches.every_ns);
        scenario.faults[index] = restart;

        let removal_ns = batches
            .start_ns(batches.count + 1)
            .saturating_add(batches.down_ns);
        if removal_ns < scenario.duration_ns {
            let servers = Targets::Ids(first_extra_id..first_extra_id + extra_count);
            scenario.faults.push(Fault {
                at_ns: removal_ns,
                for_ns: None,
                kind: FaultKind::Remove { servers, grace_ns },
                surge_of: Some(index),
            });
        }
    }
}

/// Undoes [`expand_surges`]. A file cannot say that an `add` is the surge of a restart.
pub(in crate::config) fn collapse_surges(faults: &mut Vec<Fault>) {
    let extra_faults: Vec<Fault> = faults
        .extract_if(.., |fault| fault.surge_of.is_some())
        .collect();
    for extra in extra_faults {
        if let (Some(index), FaultKind::Add { group }) = (extra.surge_of, &extra.kind)
            && let FaultKind::Restart { surge, .. } = &mut faults[index].kind
        {
            *surge = Some(group.count);
            faults[index].at_ns = extra.at_ns;
        }
    }
}

/// Returns `count` servers like the first of `target_ids`, in `zone` or else spread evenly over the
/// zones of its group. Returns `None` if that server does not exist.
fn surge_group(
    scenario: &Scenario,
    target_ids: &[Range<u32>],
    zone: Option<&str>,
    count: u32,
) -> Option<ServerGroup> {
    let first_target = target_ids.first().map_or(0, |ids| ids.start);
    let (_, template) = scenario
        .groups_by_id()
        .find(|(ids, _)| ids.contains(&first_target))?;
    let mut group = ServerGroup {
        name: None,
        count,
        ..template.clone()
    };

    if let Some(zone) = zone {
        group.by_zone.retain(|(name, _)| name == zone);
    }

    // The first zones get the remainder.
    let zones = group.by_zone.len() as u32;
    for ((_, count_in_zone), zone_index) in group.by_zone.iter_mut().zip(0..) {
        *count_in_zone = (count + zones - 1 - zone_index) / zones;
    }
    Some(group)
}
