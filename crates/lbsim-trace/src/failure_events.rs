//! Decides whether an event with a 5xx status and no duration is a failed request.
//!
//! Some applications log only such an event if a request fails. Others also log the request itself, with its duration,
//! which must not count twice.

use std::collections::VecDeque;

use sim_core::util::time::{MILLISECOND, Nanos};

use super::request::Request;

/// The line of a request comes at most this many lines of requests after the event of its failure, because only the
/// response lies between the two. With a longer distance, other failures would often match by chance.
const MAX_DISTANCE: usize = 10;

/// The time that can pass between the two lines even if the request takes no time.
const MIN_MARGIN_NS: Nanos = 10 * MILLISECOND;

/// Parsed lines in the order of the file, from which the requests are taken.
#[derive(Default)]
pub struct ParsedLines {
    /// Each request, and whether it is only the event of a failure.
    lines: VecDeque<(Request, bool)>,
    /// The last request with a duration that was taken.
    previous: Option<Request>,
}

/// A line that [`ParsedLines::pop`] has taken.
pub enum Line {
    /// The only line that counts for this request.
    Request(Request),
    /// The event of a failure whose request has its own line.
    Repetition,
}

impl ParsedLines {
    /// Adds the next line of the file.
    pub fn push(&mut self, request: Request, is_failure_event: bool) {
        self.lines.push_back((request, is_failure_event));
    }

    /// Returns whether [`Self::pop`] needs more lines to decide, if the file has more.
    pub fn needs_more(&self) -> bool {
        self.lines.len() <= MAX_DISTANCE
    }

    /// Takes the first line. Its timestamp has the resolution `resolution_ns`.
    pub fn pop(&mut self, resolution_ns: Nanos) -> Option<Line> {
        let (first, is_failure_event) = self.lines.pop_front()?;
        if !is_failure_event {
            self.previous = Some(first);
            return Some(Line::Request(first));
        }

        let is_same_failure = |request: &Request| {
            // It can be wrong whether the time of the request is its start or its end.
            let margin_ns = request.latency_ns() + resolution_ns.max(MIN_MARGIN_NS);
            let start_ns = request.arrived_ns.saturating_sub_unsigned(margin_ns);
            let end_ns = request.end_ns().saturating_add_unsigned(margin_ns);
            !request.is_success
                && request.route == first.route
                && (start_ns..=end_ns).contains(&first.arrived_ns)
        };
        let mut later = self.lines.iter().take(MAX_DISTANCE);
        let has_own_line = self.previous.as_ref().is_some_and(is_same_failure)
            || later.any(|(request, is_event)| !is_event && is_same_failure(request));
        Some(if has_own_line {
            Line::Repetition
        } else {
            Line::Request(first)
        })
    }
}

#[cfg(test)]
mod tests {
    use sim_core::config::TraceConfig;

    use super::*;
    use crate::Traces;
    use crate::tests::{open, write_temporary_file};

    fn event(at_ms: usize, status: u16) -> String {
        format!("{{\"end_ms\":{at_ms},\"status\":{status},\"path\":\"/a\"}}\n")
    }

    fn request(end_ms: usize, status: u16) -> String {
        format!("{{\"end_ms\":{end_ms},\"status\":{status},\"path\":\"/a\",\"took_ms\":50}}\n")
    }

    /// Returns the requests among `lines`, and how many of them have status 500.
    fn count(lines: &[String]) -> (u64, u64) {
        let successes = [101, 233, 457].map(|end_ms| request(end_ms, 200));
        let text = successes.concat() + &lines.concat();
        let file = write_temporary_file(text.as_bytes());
        let summary = Traces::new(open).summarize(file.path(), &TraceConfig::default());
        let summary = summary.expect("valid");
        let skipped = &summary.skipped;
        assert_eq!(summary.requests + skipped.other_lines, skipped.lines);
        (summary.requests - 3, summary.classes[0].internal_errors)
    }

    #[test]
    fn a_failure_counts_once_whether_or_not_a_line_has_its_duration() {
        for (lines, expected) in [
            (vec![event(990, 500), event(991, 500)], (2, 2)),
            (vec![event(990, 503)], (1, 0)),
            (vec![event(990, 404), event(991, 200)], (0, 0)),
            (vec![event(990, 500).replace("end_ms", "try")], (0, 0)),
            (vec![event(990, 500).replace("path", "called")], (0, 0)),
            (
                vec![event(990, 500).replace("/a", "/b"), request(1_000, 500)],
                (2, 2),
            ),
            (
                vec![event(960, 500), event(990, 500), request(1_000, 500)],
                (1, 1),
            ),
            (vec![event(990, 500), request(1_000, 200)], (2, 1)),
            (vec![event(990, 500), request(1_000, 502)], (1, 0)),
            (vec![event(889, 500), request(1_000, 500)], (2, 2)),
            (vec![request(1_000, 500), event(1_060, 500)], (1, 1)),
            (vec![request(1_000, 500), event(1_061, 500)], (2, 2)),
        ] {
            assert_eq!(count(&lines), expected, "{lines:?}");
        }
    }

    #[test]
    fn the_line_of_a_failed_request_is_found_among_the_next_ten() {
        for (between, errors) in [(MAX_DISTANCE - 1, 1), (MAX_DISTANCE, 2)] {
            let mut lines = vec![event(990, 500)];
            lines.extend(vec![request(995, 200); between]);
            lines.push(request(1_000, 500));
            assert_eq!(count(&lines).1, errors);
        }
    }
}
