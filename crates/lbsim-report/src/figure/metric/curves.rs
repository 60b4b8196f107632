//! Builds the line chart of one metric, whose horizontal axis is a swept number.

use lbsim_runner::study::find_key;
use lbsim_runner::sweep::values::Unit;
use sim_core::settings::prelude::KeyDoc;

use super::values::MetricValues;
use crate::analysis::comparison::Dimension;
use crate::analysis::report::{Report, Row};
use crate::describe::labels;
use crate::describe::tables::LOWER_BOUND;
use crate::figure::labeled::LabeledChart;
use crate::figure::lines::{Line, LineChart, LineKind, Mark, Sample};
use crate::figure::overlay::Overlay;
use crate::figure::palette::Stroke;
use crate::figure::scale::Scale;
use crate::format::metrics::{self, TrafficUnit};
use crate::format::number;

/// A line needs at least this many points.
const MIN_POINTS: usize = 3;
/// An axis of durations switches to seconds if every nonzero value is at least this many ms.
const SECOND_MS: f64 = 1e3;

/// A swept parameter whose values can form the horizontal axis of a curve.
#[derive(Clone, Copy)]
pub(super) struct CurveAxis<'r> {
    dimension: &'r Dimension,
    unit: Unit,
    numbers: &'r [f64],
}

impl<'r> CurveAxis<'r> {
    /// Returns the columns of the report's grid, if they are enough numbers for a curve.
    pub(super) fn find(report: &'r Report) -> Option<Self> {
        let dimension = report.grid.columns.as_ref()?;
        let (unit, numbers) = dimension.numbers.as_ref()?;
        (numbers.len() >= MIN_POINTS).then_some(Self {
            dimension,
            unit: *unit,
            numbers,
        })
    }
}

/// Returns a chart with one line per row of the grid, except for the rows that would be copies.
pub(super) fn build(values: &MetricValues<'_>, axis: CurveAxis<'_>) -> LabeledChart {
    let report = values.report;
    let (x, places) = horizontal_axis(report, axis);
    let mut remarks = values.list_remarks();
    let overlay = Overlay::for_curves(report, values.dropped.clone());
    let bounds_ms = report.lower_bounds_ms(values.metric).unwrap_or_default();

    let line_dimensions = overlay.line_dimensions();
    let locate_line = |point: &usize| -> Vec<usize> {
        line_dimensions
            .iter()
            .map(|dimension| dimension.positions[*point])
            .collect()
    };
    let facets = overlay.facets(&overlay.groups(), |points| {
        let mut points = points.to_vec();
        points.sort_by_key(locate_line);

        let mut lines = Vec::new();
        for line_points in points.chunk_by(|a, b| locate_line(a) == locate_line(b)) {
            lines.push(measured_line(
                values,
                &overlay,
                line_points,
                axis.dimension,
                &places,
            ));
        }
        lines.extend(reference_lines(values, &bounds_ms, &places));
        (lines, Vec::new())
    });

    let y = Scale::fitted(&values.axis_title, values.extent(&bounds_ms));
    remarks.extend(y.remark().map(str::to_owned));
    let title = values.axis_title.clone();
    LabeledChart {
        chart: LineChart {
            title,
            x,
            y,
            facets,
        },
        remarks,
    }
}

/// Returns the line through `points`, which differ only in `axis`. `places` has the horizontal
/// position of each value of `axis`.
fn measured_line(
    values: &MetricValues<'_>,
    overlay: &Overlay<'_>,
    points: &[usize],
    axis: &Dimension,
    places: &[f64],
) -> Line {
    let sample = |point: &usize| values.sample(*point, places[axis.positions[*point]]);
    let samples = points.iter().map(sample).collect();
    let line = overlay.line(points[0], LineKind::Measured, samples);
    // Several plots share one label, which therefore cannot have a value.
    if overlay.has_several_plots() {
        return line;
    }

    // The label stands beside the last value. A later point without one matters only if requests fail there.
    let has_label = |point: &&usize| {
        let row = &values.report.rows[**point];
        row.cell(values.metric).is_some() || values.describe_errors(row).is_some()
    };
    let last = points
        .iter()
        .rfind(has_label)
        .unwrap_or(&points[points.len() - 1]);
    Line {
        last_value: describe_last_value(values, *last, axis),
        ..line
    }
}

