//! How often members probe and tell each other: the defaults of memberlist in a LAN, and Serf's for reconnecting. Times
//! are in quanta.

use super::MembershipConfig;
use crate::base::time_grid::Ticks;

/// How many others are asked to probe a member that does not respond.
pub const HELPERS: usize = 3;
/// Members told in a round of gossip.
pub const GOSSIP_NODES: usize = 3;
/// Most claims on one message, unless it has the whole list.
pub const CLAIMS_MAX: usize = 40;
/// Shortest suspicion [probe intervals x max(1, log10 members)].
const SUSPICION_MULT: u32 = 4;
/// Longest suspicion, in shortest ones.
const SUSPICION_MAX_MULT: u32 = 6;
/// A claim is sent this many times ceil(log10(members + 1)).
const RETRANSMIT_MULT: u32 = 4;

/// Intervals are at least one quantum.
#[derive(Clone, Debug)]
pub struct Rules {
    pub config: MembershipConfig,
    pub probe_interval: u64,
    /// Wait for the response before others are asked to try.
    pub probe_timeout: u64,
    /// Between two rounds of gossip about members.
    pub gossip_interval: u64,
    /// Between two exchanges of whole lists, and between two attempts to reach a dead member or a missing seed. The dead
    /// are told news for so long, so that they may object.
    pub sync_interval: u64,
}

impl Rules {
    pub fn new(config: &MembershipConfig, ticks: &Ticks) -> Self {
        // Phases are drawn as 32-bit numbers of quanta; the checks hold intervals below that.
        let quanta = |ns| ticks.quantum_from(ns).max(1);
        let probe_ns = config.probe_interval_ns;
        Self {
            probe_interval: quanta(probe_ns),
            probe_timeout: quanta(probe_ns / 2),
            gossip_interval: quanta(probe_ns / 5),
            sync_interval: quanta(probe_ns.saturating_mul(30)),
            config: config.clone(),
        }
    }

    /// Confirmations after which a suspicion has its shortest length: 2 less than the multiplier, or 0 if there are not
    /// enough members to confirm it.
    pub fn confirmations(&self, members: u32) -> u32 {
        let wanted = SUSPICION_MULT.saturating_sub(2);
        if members.saturating_sub(2) < wanted {
            0
        } else {
            wanted
        }
    }

    /// Length of a suspicion with `confirmed` confirmations [quanta]:
    /// `max - (max - min) * ln(confirmed + 1) / ln(wanted + 1)`, at least `min`.
    pub fn suspicion(&self, members: u32, confirmed: u32) -> u64 {
        let scale = libm::log10(f64::from(members.max(1))).max(1.0);
        let shortest = f64::from(SUSPICION_MULT) * scale * self.probe_interval as f64;
        let longest = shortest * f64::from(SUSPICION_MAX_MULT);
        let wanted = self.confirmations(members);
        if wanted == 0 {
            return libm::ceil(shortest) as u64;
        }
        let share = libm::log(f64::from(confirmed + 1)) / libm::log(f64::from(wanted + 1));
        let length = longest - (longest - shortest) * share;
        libm::ceil(length.max(shortest)) as u64
    }

    /// How often a load balancer sends a membership update.
    pub fn retransmits(&self, members: u64) -> u32 {
        let digits = libm::ceil(libm::log10((members + 1) as f64)) as u32;
        RETRANSMIT_MULT * digits
    }

    /// Factor of the sync interval. It grows in clusters above 32 members, because each sync sends the whole list.
    pub fn sync_scale(&self, members: u64) -> u64 {
        if members <= 32 {
            return 1;
        }
        libm::ceil(libm::log2(members as f64) - 5.0) as u64 + 1
    }
}
