//! How a policy does in an accident, beside the objective.

use std::cmp::Reverse;

use bench_harness::simulate::is_without_failures;
use lbsim_analysis::assertions::{self, meets};
use sim_core::base::statistics::Interval;
use sim_core::base::time::{MILLISECOND, Nanos, SECOND};
use sim_core::config::{Accident, Expectation, FaultKind, Scenario};
use sim_core::model::result::RunResult;
use sim_core::report::trouble::{Limits, trouble_ns};
use sim_core::report::{MetricId, MetricRef, Point};

use super::fleet::lead_ns;
use crate::format::number;
use lbsim_analysis::comparison::default_latency_metric;

const ANSWERED: MetricId = MetricId::SuccessRate;
const ARRIVED: MetricId = MetricId::Arrived;
pub const MEAN: MetricId = MetricId::LatencyMsMean;
/// Without an `[objective]`, so many requests may fail,
const FAILED_MOST: f64 = 0.01;
/// and the p99 may be so many times that of the calm fleet.
const SLOWER_MOST: f64 = 2.0;

/// Share of requests that fail anyway, above which an accident is lost.
const LOST: f64 = 0.1;

/// A single run is close to a bound if it is within this share of it.
const CLOSE: f64 = 0.3;

/// A smaller fleet keeps this share of a bound away from it, since few runs near a bound prove nothing,
const MARGIN: f64 = 0.1;
/// or is no closer than a larger one but for this share.
const CHANCE: f64 = 0.05;
/// What hurts today gets no worse as long as failures and the mean time grow no more than so many times.
const WORSE_MOST: f64 = 1.2;

/// Bounds on the figures of an accident.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Objective {
    pub bounds: Vec<Expectation>,
    pub is_given: bool,
    /// The longest p99 [ms].
    p99_ms: f64,
    limits: Limits,
    /// Queues of the calm fleet grow: its p99 is no measure then.
    is_sick: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Mark {
    Holds,
    /// The objective holds on the whole, but not all the time.
    Briefly,
    Breaks,
}

/// An accident, and how each policy does in it: today's first.
#[derive(Clone, Debug)]
pub struct Row {
    pub accident: Accident,
    pub points: Vec<Point>,
}