/// Returns the lines of the lower bound and of the SLO limit, if the chart has them. `bounds_ms`
/// is empty, or has one value for each of `places`.
fn reference_lines(values: &MetricValues<'_>, bounds_ms: &[f64], places: &[f64]) -> Vec<Line> {
    let build_line = |label: &str, stroke, heights: &[f64], last_value| {
        let samples = places
            .iter()
            .zip(heights)
            .map(|(x, y)| Sample::new(*x, Some(*y)));
        Line {
            label: label.to_owned(),
            stroke,
            kind: LineKind::Plain,
            samples: samples.collect(),
            last_value,
        }
    };

    let mut lines = Vec::new();
    if let Some(last_ms) = bounds_ms.last() {
        lines.push(build_line(
            LOWER_BOUND,
            Stroke::REFERENCE,
            bounds_ms,
            number::millis(*last_ms),
        ));
    }
    if let Some(limit) = values.limit {
        let text = metrics::format_with_unit(values.metric, limit / values.factor);
        lines.push(build_line(
            "SLO",
            Stroke::LIMIT,
            &vec![limit; places.len()],
            text,
        ));
    }
    lines
}

/// Returns the text at the end of the line whose last point on `axis` is `point`.
fn describe_last_value(values: &MetricValues<'_>, point: usize, axis: &Dimension) -> String {
    let row = &values.report.rows[point];
    let mut text = describe_value(values, row);

    let marks = values.sample(point, 0.0).marks;
    if marks.contains(&Mark::Unsettled) {
        text += " ~";
    }
    if let Some(errors) = values.describe_errors(row) {
        text.extend([", ", &errors]);
    }
    // A line can end before the last value of the axis.
    if axis.positions[point] + 1 < axis.values.len() {
        text.extend([" at ", axis.value_of(point)]);
    }
    text
}

/// Formats the value of `row` with the digits of its table cell, and with its unit.
fn describe_value(values: &MetricValues<'_>, row: &Row) -> String {
    let Some(cell) = row.cell(values.metric) else {
        return "no value".to_owned();
    };
    if let Some(unit) = TrafficUnit::choose(&values.report.rows, values.metric) {
        return format!("{} {}", unit.format(cell.estimate).mean, unit.name);
    }

    let value = metrics::format_with_spread(row, values.metric).mean;
    match metrics::unit_of_cell(values.metric, cell) {
        Some(unit) => format!("{value} {unit}"),
        None => value,
    }
}

/// Returns the scale of `axis`. Also returns its values, converted to the unit that the scale shows.
fn horizontal_axis(report: &Report, axis: CurveAxis<'_>) -> (Scale, Vec<f64>) {
    let CurveAxis {
        dimension,
        unit,
        numbers,
    } = axis;
    let name = labels::axis(report, dimension);
    let is_load = find_key(&dimension.key).is_some_and(KeyDoc::is_request_rate);
    let (unit, divisor) = match unit {
        Unit::None => ("", 1.0),
        Unit::Milliseconds if numbers.iter().all(|ms| *ms == 0.0 || *ms >= SECOND_MS) => {
            (" (s)", SECOND_MS)
        }
        Unit::Milliseconds => (" (ms)", 1.0),
        Unit::PerSecond if is_load => (" (req/s)", 1.0),
        Unit::PerSecond => (" (1/s)", 1.0),
        Unit::Percent if is_load => (" (% of capacity)", 1.0),
        Unit::Percent => (" (%)", 1.0),
        Unit::Factor => (" (multiple of the current load)", 1.0),
    };
    let places: Vec<f64> = numbers.iter().map(|number| number / divisor).collect();
    (Scale::for_values(&format!("{name}{unit}"), &places), places)
}

#[cfg(test)]
mod tests {
    use lbsim_runner::util::files::embedded_text;
    use sim_core::metrics::MetricId;
    use sim_core::util::format::unique;

    use super::*;
    use crate::analysis::comparison::fixtures::results_from_csv;
    use crate::figure::palette::strokes;

    const POLICIES: [&str; 4] = ["adaptive", "random", "round_robin", "two_choices"];

    /// Returns the chart of the p99 for results whose rows of CSV are separated by spaces.
    fn chart_p99(csv: &str) -> LabeledChart {
        let report = Report::new(&results_from_csv(&csv.replace(' ', "\n")));
        let axis = CurveAxis::find(&report).expect("a numeric axis");
        let values = MetricValues::new(&report, MetricId::LatencyMsP99.metric());
        build(&values, axis)
    }

    /// Returns the chart of a sweep over `x`, the key `key` and the `policies`, in which all p99s differ.
    fn chart_grid(key: &str, values: &[&str], policies: &[&str]) -> LineChart {
        let mut rows = vec![format!("x,{key},policy,latency_ms_p99")];
        for x in 1..=5 {
            for value in values {
                for policy in policies {
                    rows.push(format!("{x},{value},{policy},{}", rows.len()));
                }
            }
        }
        chart_p99(&rows.join(" ")).chart
    }

