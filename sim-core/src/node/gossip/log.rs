//! The change log of a node: the heartbeats that changed its view, in the order of merging.
//!
//! 1. Entries have increasing log sequence numbers (LSNs), starting at 1.
//! 2. An entry is *live* if the view holds exactly its version. Each known server has exactly one
//!    live entry.
//! 3. The log is compacted when it has doubled in length. Appending therefore takes amortized
//!    constant time, and the log holds at most about two entries per server.

use std::sync::Arc;

use crate::messages::Heartbeat;
use crate::util::ids::ServerId;
use crate::util::server_columns::ByServer;

/// The log is not compacted until it has at least this many entries.
const MIN_ENTRIES_TO_COMPACT: usize = 64;

/// The heartbeats that changed the view of one node, which gossip passes on to its peers.
#[derive(Clone, Debug, Default)]
pub(crate) struct ChangeLog {
    /// The live and dead entries, sorted by LSN.
    pub(crate) entries: Vec<LogEntry>,
    /// The LSN of the newest entry, or 0 if there has been none.
    pub(crate) last_lsn: u64,
    /// The length at which the log is compacted next.
    compact_at: usize,
    /// The cached result of [`ChangeLog::snapshot`], and the last LSN at the time when it was
    /// built.
    cached_snapshot: Option<(Arc<[Heartbeat]>, u64)>,
}

/// One heartbeat in a [`ChangeLog`].
#[derive(Clone, Copy, Debug)]
pub(crate) struct LogEntry {
    /// The log sequence number.
    pub(crate) lsn: u64,
    /// The peer that sent the heartbeat, unless it has restarted since. Deltas to that peer omit
    /// the entry.
    pub(crate) from: Option<u32>,
    /// The heartbeat that changed the view.
    pub(crate) heartbeat: Heartbeat,
}

impl ChangeLog {
    /// Appends a heartbeat that the view has just merged. `from` is the peer that sent it, if any,
    /// and `versions` are those of the view.
    #[inline]
    pub(crate) fn push(
        &mut self,
        heartbeat: &Heartbeat,
        from: Option<u32>,
        versions: &ByServer<u32>,
    ) {
        self.last_lsn += 1;
        if self.entries.len() >= self.compact_at {
            self.compact(versions);
        }
        self.entries.push(LogEntry {
            lsn: self.last_lsn,
            from,
            heartbeat: *heartbeat,
        });
    }

    #[cold]
    fn compact(&mut self, versions: &ByServer<u32>) {
        self.entries
            .retain(|entry| is_live(&entry.heartbeat, versions));
        self.compact_at = (2 * self.entries.len()).max(MIN_ENTRIES_TO_COMPACT);
    }

    /// Maps the live entries with an LSN above `after` through `pick`, oldest first, until there
    /// are `limit` results. Returns the results and the LSN of the last entry that was examined.
    pub(crate) fn collect<T>(
        &self,
        after: u64,
        versions: &ByServer<u32>,
        limit: usize,
        pick: impl Fn(&LogEntry) -> Option<T>,
    ) -> (Vec<T>, u64) {
        let start = self.entries.partition_point(|entry| entry.lsn <= after);
        let mut picked = Vec::new();
        for entry in &self.entries[start..] {
            if is_live(&entry.heartbeat, versions) {
                picked.extend(pick(entry));
                if picked.len() >= limit {
                    return (picked, entry.lsn);
                }
            }
        }
        (picked, self.last_lsn)
    }

    /// Returns all live heartbeats. Messages share one copy until the log or the view changes.
    pub(crate) fn snapshot(&mut self, versions: &ByServer<u32>) -> Arc<[Heartbeat]> {
        let is_current = |(snapshot, last_lsn): &&(Arc<[Heartbeat]>, u64)| {
            *last_lsn == self.last_lsn
                && snapshot
                    .iter()
                    .all(|heartbeat| is_live(heartbeat, versions))
        };
        if let Some((snapshot, _)) = self.cached_snapshot.as_ref().filter(is_current) {
            return snapshot.clone();
        }
        let (heartbeats, last_lsn) =
            self.collect(0, versions, usize::MAX, |entry| Some(entry.heartbeat));
        let snapshot: Arc<[Heartbeat]> = heartbeats.into();
        self.cached_snapshot = Some((snapshot.clone(), last_lsn));
        snapshot
    }
}

fn is_live(heartbeat: &Heartbeat, versions: &ByServer<u32>) -> bool {
    versions[ServerId(heartbeat.server)] == heartbeat.version
}
