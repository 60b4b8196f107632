//! The timer between suspecting a member and declaring it dead.
//!
//! If no other member confirms a suspicion, the accuser itself is probably at fault. The timeout
//! therefore starts long, and each additional accuser shortens it. This is Lifeguard's dynamic
//! timeout, with the formula from memberlist ([`MembershipTiming::suspicion_timeout`]).

use crate::config::balancer::membership_rules::MembershipTiming;
use crate::util::ids::NodeId;

/// An open suspicion of one member.
#[derive(Clone, Debug)]
pub(crate) struct Suspicion {
    /// The suspected member.
    pub(crate) node: NodeId,
    /// The quantum in which the member is declared dead.
    pub(crate) expires: u64,
    /// The quantum in which the suspicion started.
    opened: u64,
    /// The size of the cluster when the suspicion started.
    members: u32,
    accusers: Vec<NodeId>,
}

impl Suspicion {
    /// Starts a suspicion of `node` by `accuser` in `quantum`, in a cluster of `members` nodes.
    pub(crate) fn new(
        node: NodeId,
        accuser: NodeId,
        members: u32,
        quantum: u64,
        rules: &MembershipTiming,
    ) -> Self {
        let expires = quantum + rules.suspicion_timeout(members, 0);
        Self {
            node,
            expires,
            opened: quantum,
            members,
            accusers: vec![accuser],
        }
    }

    /// Adds `accuser` and shortens the timeout. Returns `false` if that accuser is already known or
    /// the timeout is at its minimum.
    pub(crate) fn confirm(&mut self, accuser: NodeId, rules: &MembershipTiming) -> bool {
        let accusers = self.accusers.len() as u32;
        let is_counted =
            accusers <= rules.confirmations(self.members) && !self.accusers.contains(&accuser);
        if is_counted {
            self.accusers.push(accuser);
            self.expires = self.opened + rules.suspicion_timeout(self.members, accusers);
        }
        is_counted
    }
}
