//! Changes of the servers in use that come together (`discovery.merge_window`), as in Envoy's `scheduleUpdate`.

use std::collections::BTreeMap;

use crate::base::ids::ServerId;
use crate::base::time::Nanos;
use crate::policy::view::barred::Reasons;

#[derive(Clone, Debug)]
pub struct Merging {
    window_ns: Nanos,
    told_ns: Option<Nanos>,
    /// When the untold changes are told [ns].
    pub due_ns: Option<Nanos>,
    /// Reasons not to use a server, for those where they have changed.
    untold: BTreeMap<u32, Reasons>,
}

impl Merging {
    pub const fn new(window_ns: Nanos) -> Self {
        Self {
            window_ns,
            told_ns: None,
            due_ns: None,
            untold: BTreeMap::new(),
        }
    }

    pub fn reset(&mut self) {
        *self = Self::new(self.window_ns);
    }

    pub fn untold(&self, server: ServerId) -> Option<Reasons> {
        self.untold.get(&server.0).copied()
    }

    /// Told at once, unless others were within the window.
    pub fn note(&mut self, server: ServerId, reasons: Reasons, at_ns: Nanos) {
        let is_soon = self
            .told_ns
            .is_some_and(|told_ns| at_ns <= told_ns + self.window_ns);
        let due_ns = if is_soon {
            at_ns + self.window_ns
        } else {
            at_ns
        };
        self.due_ns = Some(
            self.due_ns
                .map_or(due_ns, |earlier_ns| earlier_ns.min(due_ns)),
        );
        self.untold.insert(server.0, reasons);
    }

    /// What is told now.
    pub fn take_due(&mut self, now_ns: Nanos) -> BTreeMap<u32, Reasons> {
        if self.due_ns.is_none_or(|due_ns| due_ns > now_ns) {
            return BTreeMap::new();
        }
        (self.told_ns, self.due_ns) = (Some(now_ns), None);
        std::mem::take(&mut self.untold)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_soon_after_others_come_together() {
        let mut merging = Merging::new(100);
        let mut told = Vec::new();
        for now_ns in 0..400 {
            if [5, 30, 60, 250].contains(&now_ns) {
                merging.note(ServerId(now_ns as u32), Reasons::EJECTED, now_ns);
            }
            let due = merging.take_due(now_ns);
            told.extend(due.into_keys().map(|server| (server, now_ns)));
        }
        assert_eq!(told, [(5, 5), (30, 130), (60, 130), (250, 250)]);
    }
}
