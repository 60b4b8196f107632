//! The cores of one server, and the requests that compete for them.
//!
//! A request needs a core for the first part of its service time, and waits for the rest without
//! one. Requests take turns on the cores in time slices, oldest first.
//!
//! A fractional number of cores is a CPU limit as Linux enforces it (CFS bandwidth control).
//! Requests run at full speed until the quota of the current period is used up. No slice starts
//! after that until a new period brings enough quota.
//!
//! This module keeps no clock. The simulated servers and the emulated ones both drive it.

use std::collections::VecDeque;
use std::ops::Range;

use crate::util::time::{MILLISECOND, Nanos};

/// The period of a CPU limit. It is the default of Linux and Kubernetes (`cpu.cfs_period_us`).
pub(crate) const QUOTA_PERIOD_NS: Nanos = 100 * MILLISECOND;

/// The length of a time slice, as a multiple of the mean CPU time.
///
/// Threads share a core almost evenly, whereas an event loop never interrupts a request. Longer
/// slices underestimate the p99 of a measured JVM server (`validation/experiments/applications/jvm`).
/// Shorter ones overestimate that of event loops by more, and take longer to simulate.
const SLICE_FACTOR: f64 = 0.5;

/// The run parameters of a server's CPU.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct CpuParams {
    /// The CPU time that is available per unit of time.
    pub(crate) cores: f64,
    /// The fraction of each service time that needs a core, at most 1.
    pub(crate) share: f64,
    /// The longest time for which a request keeps a core while others wait.
    pub(crate) slice_ns: Nanos,
    /// The CPU time per [`QUOTA_PERIOD_NS`]. `None` for a whole number of cores.
    pub(crate) quota_ns: Option<Nanos>,
}

impl CpuParams {
    /// Derives the parameters from the mean CPU time and the mean service time on this server.
    pub(crate) fn new(cores: f64, cpu_ns: f64, service_ns: f64) -> Self {
        let quota_ns = (cores * QUOTA_PERIOD_NS as f64).round() as Nanos;
        Self {
            cores,
            share: (cpu_ns / service_ns).min(1.0),
            slice_ns: ((SLICE_FACTOR * cpu_ns) as Nanos).max(1),
            quota_ns: (cores.fract() > 0.0).then_some(quota_ns),
        }
    }

    /// Returns the CPU part of a service time. Both are at least 1 ns.
    pub(crate) fn cpu_part_ns(&self, service_ns: Nanos) -> Nanos {
        ((service_ns as f64 * self.share).round() as Nanos).clamp(1, service_ns)
    }

    /// Returns how long all cores together need for `cpu_ns` of CPU time.
    pub(crate) fn elapsed_ns(&self, cpu_ns: Nanos) -> Nanos {
        (cpu_ns as f64 / self.cores) as Nanos
    }
}

/// A request that has not finished its CPU part.
#[derive(Clone, Copy, Debug)]
struct Task<Id> {
    id: Id,
    /// The CPU time that it needs after the slices that have started.
    cpu_ns: Nanos,
    /// Its service time after the CPU part.
    rest_ns: Nanos,
    /// When it last joined the queue.
    queued_at_ns: Nanos,
    /// Its total time in the queue, without the current wait.
    waited_ns: Nanos,
}

/// What the owner of a [`Cpu`] must schedule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CpuAction<Id> {
    /// The request has a core. Call [`Cpu::end_slice`] after it has run for this long.
    Run(Id, Nanos),
    /// The quota is used up. Call [`Cpu::end_period`] at this time.
    Throttle(Nanos),
}

/// What a request does after a time slice.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SliceEnd {
    /// It needs more CPU time, and has joined the queue again.
    Preempted,
    /// Its CPU part is done.
    Done {
        /// The service time that remains, which may be 0.
        rest_ns: Nanos,
        /// The total time for which it waited for a core.
        waited_ns: Nanos,
    },
}

/// The cores of one server. `Id` identifies a request.
///
/// After each change, call [`Self::next_action`] until it returns `None`.
#[derive(Clone, Debug)]
pub struct Cpu<Id> {
    params: CpuParams,
    running: Vec<Task<Id>>,
    waiting: VecDeque<Task<Id>>,
    /// The total length of the next slices of the waiting requests.
    queued_ns: Nanos,
    /// The number of the period in which the latest slice started.
    period: u64,
    /// The quota used in that period. A slice is charged when it starts, and any excess is carried
    /// over to the next periods.
    used_quota_ns: Nanos,
    /// Whether a call of [`Self::end_period`] is due.
    is_throttled: bool,
    /// The period that [`Self::measured_busy_ns`] covers.
    window_ns: Range<Nanos>,
    /// The time up to which the busy times have been counted.
    counted_until_ns: Nanos,
    total_busy_ns: Nanos,
    measured_busy_ns: u128,
}

