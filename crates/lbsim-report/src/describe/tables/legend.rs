//! The legend of the tables, which explains the marks in their cells, such as `±` and `>`, and the row
//! that shows the lower bound.

use crate::describe::Medium;
use crate::styled::style;
use crate::styled::text::Text;

/// The label of the table row or chart line that shows the latency of an ideal load balancer.
pub const LOWER_BOUND: &str = "lower bound";
/// The legend text for the row or line labeled [`LOWER_BOUND`].
pub const LOWER_BOUND_LEGEND: &str = "The lower bound is the latency of an ideal load balancer on the same \
    servers. It is left out where noise or failed requests put a policy below it.";
/// The legend text for the mark `>`, which precedes a value that can be higher in a longer run.
pub const GROWING_LEGEND: &str = "> may grow in a longer run";
/// The legend text for a value of 0 that can be higher in a longer run.
pub(super) const NONE_SO_FAR_LEGEND: &str = "≥ 0 none so far";
/// The legend text for the bounds of a point whose load balancer is overloaded.
pub(super) const OMITTED_OVERLOAD_LEGEND: &str = "> ≥ < worse on a real load balancer";
/// The legend text for the mark `~`.
pub const UNSETTLED_LEGEND: &str = "~ not settled";
/// The legend text for a value that is followed by its confidence interval.
pub(super) const INTERVAL_LEGEND: &str = "± 95% confidence interval";
/// The legend text for a percentile of a replayed log, which is followed by the ends of its confidence interval.
pub(super) const INTERVAL_ENDS_LEGEND: &str = "percentile: estimate (95% confidence interval)";

/// The meanings of the marks that some tables use, such as `~ not settled`.
#[derive(Default)]
pub(super) struct Legend(Vec<&'static str>);

impl Legend {
    /// Adds the meaning of a mark. The legend shows each meaning once, however often it is added.
    pub(super) fn add(&mut self, meaning: &'static str) {
        if !self.0.contains(&meaning) {
            self.0.push(meaning);
        }
    }

    /// Lays out the legend, with as many entries on each line as fit into `width` characters.
    pub(super) fn to_lines(&self, width: usize) -> Vec<Text> {
        const GAP: &str = "   ";

        let mut entries = self.0.clone();
        entries.sort_unstable();
        let mut lines: Vec<String> = Vec::new();
        for entry in entries {
            match lines.last_mut() {
                Some(line) if style::width(line) + GAP.len() + style::width(entry) <= width => {
                    line.extend([GAP, entry]);
                }
                _ => lines.push(entry.to_owned()),
            }
        }
        lines.iter().map(|line| Text::from_prose(line)).collect()
    }
}

/// Returns the legend of the row [`LOWER_BOUND`], if a table of the HTML report has that row.
pub(super) fn explain_bound(medium: Medium, has_bound: bool) -> Option<String> {
    (has_bound && medium == Medium::Page).then(|| LOWER_BOUND_LEGEND.to_owned())
}
