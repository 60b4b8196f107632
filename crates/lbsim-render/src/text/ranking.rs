//! The table that `lbsim run` and `lbsim compare` share: one row per alternative, best first.

use lbsim_analysis::comparison::{
    Alternative, CapacityCurve, Comparison, POLICY_KEY, Setting, Standing, TIE_MARGIN,
};
use lbsim_runner::results::Point;
use sim_core::metrics::stability::Verdict;
use sim_core::metrics::{LowerBound, Metric, MetricId};

use super::diagnosis::verdict_label;
use super::lower_bound;
use crate::format::number::{self, EstimateParts, percentage, pluralize};
use crate::format::table::{Column, Table};
use crate::format::{metrics, style};

/// Length of the longest bar of a capacity curve, in characters.
const MAX_BAR_WIDTH: f64 = 16.0;

/// What a table shows besides the ranking metric, the error rate and the status.
#[derive(Clone, Copy, Debug)]
pub enum Extras<'a> {
    /// The paired difference from the winner, with its confidence interval.
    Difference,
    /// The means of these metrics, as far as there is room.
    Means(&'a [&'static Metric]),
}

/// Builds the table of one setting. `bound` becomes its last row.
pub fn table(
    comparison: &Comparison<'_>,
    setting: &Setting<'_>,
    extras: Extras<'_>,
    bound: Option<LowerBound>,
) -> Table {
    let metric = comparison.ranked_on.metric;
    let curve = setting.capacity_curve();
    let rows = (curve.as_ref()).map_or_else(|| setting.ranked(), |curve| curve.steps.clone());
    let points: Vec<&Point> = rows.iter().map(|row| row.point).collect();
    let means = |metric: &Metric| {
        let cells = points.iter().map(|point| metrics::mean_cell(point, metric));
        let lowest = bound.map(|_| lower_bound::cell(bound, metric).mean);
        Column::numbers(metrics::header(metric), cells.chain(lowest))
    };
    let estimates = points.iter().map(|point| metrics::cell(point, metric));
    let estimates = estimates.chain(bound.map(|_| lower_bound::cell(bound, metric)));
    let names = rows.iter().map(|row| row.name.clone());
    let names = names.chain(bound.map(|_| style::dim(lower_bound::LABEL)));
    let mut columns = vec![
        Column::text(key_header(&comparison.by), names),
        Column::numbers(metrics::header(metric), number::align(estimates)),
    ];
    if let Some(curve) = &curve {
        columns.extend(curve_columns(curve));
    } else if rows.len() > 1 {
        if matches!(extras, Extras::Difference) && rows.iter().any(|row| row.difference.is_some()) {
            columns.push(difference_column(&rows, metric));
        }
        columns.push(Column::numbers(
            "VS BEST",
            rows.iter().map(|row| standing(row)),
        ));
    }
    if let Extras::Means(extra) = extras {
        let others = extra.iter().filter(|other| other.name != metric.name);
        columns.extend(others.map(|other| means(other).optional()));
    }
    if metric.name != MetricId::ErrorRate.name() {
        columns.push(means(MetricId::ErrorRate.metric()));
    }
    columns.push(Column::text(
        "STATUS",
        points.iter().map(|point| status(point)),
    ));
    Table::from_columns(columns)
}

/// Returns the header of the column with the values of a key.
pub fn key_header(key: &str) -> &str {
    if key == POLICY_KEY { "POLICY" } else { key }
}

/// Formats the verdict on a point, and how many of its runs failed.
pub fn status(point: &Point) -> String {
    let verdict = point.verdict().map(|verdict| match verdict {
        Verdict::Stable => verdict_label(verdict).to_owned(),
        _ => style::warn(verdict_label(verdict)),
    });
    let parts: Vec<String> = verdict.into_iter().chain(failed_runs(point)).collect();
    parts.join(", ")
}

/// Says how many runs of a point failed, if any did.
pub fn failed_runs(point: &Point) -> Option<String> {
    let failed = point.failed_runs() as u64;
    (failed > 0).then(|| style::fail(format!("{} failed", pluralize(failed, "run"))))
}

