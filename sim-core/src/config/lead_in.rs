//! The *lead-in*: the time that a run simulates before the scenario's clock starts, so that a default fault meets
//! a settled fleet.
//!
//! ```text
//! engine's clock     0              lead_in
//! scenario's clock                  0           warmup      at                     duration
//!                    |-- lead-in ---|- warm-up -|------------ measurement ------------|
//! ```
//!
//! A scenario, a result and an added system use the scenario's clock. The engine and the policies use the engine's
//! clock, which is never negative. [`Scenario::on_engine_clock`] converts the input of a run, and
//! `engine/lead_in.rs` converts its output back.

use std::borrow::Cow;

use super::Scenario;
use crate::settings::prelude::*;
use crate::settings::units::MAX_DURATION_NS;
use crate::util::time::Nanos;

impl Scenario {
    /// Returns the default of `lead_in` for `scenarios`, which are those of the policies in the file `root`: the
    /// warm-up that they would share without their faults. Returns 0 if their own warm-up is that long already.
    pub(super) fn find_default_lead_in_ns(scenarios: &[Self], root: &Value) -> Nanos {
        if !scenarios.iter().all(|it| it.needs_lead_in(root)) {
            return 0;
        }

        let mut lead_in_ns = 0;
        for scenario in scenarios {
            let mut healthy = scenario.clone();
            healthy.faults.clear();
            lead_in_ns = lead_in_ns
                .max(healthy.default_warmup_ns())
                .max(healthy.start_up_ns());
        }

        let is_settled = scenarios.iter().all(|it| it.warmup_ns >= lead_in_ns);
        if is_settled { 0 } else { lead_in_ns }
    }

    /// Returns whether the scenario has faults, and its file `root` asks for no particular state of the fleet at
    /// their start.
    fn needs_lead_in(&self, root: &Value) -> bool {
        let items = |key| root.get(key).map_or(&[][..], |list| list.items());
        let states_times = root.has("warmup") || items("faults").iter().any(|it| it.has("at"));

        let starts_unprepared = self.starts_unprepared(|key| root.has(key));

        // Systems do not run in the lead-in, so a fleet would be left without its controller or its protocol.
        !self.faults.is_empty()
            && self.has_constant_traffic()
            && !(states_times || starts_unprepared || self.accepts_faults || self.has_protocol())
    }

    /// Returns whether the user asks for a cold or empty start, which the results must then include. `states` says
    /// whether the user has set a key.
    pub fn starts_unprepared(&self, states: impl Fn(&str) -> bool) -> bool {
        let mut is_unprepared = !self.health.discovery.starts_configured;
        for (index, group) in self.servers.iter().enumerate() {
            let behavior = &group.behavior;
            is_unprepared |= behavior.cold_start.is_some_and(|it| it.starts_cold);
            is_unprepared |= behavior.cache.as_ref().is_some_and(|it| !it.starts_warm)
                && states(&format!("servers.{index}.cache.initial"));
        }
        is_unprepared
    }

    /// Returns `lead_in`, rounded up to the quantum. That is time 0 of the scenario on the engine's clock.
    pub(crate) fn clock_start_ns(&self) -> Nanos {
        self.lead_in_ns
            .next_multiple_of(self.engine.quantum_ns.max(1))
    }

    /// Returns the scenario that has the same requests and faults, but whose clock starts with the lead-in. The
    /// lead-in becomes a part of its warm-up.
    pub(crate) fn on_engine_clock(&self) -> Cow<'_, Self> {
        let start_ns = self.clock_start_ns();
        if start_ns == 0 {
            return Cow::Borrowed(self);
        }

        let mut shifted = self.clone();
        shifted.lead_in_ns = 0;
        shifted.warmup_ns += start_ns;
        shifted.duration_ns += start_ns;
        for fault in &mut shifted.faults {
            // A later time is a marker, such as that of a spare server.
            if fault.at_ns <= MAX_DURATION_NS {
                fault.at_ns += start_ns;
            }
        }
        Cow::Owned(shifted)
    }

    /// Checks that the traffic before time 0 is known, if there is a lead-in.
    pub(super) fn check_lead_in(&self, checker: &mut Checker) {
        let message = ErrorMessage::new("needs traffic that does not change")
            .help("remove this key, or use `warmup` instead");
        let is_valid = self.lead_in_ns == 0 || self.has_constant_traffic();
        checker.check(is_valid, "lead_in", &["workload", "balancers"], message);
    }
}

#[cfg(test)]
mod tests {
    use crate::config::Scenario;
    use crate::config::timing::tests::fleet_with;
    use crate::metrics::memory;
    use crate::util::time::SECOND;

    const CRASH: &str = "faults = [{ crash = {} }]";
    /// The initial herd of these load balancers lasts 15 x 50 service times of 20 ms.
    const HERD: &str = "balancers.count = 50";