impl Objective {
    /// That of the scenario; by default it follows from its goal, or from how today's policy does while nothing happens.
    pub fn new(given: &[Expectation], calm: &Point) -> Self {
        let bound = |metric: MetricRef<'_>, comparison, bound| {
            let metric = metric.to_string();
            Expectation {
                policy: None,
                metric,
                comparison,
                bound,
            }
        };
        let slower_ms = |metric: MetricRef<'_>| {
            let calm_ms = calm.mean(metric).unwrap_or(f64::INFINITY);
            let most_ms = SLOWER_MOST * calm_ms;
            // Two digits.
            let step = 10_f64.powi(most_ms.max(1e-3).log10().floor() as i32 - 1);
            (most_ms / step).ceil() * step
        };
        let usual = default_latency_metric(&calm.scenario);
        let bounds = if given.is_empty() {
            let most_ms = goal_ms(&calm.scenario).unwrap_or_else(|| slower_ms(usual));
            vec![
                bound(ANSWERED.into(), ">=", 1.0 - FAILED_MOST),
                bound(usual, "<=", most_ms),
            ]
        } else {
            given.to_vec()
        };
        let limit = |metric: MetricRef<'_>| {
            bounds
                .iter()
                .find(|own| MetricRef::parse(&own.metric) == Some(metric))
                .map(|b| b.bound)
        };
        let p99_ms = limit(usual).unwrap_or(f64::INFINITY);
        let limits = Limits {
            failed_share: limit(ANSWERED.into()).map_or(1.0, |answered| 1.0 - answered),
            // Over time, only whole answers are known.
            p99_ns: limit(MetricId::LatencyMsP99.into())
                .map_or(f64::INFINITY, |ms| ms * MILLISECOND as f64),
        };
        Self {
            bounds,
            is_given: !given.is_empty(),
            p99_ms,
            limits,
            is_sick: !calm.is_steady(),
        }
    }

    pub fn mark(&self, point: &Point) -> Mark {
        let holds = |bound: &Expectation| {
            let spared = if bound.metric == ANSWERED.name() {
                doomed(point)
            } else {
                0.0
            };
            meets(
                bound,
                assertions::mean(bound, point).map(|mean| mean + spared),
            )
        };
        if !self.bounds.iter().all(holds) || self.is_sick && !point.is_steady() {
            Mark::Breaks
        } else if self.trouble_ns(point) > 0 {
            Mark::Briefly
        } else {
            Mark::Holds
        }
    }

    /// Whether more runs may change the mark: the interval of a metric has the bound in it. One run has no interval, so it must be
    /// further away.
    pub fn is_close(&self, point: &Point) -> bool {
        self.bounds.iter().any(|expectation| {
            let Expectation { metric, bound, .. } = expectation;
            let (chance, bound) = if metric == ANSWERED.name() {
                let doomed = doomed(point);
                // How many of all requests draw an error is known well; how long checks take to notice an outage is not.
                let drawn =
                    3.0 * (doomed * (1.0 - doomed) / point.mean(ARRIVED).unwrap_or(1.0)).sqrt();
                (
                    CLOSE * (1.0 - bound)
                        + if is_lost(point) {
                            drawn
                        } else {
                            CLOSE * doomed
                        },
                    bound - doomed,
                )
            } else {
                (CLOSE * bound.abs(), *bound)
            };
            let estimate = assertions::estimate(expectation, point);
            estimate.is_some_and(
                |Interval {
                     mean, half_width, ..
                 }| { (mean - bound).abs() < half_width.unwrap_or(chance) },
            )
        })
    }

    /// Whether a point is as good as another one in the same accident. It keeps the bounds that today's fleet keeps, with a margin if
    /// the other has one; what breaks today gets no worse. Beyond its bound a p99 jumps by chance, from a queue to a timeout: there
    /// the mean counts.
    pub fn is_as_good(&self, point: &Point, other: &Point, today: &Point) -> bool {
        let hurts = self.mark(today) == Mark::Breaks;
        self.bounds.iter().all(|bound| {
            let is_answered = bound.metric == ANSWERED.name();
            let spared = |point: &Point| if is_answered { doomed(point) } else { 0.0 };
            let scale = if is_answered {
                1.0 - bound.bound
            } else {
                bound.bound.abs()
            };
            // Negative beyond the bound.
            let room = |point: &Point| match assertions::mean(bound, point) {
                Some(mean) if meets(bound, Some(mean + spared(point))) => {
                    (mean + spared(point) - bound.bound).abs()
                }
                Some(mean) => -(mean + spared(point) - bound.bound).abs(),
                None => f64::NEG_INFINITY,
            };
            let mean = |point: &Point| point.mean(MEAN).unwrap_or(f64::INFINITY);
            if room(today) >= 0.0 && (is_answered || !hurts) {
                let chance = CHANCE * (scale + spared(point));
                room(point) >= (MARGIN * scale).min(room(other) - chance)
            } else if is_answered {
                failed(point) <= WORSE_MOST * failed(other) + scale
            } else {
                room(point) >= 0.0 || mean(point) <= WORSE_MOST * mean(other)
            }
        })
    }

    /// Whether no load balancer can do better: all that reaches one is answered at the first attempt, and soon enough.
    pub fn is_beyond_help(&self, point: &Point) -> bool {
        point.details().all(is_without_failures)
            && self.strain(point) <= 1.0
            && !self.is_given
            && !self.is_sick
    }

    /// The p99 as a share of the longest one.
    pub fn strain(&self, point: &Point) -> f64 {
        p99_ms(point).map_or(0.0, |ms| ms / self.p99_ms)
    }

    /// Share of the requests that are harmed: they fail, or the p99 is too long for so many.
    pub fn harm(&self, point: &Point) -> f64 {
        let over = self.strain(point);
        (failed(point) - doomed(point)).max(0.0)
            + if over > 1.0 {
                self.late(point).unwrap_or(0.01 * over.min(10.0))
            } else {
                0.0
            }
    }

    /// Share of the requests whose first token comes too late. Once one in 100 is stuck, their p99 no longer tells how many are.
    pub fn late(&self, point: &Point) -> Option<f64> {
        point.scenario.workload.tokens?;
        let late = |run: &RunResult| {
            let usual = run
                .kinds
                .last()
                .map_or(&run.first_token, |own| &own.first_token);
            Some(usual.share_above((self.p99_ms * MILLISECOND as f64) as Nanos))
        };
        Some(point.estimate_of(late)?.mean)
    }

    /// Numbers of the rows, the one in which today's policy does worst first.
    pub fn worst_first(&self, rows: &[Row]) -> Vec<usize> {
        // Exact enough for a list, and integers have an order.
        let badness = |point: &Point| {
            let p99_us = (1e3 * p99_ms(point).unwrap_or_default()) as u64;
            (
                self.mark(point),
                (1e4 * self.harm(point)) as u64,
                (1e4 * failed(point)) as u64,
                p99_us,
            )
        };
        let mut numbers: Vec<usize> = (0..rows.len()).collect();
        numbers.sort_by_cached_key(|row| Reverse(badness(&rows[*row].points[0])));
        numbers
    }

    /// From the beginning of the accident until all is well again [ns]; 0 if all was well.
    pub fn trouble_ns(&self, point: &Point) -> Nanos {
        let runs: Vec<&RunResult> = point.details().collect();
        // In a second it may be twice as many by chance.
        let failed_share = self.limits.failed_share + 2.0 * doomed(point);
        let limits = Limits {
            failed_share,
            ..self.limits
        };
        trouble_ns(&point.scenario, &runs, limits).saturating_sub(lead_ns(&point.scenario))
    }

    /// `at most 1 % of the requests fail, p99 at most 810 ms`
    pub fn text(&self) -> String {
        let text = |Expectation {
                        metric,
                        comparison,
                        bound,
                        ..
                    }: &Expectation| match &metric[..] {
            name if name == ANSWERED.name() => {
                format!("at most {} of the requests fail", share(1.0 - bound))
            }
            name if name == MetricId::LatencyMsP99.name() => format!("p99 at most {}", ms(*bound)),
            first
                if first.strip_prefix("usual.").unwrap_or(first)
                    == MetricId::FirstTokenMsP99.name() =>
            {
                format!("p99 to the first token at most {}", ms(*bound))
            }
            metric => format!("{metric} {comparison} {bound}"),
        };
        self.bounds.iter().map(text).collect::<Vec<_>>().join(", ")
    }
}

