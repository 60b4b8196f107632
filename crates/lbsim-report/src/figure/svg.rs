//! Draws a line chart as SVG. It has no styles or scripts, so it looks the same in a report and in
//! a word processor. All lengths are in pixels.

use std::collections::BTreeSet;
use std::fmt::Write;

use super::palette::Stroke;
use super::scale::{Kind, Scale};
use crate::format::break_line;
use crate::format::markup::escape;
use crate::text::results_table::Mark;

const PLOT_WIDTH: f64 = 520.0;
const PLOT_HEIGHT: f64 = 300.0;
/// The distance of the first and the last value from the sides of the plot.
const INSET: f64 = 12.0;
const PADDING: f64 = 16.0;
const LINE_HEIGHT: f64 = 17.0;
/// The mean width of a character, with room for a wider fallback font.
const CHARACTER_WIDTH: f64 = 7.0;
/// The part of a category's width over which its dots are spread.
const CATEGORY_SPREAD: f64 = 0.5;
const INK: &str = "#1d1e20";
const SOFT_INK: &str = "#5f6268";

/// A line chart. On a categorical axis, it has dots with error bars instead of lines with bands.
pub struct Chart {
    /// The heading.
    pub title: String,
    /// The horizontal axis.
    pub x: Scale,
    /// The vertical axis.
    pub y: Scale,
    /// The lines.
    pub lines: Vec<Line>,
    /// Sentences below the chart.
    pub notes: Vec<String>,
}

/// A line of a [`Chart`].
pub struct Line {
    /// Its entry in the legend, or empty for none.
    pub label: String,
    /// Its color and dashes.
    pub stroke: Stroke,
    /// Whether each sample gets a dot.
    pub has_dots: bool,
    /// The samples, from left to right.
    pub samples: Vec<Sample>,
}

/// A point of a [`Line`], in the units of the axes.
pub struct Sample {
    pub(super) x: f64,
    /// `None` interrupts the line. The marks are then drawn above the plot.
    pub(super) y: Option<f64>,
    pub(super) half_width: f64,
    pub(super) marks: Vec<Mark>,
}

impl Sample {
    /// Creates a sample without an interval or marks.
    pub const fn new(x: f64, y: Option<f64>) -> Self {
        Self {
            x,
            y,
            half_width: 0.0,
            marks: Vec::new(),
        }
    }
}

/// A drawn chart, and its edges relative to the top left corner of its plot.
struct Panel {
    canvas: Canvas,
    left: f64,
    right: f64,
    bottom: f64,
}

/// Returns a complete SVG document with the charts one below the other. It can also be part of an HTML
/// document.
pub fn stack(charts: &[Chart]) -> String {
    let panels: Vec<Panel> = charts.iter().map(Chart::draw).collect();
    let left = panels.iter().map(|it| it.left).fold(0.0, f64::min);
    let right = panels.iter().map(|it| it.right).fold(0.0, f64::max);
    let (width, mut height, mut groups) = (right - left + 2.0 * PADDING, 0.0, String::new());
    for panel in &panels {
        height += 2.0 * LINE_HEIGHT + PADDING;
        let (x, elements) = (PADDING - left, &panel.canvas.0);
        let _ = write!(
            groups,
            "<g transform=\"translate({x:.0} {height:.0})\">\n{elements}</g>"
        );
        height += panel.bottom + PADDING;
    }
    let titles: Vec<&str> = charts.iter().map(|chart| &*chart.title).collect();
    format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" width=\"{width:.0}\" height=\"{height:.0}\" \
         viewBox=\"0 0 {width:.0} {height:.0}\" role=\"img\" font-size=\"13\" fill=\"{INK}\" \
         font-family=\"Liberation Sans, Arial, Helvetica, sans-serif\">\n<title>{}</title>\n\
         <rect width=\"100%\" height=\"100%\" fill=\"#fff\"/>\n{groups}</svg>\n",
        escape(&titles.join("; ")),
    )
}

