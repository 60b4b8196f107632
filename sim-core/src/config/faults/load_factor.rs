//! Estimates by which factor the faults of a scenario change the load on its servers.

use super::{Fault, FaultKind, Slowdown};
use crate::config::Scenario;

impl Scenario {
    /// Estimates the factor by which the permanent faults multiply the load, which is the request rate as
    /// a fraction of the capacity. For example, the crash of one of five servers gives 1.25.
    ///
    /// Returns `None` if the faults do not change the load, or leave no server. Also returns `None` if the
    /// factor is unknown: backups or extensions may add capacity, or the effect of some permanent fault
    /// does not follow from its settings.
    pub fn load_factor_after_faults(&self) -> Option<f64> {
        /// A factor this close to 1 differs from 1 only by rounding.
        const ROUNDING_ERROR: f64 = 1e-9;

        let factor = self.load_factor_after(Fault::is_permanent)?;
        ((factor - 1.0).abs() > ROUNDING_ERROR).then_some(factor)
    }

    /// Estimates the factor by which the permanent faults at 0 s multiply the load, if that is known.
    pub fn load_factor_after_setup(&self) -> Option<f64> {
        self.load_factor_after(Fault::is_setup)
    }

    /// Estimates the factor by which the faults for which `is_counted` holds multiply the load. Returns
    /// `None` without faults, if they leave no server, or if the factor is unknown.
    pub(crate) fn load_factor_after(&self, is_counted: fn(&Fault) -> bool) -> Option<f64> {
        if self.faults.is_empty() || self.has_priorities() || !self.extensions.is_empty() {
            return None;
        }

        // One entry per server ID, including the servers that faults add.
        let mut capacities_per_s = Vec::new();
        for (ids, group) in self.groups_by_id() {
            capacities_per_s.resize(ids.end as usize, self.server_capacity(group).per_s());
        }

        // Follow a request rate that equals the initial capacity, so that its final load is the factor.
        let mut rate_per_s = self.capacity_per_s();
        for (fault, ids) in self.faults.iter().zip(self.all_target_ids()) {
            let speed = match fault.kind {
                FaultKind::Add { .. } if !is_counted(fault) => 0.0,
                _ if !is_counted(fault) => continue,
                // With a static list of servers, load balancers do not act on these two faults.
                FaultKind::Add { .. } | FaultKind::Drain { .. }
                    if self.notification_delay_ns().is_none() =>
                {
                    return None;
                }
                FaultKind::Add { .. } => 1.0,
                FaultKind::Crash { .. } | FaultKind::Drain { .. } | FaultKind::Remove { .. } => 0.0,
                FaultKind::Slow {
                    slowdown: Slowdown::Factor(slowdown),
                    ..
                } => 1.0 / slowdown,
                FaultKind::Spike { factor: spike } => {
                    rate_per_s *= spike;
                    continue;
                }
                _ => return None,
            };
            for id in ids.into_iter().flatten() {
                capacities_per_s[id as usize] *= speed;
            }
        }

        let factor = rate_per_s / capacities_per_s.iter().sum::<f64>();
        factor.is_finite().then_some(factor)
    }
}

#[cfg(test)]
mod tests {
    use crate::tests::base_scenario_with;

    /// The fleet has ten equal servers.
    #[test]
    fn the_load_after_the_faults_is_known_only_if_that_of_each_permanent_fault_is() {
        let backup = "servers.1 = { count = 1, concurrency = 4, service_time.constant.mean = '10ms', priority = 1 }";
        let nginx = "policy = 'nginx'";
        #[rustfmt::skip]
        let rows = [
            ("{ crash.servers = 2 }", "", Some(1.25)),
            ("{ drain.servers = 2 }, { remove.servers = 3 }", "", Some(2.0)),
            ("{ add.count = 10 }", "", Some(0.5)),
            ("{ slow = { servers = 4, factor = 2 } }", "", Some(1.25)),
            ("{ spike.factor = 3 }, { crash.servers = 5 }", "", Some(6.0)),
            ("{ crash.servers = 2 }, { for = '1s', fail_fast = {} }", "", Some(1.25)),
            ("{ crash.servers = 2 }", nginx, Some(1.25)),
            ("{ crash.servers = 2 }, { fail_fast = {} }", "", None),
            ("{ crash.servers = 2 }, { slow.service_time = '1s' }", "", None),
            ("{ for = '1s', crash = {} }", "", None),
            ("{ crash = {} }, { add = {} }", "", None),
            ("{ crash.servers = '100%' }", "", None),
            ("{ crash = {} }", backup, None),
            ("{ add = {} }", nginx, None),
            ("{ drain = {} }", nginx, None),
        ];
        for (faults, more, expected) in rows {
            let scenario = base_scenario_with(&format!("faults = [{faults}]\n{more}"));
            let factor = scenario.load_factor_after_faults();
            let rounded = factor.map(|factor| (factor * 1e6).round() / 1e6);
            assert_eq!(rounded, expected, "{faults} {more}");
        }
    }
}
