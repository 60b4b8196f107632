//! Nodes merge the heartbeats that have arrived into their views.
//!
//! The newer of two heartbeats wins (see [`crate::policy::view`]), so their order does not matter. Only conflicting
//! heartbeats of the same version must be merged in a fixed order.

use std::iter;

use super::state::{Node, Run, Tick};
use crate::base::arrange::Arrange;
use crate::base::ids::ServerId;
use crate::messages::{Report, to_node};
use crate::node::name_service;
use crate::policy::view::View;
use crate::policy::{Policy, with_policy};
use crate::server::heartbeats::Heartbeats;

pub fn run(tick: &mut Tick<'_>, quantum: u64) -> u64 {
    let Run { setup, clock, roster, .. } = &*tick.run;
    let reports = &*tick.shards.heartbeats;
    let oldest_live = clock.freshness.oldest_live(clock.now_ns());
    let is_silent = |shard: &Heartbeats| shard.to_all.due.is_empty() && shard.to_one.due.is_empty();
    let is_silent = reports.iter().all(is_silent);
    let announced = name_service::announced(setup, quantum);
    let in_order =
        !setup.plan.reports.is_empty() || setup.reports.trust.is_some() || !clock.links.are_whole();
    tick.nodes.for_each(clock.parallel, &|id, Node { view, index, gossip, meters, .. }| {
        let id = id as u32;
        view.listen(oldest_live);
        if !roster.is_running(id) {
            return;
        }
        if !announced.is_empty() {
            merge_reports(view, &mut **index, &announced, |_| ());
        }
        if is_silent {
            return;
        }
        let own = reports.iter().flat_map(|s| to_node(&s.to_one.due, id, |&(node, _)| node));
        let mut own: Vec<Report> = own.map(|&(_, report)| report).collect();
        if in_order {
            own.extend(reports.iter().flat_map(|shard| &shard.to_all.due));
            own.retain(|report| !clock.links.cut_to_node(report.server, id));
            own.arrange_by_key(Report::order);
        }
        let to_all = if in_order { &[] } else { reports };
        with_policy!(index, policy => {
            for reports in iter::once(&own).chain(to_all.iter().map(|shard| &shard.to_all.due)) {
                merge_reports(view, policy, reports, |report| {
                    if setup.gossip.is_some() {
                        gossip.heard.push(*report);
                    }
                });
                meters.reports += reports.len() as u64;
            }
        });
        gossip.note_heard(&view.versions);
    });
    name_service::next_due(setup, quantum).unwrap_or(u64::MAX)
}

/// Calls `newer` with the reports that change the view.
#[inline]
pub fn merge_reports<P: Policy + ?Sized>(
    view: &mut View,
    policy: &mut P,
    reports: &[Report],
    mut newer: impl FnMut(&Report),
) {
    if view.touch_ahead(reports) {
        policy.touch_servers(reports);
    }
    for report in reports {
        if view.merge(report) {
            policy.on_report(ServerId(report.server), &view.states[ServerId(report.server)]);
            newer(report);
        }
    }
}
