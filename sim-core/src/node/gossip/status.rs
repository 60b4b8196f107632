//! Failure detection by monitors, for `gossip.payload = "status"`.
//!
//! Every node keeps a table with the status of all servers, and gossip keeps these tables in sync.
//! Only the [monitors](crate::node::monitors) of a server, which are the nodes that receive its
//! heartbeats, write the server's entry. They follow three rules:
//!
//! 1. **Publish differences.** A monitor writes its report to the table if the report is newer than
//!    the entry and disagrees with it. In this way, the monitor announces a join, a drain, a
//!    recovery or a new capacity, or refutes a false report that the server is down.
//! 2. **Ask first.** After the failure timeout, a monitor asks the other monitors for a newer
//!    heartbeat. Unless a newer heartbeat arrives, the monitor reports the server as down in the
//!    next round. A monitor that is cut off from the servers therefore reports nothing, and a
//!    single live monitor is enough to detect a crash.
//! 3. **Distrust total silence.** A node that receives nothing at all may be isolated, and would
//!    spread false reports when it reconnects. A round in which no message arrived therefore does
//!    not count. After a silence of a whole timeout, the node only asks, until its servers have had
//!    another timeout to be heard. However, the node itself stops using its silent servers, because
//!    they are either down or out of its reach. This rule does not cover monitors that are cut off
//!    together. They hear each other, so they cannot tell the partition from a crash of their servers,
//!    and their reports are false failures at the other nodes once the partition has healed.
//!
//! This module performs no I/O. Times are in quanta on the node's clock, whereas versions come from
//! the server's clock, so a time is never compared with a version.

use std::collections::BTreeMap;

use super::table::{Entry, Table};
use crate::messages::status_report::StatusReport;
use crate::util::ids::ServerId;

impl Entry for StatusReport {
    /// The size of a report in bytes: server ID (4), version (4), capacity (2), lifecycle (1) and
    /// whether the server is down (1).
    const BYTES: u64 = 12;

    fn server(&self) -> ServerId {
        self.server
    }

    /// Ranks reports by version first. A report that a server is down outranks the heartbeat with
    /// the same version, but not a later heartbeat.
    fn rank(&self) -> u64 {
        u64::from(self.version) << 32
            | u64::from(self.is_down) << 24
            | (self.lifecycle as u64) << 16
            | u64::from(self.capacity)
    }
}

/// One node's status table, and its role as a monitor.
#[derive(Clone, Debug)]
pub(crate) struct StatusMonitor {
    /// The status of every server that the node has heard of.
    pub(super) table: Table<StatusReport>,
    /// The servers that the node monitors, by ID.
    watches: BTreeMap<ServerId, Watch>,
    /// The failure timeout, in quanta.
    pub(super) timeout: u64,
    /// Whether the node has received any message since its last round.
    is_connected: bool,
    /// The quantum in which the node last received any message.
    last_contact: u64,
    /// The quantum in which a message last ended a silence of a whole timeout.
    reconnected: u64,
    /// The servers whose entry has changed since the last call to [`Self::take_changes`].
    changed: Vec<ServerId>,
}

/// What a monitor knows about one of its servers.
#[derive(Clone, Copy, Debug)]
struct Watch {
    /// The monitor's own report on the server. Its version advances with each heartbeat, unlike the
    /// version in the table.
    report: StatusReport,
    /// The quantum from which the timeout runs. This is usually when the report's current version
    /// arrived.
    since: u64,
    /// Whether the monitor has asked the other monitors since the timeout.
    has_asked: bool,
    /// Whether the server timed out while this node was receiving no messages at all. If so, the
    /// node treats the server as down, but does not tell the other nodes.
    is_unheard: bool,
}

impl StatusMonitor {
    /// Creates the state of a node that starts with `table`.
    pub(super) const fn new(table: Table<StatusReport>, timeout: u64) -> Self {
        Self {
            table,
            watches: BTreeMap::new(),
            timeout,
            is_connected: false,
            last_contact: 0,
            reconnected: 0,
            changed: Vec::new(),
        }
    }

    /// Records that a message of any kind has arrived.
    pub(super) const fn on_contact(&mut self, quantum: u64) {
        if quantum - self.last_contact >= self.timeout {
            self.reconnected = quantum;
        }
        self.is_connected = true;
        self.last_contact = quantum;
    }