/// How soon answers of a language model should begin.
pub fn goal_ms(scenario: &Scenario) -> Option<f64> {
    Some(scenario.workload.goals?.first_token_ns? as f64 / MILLISECOND as f64)
}

/// Whether more than [`LOST`] of the requests fail whatever the load balancer does.
pub fn is_lost(point: &Point) -> bool {
    doomed(point) > LOST
}

/// Share of the requests that all servers of a fleet answer with errors.
fn doomed(point: &Point) -> f64 {
    let front = &*point.scenario;
    let behind = front.behind.iter().map(|fleet| {
        let calling = (fleet.scenario.arrivals_per_s() / front.arrivals_per_s()).min(1.0);
        calling * doomed_in(&fleet.scenario)
    });
    behind.fold(doomed_in(front), f64::max)
}

/// The same of one fleet. After an outage it takes checks every second one more to notice.
fn doomed_in(scenario: &Scenario) -> f64 {
    let Scenario {
        faults,
        warmup_ns,
        duration_ns,
        ..
    } = scenario;
    let counted_ns = (duration_ns - warmup_ns) as f64;
    let shares = faults.iter().enumerate().filter_map(|(number, fault)| {
        let share = match fault.kind {
            FaultKind::FailFast { share, .. } => share,
            FaultKind::Crash { .. } => 1.0,
            _ => return None,
        };
        let end_ns = fault
            .for_ns
            .map_or(*duration_ns, |for_ns| fault.at_ns + for_ns);
        let lasts_ns = end_ns
            .min(*duration_ns)
            .saturating_sub(fault.at_ns.max(*warmup_ns));
        let noticing_ns = if share < 1.0 { 0 } else { SECOND };
        let lost_ns = share * lasts_ns as f64 + noticing_ns as f64;
        fault
            .hits_all(scenario, number)
            .then_some((lost_ns / counted_ns).min(1.0))
    });
    shares.fold(0.0, f64::max)
}

/// Share of the requests that fail.
pub fn failed(point: &Point) -> f64 {
    point.mean(ANSWERED).map_or(1.0, |answered| 1.0 - answered)
}

/// Of whole answers, or of language models to the first token.
pub fn p99_ms(point: &Point) -> Option<f64> {
    point.mean(default_latency_metric(&point.scenario))
}

/// Unknown if no request was answered.
pub fn p99(point: &Point) -> String {
    p99_ms(point).map_or_else(|| "-".to_owned(), ms)
}

/// `30 % fail, p99 403 ms`
pub fn figures(point: &Point) -> String {
    format!("{} fail, p99 {}", share(failed(point)), p99(point))
}

/// `19 %`, `0.02 %`: two digits.
pub fn share(share: f64) -> String {
    match 100.0 * share {
        percent if percent < 5e-3 => "0 %".to_owned(),
        percent if percent >= 10.0 || percent.fract() < 1e-6 => format!("{percent:.0} %"),
        percent if percent >= 0.1 => format!("{percent:.1} %"),
        percent => format!("{percent:.2} %"),
    }
}

pub fn ms(ms: f64) -> String {
    number::rounded(ms * MILLISECOND as f64)
}
