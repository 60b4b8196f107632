//! The queue of claims that a node still has to disseminate.

use std::cmp::Reverse;

use super::message::Claim;

/// Pending claims. Those with the fewest transmissions are sent first, and the newest among those.
#[derive(Clone, Debug, Default)]
pub(crate) struct BroadcastQueue {
    pending: Vec<Pending>,
    /// The sequence number of the next claim that is added.
    number: u64,
}

#[derive(Clone, Copy, Debug)]
struct Pending {
    claim: Claim,
    transmissions: u32,
    number: u64,
}

impl BroadcastQueue {
    /// Returns whether no claim is waiting to be sent.
    pub(crate) fn is_empty(&self) -> bool {
        self.pending.is_empty()
    }

    /// Queues a claim, replacing any earlier claim about the same node.
    pub(crate) fn add(&mut self, claim: Claim) {
        self.pending
            .retain(|pending| pending.claim.node != claim.node);
        self.pending.push(Pending {
            claim,
            transmissions: 0,
            number: self.number,
        });
        self.number += 1;
    }

    /// Appends up to `max_claims` claims to `out`. Removes the claims that have been sent
    /// `max_transmissions` times.
    pub(crate) fn take(&mut self, max_claims: usize, max_transmissions: u32, out: &mut Vec<Claim>) {
        self.pending
            .sort_by_key(|pending| (pending.transmissions, Reverse(pending.number)));
        for pending in self.pending.iter_mut().take(max_claims) {
            out.push(pending.claim);
            pending.transmissions += 1;
        }
        self.pending
            .retain(|pending| pending.transmissions < max_transmissions);
    }
}
