//! Finds the swept parameters that do not change a metric, so that its table and its chart need not
//! repeat the same values, and the points that have nothing to show.

use std::collections::BTreeSet;

use sim_core::metrics::Metric;

use super::{common, labels};
use crate::analysis::comparison::{Dimension, Grid, find_blank_points};
use crate::analysis::report::{Report, Row};
use crate::format::{join_with_and, metrics};
use crate::styled::text::Text;

/// The dimensions that the table or the chart of one metric leaves out. The first value of each
/// dimension stands for all its values.
#[derive(Clone, Default)]
pub struct DroppedDimensions<'r> {
    dimensions: Vec<&'r Dimension>,
    settled_points: Vec<usize>,
    /// The points that are left out because they [hold nothing](find_blank_points).
    blank_points: BTreeSet<usize>,
    /// What the reader must know about the `blank_points`.
    blank_remarks: Vec<String>,
}

impl<'r> DroppedDimensions<'r> {
    /// Finds the dimensions of the grid's rows along which all points print the same value of `metric`
    /// with the same confidence interval and verdict. For a latency, the error rates must be equal too.
    ///
    /// A dimension stays if the sweep excludes one of its points. All dimensions stay if some point has
    /// only a bound or has failed runs, because the true values may then differ, or if the grid has no
    /// columns.
    pub fn find(report: &'r Report, metric: &Metric) -> Self {
        Self::find_beside(report, metric, |_| (), |_| false)
    }

    /// Like [`Self::find`], for a table with further columns. `other_cells` returns what these columns show about
    /// a row, which must be equal too, and `has_other_cells` whether that is worth a row.
    pub fn find_beside<T: PartialEq>(
        report: &'r Report,
        metric: &Metric,
        other_cells: impl Fn(&Row) -> T,
        has_other_cells: impl Fn(&Row) -> bool,
    ) -> Self {
        let dimensions = Self::find_dimensions(report, metric, other_cells);
        Self::new(report, metric, dimensions, has_other_cells)
    }

    /// Leaves out these `dimensions`, and the blank points that `has_other_cells` does not keep.
    pub fn new(
        report: &'r Report,
        metric: &Metric,
        dimensions: Vec<&'r Dimension>,
        has_other_cells: impl Fn(&Row) -> bool,
    ) -> Self {
        let mut dropped = Self {
            dimensions,
            ..Self::default()
        };
        dropped.settled_points = dropped.find_settled_points(report);

        let mut kept: Vec<_> = report.grid.rows.iter().collect();
        kept.retain(|dimension| !dropped.contains(dimension));
        let rows = report.grid.groups_by(&kept);
        dropped.blank_points = find_blank_points(report, metric, rows, has_other_cells);
        dropped.blank_remarks = dropped.describe_blanks(report, metric);
        dropped
    }

    fn find_dimensions<T: PartialEq>(
        report: &'r Report,
        metric: &Metric,
        other_cells: impl Fn(&Row) -> T,
    ) -> Vec<&'r Dimension> {
        let grid = &report.grid;
        let is_measured =
            |row: &Row| row.failed_runs == 0 && row.cell(metric).is_none_or(|cell| cell.is_final());
        if grid.columns.is_none() || !report.rows.iter().all(is_measured) {
            return Vec::new();
        }

