//! Yields the requests of a trace in order of arrival, by streaming the file or by sorting it in
//! memory.

use std::sync::Arc;

use sim_core::UserError;

use super::log::BadLine;
use super::reader::{MAX_CHECKED_LINES, Reader, TraceFile};
use super::request::Request;

/// Maximum number of requests that are sorted in memory. They take less than 2 GB.
const MAX_SORTED: usize = 20_000_000;

/// Returns the next request on each call, and `None` at the end.
pub type RequestStream = Box<dyn FnMut() -> Result<Option<Request>, UserError> + Send + Sync>;

/// Streams a file that is in order of arrival. A line that goes back in time counts as bad.
pub fn stream_requests(mut reader: Reader) -> RequestStream {
    let mut last_ns = i64::MIN;
    Box::new(move || {
        while let Some((at_ns, record)) = reader.next()? {
            if at_ns >= last_ns {
                last_ns = at_ns;
                return Ok(Some((at_ns, record)));
            }
            let late_ns = at_ns.abs_diff(last_ns);
            reader.reject(BadLine::OutOfOrder { late_ns })?;
        }
        Ok(None)
    })
}

/// The requests of a window, sorted in memory.
pub struct Sorted {
    requests: Vec<Request>,
    /// The first arrival in the file, which may precede the window.
    pub first_ns: i64,
}

impl Sorted {
    /// Loads and sorts a trace. Returns `None` if the file can be streamed instead.
    pub fn load(file: &TraceFile) -> Result<Option<Self>, UserError> {
        let (config, mut reader) = (&file.config, file.read()?);
        let too_many = || {
            UserError::new(format!(
                "the requests are not in order of arrival, and more than {MAX_SORTED} are too many \
                 to sort in memory; sort the lines by time, or use a part of the file: \
                 window = \"0s..60s\""
            ))
        };
        // The error for too many requests, at the first line that is out of order.
        let mut first_unordered = None;
        let (mut first_ns, mut last_ns) = (i64::MAX, i64::MIN);
        // In an ordered file, errors are left to the replay, which may end before it reaches them.
        while (first_unordered.is_some() || reader.skipped.lines < MAX_CHECKED_LINES)
            && let Ok(Some((at_ns, _))) = reader.next()
        {
            if at_ns < last_ns {
                first_unordered.get_or_insert_with(|| reader.location().error(too_many()));
            }
            (first_ns, last_ns) = (first_ns.min(at_ns), last_ns.max(at_ns));
            // Only a window needs the first arrival of the whole file.
            if first_unordered.is_some() && config.window_ns.is_none() {
                break;
            }
        }
        drop(reader);
        let Some(too_many) = first_unordered else {
            return Ok(None);
        };
        let mut reader = file.read()?;
        let mut requests = Vec::new();
        // It tells the replay that the file goes on after the window.
        let mut after_window = None;
        while let Some((at_ns, record)) = reader.next()? {
            let after_ns = at_ns.abs_diff(first_ns);
            if config
                .window_ns
                .is_none_or(|(from, to)| (from..to).contains(&after_ns))
            {
                requests.push((at_ns, record));
            } else if config.window_ns.is_some_and(|(_, to)| after_ns >= to) {
                after_window = Some((at_ns, record));
            }
            if requests.len() > MAX_SORTED {
                return Err(too_many);
            }
        }
        requests.extend(after_window);
        requests.sort_by_key(|(at_ns, _)| *at_ns);
        let first_ns = requests
            .first()
            .map_or(first_ns, |first| first_ns.min(first.0));
        Ok(Some(Self { requests, first_ns }))
    }
}

/// Returns a stream that starts at the first request of the trace.
pub fn requests(
    file: &TraceFile,
    sorted: Option<&Arc<Sorted>>,
) -> Result<RequestStream, UserError> {
    let Some(sorted) = sorted.cloned() else {
        return Ok(stream_requests(file.read()?));
    };
    let mut numbers = 0..sorted.requests.len();
    Ok(Box::new(move || {
        Ok(numbers.next().map(|number| sorted.requests[number]))
    }))
}
