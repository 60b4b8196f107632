//! Draws a line chart in which each line ends in its name, and perhaps its last value, so that a reader needs
//! no legend. The labels stand to the right of the last plot of each row.

use std::iter::once;

use super::lines::{
    Arrangement, FACET_SIZE, Facet, Frame, LegendEntry, Line, LineChart, MAX_COLUMNS, PAGE_WIDTH,
    PageLayout, PagePlot, PageRow, SWATCH_WIDTH, count_columns, draw_swatch,
};
use super::names::{MAX_LABEL_WIDTH, isolate, wrap};
use super::svg::{
    BOLD_WIDTH_FACTOR, CHARACTER_WIDTH, Canvas, LINE_HEIGHT, PADDING, Panel, text_width,
};
use crate::format::append_remarks;

/// The height of a plot in pixels, unless its labels need more.
const PLOT_HEIGHT: f64 = 260.0;
/// A row has fewer plots if they would otherwise be narrower than this many pixels.
const MIN_PLOT_WIDTH: f64 = 150.0;
/// The labels of a single plot get at least this many pixels, so that most charts of a report line up.
const USUAL_LABEL_WIDTH: f64 = 290.0;
/// A plot widens up to this many pixels to keep each word of its titles on one line.
const MAX_TITLE_WORD_WIDTH: f64 = 330.0;
/// The distance from the edge of a plot to the text of a label, which leaves room for the swatch.
const TEXT_INDENT: f64 = SWATCH_WIDTH + 2.0 * CHARACTER_WIDTH;

/// A line chart whose lines are labeled at their ends. Its title must name the vertical axis.
pub(super) struct LabeledChart {
    pub chart: LineChart,
    /// The small print after the title, such as `the same for every policy`.
    pub remarks: Vec<String>,
}

/// The sizes that all plots of a chart share.
struct Layout<'c> {
    rows: Vec<&'c [Facet]>,
    frame: Frame<'c>,
    plot_height: f64,
    label_width: f64,
}

impl LabeledChart {
    /// Draws the plots row by row. Below them, a legend explains the marks and any line without a label.
    pub(super) fn draw(&self) -> Panel {
        let layout = self.lay_out();

        let mut canvas = Canvas::default();
        let mut right: f64 = 0.0;
        let mut bottom = -LINE_HEIGHT;
        for row in &layout.rows {
            let top = bottom + 1.5 * LINE_HEIGHT;
            let mut x = 0.0;
            for plot in layout.draw_row(row) {
                canvas.place(&plot.canvas, x, top);
                x += plot.right;
                bottom = top + plot.bottom;
            }
            right = right.max(x);
        }

        for entry in self.legend(&layout) {
            if !entry.is_phone_only {
                bottom += LINE_HEIGHT + 3.0;
                right = right.max(entry.draw(&mut canvas, 0.0, &mut bottom));
            }
        }

        let title = append_remarks(&self.chart.title, &self.remarks);
        let left = -layout.frame.measure_vertical_axis();
        Panel {
            title,
            canvas,
            left,
            right,
            bottom,
        }
    }

    /// Returns the labeled plots for a wide screen. A phone has no room for the labels, so it gets
    /// narrow plots and a legend.
    pub(super) fn for_page(&self) -> PageLayout {
        let layout = self.lay_out();
        let measure = |panel: &Panel| panel.right - panel.left;
        let drawn_rows: Vec<_> = layout.rows.iter().map(|row| layout.draw_row(row)).collect();
        let row_widths = drawn_rows.iter().map(|row| row.iter().map(measure).sum());
        let full_width = row_widths.fold(PAGE_WIDTH, f64::max);

        let mut rows = Vec::new();
        for (facets, panels) in layout.rows.iter().zip(drawn_rows) {
            let mut plots = Vec::new();
            for (facet, panel) in facets.iter().zip(panels) {
                plots.push(PagePlot {
                    width_percent: Some(100.0 * measure(&panel) / full_width),
                    values: layout.frame.list_values(facet),
                    panel,
                });
            }
            rows.push(PageRow {
                arrangement: Arrangement::Desktop,
                plots,
            });
        }

        let phone_frame = self.chart.frame(FACET_SIZE).without_vertical_title();
        for facets in &layout.rows {
            rows.push(phone_frame.draw_page_row(facets, Arrangement::Phone));
        }

        PageLayout {
            title: self.chart.title.clone(),
            remarks: self.remarks.join("; "),
            quantity: self.chart.y.name.clone(),
            legend: self.legend(&layout),
            rows,
        }
    }

