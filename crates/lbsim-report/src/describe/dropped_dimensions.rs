//! Finds the swept parameters that do not change a metric, so that its table and its chart need not
//! repeat the same values.

use sim_core::metrics::Metric;

use super::{common, labels};
use crate::analysis::comparison::Dimension;
use crate::analysis::report::{Report, Row};
use crate::format::{join_with_and, metrics};

/// The dimensions that the table or the chart of one metric leaves out. The first value of each
/// dimension stands for all its values.
#[derive(Default)]
pub struct DroppedDimensions<'r>(Vec<&'r Dimension>);

impl<'r> DroppedDimensions<'r> {
    /// Finds the dimensions of the grid's rows along which all points print the same value of `metric`
    /// with the same confidence interval. `annotations` returns whatever else the caller shows about
    /// a point, such as its marks, which must be equal too.
    ///
    /// A dimension stays if the sweep excludes one of its points. All dimensions stay if some point has
    /// only a bound or has failed runs, because the true values may then differ, or if the grid has no
    /// columns.
    pub fn find<T: PartialEq>(
        report: &'r Report,
        metric: &Metric,
        annotations: impl Fn(usize) -> T,
    ) -> Self {
        let grid = &report.grid;
        let is_measured =
            |row: &Row| row.failed_runs == 0 && row.cell(metric).is_none_or(|cell| cell.is_final());
        if grid.columns.is_none() || !report.rows.iter().all(is_measured) {
            return Self::default();
        }

        let appearance = |point: &usize| {
            let value = metrics::format_with_spread(&report.rows[*point], metric);
            (value, annotations(*point))
        };
        let mut dropped = Vec::new();
        for dimension in &grid.rows {
            let are_copies = |points: &Vec<usize>| {
                points.len() == dimension.values.len()
                    && common(points.iter().map(appearance)).is_some()
            };
            if grid.groups_along(dimension).iter().all(are_copies) {
                dropped.push(dimension);
            }
        }
        Self(dropped)
    }

    /// Returns whether `dimension` is left out.
    pub fn contains(&self, dimension: &Dimension) -> bool {
        self.0.iter().any(|dropped| dropped.key == dimension.key)
    }

    /// Returns whether `point` is shown, because it has the first value of each dropped dimension.
    pub fn keeps_point(&self, point: usize) -> bool {
        self.0.iter().all(|dropped| dropped.positions[point] == 0)
    }

    /// Returns a remark such as `the same for every policy`, or `None` if nothing is left out.
    pub fn describe(&self, report: &Report) -> Option<String> {
        let name = |dimension: &&Dimension| labels::singular_axis(report, dimension);
        let names: Vec<String> = self.0.iter().map(name).collect();
        (!names.is_empty()).then(|| format!("the same for every {}", join_with_and(&names)))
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
        let dropped = DroppedDimensions::find(&report, MetricId::LatencyMsP99.metric(), |_| ());
        dropped.describe(&report).unwrap_or_default()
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
    fn the_remark_names_each_dropped_dimension_but_never_the_columns() {
        let runs = "1,1,a,5 1,1,b,5 1,2,a,5 1,2,b,5 2,1,a,5 2,1,b,5 2,2,a,5 2,2,b,5";
        assert_eq!(
            describe("x,balancers.count,policy", runs),
            "the same for every number of load balancers and policy"
        );
    }
}
