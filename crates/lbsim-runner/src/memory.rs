//! Finds out how much memory this process may use.
//!
//! The limit is the lowest of the machine's memory, the cgroup limits and half of `ulimit -v`.

use std::fs;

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
}

impl AvailableMemory {
    /// Returns the memory that is available right now, or `None` if the operating system does not
    /// report it.
    pub fn now() -> Option<Self> {
        let (mut system, id) = (System::new().ok()?, sysinfo::get_current_pid().ok()?);
        system.refresh_memory_specifics(MemoryRefreshKind::nothing().with_ram());
        let only_memory = ProcessRefreshKind::nothing().without_tasks().with_memory();
        system.refresh_processes_specifics(ProcessesToUpdate::Some(&[id]), false, only_memory);
        let process = system.process(id)?;
        let mut memory = Self {
            total_bytes: Some(system.total_memory()).filter(|bytes| *bytes > 0)?,
            free_bytes: system.available_memory(),
            used_bytes: process.memory(),
        };
        if let Some(group) = process.cgroup_limits().or_else(|| system.cgroup_limits()) {
            // `free_memory` would count the page cache as used, although the kernel reclaims it.
            memory.limit(group.total_memory, group.rss);
        }
        if let Some(limit) = read_proc_number("limits", "Max address space") {
            // `ulimit -v` also counts memory that is reserved but unused. A vector reserves up to
            // twice what it uses, so rely on only half of the limit.
            memory.limit(limit / 2, memory.used_bytes);
        }
        Some(memory)
    }

    /// Lowers the total and the free memory to fit a limit of `bytes`, of which `used_bytes` are in
    /// use.
    fn limit(&mut self, bytes: u64, used_bytes: u64) {
        self.total_bytes = self.total_bytes.min(bytes);
        self.free_bytes = self.free_bytes.min(bytes.saturating_sub(used_bytes));
    }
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
