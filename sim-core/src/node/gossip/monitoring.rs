//! Connects the [`StatusMonitor`] of a node to its peers and its view, for `gossip.payload = "status"`.

use std::collections::BTreeMap;

use super::message::{GossipMessage, send, send_reply};
use super::status::StatusMonitor;
use super::table::{Entry, Table, split};
use super::{GossipState, Replica};
use crate::config::GossipConfig;
use crate::messages::Heartbeat;
use crate::messages::status_report::StatusReport;
use crate::node::cluster::PeerContext;
use crate::node::monitors::Assignment;
use crate::params::RunParams;
use crate::policy::PolicyState;
use crate::policy::view::View;
use crate::util::ids::{NodeId, ServerId};

impl StatusMonitor {
    /// Creates the monitor of a node whose configuration lists the servers with IDs below
    /// `known_servers`.
    pub(super) fn for_node(params: &RunParams, known_servers: u32) -> Self {
        let mut table = Table::new(params.context.servers);
        for (server, &capacity) in (0..known_servers)
            .map(ServerId)
            .zip(&*params.context.capacities)
        {
            table.merge(&StatusReport {
                server,
                capacity,
                ..StatusReport::default()
            });
        }
        let timeout_ns = params.heartbeat.silence_limit_ns();
        Self::new(table, params.context.ticks.quantum_from(timeout_ns))
    }

    /// Records heartbeats that came directly from their servers.
    pub(super) fn on_heartbeats(
        &mut self,
        params: &RunParams,
        quantum: u64,
        heartbeats: &[Heartbeat],
        view: &mut View,
        policy: &mut PolicyState,
    ) {
        for heartbeat in heartbeats {
            self.on_contact(quantum);
            // With `[trust]`, the view rejects a heartbeat that reports zero capacity. Recording that
            // heartbeat as a status would bypass the check.
            if params.context.trust.is_none() || heartbeat.values.capacity > 0 {
                self.observe(heartbeat.into(), quantum);
            }
        }
        apply_statuses(self, view, policy);
    }

    /// Handles a `message` from the node `from`, and replies if necessary.
    pub(super) fn receive(
        &mut self,
        context: &mut PeerContext<'_>,
        config: &GossipConfig,
        (from, message): (NodeId, &GossipMessage),
        view: &mut View,
        policy: &mut PolicyState,
    ) {
        match message {
            GossipMessage::Statuses(exchange) => {
                let reply = self.table.reply(config, exchange);
                send_reply(context, config, from, reply, GossipMessage::Statuses);
                exchange.entries().for_each(|report| self.merge(report));
            }
            GossipMessage::Overdue(reports) => {
                let newer = self.newer_than(reports);
                if !newer.is_empty() {
                    send(context, config, from, GossipMessage::Heard(newer));
                }
            }
            GossipMessage::Heard(reports) => {
                for &report in reports {
                    self.observe(report, context.quantum);
                }
            }
            GossipMessage::Heartbeats(_) => {
                unreachable!("all nodes have the same `gossip.payload`")
            }
        }

        self.on_contact(context.quantum);
        apply_statuses(self, view, policy);
    }
}

impl GossipState {
    /// Runs one round of failure detection for the servers in `assignment`, and expires old load
    /// reports. Does nothing unless the nodes gossip statuses.
    pub(super) fn monitor_servers(
        &mut self,
        context: &mut PeerContext<'_>,
        config: &GossipConfig,
        assignment: &Assignment,
        view: &mut View,
        policy: &mut PolicyState,
    ) {
        let Replica::Statuses(monitor) = &mut self.replica else {
            return;
        };
        let params = context.params;
        let quantum = context.quantum;

        let overdue = monitor.check(&assignment.servers, quantum);
        ask_other_monitors(context, config, assignment, &overdue);
        apply_statuses(monitor, view, policy);

        // Old load reports must expire, because status gossip carries no load to replace them.
        // A policy that avoids a server because of an old report would get no newer report from
        // that server's responses either.
        if quantum >= self.next_expiry {
            self.next_expiry = quantum + monitor.timeout;
            let oldest_ns =
                quantum.saturating_sub(monitor.timeout) * params.context.ticks.quantum_ns;
            view.edit(&mut **policy).forget_loads_before(oldest_ns);
        }
    }
}

/// Merges the changes of the status table into the view.
fn apply_statuses(monitor: &mut StatusMonitor, view: &mut View, policy: &mut PolicyState) {
    for report in monitor.take_changes() {
        view.edit(&mut **policy).merge_status(&report);
    }
}

/// Sends each of the `overdue` reports to the other monitors of its server.
fn ask_other_monitors(
    context: &mut PeerContext<'_>,
    config: &GossipConfig,
    assignment: &Assignment,
    overdue: &[StatusReport],
) {
    let mut by_monitor: BTreeMap<NodeId, Vec<StatusReport>> = BTreeMap::new();
    for report in overdue {
        for monitor in assignment.other_monitors(report.server) {
            by_monitor.entry(monitor).or_default().push(*report);
        }
    }
    for (monitor, reports) in by_monitor {
        for reports in split(config, &reports, StatusReport::BYTES) {
            send(context, config, monitor, GossipMessage::Overdue(reports));
        }
    }
}