    /// Puts as many plots side by side as fit next to their labels.
    fn lay_out(&self) -> Layout<'_> {
        let chart = &self.chart;
        let frame = |size| chart.frame(size).without_vertical_title();
        let plots_and_labels_width = PAGE_WIDTH - frame(FACET_SIZE).measure_vertical_axis();
        let min_plot_width = self
            .measure_longest_title_word()
            .clamp(MIN_PLOT_WIDTH, MAX_TITLE_WORD_WIDTH);

        let mut max_columns = MAX_COLUMNS;
        loop {
            let rows = chart.facets.wrap(max_columns);
            let columns = count_columns(&rows);

            let mut label_width = match columns {
                1 => USUAL_LABEL_WIDTH,
                _ => 0.0,
            };
            let mut plot_height = PLOT_HEIGHT;
            for labels in rows.iter().map(|row| list_labels(row)) {
                label_width = labels.iter().map(Label::width).fold(label_width, f64::max);
                plot_height = plot_height.max(labels.iter().map(Label::height).sum());
            }

            let gaps_width = PADDING * (columns - 1) as f64;
            let plot_width = (plots_and_labels_width - label_width - gaps_width) / columns as f64;
            if plot_width >= min_plot_width || columns == 1 {
                let frame = frame([plot_width.max(min_plot_width).floor(), plot_height]);
                return Layout {
                    rows,
                    frame,
                    plot_height,
                    label_width,
                };
            }
            max_columns = columns - 1;
        }
    }

    /// Returns the width of the longest word above or below a plot, such as a scenario key.
    fn measure_longest_title_word(&self) -> f64 {
        let plot_titles = self.chart.facets.iter().map(|facet| &facet.title);
        let titles = once(&self.chart.x.name).chain(plot_titles);
        let words = titles.flat_map(|title| title.split(' '));
        BOLD_WIDTH_FACTOR * words.map(text_width).fold(0.0, f64::max)
    }

    /// Lists the entries of the legend. A wide screen needs the entry of a line only if some row has
    /// the line, but not in its last plot.
    fn legend(&self, layout: &Layout<'_>) -> Vec<LegendEntry> {
        let mut entries = self.chart.legend();
        for entry in &mut entries {
            let has_line = |facet: &Facet| facet.lines.iter().any(|line| line.label == entry.label);
            let mut rows_with_line = layout
                .rows
                .iter()
                .filter(|row| row.iter().any(has_line))
                .peekable();
            let is_line = rows_with_line.peek().is_some();
            entry.is_phone_only =
                is_line && rows_with_line.all(|row| row.last().is_some_and(has_line));
        }
        entries
    }
}

impl Layout<'_> {
    /// Draws the plots of `row`. Each panel ends where the next one starts.
    fn draw_row(&self, row: &[Facet]) -> Vec<Panel> {
        let mut panels = Vec::new();
        for (column, facet) in row.iter().enumerate() {
            let mut panel = self.frame.draw_facet(facet, row, column == 0);
            if column + 1 < row.len() {
                panel.right += PADDING;
            } else {
                let top = self.frame.measure_header(row);
                panel.canvas.place(&self.draw_labels(row), panel.right, top);
                panel.right += self.label_width;
            }
            panels.push(panel);
        }
        panels
    }

    /// Draws each label of `row` as close as possible to the end of its line.
    fn draw_labels(&self, row: &[Facet]) -> Canvas {
        let mut labels = list_labels(row);
        labels.sort_by(|a, b| b.last_y().total_cmp(&a.last_y()));
        let to_slot = |label: &Label<'_>| Slot {
            top: self.frame.to_y(label.last_y()) - LINE_HEIGHT / 2.0,
            height: label.height(),
        };
        let wanted: Vec<Slot> = labels.iter().map(to_slot).collect();

        // A label may stick out by half a line, so that it can be level with a value of 0.
        let range = [-LINE_HEIGHT / 2.0, self.plot_height + LINE_HEIGHT / 2.0];
        let mut canvas = Canvas::default();
        for (label, top) in labels.iter().zip(separate(&wanted, range)) {
            canvas.group(&label.draw(top), "label", &label.line.label);
        }
        canvas
    }
}

