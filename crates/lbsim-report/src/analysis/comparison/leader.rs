//! Finds the best number in a column, and what must be said with it.

use lbsim_runner::results::Point;
use serde::Serialize;
use sim_core::metrics::{Metric, MetricId};

/// Latencies are comparable if the shares of the requests that they leave out differ by at most this
/// much, which is half of the tail beyond the p99.
const MAX_OMITTED_SHARE: f64 = 0.005;

/// The point with the best value of a metric. Nothing else, such as errors, affects the choice.
#[derive(Clone, Copy, Debug)]
pub struct Leader<'r> {
    /// The point with the best value.
    pub point: &'r Point,
    /// The point with the next best value.
    pub next: &'r Point,
    /// How clearly the two differ.
    pub margin: Margin,
    /// The point with the lowest error rate.
    pub most_reliable: &'r Point,
}

/// What the confidence interval of a paired difference shows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Margin {
    /// It excludes zero.
    Clear,
    /// It contains zero, or the values are equal.
    Indistinct,
    /// There is none, because the points share fewer than two replications.
    Unknown,
}

impl<'r> Leader<'r> {
    /// Returns the leader among `points`.
    ///
    /// There is none if `metric` has no better direction, if fewer than two points have a value, if
    /// more than two have exactly the best value, or if that would be worse in a longer run.
    pub fn find(points: &[&'r Point], metric: &Metric) -> Option<Self> {
        metric.better?;
        let sorted = best_first(points.iter().copied(), metric);
        let [point, next, ..] = sorted[..] else {
            return None;
        };
        let (best, second) = (point.estimate(metric)?, next.estimate(metric)?);
        if best.is_lower_bound || metric.id.needs_steady_state() && !point.is_steady() {
            return None;
        }
        let third = sorted.get(2).and_then(|third| third.mean(metric));
        if third.is_some_and(|mean| mean.total_cmp(&best.mean).is_eq()) {
            return None;
        }
        let difference = next.difference(point, metric);
        let margin = match difference.and_then(|it| it.interval.low().zip(it.interval.high())) {
            _ if best.mean.total_cmp(&second.mean).is_eq() => Margin::Indistinct,
            Some((low, high)) if low <= 0.0 && 0.0 <= high => Margin::Indistinct,
            Some(_) => Margin::Clear,
            None => Margin::Unknown,
        };
        let most_reliable = best_first(sorted, MetricId::ErrorRate.metric())[0];
        Some(Self {
            point,
            next,
            margin,
            most_reliable,
        })
    }

    /// Returns the leader, followed by the next point if the two cannot be told apart.
    pub fn best_points(&self) -> Vec<&'r Point> {
        match self.margin {
            Margin::Indistinct => vec![self.point, self.next],
            Margin::Clear | Margin::Unknown => vec![self.point],
        }
    }

    /// Returns whether `metric` is a latency, and so many more of the leader's requests fail without
    /// one that this can explain its lead.
    pub fn may_owe_latency_to_errors(&self, metric: &Metric) -> bool {
        let without_latency = |point: &Point| {
            let count = |id: MetricId| point.mean(id).unwrap_or(0.0);
            let with_latency = count(MetricId::TimedOut) + count(MetricId::InFlight);
            error_rate(point) - with_latency / count(MetricId::Arrived).max(1.0)
        };
        (metric.id == MetricId::LatencyMsMean || metric.id.latency_percentile().is_some())
            && self.margin != Margin::Indistinct
            && self.has_more_errors(self.point)
            && without_latency(self.point) - without_latency(self.most_reliable) > MAX_OMITTED_SHARE
    }

    /// Returns whether `point` has a higher error rate than the most reliable one.
    pub fn has_more_errors(&self, point: &Point) -> bool {
        error_rate(point) > error_rate(self.most_reliable)
    }
}

/// Sorts points by `metric`, with unknown values last. If the metric has no better direction, the
/// order stays.
pub fn best_first<'r>(
    points: impl IntoIterator<Item = &'r Point>,
    metric: &Metric,
) -> Vec<&'r Point> {
    let cost = |point: &Point| Some(metric.better?.sign() * point.mean(metric)?);
    let mut costs: Vec<_> = points
        .into_iter()
        .map(|point| (cost(point).unwrap_or(f64::INFINITY), point))
        .collect();
    costs.sort_by(|(a, _), (b, _)| a.total_cmp(b));
    costs.into_iter().map(|(_, point)| point).collect()
}

/// Returns the share of a point's requests that failed, or 0 if it is unknown.
pub fn error_rate(point: &Point) -> f64 {
    point.mean(MetricId::ErrorRate).unwrap_or(0.0)
}
