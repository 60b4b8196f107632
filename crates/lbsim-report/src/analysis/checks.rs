//! Summarizes how the points of a report fare against each limit of their SLOs.

use lbsim_runner::results::slo::{IncidentRule, Limit, SloVerdict};
use sim_core::metrics::{Metric, MetricId};
use sim_core::util::format::unique;

use super::report::{Cell, Row};

/// One limit of the SLO, with its results at the points to which it applies.
#[derive(Clone, Debug)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "each is a separate finding about the limit"
)]
pub struct LimitCheck {
    /// The limit that was checked.
    pub limit: Limit,
    /// The part of each run to which the SLO was applied, at the first of the points that has an
    /// incident. `None` if no point has an incident.
    pub rule: Option<IncidentRule>,
    /// Whether the user has set the limit for none of the points.
    pub is_default: bool,
    /// Whether the limit applies only after the incident at some point.
    pub is_afterward: bool,
    /// The verdict at each of the points, in the order of the report's rows.
    pub verdicts: Vec<SloVerdict>,
    /// The values that were compared with the limit. `None` if the results contain no such value, as
    /// for the limit that the queues must not grow.
    pub measured: Option<Measured>,
    /// Whether meeting the limit proves nothing. Timeouts and rejections keep the queues from
    /// growing even in a service that has collapsed, a failed request has no latency, and a downtime
    /// can still grow.
    pub is_inconclusive: bool,
    /// Whether the limit is met everywhere, but lbsim distrusts the results of some point.
    pub is_distrusted: bool,
}

