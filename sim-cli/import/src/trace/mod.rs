//! Recorded requests: logs, and any CSV file.

mod formats; // what the lines hold
pub(crate) mod log; // logs of load balancers and services
mod order; // requests in order of arrival
pub(crate) mod reader; // the lines of a file
mod replay; // window, scale, loop
mod times; // times as text
mod wrapped; // logs inside other files

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};

use sim_core::base::time::{Nanos, seconds};
use sim_core::config::TraceConfig;
use sim_core::model::arrivals::TraceSource;

pub use formats::hash;
use order::Sorted;
use reader::TraceFile;
pub use reader::{SkippedLines, Source};
use replay::Replay;

/// Requests from which the rate of a trace is measured: less than a second.
const MEASURED_MAX: u64 = 1_000_000;

/// Opens a file by its path.
pub type Open = fn(&Path) -> io::Result<Source>;

/// The traces of a command. Each run reads its file line by line. Only files whose lines are not in order of arrival
/// are read into memory, once for all runs.
pub struct Traces {
    open: Open,
    /// `None`: the lines are in order.
    sorted: Mutex<BTreeMap<String, Option<Arc<Sorted>>>>,
    skipped: reader::Report,
}

impl Traces {
    pub fn new(open: Open) -> Self {
        Self {
            open,
            sorted: Mutex::default(),
            skipped: reader::Report::default(),
        }
    }

    /// Opens `path`, which is `config.file` relative to the working directory.
    pub fn open(&self, path: &Path, config: &TraceConfig) -> Result<Box<dyn TraceSource>, String> {
        let (path, report) = (path.to_owned(), Arc::clone(&self.skipped));
        let file = TraceFile {
            open: self.open,
            path,
            config: config.clone(),
            report,
        };
        let sorted = self.sorted(&file)?;
        if sorted.is_none() && config.states_tokens() {
            let file = &config.file;
            return Err(format!(
                "{file}: prompts are read before the run: write them to a file first"
            ));
        }
        Ok(Box::new(Replay::new(file, sorted)?))
    }

    /// Arrivals a second in a run that ends at `end_ns`, before the trace is scaled; `None` if it can be read only once.
    pub fn rate(
        &self,
        path: &Path,
        config: &TraceConfig,
        end_ns: Nanos,
    ) -> Result<Option<f64>, String> {
        if is_pipe(path) {
            return Ok(None);
        }
        let mut trace = self.open(path, config)?;
        let (mut count, mut last_ns) = (0, end_ns);
        while let Some(record) = trace.next()? {
            if count == 0 {
                config.check_start(record.at_ns, end_ns)?;
            }
            if record.at_ns >= end_ns || count == MEASURED_MAX {
                last_ns = last_ns.min(record.at_ns);
                break;
            }
            count += 1;
        }
        Ok(Some(count as f64 / seconds(last_ns) / config.scale_rate))
    }

    pub fn skipped(&self) -> Vec<SkippedLines> {
        self.skipped
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .values()
            .cloned()
            .collect()
    }

    fn sorted(&self, file: &TraceFile) -> Result<Option<Arc<Sorted>>, String> {
        let TraceFile { path, config, .. } = file;
        if is_pipe(path) {
            return Ok(None);
        }
        let name = format!(
            "{} {:?} {:?}",
            path.display(),
            config.format,
            config.window_ns
        );
        // Other runs wait for the first one instead of sorting the file again.
        let mut known = self.sorted.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(sorted) = known.get(&name) {
            return Ok(sorted.clone());
        }
        let sorted = Sorted::load(file)?.map(Arc::new);
        known.insert(name, sorted.clone());
        Ok(sorted)
    }
}

/// Whether a file can be read only once.
fn is_pipe(path: &Path) -> bool {
    path.exists() && !path.is_file() && !path.is_dir()
}

#[cfg(test)]
mod tests;
