//! Timing parameters of the membership protocol.
//!
//! The values are memberlist's LAN defaults, and Serf's for reconnecting. Times are in quanta.

use crate::config::MembershipConfig;
use crate::util::time_grid::TimeGrid;

/// Number of peers asked to probe a member that did not respond to a direct probe.
pub(crate) const INDIRECT_PROBES: usize = 3;
/// Number of members contacted per round of membership gossip.
pub(crate) const GOSSIP_NODES: usize = 3;
/// Maximum number of membership updates in one message, except for a full sync.
pub(crate) const MAX_UPDATES_PER_MESSAGE: usize = 40;
/// The default suspicion timeout is this many probe intervals times `max(1, log10(members))`.
const SUSPICION_MULT: u32 = 4;
/// Ratio of the maximum suspicion timeout to the minimum.
const SUSPICION_MAX_MULT: u32 = 6;
/// An update is sent this many times `ceil(log10(members + 1))`.
const RETRANSMIT_MULT: u32 = 4;

/// Membership intervals in quanta. Each is at least 1.
#[derive(Clone, Debug)]
pub(crate) struct MembershipTiming {
    /// The settings that the intervals were derived from.
    pub config: MembershipConfig,
    /// Time between probes.
    pub probe_interval: u64,
    /// Time to wait for a response before asking peers to probe indirectly.
    pub probe_timeout: u64,
    /// The minimum suspicion timeout, or `None` if it follows the number of members.
    min_suspicion: Option<u64>,
    /// Time between rounds of membership gossip.
    pub gossip_interval: u64,
    /// Time between full syncs, and between attempts to reach a dead member or a missing seed. Dead
    /// members also keep receiving gossip for this long, so that they can refute it.
    pub sync_interval: u64,
}

impl MembershipConfig {
    /// Returns the time in which `members` load balancers usually declare a crashed one dead: three
    /// probe intervals to suspect it and to confirm that, and the shortest suspicion timeout.
    pub(crate) fn usual_detection_ns(&self, members: u32) -> u64 {
        let default_ns = default_suspicion_intervals(members) * self.probe_interval_ns as f64;
        let suspicion_ns = self.suspicion_timeout_ns.unwrap_or(default_ns as u64);
        suspicion_ns.saturating_add(3 * self.probe_interval_ns)
    }
}

/// Returns the default of the shortest suspicion timeout, in probe intervals.
fn default_suspicion_intervals(members: u32) -> f64 {
    f64::from(SUSPICION_MULT) * libm::log10(f64::from(members.max(1))).max(1.0)
}

impl MembershipTiming {
    /// Derives the intervals from the probe interval in `config`.
    pub(crate) fn new(config: &MembershipConfig, ticks: &TimeGrid) -> Self {
        // Phases are drawn as 32-bit numbers of quanta. Validation keeps intervals below that.
        let quanta = |ns| ticks.quantum_from(ns).max(1);
        let probe_ns = config.probe_interval_ns;
        Self {
            probe_interval: quanta(probe_ns),
            probe_timeout: quanta(probe_ns / 2),
            min_suspicion: config.suspicion_timeout_ns.map(quanta),
            gossip_interval: quanta(probe_ns / 5),
            sync_interval: quanta(probe_ns.saturating_mul(30)),
            config: config.clone(),
        }
    }

    /// Returns the number of confirmations that reduce a suspicion to its minimum timeout, or 0 if
    /// Lifeguard is off or the cluster is too small to provide them.
    pub(crate) fn confirmations(&self, members: u32) -> u32 {
        let wanted = SUSPICION_MULT.saturating_sub(2);
        if !self.config.lifeguard || members.saturating_sub(2) < wanted {
            0
        } else {
            wanted
        }
    }

    /// Returns the suspicion timeout in quanta after `confirmed` confirmations:
    /// `max - (max - min) * ln(confirmed + 1) / ln(wanted + 1)`, at least `min`.
    pub(crate) fn suspicion_timeout(&self, members: u32, confirmed: u32) -> u64 {
        let default = default_suspicion_intervals(members) * self.probe_interval as f64;
        let shortest = self.min_suspicion.map_or(default, |quanta| quanta as f64);
        let longest = shortest * f64::from(SUSPICION_MAX_MULT);
        let wanted = self.confirmations(members);
        if wanted == 0 {
            return libm::ceil(shortest) as u64;
        }
        let share = libm::log(f64::from(confirmed + 1)) / libm::log(f64::from(wanted + 1));
        let length = longest - (longest - shortest) * share;
        libm::ceil(length.max(shortest)) as u64
    }

    /// Returns how many times a load balancer sends each membership update.
    pub(crate) fn retransmits(members: u64) -> u32 {
        let digits = libm::ceil(libm::log10((members + 1) as f64)) as u32;
        RETRANSMIT_MULT * digits
    }

    /// Returns the multiplier for the sync interval. It grows above 32 members, because each sync
    /// sends the whole member list.
    pub(crate) fn sync_scale(members: u64) -> u64 {
        if members <= 32 {
            return 1;
        }
        libm::ceil(libm::log2(members as f64) - 5.0) as u64 + 1
    }
}
