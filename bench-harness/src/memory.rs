//! How much memory there is: that of the machine, of the control group, or what `ulimit -v` leaves. Known on Linux only.

use std::fs;
use std::path::{Path, PathBuf};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Memory {
    /// The machine's memory, or a lower limit of the process [bytes].
    pub total_bytes: u64,
    /// Of that, what is not in use [bytes].
    pub free_bytes: u64,
}

impl Memory {
    /// What there is now; `None` where the system does not tell.
    pub fn now() -> Option<Self> {
        Self::below(Path::new("/"))
    }

    /// The same as [`Memory::now`], with `root` in place of `/`.
    fn below(root: &Path) -> Option<Self> {
        let text = fs::read_to_string(root.join("proc/meminfo")).ok()?;
        let mut memory = Self {
            total_bytes: line_bytes(&text, "MemTotal:")?,
            free_bytes: line_bytes(&text, "MemAvailable:").or(line_bytes(&text, "MemFree:"))?,
        };
        let first = |group: &Path, names: [&str; 2]| {
            names.iter().find_map(|name| {
                fs::read_to_string(group.join(name))
                    .ok()?
                    .trim()
                    .parse::<u64>()
                    .ok()
            })
        };
        for group in groups(root) {
            if let Some(limit) = first(&group, ["memory.max", "memory.limit_in_bytes"]) {
                let used = first(&group, ["memory.current", "memory.usage_in_bytes"]).unwrap_or(0);
                memory.limit(limit, used.saturating_sub(cached_bytes(&group)));
            }
        }
        if let Some(limit) = address_space(root) {
            // A list that grows reserves up to twice what it holds.
            memory.limit(limit / 2, status_bytes(root, "VmRSS:").unwrap_or(0));
        }
        Some(memory)
    }

    fn limit(&mut self, bytes: u64, used_bytes: u64) {
        self.total_bytes = self.total_bytes.min(bytes);
        self.free_bytes = self.free_bytes.min(bytes.saturating_sub(used_bytes));
    }
}

/// Parts of files that a control group holds, and gives back when memory is needed [bytes].
fn cached_bytes(group: &Path) -> u64 {
    let text = fs::read_to_string(group.join("memory.stat")).unwrap_or_default();
    let is_cache = |name| ["inactive_file", "active_file"].contains(&name);
    let values = text.lines().filter_map(|line| line.split_once(' '));
    values
        .filter(|(name, _)| is_cache(name))
        .filter_map(|(_, value)| value.parse::<u64>().ok())
        .sum()
}

/// Most that the process may reserve, as `ulimit -v` sets it [bytes]; `None`: no limit.
fn address_space(root: &Path) -> Option<u64> {
    let text = fs::read_to_string(root.join("proc/self/limits")).ok()?;
    let line = text
        .lines()
        .find_map(|line| line.strip_prefix("Max address space"))?;
    line.split_whitespace().next()?.parse().ok()
}

/// A number of KiB in a line of `/proc/meminfo` or `/proc/self/status`, in bytes.
fn line_bytes(text: &str, name: &str) -> Option<u64> {
    let line = text.lines().find_map(|line| line.strip_prefix(name))?;
    let kib: u64 = line.trim().strip_suffix("kB")?.trim().parse().ok()?;
    kib.checked_mul(1_024)
}

/// The control groups of this process, innermost first. Each may have a limit. In a container only the root may exist.
fn groups(root: &Path) -> Vec<PathBuf> {
    let text = fs::read_to_string(root.join("proc/self/cgroup")).unwrap_or_default();
    let mut groups = Vec::new();
    for line in text.lines() {
        let [_, kinds, path] = line.splitn(3, ':').collect::<Vec<_>>()[..] else {
            continue;
        };
        let folder = match kinds {
            "" => root.join("sys/fs/cgroup"),
            _ if kinds.split(',').any(|kind| kind == "memory") => root.join("sys/fs/cgroup/memory"),
            _ => continue,
        };
        let around = Path::new(path.trim_start_matches('/')).ancestors();
        groups.extend(around.map(|group| folder.join(group)));
    }
    groups
}

fn status_bytes(root: &Path, name: &str) -> Option<u64> {
    line_bytes(
        &fs::read_to_string(root.join("proc/self/status")).ok()?,
        name,
    )
}

/// The most memory this process has ever held [bytes]; `None` where the system does not tell.
pub fn peak_bytes() -> Option<u64> {
    status_bytes(Path::new("/"), "VmHWM:")
}

/// The memory that this process holds [bytes].
pub fn used_bytes() -> Option<u64> {
    status_bytes(Path::new("/"), "VmRSS:")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_is_what_is_stated() {
        let cases: toml::Table = include_str!("memory.toml").parse().expect("TOML");
        for (name, case) in &cases {
            let root = tempfile::tempdir().expect("a folder");
            assert_eq!(Memory::below(root.path()), None);
            let meminfo = "MemTotal:  8388608 kB\nMemFree: 10 kB\nMemAvailable:  4194304 kB\n";
            let files = case.as_table().expect("a table").iter();
            let files = files.filter_map(|(path, text)| Some((&**path, text.as_str()?)));
            for (path, text) in files.chain([("proc/meminfo", meminfo)]) {
                let path = root.path().join(path);
                fs::create_dir_all(path.parent().expect("below the root")).expect("a folder");
                fs::write(path, text).expect("a file");
            }
            let memory = Memory::below(root.path()).expect("memory");
            let gib = [memory.total_bytes, memory.free_bytes].map(|bytes| bytes >> 30);
            assert_eq!(
                case["gib"],
                gib.map(u64::cast_signed).to_vec().into(),
                "{name}"
            );
        }
    }
}
