//! The cores of a server, in the reference engine.

use std::collections::VecDeque;

use super::events::{Event, Events};
use super::server::{Attempt, Server};
use crate::model::cpu::{CpuParams, QUOTA_PERIOD_NS};
use crate::server::window_overlap_ns;
use crate::util::time::Nanos;

/// A server's cores. Attempts are identified by their admission numbers.
#[derive(Default)]
pub(crate) struct Cores {
    /// The attempts that wait for a core, each with the time at which it began to wait.
    pub(crate) queue: VecDeque<(u64, Nanos)>,
    /// The attempts that have a core, each with the time at which it got it.
    running: Vec<(u64, Nanos)>,
    /// The start and the end of every slice that has ended.
    past_slices_ns: Vec<(Nanos, Nanos)>,
    /// The total length of `past_slices_ns`, which is too slow to sum for every response.
    past_busy_ns: Nanos,
    /// The CPU time that was charged and that no past period has paid for.
    pub(crate) charged_ns: Nanos,
    /// The number of periods whose quota has been deducted from `charged_ns`.
    past_periods: u64,
}

impl Server<'_> {
    /// Returns the parameters of the CPU, if the server has `cores`.
    pub(crate) fn cpu(&self) -> Option<CpuParams> {
        self.group.behavior.as_ref()?.cpu
    }

    fn in_service(&mut self, admission: u64) -> &mut Attempt {
        let mut active = self.active.iter_mut();
        let attempt = active.find(|attempt| attempt.admission == admission);
        attempt.expect("an attempt leaves the cores when it leaves its worker")
    }

    /// Starts time slices while a core is free and the quota lasts.
    pub(crate) fn start_slices(&mut self, events: &mut Events) {
        let Some(cpu) = self.cpu() else {
            return;
        };
        let now_ns = events.now_ns;

        let quota_ns = cpu.quota_ns.unwrap_or(Nanos::MAX);
        while self.cores.past_periods < now_ns / QUOTA_PERIOD_NS {
            self.cores.past_periods += 1;
            self.cores.charged_ns = self.cores.charged_ns.saturating_sub(quota_ns);
        }

        while self.cores.running.len() < cpu.cores.ceil() as usize
            && let Some(&(admission, since_ns)) = self.cores.queue.front()
        {
            if self.cores.charged_ns >= quota_ns {
                let next_period_ns = (self.cores.past_periods + 1) * QUOTA_PERIOD_NS;
                return events.add(next_period_ns, Event::NewQuota { server: self.id });
            }

            self.cores.queue.pop_front();
            self.cores.running.push((admission, now_ns));
            let attempt = self.in_service(admission);
            let slice_ns = attempt.cpu_ns.min(cpu.slice_ns);
            attempt.cpu_ns -= slice_ns;
            attempt.core_wait_ns += now_ns - since_ns;
            self.cores.charged_ns += slice_ns;
            self.schedule_completion(admission, slice_ns, events);
        }
    }

    /// Takes an attempt off its core or out of the queue. Returns whether it had a core.
    pub(crate) fn leave_cores(&mut self, admission: u64, at_ns: Nanos) -> bool {
        let cores = &mut self.cores;
        cores.queue.retain(|(other, _)| *other != admission);
        let index = cores.running.iter().position(|slice| slice.0 == admission);
        if let Some(index) = index {
            let (_, start_ns) = cores.running.remove(index);
            cores.past_slices_ns.push((start_ns, at_ns));
            cores.past_busy_ns += at_ns - start_ns;
        }
        index.is_some()
    }

    /// Ends an attempt's time slice, if it is in one. Returns whether its service continues.
    pub(crate) fn end_slice(&mut self, admission: u64, events: &mut Events) -> bool {
        if !self.leave_cores(admission, events.now_ns) {
            return false;
        }
        let Attempt {
            cpu_ns, rest_ns, ..
        } = *self.in_service(admission);
        if cpu_ns > 0 {
            self.cores.queue.push_back((admission, events.now_ns));
        } else if rest_ns > 0 {
            self.schedule_completion(admission, rest_ns, events);
        }
        self.start_slices(events);
        cpu_ns > 0 || rest_ns > 0
    }

    /// Returns how long a health check waits for a core.
    pub(crate) fn core_delay_ns(&self) -> Nanos {
        let Some(cpu) = self.cpu() else { return 0 };
        let waiting = self.active.iter().filter(|a| self.cores.is_waiting(a));
        cpu.elapsed_ns(waiting.map(|a| a.cpu_ns.min(cpu.slice_ns)).sum())
    }

    /// Iterates over the start and the end of all slices up to `at_ns`.
    fn slices_ns(&self, at_ns: Nanos) -> impl Iterator<Item = (Nanos, Nanos)> {
        let current = self.cores.running.iter().map(move |slice| (slice.1, at_ns));
        current.chain(self.cores.past_slices_ns.iter().copied())
    }

    /// Returns the CPU time up to `at_ns` divided by the number of cores, if the server has `cores`.
    pub(crate) fn busy_per_core_ns(&self, at_ns: Nanos) -> Option<Nanos> {
        let cpu = self.cpu()?;
        let running = self.cores.running.iter();
        let running_ns: Nanos = running.map(|(_, start_ns)| at_ns - start_ns).sum();
        Some(cpu.elapsed_ns(self.cores.past_busy_ns + running_ns))
    }

    /// Returns the CPU time within the measurement window, up to `at_ns`.
    pub(crate) fn cpu_busy_ns(&self, at_ns: Nanos) -> u128 {
        self.slices_ns(at_ns)
            .map(|(start_ns, end_ns)| u128::from(window_overlap_ns(self.params, start_ns, end_ns)))
            .sum()
    }
}

impl Cores {
    /// Returns whether the attempt waits for a core.
    pub(crate) fn is_waiting(&self, attempt: &Attempt) -> bool {
        self.queue.iter().any(|entry| entry.0 == attempt.admission)
    }
}
