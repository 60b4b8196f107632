//! Which alternative is best.
//!
//! The first metric that the user names is the judge; [`METRIC`] if none is named. The best one has the best mean of the
//! judge, among those that do not pay for it with one of the [`COSTS`]. A loss counts also where it is not significant: it
//! is large in some runs, and only more replications tell how often. A slight loss does not count against a time that is
//! [`FAR`] better.

use sim_core::base::latency_table::RESOLUTION;
use sim_core::base::statistics::ranking::{Candidate, Direction, Finding, Ranking, Rival, ranking};
use sim_core::config::{Scenario, USUAL};
use sim_core::report::{Metric, MetricId, MetricRef, Point, Results};

use crate::format::{metrics, number};

/// The judge unless the user names another metric.
pub const METRIC: MetricId = MetricId::LatencyMsP99;
pub const FIRST_TOKEN: MetricId = MetricId::FirstTokenMsP99;

/// Two percentiles may differ by two buckets of the histogram, by chance.
const PERCENTILE_STEP: f64 = 2.0 * RESOLUTION;

/// The best one loses requests too. Up to this share more may be chance, unless the difference is significant.
const CHANCE: f64 = 0.05;

/// Without a steady state, what is lost depends on the duration of the run: smaller differences say nothing.
const UNSTEADY_LEAST: f64 = 0.01;

/// One mean is far from another if it is so many times as large.
pub const FAR: f64 = 5.0;

/// Losses below these are slight: one that is significant, and one that is not.
const SLIGHT: [f64; 2] = [0.01, 0.05];

/// Stands after a loss that is not significant.
pub const UNCERTAIN: &str = " (uncertain)";