    #[test]
    fn the_lead_in_is_the_warm_up_of_the_same_fleet_without_its_fault() {
        for (change, expected_s) in [
            (HERD, 15),
            (
                "balancers.count = 50\npolicy = ['adaptive', 'lowest_latency']",
                15,
            ),
            ("balancers.count = 50\nduration = '10s'", 5),
            ("policy = ['random', 'grpc_wrr']", 20),
        ] {
            let healthy = fleet_with(&[change]);
            let times_ns = [fleet_with(&[CRASH, change]).lead_in_ns, healthy.warmup_ns];
            assert_eq!(times_ns, [expected_s * SECOND; 2], "{change}");
            assert_eq!(healthy.lead_in_ns, 0, "{change}");
        }
    }

    /// The herd of ten load balancers lasts 3 s, and that of eleven 4 s.
    #[test]
    fn a_fleet_that_settles_in_its_warm_up_has_no_lead_in() {
        for (change, expected_s) in [
            ("balancers.count = 10", 0),
            ("balancers.count = 11", 4),
            ("balancers.count = 50\npolicy = 'adaptive'", 0),
            ("servers.0.service_time.exponential.mean = '2s'", 0),
        ] {
            let lead_in_ns = fleet_with(&[CRASH, change]).lead_in_ns;
            assert_eq!(lead_in_ns, expected_s * SECOND, "{change}");
        }
    }

    #[test]
    fn a_stated_time_or_start_has_no_lead_in() {
        let cache = "workload.arrivals.poisson.rate = '999/s'\nworkload.keys.uniform.count = 9\n\
            servers.0.cache = { size = 9, miss_penalty.constant.mean = '1us' }";
        let cold = "servers.0.cold_start = { factor = 2, decay = '1s' }";
        let ramp = "workload.arrivals = { ramp = { from = '1/s', to = '4/s', over = '9s' } }";
        let shift = format!("balancers.shift = {{ at = '1s', traffic = {:?} }}", [1; 50]);
        let trace = "workload.arrivals = { trace = { file = 'f', length = '120s', loop = true } }";

        for (changes, expected_s) in [
            (&["faults.0.at = '4s'"][..], 0),
            (&["faults = [{ crash = {} }, { at = '9s', lie = {} }]"], 0),
            (&["warmup = '3s'"], 0),
            (&[ramp], 0),
            (&[trace], 0),
            (&[&shift], 0),
            (&["discovery.initial = 'empty'"], 0),
            (&[cold, "servers.0.cold_start.initial = 'cold'"], 0),
            (&[cache, "servers.0.cache.initial = 'empty'"], 0),
            (&[cold], 15),
            (&[cache], 15),
            (&[cache, "servers.0.cache.initial = 'warm'"], 15),
            (&["faults.0.for = '1s'", "duration = '60s'"], 15),
            (&["warmup = '3s'", "lead_in = '7s'"], 7),
            (&["lead_in = '0s'"], 0),
        ] {
            let scenario = fleet_with(&[&[CRASH, HERD], changes].concat());
            assert_eq!(scenario.lead_in_ns, expected_s * SECOND, "{changes:?}");
        }
    }

    #[test]
    fn the_lead_in_moves_no_time_of_the_scenario() {
        let expected = Scenario {
            lead_in_ns: 15 * SECOND,
            ..fleet_with(&[CRASH, HERD, "lead_in = '0s'"])
        };
        assert_eq!(fleet_with(&[CRASH, HERD]), expected);
    }

    /// Quanta of 1 us allow a run of 4,294 s.
    #[test]
    fn the_limit_on_the_length_of_a_run_counts_the_lead_in() {
        let long = fleet_with(&["duration = '4000s'\ncooldown = '10s'\nengine.quantum = '1us'"]);
        let is_valid = |lead_in_s| {
            let scenario = Scenario {
                lead_in_ns: lead_in_s * SECOND,
                ..long.clone()
            };
            scenario.validate().is_ok()
        };
        assert_eq!([284, 285].map(is_valid), [true, false]);
    }

    #[test]
    fn a_lead_in_needs_constant_traffic() {
        let ramp = "workload.arrivals = { ramp = { from = '1/s', to = '4/s', over = '9s' } }";
        let scenario = Scenario {
            lead_in_ns: SECOND,
            ..fleet_with(&[ramp])
        };
        assert_eq!(scenario.validate().expect_err("a ramp")[0].key, "lead_in");
    }

    #[test]
    fn an_overload_needs_as_much_memory_in_the_lead_in_as_in_the_warm_up() {
        let estimate = |times| {
            let overload = "workload.arrivals.poisson.rate = '200%'\nservers.0.backlog = 'off'\n\
                cooldown = '10s'\nengine.sample_interval = '1s'";
            memory::estimate(&fleet_with(&[overload, times]))
        };
        assert_eq!(
            estimate("lead_in = '90s'\nduration = '10s'"),
            estimate("duration = '100s'")
        );
    }
}
