//! Describes the results of a system with dependencies: the metrics of each service and each edge,
//! and the tier in which requests fail.

use crate::analysis::dependencies::is_unlimited_proxy;
use crate::analysis::diagnosis::tiers::{Calls, Tier, TierProblem};
use crate::analysis::diagnosis::{Diagnosis, TierDiagnosis};
use lbsim_runner::results::{Point, Results};
use sim_core::config::{FRONT, Model};
use sim_core::metrics::MetricId;
use sim_core::metrics::edges::EdgeMetric;
use sim_core::settings::toml_tree::format_key;

use super::diagnosis::{self, Explanation};
use super::services::explain_oversubscription;
use crate::format::number::{self, percentage, pluralize};
use crate::format::table::Table;
use crate::format::{join_with_and, metrics};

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
pub(super) fn describe_faults(front: &Model) -> Vec<String> {
    let mut lines = front.describe_faults();
    for dependency in &front.dependencies {
        let faults = dependency.scenario.describe_faults().into_iter();
        lines.extend(faults.map(|fault| format!("[{}] {fault}", dependency.name)));
    }
    lines
}

/// Explains why a policy violates an SLO and what helps, naming the failing tier if there are
/// several. Returns `None` if the run supports no cause.
pub fn explanation(point: &Point) -> Option<Explanation> {
    match TierDiagnosis::for_point(point) {
        Some(diagnosis) => {
            let mut explanation = explain_tier(&diagnosis);
            let cause = explanation.cause.trim_end_matches('.');
            explanation.cause = diagnosis::cite(cause, &diagnosis.evidence);
            Some(explanation)
        }
        None => Some(diagnosis::explain(&Diagnosis::for_violation(point)?)),
    }
}

/// Returns only the cause of [`explanation`], without the counters that show it.
pub fn brief_cause(point: &Point) -> Option<String> {
    if let Some(diagnosis) = TierDiagnosis::for_point(point) {
        return Some(explain_tier(&diagnosis).cause);
    }
    let diagnosis = Diagnosis::for_violation(point)?;
    Some(format!("{}.", diagnosis::cause_sentence(diagnosis.cause())))
}

/// Explains where a multi-tier system fails and what helps. The evidence is left out.
pub(super) fn explain_tier(diagnosis: &TierDiagnosis) -> Explanation {
    let TierDiagnosis { tier, problem, .. } = diagnosis;
    let Explanation { cause, remedy } = explain_problem(problem);
    let mut remedy = remedy.or_else(|| diagnosis::describe_remedies(&diagnosis.remedies));
    // The remedies for a single tier name their keys as they are in the front tier.
    if matches!(problem, TierProblem::Local(_)) && tier != FRONT {
        let key = format_key(tier);
        remedy =
            remedy.map(|it| format!("{it} The keys of this tier are under `dependency.{key}`."));
    }
    let cause = match problem {
        TierProblem::BlockedOnDependency { .. } => format!("The tier `{tier}` is blocked. {cause}"),
        _ => format!("The problem is in the tier `{tier}`. {cause}"),
    };
    Explanation { cause, remedy }
}

/// Describes a problem. It has a remedy here only if that changes a setting which the problem names.
fn explain_problem(problem: &TierProblem) -> Explanation {
    match problem {
        TierProblem::PoolExhausted { dependency, limit } => Explanation::new(
            format!(
                "Each of its servers allows {} to `{dependency}`, and further calls fail \
                 immediately.",
                pluralize((*limit).into(), "concurrent call")
            ),
            format!(
                "Raise the `limit` of these calls only if `{dependency}` has spare capacity. \
                 Otherwise the limit protects it from overload."
            ),
        ),
        TierProblem::SharedDependency {
            retrying,
            retry_share,
            starved,
        } => Explanation::without_remedy(format!(
            "`{starved}` shares it with `{retrying}`, whose retries make up {} of its load.",
            percentage(*retry_share)
        )),
        TierProblem::ColdCache {
            cache,
            factor,
            fills_pool,
        } => {
            let effect = if *fills_pool {
                "fill the pool of connections to it"
            } else {
                "overload it"
            };
            let extent = factor.map_or_else(String::new, |factor| {
                format!(", with {factor:.1} times as many calls as when the cache is warm")
            });
            Explanation::without_remedy(format!("Cache misses in `{cache}` {effect}{extent}."))
        }
        TierProblem::LostSidecar { caller } => Explanation::without_remedy(format!(
            "Each server of `{caller}` has its own load balancer (a sidecar), and returns errors \
             while that is down."
        )),
        TierProblem::RetryStorm {
            amplification,
            retrying_tiers,
        } => {
            let names = retrying_tiers.iter().map(|name| format!("`{name}`"));
            let names = join_with_and(&names.collect::<Vec<_>>());
            Explanation::without_remedy(format!(
                "A retry storm in {names} multiplies its load by {amplification:.1}."
            ))
        }
        TierProblem::TimeoutInversion {
            timeout_ns,
            dependency,
        } => Explanation::new(
            format!(
                "It times out after {}, before `{dependency}` can complete a retry on another \
                 server.",
                number::duration(*timeout_ns)
            ),
            format!("Raise the timeout of this tier, or lower that of `{dependency}`."),
        ),
        TierProblem::SlowDependency {
            timeout_ns,
            dependency,
            p99_ns,
            origin,
        } => Explanation::without_remedy(format!(
            "It times out after {}, but the p99 latency of its calls to `{dependency}` is {}.{}",
            number::duration(*timeout_ns),
            number::format_rounded_duration(*p99_ns),
            describe_origin(origin.as_deref())
        )),
        TierProblem::BlockedOnDependency {
            dependency,
            wait_ns,
            is_optional_without_timeout,
            origin,
        } => {
            let cause = format!(
                "Its requests wait for `{dependency}`, for {} per call on average.{} Adding \
                 servers to this tier would only put more load on `{dependency}`.",
                number::format_rounded_duration(*wait_ns),
                describe_origin(origin.as_deref())
            );
            let remedy = is_optional_without_timeout.then(|| {
                format!(
                    "A request also waits for an optional call. Set a timeout for `{dependency}`."
                )
            });
            Explanation { cause, remedy }
        }
        TierProblem::PoolOversubscribed(pools) => explain_oversubscription(pools),
        TierProblem::Local(cause) => {
            Explanation::without_remedy(format!("{}.", diagnosis::cause_sentence(*cause)))
        }
    }
}

/// Returns a sentence that starts with a space, or an empty string if there is no `origin`.
fn describe_origin(origin: Option<&str>) -> String {
    origin.map_or_else(String::new, |origin| {
        format!(" Most of the delay arises in `{origin}`.")
    })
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
    if (results.scenario()).is_none_or(|scenario| scenario.dependencies.is_empty()) {
        return Vec::new();
    }
    let services = ["SERVICE", "ATTEMPTS PER REQUEST"].map(str::to_owned);
    let services =
        (services.into_iter()).chain(SERVICE_METRICS.map(|id| metrics::header(id.metric())));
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
            MetricId::Utilization if is_unlimited_proxy(&tier.point.scenario) => {
                NO_VALUE.to_owned()
            }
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
