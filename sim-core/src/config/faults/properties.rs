//! Answers the questions that other modules ask about a fault, such as how long it lasts and whether
//! it withholds responses. Most answers derive from [`FaultKind::effect`].

use super::effect::{Impact, Length};
use super::fault_schedule::CrashMode;
use super::{Channel, Fault, FaultKind, NetworkFault, PauseTargets, Slowdown};
use crate::config::Scenario;
use crate::settings::one_of::SettingsEnum;
use crate::util::time::Nanos;

#[doc(hidden)]
impl FaultKind {
    /// Returns whether servers or load balancers join.
    pub(crate) fn adds_machines(&self) -> bool {
        self.effect().impact == Impact::Adds
    }

    /// Returns the name of this kind in scenario files.
    pub fn name(&self) -> &'static str {
        self.word()
    }

    /// For a kind that does not accept `for`, returns a hint on what to use instead.
    pub const fn no_duration_hint(&self) -> Option<&'static str> {
        match self.effect().length {
            Length::Fixed(_, hint) => Some(hint),
            Length::Stated | Length::Repeated => None,
        }
    }

    /// Returns whether the fault can drop all messages between a load balancer and a server.
    pub(in crate::config) const fn silences_links(&self) -> bool {
        matches!(
            self.effect().impact,
            Impact::Stops(CrashMode::Unreachable) | Impact::Partitions
        )
    }

    /// Returns whether the fault can drop the packets of an attempt, so that TCP repeats them.
    pub(in crate::config) fn drops_packets(&self) -> bool {
        match self {
            Self::Network { network } => {
                network.delay_ns.is_none() && network.affects(Channel::Requests)
            }
            _ => self.silences_links(),
        }
    }

    /// Returns whether the fault can stop, cut off or add servers, so that traffic moves between them.
    pub(crate) fn moves_traffic(&self) -> bool {
        !self.targets_nodes() && !matches!(self.effect().impact, Impact::None | Impact::Slows(_))
    }

    /// Returns whether the fault sends requests of its own.
    pub(crate) const fn sends_requests(&self) -> bool {
        matches!(self, Self::BadRequests { .. })
    }

    /// Returns whether load balancers are down at some time because of the fault. A load balancer that
    /// joins is down until then.
    pub(crate) fn takes_nodes_down(&self) -> bool {
        self.targets_nodes() && !self.pauses_nodes()
    }

    /// Returns whether the fault pauses load balancers.
    pub(crate) const fn pauses_nodes(&self) -> bool {
        matches!(
            self,
            Self::Pause {
                targets: PauseTargets::Nodes(_)
            }
        )
    }

    /// Returns whether the fault changes how servers serve or which servers exist.
    pub(crate) fn changes_service(&self) -> bool {
        matches!(self, Self::Add { .. }) || self.targets_servers() && !self.falsifies_reports()
    }

    /// Returns whether the fault changes nothing but the values that servers report.
    pub const fn falsifies_reports(&self) -> bool {
        matches!(self, Self::Lie { .. } | Self::Inconsistent { .. })
    }
}

impl Fault {
    /// Returns after how many nanoseconds the fault is undone. Returns `None` if it never is.
    pub const fn length_ns(&self) -> Option<Nanos> {
        match self.kind.effect().length {
            Length::Stated | Length::Repeated => self.for_ns,
            Length::Fixed(0 | Nanos::MAX, _) => None,
            Length::Fixed(length_ns, _) => Some(length_ns),
        }
    }

    /// Returns when the fault is undone, or `Nanos::MAX` if it never is.
    pub fn end_ns(&self) -> Nanos {
        (self.at_ns).saturating_add(self.length_ns().unwrap_or(Nanos::MAX))
    }

    /// Returns whether the fault lasts forever only because its key `for` is not set.
    pub const fn lacks_end(&self) -> bool {
        let takes_for = !matches!(self.kind.effect().length, Length::Fixed(..));
        takes_for && self.for_ns.is_none()
    }

    /// Returns whether the fault leaves the system changed for the rest of any run.
    pub fn is_permanent(&self) -> bool {
        let effect = self.kind.effect();
        match (effect.impact, effect.length) {
            (Impact::Adds, _) => true,
            (Impact::Restarts, _) | (_, Length::Fixed(0, _)) => false,
            _ => self.length_ns().is_none(),
        }
    }

    /// Returns whether a request can wait in vain for its response, so that only a timeout ends it.
    pub(crate) fn withholds_responses(&self) -> bool {
        match self.kind.effect().impact {
            Impact::Stops(mode) if mode.is_hang() => true,
            Impact::Pauses => self.is_permanent(),
            _ => self.kind.silences_links(),
        }
    }