    /// Records a heartbeat that came from a server, directly or through another of its monitors.
    pub(super) fn observe(&mut self, report: StatusReport, quantum: u64) {
        self.watch(report, quantum);
        self.publish(report.server);
    }

    /// Merges a report from gossip, and refutes it if this node's own report is newer and
    /// disagrees.
    pub(super) fn merge(&mut self, report: &StatusReport) {
        if self.table.merge(report) {
            self.changed.push(report.server);
            self.publish(report.server);
        }
    }

    /// Returns the heartbeats known to this node that are newer than another monitor's `overdue`
    /// reports.
    pub(super) fn newer_than(&self, overdue: &[StatusReport]) -> Vec<StatusReport> {
        let newer = |overdue: &StatusReport| {
            let report = self.watches.get(&overdue.server)?.report;
            (!report.is_down && report.version > overdue.version).then_some(report)
        };
        overdue.iter().filter_map(newer).collect()
    }

    /// Runs one round of failure detection for the sorted `servers` that the node monitors.
    ///
    /// Returns the reports of the servers that have been silent for the whole timeout. The node
    /// must now ask the other monitors about these servers. A server that is still silent in a later
    /// round is reported as down.
    pub(super) fn check(&mut self, servers: &[ServerId], quantum: u64) -> Vec<StatusReport> {
        // One round without any message stops the reports, and a whole timeout means isolation.
        let is_connected = std::mem::take(&mut self.is_connected);
        let timeout = self.timeout;
        let is_isolated = quantum - self.last_contact >= timeout;
        let may_report = quantum - self.reconnected >= timeout;

        self.retain_watches(servers);

        let mut overdue = Vec::new();
        for &server in servers {
            let Some(entry) = self.table.get(server) else {
                continue;
            };
            // A new monitor starts from the table, and gives the server a full timeout.
            let watch = self.watch(entry, quantum);
            if watch.report.is_down || quantum - watch.since < timeout {
                continue;
            }

            if !is_connected {
                // The node itself may be cut off, so it avoids the server but reports nothing.
                if is_isolated && !watch.is_unheard {
                    watch.is_unheard = true;
                    self.changed.push(server);
                }
            } else if watch.has_asked && may_report {
                // No other monitor has replied with a newer report.
                watch.report.is_down = true;
                self.publish(server);
            } else {
                watch.has_asked = true;
                overdue.push(watch.report);
            }
        }

        overdue
    }

    /// Stops watching all but the sorted `servers`. A dropped server that only this node treated as
    /// down counts as changed, because its status in the table applies again.
    fn retain_watches(&mut self, servers: &[ServerId]) {
        self.watches.retain(|server, watch| {
            let is_kept = servers.binary_search(server).is_ok();
            if !is_kept && watch.is_unheard {
                self.changed.push(*server);
            }
            is_kept
        });
    }

    /// Empties the list of changed servers, and returns the status of each as this node sees it.
    pub(super) fn take_changes(&mut self) -> impl Iterator<Item = StatusReport> {
        let Self {
            table,
            watches,
            changed,
            ..
        } = self;
        changed.drain(..).filter_map(|server| {
            let mut report = table.get(server)?;
            report.is_down |= watches.get(&server).is_some_and(|watch| watch.is_unheard);
            Some(report)
        })
    }

    /// Returns the watch of the server that `report` describes. The watch restarts first if
    /// `report` is newer than the report that it holds.
    fn watch(&mut self, report: StatusReport, quantum: u64) -> &mut Watch {
        let restarted = Watch {
            report,
            since: quantum,
            has_asked: false,
            is_unheard: false,
        };
        let watch = self.watches.entry(report.server).or_insert(restarted);
        if report.rank() > watch.report.rank() {
            if watch.is_unheard {
                self.changed.push(report.server);
            }
            *watch = restarted;
        }
        watch
    }

    /// Writes this node's report to the table if it is newer than the entry and disagrees with it.
    fn publish(&mut self, server: ServerId) {
        let Some(Watch { report, .. }) = self.watches.get(&server) else {
            return;
        };
        let entry = self.table.get(server);
        let is_known = entry.is_some_and(|entry| entry.agrees_with(report));
        if !is_known && self.table.merge(report) {
            self.changed.push(server);
        }
    }
}
