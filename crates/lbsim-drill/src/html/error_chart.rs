//! Draws the error rate of a failure test over time, as an SVG that needs no script.

use lbsim_render::figure::{Chart, Line, Sample, Scale, Stroke};
use serde::Serialize;
use sim_core::util::time::seconds;

use crate::analysis::{Measurement, error_rate_over_time};

/// The most steps of a curve. With more, each would have too few requests.
const MAX_STEPS: usize = 40;
/// The colors of the current and the changed configuration, as in the animation.
const COLORS: [&str; 2] = ["#D55E00", "#0072B2"];

/// The error rate of one configuration over time.
#[derive(Serialize)]
pub struct ErrorCurve {
    /// The end of each step in seconds from the start of the measurement, and its error rate.
    steps: Vec<(f64, f64)>,
}

impl ErrorCurve {
    /// Reads the curve from the time series of `measurement`.
    pub fn new(measurement: &Measurement) -> Self {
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

/// Returns a figure with one labeled line for each of `curves`. The first is the current
/// configuration.
pub(super) fn figure(curves: &[(String, ErrorCurve)]) -> String {
    let steps = || curves.iter().flat_map(|(_, curve)| &curve.steps);
    let end_s = steps().map(|(end_s, _)| *end_s).fold(1.0, f64::max);
    let highest = steps().map(|(_, rate)| *rate).fold(0.0, f64::max);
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
    let chart = Chart {
        title: "Error rate over time".to_owned(),
        x: Scale::linear("time from the start of the test (s)", 0.0, end_s),
        y: Scale::linear("error rate (%)", 0.0, (100.0 * highest).max(1.0)),
        lines: lines.collect(),
        notes: Vec::new(),
    };
    format!(
        "<figure class=\"errors scroll chart\" tabindex=\"0\">{}</figure>\n",
        chart.to_svg()
    )
}