impl<Id: Copy + PartialEq> Cpu<Id> {
    /// Creates idle cores, whose utilization is measured within `window_ns`.
    pub const fn new(params: CpuParams, window_ns: Range<Nanos>) -> Self {
        Self {
            params,
            running: Vec::new(),
            waiting: VecDeque::new(),
            queued_ns: 0,
            period: 0,
            used_quota_ns: 0,
            is_throttled: false,
            window_ns,
            counted_until_ns: 0,
            total_busy_ns: 0,
            measured_busy_ns: 0,
        }
    }

    /// Queues a request. Its share of `service_ns` needs a core, and none of `extra_ns` does.
    pub fn submit(&mut self, id: Id, service_ns: Nanos, extra_ns: Nanos, at_ns: Nanos) {
        let cpu_ns = self.params.cpu_part_ns(service_ns);
        self.enqueue(Task {
            id,
            cpu_ns,
            rest_ns: service_ns - cpu_ns + extra_ns,
            queued_at_ns: at_ns,
            waited_ns: 0,
        });
    }

    fn enqueue(&mut self, task: Task<Id>) {
        self.queued_ns += self.next_slice_ns(&task);
        self.waiting.push_back(task);
    }

    fn dequeue(&mut self, index: usize) -> Option<Task<Id>> {
        let task = self.waiting.remove(index)?;
        self.queued_ns -= self.next_slice_ns(&task);
        Some(task)
    }

    fn next_slice_ns(&self, task: &Task<Id>) -> Nanos {
        task.cpu_ns.min(self.params.slice_ns)
    }

    /// Gives a free core to the next request. Returns `None` if there is nothing to schedule.
    #[inline]
    pub fn next_action(&mut self, at_ns: Nanos) -> Option<CpuAction<Id>> {
        if self.waiting.is_empty() || self.running.len() as f64 >= self.params.cores {
            return None;
        }

        if let Some(quota_ns) = self.params.quota_ns {
            let period = at_ns / QUOTA_PERIOD_NS;
            let new_quota_ns = (period - self.period).saturating_mul(quota_ns);
            self.used_quota_ns = self.used_quota_ns.saturating_sub(new_quota_ns);
            self.period = period;
            if self.used_quota_ns >= quota_ns {
                let was_throttled = std::mem::replace(&mut self.is_throttled, true);
                let end_ns = (period + 1) * QUOTA_PERIOD_NS;
                return (!was_throttled).then_some(CpuAction::Throttle(end_ns));
            }
        }

        let mut task = self.dequeue(0)?;
        let slice_ns = self.next_slice_ns(&task);
        task.cpu_ns -= slice_ns;
        task.waited_ns += at_ns - task.queued_at_ns;
        self.used_quota_ns = self.used_quota_ns.saturating_add(slice_ns);
        self.count_busy_time(at_ns);
        self.running.push(task);
        Some(CpuAction::Run(task.id, slice_ns))
    }

    /// Handles the end of the period that a [`CpuAction::Throttle`] announced.
    pub const fn end_period(&mut self) {
        self.is_throttled = false;
    }

    /// Ends the time slice of a request. Returns `None` if the request has no core.
    #[inline]
    pub fn end_slice(&mut self, id: Id, at_ns: Nanos) -> Option<SliceEnd> {
        let task = self.release_core(id, at_ns)?;
        if task.cpu_ns == 0 {
            return Some(SliceEnd::Done {
                rest_ns: task.rest_ns,
                waited_ns: task.waited_ns,
            });
        }
        self.enqueue(Task {
            queued_at_ns: at_ns,
            ..task
        });
        Some(SliceEnd::Preempted)
    }

    fn release_core(&mut self, id: Id, at_ns: Nanos) -> Option<Task<Id>> {
        let index = self.running.iter().position(|task| task.id == id)?;
        self.count_busy_time(at_ns);
        Some(self.running.swap_remove(index))
    }

