//! Claims that a node still has to pass on: those sent least often first, then the newest.

use std::cmp::Reverse;

use super::message::Claim;

#[derive(Clone, Debug, Default)]
pub struct Spread {
    pending: Vec<Pending>,
    number: u64,
}

#[derive(Clone, Copy, Debug)]
struct Pending {
    claim: Claim,
    sent: u32,
    number: u64,
}

impl Spread {
    pub fn is_empty(&self) -> bool {
        self.pending.is_empty()
    }

    /// Replaces an older claim about the same node.
    pub fn add(&mut self, claim: Claim) {
        self.pending
            .retain(|pending| pending.claim.node != claim.node);
        self.pending.push(Pending {
            claim,
            sent: 0,
            number: self.number,
        });
        self.number += 1;
    }

    /// Appends the next `most` claims to `out`; drops those sent `limit` times.
    pub fn take(&mut self, most: usize, limit: u32, out: &mut Vec<Claim>) {
        self.pending
            .sort_by_key(|pending| (pending.sent, Reverse(pending.number)));
        for pending in self.pending.iter_mut().take(most) {
            out.push(pending.claim);
            pending.sent += 1;
        }
        self.pending.retain(|pending| pending.sent < limit);
    }
}