/// A metric, and which of two values is better.
pub type Judge = (&'static Metric, Direction);

/// A metric that must not suffer for a better value of the judge.
struct Cost {
    metric: MetricId,
    better: Direction,
    /// Smaller differences do not count.
    least: f64,
    /// The names of the judges begin like this.
    judges: &'static str,
    /// Says what one pays, and what the best does.
    text: fn(f64, f64) -> String,
}

const COSTS: [Cost; 2] = [
    Cost {
        metric: MetricId::SuccessRate,
        better: Direction::More,
        // One request in ten thousand is no reason to prefer a slow policy.
        least: 1e-4,
        judges: "",
        text: |own, best| {
            let [own, best] = [own, best].map(|share| number::percent(share, own - best));
            format!("answers {own} instead of {best}")
        },
    },
    Cost {
        metric: MetricId::FalseFailuresTotal,
        better: Direction::Less,
        least: 0.0,
        judges: "detection_ms",
        text: |own, best| {
            let [own, best] = [own, best].map(number::count);
            format!("gives {own} false alarms instead of {best}")
        },
    },
];

impl Cost {
    /// What a rival pays, in words, if that is more than `least`; and whether it is slight. `own` and `best` are the means.
    fn paid(&self, rival: &Rival, least: f64, [own, best]: [f64; 2]) -> Option<(String, bool)> {
        let loss = rival.difference?.interval.mean * self.better.sign();
        let lost_by_best = if self.better == Direction::More {
            1.0 - best
        } else {
            best
        };
        let (least, slight, remark) = match rival.finding {
            Finding::Worse => (least, SLIGHT[0], ""),
            _ => (least.max(CHANCE * lost_by_best), SLIGHT[1], UNCERTAIN),
        };
        (loss > least).then(|| ((self.text)(own, best) + remark, loss < slight))
    }
}

/// The first of these metrics that can judge.
pub fn judge(named: &[&'static Metric]) -> Judge {
    let mut judges = named.iter().copied().chain([METRIC.metric()]);
    judges
        .find_map(|metric| Some((metric, metric.better?)))
        .expect("less latency is better")
}

/// The same for these results.
pub fn judge_of(results: &Results, named: &[&'static Metric]) -> Judge {
    let own = results
        .points
        .first()
        .map(|point| usual(&point.scenario).metric());
    judge(&named.iter().copied().chain(own).collect::<Vec<_>>())
}

/// What people wait for: of a language model the first token, and not that of batch jobs.
pub fn usual(scenario: &Scenario) -> MetricRef<'static> {
    match (scenario.workload.tokens, scenario.requests.is_empty()) {
        (None, _) => METRIC.into(),
        (_, true) => FIRST_TOKEN.into(),
        (_, false) => FIRST_TOKEN.in_scope(USUAL),
    }
}

pub fn judge_named(name: &str, scenario: &Scenario) -> Result<Judge, String> {
    let found = metrics::named(name, scenario)?;
    let better = found.better.ok_or_else(|| {
        format!(
            "`{name}` cannot be used to rank policies: neither a higher nor a lower value is better"
        )
    })?;
    Ok((found, better))
}

/// Ranks alternatives; `None` if nobody can be called best. Also returns what each one pays, in words.
pub fn rank((judge, better): Judge, points: &[&Point]) -> (Option<Ranking>, Vec<String>) {
    let candidates = |metric: &Metric, is_ranked: &[bool], may_lead: &[bool]| -> Vec<Candidate> {
        let flags = is_ranked.iter().zip(may_lead);
        let candidate = |(point, (&is_ranked, &may_lead)): (&&Point, _)| Candidate {
            values: point.values_of(metric),
            is_ranked,
            may_lead,
        };
        points.iter().zip(flags).map(candidate).collect()
    };
    let is_steady = |point: &&Point| !judge.id.needs_steady_state() || point.is_steady();
    let is_steady: Vec<bool> = points.iter().map(is_steady).collect();
    let has_value = |point: &&Point| !point.values_of(judge).is_empty();
    let mut may_lead: Vec<bool> = points.iter().map(has_value).collect();
    let mut paid = vec![Vec::new(); points.len()];
    let all = vec![true; points.len()];
    for cost in COSTS
        .iter()
        .filter(|cost| judge.name.starts_with(cost.judges))
    {
        let mean = |i: usize| points[i].mean(cost.metric).unwrap_or(f64::NAN);
        let mut texts = vec![None; points.len()];
        for (is_ranked, least) in [
            (&is_steady, cost.least),
            (&all, cost.least.max(UNSTEADY_LEAST)),
        ] {
            let found = ranking(
                cost.better,
                0.0,
                &candidates(cost.metric.metric(), is_ranked, &may_lead),
            );
            for (best, rival) in found
                .iter()
                .flat_map(|f| f.rivals.iter().map(|r| (f.best, r)))
            {
                let text = cost.paid(rival, least, [rival.candidate, best].map(mean));
                texts[rival.candidate] = text.or(texts[rival.candidate].take());
            }
        }
        for (i, text) in texts.into_iter().enumerate() {
            may_lead[i] &= text.is_none();
            paid[i].extend(text);
        }
    }
    if judge.unit == "ms" {
        let time = |i: usize| points[i].mean(judge).filter(|_| is_steady[i]);
        let free = (0..points.len())
            .filter(|i| may_lead[*i])
            .filter_map(time)
            .reduce(f64::min);
        for (i, costs) in paid.iter().enumerate() {
            let is_far_better = time(i)
                .zip(free)
                .is_some_and(|(own, free)| FAR * own < free);
            may_lead[i] |= is_far_better && costs.iter().all(|(_, is_slight)| *is_slight);
        }
    }
    let resolution = if judge.id.is_latency_percentile() {
        PERCENTILE_STEP
    } else {
        0.0
    };
    let ranking = ranking(
        better,
        resolution,
        &candidates(judge, &is_steady, &may_lead),
    );
    let words = |costs: Vec<(String, bool)>| {
        costs
            .into_iter()
            .map(|(text, _)| text)
            .collect::<Vec<_>>()
            .join(" and ")
    };
    (ranking, paid.into_iter().map(words).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::comparison::tests::example;

    /// Alternative 0 has the better values of the judge. The other one answers 99 %, without false alarms.
    #[test]
    fn nobody_is_best_who_pays_for_it_elsewhere() {
        const FEWER: &str = "answers 92.1 % instead of 99.0 %";
        const SOME: [f64; 3] = [7.0, 8.0, 9.0];
        for (judge, answered, alarms, paid) in [
            ("latency_ms_p99", [99.0, 99.0, 99.0], SOME, ""),
            ("latency_ms_p99", [92.0, 92.1, 92.2], SOME, FEWER),
            // Within the confidence interval: lost in one of three runs.
            (
                "latency_ms_p99",
                [99.0, 99.0, 9.0],
                SOME,
                "answers 69 % instead of 99 % (uncertain)",
            ),
            // Not 100 but 102 of 10 000 are lost, in some runs less.
            ("latency_ms_p99", [98.9, 99.1, 98.94], SOME, ""),
            // Less than one request in ten thousand.
            ("latency_ms_p99", [98.995, 98.995, 98.995], SOME, ""),
            ("control_bytes_per_s", [92.0, 92.1, 92.2], SOME, FEWER),
            ("detection_ms_mean", [99.0, 99.0, 99.0], [0.0; 3], ""),
            (
                "detection_ms_mean",
                [99.0, 99.0, 99.0],
                SOME,
                "gives 8 false alarms instead of 0",
            ),
            (
                "detection_ms_mean",
                [92.0, 92.1, 92.2],
                SOME,
                "answers 92.1 % instead of 99.0 % and gives 8 false alarms instead of 0",
            ),
        ] {
            let runs = |answered: [f64; 3], alarms: [f64; 3], latency_ms: [f64; 3]| {
                let values = |run: usize| {
                    [
                        ("success_rate", answered[run]),
                        ("false_failures_total", alarms[run]),
                        ("latency_ms_p99", latency_ms[run]),
                        ("detection_ms_mean", latency_ms[run]),
                        ("control_bytes_per_s", latency_ms[run]),
                    ]
                };
                let values = [0, 1, 2].map(values);
                example("random", &[], &values.each_ref().map(|values| &values[..]))
            };
            let points = [
                runs(
                    answered.map(|percent| percent / 100.0),
                    alarms,
                    [9.0, 9.1, 9.2],
                ),
                runs([0.99; 3], [0.0; 3], [10.0, 10.1, 10.2]),
            ];
            let found = rank(
                judge_named(judge, &Scenario::default()).expect(judge),
                &points.each_ref(),
            );
            let (found, costs) = (found.0.expect("a best one"), found.1);
            assert_eq!(
                (found.best, &costs[0][..]),
                (usize::from(!paid.is_empty()), paid),
                "{judge}"
            );
        }
    }

    /// Alternative 0 has a steady state, alternative 1 has none. Both answer these shares.
    #[test]
    fn a_steady_state_does_not_make_up_for_lost_requests() {
        for (answered, best, paid) in [
            ([0.1, 0.8], None, ["answers 10 % instead of 80 %", ""]),
            ([0.8, 0.1], Some(0), ["", "answers 10 % instead of 80 %"]),
            // The queue of the other one grows: some of its requests are lost later.
            ([0.995, 1.0], Some(0), ["", ""]),
        ] {
            let point = |answered: f64, load: f64| {
                let values = [
                    ("success_rate", answered),
                    ("latency_ms_p99", 9.0),
                    ("offered_load", load),
                    ("arrived", 1.0),
                    ("ok", 0.5),
                ];
                // Half of the requests of an overload are answered.
                let given = if load > 1.0 {
                    &values[..]
                } else {
                    &values[..2]
                };
                example("random", &[], &[given; 3])
            };
            let points = [point(answered[0], 0.5), point(answered[1], 2.0)];
            let (found, costs) = rank(judge(&[]), &points.each_ref());
            assert_eq!(
                (found.map(|found| found.best), &costs[..]),
                (best, &paid.map(String::from)[..])
            );
        }
    }

    #[test]
    fn the_first_metric_that_can_judge_does() {
        for (named, expected) in [
            ("", METRIC.name()),
            ("utilisation", METRIC.name()),
            (
                "utilisation detection_ms_mean success_rate",
                "detection_ms_mean",
            ),
        ] {
            let named: Vec<_> = named
                .split(' ')
                .filter_map(sim_core::report::metric)
                .collect();
            assert_eq!(judge(&named).0.name, expected);
        }
    }
}