    #[test]
    fn a_second_dimension_gets_dashes_up_to_three_values_and_six_lines() {
        let values = ["1", "2", "3", "4"];
        for (value_count, policies, expected_plots) in [
            (2, &POLICIES[..3], 1),
            (3, &POLICIES[..2], 1),
            (2, &POLICIES, 2),
            (4, &POLICIES[..2], 2),
            (3, &POLICIES, 3),
            (4, &POLICIES[..1], 1),
            (2, &["adaptive", "adaptive(a=1)"], 2),
        ] {
            let facets = chart_grid("y", &values[..value_count], policies).facets;
            assert_eq!(
                facets.iter().count(),
                expected_plots,
                "{value_count} {policies:?}"
            );
            for facet in facets.iter() {
                let strokes = unique(facet.lines.iter().map(|line| line.stroke));
                assert_eq!(strokes.len(), value_count * policies.len() / expected_plots);
            }
        }
    }

    #[test]
    fn the_policy_gets_its_own_color_or_else_the_design() {
        for (policies, colored) in [(&POLICIES[..2], "adaptive"), (&POLICIES[..1], "gossip")] {
            let chart = chart_grid("design", &["broadcast", "gossip"], policies);
            let lines = chart
                .facets
                .lines()
                .filter(|line| line.label.contains(colored));
            let colors = unique(lines.map(|line| line.stroke.color));
            assert_eq!(colors, [strokes(&[colored])[colored].color]);
        }
    }

    #[test]
    fn of_two_dimensions_the_one_with_more_values_gets_the_colors() {
        let designs = ["broadcast", "gossip", "subsets", "registry"];
        for (policy_count, titles) in [(3, &POLICIES[..3]), (4, &designs)] {
            let chart = chart_grid("design", &designs, &POLICIES[..policy_count]);
            let found: Vec<_> = chart.facets.iter().map(|facet| &*facet.title).collect();
            assert_eq!(found, titles);
        }
    }

    #[test]
    fn an_axis_that_the_user_has_stated_takes_the_colors_from_the_default_policies() {
        let mut rows = vec!["x,design,policy,latency_ms_p99".to_owned()];
        for x in 1..=3 {
            for design in ["broadcast", "gossip"] {
                for policy in POLICIES {
                    rows.push(format!("{x},{design},{policy},{}", rows.len()));
                }
            }
        }
        let mut report = Report::new(&results_from_csv(&rows.join("\n")));
        report.inputs.scenario = embedded_text("fleet.toml").to_owned();

        for (sweep, first_title) in [("", "adaptive"), ("set.policy = []", "broadcast")] {
            report.inputs.sweep = Some(sweep.to_owned());
            let axis = CurveAxis::find(&report).expect("a numeric axis");
            let values = MetricValues::new(&report, MetricId::LatencyMsP99.metric());
            assert_eq!(build(&values, axis).chart.facets.0[0][0].title, first_title);
        }
    }

    #[test]
    fn a_line_has_a_value_in_its_label_only_if_the_chart_has_one_plot() {
        for (policy_count, has_value) in [(3, true), (4, false)] {
            let chart = chart_grid("y", &["1", "2"], &POLICIES[..policy_count]);
            for line in chart.facets.lines() {
                assert_eq!(!line.last_value.is_empty(), has_value, "{policy_count}");
            }
        }
    }

    #[test]
    fn equal_policies_share_one_line_in_a_neutral_color() {
        let LabeledChart { chart, remarks } = chart_p99(
            "x,policy,latency_ms_p99 1,adaptive,1 1,random,1 2,adaptive,2 2,random,2 3,adaptive,9 3,random,9",
        );
        let strokes: Vec<_> = chart.facets.lines().map(|line| line.stroke).collect();
        assert_eq!(strokes, [Stroke::NEUTRAL]);
        assert_eq!(remarks, ["the same for every policy", "logarithmic"]);
    }

    #[test]
    fn a_line_ends_in_its_last_value_and_its_errors() {
        for (last_run, expected) in [
            ("3,b,331,1", "331 ms"),
            ("3,b,331,0.9", "331 ms, 10% errors"),
            ("3,b,,0", "no value, 100% errors"),
            // The label describes the last point that has a value. Here, the point at 3 is missing, has a
            // run without a p99, or has only a failed run.
            ("", "20 ms at 2"),
            ("3,b,,1", "20 ms at 2"),
            ("3,b,,", "20 ms at 2"),
        ] {
            let csv = format!(
                "x,policy,latency_ms_p99,success_rate 1,a,1,1 2,a,2,1 3,a,3,1 1,b,10,1 2,b,20,1 {last_run}"
            );
            let chart = chart_p99(csv.trim_end()).chart;
            let line = chart.facets.lines().find(|line| line.label == "b");
            assert_eq!(line.expect("a line").last_value, expected);
        }
    }
}
