//! Tells whether a measurement had to share the CPU with other work. Works on Linux only.

use std::time::Duration;
use std::{fs, thread};

/// The machine counts as loaded if a run's [`CpuTime::share_since`] is below this. Its time is then
/// at least a quarter too long, which is more than most repeats differ on an idle machine.
pub const MIN_CPU_SHARE: f64 = 0.8;

/// Returns whether a run with this [`CpuTime::share_since`] was slowed by other work.
pub fn is_loaded(cpu_share: f64) -> bool {
    cpu_share < MIN_CPU_SHARE
}

/// What the scheduler has counted for all threads of this process.
#[derive(Clone, Copy, Debug, Default)]
pub struct CpuTime {
    /// The time on a core.
    running_ns: u64,
    /// The time in which a thread was ready to run, but had no core.
    waiting_ns: u64,
}

impl CpuTime {
    /// Returns the current values, or `None` if the system does not provide them.
    pub fn now() -> Option<Self> {
        // The count of a running thread can be several milliseconds old. Sleeping updates it.
        thread::sleep(Duration::from_micros(1));
        let mut total = Self::default();
        for task in fs::read_dir("/proc/self/task").ok()? {
            let text = fs::read_to_string(task.ok()?.path().join("schedstat")).ok()?;
            let mut fields = text.split(' ');
            total.running_ns += fields.next()?.parse::<u64>().ok()?;
            total.waiting_ns += fields.next()?.parse::<u64>().ok()?;
        }
        // A kernel that does not count writes zeros.
        (total.running_ns > 0).then_some(total)
    }

    /// Returns the CPU time since `start`, as a share of the CPU time that the process could have
    /// used in that `wall` time. On an idle machine, it is 1.
    ///
    /// One thread could have used the wall time. Several threads also sleep while they wait for each
    /// other, so they could have used the time in which they were running or ready to run.
    pub fn share_since(self, start: Self, wall: Duration) -> f64 {
        let running_ns = self.running_ns.saturating_sub(start.running_ns) as f64;
        let waiting_ns = self.waiting_ns.saturating_sub(start.waiting_ns) as f64;
        running_ns / (running_ns + waiting_ns).max(wall.as_nanos() as f64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_machine_is_loaded_if_a_run_gets_less_than_80_percent_of_the_cpu() {
        let after = |running_ns: u64, waiting_ns: u64| CpuTime {
            running_ns: 7_000 + running_ns,
            waiting_ns: 3_000 + waiting_ns,
        };
        for (case, running_ns, waiting_ns, expected) in [
            ("one thread at the limit", 800, 200, false),
            ("one thread below the limit", 799, 201, true),
            ("a hypervisor takes the core", 799, 0, true),
            ("the second thread mostly sleeps", 1_100, 0, false),
            ("two threads at the limit", 1_600, 400, false),
            ("two threads below the limit", 1_599, 401, true),
            ("two threads share one core", 1_000, 900, true),
        ] {
            let wall = Duration::from_micros(1);
            let share = after(running_ns, waiting_ns).share_since(after(0, 0), wall);
            assert_eq!(is_loaded(share), expected, "{case}: {share}");
        }
    }
}