impl Chart {
    fn draw(&self) -> Panel {
        let mut canvas = Canvas::default();
        let (left, mut bottom) = self.draw_axes(&mut canvas);
        for (index, line) in self.lines.iter().enumerate() {
            self.draw_line(&mut canvas, line, index);
        }
        let (right, legend_bottom) = self.draw_legend(&mut canvas);
        let right = right.max(left + 1.2 * text_width(&self.title));
        canvas.text(
            (left, -1.3 * LINE_HEIGHT),
            "font-size=\"15\" font-weight=\"bold\"",
            &self.title,
        );
        bottom = bottom.max(legend_bottom) + LINE_HEIGHT / 2.0;
        let characters = ((right - left) / CHARACTER_WIDTH * 1.1) as usize;
        for line in self
            .notes
            .iter()
            .flat_map(|note| break_line(note, characters))
        {
            bottom += LINE_HEIGHT;
            canvas.text(
                (left, bottom),
                &format!("font-size=\"12\" fill=\"{SOFT_INK}\""),
                &line,
            );
        }
        Panel {
            canvas,
            left,
            right,
            bottom,
        }
    }

    fn to_x(&self, value: f64) -> f64 {
        INSET + (PLOT_WIDTH - 2.0 * INSET) * self.x.position(value)
    }

    fn to_y(&self, value: f64) -> f64 {
        PLOT_HEIGHT * (1.0 - self.y.position(value))
    }

    /// Draws the grid, the ticks and the titles. Returns their left and bottom edges.
    fn draw_axes(&self, canvas: &mut Canvas) -> (f64, f64) {
        const END: &str = "text-anchor=\"end\"";
        const MIDDLE: &str = "text-anchor=\"middle\"";
        let widest = |scale: &Scale| {
            scale
                .ticks
                .iter()
                .map(|(_, label)| text_width(label))
                .fold(0.0, f64::max)
        };
        let (grid, axis) = (Stroke::solid("#e6e6e6"), Stroke::solid("#888888"));
        for (tick, label) in &self.y.ticks {
            let y = self.to_y(*tick);
            canvas.path(&format!("M0 {y:.1}H{PLOT_WIDTH}"), grid, 1.0);
            canvas.text((-7.0, y + 4.0), END, label);
        }
        canvas.path(&format!("M0 0V{PLOT_HEIGHT}H{PLOT_WIDTH}"), axis, 1.0);
        let title_x = -widest(&self.y) - PADDING;
        canvas.text(
            (-PLOT_HEIGHT / 2.0, title_x),
            &format!("{MIDDLE} transform=\"rotate(-90)\""),
            &self.y.title,
        );

        let is_categorical = self.x.kind == Kind::Categorical;
        let is_slanted = is_categorical
            && widest(&self.x) * self.x.ticks.len() as f64 > PLOT_WIDTH - 2.0 * INSET;
        let slant = if is_slanted {
            std::f64::consts::FRAC_1_SQRT_2
        } else {
            0.0
        };
        let (mut left, mut free_from) = (title_x - INSET, f64::NEG_INFINITY);
        let y = PLOT_HEIGHT + LINE_HEIGHT + 2.0;
        for (tick, label) in &self.x.ticks {
            let (x, width) = (self.to_x(*tick), text_width(label));
            canvas.path(&format!("M{x:.1} {PLOT_HEIGHT}v5"), axis, 1.0);
            if is_slanted {
                canvas.text(
                    (x, y),
                    &format!("{END} transform=\"rotate(-45 {x:.1} {y})\""),
                    label,
                );
                left = left.min(x - slant * width);
            } else if is_categorical || x - width / 2.0 >= free_from {
                canvas.text((x, y), MIDDLE, label);
                free_from = x + width / 2.0 + CHARACTER_WIDTH;
            }
        }
        let bottom = y + slant * widest(&self.x) + 1.3 * LINE_HEIGHT;
        canvas.text((PLOT_WIDTH / 2.0, bottom), MIDDLE, &self.x.title);
        (left, bottom)
    }

