//! Draws the error rate of a failure test over time, as an SVG that needs no script.

use std::fmt::Write;

use lbsim_render::format::number::percentage;
use lbsim_render::html::escape;
use serde::Serialize;
use sim_core::util::time::seconds;

use crate::analysis::{Measurement, error_rate_over_time};

/// The most steps of a curve. With more, each would have too few requests.
const MAX_STEPS: usize = 40;
/// The upper ends that the axis of the error rate can have.
const AXIS_ENDS: [f64; 8] = [0.01, 0.02, 0.04, 0.1, 0.2, 0.4, 0.6, 1.0];
/// The size of the plot, and the room for the labels at its left, in the units of the SVG.
const WIDTH: f64 = 520.0;
const HEIGHT: f64 = 170.0;
const MARGIN: f64 = 42.0;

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
    let top = AXIS_ENDS
        .into_iter()
        .find(|end| *end >= highest)
        .unwrap_or(1.0);
    let (x, y) = (
        |s: f64| WIDTH * s / end_s,
        |rate: f64| HEIGHT * (1.0 - rate / top),
    );
    let mut svg = String::new();
    for rate in [0.0, top / 2.0, top] {
        let (y, label) = (y(rate), percentage(rate));
        let _ = write!(
            svg,
            "<path class=\"grid\" d=\"M0 {y:.0}H{WIDTH}\"/>\
             <text x=\"-6\" y=\"{y:.0}\" dy=\"4\" text-anchor=\"end\">{label}</text>"
        );
    }
    for (time_s, anchor) in [(0.0, "start"), (end_s / 2.0, "middle"), (end_s, "end")] {
        let (x, y) = (x(time_s), HEIGHT + 18.0);
        let _ = write!(
            svg,
            "<text x=\"{x:.0}\" y=\"{y}\" text-anchor=\"{anchor}\">{time_s:.0} s</text>"
        );
    }
    let mut legend = Vec::new();
    for ((label, curve), class) in curves.iter().zip(["c1", "c0"]) {
        let mut path = format!("M0 {HEIGHT}");
        for (time_s, rate) in &curve.steps {
            let _ = write!(path, "V{:.1}H{:.1}", y(*rate), x(*time_s));
        }
        let _ = write!(svg, "<g class=\"{class}\"><path d=\"{path}\"/></g>");
        legend.push(format!("<b class=\"{class}\">{}</b>", escape(label)));
    }
    format!(
        "<figure class=\"errors\"><figcaption>Error rate from the start of the test: {}</figcaption>\n\
         <svg viewBox=\"-{MARGIN} -10 {} {}\" role=\"img\" aria-label=\"Error rate over time\">{svg}</svg>\
         </figure>\n",
        legend.join(" "),
        WIDTH + MARGIN + 4.0,
        HEIGHT + 34.0,
    )
}
