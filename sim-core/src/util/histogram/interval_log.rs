//! Formats histograms as an interval log of `HdrHistogram`.
//!
//! The library's code is generic, so it is only as optimized as the crate that calls it, and this crate is the most
//! optimized.

use std::io::{self, Write};
use std::ops::Range;
use std::time::Duration;

use hdrhistogram::serialization::V2DeflateSerializer;
use hdrhistogram::serialization::interval_log::{
    IntervalLogWriterBuilder, IntervalLogWriterError, Tag,
};

use super::PackedHistogram;
use crate::util::time::{MILLISECOND, Nanos};

/// One line of an interval log.
pub struct LoggedInterval<'a> {
    /// A name without commas and white space.
    pub tag: String,
    /// The simulated time that the line covers.
    pub time_ns: Range<Nanos>,
    /// The durations.
    pub histogram: &'a PackedHistogram,
}

/// Writes a header with `description`, and then `intervals`. The histograms count nanoseconds, and the maximum of
/// each line is in milliseconds.
///
/// # Errors
/// Writing to `out` fails.
pub fn write_interval_log(
    description: &str,
    intervals: &[LoggedInterval<'_>],
    mut out: &mut dyn Write,
) -> io::Result<()> {
    let mut serializer = V2DeflateSerializer::new();
    let mut log = IntervalLogWriterBuilder::new()
        .add_comment("[Histogram log format version 1.3]")
        // Tools that read the log parse this comment to find the start time.
        .add_comment("[StartTime: 0.000 (seconds since epoch), simulated time]")
        .add_comment(description)
        .with_max_value_divisor(MILLISECOND as f64)
        .begin_log_with(&mut out, &mut serializer)?;

    for interval in intervals {
        let start = Duration::from_nanos(interval.time_ns.start);
        let length = Duration::from_nanos(interval.time_ns.end - interval.time_ns.start);
        let histogram = interval.histogram.unpack().counts;
        match log.write_histogram(&histogram, start, length, Tag::new(&interval.tag)) {
            Ok(()) => {}
            // Keep the `ErrorKind`, so that the caller can recognize a full disk.
            Err(IntervalLogWriterError::IoError(error)) => return Err(error),
            Err(error) => return Err(io::Error::other(format!("{error:?}"))),
        }
    }
    Ok(())
}