    fn draw_line(&self, canvas: &mut Canvas, line: &Line, index: usize) {
        let (color, is_categorical) = (line.stroke.color, self.x.kind == Kind::Categorical);
        let shift = if is_categorical && !line.label.is_empty() {
            CATEGORY_SPREAD * ((index as f64 + 0.5) / self.lines.len() as f64 - 0.5)
        } else {
            0.0
        };
        // `side` is -1, 0 or 1 for the lower end of the interval, the estimate and the upper end.
        let at = |sample: &Sample, side: f64| {
            let y = sample
                .y
                .map_or(-INSET / 1.5, |y| self.to_y(y + side * sample.half_width));
            format!("{:.1} {y:.1} ", self.to_x(sample.x + shift))
        };
        let segments = line
            .samples
            .chunk_by(|a, b| !is_categorical && a.y.is_some() && b.y.is_some());
        for segment in segments.filter(|segment| segment[0].y.is_some()) {
            let edge = |side| segment.iter().map(move |sample| at(sample, side));
            let outline: String = edge(1.0).chain(edge(-1.0).rev()).collect();
            if segment.len() == 1 {
                canvas.path(&format!("M{outline}"), Stroke::solid(color), 2.0);
                continue;
            }
            if segment.iter().any(|sample| sample.half_width > 0.0) {
                canvas.fill(&format!("M{outline}z"), color, 0.18);
            }
            canvas.path(
                &format!("M{}", edge(0.0).collect::<String>()),
                line.stroke,
                2.0,
            );
        }
        for sample in &line.samples {
            if line.has_dots && sample.y.is_some() {
                canvas.fill(
                    &format!("M{}m-3 0a3 3 0 1 0 6 0a3 3 0 1 0-6 0", at(sample, 0.0)),
                    color,
                    1.0,
                );
            }
            for mark in &sample.marks {
                canvas.mark(&at(sample, 0.0), *mark, color);
            }
        }
    }

    /// Lists the lines in the order of their right ends, and then the marks. Returns the right and
    /// bottom edges.
    fn draw_legend(&self, canvas: &mut Canvas) -> (f64, f64) {
        const SWATCH_WIDTH: f64 = 24.0;
        let x = PLOT_WIDTH + PADDING;
        let (mut right, mut y) = (x, -INSET);
        let mut add_label = |canvas: &mut Canvas, label: &str| {
            let start = x + SWATCH_WIDTH + CHARACTER_WIDTH;
            (right, y) = (right.max(start + text_width(label)), y + LINE_HEIGHT + 3.0);
            canvas.text((start, y + 4.0), "", label);
            y
        };
        let end = |line: &Line| {
            line.samples
                .iter()
                .rev()
                .find_map(|sample| sample.y)
                .unwrap_or(f64::INFINITY)
        };
        let mut lines: Vec<_> = self
            .lines
            .iter()
            .filter(|line| !line.label.is_empty())
            .collect();
        if self.x.kind != Kind::Categorical {
            lines.sort_by(|a, b| end(b).total_cmp(&end(a)));
        }
        for line in lines {
            let y = add_label(canvas, &line.label);
            canvas.path(&format!("M{x} {y}h{SWATCH_WIDTH}"), line.stroke, 2.5);
        }
        let samples = self.lines.iter().flat_map(|line| &line.samples);
        for mark in samples
            .flat_map(|sample| &sample.marks)
            .collect::<BTreeSet<_>>()
        {
            let y = add_label(canvas, mark.meaning());
            canvas.mark(&format!("{} {y}", x + SWATCH_WIDTH / 2.0), *mark, SOFT_INK);
        }
        (right, y)
    }
}

fn text_width(text: &str) -> f64 {
    CHARACTER_WIDTH * text.chars().count() as f64
}

/// SVG elements. The origin is the top left corner of the plot.
#[derive(Default)]
struct Canvas(String);

impl Canvas {
    fn text(&mut self, (x, y): (f64, f64), attributes: &str, text: &str) {
        let _ = writeln!(
            self.0,
            "<text x=\"{x:.1}\" y=\"{y:.1}\" {attributes}>{}</text>",
            escape(text)
        );
    }

    fn path(&mut self, path: &str, Stroke { color, dashes }: Stroke, width: f64) {
        let _ = writeln!(
            self.0,
            "<path d=\"{path}\" fill=\"none\" stroke=\"{color}\" stroke-width=\"{width}\" \
             stroke-dasharray=\"{dashes}\"/>"
        );
    }

    fn fill(&mut self, path: &str, color: &str, opacity: f64) {
        let _ = writeln!(
            self.0,
            "<path d=\"{path}\" fill=\"{color}\" opacity=\"{opacity}\"/>"
        );
    }

    /// Draws a cross, a triangle or a ring around the coordinates `center`.
    fn mark(&mut self, center: &str, mark: Mark, color: &'static str) {
        let shape = match mark {
            Mark::Errors => "m-6-6l12 12m0-12l-12 12",
            Mark::Overload => "m0-10l9 16h-18z",
            Mark::TooShort => "m-7 0a7 7 0 1 0 14 0a7 7 0 1 0-14 0",
        };
        self.path(&format!("M{center}{shape}"), Stroke::solid(color), 1.5);
    }
}
