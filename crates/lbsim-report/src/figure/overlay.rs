//! Decides which points of a sweep share a plot, and how colors and dashes tell them apart.

use std::cmp::Reverse;

use lbsim_runner::study::FAULTS;
use sim_core::util::format::unique;

use super::lines::{Facet, Facets, Line, LineKind, Sample, Span};
use super::palette::{DASHES, Stroke, shade, strokes};
use crate::analysis::comparison::{Dimension, are_policies_default};
use crate::analysis::report::Report;
use crate::describe::dropped_dimensions::DroppedDimensions;
use crate::describe::labels;

/// The most plots in a timeline or a latency distribution. More would be hard to compare.
pub(super) const MAX_PLOTS: usize = 8;
/// A second dimension shares the plot only if it needs at most this many patterns of dashes, and if the
/// plot then has at most [`MAX_DASHED_LINES`]. More would be hard to tell apart.
const MAX_DASH_PATTERNS: usize = 3;
/// The most lines in a plot that has both colors and dashes.
const MAX_DASHED_LINES: usize = 6;

/// Assigns each point of a sweep to a plot and a color. For example, a sweep over policies and
/// faults can get one plot per fault, with one color per policy.
pub(super) struct Overlay<'a> {
    pub report: &'a Report,
    /// The dimension whose values get different colors. If `None`, each line takes the color of its
    /// policy.
    colors: Option<&'a Dimension>,
    /// The dimension whose values get different dashes.
    dashes: Option<&'a Dimension>,
    /// The dimensions whose values get separate plots. The last dimension varies from left to
    /// right, and the others from top to bottom.
    plots: Vec<&'a Dimension>,
    /// The dimensions of which only the first value is drawn.
    dropped: DroppedDimensions<'a>,
}

impl<'a> Overlay<'a> {
    /// Creates a layout with one color per value of `colors`, and one plot per combination of the
    /// other dimensions.
    pub(super) fn new(report: &'a Report, colors: Option<&'a Dimension>) -> Self {
        let mut plots: Vec<_> = report.grid.dimensions().collect();
        plots.retain(|plot| colors.is_none_or(|colors| colors.key != plot.key));
        Self {
            report,
            colors,
            dashes: None,
            plots,
            dropped: DroppedDimensions::default(),
        }
    }

    /// Creates the layout of a chart whose horizontal axis is the columns of the grid, so that what is
    /// compared shares a plot.
    ///
    /// Default policies get the colors only if the user has stated no other dimension. Otherwise, of two dimensions, the
    /// one with more values gets the colors, which needs the fewest plots. In a tie, and among
    /// more dimensions, the colors go to the policy or the design, or else to other names, or else to a number. A second
    /// dimension gets dashes if the plot stays readable. The rest get separate plots.
    pub(super) fn for_curves(report: &'a Report, dropped: DroppedDimensions<'a>) -> Self {
        let mut plots: Vec<_> = report.grid.rows.iter().collect();
        plots.retain(|dimension| !dropped.contains(dimension));

        // A dimension of which only one value is drawn starts the title of every plot.
        let is_varied = |dimension: &&Dimension| {
            let points = report.grid.points();
            let drawn = points.filter(|point| dropped.keeps_point(*point));
            unique(drawn.map(|point| dimension.positions[point])).len() > 1
        };
        plots.sort_by_key(is_varied);

        let has_default_policies = are_policies_default(&report.inputs);
        let mut candidates: Vec<_> = plots.iter().copied().filter(is_varied).collect();
        let are_two = candidates.len() == 2;
        candidates.sort_by_key(|dimension| {
            Reverse((
                !(dimension.is_policy() && has_default_policies),
                are_two.then_some(dimension.values.len()),
                dimension.is_alternative(),
                dimension.numbers.is_none(),
                dimension.values.len(),
                dimension.is_policy(),
            ))
        });
        let mut overlay = Self {
            report,
            colors: candidates.first().copied(),
            dashes: None,
            plots,
            dropped,
        };
        overlay.dashes = candidates
            .into_iter()
            .skip(1)
            .find(|other| overlay.has_dashes_for(other));

        let shared = overlay.line_dimensions();
        overlay
            .plots
            .retain(|plot| shared.iter().all(|own| own.key != plot.key));
        overlay
    }

    /// Creates the layout of a bar chart, whose groups of bars take the place of plots. Also returns the
    /// dimension in which the bars of a group differ, which is the [compared](find_compared) one, or else the
    /// innermost that is not `dropped`.
    pub(super) fn for_bars(
        report: &'a Report,
        dropped: DroppedDimensions<'a>,
    ) -> (Self, &'a Dimension) {
        let mut plots: Vec<_> = report.grid.dimensions().collect();
        plots.retain(|dimension| !dropped.contains(dimension));
        let compared = find_compared(report).map(|dimension| &dimension.key);
        plots.sort_by_key(|dimension| Some(&dimension.key) == compared);
        let within = plots.pop().expect("some dimension always stays");
        let overlay = Self {
            report,
            colors: Some(within),
            dashes: None,
            plots,
            dropped,
        };
        (overlay, within)
    }

