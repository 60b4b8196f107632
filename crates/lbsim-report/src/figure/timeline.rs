//! The figure of a few incidents: their error rate and their p99 over time.
//!
//! Each run has a line of its own. The mean of runs that recover at different times would be a slope
//! that none of them had.

use lbsim_runner::results::Point;
use sim_core::model::incident::{IncidentResult, SloLimit, Timeline};
use sim_core::util::format::unique;
use sim_core::util::time::{MILLISECOND, Nanos, seconds};

use super::lines::{Facet, Line, LineChart, LineKind, Mark, Sample};
use super::palette::{Stroke, strokes};
use super::scale::Scale;
use super::svg::Panel;
use crate::analysis::comparison::{CapacityAxis, Grid};
use crate::format::metrics;
use crate::text::labels;

/// More panels or colors than these are hard to compare.
const MAX_PANELS: usize = 4;
const MAX_COLORS: usize = 6;

/// What a chart shows on its vertical axis.
#[derive(Clone, Copy)]
enum Quantity {
    ErrorPercent,
    P99Ms,
}

impl Quantity {
    /// Returns the value in one bin, or `None` if it has no such requests.
    fn value(self, timeline: &Timeline, bin: usize) -> Option<f64> {
        match self {
            Self::ErrorPercent => {
                let requests = timeline.requests[bin];
                (requests > 0).then(|| 100.0 * timeline.errors[bin] as f64 / requests as f64)
            }
            Self::P99Ms => (timeline.p99_ns[bin] > 0).then(|| milliseconds(timeline.p99_ns[bin])),
        }
    }

    /// Returns the value of `limit`, if it limits this quantity.
    fn limit(self, limit: SloLimit) -> Option<f64> {
        match (self, limit) {
            (Self::ErrorPercent, SloLimit::Errors { .. }) => Some(100.0 * limit.budget()?),
            (Self::P99Ms, SloLimit::Percentile { limit_ns, .. })
                if limit == SloLimit::percentile(0.99, limit_ns) =>
            {
                Some(milliseconds(limit_ns))
            }
            _ => None,
        }
    }
}

fn milliseconds(ns: Nanos) -> f64 {
    ns as f64 / MILLISECOND as f64
}

/// One point, whose runs share a color.
struct Series<'r> {
    point: &'r Point,
    /// Its entry in the legend, or empty if it is alone in its panel.
    label: String,
    stroke: Stroke,
    /// Its runs, by their downtime and then by their errors. There is at least one.
    runs: Vec<&'r IncidentResult>,
}

impl Series<'_> {
    fn median_run(&self) -> &IncidentResult {
        self.runs[self.runs.len() / 2]
    }

    /// Converts a time of the run to seconds since the start of the incident.
    fn to_x(&self, at_ns: Nanos) -> f64 {
        seconds(at_ns) - seconds(self.runs[0].start_ns)
    }

    /// Returns the start of a bin of the timelines, which all runs share.
    fn bin_start_x(&self, bin: usize) -> f64 {
        let timeline = &self.runs[0].timeline;
        self.to_x(timeline.start_ns + bin as Nanos * timeline.bin_ns)
    }

    fn end_x(&self) -> f64 {
        self.bin_start_x(self.runs[0].timeline.requests.len())
    }

    /// Returns the time spans of the temporary faults.
    fn shaded(&self) -> Vec<[f64; 2]> {
        let incident = self.point.study.incident(self.point.policy_index);
        let spans_ns = incident.into_iter().flat_map(|it| it.temporary_ns);
        spans_ns
            .map(|it| [it.start, it.end].map(|ns| self.to_x(ns)))
            .collect()
    }

    fn line(&self, run: &IncidentResult, quantity: Quantity) -> Line {
        let step = |bin: usize| {
            let y = quantity.value(&run.timeline, bin);
            [bin, bin + 1].map(|edge| Sample::new(self.bin_start_x(edge), y))
        };
        let is_median = std::ptr::eq(run, self.median_run());
        Line {
            label: if is_median {
                self.label.clone()
            } else {
                String::new()
            },
            stroke: self.stroke,
            kind: if is_median {
                LineKind::Plain
            } else {
                LineKind::Faint
            },
            samples: (0..run.timeline.requests.len()).flat_map(step).collect(),
        }
    }

    /// Marks the end of the last outage of the median run, unless it has none or the downtime goes on.
    fn recovery_mark(&self) -> Option<Line> {
        if self.point.downtime()?.is_censored() {
            return None;
        }
        let end_ns = self.median_run().outages_ns.last()?.end;
        let mut sample = Sample::new(self.to_x(end_ns), Some(0.0));
        sample.marks.push(Mark::Recovery);
        Some(Line {
            label: String::new(),
            stroke: self.stroke,
            kind: LineKind::Plain,
            samples: vec![sample],
        })
    }
}

