//! When the faults change something, according to the engine's schedule.

use std::ops::Range;

use super::Fault;
use super::effect::Length;
use super::fault_schedule::FaultSchedule;
use crate::config::Scenario;
use crate::util::time::Nanos;
use crate::util::time_grid::TimeGrid;

/// The times at which scheduled faults change something. All are multiples of the quantum.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct FaultTimes {
    /// The starts and ends of the faults, and the steps between them, such as the batches of a
    /// restart. They are ascending and distinct.
    pub(crate) changes_ns: Vec<Nanos>,
    /// The time span of each fault that ends.
    pub(crate) temporary_ns: Vec<Range<Nanos>>,
}

impl Fault {
    /// Returns whether the fault keeps making changes until the end of any run.
    pub(crate) const fn repeats_forever(&self) -> bool {
        matches!(self.kind.effect().length, Length::Repeated) && self.for_ns.is_none()
    }

    /// Returns whether the fault is a permanent change at 0 s. See [`Scenario::baseline_keeps_setup`].
    pub(crate) fn is_setup(&self) -> bool {
        self.at_ns == 0 && self.is_permanent() && !self.repeats_forever()
    }
}

impl Scenario {
    /// Returns the times of the scheduled faults.
    /// They can lie after the end of the run. The repeats of a `flap` are listed only up to `limit_ns`.
    pub(crate) fn fault_times(&self, limit_ns: Nanos) -> FaultTimes {
        let ticks = TimeGrid::new(self.engine.tick_ns, self.engine.quantum_ns);
        let round_up = |ns: Nanos| {
            ns.div_ceil(ticks.quantum_ns)
                .saturating_mul(ticks.quantum_ns)
        };
        let mut times = FaultTimes::default();
        if self.faults.is_empty() {
            return times;
        }
        let schedule = FaultSchedule::new(self, &ticks, limit_ns);
        let starts_ns = self.faults.iter().map(|fault| fault.at_ns);
        let changes_ns = starts_ns.chain(schedule.change_times_ns(ticks.quantum_ns));
        times.changes_ns.extend(changes_ns.map(round_up));
        let spans = schedule.temporary_ns.iter();
        times
            .temporary_ns
            .extend(spans.map(|span| round_up(span.start)..round_up(span.end)));
        times.changes_ns.sort_unstable();
        times.changes_ns.dedup();
        times
    }

    /// Returns the time of the last scheduled change, which may be after the end of the run. A fault
    /// that repeats forever counts with its start.
    pub(crate) fn last_change_ns(&self) -> Option<Nanos> {
        self.fault_times(0).changes_ns.pop()
    }
}
