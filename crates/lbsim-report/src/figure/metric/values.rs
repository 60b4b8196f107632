//! Reads the values of one metric from a report, in the form that both its bars and its curves need.

use lbsim_runner::results::censor::NoResponse;
use sim_core::metrics::Metric;

use crate::analysis::report::{Report, Row};
use crate::describe::dropped_dimensions::DroppedDimensions;
use crate::describe::tables::{GROWING_LEGEND, find_queue_metric};
use crate::describe::{common, labels};
use crate::figure::lines::{Mark, Sample};
use crate::figure::scale::Extent;
use crate::format::metrics::{self, TrafficUnit, WITH_WARMUP};
use crate::styled::markup::to_unmarked;
use crate::styled::text::Text;

/// The values of one metric at all points, in the unit of the chart's axis, with their caveats.
pub(super) struct MetricValues<'a> {
    pub report: &'a Report,
    pub metric: &'a Metric,
    /// The factor from the metric's unit to the unit of the axis, such as 100 for a fraction.
    pub factor: f64,
    /// The title of the metric's axis, such as `p99 latency in ms`.
    pub axis_title: String,
    /// The SLO limit that the user set and that applies to the metric, in the unit of the axis.
    /// `None` unless all points with a value have the same limit.
    pub limit: Option<f64>,
    /// The dimensions whose lines or bars would be copies of each other.
    pub dropped: DroppedDimensions<'a>,
    /// Whether a value gets a mark if its runs are too short. That holds for the metric that the tables mark, and
    /// for any latency.
    shows_queues: bool,
}

impl<'a> MetricValues<'a> {
    pub(super) fn new(report: &'a Report, metric: &'a Metric) -> Self {
        let (factor, axis_title) = if metric.is_fraction() {
            (100.0, format!("{} (%)", metrics::label(metric)))
        } else if let Some(unit) = TrafficUnit::choose(&report.rows, metric) {
            (
                1.0 / unit.bytes_per_s,
                format!("{} in {}", metrics::label(metric), unit.name),
            )
        } else {
            (1.0, metrics::label_with_unit(metric))
        };
        let limit_of = |row: &Row| {
            let limit = &report.find_shown_check(row, metric)?.limit;
            row.study
                .states_limit(limit)
                .then_some(factor * limit.value()?)
        };
        let drawn = report.rows.iter().filter(|row| row.cell(metric).is_some());
        let limit = common(drawn.map(limit_of)).flatten();
        let charted = report.metrics.charted();
        let is_marked_in_tables = charted[find_queue_metric(&charted)].name == metric.name;
        Self {
            report,
            metric,
            factor,
            axis_title,
            limit,
            dropped: DroppedDimensions::find(report, metric),
            shows_queues: is_marked_in_tables || metric.id.error_rate_of_latency().is_some(),
        }
    }

    /// Returns the value of the metric at `point`, as a sample at the horizontal position `x`.
    pub(super) fn sample(&self, point: usize, x: f64) -> Sample {
        let row = &self.report.rows[point];
        let cell = match row.cell(self.metric) {
            Some(cell) if cell.estimate.mean.is_finite() => cell,
            _ => return Sample::new(x, None),
        };
        let mut sample = Sample::new(x, Some(self.factor * cell.estimate.mean));
        let have_most_failed = cell.no_response == Some(NoResponse::MostFailed);
        if cell.no_response.is_some() && !have_most_failed {
            sample.marks.push(Mark::Timeout);
        } else if cell.estimate.is_lower_bound {
            sample.marks.push(Mark::Growing);
        } else if let Some((low, high)) = cell.estimate.low().zip(cell.estimate.high()) {
            let mean = cell.estimate.mean;
            sample.margins = [mean - low, high - mean].map(|margin| self.factor * margin);
        }
        if have_most_failed || self.metric.id.is_latency() && row.exceeds_error_limit {
            sample.marks.push(Mark::Errors);
        }
        let is_settled = self.dropped.settled_points().contains(&point);
        if row.is_unsettled_in(self.metric, self.shows_queues) && !is_settled || cell.is_unsettled()
        {
            sample.marks.push(Mark::Unsettled);
        }
        sample
    }

    pub(super) fn samples(&self) -> impl Iterator<Item = Sample> {
        self.report
            .grid
            .points()
            .map(|point| self.sample(point, 0.0))
    }

    /// Returns the range of the values. The SLO limit and `others` count as values too, so that they
    /// fit on the axis.
    pub(super) fn extent(&self, others: &[f64]) -> Extent {
        let mut values: Vec<f64> = self.samples().filter_map(|sample| sample.y).collect();
        values.extend(self.limit);
        values.extend(others);
        let low = values.iter().copied().reduce(f64::min).unwrap_or(0.0);
        let high = values.iter().copied().reduce(f64::max).unwrap_or(0.0);

        let mut bottom = low;
        let mut top = high;
        for sample in self.samples() {
            if let Some(y) = sample.y {
                bottom = bottom.min(y - sample.margins[0]);
                top = top.max(y + sample.margins[1]);
            }
        }
        if self.metric.is_fraction() {
            top = top.min(self.factor.max(high));
        }
        Extent {
            bottom,
            low,
            high,
            top,
        }
    }

    /// Returns the sentences that explain the chart.
    pub(super) fn notes(&self, has_lines: bool) -> Vec<String> {
        let mut notes = Vec::new();
        if self.samples().any(|sample| sample.has_interval()) {
            let shapes = if has_lines { "Bands" } else { "Whiskers" };
            notes.push(format!("{shapes} are 95% confidence intervals."));
        }
        let is_missing = |point: &usize| {
            self.sample(*point, 0.0).y.is_none() && !self.dropped.omits_as_blank(*point)
        };
        let missing: Vec<usize> = (0..self.report.rows.len()).filter(is_missing).collect();
        if !has_lines {
            let is_growing = self
                .samples()
                .any(|sample| sample.marks.contains(&Mark::Growing));
            notes.extend(is_growing.then(|| format!("{GROWING_LEGEND}.")));
        } else if let names @ [_, ..] = &labels::points(self.report, &missing)[..] {
            let metric = metrics::label(self.metric);
            notes.push(format!(
                "There is no {metric} for {}.",
                to_unmarked(&Text::join_truncated(names))
            ));
        }
        notes
    }

    /// Lists what a reader must know about the chart besides its title.
    pub(super) fn list_remarks(&self) -> Vec<String> {
        let warmup = metrics::includes_warmup(self.metric).then(|| WITH_WARMUP.to_owned());
        warmup
            .into_iter()
            .chain(self.dropped.describe(self.report))
            .collect()
    }

    /// Returns [`metrics::describe_errors_of_latency`] for the metric of the chart.
    pub(super) fn describe_errors(&self, row: &Row) -> Option<String> {
        metrics::describe_errors_of_latency(row, self.metric)
    }
}
