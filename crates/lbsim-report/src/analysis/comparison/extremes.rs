//! Finds the best and the worst value of a report's main metric.

use lbsim_runner::fleets::score::is_clearly_higher;
use lbsim_runner::results::Point;
use sim_core::metrics::{Metric, MetricId};
use sim_core::util::statistics::Direction;

use super::Cell;
use super::best::{could_be_equal, hidden_share};

/// The two ends of a ranking of points. For a metric without a better direction, the lowest value is
/// called the best.
#[derive(Debug)]
pub struct Extremes {
    /// The metric that ranks the points.
    pub metric: &'static Metric,
    /// The point with the best final value, followed by the points that cannot be told from it. Empty if no
    /// value is final, or if each final latency comes with clearly more errors than a lower bound ahead of it.
    pub best: Vec<usize>,
    /// The point with the worst value, which can be a bound, followed by the points that cannot be told
    /// from it. Empty if that point is among `best`.
    pub worst: Vec<usize>,
    /// The other points whose value is unknown or only a bound, so that their rank is unknown too. The
    /// best bound comes first.
    pub unranked: Vec<usize>,
    /// The points whose latency is below the best, but which have more errors.
    pub passed_over: Vec<usize>,
}

impl Extremes {
    /// Ranks the `candidates`, each of which is an index into `points` with the value of `metric` there.
    pub fn find(
        points: &[Point],
        candidates: &[(usize, Option<Cell>)],
        metric: &'static Metric,
    ) -> Self {
        let sign = metric.better.map_or(1.0, Direction::sign);
        let mut ranking: Vec<(usize, f64, bool)> = Vec::new();
        let mut unknown = Vec::new();
        for &(point, cell) in candidates {
            match cell {
                Some(cell) => ranking.push((point, sign * cell.estimate.mean, cell.is_final())),
                None => unknown.push(point),
            }
        }
        ranking.sort_by(|a, b| a.1.total_cmp(&b.1));
        let bounds = ranking.iter().filter(|(_, _, is_final)| !is_final);
        let mut unranked: Vec<usize> = bounds.map(|(point, ..)| *point).chain(unknown).collect();
        let mut finals: Vec<(usize, f64)> = ranking
            .iter()
            .filter_map(|&(point, cost, is_final)| is_final.then_some((point, cost)))
            .collect();
        // The downtime is a median, about which the mean difference says nothing.
        let is_tie = |worse: (usize, f64), better: (usize, f64)| {
            worse.1 <= better.1
                || metric.id != MetricId::DowntimeS
                    && could_be_equal(&points[worse.0], &points[better.0], metric)
        };
        let errors = |point: usize| hidden_share(&points[point], metric);
        // A final latency is not the best if a point with fewer errors is ahead of it, even with a bound.
        let ahead = ranking.iter().take_while(|(_, _, is_final)| !is_final);
        let rivals = ahead
            .map(|(point, ..)| point)
            .chain(finals.iter().map(|(point, _)| point));
        let error_rates = rivals.map(|point| errors(*point));
        let lowest_rate = error_rates.fold(f64::INFINITY, f64::min);
        let is_eligible = |point: usize| !is_clearly_higher(errors(point), lowest_rate);
        let leader = finals.iter().position(|(point, _)| is_eligible(*point));
        let passed_over = finals.drain(..leader.unwrap_or(0));
        let passed_over = passed_over.map(|(point, _)| point).collect();
        let best: Vec<usize> = finals
            .iter()
            .filter(|(point, _)| is_eligible(*point))
            .take_while(|other| is_tie(**other, finals[0]))
            .map(|(point, _)| *point)
            .collect();
        let worst: Vec<usize> = match ranking.last() {
            Some(&(point, _, false)) => vec![point],
            Some(&(last, cost, true)) => finals
                .iter()
                .rev()
                .take_while(|other| !best.contains(&other.0) && is_tie((last, cost), **other))
                .map(|(point, _)| *point)
                .collect(),
            None => Vec::new(),
        };
        unranked.retain(|point| !worst.contains(point));
        Self {
            metric,
            best,
            worst,
            unranked,
            passed_over,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::analysis::comparison::fixtures::results_from_csv;

    /// Each run is `policy,p99,success rate`, and then how long an unfinished request has waited, if any.
    /// Returns the policies that are the best, the worst, unranked and passed over.
    fn rank(runs: &str) -> [String; 4] {
        let header = "policy,latency_ms_p99,success_rate,unfinished_ms_min";
        let points = results_from_csv(&format!("{header}\n{}", runs.replace(' ', "\n"))).points;
        let metric = MetricId::LatencyMsP99.metric();
        let cells: Vec<_> = (0..)
            .zip(points.iter().map(|point| Cell::new(point, metric)))
            .collect();
        let found = Extremes::find(&points, &cells, metric);
        [found.best, found.worst, found.unranked, found.passed_over].map(|indices| {
            indices
                .iter()
                .map(|index| &*points[*index].policy)
                .collect()
        })
    }

    #[test]
    fn both_ends_have_their_ties() {
        assert_eq!(rank("a,20,1 b,10,1 c,30,1"), ["b", "c", "", ""]);
        assert_eq!(rank("a,10,1 b,10,1 c,30,1 d,30,1"), ["ab", "dc", "", ""]);
        let noisy = "a,10,1 a,20,1 b,19,1 b,12,1 c,50,1 c,60,1 d,99,1 d,92,1 e,100,1 e,110,1";
        assert_eq!(rank(noisy), ["ab", "ed", "", ""]);
        assert_eq!(rank("a,10,1 a,20,1 b,19,1 b,12,1"), ["ab", "", "", ""]);
    }

    #[test]
    fn a_lower_bound_can_be_the_worst_and_is_otherwise_not_ranked() {
        assert_eq!(rank("a,30,1,5 b,20,1"), ["b", "a", "", ""]);
        assert_eq!(rank("a,10,1,5 b,20,1 c,30,1"), ["b", "c", "a", ""]);
        assert_eq!(rank("a,10,1,5 b,20,1,5"), ["", "b", "a", ""]);
        assert_eq!(rank("a,,1 b,20,1"), ["b", "", "a", ""]);
    }

    #[test]
    fn a_latency_with_clearly_more_errors_is_not_the_best() {
        assert_eq!(rank("a,10,0.9 b,20,1 c,30,1"), ["b", "c", "", "a"]);
        assert_eq!(rank("a,10,0.9991 b,20,1"), ["a", "b", "", ""]);
        assert_eq!(rank("a,10,1,5 b,20,0.9"), ["", "b", "a", ""]);
        assert_eq!(rank("a,30,1,5 b,20,0.9"), ["b", "a", "", ""]);
    }
}