    /// Removes a request, if it has a core or waits for one.
    pub(crate) fn cancel(&mut self, id: Id, at_ns: Nanos) {
        if self.release_core(id, at_ns).is_none()
            && let Some(index) = self.waiting.iter().position(|task| task.id == id)
        {
            self.dequeue(index);
        }
    }

    /// Drops all requests after a crash. The next process starts with a full quota.
    pub fn reset(&mut self, at_ns: Nanos) {
        self.count_busy_time(at_ns);
        self.running.clear();
        self.waiting.clear();
        self.queued_ns = 0;
        self.used_quota_ns = 0;
    }

    /// Iterates over the requests that wait for a core.
    pub(crate) fn waiting(&self) -> impl Iterator<Item = Id> {
        self.waiting.iter().map(|task| task.id)
    }

    /// Estimates how long a new request would wait for a core: until each waiting request has had
    /// one slice.
    pub fn queue_delay_ns(&self) -> Nanos {
        self.params.elapsed_ns(self.queued_ns)
    }

    fn count_busy_time(&mut self, at_ns: Nanos) {
        let from_ns = self.counted_until_ns;
        let running = self.running.len() as u64;
        let Range { start, end } = self.window_ns;
        let measured_ns = at_ns.min(end).saturating_sub(from_ns.max(start));
        self.measured_busy_ns += u128::from(running) * u128::from(measured_ns);
        self.total_busy_ns += running * (at_ns - from_ns);
        self.counted_until_ns = at_ns;
    }

    /// Returns the CPU time that was used within the window, up to `at_ns`.
    pub(crate) fn measured_busy_ns(&mut self, at_ns: Nanos) -> u128 {
        self.count_busy_time(at_ns);
        self.measured_busy_ns
    }

    /// Returns the CPU time from the start of the run to `at_ns`, divided by the number of cores.
    pub(crate) fn busy_per_core_ns(&self, at_ns: Nanos) -> Nanos {
        let uncounted_ns = self.running.len() as u64 * at_ns.saturating_sub(self.counted_until_ns);
        self.params.elapsed_ns(self.total_busy_ns + uncounted_ns)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use CpuAction::{Run, Throttle};

    const MS: Nanos = MILLISECOND;

    /// Returns cores on which a mean request takes 160 ms, of which 40 ms need a core.
    fn cpu(cores: f64) -> Cpu<char> {
        Cpu::new(CpuParams::new(cores, 40e6, 160e6), 0..Nanos::MAX)
    }

    #[test]
    fn a_long_request_gives_up_its_core_after_half_the_mean_cpu_time() {
        let mut cpu = cpu(1.0);
        cpu.submit('a', 100 * MS, 0, 0);
        cpu.submit('b', 80 * MS, 7, 0);
        assert_eq!(cpu.next_action(0), Some(Run('a', 20 * MS)));
        assert_eq!((cpu.next_action(0), cpu.queue_delay_ns()), (None, 20 * MS));
        assert_eq!(cpu.end_slice('a', 20 * MS), Some(SliceEnd::Preempted));
        assert_eq!(cpu.next_action(20 * MS), Some(Run('b', 20 * MS)));
        let done = SliceEnd::Done {
            rest_ns: 60 * MS + 7,
            waited_ns: 20 * MS,
        };
        assert_eq!(cpu.end_slice('b', 40 * MS), Some(done));
        assert_eq!(cpu.next_action(40 * MS), Some(Run('a', 5 * MS)));
        assert_eq!(cpu.end_slice('b', 41 * MS), None);
        assert_eq!(cpu.measured_busy_ns(41 * MS), u128::from(41 * MS));
    }

    /// The quota is 15 ms per period, so the second slice overdraws it by 5 ms.
    #[test]
    fn a_cpu_limit_throttles_until_the_next_period() {
        let mut cpu = cpu(0.15);
        for id in ['a', 'b', 'c', 'd'] {
            cpu.submit(id, 40 * MS, 0, 0);
        }
        let mut run = |id, at_ms: Nanos| {
            cpu.end_period();
            assert_eq!(cpu.next_action(at_ms * MS), Some(Run(id, 10 * MS)));
            cpu.end_slice(id, (at_ms + 10) * MS);
            cpu.clone().next_action((at_ms + 10) * MS)
        };
        assert_eq!(run('a', 0), Some(Run('b', 10 * MS)));
        assert_eq!(run('b', 10), Some(Throttle(100 * MS)));
        assert_eq!(run('c', 100), Some(Throttle(200 * MS)));
        assert_eq!(run('d', 200), None);
    }
}
