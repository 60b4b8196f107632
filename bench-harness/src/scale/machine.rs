//! The machine and the build on which a recording was made: the content of `machine.json`.

use std::{fs, thread};

use lbsim_runner::plan::identity::{COMMIT, ENGINE};
use serde::Serialize;

/// The properties of the machine and the build that affect measured times.
#[derive(Debug, Serialize)]
pub struct Machine {
    /// The model name of the processor. Known on Linux only.
    cpu: Option<String>,
    cores: u32,
    target: &'static str,
    compiler: &'static str,
    /// Whether this is a release build. Times from other builds are not meaningful.
    release: bool,
    /// The version of lbsim and a digest of the source of its engine.
    engine: &'static str,
    /// The value of `LBSIM_COMMIT` at build time, if it was set.
    commit: Option<&'static str>,
}

impl Machine {
    /// Describes the current machine and build.
    pub fn detect() -> Self {
        let cpuinfo = fs::read_to_string("/proc/cpuinfo").unwrap_or_default();
        let model = cpuinfo
            .lines()
            .find_map(|line| line.strip_prefix("model name")?.split_once(':'));
        Self {
            cpu: model.map(|(_, name)| name.trim().to_owned()),
            cores: cores(),
            target: env!("LBSIM_TARGET"),
            compiler: env!("LBSIM_RUSTC"),
            release: !cfg!(debug_assertions),
            engine: ENGINE,
            commit: COMMIT,
        }
    }
}

/// Returns the number of threads that this process can run in parallel.
pub fn cores() -> u32 {
    thread::available_parallelism().map_or(1, |cores| cores.get() as u32)
}
