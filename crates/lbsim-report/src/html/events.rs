//! The events of a scenario in a report: their marks on the timeline, and their table.

use crate::analysis::events::{FaultEvent, Period};
use lbsim_runner::results::Point;
use serde::Serialize;
use sim_core::util::time::seconds;

use super::escape;
use crate::format::style;
use crate::text::events;

/// The mark of one fault on the timeline: a line at each of its events, and a label.
#[derive(Serialize)]
pub(super) struct Mark {
    text: String,
    from_s: f64,
    /// `None` if the fault does not end within the run.
    to_s: Option<f64>,
}

/// Returns the marks of the scenario whose policies are `points`, in time order.
pub(super) fn marks(points: &[Point]) -> Vec<Mark> {
    let events = FaultEvent::all(&points[0].study);
    let (ends, starts): (Vec<_>, Vec<_>) = events.into_iter().partition(|it| it.event.is_end);
    let mark = |start: &FaultEvent| {
        let end = ends.iter().find(|end| end.event.fault == start.event.fault);
        Mark {
            text: start.event.describe(&points[0].study),
            from_s: seconds(start.event.at_ns),
            to_s: end.map(|end| seconds(end.event.at_ns)),
        }
    };
    starts.iter().map(mark).collect()
}

/// Renders the table of periods. Returns an empty string if the scenario has no faults.
pub(super) fn section(points: &[Point]) -> String {
    let periods = Period::all(&points[0].study);
    if periods.is_empty() {
        return String::new();
    }
    format!(
        "<section><h2>Faults</h2>\n<pre>{}</pre></section>\n",
        escape(&style::plain(&events::render(&periods, points)))
    )
}
