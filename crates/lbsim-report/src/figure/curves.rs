//! Draws measurements that are not the results of a sweep, such as the timings of a benchmark.

use sim_core::util::format::unique;

use super::lines::{Facet, Facets, Line, LineChart, LineKind, Sample};
use super::palette::strokes;
use super::scale::Scale;
use super::svg;

/// A line chart with one or more plots that share their axes.
pub struct Curves<'a> {
    /// The title of the figure.
    pub title: &'a str,
    /// The name and the unit of the horizontal axis.
    pub x_title: &'a str,
    /// The name and the unit of the vertical axis.
    pub y_title: &'a str,
    /// The measurements. Plots and lines are drawn in the order in which they first appear here.
    pub points: Vec<CurvePoint<'a>>,
    /// The sentences below the chart.
    pub caption: Vec<String>,
}

/// One measurement of [`Curves`].
pub struct CurvePoint<'a> {
    /// The title of the plot that shows this measurement.
    pub plot: String,
    /// The name of the line through this measurement. A line that is named after a policy gets the
    /// color of that policy.
    pub line: &'a str,
    /// The position on the horizontal axis.
    pub x: f64,
    /// The position on the vertical axis.
    pub y: f64,
}

impl Curves<'_> {
    /// Returns the SVG document, or `None` if there are no points.
    pub fn draw(&self) -> Option<String> {
        let heights = self.points.iter().map(|point| point.y);
        let low = heights.clone().reduce(f64::min)?;
        let high = heights.reduce(f64::max)?;
        let mut positions = unique(self.points.iter().map(|point| point.x));
        positions.sort_by(f64::total_cmp);

        let names = unique(self.points.iter().map(|point| point.line));
        let strokes = strokes(&names);
        let mut facets = Vec::new();
        for plot in unique(self.points.iter().map(|point| point.plot.as_str())) {
            let lines = names.iter().map(|&name| Line {
                label: name.to_owned(),
                stroke: strokes[name],
                kind: LineKind::Measured,
                samples: self.samples(plot, name),
                last_value: String::new(),
            });
            facets.push(Facet {
                title: plot.to_owned(),
                lines: lines.collect(),
                spans: Vec::new(),
            });
        }

        let chart = LineChart {
            title: self.title.to_owned(),
            x: Scale::for_values(self.x_title, &positions),
            y: Scale::for_results(self.y_title, low, high),
            facets: Facets(vec![facets]),
        };

        Some(svg::stack(&[chart.draw()], &self.caption))
    }

    /// Returns the samples of one line in one plot, from left to right.
    fn samples(&self, plot: &str, line: &str) -> Vec<Sample> {
        let mut samples: Vec<_> = self
            .points
            .iter()
            .filter(|point| point.plot == plot && point.line == line)
            .map(|point| Sample::new(point.x, Some(point.y)))
            .collect();
        samples.sort_by(|a, b| a.x.total_cmp(&b.x));
        samples
    }
}
