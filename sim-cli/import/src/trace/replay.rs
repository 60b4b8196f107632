//! A trace as a run uses it: the window starts at time 0, is scaled, and repeats if it is a loop.

use std::sync::Arc;

use sim_core::base::time::{Nanos, seconds};
use sim_core::config::TraceConfig;
use sim_core::model::arrivals::{TraceRecord, TraceSource};
use sim_core::model::key_parts::RecordedPrompt;
use sim_core::model::trace::TimeOrigin;

use super::order::{Requests, Sorted, requests};
use super::reader::TraceFile;

/// Requests that may arrive at one moment. Tests need no million of them.
const AT_ONCE_MAX: u64 = if cfg!(test) { 1_000 } else { 1_000_000 };

pub struct Replay {
    requests: Requests,
    file: TraceFile,
    /// `None`: the lines are in order.
    sorted: Option<Arc<Sorted>>,
    /// The time in the file that counts as 0 [ns]; `None`: the first arrival.
    origin_ns: Option<i64>,
    /// Start of the present pass through the window, before scaling [ns].
    start_ns: Nanos,
    /// Requests of this pass, and the first and last arrival from its start [ns].
    count: u64,
    first_ns: Nanos,
    last_ns: Nanos,
    /// Requests of all passes.
    total: u64,
    /// Of the last request that had a service time [ns].
    service_ns: Option<Nanos>,
}

impl Replay {
    pub fn new(file: TraceFile, sorted: Option<Arc<Sorted>>) -> Result<Self, String> {
        let first_ns = sorted.as_ref().map(|sorted| sorted.first_ns);
        Ok(Self {
            requests: requests(&file, sorted.as_ref())?,
            origin_ns: if file.config.origin() == TimeOrigin::Zero {
                Some(0)
            } else {
                first_ns
            },
            file,
            sorted,
            start_ns: 0,
            count: 0,
            first_ns: 0,
            last_ns: 0,
            total: 0,
            service_ns: None,
        })
    }

    /// The next request of this pass, its arrival counted from the start of the window.
    fn next_of_pass(&mut self) -> Result<Option<TraceRecord>, String> {
        while let Some((arrived_ns, record)) = (self.requests)()? {
            let mut at_ns = arrived_ns.abs_diff(*self.origin_ns.get_or_insert(arrived_ns));
            if let Some((from_ns, to_ns)) = self.file.config.window_ns {
                if at_ns >= to_ns {
                    return Ok(None);
                }
                let Some(inside_ns) = at_ns.checked_sub(from_ns) else {
                    continue;
                };
                at_ns = inside_ns;
            }
            self.service_ns = record.service_ns.or(self.service_ns);
            // Failed requests have none: they get that of another.
            if self.service_ns.is_none() && self.file.config.states_service() {
                continue;
            }
            if self.count == 0 {
                self.first_ns = at_ns;
            }
            self.last_ns = at_ns;
            self.count += 1;
            self.total += 1;
            let TraceConfig {
                file,
                scale_rate,
                scale_service,
                ..
            } = &self.file.config;
            let at_ns = scale(self.start_ns.saturating_add(at_ns), 1.0 / scale_rate);
            if self.total > at_ns.saturating_add(AT_ONCE_MAX) {
                // Clocks tell no more apart.
                return Err(format!(
                    "{file}: {} requests in {at_ns} ns are more than one a nanosecond: lower scale_rate",
                    self.total
                ));
            }
            return Ok(Some(TraceRecord {
                at_ns,
                service_ns: self.service_ns.map(|ns| scale(ns, *scale_service).max(1)),
                ..record
            }));
        }
        Ok(None)
    }
}

impl TraceSource for Replay {
    fn next(&mut self) -> Result<Option<TraceRecord>, String> {
        if let Some(record) = self.next_of_pass()? {
            return Ok(Some(record));
        }
        let file = &self.file.config.file;
        if self.count == 0 {
            let part = self
                .file
                .config
                .window_ns
                .map_or_else(String::new, |(from_ns, to_ns)| {
                    format!(
                        " in the window from {} s to {} s",
                        seconds(from_ns),
                        seconds(to_ns)
                    )
                });
            return Err(format!("{file}: no request{part}"));
        }
        if !self.file.config.repeat {
            return Ok(None);
        }
        // Without a window, a mean gap follows the last arrival.
        let span_ns = self.last_ns - self.first_ns;
        let length_ns = match self.file.config.window_ns {
            Some((from_ns, to_ns)) => to_ns - from_ns,
            None if span_ns > 0 => self.last_ns + (span_ns / (self.count - 1)).max(1),
            None => {
                return Err(format!(
                    "{file}: too short for a loop; state its length: window"
                ));
            }
        };
        self.start_ns = self.start_ns.saturating_add(length_ns);
        self.count = 0;
        self.requests = requests(&self.file, self.sorted.as_ref())?;
        self.next_of_pass()
    }

    fn prompts(&self) -> Arc<[RecordedPrompt]> {
        self.sorted
            .as_ref()
            .map_or_else(Arc::default, |sorted| Arc::clone(&sorted.prompts))
    }
}

/// `ns` times `factor`, rounded; exact if the factor is 1.
fn scale(ns: Nanos, factor: f64) -> Nanos {
    if (factor - 1.0).abs() < f64::EPSILON {
        ns
    } else {
        (ns as f64 * factor).round() as Nanos
    }
}