/// The timelines of all points of a grid, by the title of their panel.
pub(super) struct Timelines<'r>(Vec<(String, Vec<Series<'r>>)>);

impl<'r> Timelines<'r> {
    /// Gives each column of `grid` a panel, and each row a color. With one axis, each point gets a
    /// panel. Returns `None` if the grid shows other metrics, sweeps a load or a size, or is too large.
    pub(super) fn new(grid: &Grid<'r>) -> Option<Self> {
        let mut dimensions = grid.dimensions();
        if !metrics::shows_incident(grid.results)
            || dimensions.any(|it| CapacityAxis::from_key(it.key).is_some())
        {
            return None;
        }
        let rows: Vec<_> = grid.rows.iter().collect();
        let (by_panel, by_color) = match &grid.columns {
            Some(columns) => (vec![columns], rows),
            None => (rows, Vec::new()),
        };
        let color_name = |point: &Point| match by_color[..] {
            [] => point.policy.clone(),
            [only] => only.value_of(point).to_owned(),
            _ => labels::point(grid, &by_color, point),
        };
        let names = unique(grid.points().map(color_name));
        let strokes = strokes(&names.iter().map(String::as_str).collect::<Vec<_>>());
        let mut panels: Vec<(String, Vec<Series<'r>>)> = Vec::new();
        for point in grid.points_by_column().flatten() {
            let mut runs: Vec<_> = point
                .run_metrics()
                .filter_map(|run| run.incident.as_deref())
                .collect();
            runs.first()?;
            runs.sort_by_key(|run| (run.downtime_ns(), run.timeline.errors.iter().sum::<u64>()));
            let series = Series {
                point,
                label: labels::point(grid, &by_color, point),
                stroke: strokes[&*color_name(point)],
                runs,
            };
            let title = labels::point(grid, &by_panel, point);
            match panels.last_mut() {
                Some((last, all)) if *last == title => all.push(series),
                _ => panels.push((title, vec![series])),
            }
        }
        (panels.len() <= MAX_PANELS && names.len() <= MAX_COLORS).then_some(Self(panels))
    }

    fn series(&self) -> impl Iterator<Item = &Series<'r>> {
        self.0.iter().flat_map(|(_, series)| series)
    }

    /// Draws the error rate, and the p99 if the latency affects a downtime or a verdict.
    pub(super) fn draw(&self) -> Vec<Panel> {
        let mut charts = vec![self.chart("error rate", "error rate (%)", Quantity::ErrorPercent)];
        if self
            .series()
            .any(|it| it.median_run().misses_latency_limit())
        {
            charts.push(self.chart("p99 latency", "p99 latency in ms", Quantity::P99Ms));
        }
        charts.iter().map(LineChart::draw).collect()
    }

    /// Returns the sentences that explain the charts.
    pub(super) fn notes(&self) -> Vec<String> {
        let mut notes = Vec::new();
        if self.series().any(|series| series.runs.len() > 1) {
            notes.push("Each line is a run. The bold one has the median downtime.".to_owned());
        }
        if self.series().any(|series| !series.shaded().is_empty()) {
            notes.push("A temporary fault is shaded.".to_owned());
        }
        notes
    }

    fn chart(&self, name: &str, axis_title: &str, quantity: Quantity) -> LineChart {
        let start_x = self
            .series()
            .map(|it| it.bin_start_x(0))
            .fold(0.0, f64::min);
        let end_x = self.series().map(Series::end_x).fold(0.0, f64::max);
        let facet = |(title, all): &(String, Vec<Series<'_>>)| {
            let limits = all.iter().flat_map(|series| &series.median_run().limits);
            let limit_line = |y: f64| Line {
                label: "SLO".to_owned(),
                stroke: Stroke::LIMIT,
                kind: LineKind::Plain,
                samples: [start_x, end_x].map(|x| Sample::new(x, Some(y))).into(),
            };
            let mut lines: Vec<Line> = limits
                .filter_map(|it| quantity.limit(*it))
                .map(limit_line)
                .collect();
            for series in all {
                lines.extend(series.runs.iter().map(|run| series.line(run, quantity)));
            }
            lines.sort_by_key(|line| line.kind != LineKind::Faint);
            lines.extend(all.iter().filter_map(Series::recovery_mark));
            Facet {
                title: title.clone(),
                lines,
                shaded: all[0].shaded(),
            }
        };
        let facets: Vec<Facet> = self.0.iter().map(facet).collect();
        let samples = facets
            .iter()
            .flat_map(|it| &it.lines)
            .flat_map(|it| &it.samples);
        let highest = samples.filter_map(|sample| sample.y).fold(0.0, f64::max);
        LineChart {
            title: format!("{name} by time of arrival"),
            x: Scale::between("seconds since the start of the fault", start_x, end_x),
            y: Scale::linear(axis_title, 0.0, highest),
            facets,
        }
    }
}
