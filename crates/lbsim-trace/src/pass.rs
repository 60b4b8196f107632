//! One pass through the requests of a trace or of its window, in order of arrival.

use std::borrow::Cow;
use std::ops::Range;
use std::sync::Arc;

use sim_core::UserError;
use sim_core::util::time::Nanos;

use super::log::BadLine;
use super::order::{MAX_KEPT, Scan, Sorted};
use super::reader::{Reader, TraceFile};
use super::request::{Request, arrange};

/// The requests of a trace or of its window that are still to come.
pub enum Pass {
    /// The file is parsed line by line.
    Streamed(Box<Stream>),
    /// The requests are in memory.
    Sorted {
        /// All requests that were loaded.
        sorted: Arc<Sorted>,
        /// The indices of the requests that are still to come.
        indices: Range<usize>,
    },
}

/// Consecutive requests of a [`Pass`].
pub struct Batch<'a> {
    /// The requests in order of arrival. There is at least one.
    pub requests: Cow<'a, [Request]>,
    /// The first arrival in the file, from which a window counts.
    pub first_ns: i64,
}

impl Pass {
    /// Starts at the first request in the window of `file`, from memory if its `scan` has kept the requests.
    pub fn new(file: &TraceFile, scan: &Scan) -> Result<Self, UserError> {
        let window_ns = file.config.window_ns;
        Ok(match &scan.sorted {
            Some(sorted) => Self::Sorted {
                sorted: Arc::clone(sorted),
                indices: sorted.find_window(window_ns),
            },
            None => Self::Streamed(Box::new(Stream {
                // Several runs stream the file at once.
                reader: file.read(Arc::clone(&scan.log), 1)?,
                spread_ns: scan.log.spread_ns(),
                batch: Vec::new(),
                after_batch: None,
                window_ns,
                first_ns: None,
                last_ns: i64::MIN,
                is_after_window: false,
            })),
        })
    }

    /// Returns the next request, or `None` at the end.
    pub fn next(&mut self) -> Result<Option<Request>, UserError> {
        match self {
            Self::Streamed(stream) => stream.next(),
            Self::Sorted { sorted, indices } => Ok(indices.next().map(|at| sorted.requests[at])),
        }
    }

    /// Returns all remaining requests if they are in memory, and otherwise the next [`MAX_KEPT`]. Returns
    /// `None` at the end.
    pub fn next_batch(&mut self) -> Result<Option<Batch<'_>>, UserError> {
        let batch = match self {
            Self::Streamed(stream) => {
                let mut requests = Vec::new();
                while requests.len() < MAX_KEPT
                    && let Some(request) = stream.next()?
                {
                    requests.push(request);
                }
                Batch {
                    requests: requests.into(),
                    first_ns: stream.first_ns.unwrap_or(0),
                }
            }
            Self::Sorted { sorted, indices } => {
                let remaining = std::mem::replace(indices, indices.end..indices.end);
                Batch {
                    requests: sorted.requests[remaining].into(),
                    first_ns: sorted.first_ns,
                }
            }
        };
        Ok((!batch.requests.is_empty()).then_some(batch))
    }

    /// Returns the first arrival in the file, once the pass has returned a request.
    pub fn first_ns(&self) -> i64 {
        match self {
            Self::Streamed(stream) => stream.first_ns.unwrap_or(0),
            Self::Sorted { sorted, .. } => sorted.first_ns,
        }
    }

    /// Returns whether the file has a request after the window, once the pass has ended.
    pub fn outlasts_window(&self) -> bool {
        match self {
            Self::Streamed(stream) => stream.is_after_window,
            Self::Sorted { sorted, indices } => indices.end < sorted.requests.len(),
        }
    }

    /// Returns the reader of this pass, if it parses any lines.
    pub fn reader(&self) -> Option<&Reader> {
        match self {
            Self::Streamed(stream) => Some(&stream.reader),
            Self::Sorted { .. } => None,
        }
    }
}

/// A file that is in order of arrival. A line that goes back in time counts as bad.
pub struct Stream {
    reader: Reader,
    spread_ns: Option<Nanos>,
    /// The requests with the latest timestamp that are not yet returned, the earliest last.
    batch: Vec<Request>,
    /// The request that has ended the batch.
    after_batch: Option<Request>,
    window_ns: Option<(Nanos, Nanos)>,
    /// The first arrival in the file, once it has been read.
    first_ns: Option<i64>,
    /// The latest arrival that has been read.
    last_ns: i64,
    is_after_window: bool,
}

impl Stream {
    /// Returns the next request in the window, or `None` at its end.
    fn next(&mut self) -> Result<Option<Request>, UserError> {
        while !self.is_after_window
            && let Some(request) = self.next_of_file()?
        {
            let first_ns = *self.first_ns.get_or_insert(request.arrived_ns);
            let offset_ns = request.arrived_ns.abs_diff(first_ns);
            match self.window_ns {
                Some((_, to_ns)) if offset_ns >= to_ns => self.is_after_window = true,
                Some((from_ns, _)) if offset_ns < from_ns => {}
                _ => return Ok(Some(request)),
            }
        }
        Ok(None)
    }

    /// Returns the next request of the file. Those with the same timestamp come in the order that they have in memory.
    fn next_of_file(&mut self) -> Result<Option<Request>, UserError> {
        if !self.batch.is_empty() {
            return Ok(self.batch.pop());
        }

        self.batch.extend(self.after_batch.take());
        while self.after_batch.is_none()
            && let Some(request) = self.reader.next()?
        {
            let next_ns = self
                .last_ns
                .saturating_add_unsigned(self.spread_ns.unwrap_or(0));
            if request.arrived_ns != self.last_ns && request.arrived_ns < next_ns {
                let late_ns = request.arrived_ns.abs_diff(next_ns);
                self.reader.reject(BadLine::OutOfOrder { late_ns })?;
                continue;
            }

            if self.batch.is_empty() || request.arrived_ns == self.last_ns {
                self.batch.push(request);
            } else {
                self.after_batch = Some(request);
            }
            self.last_ns = request.arrived_ns;
        }
        arrange(&mut self.batch, self.spread_ns);
        self.batch.reverse();
        Ok(self.batch.pop())
    }
}
