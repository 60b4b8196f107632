//! Reports that were new to a node, in the order in which it received them.
//!
//! 1. Entries have rising numbers, from 1.
//! 2. An entry is live if the view has exactly its version. Each known server has exactly one live entry.
//! 3. Dead entries are dropped when they outnumber the live ones: adding is O(1) on average, and the log is never longer
//!    than about twice the number of servers.

use std::sync::Arc;

use crate::base::ids::ServerId;
use crate::base::server_columns::ByServer;
use crate::messages::Report;

const TIDY_ENTRIES_MIN: usize = 64;

#[derive(Clone, Debug, Default)]
pub struct ChangeLog {
    pub entries: Vec<Entry>,
    pub last: u64,
    /// Length at which dead entries are dropped.
    tidy_at: usize,
    /// The last result of [`ChangeLog::all`], and the last number then.
    all: Option<(Arc<[Report]>, u64)>,
}

#[derive(Clone, Copy, Debug)]
pub struct Entry {
    pub lsn: u64,
    /// The peer that sent it and still has it, if any.
    pub from: Option<u32>,
    pub report: Report,
}

impl ChangeLog {
    /// Adds a report that the view with these `versions` has just merged; `from` is the peer that sent it, if any.
    #[inline]
    pub fn push(&mut self, report: &Report, from: Option<u32>, versions: &ByServer<u32>) {
        self.last += 1;
        if self.entries.len() >= self.tidy_at {
            self.tidy(versions);
        }
        self.entries.push(Entry {
            lsn: self.last,
            from,
            report: *report,
        });
    }

    #[cold]
    fn tidy(&mut self, versions: &ByServer<u32>) {
        self.entries
            .retain(|entry| is_live(&entry.report, versions));
        self.tidy_at = (2 * self.entries.len()).max(TIDY_ENTRIES_MIN);
    }

    /// What `pick` makes of the live entries after `after`, oldest first, up to `room` results; and the number of the last
    /// entry looked at.
    pub fn collect<T>(
        &self,
        after: u64,
        versions: &ByServer<u32>,
        room: usize,
        pick: impl Fn(&Entry) -> Option<T>,
    ) -> (Vec<T>, u64) {
        let start = self.entries.partition_point(|entry| entry.lsn <= after);
        let mut picked = Vec::new();
        for entry in &self.entries[start..] {
            if is_live(&entry.report, versions) {
                picked.extend(pick(entry));
                if picked.len() >= room {
                    return (picked, entry.lsn);
                }
            }
        }
        (picked, self.last)
    }

    /// All live reports. Messages share one copy until something changes.
    pub fn all(&mut self, versions: &ByServer<u32>) -> Arc<[Report]> {
        let is_current = |(all, last): &&(Arc<[Report]>, u64)| {
            *last == self.last && all.iter().all(|report| is_live(report, versions))
        };
        if let Some((all, _)) = self.all.as_ref().filter(is_current) {
            return all.clone();
        }
        let (reports, last) = self.collect(0, versions, usize::MAX, |entry| Some(entry.report));
        let all: Arc<[Report]> = reports.into();
        self.all = Some((all.clone(), last));
        all
    }
}

fn is_live(report: &Report, versions: &ByServer<u32>) -> bool {
    versions[ServerId(report.server)] == report.version
}