/// The values that were compared with a limit.
#[derive(Clone, Copy, Debug)]
pub enum Measured {
    /// The lowest and the highest value of the points, each with its metric. The metric depends on
    /// whether a point is judged after an incident.
    Range([(&'static Metric, Cell); 2]),
    /// For a limit on the downtime, the longest downtime of all runs.
    LongestDowntime {
        /// The downtime in seconds. It is not final if a run that has not recovered may affect the verdict.
        cell: Cell,
        /// The limit on the downtime in seconds if some run misses it, and otherwise `None`.
        missed_limit_s: Option<f64>,
        /// The total number of runs of the points.
        runs: usize,
    },
}

/// Returns one entry for each distinct limit that was checked in `rows`. A reason for distrust is no limit.
pub(crate) fn summarize(rows: &[Row]) -> Vec<LimitCheck> {
    let checks = rows.iter().flat_map(|row| &row.slo.checks);
    let mut limits = unique(checks.map(|(limit, _)| limit));
    limits.retain(|limit| !matches!(limit, Limit::Distrusted(_)));
    limits
        .into_iter()
        .map(|limit| summarize_limit(rows, limit))
        .collect()
}

fn summarize_limit(all_rows: &[Row], limit: &Limit) -> LimitCheck {
    let mut rows = Vec::new();
    let mut verdicts = Vec::new();
    for row in all_rows {
        if let Some((_, verdict)) = row.slo.checks.iter().find(|(own, _)| own == limit) {
            rows.push(row);
            verdicts.push(if row.slo.refuted_by_log.contains(limit) {
                SloVerdict::Missed
            } else {
                *verdict
            });
        }
    }

    let measured = if limit.is_on(MetricId::DowntimeS) {
        find_longest_downtime(limit, &rows)
    } else {
        find_judged_range(limit, &rows)
    };
    let is_met_everywhere = verdicts.iter().all(|verdict| *verdict == SloVerdict::Met);
    let lacks_evidence = |row: &&Row| stays_down(row) && !has_measured_value(row, limit);

    LimitCheck {
        limit: limit.clone(),
        rule: rows.iter().find_map(|row| row.slo.rule),
        is_default: !rows.iter().any(|row| row.states_limit(limit)),
        is_afterward: rows.iter().any(|row| row.slo.is_judged_afterward(limit)),
        verdicts,
        measured,
        is_inconclusive: is_met_everywhere && rows.iter().any(lacks_evidence),
        is_distrusted: is_met_everywhere
            && rows.iter().any(|row| row.list_distrust().next().is_some()),
    }
}

/// Returns whether most runs of `row` do not recover, or some runs do not and the SLO is not met.
/// Near a limit, a few runs of a healthy service end above that limit by chance.
fn stays_down(row: &Row) -> bool {
    let have_all_recovered = row
        .downtime
        .is_none_or(|time| time.recovered_runs == time.runs);
    row.is_unrecovered() || !have_all_recovered && row.slo.verdict != Some(SloVerdict::Met)
}

/// Returns whether `limit` was compared with a value of `row`. A latency counts only if it describes
/// responses, and the downtime of a service that stays down does not count.
fn has_measured_value(row: &Row, limit: &Limit) -> bool {
    !limit.is_on(MetricId::DowntimeS)
        && row
            .judged_cell(limit)
            .is_some_and(|(_, cell)| cell.no_response.is_none())
}

fn find_longest_downtime(limit: &Limit, rows: &[&Row]) -> Option<Measured> {
    let downtimes = rows.iter().filter_map(|row| Some((row, row.downtime?)));
    let (row, longest) = downtimes.max_by(|(_, a), (_, b)| a.max_s.total_cmp(&b.max_s))?;

    // The verdict has taken the few runs that end above a limit for noise.
    let is_met = row.limits_with(SloVerdict::Met).any(|met| met == limit);
    let mut cell = Cell::from_worst_run(longest);
    cell.estimate.is_lower_bound &= !is_met || stays_down(row);

    Some(Measured::LongestDowntime {
        cell,
        missed_limit_s: rows.iter().find_map(|row| row.missed_downtime_limit_s()),
        runs: rows.iter().map(|row| row.runs).sum(),
    })
}

fn find_judged_range(limit: &Limit, rows: &[&Row]) -> Option<Measured> {
    let mut cells: Vec<_> = rows
        .iter()
        .filter_map(|row| row.judged_cell(limit))
        .collect();
    cells.sort_by(|(_, a), (_, b)| a.estimate.mean.total_cmp(&b.estimate.mean));
    Some(Measured::Range([*cells.first()?, *cells.last()?]))
}

#[cfg(test)]
mod tests {
    use sim_core::metrics::incident::downtime::Downtime;
    use sim_core::util::time::SECOND;

    use super::*;
    use crate::analysis::test_points::point;

    /// Returns a row that meets its limits on the error rate and on the queues.
    fn row_with_errors(error_rate: f64) -> Row {
        let point = point(
            "slo.error_rate = '<= 1%'",
            &[(MetricId::ErrorRate, error_rate)],
        );
        Row::new(&point, [MetricId::ErrorRate.metric()])
    }

    #[test]
    fn a_met_limit_without_a_value_is_inconclusive_if_the_service_stays_down() {
        // Each case has three runs.
        for (recovered_runs, verdict, is_down) in [
            (3, SloVerdict::Missed, false),
            (2, SloVerdict::Missed, true),
            (2, SloVerdict::Met, false),
            (1, SloVerdict::Met, true),
        ] {
            let mut row = row_with_errors(0.0);
            row.set_downtime(Downtime::new(vec![SECOND; 3], recovered_runs).expect("runs"));
            row.slo.verdict = Some(verdict);

            let mut checks = summarize(&[row]);
            checks.retain(|check| check.is_inconclusive);
            let limits: Vec<_> = checks.into_iter().map(|check| check.limit).collect();
            let expected = Vec::from_iter(is_down.then_some(Limit::SteadyQueues));
            assert_eq!(limits, expected, "{recovered_runs} {verdict}");
        }
    }

    #[test]
    fn a_limit_that_is_missed_somewhere_is_conclusive() {
        let mut down = row_with_errors(0.0);
        down.set_downtime(Downtime::new(vec![SECOND], 0).expect("a run"));
        let mut growing = row_with_errors(0.0);
        growing.slo.checks = vec![(Limit::SteadyQueues, SloVerdict::Missed)];

        let checks = summarize(&[down, growing]);
        assert!(checks.iter().all(|check| !check.is_inconclusive));
    }

    #[test]
    fn a_limit_has_the_lowest_and_the_highest_value_of_its_points() {
        let checks = summarize(&[0.002, 0.003, 0.001].map(row_with_errors));
        let stated = checks.iter().find(|check| !check.is_default);
        let Some(Measured::Range(ends)) = stated.expect("a limit").measured else {
            panic!("{checks:?}");
        };
        let per_thousand = ends.map(|(_, cell)| (1e3 * cell.estimate.mean).round() as u32);
        assert_eq!(per_thousand, [1, 3]);
    }
}