/// Explains the notation of [`metrics::cell`], as far as it applies to these points and metrics.
pub fn legend<'p>(points: impl Iterator<Item = &'p Point>, shown: &[&Metric]) -> Vec<String> {
    let needs_steady_state = shown.iter().any(|metric| metric.id.needs_steady_state());
    let (mut has_interval, mut is_unsteady) = (false, false);
    for point in points {
        let mut cells = shown.iter().map(|metric| metrics::cell(point, metric));
        has_interval |= cells.any(|cell| cell.half_width.is_some());
        is_unsteady |= point.verdict().is_some_and(|verdict| !verdict.is_steady());
    }
    let interval =
        "± is the 95% confidence interval of the mean over the replications (independent runs).";
    let unsteady = "Values in parentheses have no steady state: queues kept growing, or servers \
                    were overloaded.";
    let lines = [
        (has_interval, interval),
        (is_unsteady && needs_steady_state, unsteady),
    ]
    .into_iter();
    let lines = lines.filter(|(applies, _)| *applies);
    lines.map(|(_, line)| line.to_owned()).collect()
}

/// What follows the value of an alternative whose difference from the winner is uncertain, in a
/// table with one row per setting.
pub const UNCERTAIN_MARK: &str = "?";

/// Explains the marks in a table with one row per setting. `leader_mark` is what marks a leader.
pub fn explain_marks(settings: &[Setting<'_>], leader_mark: &str) -> Vec<String> {
    if (settings.iter()).all(|setting| setting.capacity_curve().is_some()) {
        return vec![format!("{leader_mark} marks the values that pass.")];
    }
    let mut lines = vec![format!(
        "{leader_mark} marks the best in each row, and any result that is tied with it (within {}).",
        percentage(TIE_MARGIN)
    )];
    if settings
        .iter()
        .any(|setting| !setting.uncertain().is_empty())
    {
        lines.push(format!(
            "{UNCERTAIN_MARK} marks an uncertain difference from the best. More replications would decide it."
        ));
    }
    lines
}

fn difference_column(rows: &[&Alternative<'_>], metric: &Metric) -> Column {
    let cell = |row: &&Alternative<'_>| {
        let Some(difference) = row.difference else {
            return EstimateParts::default();
        };
        let mut parts = metrics::format_estimate(metric, difference.interval);
        if difference.interval.mean > 0.0 {
            parts.mean.insert(0, '+');
        }
        parts
    };
    Column::numbers("DIFFERENCE", number::align(rows.iter().map(cell)))
}

/// Formats how an alternative compares with the winner.
fn standing(alternative: &Alternative<'_>) -> String {
    let percent = alternative.difference_percent.map(number::signed_percent);
    match (alternative.standing, percent) {
        (Standing::Best, _) => style::pass("best"),
        (Standing::NotRanked, _) => "not ranked".to_owned(),
        (Standing::Tied, Some(percent)) if !alternative.is_identical_to_winner() => {
            style::pass(format!("{percent} (tied)"))
        }
        (Standing::Tied, _) => style::pass("tied"),
        (Standing::Uncertain, Some(percent)) => format!("{percent} (uncertain)"),
        (Standing::Uncertain, None) => "uncertain".to_owned(),
        (_, Some(percent)) => percent,
        // The winner's mean is 0, so there is no percentage.
        (Standing::Worse, None) => "worse".to_owned(),
        (Standing::Costly | Standing::TooFewReplications, None) => "-".to_owned(),
    }
}

/// Returns a bar for each step, and the utilization of its busiest tier.
fn curve_columns(CapacityCurve { steps, .. }: &CapacityCurve<'_>) -> Vec<Column> {
    let means = || (steps.iter()).map(|step| step.estimate.map_or(0.0, |estimate| estimate.mean));
    let highest = means().fold(f64::MIN_POSITIVE, f64::max);
    let bars = means().map(|mean| "█".repeat((MAX_BAR_WIDTH * mean / highest).round() as usize));
    let mut columns = vec![Column::text("", bars).optional()];
    let utilizations = steps.iter().map(|step| highest_utilization(step.point));
    if let Some(cells) = utilizations.collect::<Option<Vec<_>>>() {
        columns.push(Column::numbers("UTILIZATION", cells));
    }
    columns
}

/// Formats the utilization of the busiest tier: `98%`, or `98% (database)`.
fn highest_utilization(point: &Point) -> Option<String> {
    let tiers = point.mean_by_tier(MetricId::Utilization).into_iter();
    let tiers = tiers.enumerate();
    let known = tiers.filter_map(|(tier, utilization)| Some((tier, utilization?)));
    let (tier, utilization) = known.max_by(|(_, a), (_, b)| a.total_cmp(b))?;
    let utilization = percentage(utilization);
    // Tier 0 is the front tier, and the dependencies follow.
    Some(match tier.checked_sub(1) {
        Some(index) => format!(
            "{utilization} ({})",
            point.scenario.dependencies[index].name
        ),
        None => utilization,
    })
}
