//! Summarizes how the points of a report fare against each limit of their SLOs.

use lbsim_runner::results::judgment::{Check, Span};
use lbsim_runner::results::slo::{IncidentRule, Limit, SloVerdict};
use sim_core::metrics::Metric;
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
    /// The limited metric, with the lowest and the highest value of the points.
    Range(&'static Metric, [Cell; 2]),
    /// The error rate of a replayed log that breaks the limit.
    LoggedErrorRate(Cell),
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

/// Returns one entry for each distinct limit that was checked in `rows`.
pub(crate) fn summarize(rows: &[Row]) -> Vec<LimitCheck> {
    let checks = rows.iter().flat_map(|row| &row.slo.checks);
    let limits = unique(checks.map(|check| &check.limit)).into_iter();
    limits.map(|limit| summarize_limit(rows, limit)).collect()
}

fn summarize_limit(all_rows: &[Row], limit: &Limit) -> LimitCheck {
    let checked = all_rows
        .iter()
        .filter_map(|row| Some((row, row.slo.find_check(limit)?)));
    let checked: Vec<(&Row, &Check)> = checked.collect();
    let rows = || checked.iter().map(|(row, _)| row);
    let checks = || checked.iter().map(|(_, check)| check);

    let is_met_everywhere = checks().all(|check| check.verdict() == SloVerdict::Met);
    let lacks_evidence = |(row, check): &(&Row, &Check)| {
        let describes_responses = check.value.is_some_and(|value| value.no_response.is_none());
        stays_down(row) && (check.span == Span::WorstRun || !describes_responses)
    };
    LimitCheck {
        limit: limit.clone(),
        rule: rows().find_map(|row| row.slo.rule),
        is_default: !rows().any(|row| row.study.states_limit(limit)),
        is_afterward: checks().any(|check| check.span == Span::Afterward),
        verdicts: checks().map(|check| check.verdict()).collect(),
        measured: find_measured(checked.clone()),
        is_inconclusive: is_met_everywhere && checked.iter().any(lacks_evidence),
        is_distrusted: is_met_everywhere && rows().any(|row| !row.slo.distrust.is_empty()),
    }
}

/// Returns whether most runs of `row` do not recover, or some runs do not and the SLO is not met.
/// Near a limit, a few runs of a healthy service end above that limit by chance.
fn stays_down(row: &Row) -> bool {
    let have_all_recovered = row
        .downtime
        .is_none_or(|time| time.recovered_runs == time.runs);
    row.is_unrecovered() || !have_all_recovered && row.slo.verdict() != Some(SloVerdict::Met)
}

/// Summarizes the values of the checks of one limit, each of which is `checked` with its row.
fn find_measured(mut checked: Vec<(&Row, &Check)>) -> Option<Measured> {
    if let Some((_, check)) = checked.iter().find(|(_, check)| check.span == Span::Log) {
        return Some(Measured::LoggedErrorRate(check.value?));
    }

    checked.retain(|(_, check)| check.value.is_some());
    let mean = |check: &Check| check.value.map_or(0.0, |value| value.estimate.mean);
    checked.sort_by(|(_, a), (_, b)| mean(a).total_cmp(&mean(b)));
    let (&(_, lowest), &(row, highest)) = checked.first().zip(checked.last())?;
    if highest.span != Span::WorstRun {
        return Some(Measured::Range(
            highest.limit.metric()?,
            [lowest.value?, highest.value?],
        ));
    }

    // The verdict has taken the few runs that end above a limit for noise.
    let mut cell = highest.value?;
    cell.estimate.is_lower_bound &= highest.verdict() != SloVerdict::Met || stays_down(row);
    Some(Measured::LongestDowntime {
        cell,
        missed_limit_s: checked
            .iter()
            .find_map(|(row, _)| row.missed_downtime_limit_s()),
        runs: checked.iter().map(|(row, _)| row.runs).sum(),
    })
}

#[cfg(test)]
mod tests {
    use lbsim_runner::results::judgment::{Finding, Miss};
    use sim_core::metrics::MetricId;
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
            if verdict == SloVerdict::Missed {
                row.slo.checks[0].finding = Finding::Missed(Miss::Value);
            }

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
        growing.slo.checks[1].finding = Finding::Missed(Miss::GrowingQueues { is_final: true });

        let checks = summarize(&[down, growing]);
        assert!(checks.iter().all(|check| !check.is_inconclusive));
    }

    #[test]
    fn a_limit_has_the_lowest_and_the_highest_value_of_its_points() {
        let checks = summarize(&[0.002, 0.003, 0.001].map(row_with_errors));
        let stated = checks.iter().find(|check| !check.is_default);
        let Some(Measured::Range(_, ends)) = stated.expect("a limit").measured else {
            panic!("{checks:?}");
        };
        let per_thousand = ends.map(|cell| (1e3 * cell.estimate.mean).round() as u32);
        assert_eq!(per_thousand, [1, 3]);
    }
}