/// The name and the last value of a line.
struct Label<'c> {
    line: &'c Line,
    /// The regular and the bold part of each line of text.
    texts: Vec<(String, &'c str)>,
}

/// Lists the labels of the lines in the last plot of `row`.
fn list_labels(row: &[Facet]) -> Vec<Label<'_>> {
    let lines = row.last().into_iter().flat_map(|facet| &facet.lines);
    lines.map(Label::new).collect()
}

impl<'c> Label<'c> {
    fn new(line: &'c Line) -> Self {
        let value = &*line.last_value;
        let mut texts = Vec::new();
        if !line.label.is_empty() {
            for part in wrap(&line.label, MAX_LABEL_WIDTH) {
                texts.push((isolate(&part).into_owned(), ""));
            }
        }

        match texts.last_mut() {
            _ if value.is_empty() => {}
            Some((name, bold)) if text_width(&format!("{name}: {value}")) <= MAX_LABEL_WIDTH => {
                name.push_str(": ");
                *bold = value;
            }
            Some((name, _)) => {
                name.push(':');
                texts.push((String::new(), value));
            }
            None => texts.push((String::new(), value)),
        }
        Self { line, texts }
    }

    /// Returns the last value that the plot shows, in the unit of the axis. A line without any value
    /// gets its label at the bottom.
    fn last_y(&self) -> f64 {
        let mut samples = self.line.samples.iter().rev();
        samples
            .find_map(|sample| sample.y)
            .unwrap_or(f64::NEG_INFINITY)
    }

    fn width(&self) -> f64 {
        let measure = |(name, value): &(String, &str)| {
            text_width(name) + BOLD_WIDTH_FACTOR * text_width(value)
        };
        TEXT_INDENT + self.texts.iter().map(measure).fold(0.0, f64::max).ceil()
    }

    fn height(&self) -> f64 {
        LINE_HEIGHT * self.texts.len() as f64
    }

    fn draw(&self, top: f64) -> Canvas {
        let mut canvas = Canvas::default();
        let mut y = top + LINE_HEIGHT / 2.0;
        canvas.place(&draw_swatch(self.line.stroke), CHARACTER_WIDTH, y);

        let attributes = format!("font-size=\"13\" fill=\"{}\"", self.line.stroke.color);
        for (name, value) in &self.texts {
            canvas.text_with_bold((TEXT_INDENT, y + 4.0), &attributes, name, value);
            y += LINE_HEIGHT;
        }
        canvas
    }
}

/// The vertical space of a label, in pixels.
#[derive(Clone, Copy)]
struct Slot {
    top: f64,
    height: f64,
}

/// Adjacent labels that touch each other, and therefore move together.
struct Block {
    count: usize,
    /// The sum of the labels' wanted tops, each without the heights of all labels above it.
    offset_sum: f64,
}

impl Block {
    fn mean_offset(&self) -> f64 {
        self.offset_sum / self.count as f64
    }
}

/// Moves the `wanted` slots, which must be sorted from top to bottom, until they do not overlap and
/// lie between `min_y` and `max_y`. Returns their tops. The range must have room for all slots.
///
/// Subtracting the heights above each slot turns this into isotonic regression, which the algorithm
/// "pool adjacent violators" solves with the least squared movement.
fn separate(wanted: &[Slot], [min_y, max_y]: [f64; 2]) -> Vec<f64> {
    let mut blocks: Vec<Block> = Vec::new();
    let mut total_height = 0.0;
    for slot in wanted {
        let mut block = Block {
            count: 1,
            offset_sum: slot.top - total_height,
        };
        while let Some(above) = blocks.pop_if(|above| above.mean_offset() > block.mean_offset()) {
            block.count += above.count;
            block.offset_sum += above.offset_sum;
        }
        blocks.push(block);
        total_height += slot.height;
    }

    let mut tops = Vec::new();
    let mut slots = wanted.iter();
    let mut height_above = 0.0;
    for block in blocks {
        let offset = block.mean_offset().min(max_y - total_height).max(min_y);
        for slot in slots.by_ref().take(block.count) {
            tops.push(offset + height_above);
            height_above += slot.height;
        }
    }
    tops
}

