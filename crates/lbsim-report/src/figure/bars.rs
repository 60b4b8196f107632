//! Draws a bar chart. The bars are horizontal, so that long labels fit without being rotated.

use super::names::{MAX_LABEL_WIDTH, isolate, wrap};
use super::palette::Stroke;
use super::scale::Scale;
use super::svg::{
    AXIS, BOLD, BOLD_WIDTH_FACTOR, CHARACTER_WIDTH, Canvas, END, GRID, INK, LINE_HEIGHT, MIDDLE,
    Panel, text_width,
};

/// The vertical space above the title of a group and below the last bar, in pixels.
const GROUP_GAP: f64 = 4.0;

/// How far the baseline of a group's title is above the group's first row, in pixels.
const TITLE_RISE: f64 = 7.0;

const PLOT_WIDTH: f64 = 440.0;
const BAR_HEIGHT: f64 = 16.0;
/// The distance between the centers of two adjacent bars, in pixels.
const ROW_HEIGHT: f64 = 22.0;

/// A bar chart with whiskers for the confidence intervals.
pub(super) struct BarChart {
    pub title: String,
    /// A linear axis that includes zero.
    pub scale: Scale,
    pub groups: Vec<BarGroup>,
    /// The SLO limit in the unit of the axis, drawn as a dashed line. `None` draws no line.
    pub limit: Option<f64>,
}

/// Bars that are drawn together, below one title.
pub(super) struct BarGroup {
    /// What the bars have in common, such as the number of servers. Empty if the chart needs no
    /// group titles.
    pub title: String,
    pub bars: Vec<Bar>,
}

pub(super) struct Bar {
    pub label: String,
    pub color: &'static str,
    /// The length of the bar, in the unit of the axis. If `None`, only `label` and `text` are
    /// drawn.
    pub value: Option<f64>,
    /// How far the confidence interval reaches below and above the value, in the unit of the axis. Zeros draw
    /// no whiskers.
    pub margins: [f64; 2],
    /// Whether the value is a real measurement. If not, the bar is pale. Examples are a lower bound
    /// such as `> 18`, and the latency of requests that timed out.
    pub is_final: bool,
    /// The text to the right of the bar, such as `49.3` or `no value`.
    pub text: String,
}

impl BarChart {
    /// Draws the groups from top to bottom, above the axis. The plot area starts at x = 0, so the
    /// labels to its left have negative positions.
    pub(super) fn draw(&self) -> Panel {
        let label_width = self
            .groups
            .iter()
            .flat_map(|group| &group.bars)
            .flat_map(|bar| wrap(&bar.label, MAX_LABEL_WIDTH))
            .map(|line| text_width(&line))
            .fold(0.0, f64::max);
        let left = -label_width - 2.0 * CHARACTER_WIDTH;

        let mut bars = Canvas::default();
        let mut right = PLOT_WIDTH + 3.0 * CHARACTER_WIDTH;
        let mut y = 0.0;
        for group in &self.groups {
            if !group.title.is_empty() {
                y += ROW_HEIGHT + GROUP_GAP - LINE_HEIGHT;
                for line in wrap(&group.title, (right - left) / BOLD_WIDTH_FACTOR) {
                    y += LINE_HEIGHT;
                    bars.label((left, y - TITLE_RISE), BOLD, &isolate(&line));
                }
            }
            for bar in &group.bars {
                let center_y = y + ROW_HEIGHT / 2.0;
                y += ROW_HEIGHT - LINE_HEIGHT;
                for line in wrap(&bar.label, MAX_LABEL_WIDTH) {
                    y += LINE_HEIGHT;
                    let baseline_y = y - ROW_HEIGHT / 2.0 + 4.0;
                    bars.text((-CHARACTER_WIDTH, baseline_y), END, &isolate(&line));
                }
                right = right.max(self.draw_bar(&mut bars, bar, center_y));
            }
        }

        // The bars determine where the axis goes, but must be painted over it.
        let axis_y = y + GROUP_GAP;
        let mut canvas = self.draw_axis(axis_y);
        let bottom = axis_y + 2.3 * LINE_HEIGHT;
        canvas.text((PLOT_WIDTH / 2.0, bottom), MIDDLE, &self.scale.title());
        canvas.place(&bars, 0.0, 0.0);
        Panel {
            title: self.title.clone(),
            canvas,
            left,
            right,
            bottom,
        }
    }

    /// Draws the axis at the height `axis_y`, with its grid lines and the SLO limit. Omits the label
    /// of a tick if it would overlap the previous label.
    fn draw_axis(&self, axis_y: f64) -> Canvas {
        let mut canvas = Canvas::default();
        let mut next_free_x = f64::NEG_INFINITY;
        for (tick, label) in &self.scale.ticks {
            let x = self.to_x(*tick);
            canvas.path(&format!("M{x:.1} 0V{axis_y}"), GRID, 1.0);
            if x - text_width(label) / 2.0 >= next_free_x {
                canvas.text((x, axis_y + LINE_HEIGHT), MIDDLE, label);
                next_free_x = x + text_width(label) / 2.0 + CHARACTER_WIDTH;
            }
        }
        canvas.path(&format!("M0 {axis_y}H{PLOT_WIDTH}"), AXIS, 1.0);

        if let Some(limit) = self.limit {
            let x = self.to_x(limit);
            canvas.path(&format!("M{x:.1} 0V{axis_y}"), Stroke::LIMIT, 1.5);
            canvas.text((x, -4.0), MIDDLE, "SLO");
        }
        canvas
    }

    fn to_x(&self, value: f64) -> f64 {
        PLOT_WIDTH * self.scale.position(value)
    }

    /// Draws a bar that is vertically centered on `y`. Returns the x at which its text ends.
    fn draw_bar(&self, canvas: &mut Canvas, bar: &Bar, y: f64) -> f64 {
        let zero = self.to_x(0.0);
        let mut end = zero;
        if let Some(value) = bar.value {
            let top = y - BAR_HEIGHT / 2.0;
            let outline = format!(
                "M{zero:.1} {top}H{:.1}v{BAR_HEIGHT}H{zero:.1}z",
                self.to_x(value)
            );
            canvas.fill(&outline, bar.color, if bar.is_final { 0.85 } else { 0.3 });
            let [below, above] = bar.margins;
            let [low, high] = [value - below, value + above].map(|end| self.to_x(end));
            if high - low >= 1.0 {
                let whiskers = format!("M{low:.1} {y}H{high:.1}m0-4v8M{low:.1} {y}m0-4v8");
                canvas.path(&whiskers, Stroke::solid(INK), 1.2);
            }
            end = end.max(high);
        }
        canvas.label((end + CHARACTER_WIDTH, y + 4.0), "", &bar.text);
        end + CHARACTER_WIDTH + text_width(&bar.text)
    }
}
