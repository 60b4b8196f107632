//! Describes the results of a system with dependencies: the metrics of each service and each edge.

use crate::analysis::dependencies::is_unlimited_proxy;
use crate::analysis::tiers::{Calls, Tier};
use lbsim_runner::results::{Point, Results};
use sim_core::config::Scenario;
use sim_core::metrics::MetricId;
use sim_core::metrics::edges::EdgeMetric;

use crate::format::metrics;
use crate::format::number::{self, percentage};
use crate::format::table::Table;

/// The metrics in the table of services.
const SERVICE_METRICS: [MetricId; 3] = [
    MetricId::LatencyMsP99,
    MetricId::ErrorRate,
    MetricId::Utilization,
];
/// The cell of a value that is unknown or does not apply.
const NO_VALUE: &str = "-";

/// Explains the columns of the [`tables`].
pub const LEGEND: &str = "Attempts are per client request, and calls per request of the caller. \
    The p99 of a call includes its retries and its wait for the pool. The pool wait is a mean.";

/// Describes the faults of all tiers. Those of a dependency start with its name.
pub(super) fn describe_faults(front: &Scenario) -> Vec<String> {
    let mut lines = front.describe_faults();
    for dependency in &front.dependencies {
        let faults = dependency.scenario.describe_faults().into_iter();
        lines.extend(faults.map(|fault| format!("[{}] {fault}", dependency.name)));
    }
    lines
}

/// The cells of a table of results, for the terminal and for HTML.
pub struct ResultTable {
    /// The titles of the columns.
    pub header: Vec<String>,
    /// The number of columns, from the left, that name a row. The others hold numbers.
    pub label_columns: usize,
    /// One cell per column in each row.
    pub rows: Vec<Vec<String>>,
}

impl ResultTable {
    /// Collects the `rows` of each point, which start with one label. If there are several points,
    /// a first column names their policies.
    fn new(points: &[Point], header: Vec<String>, rows: fn(&Point) -> Vec<Vec<String>>) -> Self {
        let label_columns = 1 + usize::from(points.len() > 1);
        let with_policy = |policy: &str, mut cells: Vec<String>| {
            if points.len() > 1 {
                cells.insert(0, policy.to_owned());
            }
            cells
        };
        let rows = points.iter().flat_map(|point| {
            let rows = rows(point).into_iter().enumerate();
            rows.map(|(index, row)| with_policy(if index == 0 { &point.policy } else { "" }, row))
        });
        Self {
            rows: rows.collect(),
            header: with_policy("POLICY", header),
            label_columns,
        }
    }

    /// Lays out the table for the terminal.
    pub(super) fn into_text(self) -> Table {
        let table = Table::new(self.header).numbers(self.label_columns..);
        table.rows(self.rows)
    }
}

/// Builds the table of services and the table of edges, with rows for each policy. Returns no
/// tables for a sweep, or if there are no dependencies.
pub fn tables(results: &Results) -> Vec<ResultTable> {
    if results
        .study()
        .is_none_or(|study| study.dependencies.is_empty())
    {
        return Vec::new();
    }
    let services = ["SERVICE", "ATTEMPTS PER REQUEST"].map(str::to_owned);
    let services = services
        .into_iter()
        .chain(SERVICE_METRICS.map(|id| metrics::header(id.metric())));
    let edges = [
        "CALL",
        "CALLS PER REQUEST",
        "P99 (ms)",
        "ERROR RATE",
        "POOL WAIT (ms)",
    ];
    vec![
        ResultTable::new(&results.points, services.collect(), service_rows),
        ResultTable::new(&results.points, edges.map(str::to_owned).into(), edge_rows),
    ]
}

fn service_rows(point: &Point) -> Vec<Vec<String>> {
    let row = |tier: Tier| {
        let cells = SERVICE_METRICS.map(|id| match id {
            // A proxy only waits, so the share of its concurrency in use says nothing.
            MetricId::Utilization if is_unlimited_proxy(&tier.point.study) => NO_VALUE.to_owned(),
            _ => metrics::mean_cell(&tier.point, id.metric()),
        });
        let attempts = format_per_request(tier.attempts_per_request);
        [tier.name, attempts].into_iter().chain(cells).collect()
    };
    Tier::all(point).into_iter().map(row).collect()
}

fn edge_rows(point: &Point) -> Vec<Vec<String>> {
    let row = |calls: &Calls<'_>| {
        let cell = |metric, format: fn(f64) -> String| {
            let estimate = calls.estimate(metric);
            estimate.map_or(NO_VALUE.to_owned(), |estimate| format(estimate.mean))
        };
        let mut entries = calls.edge.entries.iter();
        let pool_wait = if entries.any(|entry| entry.config.limit.is_some()) {
            cell(EdgeMetric::PoolWaitMsMean, number::count)
        } else {
            NO_VALUE.to_owned()
        };
        let note = if calls.edge.is_required() {
            ""
        } else {
            " (optional)"
        };
        vec![
            format!("{} -> {}{note}", calls.caller(), calls.callee()),
            cell(EdgeMetric::CallsPerRequest, format_per_request),
            cell(EdgeMetric::LatencyMsP99, number::count),
            cell(EdgeMetric::ErrorRate, percentage),
            pool_wait,
        ]
    };
    Calls::all(point).iter().map(row).collect()
}

/// Formats a number of calls or attempts per request. One that is not 0 is never shown as `0.00`.
fn format_per_request(count: f64) -> String {
    if count > 0.0 && count < 0.005 {
        "<0.01".to_owned()
    } else {
        format!("{count:.2}")
    }
}