#[cfg(test)]
mod tests {
    use super::super::lines::Facets;
    use super::super::palette::Stroke;
    use super::super::scale::Scale;
    use super::*;

    #[test]
    fn labels_move_apart_as_little_as_possible_and_stay_in_their_range() {
        for (wanted_tops, expected) in [
            ([10, 40, 70], [10, 40, 70]),
            ([40, 40, 80], [35, 45, 80]),
            ([34, 46, 46], [32, 42, 52]),
            ([0, 0, 12], [0, 10, 20]),
            ([75, 95, 95], [70, 80, 90]),
        ] {
            let wanted = wanted_tops.map(|top| Slot {
                top: f64::from(top),
                height: 10.0,
            });
            let tops = separate(&wanted, [0.0, 100.0]);
            let rounded: Vec<_> = tops.iter().map(|top| top.round() as i32).collect();
            assert_eq!(rounded, expected);
        }
    }

    /// Builds a chart with one plot per item of `plots`, which lists the names of the plot's lines.
    fn build_chart(title: &str, plots: &[Vec<String>]) -> LabeledChart {
        let to_line = |name: &String| Line::level(name, Stroke::NEUTRAL, [0.0, 1.0], 1.0);
        let to_facet = |names: &Vec<String>| Facet {
            title: title.to_owned(),
            lines: names.iter().map(to_line).collect(),
            spans: Vec::new(),
        };
        let chart = LineChart {
            title: String::new(),
            x: Scale::linear("x", 0.0, 1.0),
            y: Scale::linear("y", 0.0, 1.0),
            facets: Facets(vec![plots.iter().map(to_facet).collect()]),
        };
        LabeledChart {
            chart,
            remarks: Vec::new(),
        }
    }

    /// A title of 40 characters takes 308 of the 880 pixels, so only two fit side by side.
    #[test]
    fn a_row_has_at_most_three_plots_and_fewer_if_their_titles_are_long() {
        for (title_length, plot_count, expected) in [
            (5, 3, &[3][..]),
            (5, 4, &[2, 2]),
            (5, 8, &[3, 3, 2]),
            (40, 3, &[2, 1]),
        ] {
            let chart = build_chart(
                &"t".repeat(title_length),
                &vec![vec!["a".to_owned()]; plot_count],
            );
            let lengths: Vec<_> = chart.lay_out().rows.iter().map(|row| row.len()).collect();
            assert_eq!(lengths, expected);
        }
    }

    #[test]
    fn a_long_name_wraps_instead_of_shrinking_the_plot() {
        let chart = build_chart("", &[vec!["W".repeat(130)]]);
        assert!(chart.lay_out().label_width <= TEXT_INDENT + MAX_LABEL_WIDTH);
    }

    #[test]
    fn a_name_that_runs_from_right_to_left_is_isolated_from_its_value() {
        let mut line = Line::level("תל אביב 2", Stroke::NEUTRAL, [0.0, 1.0], 1.0);
        line.last_value = "95 ms".to_owned();
        let expected = [("\u{2068}תל אביב 2\u{2069}: ".to_owned(), "95 ms")];
        assert_eq!(Label::new(&line).texts, expected);
    }

    /// A label is 17 pixels high.
    #[test]
    fn a_plot_grows_with_its_labels() {
        for (line_count, expected) in [(15, 260), (16, 272)] {
            let names = (0..line_count).map(|index| index.to_string()).collect();
            assert_eq!(
                build_chart("", &[names]).lay_out().plot_height as u32,
                expected
            );
        }
    }

    #[test]
    fn a_line_that_the_last_plot_lacks_stays_in_the_legend() {
        let chart = build_chart(
            "",
            &[vec!["a".to_owned(), "b".to_owned()], vec!["a".to_owned()]],
        );
        let mut legend = chart.for_page().legend;
        legend.retain(|entry| !entry.is_phone_only);
        assert_eq!(
            legend.iter().map(|entry| &*entry.label).collect::<Vec<_>>(),
            ["b"]
        );
    }
}
