//! Draws the error rate of a failure test over time, as an SVG that needs no script.

use lbsim_report::figure::{Chart, Line, Sample, Scale, Stroke};
use lbsim_report::html::escape;
use sim_core::util::time::seconds;

use crate::analysis::{DrillReport, Measurement, TestId, error_rate_over_time};
use crate::text::table::{CHANGED_HEADING, describe_test};

/// The most steps of a curve. With more, each would have too few requests.
const MAX_STEPS: usize = 40;
/// The colors of the current and the changed configuration, as in the animation.
const COLORS: [&str; 2] = ["#D55E00", "#0072B2"];

/// The error rate of one configuration over time.
struct ErrorCurve {
    /// The end of each step in seconds from the start of the measurement, and its error rate.
    steps: Vec<(f64, f64)>,
}

impl ErrorCurve {
    /// Reads the curve from the time series of `measurement`.
    fn new(measurement: &Measurement) -> Self {
        let start_s = seconds(measurement.point.scenario.warmup_ns);
        let steps = error_rate_over_time(&measurement.point, MAX_STEPS).into_iter();
        let round = |(end_s, rate): (f64, f64)| {
            (
                (10.0 * (end_s - start_s)).round() / 10.0,
                (1e4 * rate).round() / 1e4,
            )
        };
        Self {
            steps: steps.map(round).collect(),
        }
    }
}

/// Returns a section with the chart of a test. It has one line for each configuration, and the SLO.
pub(super) fn section(report: &DrillReport, test: TestId) -> String {
    let labels = ["now".to_owned(), CHANGED_HEADING.to_lowercase()];
    let results = report.tests[test].measurements().map(ErrorCurve::new);
    let curves: Vec<_> = labels.into_iter().zip(results).collect();
    let limit = report.slo.max_error_rate();
    let steps = || curves.iter().flat_map(|(_, curve)| &curve.steps);
    let end_s = steps().map(|(end_s, _)| *end_s).fold(1.0, f64::max);
    let highest = steps().map(|(_, rate)| *rate).fold(limit, f64::max);
    let lines = curves.iter().zip(COLORS).map(|((label, curve), color)| {
        let starts_s = [0.0]
            .into_iter()
            .chain(curve.steps.iter().map(|(end_s, _)| *end_s));
        let corners = starts_s
            .zip(&curve.steps)
            .flat_map(|(start_s, (end_s, rate))| {
                [start_s, *end_s].map(|time_s| Sample::new(time_s, Some(100.0 * rate)))
            });
        Line {
            label: label.clone(),
            stroke: Stroke::solid(color),
            has_dots: false,
            samples: corners.collect(),
        }
    });
    let slo = Line {
        label: "SLO".to_owned(),
        stroke: Stroke::REFERENCE,
        has_dots: false,
        samples: [0.0, end_s]
            .map(|time_s| Sample::new(time_s, Some(100.0 * limit)))
            .into(),
    };
    let chart = Chart {
        title: "Error rate over time".to_owned(),
        x: Scale::linear("time from the start of the test (s)", 0.0, end_s),
        y: Scale::linear("error rate (%)", 0.0, 100.0 * highest),
        lines: lines.chain([slo]).collect(),
        notes: Vec::new(),
    };
    format!(
        "<section><h2>{}, over time</h2>\n\
         <figure class=\"errors scroll chart\" tabindex=\"0\">{}</figure></section>\n",
        escape(&describe_test(report, test)),
        lbsim_report::figure::stack(&[chart])
    )
}
