//! Requests in order of arrival.

use std::sync::Arc;

use sim_core::model::key_parts::RecordedPrompt;
use sim_core::model::trace::TimeOrigin;

use super::formats::{Request, request};
use super::log::Entry;
use super::reader::{CHECKED_MAX, Reader, TraceFile};

/// Most requests that are sorted in memory: less than 2 GB.
const SORTED_MAX: usize = 20_000_000;

/// Gives the next request.
pub type Requests = Box<dyn FnMut() -> Result<Option<Request>, String> + Send + Sync>;

/// Reads a file whose lines are in order of arrival.
pub fn streamed(mut reader: Reader) -> Requests {
    let mut last_ns = i64::MIN;
    Box::new(move || {
        while let Some((at_ns, record)) = reader.next(request)? {
            if at_ns >= last_ns {
                last_ns = at_ns;
                return Ok(Some((at_ns, record)));
            }
            let late_ns = at_ns.abs_diff(last_ns);
            reader.reject(&format!(
                "is {late_ns} ns earlier than a line above it; sort the lines by time"
            ))?;
        }
        Ok(None)
    })
}

/// The requests of a window, sorted in memory.
pub struct Sorted {
    requests: Vec<Request>,
    /// What they ask a language model.
    pub prompts: Arc<[RecordedPrompt]>,
    /// First arrival in the file [ns], which may be before the window.
    pub first_ns: i64,
}

impl Sorted {
    /// `None`: the lines are in order, and can be read while the run goes on.
    pub fn load(file: &TraceFile) -> Result<Option<Self>, String> {
        let (config, mut reader) = (&file.config, file.read()?);
        // The first line that is earlier than one above it. Prompts must be known before the run.
        let mut late = config.states_tokens().then(|| config.file.clone());
        let (mut first_ns, mut last_ns) = (i64::MAX, i64::MIN);
        // Errors in a file in order are left to the replay, which may end before them.
        while (late.is_some() || reader.skipped.lines < CHECKED_MAX)
            && let Ok(Some((at_ns, _))) = reader.next(request)
        {
            if at_ns < last_ns {
                late.get_or_insert_with(|| reader.place());
            }
            (first_ns, last_ns) = (first_ns.min(at_ns), last_ns.max(at_ns));
            // Only a window needs the first arrival of the whole file.
            if late.is_some() && config.window_ns.is_none() {
                break;
            }
        }
        drop(reader);
        let Some(place) = late else { return Ok(None) };
        let start_ns = if config.origin() == TimeOrigin::Zero {
            0
        } else {
            first_ns
        };
        let mut reader = file.read()?;
        let (mut requests, mut prompts) = (Vec::new(), Vec::new());
        let read = |entry: &Entry<'_>| (request(entry), entry.prompt.clone());
        while let Some(((at_ns, mut record), prompt)) = reader.next(read)? {
            let after_ns = at_ns.abs_diff(start_ns);
            if config
                .window_ns
                .is_none_or(|(from, to)| (from..to).contains(&after_ns))
            {
                record.prompt = prompt.is_some().then_some(prompts.len() as u32);
                prompts.extend(prompt);
                requests.push((at_ns, record));
            }
            if requests.len() > SORTED_MAX {
                return Err(format!(
                    "{place}: the requests are not in order of arrival, and more than {SORTED_MAX} are too \
                     many to sort in memory; sort the lines by time, or use a part of the file: \
                     window = \"0s..60s\""
                ));
            }
        }
        requests.sort_by_key(|(at_ns, _)| *at_ns);
        let first_ns = requests
            .first()
            .map_or(first_ns, |first| first_ns.min(first.0));
        Ok(Some(Self {
            requests,
            prompts: prompts.into(),
            first_ns,
        }))
    }
}

/// The requests of a file from the first one on.
pub fn requests(file: &TraceFile, sorted: Option<&Arc<Sorted>>) -> Result<Requests, String> {
    let Some(sorted) = sorted.cloned() else {
        return Ok(streamed(file.read()?));
    };
    let mut numbers = 0..sorted.requests.len();
    Ok(Box::new(move || {
        Ok(numbers.next().map(|number| sorted.requests[number]))
    }))
}
