//! Finds a scenario and reads it.

use std::io;
use std::path::{Path, PathBuf};

use bench_harness::error::Checked;
use bench_harness::files::{self, cannot_read};
use bench_harness::memory::Memory;
use lbsim_import::trace::Traces;
use sim_core::config::{Arrivals, Check, ConfigError, Scenario, Source, TokenCounts};
use sim_core::document::nearest;
use sim_core::report::METRICS;
use sim_core::report::memory;

use crate::custom_policies;

/// Keys, and the values that replace those of a file.
pub type Overrides = [(String, String)];

/// The path of what the user names: a file, or else a sample in one of these folders.
pub fn find(named: PathBuf, folders: &[&str]) -> Result<PathBuf, String> {
    // `-` is standard input.
    if named == Path::new("-") || named.exists() && !named.is_dir() {
        return Ok(named);
    }
    let name = named.to_str().unwrap_or_default();
    folders
        .iter()
        .find_map(|folder| files::sample(folder, name))
        .ok_or_else(|| {
            let samples = folders.iter().flat_map(|folder| files::samples(folder));
            let names: Vec<&str> = samples.map(|sample| sample.name).collect();
            let meant = nearest(name, &names).map(|meant| format!(": did you mean {meant}?"));
            let meant = meant.unwrap_or_else(|| ", see `lbsim list samples`".to_owned());
            format!("there is no such file, nor a sample of that name{meant}")
        })
}

pub fn parse_override(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((key, value)) if !key.trim().is_empty() => {
            Ok((key.trim().to_owned(), value.trim().to_owned()))
        }
        _ => Err("write KEY=VALUE, for example nodes.count=16".into()),
    }
}

/// The text of a scenario or sweep file; `-` is standard input.
pub fn read(file: &Path) -> Result<String, String> {
    let is_stdin = file == Path::new("-");
    let text = if is_stdin {
        io::read_to_string(io::stdin())
    } else {
        files::read(file)
    };
    text.map_err(|error| cannot_read(file, &error))
}

/// What a user calls a file.
pub fn name(file: &Path) -> String {
    let sample = file.file_stem().filter(|_| files::is_inside(file));
    sample.map_or(file, Path::new).display().to_string()
}

pub fn is_sweep(text: &str) -> bool {
    has_any(text, &["base", "axes"])
}

/// Whether a TOML text has one of these keys at its top.
pub fn has_any(text: &str, keys: &[&str]) -> bool {
    let table = text.parse::<toml::Table>().unwrap_or_default();
    keys.iter().any(|key| table.contains_key(*key))
}

/// Reads a scenario that can run on this computer. `read` returns the text of a file that it names.
pub fn parse(
    text: &str,
    overrides: &Overrides,
    read: &dyn Fn(&str) -> Result<String, String>,
    check: &Check<'_>,
) -> Checked<Scenario> {
    let metrics: Vec<&str> = METRICS.iter().map(|metric| metric.name).collect();
    let memory = Memory::now();
    let fits = |scenario: &Scenario| {
        let shortage = memory.and_then(|memory| memory::error(scenario, memory.total_bytes));
        shortage.or_else(|| check(scenario))
    };
    let (metrics, check, custom) = (Some(&metrics[..]), Some(&fits as _), custom_policies());
    Source {
        text,
        overrides,
        read,
        metrics,
        check,
        custom,
    }
    .parse()
}

/// The scenario of `file` with the rate of its trace, and mean lengths of prompts: so the load and the
/// memory that it needs are known before it runs.
pub fn measured(mut scenario: Scenario, file: &Path, traces: &Traces) -> Checked<Scenario> {
    if let Arrivals::Trace(trace) = &mut scenario.workload.arrivals {
        let path = file.with_file_name(&trace.file);
        let rate = traces.rate(&path, trace, scenario.duration_ns);
        let unread = |error| format!("cannot read the trace: {error}");
        let unread = |error| vec![ConfigError::new("workload.arrivals.trace", unread(error))];
        trace.rate = trace.rate.or(rate.map_err(unread)?);
        if trace.states_tokens() {
            let prompts = traces.open(&path, trace).map_err(unread)?.prompts();
            scenario.workload.tokens = Some(TokenCounts::mean_of(&prompts));
        }
        scenario.expect_calls();
    }
    let wrong = Memory::now().and_then(|memory| memory::error(&scenario, memory.total_bytes));
    wrong.map_or(Ok(scenario), |wrong| Err(vec![wrong]))
}
