//! Batches changes of server health that occur in quick succession (`discovery.merge_window`), like
//! `scheduleUpdate` in Envoy.

use std::collections::BTreeMap;

use crate::policy::view::blocklist::BlockReasons;
use crate::util::ids::ServerId;
use crate::util::time::Nanos;

/// The health changes that a node has decided but not yet applied to its view.
#[derive(Clone, Debug)]
pub(crate) struct UpdateBatcher {
    window_ns: Nanos,
    /// When the last batch was applied.
    flushed_ns: Option<Nanos>,
    /// When the pending changes are due. `None` if there are none.
    pub(crate) due_ns: Option<Nanos>,
    /// The new exclusion reasons of each server that has a pending change.
    pending: BTreeMap<ServerId, BlockReasons>,
}

impl UpdateBatcher {
    /// Creates an empty batcher with a merge window of `window_ns`.
    pub(crate) const fn new(window_ns: Nanos) -> Self {
        Self {
            window_ns,
            flushed_ns: None,
            due_ns: None,
            pending: BTreeMap::new(),
        }
    }

    /// Discards all pending changes.
    pub(crate) fn reset(&mut self) {
        *self = Self::new(self.window_ns);
    }

    /// Returns the exclusion reasons that `server` will have after the next batch, or `None` if it
    /// has no pending change.
    pub(crate) fn pending(&self, server: ServerId) -> Option<BlockReasons> {
        self.pending.get(&server).copied()
    }

    /// Queues a change. It is due immediately, unless a batch was applied within the last window.
    /// In that case it is due one window later, or with a batch that is already pending.
    pub(crate) fn push(&mut self, server: ServerId, reasons: BlockReasons, at_ns: Nanos) {
        let is_soon = self
            .flushed_ns
            .is_some_and(|flushed_ns| at_ns <= flushed_ns + self.window_ns);
        let due_ns = if is_soon {
            at_ns + self.window_ns
        } else {
            at_ns
        };
        self.due_ns = Some(
            self.due_ns
                .map_or(due_ns, |earlier_ns| earlier_ns.min(due_ns)),
        );
        self.pending.insert(server, reasons);
    }

    /// Takes the pending changes, by server ID, if they are due at `now_ns`.
    pub(crate) fn take_due(&mut self, now_ns: Nanos) -> BTreeMap<ServerId, BlockReasons> {
        if self.due_ns.is_none_or(|due_ns| due_ns > now_ns) {
            return BTreeMap::new();
        }
        self.flushed_ns = Some(now_ns);
        self.due_ns = None;
        std::mem::take(&mut self.pending)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_soon_after_a_batch_are_applied_together() {
        let mut batcher = UpdateBatcher::new(100);
        let mut applied = Vec::new();
        for now_ns in 0..400 {
            if [5, 30, 60, 250].contains(&now_ns) {
                batcher.push(ServerId(now_ns as u32), BlockReasons::EJECTED, now_ns);
            }
            let due = batcher.take_due(now_ns);
            applied.extend(due.into_keys().map(|server| (server.0, now_ns)));
        }
        assert_eq!(applied, [(5, 5), (30, 130), (60, 130), (250, 250)]);
    }
}
