//! A chart of any kind with the sentences that explain it, for the SVG file or for the HTML report.

use serde::Serialize;

use super::bars::BarChart;
use super::labeled::LabeledChart;
use super::lines::{LineChart, PageLayout};

/// The kinds of chart that a report can contain.
pub(super) enum Chart {
    Lines(LineChart),
    Curves(LabeledChart),
    Bars(BarChart),
}

/// A chart, and the sentences that explain it.
pub(super) struct Figure {
    pub chart: Chart,
    pub notes: Vec<String>,
    /// Whether the chart has only zeros. Such a chart is left out.
    pub is_trivial: bool,
}

impl Figure {
    pub(super) const fn new(chart: Chart, notes: Vec<String>) -> Self {
        Self {
            chart,
            notes,
            is_trivial: false,
        }
    }

    /// Draws the chart for the HTML report. Returns `None` for a trivial chart, and for a bar chart,
    /// because the tables of the report have bars.
    pub(super) fn for_page(self) -> Option<PageChart> {
        let chart = match self.chart {
            _ if self.is_trivial => return None,
            Chart::Bars(_) => return None,
            Chart::Lines(chart) => chart.for_page(),
            Chart::Curves(chart) => chart.for_page(),
        };
        Some(PageChart {
            chart,
            notes: self.notes,
        })
    }
}

/// A chart as the template of the HTML report needs it, and the sentences of its caption.
#[derive(Serialize)]
pub(crate) struct PageChart {
    chart: PageLayout,
    notes: Vec<String>,
}