    /// Returns whether requests pile up at a load balancer during the fault, and reach the servers afterward.
    pub(crate) fn holds_requests_at_nodes(&self) -> bool {
        let pauses_nodes =
            matches!(self.kind.effect().impact, Impact::Pauses) && self.kind.targets_nodes();
        pauses_nodes || self.kind.silences_links()
    }

    /// Returns the mean service time of the servers that the fault slows down for good, if it does.
    pub(crate) fn slowed_service_ns(&self, scenario: &Scenario) -> Option<Nanos> {
        match self.kind.effect().impact {
            Impact::Slows(slowdown) if self.is_permanent() => Some(slowdown.service_ns(scenario)),
            _ => None,
        }
    }

    /// Returns the delay that the fault adds to the round trip of an attempt, in nanoseconds.
    pub(crate) fn round_trip_delay_ns(&self) -> Nanos {
        match &self.kind {
            FaultKind::Network { network } if network.affects(Channel::Requests) => {
                let directions = if network.one_way { 1 } else { 2 };
                network.delay_ns.unwrap_or(0).saturating_mul(directions)
            }
            _ => 0,
        }
    }
}

impl Slowdown {
    /// Estimates the mean service time of a slow server in `scenario`.
    pub(super) fn service_ns(self, scenario: &Scenario) -> Nanos {
        match self {
            Self::Factor(factor) => (factor * scenario.mean_service_ns()) as Nanos,
            Self::Fixed(service_ns) => service_ns,
        }
    }
}

impl Scenario {
    /// Returns the sum of the delays that `network` faults add to heartbeats and to the messages between load
    /// balancers. A late health check does not count, because its timeout ends the wait.
    pub(crate) fn control_delay_ns(&self) -> Nanos {
        let mut total_ns: Nanos = 0;
        for fault in &self.faults {
            let FaultKind::Network { network } = &fault.kind else {
                continue;
            };
            let delays_heartbeats = (self.heartbeat.is_on || self.has_protocol())
                && network.affects(Channel::Heartbeats);
            let delays_gossip = self.has_peer_messages() && network.affects(Channel::Gossip);
            if delays_heartbeats || delays_gossip {
                total_ns = total_ns.saturating_add(network.delay_ns.unwrap_or(0));
            }
        }
        total_ns
    }

    /// Returns whether a fault leaves the system changed for the rest of any run. The servers of a surge do not, because
    /// they are removed again.
    pub fn has_lasting_fault(&self) -> bool {
        let mut faults = self.faults.iter();
        faults.any(|fault| fault.is_permanent() && fault.surge_of.is_none())
    }

    /// Returns whether most servers start together behind a proxy whose slow start also ramps up their `limit`. lbsim
    /// applies the full limit at once, so the real proxy fails more requests.
    pub fn omits_ramp_of_limits(&self) -> bool {
        let system = self.policy.system();
        let is_ramped = system.is_some_and(|(system, _)| system.slow_start_ramps_limit)
            && self.health.slow_start.is_some()
            && self.has_server_limits();
        if !is_ramped {
            return false;
        }

        let mut faults = self.faults.iter().zip(self.all_target_ids());
        faults.any(|(fault, ids)| {
            let count = ids.iter().map(ExactSizeIterator::len).sum();
            let started = match fault.kind {
                FaultKind::Restart { batch, .. } => batch.size(count),
                FaultKind::Flap { .. } => count,
                _ if fault.kind.moves_traffic() && !fault.is_permanent() => count,
                _ => 0,
            };
            2 * started > self.configured_count() as usize
        })
    }

    /// Returns whether any `network` fault satisfies `predicate`.
    pub(crate) fn has_network_fault(&self, predicate: fn(&NetworkFault) -> bool) -> bool {
        self.faults.iter().any(
            |fault| matches!(&fault.kind, FaultKind::Network { network } if predicate(network)),
        )
    }

    /// Returns whether a fault can affect a load balancer, or the messages between load balancers.
    pub(crate) fn can_disturb_membership(&self) -> bool {
        let disturbs = |(index, fault): (usize, &Fault)| match &fault.kind {
            FaultKind::Network { network } => network.peers(self, index).is_some(),
            kind => kind.targets_nodes(),
        };
        self.accepts_faults || self.faults.iter().enumerate().any(disturbs)
    }

    /// Returns when the fault at `index` is undone, or `Nanos::MAX` if it never is. A restart ends with its
    /// last batch.
    pub fn fault_end_ns(&self, index: usize) -> Nanos {
        let fault = &self.faults[index];
        let batches = fault.batches(self, &fault.target_ids(self, index));
        batches.map_or_else(|| fault.end_ns(), |batches| batches.end_ns())
    }
}