    /// Returns whether dashes can tell the values of `dimension` apart. They cannot if they already
    /// tell apart lines of the same color, such as one policy with different parameters.
    fn has_dashes_for(&self, dimension: &Dimension) -> bool {
        let color_count = self.colors.map_or(1, |colors| colors.values.len());
        let pattern_count = dimension.values.len();
        let is_solid = |point| self.color_stroke(point).dashes == DASHES[0];
        pattern_count <= MAX_DASH_PATTERNS
            && color_count * pattern_count <= MAX_DASHED_LINES
            && self.report.grid.points().all(is_solid)
    }

    /// Returns the dimensions in which the lines of one plot differ.
    pub(super) fn line_dimensions(&self) -> Vec<&'a Dimension> {
        self.colors.into_iter().chain(self.dashes).collect()
    }

    /// Returns whether the chart has more than one plot.
    pub(super) fn has_several_plots(&self) -> bool {
        self.groups().len() > 1
    }

    /// Returns the points of each plot.
    pub(super) fn groups(&self) -> Vec<Vec<usize>> {
        let mut groups = self.report.grid.groups_by(&self.plots);
        for points in &mut groups {
            points.retain(|point| self.dropped.keeps_point(*point));
        }
        groups.retain(|points| !points.is_empty());
        groups
    }

    /// Returns the title of the plot that contains `point`.
    pub(super) fn name_plot(&self, point: usize) -> String {
        labels::point(self.report, &self.plots, point).to_plain()
    }

    /// Returns the color and the dashes of the line for `point`.
    pub(super) fn stroke(&self, point: usize) -> Stroke {
        let mut stroke = self.color_stroke(point);
        if let Some(dashes) = self.dashes {
            stroke.dashes = DASHES[dashes.positions[point]];
        }
        stroke
    }

    /// Returns the stroke that stands for the value of `point` in the dimension [`Self::colors`].
    fn color_stroke(&self, point: usize) -> Stroke {
        let is_dropped_policy = |row: &Dimension| row.is_policy() && self.dropped.contains(row);
        let colors = match self.colors {
            Some(colors) if !colors.is_policy() => colors,
            // The line stands for all policies, so it must not have the color of one.
            _ if self.report.grid.rows.iter().any(is_dropped_policy) => return Stroke::NEUTRAL,
            _ => return policy_stroke(self.report, point),
        };
        if colors.numbers.is_some() {
            return shade(colors.positions[point], colors.values.len());
        }
        let mut names: Vec<&str> = colors.values.iter().map(String::as_str).collect();
        // In a sweep over faults, the points without a fault are the reference, and are drawn gray.
        let is_control = |point: &usize| self.report.rows[*point].scenario.faults.is_empty();
        if colors.key == FAULTS
            && let Some(control) = self.report.grid.points().find(is_control)
        {
            if colors.positions[control] == colors.positions[point] {
                return Stroke::solid(Stroke::REFERENCE.color);
            }
            names.remove(colors.positions[control]);
        }
        strokes(&names)[colors.value_of(point)]
    }

    /// Creates a line with the label and the color of `point`.
    pub(super) fn line(&self, point: usize, kind: LineKind, samples: Vec<Sample>) -> Line {
        let label = labels::point(self.report, &self.line_dimensions(), point).to_plain();
        Line {
            label,
            stroke: self.stroke(point),
            kind,
            samples,
            last_value: String::new(),
        }
    }

    /// Builds a plot for each of `groups`, which are all or some of [`Self::groups`]. `draw` receives
    /// the points of one plot, and returns the lines and the spans of that plot.
    ///
    /// If all groups are drawn and several dimensions select the plot, the plots that differ only in
    /// the last of those dimensions start a new row. Otherwise, the plots fill one row after another.
    pub(super) fn facets(
        &self,
        groups: &[Vec<usize>],
        mut draw: impl FnMut(&[usize]) -> (Vec<Line>, Vec<Span>),
    ) -> Facets {
        let mut facet = |points: &[usize]| {
            let (lines, spans) = draw(points);
            Facet {
                title: self.name_plot(points[0]),
                lines,
                spans,
            }
        };

        let is_grid = groups.len() == self.groups().len();
        let Some((_, rows)) = self.plots.split_last().filter(|_| is_grid) else {
            return Facets(vec![groups.iter().map(|points| facet(points)).collect()]);
        };

        let is_same_row = |a: &Vec<usize>, b: &Vec<usize>| {
            rows.iter()
                .all(|dimension| dimension.positions[a[0]] == dimension.positions[b[0]])
        };
        let mut facet_rows = Vec::new();
        for row_groups in groups.chunk_by(is_same_row) {
            facet_rows.push(row_groups.iter().map(|points| facet(points)).collect());
        }
        Facets(facet_rows)
    }
}

/// Returns the dimension whose values a plot compares. That is the one that the tables compare, except that the designs
/// or the variants that the user has stated take precedence over default policies.
pub(super) fn find_compared(report: &Report) -> Option<&Dimension> {
    let compared = report.grid.compared()?;
    let mut dimensions = report.grid.dimensions();
    match dimensions.find(|other| other.is_alternative() && !other.is_policy()) {
        Some(stated) if compared.is_policy() && are_policies_default(&report.inputs) => {
            Some(stated)
        }
        _ => Some(compared),
    }
}

fn policy_stroke(report: &Report, point: usize) -> Stroke {
    let policies = unique(report.rows.iter().map(|row| &*row.policy));
    strokes(&policies)[&*report.rows[point].policy]
}