        let appearance = |point: &usize| {
            let row = &report.rows[*point];
            (
                metrics::format_with_spread(row, metric),
                metrics::describe_errors_of_latency(row, metric),
                row.cell(metric).map(|cell| cell.is_unsettled()),
                report.find_decided_verdict(*point, metric),
                other_cells(row),
            )
        };
        let mut dimensions = Vec::new();
        for dimension in &grid.rows {
            let are_copies = |points: &Vec<usize>| {
                points.len() == dimension.values.len()
                    && common(points.iter().map(appearance)).is_some()
            };
            if grid.groups_along(dimension).iter().all(are_copies) {
                dimensions.push(dimension);
            }
        }
        dimensions
    }

    /// Says what the blank points hold, except that a point without a fault has no value, which is no surprise.
    fn describe_blanks(&self, report: &Report, metric: &Metric) -> Vec<String> {
        let controls = report.find_controls();
        let mut remarks = Vec::new();

        let has_value = |point: &usize| report.rows[*point].cell(metric).is_some();
        if self.blank_points.intersection(&controls).any(has_value) {
            let are_all = controls.is_subset(&self.blank_points);
            let cases = if are_all { "" } else { " in the other cases" };
            remarks.push(format!("0{cases} without a fault"));
        }

        let others: Vec<usize> = self.blank_points.difference(&controls).copied().collect();
        if !others.is_empty() {
            let names = Text::join_truncated(&labels::points(report, &others));
            remarks.push(format!("no value for {}", names.to_plain()));
        }
        remarks
    }

    /// Computes [`Self::settled_points`].
    fn find_settled_points(&self, report: &Report) -> Vec<usize> {
        let mut kept: Vec<_> = report.grid.dimensions().collect();
        kept.retain(|dimension| !self.contains(dimension));
        let needs_longer_times = |point: &usize| report.rows[*point].has_unsettled_queues;

        let mut settled = Vec::new();
        for copies in report.grid.groups_by(&kept) {
            if !copies.iter().all(needs_longer_times) {
                settled.extend(copies.into_iter().filter(needs_longer_times));
            }
        }
        settled
    }

    /// Returns the points that would get a mark for the length of their runs, but whose value is confirmed by
    /// a point without such a mark that differs only in the dropped dimensions.
    pub fn settled_points(&self) -> &[usize] {
        &self.settled_points
    }

    /// Returns whether `dimension` is left out.
    pub fn contains(&self, dimension: &Dimension) -> bool {
        self.dimensions
            .iter()
            .any(|dropped| dropped.key == dimension.key)
    }

    /// Returns whether `point` is shown, because it has the first value of each dropped dimension and is not blank.
    pub fn keeps_point(&self, point: usize) -> bool {
        let is_first = |dropped: &&Dimension| dropped.positions[point] == 0;
        self.dimensions.iter().all(is_first) && !self.omits_as_blank(point)
    }

    /// Returns whether `point` is left out because it holds nothing.
    pub fn omits_as_blank(&self, point: usize) -> bool {
        self.blank_points.contains(&point)
    }

    /// Returns the rows of `grid` that have a point to show.
    pub fn list_rows<'g>(&self, grid: &'g Grid) -> Vec<&'g [Option<usize>]> {
        let mut rows: Vec<_> = grid.cells.iter().map(Vec::as_slice).collect();
        rows.retain(|row| row.iter().flatten().any(|point| self.keeps_point(*point)));
        rows
    }

    /// Returns the dimensions that are left out.
    pub fn dimensions(&self) -> &[&'r Dimension] {
        &self.dimensions
    }

    /// Returns the remarks on what is left out, such as `the same for every policy`.
    pub fn describe(&self, report: &Report) -> Vec<String> {
        let name = |dimension: &&Dimension| labels::singular_axis(report, dimension);
        let names: Vec<String> = self.dimensions.iter().map(name).collect();
        let copies =
            (!names.is_empty()).then(|| format!("the same for every {}", join_with_and(&names)));
        [Vec::from_iter(copies), self.blank_remarks.clone()].concat()
    }
}

#[cfg(test)]
mod tests {
    use sim_core::metrics::MetricId;

    use super::*;
    use crate::analysis::comparison::fixtures::results_from_csv;

    /// `runs` are rows of CSV that are separated by spaces.
    fn describe(header: &str, runs: &str) -> String {
        let csv = format!("{header},latency_ms_p99,success_rate,unfinished_ms_min {runs}");
        let report = Report::new(&results_from_csv(&csv.replace(' ', "\n")));
        let dropped = DroppedDimensions::find(&report, MetricId::LatencyMsP99.metric());
        dropped.describe(&report).join("; ")
    }

    #[test]
    fn a_dimension_is_dropped_only_if_all_its_points_print_the_same_measurement() {
        for (runs, is_dropped) in [
            ("1,a,10.01 1,b,10.04 2,a,20 2,b,20", true),
            ("1,a,10.01 1,b,10.06 2,a,20 2,b,20", false),
            ("1,a,10 1,b,10 1,c,10 2,a,20 2,b,20 2,c,21", false),
            ("1,a,10 1,b,10 2,a,20", false),
            ("1,a,10 1,b,10 2,a,,1 2,b,,1", true),
            ("1,a,10 1,b,10 2,a,20 2,b,,1", false),
            // A row without any value is a failed run.
            ("1,a,10 1,b,10 2,a, 2,b,", false),
            ("1,a,9 1,a,11 1,b,8 1,b,12 2,a,20 2,b,20", false),
            ("1,a,10 1,b,10 2,a,900,1,5 2,b,900,1,5", false),
        ] {
            let expected = if is_dropped {
                "the same for every policy"
            } else {
                ""
            };
            assert_eq!(describe("x,policy", runs), expected, "{runs}");
        }
    }

    #[test]
    fn a_short_run_keeps_no_dimension_and_loses_its_mark_if_a_long_run_gives_the_same_value() {
        let csv = "x,policy,latency_ms_p99\n1,a,5\n1,b,5\n2,a,7\n2,b,7";
        let mut report = Report::new(&results_from_csv(csv));
        for point in [0, 2, 3] {
            report.rows[point].has_unsettled_queues = true;
        }

        let dropped = DroppedDimensions::find(&report, MetricId::LatencyMsP99.metric());
        assert!(!dropped.keeps_point(1));
        assert_eq!(dropped.settled_points(), [0]);
    }

    #[test]
    fn the_remark_names_each_dropped_dimension_but_never_the_columns() {
        let runs = "1,1,a,5 1,1,b,5 1,2,a,5 1,2,b,5 2,1,a,5 2,1,b,5 2,2,a,5 2,2,b,5";
        assert_eq!(
            describe("x,balancers.count,policy", runs),
            "the same for every number of load balancers and policy"
        );
    }
}
