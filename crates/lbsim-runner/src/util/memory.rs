//! Finds out how much memory this process may use.
//!
//! The limit is the lowest of the machine's memory, the cgroup limits and half of `ulimit -v`.

use std::fs;
use std::sync::LazyLock;

use sim_core::settings::reader::MemoryLimit;
use sim_core::util::format::format_bytes;
use sysinfo::{MemoryRefreshKind, ProcessRefreshKind, ProcessesToUpdate, System};

/// A snapshot of the memory that is available to this process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AvailableMemory {
    /// The memory of the machine, or the limit of the process if that is lower.
    pub total_bytes: u64,
    /// The part of `total_bytes` that is not in use.
    pub free_bytes: u64,
    /// The resident memory of this process.
    pub used_bytes: u64,
    /// Whether `total_bytes` is half of `ulimit -v`, because that is the lowest limit.
    is_half_of_ulimit: bool,
}

impl AvailableMemory {
    /// Returns the memory that is available right now, or `None` if the operating system does not
    /// report it.
    pub fn now() -> Option<Self> {
        let process_id = sysinfo::get_current_pid().ok()?;
        let only_memory = ProcessRefreshKind::nothing().without_tasks().with_memory();
        let mut system = System::new().ok()?;
        system.refresh_memory_specifics(MemoryRefreshKind::nothing().with_ram());
        system.refresh_processes_specifics(
            ProcessesToUpdate::Some(&[process_id]),
            false,
            only_memory,
        );
        let process = system.process(process_id)?;

        let mut memory = Self::from_readings(
            system.total_memory(),
            system.available_memory(),
            process.memory(),
        )?;
        if let Some(group) = process.cgroup_limits().or_else(|| system.cgroup_limits()) {
            // `free_memory` would count the page cache as used, although the kernel reclaims it.
            memory.limit(group.total_memory, group.rss);
        }
        if let Some(limit) = read_proc_number("limits", "Max address space") {
            memory.limit_address_space(limit);
        }
        Some(memory)
    }

    /// Formats `total_bytes` for an error. If that value is half of `ulimit -v`, the text says so, because
    /// the user would not recognize the limit otherwise.
    pub(crate) fn describe_total(&self) -> String {
        let total = format_bytes(self.total_bytes);
        if self.is_half_of_ulimit {
            return format!("{total} (half of `ulimit -v`)");
        }
        total
    }

    /// Returns `None` if the total or the free memory is 0. That is what `sysinfo` returns for a value
    /// that it cannot read, and a missing value must not refuse a run.
    fn from_readings(total_bytes: u64, free_bytes: u64, used_bytes: u64) -> Option<Self> {
        if total_bytes == 0 || free_bytes == 0 {
            return None;
        }
        Some(Self {
            total_bytes,
            free_bytes,
            used_bytes,
            is_half_of_ulimit: false,
        })
    }

    /// Lowers the total and the free memory to fit a `ulimit -v` of `bytes`.
    fn limit_address_space(&mut self, bytes: u64) {
        let previous_bytes = self.total_bytes;
        // `ulimit -v` also counts memory that is reserved but unused. A vector reserves up to
        // twice what it uses, so rely on only half of the limit.
        self.limit(bytes / 2, self.used_bytes);
        self.is_half_of_ulimit = self.total_bytes < previous_bytes;
    }

    /// Lowers the total and the free memory to fit a limit of `bytes`, of which `used_bytes` are in
    /// use. A limit of 0 is ignored, because no process could run under that limit.
    fn limit(&mut self, bytes: u64, used_bytes: u64) {
        if bytes == 0 {
            return;
        }
        self.total_bytes = self.total_bytes.min(bytes);
        self.free_bytes = self.free_bytes.min(bytes.saturating_sub(used_bytes));
    }
}

/// Returns the most memory that this process may use, or `None` if the operating system does not report it.
/// Only the first call asks the system.
pub(crate) fn memory_limit() -> Option<&'static MemoryLimit> {
    static LIMIT: LazyLock<Option<MemoryLimit>> = LazyLock::new(|| {
        let memory = AvailableMemory::now()?;
        Some(MemoryLimit {
            bytes: memory.total_bytes,
            description: memory.describe_total(),
        })
    });
    LIMIT.as_ref()
}

/// Returns the peak resident memory of this process. Only Linux reports it.
pub fn peak_bytes() -> Option<u64> {
    read_proc_number("status", "VmHWM:").map(|kib| kib * 1_024)
}

/// Returns the number after `label` in a file of Linux's `/proc/self`, for what `sysinfo` lacks.
fn read_proc_number(file: &str, label: &str) -> Option<u64> {
    let text = fs::read_to_string(format!("/proc/self/{file}")).ok()?;
    let line = text.lines().find_map(|line| line.strip_prefix(label))?;
    line.split_whitespace().next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reading_of_zero_counts_as_no_reading() {
        assert_eq!(AvailableMemory::from_readings(0, 1, 1), None);
        assert_eq!(AvailableMemory::from_readings(1, 0, 1), None);
        assert!(AvailableMemory::from_readings(1, 1, 0).is_some());
    }

    #[test]
    fn an_error_names_ulimit_only_if_that_is_the_lowest_limit() {
        for (ulimit, expected) in [(14, "7 bytes (half of `ulimit -v`)"), (16, "8 bytes")] {
            let mut memory = AvailableMemory::from_readings(8, 4, 1).expect("no zero");
            memory.limit_address_space(ulimit);
            assert_eq!(memory.describe_total(), expected);
        }
    }

    #[test]
    fn the_lowest_limit_applies_unless_it_is_zero() {
        for (limit, used, expected) in [
            (9, 1, (8, 4)),
            (6, 1, (6, 4)),
            (3, 1, (3, 2)),
            (1, 2, (1, 0)),
            (0, 1, (8, 4)),
        ] {
            let mut memory = AvailableMemory::from_readings(8, 4, 1).expect("no zero");
            memory.limit(limit, used);
            assert_eq!((memory.total_bytes, memory.free_bytes), expected, "{limit}");
        }
    }
}
