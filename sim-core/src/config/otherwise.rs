//! Accidents that happen in two ways, of which a scenario says one: the other may have the opposite answer.

use super::{FaultKind, Scenario};
use crate::base::time::SECOND;

impl Scenario {
    /// The same scenario with accidents of the other kind, and what they are: where nothing says otherwise, crashes are those of
    /// processes, and load balancers are told of restarts or not as it is usual for each system.
    pub fn otherwise(&self) -> Vec<(&'static str, Self)> {
        let mut vanishing = self.clone();
        for fault in &mut vanishing.faults {
            if let FaultKind::Crash {
                silent: false,
                vanish,
                ..
            } = &mut fault.kind
            {
                *vanish = true;
            }
        }
        let mut told = self.clone();
        let own = (!self.heartbeat.is_on).then_some(&mut told.health);
        let systems = told.systems.values_mut().map(|system| &mut system.health);
        let mut untold = false;
        for health in own.into_iter().chain(systems) {
            untold |= health.discovery.delay_ns.is_none();
            health.discovery.delay_ns.get_or_insert(SECOND);
        }
        let stops = self.faults.iter().any(|fault| {
            use FaultKind::{Remove, Restart};
            matches!(
                fault.kind,
                Restart { grace_ns: None, .. } | Remove { grace_ns: None, .. }
            )
        });
        let dies = vanishing.faults != self.faults;
        let vanish = "if the machines vanish, not only the processes (vanish = true)";
        let drain = "if somebody drains the servers first (discovery.delay = \"1s\")";
        let found = [(dies, vanish, vanishing), (stops && untold, drain, told)];
        found
            .into_iter()
            .filter(|found| found.0)
            .map(|(_, what, other)| (what, other))
            .collect()
    }
}
